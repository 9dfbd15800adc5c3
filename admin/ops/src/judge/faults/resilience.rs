//! Warns of a configuration change after which the cluster survives fewer failures.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Doc;
use crm_health::services;

use super::baseline::{Baseline, Idle};
use super::fault::{self, Fault};
use super::{Finding, Outcome, partitions};
use crate::Cluster;
use crate::state::facts::{self, Facts};

/// The limit on the product of simulations, primitives and nodes, which keeps a preview fast.
const EFFORT_MAX: usize = 20_000;
const WARNINGS_MAX: usize = 5;

/// The failures that running resources survive with the configuration `before`, but not with `after`.
/// A failure of the simulation is a warning too, because it must not prevent the change.
pub fn warnings(cluster: &mut Cluster, before: &Doc, after: &Doc) -> Vec<String> {
    let compared =
        facts::with_cib(cluster, before.clone()).and_then(|facts| match facts.is_restricted() {
            true => Ok(Vec::new()),
            false => compare(&facts, before, after),
        });
    compared.unwrap_or_else(|error| vec![format!("the effect on resilience is unknown: {error:#}")])
}

pub(super) fn compare(facts: &Facts, before: &Doc, after: &Doc) -> anyhow::Result<Vec<String>> {
    let count = |cib: &Doc, section: &str, names: &[&str]| {
        let all = cib_model::section(cib.root(), section).into_iter().flat_map(|s| s.descendants());
        all.filter(|node| names.contains(&node.name())).count()
    };
    let [old, new] = [before, after].map(|cib| count(cib, "resources", &["primitive", "bundle"]));
    let (resources, nodes) = (old.max(new), count(after, "nodes", &["node"]));
    if old == 0 {
        return Ok(Vec::new());
    }
    let trials = EFFORT_MAX / (resources * nodes).max(1);
    if trials < nodes {
        let text = "the cluster is too large to check the effect on resilience here: run 'systole verify --faults' afterwards";
        return Ok(vec![text.to_owned()]);
    }
    let is_thorough = trials >= resources + 3 * nodes;
    let after = Idle::new(after.clone(), facts)?;
    let after = Baseline::new(&after);
    let found = outages(&after, is_thorough)?;
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let before = Idle::new(before.clone(), facts)?;
    let before = Baseline::new(&before);
    let (old, new) = (members(&before), members(&after));
    let running = services::running(before.view());
    // Compare by service and kind of fault: a weakness that only moves to another node is not new.
    let mut known = BTreeSet::new();
    for (kind, finding) in outages(&before, is_thorough)? {
        for one in finding.consequences {
            let services = one.names.iter().filter_map(|name| old.get(&**name)).flatten();
            known.extend(services.map(|service| (kind, one.outcome, *service)));
        }
    }
    let mut warnings = Vec::new();
    for (kind, mut finding) in found {
        for one in &mut finding.consequences {
            one.names.retain(|name| {
                let services =
                    new.get(&**name).into_iter().flatten().filter(|s| running.contains(*s));
                let size = known.len();
                known.extend(services.map(|service| (kind, one.outcome, *service)));
                known.len() > size
            });
        }
        finding.consequences.retain(|one| !one.names.is_empty());
        if !finding.consequences.is_empty() {
            warnings.push(format!("the cluster becomes less resilient. {finding}"));
        }
    }
    if warnings.len() > WARNINGS_MAX {
        warnings.truncate(WARNINGS_MAX);
        warnings
            .push("further failures would cause outages: see 'systole verify --faults'".to_owned());
    }
    Ok(warnings)
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Node,
    Resource,
}

/// The faults that are not survived. Missing fence devices have their own rule.
fn outages(baseline: &Baseline<'_>, is_thorough: bool) -> anyhow::Result<Vec<(Kind, Finding)>> {
    let view = baseline.view();
    let mut found = Vec::new();
    for fault in fault::all(view, &baseline.forecast, false) {
        let kind = match &fault {
            Fault::Lost(_) => Kind::Node,
            Fault::Failure { monitor, .. } if is_thorough || monitor.is_none() => Kind::Resource,
            _ => continue,
        };
        let mut consequences = baseline.try_fault(&fault)?.consequences;
        consequences.retain(|one| !one.outcome.is_survived() && one.outcome != Outcome::Unfenced);
        found.push((kind, Finding { fault: fault.to_string(), consequences }));
    }
    // With fencing, an isolated node is a lost node.
    let members = fault::members(view);
    if is_thorough && !baseline.has_fencing() && members.len() > 1 {
        for node in members {
            found.push((Kind::Node, partitions::try_split(baseline, &[node])));
        }
    }
    found.retain(|(_, finding)| !finding.consequences.is_empty());
    Ok(found)
}

/// The services that each resource consists of.
fn members<'a>(baseline: &'a Baseline<'_>) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let view = baseline.view();
    let mut members = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, ix) in services::all(view) {
        for above in services::lineage(view, ix) {
            members.entry(&*view.resources[above].def.id).or_default().insert(name);
        }
    }
    members
}

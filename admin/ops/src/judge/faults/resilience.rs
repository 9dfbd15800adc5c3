//! Warns of a configuration change after which the cluster survives fewer failures.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Doc;
use crm_health::forecast::{self, Event};
use crm_health::services;

use super::baseline::Idle;
use super::{Finding, Outcome, Trials, cases};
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
    let after = Trials::new(&after);
    let found = outages(&after, is_thorough);
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let before = Idle::new(before.clone(), facts)?;
    let before = Trials::new(&before);
    let (old, new) = (members(&before), members(&after));
    let running = services::running(before.view());
    // Compare by service and kind of fault: a weakness that only moves to another node is not new.
    let mut known = BTreeSet::new();
    for (kind, finding) in outages(&before, is_thorough) {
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
fn outages(trials: &Trials<'_>, is_thorough: bool) -> Vec<(Kind, Finding)> {
    let view = trials.view();
    let mut events = cases::single(view);

    // With fencing, an isolated node is a lost node.
    let members = cases::members(view);
    if is_thorough && !trials.idle.has_fencing() && members.len() > 1 {
        events.extend(members.iter().map(|node| Event::loss(forecast::Kind::CutOff, [node])));
    }

    let unmonitored =
        services::services_where(view, |rsc| services::monitor_interval(rsc).is_none());
    let mut found = Vec::new();
    for event in events {
        let kind = match &event {
            Event::Loss(_) => Kind::Node,
            Event::Crash { service, .. } if is_thorough || unmonitored.contains(&**service) => {
                Kind::Resource
            }
            _ => continue,
        };

        let (mut finding, _) = trials.ask(&[event]);
        finding
            .consequences
            .retain(|one| one.outcome.is_outage() && one.outcome != Outcome::Unfenced);
        if finding.has_outage() {
            found.push((kind, finding));
        }
    }
    found
}

/// The services that each resource consists of.
fn members<'a>(trials: &'a Trials<'_>) -> BTreeMap<&'a str, BTreeSet<&'a str>> {
    let view = trials.view();
    let mut members = BTreeMap::<_, BTreeSet<_>>::new();
    for (name, ix) in services::all(view) {
        for above in services::lineage(view, ix) {
            members.entry(&*view.resources[above].def.id).or_default().insert(name);
        }
    }
    members
}

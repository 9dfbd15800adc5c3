//! What the cluster daemon and the remote daemon share to watch the links of `ocf:systole:vip` resources.

use std::sync::Arc;
use std::thread;

use cib_model::reachability::{self, Unreachable};
use cib_model::{Attrs, Model, ResourceDef, ResourceKind, RuleInput, Time};
use cib_xml::Doc;
use crm_executor::Agent;
use crm_logging::panics;
use crm_node::Observed;
use resource_agents_agents::{Fault, Findings, PROVIDER, Watcher};
use tracing::warn;

use crate::clock::wall_ms;

const AGENT: &str = "vip";

pub(crate) fn is_vip(agent: &Agent) -> bool {
    agent.provider.as_deref() == Some(PROVIDER) && agent.name == AGENT
}

pub(crate) fn warn_unwatched(reason: &dyn std::fmt::Display) {
    warn!("virtual IP addresses will not fail over if this node loses its link: {reason}");
}

pub(crate) fn watch(
    report: impl Fn(Findings) + Clone + Send + 'static,
) -> std::io::Result<Watcher> {
    let (watcher, work) = Watcher::new(report.clone(), |text| warn!("{text}"))?;
    thread::Builder::new().name("systole-vips".to_owned()).spawn(move || {
        if let Err(panic) = panics::contain(work) {
            warn_unwatched(&panic);
            report(Findings::default());
        }
    })?;
    Ok(watcher)
}

/// The node attributes for the faults, the stray addresses, and those without an interface.
pub(crate) fn attributes(findings: &Findings) -> Vec<Observed> {
    let faults = findings.faults.iter().map(|(id, Fault { is_confirmed, reason })| {
        (id.clone(), Unreachable { is_confirmed: *is_confirmed, reason }.to_string())
    });
    let strays = findings.strays.clone();
    let misfits = findings.misfits.clone();
    vec![
        Observed { prefix: reachability::PREFIX, private: false, values: faults.collect() },
        Observed { prefix: reachability::STRAY_PREFIX, private: false, values: strays },
        Observed { prefix: reachability::NO_INTERFACE_PREFIX, private: false, values: misfits },
    ]
}

/// A cheap pre-check that avoids reading the configuration. Includes templates.
pub(crate) fn may_have_vips(cib: &Doc) -> bool {
    let resources = cib_model::section(cib.root(), "resources");
    resources.is_some_and(|all| all.descendants().any(|n| n.attr("type") == Some(AGENT)))
}

/// The addresses, with their parameters on this node. An unmanaged one has that meta-attribute too.
pub(crate) fn configured(
    cib: &Arc<Doc>,
    read: fn(&Arc<Doc>, Time) -> Arc<Model>,
    node: &str,
) -> Vec<(String, Vec<(String, String)>)> {
    let now = Time::from_epoch(i64::try_from(wall_ms() / 1000).unwrap_or(i64::MAX));
    let model = read(cib, now);
    let mut attrs = Attrs::new();
    attrs.set("#uname", node);
    let kind = match cib_model::remote_nodes(cib.root()).find(|remote| remote.name == node) {
        Some(remote) if remote.is_guest => "container",
        Some(_) => "remote",
        None => "cluster",
    };
    attrs.set("#kind", kind);
    if let Some(own) = model.nodes.iter().find(|def| &*def.name == node) {
        attrs.set("#id", &own.id);
        let input = RuleInput { now: Some(now), ..RuleInput::default() };
        own.attrs.unpack(&input, &mut attrs, &mut None);
    }
    let input = RuleInput { now: Some(now), node_attrs: Some(&attrs), ..RuleInput::default() };
    let with_params = |def: &ResourceDef, parents: &[&ResourceDef]| {
        let mut params = Attrs::new();
        def.params.unpack(&input, &mut params, &mut None);

        let mut meta = Attrs::new();
        let lineage = parents.iter().copied().chain([def]).rev();
        for blocks in lineage.map(|def| &def.meta).chain([&model.rsc_defaults]) {
            blocks.unpack(&input, &mut meta, &mut None);
        }
        if meta.get("is-managed").and_then(cib_model::parse_bool) == Some(false) {
            params.set("CRM_meta_is_managed", "false");
        }
        (def.id.to_string(), params.iter().map(|(n, v)| (n.to_string(), v.to_string())).collect())
    };

    let mut found = Vec::new();
    let mut unvisited: Vec<(&ResourceDef, Vec<&ResourceDef>)> =
        model.resources.iter().map(|def| (&**def, Vec::new())).collect();
    while let Some((def, mut parents)) = unvisited.pop() {
        if (def.provider.as_deref(), def.agent.as_deref()) == (Some(PROVIDER), Some(AGENT)) {
            found.push(with_params(def, &parents));
        }
        // A bundle's primitive has the network of its container.
        if !matches!(def.kind, ResourceKind::Bundle) {
            parents.push(def);
            unvisited.extend(def.children.iter().map(|child| (&**child, parents.clone())));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_follow_templates_and_rules_and_clones_are_included() {
        let xml = r##"<cib><configuration><nodes><node id="1" uname="a"/></nodes><resources>
            <template id="t" class="ocf" provider="systole" type="vip"/>
            <group id="g"><primitive id="vip" template="t">
              <instance_attributes id="on-a" score="2"><rule id="r">
                <expression id="e" attribute="#uname" operation="eq" value="a"/></rule>
                <nvpair id="n1" name="nic" value="eth7"/></instance_attributes>
              <instance_attributes id="else" score="1"><nvpair id="n2" name="nic" value="eth0"/>
              </instance_attributes></primitive></group>
            <clone id="c"><primitive id="anycast" template="t"/></clone>
            </resources></configuration><status/></cib>"##;
        let cib = Arc::new(Doc::parse(xml).unwrap());
        assert!(may_have_vips(&cib));
        for (node, nic) in [("a", "eth7"), ("b", "eth0")] {
            let expected = [
                ("anycast".to_owned(), Vec::new()),
                ("vip".to_owned(), vec![("nic".to_owned(), nic.to_owned())]),
            ];
            assert_eq!(
                configured(&cib, |cib, now| Model::from_doc(cib, now).into(), node),
                expected
            );
        }
    }
}

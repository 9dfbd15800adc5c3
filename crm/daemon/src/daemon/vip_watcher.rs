//! Connects the `ocf:systole:vip` watcher to the cluster: passes it the configured addresses, and publishes
//! its findings as node attributes.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use cib_model::{Attrs, Model, ResourceDef, ResourceKind, RuleInput, Time};
use cib_xml::Doc;
use crm_executor::StartedWith;
use crm_logging::panics;
use crm_node::{Input, Node, Observed};
use crm_runner::Inputs;
use crm_scheduler::reachability::{self, Unreachable};
use resource_agents_agents::{Findings, PROVIDER, Watcher, adopt_address};
use tokio::task::JoinHandle;
use tracing::warn;

use crate::clock::wall_ms;

const AGENT: &str = "vip";
/// Name prefix of the private attribute with a resource's TCP connections.
const CONNECTIONS: &str = "#connections-";
/// Minimum interval between reads of the configuration, which are slow if it is large.
const READ_EVERY: Duration = Duration::from_millis(250);

pub(crate) struct Vips {
    watcher: Option<Watcher>,
    is_outdated: bool,
    read_at: Option<Instant>,
    reading: Option<JoinHandle<()>>,
}

impl Vips {
    /// `started` holds the resources that an earlier daemon left running.
    pub(crate) fn start<'a>(
        inputs: Inputs,
        started: impl Iterator<Item = &'a StartedWith>,
    ) -> Vips {
        for StartedWith { agent, params, .. } in started {
            if agent.provider.as_deref() == Some(PROVIDER) && agent.name == AGENT {
                let given = params.iter().filter(|(name, _)| name == "ip");
                given.filter_map(|(_, ip)| ip.trim().parse().ok()).for_each(adopt_address);
            }
        }
        let watcher = watch(inputs).inspect_err(|error| warn_unwatched(error)).ok();
        Vips { watcher, is_outdated: true, read_at: None, reading: None }
    }

    pub(crate) fn configuration_changed(&mut self) {
        self.is_outdated = true;
    }

    pub(crate) fn members_changed(&self) {
        self.watcher.iter().for_each(Watcher::members_changed);
    }

    /// Call in each main loop iteration. Returns the time until the next required call.
    pub(crate) fn update(&mut self, node: &mut Node) -> Option<Duration> {
        let watcher = self.watcher.as_ref()?;
        watcher.learn_connections(|id| {
            let name = format!("{CONNECTIONS}{id}");
            let mut others = node.names().values().filter(|other| *other != node.name());
            others.find_map(|other| node.attributes().get(other, &name))
        });
        if !self.is_outdated {
            return None;
        }
        let is_reading = self.reading.as_ref().is_some_and(|task| !task.is_finished());
        if is_reading || self.read_at.is_some_and(|at| at.elapsed() < READ_EVERY) {
            return Some(READ_EVERY / 5);
        }
        (self.is_outdated, self.read_at) = (false, Some(Instant::now()));
        if !may_have_vips(node.cib()) {
            watcher.configure(Vec::new());
            return None;
        }
        let (watcher, cib, name) = (watcher.clone(), node.snapshot(), node.name().to_owned());
        let now = Time::from_epoch(i64::try_from(wall_ms() / 1000).unwrap_or(i64::MAX));
        self.reading = Some(tokio::task::spawn_blocking(move || {
            // A panic is logged and leaves the watcher unchanged.
            if let Ok(resources) = panics::contain(|| configured(&cib, &name, now)) {
                watcher.configure(resources);
            }
        }));
        None
    }
}

fn warn_unwatched(reason: &dyn std::fmt::Display) {
    warn!("virtual IP addresses will not fail over if this node loses its link: {reason}");
}

fn watch(inputs: Inputs) -> std::io::Result<Watcher> {
    let report = move |findings| inputs.send_from_thread(observed(findings));
    let (watcher, work) = Watcher::new(report.clone(), |text| warn!("{text}"))?;
    thread::Builder::new().name("systole-vips".to_owned()).spawn(move || {
        if let Err(panic) = panics::contain(work) {
            warn_unwatched(&panic);
            report(Findings::default());
        }
    })?;
    Ok(watcher)
}

fn observed(findings: Findings) -> Input {
    let faults = findings.faults.into_iter().map(|(id, fault)| {
        (id, Unreachable { is_confirmed: fault.is_confirmed, reason: &fault.reason }.to_string())
    });
    Input::Observed(vec![
        Observed { prefix: reachability::PREFIX, private: false, values: faults.collect() },
        Observed { prefix: CONNECTIONS, private: true, values: findings.connections },
    ])
}

/// A cheap pre-check that avoids reading the configuration. Includes templates.
fn may_have_vips(cib: &Doc) -> bool {
    let resources = cib_model::section(cib.root(), "resources");
    resources.is_some_and(|all| all.descendants().any(|n| n.attr("type") == Some(AGENT)))
}

/// The addresses that are not cloned, with their parameters on this node.
fn configured(cib: &Arc<Doc>, node: &str, now: Time) -> Vec<(String, Vec<(String, String)>)> {
    let model = Model::from_doc(cib, now);
    let mut attrs = Attrs::new();
    attrs.set("#uname", node);
    attrs.set("#kind", "cluster");
    if let Some(own) = model.nodes.iter().find(|def| &*def.name == node) {
        attrs.set("#id", &own.id);
        let input = RuleInput { now: Some(now), ..RuleInput::default() };
        own.attrs.unpack(&input, &mut attrs, &mut None);
    }
    let input = RuleInput { now: Some(now), node_attrs: Some(&attrs), ..RuleInput::default() };
    let with_params = |def: &Arc<ResourceDef>| {
        let mut params = Attrs::new();
        def.params.unpack(&input, &mut params, &mut None);
        (def.id.to_string(), params.iter().map(|(n, v)| (n.to_string(), v.to_string())).collect())
    };
    let single = model.resources.iter().flat_map(|def| match def.kind {
        ResourceKind::Group => &def.children[..],
        _ => std::slice::from_ref(def),
    });
    let is_vip = |def: &&Arc<ResourceDef>| {
        (def.provider.as_deref(), def.agent.as_deref()) == (Some(PROVIDER), Some(AGENT))
    };
    single.filter(is_vip).map(with_params).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_follow_templates_and_rules_and_clones_are_left_out() {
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
            let expected = [("vip".to_owned(), vec![("nic".to_owned(), nic.to_owned())])];
            assert_eq!(configured(&cib, node, Time::from_epoch(0)), expected);
        }
    }
}

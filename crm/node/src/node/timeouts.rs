//! Timeouts of the operations that a node starts without a plan: probes after a daemon restart or a new remote
//! connection, and emergency stops.
//!
//! With the default timeouts, a healthy resource with a slow monitor would be restarted, and a slow stop killed.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::{Attrs, Model, OpDef, ResourceDef, RuleInput, container, timeout_ms};
use crm_executor::Input;
use membership_base::Instant;

use super::Node;

/// Each resource's longest timeout for one action, in milliseconds.
pub(super) struct Timeouts(BTreeMap<String, u64>);

impl Timeouts {
    pub(super) fn of(&self, resource: &str) -> u64 {
        let id = resource.rsplit_once(':').map_or(resource, |(id, _)| id);
        let of_bundle = container::bundle_of(id).and_then(|bundle| self.0.get(bundle));
        self.0.get(id).or(of_bundle).or(self.0.get(OTHERS)).copied().unwrap_or(0)
    }
}

/// The key for resources without a definition: deleted ones, and the addresses of bundles.
const OTHERS: &str = "";

impl Node {
    pub(super) fn timeouts(&self, now: Instant, action: &str) -> Timeouts {
        let cib = Arc::new(self.store.doc().clone());
        configured(&Model::from_doc(&cib, self.local_time(now)), action)
    }

    pub(super) fn with_probe_timeout(&mut self, now: Instant, mut input: Input) -> Input {
        // The operations of a plan always have parameters.
        if let Input::Execute(probe) = &mut input
            && probe.action == "monitor"
            && probe.params.is_empty()
        {
            let known =
                self.monitor_timeouts.take().unwrap_or_else(|| self.timeouts(now, "monitor"));
            probe.timeout_ms = probe.timeout_ms.max(known.of(&probe.resource));
            self.monitor_timeouts = Some(known);
            probe.params.push(("CRM_meta_timeout".to_owned(), probe.timeout_ms.to_string()));
        }
        input
    }
}

fn configured(model: &Model, action: &str) -> Timeouts {
    let mut found = BTreeMap::new();
    let others = Arc::new(ResourceDef::primitive(OTHERS, "ocf", "", ""));
    let mut open: Vec<&Arc<ResourceDef>> = model.resources.iter().chain([&others]).collect();
    while let Some(def) = open.pop() {
        open.extend(&def.children);
        if action == "stop" && container::needs_native_agent(def) {
            found.insert(def.id.to_string(), container::stop_timeout_ms(def));
            continue;
        }

        let input = RuleInput {
            now: Some(model.now),
            agent: (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref()),
            op: Some((action, 0)),
            ..RuleInput::default()
        };
        let timeout = |op: Option<&OpDef>| {
            let mut meta = Attrs::new();
            op.iter().for_each(|op| op.meta.unpack(&input, &mut meta, &mut None));
            model.op_defaults.unpack(&input, &mut meta, &mut None);
            timeout_ms(op.and_then(|op| op.timeout.as_deref()).or(meta.get("timeout")))
        };
        let ops = def.ops.iter().filter(|op| *op.name == *action);
        let longest = ops.map(Some).map(timeout).max().unwrap_or_else(|| timeout(None));
        found.insert(def.id.to_string(), longest.unsigned_abs().into());
    }
    Timeouts(found)
}

#[cfg(test)]
mod tests {
    use cib_model::Time;
    use cib_xml::Doc;

    use super::*;

    #[test]
    fn timeouts_come_from_monitors_templates_and_defaults() {
        let cib = "<cib><configuration><resources><template id='t' class='lsb' type='x'><operations>
            <op id='o1' name='monitor' interval='5' timeout='90'/><op id='o2' name='start' interval='0' timeout='1h'/>
            </operations></template><clone id='c'><primitive id='slow' template='t'/></clone>
            <bundle id='b'><podman image='i'/><network control-port='1'/><primitive id='inner' template='t'/></bundle>
            <primitive id='plain' class='lsb' type='x'/></resources><op_defaults><meta_attributes id='d'>
            <nvpair id='p' name='timeout' value='2min'/></meta_attributes></op_defaults></configuration></cib>";
        let model = Model::from_doc(&Arc::new(Doc::parse(cib).unwrap()), Time::from_epoch(0));
        let found = configured(&model, "monitor");
        let timeouts = ["slow:1", "inner", "plain", "deleted"].map(|id| found.of(id));
        assert_eq!(timeouts, [90_000, 90_000, 120_000, 120_000]);
    }

    #[test]
    fn stops_have_the_timeouts_of_planned_ones() {
        let cib =
            "<cib><configuration><resources><primitive id='db' class='lsb' type='x'><operations>
            <op id='o' name='stop' interval='0' timeout='10min'/></operations></primitive>
            <bundle id='b'><podman image='i'/><instance_attributes id='a'>
            <nvpair id='p' name='health_port' value='80'/></instance_attributes></bundle>
            </resources></configuration></cib>";
        let model = Model::from_doc(&Arc::new(Doc::parse(cib).unwrap()), Time::from_epoch(0));
        let found = configured(&model, "stop");
        assert_eq!(["db", "b-podman-1"].map(|id| found.of(id)), [600_000, 90_000]);
    }
}

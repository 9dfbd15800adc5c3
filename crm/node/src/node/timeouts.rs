//! Timeouts and meta-attributes of the operations that a node starts without a plan: probes after a daemon restart or a new remote
//! connection, and emergency stops.
//!
//! With the default timeouts, a healthy resource with a slow monitor would be restarted, and a slow stop killed.

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::{Attrs, Model, OpDef, ResourceDef, RuleInput, Time, container};
use cib_xml::Doc;
use crm_executor::{Input, code};
use membership_base::Instant;

use super::Node;

/// Each resource's settings for one action.
pub(super) struct Timeouts(BTreeMap<String, Settings>);

struct Settings {
    /// The longest one.
    timeout_ms: u64,
    /// Those of a single run.
    meta: Attrs,
}

impl Timeouts {
    fn read(cib: &Doc, time: Time, action: &str) -> Timeouts {
        configured(&crate::cib::model(cib, time), action)
    }

    fn settings(&self, resource: &str) -> Option<&Settings> {
        let id = resource.rsplit_once(':').map_or(resource, |(id, _)| id);
        let of_bundle = container::bundle_of(id).and_then(|bundle| self.0.get(bundle));
        self.0.get(id).or(of_bundle).or(self.0.get(OTHERS))
    }

    pub(super) fn of(&self, resource: &str) -> u64 {
        self.settings(resource).map_or(0, |settings| settings.timeout_ms)
    }
}

/// The key for resources without a definition: deleted ones, and the addresses of bundles.
const OTHERS: &str = "";

impl Node {
    pub(super) fn timeouts(&self, now: Instant, action: &str) -> Timeouts {
        Timeouts::read(self.store.doc(), self.local_time(now), action)
    }

    /// Gives an unplanned probe, here or on a remote node, what a plan would. The executor adds the start parameters.
    pub(super) fn complete_probe(
        &mut self,
        now: Instant,
        remote: Option<&str>,
        input: Input,
    ) -> Input {
        let mut probe = match input {
            Input::Execute(probe) if probe.is_unplanned_probe() => probe,
            other => return other,
        };

        let time = self.local_time(now);
        let cib = self.store.doc();
        let known = self.config_cache.monitor_timeouts(|| Timeouts::read(cib, time, "monitor"));
        probe.timeout_ms = probe.timeout_ms.max(known.of(&probe.resource));
        let mut meta = known
            .settings(&probe.resource)
            .map(|settings| settings.meta.clone())
            .unwrap_or_default();

        meta.set("timeout", &probe.timeout_ms.to_string());
        meta.set("on_node", remote.unwrap_or(self.name()));
        meta.set("on_node_uuid", remote.unwrap_or(&self.setup.local.to_string()));
        meta.set("op_target_rc", &code::NOT_RUNNING.to_string());
        for (name, value) in meta.iter() {
            probe.params.push((format!("CRM_meta_{}", name.replace('-', "_")), value.to_string()));
        }
        probe.params.push(("crm_feature_set".to_owned(), cib_model::FEATURE_SET.to_owned()));
        Input::Execute(probe)
    }
}

fn configured(model: &Model, action: &str) -> Timeouts {
    let mut found = BTreeMap::new();
    let others = Arc::new(ResourceDef::primitive(OTHERS, "ocf", "", ""));
    let mut open: Vec<&Arc<ResourceDef>> = model.resources.iter().chain([&others]).collect();
    while let Some(def) = open.pop() {
        open.extend(&def.children);
        if action == "stop" && container::needs_native_agent(def) {
            found.insert(
                def.id.to_string(),
                Settings { timeout_ms: container::stop_timeout_ms(def), meta: Attrs::new() },
            );
            continue;
        }

        let input = RuleInput {
            now: Some(model.now),
            agent: (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref()),
            op: Some((action, 0)),
            ..RuleInput::default()
        };
        let meta_of = |op: Option<&OpDef>| {
            let mut meta = Attrs::new();
            if let Some(op) = op {
                op.meta.unpack(&input, &mut meta, &mut None);
                op.attrs.iter().for_each(|(name, value)| meta.set_str(name, value));
            }
            model.op_defaults.unpack(&input, &mut meta, &mut None);
            meta.remove("id");
            meta.remove("interval");
            meta
        };

        let ops = || def.ops.iter().filter(|op| *op.name == *action);
        let intervals = ops().map(|op| op.interval_ms).chain([0]);
        let longest = intervals.map(|interval| model.timeout(def, action, interval).ms).max();
        let meta = meta_of(ops().find(|op| op.interval_ms == 0));
        found.insert(
            def.id.to_string(),
            Settings { timeout_ms: longest.unwrap_or_default().into(), meta },
        );
    }
    Timeouts(found)
}

#[cfg(test)]
mod tests {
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

//! Chooses between a configured timeout and the service's own.

use std::time::Duration;

use crate::timeouts::{Source, Timeout, configured_ms};
use crate::{Attrs, Blocks, Model, ResourceDef, RuleInput, container};

impl Model {
    /// The timeout that is in effect for an operation. A probe has that of the most frequent monitor.
    pub fn timeout(&self, def: &ResourceDef, action: &str, interval_ms: u32) -> Timeout {
        let named = def.ops.iter().filter(|op| *op.name == *action);
        let matching = named.filter(|op| interval_ms == 0 || op.interval_ms == interval_ms);
        let input = RuleInput {
            now: Some(self.now),
            agent: (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref()),
            op: Some((action, interval_ms)),
            ..RuleInput::default()
        };

        let mut meta = Attrs::new();
        if let Some(op) = matching.min_by_key(|op| op.interval_ms) {
            op.meta.unpack(&input, &mut meta, &mut None);
            if let Some(ms) = configured_ms(op.timeout.as_deref().or(meta.get("timeout"))) {
                return Timeout { ms, source: Source::Operation };
            }
        }

        self.op_defaults.unpack(&input, &mut meta, &mut None);
        match configured_ms(meta.get("timeout")) {
            Some(ms) => Timeout { ms, source: Source::OperationDefaults },
            None => self.service_timeouts.of(def, action),
        }
    }

    /// Whether a stop would have less time once the resource is deleted, which leaves only the name of its agent.
    pub fn deletion_shortens_stop(&self, def: &ResourceDef) -> bool {
        let deleted = ResourceDef { ops: Vec::new(), params: Blocks::default(), ..def.clone() };
        self.timeout(&deleted, "stop", 0).ms < self.timeout(def, "stop", 0).ms
    }

    /// By how much the longest timeout of an action exceeds the default. A wait that includes this action, and that
    /// the user has not limited, is that much longer.
    pub fn longest_excess(&self, action: &str) -> Duration {
        let mut longest = Duration::ZERO;
        let mut open = Vec::from_iter(&self.resources);
        while let Some(def) = open.pop() {
            open.extend(&def.children);
            if def.agent.is_some() {
                longest = longest.max(self.timeout(def, action, 0).duration());
            } else if action == "stop" && container::needs_native_agent(def) {
                longest = longest.max(Duration::from_millis(container::stop_timeout_ms(def)));
            }
        }
        longest.saturating_sub(Timeout::DEFAULT.duration())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cib_xml::Doc;

    use super::*;
    use crate::Time;

    /// A model in which one node has published each of these values for `systemd:squid`.
    fn model(configuration: &str, published: &[&str]) -> Model {
        let mut status = String::new();
        for (node, value) in published.iter().enumerate() {
            status += &format!(
                "<node_state id='{node}'><transient_attributes id='t{node}'><instance_attributes id='i{node}'>
                 <nvpair id='p{node}' name='#timeouts-systemd:squid' value='{value}'/>
                 </instance_attributes></transient_attributes></node_state>"
            );
        }
        let xml = format!(
            "<cib><configuration>{configuration}</configuration><status>{status}</status></cib>"
        );
        Model::from_doc(&Arc::new(Doc::parse(&xml).unwrap()), Time::from_epoch(0))
    }

    fn stop_of(configuration: &str, published: &[&str]) -> (u32, Source) {
        let model = model(configuration, published);
        let timeout = model.timeout(&model.resources[0], "stop", 0);
        (timeout.ms, timeout.source)
    }

    fn squid(operations: &str) -> String {
        format!(
            "<resources><primitive id='proxy' class='systemd' type='squid'>
             <operations>{operations}</operations></primitive></resources>"
        )
    }

    #[test]
    fn the_longest_time_that_a_node_reports_applies() {
        assert_eq!(stop_of(&squid(""), &[]), (20_000, Source::Default));
        assert_eq!(stop_of(&squid(""), &["stop=5s start=100s"]), (20_000, Source::Default));
        assert_eq!(stop_of(&squid(""), &["stop=310s", "stop=100s"]), (310_000, Source::Unit));
        assert_eq!(stop_of(&squid(""), &["stop=infinity"]), (600_000, Source::Unlimited));
        assert_eq!(stop_of(&squid(""), &["stop=9999999h = x"]), (86_400_000, Source::Unit));
    }

    #[test]
    fn a_configured_timeout_is_kept() {
        let own = squid("<op id='o' name='stop' interval='0' timeout='7s'/>");
        assert_eq!(stop_of(&own, &["stop=100s"]), (7000, Source::Operation));

        let without = squid("<op id='o' name='stop' interval='0' on-fail='block'/>");
        assert_eq!(stop_of(&without, &["stop=100s"]), (100_000, Source::Unit));

        let defaults =
            "<op_defaults><meta_attributes id='d'><nvpair id='t' name='timeout' value='30s'/>
                        </meta_attributes></op_defaults>";
        assert_eq!(
            stop_of(&(without + defaults), &["stop=100s"]),
            (30_000, Source::OperationDefaults)
        );
    }

    #[test]
    fn a_stop_outlasts_the_grace_period() {
        for (agent, name, value, expected) in [
            ("provider='systole' type='container'", "stop_timeout", "300", 410_000),
            ("provider='systole' type='container'", "run_opts", "--stop-timeout=300", 410_000),
            ("provider='systole' type='container'", "image", "web", 90_000),
            ("provider='systole' type='process'", "stop_timeout", "60", 90_000),
            ("provider='heartbeat' type='podman'", "run_opts", "--stop-timeout 120", 170_000),
        ] {
            let resources = format!(
                "<resources><primitive id='r' class='ocf' {agent}><instance_attributes id='i'>
                 <nvpair id='n' name='{name}' value='{value}'/></instance_attributes></primitive></resources>"
            );
            assert_eq!(stop_of(&resources, &[]), (expected, Source::GracePeriod), "{agent} {name}");
        }
    }

    #[test]
    fn waits_grow_by_the_longest_timeout() {
        assert_eq!(model(&squid(""), &[]).longest_excess("stop"), Duration::ZERO);
        let slow = model(&squid(""), &["stop=900s"]);
        assert_eq!(slow.longest_excess("stop"), Duration::from_secs(880));
    }
}

//! The timeout of an operation: the configured one, or else what the service says that it needs.
//!
//! Each node publishes what its units and agents declare as transient attributes, one for each agent. So plans,
//! commands and waits all derive the same timeouts from the CIB, and a CIB without those attributes gets
//! Pacemaker's plan.
//!
//! Invariants:
//! - A timeout in the configuration is never changed.
//! - Otherwise, a timeout is at least [`DEFAULT_MS`].

use std::collections::BTreeMap;
use std::time::Duration;

use crate::text::{parse_ms, timeout_ms};
use crate::{AgentMetadata, Attrs, Model, NodeState, ResourceDef, RuleInput, container};

/// Pacemaker's timeout for every operation.
pub const DEFAULT_MS: u32 = 20_000;
/// The timeout of a service that sets no limit. A stop that hangs delays a failover for this long.
pub const UNLIMITED_MS: u32 = 600_000;
/// A service that asks for more gets a day.
const DECLARED_MAX_MS: u32 = 86_400_000;

/// With an agent's name, such as `systemd:squid`, the attribute that holds its [`Declared`] timeouts.
pub const ATTRIBUTE: &str = "#timeouts-";
/// How metadata and the attribute say that there is no limit. It is systemd's word.
pub const INFINITY: &str = "infinity";

/// The actions that the cluster calls, in the order in which they are listed.
pub const ACTIONS: [&str; 10] = [
    "start",
    "stop",
    "monitor",
    "promote",
    "demote",
    "notify",
    "migrate_to",
    "migrate_from",
    "reload-agent",
    "reload",
];

/// The timeout of one operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeout {
    pub ms: u32,
    pub source: Source,
}

impl Timeout {
    const DEFAULT: Timeout = Timeout { ms: DEFAULT_MS, source: Source::Default };

    pub fn duration(self) -> Duration {
        Duration::from_millis(self.ms.into())
    }
}

/// Where a timeout comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// The resource's own `<op>`.
    Operation,
    /// `op_defaults`.
    OperationDefaults,
    /// The timeouts of a systemd unit.
    Unit,
    /// [`UNLIMITED_MS`], because the unit has no limit.
    Unlimited,
    /// The advice in the agent's metadata.
    Metadata,
    /// The grace period of a container or process.
    GracePeriod,
    /// [`DEFAULT_MS`].
    Default,
}

impl Source {
    /// Whether Pacemaker would use [`DEFAULT_MS`] instead.
    pub fn is_service(self) -> bool {
        matches!(self, Source::Unit | Source::Unlimited | Source::Metadata | Source::GracePeriod)
    }
}

/// What a service asks for. The order is that of their lengths, with an unlimited one last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Ms(u32),
    Unlimited,
}

impl Need {
    /// `None` unless the text asks for more than the default.
    fn parse(text: &str) -> Option<Need> {
        if text == INFINITY {
            return Some(Need::Unlimited);
        }
        let ms = parse_ms(text)?.min(DECLARED_MAX_MS.into());
        let ms = u32::try_from(ms).ok()?;
        (ms > DEFAULT_MS).then_some(Need::Ms(ms))
    }
}

/// The actions for which one agent or unit needs more than the default.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Declared(BTreeMap<&'static str, Need>);

impl Declared {
    /// An action that is listed several times, as a monitor for each role, gets the longest of its timeouts.
    pub fn from_metadata(metadata: &AgentMetadata) -> Declared {
        let mut declared = Declared::default();
        for action in &metadata.actions {
            declared.add(&action.name, action.timeout.as_deref().unwrap_or_default());
        }
        declared
    }

    /// The value of the attribute, such as `start=100000ms stop=infinity`; `None` if the default is enough.
    pub fn encode(&self) -> Option<String> {
        let mut words = Vec::new();
        for (action, need) in &self.0 {
            words.push(match need {
                Need::Ms(ms) => format!("{action}={ms}ms"),
                Need::Unlimited => format!("{action}={INFINITY}"),
            });
        }
        (!words.is_empty()).then(|| words.join(" "))
    }

    fn add(&mut self, action: &str, text: &str) {
        let Some(action) = ACTIONS.into_iter().find(|known| *known == action) else { return };
        let Some(need) = Need::parse(text) else { return };
        let longest = self.0.entry(action).or_insert(need);
        *longest = need.max(*longest);
    }
}

/// What all agents declare, by their names. If the nodes differ, the longest time applies: a node that has not
/// asked its agent yet, or runs the previous release, then gets the timeout too.
#[derive(Clone, Debug, Default)]
pub struct ServiceTimeouts(BTreeMap<String, Declared>);

impl ServiceTimeouts {
    pub(crate) fn read(nodes: &[NodeState]) -> ServiceTimeouts {
        let mut agents: BTreeMap<String, Declared> = BTreeMap::new();
        let blocks = nodes.iter().flat_map(|node| &node.transient).flat_map(|blocks| &blocks.0);

        for pair in blocks.flat_map(|block| &block.pairs) {
            let Some(agent) = pair.name.strip_prefix(ATTRIBUTE) else { continue };
            let declared = agents.entry(agent.to_owned()).or_default();
            for (action, text) in pair.value.split(' ').filter_map(|word| word.split_once('=')) {
                declared.add(action, text);
            }
        }
        ServiceTimeouts(agents)
    }

    /// The timeout of an operation for which the configuration has none.
    pub fn of(&self, def: &ResourceDef, action: &str) -> Timeout {
        let declared = self.declared(def, action).unwrap_or(Timeout::DEFAULT);
        if action != "stop" {
            return declared;
        }

        let graceful_ms = container::graceful_stop_ms(def).min(DECLARED_MAX_MS.into());
        match u32::try_from(graceful_ms) {
            Ok(ms) if ms > declared.ms => Timeout { ms, source: Source::GracePeriod },
            _ => declared,
        }
    }

    fn declared(&self, def: &ResourceDef, action: &str) -> Option<Timeout> {
        if self.0.is_empty() {
            return None;
        }

        let class = def.class.as_deref()?;
        let name = def.agent.as_deref()?;
        let agent = match def.provider.as_deref() {
            Some(provider) => format!("{class}:{provider}:{name}"),
            None => format!("{class}:{name}"),
        };

        let is_of_unit = class != "ocf" && action != "monitor";
        Some(match self.0.get(&agent)?.0.get(action)? {
            Need::Unlimited => Timeout { ms: UNLIMITED_MS, source: Source::Unlimited },
            &Need::Ms(ms) if is_of_unit => Timeout { ms, source: Source::Unit },
            &Need::Ms(ms) => Timeout { ms, source: Source::Metadata },
        })
    }
}

/// A configured timeout; `None` for a missing one, and for text that is no positive duration.
pub fn configured_ms(text: Option<&str>) -> Option<u32> {
    let is_valid = parse_ms(text?)? > 0;
    is_valid.then(|| timeout_ms(text).unsigned_abs())
}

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
    fn metadata_declares_only_what_exceeds_the_default() {
        let text = "<resource-agent><actions><action name='start' timeout='20s'/>
            <action name='stop' timeout='2m'/><action name='monitor' timeout='30'/>
            <action name='monitor' timeout='60s' role='Promoted'/><action name='meta-data' timeout='90'/>
            </actions></resource-agent>";
        let declared = Declared::from_metadata(&AgentMetadata::parse(text).unwrap());
        assert_eq!(declared.encode().as_deref(), Some("monitor=60000ms stop=120000ms"));
        assert_eq!(Declared::default().encode(), None);
    }

    #[test]
    fn waits_grow_by_the_longest_timeout() {
        assert_eq!(model(&squid(""), &[]).longest_excess("stop"), Duration::ZERO);
        let slow = model(&squid(""), &["stop=900s"]);
        assert_eq!(slow.longest_excess("stop"), Duration::from_secs(880));
    }
}

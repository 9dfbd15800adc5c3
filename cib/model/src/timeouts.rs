//! The timeout of an operation: the configured one, or else what the service says that it needs.
//!
//! Each node publishes what its units and agents declare as transient attributes, one for each agent. So plans,
//! commands and waits all derive the same timeouts from the CIB, and a CIB without those attributes gets
//! Pacemaker's plan.
//!
//! Invariants:
//! - A timeout in the configuration is never changed.
//! - Otherwise, a timeout is at least [`DEFAULT_MS`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_xml::Node;

use crate::text::{parse_ms, timeout_ms};
use crate::{AgentMetadata, NodeState, ResourceDef, container, section};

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
    pub(crate) const DEFAULT: Timeout = Timeout { ms: DEFAULT_MS, source: Source::Default };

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

    /// Fallback for 0.6.0: the same, but monitors have the default.
    pub fn without_monitor(&self) -> Declared {
        let mut others = self.clone();
        others.0.remove("monitor");
        others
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

/// The `type` of each resource and template in a CIB. A unit that is not among them needs no attribute.
pub fn agent_types(cib: Node<'_>) -> BTreeSet<&str> {
    let elements = section(cib, "resources").into_iter().flat_map(Node::descendants);
    elements.filter_map(|element| element.attr("type")).collect()
}

/// A configured timeout; `None` for a missing one, and for text that is no positive duration.
pub fn configured_ms(text: Option<&str>) -> Option<u32> {
    let is_valid = parse_ms(text?)? > 0;
    is_valid.then(|| timeout_ms(text).unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_declares_only_what_exceeds_the_default() {
        let text = "<resource-agent><actions><action name='start' timeout='20s'/>
            <action name='stop' timeout='2m'/><action name='monitor' timeout='30'/>
            <action name='monitor' timeout='60s' role='Promoted'/><action name='meta-data' timeout='90'/>
            </actions></resource-agent>";
        let declared = Declared::from_metadata(&AgentMetadata::parse(text).unwrap());
        assert_eq!(declared.encode().as_deref(), Some("monitor=60000ms stop=120000ms"));
        assert_eq!(declared.without_monitor().encode().as_deref(), Some("stop=120000ms"));
        assert_eq!(Declared::default().encode(), None);
    }
}

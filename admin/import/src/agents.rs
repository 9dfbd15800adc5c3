//! Data that pcs and crmsh derive from installed agents: the provider of a bare name, and default operations.

use std::collections::BTreeMap;

use admin_base::agents::{self, Agent};
use admin_ops::shared::agents::named;
use cib_model::AgentMetadata;

use super::words::one_of;

/// Agents that Pacemaker ships and `resource-agents` does not. Their provider is known even if they are not installed.
const PACEMAKER_AGENTS: [&str; 9] = [
    "HealthCPU",
    "HealthIOWait",
    "HealthSMART",
    "attribute",
    "controld",
    "ifspeed",
    "o2cb",
    "ping",
    "remote",
];

/// Actions, each with its `NAME=VALUE` pairs.
pub(super) type Operations = Vec<(String, Vec<String>)>;

/// Locally installed agents; empty by default.
#[derive(Default)]
pub(super) struct Agents {
    /// OCF agents, preferred providers first.
    ocf: Vec<Agent>,
    asks: bool,
    advised: BTreeMap<String, Option<Operations>>,
}

impl Agents {
    pub(super) fn installed() -> Agents {
        let mut providers = agents::providers();
        providers.sort_by_key(|name| (name != "heartbeat", name != "pacemaker"));
        let of = |provider: &String| {
            let names = agents::ocf(provider).into_iter();
            names.map(|name| ocf(provider, &name)).collect::<Vec<_>>()
        };
        Agents { ocf: providers.iter().flat_map(of).collect(), asks: true, ..Agents::default() }
    }

    /// Resolves an agent name.
    pub(super) fn resolve(&self, word: &str) -> anyhow::Result<Agent> {
        // Older versions of 'crm status' print two colons, and guides copy that.
        let word = word.replacen("ocf::", "ocf:", 1);
        let name = word.strip_prefix("ocf:").unwrap_or(&word);
        if let Some((class @ ("systemd" | "service"), unit)) = word.split_once(':') {
            return Ok(Agent { class: class.to_owned(), provider: None, name: unit.to_owned() });
        }
        if name.contains(':') {
            return named(&word);
        }
        let exact = self.ocf.iter().find(|agent| agent.name == name);
        // Never substitute a built-in agent for one from resource-agents whose name differs only in case.
        let mut others =
            self.ocf.iter().filter(|agent| agent.provider.as_deref() != Some("systole"));
        let known = exact.or_else(|| others.find(|agent| agent.name.eq_ignore_ascii_case(name)));
        Ok(match (known, one_of(name, &PACEMAKER_AGENTS)) {
            (Some(agent), _) => agent.clone(),
            (None, Some(name)) => ocf("pacemaker", name),
            (None, None) => ocf("heartbeat", name),
        })
    }

    /// The operations recommended by an agent's metadata; `None` if no metadata is available locally.
    pub(super) fn advised(&mut self, agent: &Agent) -> Option<&Operations> {
        let asks = self.asks;
        let ask =
            || advised_in(&(asks && agent.is_installed()).then(|| agent.any_metadata())?.ok()?);
        self.advised.entry(agent.to_string()).or_insert_with(ask).as_ref()
    }

    #[cfg(test)]
    pub(super) fn with_metadata(agent: &str, metadata: &str) -> Agents {
        Agents { advised: [(agent.to_owned(), advised_in(metadata))].into(), ..Agents::default() }
    }
}

fn ocf(provider: &str, name: &str) -> Agent {
    Agent { class: "ocf".to_owned(), provider: Some(provider.to_owned()), name: name.to_owned() }
}

fn advised_in(metadata: &str) -> Option<Operations> {
    let operations = AgentMetadata::parse(metadata).ok()?.actions.into_iter().map(|action| {
        let options = [
            ("interval", action.interval),
            ("timeout", action.timeout),
            ("role", action.role),
            ("start-delay", action.start_delay),
            ("OCF_CHECK_LEVEL", action.depth.filter(|depth| depth != "0")),
        ];
        let pairs =
            options.into_iter().filter_map(|(name, value)| Some(format!("{name}={}", value?)));
        (action.name, pairs.filter(|pair| !pair.ends_with('=')).collect())
    });
    Some(operations.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_name_gets_its_provider() {
        let ocf = vec![ocf("heartbeat", "IPaddr2"), ocf("linbit", "drbd"), ocf("systole", "dummy")];
        let agents = Agents { ocf, ..Agents::default() };
        for (word, expected) in [
            ("ping", "ocf:pacemaker:ping"),
            ("drbd", "ocf:linbit:drbd"),
            ("ipaddr2", "ocf:heartbeat:IPaddr2"),
            ("ocf:drbd", "ocf:linbit:drbd"),
            ("Dummy", "ocf:heartbeat:Dummy"),
            ("ocf::heartbeat:apache", "ocf:heartbeat:apache"),
            ("systemd:getty@a:b", "systemd:getty@a:b"),
        ] {
            assert_eq!(agents.resolve(word).unwrap().to_string(), expected);
        }
        assert!(agents.resolve("a:b:c:d").is_err());
    }
}

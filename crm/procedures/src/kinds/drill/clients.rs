//! The tasks with which nodes use the services as clients: see [`cib_model::drill_client`].

use std::collections::{BTreeMap, BTreeSet};

use cib_model::drill_client::{self, Baseline, FIRST_SUCCESS, Measurement, parameter};
use serde::{Deserialize, Serialize};

use super::plan::{Method, Plan};
use crate::observation::Observation;
use crate::task::{Call, Reply, Task};

/// The time that a call may take beyond its own limits, as to check and remove what a client has written.
const MARGIN_S: u64 = 60;
/// How long the DC waits for the first answers of the clients.
pub(super) const FIRST_ANSWERS_S: u64 = FIRST_SUCCESS.as_secs() + MARGIN_S;

/// One use of some clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Round {
    /// No other round of any drill has it.
    id: String,
    /// The node of each client, by the position of its probe in the plan.
    pub(super) clients: BTreeMap<usize, String>,
    /// The positions of those whose services are to end on their own nodes.
    #[serde(default)]
    pub(super) at_home: BTreeSet<usize>,
    /// With 0, each client ends as soon as it has been served once.
    limit_s: u64,
    /// Set once the cluster has done its work: how long the clients may still need.
    grace_s: Option<u64>,
    /// How long the clients wait for their first success, if that is longer than usual.
    #[serde(default)]
    patience_s: u64,
    /// The clients go on although they are served.
    #[serde(default)]
    is_held: bool,
    #[serde(default)]
    is_shortened: bool,
}

/// What the clients compare their answers with.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Baselines {
    /// By the position of the probe in the plan.
    pub(super) by_slot: BTreeMap<usize, Baseline>,
    /// The names of the nodes, in which answers may differ.
    pub(super) nodes: BTreeSet<String>,
}

/// The result of a client; an error if it was never served, or could not run.
pub(super) type Finding = Result<Measurement, String>;

impl Round {
    pub(super) fn once(id: String, clients: BTreeMap<usize, String>) -> Round {
        Round::continuous(id, clients, 0)
    }

    pub(super) fn continuous(id: String, clients: BTreeMap<usize, String>, limit_s: u64) -> Round {
        Round {
            id,
            clients,
            limit_s,
            at_home: BTreeSet::new(),
            grace_s: None,
            patience_s: 0,
            is_held: false,
            is_shortened: false,
        }
    }

    pub(super) fn with_patience(self, patience_s: u64) -> Round {
        Round { patience_s, ..self }
    }

    /// How long its first results may take.
    pub(super) fn first_answers_s(&self) -> u64 {
        FIRST_ANSWERS_S + self.patience_s
    }

    /// Lets the clients end. Returns how long their results may take.
    pub(super) fn finish(&mut self, grace_s: u64) -> u64 {
        *self.grace_s.get_or_insert(grace_s) + MARGIN_S
    }

    /// As [`Round::finish`], but only a client that is not served may end before [`Round::release`].
    pub(super) fn hold(&mut self, grace_s: u64) {
        (self.grace_s, self.is_held) = (Some(grace_s), !self.clients.is_empty());
    }

    /// Returns whether they were held.
    pub(super) fn release(&mut self) -> bool {
        std::mem::take(&mut self.is_held)
    }

    /// Lets the clients end this long after the finish. Returns whether that is sooner than before.
    pub(super) fn shorten(&mut self, grace_s: u64) -> bool {
        let is_sooner = !self.is_shortened && self.grace_s.is_some_and(|known| grace_s < known);
        if is_sooner {
            (self.grace_s, self.is_shortened) = (Some(grace_s), true);
        }
        is_sooner
    }

    fn nodes(&self) -> BTreeSet<&String> {
        self.clients.values().collect()
    }

    fn key(&self, name: impl std::fmt::Display) -> String {
        format!("drill-{}-{name}", self.id)
    }

    pub(super) fn tasks(&self, plan: &Plan, baselines: &Baselines) -> Vec<Task> {
        let mut tasks = Vec::new();
        for (slot, node) in &self.clients {
            if let Some(probe) = plan.probes.get(*slot) {
                tasks.push(self.watch(*slot, node, &probe.method, baselines));
            }
        }

        for node in self.nodes() {
            let own = self.clients.iter().filter(|(_, at)| *at == node && self.limit_s > 0);
            let slots = Vec::from_iter(own.map(|(slot, _)| slot.to_string())).join(",");
            tasks.push(self.control(node, drill_client::BEGIN, (parameter::SLOT, slots)));

            if let Some(grace_s) = self.grace_s {
                let grace = (parameter::GRACE, grace_s.to_string());
                let mut finish = self.control(node, drill_client::FINISH, grace);
                // A node runs each key once.
                if self.is_held {
                    finish.key = self.key("hold");
                    finish.call.parameters.push((parameter::HOLD.to_owned(), true.to_string()));
                } else if self.is_shortened {
                    finish.key = self.key("shorten");
                }
                tasks.push(finish);
            }
        }
        tasks
    }

    fn control(&self, node: &str, action: &'static str, (name, value): (&str, String)) -> Task {
        let parameters =
            vec![(parameter::ROUND.to_owned(), self.id.clone()), (name.to_owned(), value)];
        Task {
            node: node.to_owned(),
            key: self.key(action),
            queue: "drill".to_owned(),
            call: Call {
                agent: drill_client::AGENT.into(),
                action,
                parameters,
                timeout_s: FIRST_ANSWERS_S,
            },
            reply: Reply::Json,
        }
    }

    fn watch(&self, slot: usize, node: &str, method: &Method, baselines: &Baselines) -> Task {
        let mut agent = drill_client::AGENT.to_owned();
        let mut parameters = Vec::new();
        let mut own = vec![
            (parameter::ROUND, self.id.clone()),
            (parameter::SLOT, slot.to_string()),
            (parameter::LIMIT, self.limit_s.to_string()),
            (parameter::PATIENCE, self.patience_s.to_string()),
        ];

        match method {
            Method::Address(ip) => {
                own.push((parameter::PROTOCOL, "address".to_owned()));
                own.push((parameter::HOSTS, ip.to_string()));
            }
            Method::Port { hosts, port, is_http, request, .. } => {
                let hosts = Vec::from_iter(hosts.iter().map(ToString::to_string));
                own.push((parameter::PROTOCOL, if *is_http { "http" } else { "tcp" }.to_owned()));
                own.push((parameter::HOSTS, hosts.join(",")));
                own.push((parameter::PORT, port.to_string()));
                let request = request.as_ref().and_then(|one| serde_json::to_string(one).ok());
                own.extend(request.map(|text| (parameter::REQUEST, text)));

                own.extend(
                    self.at_home.contains(&slot).then(|| (parameter::AT_HOME, true.to_string())),
                );
                let baseline = baselines.by_slot.get(&slot);
                own.extend(baseline.map(|known| (parameter::BASELINE, known.impression.clone())));
                own.push((
                    parameter::NODES,
                    Vec::from_iter(baselines.nodes.iter().cloned()).join(" "),
                ));
            }
            Method::Commits(writer) => {
                agent.clone_from(&writer.agent);
                parameters.clone_from(&writer.parameters);
                own.push((parameter::HOSTS, writer.hosts.join(",")));
            }
            Method::Command(command) => own.push((parameter::COMMAND, command.clone())),
        }

        parameters.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value)));
        Task {
            node: node.to_owned(),
            key: self.key(slot),
            queue: format!("drill-{slot}"),
            call: Call {
                agent: agent.into(),
                action: drill_client::WATCH,
                parameters,
                timeout_s: self.limit_s + self.first_answers_s(),
            },
            reply: Reply::Json,
        }
    }

    /// Whether every client is running, and has been served.
    pub(super) fn has_begun(&self, seen: &Observation<'_>) -> bool {
        let key = self.key(drill_client::BEGIN);
        let result = |node: &String| seen.facts.tasks.get(&(node.clone(), key.clone()));
        self.nodes().into_iter().all(|node| matches!(result(node), Some(Ok(_))))
    }

    /// The results of the clients that have ended, by the positions of their probes.
    pub(super) fn findings(&self, seen: &Observation<'_>) -> BTreeMap<usize, Finding> {
        let mut findings = BTreeMap::new();
        for (slot, node) in &self.clients {
            let Some(result) = seen.facts.tasks.get(&(node.clone(), self.key(slot))) else {
                continue;
            };
            let finding = result.clone().and_then(|output| {
                serde_json::from_str(&output).map_err(|_| "its result cannot be read".to_owned())
            });
            findings.insert(*slot, finding);
        }
        findings
    }

    /// Whether no further result can be expected.
    pub(super) fn has_ended(&self, seen: &Observation<'_>) -> bool {
        let findings = self.findings(seen);
        let mut clients = self.clients.iter();
        clients.all(|(slot, node)| findings.contains_key(slot) || !seen.online.contains(node))
    }
}

/// The node for a client. It is none of the `lost` ones, and if possible none of the `avoided` ones, of which the first
/// matters most: a client on the service's own node passes neither the network nor the firewall.
pub(super) fn node_for(
    seen: &Observation<'_>,
    method: &Method,
    lost: &BTreeSet<String>,
    avoided: [Option<&str>; 2],
) -> Option<String> {
    let possible = seen.online.iter().filter(|node| !lost.contains(*node) && method.runs_on(node));
    possible.min_by_key(|node| avoided.map(|other| other == Some(node.as_str()))).cloned()
}

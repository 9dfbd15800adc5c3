//! The nodes' part in a failover drill: the clients, which see what the simulated agents have done, and the faults.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::drill_client::{self, FIRST_SUCCESS, Tally, parameter};
use crm_api::drill::Fault as Caused;
use crm_executor::{Operation, Outcome, RunId, Status, Suspect, code};
use crm_node::Input;
use membership_base::NodeId;

use super::resources::PROMOTED;
use super::{Fault, World};

#[derive(Default)]
pub(super) struct DrillHooks {
    calls: Vec<Call>,
    /// The latest round of each node, and the grace after its finish.
    rounds: BTreeMap<NodeId, (String, Option<Duration>)>,
    /// A node that has cut itself off, its incarnation, and the end of that.
    cut: Option<(NodeId, u64, Duration)>,
    /// Clients cannot reach a service on this node.
    pub(super) firewall: Option<NodeId>,
}

struct Call {
    node: NodeId,
    incarnation: u64,
    run: RunId,
    operation: Operation,
    began: Duration,
    tally: Tally,
}

impl Call {
    fn value(&self, name: &str) -> &str {
        let mut parameters = self.operation.params.iter();
        parameters.find(|(own, _)| own == name).map_or("", |(_, value)| value)
    }

    fn seconds(&self, name: &str) -> Duration {
        Duration::from_secs(self.value(name).parse().unwrap_or(0))
    }
}

impl DrillHooks {
    /// Whether a client still runs, or a node is still cut off.
    pub(super) fn is_active(&self) -> bool {
        !self.calls.is_empty() || self.cut.is_some()
    }
}

impl World {
    fn since_boot(&self) -> Duration {
        Duration::from_millis(self.now.as_millis())
    }

    /// Returns whether the operation is a call of a drill.
    pub(super) fn run_drill_client(
        &mut self,
        node: NodeId,
        incarnation: u64,
        run: RunId,
        operation: &Operation,
    ) -> bool {
        let is_own = operation.params.iter().any(|(name, _)| name == parameter::ROUND);
        if is_own {
            let (operation, began, tally) =
                (operation.clone(), self.since_boot(), Tally::new(true));
            self.drill.calls.push(Call { node, incarnation, run, operation, began, tally });
        }
        is_own
    }

    pub(super) fn cause_fault(&mut self, node: NodeId, incarnation: u64, fault: Caused) {
        self.checker.fault();
        match fault {
            Caused::Kill { resource } => {
                self.is_gone(node, &resource);
                let input = Box::new(Input::CheckNow(Suspect::Resource(resource)));
                self.after(1, 20, super::What::Finished { host: node, incarnation, input });
            }
            Caused::Cut { seconds } => {
                self.drill.cut =
                    Some((node, incarnation, self.since_boot() + Duration::from_secs(seconds)));
                self.faults.parts = vec![[node].into()];
                self.faults.witness_cut.insert(node);
            }
        }
    }

    /// Call ten times a second.
    pub(super) fn advance_drill_clients(&mut self) {
        let now = self.since_boot();
        if let Some((node, incarnation, until)) = self.drill.cut
            && (now >= until || !self.alive(node, incarnation))
        {
            self.drill.cut = None;
            self.strike(&Fault::Heal);
            self.strike(&Fault::WitnessReached(node));
        }

        let mut calls = std::mem::take(&mut self.drill.calls);
        calls.retain(|call| self.alive(call.node, call.incarnation));
        let waiting = Vec::from_iter(
            calls
                .iter()
                .filter(|call| {
                    call.operation.action == drill_client::WATCH && !call.tally.has_been_served()
                })
                .map(|call| call.node),
        );

        for mut call in calls {
            let result = match call.operation.action.as_str() {
                _ if self.paused(call.node).is_some() => None,
                drill_client::WATCH => self.watch(&mut call, now),
                drill_client::FINISH => {
                    let round = (
                        call.value(parameter::ROUND).to_owned(),
                        Some(call.seconds(parameter::GRACE)),
                    );
                    self.drill.rounds.insert(call.node, round);
                    Some(Ok(String::new()))
                }
                _ => {
                    self.drill
                        .rounds
                        .insert(call.node, (call.value(parameter::ROUND).to_owned(), None));
                    (!waiting.contains(&call.node)).then(|| Ok(String::new()))
                }
            };

            let outcome = match result {
                Some(Ok(output)) => Outcome { output, ..Outcome::done(code::OK) },
                Some(Err(reason)) => Outcome::broken(Status::Done, code::ERROR, reason),
                None => {
                    self.drill.calls.push(call);
                    continue;
                }
            };
            self.input(call.node, Input::AgentFinished { run: call.run, outcome });
        }
    }

    /// A simulated client's command is the name of its service.
    fn watch(&self, call: &mut Call, now: Duration) -> Option<Result<String, String>> {
        let service = if call.operation.agent.name == "postgresql" {
            PROMOTED
        } else {
            call.value(parameter::COMMAND)
        };
        let is_reached = |host: &NodeId| self.drill.firewall != Some(*host) || *host == call.node;
        if self.checker.active(service).iter().any(is_reached) {
            call.tally.succeeded(now);
        } else {
            call.tally.failed(now, "no route to host".to_owned());
        }

        if !call.tally.has_been_served() {
            return (now > call.began + FIRST_SUCCESS).then(|| Err(call.tally.last_error()));
        }

        let mut has_ended = now >= call.began + call.seconds(parameter::LIMIT);
        match self.drill.rounds.get(&call.node) {
            Some((round, _)) if round != call.value(parameter::ROUND) => {
                has_ended |= now > call.began + FIRST_SUCCESS
            }
            Some((_, Some(grace))) => {
                call.tally.finish(now);
                has_ended |= call.tally.is_steady()
                    || call.tally.finished_at().is_some_and(|at| now > at + *grace);
            }
            _ => {}
        }

        let measurement =
            has_ended.then(|| std::mem::take(&mut call.tally).into_measurement(now))?;
        Some(Ok(serde_json::to_string(&measurement).expect("all keys are strings")))
    }
}

//! Random changes of the configuration, each compared with its preview.
//!
//! The preview is the one that the commands show. Every stop, demotion and migration that an agent then performs must
//! be in it.

mod changes;

use std::collections::BTreeSet;

use admin_ops::writing::effects;
use cib_model::{Role, base_name};
use cib_store::{Operation, Target};
use cib_xml::{Doc, Style};
use crm_api::Request;
use crm_executor::RunId;
use crm_node::Input;
use crm_procedures::Facts;
use crm_scheduler::Change;
use membership_base::{NodeId, Rng};

use self::changes::Operator;
use super::resources::Workload;
use super::{Report, Scenario, What, World, ms, operator};

/// The number of changes in a run of [`previews`].
pub const CHANGES_PER_RUN: u64 = 25;
/// Shorter than the fastest agent, so that no call is missed.
const SAMPLE_MS: u64 = 4;
/// The cluster is at rest once no agent has changed anything for this long. That covers a plan, and the delay with
/// which promotion scores are written.
const QUIET_MS: u64 = 1500;
const SETTLE_MAX_MS: u64 = 60_000;
/// Long enough for a second command to arrive in each phase.
const MIGRATION_STEP_MS: u64 = 300;

/// A call of an agent that changes a resource.
#[derive(Debug)]
struct Call {
    resource: String,
    action: String,
    node: String,
    /// A stop of what does not run interrupts nothing.
    was_active: bool,
}

struct Trial {
    world: World,
    seen: BTreeSet<(NodeId, RunId)>,
    calls: Vec<Call>,
}

/// Makes random changes, also with whole files that are stale or partial, in a cluster at rest.
pub fn previews(scenario: &Scenario) -> Report {
    let mut rng = Rng::new(scenario.seed ^ 0x7072_6576_6965);
    let parts = Vec::from_iter(["shop", "net", "pg"].into_iter().filter(|_| rng.chance(600)));
    let mut trial = Trial::started(scenario, &parts);
    let mut operator = Operator::new(rng);

    for _ in 0..CHANGES_PER_RUN {
        let Some(facts) = trial.facts() else { break };
        let (description, after) = operator.change(&facts.cib);
        let announced = Vec::from_iter(effects::of(&after).into_iter().map(|effect| effect.change));
        trial.world.trace(|| format!("{description}: {:?}", texts(&announced)));

        trial.write(&after);
        trial.settle();
        for call in std::mem::take(&mut trial.calls) {
            trial.world.checker.require(is_announced(&call, &announced), || {
                format!(
                    "preview: after '{description}', {call:?} is not in {:?}",
                    texts(&announced)
                )
            });
        }
    }
    trial.world.report()
}

/// Begins live migrations, and takes each back at a random moment, as soon as the guard has no objection. The machine
/// must never be started anew.
pub fn reversed_migrations(scenario: &Scenario) -> Report {
    let mut rng = Rng::new(scenario.seed ^ 0x6d69_6772_6174);
    let mut trial = Trial::started(scenario, &[]);
    for action in ["migrate_to", "migrate_from", "stop"] {
        trial.world.durations.insert(("db".to_owned(), action.to_owned()), ms(MIGRATION_STEP_MS));
    }

    for _ in 0..CHANGES_PER_RUN / 2 {
        let Some(facts) = trial.facts() else { break };
        let home = trial.world.names[&trial.world.home("db")].clone();
        let (description, away, back) = changes::migration(&facts.cib, &home, &mut rng);
        trial.write(&away);

        let pause_ms = rng.below(5 * MIGRATION_STEP_MS);
        trial.watch(pause_ms);
        trial.await_consent(&back);
        // The write takes a moment to reach the DC.
        trial.watch(rng.below(30));
        trial.write(&back);
        trial.settle();

        let calls = std::mem::take(&mut trial.calls);
        let restart = calls.iter().find(|call| call.resource == "db" && call.action == "start");
        trial.world.checker.require(restart.is_none(), || {
            format!("migration: '{description}' was taken back after {pause_ms} ms, and caused {calls:?}")
        });
    }
    trial.world.report()
}

fn texts(changes: &[Change]) -> Vec<String> {
    changes
        .iter()
        .map(|change| change.text.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect()
}

fn is_announced(call: &Call, announced: &[Change]) -> bool {
    let covers = |change: &Change| match (call.action.as_str(), change.what.as_str()) {
        ("migrate_to" | "stop", "Migrate") => true,
        ("stop", "Demote" | "Re-promote") | ("migrate_to", _) => false,
        ("stop", _) => change.interrupts(),
        _ => change.interrupts() && change.roles.0 == Role::Promoted,
    };
    let is_about = |change: &&Change| {
        change.resource.as_deref().map(base_name) == Some(&call.resource)
            && change.from.as_ref() == Some(&call.node)
    };

    let interrupts =
        call.was_active && matches!(call.action.as_str(), "stop" | "demote" | "migrate_to");
    !interrupts || announced.iter().filter(is_about).any(covers)
}

impl Trial {
    fn started(scenario: &Scenario, parts: &[&str]) -> Trial {
        let mut world = World::new(scenario.clone());
        world.workload = Workload::with(parts);
        world.boot_all();
        world.until(15_000);
        world.checker.require(world.is_well(), || "the cluster did not start".to_owned());

        // A whole file would take back the changes of other clients, which the checker expects to last.
        world.queue.retain(|event| !matches!(event.0.what, What::Write));
        let mut trial = Trial { world, seen: BTreeSet::new(), calls: Vec::new() };
        trial.settle();
        trial.calls.clear();
        trial
    }

    /// `None` once the run has failed.
    fn facts(&mut self) -> Option<Facts> {
        if self.world.checker.violation.is_some() {
            return None;
        }
        self.world.facts(NodeId(1))
    }

    fn write(&mut self, cib: &Doc) {
        let xml = cib.root().child("configuration").expect("it has one").to_xml(Style::Compact);
        let operation =
            Operation::Replace { target: Target::Section("configuration".to_owned()), xml };
        let request = Request::Cib { operation, force: false };
        self.world.last_refusal = None;
        self.world.input(NodeId(1), Input::Client { id: 0, who: operator(), request });
    }

    /// Waits, as a command does, until the guard allows the change to the configuration of `wanted`.
    fn await_consent(&mut self, wanted: &Doc) {
        const POLL_MS: u64 = 100;

        for _ in 0..SETTLE_MAX_MS / POLL_MS {
            let Some(facts) = self.facts() else { return };
            let after = changes::with_configuration(&facts.cib, wanted);
            if crm_health::guard::check_change(workloads_list::ALL, facts, &after)
                .objections
                .is_empty()
            {
                return;
            }
            self.watch(POLL_MS);
        }
        self.world.checker.require(false, || "migration: the guard objects for ever".to_owned());
    }

    fn settle(&mut self) {
        for _ in 0..SETTLE_MAX_MS / QUIET_MS {
            let count = self.calls.len();
            self.watch(QUIET_MS);
            if self.calls.len() == count {
                let refusal = self.world.last_refusal.take().filter(|(client, _)| *client == 0);
                self.world
                    .checker
                    .require(refusal.is_none(), || format!("the change was refused: {refusal:?}"));
                return;
            }
        }
        self.world.checker.require(false, || "the cluster never comes to rest".to_owned());
    }

    /// Lets time pass, and notes the agents' calls.
    fn watch(&mut self, time_ms: u64) {
        let world = &mut self.world;
        for _ in 0..time_ms.div_ceil(SAMPLE_MS) {
            world.until(world.now.as_millis() + SAMPLE_MS);
            // The checker knows only the orderings of the first configuration.
            world.checker.violation.take_if(|text| text.starts_with("invariant 9"));

            for host in world.hosts.values() {
                for (id, run) in &host.running {
                    if run.action != "monitor" && self.seen.insert((host.id, *id)) {
                        self.calls.push(Call {
                            resource: run.resource.clone(),
                            action: run.action.clone(),
                            node: world.names[&host.id].clone(),
                            was_active: world.checker.is_active(&run.resource, host.id),
                        });
                    }
                }
            }
        }
    }
}

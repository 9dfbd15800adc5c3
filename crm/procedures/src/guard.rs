//! The check before a disruptive step. It needs the scheduler, so `crm/health/src/guard.rs` implements it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cib_store::Operation;
use serde::{Deserialize, Serialize};

use crate::event::Event;

pub trait Guard {
    /// Everything that speaks against a disruption now.
    fn objections(&self, disruption: &Disruption) -> Vec<Objection>;

    /// Whether there are holds or limits, so that a change of the status can invalidate a check.
    fn has_protections(&self) -> bool;

    /// What the forecast says of an event that a drill is about to cause.
    ///
    /// # Errors
    /// A clause that says which service would stay down or lose data, or why that is not known.
    fn expectation(&self, event: Event) -> Result<Expectation, String>;
}

/// How long a step waits for brief objections, even if the user has not asked it to wait.
pub const BRIEF_WAIT_S: u64 = 30;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Expectation {
    /// Until the last service is back.
    pub downtime_ms: u64,
    /// Some step takes an unknown time.
    pub is_minimum: bool,
    /// The node on which each interrupted service would be back.
    pub successors: BTreeMap<String, String>,
    /// The nodes that would go down.
    pub lost: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Disruption {
    /// The actions that follow from a change of the CIB.
    Change(Operation),
    /// A change that stops a resource, which is then started again.
    Restart(Operation),
    /// All resources leave a node, which then goes down.
    Drain { node: String },
    /// A drained node goes down.
    TakeDown { node: String },
    /// The agent of a replicated service interrupts its server, without an action of the cluster.
    Server { service: String, node: String, interruption: Interruption },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interruption {
    Restart,
    /// The primary becomes a standby.
    Switchover,
    Rebuild,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Objection {
    pub rule: Rule,
    pub reason: String,
}

/// The rule that a disruption would break.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    /// Another procedure has claimed a node or resource.
    Claim,
    /// The node is offline or in maintenance mode, or the others have no quorum without it.
    Node,
    /// It is not yet known whether a missing node returns.
    Membership,
    /// Another node is still booting after its fence.
    Rebooting,
    Hold,
    /// `disruption-min-running`. There may be enough instances once all are running.
    Limit {
        may_pass: bool,
    },
    /// Too few servers of a replicated service would run for it to commit.
    Copies {
        may_pass: bool,
    },
    /// Enough servers would run, but they have not caught up.
    Replication,
    /// A service would have nowhere to run, or lose a part of itself.
    Outage,
    /// A live migration has begun, and would become a restart.
    Migration,
}

impl Objection {
    pub fn new(rule: Rule, reason: impl Into<String>) -> Objection {
        Objection { rule, reason: reason.into() }
    }

    /// Whether an operator may accept the consequence.
    pub fn yields_to_force(&self) -> bool {
        !matches!(self.rule, Rule::Claim | Rule::Node | Rule::Membership)
    }

    /// Whether waiting may help.
    pub fn may_pass(&self) -> bool {
        match self.rule {
            Rule::Claim | Rule::Membership | Rule::Rebooting => true,
            Rule::Hold | Rule::Replication | Rule::Migration => true,
            Rule::Limit { may_pass } | Rule::Copies { may_pass } => may_pass,
            Rule::Node | Rule::Outage => false,
        }
    }

    /// Whether it usually passes within seconds, so that a procedure waits without being told to.
    pub fn is_brief(&self) -> bool {
        matches!(self.rule, Rule::Membership | Rule::Replication | Rule::Migration)
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

/// Removes the names and reasons of holds and limits, for a user from whom ACLs may hide them.
pub(crate) fn conceal_protections(objections: &mut Vec<Objection>) {
    for objection in objections.iter_mut() {
        let protection = match objection.rule {
            Rule::Hold => "a hold",
            Rule::Limit { .. } => "a disruption limit",
            _ => continue,
        };
        objection.reason = format!(
            "this would violate {protection} (ACLs may hide the details, so ask an administrator)"
        );
    }
    objections.dedup();
}

pub fn listed(objections: &[Objection]) -> String {
    objections.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

/// The objections, and the way to override them if there is one.
pub fn refusal(objections: &[Objection]) -> String {
    let mut text = listed(objections);
    if objections.iter().all(|objection| objection.rule == Rule::Migration) {
        text += "; repeat the command once the migration has ended";
    }
    if objections.iter().all(Objection::yields_to_force) {
        text += "; use --force on the command line to override";
    }
    text
}

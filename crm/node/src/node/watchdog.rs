//! Watchdog self-fencing, for clusters without fence devices.
//!
//! A node with an armed watchdog lets it expire when it has lost quorum and still runs resources
//! ([`Node::may_live`]). Its peers then only need to wait, provided that they have quorum, the lost node
//! cannot also have it, and its watchdog is known to have been armed.
//!
//! To the fencer, this is an ordinary device with the agent `fence_watchdog`. This module implements that
//! agent's runs; no process is spawned.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_controller::{IncarnationState, Level, WatchdogOf};
use crm_fencer::RunId;
use membership_base::{Incarnation, Instant, NodeId};

use super::Node;
use crate::{Effect, Message};

/// The metadata of `fence_watchdog`.
const METADATA: &str = r#"<?xml version="1.0"?>
<resource-agent name="fence_watchdog" shortdesc="Waits until the watchdog of a lost node has restarted it">
<longdesc>A node with an armed watchdog restarts itself when it has lost quorum. This agent needs no program and no device.</longdesc>
<parameters/>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="monitor"/><action name="metadata"/></actions>
</resource-agent>
"#;

/// Pending runs of `fence_watchdog`.
#[derive(Debug, Default)]
pub(super) struct Watchdogs {
    waits: BTreeMap<RunId, Wait>,
    /// The last seen value of `fencing-watchdog-timeout`.
    timeout: Option<Duration>,
}

#[derive(Debug)]
struct Wait {
    target: NodeId,
    /// The incarnation to be fenced.
    incarnation: Option<Incarnation>,
    /// Time after isolation by which the target is certain to have reset.
    within: Duration,
    /// Time at which the target left the membership.
    since: Option<Instant>,
    /// Deadline of this run.
    until: Instant,
}

impl Node {
    /// Whether the watchdog may be fed. `is_outdated` is true if the ring is re-forming, or has formed with
    /// different members than the last view.
    pub fn may_live(&self, is_outdated: bool) -> bool {
        let is_outdated = is_outdated || self.awaits_names();
        let in_charge = self.view.quorate && !is_outdated && !self.ending;
        // During a full cluster shutdown, the last nodes have no quorum.
        let leaves = !self.ending && self.controller.leaves_last();
        in_charge || leaves || !self.executor.runs_anything()
    }

    /// Whether this node may continue without access to its SBD disks: it has quorum, no other partition can
    /// have it, and it is not being fenced. A node that runs nothing and may not start anything is also safe.
    pub fn is_vouched_for(&self, is_outdated: bool) -> bool {
        let is_settled = !is_outdated && !self.awaits_names() && !self.ending;
        let in_charge = self.view.quorate && self.view.sole && is_settled;
        let name = self.name();
        let fences_it = |record: &crm_fencer::Record| {
            record.state == crm_fencer::State::Pending
                && record.action != "on"
                && record.target.eq_ignore_ascii_case(name)
        };
        let leaves = is_settled && self.controller.leaves_last();
        let is_idle = !self.view.quorate && !self.executor.runs_anything();
        (in_charge || leaves || is_idle) && !self.fencer.history().any(fences_it)
    }

    /// Executes a run of `fence_watchdog`.
    pub(super) fn run_watchdog(
        &mut self,
        now: Instant,
        run: RunId,
        options: &[(String, String)],
        timeout_ms: u64,
    ) {
        let option = |name: &str| options.iter().find(|o| o.0 == name).map(|o| o.1.as_str());
        let result = match option("action").unwrap_or_default() {
            "metadata" => Ok(METADATA.to_owned()),
            // There is nothing to switch on: a watchdog only restarts its host.
            "on" | "monitor" => Ok(String::new()),
            "off" | "reboot" => {
                let target = option("nodename").unwrap_or_default();
                match self.await_watchdog(now, target, timeout_ms) {
                    Ok(wait) => {
                        self.watchdogs.waits.insert(run, wait);
                        return;
                    }
                    Err(reason) => Err(reason),
                }
            }
            action => Err(format!("fence_watchdog does not support '{action}'")),
        };
        let result = result.map_err(Into::into);
        self.fencer.handle(now, crm_fencer::Input::Finished { run, result });
    }

    fn await_watchdog(
        &mut self,
        now: Instant,
        target: &str,
        timeout_ms: u64,
    ) -> Result<Wait, String> {
        let named = self.setup.nodes.iter().find(|(_, name)| name.eq_ignore_ascii_case(target));
        let (id, name) = named.ok_or_else(|| {
            format!(
                "{target} is not a cluster node, so no watchdog restarts it: configure a fence device for \
                 it"
            )
        })?;
        let (id, name) = (*id, name.clone());
        let own = self.setup.watchdog;
        let root = self.cib().root();
        let at = self.local_time(now);
        let within = match self.controller.watchdog(id) {
            WatchdogOf::Armed(within) => within,
            // All nodes had a watchdog when the cluster was last complete.
            WatchdogOf::Unknown if cib_model::cluster_options(root, at).flag("have-watchdog") => {
                own.ok_or(
                    "the target's watchdog timeout is unknown, and this node has no watchdog to \
                    infer it from",
                )?
            }
            WatchdogOf::Unknown | WatchdogOf::None => {
                return Err(format!(
                    "node {name} is not known to have an armed watchdog, so waiting does not prove that it \
                     is down"
                ));
            }
        };
        let incarnation = self.controller.incarnation(&name);
        if self.view.members.contains(&id) {
            let reason = "the node must be fenced, and its watchdog is the only fence device";
            self.send(Message::Restart { node: id, incarnation, reason: reason.to_owned() });
        }
        let options = cib_model::cluster_options(self.cib().root(), at);
        let configured = options.watchdog_timeout().unwrap_or_default();
        let until = now + Duration::from_millis(timeout_ms);
        Ok(Wait { target: id, incarnation, within: within.max(configured), since: None, until })
    }

    /// Completes the runs whose target is down, or cannot be proven down. Returns whether there were any.
    pub(super) fn check_watchdogs(&mut self, now: Instant) -> bool {
        let (view, controller) = (&self.view, &self.controller);
        let mut ended = Vec::new();
        self.watchdogs.waits.retain(|run, wait| {
            let name = &self.setup.nodes.get(&wait.target).map_or("unknown", String::as_str);
            let is_member = view.members.contains(&wait.target);
            let fate = is_member.then(|| controller.fate(wait.target, wait.incarnation));
            let result = if !view.quorate || !view.sole {
                Err(format!(
                    "node {name} may also have quorum, so its watchdog is not guaranteed to restart it: \
                     add a fence device, more nodes, or a witness to which Systole connects instead of \
                     corosync-qdevice"
                ))
            } else if fate == Some(IncarnationState::Over) {
                Ok(String::new())
            } else if fate == Some(IncarnationState::Succeeded) {
                Err(format!("node {name} has rejoined, and its resources may still be running"))
            } else if fate == Some(IncarnationState::Alive) && wait.since.is_some() {
                Err(format!("node {name} has rejoined without a restart"))
            } else if now >= wait.until {
                Err(format!("node {name} did not restart in time"))
            } else if !is_member && now >= *wait.since.get_or_insert(now) + wait.within {
                Ok(String::new())
            } else {
                return true;
            };
            // Peers recover the target's resources as soon as this result is known.
            assert!(
                result.is_err() || view.quorate && (!is_member || fate == Some(IncarnationState::Over)),
                "node {name} counts as fenced by its watchdog without quorum or while it is a member"
            );
            ended.push((*run, result));
            false
        });
        let any = !ended.is_empty();
        for (run, result) in ended {
            let result = result.map_err(Into::into);
            self.fencer.handle(now, crm_fencer::Input::Finished { run, result });
        }
        any
    }

    /// Whether `fencing-watchdog-timeout`, and thus a fence device, has changed since the last call.
    pub(super) fn watchdogs_changed(&mut self, options: &cib_model::Options) -> bool {
        let timeout = options.watchdog_timeout();
        std::mem::replace(&mut self.watchdogs.timeout, timeout) != timeout
    }

    /// When [`Node::check_watchdogs`] has to be called.
    pub(super) fn watchdogs_deadline(&self) -> Option<Instant> {
        let due = |wait: &Wait| match wait.since {
            Some(since) => wait.until.min(since + wait.within),
            None => wait.until,
        };
        self.watchdogs.waits.values().map(due).min()
    }

    /// Handles another member's request to reboot this host.
    pub(super) fn restart_requested(
        &mut self,
        now: Instant,
        (node, incarnation): (NodeId, Option<Incarnation>),
        reason: &str,
    ) {
        if node == self.setup.local
            && incarnation.is_none_or(|incarnation| incarnation == self.setup.incarnation)
        {
            self.restart_host(now, reason);
        }
    }

    /// Reboots this host; if that fails, stops all resources instead.
    pub(super) fn restart_host(&mut self, now: Instant, reason: &str) {
        let text = format!("{reason}: restarting this host");
        self.effects.push_back(Effect::Log(Level::Error, text));
        self.effects.push_back(Effect::RestartHost);
        self.end(now, reason);
    }
}

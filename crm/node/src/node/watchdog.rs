//! Fencing by the watchdog of the lost node itself, for clusters without fence devices.
//!
//! A node with an armed watchdog lets it expire when it has lost quorum and still runs something
//! ([`Node::may_live`]). So the others only have to wait, provided that they have quorum, that the
//! lost node cannot have it as well, and that its watchdog is known to have been armed.
//!
//! To the fencer this is a device like any other, whose agent is `fence_watchdog`. The runs of that
//! agent end here, without a program.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_controller::{Fate, Level, WatchdogOf};
use crm_fencer::RunId;
use membership_base::{Incarnation, Instant, NodeId};

use super::Node;
use crate::{Effect, Message};

/// What `fence_watchdog` says about itself.
const METADATA: &str = r#"<?xml version="1.0"?>
<resource-agent name="fence_watchdog" shortdesc="Waits until the watchdog of a lost node has restarted it">
<longdesc>A node with an armed watchdog restarts itself when it has lost quorum. This agent needs no program and no device.</longdesc>
<parameters/>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="monitor"/><action name="metadata"/></actions>
</resource-agent>
"#;

/// Runs of `fence_watchdog` that wait.
#[derive(Debug, Default)]
pub(super) struct Watchdogs {
    waits: BTreeMap<RunId, Wait>,
    /// `fencing-watchdog-timeout` at the last look.
    timeout: Option<Duration>,
}

#[derive(Debug)]
struct Wait {
    target: NodeId,
    /// The incarnation that has to end.
    incarnation: Option<Incarnation>,
    /// How long after it was cut off the target is certain to have restarted.
    within: Duration,
    /// Since when it has not been a member.
    since: Option<Instant>,
    /// When the time for this run is over.
    until: Instant,
}

impl Node {
    /// Whether the host's watchdog may be kept from restarting it. `is_outdated` tells that the ring
    /// is looking for its members, or has found others than those of the last view.
    pub fn may_live(&self, is_outdated: bool) -> bool {
        let is_outdated = is_outdated || self.awaits_names();
        let in_charge = self.view.quorate && !is_outdated && !self.ending;
        // When a whole cluster is shut down, the last nodes have no quorum.
        let leaves = !self.ending && self.controller.leaves_last();
        in_charge || leaves || !self.executor.runs_anything()
    }

    /// Whether this node may go on although messages by disk do not reach it: it has quorum, no other
    /// part of the cluster can have it too, and nobody fences it. One that runs nothing and may not
    /// start anything does no harm either.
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

    /// Carries out a run of `fence_watchdog`.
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
            action => Err(format!("fence_watchdog cannot do '{action}'")),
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
                "{target} is not a cluster node, so no watchdog restarts it: give it a fence device"
            )
        })?;
        let (id, name) = (*id, name.clone());
        let own = self.setup.watchdog;
        let root = self.cib().root();
        let at = self.local_time(now);
        let within = match self.controller.watchdog(id) {
            WatchdogOf::Armed(within) => within,
            // All nodes had one when the cluster was complete for the last time.
            WatchdogOf::Unknown if cib_model::cluster_options(root, at).flag("have-watchdog") => {
                own.ok_or("this node has no watchdog to compare with")?
            }
            WatchdogOf::Unknown | WatchdogOf::None => {
                return Err(format!(
                    "node {name} is not known to have an armed watchdog, so waiting is no proof \
                     that it is down"
                ));
            }
        };
        let incarnation = self.controller.incarnation(&name);
        if self.view.members.contains(&id) {
            let reason = "it is to be fenced, and its watchdog is the only device";
            self.send(Message::Restart { node: id, incarnation, reason: reason.to_owned() });
        }
        let options = cib_model::cluster_options(self.cib().root(), at);
        let configured = options.watchdog_timeout().unwrap_or_default();
        let until = now + Duration::from_millis(timeout_ms);
        Ok(Wait { target: id, incarnation, within: within.max(configured), since: None, until })
    }

    /// Ends the runs whose target is down, or cannot be known to be. Returns whether there were any.
    pub(super) fn check_watchdogs(&mut self, now: Instant) -> bool {
        let (view, controller) = (&self.view, &self.controller);
        let mut ended = Vec::new();
        self.watchdogs.waits.retain(|run, wait| {
            let name = &self.setup.nodes.get(&wait.target).map_or("unknown", String::as_str);
            let is_member = view.members.contains(&wait.target);
            let fate = is_member.then(|| controller.fate(wait.target, wait.incarnation));
            let result = if !view.quorate || !view.sole {
                Err(format!(
                    "node {name} may have quorum as well, so its watchdog need not restart it: add \
                     a fence device, more nodes, or a witness to which Systole connects in place of \
                     corosync-qdevice"
                ))
            } else if fate == Some(Fate::Over) {
                Ok(String::new())
            } else if fate == Some(Fate::Succeeded) {
                Err(format!("node {name} is back, and what ran there may still run"))
            } else if fate == Some(Fate::Alive) && wait.since.is_some() {
                Err(format!("node {name} is back and was not restarted"))
            } else if now >= wait.until {
                Err(format!("node {name} has not restarted in time"))
            } else if !is_member && now >= *wait.since.get_or_insert(now) + wait.within {
                Ok(String::new())
            } else {
                return true;
            };
            // The others start what ran there as soon as this is known.
            assert!(
                result.is_err() || view.quorate && (!is_member || fate == Some(Fate::Over)),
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

    /// Another member asks this one to restart its host.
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

    /// Restarts this host; should that fail, stops everything instead.
    pub(super) fn restart_host(&mut self, now: Instant, reason: &str) {
        let text = format!("{reason}: restarting this host");
        self.effects.push_back(Effect::Log(Level::Error, text));
        self.effects.push_back(Effect::RestartHost);
        self.end(now, reason);
    }
}

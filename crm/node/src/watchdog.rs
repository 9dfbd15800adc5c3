//! Watchdog self-fencing, for clusters without fence devices.
//!
//! A node with an armed watchdog lets it expire when it has lost quorum and still runs resources
//! ([`crate::Node::may_live`]). Its peers then only need to wait, provided that they have quorum, the lost node
//! cannot also have it, and its watchdog is known to have been armed.
//!
//! To the fencer, this is an ordinary device with the agent `fence_watchdog`. This module implements that
//! agent's runs; no process is spawned.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::Options;
use crm_controller::{Controller, IncarnationState, WatchdogOf};
use crm_fencer::RunId;
use membership_base::{Incarnation, Instant, NodeId, View};

use crate::Setup;

/// The metadata of `fence_watchdog`.
const METADATA: &str = r#"<?xml version="1.0"?>
<resource-agent name="fence_watchdog" shortdesc="Waits until the watchdog of a lost node has restarted it">
<longdesc>A node with an armed watchdog restarts itself when it has lost quorum. This agent needs no program and no device.</longdesc>
<parameters/>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="monitor"/><action name="metadata"/></actions>
</resource-agent>
"#;

/// The node's state, as far as this machine reads it.
pub(crate) struct Context<'a> {
    pub(crate) now: Instant,
    pub(crate) setup: &'a Setup,
    pub(crate) view: &'a View,
    pub(crate) controller: &'a Controller,
}

pub(crate) enum Effect {
    /// Ask this member to reset its host.
    RequestRestart(NodeId, Option<Incarnation>),
    /// A run has ended, with the agent's output or the reason for its failure.
    Finished(RunId, Result<String, String>),
}

/// The state machine for the runs of `fence_watchdog`. Drain [`Watchdogs::poll_effect`] after each call.
#[derive(Default)]
pub(crate) struct Watchdogs {
    waits: BTreeMap<RunId, Wait>,
    /// The last seen value of `fencing-watchdog-timeout`.
    timeout: Option<Duration>,
    effects: VecDeque<Effect>,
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

impl Watchdogs {
    /// Executes a run of `fence_watchdog`.
    pub(crate) fn run(
        &mut self,
        cx: &Context<'_>,
        run: RunId,
        options: &[(String, String)],
        cluster: &Options,
        timeout_ms: u64,
    ) {
        let option = |name: &str| options.iter().find(|o| o.0 == name).map(|o| o.1.as_str());
        let result = match option("action").unwrap_or_default() {
            "metadata" => Ok(METADATA.to_owned()),
            // There is nothing to switch on: a watchdog only restarts its host.
            "on" | "monitor" => Ok(String::new()),
            "off" | "reboot" => {
                let target = option("nodename").unwrap_or_default();
                match self.begin_wait(cx, target, cluster, timeout_ms) {
                    Ok(wait) => {
                        self.waits.insert(run, wait);
                        return;
                    }
                    Err(reason) => Err(reason),
                }
            }
            action => Err(format!("fence_watchdog does not support '{action}'")),
        };
        self.effects.push_back(Effect::Finished(run, result));
    }

    fn begin_wait(
        &mut self,
        cx: &Context<'_>,
        target: &str,
        cluster: &Options,
        timeout_ms: u64,
    ) -> Result<Wait, String> {
        let named = cx.setup.nodes.iter().find(|(_, name)| name.eq_ignore_ascii_case(target));
        let (id, name) = named.ok_or_else(|| {
            format!(
                "{target} is not a cluster node, so no watchdog restarts it: configure a fence device for \
                 it"
            )
        })?;
        let (id, name) = (*id, name.clone());
        let within = match cx.controller.watchdog(id) {
            WatchdogOf::Armed(within) => within,
            // All nodes had a watchdog when the cluster was last complete.
            WatchdogOf::Unknown if cluster.flag("have-watchdog") => cx.setup.watchdog.ok_or(
                "the target's watchdog timeout is unknown, and this node has no watchdog to \
                    infer it from",
            )?,
            WatchdogOf::Unknown | WatchdogOf::None => {
                return Err(format!(
                    "node {name} is not known to have an armed watchdog, so waiting does not prove that it \
                     is down"
                ));
            }
        };
        let incarnation = cx.controller.incarnation(&name);
        if cx.view.members.contains(&id) {
            self.effects.push_back(Effect::RequestRestart(id, incarnation));
        }
        let configured = cluster.watchdog_timeout().unwrap_or_default();
        let until = cx.now + Duration::from_millis(timeout_ms);
        Ok(Wait { target: id, incarnation, within: within.max(configured), since: None, until })
    }

    /// Completes the runs whose target is down, or cannot be proven down.
    pub(crate) fn check(&mut self, cx: &Context<'_>) {
        let Context { now, view, controller, .. } = *cx;
        self.waits.retain(|run, wait| {
            let name = &cx.setup.nodes.get(&wait.target).map_or("unknown", String::as_str);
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
            self.effects.push_back(Effect::Finished(*run, result));
            false
        });
    }

    /// Whether `fencing-watchdog-timeout`, and thus a fence device, has changed since the last call.
    pub(crate) fn timeout_changed(&mut self, options: &Options) -> bool {
        let timeout = options.watchdog_timeout();
        std::mem::replace(&mut self.timeout, timeout) != timeout
    }

    /// When [`Watchdogs::check`] has to be called.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let due = |wait: &Wait| match wait.since {
            Some(since) => wait.until.min(since + wait.within),
            None => wait.until,
        };
        self.waits.values().map(due).min()
    }

    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}

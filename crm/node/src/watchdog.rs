//! Watchdog fencing: waiting until a lost node has reset itself.
//!
//! A node with an armed watchdog promises to be reset, or to run no resources, within some time after the ring
//! last confirmed its quorum ([`lease`]). That confirmation precedes any view without the node in a partition
//! that has quorum alone. So the peers only need to wait for the promised time, counted from that view.
//!
//! To the fencer, this is an ordinary device with the agent `fence_watchdog`. This module implements that
//! agent's runs; no process is spawned.

pub(crate) mod lease;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cib_model::Options;
use crm_controller::{Controller, IncarnationState, WatchdogOf};
use crm_fencer::RunId;
use membership_base::{Incarnation, Instant, NodeId, View, timers};

use crate::Setup;

/// The metadata of `fence_watchdog`.
const METADATA: &str = r#"<?xml version="1.0"?>
<resource-agent name="fence_watchdog" shortdesc="Waits until the watchdog of a lost node has restarted it">
<longdesc>A node with an armed watchdog restarts itself when it has lost quorum. This agent needs no program and no device.</longdesc>
<parameters/>
<actions><action name="on"/><action name="off"/><action name="reboot"/><action name="monitor"/><action name="metadata"/></actions>
</resource-agent>
"#;

/// A node that no member has seen may have promised more than the others, as it does on top of Corosync: at most
/// this, plus the token timeout.
const UNSEEN_MARGIN: Duration = Duration::from_secs(2);

/// The node's state, as far as this machine reads it.
pub(crate) struct Context<'a> {
    pub(crate) now: Instant,
    pub(crate) setup: &'a Setup,
    pub(crate) view: &'a View,
    /// See [`crate::Node::confirm_view`].
    pub(crate) confirmed_at: Option<Instant>,
    pub(crate) controller: &'a Controller,
}

pub(crate) enum Effect {
    /// Ask this member to reset its host.
    RequestRestart(NodeId, Option<Incarnation>),
    Log(String),
    /// A run has ended, with the agent's output or the reason for its failure.
    Finished(RunId, Result<String, String>),
}

/// The state machine for the runs of `fence_watchdog`. Drain [`Watchdogs::poll_effect`] after each call.
#[derive(Default)]
pub(crate) struct Watchdogs {
    waits: BTreeMap<RunId, Wait>,
    /// The absent nodes, each with the time since which it cannot have been in a view with quorum.
    excluded_since: BTreeMap<NodeId, Instant>,
    /// The last seen `fencing-watchdog-timeout`, and whether `fencing-watchdog-device` was set.
    options: (Option<Duration>, bool),
    effects: VecDeque<Effect>,
}

#[derive(Debug)]
struct Wait {
    target: NodeId,
    /// The incarnation to be fenced.
    incarnation: Option<Incarnation>,
    /// `fencing-watchdog-timeout`.
    at_least: Duration,
    /// `have-watchdog`: all nodes had a watchdog when they were last members.
    all_have_watchdogs: bool,
    /// Whether the target has been absent during this run.
    was_absent: bool,
    /// When to check again, unless something changes.
    check_at: Instant,
    /// Deadline of this run.
    until: Instant,
}

/// Whether no other partition can have quorum. A transitional view is never marked as `sole`.
fn has_quorum_alone(view: &View) -> bool {
    view.quorate && (view.sole || view.exclusive)
}

impl Wait {
    /// The time from the target's loss until it counts as fenced.
    fn duration(&self, cx: &Context<'_>, name: &str) -> Result<Duration, String> {
        let promise_of = |node: &NodeId| match cx.controller.watchdog(*node) {
            WatchdogOf::Armed(within) => Some(within),
            WatchdogOf::None | WatchdogOf::Unknown => None,
        };
        let promise = match cx.controller.watchdog(self.target) {
            WatchdogOf::Unknown if self.all_have_watchdogs => {
                let longest = cx.setup.nodes.keys().filter_map(promise_of).max();
                longest.map(|longest| longest + cx.setup.grace_period + UNSEEN_MARGIN)
            }
            _ => promise_of(&self.target),
        };
        promise.map(|promise| promise.max(self.at_least)).ok_or_else(|| {
            format!(
                "node {name} is not known to have an armed watchdog, so waiting does not prove that it is \
                 down"
            )
        })
    }

    /// The result of the run, if it has ended. `excluded_since` is `None` while the target is a member.
    fn result(
        &mut self,
        cx: &Context<'_>,
        name: &str,
        excluded_since: Option<Instant>,
    ) -> Option<Result<(), String>> {
        if !has_quorum_alone(cx.view) {
            return Some(Err(format!(
                "node {name} may also have quorum, so its watchdog is not guaranteed to restart it: \
                 add a fence device, more nodes, or a witness to which Systole connects instead of \
                 corosync-qdevice"
            )));
        }

        self.check_at = self.until;
        if let Some(since) = excluded_since {
            self.was_absent = true;
            let reset_by = match self.duration(cx, name) {
                Ok(duration) => since + duration,
                Err(reason) => return Some(Err(reason)),
            };
            // If this node was paused, its view may be stale, and the target may have quorum again.
            let is_current =
                cx.confirmed_at.is_some_and(|at| at + timers::CONFIRMATION_AGE >= reset_by);
            if cx.now >= reset_by && is_current {
                return Some(Ok(()));
            }
            let next = if cx.now < reset_by { reset_by } else { cx.now + timers::FEED_INTERVAL };
            self.check_at = next.min(self.until);
        } else {
            match cx.controller.fate(self.target, self.incarnation) {
                IncarnationState::Over => return Some(Ok(())),
                IncarnationState::Succeeded => {
                    let reason =
                        format!("node {name} has rejoined, and its resources may still be running");
                    return Some(Err(reason));
                }
                IncarnationState::Alive if self.was_absent => {
                    return Some(Err(format!("node {name} has rejoined without a restart")));
                }
                IncarnationState::Alive | IncarnationState::Unknown => {}
            }
        }
        (cx.now >= self.until).then(|| Err(format!("node {name} did not restart in time")))
    }
}

impl Watchdogs {
    /// Tracks since when each absent node has been without quorum. `view` includes the vote-only nodes.
    pub(crate) fn view_changed(&mut self, now: Instant, view: &View, setup: &Setup) {
        // Members from another view may have given quorum to an absent node in the meantime.
        let stayed = &view.transitional_members;
        let votes: u32 = stayed.iter().filter_map(|node| setup.votes.get(node)).sum();
        let is_unbroken = stayed.len() == view.members.len() || 2 * votes > setup.expected_votes;
        if !has_quorum_alone(view) || !is_unbroken {
            self.excluded_since.clear();
        }
        self.excluded_since
            .retain(|node, _| !view.members.contains(node) && !view.met.contains(node));

        if has_quorum_alone(view) {
            for node in setup.nodes.keys().filter(|node| !view.members.contains(node)) {
                self.excluded_since.entry(*node).or_insert(now);
            }
        }
    }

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
        let wait = Wait {
            target: *id,
            incarnation: cx.controller.incarnation(name),
            at_least: cluster.watchdog_timeout().unwrap_or_default(),
            all_have_watchdogs: cluster.flag("have-watchdog"),
            was_absent: false,
            check_at: cx.now,
            until: cx.now + Duration::from_millis(timeout_ms),
        };

        wait.duration(cx, name)?;
        if cx.view.members.contains(id) {
            self.effects.push_back(Effect::RequestRestart(*id, wait.incarnation));
        }
        Ok(wait)
    }

    /// Completes the runs whose target is down, or cannot be proven down.
    pub(crate) fn check(&mut self, cx: &Context<'_>) {
        self.waits.retain(|run, wait| {
            let name = cx.setup.nodes.get(&wait.target).map_or("unknown", String::as_str);
            let mut excluded_since = None;
            if has_quorum_alone(cx.view) && !cx.view.members.contains(&wait.target) {
                // A node that was added since the last view has no entry yet.
                excluded_since = Some(*self.excluded_since.entry(wait.target).or_insert(cx.now));
            }

            let Some(result) = wait.result(cx, name, excluded_since) else { return true };
            // The wait goes on beside a fence device that has succeeded.
            let is_fenced = cx.controller.fenced_nodes().contains(&(name.to_owned(), None));
            if let (Ok(()), Some(since), false) = (&result, excluded_since, is_fenced) {
                self.effects.push_back(Effect::Log(format!(
                    "{name} must have been reset by its watchdog, or has stopped its resources: it has been \
                     without quorum for {:.1} s",
                    cx.now.since(since).as_secs_f64()
                )));
            }
            self.effects.push_back(Effect::Finished(*run, result.map(|()| String::new())));
            false
        });
    }

    /// Whether the options that determine the watchdog device and its level have changed since the last call.
    pub(crate) fn options_changed(&mut self, options: &Options) -> bool {
        let new = (options.watchdog_timeout(), options.watchdog_device().is_some());
        std::mem::replace(&mut self.options, new) != new
    }

    /// The nodes whose watchdogs are awaited, each with the end of its wait.
    pub(crate) fn awaited(&self) -> BTreeMap<NodeId, Instant> {
        self.waits.values().map(|wait| (wait.target, wait.check_at)).collect()
    }

    /// When [`Watchdogs::check`] has to be called.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.waits.values().map(|wait| wait.check_at).min()
    }

    pub(crate) fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }
}

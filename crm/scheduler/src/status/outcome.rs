//! Interprets a single recorded operation: what it says about the resource's role, and which recovery it requires.
//!
//! `history.rs` passes the operations of one resource on one node, oldest first. Two values carry over from one to
//! the next: `last_failure`, and `on_fail`, the most severe recovery that is still needed. A later success can reset
//! `on_fail` to `Ignore`, which means that nothing is left to recover.

use cib_model::{ExecStatus, INFINITY, Role, Time, ctime_text, exit, exit_status_text};

use super::{FailedOp, OpRef, Status};
use crate::base::{NodeIx, OnFail, Reason, RscFlags, RscIx};

/// The operations that affect a resource's state.
const TASKS: [&str; 8] =
    ["monitor", "start", "stop", "promote", "demote", "migrate_to", "migrate_from", "asyncmon"];

/// A recorded operation being interpreted. [`Status::classify_result`] may change its result.
#[derive(Clone, Debug)]
pub(crate) struct History {
    pub(crate) rsc: RscIx,
    pub(crate) node: NodeIx,
    pub(crate) op: OpRef,
    pub(crate) task: &'static str,
    pub(crate) interval_ms: u32,
    /// The exit status that the plan expected; negative if it expected none.
    pub(crate) expected: i32,
    /// The agent's exit status.
    pub(crate) rc: i32,
    /// Whether the agent could be run and, once classified, whether its result is a failure.
    pub(crate) status: ExecStatus,
    is_probe: bool,
    /// Whether this is a failed probe that means "not running"; see
    /// [`cib_model::HistoryOp::is_masked_probe_failure`].
    masked: bool,
    /// Whether this is the entry for an operation's last failure (`ID_last_failure_0`).
    pub(super) last_failure: bool,
}

impl Status {
    /// Applies one recorded operation to the state of its resource.
    pub(super) fn unpack_op(
        &mut self,
        rsc: RscIx,
        node: NodeIx,
        op: OpRef,
        last_failure: &mut Option<OpRef>,
        on_fail: &mut OnFail,
    ) {
        let Some(mut history) = self.read_op(rsc, node, op) else { return };
        let expired = self.check_expiry(&history);
        let original_rc = history.rc;
        self.classify_result(&mut history, on_fail, expired);

        if expired && self.process_expired(&history, original_rc) {
            return;
        }
        if history.masked {
            self.mask_probe_failure(&history, *last_failure, on_fail);
            return;
        }

        match history.status {
            ExecStatus::Pending => {
                self.process_pending(&history, *last_failure);
                return;
            }
            ExecStatus::Done => {
                self.update_state(&history, history.rc, *last_failure, on_fail);
                return;
            }
            ExecStatus::NotInstalled => {
                let (strategy, role) = self.failure_handling(&history);
                if strategy == OnFail::Ignore {
                    *on_fail = OnFail::Ban;
                }
                let banned = self.banned_with(rsc);
                self.resource_location(banned, Some(node), -INFINITY, Reason::HardError);
                self.process_failure(&history, strategy, role, last_failure, on_fail);
                return;
            }
            ExecStatus::NotConnected => {
                // The connection to the remote node is broken, even if it has not reported that yet.
                if self.is_remote_kind(node)
                    && let Some(connection) = self[node].remote
                    && self[connection].is(RscFlags::MANAGED)
                {
                    self[connection].set(RscFlags::FAILED | RscFlags::STOP_IF_FAILED);
                }
            }
            _ => {}
        }

        // The operation has failed.
        let (strategy, role) = self.failure_handling(&history);
        // A failed stop inside a container counts as a success, because the restart of the container ends the resource.
        let container_stop = strategy == OnFail::RestartContainer && history.task == "stop";
        if strategy == OnFail::Ignore || container_stop {
            self.update_state(&history, history.expected, *last_failure, on_fail);
            self[rsc].set(RscFlags::IGNORE_FAILURE);
            self.record_failed(&history);
            if strategy == OnFail::RestartContainer && *on_fail <= OnFail::Restart {
                *on_fail = strategy;
            }
            return;
        }

        self.process_failure(&history, strategy, role, last_failure, on_fail);
        self.ban_after_lasting_error(&history);
    }

    /// A hard error bans the resource from the node, and a fatal one from all nodes.
    fn ban_after_lasting_error(&mut self, history: &History) {
        let History { rsc, node, op, .. } = *history;
        let banned = self.banned_with(rsc);

        if history.status == ExecStatus::ErrorHard {
            let why = self.op(op).exit_reason().filter(|r| !r.is_empty());
            let text = format!(
                "Preventing {} from restarting on {} because of hard failure ({}{}) | {}",
                self[banned].id,
                self[node].name,
                exit_status_text(history.rc),
                why.map(|w| format!(": {w}")).unwrap_or_default(),
                self.op(op).id().unwrap_or_default()
            );
            if history.rc != exit::NOT_INSTALLED {
                self.error_of_state(text);
            }
            self.resource_location(banned, Some(node), -INFINITY, Reason::HardError);
        } else if history.status == ExecStatus::ErrorFatal {
            let text = format!(
                "Preventing {} from restarting anywhere because of fatal failure ({})",
                self[banned].id,
                exit_status_text(history.rc)
            );
            self.error_of_state(text);
            self.resource_location(banned, None, -INFINITY, Reason::FatalError);
        }
    }

    /// The resource to ban along with this one: its whole clone, if instances are anonymous.
    pub(crate) fn banned_with(&self, rsc: RscIx) -> RscIx {
        if self[rsc].is(RscFlags::UNIQUE) { rsc } else { self.outermost(rsc) }
    }

    /// `None` for an operation that does not affect the resource's state, or whose record is invalid.
    fn read_op(&mut self, rsc: RscIx, node: NodeIx, at: OpRef) -> Option<History> {
        let op = self.op(at);
        let last_failure = op.is_last_failure()?;
        let name = op.operation()?;
        let task = TASKS.into_iter().find(|task| *task == name)?;

        let status = op
            .status
            .and_then(ExecStatus::from_code)
            .filter(|s| !matches!(s, ExecStatus::Unknown | ExecStatus::Cancelled));
        let rc = op.rc.filter(|rc| (0..=255).contains(rc));
        let (Some(status), Some(rc)) = (status, rc) else {
            let text = format!(
                "Ignoring resource history entry {} for {} with invalid result",
                op.id().unwrap_or(""),
                self[rsc].id
            );
            self.error(text);
            return None;
        };

        Some(History {
            rsc,
            node,
            op: at,
            task,
            interval_ms: op.interval_ms,
            expected: op.target_rc,
            rc,
            status,
            is_probe: op.is_probe(),
            masked: op.is_masked_probe_failure() && !self.is_bundled(rsc),
            last_failure,
        })
    }

    /// Decides from the exit status, and from what was expected, whether an operation has failed and how badly.
    fn classify_result(&mut self, history: &mut History, on_fail: &mut OnFail, expired: bool) {
        // A degraded service works, so the result is shown as a failure, but counts as a success.
        let original_rc = history.rc;
        history.rc = match history.rc {
            exit::DEGRADED => exit::OK,
            exit::DEGRADED_PROMOTED => exit::PROMOTED,
            other => other,
        };
        if history.rc != original_rc && !expired {
            let node = &self[history.node];
            if !node.shutdown || node.online {
                self.record_failed(history);
            }
        }

        if history.masked {
            history.status = ExecStatus::Done;
            history.rc = exit::NOT_RUNNING;
        }

        match history.status {
            ExecStatus::Done | ExecStatus::Error => {
                self.classify_exit_status(history, on_fail, expired)
            }
            ExecStatus::NoFenceDevice | ExecStatus::NoSecrets => {
                history.status = ExecStatus::ErrorHard
            }
            // The agent has not returned a result.
            _ => {}
        }
    }

    /// Sets the status of an operation whose agent has returned. The exit status can also reveal the resource's role.
    fn classify_exit_status(&mut self, history: &mut History, on_fail: &mut OnFail, expired: bool) {
        let rsc = history.rsc;
        let is_expected = history.rc == history.expected;
        history.status =
            if history.expected >= 0 && is_expected { ExecStatus::Done } else { ExecStatus::Error };

        // A probe only asks for the state, so no working state is a failure of it.
        match history.rc {
            exit::OK => {
                if history.is_probe && history.expected == exit::NOT_RUNNING {
                    history.status = ExecStatus::Done;
                }
            }
            exit::NOT_RUNNING => {
                if history.is_probe || is_expected || !self[rsc].is(RscFlags::MANAGED) {
                    history.status = ExecStatus::Done;
                    self[rsc].orig_role = Role::Stopped;
                    *on_fail = OnFail::Ignore;
                    self.set_next_role(rsc, Role::Unknown);
                }
            }
            exit::PROMOTED => {
                if history.is_probe && !is_expected {
                    history.status = ExecStatus::Done;
                }
                if !expired || is_expected {
                    self[rsc].orig_role = Role::Promoted;
                }
            }
            exit::FAILED_PROMOTED => {
                if !expired {
                    self[rsc].orig_role = Role::Promoted;
                }
                history.status = ExecStatus::Error;
            }
            // During a rolling update, only this node has the new definition, so the others go on.
            exit::NOT_CONFIGURED if self.is_on_trial(rsc, history.node) => {
                history.status = ExecStatus::ErrorHard;
            }
            exit::NOT_CONFIGURED => history.status = ExecStatus::ErrorFatal,
            exit::UNIMPLEMENTED if history.interval_ms > 0 => {
                history.status = ExecStatus::NotSupported
            }
            exit::INVALID_PARAM
            | exit::UNIMPLEMENTED
            | exit::INSUFFICIENT_PRIVILEGES
            | exit::NOT_INSTALLED => {
                if !expired {
                    self.block_if_unrecoverable(history);
                }
                history.status = ExecStatus::ErrorHard;
            }
            _ => history.status = ExecStatus::Error,
        }
    }

    /// Blocks a resource whose stop failed on a node that cannot be fenced.
    fn block_if_unrecoverable(&mut self, history: &History) {
        if history.task != "stop" || self.can_fence(history.node) {
            return;
        }
        let text = format!(
            "No further recovery can be attempted for {} because {} on {} failed ({})",
            self[history.rsc].id,
            history.task,
            self[history.node].name,
            exit_status_text(history.rc)
        );
        self.error_of_state(text);
        self[history.rsc].clear(RscFlags::MANAGED);
        self[history.rsc].set(RscFlags::BLOCKED);
    }

    /// Handles a result whose `failure-timeout` has passed. Returns whether it needs no further processing.
    fn process_expired(&mut self, history: &History, original_rc: i32) -> bool {
        if history.masked && original_rc != history.expected {
            if self[history.rsc].orig_role <= Role::Stopped {
                self[history.rsc].orig_role = Role::Unknown;
            }
            return true;
        }
        if history.rc == history.expected {
            return false;
        }
        if history.interval_ms == 0 {
            return true;
        }

        let node = &self[history.node];
        if node.online && !node.unclean {
            // Executors only report changed results, so the operation has to be rescheduled for the
            // same failure to be reported again.
            self.expired_ops.insert(history.op);
            return true;
        }
        false
    }

    /// Treats a probe that cannot run on the node as "not running", and bans the resource from there.
    fn mask_probe_failure(
        &mut self,
        history: &History,
        last_failure: Option<OpRef>,
        on_fail: &mut OnFail,
    ) {
        let ban = self.banned_with(history.rsc);
        self.update_state(history, history.expected, last_failure, on_fail);
        self.record_failed(history);
        self.resource_location(ban, Some(history.node), -INFINITY, Reason::FailedProbe);
    }

    /// Records a failed operation, once per node and key.
    fn record_failed(&mut self, history: &History) {
        if !self[history.node].online {
            return;
        }
        let key = self.op(history.op).key();
        let known =
            self.failed.iter().any(|f| f.node == history.node && self.op(f.op).key() == key);
        if !known {
            self.failed.edit().push(FailedOp {
                op: history.op,
                node: history.node,
                rsc: history.rsc,
            });
        }
    }

    /// The configured reaction to a failure of the operation, and the role after it.
    fn failure_handling(&mut self, history: &History) -> (OnFail, Role) {
        let config = self.action_config(history.rsc, history.task, history.interval_ms, true);
        let meta = self.action_meta(
            history.rsc,
            Some(history.node),
            history.task,
            history.interval_ms,
            config,
        );
        let value = meta.get("on-fail").map(str::to_owned);
        let on_fail = match self.parse_on_fail(
            history.rsc,
            history.task,
            history.interval_ms,
            value.as_deref(),
        ) {
            // Fencing has not helped against the same failure on another node, so the controller withholds it.
            OnFail::Fence | OnFail::ResetRemote | OnFail::RestartContainer
                if self.op(history.op).is_fence_held() =>
            {
                OnFail::Block
            }
            on_fail => on_fail,
        };
        (on_fail, self.role_after_failure(history.rsc, history.task, on_fail))
    }

    /// Reports a failed operation, and derives the resource's state from it. `strategy` is the operation's `on-fail`,
    /// and `fail_role` the role that the resource should have afterwards.
    fn process_failure(
        &mut self,
        history: &History,
        strategy: OnFail,
        fail_role: Role,
        last_failure: &mut Option<OpRef>,
        on_fail: &mut OnFail,
    ) {
        *last_failure = Some(history.op);

        // In an opt-in cluster, an agent is expected to be missing on some nodes.
        if self.config.symmetric || history.rc != exit::NOT_INSTALLED {
            let op = self.op(history.op);
            let now = self.config.now;
            let local = |seconds| Time { seconds, ..now };
            let when = op.last_rc_change().map(local).map_or("unknown time".into(), ctime_text);
            let reason = op.exit_reason().filter(|r| !r.is_empty());
            let text = format!(
                "Unexpected result ({}{}{}) was recorded for {} of {} on {} at {when}",
                exit_status_text(history.rc),
                if reason.is_some() { ": " } else { "" },
                reason.unwrap_or(""),
                if history.is_probe { "probe" } else { history.task },
                self[history.rsc].id,
                self[history.node].name,
            );
            self.warn_of_state(text);
            self.record_failed(history);
        }

        if *on_fail < strategy {
            *on_fail = strategy;
        }

        match history.task {
            "stop" => {
                self.resource_location(
                    history.rsc,
                    Some(history.node),
                    -INFINITY,
                    Reason::FailedStop,
                );
            }
            "migrate_to" => self.failed_migrate_to(history),
            "migrate_from" => self.failed_migrate_from(history),
            "promote" => self[history.rsc].orig_role = Role::Promoted,
            "demote" => {
                if strategy == OnFail::Block {
                    self[history.rsc].orig_role = Role::Promoted;
                    self.keep_stopped(history.rsc, &Reason::StoppedByFailure);
                } else if history.rc == exit::NOT_RUNNING {
                    self[history.rsc].orig_role = Role::Stopped;
                } else {
                    self[history.rsc].orig_role = Role::Unpromoted;
                }
            }
            _ => {}
        }

        // After a failure the resource must be assumed to be active, unless it is not even installed.
        if history.is_probe && history.rc == exit::NOT_INSTALLED {
            self[history.rsc].orig_role = Role::Stopped;
        } else if self[history.rsc].orig_role < Role::Started {
            self.set_active(history.rsc);
        }

        if fail_role != Role::Started && self[history.rsc].next_role < fail_role {
            self.set_next_role(history.rsc, fail_role);
            self.note_veto(history.rsc, &Reason::StoppedByFailure);
        }
        if fail_role == Role::Stopped && self.is_on_trial(history.rsc, history.node) {
            let banned = self.banned_with(history.rsc);
            self.resource_location(banned, Some(history.node), -INFINITY, Reason::HardError);
        } else if fail_role == Role::Stopped {
            self.ban_everywhere(history);
        }
    }

    fn set_active(&mut self, rsc: RscIx) {
        let promotable = self.is_promotable(rsc);
        self[rsc].orig_role = if promotable { Role::Unpromoted } else { Role::Started };
    }

    /// Applies an operation that has succeeded, or that counts as if it had returned `rc`.
    fn update_state(
        &mut self,
        history: &History,
        rc: i32,
        last_failure: Option<OpRef>,
        on_fail: &mut OnFail,
    ) {
        let mut clear_past_failure = false;
        let rsc = history.rsc;
        if rc == exit::NOT_INSTALLED || history.masked {
            self[rsc].orig_role = Role::Stopped;
        } else if rc == exit::NOT_RUNNING {
            clear_past_failure = true;
        } else {
            match history.task {
                "monitor" => {
                    let key = self.op(history.op).key();
                    clear_past_failure = last_failure.is_some_and(|f| self.op(f).key() == key);
                    if self[rsc].orig_role < Role::Started {
                        self.set_active(rsc);
                    }
                }
                "start" | "migrate_from" => {
                    self[rsc].orig_role = Role::Started;
                    clear_past_failure = true;
                }
                "stop" => {
                    self[rsc].orig_role = Role::Stopped;
                    clear_past_failure = true;
                }
                "promote" => {
                    self[rsc].orig_role = Role::Promoted;
                    clear_past_failure = true;
                }
                "demote" => {
                    clear_past_failure = *on_fail == OnFail::Demote;
                    self[rsc].orig_role = Role::Unpromoted;
                }
                "migrate_to" => self.succeeded_migrate_to(history),
                _ if self[rsc].orig_role < Role::Started => self.set_active(rsc),
                _ => {}
            }
        }

        if !clear_past_failure {
            return;
        }

        // The success ends the recovery, except for reactions that last until the failure is cleaned up.
        match *on_fail {
            OnFail::Stop | OnFail::Ban | OnFail::Standby | OnFail::Fence => {}
            OnFail::ResetRemote if self[rsc].remote_reconnect_ms > 0 => {}
            _ => {
                *on_fail = OnFail::Ignore;
                self.set_next_role(rsc, Role::Unknown);
            }
        }
    }

    /// Applies an operation that is still in flight. A start or promotion is assumed to succeed.
    fn process_pending(&mut self, history: &History, last_failure: Option<OpRef>) {
        if self.failure_is_newer(history, last_failure) {
            return;
        }

        match history.task {
            "start" => {
                self[history.rsc].set(RscFlags::START_PENDING);
                self.set_active(history.rsc);
            }
            "promote" => self[history.rsc].orig_role = Role::Promoted,
            "stop" => self[history.rsc].pending_stops.push(history.node),
            "migrate_to" if self[history.node].unclean => {
                let target = self.op(history.op).migrate_target();
                if let Some(target) = target.and_then(|t| self.find_node(t)) {
                    self.stop_action(history.rsc, Some(target), false);
                }
            }
            _ => {}
        }

        let is_probe = history.interval_ms == 0 && history.task == "monitor";
        if self[history.rsc].pending_action.is_none() && !is_probe {
            let name = self.names.intern(history.task);
            let since = self.op(history.op).last_rc_change();
            self[history.rsc].pending_action = Some(name);
            self[history.rsc].pending_node = Some(history.node);
            self[history.rsc].pending_since = since;
        }
    }

    /// Whether the operation that is recorded as pending has failed meanwhile.
    fn failure_is_newer(&self, history: &History, last_failure: Option<OpRef>) -> bool {
        let Some(failure) = last_failure.map(|f| self.op(f)) else { return false };
        if failure.operation() != Some(history.task) || failure.interval_ms != history.interval_ms {
            return false;
        }
        match (self.op(history.op).last_rc_change(), failure.last_rc_change()) {
            (Some(this), Some(failed)) => failed >= this,
            _ => false,
        }
    }

    /// The exit status of the failed probe that keeps a resource from running on a node (or on
    /// any), if there is one.
    pub(crate) fn failed_probe(&self, rsc: RscIx, node: Option<NodeIx>) -> Option<i32> {
        let top = self.outermost(rsc);
        let id = match self[top].def.children.first() {
            Some(inner) if self.is_clone(top) => &inner.id,
            _ => &self[rsc].id,
        };

        self.failed.iter().map(|failed| self.op(failed.op)).find_map(|op| {
            if !op.is_masked_probe_failure() {
                return None;
            }
            let probed_node = op.on_node()?;
            let is_on_node =
                node.is_none_or(|node| self[node].name.eq_ignore_ascii_case(probed_node));
            let (probed_id, _, _) = cib_model::parse_op_key(op.key()?)?;
            (is_on_node && probed_id == &**id).then_some(op.rc.unwrap_or(0))
        })
    }

    fn role_after_failure(&self, rsc: RscIx, name: &str, on_fail: OnFail) -> Role {
        match on_fail {
            OnFail::Stop => Role::Stopped,
            OnFail::ResetRemote if self[rsc].remote_reconnect_ms != 0 => Role::Stopped,
            _ if name == "promote" => Role::Unpromoted,
            _ => Role::Started,
        }
    }
}

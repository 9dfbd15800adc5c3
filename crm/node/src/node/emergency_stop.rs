//! Emergency stop of a node that its peers consider down, or that cannot hold the shared CIB.
//!
//! The node leaves the ring immediately; its peers fence it, or have already done so, and recover its
//! resources. These must not keep running here, so all are stopped with their start parameters. The daemon
//! then exits and is not restarted automatically: an operator must investigate. The exception is a node that
//! counts as fenced by its watchdog, and was not reset because it ran nothing; or a drained one that has outlived a drill.

use crm_api::exit;
use crm_controller::Level;
use membership_base::Instant;

use super::Node;
use super::remote::Remotes;
use crate::query::{Answer, Outcome};
use crate::{Effect, Exit, Input};

impl Node {
    /// Begins the emergency stop.
    pub(super) fn emergency_stop(&mut self, now: Instant, reason: &str) {
        if self.is_in_emergency() {
            return;
        }
        self.fatal_errors.note_emergency();

        let text =
            format!("{reason}: leaving the cluster immediately and stopping local resources");
        self.log(Level::Error, text);
        self.effects.push_back(Effect::LeaveRing);
        // Resources on remote nodes keep running: the other members track them and take over the connections.
        self.remotes = Remotes::default();
        let added = vec![
            ("CRM_meta_on_node".to_owned(), self.name().to_owned()),
            ("CRM_meta_on_node_uuid".to_owned(), self.setup.local.to_string()),
        ];
        let timeouts = self.timeouts(now, "stop");
        self.executor.set_stop_timeouts(|resource| timeouts.of(resource));
        self.executor.handle(now, crm_executor::Input::StopAll { added });
    }

    /// A node that cannot persist changes must not continue. Its resources are healthy, so it leaves
    /// gracefully.
    pub(super) fn cannot_write(&mut self, now: Instant, reason: &str) {
        if self.fatal_errors.has_disk_failed() {
            return;
        }
        self.fatal_errors.note_disk_failure();

        let cause = format!("the CIB cannot be written to {reason}");
        self.report_own_fault(crm_api::faults::DISK_FAILED, Some(cause));

        let text = format!(
            "the CIB cannot be written to {reason}; this node stores no further changes and is leaving the \
             cluster: check that the disk works and has free space. The restarted daemon waits for space"
        );
        self.log(Level::Error, text);
        self.begin_to_leave(now);
    }

    /// Handles input during the emergency stop, when only agent results matter.
    pub(super) fn handle_in_emergency(&mut self, now: Instant, input: Input) {
        match input {
            Input::AgentFinished { run, outcome } => {
                self.executor.handle(now, crm_executor::Input::Finished { run, outcome });
            }
            Input::Answered { id, answer: Answer(Outcome::Reply(response)) } => {
                self.reply(id, response);
            }
            Input::Client { id, .. } | Input::Answered { id, .. } => {
                let reason =
                    "this node has left the cluster and is stopping its resources; see its log";
                self.fail(id, exit::DISCONNECT, reason);
            }
            _ => {}
        }
        self.settle_emergency(now);
    }

    pub(super) fn settle_emergency(&mut self, now: Instant) {
        use crm_executor::Effect as E;
        while let Some(effect) = self.executor.poll_effect() {
            match effect {
                E::AllStopped { left } => self.ended(left),
                // No plan uses these results any more, but an operator may need them to clean up.
                E::Report(report) if report.outcome.code != crm_executor::code::OK => {
                    let crm_executor::Operation { action, resource, .. } = report.operation;
                    let crm_executor::Outcome { code, reason, .. } = report.outcome;
                    let text = format!("{action} of {resource} failed with code {code}: {reason}");
                    self.log(Level::Warning, text);
                }
                E::Report(_) | E::Cancelled { .. } => {}
                effect => self.executor_effect(now, effect),
            }
        }
    }

    fn ended(&mut self, left: Vec<String>) {
        if self.self_fence.rejoins && left.is_empty() {
            let text =
                "this host was not reset, but runs no resources: restarting the daemon to rejoin";
            self.log(Level::Notice, text.to_owned());
            return self.effects.push_back(Effect::End(Exit::Rejoin));
        }

        let (level, text) = match &left[..] {
            [] => (Level::Notice, "all resources started by this node are stopped".to_owned()),
            left => (
                Level::Error,
                format!(
                    "{} could not be stopped and may still be running here while other nodes recover them: \
                     reboot this host",
                    left.join(", ")
                ),
            ),
        };
        self.log(level, text);
        self.effects.push_back(Effect::End(Exit::Failed { left }));
    }
}

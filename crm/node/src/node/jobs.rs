//! Agent calls outside any transition, on this node or a remote one.
//!
//! They use the executors' queues and timeouts, under names that no configured resource has. Their results never
//! reach the CIB's history or the alerts, but go back to whatever has asked for them.

use crm_executor::{Effect, Input, Operation, Report, Status, code};
use membership_base::Instant;

use super::{Node, tasks};
use crate::{host_waits, preparations};

/// What has asked for a call.
#[derive(Clone, Copy)]
enum Origin {
    /// A procedure, an update, a client's question, or a workload's observer.
    Task,
    Preparation,
    HostWait,
    /// The reload of a server. Unlike the others, it runs under the name of its resource.
    Reload,
}

fn origin(operation: &Operation) -> Option<Origin> {
    if tasks::is_own(operation) {
        Some(Origin::Task)
    } else if operation.action == crm_servers::job::RELOAD {
        Some(Origin::Reload)
    } else if preparations::is_preparation(operation) {
        Some(Origin::Preparation)
    } else {
        host_waits::is_check(operation).then_some(Origin::HostWait)
    }
}

pub(super) fn is_job(operation: &Operation) -> bool {
    origin(operation).is_some()
}

/// The report in an executor's effect, if it is that of a job.
pub(super) fn report(effect: &Effect) -> Option<&Report> {
    let (Effect::Report(report) | Effect::Unchanged(report) | Effect::Retired(report)) = effect
    else {
        return None;
    };
    is_job(&report.operation).then_some(report)
}

impl Node {
    pub(super) fn run_job(&mut self, now: Instant, remote_node: Option<&str>, job: Operation) {
        debug_assert!(is_job(&job), "the result of {} would be recorded", job.resource);
        match remote_node {
            None => self.executor.handle(now, Input::Execute(job)),
            Some(node) if self.remotes.is_connected(node) => {
                self.remotes.handle(now, node, Input::Execute(job))
            }
            Some(node) => {
                self.preparations.abandon(now, node);
                self.host_waits.abandon(node);
            }
        }
    }

    pub(super) fn job_ended(&mut self, now: Instant, remote_node: Option<String>, report: &Report) {
        let Report { operation, outcome, .. } = report;
        match origin(operation) {
            Some(Origin::Task) => self.task_ended(report),
            Some(Origin::Reload) => {
                self.servers_input(now, crm_servers::Input::Reloaded(Some(outcome.clone())));
            }
            Some(Origin::Preparation) => {
                let has_succeeded = (outcome.status, outcome.code) == (Status::Done, code::OK);
                if self.preparations.ended(now, remote_node, has_succeeded) {
                    self.readiness_input(now, crm_readiness::Input::HostChanged);
                }
            }
            Some(Origin::HostWait) => {
                let node = remote_node.unwrap_or_else(|| self.name().to_owned());
                let can_clean_up = self.can_clean_up();
                self.host_waits.checked(now, &node, operation, outcome, can_clean_up);
            }
            None => {}
        }
    }
}

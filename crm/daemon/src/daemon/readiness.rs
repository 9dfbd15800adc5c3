//! Executes the jobs of the readiness checker, outside the main loop.

use crm_logging::panics;
use crm_node::{Input, ReadinessJob};
use crm_readiness::{Requirement, Verdict};
use crm_runner::readiness::HostChecks;
use crm_runner::{Inputs, KillHandles, tasks};
use tokio::runtime::Handle;
use tokio::task::spawn_blocking;

use crate::models;
use crate::remote_nodes::RemoteNodes;

pub(super) struct ReadinessJobs {
    host: HostChecks,
    inputs: Inputs,
    kills: KillHandles<crm_readiness::CheckId>,
}

impl ReadinessJobs {
    pub(super) fn new(agents: crm_runner::Agents, inputs: Inputs) -> ReadinessJobs {
        ReadinessJobs { host: HostChecks::new(agents), inputs, kills: KillHandles::default() }
    }

    pub(super) fn execute(&mut self, job: ReadinessJob, remote_nodes: &RemoteNodes) {
        let inputs = self.inputs.clone();
        match job {
            ReadinessJob::List { cib, now, node } => {
                spawn_blocking(move || {
                    // A panic is logged, and leaves the node's readiness unknown.
                    let list = || crm_health::failover::checks(&models::read(&cib, now), &node);
                    let checks = panics::contain(list);
                    inputs.send_from_thread(Input::ChecksListed(checks.unwrap_or_default()));
                });
            }
            ReadinessJob::Run(id, Requirement::Remote { node, requirement }) => {
                let remote_nodes = remote_nodes.clone();
                let kill = self.kills.register(id);
                tasks::spawn(async move {
                    let verdict = tokio::select! {
                        verdict = remote_nodes.test(&node, *requirement) => verdict,
                        _ = kill => Verdict::Unknown("the check was cancelled".to_owned()),
                    };
                    inputs.send(Input::Checked(id, verdict)).await;
                });
            }
            ReadinessJob::Run(id, requirement) => {
                let (host, kill) = (self.host.clone(), self.kills.register(id));
                let runtime = Handle::current();
                // A path may be on a file system that hangs.
                spawn_blocking(move || {
                    let verdict = runtime.block_on(host.check(requirement, kill));
                    inputs.send_from_thread(Input::Checked(id, verdict));
                });
            }
            ReadinessJob::Cancel(id) => self.kills.kill(&id),
        }
    }
}

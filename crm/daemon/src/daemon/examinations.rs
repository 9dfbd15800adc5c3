//! Answers the members' questions about this host, outside the main loop: see [`crm_api::inquiry`].

use std::collections::BTreeMap;
use std::sync::Arc;

use cib_model::Time;
use cib_xml::Doc;
use crm_api::LogSelection;
use crm_api::inquiry::{Answer, CALLS_TIME, Call, HostAnswer, HostQuestion, Question};
use crm_executor::Outcome;
use crm_health::failover::restarts;
use crm_logging::panics;
use crm_node::{Input, Inquiry};
use crm_readiness::short_reason;
use crm_runner::readiness::HostChecks;
use crm_runner::{Agents, tasks};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::Daemon;
use crate::host_query::read_logs;
use crate::remote_nodes::RemoteNodes;
use crate::self_fence::host;
use crate::self_fence::watchdog_drivers::Sysfs;

/// Maximum number of agents that run for inquiries at once, so that the cluster's own operations keep their share.
const CALLS_AT_ONCE: usize = 4;
/// Maximum number of threads that read the host's files. One can hang for good on a dead file system.
const READERS_MAX: usize = 8;

/// The limits that all inquiries share.
#[derive(Clone)]
pub(super) struct Examinations {
    calls: Arc<Semaphore>,
    readers: Arc<Semaphore>,
}

impl Default for Examinations {
    fn default() -> Examinations {
        Examinations {
            calls: Arc::new(Semaphore::new(CALLS_AT_ONCE)),
            readers: Arc::new(Semaphore::new(READERS_MAX)),
        }
    }
}

impl Daemon {
    /// Without an answer, the asking node reports this one as silent.
    pub(super) fn examine_host(&self, inquiry: Box<Inquiry>) {
        let inputs = self.sender.inputs();
        let limits = self.examinations.clone();
        let own_name = self.node.name().to_owned();
        let own_log = self.log.clone();
        let agents = self.agents.clone();
        let remote_nodes = self.remote_nodes.clone();

        let cib =
            (inquiry.question == Question::Obstacles).then(|| Arc::new(self.node.cib().clone()));

        tasks::spawn(async move {
            let answer = match &inquiry.question {
                Question::ResourceLog(selection) => {
                    Some(resource_logs(&own_log, &agents, &remote_nodes, selection).await)
                }
                Question::Host(question) => limits.read_host(question.clone()).await,
                Question::Calls(calls) => {
                    Some(limits.make_calls(calls, &own_name, &agents, &remote_nodes).await)
                }
                Question::Obstacles => match cib {
                    Some(cib) => limits.find_obstacles(cib, own_name, agents).await,
                    None => None,
                },
                // The node and `crm_node::execute` answer these.
                Question::Watchdog { .. } | Question::Log { .. } | Question::Paths(_) => None,
            };
            if let Some(answer) = answer {
                inputs.send(Input::Examined(inquiry, answer)).await;
            }
        });
    }
}

async fn resource_logs(
    own_log: &crm_logging::Log,
    agents: &Agents,
    remote_nodes: &RemoteNodes,
    selection: &LogSelection,
) -> Answer {
    let (own, mut logs) =
        tokio::join!(read_logs(own_log, &agents.logs, selection), remote_nodes.logs(selection));

    logs.push(own);
    Answer::Logs(logs)
}

fn answer_for_host(question: &HostQuestion) -> HostAnswer {
    let mut answer = crm_host::answer(question);
    // A container uses no watchdog.
    if question.wants_watchdog_doubt && !host::is_container() {
        answer.watchdog_doubt = Sysfs::of_host().doubt().map(str::to_owned);
    }
    answer
}

impl Examinations {
    async fn read_host(&self, question: HostQuestion) -> Option<Answer> {
        let slot = Arc::clone(&self.readers).try_acquire_owned().ok()?;
        let read = spawn_blocking(move || {
            let answer = panics::contain(|| answer_for_host(&question));
            drop(slot);
            answer
        });
        read.await.ok()?.ok().map(Answer::Host)
    }

    /// Gives no answer unless all tests have ended in time.
    async fn find_obstacles(&self, cib: Arc<Doc>, node: String, agents: Agents) -> Option<Answer> {
        let slot = Arc::clone(&self.readers).try_acquire_owned().ok()?;
        let deadline = Instant::now() + CALLS_TIME;
        let now = Time { seconds: (crate::clock::wall_ms() / 1000).cast_signed(), offset: 0 };
        let runtime = Handle::current();

        // A path may be on a file system that hangs.
        let run = spawn_blocking(move || {
            let _slot = slot;
            let host = HostChecks::new(agents);
            let mut obstacles = BTreeMap::new();

            for test in panics::contain(|| restarts::tests(&cib, now, &node)).ok()? {
                let (kill, killed) = oneshot::channel();
                runtime.spawn(async move {
                    sleep_until(deadline).await;
                    let _ = kill.send(());
                });

                let verdict = runtime.block_on(host.check(test.requirement.clone(), killed));
                if Instant::now() >= deadline {
                    return None;
                }
                if let Some(reason) = test.obstacle(verdict) {
                    obstacles.entry(test.service).or_insert(short_reason(&reason));
                }
            }
            Some(Answer::Obstacles(obstacles))
        });
        run.await.ok()?
    }

    /// Makes the calls for this node, and for the remote nodes that it is connected to.
    async fn make_calls(
        &self,
        calls: &[Call],
        own_name: &str,
        agents: &Agents,
        remote_nodes: &RemoteNodes,
    ) -> Answer {
        let deadline = Instant::now() + CALLS_TIME;
        let (sender, mut results) = mpsc::channel::<(usize, Outcome)>(calls.len().max(1));

        for (position, Call { node, operation }) in calls.iter().cloned().enumerate() {
            let is_local = node == own_name;
            if !is_local && !remote_nodes.is_connected(&node) {
                continue;
            }
            let free_slot = Arc::clone(&self.calls).acquire_owned();
            let Ok(Ok(slot)) = timeout_at(deadline, free_slot).await else { break };

            let agents = agents.clone();
            let remote_nodes = remote_nodes.clone();
            let sender = sender.clone();
            tasks::spawn(async move {
                let time_left = deadline.saturating_duration_since(Instant::now());
                let outcome = if is_local {
                    agents.try_out(operation, time_left).await
                } else {
                    let probe = remote_nodes.probe(&node, operation, time_left);
                    timeout_at(deadline, probe).await.ok().flatten()
                };
                drop(slot);
                if let Some(outcome) = outcome {
                    // The channel has room for all results, and is closed only after the deadline.
                    let _ = sender.try_send((position, outcome));
                }
            });
        }
        drop(sender);

        let mut outcomes = BTreeMap::new();
        while let Ok(Some((position, outcome))) = timeout_at(deadline, results.recv()).await {
            outcomes.insert(position, outcome);
        }
        Answer::Calls(outcomes)
    }
}

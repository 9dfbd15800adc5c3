//! `dlm_stonith`: requests fencing on behalf of the distributed lock manager (DLM).
//!
//! `dlm_controld` runs this for each lost node, and releases that node's locks once it exits with 0. Standard
//! input gives the node and the time of its loss, as lines `node=2` and `fail_time=1700000000`.

use std::thread::sleep;
use std::time::Duration;

use admin_base::error::ToolError;
use admin_base::exit;
use admin_base::input::read_text;
use admin_base::live::ask;
use crm_api::{Info, Request, Response};
use crm_fencer::{Record, State};

use crate::args::ParsedArgs;
use crate::output::Out;

/// Grace period without activity on the node before requesting a fence. The cluster usually fences by itself:
/// it knows which nodes may return, and which partition should survive an even split. The lock manager of a
/// restarted node is about to join, and then no action is needed.
const GRACE_S: u32 = 10;
/// Overall timeout; `dlm_controld` retries.
const TIMEOUT_S: u32 = 300;
/// Timeout for one fence agent run.
const TIMEOUT_MS: u64 = 120_000;
/// Delay that resolves a fence race between two briefly partitioned nodes. The lower node id goes first, as
/// in the cluster's own fencing.
const YIELD_MS: u64 = 5000;

pub(crate) fn run(_: &ParsedArgs, out: &mut Out) -> i32 {
    let done = read_text("-").and_then(|text| Loss::read(&text)?.fence());
    out.status(done.map(|()| exit::OK))
}

/// The loss of a node.
#[derive(Debug, PartialEq, Eq)]
struct Loss {
    /// The node's id.
    node: u32,
    /// Seconds since the epoch.
    at_s: u64,
}

/// The next step for a lost node.
#[derive(Debug, PartialEq, Eq)]
enum Step {
    /// The node has been fenced.
    Done,
    /// Wait: the cluster is fencing the node, or expects its return.
    Busy,
    /// Wait: the cluster may be about to fence the node.
    Idle,
    /// Fence the node of this name.
    Fence(String),
}

impl Loss {
    fn read(text: &str) -> Result<Loss, ToolError> {
        let usage = |text: String| ToolError::new(exit::USAGE, text);
        let (mut node, mut at_s): (Option<u32>, Option<u64>) = (None, None);
        for line in text.lines().filter(|line| !line.is_empty()) {
            match line.split_once('=') {
                Some(("node", id)) => node = id.parse().ok(),
                Some(("fail_time", time)) => at_s = time.parse().ok(),
                _ => {
                    let text = format!(
                        "invalid input line '{line}': expected node=ID or fail_time=SECONDS"
                    );
                    return Err(usage(text));
                }
            }
        }
        match (node, at_s) {
            (Some(node), Some(at_s)) => Ok(Loss { node, at_s }),
            _ => Err(usage("standard input must contain node=ID and fail_time=SECONDS".to_owned())),
        }
    }

    /// Waits until the node has been fenced, requesting the fence if the cluster does not.
    fn fence(&self) -> Result<(), ToolError> {
        let mut idle_s = 0;
        for _ in 0..TIMEOUT_S {
            let Response::Info(info) = ask(&Request::Info)? else {
                return Err(ToolError::unexpected_response());
            };
            let Response::Fencing(history) = ask(&Request::FencingHistory)? else {
                return Err(ToolError::unexpected_response());
            };
            match self.step(&info, &history, idle_s)? {
                Step::Done => return Ok(()),
                Step::Busy => idle_s = 0,
                Step::Idle => idle_s += 1,
                Step::Fence(target) => {
                    let delay_ms = if self.node < info.local.0 { YIELD_MS } else { 0 };
                    let request = Request::Fence {
                        target,
                        action: "reboot".to_owned(),
                        timeout_ms: TIMEOUT_MS,
                        delay_ms: Some(delay_ms),
                        tag: None,
                    };
                    return ask(&request).map(drop);
                }
            }
            sleep(Duration::from_secs(1));
        }
        let text = format!("node {} was not fenced within {TIMEOUT_S} s", self.node);
        Err(ToolError::new(exit::TIMEOUT, text))
    }

    /// `idle_s` is the time since the last activity on the node.
    fn step(&self, info: &Info, history: &[(Record, u64)], idle_s: u32) -> Result<Step, ToolError> {
        let node = info.nodes.iter().find(|(id, ..)| id.0 == self.node);
        let unknown = || ToolError::new(exit::NOSUCH, format!("no node has the id {}", self.node));
        let (_, name, _) = node.ok_or_else(unknown)?;
        // History timestamps do not identify the fenced incarnation, and come from other nodes' clocks.
        let lost_by_ms = self.at_s.saturating_add(1).saturating_mul(1000);
        let has_ended = |(fenced, back_ms): &(String, Option<u64>)| {
            fenced == name && back_ms.is_none_or(|back_ms| lost_by_ms <= back_ms)
        };
        if info.fenced.iter().any(has_ended) {
            return Ok(Step::Done);
        }
        let is_pending = history.iter().any(|(record, _)| {
            record.target == *name && record.action.cuts_off() && record.state == State::Pending
        });
        if is_pending || info.awaited.iter().any(|(awaited, _)| awaited == name) {
            return Ok(Step::Busy);
        }
        Ok(if idle_s >= GRACE_S { Step::Fence(name.clone()) } else { Step::Idle })
    }
}

#[cfg(test)]
mod tests {
    use crm_fencer::OperationId;
    use membership_base::{Incarnation, NodeId};

    use super::*;

    const LOSS: Loss = Loss { node: 2, at_s: 100 };

    fn info() -> Info {
        let node = |id, name: &str| (NodeId(id), name.to_owned(), true);
        Info { local: NodeId(1), nodes: vec![node(1, "n1"), node(2, "n2")], ..Info::default() }
    }

    fn fence(action: &str, state: State) -> [(Record, u64); 1] {
        let (owner, asked_by) = ("n1".to_owned(), "n1".to_owned());
        let id = OperationId { owner, incarnation: Incarnation(1), asked_by, number: 1 };
        let record = Record {
            id,
            target: "n2".to_owned(),
            action: action.parse().unwrap(),
            incarnation: None,
            client: "controller".to_owned(),
            state,
            cause: None,
            device: None,
            executor: None,
            at_s: 101,
        };
        [(record, 101)]
    }

    #[test]
    fn only_a_fence_after_the_loss_frees_the_locks() {
        for (name, back_ms, is_done) in [
            ("n2", None, true),
            // Fenced earlier, and rejoined before the loss, or possibly so.
            ("n2", Some(99_000), false),
            ("n2", Some(100_999), false),
            // Rejoined after the loss.
            ("n2", Some(101_000), true),
            ("n1", None, false),
        ] {
            let seen = Info { fenced: vec![(name.to_owned(), back_ms)], ..info() };
            let step = LOSS.step(&seen, &[], 0).unwrap();
            assert_eq!(step == Step::Done, is_done, "{name} {back_ms:?}");
        }
        // The fence may have targeted an earlier incarnation.
        let step = LOSS.step(&info(), &fence("reboot", State::Done), 0).unwrap();
        assert_eq!(step, Step::Idle);
    }

    #[test]
    fn requests_fence_unless_cluster_handles_it() {
        let step = |seen: &Info, history: &[(Record, u64)], idle_s| {
            LOSS.step(seen, history, idle_s).unwrap()
        };
        let request = Step::Fence("n2".to_owned());
        assert_eq!(step(&info(), &[], GRACE_S - 1), Step::Idle);
        assert_eq!(step(&info(), &[], GRACE_S), request);
        let awaited = Info { awaited: vec![("n2".to_owned(), 1000)], ..info() };
        assert_eq!(step(&awaited, &[], GRACE_S), Step::Busy, "it may return");
        assert_eq!(step(&info(), &fence("off", State::Pending), GRACE_S), Step::Busy);
        assert_eq!(step(&info(), &fence("on", State::Pending), GRACE_S), request);
        let failed = State::Failed("x".to_owned());
        assert_eq!(step(&info(), &fence("off", failed), GRACE_S), request);
        let unknown = Loss { node: 3, ..LOSS };
        assert!(unknown.step(&info(), &[], 0).is_err());
    }

    #[test]
    fn accepts_only_valid_dlm_controld_input() {
        assert_eq!(Loss::read("node=2\nfail_time=100\n").unwrap(), LOSS);
        for text in
            ["", "node=2\n", "node=x\nfail_time=100\n", "action=on\nnode=2\nfail_time=100\n"]
        {
            assert!(Loss::read(text).is_err(), "{text:?}");
        }
    }
}

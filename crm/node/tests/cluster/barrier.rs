//! Waiting until the DC is idle. Node 1 is the DC at first.

use crm_api::Idle;
use crm_attributes::Update;

use super::*;

impl Cluster {
    fn request(&mut self, n: u32, request: Request) {
        let who = cib_store::Requester { user: "root".into(), ..cib_store::Requester::default() };
        self.input(NodeId(n), Input::Client { id: 7, who, request });
    }

    fn await_idle(&mut self, n: u32) {
        self.request(n, Request::AwaitIdle { timeout_ms: u64::MAX });
    }

    /// Runs for `ms` milliseconds and returns the barrier's answers.
    fn answers_within(&mut self, ms: u64) -> Vec<Idle> {
        self.run(self.now + ms);
        let idle = |(_, response)| match response {
            Response::Idle(idle) => Some(idle),
            _ => None,
        };
        self.replies.drain(..).filter_map(idle).collect()
    }

    /// Checks that the barrier is closed while results are held, and opens after them.
    #[track_caller]
    fn opens_only_after_held_results(&mut self) {
        assert_eq!(self.answers_within(1000), []);
        assert!(!self.held.is_empty(), "nothing is in progress");
        (self.holds_plans, self.holds_agents) = (false, false);
        for (node, input) in std::mem::take(&mut self.held) {
            self.input(node, input);
        }
        assert_eq!(self.answers_within(1000), [Idle::Reached]);
    }
}

fn empty() -> Cluster {
    let mut cluster = Cluster::new(planner);
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    cluster
}

#[test]
fn an_idle_cluster_answers_on_every_node_without_a_plan() {
    let mut cluster = started();
    let planned = cluster.planned;
    [1, 2, 3, 3].into_iter().for_each(|n| cluster.await_idle(n));
    assert_eq!(cluster.answers_within(0), vec![Idle::Reached; 4]);
    assert_eq!(cluster.planned, planned);
}

#[test]
fn waits_for_the_plan_that_follows_a_write() {
    for asker in 1..=3 {
        let mut cluster = empty();
        cluster.holds_plans = true;
        cluster.load(2, RESOURCES);
        cluster.await_idle(asker);
        cluster.opens_only_after_held_results();
        assert_eq!(cluster.log, ["3: r_stop", "1: r_start"]);
    }
}

#[test]
fn waits_for_operations_in_flight() {
    let mut cluster = empty();
    cluster.holds_agents = true;
    cluster.load(2, RESOURCES);
    cluster.await_idle(2);
    cluster.opens_only_after_held_results();
    assert_eq!(op_count(cluster.nodes[&NodeId(2)].cib(), "start"), 1);
}

#[test]
fn waits_for_the_plan_that_follows_an_attribute_change() {
    let mut cluster = started();
    cluster.holds_plans = true;
    cluster.request(3, Request::UpdateAttributes(vec![Update::set("n3", "a", "1")]));
    cluster.await_idle(3);
    cluster.opens_only_after_held_results();
}

/// The DC receives the probe before it learns that the other node has cleared its history.
#[test]
fn waits_for_another_members_reaction_to_a_cleanup() {
    let mut cluster = started();
    cluster.holds_plans = true;
    cluster.request(2, Request::ForgetResource { node: Some("n3".into()), resource: None });
    cluster.await_idle(2);
    cluster.opens_only_after_held_results();
}

#[test]
fn a_request_is_not_released_by_an_earlier_round() {
    let mut cluster = empty();
    cluster.await_idle(2);
    // Node 2 receives everything except the DC's answer, which is in flight.
    for n in [2, 3, 1, 3, 2] {
        let keep = usize::from(n == 2 && cluster.rings[&NodeId(2)].len() > 1);
        while cluster.rings[&NodeId(n)].len() > keep {
            let delivered = cluster.rings.get_mut(&NodeId(n)).and_then(VecDeque::pop_front);
            cluster.input(NodeId(n), Input::Delivered(delivered.expect("a message")));
        }
    }
    assert!(cluster.replies.is_empty(), "{:?}", cluster.replies);
    cluster.holds_plans = true;
    cluster.load(3, RESOURCES);
    cluster.await_idle(2);
    assert_eq!(cluster.answers_within(0), [Idle::Reached], "only the first request");
    cluster.opens_only_after_held_results();
}

#[test]
fn waits_across_a_failover_of_the_dc() {
    let mut cluster = started();
    cluster.log.clear();
    cluster.crash(1);
    cluster.await_idle(3);
    assert_eq!(cluster.answers_within(100), []);
    cluster.holds_agents = true;
    cluster.view(&[2, 3]);
    cluster.opens_only_after_held_results();
    assert_eq!(cluster.log, ["2: fence n1", "2: r_start"]);
}

#[test]
fn times_out_with_a_reason_while_a_member_has_not_joined() {
    let mut cluster = started();
    cluster.view(&[1, 2, 3]);
    cluster.crash(3);
    cluster.await_idle(2);
    assert_eq!(cluster.answers_within(Idle::WAIT_MAX_MS - 10), []);
    let why = "the cluster is waiting for n3 to join";
    assert_eq!(cluster.answers_within(20), [Idle::Busy(why.into())]);
}

#[test]
fn a_partition_without_quorum_can_be_idle() {
    let mut cluster = started();
    cluster.planner = |_, _| plan(vec![]);
    cluster.view(&[3]);
    cluster.await_idle(3);
    assert_eq!(cluster.answers_within(4000), [Idle::Reached]);
}

#[test]
fn waiters_are_limited_and_share_a_probe() {
    let mut cluster = started();
    cluster.replies.clear();
    (0..1025).for_each(|_| cluster.await_idle(2));
    let refused = matches!(cluster.replies[..], [(_, Response::Failed { code: exit::BUSY, .. })]);
    assert!(refused, "{:?}", cluster.replies);
    assert_eq!(cluster.rings[&NodeId(1)].len(), 1);
    assert_eq!(cluster.answers_within(0), vec![Idle::Reached; 1024]);
}

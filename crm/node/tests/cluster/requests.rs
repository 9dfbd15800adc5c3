//! Requests of tools that name a node. Node 1 is the DC.

use crm_attributes::Update;

use super::*;

impl Cluster {
    fn submit(&mut self, request: Request) {
        let who = cib_store::Requester { user: "root".into(), ..cib_store::Requester::default() };
        self.input(NodeId(2), Input::Client { id: 7, who, request });
    }

    fn replies_within(&mut self, ms: u64) -> Vec<Response> {
        self.run(self.now + ms);
        self.replies.drain(..).map(|(_, response)| response).collect()
    }

    fn ping(&mut self, node: &str) {
        self.submit(Request::Ping { node: node.to_owned(), timeout_ms: 3000 });
    }

    /// Delivers one node's pending messages.
    fn deliver_to(&mut self, n: u32) {
        while let Some(delivered) = self.rings.get_mut(&NodeId(n)).and_then(VecDeque::pop_front) {
            self.input(NodeId(n), Input::Delivered(delivered));
        }
    }
}

fn with_resources() -> Cluster {
    let mut cluster = Cluster::new(planner);
    cluster.view(&[1, 2, 3]);
    cluster.run(100);
    cluster.load(2, RESOURCES);
    cluster.replies_within(1000);
    cluster
}

fn pong(node: &str, state: Option<&str>) -> Response {
    Response::Pong(crm_api::Pong { node: node.to_owned(), state: state.map(str::to_owned) })
}

fn failed(code: i32, reason: &str) -> Response {
    Response::Failed { code, reason: reason.to_owned() }
}

#[test]
fn a_ping_returns_the_state_that_the_node_reports() {
    let mut cluster = with_resources();
    for (node, state) in
        [("n1", Some("S_IDLE")), ("n2", Some("S_NOT_DC")), ("n3", Some("S_NOT_DC"))]
    {
        cluster.ping(node);
        assert_eq!(cluster.replies_within(0), [pong(node, state)]);
    }
}

#[test]
fn the_dc_is_not_idle_while_it_plans() {
    let mut cluster = with_resources();
    cluster.holds_plans = true;
    cluster.submit(Request::UpdateAttributes(vec![Update::set("n3", "a", "1")]));
    cluster.ping("n1");
    assert_eq!(cluster.replies_within(0), [Response::Done, pong("n1", Some("S_POLICY_ENGINE"))]);
}

#[test]
fn a_silent_member_does_not_answer_a_ping() {
    let mut cluster = with_resources();
    cluster.crash(3);
    cluster.ping("n3");
    assert_eq!(cluster.replies_within(2990), []);
    assert_eq!(cluster.replies_within(20), [failed(exit::TIMEOUT, "n3 did not respond")]);
    cluster.ping("n3");
    cluster.view(&[1, 2]);
    cluster.ping("n3");
    let reasons = ["n3 did not respond", "n3 is not a member"];
    assert_eq!(cluster.replies_within(0), reasons.map(|reason| failed(exit::TIMEOUT, reason)));
}

#[test]
fn an_answer_to_an_earlier_ping_does_not_count_for_a_later_one() {
    let mut cluster = with_resources();
    cluster.ping("n3");
    cluster.deliver_to(3);
    cluster.crash(3);
    cluster.ping("n3");
    let expected = [pong("n3", Some("S_NOT_DC")), failed(exit::TIMEOUT, "n3 did not respond")];
    assert_eq!(cluster.replies_within(4000), expected);
}

#[test]
fn node_names_are_not_case_sensitive() {
    let mut cluster = with_resources();
    cluster.ping("N3");
    assert_eq!(cluster.replies_within(0), [pong("n3", Some("S_NOT_DC"))]);
    cluster.submit(Request::UpdateAttributes(vec![Update::set("N3", "a", "1")]));
    cluster.submit(Request::ForgetResource { node: Some("N3".into()), resource: None });
    assert_eq!(cluster.replies_within(100), [Response::Done, Response::Done]);
    assert_eq!(cluster.nodes[&NodeId(1)].attributes().get("n3", "a"), Some("1"));
}

#[test]
fn fencing_confirmation_ignores_case_and_rejects_unknown_nodes() {
    let mut cluster = with_resources();
    cluster.fence_works = false;
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.replies_within(1000);
    cluster.submit(Request::ConfirmFenced { target: "n9".into() });
    let reason = "node n9 is not known, so nothing was confirmed; the nodes are n1, n2, n3";
    assert_eq!(cluster.replies_within(0), [failed(exit::NOSUCH, reason)]);
    cluster.submit(Request::ConfirmFenced { target: "N1".into() });
    assert_eq!(cluster.replies_within(10_000), [Response::Done]);
    let mut all = cluster.cib(2).descendants();
    let state = all.find(|n| n.name() == "node_state" && n.attr("id") == Some("1"));
    assert_eq!(state.and_then(|state| state.attr("expected")), Some("down"));
}

#[test]
fn a_node_without_a_value_for_an_existing_attribute_has_an_empty_one() {
    let mut cluster = with_resources();
    cluster.submit(Request::UpdateAttributes(vec![Update::set("n3", "a", "1")]));
    cluster.replies_within(0);
    let mut query = |name: &str, node: &str| {
        cluster
            .submit(Request::QueryAttributes { name: Some(name.into()), node: Some(node.into()) });
        cluster.replies_within(0).remove(0)
    };
    let found = |node: &str, value: &str| vec![("a".into(), node.into(), value.into())];
    assert_eq!(query("a", "N3"), Response::Attributes(found("n3", "1")));
    assert_eq!(query("a", "localhost"), Response::Attributes(found("n2", "")));
    assert_eq!(query("b", "n3"), Response::Attributes(Vec::new()));
}

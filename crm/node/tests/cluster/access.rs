//! ACL enforcement.

use crm_node::Authorization;

use super::*;

/// Three nodes on which `ann` may read everything and change one resource, and `adam` may write everything.
fn with_reader() -> Cluster {
    let mut cluster = started();
    let rules = "<configuration><crm_config><cluster_property_set id='cib-bootstrap-options'>\
        <nvpair id='acl' name='enable-acl' value='true'/></cluster_property_set></crm_config><acls>\
        <acl_role id='reader'><acl_permission id='all' kind='read' xpath='/cib'/>\
        <acl_permission id='one' kind='write' reference='r'/></acl_role>\
        <acl_role id='writer'><acl_permission id='any' kind='write' xpath='/cib'/></acl_role>\
        <acl_target id='adam'><role id='writer'/></acl_target>\
        <acl_target id='ann'><role id='reader'/></acl_target></acls></configuration>";
    cluster.ask(1, "root", modify("configuration", rules));
    cluster.run(300);
    cluster.replies.clear();
    cluster
}

fn modify(section: &str, xml: &str) -> cib_store::Operation {
    cib_store::Operation::Modify {
        target: cib_store::Target::Section(section.into()),
        xml: xml.into(),
        allow_create: true,
        score: false,
    }
}

impl Cluster {
    fn ask(&mut self, n: u32, user: &str, operation: cib_store::Operation) {
        let who = cib_store::Requester { user: user.into(), ..cib_store::Requester::default() };
        let request = Request::Cib { operation, force: false };
        self.input(NodeId(n), Input::Client { id: 9, who, request });
    }
}

#[test]
fn change_denied_by_acls_is_not_broadcast() {
    let mut cluster = with_reader();
    let delete = |xpath: &str| cib_store::Operation::delete_xpath(xpath.into());
    let within = |search: String, _| format!("//*[count({search}) > 1]");
    let search = (0..6).fold("//*".to_owned(), within);
    let cases = [
        (delete("//nvpair[@id='acl']"), exit::INSUFFICIENT_PRIVILEGES),
        (modify("resources", "<primitive id='r' nonsense='1'/>"), 78),
        (delete("//["), 105),
        (delete(&search), exit::TIMEOUT),
    ];
    for (operation, code) in cases {
        cluster.ask(2, "ann", operation.clone());
        let reply = cluster.replies.pop();
        let is_code =
            matches!(reply, Some((NodeId(2), Response::Failed { code: c, .. })) if c == code);
        assert!(is_code, "{operation:?}: {reply:?}");
        assert!(cluster.rings.values().all(VecDeque::is_empty), "{operation:?} is sent");
    }
    // A permitted change is applied on all nodes.
    cluster.ask(2, "ann", modify("resources", "<primitive id='r' description='mine'/>"));
    cluster.run(400);
    assert!(matches!(cluster.replies[..], [(NodeId(2), Response::Cib(None))]));
    for n in 1..=3 {
        let changed = cluster.cib(n).find_id("r").and_then(|r| r.attr("description"));
        assert_eq!(changed, Some("mine"));
    }
}

const ORDER_OF_IDS: &str =
    "<rsc_order id='o'><resource_set id='s'><resource_ref id='r'/></resource_set></rsc_order>";

#[test]
fn a_constraint_of_ids_is_refused() {
    let mut cluster = with_reader();
    cluster.ask(2, "ann", modify("constraints", ORDER_OF_IDS));

    let reply = cluster.replies.pop();
    let is_denied =
        matches!(reply, Some((_, Response::Failed { code: exit::INSUFFICIENT_PRIVILEGES, .. })));
    assert!(is_denied, "{reply:?}");
}

/// The dry run on the requesting node can be outdated.
#[test]
fn replicas_refuse_a_constraint_of_ids() {
    let mut cluster = with_reader();
    cluster.ask(1, "root", modify("constraints", ORDER_OF_IDS));
    cluster.run(400);

    // Until the deletion is delivered, the second request changes nothing.
    cluster.ask(2, "root", cib_store::Operation::delete_xpath("//rsc_order[@id='o']".into()));
    cluster.ask(2, "ann", modify("constraints", ORDER_OF_IDS));
    cluster.run(400);

    for node in 1..=3 {
        assert!(cluster.cib(node).find_id("o").is_none(), "node {node}");
    }
}

#[test]
fn acl_restricted_user_cannot_read_logs() {
    let mut cluster = with_reader();
    log::ask(&mut cluster, "ann", 1);
    let reply = cluster.replies.pop();
    let code = exit::INSUFFICIENT_PRIVILEGES;
    let is_refused = matches!(reply, Some((_, Response::Failed { code: c, .. })) if c == code);
    assert!(is_refused, "{reply:?}");
    assert!(cluster.rings.values().all(VecDeque::is_empty), "the other members are asked");
}

#[test]
fn query_sees_the_users_acknowledged_writes() {
    let mut cluster = with_reader();
    for n in 0..5 {
        cluster.ask(
            1,
            "ann",
            modify("resources", &format!("<primitive id='r' description='{n}'/>")),
        );
        cluster.run(400 + 100 * n);
        cluster.ask(1, "ann", cib_store::Operation::query_all());
        let found = cluster.replies.pop().expect("a query is answered at once");
        let (_, Response::Cib(Some(text))) = found else { panic!("{found:?}") };
        assert!(text.contains(&format!("description=\"{n}\"")), "{text}");
    }
}

#[test]
fn without_acls_operators_can_do_everything_except_shutdown() {
    let ask = |cluster: &mut Cluster, request: Request| {
        let who = cib_store::Requester { user: "ann".into(), ..cib_store::Requester::default() };
        cluster.input(NodeId(1), Input::Client { id: 9, who, request });
        cluster.run(400);
        cluster.replies.pop().map(|(_, reply)| reply)
    };
    let denied = |reply: &Option<Response>| {
        matches!(reply, Some(Response::Failed { code: exit::INSUFFICIENT_PRIVILEGES, .. }))
    };
    let update =
        |node: &str| Request::UpdateAttributes(vec![crm_attributes::Update::set(node, "a", "1")]);
    let mut free = started();
    assert!(matches!(ask(&mut free, update("")), Some(Response::Done)));
    let unknown = ask(&mut free, update("nobody"));
    assert!(matches!(unknown, Some(Response::Failed { code: exit::NOSUCH, .. })), "{unknown:?}");
    assert!(denied(&ask(&mut free, Request::Shutdown)));
    assert!(denied(&ask(&mut with_reader(), update(""))));
}

#[test]
fn acl_restricted_users_get_cib_events_without_details() {
    let cluster = with_reader();
    let visible = |user: &str, event: &EventKind| {
        let who = cib_store::Requester { user: user.into(), ..cib_store::Requester::default() };
        cluster.nodes[&NodeId(1)].visible_event(&who, event)
    };
    let changes = crm_api::CibChanges { version: "0.1.0".into(), elements: Vec::new(), more: 7 };
    let changed = EventKind::CibChanged(Some(changes));
    assert_eq!(visible("root", &changed), Some(changed.clone()));
    assert_eq!(visible("ann", &changed), Some(EventKind::CibChanged(None)));
    let other = EventKind::Gathering { reason: "n2 is silent".into() };
    assert_eq!(visible("root", &other), Some(other.clone()));
    assert_eq!(visible("ann", &other), None);
}

/// Each kind of request, with its authorization for root, for `hacluster`, for another user without
/// `enable-acl`, and for a user whom ACLs restrict: allowed (`+`), denied (`-`) or subject to ACLs (`?`).
fn all_requests() -> Vec<(Request, &'static str)> {
    let (node, resource) = (|| "n1".to_owned(), || "r".to_owned());
    let cib = |operation| Request::Cib { operation, force: false };
    let inquire = |question| Request::Inquire(crm_api::inquiry::Encoded::of(&question));
    let action = "off".to_owned();
    let fence = Request::Fence { target: node(), action, timeout_ms: 1, delay_ms: None, tag: None };
    let secret = Change { place: Place::new("r", "p").expect("the names are valid"), value: None };
    let set = |place: Place| Request::KeepSecret(Change { place, value: Secret::new("x").ok() });
    let login = crm_api::Login { user: "ann".into(), password: "x".into() };
    let reload = crm_api::reload::Order { resource: resource(), from: None, may_restart: false };
    vec![
        (cib(cib_store::Operation::query_all()), "++??"),
        (cib(modify("resources", "<primitive id='r' description='new'/>")), "++??"),
        (Request::QueryAttributes { name: None, node: None }, "++++"),
        (Request::FencingHistory, "++++"),
        (Request::FencingDevices { target: None }, "++++"),
        (Request::Readiness, "++++"),
        (Request::Info, "++++"),
        (Request::AwaitIdle { timeout_ms: 1 }, "++++"),
        (Request::Ping { node: node(), timeout_ms: 1 }, "++++"),
        (Request::Subscribe, "++++"),
        (Request::Membership, "+++-"),
        (Request::Cmap { prefix: String::new() }, "+++-"),
        (Request::FailoverChecks, "+++-"),
        (Request::RepeatFailoverChecks, "+++-"),
        (Request::Starts, "+++-"),
        (Request::Evidence, "+++-"),
        (Request::ForgetFailedStarts { node: None, resource: None }, "+++?"),
        (Request::ReloadService(reload), "+++?"),
        (inquire(Question::Host(Default::default())), "+++?"),
        (inquire(Question::Calls(Vec::new())), "+++?"),
        (inquire(Question::Log { span: (0, 1) }), "+++-"),
        (inquire(Question::Watchdog { test: Some("auto".into()) }), "+---"),
        (Request::Absences, "+++-"),
        (Request::History { id: None, limit: 1 }, "+++-"),
        (Request::Log { from_ms: 0, to_ms: 1 }, "+++-"),
        (Request::Incidents, "+++-"),
        (Request::SharedDisks, "+++-"),
        (Request::Retired, "++++"),
        (Request::DetailedProspects, "+++-"),
        (Request::ExpireWatchdog { target: node() }, "+++?"),
        (Request::Watchdogs { test: None }, "+++-"),
        (Request::Watchdogs { test: Some("auto".into()) }, "+---"),
        (Request::ResourceLog(crm_api::LogSelection { resources: Vec::new(), lines: 1 }), "+++-"),
        (Request::UpdateAttributes(vec![crm_attributes::Update::set("n1", "a", "1")]), "+++?"),
        (Request::ClearAttributes { node: node(), prefix: String::new() }, "+++?"),
        (Request::RefreshAttributes, "+++?"),
        (fence, "+++?"),
        (Request::ConfirmFenced { target: node() }, "+++?"),
        (Request::ClearFencingHistory { target: None }, "+++?"),
        (Request::ForgetResource { node: None, resource: None }, "+++?"),
        (Request::FailResource { node: node(), resource: resource() }, "+++?"),
        (Request::Alone(crm_api::alone::Command::RemoveDevice { id: resource() }), "+++?"),
        (Request::ActFor { user: "root".into(), groups: None }, "+++?"),
        (Request::PasswordStamp { user: "root".into() }, "+++?"),
        (Request::CheckLogin { login, from: String::new() }, "+++?"),
        (Request::Shutdown, "++--"),
        (Request::ExpectVotes(1), "+---"),
        (Request::CancelWaitForAll, "+---"),
        (Request::StopWaitingForCib, "+---"),
        (Request::DismissCibLosses, "+---"),
        (Request::CibProblems, "+++-"),
        (Request::Procedures, "++++"),
        (begin_drill(), "+++?"),
        (Request::Reload { text: None, new_key: false }, "+---"),
        (Request::KeepSecret(secret), "+---"),
        (set(Place::new("r", "passwd").expect("the names are valid")), "+++?"),
        (set(Place::of_witness()), "+---"),
    ]
}

#[test]
fn each_request_is_authorized_by_user_and_acls() {
    let (open, restricted) = (started(), with_reader());
    let users =
        [(&restricted, "root"), (&restricted, "hacluster"), (&open, "ann"), (&restricted, "ann")];
    for (request, expected) in all_requests() {
        let found = users.map(|(cluster, user)| {
            let who = cib_store::Requester { user: user.into(), ..cib_store::Requester::default() };
            match cluster.nodes[&NodeId(1)].authorize(&who, &request) {
                Authorization::Allowed => '+',
                Authorization::SubjectToAcls => '?',
                Authorization::Denied(_) => '-',
            }
        });
        assert_eq!(String::from_iter(found), expected, "{request:?}");
    }
}

#[test]
fn an_administrator_has_the_rights_of_a_user_without_acls() {
    let who = cib_store::Requester { user: "adam".into(), ..cib_store::Requester::default() };
    let clusters = [started(), with_reader()];
    for (request, _) in all_requests() {
        let [open, with_acls] = clusters.each_ref().map(|cluster| {
            std::mem::discriminant(&cluster.nodes[&NodeId(1)].authorize(&who, &request))
        });
        assert_eq!(open, with_acls, "{request:?}");
    }
}

#[test]
fn user_without_acl_permissions_is_refused_everything_that_is_not_allowed_to_all() {
    let mut cluster = with_reader();
    for (request, _) in all_requests().into_iter().filter(|(_, users)| !users.ends_with('+')) {
        let who = cib_store::Requester { user: "bob".into(), ..cib_store::Requester::default() };
        cluster.input(NodeId(1), Input::Client { id: 9, who, request: request.clone() });
        let reply = cluster.replies.pop();
        let code = exit::INSUFFICIENT_PRIVILEGES;
        let is_refused = matches!(reply, Some((_, Response::Failed { code: c, .. })) if c == code);
        assert!(is_refused, "{request:?}: {reply:?}");
        assert!(cluster.rings.values().all(VecDeque::is_empty), "{request:?} is sent");
    }
}

/// Three nodes with a stopped volume `data`. `tim` may write all transient attributes.
fn with_volume() -> Cluster {
    let mut cluster = with_reader();
    let additions = "<configuration><resources>\
        <primitive id='data-disk' class='ocf' provider='systole' type='volume'>\
        <meta_attributes id='m1'><nvpair id='s1' name='target-role' value='Stopped'/></meta_attributes>\
        </primitive><clone id='data-drbd-clone'><meta_attributes id='m2'>\
        <nvpair id='s2' name='target-role' value='Stopped'/><nvpair id='p' name='promotable' value='true'/>\
        </meta_attributes><primitive id='data-drbd' class='ocf' provider='linbit' type='drbd'>\
        <instance_attributes id='i'><nvpair id='n' name='drbd_resource' value='data'/></instance_attributes>\
        </primitive></clone></resources><acls><acl_role id='attributes'>\
        <acl_permission id='sees' kind='read' xpath='/cib'/>\
        <acl_permission id='sets' kind='write' xpath='//transient_attributes'/></acl_role>\
        <acl_target id='tim'><role id='attributes'/></acl_target></acls></configuration>";
    cluster.ask(1, "root", modify("configuration", additions));
    cluster.run(1000);
    assert!(matches!(cluster.replies[..], [(_, Response::Cib(None))]), "{:?}", cluster.replies);
    cluster
}

/// A stale copy could be promoted with a score that its agent did not give it.
#[test]
fn the_right_to_set_attributes_does_not_cover_the_score_of_a_volume() {
    let mut cluster = with_volume();
    let mut is_permitted = |user: &str, request: Request| {
        let who = cib_store::Requester { user: user.into(), ..cib_store::Requester::default() };
        cluster.replies.clear();
        cluster.input(NodeId(1), Input::Client { id: 9, who, request });
        cluster.run(cluster.now + 500);
        match &cluster.replies[..] {
            [(_, Response::Failed { code, reason })] => {
                assert_eq!(*code, exit::INSUFFICIENT_PRIVILEGES, "{reason}");
                assert!(reason.contains("DRBD primitive"), "{reason}");
                false
            }
            replies => replies.len() == 1,
        }
    };
    let set = |name| Request::UpdateAttributes(vec![crm_attributes::Update::set("n1", name, "1")]);
    let clear =
        |prefix: &str| Request::ClearAttributes { node: "n1".into(), prefix: prefix.into() };
    let edit = |name: &str| {
        let operation = modify("status", &format!("<nvpair id='status-1-{name}' value='2'/>"));
        Request::Cib { operation, force: false }
    };

    assert!(is_permitted("root", set("master-data-drbd")));
    for name in ["master-data-drbd", "master-data-drbd:0", "#volume-report-data-drbd"] {
        assert!(!is_permitted("tim", set(name)), "{name}");
    }
    assert!(!is_permitted("tim", clear("master-")));
    assert!(!is_permitted("tim", edit("master-data-drbd")));

    // The scheduler follows references, evaluates rules, and reads every set.
    for addition in [
        "<instance_attributes id-ref='status-1'/>",
        "<instance_attributes id='status-1'><nvpair id-ref='s1'/></instance_attributes>",
        "<instance_attributes id='status-1'><rule id='never' score='0'/></instance_attributes>",
        "<instance_attributes id='x'><nvpair id='y' name='master-data-drbd' value='1'/></instance_attributes>",
    ] {
        let xml = format!("<transient_attributes id='1'>{addition}</transient_attributes>");
        let request = Request::Cib { operation: modify("status", &xml), force: false };
        assert!(!is_permitted("tim", request), "{addition}");
    }

    assert!(is_permitted("tim", set("master-r")));
    assert!(is_permitted("tim", edit("master-r")));
    assert!(is_permitted("tim", clear("fail-count-")));
    assert!(is_permitted("adam", edit("master-data-drbd")));
}

fn begin_drill() -> Request {
    use crm_procedures::kinds::{FenceDrill, Work};
    let intent = crm_procedures::Intent {
        work: Work::new(FenceDrill::new("n2", 60)),
        is_forced: false,
        max_wait_s: 0,
    };
    Request::OrderProcedure(crm_procedures::orders::begin(&intent))
}

#[test]
fn the_right_to_write_the_histories_covers_a_refresh_but_no_fence() {
    let mut cluster = with_reader();
    let additions = "<configuration><acls><acl_role id='histories'>\
        <acl_permission id='sees' kind='read' xpath='/cib'/>\
        <acl_permission id='cleans' kind='write' xpath='//lrm'/></acl_role><acl_role id='sparing'>\
        <acl_permission id='spares' kind='deny' xpath='//lrm_resources'/></acl_role>\
        <acl_target id='lea'><role id='histories'/></acl_target>\
        <acl_target id='sam'><role id='histories'/><role id='sparing'/></acl_target></acls></configuration>";
    cluster.ask(1, "root", modify("configuration", additions));
    cluster.run(1000);

    let mut is_denied = |user: &str, request: Request| {
        let who = cib_store::Requester { user: user.into(), ..cib_store::Requester::default() };
        cluster.replies.clear();
        cluster.input(NodeId(1), Input::Client { id: 9, who, request });
        cluster.run(cluster.now + 500);
        let [(_, reply)] = &cluster.replies[..] else { panic!("{:?}", cluster.replies) };
        matches!(reply, Response::Failed { code: exit::INSUFFICIENT_PRIVILEGES, .. })
    };
    let refresh = || Request::ForgetResource { node: None, resource: None };

    assert!(is_denied("ann", refresh()));
    assert!(is_denied("sam", refresh()));
    assert!(is_denied("lea", Request::ConfirmFenced { target: "n2".into() }));
    assert!(!is_denied("lea", refresh()));
}

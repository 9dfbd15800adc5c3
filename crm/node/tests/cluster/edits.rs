//! Tools that edit `<status>`.

use cib_store::{Operation, Target};

use super::*;

fn modify(xml: &str) -> Input {
    let (target, xml) = (Target::Section("status".to_owned()), xml.to_owned());
    root(Operation::Modify { target, xml, allow_create: false, score: false })
}

/// The values on each node, after a new view in which everything was published again.
fn published(cluster: &mut Cluster, until: u64, id: &str, name: &str) -> [Option<String>; 3] {
    cluster.run(until - 500);
    cluster.view(&[1, 2, 3]);
    cluster.run(until);
    [1, 2, 3].map(|n| {
        let mut found = cluster.cib(n).descendants().filter(|e| e.attr("id") == Some(id));
        found.next().and_then(|element| element.attr(name)).map(str::to_owned)
    })
}

#[test]
fn an_edited_digest_is_kept_but_an_edited_result_is_not() {
    let mut cluster = started();
    cluster.input(NodeId(2), modify("<lrm_rsc_op id='r_last_0' op-digest='new' rc-code='1'/>"));
    let digests = published(&mut cluster, 2000, "r_last_0", "op-digest");
    assert_eq!(digests, [(); 3].map(|()| Some("new".to_owned())));
    let codes = published(&mut cluster, 3000, "r_last_0", "rc-code");
    assert_eq!(codes, [(); 3].map(|()| Some("0".to_owned())));
}

#[test]
fn attribute_edits_and_deletions_are_adopted() {
    let mut cluster = started();
    let who =
        cib_store::Requester { user: "root".into(), client: "t".into(), ..Default::default() };
    let update = crm_attributes::Update::set("", "#digests-all", "old");
    let request = Request::UpdateAttributes(vec![update]);
    cluster.input(NodeId(3), Input::Client { id: 7, who, request });
    cluster.run(1000);
    let id = "status-3-.digests-all";
    cluster.input(NodeId(2), modify(&format!("<nvpair id='{id}' value='new'/>")));
    assert_eq!(
        published(&mut cluster, 2000, id, "value"),
        [(); 3].map(|()| Some("new".to_owned()))
    );
    let xpath = format!("//nvpair[@id='{id}']");
    cluster.input(NodeId(1), root(Operation::DeleteAll { xpath }));
    assert_eq!(published(&mut cluster, 3000, id, "value"), [None, None, None]);
}

//! The verdicts for users who may read only a part of the CIB.

use cib_store::{Requester, acl};

use super::*;

/// What `ann` sees with these permissions. Another user's role denies everything.
fn seen_by_ann(cib: &Doc, permissions: &str) -> ClusterState {
    let acls = format!(
        "property enable-acl=true\nacl-role own {permissions}\nacl-user ann own\nacl-role none deny xpath=/cib"
    );
    let ann = Requester { user: "ann".to_owned(), ..Requester::default() };
    let view = acl::readable_copy(&with(cib, &acls), &ann).unwrap().unwrap();
    changed(facts(view), |facts| facts.checks = None)
}

#[test]
fn a_hidden_node_is_not_lost_and_its_resources_are_not_stopped() {
    let cib = cluster(3, &format!("{WEB}location home web node=n2 score=100"));
    for permissions in [
        "read xpath=/cib deny xpath=//node_state[@id=2]",
        "read xpath=/cib deny xpath=//node_state[2]",
        "read xpath=//configuration",
    ] {
        let mut state = seen_by_ann(&cib, permissions);
        for is_member in [true, false] {
            state = changed(state, |facts| facts.info.nodes[1].2 = is_member);
            let status = Status::of(&state);
            let web = status.resources.iter().find(|resource| resource.id == "web").unwrap();

            assert_eq!(status.nodes[1].state.to_string(), "unknown: ACLs hide its state");
            assert_eq!(web.state.to_string(), "Unknown");
            assert_eq!(found(&state), ["state-unavailable"], "{permissions}");
        }
    }
}

#[test]
fn a_hidden_fence_device_is_not_missing() {
    let state = seen_by_ann(&cluster(3, WEB), "read xpath=/cib deny reference=bmc");
    assert_eq!(found(&state), ["view-restricted"]);
}

#[test]
fn a_user_who_reads_everything_learns_of_a_missing_fence_device() {
    let mut cib = cluster(3, "");
    let device = cib.root().find_id("bmc").unwrap().id();
    cib.detach(device);

    let problems = found(&seen_by_ann(&cib, "read xpath=/cib"));
    assert!(problems.contains(&"configuration-error".to_owned()), "{problems:?}");
}

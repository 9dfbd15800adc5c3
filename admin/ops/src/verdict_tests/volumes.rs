//! The verdicts on DRBD that was configured by hand, on n1 and n2.

use volume_workload::report::{DiskState, Link, Report, State as Drbd};

use super::*;

const RESOURCES: &str =
    "primitive drbd ocf:linbit:drbd drbd_resource=r0 op monitor interval=29s role=Promoted \
    op monitor interval=31s role=Unpromoted
clone drbds drbd meta promotable=true clone-max=2
location not-n3 drbds rule score=-INFINITY #uname eq n3
colocation with-primary web with drbds score=INFINITY with-rsc-role=Promoted";

fn in_sync(is_primary: bool) -> Drbd {
    Drbd {
        is_primary,
        follows_primary: !is_primary,
        disk: DiskState::UpToDate,
        peer_disk: DiskState::UpToDate,
        link: Link::Connected,
        bytes: 100,
        ..Drbd::default()
    }
}

/// n1 is promoted, and n2 has a positive score.
fn with_reports(reports: &[(&str, Report)]) -> ClusterState {
    let mut cib = cluster(3, &format!("{WEB}{RESOURCES}"));
    for (node, score) in [(1, 10_000), (2, 10)] {
        let anchor = format!("<utilization id=\"u{node}\"");
        let attributes = format!(
            "<instance_attributes id='a{node}'><nvpair id='m{node}' name='master-drbd' value='{score}'/>\
             </instance_attributes>{anchor}"
        );
        cib = replaced(&cib, &anchor, &attributes);
    }

    let reports =
        reports.iter().map(|(node, report)| ((*node).to_owned(), report.encode())).collect();
    let state = verified(facts(settled(cib, &[], &[])), Ready::Yes, 2);
    changed(state, |facts| facts.reports = [("drbd".to_owned(), reports)].into())
}

fn with_states(primary: Drbd, secondary: Drbd) -> ClusterState {
    with_reports(&[("n1", Report::State(primary)), ("n2", Report::State(secondary))])
}

fn is_ready(state: &ClusterState) -> bool {
    readiness_of(state, "web").state == readiness::State::Ready
}

fn allows_standby(state: &ClusterState, node: &str) -> bool {
    let standby = crm_procedures::edit::standby(&state.cib, node, true);
    let after = crm_procedures::edit::after(&state.cib, &standby).unwrap();
    crm_health::guard::check_change(workloads_list::ALL, state.facts.clone(), &after)
        .objections
        .is_empty()
}

#[test]
fn two_current_copies_are_healthy() {
    let state = with_states(in_sync(true), in_sync(false));
    assert_eq!(found(&state), NONE);
    assert!(is_ready(&state) && allows_standby(&state, "n1") && allows_standby(&state, "n2"));
}

#[test]
fn a_promotion_score_does_not_make_a_copy_current() {
    let syncing = Drbd { is_syncing: true, out_of_sync_bytes: 60, ..in_sync(false) };
    let unlinked = |state: Drbd| Drbd { link: Link::Connecting, follows_primary: false, ..state };
    let cases = [
        (
            Drbd { peer_disk: DiskState::Inconsistent, ..in_sync(true) },
            Drbd { disk: DiskState::Inconsistent, ..syncing },
        ),
        // Only one side has noticed so far that the link is gone.
        (Drbd { peer_disk: DiskState::Outdated, ..unlinked(in_sync(true)) }, in_sync(false)),
        (in_sync(true), unlinked(in_sync(false))),
    ];

    for (primary, secondary) in cases {
        let state = with_states(primary, secondary);
        assert_eq!(found(&state), ["volume-degraded drbd n2"]);
        assert_eq!(readiness_of(&state, "web").state, readiness::State::NotReady);
        assert!(!is_ready(&state) && !allows_standby(&state, "n1") && allows_standby(&state, "n2"));
    }
}

#[test]
fn a_primary_with_a_failed_disk_needs_its_peer() {
    let primary = Drbd { disk: DiskState::Diskless, ..in_sync(true) };
    let state = with_states(primary, Drbd { peer_disk: DiskState::Diskless, ..in_sync(false) });
    assert_eq!(found(&state), ["volume-disk-failed drbd n1"]);
    assert!(!is_ready(&state) && allows_standby(&state, "n1") && !allows_standby(&state, "n2"));
}

#[test]
fn a_split_brain_is_critical() {
    let alone = |state: Drbd| Drbd {
        link: Link::StandAlone,
        follows_primary: false,
        has_split_brain: true,
        ..state
    };
    let state = with_states(alone(in_sync(true)), alone(in_sync(false)));
    assert_eq!(found(&state), ["split-brain drbd n2"]);

    let volume = &crate::workloads::volume::all(&state)[0];
    assert_eq!((volume.state, volume.copies[1].state), ("split-brain", "diverged"));
}

#[test]
fn a_withheld_report_is_not_replaced_by_the_peers() {
    let state = with_reports(&[("n1", Report::State(in_sync(true))), ("n2", Report::Unknown)]);
    assert_eq!(found(&state), ["resource-unchecked drbd n2", "no-successor drbd"]);
    assert!(!is_ready(&state) && !allows_standby(&state, "n1"));
}

#[test]
fn a_node_without_a_copy_is_not_ready_for_the_volumes_users() {
    let web = readiness_of(&with_states(in_sync(true), in_sync(false)), "web");
    let reasons = Vec::from_iter(web.nodes.iter().map(|node| node.reason.as_deref()));
    assert_eq!(reasons[..2], [None, None]);
    assert!(reasons[2].unwrap().starts_with("it must run with drbd: banned by"), "{reasons:?}");
}

#[test]
fn a_primary_whose_daemon_has_restarted_is_unchecked_until_its_probe() {
    let state = changed(with_reports(&[("n2", Report::State(in_sync(false)))]), |facts| {
        let cib = Arc::make_mut(&mut facts.cib);
        let status = cib.root().child("status").unwrap();
        let node = status.children().find(|node| node.attr("uname") == Some("n1")).unwrap();
        let history = node.descendants().find(|part| part.attr("id") == Some("drbd")).unwrap();
        cib.detach(history.id());
    });
    assert_eq!(found(&state), ["resource-unchecked drbds"]);
}

#[test]
fn a_copy_that_is_stopped_by_a_standby_is_listed_under_it() {
    let alone = Drbd { link: Link::Connecting, peer_disk: DiskState::Outdated, ..in_sync(true) };
    let state = in_standby(with_reports(&[("n1", Report::State(alone))]), "n2");
    assert!(found(&state).contains(&"volume-degraded drbd".to_owned()), "{:?}", found(&state));
    assert_eq!(causes(&state), ["node-in-standby n2"]);
}

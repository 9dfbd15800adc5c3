//! Replication of secrets.

use super::*;

#[test]
fn secret_is_stored_on_all_members_before_the_reply() {
    let mut cluster = Cluster::new(|_, _| plan(vec![]));
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    cluster.set_secret("root");
    assert!(cluster.replies.is_empty());
    cluster.run(2000);
    assert_eq!(cluster.replies, [(NodeId(1), Response::Done)]);
    let kept = cluster.log.iter().filter(|line| line.contains("keeps")).collect::<Vec<_>>();
    assert_eq!(kept.len(), 3, "{kept:?}");
    assert!(kept.iter().all(|line| !line.contains("sesame")), "{kept:?}");
}

#[test]
fn secret_error_names_the_members_that_failed_to_store_it() {
    let mut cluster = Cluster::new(|_, _| plan(vec![]));
    (cluster.disk_full, cluster.disk_hangs) = (Some(NodeId(2)), Some(NodeId(3)));
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    cluster.set_secret("root");
    cluster.run(2000);
    assert!(cluster.replies.is_empty());
    cluster.crash(3);
    cluster.view(&[1, 2]);
    let reason = failure(&cluster.replies[0].1);
    assert!(reason.contains("n2: disk full") && reason.contains("n3 was lost"), "{reason}");
}

/// The reply of a member that was briefly in another view may have been lost.
#[test]
fn secret_change_does_not_wait_for_rejoining_members() {
    let mut cluster = Cluster::new(|_, _| plan(vec![]));
    cluster.disk_hangs = Some(NodeId(3));
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    cluster.set_secret("root");
    cluster.run(2000);
    assert!(cluster.replies.is_empty());
    let before = cluster.views[&NodeId(1)].clone();
    let transitional_members = vec![NodeId(1)];
    let view = View { id: before.id + 2, transitional_members, ..before };
    cluster.input(NodeId(1), Input::View(view));
    let reason = failure(&cluster.replies[0].1);
    assert!(reason.contains("n3 was lost"), "{reason}");
}

#[test]
fn a_secret_goes_over_an_encrypted_ring_only() {
    let mut cluster = Cluster::new(|_, _| plan(vec![]));
    cluster.encrypted = false;
    cluster.boot(1);
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    cluster.set_secret("root");
    cluster.run(2000);
    assert!(failure(&cluster.replies[0].1).contains("unencrypted"));
    assert!(!cluster.log.iter().any(|line| line.contains("keeps")));
}

/// Three members, and a resource whose password is kept as a secret.
fn with_a_secret() -> Cluster {
    let mut cluster = Cluster::new(|_, _| plan(vec![]));
    cluster.view(&[1, 2, 3]);
    cluster.run(100);
    cluster.load(
        1,
        "<primitive id='r' class='ocf' provider='pacemaker' type='Dummy'><instance_attributes \
         id='i'><nvpair id='n' name='password' value='lrm://'/></instance_attributes></primitive>",
    );
    cluster.run(200);
    cluster
}

#[test]
fn rejoining_node_gets_the_newest_secret_before_any_start() {
    let mut cluster = with_a_secret();
    cluster.set_secret_to("root", "before");
    cluster.run(300);
    // The returning node becomes the DC; a node without any secrets joins too.
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.run(400);
    let place = Place::new("r", "password").expect("plain names");
    let value = Secret::new("open sesame").expect("a line");
    let change = Change { place: place.clone(), value: Some(value.clone()) };
    let who = cib_store::Requester { user: "root".into(), ..cib_store::Requester::default() };
    let request = Request::KeepSecret(change);
    cluster.input(NodeId(3), Input::Client { id: 7, who, request });
    cluster.run(500);
    cluster.crash(2);
    cluster.kept.remove(&NodeId(2));
    cluster.boot(1);
    cluster.boot(2);
    // A resource is started as soon as there is a DC.
    cluster.planner = |cib, _| match op_count(cib, "start") {
        0 => plan(vec![(action(1, ActionKind::Resource, "start", 1), vec![])]),
        _ => plan(vec![]),
    };
    cluster.log.clear();
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    for n in 1..=3 {
        assert_eq!(cluster.kept[&NodeId(n)].secrets[&place].1, value, "node {n}");
    }
    let at = |what: &str| cluster.log.iter().position(|line| line.contains(what));
    let (one, two, start) = (at("1: keeps"), at("2: keeps"), at("r_start"));
    assert!(one.is_some() && one < start && two.is_some() && two < start, "{:?}", cluster.log);
    assert_eq!(at("3: keeps"), None);

    // No secrets are exchanged if all members are in the same transitional set.
    cluster.log.clear();
    cluster.crash(2);
    cluster.view(&[1, 3]);
    cluster.run(2000);
    assert_eq!(cluster.log.iter().find(|line| line.contains("keeps")), None);
}

/// All members wait for each member's list of secrets. A late result from the disk is still used.
#[test]
fn a_disk_that_hangs_does_not_keep_the_members_from_joining() {
    let mut cluster = with_a_secret();
    cluster.set_secret_to("root", "before");
    cluster.run(300);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(400);
    cluster.set_secret_to("root", "after");
    cluster.run(500);
    // Only node 1 has the newest value.
    cluster.crash(2);
    cluster.kept.remove(&NodeId(2));
    (2..=3).for_each(|n| cluster.boot(n));
    cluster.disk_hangs = Some(NodeId(1));
    cluster.synced.clear();
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    assert!(cluster.synced.is_empty(), "{:?}", cluster.synced);
    cluster.run(20_000);
    assert_eq!(cluster.synced.len(), 3, "{:?}", cluster.synced);

    cluster.disk_hangs = None;
    let place = Place::new("r", "password").expect("plain names");
    let (view, at_ms) = (cluster.view_count, cluster.kept[&NodeId(1)].secrets[&place].0);
    let secrets = vec![(place.clone(), at_ms)];
    cluster.input(NodeId(1), Input::SecretsFound { view, secrets });
    cluster.run(21_000);
    for n in 1..=3 {
        assert_eq!(cluster.kept[&NodeId(n)].secrets[&place].1.expose(), "after", "node {n}");
    }
}

/// The first value is set through a node whose clock is ahead, the second through another node while the
/// third is absent.
#[test]
fn last_secret_change_wins_despite_clock_skew() {
    let mut cluster = with_a_secret();
    let hour_ahead = 1_700_000_000_000 + 3_600_000;
    cluster.input(NodeId(1), Input::Clock { wall_ms: hour_ahead, zone_s: 0 });
    cluster.set_secret_to("root", "before");
    cluster.run(300);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(400);
    cluster.input(NodeId(1), Input::Clock { wall_ms: 1_700_000_000_000, zone_s: 0 });
    cluster.set_secret_to("root", "open sesame");
    cluster.run(500);
    cluster.boot(3);
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
    let place = Place::new("r", "password").expect("plain names");
    let value = Secret::new("open sesame").expect("a line");
    for n in 1..=3 {
        assert_eq!(cluster.kept[&NodeId(n)].secrets[&place].1, value, "node {n}");
    }
    // This also holds for members that have restarted since: they receive the timestamps from their peers.
    (2..=3).for_each(|n| cluster.crash(n));
    cluster.view(&[1]);
    cluster.run(1200);
    (2..=3).for_each(|n| cluster.boot(n));
    cluster.view(&[1, 2, 3]);
    cluster.run(1500);
    cluster.set_secret_to("root", "third");
    cluster.run(1600);
    let times: Vec<u64> = (1..=3).map(|n| cluster.kept[&NodeId(n)].secrets[&place].0).collect();
    assert!(times.iter().all(|at| *at > hour_ahead && *at == times[0]), "{times:?}");
}

/// The change would be superseded by those that the quorate partition acknowledges meanwhile.
#[test]
fn a_secret_is_not_changed_without_quorum() {
    let mut cluster = with_a_secret();
    cluster.set_secret_to("root", "before");
    cluster.run(300);
    (2..=3).for_each(|n| cluster.crash(n));
    cluster.view(&[1]);
    cluster.replies.clear();
    cluster.set_secret_to("root", "later");
    cluster.run(400);
    let (_, answer) = cluster.replies.last().expect("an answer");
    assert!(failure(answer).contains("without quorum"), "{answer:?}");
    let place = Place::new("r", "password").expect("plain names");
    assert_eq!(cluster.kept[&NodeId(1)].secrets[&place].1.expose(), "before");
}

/// Sets a secret, and lets node 3 return without it.
fn rejoin_wiped(cluster: &mut Cluster) {
    cluster.set_secret("root");
    cluster.run(300);
    cluster.crash(3);
    cluster.view(&[1, 2]);
    cluster.run(400);

    cluster.kept.remove(&NodeId(3));
    cluster.boot(3);
    cluster.synced.clear();
    cluster.view(&[1, 2, 3]);
    cluster.run(1000);
}

#[test]
fn a_node_joins_only_after_storing_its_secrets() {
    let mut cluster = with_a_secret();
    cluster.stalls = |job| matches!(job, SecretJob::Fill { .. });
    rejoin_wiped(&mut cluster);
    assert_eq!(cluster.synced.len(), 2, "{:?}", cluster.synced);

    let place = Place::new("r", "password").unwrap();
    cluster.input(NodeId(3), Input::SecretFilled { place, error: None });
    cluster.run(1100);
    assert_eq!(cluster.synced.len(), 3, "{:?}", cluster.synced);
}

#[test]
fn another_member_sends_a_secret_if_its_sender_is_lost() {
    let mut cluster = with_a_secret();
    cluster.stalls = |job| matches!(job, SecretJob::Read { .. });
    rejoin_wiped(&mut cluster);

    cluster.stalls = |_| false;
    cluster.crash(1);
    cluster.view(&[2, 3]);
    cluster.run(2000);
    assert_eq!(cluster.kept[&NodeId(3)].secrets.len(), 1);
}

#[test]
fn a_joining_node_gets_a_secret_that_the_cib_does_not_name_yet() {
    let mut cluster = Cluster::new(|_, _| plan(vec![]));
    cluster.view(&[1, 2, 3]);
    cluster.run(200);
    rejoin_wiped(&mut cluster);
    assert_eq!(cluster.kept[&NodeId(3)].secrets.len(), 1);
}

#[test]
fn a_value_that_may_be_older_than_that_of_an_absent_node_causes_a_warning() {
    for is_damaged in [false, true] {
        let mut cluster = with_a_secret();
        cluster.set_secret_to("root", "old");
        cluster.run(300);
        cluster.crash(3);
        cluster.view(&[1, 2]);
        cluster.run(400);
        cluster.set_secret_to("root", "new");
        cluster.run(500);

        cluster.crash(1);
        if is_damaged {
            cluster.kept.remove(&NodeId(2));
        }
        cluster.boot(3);
        cluster.view(&[2, 3]);
        cluster.run(2000);

        let is_warned = cluster.messages.iter().any(|line| line.contains("may be outdated"));
        assert_eq!(is_warned, is_damaged, "{:?}", cluster.messages);

        let is_reported = |cluster: &Cluster| {
            let mut attributes = cluster.nodes[&NodeId(2)].attributes().all();
            attributes.any(|(name, ..)| name.starts_with(crm_api::secret::DOUBTFUL_VALUES))
        };
        assert_eq!(is_reported(&cluster), is_damaged);

        cluster.boot(1);
        cluster.view(&[1, 2, 3]);
        cluster.run(4000);
        assert!(!is_reported(&cluster), "the newest value has returned with its node");
    }
}

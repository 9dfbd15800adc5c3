//! Which actions wait for a slow call of an earlier transition, and which do not.

use crate::replanning::cluster::Script;

const NOTHING: [&str; 0] = [];

/// `db` is promoted on `a`, and `b` is the next choice.
const DATABASE: &str = "node c\nnode b\nnode a\nfencing\nlocation f fence c 100\nprimitive db\n\
    clone dbs db promotable=true\nalways a master-db=30\nalways b master-db=20\nalways c master-db=10\n";

#[test]
fn a_start_waits_for_the_start_of_its_dependency() {
    for dependency in [
        "primitive x\ngroup g x db\norder o g app",
        "clone k db\norder o k app",
        "clone k db clone-min=1\norder o k app",
        "clone k db\norder o k app kind=Optional",
    ] {
        let cluster = format!("node a\nprimitive app\nprimitive db\n{dependency}");
        let mut script = Script::new(&cluster, "start db on a");
        assert_eq!(script.replan(), NOTHING, "{dependency}");
        assert_eq!(script.replace_dc(), NOTHING, "{dependency}");
        assert_eq!(script.lose_result(), ["start db on a"], "{dependency}");
        assert_eq!(script.release(), ["start app on a"], "{dependency}");
    }
}

/// DRBD's fence handler changes the configuration during the promotion.
#[test]
fn a_start_waits_for_a_promotion_and_its_notification_in_any_order_of_elements() {
    let clone = "primitive db\nclone dbs db promotable=true notify=true";
    for resources in [format!("{clone}\nprimitive fs"), format!("primitive fs\n{clone}")] {
        let cluster = format!(
            "node a\n{resources}\nalways a master-db=9\norder o dbs fs first-action=promote then-action=start"
        );
        for disturb in [Script::replan, Script::replace_dc] {
            let mut script = Script::new(&cluster, "promote db on a");
            assert_eq!(disturb(&mut script), NOTHING);
            assert_eq!(script.release(), ["post-promote db on a", "start fs on a"]);

            let mut script = Script::new(&cluster, "post-promote db on a");
            assert_eq!(disturb(&mut script), NOTHING);
            assert_eq!(script.release(), ["start fs on a"]);
        }
    }
}

#[test]
fn a_demotion_waits_for_the_start_of_a_dependent_that_stays() {
    let cluster = format!(
        "{DATABASE}primitive vip\nlocation l vip c 100\norder o dbs vip first-action=promote then-action=start"
    );
    let mut script = Script::new(&cluster, "start vip on c");
    assert_eq!(script.configure("location p dbs b 1000 role=Promoted"), NOTHING);
    assert_eq!(script.release(), ["demote db on a", "promote db on b"]);
}

#[test]
fn a_stop_waits_for_the_stop_of_a_dependent_that_was_refreshed() {
    let cluster = "node a standby\nprimitive net\nprimitive mnt\norder o net mnt\nrunning net a\nrunning mnt a";
    let mut script = Script::new(cluster, "stop mnt on a");
    assert_eq!(script.refresh("mnt", "a"), NOTHING);
    assert_eq!(script.release(), ["stop net on a"]);
}

#[test]
fn dependents_of_one_clone_do_not_wait_for_each_other() {
    let cluster = "node a\nprimitive fs\nclone all fs\nprimitive vm\nprimitive vip\norder one all vm\norder two all vip";
    let mut script = Script::new(cluster, "start vm on a");
    assert_eq!(script.fail("vip", "a"), ["stop vip on a", "start vip on a"]);
}

#[test]
fn an_instance_is_recovered_while_another_one_starts() {
    let mut script = Script::new("node a\nnode b\nprimitive web\nclone webs web", "start web on a");
    assert_eq!(script.fail("web", "b"), ["stop web on b", "start web on b"]);
}

/// The constraints of the address are those of `systole database create`.
#[test]
fn a_database_fails_over_while_its_client_starts() {
    let cluster = format!(
        "{DATABASE}primitive vip\ncolocation with vip dbs INFINITY with-rsc-role=Promoted\n\
         order up dbs vip first-action=promote then-action=start symmetrical=false\n\
         order down dbs vip first-action=demote then-action=stop symmetrical=false kind=Optional\n\
         primitive app\nlocation l app c 100\norder client dbs app"
    );
    let mut script = Script::new(&cluster, "start app on c");
    assert_eq!(script.lose("a"), ["fence-reboot node on a", "promote db on b", "start vip on b"]);
}

#[test]
fn a_frozen_partition_completes_a_move_unless_its_membership_changes() {
    let cluster = "node a\nnode b\nnode c\nno-quorum\noption no-quorum-policy=freeze\nprimitive fs\nprimitive db\n\
        group g fs db\nrunning fs a\nrunning db a\nlocation l g b 100";
    let mut script = Script::new(cluster, "stop db on a");
    assert_eq!(script.configure("primitive new"), NOTHING);
    assert_eq!(script.release(), ["stop fs on a", "start fs on b", "start db on b"]);

    let mut script = Script::new(cluster, "stop fs on a");
    script.lose("c");
    assert!(!script.release().contains(&"start db on b".to_owned()));
}

#[test]
fn a_missing_part_starts_after_its_dependents_have_stopped() {
    for resources in [
        "clone k db\nrunning db b\nclone apps app interleave=true\nrunning app b\norder o k apps",
        "primitive fs\ngroup g fs db\nrunning fs a\nlocation l g a 9\nlocation m app a 9\norder o g app",
    ] {
        let cluster =
            format!("node a\nnode b\nprimitive db\nprimitive app\nrunning app a\n{resources}");
        let mut script = Script::new(&cluster, "stop app on a");
        assert_eq!(script.replan(), NOTHING);
        assert_eq!(script.release(), ["start db on a", "start app on a"]);
    }
}

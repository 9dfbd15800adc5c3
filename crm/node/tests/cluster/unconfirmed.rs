//! Changes that are rolled back unless they are confirmed.

use cib_store::unconfirmed;

use super::*;

const BOOTED_S: i64 = 1_700_000_000;
const PERIOD: Duration = Duration::from_secs(120);

/// Makes a change through node 2, with a deadline by the clocks as they were at boot.
fn change(cluster: &mut Cluster) {
    let before = cluster.nodes[&NodeId(2)].cib().clone();
    let mut after = before.clone();
    let options = cib_model::section(before.root(), "crm_config").expect("every CIB has it").id();
    after.append_with(options, "cluster_property_set", &[("id", "risky")]);

    let until_s =
        BOOTED_S + i64::try_from(cluster.now / 1000 + PERIOD.as_secs()).expect("a short test");
    let until = cib_model::Time::from_epoch(until_s).text();
    cluster.input(
        NodeId(2),
        root(unconfirmed::change(&before, &after, PERIOD, &until).expect("a valid change")),
    );
}

fn is_in_effect(cluster: &Cluster) -> bool {
    let options = cib_model::section(cluster.cib(2), "crm_config").expect("every CIB has it");
    options.children().any(|block| block.attr("id") == Some("risky"))
}

fn set_clocks(cluster: &mut Cluster, ahead_s: i64) {
    let wall_ms = (BOOTED_S + ahead_s).unsigned_abs() * 1000;
    for node in 1..=3 {
        cluster.input(NodeId(node), Input::Clock { wall_ms, zone_s: 0 });
    }
}

#[test]
fn the_period_is_kept_whatever_the_wall_clocks_show() {
    for (before_s, during_s) in [(180, 180), (-180, -180), (0, 3600), (0, -3600)] {
        let mut cluster = started();
        set_clocks(&mut cluster, before_s);
        cluster.run(1000);

        change(&mut cluster);
        cluster.run(10_000);
        set_clocks(&mut cluster, during_s);
        cluster.run(119_000);
        assert!(is_in_effect(&cluster), "{before_s}, {during_s}");

        cluster.run(123_000);
        assert!(!is_in_effect(&cluster), "{before_s}, {during_s}");
    }
}

#[test]
fn daemons_that_have_restarted_do_not_begin_the_period_again() {
    let mut cluster = started();
    change(&mut cluster);
    cluster.run(60_000);

    let stored = cluster.nodes[&NodeId(2)].cib().clone();
    for node in 1..=3 {
        cluster.crash(node);
        cluster.boot_with(node, stored.clone());
    }
    cluster.view(&[1, 2, 3]);
    cluster.run(119_000);
    assert!(is_in_effect(&cluster));

    cluster.run(123_000);
    assert!(!is_in_effect(&cluster));
}

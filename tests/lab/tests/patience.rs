//! A node that stops responding and returns in time, and one that is off, as operators and clients
//! see it.

use std::net::Ipv4Addr;
use std::time::Instant;

use nix::sys::signal::Signal;
use tests_lab::{Bmc, Cluster, Lab};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);

#[test]
#[ignore = "needs root and packages"]
fn a_paused_node_is_reported_as_missing_and_keeps_its_address() {
    // Long enough to inspect the cluster in the meantime, even on a busy machine.
    let lab = Lab::cluster_with("patience", 3, "token: 20000\n").bmc(Bmc::IpmiSim);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    let (watch, owner) = cluster.make_fenced_vip(VIP);

    let since = Instant::now();
    let other = cluster.another(&[&owner]).to_owned();
    cluster.signal(&owner, "systole daemon", Signal::SIGSTOP).unwrap();
    cluster.wait("the node is missing", || {
        cluster.ok(&other, "status").is_ok_and(|text| text.contains("is missing"))
    });
    for verb in ["status", "explain vip", "membership"] {
        let told = cluster.must(&other, verb);
        assert!(told.contains("; grace period ends in "), "{told}");
    }
    cluster.must(&other, "property set cluster-recheck-interval=7min");
    cluster.signal(&owner, "systole daemon", Signal::SIGCONT).unwrap();

    cluster.wait_formed();
    cluster.settle();
    assert!(cluster.must(&owner, "property list").contains("7min"), "it knows the change");
    assert!(cluster.fenced(since).is_empty());
    for (node, verb) in [(&owner, "membership"), (&owner, "history list"), (&other, "history list")]
    {
        // A busy machine may have caused earlier pauses too.
        cluster.wait_says(node, verb, &format!("{owner} went missing; it rejoined after"));
    }
    assert_eq!(cluster.owners(&watch), [owner.as_str()]);

    // With evidence of the failure, there is no grace period. The node stays off, so that every verb reports
    // it.
    cluster.must(&other, "property set stonith-action=off");
    cluster.settle();
    cluster.power_off(&owner).unwrap();
    let evidence = "its fence device reported that it was off";
    for verb in ["status", "explain vip", "membership", "history list"] {
        cluster.wait(&format!("'{verb}' says who has decided, and why"), || {
            let tells =
                |line: &str| line.contains(" declared it lost after ") && line.contains(evidence);
            cluster.ok(&other, verb).is_ok_and(|text| text.lines().any(tells))
        });
    }
    let logged = format!("declared {owner} lost: {evidence}");
    cluster.wait("the log says so", || cluster.whole_consoles().contains(&logged));
}

//! BMCs that reject commands, hang or report false results: no resource is started twice, the reason is
//! shown, and the cluster recovers automatically once the BMC works.

use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::time::{Duration, Instant};

use fence_agents_ipmi::SessionLimits;
use tests_lab::{
    ArpWatch, BMC_PASSWORD, BMC_USER, Bmc, BmcBehavior, CLIENT, Cluster, Fencing, PowerReading,
};

const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// How long to check that nothing happens after fencing has failed.
const STILL: Duration = Duration::from_secs(3);

/// Freezes the owner of the address while its BMC does not work, and repairs the BMC after some
/// time. The frozen node's kernel still responds, so a second owner would be noticed.
fn fence_fails_then_works(
    cluster: &Cluster,
    watch: &ArpWatch,
    words: &[&str],
    break_it: impl FnOnce(&str),
    fix_it: impl FnOnce(&str),
) {
    let owner = cluster.wait_owner(watch, None);
    let other = cluster.another(&[&owner]).to_owned();
    let tenures = watch.tenures().len();
    break_it(&owner);
    cluster.must(&other, "stonith history --clear");
    let since = Instant::now();
    cluster.freeze(&owner).unwrap();

    let mut reason = String::new();
    cluster.wait(&format!("the history says that fencing failed, and {words:?}"), || {
        let says = |e: &Fencing| words.iter().all(|word| e.reason.contains(word));
        let mut failed = cluster.fencing_of(&other, &owner).into_iter();
        let failed = failed.find(|entry| entry.state == "failed" && says(entry));
        failed.map(|entry| reason = entry.reason).is_some()
    });
    println!("{owner} after {:?}: {reason}", since.elapsed());
    // The status shows it as well, except during a retry.
    cluster.wait("the status says why", || {
        let status = cluster.ok(&other, "status").unwrap_or_default();
        status.contains(&owner) && status.contains(&reason)
    });
    let still = || {
        cluster.fencing_of(&other, &owner).iter().all(|entry| entry.state != "done")
            && cluster.owners(watch).last() == Some(&owner)
    };
    cluster.stays(STILL, "nothing is started elsewhere", still);
    assert_eq!(watch.tenures().len(), tenures, "one owner only: {:?}", watch.tenures());
    assert!(cluster.fenced(since).is_empty());

    let fixed = Instant::now();
    fix_it(&owner);
    let new = cluster.wait_owner(watch, Some(&owner));
    let off = cluster.switched_off(&owner, fixed).expect("the BMC switches the node off");
    let last = watch.tenures().pop().unwrap();
    assert!(last.first > off.at, "{new} answers only after {owner} is off");
    println!("{owner} to {new}: {:?} after the BMC works", last.first - fixed);
    assert_eq!(watch.tenures().len(), tenures + 1);
    cluster.wait_formed();
    cluster.wait("the status is clean again", || {
        cluster.ok(&other, "status").is_ok_and(|status| !status.contains(&reason))
    });
}

#[test]
#[ignore = "needs root and packages"]
fn a_bmc_that_does_not_work_blocks_recovery_with_a_reason() {
    let cluster = Cluster::start("bmc", 3);
    cluster.make_fence_devices();
    // Short timeouts keep this test short.
    for node in cluster.nodes() {
        let words = format!("resource update fence-{node} login_timeout=1 power_timeout=2");
        cluster.must("node1", &words);
    }
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    cluster.wait_owner(&watch, None);

    println!("The BMC refuses commands.");
    let script = |node: &str| cluster.directory(node).unwrap().join("bmc/chassis.sh");
    let good = std::fs::read_to_string(script("node1")).unwrap();
    // The BMC still reports the power state.
    let bad = good.replacen("shift\n", "shift\n[ \"$1\" = set ] && exit 1\n", 1);
    assert_ne!(good, bad);
    fence_fails_then_works(
        &cluster,
        &watch,
        &["fence-"],
        |node| replace(&script(node), &bad),
        |node| replace(&script(node), &good),
    );

    println!("The password is wrong.");
    let password = |node: &str, password: &str| {
        let other = cluster.another(&[node]);
        cluster.must(other, &format!("resource update fence-{node} password={password}"));
    };
    fence_fails_then_works(
        &cluster,
        &watch,
        &["fence-", "password"],
        |node| password(node, "mistyped"),
        |node| password(node, BMC_PASSWORD),
    );

    println!("The BMC hangs.");
    fence_fails_then_works(
        &cluster,
        &watch,
        &["fence-", "no response"],
        |node| cluster.freeze_ipmi_sim(node, true).unwrap(),
        |node| cluster.freeze_ipmi_sim(node, false).unwrap(),
    );

    println!("The BMC acknowledges commands without carrying them out.");
    fence_fails_then_works(
        &cluster,
        &watch,
        &["fence-"],
        |node| cluster.make_ipmi_sim_lie(node, true).unwrap(),
        |node| cluster.make_ipmi_sim_lie(node, false).unwrap(),
    );
}

#[test]
#[ignore = "needs root and packages"]
fn recovery_does_not_wait_for_a_bmc_that_cannot_power_on() {
    let cluster = Cluster::start("stays-off", 3);
    let (watch, owner) = cluster.make_fenced_vip(VIP);
    let other = cluster.another(&[&owner]).to_owned();
    let script = cluster.directory(&owner).unwrap().join("bmc/chassis.sh");
    let good = std::fs::read_to_string(&script).unwrap();
    let bad = good.replacen("shift\n", "shift\n[ \"$*\" = 'set power 1' ] && exit 1\n", 1);
    replace(&script, &bad);

    cluster.freeze(&owner).unwrap();
    cluster.wait_owner(&watch, Some(&owner));
    let report = format!("Node {owner} was fenced, but could not be powered on again");
    let is_reported = || cluster.ok(&other, "status").is_ok_and(|status| status.contains(&report));
    cluster.wait("the status says that it is off", is_reported);

    replace(&script, &good);
    cluster.must(&other, &format!("stonith fence {owner}"));
    cluster.wait_formed();
    assert!(!is_reported());
}

/// Three nodes with embedded BMCs, and the owner of their address.
fn embedded_cluster(name: &str) -> (Cluster, ArpWatch, String) {
    let cluster = Cluster::start_lab(Cluster::lab(name, 3).bmc(Bmc::Embedded).build().unwrap());
    let (watch, owner) = cluster.make_fenced_vip(VIP);
    (cluster, watch, owner)
}

#[test]
#[ignore = "needs root and packages"]
fn the_address_moves_only_after_the_power_has_dropped_if_off_is_read_early() {
    let (cluster, watch, owner) = embedded_cluster("early-off");
    let behavior = BmcBehavior {
        reading: PowerReading::Early,
        power_off_time: Duration::from_millis(1800),
        ignores_on_for: Duration::from_secs(2),
        ..BmcBehavior::REALISTIC
    };
    cluster.set_bmc_behavior(&owner, behavior).unwrap();

    let since = Instant::now();
    cluster.freeze(&owner).unwrap();
    cluster.taken_over(&watch, &owner, since);
    // The first "power on" is ignored.
    cluster.wait_formed();
}

#[test]
#[ignore = "needs root and packages"]
fn the_clusters_own_checks_leave_the_last_session_to_the_fence() {
    let (cluster, watch, owner) = embedded_cluster("last-session");
    // A leaked session outlasts the test.
    let sessions = SessionLimits { count: 1, idle_timeout: Duration::from_secs(3600) };
    let reply_time = Duration::from_millis(900);
    let behavior = BmcBehavior { sessions, reply_time, ..BmcBehavior::REALISTIC };
    cluster.set_bmc_behavior(&owner, behavior).unwrap();

    let since = Instant::now();
    cluster.freeze(&owner).unwrap();
    cluster.taken_over(&watch, &owner, since);
}

#[test]
#[ignore = "needs root and packages"]
fn a_host_in_an_unusual_power_state_is_powered_off() {
    let cluster = Cluster::start_lab(Cluster::lab("state", 3).bmc(Bmc::Embedded).build().unwrap());
    cluster.start_redfish_reading(443, "Reset").unwrap();
    let ip = cluster.address(CLIENT).unwrap();
    let ask = format!("curl --silent --insecure --max-time 5 https://{ip}/redfish/v1");
    cluster.wait("the BMC answers", || cluster.sh(CLIENT, &ask).is_ok());
    let create = format!(
        "stonith create bmcs fence_systole_redfish ip={ip} username={BMC_USER} \
         password={BMC_PASSWORD} ssl_insecure=1 pcmk_host_map=node1:node1;node2:node2;node3:node3"
    );
    cluster.must("node1", &create);
    cluster.make_vip("vip", VIP, "");
    let watch = cluster.watch(VIP);
    let owner = cluster.wait_owner(&watch, None);

    let since = Instant::now();
    cluster.freeze(&owner).unwrap();
    cluster.taken_over(&watch, &owner, since);
    cluster.wait_formed();
}

#[test]
#[ignore = "needs root and packages"]
fn a_fence_survives_a_restart_of_the_bmc_that_leaves_a_false_reading() {
    let (cluster, watch, owner) = embedded_cluster("bmc-restart");
    let slow = BmcBehavior {
        reading: PowerReading::Early,
        power_off_time: Duration::from_secs(3600),
        ..BmcBehavior::REALISTIC
    };
    cluster.set_bmc_behavior(&owner, slow).unwrap();

    let since = Instant::now();
    cluster.freeze(&owner).unwrap();
    cluster.wait("the power-off has begun", || !cluster.bmc_reads_on(&owner).unwrap());
    cluster.restart_bmc(&owner, Duration::from_secs(2)).unwrap();
    let confused = BmcBehavior { reading: PowerReading::FalseOff, ..BmcBehavior::REALISTIC };
    cluster.set_bmc_behavior(&owner, confused).unwrap();
    cluster.taken_over(&watch, &owner, since);
}

/// Replaces a script atomically, because it may be running.
fn replace(path: &std::path::Path, content: &str) {
    let new = path.with_extension("new");
    std::fs::write(&new, content).unwrap();
    std::fs::set_permissions(&new, std::fs::Permissions::from_mode(0o755)).unwrap();
    std::fs::rename(&new, path).unwrap();
}

#[test]
#[ignore = "needs root and packages"]
fn a_mistyped_new_password_does_not_lock_the_account() {
    let cluster =
        Cluster::start_lab(Cluster::lab("lockout", 2).bmc(Bmc::Embedded).build().unwrap());
    cluster.make_fence_devices();
    cluster.wait_says("node1", "stonith readiness", "Node node2 can be fenced");
    cluster.lock_bmc_after("node2", 2).unwrap();

    // The check of the device and the start of its resource must not both try it, nor try each cipher suite.
    cluster.must("node1", "stonith update fence-node2 password=mistyped cipher=");
    cluster.wait_says("node1", "stonith readiness", "Node node2 cannot be fenced");
    cluster.settle();

    let right = format!("stonith update fence-node2 password={BMC_PASSWORD}");
    cluster.must("node1", &right);
    cluster.wait_says("node1", "stonith readiness", "Node node2 can be fenced");
}

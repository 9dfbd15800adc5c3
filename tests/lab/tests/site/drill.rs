//! The tutorial's last step, with an address, a unit, a container and PostgreSQL.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::Value;
use tests_lab::Site;

use super::{
    WEB, block, create_cluster, create_database, create_other_services, create_web_service,
    package, wait_for_standby, wait_served_by,
};

const HEADING: &str = "8. Prove the failover";
/// The full drill restarts a guest six times.
const DRILL_TIME: Duration = Duration::from_secs(1800);
/// Each question is a login, which takes seconds of a guest's processor.
const POLL_INTERVAL: Duration = Duration::from_secs(20);

/// Starts a drill, and returns its report. The drill may restart the node, so only the report tells its end.
fn drill(site: &Site, command: &str) -> Value {
    let report = || site.query("node2", "drill report").unwrap_or_default();
    let previous = report();

    let said = site.try_run("node1", &format!("{} --yes", command.trim()));
    let said = said.unwrap_or_else(|error| error.to_string());
    println!("{said}");
    assert!(!said.contains("a drill needs"), "the drill was refused");

    let began = Instant::now();
    let mut last = report();
    while !last["steps"].is_array() || last == previous {
        assert!(began.elapsed() < DRILL_TIME, "the drill has not ended\n{}", site.report());
        std::thread::sleep(POLL_INTERVAL);
        last = report();
    }
    println!("{}", site.run("node2", "systole drill report || true"));
    println!("'{}' has taken {} ms", command.trim(), last["took_ms"]);
    last
}

fn steps(report: &Value) -> impl Iterator<Item = &Value> {
    report["steps"].as_array().unwrap().iter()
}

fn constraints(site: &Site) -> String {
    site.run("node2", "cibadmin --query --scope constraints")
}

/// For the manual, whose cluster has no other services.
fn show_tutorial_output(site: &Site) {
    wait_for_standby(site, "node2");
    println!("{}", site.run("node1", "systole check || true"));
}

fn compare_gentle_steps_with_a_client(site: &Site) {
    let watch = site.watch_http(SocketAddr::from((WEB, 80)));
    let report = drill(site, &block(HEADING, 0));
    assert_eq!(report["verdict"], "passed");

    let answers = watch.answers();
    let moves = Vec::from_iter(steps(&report).filter(|step| step["service"] == "www"));
    assert_eq!((moves.len(), answers.len()), (2, 3), "{answers:?}");

    for (step, pair) in moves.into_iter().zip(answers.windows(2)) {
        let measured = Duration::from_millis(step["measured_ms"].as_u64().unwrap());
        let seen = pair[1].first - pair[0].last;
        assert!(measured.abs_diff(seen) < Duration::from_secs(1), "{seen:?}: {step}");
    }
}

fn find_a_missing_image(site: &Site) {
    site.run("node2", "podman tag web:1 kept:1; podman untag web:1 web:1");
    let report = drill(site, "systole drill --service shop");

    assert_eq!(report["verdict"], "failed");
    let reason = steps(&report).find_map(|step| step["reason"].as_str());
    assert!(reason.unwrap().contains("web:1"), "{report}");
    wait_served_by(site, "node1");

    site.run("node2", "podman tag kept:1 web:1");
    site.run("node2", "systole resource cleanup shop; systole check --recheck || true");
}

#[test]
#[ignore = "needs root and packages"]
fn the_drill_proves_all_uses_and_finds_a_missing_image() {
    let site = Site::boot("drill", &[package()]).unwrap();
    create_cluster(&site);
    create_web_service(&site);
    create_database(&site);
    show_tutorial_output(&site);
    create_other_services(&site);
    wait_for_standby(&site, "node2");
    let configured = constraints(&site);

    compare_gentle_steps_with_a_client(&site);

    let report = drill(&site, &block(HEADING, 1));
    assert_eq!(report["verdict"], "passed");
    for kind in ["kill", "fence-test", "power-off", "cut-off"] {
        assert!(steps(&report).any(|step| step["kind"] == kind), "no {kind} in {report}");
    }
    wait_served_by(&site, "node1");
    wait_for_standby(&site, "node2");

    find_a_missing_image(&site);
    assert_eq!(constraints(&site), configured);
}

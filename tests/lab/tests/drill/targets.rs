//! `recovery-target`, and the reports of several drills.

use tests_lab::{commands, section};

use super::{drill, start, steps};

const PAGE: &str = include_str!("../../../../manual/src/production.md");

#[test]
#[ignore = "needs root and packages"]
fn a_target_is_compared_with_forecasts_previews_drills_and_incidents() {
    let cluster = start("drill-target", 2);
    let says = |words: &str| cluster.sh("node2", &format!("systole {words} 2>&1; true")).unwrap();

    cluster.must("node1", "resource meta www recovery-target=60s");
    let check = says("check");
    assert!(check.contains("if node1 loses all power, it stays down"), "{check}");
    assert!(!check.contains("if node1 is switched off"), "{check}");

    let preview = says("stonith update fence-node1 pcmk_delay_base=90 --dry-run");
    assert!(preview.contains("www would miss its recovery-target of 60.0 s"), "{preview}");
    assert!(preview.contains("the largest part is the fence"), "{preview}");
    assert_eq!(drill(&cluster, "node2", "").0, "0");

    cluster.sh("node1", "pkill -KILL -f /srv/www.p[y]").unwrap();
    cluster.wait("the incident has ended", || says("incident").contains("was kept"));
    cluster.must("node1", "resource cleanup www");

    // The server needs half a second before it listens.
    cluster.must("node1", "resource meta www recovery-target=300ms");
    cluster.wait("the drill may begin", || cluster.sh("node2", "systole drill --dry-run").is_ok());
    let (status, report) = drill(&cluster, "node2", "");
    let reason = steps(&report)[0]["reason"].as_str().unwrap();
    assert!(status == "1" && reason.contains("but its recovery-target is 0.3 s"), "{report}");

    let all = cluster.json("node1", "drill list").unwrap();
    assert_eq!([&all[0]["verdict"], &all[1]["verdict"]], ["passed", "failed"]);
    let first =
        cluster.must("node1", &format!("drill report {} --html", all[0]["id"].as_str().unwrap()));
    for part in ["Cluster lab, Systole", "<h2>Not tested</h2>", "class=\"outage\""] {
        assert!(first.contains(part), "{part}: {first}");
    }
    assert!(says("check").contains("Proven on node1 and node2 within the last day: www."));
}

#[test]
#[ignore = "needs root and packages"]
fn a_dependent_service_is_named_and_measured() {
    let cluster = start("drill-bystander", 2);
    cluster.must(
        "node1",
        "resource create wiki ocf:systole:vip ip=10.77.0.101 op monitor interval=5s",
    );
    cluster.must("node1", "constraint order www then wiki --wait=60");

    let preview = cluster.must("node2", "drill --service www --dry-run");
    assert!(preview.contains("also interrupts wiki"), "{preview}");
    assert_eq!(drill(&cluster, "node2", "--service www").0, "0");
    assert!(cluster.must("node2", "drill report").contains("also interrupted wiki for "));
}

#[test]
#[ignore = "needs root and packages"]
fn the_timer_of_the_manual_runs_a_drill() {
    let lab = tests_lab::Lab::cluster("drill-timer", 2).systemd();
    let cluster = tests_lab::Cluster::start_lab(lab.build().unwrap());
    cluster.make_fenced_vip(super::VIP);

    let program = tests_lab::systole().display().to_string();
    let script =
        commands(section(PAGE, "A monthly drill"), 0).replace("/usr/sbin/systole", &program);
    cluster.sh("node1", &script).unwrap();
    assert!(cluster.sh("node1", "systemctl list-timers").unwrap().contains("systole-drill.timer"));

    cluster.wait("the drill may begin", || cluster.sh("node2", "systole drill --dry-run").is_ok());
    cluster.sh("node1", "systemctl start --no-block systole-drill.service").unwrap();
    cluster.wait_for(super::DRILL_LIMIT, "it has passed", || {
        cluster.ok("node2", "drill report").is_ok()
    });
}

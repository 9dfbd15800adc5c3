//! Only the cluster starts a managed unit, and a unit includes those that do its work.

use std::path::Path;

use tests_lab::{Cluster, Lab, LabBuilder};

const UNITS: &str = "/etc/systemd/system";
const PERMITS: &str = "/run/systole/only-the-cluster-starts-this-unit/in-an-emergency-touch";
const SLEEPER: &str = "[Service]\nExecStart=/bin/sleep 1111\n";
const WRAPPER: &str = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/true\n";

fn lab(name: &str, units: &[(&str, &str)]) -> LabBuilder {
    let lab = Lab::cluster(name, 2).systemd();
    units.iter().fold(lab, |lab, (unit, text)| lab.unit(unit, text))
}

fn wanted_by(lab: LabBuilder, by: &str, unit: &str) -> LabBuilder {
    lab.link(format!("{UNITS}/{by}.wants/{unit}"), format!("../{unit}"))
}

fn start(lab: LabBuilder) -> Cluster {
    let cluster = Cluster::start_lab(lab.build().expect("a lab (root, systemd, dbus)"));
    cluster.make_fence_devices();
    cluster
}

fn is_active(cluster: &Cluster, node: &str, unit: &str) -> bool {
    let state = cluster.sh(node, &format!("systemctl is-active {unit} || true")).unwrap();
    matches!(state.trim(), "active" | "activating" | "deactivating")
}

/// The node on which a unit runs, and the other one.
fn wait_placed(cluster: &Cluster, unit: &str) -> (&'static str, &'static str) {
    cluster.settle();
    let on_first = || is_active(cluster, "node1", unit);
    cluster.wait(&format!("{unit} runs once"), || on_first() != is_active(cluster, "node2", unit));
    if on_first() { ("node1", "node2") } else { ("node2", "node1") }
}

fn wait_guard(cluster: &Cluster, node: &str, unit: &str, is_expected: bool) {
    let ask = format!("systemctl show -p DropInPaths {unit} | grep systole-guard");
    let what = format!("whether {unit} has a guard on {node} is {is_expected}");
    cluster.wait(&what, || cluster.sh(node, &ask).is_ok() == is_expected);
}

/// Whether a unit runs after a restart by hand, which must not fail.
fn starts_by_hand(cluster: &Cluster, node: &str, unit: &str) -> bool {
    cluster.sh(node, &format!("systemctl restart {unit}")).unwrap();
    is_active(cluster, node, unit)
}

#[test]
#[ignore = "needs root and packages"]
fn only_the_cluster_starts_a_unit() {
    let web = format!("[Unit]\nConditionPathExists=|/\n{SLEEPER}");
    let lab =
        lab("guard", &[("web.service", &web)]).link(format!("{UNITS}/www.service"), "web.service");
    let cluster = start(wanted_by(lab, "multi-user.target", "web.service"));

    // The unit is adopted under its alias while it runs.
    cluster.sh("node2", "systemctl stop web").unwrap();
    cluster.must("node1", "resource create site systemd:www");
    assert_eq!(wait_placed(&cluster, "web"), ("node1", "node2"));
    for node in cluster.nodes() {
        wait_guard(&cluster, node, "web", true);
    }
    assert!(!starts_by_hand(&cluster, "node2", "web"));
    assert!(starts_by_hand(&cluster, "node1", "web"));

    cluster.power_off("node2").unwrap();
    cluster.wait("node2 is fenced", || !cluster.fencing_of("node1", "node2").is_empty());
    cluster.wait_formed();
    let began = "systemctl show --value -p ExecMainStartTimestampMonotonic web";
    assert_eq!(cluster.sh("node2", began).unwrap(), "0\n");

    // The permit moves with the resource, also to a node whose /run is full.
    let fill = "mount -o remount,size=32m /run && { cat /dev/zero >/run/filler || true; }";
    cluster.sh("node2", fill).unwrap();
    cluster.must("node1", "resource move site node2 --wait");
    assert_eq!(wait_placed(&cluster, "web"), ("node2", "node1"));
    assert!(!starts_by_hand(&cluster, "node1", "web"));

    cluster.sh("node1", &format!("touch {PERMITS}/www.service")).unwrap();
    assert!(starts_by_hand(&cluster, "node1", "web"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_unit_is_given_back() {
    let cluster = start(lab("givenback", &[("web.service", SLEEPER)]));
    cluster.must("node1", "resource create web systemd:web");
    let (active, passive) = wait_placed(&cluster, "web");

    for (begin, end) in [
        ("property set maintenance-mode=true", "property set maintenance-mode=false"),
        ("resource unmanage web", "resource manage web"),
        (&format!("node maintenance {passive}"), &format!("node unmaintenance {passive}")),
    ] {
        wait_guard(&cluster, passive, "web", true);
        assert!(!starts_by_hand(&cluster, passive, "web"), "before {begin}");
        cluster.must(active, begin);
        wait_guard(&cluster, passive, "web", false);
        assert!(starts_by_hand(&cluster, passive, "web"), "{begin}");
        cluster.sh(passive, "systemctl stop web").unwrap();
        cluster.must(active, end);
    }

    wait_guard(&cluster, passive, "web", true);
    cluster.must(active, "resource delete web");
    for node in cluster.nodes() {
        wait_guard(&cluster, node, "web", false);
    }

    cluster.must(active, "resource create web systemd:web");
    wait_guard(&cluster, passive, "web", true);
    cluster.must(active, &format!("cluster node remove {passive} --force"));
    wait_guard(&cluster, passive, "web", false);
}

#[test]
#[ignore = "needs root and packages"]
fn a_wrapper_runs_only_if_its_instances_do() {
    let instance =
        "[Unit]\nPartOf=db.service\n[Service]\nExecStart=/bin/sleep 2222\nExecStop=/bin/sleep 3\n";
    let lab = lab("wrapper", &[("db.service", WRAPPER), ("db@.service", instance)])
        .link(format!("{UNITS}/db.service.wants/db@main.service"), "../db@.service");
    let cluster = start(lab);
    cluster.must("node1", "resource create db systemd:db op monitor interval=300s");
    let (active, passive) = wait_placed(&cluster, "db@main");

    let pid = || cluster.sh(active, "systemctl show --value -p MainPID db@main").unwrap();
    let before = pid();
    cluster.sh(active, "systemctl kill --signal=KILL db@main").unwrap();
    cluster.wait("the instance runs again", || ![before.as_str(), "0\n"].contains(&pid().as_str()));
    cluster.settle();

    cluster.sh(passive, "systemctl restart db db@other").unwrap();
    assert!(!is_active(&cluster, passive, "db@main") && !is_active(&cluster, passive, "db@other"));

    cluster.must(active, &format!("resource move db {passive}"));
    cluster.wait("it has moved", || is_active(&cluster, passive, "db@main"));
    assert!(!is_active(&cluster, active, "db@main"));
}

#[test]
#[ignore = "needs root and packages"]
fn sockets_and_jobs_move_with_their_unit() {
    let lab = lab(
        "parts",
        &[
            ("web.service", SLEEPER),
            ("web.socket", "[Socket]\nListenStream=/run/web.sock\n"),
            ("job.timer", "[Timer]\nOnActiveSec=1\nAccuracySec=1s\n"),
            ("job.service", "[Service]\nType=oneshot\nExecStart=/bin/sleep 3333\n"),
        ],
    );
    let cluster = start(wanted_by(lab, "sockets.target", "web.socket"));
    cluster.must("node1", "resource create job systemd:job.timer --group both");
    cluster.must("node1", "resource create web systemd:web --group both");
    let (active, passive) = wait_placed(&cluster, "job.service");
    assert_eq!(wait_placed(&cluster, "web.socket").0, active);

    cluster.must(active, &format!("resource move both {passive} --wait"));
    cluster.wait("the job runs there", || is_active(&cluster, passive, "job.service"));
    assert!(is_active(&cluster, passive, "web.socket"));
    for unit in ["job.service", "job.timer", "web.socket", "web.service"] {
        assert!(!is_active(&cluster, active, unit), "{unit}");
        assert!(!starts_by_hand(&cluster, active, unit), "{unit}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_unit_pulls_in_another_resource_only_within_its_group() {
    let app = format!("[Unit]\nRequires=db.service\nAfter=db.service\n{SLEEPER}");
    let units = [("db.service", SLEEPER), ("app.service", &app), ("far.service", &app)];
    let cluster = start(lab("pulled", &units));
    cluster.must("node1", "resource create app systemd:app --group both");
    cluster.must("node1", "resource create db systemd:db --group both");
    let (active, passive) = wait_placed(&cluster, "db");

    cluster.must(active, &format!("resource move both {passive} --wait"));
    assert_eq!(wait_placed(&cluster, "db").0, passive);

    cluster.must(active, "resource create far systemd:far --disabled");
    cluster.must(active, &format!("constraint location far avoids {passive}"));
    cluster.must(active, "resource enable far");
    assert_eq!(wait_placed(&cluster, "far").0, active);
    assert!(!is_active(&cluster, active, "db"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_unit_that_hides_its_service_is_refused() {
    let instance = format!("[Unit]\nPartOf=db.service\n{SLEEPER}");
    let cluster = start(lab(
        "refused",
        &[
            ("db.service", WRAPPER),
            ("db@.service", &instance),
            ("task.service", "[Service]\nType=oneshot\nExecStart=/bin/sleep 1\n"),
            ("web.service", SLEEPER),
            ("loose.target", "[Unit]\nWants=web.service\n"),
        ],
    ));

    for (unit, remedy) in [
        ("db", "use systemd:db@INSTANCE"),
        ("task", "RemainAfterExit=yes"),
        ("loose.target", "use systemd:web.service"),
    ] {
        let create = format!("! systole resource create r systemd:{unit} 2>&1");
        let said = cluster.sh("node1", &create).unwrap();
        assert!(said.contains(remedy), "{said}");
    }
}

#[test]
#[ignore = "needs root and packages"]
fn the_needs_of_a_unit_are_judged_as_systemd_would() {
    let with = |setting: &str| format!("{SLEEPER}{setting}\n");
    let after = |unit: &str, rest: &str| format!("[Unit]\nRequires={unit}\nAfter={unit}\n{rest}");
    let oneshot = |command: &str| format!("[Service]\nType=oneshot\nExecStart={command}\n");
    let unable = [
        ("writes.service", with("ReadWritePaths=/no/such")),
        ("logs.service", with("StandardOutput=append:/no/such/log")),
        ("secret.service", with("LoadCredential=key:/no/such")),
        ("binds.service", with("BindPaths=/no/such:/mnt")),
        ("requires.service", after("absent.service", SLEEPER)),
        ("absent.timer", "[Timer]\nOnActiveSec=1h\n".to_owned()),
    ];
    let able = [
        ("env.service", after("writer.service", &with("EnvironmentFile=/run/app.env"))),
        (
            "made.service",
            "[Service]\nExecStartPre=/bin/cp /bin/sleep /var/made\nExecStart=/var/made 1\n".into(),
        ),
        (
            "searches.service",
            "[Service]\nExecSearchPath=/usr/lib/systemd\nExecStart=systemd-journald\n".into(),
        ),
    ];
    let helpers = [
        ("absent.service", oneshot("/no/such")),
        ("writer.service", oneshot("/bin/touch /run/app.env")),
    ];

    let all = unable.iter().chain(&able).chain(&helpers);
    let units = Vec::from_iter(all.map(|(name, text)| (*name, text.as_str())));
    let cluster = start(lab("needs", &units));

    cluster.must("node1", "resource defaults resource-stickiness=100");

    // A stand-in runs on the first node, so that only the second one has these needs.
    for (name, _) in unable.iter().chain(&able) {
        let text = if name.ends_with(".timer") { "[Timer]\nOnActiveSec=1h\n" } else { SLEEPER };
        cluster.sh("node1", &format!("printf '{text}' >{UNITS}/{name}")).unwrap();
    }
    let stand_in = format!("printf '{SLEEPER}' >{UNITS}/absent.service; systemctl daemon-reload");
    cluster.sh("node1", &stand_in).unwrap();
    for (name, _) in unable.iter().chain(&able) {
        cluster.sh("node1", &format!("systemctl start {name}")).unwrap();
        cluster.must("node1", &format!("resource create {name} systemd:{name}"));
    }
    cluster.settle();

    cluster.wait("only the units that cannot start have nowhere to fail over", || {
        let said = cluster.sh("node1", "systole readiness --check 2>&1 || true").unwrap();
        let has_no_place = |name: &str| said.contains(&format!("{name}: nowhere to fail over"));
        unable.iter().all(|(name, _)| has_no_place(name))
            && able.iter().all(|(name, _)| said.contains(name) && !has_no_place(name))
    });
}

#[test]
#[ignore = "needs root and packages"]
fn the_unit_beside_a_stock_agent_starts_only_through_the_agent() {
    // Stand-ins: this `nfsserver` uses the distribution's unit, and this `redis` does not.
    let agent = |start: &str, stop: &str, monitor: &str| {
        format!(
            "#!/bin/sh\ncase $1 in\nstart) {start} ;;\nstop) {stop} ;;\nmonitor) {monitor} || exit 7 ;;\n\
             meta-data) echo '<resource-agent name=\"a\"><parameters/><actions/></resource-agent>' ;;\nesac\n"
        )
    };
    let directory = Path::new("/usr/lib/ocf/resource.d/heartbeat");
    let through_unit = agent(
        "systemctl start nfs-server",
        "systemctl stop nfs-server",
        "systemctl is-active nfs-server",
    );
    let lab = lab("beside", &[("nfs-server.service", SLEEPER), ("redis-server.service", SLEEPER)])
        .link(format!("{UNITS}/nfs-kernel-server.service"), "nfs-server.service")
        .persistent(directory)
        .content(directory.join("nfsserver"), through_unit)
        .content(directory.join("redis"), agent("touch /run/r", "rm -f /run/r", "test -e /run/r"));
    let cluster = start(lab);
    for node in cluster.nodes() {
        cluster.sh(node, &format!("chmod 755 {}/*", directory.display())).unwrap();
    }

    for agent in ["redis", "nfsserver"] {
        let create = format!("resource create {agent} ocf:heartbeat:{agent} --group both --force");
        cluster.must("node1", &create);
    }
    let (active, passive) = wait_placed(&cluster, "nfs-server");
    for node in cluster.nodes() {
        wait_guard(&cluster, node, "nfs-server", true);
        assert!(!starts_by_hand(&cluster, node, "redis-server"));
    }
    assert!(starts_by_hand(&cluster, active, "nfs-server"));

    cluster.must(active, &format!("resource move both {passive} --wait"));
    assert_eq!(wait_placed(&cluster, "nfs-server").0, passive);
    assert!(!starts_by_hand(&cluster, active, "nfs-server"));
}

#[test]
#[ignore = "needs root and packages"]
fn debians_postgresql_is_recovered_through_its_wrapper() {
    // The lab runs no generators, so the link is made here.
    let instance = "postgresql@15-main.service";
    let lab = Lab::cluster("postgresql", 2)
        .systemd_on(Path::new("/var/cache/systole-tests/services"), "")
        .link(
            format!("{UNITS}/postgresql.service.wants/{instance}"),
            "/usr/lib/systemd/system/postgresql@.service",
        );
    let cluster = start(lab);

    // The class `service` uses the init script, which passes its work to the unit.
    for class in ["systemd", "service"] {
        cluster.must("node1", &format!("resource create pg {class}:postgresql"));
        let (active, passive) = wait_placed(&cluster, instance);
        let answers = |node: &str| cluster.sh(node, "pg_isready").is_ok();
        cluster.wait("the server answers", || answers(active));

        cluster.sh(active, &format!("systemctl kill --signal=KILL {instance}")).unwrap();
        cluster.wait("the server is gone", || !answers(active));
        cluster.wait("the server answers again", || answers(active));
        cluster.settle();

        wait_guard(&cluster, passive, instance, true);
        cluster.sh(passive, "systemctl restart postgresql").unwrap();
        assert!(!answers(passive));
        cluster.must("node1", "resource delete pg");
        cluster.wait("the server has stopped", || !answers(active));
    }
}

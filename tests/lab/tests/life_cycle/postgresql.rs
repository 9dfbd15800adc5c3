//! The manual's PostgreSQL recipe, with both agents.

use tests_lab::{Postgresql, UNPACKED, commands, section, without_packages};

use super::{Service, Site, lab, live};

const PAGE: &str = include_str!("../../../../manual/src/pgsql.md");
const PSQL: &str =
    "PGCONNECT_TIMEOUT=5 timeout 30 /usr/lib/postgresql/15/bin/psql -U tester -d postgres -Atq";
const HOME: &str = "/var/lib/postgresql";

fn block(heading: &str, number: usize) -> String {
    without_packages(&commands(section(PAGE, heading), number))
}

/// The settings that both agents share. The synchronous standby needs a positive promotion score.
fn service(score_lifetime: &str) -> Service {
    let streaming = "from pg_stat_replication where state = 'streaming'";
    Service {
        resources: ["pgsql", "pgsql-vip"],
        instance: "pgrep -o -x postgres".into(),
        is_primary: format!("{PSQL} -h /run/pgsql -c 'select pg_is_in_recovery()' | grep -x f"),
        replicas: format!(
            "ask() {{ {PSQL} -h /run/pgsql -c \"$1\"; }}
            sync=$(ask \"select application_name {streaming} and sync_state = 'sync'\")
            test -n \"$sync\"
            test $(crm_attribute -N $sync -l {score_lifetime} -n master-pgsql -G -q) -gt 0
            ask \"select count(*) {streaming}\""
        ),
        write: format!("{PSQL} -h 10.77.0.100 -c \"insert into done values ($number)\""),
        read: format!("{PSQL} -h 10.77.0.100 -c 'select number from done'"),
        switch_over: block("Switchover", 0),
        after_switchover: String::new(),
        after_crash: block("Bring the old primary back", 0),
        is_repaired_offline: false,
        after_full_stop: String::new(),
        add_replica: None,
    }
}

fn copy_database() -> String {
    format!(
        "chown postgres: {HOME}; PASSWORD=ofTheTest\n{}\n{}",
        block("1. Prepare each node", 0),
        block("Add a node", 0)
    )
}

#[test]
#[ignore = "needs root and packages"]
fn with_the_pgsql_agent() {
    let site = Site::start(lab("life-pgsql", 3, 10_000).persistent(HOME));
    Postgresql::initialise(site.cluster()).unwrap();
    Postgresql::configure(site.cluster(), None).unwrap();
    let service = Service {
        after_switchover: block("Bring the old primary back", 0),
        after_full_stop: block("Bring the old primary back", 1),
        add_replica: Some([copy_database(), block("Add a node", 1)]),
        ..service("reboot")
    };
    live(&site, service);
}

#[test]
#[ignore = "needs root and packages"]
fn with_paf() {
    // The agent finds its modules relative to its real path. `systemd-tmpfiles` runs at boot.
    let boot = format!(
        "for path in /usr/lib/ocf/resource.d/heartbeat /usr/lib/ocf/lib/heartbeat; do
            mount -t overlay paf -o lowerdir={UNPACKED}/resource-agents-paf$path:$path $path
        done
        [ ! -e /etc/tmpfiles.d/pgsql.conf ] || systemd-tmpfiles --create pgsql.conf
        await-recovery; exec sh /etc/pacemaker/daemon"
    );
    let lab = lab("life-paf", 3, 10_000).persistent(HOME).persistent("/etc/tmpfiles.d");
    let site = Site::start(lab.command(["sh", "-c", &boot]));
    Postgresql::initialise(site.cluster()).unwrap();
    let on_each = block("Use PAF instead", 0);
    site.cluster().nodes().iter().for_each(|node| _ = site.must(node, &on_each));
    Postgresql::configure(site.cluster(), Some(block("Use PAF instead", 1))).unwrap();
    let add_replica = [format!("{}\n{on_each}", copy_database()), String::new()];
    let service = Service {
        after_crash: block("Use PAF instead", 2),
        is_repaired_offline: true,
        add_replica: Some(add_replica),
        ..service("forever")
    };
    live(&site, service);
}

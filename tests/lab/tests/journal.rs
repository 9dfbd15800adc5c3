//! The cluster's log in systemd's journal.

use tests_lab::{Bmc, Cluster, Lab, commands};

/// journald must not read the kernel log, which belongs to the whole machine.
const JOURNAL: &str = "[Unit]\nDefaultDependencies=no\n[Service]\nType=notify\n\
    ExecStartPre=/bin/mkdir -p /run/systemd/journald.conf.d\n\
    ExecStartPre=/bin/sh -c 'printf \"[Journal]\\nStorage=volatile\\nReadKMsg=no\\nAudit=no\\n\" \
    >/run/systemd/journald.conf.d/lab.conf'\n\
    ExecStart=/lib/systemd/systemd-journald\n";
const AFTER: &str = "[Unit]\nRequires=systemd-journald.service\nAfter=systemd-journald.service\n";

#[test]
#[ignore = "needs root and packages"]
fn journal_entries_are_found_by_their_fields() {
    let lab = Lab::cluster("journal", 1)
        .bmc(Bmc::IpmiSim)
        .systemd()
        .unit("systemd-journald.service", JOURNAL)
        .unit("systole.service.d/journal.conf", AFTER);
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.make_fence_devices();
    cluster.must("node1", "resource create plain ocf:systole:dummy");
    let found = |filter: &str| {
        let ask = format!("journalctl --output=json --no-pager {filter}");
        cluster.sh("node1", &ask).unwrap_or_default()
    };
    let start = "SYSTOLE_RESOURCE=plain SYSTOLE_OPERATION=start SYSTOLE_NODE=node1";
    cluster
        .wait("the start is in the journal", || found(start).contains("LRM operation plain_start"));
    let message = found(start);
    assert!(message.contains("\"SYSLOG_IDENTIFIER\":\"systole\""), "{message}");
    assert!(message.contains("\"SYSTOLE_SUBSYSTEM\":\"controller\""), "{message}");
    assert!(!message.contains("about."), "{message}");
    assert!(found("SYSTOLE_SUBSYSTEM=ring").contains("MESSAGE"));

    let page = include_str!("../../../manual/src/troubleshooting.md");
    let said = cluster.follow("node1", &commands(page, 1).replace("web", "plain"));
    assert!(said.contains("plain_start"), "{said}");
    // `doctor` may warn about the clock.
    let look = commands(page, 10).replace("systole doctor", "systole doctor || test $? = 190");
    cluster.follow("node1", &look);
    cluster.follow("node1", &commands(page, 11));
}

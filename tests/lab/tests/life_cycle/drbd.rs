//! The manual's DRBD recipe, in guests, as this machine's kernel has no DRBD.

use std::fs::File;
use std::path::Path;

use tests_lab::{Guests, TIME_LIMIT, UNPACKED, commands, section, without_packages};

use super::{Hosts, Service, Site, lab, live};

const PAGE: &str = include_str!("../../../../manual/src/drbd.md");
const PREPARE: &str = include_str!("../../guests/drbd.sh");
const DISK: &str = "/var/lib/lab/disk";

fn block(heading: &str, number: usize) -> String {
    // Starting a program takes a hundred times longer in a guest.
    let block = without_packages(&commands(section(PAGE, heading), number));
    let slower = |block: String, s: &&str| block.replace(&format!("timeout={s}"), "timeout=600s");
    ["60s", "90s", "100s", "240s"].iter().fold(block, slower).replace("/dev/vdb", "/dev/ubda")
}

#[test]
#[ignore = "needs root and packages"]
fn with_a_file_system() {
    let arguments = format!("mem=400M packages={UNPACKED} ubd0={DISK}");
    let lab = lab("life-drbd", 2, 60_000).persistent("/srv").persistent("/var/lib/drbd");
    let guests = Guests::build(lab, PREPARE, &arguments).unwrap();
    for host in ["node1", "node2", "node3"] {
        let disk = guests.cluster.disk(host, Path::new(DISK)).unwrap();
        File::create(disk).unwrap().set_len(32 << 20).unwrap();
    }
    guests.cluster.power_on_nodes().unwrap();
    guests.wait_complete();
    let site = Site { hosts: Hosts::Guests(guests), timeout: 5 * TIME_LIMIT }.with_fencing();
    let on_both = |script: &str| ["node1", "node2"].map(|node| site.must(node, script));
    on_both(&block("1. Prepare both nodes", 0));
    site.must("node1", &block("2. Create the file system", 0));
    on_both(&block("2. Create the file system", 1));
    site.must("node1", &block("3. Configure the cluster", 0));
    let service = Service {
        resources: ["drbd", "data"],
        // The kernel numbers each new mount.
        instance: "grep -q ' cs:[^U]' /proc/drbd; grep drbd0 /proc/self/mountinfo || true".into(),
        is_primary: "grep -q ro:Primary /proc/drbd".into(),
        // A replica can take over when it has the full score and no handler's constraint bans it.
        replicas: format!(
            "sleep 2; if [ $({}) != UpToDate/UpToDate ]; then echo 0; exit; fi
            cibadmin --query >/run/cib.xml
            if grep -q drbd-fence-by-handler /run/cib.xml; then exit 1; fi
            echo $(($(grep -c 'name=\"master-drbd\" value=\"10000\"' /run/cib.xml) - 1))",
            block("4. Check", 0).trim()
        ),
        write: "mountpoint -q /srv/data; echo $number >>/srv/data/done; sync /srv/data/done".into(),
        read: "cat /srv/data/done".into(),
        switch_over: block("Switchover", 0).replace("--wait=300", "--wait=600"),
        after_switchover: String::new(),
        after_crash: String::new(),
        is_repaired_offline: false,
        after_full_stop: String::new(),
        add_replica: None,
    };
    live(&site, service);
}

//! Nodes are cut off from shared disks by SCSI reservations (User-Mode Linux, with Linux's own
//! iSCSI target).

use std::fs;

use tests_lab::{Guest, START_COROSYNC, UNPACKED, all_on_corosync};

const GUEST: &str =
    concat!(include_str!("../guests/disks.sh"), include_str!("../guests/storage.sh"));
const AGENT: &str = include_str!("../guests/volume");

/// beta has quorum without alpha.
const CONFIG: &str = "\
totem {
  version: 2
  cluster_name: storage
  crypto_cipher: none
  crypto_hash: none
}
nodelist {
  node {
    ring0_addr: 10.0.0.1
    name: alpha
    nodeid: 1
  }
  node {
    ring0_addr: 10.0.0.2
    name: beta
    nodeid: 2
    quorum_votes: 2
  }
}
quorum {
  provider: corosync_votequorum
}
";

/// A node without quorum keeps its resources, so alpha keeps writing after it has been fenced.
const CIB: &str = r#"
<cib admin_epoch="1" epoch="1" num_updates="0" validate-with="pacemaker-3.9">
  <configuration>
    <crm_config>
      <cluster_property_set id="options">
        <nvpair id="no-quorum-policy" name="no-quorum-policy" value="freeze"/>
      </cluster_property_set>
    </crm_config>
    <nodes/>
    <resources>
      <primitive id="data" class="ocf" provider="lab" type="volume"/>
    </resources>
    <constraints>
      <rsc_location id="data-first" rsc="data" node="alpha" score="100"/>
    </constraints>
  </configuration>
  <status/>
</cib>
"#;

/// The keys match Debian's `fence_scsi`: part of a hash of the cluster name, and the node's position in
/// `corosync.conf`.
const CUT_OFF: &[&str] = &[
    "alpha has mounted the disk",
    "registered at that time: 0xddec0000",
    "beta has mounted the disk",
    "registered now: 0xddec0001",
    "written by alpha",
    "alpha still writes",
    "nothing of it has arrived",
];

/// Runs the guest with these arguments and returns its output.
fn story(arguments: &[&str]) -> String {
    let directory = tempfile::Builder::new().prefix("storage-").tempdir().unwrap();
    let path = directory.path();
    fs::write(path.join("corosync.conf"), CONFIG).unwrap();
    fs::write(path.join("cib.xml"), CIB).unwrap();
    fs::write(path.join("volume"), AGENT).unwrap();
    let mut memory = "512M";
    if all_on_corosync() {
        fs::write(path.join("start-corosync"), START_COROSYNC).unwrap();
        memory = "1024M";
    }
    let packages = format!("packages={UNPACKED}");
    let arguments = [&[packages.as_str()], arguments].concat();
    let mut told = Guest::start(GUEST, path, memory, &arguments).unwrap().wait().unwrap();
    for host in ["alpha", "beta"] {
        let log = fs::read_to_string(path.join(format!("{host}.log"))).unwrap_or_default();
        told.push_str(&format!("\n{host}:\n{log}"));
    }
    // The logs show how long a fence took.
    println!("{told}");
    told
}

/// Asserts that the output has these lines in this order.
fn tells(told: &str, lines: &[&str]) {
    let mut rest = told;
    for line in lines {
        let at = rest.find(line);
        rest = &rest[at.unwrap_or_else(|| panic!("\"{line}\" is missing or too early:\n{told}"))..];
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_node_that_was_cut_off_from_a_shared_disk_by_fence_scsi_can_no_longer_write() {
    let told = story(&["debian=alpha,beta", "until=fenced"]);
    tells(&told, CUT_OFF);
}

/// Here beta has the built-in agent, and two paths to the disk.
#[test]
#[ignore = "needs root and packages"]
fn a_node_that_was_cut_off_returns_and_disks_can_be_added() {
    let told = story(&["debian=alpha", "paths=2"]);
    tells(&told, CUT_OFF);
    let returned = [
        "registered now: 0xddec0001 0xddec0001\n",
        "fence_scsi_check on alpha: 2",
        "fence_scsi_check on beta: 0",
        "alpha has left",
        "alpha has let go of the disk",
        "alpha has mounted the disk again",
        "registered now: 0xddec0000 0xddec0001 0xddec0001\n",
        "written by beta",
        "both hosts are registered with the disk that was added",
        "alpha has the disk after that",
    ];
    tells(&told, &returned);
}

#[test]
#[ignore = "needs root and packages"]
fn fence_mpath_registers_all_paths_and_cuts_a_lost_node_off() {
    let script =
        concat!(include_str!("../guests/disks.sh"), include_str!("../guests/multipath.sh"));
    let directory = tempfile::Builder::new().prefix("multipath-").tempdir().unwrap();
    // Here alpha has quorum without beta.
    let alone = CONFIG.replace("    quorum_votes: 2\n", "");
    let alone = alone.replace("nodeid: 1\n", "nodeid: 1\n    quorum_votes: 2\n");
    let alone = alone.replace("10.0.0.1", "127.0.0.1");
    fs::write(directory.path().join("corosync.conf"), alone).unwrap();
    let packages = format!("packages={UNPACKED}");
    let guest = Guest::start(script, directory.path(), "512M", &[&packages]).unwrap();
    let told = guest.wait().unwrap();
    let expected = [
        "on of alpha by disks for controller: done",
        "reboot of beta by disks for controller: done",
        "registered: 0x1 0x1\n",
        "beta can no longer write",
        "alpha can write",
        "alpha can write by the path that is left",
    ];
    tells(&told, &expected);
}

//! `systole doctor` on the test machine, with a cluster configuration that cannot work there.

#![allow(clippy::unwrap_used)]

use std::process::Command;

const CONF: &str = "totem {\n version: 2\n crypto_cipher: none\n crypto_hash: none\n}\nnodelist {\n \
    node {\n nodeid: 1\n name: n1\n ring0_addr: 127.0.0.1\n }\n}\n";

/// A fence device with an address only on other nodes, one without a key, and a nonexistent agent.
const CIB: &str = r##"<cib validate-with="pacemaker-99.0"><configuration><crm_config/>
    <nodes><node id="1" uname="n1"/></nodes><resources>
    <primitive id="bmc" class="stonith" type="fence_systole_ipmi"><instance_attributes id="far">
    <rule id="rule"><expression id="others" attribute="#uname" operation="ne" value="n1"/></rule>
    <nvpair id="ip" name="ip" value="127.0.0.1"/></instance_attributes></primitive>
    <primitive id="disks" class="stonith" type="fence_mpath"/>
    <primitive id="db" class="ocf" provider="nobody" type="nothing"/>
    </resources><constraints/></configuration><status/></cib>"##;

#[test]
fn doctor_finds_missing_prerequisites() {
    let directory = tempfile::tempdir().unwrap();
    let (conf, cib) = (directory.path().join("corosync.conf"), directory.path().join("cib.xml"));
    std::fs::write(&conf, CONF).unwrap();
    std::fs::write(&cib, CIB).unwrap();
    let mut doctor = Command::new(env!("CARGO_BIN_EXE_systole"));
    doctor.args(["--json", "doctor", "--config"]).arg(conf).arg("--cib").arg(cib);
    let done = doctor.env("SYSTOLE_RUN_DIR", "/nonexistent").output().unwrap();
    assert_eq!(done.status.code(), Some(1), "{}", String::from_utf8_lossy(&done.stderr));
    let found: Vec<serde_json::Value> = serde_json::from_slice(&done.stdout).unwrap();
    for part in [
        "127.0.0.1 is a loopback address",
        "pacemaker-99.0, which this release does not support",
        "the fence device bmc does not respond",
        "the BMC's address is missing",
        "/etc/multipath.conf has no reservation_key",
        "db cannot run here: the agent ocf:nobody:nothing is not installed",
    ] {
        let says = |finding: &&serde_json::Value| finding["what"].as_str().unwrap().contains(part);
        let finding = found.iter().find(says).unwrap_or_else(|| panic!("{part}: {found:#?}"));
        assert!(!finding["remedy"].as_str().unwrap().is_empty());
    }
}

//! Checks `--json` output against the published schema. Verbs that need a running cluster are covered in
//! `tests/lab/tests/operator.rs`.

#![allow(clippy::unwrap_used)]

use crate::support::schema;

use std::process::Command;

use schema::Schema;
use serde_json::Value;

const CIB: &str = r#"<cib validate-with="pacemaker-3.9" admin_epoch="0" epoch="1" num_updates="0"
    have-quorum="1"><configuration>
    <crm_config><cluster_property_set id="options">
      <nvpair id="fencing" name="stonith-enabled" value="false"/></cluster_property_set></crm_config>
    <nodes><node id="1" uname="alpha"><instance_attributes id="a"><nvpair id="a-rack" name="rack" value="7"/>
      </instance_attributes><utilization id="u"><nvpair id="u-cpu" name="cpu" value="8"/></utilization>
      </node></nodes>
    <resources>
      <group id="web"><primitive id="vip" class="ocf" provider="systole" type="dummy"><utilization id="v">
        <nvpair id="v-cpu" name="cpu" value="2"/></utilization></primitive></group>
      <primitive id="db" class="ocf" provider="systole" type="dummy"/>
      <template id="small" class="ocf" provider="systole" type="dummy"/>
    </resources>
    <constraints><rsc_order id="db-first" first="db" then="web"/></constraints>
    <tags><tag id="shop"><obj_ref id="web"/></tag></tags>
    <alerts><alert id="mail" path="/bin/mail"/></alerts>
    <acls><acl_role id="reader"><acl_permission id="p" kind="read" xpath="/cib"/></acl_role>
      <acl_target id="eve"><role id="reader"/></acl_target></acls>
    <rsc_defaults><meta_attributes id="d"><nvpair id="d-s" name="resource-stickiness" value="1"/>
      </meta_attributes></rsc_defaults>
    </configuration><status><node_state id="1" uname="alpha" in_ccm="true" crmd="online" join="member"
      expected="member"><lrm id="1"><lrm_resources><lrm_resource id="db" class="ocf" provider="systole"
      type="dummy"><lrm_rsc_op id="db_last_failure_0" operation_key="db_start_0" operation="start"
      interval="0" call-id="5" rc-code="1" op-status="4" transition-key="1:1:0:a"
      exit-reason="it is broken"/></lrm_resource></lrm_resources></lrm>
      <transient_attributes id="1"><instance_attributes id="t">
      <nvpair id="t-f" name="fail-count-db#start_0" value="INFINITY"/>
      <nvpair id="t-l" name="last-failure-db#start_0" value="1700000000"/></instance_attributes>
      </transient_attributes></node_state></status></cib>"#;

const CONF: &str = "totem {\n version: 2\n crypto_cipher: none\n crypto_hash: none\n}\nnodelist {\n \
    node {\n nodeid: 1\n name: alpha\n ring0_addr: 127.0.0.1\n }\n}\n";

#[test]
fn results_match_schema() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("cib.xml"), CIB).unwrap();
    std::fs::write(directory.path().join("corosync.conf"), CONF).unwrap();
    let schema = Schema::read();
    let check = |words: &str, more: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
        command.args(words.split(' ')).args(more).arg("--json").current_dir(directory.path());
        let done = command.env("SYSTOLE_RUN_DIR", "/nonexistent").output().unwrap();
        let printed = serde_json::from_slice::<Value>(&done.stdout);
        let result = printed.unwrap_or_else(|error| {
            panic!("{words}: {error}: {}", String::from_utf8_lossy(&done.stderr))
        });
        schema.check(words, &result);
        assert!(!result.as_array().is_some_and(Vec::is_empty), "{words}: this shows nothing");
    };
    for words in [
        "status",
        "health",
        "explain",
        "explain db",
        "resource list",
        "resource show web",
        "resource relations vip",
        "resource utilization vip",
        "resource defaults",
        "resource template list",
        "resource failcount",
        "constraint list",
        "tag list",
        "alert list",
        "acl list",
        "acl role list",
        "acl user list",
        "node attribute alpha",
        "node utilization alpha",
        "property list",
        "cib show",
        "cib show --xpath //primitive",
        "config show",
        "config show --commands",
        "stonith audit",
        "stonith drill",
        "ticket list",
        "verify",
    ] {
        check(words, &["--file", "cib.xml"]);
    }
    for words in [
        "resource agents ocf:systole",
        "resource describe ocf:systole:vip",
        "stonith describe fence_systole_ipmi",
        "property describe",
        "cluster verify cib.xml",
        "cluster config show --config corosync.conf",
        "cluster config validate --config corosync.conf",
        "doctor --config corosync.conf --cib cib.xml",
    ] {
        check(words, &[]);
    }
}

#[test]
fn changes_problems_and_warnings_match_schema() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("cib.xml"), CIB).unwrap();
    let schema = Schema::read();
    let run = |words: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
        command.args(words.split(' ')).args(["--json", "--file", "cib.xml"]);
        command.current_dir(directory.path()).output().unwrap()
    };
    for words in ["resource disable db --dry-run", "apply cib.xml --dry-run"] {
        schema.check("Preview", &serde_json::from_slice(&run(words).stdout).unwrap());
    }
    schema.check("Problem", &serde_json::from_slice(&run("resource show nothing").stderr).unwrap());
    let refused = run("ticket delete north");
    assert_eq!((refused.status.code(), refused.stdout.len()), (Some(105), 0), "no result");
    schema.check("Problem", &serde_json::from_slice(&refused.stderr).unwrap());
    let same = run("cib push cib.xml --base cib.xml");
    assert!(same.status.success() && same.stdout.is_empty(), "there is nothing to tell a program");
    let done = run("property set stonith-enabled=true");
    let warnings = String::from_utf8(done.stderr).unwrap();
    assert!(!warnings.is_empty(), "it warns that no fence device is configured");
    for line in warnings.lines() {
        schema.check("Warning", &serde_json::from_str(line).unwrap());
    }
}

#[test]
fn outcomes_match_schema() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(directory.path().join(name), text).unwrap();
    write("cib.xml", CIB);
    write("new.xml", &CIB.replace("value=\"7\"", "value=\"9\""));
    write("crm.txt", "primitive vip IPaddr2 params ip=192.0.2.9\n");
    write("disk", &"\0".repeat(2 << 20));
    let schema = Schema::read();
    for (words, status, part) in [
        ("keygen --out key", 0, r#""outcome":"created""#),
        ("cluster setup shop a=192.0.2.1 b=192.0.2.2 --config conf", 0, r#""names":["conf"]"#),
        ("cluster node add c 192.0.2.3 --config conf", 0, "node c (id 3) is added"),
        ("cluster link add a=198.51.100.1 b=198.51.100.2 c=198.51.100.3 --config conf", 0, "ring1"),
        ("quorum device add host=192.0.2.9 algorithm=ffsplit --config conf", 0, "192.0.2.9"),
        ("cluster node remove a --config conf", 0, "node a (id 1) is removed"),
        ("cluster sync --config conf", 1, "scp -p conf authkey b:"),
        ("sbd create -d disk", 0, r#""names":["disk"]"#),
        ("sbd allocate a -d disk", 0, r#""names":["a"]"#),
        ("sbd message a test -d disk", 0, r#""outcome":"written""#),
        ("cib diff cib.xml new.xml", 0, "change-attr"),
        ("cib diff cib.xml cib.xml", 0, "null"),
        ("import crm.txt --print", 0, "192.0.2.9"),
    ] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
        command.arg("--json").args(words.split(' ')).current_dir(directory.path());
        let done = command.output().unwrap();
        let told = String::from_utf8(done.stderr).unwrap();
        assert_eq!(done.status.code(), Some(status), "{words}: {told}");
        let printed = String::from_utf8(done.stdout).unwrap();
        assert!(printed.contains(part), "{words}: {printed}");
        schema.check(words, &serde_json::from_str(&printed).unwrap());
        for line in told.lines() {
            let line: Value = serde_json::from_str(line).expect(line);
            let kinds = [("error", "Problem"), ("warning", "Warning"), ("info", "Info")];
            let kind = kinds.iter().find(|(key, _)| line.get(key).is_some());
            schema.check(kind.expect(words).1, &line);
        }
    }
}

#[test]
fn verbs_without_json_output_reject_the_flag() {
    for words in ["man", "completion bash", "support-bundle -"] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
        let done = command.arg("--json").args(words.split(' ')).output().unwrap();
        assert_eq!((done.status.code(), done.stdout.len()), (Some(64), 0), "{words}");
        Schema::read().check("Problem", &serde_json::from_slice(&done.stderr).unwrap());
    }
}

#[test]
fn faults_match_schema() {
    let directory = tempfile::tempdir().unwrap();
    let cib = r#"<cib validate-with="pacemaker-4.0" admin_epoch="0" epoch="1" num_updates="0"><configuration>
        <crm_config><cluster_property_set id="o"><nvpair id="f" name="stonith-enabled" value="false"/>
        </cluster_property_set></crm_config><nodes><node id="1" uname="alpha"/></nodes><resources>
        <primitive id="db" class="ocf" provider="systole" type="dummy"/></resources><constraints/>
        </configuration><status/></cib>"#;
    std::fs::write(directory.path().join("cib.xml"), cib).unwrap();
    let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
    command
        .args(["verify", "--faults", "--json", "--file", "cib.xml"])
        .current_dir(directory.path());
    let done = command.output().unwrap();
    assert_eq!(done.status.code(), Some(190), "{}", String::from_utf8_lossy(&done.stderr));
    let result: Value = serde_json::from_slice(&done.stdout).unwrap();
    Schema::read().check("verify", &result);
    let lost = &result["faults"]["findings"][0];
    assert_eq!(lost["fault"], "alpha is lost");
    assert_eq!(lost["consequences"][0]["outcome"], "down", "{result}");
}

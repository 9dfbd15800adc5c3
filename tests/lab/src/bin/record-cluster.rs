//! Records what a cluster of the release in `SYSTOLE_BIN` stores: see `tests/fixtures/README.md`.

use std::path::PathBuf;

use anyhow::Context;
use tests_lab::Database;

fn main() -> anyhow::Result<()> {
    let directory =
        PathBuf::from(std::env::args_os().nth(1).context("usage: record-cluster DIRECTORY")?);
    std::fs::create_dir(&directory)?;

    // The reboot stays in its command, but must be harmless even if it went on.
    let db = Database::start(Database::lab("record", 3).tool("reboot", "/bin/false"), "")?;
    let record = |name: &str, node: &str, script: &str| -> anyhow::Result<()> {
        Ok(std::fs::write(directory.join(name), db.run(node, script)?)?)
    };

    let former = db.wait_redundant();
    db.power_off(&former)?;
    db.wait_for_writes();
    db.wait_formed();
    let primary = db.wait_redundant();
    let state = format!("cat {}/state.json", Database::HOME);
    record("primary-state.json", &primary, &state)?;
    record("standby-state.json", &former, &state)?;
    record("incidents.jsonl", &primary, "cat /var/lib/pacemaker/systole/incidents.jsonl")?;

    db.run("node1", "systole resource create web ocf:systole:dummy fake=old --clone --wait=60")?;
    record(
        "site.backup",
        "node1",
        "systole cluster backup /run/backup --with-secrets >&2; cat /run/backup",
    )?;

    db.run(
        "node1",
        "systole resource update web fake=new --rolling --healthy-time 1s --pause-after-first",
    )?;
    record("update.xml", "node1", "cibadmin --query")?;
    record("update.json", "node1", "systole update show --json")?;
    db.run("node1", "systole update resume")?;

    db.run(
        "node1",
        "systole node reboot node3 node2 --run 'touch /run/begun; sleep 600' --yes --no-wait",
    )?;
    db.until("the command runs", || db.run("node3", "test -e /run/begun").is_ok());
    record("reboot.xml", "node1", "cibadmin --query")?;
    record("reboot.json", "node1", "systole node reboot --status --json")
}

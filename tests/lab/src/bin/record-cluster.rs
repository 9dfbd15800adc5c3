//! Records what clusters of the release in `SYSTOLE_BIN` store: see `tests/fixtures/README.md`.

use std::path::{Path, PathBuf};

use anyhow::Context;
use tests_lab::{Cluster, Database, Runtime, ServerOptions, Servers, Shop};

/// The names and contents of a recording's files.
type Files = Vec<(&'static str, String)>;
type Recorder = fn() -> anyhow::Result<Files>;

const RECORDINGS: [(&str, Recorder); 5] = [
    ("cluster", cluster),
    ("restore", restore),
    ("application", application),
    ("loss", loss),
    ("volume", volume),
];

fn main() -> anyhow::Result<()> {
    let release = std::env::args_os().nth(1).context("usage: record-cluster DIRECTORY")?;
    let release = PathBuf::from(release);

    for (name, record) in RECORDINGS {
        let directory = release.join(name);
        if directory.exists() {
            continue;
        }

        let files = record().with_context(|| format!("cannot record {name}"))?;
        std::fs::create_dir(&directory)?;
        for (file, content) in files {
            std::fs::write(directory.join(file), content)?;
        }
    }
    Ok(())
}

/// A database that has failed over, a rolling update and a reboot.
fn cluster() -> anyhow::Result<Files> {
    // The reboot stays in its command, but must be harmless even if it went on.
    let db = Database::start(Database::lab("record", 3).tool("reboot", "/bin/false"), "")?;
    let mut files = Files::new();

    let former = db.wait_redundant();
    db.power_off(&former)?;
    db.wait_for_writes();
    db.wait_formed();
    let primary = db.wait_redundant();
    let state = format!("cat {}/state.json", Database::HOME);
    files.push(("primary-state.json", db.run(&primary, &state)?));
    files.push(("standby-state.json", db.run(&former, &state)?));
    let incidents = "cat /var/lib/pacemaker/systole/incidents.jsonl";
    files.push(("incidents.jsonl", db.run(&primary, incidents)?));

    db.run("node1", "systole resource create web ocf:systole:dummy fake=old --clone --wait=60")?;
    files.push(("site.backup", db.run("node1", "systole cluster backup - --with-secrets")?));

    db.run(
        "node1",
        "systole resource update web fake=new --rolling --healthy-time 1s --pause-after-first",
    )?;
    files.push(("update.xml", db.run("node1", "cibadmin --query")?));
    files.push(("update.json", db.run("node1", "systole update show --json")?));
    db.run("node1", "systole update resume")?;

    db.run(
        "node1",
        "systole node reboot node3 node2 --run 'touch /run/begun; sleep 600' --yes --no-wait",
    )?;
    db.until("the command runs", || db.run("node3", "test -e /run/begun").is_ok());
    files.push(("reboot.xml", db.run("node1", "cibadmin --query")?));
    files.push(("reboot.json", db.run("node1", "systole node reboot --status --json")?));
    Ok(files)
}

/// A database that was restored, and a second restore that stays in its command.
fn restore() -> anyhow::Result<Files> {
    let db = Database::start(Database::lab("record", 2), "")?;
    let primary = db.wait_redundant();
    db.run(&primary, "systole database restore pg --yes --command 'cp -a $OLD_PGDATA/. $PGDATA'")?;

    let primary = db.wait_redundant();
    let read = |file: &str| db.run(&primary, &format!("cat {}/{file}", Database::HOME));
    let mut files = vec![
        ("state.json", read("state.json")?),
        ("systole.generation", read("data/systole.generation")?),
    ];

    let endless = "touch /var/lib/postgresql/begun; sleep 600";
    db.spawn(&primary, &["systole", "database", "restore", "pg", "--yes", "--command", endless])?;
    db.until("the command runs", || db.run(&primary, "test -e /var/lib/postgresql/begun").is_ok());
    files.extend(procedures(&db)?);
    Ok(files)
}

/// An application with two revisions, and the deployment of a third one.
fn application() -> anyhow::Result<Files> {
    let shop = Shop::start(Runtime::Podman)?;
    let run = |node: &str, script: &str| shop.run(node, script).map_err(anyhow::Error::msg);

    // Only a volume on a node's own disk has a record of its use.
    let with_files = "    environment: {GREETING: hello}\n    \
                      volumes: [./greeting:/etc/greeting:ro]\n    ports:";
    let compose = Shop::compose_file().replace("{storage: disk}", "{node: node2}");
    shop.write("node1", "compose.yaml", &compose.replace("    ports:", with_files))?;
    shop.write("node1", "greeting", "good morning")?;
    for tag in ["1", "2"] {
        shop.deploy(tag).map_err(anyhow::Error::msg)?;
    }

    let record_of_use = "cat /var/lib/systole-containers/.volumes/srv/shop/data.since";
    let mut files = vec![
        ("site.backup", shop.sh("node1", "systole cluster backup - --with-secrets")?),
        ("volume.since", run("node2", record_of_use)?),
        ("volume.mark", run("node2", "cat /srv/shop/.data.systole")?),
    ];

    run("node1", "TAG=3 systole app deploy --yes --healthy-time 2min --detach")?;
    shop.wait_says("node1", "procedure list", "shop-web: ");
    files.extend(procedures(&shop)?);

    // This notes the latest containers, whose control groups are removed afterwards.
    run("node1", "systole app list")?;
    Ok(files)
}

/// The CIB with its procedures, and the release's own reading of that copy.
fn procedures(cluster: &Cluster) -> anyhow::Result<Files> {
    let cib = cluster.sh("node1", "cibadmin --query | tee /run/cib.xml")?;
    let list = cluster.sh("node1", "CIB_file=/run/cib.xml systole procedure list --json")?;
    Ok(vec![("procedures.xml", cib), ("procedures.json", list)])
}

/// The stored CIB of a cluster that went on without the only node that had an acknowledged change.
fn loss() -> anyhow::Result<Files> {
    const STORED: &str = "cat /var/lib/pacemaker/cib/cib.xml";

    let cluster = Cluster::start("record", 3);
    let wait_stored = |node: &str, text: &str| {
        cluster.wait(text, || cluster.sh(node, STORED).is_ok_and(|cib| cib.contains(text)));
    };

    cluster.must("node1", "property set stonith-enabled=false");
    wait_stored("node1", "stonith-enabled");
    cluster.power_off("node1")?;
    cluster.must("node3", "property set cluster-recheck-interval=7min");
    wait_stored("node3", "7min");
    cluster.power_off("node2")?;
    cluster.power_off("node3")?;

    std::fs::remove_dir_all(cluster.disk("node2", Path::new("/var/lib/pacemaker/cib"))?)?;
    cluster.power_on("node1")?;
    cluster.power_on("node2")?;
    cluster.wait("the nodes wait for node3", || {
        let status = cluster.sh("node2", "systole status; true");
        status.is_ok_and(|status| status.contains("waits for node3"))
    });
    cluster.must("node2", "quorum unblock");
    cluster.must("node2", "property set cluster-recheck-interval=8min");

    cluster.power_on("node3")?;
    wait_stored("node1", "is_dismissed");
    Ok(vec![("cib.xml", cluster.sh("node1", STORED)?)])
}

/// A replicated volume of which one copy has been replaced, with what its agent has stored on that node.
fn volume() -> anyhow::Result<Files> {
    let servers = Servers::start(Servers::lab("record", 2), &ServerOptions::default())?;
    for node in servers.nodes() {
        servers.run(node, "vgcreate systole /dev/ubdb");
    }
    let run = |script: &str| servers.try_run("node2", script);

    run("systole volume create data --size 64M")?;
    let before = run("cibadmin --query")?;
    run("systole volume replace data node2 --device /dev/ubdc")?;

    let last_block = "$(($(blockdev --getsize64 /dev/ubdc) / 4096 - 1))";
    let superblock = format!(
        "dd if=/dev/ubdc bs=4096 skip={last_block} count=1 iflag=direct status=none | od -An -v -tx1 -N128"
    );
    Ok(vec![
        ("before.xml", before),
        ("cib.xml", run("cibadmin --query")?),
        ("site.backup", run("systole cluster backup - --with-secrets 2>/dev/null")?),
        ("drbd.res", run("cat /etc/drbd.d/*data.res")?),
        ("superblock.hex", run(&superblock)?),
    ])
}

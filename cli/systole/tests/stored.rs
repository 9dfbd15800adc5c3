//! State directories recorded from earlier releases (`tests/fixtures`) open with nothing lost,
//! what is written stays readable by release 0.1.0, and unknown formats are refused.
//!
//! Programs run in unprivileged user and mount namespaces, where a temporary directory provides
//! `/run` and `/var/lib`.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use application_workload::application::history::History;
use application_workload::application::{self, Definition};
use cib_model::container::{NETWORKS, PAYLOAD, VOLUMES};
use cib_store::disk::{self, Change, Tail};
use cib_xml::{Doc, Style};
use common_fs::format::{RUN, STATE};
use crm_daemon::CibFiles;
use crm_procedures::record;
use resource_agents_agents::container_spec::{Network, Payload, Volume};
use serde_json::Value;
use tempfile::TempDir;
use volume_workload::definition::Definition as ReplicatedVolume;
use volume_workload::drbd_config;

/// The value that `record.sh` stores.
const SECRET: &str = "correct horse";
/// The file in `/var/lib` that `record.sh` names for its resource `app`, since release 0.7.0.
const NAMED: &str = "app.conf";

/// The binary is mounted first, because it may itself be below `/var/lib`. The machine's enabled units are
/// hidden, because with `sbd.service` the daemon would arm the real watchdog.
const SANDBOX: &str = "mount -n --bind \"$0\" run/bin/systole && mount -n --bind lib /var/lib && \
                       { [ ! -d /etc/systemd ] || mount -n -t tmpfs none /etc/systemd; } && \
                       mount -n --rbind run /run && exec /run/bin/systole \"$@\"";

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures")
}

fn releases() -> Vec<PathBuf> {
    let entries = fs::read_dir(fixtures()).unwrap().map(|entry| entry.unwrap().path());
    let mut releases: Vec<_> = entries.filter(|path| path.is_dir()).collect();
    releases.sort();
    assert!(releases.len() >= 2, "{releases:?}");
    releases
}

/// The directories that `record-cluster` has written under this name. The first releases have none.
fn recordings(name: &str) -> Vec<PathBuf> {
    let directories = releases().into_iter().map(|release| release.join(name));
    let recordings: Vec<_> = directories.filter(|path| path.is_dir()).collect();
    assert!(!recordings.is_empty(), "no release has a recording named {name}");
    recordings
}

#[track_caller]
fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

#[track_caller]
fn read(path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The contents of all files below `dir`, by relative path.
fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap().map(Result::unwrap) {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            let below = files(&entry.path()).into_iter();
            found.extend(below.map(|(path, bytes)| (name.join(path), bytes)));
        } else {
            found.insert(name, fs::read(entry.path()).unwrap());
        }
    }
    found
}

/// The version and the configuration section of a CIB.
fn configuration(cib: &Doc) -> String {
    let root = cib.root();
    let version = ["admin_epoch", "epoch", "validate-with"].map(|name| root.attr(name).unwrap());
    format!("{version:?}\n{}", root.child("configuration").unwrap().to_xml(Style::Pretty))
}

/// The CIB that the recorded daemon returned just before it was killed.
fn expected(release: &Path) -> Doc {
    Doc::parse(&read(release.join("expected-cib.xml"))).unwrap()
}

fn numbers(text: &str) -> Vec<u64> {
    text.split_whitespace().map(|word| word.parse().unwrap()).collect()
}

/// The numbers in the term comment: view, admin epoch, epoch, and in format 2 the generation.
fn term(xml: &str) -> Vec<u64> {
    let (_, comment) = xml.split_once("<!-- quorate term ").expect("a term comment");
    // The provenance follows as JSON.
    numbers(comment.split_once(['{', '-']).unwrap().0)
}

/// A copy of a recorded state directory.
struct Node {
    dir: TempDir,
    state: PathBuf,
    daemon: Option<Child>,
    /// Reserves a port on 127.0.0.1; the daemon uses the same port on 127.0.0.2.
    _port: UdpSocket,
}

impl Node {
    fn of(release: &Path) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let (state, run) = (dir.path().join("lib/pacemaker"), dir.path().join("run"));
        for (name, bytes) in files(&release.join("pacemaker")) {
            let path = state.join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, bytes).unwrap();
        }
        if release.join(NAMED).exists() {
            // The mode is a part of the revision, and the checkout's depends on the umask.
            let named = dir.path().join("lib").join(NAMED);
            fs::copy(release.join(NAMED), &named).unwrap();
            fs::set_permissions(named, fs::Permissions::from_mode(0o644)).unwrap();
        }
        fs::create_dir_all(run.join("bin")).unwrap();
        fs::write(run.join("bin/systole"), "").unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let port = socket.local_addr().unwrap().port();
        let totem = format!("totem {{\ninterface {{\nlinknumber: 0\nmcastport: {port}\n}}");
        let conf = read(release.join("corosync.conf")).replace("127.0.0.1", "127.0.0.2");
        fs::write(run.join("corosync.conf"), conf.replace("totem {", &totem)).unwrap();
        Node { dir, state, daemon: None, _port: socket }
    }

    fn command(&self, words: &str) -> Command {
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--mount", "sh", "-c", SANDBOX]);
        command.arg(env!("CARGO_BIN_EXE_systole")).args(words.split(' '));
        command.current_dir(self.dir.path()).env_clear();
        command.env("PATH", std::env::var_os("PATH").unwrap());
        command.env("PCMK_logfile", "none").env("PCMK_logfacility", "none");
        command
    }

    /// Standard output on success, standard error on failure.
    fn run(&self, words: &str) -> Result<String, String> {
        let output = self.command(words).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
    }

    #[track_caller]
    fn wait(&mut self, what: &str, mut done: impl FnMut(&mut Node) -> bool) {
        let deadline = Instant::now() + Duration::from_secs(60);
        while !done(self) {
            let exited = self.daemon.as_mut().and_then(|child| child.try_wait().unwrap());
            assert!(exited.is_none(), "{what}: the daemon has exited");
            assert!(Instant::now() < deadline, "{what}: timeout");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn start(&mut self) {
        self.run("keygen --out /run/authkey").unwrap();
        let mut command = self.command("daemon --config /run/corosync.conf --node node1");
        let log = File::create(self.dir.path().join("log")).unwrap();
        self.daemon = Some(command.stderr(log).spawn().unwrap());
        self.wait("the resources start", |node| {
            node.dir.path().join("run/resource-agents/dummy-app.state").exists()
        });
    }

    fn stop(&mut self) {
        let pid = i32::try_from(self.daemon.as_ref().unwrap().id()).unwrap();
        // SAFETY: no pointers are passed, and the child has not been reaped, so its pid has not been reused.
        assert_eq!(unsafe { libc::kill(pid, libc::SIGTERM) }, 0);
        // `wait` fails if the daemon exits while it is still registered.
        let mut child = Killed(self.daemon.take().unwrap());
        self.wait("the daemon exits", |_| child.0.try_wait().unwrap().is_some());
        assert!(child.0.wait().unwrap().success());
    }

    fn cib(&self) -> Doc {
        Doc::parse(&self.run("cibadmin --query").unwrap()).unwrap()
    }
}

/// Kills the process when it is dropped.
struct Killed(Child);

impl Drop for Killed {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        drop(self.daemon.take().map(Killed));
        // The test harness shows this output on failure.
        println!("{}", fs::read_to_string(self.dir.path().join("log")).unwrap_or_default());
    }
}

#[test]
fn the_cib_is_loaded_with_its_version_term_and_journal() {
    for release in releases() {
        println!("{}", release.display());
        let (node, expected) = (Node::of(&release), expected(&release));
        let before = read(node.state.join("cib/cib.xml"));
        let has_journal = node.state.join("cib/cib.journal").exists();
        assert_eq!(has_journal, !release.ends_with("f4d4ecba"));
        assert_eq!(before.contains("id=\"late\""), !has_journal, "the journal must matter");

        let loaded = CibFiles::open(&node.state.join("cib")).unwrap().load().unwrap();
        assert_eq!(loaded.warnings, [""; 0]);
        assert_eq!(configuration(&loaded.doc), configuration(&expected));
        let epoch = expected.root().attr("epoch").unwrap().parse().unwrap();
        let after = term(&loaded.doc.root().to_xml(Style::Pretty));
        assert_eq!(after[..3], [term(&before)[0], 0, epoch]);
    }
}

#[test]
fn history_and_secrets_are_read_without_a_daemon() {
    for release in releases() {
        println!("{}", release.display());
        let node = Node::of(&release);
        let listed = node.run("--json history list --limit 1000").unwrap();
        let listed: Vec<Value> = serde_json::from_str(&listed).unwrap();
        let recorded = read(node.state.join("systole/history.jsonl"));
        assert_eq!(listed.len(), recorded.lines().count());
        for line in recorded.lines() {
            let entry: Value = serde_json::from_str(line).unwrap();
            assert!(listed.iter().any(|found| contains(found, &entry)), "{line}");
        }
        assert_eq!(node.run("cibsecret --no-cib get db passwd").unwrap().trim(), SECRET);
        assert!(files(&node.state) == files(&release.join("pacemaker")), "readers write nothing");
    }
}

/// Whether `whole` has everything in `part`. Objects may have more fields.
fn contains(whole: &Value, part: &Value) -> bool {
    match (whole, part) {
        (_, Value::Object(part)) => part.iter().all(|(name, part)| contains(&whole[name], part)),
        (Value::Array(whole), Value::Array(part)) => {
            whole.len() == part.len() && whole.iter().zip(part).all(|(a, b)| contains(a, b))
        }
        _ => whole == part,
    }
}

#[test]
fn a_daemon_continues_from_each_release() {
    for release in releases() {
        println!("{}", release.display());
        continue_from(&release);
    }
}

fn continue_from(release: &Path) {
    let mut node = Node::of(release);
    // Incarnations follow the clock, so only a future value proves that the stored one is read.
    let mut old_ring = numbers(&read(node.state.join("ring/ring-state")));
    old_ring[1] *= 2;
    let words: Vec<_> = old_ring.iter().map(u64::to_string).collect();
    fs::write(node.state.join("ring/ring-state"), words.join(" ") + "\n").unwrap();
    let old_term = term(&read(node.state.join("cib/cib.xml")));
    let old_history = read(node.state.join("systole/history.jsonl"));
    node.start();

    // A daemon publishes its release in `dc-version`, which takes one epoch if it has changed.
    let (cib, expected) = (node.cib(), expected(release));
    let settings = |cib: &Doc| -> Vec<String> {
        let text = configuration(cib);
        text.lines().skip(1).filter(|line| !line.contains("dc-version")).map(Into::into).collect()
    };
    assert_eq!(settings(&cib), settings(&expected));
    let epoch = |cib: &Doc| cib.root().attr("epoch").unwrap().parse::<u64>().unwrap();
    assert!(epoch(&cib) >= epoch(&expected));

    // The last recorded change has set this option.
    assert!(configuration(&cib).contains("cluster-recheck-interval"));
    node.run(&format!("history undo 0.{} --yes", epoch(&expected))).unwrap();
    let undone = configuration(&node.cib());
    assert!(!undone.contains("cluster-recheck-interval") && undone.contains("id=\"late\""));

    node.run("resource update db envfile=/run/env").unwrap();
    node.wait("the agent gets the secret", |node| {
        let env = fs::read_to_string(node.dir.path().join("run/env")).unwrap_or_default();
        env.lines().any(|line| line == format!("OCF_RESKEY_passwd={SECRET}"))
    });
    node.stop();

    // A daemon also starts without its evidence and its digests of compared files, and only warns.
    let log = read(node.dir.path().join("log"));
    assert!(!log.contains("ignoring /var/lib/pacemaker"), "a stored file was not understood");

    let ring = numbers(&read(node.state.join("ring/ring-state")));
    assert_eq!(ring.len(), 4, "release 0.1.0 reads four numbers");
    assert!(ring[0] > old_ring[0] && ring[1] > old_ring[1], "{old_ring:?}, then {ring:?}");
    assert!(ring[2] >= old_ring.get(2).copied().unwrap_or(0), "{old_ring:?}, then {ring:?}");
    let xml = read(node.state.join("cib/cib.xml"));
    let term = term(&xml);
    assert!(term[0] > old_term[0] && term[2] > epoch(&expected), "{old_term:?}, then {term:?}");
    assert!(term[0] > old_ring[0], "view {} was reserved by the earlier daemon", term[0]);
    assert_eq!(term.len(), 4, "the same as in release 0.1.0");
    let digest = cib_xml::digest::on_disk(Doc::parse(&xml).unwrap().root());
    assert_eq!(read(node.state.join("cib/cib.xml.sig")), digest, "Pacemaker reads one digest");
    let history = read(node.state.join("systole/history.jsonl"));
    assert!(history.starts_with(&old_history) && history.len() > old_history.len());
    assert!(files(&node.state.join("lrm")) == files(&release.join("pacemaker/lrm")));
    for (name, bytes) in files(&release.join("pacemaker/pengine")) {
        if name.extension().is_some_and(|end| end == "bz2") {
            assert!(fs::read(node.state.join("pengine").join(&name)).unwrap() == bytes, "{name:?}");
        }
    }
    assert_eq!(numbers(&read(node.state.join(STATE.marker))), [u64::from(STATE.version)]);
    let run = node.dir.path().join("run/systole");
    assert_eq!(numbers(&read(run.join(RUN.marker))), [u64::from(RUN.version)]);
}

#[test]
fn a_daemon_keeps_the_revision_of_named_files() {
    let with_files =
        Vec::from_iter(releases().into_iter().filter(|path| path.join(NAMED).exists()));
    assert!(!with_files.is_empty(), "no release has recorded {NAMED}");

    for release in with_files {
        println!("{}", release.display());
        let mut node = Node::of(&release);

        // A server starts only after its files were compared with the revision.
        node.start();
        node.stop();

        let recorded = files(&release.join("pacemaker/systole/files"));
        assert_eq!(recorded.len(), 1);
        assert!(files(&node.state.join("systole/files")) == recorded, "the revision was replaced");
    }
}

/// A node can be rolled back as long as the format version matches the earlier release.
#[test]
fn the_writers_reproduce_the_files_of_release_0_1_0() {
    assert_eq!(STATE.version, 2, "compare with the first release that writes the new format");
    let state = fixtures().join("0.1.0/pacemaker");
    let [xml, sig, journal] =
        ["cib.xml", "cib.xml.sig", "cib.journal"].map(|name| read(state.join("cib").join(name)));
    let found = disk::recover(xml.as_bytes(), sig.as_bytes(), &[]).unwrap();
    let written = disk::to_bytes(&found.stored);
    assert_eq!(String::from_utf8_lossy(&written.xml), xml);
    assert_eq!(String::from_utf8_lossy(&disk::sign(&written, sig.lines().nth(1))), sig);

    let change = |line: &str| serde_json::from_str(line.split_once(' ').unwrap().1).unwrap();
    let changes: Vec<Change> = journal.lines().skip(1).map(change).collect();
    assert_eq!(String::from_utf8_lossy(&Tail::new(&found.digest).append(&changes)), journal);

    for line in read(state.join("systole/history.jsonl")).lines() {
        let entry: crm_history::Entry = serde_json::from_str(line).unwrap();
        assert_eq!(serde_json::to_string(&entry).unwrap(), line);
    }
}

/// Without a configuration, a daemon that wrongly accepts a directory exits with another error.
const DAEMON: &str = "daemon --config /run/missing";

#[test]
fn a_newer_or_damaged_state_format_is_refused_and_nothing_changes() {
    let newer = STATE.version + 1;
    for (marker, message) in [
        (format!("{newer}\n"), format!("format version {newer}")),
        (String::new(), "damaged".into()),
    ] {
        let node = Node::of(&fixtures().join("0.1.0"));
        fs::write(node.state.join(STATE.marker), marker).unwrap();
        // In a known format, this file would be set aside as damaged.
        fs::write(node.state.join("cib/cib.xml"), "a future format").unwrap();
        let before = files(node.dir.path());
        for words in [DAEMON, "history list", "cibsecret --no-cib get db passwd"] {
            let error = node.run(words).unwrap_err();
            let path = format!("/var/lib/pacemaker/{}", STATE.marker);
            for part in [&path, &message, "supports versions 1 to", "was not changed"] {
                assert!(error.contains(part), "{words}: {error}");
            }
            assert!(files(node.dir.path()) == before, "{words} has changed a file");
        }
    }
}

#[test]
fn a_newer_runtime_format_is_refused_and_nothing_changes() {
    let node = Node::of(&fixtures().join("0.1.0"));
    let run = node.dir.path().join("run/systole");
    fs::create_dir(&run).unwrap();
    fs::write(run.join(RUN.marker), format!("{}\n", RUN.version + 1)).unwrap();
    let before = files(node.dir.path());
    let error = node.run(DAEMON).unwrap_err();
    assert!(error.contains(RUN.marker) && error.contains("reboot the host"), "{error}");
    assert!(files(node.dir.path()) == before);
}

#[test]
fn an_update_and_a_reboot_in_progress_are_read_as_their_release_read_them() {
    for recorded in recordings("cluster") {
        check_progress(&recorded, "update", "update show --json");
        check_progress(&recorded, "reboot", "node reboot --status --json");
    }
}

fn check_progress(recorded: &Path, name: &str, words: &str) {
    // A leading digit moves the reboot's deadline centuries ahead, so that today's date does not matter.
    let cib = read(recorded.join(format!("{name}.xml")));
    let copy = tempfile::NamedTempFile::new().unwrap();
    fs::write(&copy, cib.replace("deadline_s&quot;:", "deadline_s&quot;:1")).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
    command.args(words.split(' ')).env("CIB_file", copy.path());

    let shown = serde_json::from_slice(&command.output().unwrap().stdout).unwrap();
    let expected = serde_json::from_str(&read(recorded.join(format!("{name}.json")))).unwrap();
    assert!(contains(&shown, &expected), "{}: {shown}", recorded.display());
}

#[test]
fn a_backup_and_the_incident_log_open_whole() {
    for recorded in recordings("cluster") {
        println!("{}", recorded.display());
        let text = read(recorded.join("site.backup"));
        let backup = admin_ops::recovery::backup::Backup::parse(&text).unwrap();
        assert!(contains(&json(&backup.to_text()), &json(&text)));

        for line in read(recorded.join("incidents.jsonl")).lines() {
            let event: crm_history::incident::Event = serde_json::from_str(line).unwrap();
            assert!(contains(&serde_json::to_value(event).unwrap(), &json(line)), "{line}");
        }
    }
}

/// The values of a CIB's elements whose ids end like this, as JSON.
fn stored_values(cib: &Doc, id_suffix: &str) -> Vec<Value> {
    let mut values = Vec::new();
    for element in cib.root().descendants() {
        if element.attr("id").is_some_and(|id| id.ends_with(id_suffix)) {
            values.push(json(element.attr("value").unwrap()));
        }
    }
    values
}

#[test]
fn procedures_and_their_results_open_whole() {
    for recorded in [recordings("restore"), recordings("application")].concat() {
        println!("{}", recorded.display());
        let cib = Doc::parse(&read(recorded.join("procedures.xml"))).unwrap();

        let records: Vec<_> =
            record::read(workloads_list::ALL, &cib).map(|(_, record)| record.unwrap()).collect();
        let stored = stored_values(&cib, "-secret-state");
        assert_eq!(stored.len(), 1);
        assert!(contains(&serde_json::to_value(records).unwrap(), &stored.into()));

        let results: Vec<_> = record::results(&cib).map(|result| json(&result.encode())).collect();
        let stored = cib.root().descendants().filter(|node| node.name() == "procedure_result");
        let stored: Vec<_> = stored.map(|node| json(node.attr("value").unwrap())).collect();
        assert!(!stored.is_empty());
        assert!(contains(&results.into(), &stored.into()));

        check_progress(&recorded, "procedures", "procedure list --json");
    }
}

#[test]
fn an_application_opens_whole_and_equals_its_latest_revision() {
    for recorded in recordings("application") {
        println!("{}", recorded.display());
        let backup =
            admin_ops::recovery::backup::Backup::parse(&read(recorded.join("site.backup")))
                .unwrap();
        let cib = Doc::parse(&backup.cib).unwrap();

        let history = History::read(&cib, "shop");
        let stored = stored_values(&cib, ".secret-revisions");
        assert!(contains(&serde_json::to_value(&history).unwrap(), &stored[0]));

        // Otherwise the first deployment after an upgrade would restart services that have not changed.
        let [_, latest] = &history.revisions[..] else { panic!("{history:?}") };
        assert_eq!(Definition::of(&cib, "shop", &[]), latest.definition);
    }
}

#[test]
fn the_agent_reads_the_volumes_networks_and_files_of_an_application() {
    for recorded in recordings("application") {
        println!("{}", recorded.display());
        let backup =
            admin_ops::recovery::backup::Backup::parse(&read(recorded.join("site.backup")))
                .unwrap();
        let cib = Doc::parse(&backup.cib).unwrap();
        let parameter = |service: &str, name: &str| {
            let bundle = cib.root().find_id(service).unwrap();
            application::parameter(bundle, name).unwrap()
        };

        let stored = parameter("shop-db", VOLUMES);
        let volumes: Vec<Volume> = serde_json::from_str(stored).unwrap();
        assert!(contains(&serde_json::to_value(volumes).unwrap(), &json(stored)));

        let stored = parameter("shop-db", NETWORKS);
        let networks: Vec<Network> = serde_json::from_str(stored).unwrap();
        assert!(contains(&serde_json::to_value(networks).unwrap(), &json(stored)));

        let secrets = &backup.private.as_ref().unwrap().secrets;
        let secret = |name: &str| {
            let mut own = secrets.iter().filter(|secret| secret.place.resource() == "shop-web");
            let found = own.find(|secret| secret.place.parameter() == name)?;
            Some(found.value.as_ref()?.expose().to_owned())
        };
        let payload = Payload::from_secrets(parameter("shop-web", PAYLOAD), secret).unwrap();
        assert_eq!(payload.environment["GREETING"], "hello");
        let greeting = payload.mounts["/etc/greeting"][0].content.as_ref().unwrap();
        assert_eq!(greeting.bytes().unwrap(), b"good morning");
    }
}

#[test]
fn the_provenance_of_a_cib_with_a_loss_opens_whole() {
    let provenance = |xml: &str| {
        let (_, comment) = xml.split_once("<!-- quorate term ").unwrap();
        json(comment.split_whitespace().find(|word| word.starts_with('{')).unwrap())
    };

    for recorded in recordings("loss") {
        println!("{}", recorded.display());
        let xml = read(recorded.join("cib.xml"));
        let mut expected = provenance(&xml);
        assert_eq!(expected["losses"].as_array().unwrap().len(), 1);

        // This reads the provenance, changes one field, and writes it back.
        let mut cib = Doc::parse(&xml).unwrap();
        disk::mark_damaged(&mut cib);
        expected["integrity"] = "Damaged".into();

        let written = provenance(&cib.root().to_xml(Style::Pretty));
        assert!(contains(&written, &expected), "{written}");
    }
}

#[test]
fn a_volume_opens_whole_and_gives_drbd_the_same_configuration() {
    for recorded in recordings("volume") {
        let backup =
            admin_ops::recovery::backup::Backup::parse(&read(recorded.join("site.backup")))
                .unwrap();
        let volume = ReplicatedVolume::of(&Doc::parse(&backup.cib).unwrap(), "data").unwrap();

        let secrets = &backup.private.as_ref().unwrap().secrets;
        let secret = secrets.iter().find(|secret| secret.place.resource() == "data-disk").unwrap();
        let text = drbd_config::text(
            &volume,
            secret.value.as_ref().unwrap().expose(),
            drbd_config::Extras::default(),
        );
        assert_eq!(text.unwrap(), read(recorded.join("drbd.res")));
    }
}

#[test]
fn no_verb_puts_a_replaced_disk_back_under_a_volume() {
    let recorded = fixtures().join("0.3.0/volume");
    let directory = tempfile::tempdir().unwrap();
    let live = directory.path().join("cib.xml");
    let volume = || ReplicatedVolume::of(&Doc::parse(&read(&live)).unwrap(), "data").unwrap();

    let old = directory.path().join("old.xml");
    let before = Doc::parse(&read(recorded.join("before.xml"))).unwrap();
    let section = before.root().child("configuration").unwrap().to_xml(Style::Pretty);
    fs::write(&old, section.replace("/srv/data", "/srv/other")).unwrap();

    for verb in ["apply --yes", "apply --yes --reset-agent-state", "cib replace"] {
        fs::copy(recorded.join("cib.xml"), &live).unwrap();
        let present = volume();

        let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
        command.env("CIB_file", &live).args(verb.split(' ')).arg("--force").arg(&old);
        let said = format!("{:?}", command.output().unwrap());

        assert!(said.contains("volume data keeps its size and its disks"), "{verb}: {said}");
        assert!(read(&live).contains("/srv/other"), "{verb}: {said}");
        assert_eq!(volume(), present, "{verb}");
    }
}

/// Applies the configuration of the CIB `old` to the CIB `live`. Returns the output and the new CIB.
fn apply_over(live: &str, old: &str) -> (String, String) {
    let directory = tempfile::tempdir().unwrap();
    let [live_file, old_file] = ["cib.xml", "old.xml"].map(|name| directory.path().join(name));
    let old = Doc::parse(old).unwrap();
    fs::write(&old_file, old.root().child("configuration").unwrap().to_xml(Style::Pretty)).unwrap();
    fs::write(&live_file, live).unwrap();

    let mut command = Command::new(env!("CARGO_BIN_EXE_systole"));
    command.env("CIB_file", &live_file).args(["apply", "--yes", "--force"]).arg(&old_file);
    (format!("{:?}", command.output().unwrap()), read(&live_file))
}

#[test]
fn an_old_configuration_leaves_a_service_with_its_data() {
    let old = read(fixtures().join("0.3.0/application/procedures.xml"));
    let (said, after) = apply_over(&old.replace("/srv/shop/data", "/srv/moved"), &old);

    assert!(said.contains("service shop-db is not changed"), "{said}");
    assert!(after.contains("source-dir=\"/srv/moved\""), "{said}");
}

#[test]
fn an_old_configuration_neither_promotes_nor_demotes_a_site() {
    let [primary, follower] = ["", "<nvpair id='f' name='follow' value='host=west'/>"].map(|pair| {
        format!(
            "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config/>\
             <nodes/><resources><clone id='pg-clone'><primitive id='pg' class='ocf' provider='systole' \
             type='postgresql'><instance_attributes id='p'>{pair}</instance_attributes></primitive></clone>\
             </resources><constraints/></configuration><status/></cib>"
        )
    });

    for (live, old, follows) in [(&follower, &primary, true), (&primary, &follower, false)] {
        let (said, after) = apply_over(live, old);
        assert!(said.contains("database pg keeps its role"), "{said}");
        assert_eq!(after.contains("host=west"), follows, "{said}");
    }
}

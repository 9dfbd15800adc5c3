//! The demo, as root and as an ordinary user: its output and its cleanup.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tests_lab::TIME_LIMIT;

/// The uid of `nobody`.
const NOBODY: u32 = 65534;

/// Makes a mount namespace look like a host that is a node of another cluster.
const HAS_OWN_HISTORY: &str =
    "set -e; mount -t tmpfs new /var/lib; mkdir -p /var/lib/pacemaker/systole
    touch /var/lib/pacemaker/systole/history.jsonl";

/// A directory with the program, for a user.
struct Place {
    user: u32,
    directory: tempfile::TempDir,
}

impl Place {
    fn new(user: u32) -> Self {
        let directory = tempfile::Builder::new().prefix("try-demo-").tempdir().unwrap();
        std::fs::set_permissions(&directory, std::fs::Permissions::from_mode(0o755)).unwrap();
        chown(&directory, Some(user), Some(user)).unwrap();
        let program = std::env::var_os("SYSTOLE_BIN").map(PathBuf::from);
        let program = program.expect("SYSTOLE_BIN names the program");
        std::fs::copy(program, directory.path().join("systole")).unwrap();
        Self { user, directory }
    }

    fn program(&self) -> PathBuf {
        self.directory.path().join("systole")
    }

    /// Runs a command as the user.
    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = Command::new(program.as_ref());
        command.uid(self.user).gid(self.user).current_dir(&self.directory).stdin(Stdio::null());
        command.env("HOME", self.directory.path()).env("TMPDIR", self.directory.path());
        command
    }

    fn shell(&self, line: &str) -> String {
        let output = self.command("/bin/sh").args(["-c", line]).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        assert!(output.status.success(), "{line}: {}", text(&output.stderr));
        text(&output.stdout)
    }

    /// The directories left by demos.
    fn leftovers(&self) -> Vec<String> {
        let entries = std::fs::read_dir(&self.directory).unwrap();
        let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
        names.filter(|name| name.starts_with("systole-demo-")).collect()
    }

    /// The processes of the program and its hosts.
    fn processes(&self) -> Vec<i32> {
        let directory = self.directory.path().to_str().unwrap().to_owned();
        let is_ours = |pid: &i32| {
            let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            String::from_utf8_lossy(&line).contains(&directory)
        };
        all_processes().filter(is_ours).collect()
    }

    /// The namespaces of its hosts.
    fn namespaces(&self) -> Namespaces {
        self.processes().into_iter().flat_map(namespaces_of).collect()
    }

    #[track_caller]
    fn assert_nothing_left(&self, namespaces: &Namespaces) {
        let began = Instant::now();
        let left = || -> Vec<i32> {
            let is_inside =
                |pid: &i32| namespaces_of(*pid).keys().any(|id| namespaces.contains_key(id));
            self.processes().into_iter().chain(all_processes().filter(is_inside)).collect()
        };
        // A killed process takes a moment to exit.
        while !left().is_empty() && began.elapsed() < TIME_LIMIT {
            std::thread::sleep(Duration::from_millis(20));
        }
        assert_eq!(left(), [0; 0]);
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        assert!(!mounts.contains(self.directory.path().to_str().unwrap()), "{mounts}");
    }
}

fn all_processes() -> impl Iterator<Item = i32> {
    let entries = std::fs::read_dir("/proc").unwrap().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Namespaces by number. They are kept open so that another test's host cannot reuse a number.
type Namespaces = BTreeMap<u64, File>;

/// The namespaces that a process does not share with this one.
fn namespaces_of(pid: i32) -> Namespaces {
    let of = |who: &str| -> Namespaces {
        let open = |kind| {
            let file = File::open(format!("/proc/{who}/ns/{kind}")).ok()?;
            Some((file.metadata().ok()?.ino(), file))
        };
        ["net", "mnt", "pid", "uts", "ipc", "user"].into_iter().filter_map(open).collect()
    };
    let own = of("self");
    of(&pid.to_string()).into_iter().filter(|(id, _)| !own.contains_key(id)).collect()
}

/// A running demo.
struct Demo {
    child: Child,
    text: Arc<Mutex<String>>,
}

impl Demo {
    fn start(place: &Place, words: &[&str]) -> Self {
        let mut command = place.command(place.program());
        // Capture stderr too, so that a failing test shows it.
        let (output, input) = std::io::pipe().unwrap();
        command.arg("demo").args(words).stdout(input.try_clone().unwrap()).stderr(input);
        let child = command.spawn().unwrap();
        let text = Arc::new(Mutex::new(String::new()));
        let sink = Arc::clone(&text);
        std::thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let mut sink = sink.lock().unwrap_or_else(PoisonError::into_inner);
                sink.push_str(&line);
                sink.push('\n');
            }
        });
        Self { child, text }
    }

    fn text(&self) -> String {
        self.text.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    #[track_caller]
    fn wait_for(&self, what: impl Fn(&str) -> bool, name: &str) {
        let began = Instant::now();
        while !what(&self.text()) {
            assert!(began.elapsed() < TIME_LIMIT, "{name} is not shown:\n{}", self.text());
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    fn signal(&self, signal: Signal) {
        kill(Pid::from_raw(self.child.id().try_into().unwrap()), signal).unwrap();
    }

    #[track_caller]
    fn end(&mut self) -> ExitStatus {
        let began = Instant::now();
        loop {
            if let Some(status) = self.child.try_wait().unwrap() {
                return status;
            }
            assert!(began.elapsed() < TIME_LIMIT, "it does not end:\n{}", self.text());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The time of a step, in seconds.
#[track_caller]
fn time_of(text: &str, step: &str) -> f64 {
    let line = text.lines().find(|line| line.contains(step) && line.contains(" s  "));
    let line = line.unwrap_or_else(|| panic!("no step '{step}':\n{text}"));
    line.split_whitespace().next().unwrap().parse().unwrap()
}

fn shows_a_failover(text: &str) {
    assert!(text.contains("The VIP 10.77.0.100 responded"), "{text}");
    assert!(text.contains("rejoined the cluster after"), "{text}");
    let [off, detected, membership, fenced, started, answers] = [
        "switched off",
        "loss detected",
        "new membership formed",
        "fence confirmed by the BMC",
        "resources started elsewhere",
        "VIP answers again, from ",
    ]
    .map(|step| time_of(text, step));
    assert!(off == 0.0 && off < detected && detected <= membership, "{text}");
    assert!(membership <= fenced && fenced <= started && fenced <= answers, "{text}");
    assert!(text.contains("username=admin password=… "), "{text}");
}

fn is_tried(user: u32) {
    let place = Place::new(user);
    let mut demo = Demo::start(&place, &[]);
    demo.wait_for(|text| text.contains("Logs: "), "the end of the show");
    let text = demo.text();
    shows_a_failover(&text);
    let namespaces = place.namespaces();
    // Network, PID, mount, UTS and IPC of four hosts.
    assert!(namespaces.len() >= 20, "{namespaces:?}");

    // The suggested commands work. Commands that do not exit or are not installed are skipped.
    let advice = |part: &str| text.lines().find(|line| line.contains(part)).unwrap().to_owned();
    // The commands refer to a host's PID 1, because any other process may exit.
    for (_, rest) in text.lines().filter_map(|line| line.split_once("=/proc/")) {
        let pid = rest.split('/').next().unwrap();
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let ids = status.lines().find(|line| line.starts_with("NSpid:")).unwrap();
        assert!(ids.ends_with("\t1"), "{ids}");
    }
    let status = place.shell(&advice("cluster status"));
    assert!(status.contains("has quorum (3 of 3 votes"), "{status}");
    let history = advice("systole history");
    assert!(place.shell(&history).contains("fence"));
    if user == 0 {
        let on_a_node = format!("unshare --mount sh -c '{HAS_OWN_HISTORY}; {history}'");
        assert!(place.shell(&on_a_node).contains("fence"));
    }
    assert!(place.shell(&advice("crm_mon -1")).contains("Online: [ alpha beta gamma ]"));
    let power = place.shell(&advice("chassis power status"));
    assert_eq!(power, "Chassis Power is on\n");

    // The real ipmitool switches a node off, and the demo shows the cluster's new state.
    let before = demo.text().len();
    place.shell(&advice("chassis power off"));
    demo.wait_for(
        |text| {
            // The demo may have shown other states in between.
            let mut gamma = text[before..].lines().filter(|line| line.trim().starts_with("gamma "));
            gamma.any(|line| line.to_lowercase().contains("offline"))
        },
        "that gamma is off",
    );

    demo.signal(Signal::SIGINT);
    assert!(demo.end().success(), "{}", demo.text());
    demo.wait_for(|text| text.ends_with("\nCleaning up.\n"), "that it cleans up");
    assert_eq!(place.leftovers(), [""; 0]);
    place.assert_nothing_left(&namespaces);

    // Interrupted during the failover.
    let mut demo = Demo::start(&place, &[]);
    demo.wait_for(|text| text.contains("Switching off"), "the fault");
    demo.signal(Signal::SIGINT);
    assert!(demo.end().success(), "{}", demo.text());
    assert_eq!(place.leftovers(), [""; 0]);

    // A killed run cannot clean up: its hosts die with it, and the next run removes its files.
    let mut demo = Demo::start(&place, &[]);
    demo.wait_for(|text| text.contains("answers again, from"), "the failover");
    let namespaces = place.namespaces();
    demo.signal(Signal::SIGKILL);
    assert!(!demo.end().success());
    place.assert_nothing_left(&namespaces);
    assert_eq!(place.leftovers().len(), 1);
    let owner = std::fs::metadata(place.directory.path().join(&place.leftovers()[0])).unwrap();
    assert_eq!((owner.uid(), owner.mode() & 0o777), (user, 0o700));
    let mut demo = Demo::start(&place, &["--once"]);
    assert!(demo.end().success(), "{}", demo.text());
    assert_eq!(place.leftovers(), [""; 0]);
}

#[test]
#[ignore = "needs root and packages"]
fn root_can_try_it() {
    is_tried(0);
}

#[test]
#[ignore = "needs root and packages"]
fn an_ordinary_user_can_try_it() {
    is_tried(NOBODY);
}

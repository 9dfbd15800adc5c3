//! Runs child processes in their own process group and captures their output.

mod capture;
mod exec;
mod spawn;

use std::collections::BTreeMap;
use std::io;
use std::pin::pin;
use std::process::ExitStatus;
use std::time::Duration;

use common_fs::processes::Process;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{Gid, Pid, Uid};
use tokio::io::AsyncWriteExt;
use tokio::process::Command;
use tokio::sync::oneshot;
use tokio::time::sleep;

use self::capture::Capture;
use crate::orphans::{self, Actions, Recorded};
use crate::tasks;

/// How much of each output stream is kept; the rest is read and discarded.
pub const OUTPUT_MAX: usize = 256 << 10;

/// Variables of the daemon's protocol with the service manager. Child processes must not inherit them:
/// Podman, for example, would wait for a container to report readiness.
pub const OF_DAEMON: [&str; 3] = ["NOTIFY_SOCKET", "WATCHDOG_PID", "WATCHDOG_USEC"];

/// How a process ended.
pub struct Ended {
    pub status: ExitStatus,
    pub stdout: String,
    pub stderr: String,
    /// The process was asked to terminate, so its status is no result.
    pub was_terminated: bool,
}

/// The handles that kill running agents, by run id.
pub struct KillHandles<K>(BTreeMap<K, oneshot::Sender<()>>);

impl<K> Default for KillHandles<K> {
    fn default() -> Self {
        KillHandles(BTreeMap::new())
    }
}

impl<K: Ord> KillHandles<K> {
    /// Returns the kill channel of a new run, and forgets the runs that have ended.
    pub fn register(&mut self, run: K) -> oneshot::Receiver<()> {
        let (kill, killed) = oneshot::channel();
        self.0.retain(|_, kill| !kill.is_closed());
        self.0.insert(run, kill);
        killed
    }

    /// Kills a run, unless it has ended.
    pub fn kill(&mut self, run: &K) {
        let _ = self.0.remove(run).map(|kill| kill.send(()));
    }
}

/// Runs `command`, with `input` on its standard input, until it exits. A message on `kill`, or dropping its
/// sender, kills the whole process group and waits for it to exit; the daemon drops the sender only on exit.
///
/// # Errors
/// If the command cannot be spawned, or an action of the previous daemon on the same resource has a process
/// that cannot be killed.
pub(crate) async fn run(
    command: Command,
    input: Vec<u8>,
    kill: oneshot::Receiver<()>,
) -> io::Result<Ended> {
    run_recorded(orphans::of_daemon(), command, input, kill, Options::default()).await
}

/// Like `run`, but the kill begins with SIGTERM, and leaves the process `grace` to clean up.
pub(crate) async fn run_terminable(
    command: Command,
    input: Vec<u8>,
    kill: oneshot::Receiver<()>,
    grace: Duration,
) -> io::Result<Ended> {
    run_recorded(
        orphans::of_daemon(),
        command,
        input,
        kill,
        Options { grace, ..Options::default() },
    )
    .await
}

/// Like `run`, and sends the process's id to `spawned`.
pub(crate) async fn run_announced(
    command: Command,
    kill: oneshot::Receiver<()>,
    spawned: oneshot::Sender<Pid>,
) -> io::Result<Ended> {
    run_recorded(
        orphans::of_daemon(),
        command,
        Vec::new(),
        kill,
        Options { spawned: Some(spawned), ..Options::default() },
    )
    .await
}

/// Like `run`, as another user.
pub(crate) async fn run_as(
    account: (Uid, Gid),
    command: Command,
    kill: oneshot::Receiver<()>,
) -> io::Result<Ended> {
    let options = Options { account: Some(account), ..Options::default() };
    run_recorded(orphans::of_daemon(), command, Vec::new(), kill, options).await
}

/// Runs `work`, and kills it through its channel when `trigger` completes. Also returns the trigger's output
/// in that case.
pub async fn kill_on<W: Future, T>(
    trigger: impl Future<Output = T>,
    work: impl FnOnce(oneshot::Receiver<()>) -> W,
) -> (W::Output, Option<T>) {
    let (kill, killed) = oneshot::channel();
    let mut work = pin!(work(killed));
    tokio::select! {
        biased;
        output = &mut work => (output, None),
        cause = trigger => {
            drop(kill);
            (work.await, Some(cause))
        }
    }
}

/// Like `run`, but kills the process after `timeout`, and then returns `None`.
pub async fn run_within(
    timeout: Duration,
    command: Command,
    input: Vec<u8>,
) -> Option<io::Result<Ended>> {
    let (ended, timed_out) = kill_on(sleep(timeout), |kill| run(command, input, kill)).await;
    timed_out.is_none().then_some(ended)
}

#[derive(Default)]
struct Options {
    account: Option<(Uid, Gid)>,
    /// Gets the id of the process.
    spawned: Option<oneshot::Sender<Pid>>,
    /// The time between SIGTERM and SIGKILL; zero for SIGKILL alone.
    grace: Duration,
}

async fn run_recorded(
    actions: Option<&Actions>,
    mut command: Command,
    input: Vec<u8>,
    mut kill: oneshot::Receiver<()>,
    options: Options,
) -> io::Result<Ended> {
    if let Some(actions) = actions {
        tokio::select! {
            biased;
            waited = actions.wait_for_orphans(&command, orphans::EXIT_TIMEOUT) => waited?,
            _ = &mut kill => {
                return Err(io::Error::other("processes of the previous daemon have not exited"));
            }
        }
    }

    let mut record = actions.and_then(|actions| actions.begin(&mut command));
    let spawned = spawn::spawn(command, options.account).await;
    let spawn::Child { id: group, mut stdin, stdout, stderr, mut exit } = match spawned {
        Ok(child) => child,
        Err(error) => {
            record.into_iter().for_each(Recorded::end);
            return Err(error);
        }
    };
    if let Some(record) = &mut record {
        record.spawned(group.as_raw());
    }
    if let Some(spawned) = options.spawned {
        // The receiver need not be interested.
        let _ = spawned.send(group);
    }

    tasks::spawn(async move {
        // An agent that does not read its input closes the pipe, which is legitimate.
        let _ = stdin.write_all(&input).await;
    });
    let stdout = Capture::start(stdout);
    let stderr = Capture::start(stderr);

    let mut was_terminated = false;
    let status = tokio::select! {
        // Once a process has ended, its id may become another one's.
        biased;
        status = exit.wait() => status,
        _ = kill => {
            was_terminated = !options.grace.is_zero();
            signal_group(group, options.grace).await;
            let status = exit.wait().await;
            has_ended(group).await;
            status
        }
    };
    record.into_iter().for_each(Recorded::end);

    let status = status?;
    let stdout = stdout.finish().await;
    let stderr = stderr.finish().await;
    Ok(Ended { status, stdout, stderr, was_terminated })
}

/// Either signal fails if the group has just exited.
async fn signal_group(group: Pid, grace: Duration) {
    if !grace.is_zero() {
        let _ = killpg(group, Signal::SIGTERM);
        if tokio::time::timeout(grace, has_ended(group)).await.is_ok() {
            return;
        }
    }
    let _ = killpg(group, Signal::SIGKILL);
}

/// Waits until no process of a killed group is left. A process blocked in the kernel, such as a mount of an
/// unreachable disk, exits or even succeeds only once it is unblocked.
async fn has_ended(group: Pid) {
    let mut pause = Duration::from_millis(5);
    while killpg(group, None).is_ok() && has_living_process(group) {
        sleep(pause).await;
        pause = (pause * 2).min(Duration::from_secs(1));
    }
}

fn has_living_process(group: Pid) -> bool {
    // Without the list, it is unknown whether the group has ended.
    let Ok(all) = Process::all() else { return true };
    all.iter().any(|process| process.group == group.as_raw() && process.is_alive)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shell(script: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        command.args(["-c", script]);
        command
    }

    #[tokio::test]
    async fn output_and_status_are_kept() {
        let (_kill, killed) = oneshot::channel();
        let script = "read x; echo got $x; echo oops >&2; exit 7";
        let ended = run(shell(script), b"a\n".to_vec(), killed).await.unwrap();
        assert_eq!(ended.status.code(), Some(7));
        assert_eq!((ended.stdout.as_str(), ended.stderr.as_str()), ("got a\n", "oops\n"));
    }

    #[tokio::test]
    async fn child_does_not_inherit_the_service_manager_variables() {
        let (_kill, killed) = oneshot::channel();
        let mut command = shell("echo ${NOTIFY_SOCKET-none} ${WATCHDOG_USEC-none} $OTHER");
        command.env("NOTIFY_SOCKET", "/x").env("WATCHDOG_USEC", "9").env("OTHER", "y");
        let ended = run(command, Vec::new(), killed).await.unwrap();
        assert_eq!(ended.stdout, "none none y\n");
    }

    #[tokio::test]
    async fn an_agent_inherits_no_blocked_or_ignored_signal() {
        let (_kill, killed) = oneshot::channel();
        let mut command = Command::new("grep");
        command.args(["-E", "^Sig(Blk|Ign)", "/proc/self/status"]);
        let ended = run(command, Vec::new(), killed).await.unwrap();

        // The C library keeps the two signals after the ordinary ones to itself.
        let masks = ended.stdout.lines().map(|line| u64::from_str_radix(&line[8..], 16).unwrap());
        assert_eq!(Vec::from_iter(masks.map(|mask| mask & 0x7fff_ffff)), [0, 0]);
    }

    /// A lease blocks every `open` of the file, as a hung disk does, until the kernel breaks it after 45 s.
    #[tokio::test]
    async fn a_program_that_cannot_be_read_holds_up_nothing_else_and_can_be_killed() {
        use std::os::fd::AsRawFd;

        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("agent");
        assert!(Command::new("cp").arg("/bin/true").arg(&path).status().await.unwrap().success());
        let file = std::fs::File::open(&path).unwrap();
        // SAFETY: these commands take no pointers.
        let control =
            |command, value: i32| unsafe { libc::fcntl(file.as_raw_fd(), command, value) };
        assert_eq!(control(libc::F_SETLEASE, libc::F_WRLCK), 0);
        // Without an owner, no signal announces the waiting reader.
        assert_eq!(control(libc::F_SETOWN, 0), 0);

        let other_agent = async {
            while control(libc::F_GETLEASE, 0) == libc::F_WRLCK {
                sleep(Duration::from_millis(5)).await;
            }
            let (_kill, killed) = oneshot::channel();
            run(shell("cat"), b"input".to_vec(), killed).await.unwrap()
        };
        let (blocked, other) =
            kill_on(other_agent, |kill| run(Command::new(&path), Vec::new(), kill)).await;

        assert_eq!(blocked.unwrap().status.code(), None);
        assert_eq!(other.unwrap().stdout, "input");
    }

    #[tokio::test]
    async fn background_child_does_not_delay_the_result() {
        let (_kill, killed) = oneshot::channel();
        let ended = run(shell("sleep 600 & echo $!"), Vec::new(), killed).await.unwrap();
        let pid: i32 = ended.stdout.trim().parse().unwrap();
        assert!(std::fs::exists(format!("/proc/{pid}")).unwrap(), "it still runs");
        let pid = nix::unistd::Pid::from_raw(pid);
        nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL).unwrap();
    }

    #[tokio::test]
    async fn killing_ends_the_whole_group() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("child");
        let (kill, killed) = oneshot::channel();
        let script = format!("sleep 600 & echo $! > {}; wait", file.display());
        let running = tokio::spawn(run(shell(&script), Vec::new(), killed));
        let pid = loop {
            if let Ok(pid) = std::fs::read_to_string(&file)
                && let Ok(pid) = pid.trim().parse::<i32>()
            {
                break pid;
            }
            tokio::task::yield_now().await;
        };
        kill.send(()).unwrap();
        assert_eq!(running.await.unwrap().unwrap().status.code(), None);
        // The grandchild is killed as well; it remains a zombie at most.
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).unwrap_or_default();
        assert!(stat.is_empty() || stat.contains(") Z ") || stat.contains(") X "), "{stat}");
    }

    /// The process whose id a script writes to `file`.
    async fn process_in(file: &std::path::Path) -> Process {
        loop {
            let text = std::fs::read_to_string(file).unwrap_or_default();
            if let Some(id) = text.strip_suffix('\n') {
                return Process::read(id.parse().unwrap()).unwrap();
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    #[tokio::test]
    async fn the_next_daemon_kills_an_interrupted_action_but_not_a_started_service() {
        let dir = tempfile::tempdir().unwrap();
        let agent = |script: &str| {
            let mut command = shell(script);
            command.env("OCF_RESOURCE_INSTANCE", "db").current_dir(dir.path());
            command
        };
        std::fs::write(dir.path().join("child"), "echo $$ >$1; exec sleep 600").unwrap();
        let first = Actions::open(dir.path().join("actions")).unwrap();
        let (_kill, killed) = oneshot::channel();
        run_recorded(
            Some(&first),
            agent("sh child service &"),
            Vec::new(),
            killed,
            Options::default(),
        )
        .await
        .unwrap();
        let service = process_in(&dir.path().join("service")).await;

        let script = "echo $$ >agent
            sh child plain &
            env -i sh child cleared &
            setsid -f sh child detached
            (env -i setsid sh child login; true) &
            wait";
        let (_kill, killed) = oneshot::channel();
        let spawned = async {
            let mut all = Vec::new();
            for name in ["agent", "plain", "cleared", "detached", "login"] {
                all.push(process_in(&dir.path().join(name)).await);
            }
            all
        };
        // The daemon dies: its task ends, and the kernel kills the agent only.
        let processes = tokio::select! {
            _ = run_recorded(Some(&first), agent(script), Vec::new(), killed, Options::default()) => panic!("it ended"),
            processes = spawned => processes,
        };
        nix::sys::signal::kill(Pid::from_raw(processes[0].pid), Signal::SIGKILL).unwrap();
        assert!(processes[1..].iter().all(Process::still_runs));

        let second = Actions::open(dir.path().join("actions")).unwrap();
        second.wait_for_orphans(&agent(""), Duration::from_secs(100)).await.unwrap();
        let alive: Vec<_> = processes.iter().filter(|process| process.still_runs()).collect();
        assert!(alive.is_empty(), "{alive:?}");
        assert_eq!(std::fs::read_dir(dir.path().join("actions")).unwrap().count(), 0);
        assert!(service.still_runs());
        nix::sys::signal::kill(Pid::from_raw(service.pid), Signal::SIGKILL).unwrap();
    }

    #[tokio::test]
    async fn an_agent_that_cannot_be_started_leaves_no_record() {
        let dir = tempfile::tempdir().unwrap();
        let actions = Actions::open(dir.path().into()).unwrap();
        let (_kill, killed) = oneshot::channel();
        let ended = run_recorded(
            Some(&actions),
            Command::new("/nowhere"),
            Vec::new(),
            killed,
            Options::default(),
        )
        .await;
        assert_eq!(ended.err().map(|error| error.kind()), Some(io::ErrorKind::NotFound));
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 0);
    }
}

//! Confines a program, so that a stop finds every process that it has started, including daemons.
//!
//! That takes a control group of its own. Where the host offers none, its [keeper](crate::process_keeper) stands in. A
//! keeper that is killed lets the orphans go, so it is then unknown whether any are left.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::{Duration, SystemTime};

use common_fs::{mounts, processes, shortage};
use nix::unistd::{ForkResult, fork, setsid};

use crate::process_keeper::{keep, record_of};
use crate::process_tree::{Process, ProcessTree};
use crate::process_user::Account;

/// The beginning of the names of the control groups. The time of their creation follows.
const GROUP_PREFIX: &str = "systole-process-";
/// A younger group may be empty because its program is about to start.
const GROUP_AGE_MIN: Duration = Duration::from_secs(600);

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The directory of a version 2 control group.
    Group(PathBuf),
    /// `token` is a file that the keeper removes once it has no descendants.
    Keeper { pid: i32, started: u64, token: PathBuf },
}

/// A program that has been started.
pub(crate) struct Launched {
    pub(crate) pid: i32,
    pub(crate) scope: Scope,
    /// Tells how the program has ended, without waiting for that.
    pub(crate) ending: Box<dyn FnMut() -> Option<ExitStatus>>,
}

/// Starts a program in a session and a scope of its own. `state` is the resource's state file.
pub(crate) fn launch(
    command: impl Fn() -> Command,
    account: Option<&Account>,
    state: &Path,
) -> io::Result<Launched> {
    if let Some(group) = create_group() {
        match launch_kept(command(), account, Some(&group), state) {
            Ok(launched) => return Ok(launched),
            // The host may forbid the move. An error of the program itself recurs below.
            Err(_) => _ = fs::remove_dir(&group),
        }
    }
    launch_kept(command(), account, None, state)
}

impl Scope {
    /// The reverse of [`Scope::to_record`].
    pub(crate) fn from_record(line: &str, state: &Path) -> Option<Scope> {
        match line.split_once(' ')? {
            ("cgroup", path) => Some(Scope::Group(path.into())),
            ("keeper", identity) => {
                let (pid, started) = identity.split_once(' ')?;
                let token = token_of(state);
                Some(Scope::Keeper {
                    pid: pid.parse().ok()?,
                    started: started.parse().ok()?,
                    token,
                })
            }
            _ => None,
        }
    }

    /// A line for the state file.
    pub(crate) fn to_record(&self) -> String {
        match self {
            Scope::Group(path) => format!("cgroup {}", path.display()),
            Scope::Keeper { pid, started, .. } => format!("keeper {pid} {started}"),
        }
    }

    /// The program's processes, of which `all` lists the candidates.
    pub(crate) fn members(&self, all: &[Process]) -> io::Result<Vec<i32>> {
        match self {
            Scope::Group(path) => {
                let mut pids = Vec::new();
                for group in with_subgroups(path) {
                    let list = read_if_present(&group.join("cgroup.procs"))?;
                    // A process of another PID namespace is listed as 0.
                    pids.extend(
                        list.lines()
                            .filter_map(|line| line.parse::<i32>().ok())
                            .filter(|pid| *pid > 1),
                    );
                }
                Ok(pids)
            }
            Scope::Keeper { pid, started, .. } => {
                let mut pids = ProcessTree::new(*pid, *started).living(all);
                pids.retain(|member| member != pid);
                Ok(pids)
            }
        }
    }

    /// Whether no process is left. A list of the members cannot show that, because they may fork while it is read.
    ///
    /// # Errors
    /// If that can no longer be determined.
    pub(crate) fn is_empty(&self) -> io::Result<bool> {
        match self {
            // Only an empty group can have been removed.
            Scope::Group(path) => {
                Ok(!read_if_present(&path.join("cgroup.events"))?.contains("populated 1"))
            }
            Scope::Keeper { pid, started, token } => {
                let is_alive = ProcessTree::new(*pid, *started).living_leader().is_some();
                match fs::exists(token)? {
                    true if is_alive => Ok(false),
                    true => Err(io::Error::other(format!(
                        "process {pid}, which kept track of them, was killed; end them, and delete {}",
                        token.display()
                    ))),
                    false => Ok(true),
                }
            }
        }
    }

    /// Call once the scope is empty. What cannot be removed does no harm.
    pub(crate) fn remove(&self) {
        if let Scope::Group(path) = self {
            for group in with_subgroups(path).iter().rev() {
                let _ = fs::remove_dir(group);
            }
        }
    }
}

fn token_of(state: &Path) -> PathBuf {
    let mut path = state.as_os_str().to_owned();
    path.push(".running");
    path.into()
}

fn read_if_present(path: &Path) -> io::Result<String> {
    match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(String::new()),
        result => result,
    }
}

/// Parents precede their children.
fn with_subgroups(top: &Path) -> Vec<PathBuf> {
    let mut groups = vec![top.to_owned()];
    let mut next = 0;
    while let Some(group) = groups.get(next) {
        let entries = fs::read_dir(group).into_iter().flatten().flatten();
        groups.extend(entries.map(|entry| entry.path()).filter(|path| path.is_dir()));
        next += 1;
    }
    groups
}

/// The directory of this process's control group, if that is mounted.
fn own_group() -> Option<PathBuf> {
    let groups = processes::read_text(std::process::id().cast_signed(), "cgroup").ok()?;
    let own = Path::new(groups.lines().find_map(|line| line.strip_prefix("0::"))?);

    let mounts = mounts::own().ok()?;
    let mut hierarchies = mounts.iter().filter(|mount| mount.kind == "cgroup2");
    hierarchies.find_map(|mount| {
        let directory = mount.at.join(own.strip_prefix(&mount.root).ok()?);

        // Another mount may hide this one.
        let members = fs::read_to_string(directory.join("cgroup.procs")).ok()?;
        members.lines().any(|pid| pid == std::process::id().to_string()).then_some(directory)
    })
}

/// The new group is below the daemon's, so the service manager's limits still apply to the program.
fn create_group() -> Option<PathBuf> {
    let parent = own_group()?;
    let now = SystemTime::UNIX_EPOCH.elapsed().ok()?;

    // A program whose host was a container leaves its group behind when that container is killed.
    for entry in fs::read_dir(&parent).ok()?.flatten() {
        let name = entry.file_name();
        let created = name.to_str().and_then(|name| name.strip_prefix(GROUP_PREFIX)?.parse().ok());
        if created.is_some_and(|ns| now.saturating_sub(Duration::from_nanos(ns)) > GROUP_AGE_MIN) {
            // This fails for a group that is in use.
            let _ = fs::remove_dir(entry.path());
        }
    }

    let group = parent.join(format!("{GROUP_PREFIX}{}", now.as_nanos()));
    fs::create_dir(&group).ok()?;
    Some(group)
}

/// `members` is the file `cgroup.procs` of a group to join.
fn spawn_in_session(
    mut command: Command,
    account: Option<&Account>,
    members: Option<File>,
) -> io::Result<std::process::Child> {
    let account = account.cloned();
    // SAFETY: between fork and exec only system calls are made, and the agent has only one thread.
    unsafe {
        command.pre_exec(move || {
            if let Some(members) = &members {
                nix::unistd::write(members, b"0")?;
            }
            setsid()?;
            // This comes last, because only root may join the group.
            account.as_ref().map_or(Ok(()), Account::enter)
        });
    }
    shortage::spawn(&mut command)
}

/// An earlier keeper may still have the old file open. The program does without one if `/run` is full.
fn create_record(state: &Path) -> Option<File> {
    let path = record_of(state);
    let _ = fs::remove_file(&path);
    File::options().write(true).create_new(true).mode(0o600).open(path).ok()
}

fn launch_kept(
    command: Command,
    account: Option<&Account>,
    group: Option<&Path>,
    state: &Path,
) -> io::Result<Launched> {
    let members = group.map(|group| File::options().write(true).open(group.join("cgroup.procs")));
    let members = members.transpose()?;

    let token = token_of(state);
    let has_directory = fs::create_dir_all(token.with_file_name(""));
    if group.is_none() {
        has_directory?;
        common_fs::volatile::write(&token, "")?;
    }
    let record = create_record(state);
    let (reader, mut writer) = io::pipe()?;

    // SAFETY: the agent has only one thread.
    let keeper = match shortage::outlast(|| Ok(unsafe { fork() }?))? {
        ForkResult::Parent { child } => child.as_raw(),
        ForkResult::Child => {
            drop(reader);
            let spawn = |command| spawn_in_session(command, account, members);
            if let Err(error) = keep(command, spawn, record, &mut writer) {
                // The agent may have been killed.
                let _ = writeln!(writer, "{error}");
            }
            if group.is_none() {
                // If the token stays, the stop fails and names it.
                let _ = fs::remove_file(&token);
            }
            // SAFETY: it only ends the process, without the exit handlers that belong to the agent.
            unsafe { libc::_exit(0) }
        }
    };
    drop(writer);

    let started = Process::read(keeper).map_or(0, |process| process.started);
    let mut reports = BufReader::new(reader).lines().map_while(Result::ok);
    let first = reports.next().unwrap_or_default();
    let pid = first.parse().map_err(|_| io::Error::other(first))?;

    let ending = move || {
        if Process::read(pid).is_some_and(|program| program.is_alive) {
            return None;
        }
        Some(ExitStatus::from_raw(reports.next()?.parse().ok()?))
    };
    let scope = match group {
        Some(group) => Scope::Group(group.to_owned()),
        None => Scope::Keeper { pid: keeper, started, token },
    };
    Ok(Launched { pid, scope, ending: Box::new(ending) })
}

//! One host: powering on and off.

use std::ffi::{CString, OsStr, OsString};
use std::fs::{File, OpenOptions};
use std::io::Read;
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use common_fs::processes::Process;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid, waitpid};
use nix::unistd::{Pid, pipe2, sethostname};
use resource_agents_netlink::{Netlink, NewAddress};

use crate::config::{HostConfig, Plan};
use crate::init::{self, InitCommand, InitPlan, READY_WITHOUT_PROC};
use crate::lossy::{DiskFault, LossyDisk};
use crate::namespace::{NetworkNamespace, on_thread};
use crate::switch::Switch;
use crate::{Context, Error, mounts};

pub(crate) struct Host {
    pub(crate) config: HostConfig,
    pub(crate) number: u8,
    pub(crate) plan: Plan,
    pub(crate) directory: PathBuf,
    /// The host's network partition.
    pub(crate) group: usize,
    running: Option<Running>,
    disks: Vec<LossyDisk>,
}

struct Running {
    init: i32,
    /// Closing this pipe terminates the host.
    _life: OwnedFd,
}

impl Host {
    pub(crate) fn new(config: HostConfig, number: u8, directory: PathBuf) -> Self {
        Self {
            config,
            number,
            plan: Plan::new(number),
            directory,
            group: 0,
            running: None,
            disks: Vec::new(),
        }
    }

    /// The pid of the host's init in the creator's namespace; `None` if the host is off. A host stays off
    /// after its init exits, and is briefly off during a reboot.
    pub(crate) fn init(&self) -> Option<i32> {
        self.running.as_ref().map(|running| running.init).filter(|init| is_alive(*init))
    }

    /// Whether `init` was the host's PID 1 and exited because of a reboot: after `reboot(2)`, a PID namespace
    /// reports SIGHUP to its creator.
    pub(crate) fn restarts(&self, init: i32) -> bool {
        let ours = self.running.as_ref().is_some_and(|running| running.init == init);
        // The process stays a zombie, which reserves its pid, until the next power change.
        let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
        let ended = || waitid(Id::Pid(Pid::from_raw(init)), flags);
        ours && matches!(ended(), Ok(WaitStatus::Signaled(_, Signal::SIGHUP, _)))
    }

    pub(crate) fn power_on(&mut self, switch: &mut Switch) -> Result<(), Error> {
        if self.init().is_some() {
            return Ok(());
        }
        // Clean up after a host that halted on its own.
        self.power_off(switch)?;

        let mut disks = Vec::new();
        let started = on_thread(|| self.start(switch, &mut disks));
        for disk in &disks {
            disk.detach_when_unused()?;
        }
        self.disks = disks;

        match started {
            Ok(running) => {
                self.running = Some(running);
                self.note_process();
                switch.set_group(self.number, self.group)
            }
            Err(error) => {
                let _ = switch.disconnect(self.number);
                Err(error)
            }
        }
    }

    /// Runs on its own thread, which enters the host's namespaces.
    fn start(&self, switch: &mut Switch, disks: &mut Vec<LossyDisk>) -> Result<Running, Error> {
        let console_path = self.directory.join("console.log");
        let console = OpenOptions::new().create(true).append(true).open(&console_path);
        let console = console.context(|| format!("open {}", console_path.display()))?;
        let command = self.command()?;

        // This runs programs. After `unshare`, the first of them would become the host's PID 1.
        for directory in &self.config.lossy {
            disks.push(LossyDisk::attach(&mounts::disk_directory(&self.directory, directory))?);
        }

        unshare(
            CloneFlags::CLONE_NEWNET
                | CloneFlags::CLONE_NEWNS
                | CloneFlags::CLONE_NEWUTS
                | CloneFlags::CLONE_NEWIPC
                | CloneFlags::CLONE_NEWPID,
        )
        .context(|| "create the host's namespaces".into())?;
        sethostname(&self.config.name).context(|| "set the host's name".into())?;
        let network = NetworkNamespace::current()?;
        switch.connect(self.plan, self.number, &network)?;
        self.set_up_network()?;
        mounts::set_up(&self.config, &self.directory, disks)?;
        let pipe = || pipe2(nix::fcntl::OFlag::O_CLOEXEC).context(|| "create a pipe".into());
        let (life_read, life) = pipe()?;
        let (ready_read, ready) = pipe()?;
        let plan = InitPlan {
            command,
            command_is_init: self.config.command_is_init,
            life: life_read.as_fd(),
            ready: ready.as_fd(),
            console: console.as_fd(),
        };
        let init = init::start(&plan)?;
        drop(ready);
        let mut word = [0];
        let said = File::from(ready_read).read(&mut word);
        if said.context(|| "wait for process 1".into())? == 0 {
            let _ = waitpid(Pid::from_raw(init), None);
            return Err(Error::Config(format!(
                "process 1 of {} exited immediately",
                self.config.name
            )));
        }
        if word[0] == READY_WITHOUT_PROC {
            eprintln!(
                "{}: mounting /proc was refused; using the machine's /proc instead",
                self.config.name
            );
        }
        Ok(Running { init, _life: life })
    }

    fn set_up_network(&self) -> Result<(), Error> {
        let mut netlink = Netlink::open()?;
        for name in ["lo", "eth0", "eth1"] {
            let index = netlink.link_index(name)?;
            netlink.set_up(index, true)?;
        }
        let eth0 = netlink.link_index("eth0")?;
        let eth1 = netlink.link_index("eth1")?;
        netlink.add_address(&NewAddress::new(eth0, self.plan.cluster_ip().into(), 24))?;
        let mut ip6 = NewAddress::new(eth0, self.plan.cluster_ip6().into(), 64);
        ip6.nodad = true;
        // IPv6 may be disabled on the machine.
        let _ = netlink.add_address(&ip6);
        netlink.add_address(&NewAddress::new(eth1, self.plan.management_ip().into(), 24))?;
        Ok(())
    }

    /// The command with its absolute path, in the form that `execve` takes.
    fn command(&self) -> Result<Option<InitCommand>, Error> {
        let Some(program) = self.config.command.first() else { return Ok(None) };
        let path = find_program(program, &self.config.env)?;
        let c = |bytes: &[u8]| {
            CString::new(bytes).map_err(|_| Error::Config("a command contains a NUL byte".into()))
        };
        let arguments = self.config.command.iter().map(|word| c(word.as_bytes()));
        let environment = self
            .config
            .env
            .iter()
            .map(|(name, value)| c(&[name.as_bytes(), b"=", value.as_bytes()].concat()));
        Ok(Some(InitCommand {
            path: c(path.as_os_str().as_bytes())?,
            arguments: arguments.collect::<Result<_, _>>()?,
            environment: environment.collect::<Result<_, _>>()?,
        }))
    }

    /// Cuts the power: disconnects the network first, so that the host stops responding, then kills PID 1 and
    /// with it all other processes. Returns when all are gone.
    pub(crate) fn power_off(&mut self, switch: &mut Switch) -> Result<(), Error> {
        switch.disconnect(self.number)?;
        if let Some(running) = self.running.take() {
            let init = Pid::from_raw(running.init);
            // The process may have just exited.
            let _ = kill(init, Signal::SIGKILL);
            // A process that waits for a hung disk cannot exit.
            for disk in &self.disks {
                disk.set_fault(DiskFault::None)?;
            }
            let _ = waitpid(init, None);
            let _ = std::fs::remove_file(self.process_file());
        }
        for disk in self.disks.drain(..) {
            disk.cut_power()?;
        }
        Ok(())
    }

    /// The disk of a lossy directory, while the host is on.
    pub(crate) fn lossy_disk(&self, directory: &str) -> Option<&LossyDisk> {
        let at = self.config.lossy.iter().position(|known| known.as_os_str() == directory)?;
        self.disks.get(at)
    }

    fn process_file(&self) -> PathBuf {
        self.directory.join("process-1")
    }

    /// Records the pid, so that a later run can clean up after this one.
    fn note_process(&self) {
        if let Some(init) = self.init()
            && let Some(started) = start_time(init)
        {
            let _ = common_fs::volatile::write(self.process_file(), format!("{init} {started}\n"));
        }
    }

    /// Kills a host's PID 1 left over from an earlier run.
    pub(crate) fn sweep(&self) {
        let Ok(text) = std::fs::read_to_string(self.process_file()) else { return };
        let mut words = text.split_whitespace();
        let (Some(Ok(pid)), Some(started)) = (words.next().map(str::parse), words.next()) else {
            return;
        };
        // Pids are reused, so compare the start time as well.
        if start_time(pid).as_deref() == Some(started) {
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
        let _ = std::fs::remove_file(self.process_file());
    }
}

/// A pidfd, for waiting for a process to exit without reaping it.
pub(crate) struct ProcessHandle(OwnedFd);

impl ProcessHandle {
    pub(crate) fn open(pid: i32) -> Result<Self, Error> {
        // SAFETY: the system call takes only integers.
        let fd = unsafe { libc::syscall(libc::SYS_pidfd_open, pid, 0) };
        match i32::try_from(fd) {
            // SAFETY: the kernel just returned this descriptor, so we own it.
            Ok(fd) if fd >= 0 => Ok(Self(unsafe { OwnedFd::from_raw_fd(fd) })),
            _ => Err(Error::system("watch process 1", nix::errno::Errno::last())),
        }
    }

    pub(crate) fn wait_for_exit(&self) {
        let mut wait = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
        while poll(&mut wait, PollTimeout::NONE) == Err(nix::errno::Errno::EINTR) {}
    }
}

/// In clock ticks since boot.
fn start_time(pid: i32) -> Option<String> {
    Some(Process::read(pid)?.started.to_string())
}

fn is_alive(pid: i32) -> bool {
    Process::read(pid).is_some_and(|process| process.is_alive)
}

fn find_program(program: &OsStr, env: &[(OsString, OsString)]) -> Result<PathBuf, Error> {
    let path = Path::new(program);
    if program.as_bytes().contains(&b'/') {
        return Ok(path.to_owned());
    }
    let directories =
        env.iter().find(|(name, _)| name == "PATH").map(|(_, value)| value.as_os_str());
    which::which_in(program, directories, "/")
        .map_err(|_| Error::Config(format!("{} not found in PATH", path.display())))
}

//! Guests with their own kernel (User-Mode Linux), for features that this machine's kernel lacks.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::ensure;
use nix::libc;

use crate::cluster::systole;

/// The `corosync.conf` of a cluster whose only node is a guest.
pub const ONE_NODE: &str = "\
totem {
  version: 2
  cluster_name: one
  crypto_cipher: none
  crypto_hash: none
}
nodelist {
  node {
    ring0_addr: 127.0.0.1
    name: alpha
    nodeid: 1
  }
}
quorum {
  provider: corosync_votequorum
}
";

/// A guest that runs longer is killed. The longest test takes one minute on an idle machine.
const MOST_S: &str = "600";

/// The library that `cargo xtask setup` builds from `programs/xstate.c`.
pub(crate) fn register_shim() -> String {
    format!("{}/xstate.so", crate::UNPACKED)
}

/// A running guest. Its process exits when it powers off.
pub struct Guest {
    process: Child,
    console: PathBuf,
}

impl Guest {
    /// Runs `script` as PID 1 of a guest.
    ///
    /// The guest uses this machine's file system. `directory=` on its kernel command line names the directory
    /// `directory`, into which the program is copied; `arguments` are appended to that line.
    pub fn start(
        script: &str,
        directory: &Path,
        memory: &str,
        arguments: &[&str],
    ) -> anyhow::Result<Guest> {
        fs::copy(systole(), directory.join("systole"))?;
        let init = directory.join("init");
        fs::write(&init, script)?;
        fs::set_permissions(&init, fs::Permissions::from_mode(0o755))?;
        // The guest hangs after a reboot if its console is a pipe.
        let console = directory.join("console");
        // A separate PID namespace ensures that no process is left behind.
        let process = Command::new("taskset")
            // A guest's system calls are several times faster on one processor.
            .args(["-c", &nix::sched::sched_getcpu()?.to_string(), "timeout"])
            .args(["-s", "KILL", MOST_S, "unshare", "-p", "-f", "-m", "--mount-proc"])
            .args(["--kill-child", "linux.uml", "root=/dev/root", "rootfstype=hostfs"])
            .args(["rootflags=/", "rw", "con=null", "con0=fd:0,fd:1", "quiet"])
            .arg(format!("mem={memory}"))
            .arg(format!("init={}", init.display()))
            .arg(format!("directory={}", directory.display()))
            .args(arguments)
            .env("LD_PRELOAD", register_shim())
            .stdin(Stdio::null())
            .stdout(fs::File::create(&console)?)
            .spawn()?;
        Ok(Guest { process, console })
    }

    pub fn has_ended(&mut self) -> bool {
        !matches!(self.process.try_wait(), Ok(None))
    }

    /// The console output so far.
    pub fn told(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.console).unwrap_or_default()).replace('\r', "")
    }

    /// Waits for the guest to exit and returns its console output.
    pub fn wait(mut self) -> anyhow::Result<String> {
        let status = self.process.wait()?;
        let told = self.told();
        // `timeout` sends this signal to itself too.
        let killed = status.signal() == Some(libc::SIGKILL);
        ensure!(!killed, "the guest ran for {MOST_S} s and was killed:\n{told}");
        Ok(told)
    }
}

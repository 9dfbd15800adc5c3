//! The local host's part in a rolling reboot: runs the user's command, and asks the init system to reboot.

use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use admin_base::child;
use admin_ops::operate::reboot::worker;
use anyhow::{Context, bail, ensure};
use common_fs::durable::{self, Access};

use crate::service::{has_systemd, is_enabled};

/// The output of the last command. It may contain secrets, so only root can read it.
const LOG: &str = "/var/log/pacemaker/reboot-command.log";
const REBOOT_TIMEOUT: Duration = Duration::from_secs(300);

struct LocalHost;

/// See [`worker::run`].
pub fn work(boot_id: &str, state_dir: &Path) -> anyhow::Result<()> {
    // The user's command must not inherit the daemon's exemption from the OOM killer, if it has one.
    let _ = common_fs::volatile::write("/proc/self/oom_score_adj", "0");
    worker::run(&LocalHost, boot_id, state_dir)
}

impl worker::Host for LocalHost {
    fn ensure_rejoins(&self) -> anyhow::Result<()> {
        ensure!(
            !has_systemd() || is_enabled()?,
            "its daemon would not start at boot: run 'systole cluster enable' on that node"
        );
        Ok(())
    }

    fn run(&self, command: &str, timeout: Duration) -> anyhow::Result<()> {
        // The command is passed in the environment, which the process list does not show.
        let mut shell = Command::new("/bin/sh");
        shell.args(["-c", "eval \"$SYSTOLE_COMMAND\" 2>&1"]).env("SYSTOLE_COMMAND", command);
        let ended =
            child::run(shell.process_group(0), "", Some(timeout)).context("cannot run /bin/sh")?;
        let output =
            match durable::replace(Path::new(LOG), ended.stdout.as_bytes(), Access::Mode(0o600)) {
                Ok(()) => format!("see {LOG} on that node"),
                Err(error) => format!("its output cannot be saved in {LOG}: {error}"),
            };
        match ended.status {
            Some(status) if status.success() => Ok(()),
            Some(status) => bail!("{status}; {output}"),
            None => bail!("it was killed after {} s; {output}", timeout.as_secs()),
        }
    }

    fn reboot(&self) -> anyhow::Result<()> {
        let words: &[&str] = if has_systemd() { &["systemctl", "reboot"] } else { &["reboot"] };
        let ended = child::run(Command::new(words[0]).args(&words[1..]), "", Some(REBOOT_TIMEOUT));
        let ended = ended.with_context(|| format!("cannot run {}", words[0]))?;
        // The shutdown may kill the program.
        let reason: String =
            ended.stderr.lines().next().unwrap_or("no message").chars().take(300).collect();
        ensure!(
            ended.code().is_none_or(|code| code == 0),
            "'{}' failed: {reason}",
            words.join(" ")
        );
        Ok(())
    }
}

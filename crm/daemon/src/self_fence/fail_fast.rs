//! Detects that an earlier daemon on this host has crashed, for `PCMK_fail_fast`.
//!
//! A daemon that is killed or panics cannot reboot its host. It therefore keeps a flag file in the runtime
//! directory, which the next daemon finds when systemd restarts it. The directory does not survive a reboot,
//! so the host reboots only once.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context;
use crm_logging::Log;
use crm_runner::orphans;
use crm_settings::environment::Environment;
use tracing::error;

use crate::self_fence::{host, watchdog};

/// The flag file; removed on a graceful exit.
pub(crate) struct CrashMarker {
    file: PathBuf,
    /// Whether an earlier daemon has crashed since the host was started.
    pub(crate) follows_crash: bool,
}

impl CrashMarker {
    const NAME: &str = "running";

    pub(crate) fn exists(directory: &Path) -> bool {
        directory.join(Self::NAME).exists()
    }

    /// Reboots the host if an earlier daemon crashed and fail-fast is enabled. Otherwise kills the leftover
    /// processes of that daemon's actions.
    ///
    /// # Errors
    /// If the runtime directory cannot be written.
    pub(crate) fn begin(
        directory: &Path,
        environment: &Environment,
        log: &Log,
    ) -> anyhow::Result<CrashMarker> {
        let file = directory.join(Self::NAME);
        let follows_crash = file.exists();
        if follows_crash && environment.is_on("PCMK_fail_fast") {
            error!("the daemon crashed: rebooting this host (PCMK_fail_fast)");
            let _ = fs::remove_file(&file);
            let before_crash = || watchdog::disarm_inherited(environment);
            let error = host::panic(environment, log, before_crash);
            error!("cannot reboot this host ({error}): the daemon continues");
        }
        orphans::take_over(directory)?;
        common_fs::volatile::write(&file, "")
            .with_context(|| format!("cannot write {}", file.display()))?;
        Ok(CrashMarker { file, follows_crash })
    }
}

impl Drop for CrashMarker {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_file(&self.file) {
            error!("cannot remove {}: {error}", self.file.display());
        }
    }
}

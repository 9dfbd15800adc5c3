//! The limit on open files and the umask, which a daemon inherits from whoever starts it.
//!
//! Each running agent takes several file descriptors, and each watched process one. The usual soft limit of 1,024 would
//! make operations fail on a node with many resources.

use std::sync::OnceLock;

use nix::sys::resource::{Resource, getrlimit, rlim_t, setrlimit};
use nix::sys::stat::{Mode, umask};
use tracing::warn;

/// The soft and the hard limit before [`adjust`].
static ORIGINAL_LIMITS: OnceLock<(rlim_t, rlim_t)> = OnceLock::new();

/// Call at the start of a daemon.
pub fn adjust() {
    // As under systemd. Agents create files and directories that services with other users have to read.
    umask(Mode::from_bits_truncate(0o022));

    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        ORIGINAL_LIMITS.get_or_init(|| (soft, hard));
        setrlimit(Resource::RLIMIT_NOFILE, hard, hard)
    });
    if let Err(error) = raised {
        warn!(
            "cannot raise the limit on open files: {error}; with hundreds of resources, set LimitNOFILE for the daemon"
        );
    }
}

/// The limits on open files for an agent. A program that uses select(2) breaks with a higher soft limit, and some
/// programs close every possible descriptor.
pub(crate) fn file_limits_for_children() -> Option<(rlim_t, rlim_t)> {
    ORIGINAL_LIMITS.get().copied()
}

/// How many file descriptors may be spent on watches, which only speed up the detection of failures.
pub(crate) fn watches_max() -> usize {
    let soft = getrlimit(Resource::RLIMIT_NOFILE).map_or(1024, |(soft, _)| soft);
    usize::try_from(soft / 2).unwrap_or(usize::MAX)
}

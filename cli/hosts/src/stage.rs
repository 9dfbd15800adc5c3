//! Lets an unprivileged user become root in a user namespace.

use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};

use crate::{Context, Error};

/// Moves an unprivileged process into a user namespace in which it is root, so that it can create namespaces.
/// Does nothing for root. Call at the start of `main`, before any thread is spawned.
pub fn become_root() -> Result<(), Error> {
    let (user, group) = (geteuid(), getegid());
    if user.is_root() {
        return Ok(());
    }
    unshare(CloneFlags::CLONE_NEWUSER).context(|| {
        "create a user namespace (unprivileged user namespaces may be disabled; try as root)"
            .to_owned()
    })?;
    // The kernel requires this order: setgroups must be denied before the group map is written.
    for (file, text) in [
        ("setgroups", "deny".to_owned()),
        ("uid_map", format!("0 {user} 1")),
        ("gid_map", format!("0 {group} 1")),
    ] {
        common_fs::volatile::write(format!("/proc/self/{file}"), text)
            .context(|| format!("write {file} of the user namespace"))?;
    }
    Ok(())
}

//! Finds the containers that can write to a path, by the kernel's mount tables. An engine would name only its own
//! containers, and not those of other users.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

use common_fs::mounts::{self, Mount};
use common_fs::processes;

pub(super) fn is_mount_point(path: &Path) -> io::Result<bool> {
    let real = fs::canonicalize(path)?;
    Ok(mounts::own()?.iter().any(|mount| mount.at == real))
}

/// Fails if a process has a writable mount of one of these real paths, or of something in them.
pub(super) fn ensure_none(paths: &[PathBuf]) -> Result<(), String> {
    let unreadable = |error| format!("cannot read the mounts in /proc: {error}");
    let own = mounts::own().map_err(unreadable)?;
    let mut namespaces = BTreeSet::new();

    for pid in processes::ids().map_err(unreadable)? {
        // The process may have exited.
        let Ok(namespace) = fs::read_link(format!("/proc/{pid}/ns/mnt")) else { continue };
        if namespaces.contains(&namespace) {
            continue;
        }
        let Ok(table) = mounts::of_process(pid) else { continue };
        namespaces.insert(namespace);

        if let Some(path) = paths.iter().find(|path| is_written(path, &own, &table)) {
            return Err(format!(
                "the container of process {pid} can write to {}; stop it first",
                path.display()
            ));
        }
    }
    Ok(())
}

/// A service with a mount namespace of its own has copies of the host's mounts, which do not count. Nor do mounts of
/// a parent, such as `/` for a monitoring agent.
fn is_written(path: &Path, of_host: &[Mount], of_process: &[Mount]) -> bool {
    let Some(home) = mounts::enclosing(of_host, path) else { return false };
    let within = home.root.join(path.strip_prefix(&home.at).unwrap_or(path));

    of_process.iter().any(|mount| {
        mount.is_writable
            && mount.device == home.device
            && mount.root.starts_with(&within)
            // A container with the host's root has this mount below that.
            && !of_host.iter().any(|own| is_copy(mount, own))
    })
}

fn is_copy(mount: &Mount, original: &Mount) -> bool {
    let at = original.at.strip_prefix("/").unwrap_or(&original.at);
    (&mount.device, &mount.root) == (&original.device, &original.root) && mount.at.ends_with(at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_writable_mount_of_the_data_counts() {
        let host = mounts::parse(
            b"1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 /homes /home rw - ext4 b rw\n3 1 8:3 / /mnt/disk rw - ext4 c rw",
        );
        for (path, mount, is_writer) in [
            ("/home/my shop/data", r"8:2 /homes/my\040shop/data /var/lib/db rw", true),
            ("/home/my shop/data", r"8:2 /homes/my\040shop/data/sub /x rw,noatime", true),
            ("/home/my shop/data", r"8:2 /homes/my\040shop/data /x ro", false),
            ("/home/my shop/data", r"8:1 /homes/my\040shop/data /x rw", false),
            ("/home/my shop/data", "8:2 /homes /host/home rw", false),
            ("/mnt/disk", "8:3 / /mnt/disk rw", false),
            ("/mnt/disk", "8:3 / /host/mnt/disk rw", false),
            ("/mnt/disk", "8:3 / /data rw", true),
        ] {
            let table = mounts::parse(format!("9 8 {mount} - ext4 x rw").as_bytes());
            assert_eq!(is_written(Path::new(path), &host, &table), is_writer, "{mount}");
        }
    }
}

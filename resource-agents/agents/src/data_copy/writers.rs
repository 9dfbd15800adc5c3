//! Finds the containers that can write to a path, by the kernel's mount tables. An engine would name only its own
//! containers, and not those of other users.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::{fs, io};

const TABLE_MAX: u64 = 16 << 20;

/// A line of proc_pid_mountinfo(5).
#[derive(Debug, PartialEq, Eq)]
struct Mount {
    device: String,
    /// The directory of the file system that is mounted.
    root: PathBuf,
    at: PathBuf,
    is_writable: bool,
}

fn parse(table: &str) -> Vec<Mount> {
    let path = |field: &str| {
        let escapes = [("\\040", " "), ("\\011", "\t"), ("\\012", "\n"), ("\\134", "\\")];
        let text = escapes.iter().fold(field.to_owned(), |text, (code, c)| text.replace(code, c));
        PathBuf::from(text)
    };
    let mount = |line: &str| match Vec::from_iter(line.split(' '))[..] {
        [_, _, device, root, at, options, ..] => Some(Mount {
            device: device.to_owned(),
            root: path(root),
            at: path(at),
            is_writable: options.starts_with("rw"),
        }),
        _ => None,
    };
    table.lines().filter_map(mount).collect()
}

fn table_of(process: &Path) -> io::Result<Vec<Mount>> {
    let bytes = common_fs::bounded::read(process.join("mountinfo"), TABLE_MAX)?;
    Ok(parse(&String::from_utf8_lossy(&bytes)))
}

pub(super) fn is_mount_point(path: &Path) -> io::Result<bool> {
    let real = fs::canonicalize(path)?;
    Ok(table_of(Path::new("/proc/self"))?.iter().any(|mount| mount.at == real))
}

/// Fails if a process has a writable mount of one of these real paths, or of something in them.
pub(super) fn ensure_none(paths: &[PathBuf]) -> Result<(), String> {
    let unreadable = |error| format!("cannot read the mounts in /proc: {error}");
    let own = table_of(Path::new("/proc/self")).map_err(unreadable)?;
    let mut namespaces = BTreeSet::new();

    for process in fs::read_dir("/proc").map_err(unreadable)?.flatten().map(|entry| entry.path()) {
        // The other entries are no processes, or have exited.
        let Ok(namespace) = fs::read_link(process.join("ns/mnt")) else { continue };
        if namespaces.contains(&namespace) {
            continue;
        }
        let Ok(table) = table_of(&process) else { continue };
        namespaces.insert(namespace);

        if let Some(path) = paths.iter().find(|path| is_written(path, &own, &table)) {
            return Err(format!(
                "the container of process {} can write to {}; stop it first",
                process.file_name().unwrap_or_default().display(),
                path.display()
            ));
        }
    }
    Ok(())
}

/// A service with a mount namespace of its own has copies of the host's mounts, which do not count. Nor do mounts of
/// a parent, such as `/` for a monitoring agent.
fn is_written(path: &Path, of_host: &[Mount], of_process: &[Mount]) -> bool {
    let enclosing = of_host.iter().filter(|mount| path.starts_with(&mount.at));
    let Some(home) = enclosing.max_by_key(|mount| mount.at.as_os_str().len()) else { return false };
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
        let host = parse(
            "1 0 8:1 / / rw - ext4 a rw\n2 1 8:2 /homes /home rw - ext4 b rw\n3 1 8:3 / /mnt/disk rw - ext4 c rw",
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
            let table = parse(&format!("9 8 {mount} - ext4 x rw"));
            assert_eq!(is_written(Path::new(path), &host, &table), is_writer, "{mount}");
        }
    }
}

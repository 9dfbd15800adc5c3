//! Multipath disks and their `multipath.conf` settings.

use std::collections::BTreeMap;
use std::fs::{read_dir, read_to_string};
use std::path::{Path, PathBuf};

/// Counts each disk's uncombined paths; 0 for a multipath device. `sys` is `/sys`. Non-SCSI disks are
/// omitted: the kernel combines NVMe paths natively.
pub(super) fn separate_paths(
    sys: &Path,
    disks: impl IntoIterator<Item = PathBuf>,
) -> BTreeMap<PathBuf, usize> {
    let all = sys.join("class/block");
    let count = |disk: PathBuf| {
        let found = all.join(disk.canonicalize().ok()?.file_name()?).canonicalize().ok()?;
        // Also matches partitions of a multipath device.
        if read_to_string(found.join("dm/uuid")).is_ok_and(|uuid| uuid.contains("mpath-")) {
            return Some((disk, 0));
        }
        let whole: &Path = if found.join("partition").exists() { found.parent()? } else { &found };
        let id = identifier(whole)?;
        let others = read_dir(&all).ok()?.flatten();
        let paths = others.filter(|other| identifier(&other.path()).as_ref() == Some(&id));
        Some((disk, paths.count()))
    };
    disks.into_iter().filter_map(count).collect()
}

/// A SCSI disk's identifier, which is the same on all paths.
fn identifier(disk: &Path) -> Option<String> {
    read_to_string(disk.join("device/wwid")).ok().filter(|id| !id.trim().is_empty())
}

/// Whether `multipath.conf` in the directory `etc` has a reservation key.
pub(super) fn has_key(etc: &Path) -> bool {
    let more = read_dir(etc.join("multipath/conf.d")).into_iter().flatten().flatten();
    let files = more.map(|entry| entry.path()).chain([etc.join("multipath.conf")]);
    let is_key = |line: &str| {
        let setting = line.split(['#', '!']).next().unwrap_or_default();
        setting.split_whitespace().any(|word| word == "reservation_key")
    };
    let read = |file| common_fs::read_lossy(file, common_fs::SETTINGS_MAX).ok();
    files.filter_map(read).any(|text| text.lines().any(is_key))
}

#[cfg(test)]
mod tests {
    use std::fs::{create_dir_all, write};

    use super::*;

    #[test]
    fn paths_are_counted_unless_a_multipath_device_combines_them() {
        let directory = tempfile::tempdir().unwrap();
        let sys = directory.path().join("sys");
        let disk = |name: &str, file: &str, text: &str| {
            let file = sys.join("class/block").join(name).join(file);
            create_dir_all(file.parent().unwrap()).unwrap();
            write(file, text).unwrap();
            let device = directory.path().join(name);
            write(&device, "").unwrap();
            device
        };
        let disks = [
            disk("sda", "device/wwid", "naa.1\n"),
            disk("sdb", "device/wwid", "naa.2\n"),
            disk("sdc", "device/wwid", "naa.2\n"),
            disk("dm-0", "dm/uuid", "mpath-32\n"),
            disk("nvme0n1", "wwid", "eui.3\n"),
            disk("sdd", "device/wwid", "\n"),
        ];
        let found = separate_paths(&sys, disks.clone());
        let count = |disk: &PathBuf| found.get(disk).copied();
        assert_eq!(disks.each_ref().map(count), [Some(1), Some(2), Some(2), Some(0), None, None]);
        assert!(separate_paths(&sys, [PathBuf::from("/nonexistent")]).is_empty());
    }

    #[test]
    fn a_key_for_reservations_is_found_unless_it_is_a_comment() {
        let directory = tempfile::tempdir().unwrap();
        let etc = directory.path();
        assert!(!has_key(etc));
        write(etc.join("multipath.conf"), "defaults {\n # reservation_key 0x1\n}\n").unwrap();
        assert!(!has_key(etc));
        create_dir_all(etc.join("multipath/conf.d")).unwrap();
        let text = "defaults {\n\treservation_key 0x1 # node1\n}\n";
        write(etc.join("multipath/conf.d/keys.conf"), text).unwrap();
        assert!(has_key(etc));
    }
}

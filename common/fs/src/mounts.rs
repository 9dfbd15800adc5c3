//! The kernel's mount tables (proc_pid_mountinfo(5)), and fstab(5).
//!
//! Any user can mount something under any name, so paths are bytes, and a line that cannot be parsed is skipped.

use std::ffi::OsString;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

use crate::bounded;

/// Enough for the 100,000 mounts that the kernel allows in a namespace by default.
const TABLE_MAX: u64 = 128 << 20;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mount {
    /// The major and minor number of the file system's device.
    pub device: (u32, u32),
    /// The directory of the file system that is mounted.
    pub root: PathBuf,
    /// The mount point.
    pub at: PathBuf,
    /// The option of this mount. The file system itself may be read-only nevertheless.
    pub is_writable: bool,
    /// Whether mounts below it propagate to its copies.
    pub is_shared: bool,
    /// The type of the file system, such as `ext4`.
    pub kind: String,
    pub source: String,
}

/// The mounts that this process sees. A later one hides an earlier one at the same mount point.
pub fn own() -> io::Result<Vec<Mount>> {
    Ok(parse(&bounded::read("/proc/self/mountinfo", TABLE_MAX)?))
}

/// As [`own`], for another process.
pub fn of_process(pid: i32) -> io::Result<Vec<Mount>> {
    Ok(parse(&bounded::read(format!("/proc/{pid}/mountinfo"), TABLE_MAX)?))
}

/// The mount that has this path, which must be free of symbolic links.
pub fn enclosing<'a>(mounts: &'a [Mount], path: &Path) -> Option<&'a Mount> {
    let candidates = mounts.iter().filter(|mount| path.starts_with(&mount.at));
    candidates.max_by_key(|mount| mount.at.as_os_str().len())
}

/// Parses the content of a `mountinfo` file.
pub fn parse(table: &[u8]) -> Vec<Mount> {
    table.split(|byte| *byte == b'\n').filter_map(parse_line).collect()
}

fn parse_line(line: &[u8]) -> Option<Mount> {
    // The source may be empty, so each space separates two fields.
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [_, _, device, root, at, options, rest @ ..] = &fields[..] else { return None };
    let (major, minor) = str::from_utf8(device).ok()?.split_once(':')?;

    // Later kernels may add tags before the separator.
    let separator = rest.iter().position(|field| *field == b"-")?;
    let (tags, [_, kind, source, ..]) = rest.split_at(separator) else { return None };

    Some(Mount {
        device: (major.parse().ok()?, minor.parse().ok()?),
        root: path(root),
        at: path(at),
        is_writable: options.starts_with(b"rw"),
        is_shared: tags.iter().any(|tag| tag.starts_with(b"shared:")),
        kind: text(kind),
        source: text(source),
    })
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FstabEntry {
    pub source: String,
    /// The mount point, or a word such as `none`.
    pub at: PathBuf,
    pub options: Vec<String>,
}

/// The entries of an `fstab` file.
pub fn read_fstab(file: &Path) -> io::Result<Vec<FstabEntry>> {
    let table = bounded::read(file, TABLE_MAX)?;
    Ok(table.split(|byte| *byte == b'\n').filter_map(parse_fstab_line).collect())
}

fn parse_fstab_line(line: &[u8]) -> Option<FstabEntry> {
    let mut fields = line.split(u8::is_ascii_whitespace).filter(|field| !field.is_empty());
    let source = fields.next().filter(|source| !source.starts_with(b"#"))?;
    let at = fields.next()?;
    let options = text(fields.nth(1).unwrap_or_default());

    Some(FstabEntry {
        source: text(source),
        at: path(at),
        options: options.split(',').map(str::to_owned).collect(),
    })
}

fn path(field: &[u8]) -> PathBuf {
    OsString::from_vec(unescape(field)).into()
}

fn text(field: &[u8]) -> String {
    String::from_utf8_lossy(&unescape(field)).into_owned()
}

/// White space and backslashes are written as a backslash and three octal digits.
fn unescape(mut field: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(field.len());
    loop {
        match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                bytes.push((high - b'0') * 64 + (middle - b'0') * 8 + (low - b'0'));
                field = rest;
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                field = rest;
            }
            [] => return bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::ffi::OsStrExt;

    use super::*;

    #[test]
    fn odd_mounts_do_not_affect_others() {
        let mounts = parse(
            b"20 1 8:1 / / rw shared:1 new:7 - ext4 /dev/sda1 rw\n\
              21 20 0:50 / /mnt/B\xfcro ro - fuse.sshfs  rw\n\
              not a mount\n\
              22 20 147:3 /a\\134040 /srv/my\\040data\\011\\012 rw,noatime - xfs /dev/a\\040b ro\n",
        );

        assert_eq!(mounts.len(), 3);
        assert!(mounts[0].is_shared);
        assert_eq!(mounts[1].at.as_os_str().as_bytes(), b"/mnt/B\xfcro");
        assert!(!mounts[1].is_writable && mounts[1].source.is_empty());
        let expected = Mount {
            device: (147, 3),
            root: r"/a\040".into(),
            at: "/srv/my data\t\n".into(),
            is_writable: true,
            is_shared: false,
            kind: "xfs".to_owned(),
            source: "/dev/a b".to_owned(),
        };
        assert_eq!(mounts[2], expected);
    }

    #[test]
    fn the_innermost_and_latest_mount_encloses_a_path() {
        let mounts = parse(
            b"1 0 8:1 / / rw - ext4 a rw\n2 1 0:9 / /srv rw - autofs b rw\n3 2 0:8 / /srv rw - nfs c rw",
        );
        assert_eq!(enclosing(&mounts, Path::new("/srv/www")).unwrap().kind, "nfs");
        assert_eq!(enclosing(&mounts, Path::new("/srv2")).unwrap().kind, "ext4");
        assert!(enclosing(&own().unwrap(), Path::new("/proc/self")).is_some());
    }

    #[test]
    fn fstab_has_comments_tabs_and_escapes() {
        assert_eq!(parse_fstab_line(b"  #/dev/a /old ext4 B\xfcro"), None);

        let entry = parse_fstab_line(b"LABEL=a\\040b\t /my\\011db  xfs ro,noauto 0 0").unwrap();
        assert_eq!(entry.source, "LABEL=a b");
        assert_eq!(entry.at, Path::new("/my\tdb"));
        assert_eq!(entry.options, ["ro", "noauto"]);
    }
}

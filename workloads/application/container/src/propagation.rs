//! Lets the host's unmounts reach a container.
//!
//! A bind mount of a directory, such as `/` for a monitoring agent, includes private copies of the mounts below it.
//! They would keep a file system of the cluster in use after its stop, so that it could not move.

use cib_model::container::{Flag, Occurrence};
use common_fs::mounts::{self, Mount};

const PROPAGATIONS: [&str; 4] = ["private", "shared", "slave", "unbindable"];

/// Adds `rslave` to the bind mounts among the runtime's options that need it, unless they name a propagation.
pub(super) fn follow_host(options: &mut [String]) {
    if let Ok(table) = mounts::own() {
        follow(options, &table);
    }
}

fn follow(options: &mut [String], table: &[Mount]) {
    for found in Occurrence::all(options) {
        if found.flag == Flag::Volume
            && let Some(suffix) = suffix(&found.value, table)
        {
            found.set(options, &format!("{}{suffix}", found.value));
        }
    }
}

/// What to append to `SOURCE:TARGET[:OPTIONS]`.
fn suffix(bind: &str, table: &[Mount]) -> Option<&'static str> {
    // Podman's `O` makes an overlay, which takes no other options.
    let is_decided =
        |option: &str| option == "O" || PROPAGATIONS.contains(&option.trim_start_matches('r'));
    let (source, suffix) = match Vec::from_iter(bind.split(':'))[..] {
        [source, _] => (source, ":rslave"),
        [source, _, options] if !options.split(',').any(is_decided) => (source, ",rslave"),
        _ => return None,
    };
    if !source.starts_with('/') {
        return None;
    }

    let source = std::fs::canonicalize(source).unwrap_or_else(|_| source.into());
    let has_mounts_below =
        table.iter().any(|mount| mount.at != source && mount.at.starts_with(&source));
    // Docker refuses the option for a directory on a private mount.
    let is_shared = mounts::enclosing(table, &source)?.is_shared;
    (has_mounts_below && is_shared).then_some(suffix)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TABLE: &str = "\
20 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw
21 20 147:0 / /pool/db rw shared:2 - ext4 /dev/drbd0 rw
22 20 8:2 / /own rw - ext4 /dev/sda2 rw
23 22 8:3 / /own/inner rw - ext4 /dev/sda3 rw";

    fn followed(options: &str) -> String {
        let mut options = Vec::from_iter(options.split(' ').map(str::to_owned));
        follow(&mut options, &mounts::parse(TABLE.as_bytes()));
        options.join(" ")
    }

    #[test]
    fn a_bind_with_mounts_below_it_follows_the_host() {
        assert_eq!(
            followed("-v /:/rootfs:ro --volume=/pool:/backup"),
            "-v /:/rootfs:ro,rslave --volume=/pool:/backup:rslave"
        );
    }

    #[test]
    fn other_options_stay() {
        let options =
            "-v /pool/db:/db -v /own:/o -v /:/r:ro,rprivate -v /:/s:O -v pool:/p -v /pool -e /:/x";
        assert_eq!(followed(options), options);
    }

    #[test]
    fn mount_points_may_have_spaces_and_any_encoding() {
        let table = mounts::parse(
            b"20 1 8:1 / / rw shared:1 - ext4 /dev/sda1 rw\n\
              21 20 8:2 / /my\\040pool/B\xfcro rw shared:2 - ext4 /dev/sda2 rw",
        );
        assert_eq!(suffix("/my pool:/backup", &table), Some(":rslave"));
    }
}

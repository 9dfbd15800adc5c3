//! Reads the listings of DRBD, LVM, `wipefs` and the kernel.

use volume_workload::drbd_config;
use volume_workload::job::{Configured, Group, LogicalVolume, Signature};

/// The resources in the output of `drbdadm dump`, or of `drbdsetup show`.
pub(crate) fn drbd_resources(text: &str) -> Vec<Configured> {
    let mut found: Vec<Configured> = Vec::new();
    let mut origin = "";
    for line in text.lines() {
        let words: Vec<&str> =
            line.split_whitespace().map(|word| word.trim_matches([';', '"'])).collect();
        match (&words[..], found.last_mut()) {
            (["#", "defined", "at", place], _) => origin = place,
            (["resource", name, ..], _) => {
                let is_ours = origin
                    .rsplit_once(':')
                    .is_some_and(|(file, _)| file == drbd_config::path(name));
                found.push(Configured {
                    name: (*name).to_owned(),
                    is_ours,
                    ..Configured::default()
                });
                origin = "";
            }
            (["device", .., "minor", minor], Some(resource)) => {
                resource.minors.extend(minor.parse::<u32>())
            }
            (["address" | "floating" | "host", ..], Some(resource)) => {
                let ports =
                    words.iter().filter_map(|word| word.rsplit_once(':')?.1.parse::<u16>().ok());
                resource.ports.extend(ports);
            }
            _ => {}
        }
    }
    found
}

/// The fields that [`groups`] reads: for `vgs` and for `lvs`, in bytes and separated by `|`.
pub(crate) const GROUP_FIELDS: &str = "vg_name,vg_free";
pub(crate) const VOLUME_FIELDS: &str = "vg_name,lv_name,lv_size,lv_tags";

pub(crate) fn groups(vgs: &str, lvs: &str) -> Result<Vec<Group>, String> {
    let unreadable = |line: &str| format!("cannot read this line of LVM: {line:?}");
    let mut all = Vec::new();
    for line in vgs.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let (name, free) = line.split_once('|').ok_or_else(|| unreadable(line))?;
        let free_bytes = free.parse().map_err(|_| unreadable(line))?;
        all.push(Group { name: name.to_owned(), free_bytes, volumes: Vec::new() });
    }

    for line in lvs.lines().map(str::trim).filter(|line| !line.is_empty()) {
        let [group, name, bytes, tags] = Vec::from_iter(line.splitn(4, '|'))[..] else {
            return Err(unreadable(line));
        };
        let volume = LogicalVolume {
            name: name.to_owned(),
            bytes: bytes.parse().map_err(|_| unreadable(line))?,
            tags: tags.split(',').filter(|tag| !tag.is_empty()).map(str::to_owned).collect(),
        };
        if let Some(group) = all.iter_mut().find(|known| known.name == group) {
            group.volumes.push(volume);
        }
    }
    Ok(all)
}

/// The output of `wipefs --noheadings --output TYPE,UUID`.
pub(crate) fn signatures(text: &str) -> Vec<Signature> {
    let read = |line: &str| {
        let mut words = line.split_whitespace().map(str::to_owned);
        Some(Signature { kind: words.next()?, uuid: words.next().unwrap_or_default() })
    };
    text.lines().filter_map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_have_their_minors_ports_and_origin() {
        let dump = "\
# resource r0 on alpha: not ignored, not stacked
# defined at /etc/drbd.d/r0.res:1
resource r0 {
    on alpha {
        device           /dev/drbd0 minor 0;
        address          ipv4 10.0.0.1:7788;
    }
}
# defined at /etc/drbd.d/systole-data.res:2
resource data {
    on alpha {
        device           minor 100;
        address          ipv6 [fd00::1]:7789;
    }
}
";
        let resource = |name: &str, is_ours, minor, port| Configured {
            name: name.to_owned(),
            is_ours,
            minors: [minor].into(),
            ports: [port].into(),
        };
        assert_eq!(
            drbd_resources(dump),
            [resource("r0", false, 0, 7788), resource("data", true, 100, 7789)]
        );
    }

    #[test]
    fn a_listing_of_lvm_is_read_whole_or_not_at_all() {
        let all =
            groups("  vg|4194304\n  empty|0\n", "  vg|data|8388608|a,b\n  vg|root|1|\n").unwrap();
        assert_eq!(
            (all[0].free_bytes, all[0].volumes.len(), all[1].volumes.len()),
            (4 << 20, 2, 0)
        );
        assert_eq!(all[0].volumes[0].tags, ["a", "b"]);
        assert!(groups("vg|4.00m", "").is_err());
        assert!(groups("vg|1", "vg|data").is_err());
    }

    #[test]
    fn a_signature_without_a_uuid_counts() {
        assert_eq!(signatures("gpt  \ndrbd 4a\n")[1], Signature::drbd(0x4a));
        assert_eq!(signatures("gpt  \n")[0].kind, "gpt");
    }
}

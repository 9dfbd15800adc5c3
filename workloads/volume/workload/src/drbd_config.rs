//! DRBD's configuration file and fence handler for a volume.

use std::fmt::Write;
use std::net::IpAddr;

use crm_api::exit::NOSUCH;

use crate::definition::{Definition, Disk, check_word, clone_id, drbd_id};
use crate::resources::FENCE_PREFIX;

/// The handler creates a file here for each split brain. `ha_cluster_exporter` has the same convention.
pub const SPLIT_BRAINS: &str = "/run/drbd/splitbrain";

/// After its timeout, the fence handler lets writes continue although the peer may be neither outdated nor fenced.
/// The peer could then take over without them, so the timeout is one that is never reached.
const FENCE_TIMEOUT_S: u64 = 999_999_999;

pub fn path(name: &str) -> String {
    format!("/etc/drbd.d/systole-{name}.res")
}

pub fn handler_path(name: &str) -> String {
    format!("/etc/drbd.d/systole-{name}.fence-peer")
}

/// A script that calls DRBD's fence handler again if that could not write its constraint, as while the daemon restarts.
/// The kernel calls a handler only once, so writes would stay frozen.
///
/// The handler would take a constraint from a failed write for stored, although the peer may not have it. So if there is
/// one, it is written again, and the call is repeated only once that has been acknowledged.
///
/// The handler takes a peer without a state in the CIB for one that is about to be fenced. That never happens to a
/// node that was abandoned or removed, so the handler must not wait then.
///
/// DRBD 8.4's handler compares constraints as text, and calls the role `Master`. So it gets a second call for the
/// constraint that `volume promote` has placed.
pub fn handler(volume: &Definition, is_drbd_9: bool) -> String {
    let Definition { name, minor, .. } = volume;
    let clone = clone_id(&drbd_id(name));
    let suffix = handler_suffix(is_drbd_9);
    let [one, other] = volume.nodes();
    let is_frozen = if is_drbd_9 {
        format!(
            "drbdsetup events2 --now {name} | grep -q '^exists resource .* suspended:[^ ]*fencing'"
        )
    } else {
        format!("grep -q '^ *{minor}: .* ro:Primary/Unknown ds:[^ ]* . s' /proc/drbd")
    };

    format!(
        r#"# Written by Systole, which overwrites any change.
fence() {{
    timeout={FENCE_TIMEOUT_S}
    if nodes=$(crm_node --list) && [ "$(echo "$nodes" | grep -cF -e ' {one} ' -e ' {other} ')" = 1 ]; then
        timeout=0
    fi
    /usr/lib/drbd/crm-fence-peer.{suffix} --master-id {clone} --timeout $timeout --dc-timeout {FENCE_TIMEOUT_S} "$@"
    status=$?
    [ $status = 1 ] || exit $status
}}

fence
if grep -qs '^ *{minor}: .* ro:Secondary/Unknown ds:Consistent/' /proc/drbd; then
    fence --role Promoted
fi
while sleep 1; {is_frozen}; do
    constraint=$(cibadmin --query --xpath "//rsc_location[@rsc='{clone}'][starts-with(@id,'{FENCE_PREFIX}')]" 2>/dev/null)
    case $? in
        0) cibadmin --replace --scope constraints --xml-text "$constraint" >/dev/null 2>&1 && fence ;;
        {NOSUCH}) fence ;;
    esac
done
exit 1
"#
    )
}

fn handler_suffix(is_drbd_9: bool) -> &'static str {
    if is_drbd_9 { "9.sh" } else { "sh" }
}

pub fn split_brain_marker(name: &str) -> String {
    format!("{SPLIT_BRAINS}/drbd-split-brain-detected-{name}-0")
}

/// What the file has beyond the definition.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extras<'a> {
    /// For DRBD 9: the node ids of the two copies.
    pub node_ids: Option<[u32; 2]>,
    /// Peers that disagree about it do not connect, so it is no default.
    pub verify_algorithm: Option<&'a str>,
}

/// A copy's id is its position. But DRBD refuses a disk that has stored another one, which release 0.3.0 let it derive
/// from the addresses.
pub fn node_ids(volume: &Definition, node: &str, stored: Option<u32>) -> [u32; 2] {
    let position = u32::from(volume.disks[1].node == node);
    if stored == Some(1 - position) { [1, 0] } else { [0, 1] }
}

/// Whether a file has a node's disk.
pub fn has_disk(text: &str, disk: &Disk) -> bool {
    text.contains(&format!("on \"{}\" {{ disk \"{}\";", disk.node, disk.device))
}

/// Every setting that safety depends on is stated, because the host's `common` section could change its default.
///
/// With the default `ping-timeout` of 0.5 s, a busy host loses the link. The 3 s here are part of each failover.
///
/// By default, a sync slows down to 250 KiB/s while the service writes, and has only 50 KiB in flight. A busy volume of
/// 20 GiB would have a single copy for a day.
///
/// The constraint is removed by `unfence-peer`, on the node that has placed it. With `after-resync-target`, the other
/// node could remove it just after the link has failed again.
///
/// # Errors
/// If the secret cannot be written in the file.
pub fn text(volume: &Definition, secret: &str, extras: Extras<'_>) -> Result<String, String> {
    if !(16..64).contains(&secret.len()) || !secret.chars().all(|c| c.is_ascii_alphanumeric()) {
        return Err("the secret must consist of 16 to 63 letters and digits".to_owned());
    }
    extras.verify_algorithm.map(check_word).transpose()?;
    let verify = extras
        .verify_algorithm
        .map(|name| format!("\n        verify-alg \"{name}\";"))
        .unwrap_or_default();
    let is_drbd_9 = extras.node_ids.is_some();

    let Definition { name, minor, .. } = volume;
    let clone = clone_id(&drbd_id(name));
    let suffix = handler_suffix(is_drbd_9);
    let handler = handler_path(name);
    let marker = split_brain_marker(name);
    let (disk_fencing, net_fencing) = match is_drbd_9 {
        true => ("", "\n        fencing resource-and-stonith;"),
        false => ("\n        fencing resource-and-stonith;", ""),
    };

    let mut text = format!(
        r#"# Written by Systole, which overwrites any change. See 'systole volume status {name}'.
resource "{name}" {{
    device minor {minor};
    meta-disk internal;
    disk {{
        on-io-error detach;
        disk-flushes yes;
        md-flushes yes;
        c-min-rate 20M;
        c-fill-target 1M;{disk_fencing}
    }}
    net {{
        protocol C;
        allow-two-primaries no;
        ping-timeout 30;
        connect-int 7;
        after-sb-0pri disconnect;
        after-sb-1pri disconnect;
        after-sb-2pri disconnect;
        cram-hmac-alg sha256;
        shared-secret "{secret}";{net_fencing}{verify}
    }}
    handlers {{
        fence-peer "/bin/sh {handler}";
        unfence-peer "/usr/lib/drbd/crm-unfence-peer.{suffix} --master-id {clone}";
        split-brain "mkdir -p {SPLIT_BRAINS}; touch {marker}";
    }}
"#
    );
    if is_drbd_9 {
        // A mount by hand must not promote.
        text += "    options { auto-promote no; }\n";
    }
    for (position, Disk { node, address, device, .. }) in volume.disks.iter().enumerate() {
        let id =
            extras.node_ids.map(|ids| format!(" node-id {};", ids[position])).unwrap_or_default();
        let address = match address {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => format!("ipv6 [{address}]"),
        };
        let port = volume.port;
        let _ = writeln!(
            text,
            "    on \"{node}\" {{ disk \"{device}\"; address {address}:{port};{id} }}"
        );
    }
    Ok(text + "}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::definition::tests::example;

    #[test]
    fn both_kinds_of_address_are_written() {
        let text = text(&example(), "0123456789abcdef", Extras::default()).unwrap();
        assert!(text.contains(r#"on "alpha" { disk "/dev/vg/data"; address 10.0.0.1:7788; }"#));
        assert!(text.contains("address ipv6 [fd00::2]:7788; }\n}\n"));
    }

    #[test]
    fn an_existing_copy_keeps_its_node_id() {
        let ids = |node, stored| node_ids(&example(), node, stored);
        assert_eq!([ids("alpha", None), ids("alpha", Some(0)), ids("beta", Some(1))], [[0, 1]; 3]);
        assert_eq!([ids("alpha", Some(1)), ids("beta", Some(0))], [[1, 0]; 2]);
    }

    #[test]
    fn a_secret_cannot_add_settings() {
        for secret in ["", "lrm://", "0123456789abcdef\"; protocol A; #"] {
            assert!(text(&example(), secret, Extras::default()).is_err());
        }
    }
}

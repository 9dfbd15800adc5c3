//! Gives every namespace host those oddities of a real server that take no time to set up. The reference site has
//! the others.

use std::ffi::OsString;

/// Adds interfaces of uncommon kinds, an alias in Latin-1, a second routing table and a mount point with a space. A
/// kind that the machine's kernel lacks is left out.
const SCRIPT: &str = r#"ip -force -batch - 2>/dev/null <<END
link add shaper0 type ifb
link add overlay0 type vxlan id 7 dstport 4789
link set overlay0 alias $(printf 'B\374ro')
route add blackhole 203.0.113.0/24 table 100
route add 192.0.2.0/24 dev eth1 table 100
END
mkdir '/run/Gemeinsame Daten'
mount -t tmpfs -o size=64k 'Gemeinsame Daten' '/run/Gemeinsame Daten'
exec "$@""#;

/// A command that sets the oddities up, and then becomes `command`. A host without a command stays idle.
pub(crate) fn before(command: &[OsString]) -> Vec<OsString> {
    if command.is_empty() {
        return Vec::new();
    }
    let shell = ["/bin/sh", "-c", SCRIPT, "oddities"].map(OsString::from);
    [&shell[..], command].concat()
}

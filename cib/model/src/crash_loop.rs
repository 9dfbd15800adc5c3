//! The transient attribute in which a member reports a resource that keeps failing soon after it has started.

use crate::base_name;

/// The prefix of the attribute's name, which a resource's id follows. The value lists `NODE=FAILURES` for the
/// member itself, and for the remote nodes that it is connected to.
pub const ATTRIBUTE: &str = "#crash-loop-";

/// A resource that keeps failing on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CrashLoop<'a> {
    /// Without an instance number.
    pub resource: &'a str,
    pub node: &'a str,
    /// The failures since the resource last ran steadily there.
    pub failures: u64,
}

impl<'a> CrashLoop<'a> {
    /// The loops that an attribute reports; none for any other attribute.
    pub fn in_attribute(name: &'a str, value: &'a str) -> Vec<CrashLoop<'a>> {
        let Some(id) = name.strip_prefix(ATTRIBUTE) else { return Vec::new() };

        let mut loops = Vec::new();
        for word in value.split(' ') {
            if let Some((node, failures)) = word.rsplit_once('=')
                && let Ok(failures) = failures.parse()
            {
                loops.push(CrashLoop { resource: base_name(id), node, failures });
            }
        }
        loops
    }
}

/// Adds a node's loop to the value of the attribute.
pub fn append(value: &mut String, node: &str, failures: u64) {
    if !value.is_empty() {
        value.push(' ');
    }
    value.push_str(&format!("{node}={failures}"));
}

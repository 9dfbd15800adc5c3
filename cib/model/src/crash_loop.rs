//! What it means that a resource keeps dying, and the transient attribute in which a member reports that.
//!
//! The evidence, the drill, health and the restarts of containers all judge by these limits.

use std::time::Duration;

use crate::base_name;

/// A death within this time of the start means that the start has not worked. A server whose port is taken, or whose
/// certificate is bad, often exits only then. Docker has the same limit.
pub const PROBATION: Duration = Duration::from_secs(10);
/// A resource that has run for this time has ended its streak of failures.
pub const STEADY_AFTER: Duration = Duration::from_secs(60);
/// A streak of so many failures is a loop. Fewer are common while a dependency is starting.
pub const LOOP_FAILURES: u64 = 5;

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

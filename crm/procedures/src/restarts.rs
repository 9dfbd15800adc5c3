//! The recent failures of a service's container on a node. That node publishes them as an attribute, for as long as it
//! retries the container or remembers them.

use std::fmt;

/// With a container's id, the name of the transient node attribute.
pub const ATTRIBUTE: &str = "#restarts-";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The failed starts and monitors since the container last ran for a while.
    pub failures: u32,
    /// Those among them that followed a successful start.
    pub crashes: u32,
}

impl Tally {
    /// The reverse of `to_string`.
    pub fn parse(text: &str) -> Option<Tally> {
        let (failures, crashes) = text.split_once('/')?;
        Some(Tally { failures: failures.parse().ok()?, crashes: crashes.parse().ok()? })
    }

    /// Whether the container keeps failing although it starts. Fewer crashes are usual while a dependency restarts.
    pub fn is_crash_loop(self) -> bool {
        self.crashes >= 3
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.failures, self.crashes)
    }
}

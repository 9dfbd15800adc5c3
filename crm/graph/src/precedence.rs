//! Which of two nodes should survive a split.

use serde::{Deserialize, Serialize};

/// Why the other node should survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Yielding {
    /// This one may run no service, as in standby, or lacks data that the other has.
    Unable,
}

/// When a node fences its rival. Any two turns that the nodes can have at the same time are a margin apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Turn {
    /// The rival has promised to go last.
    First,
    /// The delays decide, or else the node ids.
    Usual,
    /// Behind the rival's usual turn.
    Last,
}

impl Turn {
    /// The turn of the other node, once both have acknowledged the same proposal.
    #[must_use]
    pub fn of_rival(self) -> Turn {
        match self {
            Turn::First => Turn::Last,
            Turn::Usual => Turn::Usual,
            Turn::Last => Turn::First,
        }
    }
}

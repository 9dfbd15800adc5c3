//! What pending fences are waiting for, as the status shows it.

use std::fmt;

use membership_base::Instant;
use serde::{Deserialize, Serialize};

use crate::Fencer;

/// What has to happen before a fence can continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Awaited {
    EarlierOperation,
    Metadata,
    /// The devices are asked whether they can fence the target.
    Devices,
    /// The target may have quorum too, and fences first.
    Rival,
    Delay {
        device: String,
    },
    /// Other runs are using the device.
    Turn {
        device: String,
    },
    Agent {
        device: String,
        executor: String,
    },
    Watchdog,
    /// The margin of a race begins once the device answers.
    Contact {
        device: String,
    },
    /// The target has rejoined, but its device may have accepted the command.
    SentCommand,
    /// The DC pauses before it requests the fence again.
    Repetition,
}

/// Continues "the fence waits for".
impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Awaited::EarlierOperation => write!(f, "an earlier fence operation on the node"),
            Awaited::Metadata => write!(f, "the metadata of the fence agents"),
            Awaited::Devices => write!(f, "the devices to say whether they can fence the node"),
            Awaited::Rival => {
                write!(f, "its turn, because the other node may be running and fences first")
            }
            Awaited::Delay { device } => write!(f, "the delay before {device} is used"),
            Awaited::Turn { device } => write!(f, "{device}, which is busy"),
            Awaited::Agent { device, executor } => write!(f, "the agent of {device} on {executor}"),
            Awaited::Contact { device } => {
                write!(f, "an answer from {device}, and then for its turn after the other node")
            }
            Awaited::SentCommand => {
                write!(f, "a command that may have been sent before the node rejoined")
            }
            Awaited::Watchdog => write!(f, "the node's watchdog"),
            Awaited::Repetition => write!(f, "its next attempt"),
        }
    }
}

/// One wait of a pending fence. A device and a watchdog are awaited side by side.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceWait {
    pub target: String,
    pub awaited: Awaited,
    /// The latest end, in milliseconds since the epoch; `None` if it depends on another operation.
    pub until_ms: Option<u64>,
}

impl Fencer {
    /// The waits of the operations that this member owns: the target, what is awaited, and until when.
    pub fn waits(&self) -> Vec<(&str, Awaited, Option<Instant>)> {
        let mut waits = Vec::new();
        for (id, operation) in self.owned.iter().filter(|(id, _)| self.pending.contains_key(id)) {
            if !self.may_advance(id) {
                waits.push((operation.target(), Awaited::EarlierOperation, None));
            } else if let Some((awaited, until)) = operation.awaited() {
                waits.push((operation.target(), awaited, until));
            }
        }
        waits
    }
}

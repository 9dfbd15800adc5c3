//! The ways in which nodes are lost.

use std::collections::BTreeSet;

/// Something that happens to some nodes at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    pub kind: Kind,
    pub nodes: BTreeSet<String>,
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, utoipa::ToSchema,
)]
#[serde(rename_all = "kebab-case")]
#[schema(as = FailureKind)]
pub enum Kind {
    /// Their fence devices work, and read them as off.
    SwitchedOff,
    /// They reach neither the other nodes nor the witness, but still the fence devices and their clients.
    CutOff,
    /// Their BMCs lose power with them.
    LostPower,
    /// Nobody reaches the witness. Any nodes lose power with it.
    WitnessLost,
    /// They and the other members lose each other, and nothing else. A witness chooses one side.
    Split,
}

impl Loss {
    pub fn new<T: AsRef<str>>(kind: Kind, nodes: impl IntoIterator<Item = T>) -> Loss {
        Loss { kind, nodes: nodes.into_iter().map(|node| node.as_ref().to_owned()).collect() }
    }
}

//! Resource roles.

/// A resource's current or target role on a node, ordered from least to most active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Role {
    /// Unknown or unspecified.
    #[default]
    Unknown,
    Stopped,
    Started,
    /// A running promotable instance that is not promoted.
    Unpromoted,
    Promoted,
}

impl Role {
    /// Parses a role name case-insensitively, including legacy names.
    pub fn parse(text: &str) -> Option<Role> {
        Some(match text.to_ascii_lowercase().as_str() {
            "stopped" => Role::Stopped,
            "started" => Role::Started,
            "slave" | "unpromoted" => Role::Unpromoted,
            "master" | "promoted" => Role::Promoted,
            _ => return None,
        })
    }

    pub fn text(self) -> &'static str {
        match self {
            Role::Unknown => "Unknown",
            Role::Stopped => "Stopped",
            Role::Started => "Started",
            Role::Unpromoted => "Unpromoted",
            Role::Promoted => "Promoted",
        }
    }
}

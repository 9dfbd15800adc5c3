//! Status severity, shown as a colour and, for colour-blind users, a symbol.

use std::fmt;

/// Status severity, worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Tone {
    /// Healthy.
    Good,
    /// Intentionally inactive.
    Off,
    /// In transition.
    Busy,
    /// Working, but needs attention.
    Warning,
    /// Failed.
    Bad,
}

impl Tone {
    /// The symbol shown before the state.
    pub(super) fn sign(self) -> char {
        match self {
            Tone::Good => '●',
            Tone::Off => '○',
            Tone::Busy => '◐',
            Tone::Warning => '▲',
            Tone::Bad => '✖',
        }
    }

    /// The severity of a node's state text.
    pub(super) fn of_node(state: &str) -> Tone {
        match state {
            "online" => Tone::Good,
            "joining" => Tone::Busy,
            _ if state.starts_with("UNCLEAN") || state.starts_with("missing") => Tone::Bad,
            _ if state.starts_with("offline") || state.contains("failure") => Tone::Warning,
            _ => Tone::Off,
        }
    }
}

/// The CSS class name.
impl fmt::Display for Tone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Tone::Good => "good",
            Tone::Off => "off",
            Tone::Busy => "busy",
            Tone::Warning => "warning",
            Tone::Bad => "bad",
        })
    }
}

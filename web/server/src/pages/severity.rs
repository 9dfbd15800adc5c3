//! Status severity, shown as a colour and, for colour-blind users, a symbol.

use std::fmt;

/// Status severity, worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Severity {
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

impl Severity {
    /// The symbol shown before the state.
    pub(super) fn sign(self) -> char {
        match self {
            Severity::Good => '●',
            Severity::Off => '○',
            Severity::Busy => '◐',
            Severity::Warning => '▲',
            Severity::Bad => '✖',
        }
    }

    /// The severity of a node's state text.
    pub(super) fn of_node(state: &str) -> Severity {
        match state {
            "online" => Severity::Good,
            "joining" => Severity::Busy,
            _ if state.starts_with("UNCLEAN") || state.starts_with("missing") => Severity::Bad,
            _ if state.starts_with("offline") || state.contains("failure") => Severity::Warning,
            _ => Severity::Off,
        }
    }
}

/// The CSS class name.
impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Severity::Good => "good",
            Severity::Off => "off",
            Severity::Busy => "busy",
            Severity::Warning => "warning",
            Severity::Bad => "bad",
        })
    }
}

//! Status severity, shown as a colour and, for colour-blind users, a symbol.

use std::fmt;

use admin_ops::state::status::{NodeFlag, NodeState, health};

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

    pub(super) fn of_node(state: &NodeState) -> Severity {
        let severities = state.0.iter().map(|flag| match flag {
            NodeFlag::Online => Severity::Good,
            NodeFlag::Joining => Severity::Busy,
            NodeFlag::Unclean | NodeFlag::Lost | NodeFlag::Missing => Severity::Bad,
            NodeFlag::Offline | NodeFlag::StandbyAfterFailure => Severity::Warning,
            _ => Severity::Off,
        });
        severities.max().unwrap_or(Severity::Off)
    }

    /// The severity of the worst of these problems. A failure that is only on record colours nothing.
    pub(super) fn of_problems<'a>(problems: impl Iterator<Item = &'a health::Problem>) -> Severity {
        let current = problems.filter(|problem| problem.code != health::Code::OperationFailed);
        match current.map(|problem| problem.severity).max() {
            None | Some(health::Severity::Notice) => Severity::Good,
            Some(health::Severity::Warning | health::Severity::Unknown) => Severity::Warning,
            Some(health::Severity::Critical) => Severity::Bad,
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

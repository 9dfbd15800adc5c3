//! Timeline of a node outage.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A period in which a node was not a member, starting when it fell silent. Times are wall-clock
/// milliseconds since the epoch, by the clocks of the DCs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absence {
    pub node: String,
    pub since_ms: u64,
    /// The node shut down gracefully, so no grace period applied.
    pub announced: bool,
    /// Set once the node has been declared lost.
    pub given_up: Option<DeclaredLost>,
    /// Time at which fencing was confirmed.
    pub fenced_ms: Option<u64>,
    /// Time at which the node rejoined.
    pub back_ms: Option<u64>,
}

/// The decision to declare a missing node lost.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeclaredLost {
    /// The time of the decision, in milliseconds since the epoch.
    pub at_ms: u64,
    /// The DC that made the decision.
    pub by: String,
    pub reason: Reason,
}

/// Reason for declaring a node lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// The grace period expired.
    TimeOver,
    /// The fence device reported the node as powered off.
    PowerOff,
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Reason::TimeOver => "it did not return in time",
            Reason::PowerOff => "its fence device reported that it was off",
        })
    }
}

impl Absence {
    /// The events of the outage, one clause each. Times are relative to its start.
    pub fn events(&self) -> Vec<String> {
        let after = |at_ms: u64| {
            let tenths = at_ms.saturating_sub(self.since_ms) / 100;
            format!("after {}.{} s", tenths / 10, tenths % 10)
        };
        let given_up = self.given_up.as_ref().map(|DeclaredLost { at_ms, by, reason }| {
            format!("{by} declared it lost {}, because {reason}", after(*at_ms))
        });
        let fenced = self.fenced_ms.map(|at| format!("fencing was confirmed {}", after(at)));
        let back = self.back_ms.map(|at| format!("it rejoined {}", after(at)));
        [given_up, fenced, back].into_iter().flatten().collect()
    }

    /// The whole outage as a sentence. `how` follows the node's name, and says how it left.
    pub fn timeline(&self, how: &str) -> String {
        let mut clauses = vec![format!("{} {how}", self.node)];
        clauses.extend(self.events());
        if self.back_ms.is_none() {
            clauses.push("it has not rejoined yet".to_owned());
        }
        clauses.join("; ")
    }
}

impl fmt::Display for Absence {
    /// Formats the timeline as a sentence that begins with the node name.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let how = if self.announced { "was shut down" } else { "went missing" };
        f.write_str(&self.timeline(how))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_is_formatted_as_a_sentence() {
        let mut absence = Absence { node: "n3".to_owned(), since_ms: 10_000, ..Absence::default() };
        assert_eq!(absence.to_string(), "n3 went missing; it has not rejoined yet");
        absence.given_up =
            Some(DeclaredLost { at_ms: 10_620, by: "n1".to_owned(), reason: Reason::PowerOff });
        absence.fenced_ms = Some(11_250);
        absence.back_ms = Some(95_000);
        assert_eq!(
            absence.to_string(),
            "n3 went missing; n1 declared it lost after 0.6 s, because its fence device reported that it \
             was off; fencing was confirmed after 1.2 s; it rejoined after 85.0 s"
        );
        let stopped = Absence { announced: true, given_up: None, fenced_ms: None, ..absence };
        assert_eq!(stopped.to_string(), "n3 was shut down; it rejoined after 85.0 s");
    }
}

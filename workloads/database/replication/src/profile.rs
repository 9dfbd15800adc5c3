//! What a standby needs, besides the log, to serve the primary's clients after a failover.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// The properties of a server that replication does not copy. Values may contain passwords, so they are digests.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Profile {
    /// The settings that have to be equal, by name.
    pub settings: BTreeMap<String, u32>,
    /// The rules that let clients log in.
    pub logins: BTreeSet<u32>,
    /// Describes each database, locale or library that cannot be used.
    pub defects: BTreeSet<String>,
    /// The logical slots that are meant to survive a failover.
    pub failover_slots: BTreeSet<String>,
}

impl Profile {
    /// What would work on the primary, but not here.
    pub(crate) fn shortfalls(&self, primary: &Profile) -> Vec<String> {
        let mut found = Vec::from_iter(self.defects.difference(&primary.defects).cloned());

        for (name, digest) in &primary.settings {
            if self.settings.get(name).is_some_and(|own| own != digest) {
                found.push(format!("its {name} differs from the primary's"));
            }
        }

        for name in primary.failover_slots.difference(&self.failover_slots) {
            found.push(format!("it has no copy of the logical slot {name}"));
        }

        let missing = primary.logins.difference(&self.logins).count();
        if missing > 0 {
            found.push(format!("its pg_hba.conf lacks {missing} of the primary's lines"));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_primary_does_better_counts() {
        let profile = |archive: u32, logins: &[u32], defect: &str| Profile {
            settings: [("archive_mode".to_owned(), archive)].into(),
            logins: logins.iter().copied().collect(),
            defects: [defect.to_owned()].into(),
            ..Profile::default()
        };
        let primary = profile(1, &[1, 2], "both");

        assert!(profile(1, &[1, 2, 3], "both").shortfalls(&primary).is_empty());
        assert_eq!(
            profile(2, &[2], "no locale").shortfalls(&primary),
            [
                "no locale",
                "its archive_mode differs from the primary's",
                "its pg_hba.conf lacks 1 of the primary's lines"
            ]
        );
    }

    #[test]
    fn a_standby_needs_the_failover_slots() {
        let with_slot =
            Profile { failover_slots: ["capture".to_owned()].into(), ..Profile::default() };

        assert_eq!(
            Profile::default().shortfalls(&with_slot),
            ["it has no copy of the logical slot capture"]
        );
        assert!(with_slot.shortfalls(&with_slot).is_empty());
    }
}

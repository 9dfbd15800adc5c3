//! Asks the election what would follow the loss of some members.

use std::collections::BTreeSet;

use crm_service::{Command, Remedy, Sacrifice, Survival};

use crate::database::Database;
use crate::election;

impl Database {
    /// What the members on the `survivors` would do if all others were lost now.
    pub fn foresee(&self, survivors: &BTreeSet<&str>) -> Survival {
        let Some(record) = &self.record else { return Survival::Continues };

        if survivors.contains(record.primary.as_str()) {
            let voters = self.connected_voters().filter(|node| survivors.contains(node));
            let has_copies = voters.count() >= record.quorum.copies as usize;
            return if has_copies { Survival::Continues } else { Survival::WaitsForRecord };
        }

        let mut reports = self.reports.clone();
        reports.retain(|node, _| survivors.contains(node.as_str()));
        match election::outlook(record, &reports) {
            Ok(_) => {
                let may_lose_commits = record.is_async || self.has_exempt_commits();
                Survival::Elects { may_lose_commits }
            }
            Err(obstacle) => Survival::NoWinner {
                reason: obstacle.to_string(),
                remedy: self.remedy_for_election(record.quorum.voters.len(), survivors.len()),
            },
        }
    }

    /// Each commit must have more copies than there are lost voters.
    fn remedy_for_election(&self, voters: usize, survivors: usize) -> Remedy {
        let streaming = self.reports.keys().filter(|node| self.serves_on(node)).count();
        let copies = self.reports.len().saturating_sub(survivors);
        if streaming < self.reports.len() || copies < 2 || copies > voters {
            return Remedy::see(common_text::command!("systole database status {}", self.id));
        }

        // A strict primary would wait for that many standbys after the loss, too.
        let copies = format!("copies={copies}");
        let words = ["database", "set", &self.id, &copies, "durability=degrade"];
        let lead = "To store each commit on more standbys, as long as those are available, run";
        Remedy::run(lead, Command::of_workload(&words, Some(Sacrifice::Safety)))
    }
}

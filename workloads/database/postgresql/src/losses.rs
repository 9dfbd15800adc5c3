//! The driver of a member's [`Memory`] of what is at stake: it stores that on disk, and its losses in the cluster.

use std::path::PathBuf;

use database_replication::losses::{Loss, Memory};
use database_replication::{Record, Shared};

use crate::chore::Chore;
use crate::cluster;
use crate::config::Config;
use crate::directory::write_file;
use crate::journal::Journal;
use crate::sql::Connection;
use crate::{slots, untrusted};

pub(super) struct Losses {
    file: PathBuf,
    memory: Memory,
    /// Results in the losses that the cluster has recorded.
    recording: Chore<Vec<Loss>>,
}

impl Losses {
    pub(super) fn open(config: &Config) -> Losses {
        let file = config.place.home.join("stakes.json");
        let text = untrusted::read(&file).unwrap_or_default();
        let memory = serde_json::from_slice(&text).unwrap_or_default();
        Losses { file, memory, recording: Chore::default() }
    }

    /// Call in each step, because a planned move follows the primary's last account at once.
    pub(super) fn observe(&mut self, node: &str, shared: &Shared) -> anyhow::Result<()> {
        let Some(record) = &shared.record else { return Ok(()) };
        self.change(|memory| memory.observe(node, record, &shared.reports))
    }

    /// Call as the primary of `record`.
    pub(super) fn judge(
        &mut self,
        record: &Record,
        sql: &Connection,
        config: &Config,
        version: u32,
    ) -> anyhow::Result<()> {
        if !self.memory.awaits_judgement(record) {
            return Ok(());
        }
        let existing = slots::list(sql, version)?;
        let now_s = jiff::Timestamp::now().as_second();
        self.change(|memory| memory.judge(now_s, record, &existing, &config.slots))
    }

    /// Passes this member's losses on to the cluster.
    pub(super) fn record(&mut self, id: &str, journal: &Journal) -> anyhow::Result<()> {
        if let Some(recorded) = self.recording.result(journal, "cannot record the loss") {
            for loss in &recorded {
                journal.note(&format!("the promotion has lost {}", loss.describe()));
            }
            self.change(|memory| memory.recorded(&recorded))?;
        }

        let losses = self.memory.unrecorded().to_vec();
        if !losses.is_empty() {
            let id = id.to_owned();
            self.recording.attempt(move || cluster::record_losses(&id, &losses).map(|()| losses));
        }
        Ok(())
    }

    fn change(&mut self, change: impl FnOnce(&mut Memory)) -> anyhow::Result<()> {
        let before = self.memory.clone();
        change(&mut self.memory);
        if self.memory == before {
            return Ok(());
        }
        write_file(&self.file, &serde_json::to_string(&self.memory)?)
    }
}

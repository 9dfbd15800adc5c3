//! Finds what a promotion has destroyed: the slots and the unlogged rows of the former primary.
//!
//! That primary may be gone for good, so every member remembers its latest [`Stakes`](crate::stakes::Stakes). The member
//! that is promoted compares them with what it has.
//!
//! Invariants:
//! - A member never replaces the account of its predecessor before it has judged that account.
//! - A member keeps a loss, whatever its role, until the cluster has recorded it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::slots::{Permanent, Slot};
use crate::stakes::{ConsumerSlot, Listed, Table, enumerated};
use crate::{Record, Reports, election};

/// The number of losses that are kept. An older one only adds detail to a problem that is reported anyway.
const LOSSES_MAX: usize = 8;

/// What one promotion has destroyed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Loss {
    /// When the new primary found it, in seconds since the epoch.
    pub at_s: i64,
    /// The new primary.
    pub node: String,
    pub slots: Vec<ConsumerSlot>,
    pub tables: Vec<Table>,
    /// The former primary had more than its account could list.
    pub has_more: bool,
}

impl Loss {
    /// Names what is gone.
    pub fn describe(&self) -> String {
        let slots = self.slots.iter().map(ConsumerSlot::describe);
        let tables = self.tables.iter().map(Table::describe_contents);
        enumerated(slots.chain(tables).collect(), self.has_more).unwrap_or_default()
    }
}

/// Losses that nobody has dismissed, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Losses(Vec<Loss>);

impl Losses {
    pub fn all(&self) -> &[Loss] {
        &self.0
    }

    pub fn add(&mut self, loss: Loss) {
        if !self.0.contains(&loss) {
            self.0.push(loss);
        }
        if self.0.len() > LOSSES_MAX {
            self.0.remove(0);
        }
    }

    /// The value of the property [`names::losses`](crate::names::losses).
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The inverse of [`Losses::encode`].
    pub fn decode(text: &str) -> Option<Losses> {
        serde_json::from_str(text).ok()
    }
}

/// What one primary had at stake when it last reported.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct Account {
    system: String,
    timeline: u32,
    node: String,
    slots: Listed<ConsumerSlot>,
    unlogged: Listed<Table>,
}

impl Account {
    /// A restore replaces all data on an operator's order, so only a promotion within one database counts.
    fn precedes(&self, record: &Record) -> bool {
        self.system == record.system && self.timeline < record.timeline
    }
}

/// What one member knows. The driver persists it, because all nodes may lose power together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    /// `None` if the primary has nothing at stake.
    account: Option<Account>,
    unrecorded: Losses,
}

impl Memory {
    /// Takes note of the running primary's account, as the member on the node `own`.
    pub fn observe(&mut self, own: &str, record: &Record, reports: &Reports) {
        if record.primary == own && self.awaits_judgement(record) {
            return;
        }

        let Some(primary) = election::running_primary(record, reports) else { return };
        let stakes = &primary.details.stakes;
        if stakes.as_of.is_none() {
            return;
        }

        let has_any = !stakes.slots.is_empty() || !stakes.unlogged.is_empty();
        self.account = has_any.then(|| Account {
            system: record.system.clone(),
            timeline: record.timeline,
            node: record.primary.clone(),
            slots: stakes.slots.clone(),
            unlogged: stakes.unlogged.clone(),
        });
    }

    /// Whether the remembered account is that of a primary before the one of `record`.
    pub fn awaits_judgement(&self, record: &Record) -> bool {
        self.account.as_ref().is_some_and(|known| known.precedes(record))
    }

    /// Compares the predecessor's account with the `existing` slots. Call this as the primary of `record`.
    pub fn judge(
        &mut self,
        now_s: i64,
        record: &Record,
        existing: &BTreeMap<String, Slot>,
        permanent: &[Permanent],
    ) {
        let Some(account) = self.account.take_if(|known| known.precedes(record)) else { return };

        let mut slots = Vec::new();
        for former in account.slots.items {
            // Any other logical slot of that name is outdated, or its consumer has just created it and skips changes.
            let continues =
                |own: &Slot| former.is_physical || own.was_copied || account.node == record.primary;
            let is_kept =
                existing.get(&former.name).is_some_and(|own| !own.is_lost && continues(own));
            // The loss of a permanent slot is reported until the slot is replaced: see `Plan::lost`.
            let is_permanent = permanent.iter().any(|slot| slot.name == former.name);
            if !is_kept && !is_permanent {
                slots.push(former);
            }
        }

        // Every promotion follows a start as a standby, which empties the unlogged tables.
        let tables = account.unlogged.items;
        if slots.is_empty() && tables.is_empty() {
            return;
        }

        let has_more = account.unlogged.has_more || (account.slots.has_more && !slots.is_empty());
        let node = record.primary.clone();
        self.unrecorded.add(Loss { at_s: now_s, node, slots, tables, has_more });
    }

    /// The losses that the driver has to record in the cluster.
    pub fn unrecorded(&self) -> &[Loss] {
        self.unrecorded.all()
    }

    pub fn recorded(&mut self, losses: &[Loss]) {
        self.unrecorded.0.retain(|loss| !losses.contains(loss));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stakes::Stakes;
    use crate::{Details, Position, Report, State};

    fn record(primary: &str, timeline: u32) -> Record {
        Record { primary: primary.to_owned(), timeline, ..Record::default() }
    }

    /// Shows the member on `b` a primary with these logical slots and unlogged tables.
    fn show(memory: &mut Memory, record: &Record, slots: &[&str], files: &[&str]) {
        let slot = |name: &&str| ConsumerSlot { name: name.to_string(), ..Default::default() };
        let table = |file: &&str| Table::Unnamed { file: file.to_string() };
        let stakes = Stakes {
            as_of: Some(1),
            slots: Listed::first(8, slots.iter().map(slot)),
            unlogged: Listed::first(8, files.iter().map(table)),
            ..Stakes::default()
        };
        let report = Report {
            state: State::Primary,
            system: Some(String::new()),
            position: Some(Position { timeline: record.timeline, offset: 1 }),
            details: Details { stakes, ..Details::default() },
            ..Report::default()
        };
        memory.observe("b", record, &[(record.primary.clone(), report)].into());
    }

    /// What `b` has to record after its promotion, if it has these slots, each a copy or not.
    fn promote(memory: &mut Memory, existing: &[(&str, bool)]) -> Vec<String> {
        let slot = |&(name, was_copied): &(&str, bool)| {
            (name.to_owned(), Slot { was_copied, ..Slot::default() })
        };
        memory.judge(0, &record("b", 2), &existing.iter().map(slot).collect(), &[]);
        memory.unrecorded().iter().map(Loss::describe).collect()
    }

    #[test]
    fn only_the_copy_of_a_logical_slot_continues_it_on_another_node() {
        let memory = &mut Memory::default();
        show(memory, &record("a", 1), &["copied", "gone", "recreated"], &[]);
        assert_eq!(
            promote(memory, &[("copied", true), ("recreated", false)]),
            ["the logical slot gone and the logical slot recreated"]
        );
    }

    #[test]
    fn a_primary_that_is_promoted_again_loses_only_its_unlogged_rows() {
        let memory = &mut Memory::default();
        show(memory, &record("b", 1), &["own"], &["base/5/7"]);
        assert_eq!(
            promote(memory, &[("own", false)]),
            ["the rows of the unlogged table in the file base/5/7"]
        );
    }

    #[test]
    fn what_was_dropped_before_the_promotion_is_no_loss() {
        let memory = &mut Memory::default();
        show(memory, &record("a", 1), &["dropped"], &["base/5/7"]);
        show(memory, &record("a", 1), &[], &[]);
        assert_eq!(promote(memory, &[]), [""; 0]);
    }

    #[test]
    fn a_loss_outlasts_later_accounts_until_it_is_recorded() {
        let memory = &mut Memory::default();
        show(memory, &record("a", 1), &["cdc"], &[]);
        show(memory, &record("b", 2), &[], &[]);
        assert_eq!(promote(memory, &[]), ["the logical slot cdc"]);

        show(memory, &record("c", 3), &[], &[]);
        let losses = memory.unrecorded().to_vec();
        assert_eq!(losses.len(), 1);
        memory.recorded(&losses);
        assert_eq!(*memory, Memory::default());
    }
}

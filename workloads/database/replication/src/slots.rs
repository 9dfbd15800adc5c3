//! Decides which replication slots a server keeps.
//!
//! Every server, standbys too, keeps a slot for each other member and each permanent physical slot, so that it has
//! the log that they need after its promotion.
//!
//! Invariants:
//! - A slot is advanced only to a position that its consumer has confirmed.
//! - A logical slot that has been lost is never created again: its consumer would skip changes unnoticed.
//! - A physical slot without a consumer holds back no vacuum for long, but still retains the log.
//! - A slot that the operator has created is only marked for failover. It is dropped only on a former primary that
//!   follows its successor.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::stakes::{ConsumerSlot, Listed, SLOTS_MAX};
use crate::{Report, Reports, State};

/// Name prefix of the members' slots.
pub const PREFIX: &str = "systole_node_";
const PERMANENT_MAX: usize = 16;
/// How long an idle slot keeps protecting its consumer's queries from vacuum. It covers a reconnection.
const FEEDBACK_TIME: Duration = Duration::from_secs(10);
/// A slot that cannot be released is reported once it has held back vacuum this long without a consumer. A standby's
/// is rarely used at all, whereas a primary's consumer may just be restarting.
const REPORT_AFTER_ON_STANDBY: Duration = Duration::from_secs(30);
const REPORT_AFTER_ON_PRIMARY: Duration = Duration::from_secs(600);

/// A slot for a consumer outside the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permanent {
    pub name: String,
    pub decoding: Option<Decoding>,
}

/// What a logical slot decodes, and how.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoding {
    pub plugin: String,
    pub database: String,
}

/// Parses the parameter `slots`.
///
/// # Errors
/// If it is malformed.
pub fn parse(text: &str) -> Result<Vec<Permanent>, String> {
    let is_name = |name: &str| {
        let is_allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_';
        (1..64).contains(&name.len()) && name.chars().all(is_allowed)
    };

    let mut slots: Vec<Permanent> = Vec::new();
    for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let (name, decoding) = match Vec::from_iter(item.splitn(3, ':'))[..] {
            [name] => (name, None),
            [name, plugin, database] if is_name(plugin) && !database.is_empty() => {
                (name, Some(Decoding { plugin: plugin.to_owned(), database: database.to_owned() }))
            }
            _ => return Err(format!("slots={item} is neither NAME nor NAME:PLUGIN:DATABASE")),
        };
        if !is_name(name) || name.starts_with(PREFIX) {
            return Err(format!(
                "slots={item} has an invalid name: use a-z, 0-9 and _, and not the prefix {PREFIX}"
            ));
        }
        if slots.iter().any(|slot| slot.name == name) {
            return Err(format!("slots names {name} twice"));
        }
        slots.push(Permanent { name: name.to_owned(), decoding });
    }

    if slots.len() > PERMANENT_MAX {
        return Err(format!("slots has more than {PERMANENT_MAX} items"));
    }
    Ok(slots)
}

/// A slot that exists on a server.
#[derive(Clone, Debug, Default)]
pub struct Slot {
    pub is_physical: bool,
    pub is_active: bool,
    /// The offset from which it retains the log.
    pub restart: Option<u64>,
    /// The log that it needs is gone.
    pub is_lost: bool,
    /// The server copies it to the standbys.
    pub fails_over: bool,
    /// It is such a copy, which only the server may change.
    pub is_copy: bool,
    /// It began as such a copy. This outlasts the server's promotion.
    pub was_copied: bool,
    /// It is logical, and has existed while this server was the primary.
    pub is_from_term: bool,
    /// It keeps vacuum from removing rows. A standby's feedback passes that on to its upstream.
    pub holds_back_vacuum: bool,
    /// How long it has had no consumer.
    pub idle: Duration,
    /// Empty for a physical slot.
    pub database: String,
}

/// The value of [`Stakes::slots`](crate::stakes::Stakes::slots). Those that fail over come last, because a standby that
/// lacks one of them reports that by itself.
pub fn of_consumers(
    existing: &BTreeMap<String, Slot>,
    permanent: &[Permanent],
) -> Listed<ConsumerSlot> {
    let mut found = Vec::new();
    for (name, slot) in existing {
        let is_own = name.starts_with(PREFIX) || permanent.iter().any(|own| own.name == *name);
        if slot.is_lost || (slot.is_physical && is_own) {
            continue;
        }
        found.push(ConsumerSlot {
            name: name.clone(),
            is_physical: slot.is_physical,
            database: slot.database.clone(),
            fails_over: slot.fails_over,
        });
    }
    found.sort_by_key(|slot| slot.fails_over);
    Listed::first(SLOTS_MAX, found)
}

/// The inputs of a decision.
pub struct View<'a> {
    pub state: State,
    pub existing: &'a BTreeMap<String, Slot>,
    /// The slot of each other node, with [`Report::needs`](crate::Report::needs) if its instance runs.
    pub members: &'a BTreeMap<String, Option<u64>>,
    pub permanent: &'a [Permanent],
    pub reports: &'a Reports,
    pub has_room: bool,
    /// The server's version can copy logical slots, and the database has standbys for them.
    pub copies_slots: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    Create(String),
    CreateLogical(String, Decoding),
    Advance(String, u64),
    /// Clear the last feedback of a physical slot's consumer.
    Release(String),
    Drop(String),
}

impl Change {
    pub fn creates(&self, slot: &str) -> bool {
        matches!(self, Change::Create(name) | Change::CreateLogical(name, _) if name == slot)
    }
}

#[derive(Debug, Default)]
pub struct Plan {
    pub changes: Vec<Change>,
    /// The value of [`Report::slots`](crate::Report::slots).
    pub report: BTreeMap<String, Option<u64>>,
    /// The logical slots that the primary has lost.
    pub lost: Vec<String>,
    /// The slots that hold back vacuum without a consumer, and that only the operator may drop.
    pub abandoned: Vec<String>,
    /// The logical slots that this primary has to mark for failover.
    pub unmarked: Vec<String>,
    /// The primary's failover slots of which this standby has no copy yet.
    pub awaited: BTreeSet<String>,
}

/// `known` has the permanent slots that have existed on any member. The driver persists it.
pub fn plan(view: &View<'_>, known: &mut BTreeSet<String>) -> Plan {
    let mut plan = Plan::default();

    // Without their slots, the standbys of the former database cannot stream from the restored one.
    if view.state == State::Restoring {
        return plan;
    }

    for (name, slot) in view.existing {
        let is_permanent = view.permanent.iter().any(|permanent| permanent.name == *name);
        if is_permanent || slot.fails_over {
            let confirmed = if slot.is_active && slot.is_physical { slot.restart } else { None };
            plan.report.insert(name.clone(), confirmed);
        }
        if view.lacks_mark(name, slot) && !view.is_obsolete(name, slot, is_permanent, known) {
            plan.unmarked.push(name.clone());
        }
        if slot.is_active || slot.is_copy {
            continue;
        }

        if view.is_obsolete(name, slot, is_permanent, known) {
            plan.changes.push(Change::Drop(name.clone()));
            continue;
        }

        if slot.holds_back_vacuum {
            let is_own = slot.is_physical && (is_permanent || name.starts_with(PREFIX));
            if is_own && slot.idle >= FEEDBACK_TIME {
                plan.changes.push(Change::Release(name.clone()));
            }
            if slot.idle >= view.time_before_report() {
                plan.abandoned.push(name.clone());
            }
        }

        if let Some(needs) = view.confirmed(name, is_permanent)
            && slot.is_physical
            && slot.restart.is_some_and(|restart| restart < needs)
        {
            plan.changes.push(Change::Advance(name.clone(), needs));
        }
    }

    for (name, needs) in view.members {
        if needs.is_some() && view.has_room && !view.existing.contains_key(name) {
            plan.changes.push(Change::Create(name.clone()));
        }
    }

    plan.awaited = view.awaited_copies();

    known.retain(|name| {
        view.existing.contains_key(name) || view.permanent.iter().any(|slot| slot.name == *name)
    });
    for Permanent { name, decoding } in view.permanent {
        let existing = view.existing.get(name);
        if existing.is_some() || view.reports.values().any(|one| one.slots.contains_key(name)) {
            known.insert(name.clone());
        }

        match decoding {
            None if existing.is_none() && view.has_room => {
                plan.changes.push(Change::Create(name.clone()));
            }
            Some(decoding) if view.state == State::Primary => {
                if !known.contains(name) {
                    plan.changes.push(Change::CreateLogical(name.clone(), decoding.clone()));
                } else if existing.is_none_or(|slot| slot.is_lost) {
                    plan.lost.push(name.clone());
                }
            }
            _ => {}
        }
    }
    plan
}

impl View<'_> {
    fn lacks_mark(&self, name: &str, slot: &Slot) -> bool {
        // A subscription has such a slot only while it copies a table, and a disconnection would repeat that copy.
        let is_for_table_copy = name.starts_with("pg_") && name.contains("_sync_");
        let is_logical = !slot.is_physical && !slot.is_lost && !is_for_table_copy;
        self.copies_slots && self.state == State::Primary && is_logical && !slot.fails_over
    }

    fn awaited_copies(&self) -> BTreeSet<String> {
        let mut awaited = BTreeSet::new();
        if self.state == State::Streaming
            && let Some(primary) = self.primary()
        {
            for slot in &primary.details.stakes.slots.items {
                if slot.fails_over && !self.existing.contains_key(&slot.name) {
                    awaited.insert(slot.name.clone());
                }
            }
        }
        awaited
    }

    fn primary(&self) -> Option<&Report> {
        self.reports.values().find(|report| report.state == State::Primary)
    }

    fn time_before_report(&self) -> Duration {
        if self.state == State::Primary { REPORT_AFTER_ON_PRIMARY } else { REPORT_AFTER_ON_STANDBY }
    }

    fn is_obsolete(
        &self,
        name: &str,
        slot: &Slot,
        is_permanent: bool,
        known: &BTreeSet<String>,
    ) -> bool {
        let is_of_member = slot.is_physical && name.starts_with(PREFIX);
        if is_of_member && !self.members.contains_key(name) {
            return true;
        }
        if known.contains(name) && !is_permanent {
            return true;
        }
        if slot.is_physical {
            return (is_of_member || is_permanent) && (slot.is_lost || !self.has_room);
        }

        // A former primary's slot would retain log for ever, keep the server from copying its successor, and return at
        // its old position with a promotion.
        let is_superseded = self.primary().is_some_and(|report| {
            slot.is_from_term || (slot.fails_over && report.slots.contains_key(name))
        });
        self.state == State::Streaming && (is_permanent || is_superseded)
    }

    /// The offset from which the consumer of a slot needs the log, if that is known.
    fn confirmed(&self, name: &str, is_permanent: bool) -> Option<u64> {
        if !is_permanent {
            return *self.members.get(name)?;
        }
        self.reports.values().filter_map(|report| *report.slots.get(name)?).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PHYSICAL: Slot = Slot {
        is_physical: true,
        is_active: false,
        restart: Some(10),
        is_lost: false,
        fails_over: false,
        is_copy: false,
        was_copied: false,
        is_from_term: false,
        holds_back_vacuum: false,
        idle: Duration::ZERO,
        database: String::new(),
    };

    fn logical() -> Slot {
        Slot { is_physical: false, ..PHYSICAL }
    }

    /// The plan of a member whose peer `b` needs offset 20, and whose peer `c` is down.
    fn decide(
        state: State,
        existing: &[(&str, Slot)],
        parameter: &str,
        on_primary: &[(&str, Option<u64>)],
        known: &mut BTreeSet<String>,
    ) -> Plan {
        let slots = on_primary.iter().map(|(name, at)| (name.to_string(), *at)).collect();
        let primary = Report { state: State::Primary, slots, ..Report::default() };
        let view = View {
            state,
            existing: &existing
                .iter()
                .map(|(name, slot)| (name.to_string(), slot.clone()))
                .collect(),
            members: &[(format!("{PREFIX}b"), Some(20)), (format!("{PREFIX}c"), None)].into(),
            permanent: &parse(parameter).unwrap(),
            reports: &[("b".to_owned(), primary)].into(),
            has_room: true,
            copies_slots: true,
        };
        let mut plan = plan(&view, known);
        plan.changes.retain(|change| *change != Change::Create(format!("{PREFIX}b")));
        plan
    }

    #[test]
    fn the_slots_of_members_follow_their_needs() {
        let existing = ["systole_node_b", "systole_node_c", "systole_node_gone", "theirs"];
        let existing = existing.map(|name| (name, PHYSICAL));
        assert_eq!(
            decide(State::Streaming, &existing, "", &[], &mut BTreeSet::new()).changes,
            [
                Change::Advance("systole_node_b".into(), 20),
                Change::Drop("systole_node_gone".into())
            ]
        );
    }

    #[test]
    fn a_permanent_slot_advances_only_while_its_consumer_is_connected() {
        let known = &mut BTreeSet::new();
        let mut changes = |existing: &[(&str, Slot)], parameter, confirmed| {
            decide(State::Streaming, existing, parameter, &[("dr", confirmed)], known).changes
        };
        let existing = [("dr", PHYSICAL)];

        assert_eq!(changes(&[], "dr", None), [Change::Create("dr".into())]);
        assert_eq!(changes(&existing, "dr", None), []);
        assert_eq!(changes(&existing, "dr", Some(30)), [Change::Advance("dr".into(), 30)]);
        assert_eq!(changes(&existing, "", None), [Change::Drop("dr".into())]);
    }

    #[test]
    fn a_lost_logical_slot_is_reported_instead_of_created_again() {
        const SLOTS: &str = "cdc:pgoutput:app";
        let new = decide(State::Primary, &[], SLOTS, &[], &mut BTreeSet::new());
        assert!(matches!(new.changes[..], [Change::CreateLogical(..)]));

        let known = &mut BTreeSet::new();
        decide(State::Streaming, &[], SLOTS, &[("cdc", None)], known);
        let promoted = decide(State::Primary, &[], SLOTS, &[], known);
        assert_eq!((promoted.changes, promoted.lost), (vec![], vec!["cdc".to_owned()]));
    }

    #[test]
    fn a_former_primary_drops_a_failover_slot_only_if_its_successor_has_it() {
        let existing = [("sub", Slot { fails_over: true, ..logical() }), ("plain", logical())];
        let changes = |on_primary: &[(&str, Option<u64>)]| {
            decide(State::Streaming, &existing, "", on_primary, &mut BTreeSet::new()).changes
        };
        assert_eq!(changes(&[]), []);
        assert_eq!(changes(&[("sub", None)]), [Change::Drop("sub".into())]);
    }

    #[test]
    fn a_former_primary_drops_the_slots_that_the_failover_has_lost() {
        let existing =
            [("lost", Slot { is_from_term: true, ..logical() }), ("made_here", logical())];
        let changes = |state| decide(state, &existing, "", &[], &mut BTreeSet::new()).changes;

        assert_eq!(changes(State::Streaming), [Change::Drop("lost".into())]);
        assert_eq!(changes(State::Primary), []);
    }

    #[test]
    fn only_a_primary_marks_its_logical_slots_for_failover() {
        let existing = [
            ("busy", Slot { is_active: true, ..logical() }),
            ("gone", Slot { is_lost: true, ..logical() }),
            ("idle", logical()),
            ("marked", Slot { fails_over: true, ..logical() }),
            ("pg_16400_sync_16390_7", logical()),
            ("physical", PHYSICAL),
        ];
        let unmarked = |state| decide(state, &existing, "", &[], &mut BTreeSet::new()).unmarked;

        assert_eq!(unmarked(State::Primary), ["busy", "idle"]);
        assert_eq!(unmarked(State::Streaming), [""; 0]);
    }

    #[test]
    fn an_idle_slot_is_released_if_it_is_ours_and_reported_otherwise() {
        let plan_after = |seconds| {
            let slot =
                Slot { holds_back_vacuum: true, idle: Duration::from_secs(seconds), ..PHYSICAL };
            let existing = [("systole_node_c", slot.clone()), ("theirs", slot)];
            decide(State::Streaming, &existing, "", &[], &mut BTreeSet::new())
        };

        assert_eq!(plan_after(2).changes, []);
        assert_eq!(plan_after(10).changes, [Change::Release("systole_node_c".into())]);
        assert!(plan_after(10).abandoned.is_empty());
        assert!(plan_after(30).abandoned.contains(&"theirs".to_owned()));
    }

    #[test]
    fn a_restored_server_gets_no_slots_before_it_is_recorded() {
        assert_eq!(decide(State::Restoring, &[], "dr", &[], &mut BTreeSet::new()).changes, []);
    }

    #[test]
    fn every_usable_slot_that_the_members_do_not_create_is_at_stake() {
        let existing = [
            ("barman", PHYSICAL),
            ("cdc", logical()),
            ("dr", PHYSICAL),
            ("gone", Slot { is_lost: true, ..logical() }),
            ("systole_node_b", PHYSICAL),
        ];
        let existing = existing.map(|(name, slot)| (name.to_owned(), slot)).into();

        let listed = of_consumers(&existing, &parse("dr,cdc:pgoutput:app").unwrap());
        assert_eq!(Vec::from_iter(listed.items.iter().map(|slot| &slot.name)), ["barman", "cdc"]);
    }

    #[test]
    fn malformed_lists_are_refused() {
        for text in ["Upper", "a:b", "a:b';:c", "a,a", "systole_node_x"] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}

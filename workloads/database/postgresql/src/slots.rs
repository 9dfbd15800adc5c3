//! The driver of [`slots::plan`].

mod commands;
mod copies;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::Context;
use common_fs::shortage;
use database_replication::slots::{self, Change, Decoding, Slot, View};
use database_replication::stakes::{ConsumerSlot, FAILOVER_SLOTS_SINCE, Listed};
use database_replication::{Position, Reports, State};

use self::copies::Copies;
use crate::config::Config;
use crate::directory::write_file;
use crate::journal::Journal;
use crate::observe::QUERY_TIME;
use crate::settings::slot;
use crate::sql::{Connection, Error, literal};
use crate::stamps::Stamps;
use crate::untrusted;

/// The creation of a logical slot waits for all open transactions.
const CREATION_TIME: Duration = Duration::from_secs(600);

/// What the supervisor has observed in this step.
pub(super) struct Instance<'a> {
    pub(super) config: &'a Config,
    pub(super) sql: &'a Connection,
    pub(super) journal: &'a Journal,
    pub(super) postmaster: i32,
    pub(super) version: u32,
    pub(super) node: &'a str,
    pub(super) nodes: &'a [String],
    pub(super) reports: &'a Reports,
    pub(super) state: State,
    pub(super) has_room: bool,
    /// The server is left to the operator.
    pub(super) is_hands_off: bool,
    /// The end of the server's WAL.
    pub(super) end: u64,
}

pub(super) struct Slots {
    known: BTreeSet<String>,
    /// See [`Slot::is_from_term`].
    from_term: BTreeSet<String>,
    copies: Copies,
    pub(super) report: BTreeMap<String, Option<u64>>,
    /// See [`Profile::failover_slots`](database_replication::Profile::failover_slots).
    pub(super) for_failover: BTreeSet<String>,
    /// See [`Stakes::slots`](database_replication::stakes::Stakes::slots).
    pub(super) of_consumers: Listed<ConsumerSlot>,
    /// The directory of the slots when they were last listed.
    listed: Stamps,
    lost: Vec<String>,
    abandoned: Vec<String>,
    idle_since: BTreeMap<String, Instant>,
    /// The logical slot that is being created.
    creation: Option<(String, JoinHandle<Result<(), Error>>)>,
    /// See [`Details::slot_errors`](database_replication::Details::slot_errors).
    pub(super) errors: BTreeMap<String, String>,
}

fn memory_file(config: &Config) -> PathBuf {
    config.place.home.join("slots.json")
}

fn term_file(config: &Config) -> PathBuf {
    config.place.home.join("slots-as-primary.json")
}

fn read_names(file: &Path) -> BTreeSet<String> {
    serde_json::from_slice(&untrusted::read(file).unwrap_or_default()).unwrap_or_default()
}

fn stamps(config: &Config) -> Stamps {
    Stamps::of(&[config.place.data.join("pg_replslot")])
}

impl Slots {
    pub(super) fn open(config: &Config) -> Slots {
        Slots {
            known: read_names(&memory_file(config)),
            from_term: read_names(&term_file(config)),
            copies: Copies::default(),
            report: BTreeMap::new(),
            for_failover: BTreeSet::new(),
            of_consumers: Listed::default(),
            listed: Stamps::default(),
            lost: Vec::new(),
            abandoned: Vec::new(),
            idle_since: BTreeMap::new(),
            creation: None,
            errors: BTreeMap::new(),
        }
    }

    pub(super) fn problems(&self) -> Vec<String> {
        let mut found = Vec::new();
        match self.lost.first() {
            Some(name) => found.push(format!(
                "the logical slot {name} was lost, and its consumer has missed changes: remove it from \
                 'slots', add it again, and synchronize the consumer anew"
            )),
            None => {
                if let Some((name, error)) = self.errors.first_key_value() {
                    found.push(format!("the slot {name} cannot be created: {error}"));
                }
            }
        }
        if let Some(name) = self.abandoned.first() {
            found.push(format!(
                "the slot {name} has no consumer, and holds back VACUUM: start its consumer, or drop the slot"
            ));
        }
        found
    }

    /// Call when the server or its parameters change, because earlier attempts say nothing about the next one.
    pub(super) fn forget_errors(&mut self) {
        self.errors.clear();
        self.copies = Copies::default();
        self.creation.take_if(|(_, creation)| creation.is_finished());
    }

    /// Whether a slot may have been created or dropped since the last [`Slots::maintain`].
    pub(super) fn have_changed(&self, config: &Config) -> bool {
        self.listed != Stamps::default() && self.listed != stamps(config)
    }

    fn track_idleness(&mut self, existing: &mut BTreeMap<String, Slot>) {
        self.idle_since.retain(|name, _| existing.get(name).is_some_and(|slot| !slot.is_active));
        for (name, slot) in existing.iter_mut().filter(|(_, slot)| !slot.is_active) {
            slot.idle = self.idle_since.entry(name.clone()).or_insert_with(Instant::now).elapsed();
        }
    }

    fn track_term(
        &mut self,
        existing: &mut BTreeMap<String, Slot>,
        instance: &Instance<'_>,
    ) -> anyhow::Result<()> {
        let mut names = BTreeSet::new();
        for (name, slot) in
            existing.iter_mut().filter(|(_, slot)| !slot.is_physical && !slot.is_copy)
        {
            slot.is_from_term = instance.state == State::Primary || self.from_term.contains(name);
            names.extend(slot.is_from_term.then(|| name.clone()));
        }

        if names != self.from_term {
            write_file(&term_file(instance.config), &serde_json::to_string(&names)?)?;
            self.from_term = names;
        }
        Ok(())
    }

    pub(super) fn maintain(&mut self, instance: &Instance<'_>) -> anyhow::Result<()> {
        let Instance { config, sql, reports, state, has_room, .. } = *instance;
        if let Some((name, creation)) = self.creation.take_if(|(_, thread)| thread.is_finished())
            && let Ok(Err(error)) = creation.join()
        {
            self.errors.insert(name, error.to_string());
        }

        let others = instance.nodes.iter().filter(|node| *node != instance.node);
        let needs = |node: &String| reports.get(node).map(|report| report.needs);
        let members = &others.map(|node| (slot(node), needs(node))).collect();
        self.listed = stamps(config);
        let mut existing = list(sql, instance.version)?;
        self.track_idleness(&mut existing);
        self.track_term(&mut existing, instance)?;
        let existing = &existing;

        let copies_slots = instance.version >= FAILOVER_SLOTS_SINCE
            && config.policy.instances > 1
            && !instance.is_hands_off;
        let permanent = &config.slots;
        let view = View { state, existing, members, permanent, reports, has_room, copies_slots };

        let usable = existing.iter().filter(|(_, slot)| slot.fails_over && !slot.is_lost);
        self.for_failover = usable.map(|(name, _)| name.clone()).collect();

        self.of_consumers = slots::of_consumers(existing, &config.slots);

        let mut known = self.known.clone();
        let plan = slots::plan(&view, &mut known);
        if known != self.known {
            write_file(&memory_file(config), &serde_json::to_string(&known)?)?;
            self.known = known;
        }
        self.report = plan.report;
        self.lost = plan.lost;
        self.abandoned = plan.abandoned;
        self.errors.retain(|name, _| plan.changes.iter().any(|change| change.creates(name)));

        self.copies.hasten(plan.awaited, instance.postmaster);
        self.copies.mark(&plan.unmarked, config, instance.journal);

        // A change that fails must not keep the others from being made.
        let mut result = Ok(());
        for change in plan.changes {
            result = result.and(self.apply(change, instance));
        }
        result.context("cannot update the replication slots")
    }

    fn apply(&mut self, change: Change, instance: &Instance<'_>) -> anyhow::Result<()> {
        let call = match change {
            Change::Create(name) => {
                let create =
                    format!("select pg_create_physical_replication_slot({}, true)", literal(&name));
                // A timeout is no refusal.
                match instance.sql.query(&create, QUERY_TIME) {
                    Err(Error::Server { message, .. }) => _ = self.errors.insert(name, message),
                    result => _ = result?,
                }
                return Ok(());
            }
            Change::Drop(name) => format!("pg_drop_replication_slot({})", literal(&name)),
            Change::Advance(name, to) => format!(
                "pg_replication_slot_advance({}, '{:X}/{:X}')",
                literal(&name),
                to >> 32,
                to & 0xffff_ffff
            ),
            Change::Release(name) => {
                return commands::release(instance.config, &name, instance.end);
            }
            Change::CreateLogical(name, decoding) => {
                let (config, version) = (instance.config.clone(), instance.version);
                let slot = name.clone();
                let create = move || create_logical(&config, version, &slot, &decoding);
                self.creation.get_or_insert_with(|| (name, shortage::thread(create)));
                return Ok(());
            }
        };
        instance.sql.query(&format!("select {call}"), QUERY_TIME)?;
        Ok(())
    }
}

pub(super) fn list(sql: &Connection, version: u32) -> Result<BTreeMap<String, Slot>, Error> {
    let failover = if version >= FAILOVER_SLOTS_SINCE {
        "failover, synced and pg_is_in_recovery(), synced"
    } else {
        "false, false, false"
    };
    // A logical slot without a confirmed position is still being created, and vanishes if that fails.
    let query = format!(
        "select slot_name, slot_type, active, restart_lsn, wal_status, {failover},
                coalesce(xmin, catalog_xmin) is not null and wal_status is distinct from 'lost', database
         from pg_replication_slots
         where not temporary and (slot_type = 'physical' or confirmed_flush_lsn is not null)"
    );

    let mut slots = BTreeMap::new();
    for row in sql.query_prepared(&[&query], QUERY_TIME)? {
        let [
            name,
            kind,
            is_active,
            restart,
            status,
            fails_over,
            is_copy,
            was_copied,
            holds_back,
            database,
        ] = &row[..]
        else {
            continue;
        };
        let slot = Slot {
            is_physical: kind == "physical",
            is_active: is_active == "t",
            restart: Position::parse_offset(restart),
            is_lost: status == "lost",
            fails_over: fails_over == "t",
            is_copy: is_copy == "t",
            was_copied: was_copied == "t",
            holds_back_vacuum: holds_back == "t",
            is_from_term: false,
            idle: Duration::ZERO,
            database: database.clone(),
        };
        slots.insert(name.clone(), slot);
    }
    Ok(slots)
}

fn create_logical(
    config: &Config,
    version: u32,
    name: &str,
    decoding: &Decoding,
) -> Result<(), Error> {
    let failover = if version >= FAILOVER_SLOTS_SINCE { ", failover => true" } else { "" };
    let create = format!(
        "select pg_create_logical_replication_slot({}, {}{failover})",
        literal(name),
        literal(&decoding.plugin)
    );

    let sql = Connection::to_database(config, &decoding.database, QUERY_TIME)?;
    let created = sql.query(&create, CREATION_TIME);
    sql.close();
    created.map(drop)
}

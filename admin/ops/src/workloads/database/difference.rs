//! What `database set` would change, and which restarts would follow.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::redaction;
use cib_xml::Node;
use database_replication::restarts::{self, LIMITS, Restart};
use database_replication::{list, slots};
use database_workload::successor_for_restart;
use serde::Serialize;

use super::Snapshot;
use super::access_rules::AccessRules;

/// The result of a dry run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Difference {
    /// One line for each setting, parameter or access rule that changes.
    pub changes: Vec<String>,
    /// Whether a server would be restarted; `None` if that depends on an extension.
    pub restarts: Option<bool>,
    /// A sentence about the restarts.
    pub effect: String,
}

fn parameters(primitive: Node<'_>) -> BTreeMap<String, String> {
    let pairs = crate::shared::edit::pairs_of(primitive, "instance_attributes");
    pairs.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// Moves the list of the server's settings out of the parameters.
fn take_settings(parameters: &mut BTreeMap<String, String>) -> BTreeMap<String, String> {
    let text = parameters.remove("settings").unwrap_or_default();
    list::settings(&text).unwrap_or_default().into_iter().collect()
}

/// The names whose values differ, each with a line that shows both values.
fn changed(
    old: &BTreeMap<String, String>,
    new: &BTreeMap<String, String>,
) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for name in BTreeSet::from_iter(old.keys().chain(new.keys())) {
        let shown = |values: &BTreeMap<String, String>| match values.get(name) {
            Some(value) => format!("'{}'", redaction::value(name, value)),
            None => "not set".to_owned(),
        };
        if old.get(name) != new.get(name) {
            found.push((name.clone(), format!("{name}: {} -> {}", shown(old), shown(new))));
        }
    }
    found
}

fn changed_rules(old: &AccessRules, new: &AccessRules) -> Vec<String> {
    let line = |verb: &str, rule: &str| format!("hba: {verb} '{}'", redaction::value("hba", rule));
    let mut lines = Vec::from_iter(old.without(new).into_iter().map(|rule| line("drops", rule)));
    lines.extend(new.without(old).into_iter().map(|rule| line("adds", rule)));

    if lines.is_empty() && old != new {
        lines.push(line("becomes", &new.text()));
    }
    lines
}

/// The permanent slots that the servers drop after a change of the database's primitive.
pub(super) fn dropped_slots(before: Node<'_>, after: Node<'_>) -> Vec<String> {
    let names = |primitive| {
        let text = cib_model::parameter(primitive, "slots").unwrap_or_default();
        Vec::from_iter(slots::parse(text).unwrap_or_default().into_iter().map(|slot| slot.name))
    };
    let kept = names(after);
    names(before).into_iter().filter(|name| !kept.contains(name)).collect()
}

impl Difference {
    /// Compares the database's primitive `before` and `after` the change. Without `may_restart`, restarts stay pending.
    pub(super) fn of(
        snapshot: &Snapshot,
        before: Node<'_>,
        after: Node<'_>,
        may_restart: bool,
    ) -> Difference {
        let mut old = parameters(before);
        let mut new = parameters(after);
        let reports = &snapshot.database.reports;
        let version = reports.values().map(|report| report.details.version).max().unwrap_or(0);

        let mut changes = Vec::new();
        let mut restart = Restart::No;
        let mut changes_limit = false;
        for (name, line) in changed(&take_settings(&mut old), &take_settings(&mut new)) {
            let needed = restarts::for_setting(&name, version);
            changes.push(match needed {
                Restart::No => line,
                Restart::Maybe => format!("{line} (may need a restart)"),
                Restart::Yes => format!("{line} (needs a restart)"),
            });
            restart = restart.max(needed);
            changes_limit |= LIMITS.contains(&name.as_str());
        }

        let old_rules = AccessRules::parse(&old.remove("hba").unwrap_or_default());
        let new_rules = AccessRules::parse(&new.remove("hba").unwrap_or_default());
        changes.extend(changed_rules(&old_rules, &new_rules));
        changes.extend(changed(&old, &new).into_iter().map(|(_, line)| line));
        for slot in dropped_slots(before, after) {
            changes
                .push(format!("slots: drops the slot {slot}, whose consumer could not continue"));
        }

        // The command also performs the restarts that earlier changes have left pending.
        let pending = reports.values().flat_map(|report| &report.details.pending_restart);
        let pending = Vec::from_iter(BTreeSet::from_iter(pending.map(String::as_str)));
        if may_restart && !pending.is_empty() {
            changes.push(format!("a restart is already pending for {}", pending.join(", ")));
            restart = Restart::Yes;
        }

        let (restarts, effect) = match restart {
            Restart::No => (Some(false), "No server would restart.".to_owned()),
            _ if !may_restart => (Some(false), "Restarts would be left pending.".to_owned()),
            Restart::Maybe => {
                let steps = restart_steps(snapshot, changes_limit);
                (None, format!("If the extension needs a restart, {steps}."))
            }
            Restart::Yes => {
                let steps = restart_steps(snapshot, changes_limit);
                (Some(true), format!("Unless the servers have these values already, {steps}."))
            }
        };
        Difference { changes, restarts, effect }
    }
}

fn restart_steps(snapshot: &Snapshot, changes_limit: bool) -> String {
    let mut database = snapshot.database.clone();
    database.barred = snapshot.barred();
    let Some((primary, _)) = database.primary() else {
        return "the servers would restart one at a time".to_owned();
    };

    let last = match successor_for_restart(&database) {
        Ok(standby) if changes_limit => format!(
            "{standby} would take over from {primary}, which restarts in place instead if a limit is lowered"
        ),
        Ok(standby) => format!("{standby} would take over from {primary}"),
        Err(Some(reason)) => format!("{primary} would restart in place, because {reason}"),
        Err(None) => format!("{primary} would restart in place"),
    };
    if database.reports.len() < 2 {
        return last;
    }
    format!("the standbys would restart one at a time, and then {last}")
}

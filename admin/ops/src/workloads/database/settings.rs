//! Changing the settings of a database, with the restarts that they need.

use std::collections::BTreeMap;

use admin_base::rules::{Agents, Review};
use anyhow::bail;
use cib_model::redaction;
use cib_xml::{Doc, Node};
use common_text::command;
use crm_procedures::kinds::Work;
use database_replication::list;
use database_workload::{Selection, Settings};

use super::access_rules::AccessRules;
use super::difference::{Difference, dropped_slots};
use super::{ProgressFn, Snapshot, find, nodes_of, parameter, parameters, reload, unsafe_refusal};
use crate::shared::edit::{pairs_of, refused};
use crate::writing::disruption::{self, DisruptionPolicy};
use crate::writing::preview;
use crate::writing::procedure::{self, Follower};
use crate::writing::trial::settings::{TRIED, Tried, try_on_nodes};
use crate::{Cluster, ErrorKind};

const HBA: &str = "hba";

/// Applies `NAME=VALUE` items; an empty value resets one. `hba+=RULE` and `hba-=RULE` add and remove an access rule. With
/// `restarts`, also restarts the servers that need it.
///
/// # Errors
/// If a setting is invalid, a server does not start with it, or a restart would not be safe. The former settings
/// are restored then.
pub fn set(
    cluster: &mut Cluster,
    id: &str,
    items: &[String],
    restarts: bool,
    policy: DisruptionPolicy,
    agents: &dyn Agents,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let snapshot = Snapshot::read(cluster, id)?;
    let Prepared { settings, after, dropped_rules } =
        prepare(cluster, &snapshot, items, restarts, agents)?;
    for rule in dropped_rules {
        on_progress(&dropping(id, &rule));
    }
    for slot in dropped_slots(find(&snapshot.cib, id)?, find(&after, id)?) {
        on_progress(&format!(
            "Dropping the slot {slot}, which the new list leaves out. Its consumer cannot continue once it disconnects"
        ));
    }

    procedure::run(cluster, Work::new(settings), policy, Follower::to_the_end(on_progress))?;

    // Without a change nothing has been reloaded, but the files that the settings name may be new.
    if find(&snapshot.cib, id)?.is_written_as(find(&after, id)?) {
        let snapshot = Snapshot::read(cluster, id)?;
        reload::reload_all(cluster, &snapshot)?;
    }
    Ok(())
}

/// The dry run of [`set`].
///
/// # Errors
/// If the change would be refused at once, or a scratch server does not start with it.
pub fn preview_set(
    cluster: &mut Cluster,
    id: &str,
    items: &[String],
    restarts: bool,
    policy: DisruptionPolicy,
    agents: &dyn Agents,
) -> anyhow::Result<Difference> {
    let snapshot = Snapshot::read(cluster, id)?;
    let Prepared { settings, after, .. } = prepare(cluster, &snapshot, items, restarts, agents)?;

    let objections = procedure::objections(cluster, &Work::new(settings), policy)?;
    if !objections.is_empty() {
        return Err(disruption::refusal(&objections));
    }

    let old = find(&snapshot.cib, id)?;
    let new = find(&after, id)?;
    let mut difference = Difference::of(&snapshot, old, new, restarts);
    if TRIED.iter().any(|name| value_of(old, name) != value_of(new, name)) {
        let params = pairs_of(new, "instance_attributes");
        let Tried { refusal, untried } = try_on_nodes(cluster, id, &snapshot.database, &params)?;
        if let Some(reason) = refusal {
            return Err(ErrorKind::Invalid.error(reason));
        }
        if !untried.is_empty() {
            difference.effect +=
                &format!(" The values could not be tried on {}.", untried.join(", "));
        }
    }
    Ok(difference)
}

fn value_of(primitive: Node<'_>, name: &str) -> String {
    parameter(primitive, name).unwrap_or_default()
}

/// A change that has passed the checks which need no server.
struct Prepared {
    settings: Settings,
    /// The configuration with the change.
    after: Doc,
    /// The access rules that a replacement of the whole list drops.
    dropped_rules: Vec<String>,
}

fn prepare(
    cluster: &mut Cluster,
    snapshot: &Snapshot,
    items: &[String],
    restarts: bool,
    agents: &dyn Agents,
) -> anyhow::Result<Prepared> {
    let Snapshot { id, cib, .. } = snapshot;
    let mut changes = parse(id, items)?;
    let dropped_rules = changes.edit_rules(parameter(find(cib, id)?, HBA).as_deref())?;
    let settings = Settings::new(id, changes.parameters.clone(), changes.settings, restarts);

    let edit = settings.edit(cib).map_err(procedure::error)?;
    let after = preview::after(cib, &edit).map_err(refused)?;
    check_parameters(cluster, snapshot, &changes.parameters, &after)?;

    // ACLs may hide parts that the schema requires, so only the daemon validates against it.
    if let Some(reasons) = Review::of(cib, &after, agents).refusal("; ") {
        bail!("nothing was changed: {reasons}");
    }
    Ok(Prepared { settings, after, dropped_rules })
}

fn dropping(id: &str, rule: &str) -> String {
    let rule = redaction::value(HBA, rule);
    format!(
        "Dropping the access rule '{rule}', which locks out the clients that only it admits. To have it back, run {}",
        command!("systole database set {} {}", id, format!("hba+={rule}"))
    )
}

/// What the operator should know about these `NAME=VALUE` items.
///
/// # Errors
/// If an item is malformed, or there is no such database.
pub fn warnings_about(
    cluster: &mut Cluster,
    id: &str,
    items: &[String],
) -> anyhow::Result<Vec<String>> {
    let changes = parse(id, items)?;
    let slots = changes.parameters.get("slots");
    if slots.is_none() && changes.added_rules.is_empty() {
        return Ok(Vec::new());
    }

    let snapshot = Snapshot::read(cluster, id)?;
    let mut warnings = changes.shadowed_rules(id, &value_of(find(&snapshot.cib, id)?, HBA))?;
    let version = snapshot.database.reports.values().map(|report| report.details.version).max();
    if let (Some(slots), Some(version)) = (slots, version) {
        warnings.extend(parameters::slot_warning(slots, version));
    }
    Ok(warnings)
}

/// Restarts servers: the standbys one at a time, and then the primary. Returns a description of the result.
///
/// # Errors
/// If a restart would not be safe, or a server does not start again.
pub fn restart(
    cluster: &mut Cluster,
    id: &str,
    selection: Selection,
    policy: DisruptionPolicy,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<String> {
    let snapshot = Snapshot::read(cluster, id)?;
    if let Some(node) = &selection.node {
        snapshot.report(node)?;
    }

    let work = Work::new(Settings::restart_of(id, selection));
    Ok(procedure::run(cluster, work, policy, Follower::to_the_end(on_progress))?.summary)
}

/// Checks the `changed` parameters against the state of the database, and against its other parameters.
fn check_parameters(
    cluster: &mut Cluster,
    snapshot: &Snapshot,
    changed: &BTreeMap<String, String>,
    after: &Doc,
) -> anyhow::Result<()> {
    let id = &snapshot.id;
    if let Some(source) = changed.get("follow") {
        if !source.is_empty() && snapshot.database.record.is_some() {
            return Err(unsafe_refusal(format!(
                "{id} has had a primary of its own, so use {} to make it a follower",
                command!("systole database follow {}", id)
            )));
        }
        if source.is_empty() && snapshot.database.follows_outside {
            return Err(unsafe_refusal(format!(
                "{id} needs the parameter follow until {}",
                command!("systole database promote {}", id)
            )));
        }
    }

    if changed.is_empty() {
        return Ok(());
    }
    let params = pairs_of(find(after, id)?, "instance_attributes");
    let nodes = nodes_of(cluster, after, id)?;
    let primary = match &snapshot.database.record {
        Some(record) => Some(record.primary.as_str()),
        None => parameters::get(&params, "initial_primary"),
    };
    parameters::check_together(&params, &nodes, primary)
}

struct Changes {
    parameters: BTreeMap<String, String>,
    /// The server's settings, with `None` for a reset.
    settings: Vec<(String, Option<String>)>,
    /// The values of `hba+=` and `hba-=`.
    added_rules: Vec<String>,
    removed_rules: Vec<String>,
}

impl Changes {
    /// Turns added and removed rules into a new value of the parameter, whose value is `present`. Returns the rules that
    /// are dropped without having been named.
    fn edit_rules(&mut self, present: Option<&str>) -> anyhow::Result<Vec<String>> {
        let mut rules = self.with_added_rules(present.unwrap_or_default())?;
        let present = AccessRules::parse(present.unwrap_or_default());
        let dropped = present.without(&rules).into_iter().map(str::to_owned).collect();
        for text in &self.removed_rules {
            rules.remove(text)?;
        }

        if !self.added_rules.is_empty() || !self.removed_rules.is_empty() {
            self.parameters.insert(HBA.to_owned(), rules.text());
        }
        Ok(dropped)
    }

    fn with_added_rules(&self, present: &str) -> anyhow::Result<AccessRules> {
        let mut rules =
            AccessRules::parse(self.parameters.get(HBA).map_or(present, String::as_str));
        for text in &self.added_rules {
            rules.add(text)?;
        }
        Ok(rules)
    }

    /// Describes the added rules that an earlier one may keep from their effect. `present` is the parameter's value,
    /// before or after the change.
    fn shadowed_rules(&self, id: &str, present: &str) -> anyhow::Result<Vec<String>> {
        let mut rules = self.with_added_rules(present)?;
        for rule in self.removed_rules.iter().flat_map(|text| list::split(text)) {
            // After the change, it is gone already.
            let _ = rules.remove(rule);
        }

        let mut warnings = Vec::new();
        for rule in self.added_rules.iter().flat_map(|text| list::split(text)) {
            let Some((earlier, reordered)) = rules.shadow_of(rule) else { continue };
            let list = format!("{HBA}={}", redaction::value(HBA, &reordered.text()));
            warnings.push(format!(
                "the access rule '{}' has no effect on the clients that the earlier '{}' matches. To put it first, run {}",
                redaction::value(HBA, rule),
                redaction::value(HBA, earlier),
                command!("systole database set {} {}", id, list)
            ));
            rules = reordered;
        }
        Ok(warnings)
    }
}

fn parse(id: &str, items: &[String]) -> anyhow::Result<Changes> {
    let usage = |reason: String| ErrorKind::Usage.error(reason);
    let mut parameters = BTreeMap::new();
    let mut settings = Vec::new();
    let mut added_rules = Vec::new();
    let mut removed_rules = Vec::new();
    for item in items {
        if let Some(text) = item.strip_prefix("hba+=") {
            added_rules.push(text.to_owned());
            continue;
        }
        if let Some(text) = item.strip_prefix("hba-=") {
            removed_rules.push(text.to_owned());
            continue;
        }

        let own = item.split_once('=').map(|(name, value)| (name.replace('-', "_"), value));
        if let Some((name, value)) = own.filter(|(name, _)| parameters::is_known(name)) {
            parameters::check(id, &name, value)?;
            parameters.insert(name, value.to_owned());
            continue;
        }
        let (name, value) = list::setting(item).map_err(usage)?;
        if list::MANAGED.contains(&name.as_str()) {
            return Err(ErrorKind::Invalid
                .error(format!("nothing was changed: {name} is managed by Systole")));
        }
        if name == "data_dir" {
            return Err(usage(format!(
                "data_dir is the same on all nodes, and cannot change while {id} runs. To move the data to another \
                 disk, mount that in its place, one node at a time: see \"Move to a larger disk\" in the manual"
            )));
        }
        parameters::check_command(&name, &value)?;
        let is_reset = item.ends_with('=');
        settings.push((name, if is_reset { None } else { Some(value) }));
    }
    Ok(Changes { parameters, settings, added_rules, removed_rules })
}

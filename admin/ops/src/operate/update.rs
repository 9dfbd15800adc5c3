//! Rolling updates: begins, resumes and aborts them. The DC executes them; see [`crm_procedures::update`].

mod progress;

use std::sync::Arc;
use std::time::Duration;

use admin_base::dates::Date;
use anyhow::{Error, bail};
use cib_model::update::Service;
use cib_model::{ResourceDef, ResourceKind};
use cib_xml::Doc;
use crm_procedures::update::{Record, stored};
use crm_procedures::{Facts, registry};
use crm_scheduler::{PlanFlags, schedule_model};
use serde::Deserialize;
use utoipa::ToSchema;

use crate::configure::{object, resource};
use crate::shared::edit::{difference, no_such, refused};
use crate::state::{settle, status};
use crate::writing::preview::{self, Changed};
use crate::writing::transaction::{Transaction, version};
use crate::{Cluster, ErrorKind, model_of};

pub use crm_procedures::update::Policy;
pub use crm_procedures::update::image::keep_digests;
pub use progress::{InstanceProgress, Phase, Progress, follow, latest};

/// The longest healthy time and deadline: one day.
const TIME_MAX_MS: u32 = 86_400_000;

/// Shorter than the time in which the web server must respond.
const EARLIER_CHANGES_WAIT: Duration = Duration::from_secs(45);

/// The settings of a rolling update.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(default, deny_unknown_fields)]
#[schema(as = RollingSettings)]
pub struct Settings {
    /// How long each instance must stay healthy; `10s` by default.
    pub healthy_time: Option<String>,
    /// The time limit for each step, including the healthy time; `5min` by default.
    pub deadline: Option<String>,
    /// Whether to pause once the first instance is healthy.
    pub pause_after_first: bool,
}

fn duration_ms(what: &str, text: Option<&str>, default: u32) -> anyhow::Result<u32> {
    let Some(text) = text else { return Ok(default) };
    let ms = match cib_model::parse_ms(text) {
        Some(_) if cib_model::misread_duration(text).is_some() => None,
        Some(ms) => u32::try_from(ms).ok(),
        // Pacemaker's syntax has no days.
        None => crate::configure::resource::words::sum_of_parts(text)
            .and_then(|ms| u32::try_from(ms).ok()),
    };
    let ms = ms.filter(|ms| *ms <= TIME_MAX_MS);
    ms.ok_or_else(|| {
        ErrorKind::Usage.error(format!(
            "the {what} '{text}' is not valid: use a whole number with one unit, such as 30s or 5min, up \
             to 24h"
        ))
    })
}

impl Settings {
    /// With `force`, the update ignores holds and `disruption-min-running`.
    ///
    /// # Errors
    /// If a duration is invalid.
    pub fn policy(&self, force: bool) -> anyhow::Result<Policy> {
        let default = Policy::default();
        let healthy_ms =
            duration_ms("healthy time", self.healthy_time.as_deref(), default.healthy_ms)?;
        let deadline_ms = duration_ms("deadline", self.deadline.as_deref(), default.deadline_ms)?;
        if deadline_ms <= healthy_ms {
            return Err(ErrorKind::Usage.error(format!(
                "the deadline ({} s) includes the healthy time ({} s), so it must be longer",
                seconds(deadline_ms),
                seconds(healthy_ms)
            )));
        }
        Ok(Policy {
            healthy_ms,
            deadline_ms,
            pause_after_first: self.pause_after_first,
            force,
            refresh: None,
        })
    }
}

fn seconds(ms: u32) -> f64 {
    f64::from(ms) / 1000.0
}

fn observe(cib: &Doc) -> Vec<Service> {
    crm_health::guard::observe_update(
        workloads_list::ALL,
        &Facts::hypothetical(Arc::new(cib.clone()), Date::now().time()),
    )
}

/// The ids of the clones, bundles and resources in them.
pub fn candidates(cib: &Doc) -> Vec<String> {
    let tops = cib_model::section(cib.root(), "resources").into_iter().flat_map(|s| s.children());
    let tops = tops.filter(|top| matches!(top.name(), "clone" | "master" | "bundle"));
    let all = tops.flat_map(|top| top.descendants());
    let all =
        all.filter(|e| matches!(e.name(), "clone" | "master" | "bundle" | "group" | "primitive"));
    all.filter_map(|element| element.attr("id").map(str::to_owned)).collect()
}

/// The CIB with a resource updated from tokens, as by `systole resource update`.
///
/// # Errors
/// If a token is invalid, or the resource has no instances.
pub fn with_words(cib: &Doc, id: &str, words: &[String]) -> anyhow::Result<Doc> {
    let element = resource::find(cib, id)?;
    if !candidates(cib).iter().any(|known| known == id) {
        return Err(ErrorKind::Usage.error(format!(
            "{id} is not a clone or bundle, or part of one, so it has no instances to update one at a \
             time; make the change without --rolling"
        )));
    }
    let mut after = preview::after(cib, &object::update(cib, element, words)?).map_err(refused)?;
    cib_store::Version::of(cib).write(&mut after);
    Ok(after)
}

/// The clone or bundle around a resource, if these tokens name an image by a tag, which may have moved.
pub fn refreshed_by(cib: &Doc, id: &str, words: &[String]) -> Option<String> {
    let names_tag = words.iter().any(|word| word.starts_with("image=") && !word.contains('@'));
    names_tag.then(|| crm_procedures::edit::outermost(cib, id).to_owned())
}

/// Lets the actions of an earlier change finish, such as the restart or reload after `secret set`. While they
/// are pending, [`plan`] cannot tell whether the instances are healthy.
pub fn await_earlier_changes(cluster: &mut Cluster) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    let is_updating = stored::read(&cib).is_some_and(|record| !record.state.has_ended());
    if cluster.is_live() && !is_updating && !settle::outstanding(&cib).is_empty() {
        // The remaining actions may concern other resources. If they matter, the plan names them.
        let _ = settle::settle(cluster, EARLIER_CHANGES_WAIT, |_| {});
    }
    Ok(())
}

/// A change, prepared as a rolling update.
pub struct Planned {
    /// The CIB to write.
    pub staged: Doc,
    /// The update's id; `None` if no instance needs new parameters, so that the change takes effect at once.
    pub id: Option<String>,
    pub effects: Vec<String>,
    pub warnings: Vec<String>,
}

/// Prepares the change from `before` to `after`.
///
/// # Errors
/// If an update is in progress, if the change cannot be made one instance at a time, or if the instances are not
/// healthy.
pub fn plan(before: &Doc, after: &Doc, policy: &Policy) -> anyhow::Result<Planned> {
    if before.root().attr("epoch").is_none() {
        return Err(ErrorKind::Denied.error("users with ACLs cannot make rolling updates"));
    }
    if let Some(other) = stored::read(before).filter(|record| !record.state.has_ended()) {
        return Err(ErrorKind::Exists.error(format!(
            "nothing was changed: a rolling update of {} is in progress; wait for it with 'systole update \
             show --follow', or run 'systole update abort'",
            other.subject()
        )));
    }
    let staged =
        stored::stage(before, after, policy.clone(), Date::now().epoch()).map_err(Error::msg)?;
    let Some((staged, mut record)) = staged else {
        ensure_no_restart(before, after)?;
        let effects = preview::effects(after);
        return Ok(Planned { staged: after.clone(), id: None, effects, warnings: Vec::new() });
    };
    if let Some(conflict) =
        registry::conflict(workloads_list::ALL, before, Date::now().time(), &record.claims(), None)
    {
        return Err(crate::writing::disruption::refusal(&[conflict]));
    }
    ensure_no_restart(before, &staged)?;
    record.expect(&observe(&staged));
    // The part of the change that takes effect at once may have monitors to reschedule.
    let mut unchanged = before.clone();
    crate::syntax::replace::copy_records(&mut unchanged, &staged);
    let (mut present, services) = (record.clone(), observe(&unchanged));
    present.expect(&services);
    let idle = present.targets.iter().find(|target| target.instances == 0);
    let idle = idle.map(|target| format!("no instance of {} is running", target.id));
    if let Some(why) = idle.or_else(|| crm_procedures::update::obstacle(&present, &services)) {
        return Err(ErrorKind::Refused.error(format!(
            "nothing was changed: {why}; resolve that first, or make the change without --rolling"
        )));
    }
    let mut effects = preview::effects(&staged);
    effects.extend(steps(&record));
    let warnings = warnings(before, after, &record);
    Ok(Planned {
        staged: stored::with_record(&staged, &record),
        id: Some(record.id),
        effects,
        warnings,
    })
}

/// Rejects a change whose immediate part interrupts instances, such as a new agent or template.
fn ensure_no_restart(before: &Doc, staged: &Doc) -> anyhow::Result<()> {
    let interrupted = |cib: &Doc| -> Vec<_> {
        let (model, now) = model_of(cib.clone());
        let plan = schedule_model(model, now, PlanFlags::for_live_cluster(), 0);
        let changes = plan.summary().iter().filter(|change| change.interrupts());
        changes.filter_map(|change| change.resource.clone()).collect()
    };
    let (anyway, view, kept) =
        (interrupted(before), status::view_of(before.clone()), candidates(staged));
    for id in interrupted(staged).into_iter().filter(|id| !anyway.contains(id)) {
        let names = [&*id, cib_model::base_name(&id)];
        let own = view.resources.iter().find(|rsc| *rsc.id == *id || names.contains(&&*rsc.def.id));
        let top = std::iter::successors(own, |rsc| Some(&view.resources[rsc.parent?])).last();
        if let Some(top) = top.filter(|top| kept.iter().any(|id| **id == *top.id)) {
            bail!(
                "nothing was changed: part of this change would interrupt {} at once. Only its own \
                 parameters and container settings can change one instance at a time; make the other \
                 changes separately, without --rolling",
                top.id
            );
        }
    }
    Ok(())
}

fn steps(record: &Record) -> Vec<String> {
    let pulls =
        record.images.iter().map(|image| format!("Pull {} on every eligible node", image.name));
    let updates = record.targets.iter().map(|target| {
        format!(
            "Update the instances of {} one at a time{}; each must stay healthy for {} s",
            target.id,
            if target.promoted > 0 { ", promoted ones last" } else { "" },
            seconds(record.policy.healthy_ms)
        )
    });
    let pause =
        record.policy.pause_after_first.then(|| "Pause after the first instance".to_owned());
    pulls.chain(updates).chain(pause).collect()
}

fn warnings(before: &Doc, after: &Doc, record: &Record) -> Vec<String> {
    fn unmonitored(def: &ResourceDef, into: &mut Vec<String>) {
        let is_monitored = def.ops.iter().any(|op| op.interval_ms > 0 && !op.disabled());
        if def.kind == ResourceKind::Primitive && !is_monitored {
            let id = &def.id;
            into.push(format!("{id} has no monitor, so only a failed start causes a rollback"));
        }
        def.children.iter().for_each(|child| unmonitored(child, into));
    }
    let (mut found, (model, _)) = (Vec::new(), model_of(after.clone()));
    let mut rest = [before.clone(), after.clone()];
    for target in &record.targets {
        let id = target.id.as_str();
        if target.instances == 1 {
            found.push(format!("{id} has one instance, so it is unavailable while that restarts"));
        }
        model
            .resources
            .iter()
            .filter(|def| *def.id == *id)
            .for_each(|def| unmonitored(def, &mut found));
        for cib in &mut rest {
            if let Ok(element) = resource::find(cib, id).map(|element| element.id()) {
                cib.detach(element);
            }
        }
    }
    if !preview::differences(&rest[0], &rest[1]).is_empty() {
        let subject = record.subject();
        found.push(format!(
            "changes outside {subject} take effect at once, and are not rolled back"
        ));
    }
    found
}

/// Writes the CIB that `next` derives from the current one. The write is conditional, because the DC and other
/// clients write the same record.
fn write(
    cluster: &mut Cluster,
    transaction: &Transaction,
    next: &mut dyn FnMut(&Doc) -> anyhow::Result<Doc>,
) -> anyhow::Result<()> {
    cluster.ensure_live()?;
    let strict =
        Transaction { is_strict: true, version: transaction.version.clone(), ..*transaction };
    let cib = strict.read(cluster)?;
    strict.commit(cluster, cib, &mut |_, cib| Ok(difference(cib, &next(cib)?))).map(drop)
}

/// Begins an update to the CIB that `wanted` derives and has validated. Returns [`Planned::id`].
///
/// # Errors
/// As [`plan`] and [`Transaction::commit`].
pub fn begin(
    cluster: &mut Cluster,
    transaction: &Transaction,
    policy: &Policy,
    wanted: &dyn Fn(&Doc) -> anyhow::Result<Doc>,
) -> anyhow::Result<Option<String>> {
    let mut id = None;
    write(cluster, transaction, &mut |cib| {
        let planned = plan(cib, &wanted(cib)?, policy)?;
        id = planned.id;
        Ok(planned.staged)
    })?;
    Ok(id)
}

/// Validates a change, begins it as an update, and reports its effects.
///
/// # Errors
/// As [`Transaction::predict`] and [`begin`].
pub fn apply(
    cluster: &mut Cluster,
    transaction: &Transaction,
    policy: &Policy,
    wanted: &dyn Fn(&Doc) -> anyhow::Result<Doc>,
) -> anyhow::Result<Changed> {
    await_earlier_changes(cluster)?;

    let before = transaction.read(cluster)?;
    let after = wanted(&before)?;
    let operation = difference(&before, &after);
    let mut changed = transaction.predict(&before, &operation)?;
    if !changed.changes.is_empty() {
        changed.warnings.extend(transaction.try_on_nodes(cluster, &before, &operation)?);
    }
    if !changed.changes.is_empty() || policy.refresh.is_some() {
        let planned = plan(&before, &after, policy)?;
        changed.effects = Some(planned.effects);
        changed.warnings.extend(planned.warnings);
        begin(cluster, transaction, policy, wanted)?;
    }
    Ok(changed)
}

/// An operator's decision about a rolling update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = RollingAction)]
pub enum Action {
    /// Continue a paused update or rollback, with the instances that are running now.
    Resume,
    /// Return all instances to the previous definition.
    Abort,
}

/// Resumes or aborts the update with this id.
///
/// # Errors
/// If that update is not in progress, or is not in a state for the action.
pub fn act(
    cluster: &mut Cluster,
    transaction: &Transaction,
    id: &str,
    action: Action,
) -> anyhow::Result<Changed> {
    let mut step = String::new();
    write(cluster, transaction, &mut |cib| {
        let record =
            stored::read(cib).filter(|record| record.id == id && !record.state.has_ended());
        let missing = || {
            no_such(format!("rolling update {id} is not in progress; see 'systole update show'"))
        };
        let mut record = record.ok_or_else(missing)?;
        match (action, record.paused.is_some()) {
            (Action::Resume, true) => record.resume(&observe(cib)),
            (Action::Resume, false) => bail!("the rolling update is not paused: {}", record.step()),
            (Action::Abort, _) if !record.state.has_failed() => {
                record.fail("an operator aborted the update".to_owned());
            }
            (Action::Abort, true) => {
                bail!("the rollback is paused; continue it with 'systole update resume'")
            }
            (Action::Abort, false) => {}
        }
        step = format!("rolling update of {}: {}", record.subject(), record.step());
        Ok(stored::with_record(cib, &record))
    })?;
    let (applied, version) = (!transaction.dry_run, version(&cluster.cib_root()?));
    Ok(Changed { applied, changes: vec![step], version, ..Changed::default() })
}

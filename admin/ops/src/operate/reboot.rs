//! Begins, shows, resumes and cancels a rolling reboot. The nodes carry it out; see [`crm_procedures::reboot`].

pub mod worker;

use admin_base::dates::Date;
use anyhow::{Context, Error};
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_api::secret::{Change, Place, Secret};
use crm_procedures::claims::Claims;
use crm_procedures::edit::{if_same_configuration, standby};
use crm_procedures::guard::{Disruption, Objection, listed};
use crm_procedures::observation::Observation;
use crm_procedures::reboot::{Phase, Reboot, record};
use crm_procedures::registry;
use crm_scheduler::overview::NodeSort;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::shared::clock::latest_time_s;
use crate::shared::edit::{self, no_such};
use crate::state::{facts, node};
use crate::writing::accounts::{self, Accounts};
use crate::writing::{disruption, preview};
use crate::{Cluster, ErrorKind, now_ms};

/// The default time limit of each phase, in seconds.
pub const TIMEOUT_S: u32 = 1800;
/// The private node attribute with the id of the last reboot that succeeded.
const SUCCEEDED: &str = "systole-reboot-succeeded";

/// A reboot to begin.
#[derive(Clone, Debug, Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields, default)]
#[schema(as = NewReboot)]
pub struct New {
    /// The nodes, in order.
    pub nodes: Vec<String>,
    /// Reboot all cluster nodes instead.
    pub all: bool,
    /// The time limit of each phase in seconds; the default is 1800.
    pub timeout_s: Option<u32>,
}

/// The preview of a reboot.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = RebootPlan)]
pub struct Plan {
    /// The nodes, in order.
    pub nodes: Vec<String>,
    /// The actions that would drain each node now.
    pub effects: Vec<String>,
    /// Nodes that are left out, and objections that are overridden.
    pub warnings: Vec<String>,
    #[serde(skip)]
    reboot: Reboot,
}

/// A reboot that is in progress or has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = RebootProgress)]
pub struct Progress {
    /// The time at which it began, in milliseconds since the epoch.
    pub id: u64,
    /// The nodes that have been rebooted.
    pub done: Vec<String>,
    /// The current node.
    pub node: String,
    /// The remaining nodes.
    pub pending: Vec<String>,
    /// `checking`, `draining`, `command`, `rebooting` or `recovering`.
    pub phase: String,
    /// Whether the reboot has stopped until it is resumed or cancelled.
    pub failed: bool,
    /// The node's current step, or the failure and its remedy.
    pub text: String,
}

fn read(cib: &Doc) -> anyhow::Result<Option<Reboot>> {
    record::read(cib).map_err(Error::msg)
}

fn now_s() -> u64 {
    now_ms() / 1000
}

/// Checks that the nodes can be rebooted.
///
/// # Errors
/// If quorum would be lost; without `force` also for a hold, a limit, or a service that cannot move.
pub fn plan(cluster: &mut Cluster, new: &New, force: bool) -> anyhow::Result<Plan> {
    cluster.ensure_live()?;
    let facts = facts::read(cluster)?;
    ensure_unclaimed(&facts.cib)?;
    if new.timeout_s == Some(0) {
        return Err(ErrorKind::Usage.error("the timeout must be at least 1 second"));
    }

    let renewed;
    let mut seen = crm_health::guard::observe(workloads_list::ALL, &facts);
    let (nodes, mut warnings) = select(cluster, &seen, new)?;
    let claims = Claims::to_drain(&nodes);
    let claimed = seen.services.iter().filter(|one| accounts::is_claimed(&facts.cib, &claims, one));
    if Accounts::default().renew(cluster, &facts.cib, claimed) {
        renewed = facts::read(cluster)?;
        seen = crm_health::guard::observe(workloads_list::ALL, &renewed);
    }

    let mut effects = Vec::new();
    for name in &nodes {
        let objections = seen.guard.objections(&Disruption::Drain { node: name.clone() });
        let refusal = format!("cannot reboot {name}: {}", listed(&objections));
        if !objections.iter().all(Objection::yields_to_force) {
            return Err(ErrorKind::Refused.error(refusal));
        }
        if !objections.is_empty() && !force {
            return Err(ErrorKind::Refused
                .error(format!("{refusal}; use --force on the command line to accept that")));
        }
        warnings.extend(objections.into_iter().map(|objection| objection.reason));

        let drained =
            edit::after(&facts.cib, &standby(&facts.cib, name, true)).map_err(edit::refused)?;
        effects.extend(preview::effects(&drained).iter().map(|line| format!("{name}: {line}")));
    }

    let (first, pending) = nodes.split_first().context("the cluster has no node to reboot")?;
    let ordinary = std::time::Duration::from_secs(TIMEOUT_S.into());
    let default_s = crate::shared::waits::for_services(&facts.cib, ordinary).as_secs();
    let reboot = Reboot {
        id: now_ms(),
        node: first.clone(),
        pending: pending.to_vec(),
        timeout_s: new.timeout_s.map_or(default_s, u64::from),
        is_forced: force,
        baseline: seen.redundancy.clone(),
        ..Reboot::default()
    };
    Ok(Plan { nodes, effects, warnings, reboot })
}

fn ensure_unclaimed(cib: &Doc) -> anyhow::Result<()> {
    if let Some(other) = progress(cib)? {
        return Err(
            ErrorKind::Exists.error(format!("another reboot has not finished: {}", other.text))
        );
    }
    match registry::conflict(
        workloads_list::ALL,
        cib,
        Date::now().time(),
        &Claims::exclusive(),
        None,
    ) {
        Some(conflict) => Err(disruption::refusal(&[conflict])),
        None => Ok(()),
    }
}

/// The nodes in order, and warnings about those that `all` leaves out.
fn select(
    cluster: &mut Cluster,
    seen: &Observation<'_>,
    new: &New,
) -> anyhow::Result<(Vec<String>, Vec<String>)> {
    let cib: &Doc = &seen.facts.cib;
    let info = cluster.info()?;
    let ring = cluster.membership()?;
    let view = crate::state::status::view_of(cib.clone());
    let has_promoted =
        |name: &str| seen.instances.iter().any(|one| one.node == name && one.is_promoted);

    let remote = view.nodes.iter().filter(|node| node.sort == NodeSort::Remote);
    let voters = ring.votes_only.iter().map(|(_, name)| name.clone());
    let others: Vec<String> = remote.map(|node| node.name.to_string()).chain(voters).collect();
    let unsupported =
        |name: &String| format!("{name} is not a full cluster node: reboot it by hand");
    let mut members: Vec<String> = info.nodes.iter().map(|(_, name, _)| name.clone()).collect();
    members.retain(|name| !others.contains(name));
    if new.all != new.nodes.is_empty() {
        return Err(
            ErrorKind::Usage.error("either name the nodes to reboot, or select all (--all)")
        );
    }
    if new.all {
        // The user's connection ends with the local node. Promoted instances should move as seldom as possible.
        members.sort_by_key(|name| (*name == info.name, has_promoted(name)));
        return Ok((members, others.iter().map(unsupported).collect()));
    }
    let mut nodes = Vec::new();
    for name in new.nodes.iter().map(|name| node::spelling(cib, &info, name)) {
        if !others.contains(&name) {
            node::id(cib, &info, &name)?;
        }
        if !members.contains(&name) {
            return Err(ErrorKind::Usage.error(unsupported(&name)));
        }
        if nodes.contains(&name) {
            return Err(ErrorKind::Usage.error(format!("{name} is named twice")));
        }
        nodes.push(name);
    }
    Ok((nodes, Vec::new()))
}

/// The command is stored as a secret, which only root can set. In the CIB, it would give root access to every
/// user who may change a cluster property.
fn command_place(id: u64) -> anyhow::Result<Place> {
    Place::new(record::BLOCK, &id.to_string()).map_err(Error::msg)
}

fn store_command(cluster: &mut Cluster, id: u64, command: Option<&str>) -> anyhow::Result<()> {
    let mut store = || {
        // A secret has one line.
        let line = command.map(serde_json::to_string).transpose()?;
        let value = line.map(Secret::new).transpose().map_err(Error::msg)?;
        cluster.ask(Request::KeepSecret(Change { place: command_place(id)?, value }))
    };
    store().map(drop).context("cannot store the command, which is sent to the nodes as a secret")
}

/// A command that cannot be deleted is never run again, because the next reboot has another id.
fn discard_command(cluster: &mut Cluster, reboot: &Reboot) {
    if reboot.has_command {
        let _ = store_command(cluster, reboot.id, None);
    }
}

/// Begins a reboot, and returns its id. Each node runs `command` with `sh` once it is drained.
///
/// # Errors
/// If another procedure has begun meanwhile, or a user other than root gives a command.
pub fn begin(cluster: &mut Cluster, plan: &Plan, command: Option<&str>) -> anyhow::Result<u64> {
    let latest_s = latest_time_s(&cluster.cib()?).unsigned_abs();
    let reboot = Reboot { has_command: command.is_some(), ..plan.reboot.resumed(latest_s) };
    if reboot.has_command {
        store_command(cluster, reboot.id, command)?;
    }
    create_record(cluster, &reboot).inspect_err(|_| discard_command(cluster, &reboot))?;
    Ok(reboot.id)
}

fn create_record(cluster: &mut Cluster, reboot: &Reboot) -> anyhow::Result<()> {
    let mut conflicts = 0;
    loop {
        let cib = cluster.cib()?;
        ensure_unclaimed(&cib)?;
        match cluster.write(if_same_configuration(&cib, record::create(reboot))) {
            Err(error) if ErrorKind::of(&error) == Some(ErrorKind::NotFound) => conflicts += 1,
            result => return result,
        }
        disruption::back_off(conflicts)?;
    }
}

/// The unfinished reboot, if there is one.
///
/// # Errors
/// If its record is damaged.
pub fn progress(cib: &Doc) -> anyhow::Result<Option<Progress>> {
    let Some(reboot) = read(cib)? else { return Ok(None) };
    let failed = reboot.failure_at(now_s()).is_some();
    let phase = match reboot.phase {
        Phase::Checking => "checking",
        Phase::Draining => "draining",
        Phase::Command => "command",
        Phase::Rebooting(_) => "rebooting",
        Phase::Recovering => "recovering",
    };
    let text = reboot.describe(now_s());
    let Reboot { id, done, node, pending, .. } = reboot;
    Ok(Some(Progress { id, done, node, pending, phase: phase.to_owned(), failed, text }))
}

/// Whether a reboot whose record is gone has succeeded, rather than been cancelled.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn has_succeeded(cluster: &mut Cluster, id: u64) -> anyhow::Result<bool> {
    let all = cluster.attributes(Some(SUCCEEDED.to_owned()), None)?;
    Ok(all.iter().any(|(_, _, value)| *value == id.to_string()))
}

/// Retries the phase that failed, and returns the reboot's id. `force` accepts the present redundancy.
///
/// # Errors
/// If there is no reboot.
pub fn resume(cluster: &mut Cluster, force: bool) -> anyhow::Result<u64> {
    // Only a user who sees the whole cluster can judge its redundancy.
    cluster.membership()?;
    let facts = facts::read(cluster)?;
    let old = read(&facts.cib)?.ok_or_else(|| no_such("there is no reboot to resume"))?;
    let has_failed = old.failure_at(now_s()).is_some();
    let latest_s = latest_time_s(&facts.cib).unsigned_abs();
    let mut new = if has_failed { old.resumed(latest_s) } else { old.clone() };
    if force {
        new.is_forced = true;
        new.baseline = crm_health::guard::observe(workloads_list::ALL, &facts).redundancy;
    }
    if new != old {
        cluster.write(record::replace(&old, new))?;
    }
    Ok(old.id)
}

/// Reboots no further node, and returns a message. A command or reboot that has started is not interrupted.
///
/// # Errors
/// If there is no reboot.
pub fn cancel(cluster: &mut Cluster) -> anyhow::Result<String> {
    let cib = cluster.cib()?;
    record::block(&cib).ok_or_else(|| no_such("there is no reboot to cancel"))?;
    let reboot = read(&cib).ok().flatten();
    match cluster.write(reboot.as_ref().map_or_else(record::delete, record::cancel)) {
        // ACLs may let a user end the reboot, but not write its result.
        Err(error) if ErrorKind::of(&error) == Some(ErrorKind::Denied) => {
            cluster.write(record::delete())?
        }
        result => result?,
    }

    let mut text = "Cancelled the reboot.".to_owned();
    if let Some(reboot) = reboot {
        discard_command(cluster, &reboot);
        if reboot.holds_standby() {
            let resume = command!("systole node unstandby {}", reboot.node);
            text += &format!(" {} stays in standby until you run {resume}.", reboot.node);
        }
    }
    Ok(text)
}

//! Applications: deploys, rolls back and removes them, and describes their state. The DC makes the changes; see
//! [`application_workload::deployment`].

mod command;
mod files;
mod handover;
mod new_data;
mod plan;
mod preview;
mod revive;
mod start_stop;
mod state;
mod survey;
mod values;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context;
use application_workload::Deployment;
use application_workload::application::{self, Definition};
use application_workload::deployment::Order;
use cib_model::container::{COMPLETION, JOB};
use cib_xml::Doc;
use common_text::command;
use crm_api::LogLine;
use crm_procedures::kinds::Work;
use crm_procedures::{Progress, State};

pub use application_compose::Source;
pub use application_workload::application::{containing, names};

pub use self::command::{Command, Ended, Stream, Streams, Target, node_of_command, run_command};
pub use self::files::{compose_file, ineffective_changes};
pub use self::new_data::order_imported_data;
pub use self::plan::{Plan, Settings, ensure_nothing_is_left_behind};
pub use self::start_stop::{start, stop};
pub use self::state::{
    Application, Replica, Revision, ServiceState, Volume, add_usage, list, of_bundle, show,
};
pub use self::survey::examine_nodes;
pub use self::values::{
    Stored, is_payload_part, payload_name, put_into_cib, remove_unused, stored_secret,
};
use crate::configure::resource;
use crate::records::logs;
use crate::shared::edit;
use crate::state::status;
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::preview::Changed;
use crate::writing::procedure::{self, Follower};
use crate::writing::transaction::{Transaction, version};
use crate::{Cluster, ErrorKind, now_ms};

fn find(cib: &Doc, name: &str) -> anyhow::Result<Definition> {
    let definition = Definition::of(cib, name, &[]);
    if definition.services.is_empty() {
        let known = names(cib);
        return Err(edit::unknown(
            "application",
            name,
            &Vec::from_iter(known.iter().map(String::as_str)),
        ));
    }
    Ok(definition)
}

/// The services of an application, or those with these names.
fn select(cib: &Doc, name: &str, services: &[String]) -> anyhow::Result<Vec<application::Service>> {
    let mut all = find(cib, name)?.services;
    let known: Vec<&str> = all.iter().map(|service| short_name(name, &service.id)).collect();
    if let Some(unknown) = services.iter().find(|service| {
        !known.contains(&short_name(name, service)) && !known.contains(&service.as_str())
    }) {
        return Err(edit::unknown("service", unknown, &known));
    }

    let is_named =
        |id: &str| services.iter().any(|wanted| wanted == id || wanted == short_name(name, id));
    all.retain(|service| services.is_empty() || is_named(&service.id));
    Ok(all)
}

/// As [`select`], for the verbs that start and stop services. It is an error to name a job.
fn select_without_jobs(
    cib: &Doc,
    name: &str,
    services: &[String],
) -> anyhow::Result<Vec<application::Service>> {
    let mut selected = select(cib, name, services)?;
    if !services.is_empty()
        && let Some(job) = selected.iter().find(|service| service.is_job())
    {
        let reason = format!(
            "{} is a job, which runs only during a deployment, or with 'systole app run'",
            job.id
        );
        return Err(ErrorKind::Usage.error(reason));
    }

    selected.retain(|service| !service.is_job());
    Ok(selected)
}

/// A service's name in the Compose file.
fn short_name<'a>(application: &str, id: &'a str) -> &'a str {
    id.strip_prefix(application).and_then(|rest| rest.strip_prefix('-')).unwrap_or(id)
}

/// The nodes on which a bundle has a container.
pub fn nodes_running(cib: &Doc, id: &str) -> Vec<String> {
    let view = status::view_of(cib.clone());
    let containers =
        view.resources.iter().filter(|rsc| cib_model::container::bundle_of(&rsc.id) == Some(id));
    containers.flat_map(|rsc| &rsc.nodes).map(|node| view.nodes[*node].name.to_string()).collect()
}

/// # Errors
/// On a remote node, whose cluster may run Pacemaker.
pub fn ensure_supported(cluster: &mut Cluster) -> anyhow::Result<()> {
    if cluster.is_live() && cluster.procedures()?.is_none() {
        let reason = "a Compose file can be deployed or imported only on a cluster node";
        return Err(ErrorKind::Incompatible.error(reason));
    }
    Ok(())
}

/// False for a CIB in a file, and for a cluster whose ring is known not to be encrypted.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn can_store_secrets(cluster: &mut Cluster) -> anyhow::Result<bool> {
    if !cluster.is_live() {
        return Ok(false);
    }
    let conf = crate::shared::corosync_conf::running_conf(&cluster.info()?);
    Ok(!conf.is_ok_and(|(_, config)| !config.totem.encrypted))
}

/// Describes the services that would no longer find their data after an import.
pub fn data_left_behind(before: &Doc, after: &Doc, source: &Source) -> Vec<String> {
    let [previous, mut wanted] =
        [before, after].map(|cib| Definition::of(cib, &source.name, &source.services));
    wanted.services.retain(|service| source.services.contains(&service.id));
    preview::data_left_behind(before, source, &previous, &wanted)
}

/// Keeps the present definition of each service that would no longer find its data in `wanted`. Returns one line
/// for each.
pub(crate) fn keep_with_data(live: &Doc, wanted: &mut Doc) -> Vec<String> {
    let mut kept = Vec::new();
    for name in names(live) {
        let present = Definition::of(live, &name, &[]);
        let asked = Definition::of(wanted, &name, &present.ids());
        let source = Source { name, ..Source::default() };

        for service in &asked.services {
            let Some(own) = present.get(&service.id).filter(|own| *own != service) else {
                continue;
            };
            let alone = Definition { services: vec![service.clone()] };
            let Some(reason) = preview::data_left_behind(live, &source, &present, &alone).pop()
            else {
                continue;
            };

            let fitting = Definition { services: vec![own.clone()] }.fitting(wanted);
            fitting.services[0].put(wanted, &[service]);
            kept.push(format!(
                "service {} is not changed: {reason} (use 'systole app deploy --force')",
                own.id
            ));
        }
    }
    kept
}

/// Gives the services of a plan that are down a new try, as a restart policy that has given up on them would not.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn revive(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<()> {
    let name = &plan.order.application;
    if !cluster.is_live() || !names(&cluster.cib()?).contains(name) {
        return Ok(());
    }

    // A deployment clears the failures of the services that it changes, once they have their new definition.
    let Order { previous, wanted, .. } = &plan.order;
    for service in show(cluster, name)?.services {
        if revive::is_incomplete(&service) && previous.get(&service.id) == wanted.get(&service.id) {
            revive::clear_failures(cluster, &service)?;
        }
    }
    Ok(())
}

/// Call once the cluster has a plan's definition. Waits for services that are coming up, and returns warnings.
///
/// # Errors
/// If the application does not run as it is configured: a service is down, or its replicas have different versions.
pub fn ensure_running(cluster: &mut Cluster, plan: &Plan) -> anyhow::Result<Vec<String>> {
    if !cluster.is_live() || plan.order.wanted.services.is_empty() {
        return Ok(Vec::new());
    }

    let name = &plan.order.application;
    let update = crm_procedures::update::stored::read(&cluster.cib()?)
        .filter(|record| !record.state.has_ended());
    let mut targets = update.iter().flat_map(|record| &record.targets);
    if let Some(target) = targets.find(|target| plan.order.wanted.get(&target.id).is_some()) {
        let reason =
            format!("a rolling update of {} has not ended; see 'systole update show'", target.id);
        return Err(ErrorKind::Refused.error(reason));
    }

    // A rollback can return to the import of an earlier release, which is no application.
    if !names(&cluster.cib()?).contains(name) {
        return Ok(Vec::new());
    }
    let services = revive::await_services(cluster, name, |_| true)?;
    let in_state = |state: &str| {
        let found = services.iter().filter(|service| service.state == state);
        Vec::from_iter(found.map(|service| describe_problem(name, service)))
    };
    let down = in_state("down");
    anyhow::ensure!(down.is_empty(), "{name} has this definition, but {}", down.join("; "));
    Ok(in_state("degraded"))
}

fn describe_problem(application: &str, service: &ServiceState) -> String {
    let ServiceState { id, state, problem, .. } = service;
    match problem {
        Some(problem) => format!("{id} is {state}: {problem}"),
        None => format!("{id} is {state}; see {}", command!("systole app status {}", application)),
    }
}

/// The outcome of a deployment, rollback or removal.
pub struct Deployed {
    pub summary: String,
    /// Containers that had to be killed, or that have exited.
    pub warnings: Vec<String>,
}

/// Carries out a plan. With `detach`, returns once the cluster has accepted it.
///
/// # Errors
/// If it is refused, or fails and is undone. The error has the last lines of the container that failed.
pub fn run(
    cluster: &mut Cluster,
    plan: &Plan,
    policy: DisruptionPolicy,
    detach: bool,
    on_step: &mut dyn FnMut(&str),
) -> anyhow::Result<Deployed> {
    cluster.ensure_live()?;
    ensure_supported(cluster)?;
    let work = Work::new(Deployment::new(plan.order.clone()));
    let began_ms = now_ms();

    new_data::order_deployed_data(cluster, &plan.order, &work)?;
    let stored = Stored::store(cluster, &plan.source)?;
    let is_enough = |progress: &Progress| detach && progress.state == State::Running;
    let follower = Follower { on_step, is_enough: &is_enough, timeout: plan.longest_step() };
    let result = procedure::run(cluster, work, policy, follower);
    stored.conclude(cluster, result.is_ok());

    match result {
        Ok(progress) if detach => Ok(Deployed {
            summary: format!("the {} has begun", progress.title),
            warnings: Vec::new(),
        }),
        Ok(progress) => {
            let warnings = [kills(cluster, plan, began_ms), exits(cluster, plan)].concat();
            Ok(Deployed { summary: progress.summary, warnings })
        }
        Err(error) => Err(with_evidence(cluster, plan, began_ms, error)),
    }
}

/// Begins a rollback, or only previews it. `revision` is as for [`Plan::rollback`].
///
/// # Errors
/// As [`Plan::rollback`] and [`run`].
pub fn begin_rollback(
    cluster: &mut Cluster,
    transaction: &Transaction,
    name: &str,
    revision: Option<u64>,
) -> anyhow::Result<Changed> {
    let before = transaction.read(cluster)?;
    let plan = Plan::rollback(&before, name, revision, &Settings::default())?;

    let applied = plan.has_work() && !transaction.dry_run;
    if applied {
        run(cluster, &plan, transaction.policy, true, &mut |_| {})?;
    }
    let version = if applied { version(&cluster.cib_root()?) } else { version(&before) };
    Ok(Changed {
        applied,
        changes: plan.changes,
        effects: Some(plan.effects),
        warnings: plan.warnings,
        version,
        ..Changed::default()
    })
}

fn kills(cluster: &mut Cluster, plan: &Plan, since_ms: u64) -> Vec<String> {
    let ids = plan.order.wanted.ids();
    let Ok(logs) = logs::of_all(cluster, &plan.order.application, &ids, None, logs::LINES * 10)
    else {
        return Vec::new();
    };

    let recent =
        logs.lines.into_iter().filter(|line| line.level == "warning" && line.at_ms >= since_ms);
    recent
        .filter_map(|line| {
            Some(format!("{}: {}", line.node, cib_model::agent_log::warning(&line.text, "stop")?))
        })
        .collect()
}

/// A service that may exit counts as healthy afterwards, but its command may just have printed a usage message.
fn exits(cluster: &mut Cluster, plan: &Plan) -> Vec<String> {
    let may_exit = |id: &str| {
        let completion =
            plan.order.wanted.get(id).and_then(|service| service.parameter(COMPLETION));
        completion.is_some_and(|completion| completion != JOB)
    };
    let name = &plan.order.application;
    let mut services = show(cluster, name).map(|found| found.services).unwrap_or_default();
    services.retain(|service| may_exit(&service.id));
    add_usage(cluster, &mut services);

    services
        .retain(|service| service.replicas.iter().any(|replica| replica.state == LogLine::EXITED));
    let describe = |service: &ServiceState| {
        format!(
            "{} has exited with status 0, and is not restarted; see {}",
            service.id,
            command!("systole app logs {}", name)
        )
    };
    services.iter().map(describe).collect()
}

/// Adds what else has happened during a failed deployment to its error.
fn with_evidence(
    cluster: &mut Cluster,
    plan: &Plan,
    began_ms: u64,
    error: anyhow::Error,
) -> anyhow::Error {
    /// The clocks of the nodes may differ.
    const MARGIN_MS: u64 = 2000;

    let reason = error.to_string();
    let since_ms = began_ms.saturating_sub(MARGIN_MS);
    let history = cluster.fencing_history().unwrap_or_default();

    let mut evidence = Vec::new();
    evidence.extend(fences(history.iter().map(|(record, _)| record), since_ms));
    evidence.extend(last_lines(cluster, plan, since_ms, &reason));
    if evidence.is_empty() {
        return error;
    }

    let text = format!("{reason}\n{}", evidence.join("\n"));
    edit::refusal(crate::shared::error::exit_status(&error).unwrap_or(crm_api::exit::ERROR), text)
}

/// Names the nodes that have been fenced since then, as happens if a container cannot be stopped.
fn fences<'a>(
    history: impl Iterator<Item = &'a crm_fencer::Record>,
    since_ms: u64,
) -> Option<String> {
    let mut nodes = BTreeSet::new();
    for record in history {
        let is_fenced = record.action.cuts_off() && record.state == crm_fencer::State::Done;
        if is_fenced && record.at_s >= since_ms / 1000 {
            nodes.insert(record.target.as_str());
        }
    }

    if nodes.is_empty() {
        return None;
    }
    Some(format!("Fenced meanwhile: {}; see 'systole incident'", Vec::from_iter(nodes).join(", ")))
}

/// The output of the container that `reason` names.
fn last_lines(cluster: &mut Cluster, plan: &Plan, since_ms: u64, reason: &str) -> Option<String> {
    let ids = plan.order.wanted.ids();
    // One id may be the beginning of another.
    let named = ids
        .iter()
        .filter_map(|id| Some((reason.find(id.as_str())?, std::cmp::Reverse(id.len()), id)))
        .min();
    let (.., id) = named?;

    let excerpt = logs::last_failure_of(cluster, id).filter(|excerpt| excerpt.at_ms >= since_ms)?;
    Some(format!("Last lines of {}:\n  {}", excerpt.source(), excerpt.lines.join("\n  ")))
}

/// Restarts the services of an application, or the named ones, in the order of their dependencies. Replicas restart
/// one at a time, tasks run again, and jobs do not. A service that is down is started.
///
/// # Errors
/// If a restart is refused or fails. The remaining services are left running.
pub fn restart(
    cluster: &mut Cluster,
    name: &str,
    services: &[String],
    timeout: Duration,
    policy: DisruptionPolicy,
    on_step: &mut dyn FnMut(&str),
) -> anyhow::Result<Vec<String>> {
    let mut selected = select_without_jobs(&cluster.cib()?, name, services)?;
    selected.retain(|service| !services.is_empty() || !service.is_disabled());
    if selected.is_empty() {
        return Err(ErrorKind::Refused.error(format!(
            "no service of {name} is running; start them with {}",
            command!("systole app start {}", name)
        )));
    }

    on_step("Each service gets a new container, so only the files in its volumes are kept");
    for service in &selected {
        let id = &service.id;
        let context = || format!("the restart of {name} stopped at {id}");
        if start_if_down(cluster, name, id, on_step).with_context(context)? {
            continue;
        }

        let restart = |cluster: &mut Cluster| {
            if service.replicas() > 1 {
                return resource::restart_rolling(cluster, id, timeout, policy, on_step);
            }
            on_step(&format!("Restarting {id}"));
            resource::restart_to_the_end(cluster, id, timeout, policy)
        };
        revive::with_completion_forgotten(cluster, service, restart).with_context(context)?;
    }
    Ok(selected.into_iter().map(|service| service.id).collect())
}

/// Starts the replicas that a service lacks. Returns whether it had none, so that all of them are new.
fn start_if_down(
    cluster: &mut Cluster,
    application: &str,
    id: &str,
    on_step: &mut dyn FnMut(&str),
) -> anyhow::Result<bool> {
    let mut services = show(cluster, application)?.services.into_iter();
    let Some(before) = services.find(|service| service.id == id).filter(revive::is_incomplete)
    else {
        return Ok(false);
    };

    on_step(&format!("Starting what {id} lacks"));
    revive::clear_failures(cluster, &before)?;
    let after = revive::await_services(cluster, application, |service| service.id == id)?;
    if let Some(service) = after.iter().find(|service| service.running == 0) {
        anyhow::bail!(describe_problem(application, service));
    }
    Ok(before.running == 0)
}

/// The last lines of an application's services, or of the named ones.
///
/// # Errors
/// As [`logs::of`].
pub fn logs(
    cluster: &mut Cluster,
    name: &str,
    services: &[String],
    node: Option<&str>,
    count: u32,
) -> anyhow::Result<logs::Logs> {
    let ids: Vec<String> =
        select(&cluster.cib()?, name, services)?.into_iter().map(|service| service.id).collect();
    logs::of_all(cluster, name, &ids, node, count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_fences_during_the_deployment_are_named() {
        let record = |(target, action, state, at_s): (&str, &str, &str, u64)| {
            let json = serde_json::json!({
                "id": {"owner": "n1", "incarnation": 1, "asked_by": "n1", "number": 1},
                "target": target, "action": action, "incarnation": null, "client": "dc",
                "state": state, "cause": null, "device": "bmc", "executor": null, "at_s": at_s
            });
            serde_json::from_value::<crm_fencer::Record>(json).unwrap()
        };
        let history = [
            ("earlier", "reboot", "Done", 9),
            ("unfenced", "on", "Done", 11),
            ("awaited", "reboot", "Pending", 11),
            ("n2", "reboot", "Done", 11),
        ];
        let history = history.map(record);

        assert_eq!(
            fences(history.iter(), 10_000).unwrap(),
            "Fenced meanwhile: n2; see 'systole incident'"
        );
        assert_eq!(fences(history.iter(), 12_000), None);
    }
}

//! The other units that do a unit's work: the instances behind a wrapper, its sockets, and the job of a timer.
//!
//! Invariant: a unit has stopped only if all its parts have, and a wrapper runs only if its workers do. A unit that
//! is a resource itself is never a part.

use crm_executor::{Outcome, code};
use crm_host::guard::{Family, may_guard};
use tokio::time::sleep;

use super::protocol::{Activity, UNIT};
use super::service::Service;
use super::unit::{Unit, property};
use super::{
    POLL_INTERVAL, failed, is_success, jobs, journal, leftovers, runs_once_settled, wanted,
};

/// Targets can nest without a limit.
const PARTS_MAX: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It starts and stops with the unit.
    Worker,
    /// It stops with the unit, but something else starts it.
    Follower,
    /// A socket or path that starts the unit.
    Trigger,
    /// What the unit starts, if that is a timer, path, socket or automount.
    Job,
}

pub(super) struct Part {
    pub(super) unit: Unit,
    pub(super) role: Role,
}

/// The units in some of a unit's lists of dependencies.
pub(super) async fn related(unit: &Unit, lists: &[&'static str]) -> zbus::Result<Vec<String>> {
    let mut names = Vec::new();
    for list in lists {
        let value = property(&unit.bus, &unit.path, UNIT, list).await?;
        names.extend(Vec::<String>::try_from(value)?);
    }
    Ok(names)
}

fn kind(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or_default()
}

async fn direct_parts(unit: &Unit) -> zbus::Result<Vec<(String, Role)>> {
    let mut found = Vec::new();
    let members = related(unit, &["ConsistsOf"]).await?;
    let bound = related(unit, &["BoundBy"]).await?;

    if matches!(kind(&unit.name), "timer" | "path" | "socket" | "automount") {
        found.extend(related(unit, &["Triggers"]).await?.into_iter().map(|job| (job, Role::Job)));
    } else {
        // A timer may go on elapsing. A socket or path would retry a skipped start until it fails.
        let mut triggers = related(unit, &["TriggeredBy"]).await?;
        triggers.retain(|name| matches!(kind(name), "socket" | "path"));
        found.extend(triggers.into_iter().map(|name| (name, Role::Trigger)));
    }
    if members.is_empty() && bound.is_empty() {
        return Ok(found);
    }

    let pulled_in = related(unit, &["Wants", "Requires", "BindsTo"]).await?;
    for name in members.iter().chain(&bound) {
        if pulled_in.contains(name) {
            found.push((name.clone(), Role::Worker));
        } else if members.contains(name) {
            found.push((name.clone(), Role::Follower));
        }
    }
    Ok(found)
}

pub(super) async fn of(unit: &Unit) -> zbus::Result<Vec<Part>> {
    let mut parts: Vec<Part> = Vec::new();
    let mut open = direct_parts(unit).await?;
    open.reverse();

    while let Some((name, role)) = open.pop()
        && parts.len() < PARTS_MAX
    {
        let is_known = name == unit.name || parts.iter().any(|part| part.unit.name == name);
        if is_known || !may_guard(&name) || wanted::is_resource(&name) {
            continue;
        }
        let part = Unit::load(&name).await?;
        if role == Role::Worker && kind(&name) == "target" {
            open.extend(direct_parts(&part).await?);
        }
        parts.push(Part { unit: part, role });
    }
    Ok(parts)
}

/// How much a unit's own state says about its service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// It has a process, or is a timer, mount or the like.
    Real,
    /// It stays active after its commands have ended.
    Script,
    /// A target, or a service that only runs `true`.
    Wrapper,
    /// A `Type=oneshot` service that is inactive again after its commands.
    Task,
}

async fn shape(unit: &Unit) -> zbus::Result<Shape> {
    if kind(&unit.name) == "target" {
        return Ok(Shape::Wrapper);
    }
    Ok(match Service::read(unit).await? {
        Some(service) if service.is_task() => Shape::Task,
        Some(service) if service.does_nothing() => Shape::Wrapper,
        Some(service) if service.remains_after_exit => Shape::Script,
        _ => Shape::Real,
    })
}

/// Whether a unit runs only if its workers do.
pub(super) async fn is_wrapper(unit: &Unit) -> zbus::Result<bool> {
    Ok(matches!(shape(unit).await?, Shape::Script | Shape::Wrapper))
}

/// The template whose instances are parts of a service, such as `postgresql@.service`.
async fn template(id: &str) -> zbus::Result<Option<String>> {
    let Some(stem) = id.strip_suffix(".service").filter(|stem| !stem.contains('@')) else {
        return Ok(None);
    };
    // systemd loads only instances.
    let sample = Unit::load(&format!("{stem}@systole.service")).await?;
    let is_part = related(&sample, &["PartOf"]).await?.iter().any(|whole| whole == id);
    Ok(is_part.then(|| format!("{stem}@.service")))
}

/// What a guard of the unit has to cover. systemd starts what a unit pulls in even if it skips the unit itself.
pub(super) async fn family(name: &str) -> zbus::Result<Family> {
    let unit = Unit::load(name).await?;
    let id = unit.id().await?;

    let mut names = Vec::from_iter(template(&id).await?);
    for Part { unit: part, role } in of(&unit).await? {
        // A socket with `Accept=yes` has an instance for each connection.
        let is_connection = kind(&id) == "socket" && !id.contains('@') && part.name.contains('@');
        if role != Role::Follower && !is_connection {
            names.push(part.name);
        }
    }
    Ok(Family { id, parts: names })
}

/// Why the cluster could not tell whether a unit's service runs, with the unit to use instead.
pub(super) async fn flaw(unit: &Unit) -> zbus::Result<Option<String>> {
    let name = &unit.name;
    match shape(unit).await? {
        Shape::Real | Shape::Script => Ok(None),
        Shape::Task => {
            let remedy = match related(unit, &["TriggeredBy"]).await?.first() {
                Some(trigger) => format!("use systemd:{trigger}"),
                None => "give it RemainAfterExit=yes, or manage a timer that starts it".to_owned(),
            };
            Ok(Some(format!(
                "{name} has Type=oneshot, so it counts as failed as soon as its commands have ended: {remedy}"
            )))
        }
        Shape::Wrapper => {
            let parts = of(unit).await?;
            if let Some(reason) = lack_of_instances(unit, &parts).await? {
                return Ok(Some(reason));
            }
            if parts.iter().any(|part| part.role == Role::Worker) {
                return Ok(None);
            }

            let mut loose = related(unit, &["Wants", "Requires"]).await?;
            loose.retain(|other| {
                kind(other) == "service" && may_guard(other) && !wanted::is_resource(other)
            });
            Ok(loose.first().map(|other| {
                format!(
                    "{name} has no process, and its stop would leave {other} running: use systemd:{other}, or give \
                     that unit PartOf={name}"
                )
            }))
        }
    }
}

async fn lack_of_instances(wrapper: &Unit, parts: &[Part]) -> zbus::Result<Option<String>> {
    if parts.iter().any(|part| part.role == Role::Worker) {
        return Ok(None);
    }
    let Some(template) = template(&wrapper.id().await?).await? else { return Ok(None) };

    let pattern = template.replace("@.service", "@INSTANCE");
    let instance = parts.iter().map(|part| &part.unit.name).find(|name| name.contains('@'));
    Ok(Some(format!(
        "{} is a wrapper with no process, and starts no instance of {template}: use systemd:{}",
        wrapper.name,
        instance.unwrap_or(&pattern)
    )))
}

/// The workers of a unit, by whether they run.
#[derive(Default)]
struct Workers {
    up: Vec<String>,
    down: Vec<String>,
}

/// Leaves out the workers that are not meant to keep running.
async fn workers(parts: &[Part]) -> zbus::Result<Workers> {
    let mut workers = Workers::default();
    for Part { unit, .. } in parts.iter().filter(|part| part.role == Role::Worker) {
        if kind(&unit.name) == "target" || shape(unit).await? == Shape::Task {
            continue;
        }
        if runs_once_settled(unit).await? {
            workers.up.push(unit.name.clone());
        } else if unit.load_state().await? == "loaded" && !unit.is_skipped().await? {
            workers.down.push(unit.name.clone());
        }
    }
    Ok(workers)
}

/// The result of a monitor, given whether the unit itself is active.
pub(super) async fn monitor(unit: &Unit, is_active: bool) -> zbus::Result<Outcome> {
    let name = &unit.name;
    let own = Outcome::done(if is_active { code::OK } else { code::NOT_RUNNING });
    let parts = of(unit).await?;

    for Part { unit: part, role } in &parts {
        let other = &part.name;
        match role {
            Role::Job if !is_active && part.activity().await? != Activity::Down => {
                return Ok(failed(format!("{name} is stopped, but {other} still runs")));
            }
            Role::Trigger if is_active && has_lost_trigger(part).await? => {
                return Ok(failed(format!("{other} of {name} has failed; {}", journal(other))));
            }
            _ => {}
        }
    }

    if !parts.iter().any(|part| part.role == Role::Worker) {
        return Ok(own);
    }
    let shape = shape(unit).await?;
    if matches!(shape, Shape::Real | Shape::Task) {
        return Ok(own);
    }

    let Workers { up, down } = workers(&parts).await?;
    Ok(match (up.first(), down.first()) {
        (None, None) => own,
        (Some(_), None) if is_active || shape == Shape::Wrapper => Outcome::done(code::OK),
        (Some(other), None) => failed(format!("{name} is stopped, but {other} still runs")),
        (None, Some(_)) if !is_active || shape == Shape::Wrapper => {
            Outcome::done(code::NOT_RUNNING)
        }
        (_, Some(other)) => {
            failed(format!("{other}, a part of {name}, is not running; {}", journal(other)))
        }
    })
}

async fn has_lost_trigger(trigger: &Unit) -> zbus::Result<bool> {
    Ok(trigger.active_state().await? == "failed" && is_enabled(trigger).await?)
}

async fn is_enabled(trigger: &Unit) -> zbus::Result<bool> {
    Ok(!related(trigger, &["WantedBy", "RequiredBy"]).await?.is_empty())
}

/// Starts the enabled sockets and paths of a unit, which its guard has kept from starting at boot. Returns a failure.
pub(super) async fn start_triggers(unit: &Unit) -> zbus::Result<Option<Outcome>> {
    for Part { unit: trigger, role } in of(unit).await? {
        // systemd refuses to start the socket of a service that is running.
        if role != Role::Trigger
            || !is_enabled(&trigger).await?
            || unit.activity().await? != Activity::Down
        {
            continue;
        }
        let result = jobs::run(&trigger, "start").await?;
        if !is_success(&result) {
            let name = &trigger.name;
            let reason = format!("{name} did not start (job {result}); {}", journal(name));
            return Ok(Some(failed(reason)));
        }
    }
    Ok(None)
}

/// The outcome of a start whose job is done.
pub(super) async fn after_start(unit: &Unit) -> zbus::Result<Outcome> {
    let shape = shape(unit).await?;
    if matches!(shape, Shape::Real | Shape::Task) {
        return Ok(Outcome::done(code::OK));
    }

    let parts = of(unit).await?;
    if shape == Shape::Wrapper
        && let Some(reason) = lack_of_instances(unit, &parts).await?
    {
        return Ok(failed(reason));
    }
    Ok(match workers(&parts).await?.down.first() {
        Some(other) => {
            failed(format!("{other}, a part of {}, did not start; {}", unit.name, journal(other)))
        }
        None => Outcome::done(code::OK),
    })
}

/// Stops the parts with one of these roles. Returns the first failure.
pub(super) async fn stop(parts: &[Part], roles: &[Role]) -> zbus::Result<Option<Outcome>> {
    for Part { unit, .. } in parts.iter().filter(|part| roles.contains(&part.role)) {
        let before = unit.activity().await?;
        if before != Activity::Down || jobs::has_start_job(unit).await? {
            let result = jobs::run(unit, "stop").await?;
            if !is_success(&result) {
                let name = &unit.name;
                let reason = format!("{name} did not stop (job {result}); {}", journal(name));
                return Ok(Some(failed(reason)));
            }
        }
        while unit.activity().await? != Activity::Down {
            sleep(POLL_INTERVAL).await;
        }

        let outcome = leftovers::after_stop(unit, before).await?;
        if outcome.code != code::OK {
            return Ok(Some(outcome));
        }
    }
    Ok(None)
}

/// Kills a unit and its parts.
pub(super) async fn force_stop(unit: &Unit) -> zbus::Result<Outcome> {
    let parts = of(unit).await?;
    let own = leftovers::force_stop(unit).await?;

    for part in &parts {
        if part.unit.active_state().await? == "inactive" {
            continue;
        }
        let outcome = leftovers::force_stop(&part.unit).await?;
        if outcome.code != code::OK {
            return Ok(outcome);
        }
    }
    Ok(own)
}

/// The units whose end is a failure of this one.
pub(super) async fn watched(unit: &Unit) -> zbus::Result<Vec<String>> {
    let parts = of(unit).await?;
    if !parts.iter().any(|part| part.role == Role::Worker) {
        return Ok(vec![unit.name.clone()]);
    }

    let shape = shape(unit).await?;
    let mut names = match shape {
        Shape::Real | Shape::Task => Vec::new(),
        Shape::Script | Shape::Wrapper => {
            let Workers { up, down } = workers(&parts).await?;
            [up, down].concat()
        }
    };
    if shape != Shape::Wrapper || names.is_empty() {
        names.push(unit.name.clone());
    }
    Ok(names)
}

//! Keeps this host's guards as [`crm_host::guard`] has decided, and grants the permits.
//!
//! Invariant: a unit has its permit from the cluster's start, or from a monitor that finds it running, until the
//! cluster's stop. Permits do not depend on guards, so a guard can come and go while its unit runs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use crm_executor::{Operation, Outcome, code};
use crm_host::guard::{Family, Guards, files, may_guard, units_of};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, warn};

use super::bus::Bus;
use super::parts::{self, Role};
use super::protocol::Activity;
use super::reconnect::is_interruption;
use super::unit::Unit;
use super::wanted::{WANTED, is_resource};
use super::{BOOTED, failed, jobs};
use crate::tasks;

/// The pause after systemd or the disk has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// The shortest pause between two looks at all units.
const RELOAD_PAUSE_MIN: Duration = Duration::from_secs(1);
/// The longest that a question to systemd delays the result of an OCF agent.
const QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// The units that have a permit only because they were given back.
static GIVEN_BACK: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

fn given_back() -> MutexGuard<'static, BTreeSet<String>> {
    GIVEN_BACK.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Makes these the guards of this host, in the background. Needs a runtime.
pub fn configure(guards: Guards) {
    static TASK: Once = Once::new();
    if !Path::new(BOOTED).exists() {
        return;
    }

    // A permit takes effect at once, and also if `/run` is too full for systemd to reload.
    let former = WANTED.borrow().clone();
    for unit in former.guarded.difference(&guards.guarded) {
        let mut given_back = given_back();
        if !files::has_permit(unit) && files::permit(unit).is_ok() {
            given_back.insert(unit.clone());
        }
    }
    for unit in &guards.guarded {
        let mut given_back = given_back();
        if given_back.remove(unit) {
            revoke(unit);
        }
    }

    if *former != guards {
        WANTED.send_replace(Arc::new(guards));
    }
    TASK.call_once(|| drop(tasks::spawn(keep_installed())));
}

/// Follows the configuration, and systemd's reloads: a package may have added a socket or an alias.
async fn keep_installed() {
    let mut wanted = WANTED.subscribe();
    let mut installer = Installer::default();
    let mut reloads = None;
    let mut has_warned = false;

    loop {
        let guards = wanted.borrow_and_update().clone();
        let began = Instant::now();
        if reloads.is_none() && !guards.guarded.is_empty() {
            reloads = Bus::shared().await.ok().map(|bus| (bus.signals.reloads(), bus));
            installer.families.clear();
        }

        if let Err(error) = installer.install(&guards).await {
            if !has_warned {
                warn!("cannot ensure that only the cluster starts its units: {error}; retrying");
            }
            has_warned = true;
            let _ = timeout(RETRY_PAUSE, wanted.changed()).await;
            continue;
        }
        has_warned = false;

        // Each start and stop of a unit causes a reload. This leaves most of systemd's time to those.
        let pause = RELOAD_PAUSE_MIN.max(began.elapsed() * 10);
        let has_reloaded = async {
            sleep(pause).await;
            match &mut reloads {
                Some((reloads, bus)) => tokio::select! {
                    _ = reloads.changed() => {}
                    () = bus.signals.until_lost() => {}
                },
                None if guards.guarded.is_empty() => std::future::pending().await,
                None => {}
            }
        };
        tokio::select! {
            _ = wanted.changed() => {}
            () = has_reloaded => reloads = None,
        }
    }
}

#[derive(Default)]
struct Installer {
    /// What systemd has said about the configured units since its last reload.
    families: BTreeMap<String, Family>,
    /// Whether systemd has yet to read the files.
    needs_reload: bool,
}

impl Installer {
    async fn install(&mut self, guards: &Guards) -> anyhow::Result<()> {
        self.families.retain(|name, _| guards.guarded.contains(name));
        let mut examined = Vec::new();
        for name in &guards.guarded {
            if self.families.contains_key(name) {
                continue;
            }
            match parts::family(name).await {
                Ok(family) => {
                    if !family.parts.is_empty() {
                        examined.push(name);
                    }
                    self.families.insert(name.clone(), family);
                }
                Err(error) if is_interruption(&error) => return Err(error.into()),
                Err(error) => debug!("systemd does not describe {name}: {error}"),
            }
        }

        let drop_ins = guards.drop_ins(&self.families);
        let changes = spawn_blocking(move || files::install(&drop_ins)).await?;
        self.needs_reload |= changes.has_changed;
        if self.needs_reload {
            Bus::shared().await?.reload().await?;
            self.needs_reload = false;
        }

        for name in examined {
            close_triggers(name).await?;
        }
        changes.error.map_or(Ok(()), |error| Err(error.into()))
    }
}

/// Stops the sockets that were listening before their idle service got its guard. They would accept clients that nobody
/// serves.
async fn close_triggers(name: &str) -> zbus::Result<()> {
    if files::has_permit(name) {
        return Ok(());
    }
    let unit = Unit::load(name).await?;
    for part in parts::of(&unit).await?.iter().filter(|part| part.role == Role::Trigger) {
        if part.unit.activity().await? == Activity::Up
            && unit.activity().await? == Activity::Down
            && !files::has_permit(name)
        {
            jobs::queue(&part.unit, "stop", "replace").await?;
        }
    }
    Ok(())
}

fn permit(unit: &str) -> std::io::Result<()> {
    let mut given_back = given_back();
    given_back.remove(unit);
    files::permit(unit)
}

fn revoke(unit: &str) {
    if let Err(error) = files::revoke(unit) {
        warn!("{unit} can still be started by hand on this node: {error}");
    }
}

/// Runs an operation of any class, and keeps the permits of its units in step with it.
pub(crate) async fn during(operation: &Operation, run: impl Future<Output = Outcome>) -> Outcome {
    let agent = &operation.agent;
    let mut units = units_of(&agent.class, agent.provider.as_deref(), &agent.name);
    units.retain(|unit| may_guard(unit));
    if units.is_empty() || !Path::new(BOOTED).exists() {
        return run.await;
    }

    let action = operation.action.as_str();
    for unit in &units {
        if action == "start"
            && let Err(error) = permit(unit)
            && agent.may_be_unit()
            && WANTED.borrow().guarded.contains(unit)
        {
            return failed(format!("cannot create the permit of {unit} in /run: {error}"));
        }
        // From here on, no client of a socket can start it again.
        if action == "stop" && agent.may_be_unit() {
            revoke(unit);
        }
    }

    let outcome = run.await;
    let runs = matches!(outcome.code, code::OK | code::PROMOTED);
    let is_probe = action == "monitor" && operation.interval_ms == 0;
    if agent.may_be_unit() {
        if action == "monitor" && runs {
            // The next monitor tries again.
            let _ = permit(&units[0]);
        } else if is_probe && outcome.code == code::NOT_RUNNING {
            revoke(&units[0]);
        }
    } else if is_probe || matches!(action, "start" | "stop") {
        settle_beside_agent(&units, runs && action != "stop").await;
    }
    outcome
}

/// A stock agent may have started the distribution's unit, as `nfsserver` does. Otherwise that unit is a rival, also on
/// the active node.
async fn settle_beside_agent(units: &[String], agent_runs: bool) {
    for name in units {
        let activity = async { Unit::load(name).await?.activity().await };
        let is_up = matches!(timeout(QUERY_TIMEOUT, activity).await, Ok(Ok(Activity::Up)));
        if is_up && agent_runs {
            let _ = permit(name);
        } else if !is_resource(name) {
            revoke(name);
        }
    }
}

/// The guarded units that `unit` cannot do without, although its group starts them only afterwards. They start and stop
/// with it. Any other guarded unit that it pulls in is skipped, because it may be running on another node.
pub(super) async fn required_followers(unit: &Unit) -> zbus::Result<Vec<String>> {
    let guards = WANTED.borrow().clone();
    let mut names = parts::related(unit, &["Requires", "BindsTo"]).await?;
    names.retain(|name| guards.follows(name, &unit.name));
    Ok(names)
}

pub(super) async fn permit_required_followers(unit: &Unit) -> zbus::Result<()> {
    for name in required_followers(unit).await? {
        // The unit's own permit is in the same directory, so a failure has been reported.
        let _ = permit(&name);
    }
    Ok(())
}

/// After a failed start of `unit`, the cluster does not know that these run.
pub(super) async fn stop_required_followers(unit: &Unit) -> zbus::Result<Option<Outcome>> {
    let mut followers = Vec::new();
    for name in required_followers(unit).await? {
        revoke(&name);
        followers.push(parts::Part { unit: Unit::load(&name).await?, role: Role::Follower });
    }
    parts::stop(&followers, &[Role::Follower]).await
}

//! Describes how long units may take, in the form of an agent's metadata, and again whenever that changes.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, Once, PoisonError};
use std::time::Duration;

use cib_model::timeouts::INFINITY;
use cib_model::unit_name;
use crm_executor::Agent;
use crm_node::Input;
use tokio::time::{Instant, sleep, timeout};

use super::bus::Bus;
use super::can_be_asked;
use super::parts::{self, Role};
use super::reconnect::until_answered;
use super::service::{self, Service};
use super::unit::{Unit, property};
use crate::sink::Inputs;
use crate::tasks;

/// Added to a unit's own time, so that systemd reaches its timeout first. Each start and stop includes a reload.
const MARGIN: Duration = Duration::from_secs(10);
/// A monitor waits while its unit starts or stops. This is Pacemaker's advice for every unit.
const MONITOR_S: u64 = 100;
/// Timeout of a description, which delays the result of a probe or start.
const DESCRIPTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause between attempts to reach systemd. Operations have their own, so this one only delays a description.
const RECONNECT_PAUSE: Duration = Duration::from_secs(5);

/// The metadata of an agent's unit; `None` if there is no such unit, or systemd does not answer.
///
/// On a host with systemd, an init script has a unit of its name, to which it passes its work.
pub(crate) async fn metadata(agent: &Agent) -> Option<String> {
    if !can_be_asked() || agent.flaw().is_some() {
        return None;
    }
    let name = unit_name(&agent.name);
    let described = until_answered(DESCRIPTION_TIMEOUT, || describe(&name));
    timeout(DESCRIPTION_TIMEOUT, described).await.ok()?.ok()?
}

async fn describe(name: &str) -> zbus::Result<Option<String>> {
    let unit = Unit::load(name).await?;
    if unit.load_state().await? != "loaded" {
        return Ok(None);
    }

    let (mut start, mut stop) = own_timeouts(&unit).await?;
    let longer = |one: Option<Duration>, other: Option<Duration>| Some(one?.max(other?));
    for part in parts::of(&unit).await? {
        let (part_start, part_stop) = own_timeouts(&part.unit).await?;
        if part.role == Role::Worker {
            start = longer(start, part_start);
        }
        if part.role != Role::Trigger {
            stop = longer(stop, part_stop);
        }
    }

    let text = |time: Option<Duration>| match time {
        Some(time) => format!("{}s", time.saturating_add(MARGIN).as_secs()),
        None => INFINITY.to_owned(),
    };
    Ok(Some(format!(
        "<resource-agent><actions><action name='start' timeout='{}'/><action name='stop' timeout='{}'/>\
         <action name='monitor' timeout='{MONITOR_S}s'/></actions></resource-agent>",
        text(start),
        text(stop)
    )))
}

/// The longest start and stop of a unit without its parts.
async fn own_timeouts(unit: &Unit) -> zbus::Result<(Option<Duration>, Option<Duration>)> {
    if let Some(service) = Service::read(unit).await? {
        return Ok((service.longest_start(), service.longest_stop()));
    }
    let both = job_timeout(unit).await?;
    Ok((both, both))
}

/// The timeout of a unit that is not a service. Timers, paths and targets run no command, and have none.
async fn job_timeout(unit: &Unit) -> zbus::Result<Option<Duration>> {
    let interface = match unit.name.rsplit('.').next() {
        Some("mount") => "org.freedesktop.systemd1.Mount",
        Some("socket") => "org.freedesktop.systemd1.Socket",
        Some("swap") => "org.freedesktop.systemd1.Swap",
        // A target's job waits for the units that it pulls in, which have systemd's default unless they set another.
        _ => return Ok(Some(Duration::from_secs(90))),
    };
    let value = property(&unit.bus, &unit.path, interface, "TimeoutUSec").await?;
    Ok(service::timeout(value.try_into()?))
}

/// The units that the node knows, each with the metadata that it has last got.
#[derive(Clone)]
pub(crate) struct DescribedUnits {
    units: Arc<Mutex<BTreeMap<Agent, String>>>,
    /// The watch of systemd's reloads begins with the first unit.
    watch: Arc<Once>,
    inputs: Inputs,
}

impl DescribedUnits {
    pub(crate) fn new(inputs: Inputs) -> DescribedUnits {
        DescribedUnits { units: Arc::default(), watch: Arc::new(Once::new()), inputs }
    }

    fn units(&self) -> MutexGuard<'_, BTreeMap<Agent, String>> {
        self.units.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The metadata of an agent's unit, unless the node has it already. Later changes are sent to the node.
    pub(crate) async fn add(&self, agent: &Agent) -> Option<String> {
        let text = self.changed_metadata(agent).await?;
        self.watch.call_once(|| drop(tasks::spawn(self.clone().follow_reloads())));
        Some(text)
    }

    async fn changed_metadata(&self, agent: &Agent) -> Option<String> {
        let text = metadata(agent).await?;
        let earlier = self.units().insert(agent.clone(), text.clone());
        (earlier.as_ref() != Some(&text)).then_some(text)
    }

    /// An edited unit file takes effect with a reload, or with a re-execution of systemd, which ends the connection.
    async fn follow_reloads(self) {
        loop {
            let Ok(bus) = Bus::shared().await else {
                sleep(RECONNECT_PAUSE).await;
                continue;
            };
            let mut reloads = bus.signals.reloads();

            let began = Instant::now();
            self.describe_all().await;
            // Each start and stop of a unit causes a reload. This leaves most of systemd's time to those.
            sleep(began.elapsed() * 4).await;

            tokio::select! {
                _ = reloads.changed() => {}
                () = bus.signals.until_lost() => {}
            }
        }
    }

    async fn describe_all(&self) {
        let agents = Vec::from_iter(self.units().keys().cloned());
        for agent in agents {
            if let Some(text) = self.changed_metadata(&agent).await {
                self.inputs.send(Input::Metadata { agent, text }).await;
            }
        }
    }
}

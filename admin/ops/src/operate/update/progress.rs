//! The progress of a rolling update, as users see it.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use cib_model::update::{Health, Instance};
use cib_xml::Doc;
use crm_procedures::update::image::Image;
use crm_procedures::update::{Record, State, label, stored};
use serde::Serialize;
use utoipa::ToSchema;

use super::observe;
use crate::writing::transaction::version;
use crate::{Cluster, ErrorKind};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time for a DC to accept an update, or to act on a deadline.
const DC_TIMEOUT: Duration = Duration::from_secs(60);

/// The state of a rolling update.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = RollingState)]
pub enum Phase {
    Pending,
    Pulling,
    Updating,
    RollingBack,
    Complete,
    RolledBack,
}

/// A rolling update.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = RollingUpdate)]
pub struct Progress {
    /// The configuration version that the update was requested for.
    pub id: String,
    /// The clones and bundles.
    pub resources: Vec<String>,
    pub state: Phase,
    /// The present step or the outcome, as text.
    pub summary: String,
    /// Why the update waits for an operator, if it does.
    pub paused: Option<String>,
    /// The reason why the next instance is delayed.
    pub waiting: Option<String>,
    /// Why the update is or was rolled back.
    pub failure: Option<String>,
    /// The start time, in seconds since the epoch.
    pub started_s: i64,
    /// How long each instance must stay healthy.
    pub healthy_time_ms: u32,
    /// The time limit for each step.
    pub deadline_ms: u32,
    /// The new images, with their digests once they are known.
    pub images: Vec<String>,
    /// The instances; empty once the update has ended.
    pub instances: Vec<InstanceProgress>,
}

/// An instance in a rolling update.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = RollingInstance)]
pub struct InstanceProgress {
    /// The clone or bundle, with the instance's number or node.
    pub name: String,
    /// The node, if the instance is active.
    pub node: Option<String>,
    /// `not updated`, `updating`, `updated` or `reverted`.
    pub state: String,
    pub promoted: bool,
    /// Why the instance is not healthy, if it is not.
    pub problem: Option<String>,
}

impl Progress {
    /// Whether the update has paused after its first instance, as requested.
    pub fn awaits_approval(&self) -> bool {
        self.paused.as_deref() == Some(crm_procedures::update::AWAITS_APPROVAL)
    }

    /// Titles and values for display.
    pub fn details(&self) -> Vec<(&'static str, String)> {
        let started_ms = u64::try_from(self.started_s).unwrap_or(0).saturating_mul(1000);
        let mut all = vec![
            ("Started", crate::time(started_ms)),
            ("Healthy time", format!("{} s", super::seconds(self.healthy_time_ms))),
            ("Deadline", format!("{} s", super::seconds(self.deadline_ms))),
        ];
        all.extend(self.images.iter().map(|image| ("Image", image.clone())));
        all.extend(self.waiting.clone().map(|why| ("Waiting", why)));
        all
    }

    pub fn has_ended(&self) -> bool {
        matches!(self.state, Phase::Complete | Phase::RolledBack)
    }
}

fn instance(record: &Record, instance: &Instance) -> Option<InstanceProgress> {
    let lists = [&record.touched, &record.switched, &record.verified];
    let state = match lists.map(|list| list.contains(&instance.name)) {
        [false, ..] if instance.health == Health::Absent => return None,
        [false, ..] => "not updated",
        [true, false, _] => "reverted",
        [true, true, false] => "updating",
        [true, true, true] => "updated",
    };
    Some(InstanceProgress {
        name: label(&instance.name),
        node: instance.node.clone(),
        state: state.to_owned(),
        promoted: instance.promoted,
        problem: match &instance.health {
            Health::Absent => Some("not running".to_owned()),
            Health::Unhealthy(why) => Some(why.clone()),
            Health::Healthy => None,
        },
    })
}

/// The update in progress, or else the last one.
pub fn latest(cib: &Doc) -> Option<Progress> {
    let record = stored::read(cib)?;
    let services = observe(cib);
    let instances = services.iter().flat_map(|service| &service.instances);
    let is_between = record.state == State::Updating && record.current.is_none();
    let waiting =
        if is_between { crm_procedures::update::obstacle(&record, &services) } else { None };

    let mut instances: Vec<InstanceProgress> =
        instances.filter_map(|one| instance(&record, one)).collect();
    // The summary also counts those that were lost with their nodes.
    let expected: usize = record.targets.iter().map(|target| target.instances).sum();
    if !record.state.has_ended() && instances.len() < expected {
        let missing = InstanceProgress {
            name: format!("another instance of {}", record.subject()),
            node: None,
            state: "not updated".to_owned(),
            promoted: false,
            problem: Some("not running".to_owned()),
        };
        instances.resize(expected, missing);
    }

    Some(Progress {
        resources: record.targets.iter().map(|target| target.id.clone()).collect(),
        state: match record.state {
            State::Pending => Phase::Pending,
            State::Pulling => Phase::Pulling,
            State::Updating => Phase::Updating,
            State::RollingBack => Phase::RollingBack,
            State::Complete => Phase::Complete,
            State::RolledBack => Phase::RolledBack,
        },
        summary: record.step(),
        waiting,
        started_s: record.started_s,
        healthy_time_ms: record.policy.healthy_ms,
        deadline_ms: record.policy.deadline_ms,
        images: record.images.iter().map(Image::reference).collect(),
        instances,
        id: record.id,
        paused: record.paused,
        failure: record.failure,
    })
}

/// Waits until an update ends or pauses. `on_step` receives each step before that.
///
/// # Errors
/// If the connection is lost, or if no DC drives the update.
pub fn follow(
    cluster: &mut Cluster,
    id: &str,
    mut on_step: impl FnMut(&str),
) -> anyhow::Result<Progress> {
    const LOST: &str = "the rolling update continues, but this node cannot follow it; run 'systole update \
                        show --follow' on another node";
    let (mut seen, mut told, mut record) = (String::new(), String::new(), None);
    let (mut since, mut limit) = (Instant::now(), DC_TIMEOUT);
    while since.elapsed() < limit {
        if version(&cluster.cib_root().context(LOST)?) == seen {
            std::thread::sleep(POLL_INTERVAL);
            continue;
        }
        let cib = cluster.cib().context(LOST)?;
        seen = version(&cib);
        let Some(progress) = latest(&cib).filter(|progress| progress.id == id) else {
            bail!("the record of rolling update {id} was replaced; see 'systole history list'");
        };
        if progress.has_ended() || progress.paused.is_some() {
            return Ok(progress);
        }
        let present = stored::read(&cib);
        if progress.state == Phase::Pending || present == record {
            continue;
        }
        // A new DC restarts the deadline.
        limit = Duration::from_millis(progress.deadline_ms.into()) * 2 + DC_TIMEOUT;
        (since, record) = (Instant::now(), present);
        let waiting = progress.waiting.map(|why| format!("; waiting because {why}"));
        let step = progress.summary + &waiting.unwrap_or_default();
        if step != told {
            on_step(&step);
            told = step;
        }
    }
    Err(ErrorKind::Timeout.error(format!(
        "the rolling update has made no progress for {} s: it needs quorum, and a DC whose release has \
         rolling updates. It continues when it can, unless you run 'systole update abort'",
        limit.as_secs()
    )))
}

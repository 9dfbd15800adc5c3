//! The progress of an update.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::update::{Failure, Health, Instance, Service};
use serde::{Deserialize, Serialize};

use super::image::Image;
use crate::claims::Claims;

/// The reason for the pause that [`Policy::pause_after_first`] asks for.
pub const AWAITS_APPROVAL: &str = "the first instance awaits approval";

/// The operator's settings for an update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Policy {
    /// How long an instance must be healthy without interruption.
    pub healthy_ms: u32,
    /// The time limit for each step, including the healthy time.
    pub deadline_ms: u32,
    pub pause_after_first: bool,
    /// Ignore holds and `disruption-min-running`.
    pub force: bool,
    /// The clone or bundle for whose image the registry is asked even if its name is unchanged.
    #[serde(skip)]
    pub refresh: Option<String>,
}

impl Default for Policy {
    fn default() -> Policy {
        Policy {
            healthy_ms: 10_000,
            deadline_ms: 300_000,
            pause_after_first: false,
            force: false,
            refresh: None,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// No DC has accepted the update yet.
    #[default]
    Pending,
    Pulling,
    Updating,
    RollingBack,
    Complete,
    RolledBack,
}

impl State {
    pub fn has_ended(self) -> bool {
        matches!(self, State::Complete | State::RolledBack)
    }

    pub fn has_failed(self) -> bool {
        matches!(self, State::RollingBack | State::RolledBack)
    }
}

/// A clone or bundle in an update, with the redundancy that must be restored before each step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    pub id: String,
    pub instances: usize,
    pub promoted: usize,
}

/// An update. Instances are identified by [`Instance::name`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
    /// The configuration version that the update was requested for.
    pub id: String,
    /// In seconds since the epoch.
    pub started_s: i64,
    pub policy: Policy,
    pub targets: Vec<Target>,
    pub images: Vec<Image>,
    pub state: State,
    /// Why the update waits for an operator.
    pub paused: Option<String>,
    /// Why the update is rolled back.
    pub failure: Option<String>,
    /// The instances that use the new definition. This and `touched` are stored for the scheduler.
    #[serde(skip)]
    pub switched: Vec<String>,
    /// The instances that use or have used the new definition.
    #[serde(skip)]
    pub touched: Vec<String>,
    /// The instances that have been healthy with the new definition, in order.
    pub verified: Vec<String>,
    /// The instance that must become healthy next.
    pub current: Option<String>,
    /// Its members, whose monitors run more often than configured.
    pub watched: Vec<String>,
    /// The members of each instance that has been switched, whose starts a rollback cancels.
    pub members: BTreeMap<String, Vec<String>>,
    /// The ids of failures that instances had before they were switched.
    pub earlier_failures: BTreeSet<String>,
    /// How often each instance has disappeared while it was the current one.
    pub losses: BTreeMap<String, u32>,
}

/// An instance's name for messages.
pub fn label(name: &str) -> String {
    name.replacen('@', " on ", 1)
}

impl Record {
    /// Takes the present redundancy as the one to maintain.
    pub fn expect(&mut self, services: &[Service]) {
        // Going forward, an instance that is still starting is waited for.
        let counts = |instance: &&Instance| match instance.health {
            Health::Absent => false,
            Health::Unhealthy(_) => !self.state.has_failed(),
            Health::Healthy => true,
        };
        for target in &mut self.targets {
            let own = services.iter().filter(|service| service.id == target.id);
            let instances = own.flat_map(|service| &service.instances).filter(counts);
            target.instances = instances.clone().count();
            target.promoted = instances.filter(|instance| instance.promoted).count();
        }
    }

    /// Continues a paused update with the instances that are there now.
    pub fn resume(&mut self, services: &[Service]) {
        self.paused = None;
        self.expect(services);
    }

    /// Begins the rollback. It ends at once if no instance has been changed.
    pub fn fail(&mut self, reason: String) {
        self.state = if self.touched.is_empty() { State::RolledBack } else { State::RollingBack };
        self.paused = None;
        self.failure = Some(reason);
        self.watched.clear();
    }

    /// The failures of an instance since it was switched.
    pub(crate) fn failures<'a>(&self, of: &'a Instance) -> impl Iterator<Item = &'a Failure> {
        let is_touched = self.touched.contains(&of.name);
        of.failures.iter().filter(move |f| is_touched && !self.earlier_failures.contains(&f.id))
    }

    /// The resources whose monitors a node's executor runs more often than configured.
    pub fn watched_on(&self, node: &str) -> &[String] {
        let only_on = self.current.as_ref().and_then(|name| name.split_once('@'));
        if only_on.is_none_or(|(_, at)| at == node) { &self.watched } else { &[] }
    }

    /// The resources that may be on a node, and that this record returns to the previous definition.
    pub fn reverted_on(&self, node: &str, before: &Record) -> Vec<String> {
        let reverted = before.switched.iter().filter(|name| !self.switched.contains(name));
        let here = reverted.filter(|name| name.split_once('@').is_none_or(|(_, at)| at == node));
        here.filter_map(|name| self.members.get(name)).flatten().cloned().collect()
    }

    pub fn claims(&self) -> Claims {
        Claims::on_resources(self.targets.iter().map(|target| &target.id))
    }

    /// The ids of the clones and bundles, as text.
    pub fn subject(&self) -> String {
        self.targets.iter().map(|target| target.id.as_str()).collect::<Vec<_>>().join(", ")
    }

    /// The present step, for the log and the status.
    pub fn step(&self) -> String {
        let all: usize = self.targets.iter().map(|target| target.instances).sum();
        let done = self.verified.len();
        let count = format!("{done} of {} instances updated", all.max(done));
        let why = self.failure.as_deref().unwrap_or_default();
        let step = match (self.state, &self.current) {
            (State::Pending, _) => "waiting for the DC".to_owned(),
            (State::Pulling, _) => {
                let names: Vec<&str> = self.images.iter().map(|i| i.name.as_str()).collect();
                format!("pulling {}", names.join(", "))
            }
            (State::Updating, Some(name)) => format!("{count}; updating {}", label(name)),
            (State::Updating, None) => count,
            (State::RollingBack, _) => format!("rolling back because {why}"),
            (State::Complete, _) => "complete".to_owned(),
            (State::RolledBack, _) if self.touched.is_empty() => {
                format!("cancelled before any instance was changed, because {why}")
            }
            (State::RolledBack, _) => format!("rolled back because {why}"),
        };
        match &self.paused {
            Some(why) => format!("{step}; paused because {why}"),
            None => step,
        }
    }
}

//! When a partition would act, and whether its fences would succeed.

use std::borrow::Cow;
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crm_api::prospects::{Prospects, Throttle};
use crm_fencer::prospect::{Confirmation, FailureCause, Loss, Prospect, Request};
use crm_fencer::{Configuration, Race, Ready};
use crm_graph::Action;
use crm_procedures::kinds::fence_drill::{self, DrillResult};
use crm_scheduler::overview::NodeSort;
use membership_quorum::Standing;

use super::votes::{Partition, Votes};
use crate::services::is_up;
use crate::state::ClusterState;

pub(super) type FenceResult = Result<Confirmation, FailureCause>;

pub(super) struct Fences<'a> {
    cluster: &'a ClusterState,
    prospects: Cow<'a, Prospects>,
    config: OnceCell<Configuration>,
}

/// When a partition detects a failure and reacts to it. Times count from the failure.
#[derive(Clone, Copy, Debug)]
pub(super) struct DetectionTimes {
    /// When the partition has its new view, and knows whether it has quorum.
    pub(super) view_at: Duration,
    /// When the DC computes the first plan.
    pub(super) plan_at: Duration,
    /// The part of the grace period that is skipped because fence devices read the lost nodes as off.
    grace_left: Duration,
}

impl DetectionTimes {
    /// For an event that loses no node.
    pub(super) fn after(time: Duration) -> DetectionTimes {
        DetectionTimes { view_at: Duration::ZERO, plan_at: time, grace_left: Duration::ZERO }
    }
}

impl<'a> Fences<'a> {
    pub(super) fn of(cluster: &'a ClusterState, votes: &Votes) -> Fences<'a> {
        let prospects = match &cluster.prospects {
            Some(prospects) => Cow::Borrowed(prospects),
            None => Cow::Owned(assumed(cluster, votes)),
        };
        Fences { cluster, prospects, config: OnceCell::new() }
    }

    pub(super) fn throttle(&self) -> &Throttle {
        &self.prospects.throttle
    }

    /// The devices and levels in the CIB.
    pub(super) fn config(&self) -> &Configuration {
        self.config.get_or_init(|| configuration(self.cluster))
    }

    pub(super) fn unknown_agent(&self, node: &str) -> Option<&str> {
        self.prospects.fences.get(node)?.unknown_agent()
    }

    pub(super) fn are_enabled(&self) -> bool {
        self.cluster.model.options.flag("fencing-enabled")
    }

    /// Whether a member of the partition resets its own host if it runs resources.
    pub(super) fn is_reset(&self, partition: &Partition, node: &str) -> bool {
        let is_among = |nodes: &[String]| nodes.iter().any(|known| known == node);
        let Standing { is_quorate, is_sole, .. } = partition.standing;

        (is_among(&self.prospects.with_watchdog) && !is_quorate)
            || (is_among(&self.prospects.without_disks) && !(is_quorate && is_sole))
    }

    pub(super) fn detection_times(&self, votes: &Votes, partition: &Partition) -> DetectionTimes {
        let survivors = partition.members.iter().map(String::as_str).collect();
        let loss = Loss { power: partition.power, survivors: &survivors, alone_since: None };
        // A member that only votes has no prospect, and is not awaited.
        let mut awaited = partition.lost.iter().filter_map(|node| self.prospects.fences.get(node));
        let are_read_as_off = awaited.all(|prospect| prospect.is_read_as_off(&loss));

        let view_at = votes.view_at(partition, are_read_as_off);
        let awaited_since =
            if self.prospects.is_protected_by_fencing { votes.detection() } else { view_at };
        let grace_ends = view_at.max(awaited_since + self.prospects.grace_period);

        let plan_at =
            if are_read_as_off && partition.standing.is_quorate { view_at } else { grace_ends };
        DetectionTimes { view_at, plan_at, grace_left: grace_ends - plan_at }
    }

    /// The result of fencing a node. `planned` is the plan's action for that, which has the delays.
    pub(super) fn fence(
        &self,
        votes: &Votes,
        partition: &Partition,
        detection: DetectionTimes,
        target: &str,
        planned: Option<&Action>,
    ) -> FenceResult {
        let Some(prospect) = self.prospects.fences.get(target) else {
            return self.without_prospect(target, detection);
        };

        let survivors: BTreeSet<&str> = partition.members.iter().map(String::as_str).collect();
        let is_alone = partition.standing.is_quorate
            && (partition.standing.is_sole || partition.standing.is_exclusive);
        let loss = Loss {
            power: partition.power,
            survivors: &survivors,
            alone_since: is_alone.then_some(detection.view_at),
        };

        let delay = delay_of(planned, "CRM_meta_priority_fencing_delay");
        let timeout_ms = self.cluster.model.options.duration_ms("fencing-timeout");
        let mut request = Request {
            at: detection.plan_at,
            delay,
            race: None,
            measured: self.drilled(target),
            timeout: Duration::from_millis(timeout_ms.into()),
        };
        if !partition.standing.is_sole
            && let Some(rival) = votes.id_of(target)
            && let Some(survivor) = survivors.first()
            && let Some(of_survivor) = self.prospects.fences.get(*survivor)
        {
            let is_local = *survivor == self.cluster.info.name;
            let margin_ms = self.cluster.model.options.duration_ms("fencing-race-margin");
            let race = Race {
                rival_wins_ties: survivors.iter().all(|member| votes.id_of(member) > Some(rival)),
                own_delay: delay,
                rival_delay: delay_of(planned, "CRM_meta_rival_fencing_delay"),
                grace_left: detection.grace_left,
                margin: Duration::from_millis(margin_ms.into()),
                turn: self.prospects.turn.map(|turn| if is_local { turn } else { turn.of_rival() }),
            };
            request.race = Some((race, of_survivor));
        }
        prospect.fence(&loss, &request)
    }

    /// For a node that is lost already, or has only just connected. A fence that has failed is expected to fail again.
    fn without_prospect(&self, target: &str, detection: DetectionTimes) -> FenceResult {
        let results = self.cluster.fences.iter().filter(|fence| fence.target == target);
        let mut ended = results.filter(|fence| fence.state != crm_fencer::State::Pending);
        match ended.next_back().map(|fence| &fence.state) {
            Some(crm_fencer::State::Failed(_)) => Err(FailureCause::Broken),
            _ => Ok(Confirmation::guessed(detection.plan_at, false)),
        }
    }

    /// How long the fence of a node's last drill has taken.
    fn drilled(&self, target: &str) -> Option<Duration> {
        let node = self.cluster.view.nodes.iter().find(|node| *node.name == *target)?;
        let (_, value) = node.attrs.iter().find(|(name, _)| **name == *fence_drill::ATTRIBUTE)?;
        match DrillResult::split(value)? {
            (_, DrillResult::Passed { fenced_after, .. }) => Some(fenced_after),
            _ => None,
        }
    }
}

fn delay_of(planned: Option<&Action>, name: &str) -> Duration {
    let seconds = planned.and_then(|action| action.attribute(name)?.parse().ok());
    Duration::from_secs(seconds.unwrap_or(0))
}

fn configuration(cluster: &ClusterState) -> Configuration {
    Configuration::from(cib_model::fencing(cluster.cib.root(), cluster.now))
}

/// The methods in the CIB, without timers. In a file they are taken to work; otherwise verification decides.
fn assumed(cluster: &ClusterState, votes: &Votes) -> Prospects {
    let config = configuration(cluster);
    let members = Vec::from_iter(votes.members());

    let mut fences = BTreeMap::new();
    for node in cluster.view.nodes.iter().filter(|node| is_up(node) && node.sort != NodeSort::Guest)
    {
        let verified = cluster.fence_readiness.iter().find(|known| *known.node == *node.name);
        let state = match verified {
            Some(readiness) => readiness.state,
            None if cluster.is_live && !config.devices.is_empty() => Ready::Unknown,
            None => Ready::Yes,
        };
        fences
            .insert(node.name.to_string(), Prospect::assumed(&config, &members, &node.name, state));
    }
    Prospects { fences, ..Prospects::default() }
}

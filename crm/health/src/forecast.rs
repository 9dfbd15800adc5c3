//! What a failure would do to each service.
//!
//! The forecast has no opinion of its own. For the nodes that are left, it asks in turn:
//!
//! 1. the vote counter, whether and when they have quorum (`votes`);
//! 2. each workload's election, whether its data is still there (`data`);
//! 3. the scheduler, for the plan that the DC would get (`plans`);
//! 4. the fencer's prospects, whether and when each fence of that plan succeeds (`fences`).
//!
//! It then follows the plan's actions (`execution`), and sees which services are served in the end (`side`). An
//! outage or a doubt passes on to the services that depend on it (`inheritance`).
//!
//! Nodes that are cut off still run, so the same is done for them, and the side that fences first wins. If both sides
//! reach the witness, the members' own rule and the witness's algorithm first say which one is cut off (`ties`).
//!
//! It assumes that nothing else fails meanwhile, and that no lost node returns.

mod causes;
mod data;
mod execution;
mod fences;
mod inheritance;
mod notes;
mod outcome;
mod placement;
mod plans;
mod side;
mod sites;
pub mod table;
mod ties;
mod votes;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crm_fencer::prospect::Power;
use crm_procedures::kinds::failover_drill::report::Report;
use crm_scheduler::Change;

pub(crate) use self::causes::remedy_for_quorum;
pub use self::execution::Durations;
use self::inheritance::Inheritance;
pub use self::outcome::{Cause, Delay, Need, Outcome};
pub(crate) use self::placement::Placement;
pub use self::placement::reason_against;
use self::side::Side;
use crate::failover::{Evidence, Survey};
use crate::state::ClusterState;

/// Two power-offs that are sent within this time of each other may both take effect.
const SIMULTANEOUS: Duration = Duration::from_secs(1);

/// The limit on planning, as the product of plans, resources and nodes.
#[derive(Clone, Copy, Debug)]
pub struct Effort(pub usize);

impl Effort {
    /// For the status, metrics and pages, which are requested often.
    pub const QUICK: Effort = Effort(100_000);
    pub const THOROUGH: Effort = Effort(5_000_000);
    pub const UNLIMITED: Effort = Effort(usize::MAX);
}

/// Something that happens to some nodes at once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub kind: Kind,
    pub nodes: BTreeSet<String>,
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, utoipa::ToSchema,
)]
#[serde(rename_all = "kebab-case")]
#[schema(as = FailureKind)]
pub enum Kind {
    /// Their fence devices work, and read them as off.
    SwitchedOff,
    /// They reach neither the other nodes nor the witness, but still the fence devices and their clients.
    CutOff,
    /// Their BMCs lose power with them.
    LostPower,
    /// Nobody reaches the witness. Any nodes lose power with it.
    WitnessLost,
    /// They and the other members lose each other, and nothing else. A witness chooses one side.
    Split,
}

impl Failure {
    pub fn new<T: AsRef<str>>(kind: Kind, nodes: impl IntoIterator<Item = T>) -> Failure {
        Failure { kind, nodes: nodes.into_iter().map(|node| node.as_ref().to_owned()).collect() }
    }
}

/// The answer for one failure.
#[derive(Clone, Debug)]
pub struct Outlook<'a> {
    /// Of the services that run now, in the order of the configuration.
    pub fates: Vec<Fate<'a>>,
    /// The nodes that the cluster goes on without. After a split, they need not be those that the failure names.
    pub lost: BTreeSet<String>,
    /// The lost nodes that could not be fenced.
    pub unfenced: Vec<(String, Cause)>,
    /// What the cluster would do.
    pub changes: Rc<[Change]>,
    /// The steps whose time is not known, such as `start of web`.
    pub unmeasured: BTreeSet<String>,
}

/// What becomes of one service.
#[derive(Clone, Debug)]
pub struct Fate<'a> {
    pub service: &'a str,
    pub outcome: Outcome,
    /// A node that serves it afterwards.
    pub node: Option<String>,
    /// For a recovery in a running cluster: the weakest evidence that this service will start, or one that it needs.
    pub evidence: Option<Evidence>,
    /// Its index in the [`Survey`].
    pub(crate) at: usize,
}

impl Outlook<'_> {
    pub fn outcome_of(&self, service: &str) -> Option<&Outcome> {
        self.fates.iter().find(|fate| fate.service == service).map(|fate| &fate.outcome)
    }
}

/// Answers for one state of the cluster. Failures that lead to the same plan share it.
pub struct Forecast<'a> {
    pub(crate) cluster: &'a ClusterState,
    pub(crate) survey: Survey<'a>,
    votes: votes::Votes,
    fences: fences::Fences<'a>,
    durations: Durations,
    serving: side::Serving<'a>,
    inheritance: OnceCell<Inheritance<'a>>,
    plans: RefCell<BTreeMap<plans::Key, Rc<plans::Planned>>>,
    plans_left: Cell<usize>,
    /// `None` inside if no effort was left to plan them.
    stakes: OnceCell<Option<crm_graph::Stakes>>,
    assumes_starts: bool,
    /// See [`Report::unserved`].
    unserved: BTreeSet<(String, String)>,
}

impl<'a> Forecast<'a> {
    pub fn new(cluster: &'a ClusterState, effort: Effort) -> Forecast<'a> {
        static NO_RESULTS: crm_readiness::Results = crm_readiness::Results::new();
        let view = &cluster.view;
        let survey = Survey::new(view, cluster.checks.as_ref().unwrap_or(&NO_RESULTS));
        let votes = votes::Votes::of(cluster);

        Forecast {
            cluster,
            fences: fences::Fences::of(cluster, &votes),
            votes,
            durations: Durations::of(view).with_last_drill(cluster),
            serving: side::Serving::of(cluster, &survey),
            survey,
            inheritance: OnceCell::new(),
            plans: RefCell::default(),
            stakes: OnceCell::new(),
            assumes_starts: false,
            unserved: Report::read(&cluster.cib).map(|report| report.unserved).unwrap_or_default(),
            plans_left: Cell::new(effort.0 / (view.resources.len() * view.nodes.len()).max(1)),
        }
    }

    /// Takes it for granted that a service starts on a node without a known defect, as after a drill's gentle steps.
    pub(crate) fn assuming_starts(self) -> Forecast<'a> {
        Forecast { assumes_starts: true, ..self }
    }

    /// Replaces the times of operations. The CIB has only the latest ones.
    pub fn set_durations(&mut self, durations: Durations) {
        self.durations = durations;
    }

    pub fn durations(&self) -> &Durations {
        &self.durations
    }

    /// Whether the timers are known. They are not for a file, or on a remote node.
    pub fn has_timers(&self) -> bool {
        self.cluster.prospects.is_some()
    }

    /// Those of these nodes that the other members could not fence while they are running.
    pub fn unfenced(&self, nodes: &[String]) -> Vec<(String, Cause)> {
        let partition =
            self.votes.partition(&nodes.iter().map(String::as_str).collect(), true, Power::On);
        let detection = self.fences.detection_times(&self.votes, &partition);

        let mut found = Vec::new();
        for node in nodes {
            if let Err(failure) = self.fences.fence(&self.votes, &partition, detection, node, None)
            {
                found.push((node.clone(), causes::unfenced(self, node, Some(failure))));
            }
        }
        found
    }

    /// The members of the ring, including those that only vote.
    pub fn members(&self) -> BTreeSet<&str> {
        self.votes.members()
    }

    /// Whether the other members keep quorum without these.
    pub fn has_quorum_without(&self, lost: &[impl AsRef<str>]) -> bool {
        self.votes.has_quorum_without(lost)
    }

    /// Whether the cluster has a witness, working or not.
    pub fn has_witness(&self) -> bool {
        self.votes.has_witness()
    }

    /// What the failure would do.
    pub fn after(&self, failure: &Failure) -> Outlook<'a> {
        let rest = match failure.kind {
            Kind::Split if self.has_witness() => self.split_before_witness(failure),
            Kind::Split | Kind::CutOff => self.split(Side::after(self, failure)),
            Kind::SwitchedOff | Kind::LostPower | Kind::WitnessLost => Side::after(self, failure),
        };

        let doubt = causes::unsettled(self.cluster)
            .or_else(|| causes::unfenced_half(self, &rest.partition));
        let mut outlook = rest.into_outlook(self);
        if let Some(doubt) = doubt {
            for fate in &mut outlook.fates {
                // A defect of the other nodes outlasts the recovery, and its alert should not come and go.
                if !fate.outcome.is_stranded() {
                    fate.outcome = Outcome::Unknown(doubt.clone());
                }
            }
        }
        outlook
    }

    /// What would become of a service on the failed nodes that could run anywhere, and has no data.
    pub fn for_any_service(&self, failure: &Failure) -> Outcome {
        let side = if failure.kind == Kind::Split && self.has_witness() {
            self.split_before_witness(failure)
        } else {
            Side::after(self, failure)
        };
        side.for_any_service(self)
    }

    /// The side without the vote fares as if it were cut off.
    fn split_before_witness(&self, failure: &Failure) -> Side {
        let Some(losers) = self.losers_of_split(&failure.nodes) else {
            return Side::after(self, failure).in_doubt(causes::too_large());
        };

        let mut winners = self.votes.partition(&losers, true, Power::On);
        winners.do_lost_nodes_answer = true;
        self.split(Side::of(self, winners))
    }

    /// Decides between the nodes that are cut off and the rest.
    fn split(&self, rest: Side) -> Side {
        let mut others = self.members();
        others.retain(|node| !rest.partition.lost.contains(*node));
        let cut_off = self.votes.cut_off(&others);
        if cut_off.members.is_empty()
            || (rest.fences_all(&cut_off.members) && !self.may_fence(&cut_off))
        {
            return rest;
        }

        let cut_off = Side::of(self, cut_off);
        match (rest.first_command(), cut_off.first_command()) {
            (Some(one), Some(other)) if one.abs_diff(other) < SIMULTANEOUS => {
                rest.in_doubt(causes::race())
            }
            (Some(one), Some(other)) if other < one => cut_off.beside(self, rest),
            (None, Some(_)) => cut_off.beside(self, rest),
            _ => rest.beside(self, cut_off),
        }
    }

    fn inheritance(&self) -> &Inheritance<'a> {
        self.inheritance.get_or_init(|| Inheritance::of(&self.survey))
    }

    fn may_fence(&self, partition: &votes::Partition) -> bool {
        let policy = self.cluster.model.options.effective_no_quorum_policy();
        partition.standing.is_quorate || policy == cib_model::NoQuorumPolicy::Ignore
    }
}

//! What an [`Event`] would do to each service. No other module runs the scheduler for a supposed failure.
//!
//! The forecast has no opinion of its own. For the nodes that are left, it asks in turn:
//!
//! 1. the vote counter, whether and when they have quorum (`votes`);
//! 2. each workload's election, whether its data is still there (`data`);
//! 3. the scheduler, for the plan that the DC would get (`plans`), with the events that lose no node (`incidents`);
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
mod expectation;
mod fences;
mod incidents;
mod inheritance;
mod notes;
mod outcome;
mod placement;
mod plans;
mod proofs;
mod side;
mod sites;
mod suppose;
pub mod table;
pub mod targets;
mod ties;
mod votes;

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use crm_fencer::prospect::Power;
pub use crm_procedures::event::{Event, Kind, Loss};
use crm_scheduler::Change;

pub(crate) use self::causes::remedy_for_quorum;
pub use self::execution::Durations;
pub(crate) use self::expectation::expectation;
use self::incidents::Incidents;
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

/// The answer for some events.
#[derive(Clone, Debug)]
pub struct Outlook<'a> {
    /// Of the services that run now, in the order of the configuration.
    pub fates: Vec<Fate<'a>>,
    /// The nodes that the cluster goes on without. After a split, they need not be those that the failure names.
    pub lost: BTreeSet<String>,
    /// The other nodes that the cluster would fence.
    pub fenced: Vec<String>,
    /// The nodes that could not be fenced.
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
    /// See [`Forecast::for_planned_work`].
    is_for_planned_work: bool,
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
            is_for_planned_work: false,
            plans_left: Cell::new(effort.0 / (view.resources.len() * view.nodes.len()).max(1)),
        }
    }

    /// For the guard and the drill, to whom a lack of evidence is no objection. Unless a node is lost, the plan is exactly
    /// the DC's, which does not avoid the nodes that are not ready.
    pub(crate) fn for_planned_work(cluster: &'a ClusterState) -> Forecast<'a> {
        Forecast { is_for_planned_work: true, ..Forecast::new(cluster, Effort::UNLIMITED) }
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

    /// What these events would do together. At most one of them is the loss of nodes.
    pub fn after(&self, events: &[Event]) -> Outlook<'a> {
        let incidents = Incidents::of(self, events);
        let loss = events.iter().find_map(|event| match event {
            Event::Loss(loss) => Some(loss),
            _ => None,
        });
        let Some(loss) = loss else { return self.without_loss(&incidents) };

        let rest = match loss.kind {
            Kind::Split if self.has_witness() => self.split_before_witness(loss),
            Kind::Split | Kind::CutOff => self.split(Side::after(self, loss, &incidents)),
            Kind::SwitchedOff | Kind::LostPower | Kind::WitnessLost => {
                Side::after(self, loss, &incidents)
            }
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

    fn without_loss(&self, incidents: &Incidents<'_>) -> Outlook<'a> {
        let mut partition = self.votes.partition(&BTreeSet::new(), true, Power::On);
        partition.standing.is_quorate = self.cluster.model.have_quorum;
        partition.is_vote_unknown = false;
        let outlook = Side::of(self, partition, incidents).into_outlook(self);

        // The plan takes it for granted that its fences leave a quorum.
        if outlook.fenced.is_empty() || self.has_quorum_without(&outlook.fenced) {
            return outlook;
        }
        let loss = Event::loss(Kind::SwitchedOff, &outlook.fenced);
        Outlook { fenced: outlook.fenced, ..self.after(&[loss]) }
    }

    /// What would become of a service on the failed nodes that could run anywhere, and has no data.
    pub fn for_any_service(&self, loss: &Loss) -> Outcome {
        let side = if loss.kind == Kind::Split && self.has_witness() {
            self.split_before_witness(loss)
        } else {
            Side::after(self, loss, &Incidents::default())
        };
        side.for_any_service(self)
    }

    /// The side without the vote fares as if it were cut off.
    fn split_before_witness(&self, loss: &Loss) -> Side {
        let Some(losers) = self.losers_of_split(&loss.nodes) else {
            return Side::after(self, loss, &Incidents::default()).in_doubt(causes::too_large());
        };

        let mut winners = self.votes.partition(&losers, true, Power::On);
        winners.do_lost_nodes_answer = true;
        self.split(Side::of(self, winners, &Incidents::default()))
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

        let cut_off = Side::of(self, cut_off, &Incidents::default());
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

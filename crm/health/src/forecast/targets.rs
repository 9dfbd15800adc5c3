//! The meta-attribute `recovery-target`, and the single failures whose forecast exceeds it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cib_model::parse_interval_ms;
use cib_xml::Doc;
use common_text::format::duration;
use crm_procedures::kinds::drill::report::{Report, Subject};
use crm_scheduler::overview::Overview;
use crm_service::{Code, Problem, Remedy};

use super::table::failures;
use super::{Delay, Effort, Event, Forecast, Kind, Loss, Outcome};
use crate::servers;
use crate::services::{self, lineage, outermost};
use crate::state::ClusterState;

const NAME: &str = "recovery-target";

/// The services with the same target in one top-level resource.
#[derive(Clone, Debug)]
pub struct Target<'a> {
    /// The outermost resource that has only these services.
    pub name: &'a str,
    pub services: BTreeSet<&'a str>,
    top: &'a str,
    pub limit: Duration,
}

/// What one kind of failure does to a target, on the node on which it does most.
#[derive(Clone, Debug)]
pub struct Prospect<'a> {
    pub target: Target<'a>,
    /// `None` for a crash that only a monitor notices.
    pub kind: Option<Kind>,
    /// A clause, such as `alpha is cut off`.
    failure: String,
    outcome: Outcome,
}

/// Whether any resource may have a target. This is much cheaper than [`all`].
pub fn are_mentioned(cib: &Doc) -> bool {
    let sections = ["resources", "rsc_defaults"].map(|name| cib_model::section(cib.root(), name));
    sections
        .into_iter()
        .flatten()
        .flat_map(|all| all.descendants())
        .any(|pair| pair.attr("name") == Some(NAME))
}

/// The target of a primitive, or of the nearest resource around it. 0 stands for none.
pub(crate) fn of(view: &Overview, ix: usize) -> Option<Duration> {
    let mut pairs = lineage(view, ix).flat_map(|ix| &view.resources[ix].meta);
    let (_, value) = pairs.find(|(name, _)| **name == *NAME)?;
    Some(Duration::from_millis(parse_interval_ms(Some(value)).into()))
        .filter(|limit| !limit.is_zero())
}

pub fn all(view: &Overview) -> Vec<Target<'_>> {
    let mut alike: BTreeMap<(usize, Duration), Vec<(&str, usize)>> = BTreeMap::new();
    for service in services::distinct(view) {
        if let Some(limit) = of(view, service.instances[0]) {
            alike
                .entry((service.top, limit))
                .or_default()
                .push((service.name, service.instances[0]));
        }
    }

    let mut targets: Vec<Target<'_>> = Vec::new();
    for ((top, limit), members) in alike {
        let ids = BTreeSet::from_iter(members.iter().map(|(id, _)| *id));
        for member in members {
            let name = outermost(view, member, &ids);
            match targets.last_mut().filter(|last| last.name == name) {
                Some(last) => _ = last.services.insert(member.0),
                None => targets.push(Target {
                    name,
                    services: [member.0].into(),
                    top: &view.resources[top].def.id,
                    limit,
                }),
            }
        }
    }
    targets
}

impl Target<'_> {
    /// What the latest drill of its present definition has found.
    fn drilled(&self, cib: &Doc) -> Option<Subject> {
        let mut subjects = Report::current_subjects(cib).into_iter();
        subjects.find(|subject| subject.resources.iter().any(|id| id == self.top))
    }

    /// Its longest interruption in that drill.
    pub fn measured(&self, cib: &Doc) -> Option<Duration> {
        self.drilled(cib)?.downtime_ms.map(Duration::from_millis)
    }

    /// For how long clients were still not served after its start in that drill.
    pub fn lag_ms(&self, cib: &Doc) -> Option<u64> {
        Some(self.drilled(cib)?.lag.map_or(0, |(_, ms)| ms))
    }
}

fn title(loss: &Loss, site: Option<&str>) -> String {
    let subject = site.map_or_else(
        || Vec::from_iter(loss.nodes.iter().cloned()).concat(),
        |site| format!("site {site}"),
    );
    match loss.kind {
        Kind::SwitchedOff => format!("{subject} is switched off"),
        Kind::CutOff => format!("{subject} is cut off"),
        Kind::LostPower => format!("{subject} loses all power"),
        Kind::Split => format!("{subject} is split from the others"),
        Kind::WitnessLost if site.is_some() => {
            format!("{subject} loses all power, with the witness")
        }
        Kind::WitnessLost => "the witness is lost".to_owned(),
    }
}

/// For each target and kind of failure. Empty if the cluster's timers are not known.
pub fn prospects<'a>(forecast: &Forecast<'a>) -> Vec<Prospect<'a>> {
    if !forecast.has_timers() || !are_mentioned(&forecast.cluster.cib) {
        return Vec::new();
    }
    let targets = all(&forecast.cluster.view);

    let losses = failures(forecast)
        .into_iter()
        .map(|(loss, site)| (Some(loss.kind), title(&loss, site.as_deref()), Event::Loss(loss)));
    let crashes = unwatched(forecast, &targets).into_iter().map(|(service, node)| {
        (None, format!("{service} crashes"), Event::Crash { service: service.to_owned(), node })
    });

    let mut worst: BTreeMap<(usize, Option<Kind>), Prospect<'a>> = BTreeMap::new();
    for (kind, failure, event) in losses.chain(crashes) {
        let outlook = forecast.after(&[event]);
        let outcomes =
            BTreeMap::from_iter(outlook.fates.iter().map(|fate| (fate.service, &fate.outcome)));

        for (at, target) in targets.iter().enumerate() {
            for outcome in target.services.iter().filter_map(|id| outcomes.get(id)) {
                if downtime(outcome) > worst.get(&(at, kind)).and_then(Prospect::downtime) {
                    let (target, failure, outcome) =
                        (target.clone(), failure.clone(), (*outcome).clone());
                    worst.insert((at, kind), Prospect { target, kind, failure, outcome });
                }
            }
        }
    }
    worst.into_values().collect()
}

/// The servers with a target whose exit the daemon does not see, each with a node on which it runs.
fn unwatched<'a>(forecast: &Forecast<'a>, targets: &[Target<'a>]) -> Vec<(&'a str, String)> {
    let view = &forecast.cluster.view;
    let own = forecast.survey.services.iter().filter(|service| {
        targets.iter().any(|target| target.services.contains(service.name))
            && servers::is_ordinary(&view.resources[service.placed[0]].def)
            && servers::has_main_process(&view.resources[service.placed[0]]).is_none()
    });
    own.filter_map(|service| {
        Some((service.name, view.nodes[*service.nodes.first()?].name.to_string()))
    })
    .collect()
}

fn downtime(outcome: &Outcome) -> Option<Duration> {
    match outcome {
        Outcome::StaysUp => Some(Duration::ZERO),
        Outcome::Recovered(delay) | Outcome::RecoveredWithLoss(delay, _) => Some(delay.total()),
        Outcome::StaysDown(_) => Some(Duration::MAX),
        Outcome::Unknown(_) => None,
    }
}

fn text(time: Duration) -> String {
    duration(u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
}

impl Prospect<'_> {
    /// [`Duration::MAX`] if it stays down.
    pub fn downtime(&self) -> Option<Duration> {
        downtime(&self.outcome)
    }

    pub fn is_missed(&self) -> bool {
        self.downtime() > Some(self.target.limit)
    }

    pub fn problem(&self, forecast: &Forecast<'_>) -> Problem {
        let (effect, remedy) = match (&self.outcome, self.outcome.delay()) {
            (Outcome::StaysDown(cause), _) => {
                ("it stays down".to_owned(), Remedy::clone(&cause.remedy))
            }
            (_, delay) => {
                let delay = delay.unwrap_or_default();
                let (part, remedy) = self.largest_part(forecast, delay);
                (
                    format!(
                        "it is down for {}, and the largest part is {part}",
                        text(delay.total())
                    ),
                    Remedy::repair(remedy),
                )
            }
        };

        let Target { name, limit, .. } = self.target;
        let cause = format!(
            "{name} would miss its recovery-target of {}: if {}, {effect}",
            text(limit),
            self.failure
        );
        Problem::new(Code::FailoverRestricted, cause, remedy).of(name)
    }

    /// A noun phrase, and what would shorten it.
    fn largest_part(&self, forecast: &Forecast<'_>, delay: Delay) -> (String, String) {
        let Delay { detection, fencing, operations, .. } = delay;
        if self.kind.is_none() && detection >= operations {
            return (
                format!("the wait for its monitor ({})", text(detection)),
                "Shorten the interval of its monitor".to_owned(),
            );
        }
        if detection >= fencing.max(operations) {
            let remedy = "Lower token in corosync.conf, or set 'detection: fast' there. A shorter disturbance of the network then gets a node fenced";
            return (format!("the wait for the node ({})", text(detection)), remedy.to_owned());
        }
        if fencing >= operations {
            let remedy = match self.kind {
                Some(Kind::LostPower) => {
                    "Add a fencing level with a switched PDU, or lower the timeouts of the level that fails and of the watchdog"
                }
                _ => {
                    "Lower the delays of the fence devices, such as pcmk_delay_base, pcmk_delay_max and priority-fencing-delay"
                }
            };
            return (format!("the fence ({})", text(fencing)), remedy.to_owned());
        }

        let starts = self
            .target
            .services
            .iter()
            .filter_map(|id| Some((forecast.durations().start_of(id)?, *id)));
        match starts.max().filter(|(time, _)| *time * 2 >= operations) {
            Some((time, id)) => (
                format!("the start of {id} ({})", text(time)),
                format!(
                    "Make {id} start sooner, or run it on all nodes as a clone behind its address"
                ),
            ),
            None => (
                format!(
                    "the operations of its resources and of those that it waits for ({})",
                    text(operations)
                ),
                "Remove the orders that it does not need, or raise node-action-limit".to_owned(),
            ),
        }
    }
}

/// For each target by name: its `target`, and as far as they are known its worst `forecast` and what was `measured`.
pub fn figures(cluster: &ClusterState) -> Vec<(&str, &'static str, Duration)> {
    let prospects = prospects(&Forecast::new(cluster, Effort::QUICK));
    let mut figures = Vec::new();
    for target in all(&cluster.view) {
        let own = prospects.iter().filter(|prospect| prospect.target.name == target.name);
        let worst = own.filter_map(Prospect::downtime).max();
        let times = [
            ("target", Some(target.limit)),
            ("forecast", worst),
            ("measured", target.measured(&cluster.cib)),
        ];
        figures
            .extend(times.into_iter().filter_map(|(kind, time)| Some((target.name, kind, time?))));
    }
    figures
}

pub(crate) fn problems(forecast: &Forecast<'_>) -> Vec<Problem> {
    let all = prospects(forecast);
    all.iter().filter(|prospect| prospect.is_missed()).map(|miss| miss.problem(forecast)).collect()
}

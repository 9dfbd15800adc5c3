//! Why a service would not be served, and what to do about that beforehand.

use crm_fencer::prospect::FailureCause;
use crm_scheduler::explain::Obstacles;
use crm_scheduler::overview::Overview;
use crm_service::{Command, Remedy};

use super::Forecast;
use super::outcome::{Cause, Need, Outcome};
use super::side::{Course, Side};
use super::votes::Partition;
use crate::failover::promotion::{self, Occasion};
use crate::failover::{Ban, Candidate};
use crate::services::lineage;
use crate::state::ClusterState;

/// Maximum number of distinct reasons in a cause.
const REASONS_MAX: usize = 3;

fn run(lead: &str, words: &[&str]) -> Remedy {
    Remedy::run(lead, Command::of_workload(words, None))
}

/// The plans would count on the resources of a node that is missing.
pub(super) fn unsettled(cluster: &ClusterState) -> Option<Cause> {
    let node = cluster.view.nodes.iter().find(|node| cluster.is_missing(node))?;
    let remedy = Remedy::wait("Ask again once it has returned or has been fenced");
    Some(Cause::new(Need::Facts, format!("{} is missing", node.name), remedy))
}

pub(super) fn too_large() -> Cause {
    let remedy = run("To plan the loss of each member, run", &["verify", "--faults"]);
    Cause::new(Need::Facts, "the cluster is too large to plan every failover", remedy)
}

pub(super) fn unknown_vote() -> Cause {
    let remedy = Remedy::repair("Check the witness with 'corosync-qdevice-tool -s'");
    Cause::new(Need::Quorum, "quorum depends on the witness, whose state is not known", remedy)
}

pub(super) fn outnumbered() -> Cause {
    let reason = "Systole would run on too few of Corosync's nodes to record the change";
    Cause::new(Need::Quorum, reason, Remedy::repair("Start Systole where only Corosync runs"))
}

pub(super) fn unverified(node: &str) -> Cause {
    let remedy =
        Remedy::wait("Wait for the verification, or enable it with fencing-verify-interval");
    Cause::new(Need::Fence, format!("the fence devices of {node} are not verified"), remedy)
}

pub(super) fn race() -> Cause {
    let remedy = run("To let one go first, run", &["property", "set", "fencing-race-margin=25s"]);
    Cause::new(Need::Fence, "both sides would fence at once, and may power each other off", remedy)
}

pub(super) fn runs_twice() -> Cause {
    let reason = "neither side is fenced or stops its resources";
    Cause::new(Need::Exclusion, reason, Remedy::repair("Configure and enable fencing"))
}

pub(super) fn no_quorum(forecast: &Forecast<'_>, partition: &Partition) -> Cause {
    if forecast.votes.is_quorate() && forecast.votes.lacks_witness() {
        let reason = "the witness does not vote, and the other nodes have no quorum without it";
        let remedy = run("Restore the witness. For its state, run", &["quorum", "status"]);
        return Cause::new(Need::Quorum, reason, remedy);
    }

    let lost = Vec::from_iter(partition.lost.iter().map(String::as_str)).join(" and ");
    let reason = if !forecast.votes.is_quorate() {
        "the cluster has no quorum".to_owned()
    } else if lost.is_empty() {
        "without the witness, the nodes have no quorum".to_owned()
    } else {
        format!("without {lost}, the other nodes have no quorum")
    };

    let lost = Vec::from_iter(partition.lost.iter().map(String::as_str));
    Cause::new(Need::Quorum, reason, remedy_for_quorum(forecast, &lost))
}

/// How the other nodes could keep quorum without the `lost` ones.
pub(crate) fn remedy_for_quorum(forecast: &Forecast<'_>, lost: &[&str]) -> Remedy {
    let votes = &forecast.votes;
    let without_witness = votes.without_witness();

    if votes.lacks_nodes() {
        Remedy::repair("Start the offline nodes and the witness, or add a node or a witness")
    } else if !votes.has_witness() {
        Remedy::repair("Add a node or a witness")
    } else if !without_witness.is_empty() {
        let nodes = crate::names::joined(&without_witness, "and");
        Remedy::repair(format!("Restore the connection from {nodes} to the witness"))
    } else if votes.has_quorum_without(lost) {
        Remedy::repair("Move the witness to a third site")
    } else {
        Remedy::repair("Add or move nodes, so that at least half of them would remain")
    }
}

pub(super) fn unfenced(
    forecast: &Forecast<'_>,
    node: &str,
    failure: Option<FailureCause>,
) -> Cause {
    match failure {
        Some(FailureCause::Unpowered) => {
            let reason =
                "its BMC would be off too, and nothing else can prove that the node is down";
            Cause::new(Need::Power, reason, remedy_for_power(forecast))
        }
        Some(FailureCause::NoMethod) => {
            let remedy = Remedy::repair("Add a fence device with 'systole stonith create'");
            Cause::new(Need::Device, format!("no fence device covers {node}"), remedy)
                .defect_if(true)
        }
        Some(FailureCause::Broken) | None => {
            let remedy = forecast.cluster.remedy_for_refusal(node).unwrap_or_else(|| {
                run("Repair its devices. For their errors, run", &["stonith", "readiness"])
            });
            Cause::new(Need::Fence, format!("{node} cannot be fenced"), remedy).defect_if(true)
        }
    }
}

fn remedy_for_power(forecast: &Forecast<'_>) -> Remedy {
    let enable = Command::of_workload(&["stonith", "watchdog", "enable"], None);
    if forecast.votes.has_two_node() {
        let lead =
            "Add a fencing level with a switched PDU; or add a third node or a witness, and run";
        Remedy::after_repair(lead, enable)
    } else if forecast.cluster.model.options.watchdog_timeout().is_some() {
        run("Repair the watchdogs. For their state, run", &["stonith", "watchdog", "status"])
    } else {
        Remedy::run("Add a fencing level with a switched PDU, or run", enable)
    }
}

/// What the readiness checks have left open about the node that would take over. A file has no checks.
pub(super) fn doubt_about_node(forecast: &Forecast<'_>, at: usize, node: &str) -> Option<Cause> {
    let (_, state) = forecast.survey.states(at).iter().find(|(name, _)| name == node)?;
    let Candidate::Unknown(why) = state else { return None };
    let remedy = run("For the checks of each node, run", &["readiness"]);
    forecast.cluster.is_live.then(|| Cause::new(Need::Node, format!("on {node}: {why}"), remedy))
}

/// The outcome for a service that a side does not serve in the end. Of several causes, the most lasting one counts.
pub(super) fn of_outage(
    forecast: &Forecast<'_>,
    side: &Side,
    at: usize,
    course: &Course<'_>,
) -> Outcome {
    let view = &forecast.cluster.view;
    let service = &forecast.survey.services[at];
    let lost = &side.partition.lost;

    let mut placed = service.placed.iter().map(|ix| &view.resources[*ix]);
    if course.has_lost_instance && !placed.any(|rsc| rsc.managed) {
        return Outcome::StaysDown(unmanaged(&forecast.cluster.view, service.placed[0]));
    }

    let is_reset = |node: &&String| forecast.fences.is_reset(&side.partition, node);
    if side.partition.standing.is_quorate
        && let Some(node) = side.partition.members.iter().find(is_reset)
    {
        let reason = format!("{node} has lost its SBD disks, and would reset itself");
        let remedy = Remedy::repair(format!("Restore the access of {node} to the disks"));
        return Outcome::StaysDown(Cause::new(Need::Fence, reason, remedy));
    }

    let states = forecast.survey.states(at);
    let is_possible = |(name, state): &(String, Candidate)| {
        !lost.contains(name)
            && !matches!(state, Candidate::NotReady { .. } | Candidate::Excluded(_))
    };
    if !states.is_empty() && !states.iter().any(is_possible) {
        return Outcome::StaysDown(no_node(forecast, side, at, None));
    }

    if !forecast.may_fence(&side.partition) {
        return Outcome::StaysDown(no_quorum(forecast, &side.partition));
    }
    let Some(planned) = &side.planned else { return Outcome::Unknown(too_large()) };

    // Without any device, the plan has neither the fence nor what would follow it.
    let is_blocked = planned.changes.iter().any(|change| change.blocked);
    let unplanned = if is_blocked { side.unfenced_node() } else { None };
    if let Some(node) = course.stuck_at.or(unplanned) {
        return Outcome::StaysDown(side.why_unfenced(forecast, node));
    }

    let mut related = std::iter::once(at).chain(forecast.survey.prerequisites.of(at));
    if let Some(clone) = related.find(|other| may_get_score(forecast, side, *other)) {
        let name = forecast.survey.services[clone].name;
        let reason = format!("no other instance of {name} is eligible for promotion yet");
        return Outcome::Unknown(Cause::new(
            Need::Score,
            reason,
            run("For its scores, run", &["explain", name]),
        ));
    }

    Outcome::StaysDown(no_node(forecast, side, at, planned.obstacles(forecast, at)))
}

fn unmanaged(view: &Overview, instance: usize) -> Cause {
    if view.in_maintenance {
        let remedy = Remedy::run("To resume, run", Command::EndClusterMaintenance);
        return Cause::new(Need::Management, "the cluster is in maintenance mode", remedy);
    }

    let lineage = lineage(view, instance).map(|ix| &view.resources[ix]);
    let outermost =
        lineage.take_while(|rsc| !rsc.managed).last().unwrap_or(&view.resources[instance]);
    let name = &*outermost.def.id;
    let remedy = if outermost.maintenance || view.nodes.iter().any(|node| node.maintenance) {
        run("For the setting that causes this, run", &["health"])
    } else {
        Remedy::run("To resume, run", Command::Manage { resource: name.to_owned() })
    };
    Cause::new(Need::Management, format!("{name} is not managed"), remedy)
}

/// Many agents set a promotion score only after the promoted instance is gone.
fn may_get_score(forecast: &Forecast<'_>, side: &Side, at: usize) -> bool {
    let view = &forecast.cluster.view;
    let service = &forecast.survey.services[at];
    let is_lost = |node: usize| {
        let host = view.nodes[node].host.unwrap_or(node);
        side.partition.lost.contains(&*view.nodes[host].name)
    };

    let mut changes = side.planned.iter().flat_map(|planned| planned.changes.iter());
    let is_promoted = changes.any(|change| {
        change.roles.1 == cib_model::Role::Promoted
            && change.resource.as_deref().and_then(|id| forecast.serving.service_of(id)) == Some(at)
    });
    if is_promoted || !forecast.survey.promoted_on(at).is_some_and(is_lost) {
        return false;
    }

    let id = &view.resources[service.instances[0]].def.id;
    let barred = promotion::barred(view, id, Occasion::Failover);
    service
        .nodes
        .iter()
        .any(|node| !is_lost(*node) && !barred.contains_key(&*view.nodes[*node].name))
}

/// No node may or can run the service.
fn no_node(
    forecast: &Forecast<'_>,
    side: &Side,
    at: usize,
    obstacles: Option<&Obstacles>,
) -> Cause {
    let bans = side.planned.as_ref().map_or(&[][..], |planned| &planned.bans);
    let is_lost = |node: &str| side.partition.lost.contains(node);
    let mut candidates = forecast.survey.states(at).to_vec();
    if let Some(obstacles) = obstacles {
        add_obstacles(&mut candidates, obstacles, bans);
    }

    let reason =
        match obstacles {
            Some(obstacles) => reason_against(obstacles, bans, is_lost),
            None => {
                let against = candidates.iter().filter(|(node, _)| !is_lost(node));
                cannot_run(against.filter_map(|(node, state)| {
                    Some((node.clone(), state.objection()?.to_owned()))
                }))
            }
        };
    let fallback = if candidates.iter().all(|(node, _)| is_lost(node)) {
        "no other node is up"
    } else {
        "no node is allowed to run it"
    };

    let defect = candidates.iter().find_map(|(node, state)| match state {
        Candidate::NotReady { remedy, .. } => Some(format!("On {node}, {remedy}, and run")),
        _ => None,
    });
    let remedy = match &defect {
        Some(lead) => Remedy::after_repair(lead, Command::Recheck),
        None => remedy_for_restriction(forecast, side, at),
    };

    let cause = Cause::new(Need::Node, reason.unwrap_or_else(|| fallback.to_owned()), remedy);
    Cause { candidates, ..cause.defect_if(defect.is_some()) }
}

/// Operators usually mean to undo a standby, a ban or a move, so those come first.
fn remedy_for_restriction(forecast: &Forecast<'_>, side: &Side, at: usize) -> Remedy {
    let view = &forecast.cluster.view;
    let service = &forecast.survey.services[at];

    let is_temporary = |location: &usize| view.locations[*location].id.starts_with("cli-");
    let mut lineage = lineage(view, service.instances[0]).map(|ix| &view.resources[ix]);
    if let Some(rsc) = lineage.find(|rsc| rsc.locations.iter().any(is_temporary)) {
        return run("To remove its bans and moves, run", &["resource", "clear", &rsc.def.id]);
    }

    let mut survivors =
        view.nodes.iter().filter(|node| side.partition.members.contains(&*node.name));
    match survivors.find(|node| node.standby && !node.fail_standby) {
        Some(node) => Remedy::run(
            "To end the standby, run",
            Command::Unstandby { node: node.name.to_string() },
        ),
        None => run(
            "Allow another node to run it. For its constraints, run",
            &["explain", service.name],
        ),
    }
}

/// Adds the scheduler's reasons against the nodes that seemed possible.
fn add_obstacles(candidates: &mut [(String, Candidate)], obstacles: &Obstacles, bans: &[Ban]) {
    for (node, state) in candidates {
        if !matches!(state, Candidate::Ready | Candidate::Unknown(_)) {
            continue;
        }

        let own = obstacles.nodes.iter().find(|(name, _)| name == node).map(|(_, text)| text);
        let text = own.or(obstacles.causes.first());
        let reason = Ban::explain(bans, text.map_or("a resource that it needs cannot run", |t| t));
        *state = if obstacles.full.contains(node) {
            let remedy = "add capacity, or lower the resources' utilization".to_owned();
            Candidate::NotReady { reason, remedy }
        } else {
            Candidate::Excluded(reason)
        };
    }
}

/// The scheduler's reasons for leaving a resource stopped, as one clause. It omits the nodes that are `obvious`.
pub fn reason_against(
    obstacles: &Obstacles,
    bans: &[Ban],
    is_obvious: impl Fn(&str) -> bool,
) -> Option<String> {
    let Obstacles { causes, nodes, .. } = obstacles;
    if !causes.is_empty() {
        return Some(causes[..causes.len().min(REASONS_MAX)].join("; "));
    }

    let against = nodes.iter().filter(|(node, _)| !is_obvious(node));
    cannot_run(against.map(|(node, text)| (node.clone(), Ban::explain(bans, text))))
}

fn cannot_run(reasons: impl Iterator<Item = (String, String)>) -> Option<String> {
    let mut against: Vec<(String, Vec<String>)> = Vec::new();
    for (node, text) in reasons {
        match against.iter_mut().find(|(known, _)| *known == text) {
            Some((_, nodes)) => nodes.push(node),
            None => against.push((text, vec![node])),
        }
    }

    let clause = |(text, nodes): &(String, Vec<String>)| {
        format!("on {}: {text}", crate::names::joined(nodes, "and"))
    };
    let clauses: Vec<String> = against.iter().take(REASONS_MAX).map(clause).collect();
    (!clauses.is_empty()).then(|| format!("it cannot run {}", clauses.join(", nor ")))
}

//! Why a service would not be served, and what to do about that beforehand.

use cib_model::known_agents::{self, AgentKind};
use cib_model::{INFINITY, base_name, parse_score};
use crm_fencer::prospect::FailureCause;
use crm_scheduler::overview::{NodeSort, NodeView, Overview};
use crm_service::{Command, Remedy};

use super::Forecast;
use super::incidents::Crash;
use super::outcome::{Cause, Need, Outcome};
use super::side::{Course, Side};
use super::votes::Partition;
use crate::failover::promotion::{self, Occasion};
use crate::failover::{Candidate, describe};
use crate::names::joined;
use crate::services::lineage;
use crate::state::ClusterState;

fn run(lead: &str, words: &[&str]) -> Remedy {
    Remedy::run(lead, Command::of_workload(words, None))
}

/// Why the cluster is about to change by itself, so that plans for its present state say little.
pub(super) fn unsettled(cluster: &ClusterState) -> Option<Cause> {
    let nodes = &cluster.view.nodes;

    // The plans would count on the resources of a node that is missing.
    if let Some(node) = nodes.iter().find(|node| cluster.is_missing(node)) {
        let remedy = Remedy::wait("Ask again once it has returned or has been fenced");
        return Some(Cause::new(Need::Facts, format!("{} is missing", node.name), remedy));
    }

    // Resources avoid such a node for some seconds, and may then move to it in the middle of a recovery.
    let is_recalled =
        |node: &&NodeView| node.attrs.iter().any(|(name, _)| **name == *crm_graph::FENCE_RECALLED);
    let node = nodes.iter().filter(|node| cluster.is_present(node)).find(is_recalled)?;
    let reason = format!("{} has just returned during its fence", node.name);
    Some(Cause::new(Need::Facts, reason, Remedy::wait("Ask again in half a minute")))
}

/// An absent node that was never fenced may still run, and the other absent ones may have joined it since. If they are
/// half of the cluster, the witness gives them its vote once this partition has lost it, and they take over.
pub(super) fn unfenced_half(forecast: &Forecast<'_>, partition: &Partition) -> Option<Cause> {
    let cluster = forecast.cluster;
    if !forecast.has_witness() || !forecast.votes.is_quorate() || partition.standing.is_quorate {
        return None;
    }

    let all =
        Vec::from_iter(cluster.view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster));
    let absent = Vec::from_iter(all.iter().filter(|node| cluster.is_absent(&node.name)));
    if !absent.iter().any(|node| node.unclean) || absent.len() * 2 < all.len() {
        return None;
    }

    let names = Vec::from_iter(absent.iter().map(|node| node.name.to_string()));
    let reason =
        format!("only {} could take over, which may or may not be running", joined(&names, "and"));
    Some(Cause::new(Need::Facts, reason, run("For the state of the fence, run", &["health"])))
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

pub(super) fn unknown_agent(agent: &str) -> Cause {
    let reason =
        format!("it is not known whether the device of {agent} works without the node's power");
    let remedy =
        "If it is a BMC or a hypervisor, add a fencing level with a switched PDU or a shared disk";
    Cause::new(Need::Power, reason, Remedy::repair(remedy))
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
        let nodes = joined(&without_witness, "and");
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
        Some(FailureCause::HypervisorLost) => {
            let reason =
                "its hypervisor would be off too, and nothing else can prove that the node is down";
            Cause::new(Need::Power, reason, crm_fencer::remedy_for_hypervisor_loss())
        }
        Some(FailureCause::NoMethod) => {
            if let Some(id) = forecast.fences.config().disabled_for(node) {
                let reason = format!("the fence device {id} is disabled");
                let remedy = run("To enable it, run", &["resource", "enable", id]);
                return Cause::new(Need::Device, reason, remedy).defect_if(true);
            }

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
    let survey = &forecast.survey;
    let service = survey.services[at].name;

    let why = match survey.states(at).iter().find(|(name, _)| name == node) {
        Some((_, Candidate::Unknown(why))) => why.clone(),
        Some(_) => return None,
        // A service that has opted out of the checks still has its record.
        None => {
            let index = survey.view.nodes.iter().position(|known| *known.name == *node)?;
            describe(survey.uncleared_failure(at, index)?, "it", "there")
        }
    };

    let remedy = run("For the checks of each node, run", &["readiness"]);
    let cause = Cause::new(Need::Node, format!("on {node}: {why}"), remedy);
    forecast.cluster.is_live.then(|| cause.about(service))
}

/// The agent of a promotable service replicates its data, and only a workload of our own reports how far. A block
/// device is the exception: it is promoted only with current data.
pub(super) fn unseen_data(forecast: &Forecast<'_>, at: usize) -> Option<Cause> {
    let survey = &forecast.survey;
    let service = &survey.services[at];
    let def = &survey.view.resources[service.instances[0]].def;
    let has_data = !matches!(known_agents::of(def).kind, AgentKind::Inert | AgentKind::BlockDevice);
    if !has_data || survey.promoted_on(at).is_none() || forecast.cluster.service(&def.id).is_some()
    {
        return None;
    }

    let reason = "it replicates by itself, so Systole cannot tell whether the standby has its data";
    let remedy = Remedy::repair("Watch its replication with its own tools");
    Some(Cause::new(Need::Replication, reason, remedy).about(service.name))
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

    let mut placed = service.placed.iter().map(|ix| &view.resources[*ix]);
    if (course.has_lost_instance || course.crash.is_some()) && !placed.any(|rsc| rsc.managed) {
        return Outcome::StaysDown(unmanaged(&forecast.cluster.view, service.placed[0]));
    }

    if let Some(crash) = course.crash
        && let Some(cause) = unhandled(side, crash, service.name)
    {
        return Outcome::StaysDown(cause.about(service.name));
    }

    let is_reset = |node: &&String| forecast.fences.is_reset(&side.partition, node);
    if side.partition.standing.is_quorate
        && let Some(node) = side.partition.members.iter().find(is_reset)
    {
        let reason = format!("{node} has lost its SBD disks, and would reset itself");
        let remedy = Remedy::repair(format!("Restore the access of {node} to the disks"));
        return Outcome::StaysDown(Cause::new(Need::Fence, reason, remedy));
    }

    let placement = side.placement(forecast);
    if placement.is_ruled_out(at) {
        return Outcome::StaysDown(placement.cause(at, None));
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
    if let Some(outcome) = related.find_map(|other| without_score(forecast, side, other)) {
        return outcome;
    }

    Outcome::StaysDown(placement.cause(at, planned.obstacles(forecast, &side.partition.lost, at)))
}

/// Why the cluster does not try to recover an instance that has died.
fn unhandled(side: &Side, crash: &Crash<'_>, name: &str) -> Option<Cause> {
    if crash.monitor_interval.is_none() {
        let is_promoted = crash.resource.role == cib_model::Role::Promoted;
        let monitor = if is_promoted { "monitor with role=Promoted" } else { "recurring monitor" };
        let remedy = Remedy::repair("Add one with 'systole resource op add'");
        return Some(Cause::new(Need::Monitor, format!("it has no {monitor}"), remedy));
    }

    let view = side.planned.as_ref()?.overview();
    let mut own = view.resources.iter().filter(|rsc| rsc.def.id == crash.resource.def.id);
    let failed = own.find(|rsc| rsc.failure_ignored || rsc.blocked)?;
    let remedy = run("After such a failure, run", &["resource", "cleanup", name]);
    Some(if failed.blocked {
        Cause::new(Need::Operator, "it is blocked until an operator intervenes", remedy)
    } else {
        Cause::new(Need::Monitor, "its failure is ignored (on-fail=ignore)", remedy)
    })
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

/// The outcome for a service that has lost its promoted instance, and for what needs that, if the plan promotes no
/// other instance although no constraint prevents it.
fn without_score(forecast: &Forecast<'_>, side: &Side, at: usize) -> Option<Outcome> {
    let view = &forecast.cluster.view;
    let service = &forecast.survey.services[at];
    let is_lost = |node: usize| {
        let host = view.nodes[node].host.unwrap_or(node);
        side.partition.lost.contains(&*view.nodes[host].name)
    };
    if !forecast.survey.promoted_on(at).is_some_and(is_lost) {
        return None;
    }

    let mut changes = side.planned.iter().flat_map(|planned| planned.changes.iter());
    let is_promoted = changes.any(|change| {
        change.roles.1 == cib_model::Role::Promoted
            && change.resource.as_deref().and_then(|id| forecast.serving.service_of(id)) == Some(at)
    });
    if is_promoted {
        return None;
    }

    let id = &view.resources[service.instances[0]].def.id;
    let barred = promotion::barred(view, id, Occasion::Failover);
    let left = service.nodes.iter().filter(|node| !is_lost(**node)).map(|node| &view.nodes[*node]);
    let standbys = Vec::from_iter(left.filter(|node| !barred.contains_key(&*node.name)));
    if standbys.is_empty() {
        return None;
    }

    // Many agents set a score only after the promoted instance is gone, but -INFINITY is their refusal. For a
    // workload of our own, its election has the last word.
    let name = service.name;
    let is_refused = forecast.cluster.service(id).is_none()
        && standbys.iter().all(|node| refuses_promotion(node, id));
    if !is_refused {
        let reason = format!("no other instance of {name} is eligible for promotion yet");
        let remedy = run("For its scores, run", &["explain", name]);
        return Some(Outcome::Unknown(Cause::new(Need::Score, reason, remedy)));
    }

    let nodes = Vec::from_iter(standbys.iter().map(|node| node.name.to_string()));
    let nodes = joined(&nodes, "and");
    let reason = format!("the agent of {name} refuses a promotion on {nodes} (score -INFINITY)");
    let remedy =
        run("Repair the standby, such as its replication. For its scores, run", &["explain", name]);
    Some(Outcome::StaysDown(Cause::new(Need::Score, reason, remedy).defect_if(true)))
}

fn refuses_promotion(node: &NodeView, id: &str) -> bool {
    let is_score =
        |name: &str| name.strip_prefix("master-").is_some_and(|own| base_name(own) == id);
    let mut scores = node.attrs.iter().filter(|(name, _)| is_score(name));
    scores.any(|(_, value)| parse_score(value).is_some_and(|score| score <= -INFINITY))
}

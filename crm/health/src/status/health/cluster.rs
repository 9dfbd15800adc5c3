//! Problems of the partition as a whole.

use common_text::command;

use super::abandon::or_abandon_all;
use super::{Code, Command, Problem, Remedy, links, partial};
use crate::state::ClusterState;
use crate::status::{NodeFlag, Status, Witness, hidden};

/// Why nothing can be said about nodes and resources, if so.
pub(super) fn unknown_state(cluster: &ClusterState) -> Option<Problem> {
    let members = cluster.info.nodes.iter().filter(|(.., is_member)| *is_member);
    let members: Vec<&str> = members.map(|(_, name, _)| name.as_str()).collect();

    if !cluster.is_live && (members.is_empty() || cluster.info.dc.is_none()) {
        let cause = "The file does not contain the state of a running cluster";
        return Some(Problem::new(
            Code::StateUnavailable,
            cause,
            Remedy::repair("Ask a node instead"),
        ));
    }

    // A node that has joined lists itself as a member.
    if members.is_empty() {
        return Some(Problem::new(
            Code::NotJoined,
            "This node has not joined the cluster and shows its last known state",
            Remedy::see(command!("systole membership"))
                .followed_by(" and the node's log for what it is waiting for"),
        ));
    }

    let is_visible = |name: &&str| {
        cluster.view.nodes.iter().any(|node| *node.name == **name && (node.online || node.pending))
    };
    let has_formed = cluster.info.quorate && cluster.info.dc.is_some();
    let misses_member = cluster.is_restricted() && has_formed && !members.iter().all(is_visible);
    if misses_member || !hidden::nodes(cluster).is_empty() {
        let cause = "The state of some nodes is not visible to this user";
        return Some(Problem::new(
            Code::StateUnavailable,
            cause,
            Remedy::repair("Grant read access to /cib"),
        ));
    }
    None
}

pub(super) fn problems(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let wait = || Remedy::watch(command!("systole membership"));
    let info = &cluster.info;
    let mut found = Vec::new();

    for loss in &cluster.cib_problems.losses {
        found.push(Problem::new(
            Code::DataLoss,
            loss,
            Remedy::after_repair(
                "Repeat the changes that you still need, and run",
                Command::DismissLoss,
            ),
        ));
    }
    if let Some(wait) = &cluster.cib_problems.wait {
        let lead = "Start the absent nodes. To continue without their changes, run";
        let remedy = or_abandon_all(cluster, Remedy::after_repair(lead, Command::Unblock));
        found.push(Problem::new(Code::NoQuorum, wait, remedy));
    } else if !info.quorate {
        let mut problem = waiting_for_all(cluster).unwrap_or_else(|| no_quorum(cluster, status));
        // The other nodes may be serving, so this node must not be told to continue without them.
        if let Some(remedy) = remedy_for_joining(cluster) {
            problem.set_remedy(remedy);
        }
        found.push(problem);
    }

    if let Some(witness) = silent_witness(status)
        && !waits_for_others(cluster)
    {
        let cause = "The witness gives this partition no vote";
        let client =
            if uses_qdevice(cluster) { "that corosync-qdevice runs on the nodes, " } else { "" };
        let remedy = Remedy::repair(format!("Check {client}the {witness}, and the network to it"));
        found.push(Problem::new(Code::WitnessDown, cause, remedy));
    }

    found.extend(without_witness(cluster, status));

    // Without quorum, nothing starts anyway.
    if info.quorate
        && let Some(what) = &info.waits_for
    {
        let cause = format!(
            "The cluster is forming: no resources are started or recovered while it waits for {what}"
        );
        found.push(Problem::new(Code::ClusterForming, cause, wait()));
    } else if info.dc.is_none() {
        let cause = "The cluster is forming: no DC has been elected yet";
        found.push(Problem::new(Code::ClusterForming, cause, wait()));
    }

    if let Some(dc) = &info.dc
        && let Some(reason) = cib_model::write::blocked(cluster.cib.root(), dc)
    {
        let cause = format!("The cluster cannot complete its plan: {reason}");
        found.push(Problem::new(
            Code::PlanBlocked,
            cause,
            Remedy::see(command!("systole explain")).followed_by(" for these resources"),
        ));
    }

    if cluster.view.in_maintenance && !cluster.is_in_takeover() {
        found.push(Problem::new(
            Code::MaintenanceMode,
            "The whole cluster is in maintenance: resources are not monitored or recovered",
            Remedy::run("To resume, run", Command::EndClusterMaintenance),
        ));
    }
    if cluster.is_restricted() {
        found.push(Problem::new(
            Code::ViewRestricted,
            "ACLs apply to this user, so links, failover readiness and hidden resources are not covered",
            Remedy::see(command!("systole health")).followed_by(" as root, which includes them"),
        ));
    }
    found
}

fn silent_witness(status: &Status) -> Option<&Witness> {
    status.witness.as_ref().filter(|witness| !witness.voting)
}

/// The members that lack the witness's vote, although others have it.
fn without_witness(cluster: &ClusterState, status: &Status) -> Option<Problem> {
    let witness = status.witness.as_ref().filter(|witness| witness.voting)?;
    let ring = cluster.membership.as_ref()?;
    let (_, holders) = ring.device.as_ref()?;

    let lacking = ring.members.iter().filter(|(id, ..)| !holders.contains(id));
    let names = Vec::from_iter(lacking.map(|(_, name, ..)| name.as_str()));
    if names.is_empty() {
        return None;
    }

    let listed = names.join(", ");
    let cause = format!(
        "The witness gives {listed} no vote, so it cannot replace the other nodes' votes there"
    );
    let remedy = Remedy::repair(format!(
        "Check that the {witness} can be resolved and reached from {listed}"
    ));
    Some(names.into_iter().fold(Problem::new(Code::WitnessDown, cause, remedy), Problem::on))
}

/// A witness that answers gives no vote while it waits for nodes that are out of reach, or prefers them.
fn waits_for_others(cluster: &ClusterState) -> bool {
    let mut peers = cluster.membership.iter().flat_map(|ring| &ring.health.peers);
    cluster.reaches_witness && peers.any(|peer| peer.state != "heard")
}

/// Whether `corosync-qdevice` connects to the witness, instead of the daemon.
fn uses_qdevice(cluster: &ClusterState) -> bool {
    let device = cluster.voting.as_ref().and_then(|voting| voting.rules.device);
    device.is_some_and(|device| device.may_linger)
}

/// What to do if the daemon knows why this node and others do not form a cluster.
fn remedy_for_joining(cluster: &ClusterState) -> Option<Remedy> {
    // An address explains nothing while another link reaches its node.
    let ring = cluster.membership.as_ref()?;
    let unreached = ring.health.peers.iter().filter(|peer| peer.links.iter().all(|link| !link.up));
    let unreached: Vec<&str> = unreached.map(|peer| peer.name.as_str()).collect();
    let is_alone = unreached.len() == ring.health.peers.len();
    let mut obstacles = links::bad_addresses(cluster);
    obstacles.retain(|problem| is_alone || unreached.iter().any(|node| problem.is_on(node)));

    let outside = [Code::NodeRejected, Code::NodesDisconnected];
    obstacles.extend(
        partial::problems(cluster).into_iter().filter(|problem| outside.contains(&problem.code)),
    );

    let obstacle = obstacles.first()?;
    Some(Remedy::repair(format!(
        "Remove what keeps the nodes apart. {}",
        obstacle.cause.trim_end_matches('.')
    )))
}

/// A partition that has enough votes lacks quorum only because it has not seen the other nodes since its start.
fn waiting_for_all(cluster: &ClusterState) -> Option<Problem> {
    let ring = cluster.membership.as_ref()?;
    let absent = cluster.info.nodes.iter().filter(|(.., is_member)| !is_member);
    let absent: Vec<&str> = absent.map(|(_, name, _)| name.as_str()).collect();
    if ring.quorate || ring.total_votes < ring.quorum.max(1) || absent.is_empty() {
        return None;
    }

    let absent = absent.join(", ");
    let cause = format!(
        "No quorum: since its start, this node waits for {absent}, which may be serving or have a newer \
         configuration; no resources will be started"
    );
    let lead = format!("Start {absent}, or restore the network. To continue without {absent}, run");
    let price =
        format!(": that leads to a fence of {absent}, and loses changes that were made only there");
    let remedy = Remedy::after_repair(&lead, Command::Unblock).followed_by(&price);
    Some(Problem::new(Code::NoQuorum, cause, or_abandon_all(cluster, remedy)))
}

fn no_quorum(cluster: &ClusterState, status: &Status) -> Problem {
    let voters =
        Vec::from_iter(status.nodes.iter().filter(|node| node.state.has(NodeFlag::VotesOnly)));
    let missing = voters.iter().filter(|voter| voter.state.has(NodeFlag::Offline));
    let missing: Vec<&str> = missing.map(|voter| voter.name.as_str()).collect();

    let members = cluster.info.nodes.iter().filter(|(.., is_member)| *is_member).count();
    let online = members + voters.len() - missing.len();
    let all = cluster.info.nodes.len() + voters.len();
    let cause =
        format!("No quorum: only {online} of {all} nodes are online; no resources will be started");

    if cluster.witness_prefers_others() {
        let remedy = "The witness votes for the other nodes, so they are running and have quorum. Restore the \
                      network between the nodes";
        return Problem::new(Code::NoQuorum, cause, Remedy::repair(remedy));
    }

    if silent_witness(status).is_some() && !waits_for_others(cluster) {
        let lead = "Restore the witness or the other nodes. If you know that those nodes are off,";
        let mut price =
            " continues without them; if they are running, both sides then fence each other"
                .to_owned();
        if uses_qdevice(cluster)
            && let Some(ring) = &cluster.membership
            && let Some((_, _, own, _)) = ring.members.iter().find(|(id, ..)| *id == ring.local)
        {
            // Corosync keeps expecting the device's votes.
            let needed = own.saturating_add(ring.quorum.saturating_sub(ring.total_votes));
            price += &format!(
                ". On Corosync, run 'corosync-quorumtool -v {needed}' instead, and '-v {own}' once they are back"
            );
        }
        let remedy = Remedy::after_repair(lead, Command::ExpectVotes(online)).followed_by(&price);
        return Problem::new(Code::NoQuorum, cause, or_abandon_all(cluster, remedy));
    }

    let lost = if missing.is_empty() {
        "nodes or network links".to_owned()
    } else {
        format!("nodes, including {} (votes only), or network links", missing.join(", "))
    };

    let peers = cluster.membership.iter().flat_map(|ring| &ring.health.peers);
    let unheard = peers.filter(|peer| peer.state == "never heard");
    let unheard: Vec<&str> = unheard.map(|peer| peer.name.as_str()).collect();
    if unheard.is_empty() {
        let remedy = Remedy::repair(format!("Restore {lost}"));
        return Problem::new(Code::NoQuorum, cause, or_abandon_all(cluster, remedy));
    }

    let remedy = format!(
        "Nothing has arrived from {} since this node started. If the cluster runs there, ask 'systole health' \
         there, open the ring's UDP ports in the firewalls, and compare corosync.conf. Otherwise, restore {lost}",
        unheard.join(", ")
    );
    Problem::new(Code::NoQuorum, cause, or_abandon_all(cluster, Remedy::repair(remedy)))
}

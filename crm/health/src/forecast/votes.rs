//! Whether the nodes that are left have quorum, and when they know it.

use std::collections::BTreeSet;
use std::time::Duration;

use crm_api::Membership;
use crm_api::prospects::{Voting, Witness};
use crm_fencer::prospect::Power;
use crm_scheduler::overview::NodeSort;
use membership_base::NodeId;
use membership_base::mutant::{Mutant, mutant};
use membership_qdevice::wire::{Algorithm, TieBreaker};
use membership_qdevice::{client, decision, server};
use membership_quorum::Standing;

use crate::services::is_up;
use crate::state::ClusterState;

pub(super) struct Votes {
    membership: Membership,
    voting: Voting,
}

/// Members that have lost all others.
pub(super) struct Partition {
    pub(super) members: BTreeSet<String>,
    /// This may include remote nodes.
    pub(super) lost: BTreeSet<String>,
    pub(super) power: Power,
    pub(super) standing: Standing,
    /// Its quorum depends on a witness whose state is not known.
    pub(super) is_vote_unknown: bool,
    /// See [`membership_base::View::outnumbered`].
    pub(super) is_outnumbered: bool,
    /// The lost nodes still answer the witness, so it need not wait for their leases to expire.
    pub(super) do_lost_nodes_answer: bool,
}

impl Votes {
    pub(super) fn of(cluster: &ClusterState) -> Votes {
        let membership = cluster.membership.clone().unwrap_or_else(|| assumed(cluster));
        let mut voting = cluster.voting.clone().unwrap_or_else(|| Voting::shown_by(&membership));
        // Corosync lets an operator change a node's votes without changing the file.
        voting.rules.votes.extend(membership.members.iter().map(|(id, _, votes, _)| (*id, *votes)));
        Votes { membership, voting }
    }

    pub(super) fn members(&self) -> BTreeSet<&str> {
        self.membership.members.iter().map(|(_, name, ..)| name.as_str()).collect()
    }

    pub(super) fn id_of(&self, node: &str) -> Option<NodeId> {
        self.membership.members.iter().find(|(_, name, ..)| name == node).map(|(id, ..)| *id)
    }

    pub(super) fn is_quorate(&self) -> bool {
        self.membership.quorate
    }

    pub(super) fn has_witness(&self) -> bool {
        self.voting.rules.device.is_some()
    }

    /// Whether there is a witness that votes for no member.
    pub(super) fn lacks_witness(&self) -> bool {
        self.membership.device.as_ref().is_some_and(|(_, holders)| holders.is_empty())
    }

    /// The members that lack the vote of the witness, if there is one.
    pub(super) fn without_witness(&self) -> Vec<String> {
        let Some((_, holders)) = &self.membership.device else { return Vec::new() };
        let lacking = self.membership.members.iter().filter(|(id, ..)| !holders.contains(id));
        lacking.map(|(_, name, ..)| name.clone()).collect()
    }

    /// Whether the votes of some nodes are missing.
    pub(super) fn lacks_nodes(&self) -> bool {
        let of_members: u32 = self.membership.members.iter().map(|(_, _, votes, _)| votes).sum();
        let of_witness = self.membership.device.as_ref().map_or(0, |(votes, _)| *votes);
        of_members + of_witness < self.membership.expected_votes
    }

    pub(super) fn has_two_node(&self) -> bool {
        self.voting.rules.two_node
    }

    pub(super) fn has_quorum_without(&self, lost: &[impl AsRef<str>]) -> bool {
        self.voting.has_quorum_without(&self.membership, lost)
    }

    pub(super) fn detection(&self) -> Duration {
        self.voting.detection
    }

    /// Whether the daemons connect to the witness themselves, and not `corosync-qdevice`.
    fn has_own_client(&self) -> bool {
        self.voting.rules.device.is_some_and(|device| !device.may_linger)
    }

    /// Whether the witness votes for the first of two sides. Each comes with whether it would yield.
    pub(super) fn is_first_chosen(
        &self,
        sides: [(&[&str], bool); 2],
        tie_breaker: Option<TieBreaker>,
    ) -> bool {
        let sides = sides.map(|(names, yields)| {
            let ids: BTreeSet<NodeId> = names.iter().filter_map(|name| self.id_of(name)).collect();
            // `corosync-qdevice` does not tell the witness that a side yields.
            (ids, yields && self.has_own_client())
        });
        let holders = self.membership.device.iter().flat_map(|(_, holders)| holders);

        let chosen = decision::chooses_between(
            self.voting.witness.map_or(Algorithm::FfSplit, |witness| witness.algorithm),
            tie_breaker.unwrap_or(TieBreaker::Lowest),
            &sides,
            &holders.copied().collect(),
            &self.voting.rules.votes.keys().copied().collect(),
        );
        chosen.as_ref() == Some(&sides[0].0)
    }

    /// The members other than `lost`. Hosts on which only Corosync runs stay with them.
    pub(super) fn partition(
        &self,
        lost: &BTreeSet<&str>,
        reaches_witness: bool,
        power: Power,
    ) -> Partition {
        let hosts = self.membership.hosts_without_daemon().into_iter().map(|(host, _)| host);
        let hosts = hosts.filter(|host| !lost.contains(host.name.as_str()));
        let hosts: Vec<NodeId> = hosts.map(|host| host.node).collect();
        self.partition_with(lost, &hosts, reaches_witness, power)
    }

    /// The members other than `lost`, when they reach no other voter.
    pub(super) fn cut_off(&self, lost: &BTreeSet<&str>) -> Partition {
        self.partition_with(lost, &[], false, Power::On)
    }

    fn partition_with(
        &self,
        lost: &BTreeSet<&str>,
        hosts: &[NodeId],
        reaches_witness: bool,
        power: Power,
    ) -> Partition {
        let left = self.membership.members.iter().filter(|(_, name, ..)| !lost.contains(&**name));
        let (ids, members): (Vec<NodeId>, BTreeSet<String>) =
            left.map(|(id, name, ..)| (*id, name.clone())).unzip();
        let mut voters = [&ids[..], hosts].concat();
        voters.sort();

        let gets_vote = if !reaches_witness {
            Some(false)
        } else if mutant(Mutant::ForecastDeadWitness) {
            Some(true)
        } else {
            self.voting.gets_vote(&self.membership, &voters)
        };
        let expected = self.membership.expected_votes;
        let foresee = |nodes: &[NodeId]| {
            self.voting.rules.foresee(expected, nodes, gets_vote.unwrap_or(true))
        };
        let mut standing = foresee(&ids);

        // Hosts without a daemon count for quorum, but store no CIB and rule out no other partition.
        let mut is_outnumbered = false;
        if !hosts.is_empty() && !ids.is_empty() {
            let Standing { is_quorate, awaits_device, .. } = foresee(&voters);
            standing = Standing { is_quorate, awaits_device, ..standing };

            let absent = self.voting.rules.votes.keys().filter(|node| !ids.contains(node));
            is_outnumbered = foresee(&Vec::from_iter(absent.copied())).is_exclusive;
        }

        // The counter may be waiting for nodes, which losing others does not end.
        standing.is_quorate &= self.membership.quorate;
        standing.is_quorate |= mutant(Mutant::ReadyWithoutQuorum);
        standing.awaits_device &= gets_vote != Some(false);

        Partition {
            members,
            lost: lost.iter().map(|node| (*node).to_owned()).collect(),
            power,
            standing,
            is_vote_unknown: gets_vote.is_none() && standing.awaits_device,
            is_outnumbered,
            do_lost_nodes_answer: false,
        }
    }

    /// When a partition gets its view. The witness waits for the leases of silent nodes, unless those are known to be off.
    pub(super) fn view_at(&self, partition: &Partition, are_read_as_off: bool) -> Duration {
        let holders = self.membership.device.iter().flat_map(|(_, holders)| holders);
        let lost: Vec<NodeId> = partition.lost.iter().filter_map(|node| self.id_of(node)).collect();
        let has_lease = holders.into_iter().any(|holder| lost.contains(holder));
        // `corosync-qdevice` does not tell the witness about nodes that are off.
        let is_told = partition.do_lost_nodes_answer || (are_read_as_off && self.has_own_client());

        match self.voting.witness {
            Some(Witness { heartbeat, .. })
                if partition.standing.awaits_device && has_lease && !is_told =>
            {
                // On average, a node's last message is half an echo's interval old.
                let lease_left = server::lease(heartbeat) - heartbeat / client::ECHOES / 2;
                lease_left.max(self.voting.detection)
            }
            _ => self.voting.detection,
        }
    }
}

/// A CIB file has no votes: assume one per node, and `two_node` for two nodes.
fn assumed(cluster: &ClusterState) -> Membership {
    let nodes = cluster.view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
    let mut membership = Membership { quorate: cluster.model.have_quorum, ..Membership::default() };
    for (id, node) in (1..).zip(nodes) {
        membership.expected_votes += 1;
        if is_up(node) {
            membership.members.push((NodeId(id), node.name.to_string(), 1, String::new()));
        }
    }

    if membership.expected_votes == 2 {
        membership.flags.push("2Node".to_owned());
    }
    membership
}

//! What a daemon would go by if nodes were lost now. The forecast needs it besides the cluster's state.

use std::collections::BTreeMap;
use std::time::Duration;

use crm_fencer::prospect::{DeviceDetails, Prospect};
use crm_graph::Turn;
use membership_base::NodeId;
use membership_qdevice::wire::Algorithm;
use membership_quorum::{Device, Rules};
use serde::{Deserialize, Serialize};

use crate::Membership;

/// The settings of ring and quorum that are in effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Voting {
    pub rules: Rules,
    pub witness: Option<Witness>,
    /// From a node's silence until the others have a ring without it.
    pub detection: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    pub algorithm: Algorithm,
    pub heartbeat: Duration,
}

/// The timers and the fence methods.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Prospects {
    /// How long a missing node is awaited.
    pub grace_period: Duration,
    /// Whether every resource waits for a fence. The grace period then runs while the witness decides.
    pub is_protected_by_fencing: bool,
    /// The answering node's turn in a race of two nodes.
    pub turn: Option<Turn>,
    /// The nodes that are reset if they run resources without quorum.
    pub with_watchdog: Vec<String>,
    /// The nodes that have lost their SBD disks, and so are reset unless theirs is the only partition with quorum.
    pub without_disks: Vec<String>,
    pub fences: BTreeMap<String, Prospect>,
    /// This and the following field are sent as [`Details`], because the encoding of this struct is released.
    #[serde(skip)]
    pub throttle: Throttle,
    /// The fence devices that have not been tried yet since an operator has asked for that.
    #[serde(skip)]
    pub rechecked_devices: Vec<String>,
}

/// How many operations the DC lets run at once on each node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Throttle {
    /// By node. A node that is not listed has no limit.
    pub limits: BTreeMap<String, u32>,
    /// An operation that runs for longer no longer counts.
    pub counts_for: Duration,
}

/// The parts of the [`Prospects`] that their own encoding lacks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Details {
    throttle: Throttle,
    rechecked_devices: Vec<String>,
    /// By node.
    devices: BTreeMap<String, Vec<DeviceDetails>>,
}

impl Prospects {
    pub fn details(&self) -> Details {
        let devices = self.fences.iter().map(|(node, prospect)| (node.clone(), prospect.details()));
        Details {
            throttle: self.throttle.clone(),
            rechecked_devices: self.rechecked_devices.clone(),
            devices: devices.collect(),
        }
    }

    pub fn set_details(&mut self, details: Details) {
        self.throttle = details.throttle;
        self.rechecked_devices = details.rechecked_devices;
        for (node, devices) in details.devices {
            if let Some(prospect) = self.fences.get_mut(&node) {
                prospect.set_details(devices);
            }
        }
    }
}

impl Voting {
    /// The settings as far as a membership shows them. It does not name a tie breaker, so an even split has no quorum.
    pub fn shown_by(membership: &Membership) -> Voting {
        let device = membership.device.as_ref().map(|(votes, _)| Device {
            votes: *votes,
            timeout: Duration::ZERO,
            settings: 0,
            may_linger: false,
        });
        let members = membership.members.iter().map(|(id, _, votes, _)| (*id, *votes));
        let hosts =
            membership.hosts_without_daemon().into_iter().map(|(host, votes)| (host.node, votes));
        let rules = Rules {
            enabled: true,
            me: membership.local,
            votes: members.chain(hosts).collect(),
            votes_only: membership.votes_only.iter().map(|(id, _)| *id).collect(),
            expected_votes: membership.expected_votes,
            two_node: membership.flags.iter().any(|flag| flag == "2Node"),
            wait_for_all: false,
            tie_breaker: None,
            last_man_standing: None,
            allow_downscale: false,
            device,
        };
        Voting { rules, witness: None, detection: Duration::ZERO }
    }

    /// Whether the other members of a partition keep quorum without these.
    pub fn has_quorum_without(&self, membership: &Membership, lost: &[impl AsRef<str>]) -> bool {
        let is_left = |name: &str| lost.iter().all(|node| node.as_ref() != name);
        let left = membership.members.iter().filter(|(_, name, ..)| is_left(name));
        let mut left: Vec<NodeId> = left.map(|(id, ..)| *id).collect();
        if left.is_empty() {
            return false;
        }
        let hosts = membership.hosts_without_daemon().into_iter().map(|(host, _)| host);
        left.extend(hosts.filter(|host| is_left(&host.name)).map(|host| host.node));
        left.sort();

        let gets_vote = self.gets_vote(membership, &left) == Some(true);
        membership.quorate
            && self.rules.foresee(membership.expected_votes, &left, gets_vote).is_quorate
    }

    /// Whether the witness would vote for these members if it heard no others; `None` if its state is not known.
    pub fn gets_vote(&self, membership: &Membership, members: &[NodeId]) -> Option<bool> {
        if self.rules.device.is_none() {
            return Some(false);
        }

        let (_, holders) = membership.device.as_ref()?;
        let configured = self.rules.votes.keys().copied().collect();
        let is_chosen = self.witness.is_none_or(|witness| {
            membership_qdevice::decision::chooses_lone(witness.algorithm, members, configured)
        });
        Some(is_chosen && members.iter().all(|member| holders.contains(member)))
    }
}

//! What Corosync says about its nodes, votes and links at one moment.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::NodeId;

#[derive(Clone, Debug, Default)]
pub(crate) struct Reading {
    /// The counts as the local node has them.
    pub(crate) votes: Votes,
    /// The configured nodes, including the local one.
    pub(crate) hosts: BTreeMap<NodeId, Host>,
    pub(crate) resent_messages: u64,
}

/// Corosync's vote count, with the part that concerns one node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Votes {
    pub(crate) is_member: bool,
    pub(crate) own: u32,
    pub(crate) expected: u32,
    pub(crate) highest_expected: u32,
    pub(crate) total: u32,
    pub(crate) quorum: u32,
    /// See [`flag`].
    pub(crate) flags: u32,
    /// The votes of the quorum device.
    pub(crate) device: u32,
}

/// The constants `VOTEQUORUM_INFO_*`.
pub(crate) mod flag {
    pub(crate) const TWO_NODE: u32 = 1;
    pub(crate) const WAIT_FOR_ALL: u32 = 4;
    pub(crate) const LAST_MAN_STANDING: u32 = 8;
    pub(crate) const AUTO_TIE_BREAKER: u32 = 16;
    pub(crate) const ALLOW_DOWNSCALE: u32 = 32;
    pub(crate) const DEVICE_REGISTERED: u32 = 64;
    pub(crate) const DEVICE_VOTES: u32 = 256;
}

impl Votes {
    pub(crate) fn has(&self, flag: u32) -> bool {
        self.flags & flag != 0
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Host {
    /// `None` if Corosync has not met the node since it started.
    pub(crate) votes: Option<Votes>,
    /// By link number.
    pub(crate) links: BTreeMap<u8, Link>,
}

impl Host {
    /// Whether the host is in Corosync's ring, with or without a daemon.
    pub(crate) fn is_member(&self) -> bool {
        self.votes.is_some_and(|votes| votes.is_member)
    }
}

/// The link from the local node to a host. Only the transport `knet` has the optional values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Link {
    pub(crate) address: String,
    pub(crate) local_address: Option<String>,
    /// The host answers pings, so the link works in both directions.
    pub(crate) is_connected: bool,
    pub(crate) latency: Option<Duration>,
    pub(crate) pings: Option<Pings>,
}

/// Counts since Corosync set up the link.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pings {
    pub(crate) sent: u64,
    pub(crate) answered: u64,
}

//! Asks Corosync for its votes, addresses and links. Every call blocks until Corosync answers.

use std::ffi::{CStr, CString, c_char, c_int, c_uint, c_void};
use std::time::Duration;

use membership_base::NodeId;

use super::{Handle, OK, check};
use crate::reading::{Host, Link, Pings, Reading, Votes};

const NOT_EXIST: c_int = 12;
/// `CMAP_MAP_STATS`.
const STATISTICS: c_int = 1;
/// `VOTEQUORUM_NODESTATE_MEMBER`.
const MEMBER: c_uint = 1;
/// `CFG_NODE_STATUS_V1`.
const NODE_STATUS_V1: c_int = 1;
const ADDRESS_MAX: usize = 256;

/// `struct votequorum_info`.
#[repr(C)]
struct VoteInfo {
    node: c_uint,
    state: c_uint,
    votes: c_uint,
    expected: c_uint,
    highest_expected: c_uint,
    total: c_uint,
    quorum: c_uint,
    flags: c_uint,
    device_votes: c_uint,
    device_name: [u8; 255],
}

/// `struct corosync_knet_link_status_v1`.
#[repr(C)]
struct LinkInfo {
    enabled: u8,
    connected: u8,
    dynamically_connected: u8,
    mtu: c_uint,
    source: [u8; ADDRESS_MAX],
    destination: [u8; ADDRESS_MAX],
}

/// `struct corosync_cfg_node_status_v1`.
#[repr(C)]
struct NodeInfo {
    version: c_int,
    node: c_uint,
    /// Reachability, and the versions of the wire protocol.
    state: [u8; 6],
    links: [LinkInfo; 8],
}

functions! {
    Votequorum, c"libvotequorum.so.8",
    votequorum_initialize: unsafe extern "C" fn(*mut Handle, *const c_void) -> c_int,
    votequorum_finalize: unsafe extern "C" fn(Handle) -> c_int,
    votequorum_getinfo: unsafe extern "C" fn(Handle, c_uint, *mut VoteInfo) -> c_int,
    votequorum_setexpected: unsafe extern "C" fn(Handle, c_uint) -> c_int,
}

functions! {
    Cfg, c"libcfg.so.7",
    corosync_cfg_initialize: unsafe extern "C" fn(*mut Handle, *const c_void) -> c_int,
    corosync_cfg_finalize: unsafe extern "C" fn(Handle) -> c_int,
    corosync_cfg_node_status_get: unsafe extern "C" fn(Handle, c_uint, c_int, *mut NodeInfo) -> c_int,
}

functions! {
    Cmap, c"libcmap.so.4",
    cmap_initialize_map: unsafe extern "C" fn(*mut Handle, c_int) -> c_int,
    cmap_finalize: unsafe extern "C" fn(Handle) -> c_int,
    cmap_get_uint32: unsafe extern "C" fn(Handle, *const c_char, *mut u32) -> c_int,
    cmap_get_uint64: unsafe extern "C" fn(Handle, *const c_char, *mut u64) -> c_int,
}

/// Connections without callbacks, which any one thread may use.
pub(crate) struct Inquiry {
    votequorum: Votequorum,
    cfg: Cfg,
    cmap: Cmap,
    votes: Handle,
    links: Handle,
    statistics: Handle,
}

impl Inquiry {
    pub(crate) fn open() -> Result<Inquiry, String> {
        let (votequorum, cfg, cmap) = (Votequorum::load()?, Cfg::load()?, Cmap::load()?);
        let (mut votes, mut links, mut statistics) = (0, 0, 0);
        let no_callbacks = std::ptr::null();

        // SAFETY: the calls follow the headers, and both libraries accept a null pointer for the callbacks.
        unsafe {
            let code = (votequorum.votequorum_initialize)(&raw mut votes, no_callbacks);
            check("a connection to its votequorum service", code)?;
            let code = (cfg.corosync_cfg_initialize)(&raw mut links, no_callbacks);
            check("a connection to its cfg service", code)?;
            let code = (cmap.cmap_initialize_map)(&raw mut statistics, STATISTICS);
            check("a connection to its statistics", code)?;
        }
        Ok(Inquiry { votequorum, cfg, cmap, votes, links, statistics })
    }

    /// Reads the state of `nodes`, one of which is `local`.
    pub(crate) fn read(&self, local: NodeId, nodes: &[NodeId]) -> Result<Reading, String> {
        let votes = self.votes_of(local)?.ok_or("Corosync has no votes for this node")?;
        let resent_messages = self.counter("stats.srp.mcast_retx").unwrap_or(0);
        let mut reading = Reading { votes, resent_messages, ..Reading::default() };

        for node in nodes {
            let host = Host { votes: self.votes_of(*node)?, links: self.links_to(*node).collect() };
            reading.hosts.insert(*node, host);
        }
        Ok(reading)
    }

    /// Returns whether Corosync has accepted the number.
    pub(crate) fn expect_votes(&self, votes: u32) -> bool {
        // SAFETY: the handle is open.
        unsafe { (self.votequorum.votequorum_setexpected)(self.votes, votes) == OK }
    }

    fn votes_of(&self, node: NodeId) -> Result<Option<Votes>, String> {
        // SAFETY: the structure consists of integers.
        let mut info: VoteInfo = unsafe { std::mem::zeroed() };
        // SAFETY: the handle is open, and the structure has the layout of the header.
        let code =
            unsafe { (self.votequorum.votequorum_getinfo)(self.votes, node.0, &raw mut info) };
        if code == NOT_EXIST {
            return Ok(None);
        }

        check("the request for a node's votes", code)?;
        Ok(Some(Votes {
            is_member: info.state == MEMBER,
            own: info.votes,
            expected: info.expected,
            highest_expected: info.highest_expected,
            total: info.total,
            quorum: info.quorum,
            flags: info.flags,
            device: info.device_votes,
        }))
    }

    /// There are none to a node that is in the file, but that Corosync has not loaded.
    fn links_to(&self, node: NodeId) -> impl Iterator<Item = (u8, Link)> {
        // SAFETY: the structure consists of integers.
        let mut info: NodeInfo = unsafe { std::mem::zeroed() };
        // SAFETY: the handle is open, and the structure has the layout of this version. A failed call leaves it
        // as it is, with all links disabled.
        unsafe {
            (self.cfg.corosync_cfg_node_status_get)(
                self.links,
                node.0,
                NODE_STATUS_V1,
                &raw mut info,
            );
        }

        let enabled = (0..).zip(info.links).filter(|(_, link)| link.enabled != 0);
        enabled.map(move |(number, link)| (number, self.link(node, number, &link)))
    }

    fn link(&self, node: NodeId, number: u8, info: &LinkInfo) -> Link {
        let is_connected = info.connected != 0;
        let (source, destination) = (text(&info.source), text(&info.destination));
        // The transports `udp` and `udpu` give the host's address as the source, and measure nothing.
        if destination.is_empty() {
            return Link { address: source, is_connected, ..Link::default() };
        }

        let key = |name: &str| format!("stats.knet.node{node}.link{number}.{name}");
        let sent = self.counter(&key("tx_ping_packets"));
        let answered = self.counter(&key("rx_pong_packets"));
        let latency_us = self.gauge(&key("latency_ave")).filter(|latency| *latency > 0);
        Link {
            address: destination,
            local_address: Some(source),
            is_connected,
            latency: latency_us.map(|latency| Duration::from_micros(latency.into())),
            pings: sent.zip(answered).map(|(sent, answered)| Pings { sent, answered }),
        }
    }

    fn counter(&self, key: &str) -> Option<u64> {
        let (key, mut value) = (CString::new(key).ok()?, 0);
        // SAFETY: the handle is open, and the arguments outlive the call.
        let code =
            unsafe { (self.cmap.cmap_get_uint64)(self.statistics, key.as_ptr(), &raw mut value) };
        (code == OK).then_some(value)
    }

    fn gauge(&self, key: &str) -> Option<u32> {
        let (key, mut value) = (CString::new(key).ok()?, 0);
        // SAFETY: the handle is open, and the arguments outlive the call.
        let code =
            unsafe { (self.cmap.cmap_get_uint32)(self.statistics, key.as_ptr(), &raw mut value) };
        (code == OK).then_some(value)
    }
}

impl Drop for Inquiry {
    fn drop(&mut self) {
        // SAFETY: the handles are open, and not used afterwards.
        unsafe {
            (self.votequorum.votequorum_finalize)(self.votes);
            (self.cfg.corosync_cfg_finalize)(self.links);
            (self.cmap.cmap_finalize)(self.statistics);
        }
    }
}

fn text(buffer: &[u8]) -> String {
    CStr::from_bytes_until_nul(buffer).unwrap_or_default().to_string_lossy().into_owned()
}

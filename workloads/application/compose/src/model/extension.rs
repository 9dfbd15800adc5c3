//! The settings of `x-systole`.

use std::net::IpAddr;

#[derive(Debug, Default)]
pub(crate) struct OfService {
    pub(crate) address: Option<Address>,
    /// The only nodes that it may run on.
    pub(crate) nodes: Vec<String>,
    /// The ids of the resources that it needs.
    pub(crate) resources: Vec<String>,
    pub(crate) is_job: bool,
    pub(crate) start_timeout_s: Option<u64>,
    pub(crate) drain_period_s: Option<u64>,
    pub(crate) health_port: Option<u16>,
    pub(crate) health_path: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Address {
    pub(crate) ip: IpAddr,
    pub(crate) prefix: Option<u8>,
    pub(crate) interface: Option<String>,
}

/// Where the data of a volume is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Home {
    /// On the storage that this resource provides.
    Storage(String),
    /// At the same path on all nodes.
    Shared,
    /// On the disk of this node.
    Node(String),
    /// Each node has its own, as for a cache.
    PerNode,
    /// On a replicated volume, which the deployment creates.
    Replicated(Replicated),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Replicated {
    pub(crate) bytes: u64,
    /// The LVM volume group.
    pub(crate) group: Option<String>,
    /// The key and the directory of a named volume. Any other mount is its own directory.
    pub(crate) named: Option<(String, String)>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct OfVolume {
    pub(crate) home: Option<Home>,
    pub(crate) path: Option<String>,
}

//! What every other group needs: the connection to the cluster, typed errors, helpers that build CIB operations, and
//! this host's agents and `corosync.conf`.
//!
//! Nothing here is a task of the operator. It uses no other group.

pub mod agents;
pub(crate) mod clock;
pub(crate) mod cluster;
pub mod corosync_conf;
pub mod edit;
pub mod error;
pub(crate) mod on_corosync;
pub mod passwords;
pub(crate) mod random;
pub mod waits;

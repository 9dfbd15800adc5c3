//! What the cluster is doing now: its status, its nodes, its procedures, and why a resource is where it is.
//!
//! It never writes to the cluster. It may use `shared`.

pub mod explain;
pub mod facts;
pub mod ineffective_settings;
pub mod inquiry;
pub mod node;
pub mod paths;
pub(crate) mod procedure_list;
pub mod settle;
pub mod status;

//! What a Compose file says, as types. Nothing here reads a setting or makes a decision.

pub(crate) mod extension;
pub(crate) mod health;
pub(crate) mod mount;
pub(crate) mod network;
pub(crate) mod placement;
pub(crate) mod project;
pub(crate) mod service;

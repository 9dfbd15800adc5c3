//! Reads the settings in the tree into the model. A setting that nothing reads causes a warning, so a new key needs
//! only its reader.

pub(crate) mod engine;
mod environment;
pub(crate) mod error;
pub(crate) mod extension;
pub(crate) mod files;
mod health;
mod mounts;
mod networks;
mod options;
pub(crate) mod others;
mod pitfalls;
mod placement;
mod prerequisites;
mod service;
pub(crate) mod services;
pub(crate) mod unused;

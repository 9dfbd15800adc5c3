//! Changing the configuration: resources, constraints, cluster options, tickets and other entries.
//!
//! It may use `shared`, `syntax`, `state` and `writing`.

pub mod addition;
pub mod constraint;
pub mod object;
pub mod property;
pub mod relations;
pub mod resource;
pub mod roles;
pub mod secrets;
pub mod ticket;

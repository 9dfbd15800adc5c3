//! The state of a cluster, and the verdicts on it.
//!
//! The [`Facts`] are collected once, and a [`ClusterState`] interprets them as the DC does. Each verdict is a
//! pure function of that state, so no two commands, pages or alerts can disagree:
//!
//! | question | module |
//! |---|---|
//! | what runs where, and what is wrong | [`status`] |
//! | what a failure would do to each service | [`forecast`] |
//! | the same, for the loss of each resource's own node | [`failover`] |
//! | whether a node would serve a client | [`serving`] |
//! | what alert agents are told | [`alerts`] |
//! | what a change of the configuration would do | [`preview`] |
//! | whether a disruption is safe | [`guard`] |
//! | what a failover drill should try | [`drill`] |

#![forbid(unsafe_code)]

pub mod alerts;
mod dependencies;
pub mod drill;
pub mod failover;
pub mod fates;
pub mod forecast;
pub mod guard;
mod names;
pub mod outage;
pub mod paths;
pub mod preview;
pub mod procedure;
pub mod readiness;
mod replicated;
pub mod servers;
pub mod services;
pub mod serving;
mod shortages;
mod state;
pub mod status;
mod time;

pub use crm_procedures::Facts;
pub use state::ClusterState;

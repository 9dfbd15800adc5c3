//! The integration tests of this crate. They are one program, because each program takes time to link.

#![allow(clippy::disallowed_methods, reason = "scratch files")]

mod alone;
mod compare;
mod doctor;
mod importers;
mod json;
mod manual;
mod oversized;
mod pacemaker_agents;
mod pages;
mod plans;
mod readers;
mod remedies;
mod simulated;
mod stored;
mod support;
mod surface;
mod tools;

//! Deterministic simulation of a whole cluster in one process, with a seeded clock and network.
//!
//! The simulator runs the daemon's real state machines, including the ring and the policy engine. Their
//! environment is simulated: lost and delayed datagrams, partitions, disks that lose unsynced data, hosts
//! that lose power, pause or lose their daemon, and agents and BMCs that are slow or fail. A run is fully
//! determined by its [`Scenario`], so a failure can be replayed from its seed.
//!
//! At every step, [`check::Checker`] checks the invariants of ARCHITECTURE.md, except the one about external
//! input, which fuzzing covers, and one more:
//!
//! 1. a resource that is not a clone is active on at most one host, and so is the promoted role of a clone; a
//!    host runs at most one instance of a clone;
//! 2. resources of a lost node are started elsewhere only after its fence is confirmed;
//! 3. transitional members have seen the same messages in the same order, and every quorate view has a
//!    majority;
//! 4. acknowledged changes are present at the end, or their unavoidable loss is reported, and versions
//!    never decrease;
//! 5. once the faults are over and an operator has cleaned up, all resources run where they should and no
//!    actions are pending;
//! 6. the same CIB gives the same plan;
//! 7. a node that was only unreachable is not fenced before its grace period has expired.
//!
//! It also checks invariant 9: no agent starts while an operation that a mandatory ordering puts before it is
//! running. Most seeds add random orderings and shuffle the resources in the CIB.
//!
//! [`short_disturbances`] checks invariant 8 for stops and resets too, [`procedure_pairs`] invariant 13, and
//! [`verdicts`] invariant 15.

#![forbid(unsafe_code)]

mod case;
pub mod check;
mod digest;
mod disk;
#[cfg(test)]
mod fates;
mod world;

pub use case::Case;
pub use disk::Forgetting;
pub use world::{CHANGES_PER_RUN, previews, reversed_migrations};
pub use world::{
    Fault, Kind, Often, Planned, Quirk, Report, Scenario, Tally, Told, all_stops_fail, bad_devices,
    bad_storage, cut_off_migration, deployment, draw, drills, failing_forks,
    fence_that_does_nothing, forecasts, forgetful_node, incompatible_release, late_return,
    one_stop_fails_everywhere, past, play, play_recorded, preferences, procedure_pairs,
    refused_everywhere, remote_life, rolling_update, rolling_upgrade, run, run_with_readiness,
    short_disturbances, short_outages, sites, slow_start, slow_stops, splits, switch_outage,
    two_nodes_apart, upgrade_from_previous, verdicts, volume_splits, volumes,
};

/// A run with predefined events.
pub type Script = fn(&Scenario) -> Report;

/// Scripts by name. The first [`HUNTERS`] expose defects that random runs rarely find.
pub const SCRIPTS: [(&str, Script); 29] = [
    ("cut-off-migration", cut_off_migration),
    ("short-outages", short_outages),
    ("forgetful-node", forgetful_node),
    ("rolling-upgrade", rolling_upgrade),
    ("upgrade-from-previous", upgrade_from_previous),
    ("incompatible-release", incompatible_release),
    ("two-nodes-apart", two_nodes_apart),
    ("rolling-update", rolling_update),
    ("procedures", procedure_pairs),
    ("drills", drills),
    ("deployment", deployment),
    ("bad-devices", bad_devices),
    ("switch-outage", switch_outage),
    ("late-return", late_return),
    ("bad-storage", bad_storage),
    ("past", past),
    ("forecasts", forecasts),
    ("splits", splits),
    ("remote-life", remote_life),
    ("slow-stops", slow_stops),
    ("short-disturbances", short_disturbances),
    ("failing-forks", failing_forks),
    ("verdicts", verdicts),
    ("volumes", volumes),
    ("volume-splits", volume_splits),
    ("sites", sites),
    ("preferences", preferences),
    ("previews", previews),
    ("reversed-migrations", reversed_migrations),
];

/// The number of scripts used to detect mutants.
pub const HUNTERS: usize = 3;

//! The configurations of the model checker.

use database_replication::Request;

use crate::{Damage, Fault};

/// How many events of each kind a run may have. Nodes are healed without a limit.
#[derive(Clone, Copy, Debug)]
pub struct Bounds {
    pub name: &'static str,
    pub(super) commits: u8,
    /// A commit may reach only one of two connected standbys.
    pub(super) has_lag: bool,
    pub(super) faults: u8,
    pub(super) kinds: &'static [Fault],
    /// One node suffers at most one of these.
    pub(super) damages: &'static [Damage],
    /// The nodes that it may be. Node 0 begins as the primary.
    pub(super) victims: &'static [usize],
    pub(super) snapshot: SnapshotTime,
    /// Replacements of the cluster's record with an earlier one, or with none.
    pub(super) stale_records: u8,
    /// Attempts, including those that fail. Once the last one is over, only commits follow.
    pub(super) promotions: u8,
    /// Events that strike while the members are still reacting to the previous one.
    pub(super) interruptions: u8,
}

/// When the snapshot for a revert may be taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SnapshotTime {
    Never,
    /// It is the first event of every run.
    First,
    Any,
}

const ALL_FAULTS: &[Fault] = &[
    Fault::PowerOff,
    Fault::Isolate,
    Fault::Unplug,
    Fault::Standby,
    Fault::Crash,
    Fault::Ask(Request::Switchover),
];

const ALL_DAMAGES: &[Damage] = &[
    Damage::LogTail(1),
    Damage::WipeData,
    Damage::WipeState,
    Damage::WipeAll,
    Damage::RevertData,
    Damage::RevertState,
    Damage::RevertVolume,
    Damage::RevertAll,
];

impl Bounds {
    /// One standby has a commit that the other lacks.
    pub const QUICK_LAG: Bounds = Bounds {
        name: "quick-lag",
        faults: 2,
        kinds: &[Fault::PowerOff, Fault::Standby, Fault::Unplug],
        promotions: 1,
        interruptions: 1,
        has_lag: true,
        ..Bounds::QUICK_ELECTION
    };

    /// Enough for a reverted volume to lose a commit, were it not noticed.
    pub const QUICK_VOLUME: Bounds = Bounds {
        name: "quick-volume",
        commits: 1,
        has_lag: false,
        faults: 3,
        kinds: &[Fault::PowerOff],
        damages: &[Damage::RevertVolume],
        victims: &[0, 1],
        snapshot: SnapshotTime::First,
        stale_records: 0,
        promotions: 1,
        interruptions: 0,
    };

    /// The same for a whole primary. A node in standby mode keeps the cluster's record current.
    pub const QUICK_NODE: Bounds = Bounds {
        name: "quick-node",
        kinds: &[Fault::PowerOff, Fault::Standby],
        damages: &[Damage::RevertAll],
        victims: &[0],
        ..Bounds::QUICK_VOLUME
    };

    /// A second fault in the middle of an election.
    pub const QUICK_ELECTION: Bounds = Bounds {
        name: "quick-election",
        commits: 1,
        has_lag: false,
        faults: 2,
        kinds: &[Fault::PowerOff],
        damages: &[],
        victims: &[],
        snapshot: SnapshotTime::Never,
        stale_records: 0,
        promotions: 2,
        interruptions: 1,
    };

    /// All of them. The gate runs the first three.
    pub const ALL: [Bounds; 11] = [
        Bounds::QUICK_VOLUME,
        Bounds::QUICK_NODE,
        Bounds::QUICK_ELECTION,
        Bounds {
            name: "elections",
            has_lag: true,
            kinds: &[Fault::PowerOff, Fault::Isolate],
            ..Bounds::QUICK_ELECTION
        },
        Bounds {
            name: "faults",
            has_lag: true,
            kinds: ALL_FAULTS,
            interruptions: 0,
            ..Bounds::QUICK_ELECTION
        },
        Bounds {
            name: "records",
            has_lag: true,
            stale_records: 1,
            interruptions: 0,
            ..Bounds::QUICK_ELECTION
        },
        Bounds {
            name: "losses",
            damages: ALL_DAMAGES,
            victims: &[0, 1, 2],
            snapshot: SnapshotTime::Any,
            ..Bounds::QUICK_VOLUME
        },
        Bounds { name: "late-losses", damages: ALL_DAMAGES, promotions: 2, ..Bounds::QUICK_VOLUME },
        Bounds {
            name: "stale-losses",
            damages: ALL_DAMAGES,
            stale_records: 1,
            ..Bounds::QUICK_VOLUME
        },
        Bounds {
            name: "sudden-losses",
            faults: 2,
            damages: ALL_DAMAGES,
            interruptions: 1,
            ..Bounds::QUICK_VOLUME
        },
        Bounds {
            name: "split-losses",
            kinds: &[Fault::PowerOff, Fault::Isolate, Fault::Unplug],
            damages: &[Damage::RevertVolume, Damage::WipeAll],
            ..Bounds::QUICK_VOLUME
        },
    ];
}

//! Keeps the runs in `seeds.txt` as they were when they found a defect.
//!
//! Those seeds lack the kinds of fault that were added later. Every other seed can draw every kind.

use std::ops::Range;

/// The seeds that were taken from the clock, in milliseconds, by the searches that found those defects.
const FROM_CLOCK: Range<u64> = 1_798_000_000_000..1_798_600_000_000;

/// The other recorded seeds of runs with random faults. They have BMCs, and none of the other additions.
const CHOSEN: [u64; 1] = [110_053];

/// The recorded seeds of histories, which had no disasters.
pub(super) const HISTORIES: [u64; 5] = [264, 330, 644, 868, 888];

/// The recorded seeds of forecasts, which had no defects of hosts, no splits and no preferences.
pub(super) const FORECASTS: [u64; 5] = [4, 12, 435, 792, 935];

/// Later ones, which had no crashes and no late deaths.
pub(super) const FORECASTS_WITHOUT_DEATHS: [u64; 6] = [91, 110, 144, 160, 226, 886];

/// What a recorded seed may lack.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Addition {
    LostData,
    UnreadyHosts,
    BlackHoles,
    Bmcs,
    HangingDisks,
    CrashDumps,
    GraceExtension,
    PreviousRelease,
    /// A remote node in a cluster with watchdogs or SBD.
    RemoteWithSelfFencing,
    FailingForks,
}

/// Whether a run with this seed may have the addition.
pub(super) fn allows(seed: u64, addition: Addition) -> bool {
    if CHOSEN.contains(&seed) {
        return addition == Addition::Bmcs;
    }

    let added_at = match addition {
        Addition::LostData => 1_798_450_000_000,
        Addition::UnreadyHosts => 1_798_530_000_000,
        Addition::BlackHoles => 1_798_531_000_000,
        _ => FROM_CLOCK.end,
    };
    !(FROM_CLOCK.start..added_at).contains(&seed)
}

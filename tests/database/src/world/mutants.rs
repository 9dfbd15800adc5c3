//! Deliberate defects.

use database_replication::Position;

use crate::host::Host;

/// A deliberate defect, which the checks must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// The record promises one copy more than the primary enforces.
    RecordPromisesMore,
    /// The record has no floor.
    NoFloor,
    /// A server chooses its timeline by itself.
    TimelineNotReserved,
    /// A checkpoint does not make a server wait for standbys.
    NoBarrier,
    /// Standbys count as detached while they still stream from a primary that survived its fence.
    StandbysStayAttached,
    /// Standbys count as settled before they have applied their log.
    EarlyPosition,
    /// A crashed primary resumes without reading its log.
    LogNotVerified,
    /// A crashed primary relies on its own last observation, whatever its standbys have received.
    StandbysNotAsked,
    /// Members do not remember their own or each other's positions.
    PositionsNotRemembered,
    /// An election after a restart does not wait for further members.
    RestartedMembersTrusted,
    /// Members do not remember what was acknowledged.
    AcknowledgedNotRemembered,
    /// Timelines with the same number count as the same.
    NoStamps,
    /// A member's positions are stored only in the database's volume.
    ProgressOnlyInVolume,
    /// A primary does not compare its state with the serial that it last wrote.
    OwnSerialIgnored,
    /// In the model: a candidate takes its own position for the highest.
    WinnerIgnored,
    /// In the model: an election counts a voter that has not reported.
    AbsentVoterCounted,
    /// In the model: no member has a score once a primary has been lost.
    NoCandidate,
}

impl Mutant {
    /// Those of the simulator.
    pub const ALL: [Mutant; 14] = [
        Mutant::RecordPromisesMore,
        Mutant::NoFloor,
        Mutant::TimelineNotReserved,
        Mutant::NoBarrier,
        Mutant::StandbysStayAttached,
        Mutant::EarlyPosition,
        Mutant::LogNotVerified,
        Mutant::StandbysNotAsked,
        Mutant::PositionsNotRemembered,
        Mutant::RestartedMembersTrusted,
        Mutant::AcknowledgedNotRemembered,
        Mutant::NoStamps,
        Mutant::ProgressOnlyInVolume,
        Mutant::OwnSerialIgnored,
    ];

    /// Removes evidence from what a host has published and persisted.
    pub(super) fn tamper(self, host: &mut Host) {
        let Some(report) = &mut host.report else { return };
        match self {
            Mutant::StandbysNotAsked => {
                if let Some(answer) = &mut report.answer {
                    answer.offset = 0;
                }
            }
            Mutant::PositionsNotRemembered => {
                host.progress.reached = Position::default();
                host.progress.seen.clear();
            }
            Mutant::RestartedMembersTrusted => report.is_unconfirmed = false,
            Mutant::AcknowledgedNotRemembered => host.progress.acknowledged = None,
            _ => {}
        }
    }
}

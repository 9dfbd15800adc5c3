//! Recovery time limits.

use std::time::Duration;

use super::fault::Kind;
use super::fault_plan::Planned;

/// For each kind of fault, the seconds after the last one within which all resources must run where they
/// should and no actions are pending, with no help except an operator's periodic cleanup. The comments give
/// the worst cases.
const BOUNDS: [(Kind, u64); 11] = [
    // A host boots, is fenced at that moment, and boots again.
    (Kind::Power, 60),
    (Kind::Daemon, 60),
    (Kind::Pause, 60),
    // The minority is fenced, and the members compare their replicas.
    (Kind::Cut, 60),
    (Kind::Noise, 60),
    // An agent may hang for its whole timeout of 60 s and still power off the host, which has returned
    // meanwhile and is waiting to be unfenced.
    (Kind::Devices, 90),
    // A start that has just begun may take its whole timeout of 90 s.
    (Kind::Agents, 150),
    (Kind::Disks, 60),
    (Kind::Plans, 60),
    (Kind::Clocks, 60),
    // If there is no other kind of fault, the operator does not clean up.
    (Kind::Hosts, 60),
];

/// The recovery time limit for these faults: the maximum over their kinds.
pub(super) fn bound(faults: &[Planned]) -> Duration {
    let happened = |kind: Kind| faults.iter().any(|planned| planned.fault.kind() == kind);
    let bounds = BOUNDS.iter().filter(|(kind, _)| happened(*kind)).map(|(_, seconds)| *seconds);
    Duration::from_secs(bounds.max().unwrap_or(30))
}

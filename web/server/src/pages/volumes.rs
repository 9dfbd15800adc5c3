//! The table of replicated volumes.

use admin_ops::workloads::volume::{Copy, Volume, size};

use super::severity::Severity;

/// The severity of the state of a volume or a copy.
pub(super) fn tone(state: &str) -> Severity {
    match state {
        "healthy" | "current" => Severity::Good,
        "syncing" => Severity::Busy,
        "split-brain" | "diverged" | "disk-failed" => Severity::Bad,
        "stopped" => Severity::Off,
        _ => Severity::Warning,
    }
}

pub(super) fn about(volume: &Volume) -> String {
    let size = volume.size_bytes.map(size::show).unwrap_or_default();
    match &volume.directory {
        Some(directory) => format!("{size} at {directory}"),
        None => size,
    }
}

pub(super) fn describe(volume: &Volume, copy: &Copy) -> String {
    match copy.percent {
        Some(percent) => format!("syncing, {percent}%"),
        None if volume.primary.as_ref() == Some(&copy.node) => format!("{}, primary", copy.state),
        None => copy.state.to_owned(),
    }
}

//! The forecast's table, which the overview and the readiness page show.

use admin_ops::Cluster;
use admin_ops::judge::forecast::{self, Cell, Effort, Table, Verdict};

use super::severity::Severity;

/// `None` for a user whom ACLs restrict, and while no node is online. The rest of a page does not depend on it.
pub(super) fn read(cluster: &mut Cluster) -> Option<Table> {
    forecast::table(cluster, Effort::QUICK).ok().filter(|table| !table.rows.is_empty())
}

pub(super) fn tone(cell: &Cell) -> Severity {
    match cell.outcome {
        Verdict::Recovered if cell.is_only_expected() => Severity::Off,
        Verdict::StaysUp | Verdict::Recovered => Severity::Good,
        Verdict::Unknown => Severity::Off,
        Verdict::RecoveredWithLoss => Severity::Warning,
        Verdict::StaysDown => Severity::Bad,
    }
}

//! Network partitions.

use crm_health::forecast::{Failure, Kind};

use super::baseline::Baseline;
use super::{Finding, consequences, fault, listed};

/// With more members, only the isolation of each member and one split into halves are simulated.
pub(super) const EXHAUSTIVE_MAX: usize = 6;

/// The smaller side of each split into two partitions.
pub(super) fn sides(members: &[String]) -> Vec<Vec<String>> {
    let count = members.len();
    if count > EXHAUSTIVE_MAX {
        let alone = members.iter().map(|node| vec![node.clone()]);
        return std::iter::once(members[..count / 2].to_vec()).chain(alone).collect();
    }
    let subset = |bits: usize| -> Vec<String> {
        (0..count).filter(|at| bits & (1 << at) != 0).map(|at| members[at].clone()).collect()
    };
    let is_smaller = |side: &Vec<String>| {
        2 * side.len() < count || (2 * side.len() == count && side[0] == members[0])
    };
    (1..1 << count).map(subset).filter(is_smaller).collect()
}

/// The outages that follow if `side` is cut off from the other members.
pub(super) fn try_split(baseline: &Baseline<'_>, side: &[String]) -> Finding {
    let mut rest = fault::members(baseline.view());
    rest.retain(|node| !side.contains(node));
    let verb = if side.len() == 1 { "is" } else { "are" };
    let fault = format!("{} {verb} cut off from {}", listed(side), listed(&rest));

    let cut_off = |nodes: &[String]| {
        let outlook = baseline.forecast.after(&Failure::new(Kind::CutOff, nodes));
        consequences::of_outlook(nodes, baseline.view(), &outlook)
    };
    let mut consequences = cut_off(side);

    // Of two halves, either may keep the witness.
    if side.len() == rest.len() && baseline.forecast.has_witness() {
        let mut others = cut_off(&rest);
        others.retain(|one| !consequences.contains(one));
        consequences.append(&mut others);
    }

    consequences.retain(|one| !one.outcome.is_survived());
    Finding { fault, consequences }
}

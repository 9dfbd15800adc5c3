//! Network partitions: each side is simulated as if the other were lost.

use std::collections::BTreeSet;

use cib_model::ResourceKind;
use crm_health::services::{all, lineage, promoted, running};
use crm_scheduler::overview::Overview;

use super::baseline::Baseline;
use super::fault::{self, Fault};
use super::{Consequence, Finding, Outcome, listed};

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

/// The consequences of cutting `side` off from the other members.
pub(super) fn try_split(baseline: &Baseline<'_>, side: &[String]) -> anyhow::Result<Finding> {
    let mut rest = fault::members(&baseline.idle.view);
    rest.retain(|node| !side.contains(node));
    let verb = if side.len() == 1 { "is" } else { "are" };
    let fault = format!("{} {verb} cut off from {}", listed(side), listed(&rest));
    let larger = baseline.try_fault(&Fault::Lost(side.to_vec()))?;
    // A quorum device votes for one side only.
    let has_device = baseline.ring.device.is_some();
    let smaller = baseline.try_fault(&Fault::Lost(rest))?;
    let (Some(one), Some(other)) = (&larger.after, &smaller.after) else {
        return Ok(Finding { fault, consequences: Vec::new() });
    };
    let quorate = [one, other].map(|side| side.view.model().have_quorum);
    let fences = [one, other].map(|side| !side.fenced.is_empty());
    let is_arbitrated = fences.contains(&true) || (has_device && quorate == [true; 2]);
    let twice = if is_arbitrated {
        BTreeSet::new()
    } else {
        &exclusive(&one.view) & &exclusive(&other.view)
    };
    let names: Vec<String> = twice.into_iter().map(str::to_owned).collect();
    let (mut consequences, mut second) = (larger.consequences, smaller.consequences);
    match if fences.contains(&true) { fences } else { [is_arbitrated; 2] } {
        [true, false] => {}
        [false, true] => consequences = second,
        // Either side may win.
        [true, true] => {
            second.retain(|one| !consequences.contains(one));
            consequences.append(&mut second);
        }
        // Both sides continue, so a service is lost only if neither has it.
        [false, false] => {
            let lost = second.iter().filter(|one| !one.outcome.is_survived());
            let lost: BTreeSet<&String> = lost.flat_map(|one| &one.names).collect();
            if !running(&other.view).is_empty() {
                consequences
                    .iter_mut()
                    .for_each(|one| one.names.retain(|name| lost.contains(name)));
            }
        }
    }
    let detail = "neither side is fenced or stops its resources".to_owned();
    consequences.push(Consequence { outcome: Outcome::Duplicated, names, detail });
    consequences.retain(|one| !one.names.is_empty() && !one.outcome.is_survived());
    Ok(Finding { fault, consequences })
}

/// The active services that must not be active, or promoted, on both sides.
fn exclusive(view: &Overview) -> BTreeSet<&str> {
    let is_single = |ix: usize| {
        let mut above = lineage(view, ix);
        above.all(|ix| view.resources[ix].def.kind <= ResourceKind::Group)
    };
    let single = all(view).into_iter().filter(|(_, ix)| is_single(*ix)).map(|(name, _)| name);
    &(&single.collect() & &running(view)) | &promoted(view)
}

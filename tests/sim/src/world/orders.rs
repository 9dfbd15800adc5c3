//! The mandatory orderings of a run, some of them random, and the resulting constraints on agent calls
//! (invariant 9).

use membership_base::Rng;

use super::resources::Workload;

/// A top-level resource that can be part of an ordering.
struct Part {
    id: &'static str,
    primitives: &'static [&'static str],
}

/// Orderings only point forward in this list, so that they form no cycle with each other or with the fixed
/// ones.
const PARTS: [Part; 7] = [
    Part { id: "net-clone", primitives: &["net"] },
    Part { id: PROMOTABLE, primitives: &["pg"] },
    Part { id: "db", primitives: &["db"] },
    Part { id: "web", primitives: &["web"] },
    Part { id: "shop", primitives: &["shop-fs", "shop-app"] },
    Part { id: "shop-vip", primitives: &["shop-vip"] },
    Part { id: "vip", primitives: &["vip"] },
];

/// The clone whose successors are ordered after its promotion.
const PROMOTABLE: &str = "pg-clone";

/// The clones come first in [`PARTS`]. They have no random predecessors.
const CLONES: usize = 2;

/// The fixed orderings, as primitives: first, then, and whether it only applies on the same node.
const FIXED: [(&str, &str, bool); 4] = [
    ("db", "web", false),
    ("shop-fs", "shop-app", false),
    ("shop-app", "shop-vip", false),
    ("net", "mnt", true),
];

/// An operation of a primitive.
#[derive(Clone, Copy)]
pub(super) struct Call<'a> {
    pub(super) resource: &'a str,
    pub(super) action: &'a str,
    /// Whether the resource is active on its host. A stop may only clean up after a migration.
    pub(super) is_active: bool,
}

/// The pairs of resources that a run orders in addition to the fixed ones.
fn drawn(workload: Workload) -> Vec<(&'static Part, &'static Part)> {
    let Some(seed) = workload.drawn_from() else { return Vec::new() };
    let mut rng = Rng::new(seed);
    let parts = || PARTS.iter().enumerate().filter(|(_, part)| workload.has(part.primitives[0]));
    let pairs = parts().flat_map(|(at, first)| {
        parts().filter(move |(other, _)| *other > at && *other >= CLONES).map(move |t| (first, t.1))
    });
    pairs.filter(|(first, _)| rng.chance(if first.id == PROMOTABLE { 500 } else { 200 })).collect()
}

/// The constraints for the random orderings. Some are written as resource sets.
pub(super) fn constraints(workload: Workload) -> String {
    let constraint = |(at, (first, then)): (usize, (&Part, &Part))| {
        let action = if first.id == PROMOTABLE { "promote" } else { "start" };
        let (first, then, id) = (first.id, then.id, format!("drawn-{at}"));
        if at % 3 == 1 {
            return format!(
                "<rsc_order id=\"{id}\"><resource_set id=\"{id}-1\" action=\"{action}\"><resource_ref \
                 id=\"{first}\"/></resource_set><resource_set id=\"{id}-2\" action=\"start\">\
                 <resource_ref id=\"{then}\"/></resource_set></rsc_order>"
            );
        }
        format!(
            "<rsc_order id=\"{id}\" first=\"{first}\" first-action=\"{action}\" then=\"{then}\" \
             then-action=\"start\"/>"
        )
    };
    drawn(workload).into_iter().enumerate().map(constraint).collect()
}

/// Shuffles the resource elements for this run.
pub(super) fn shuffle(workload: Workload, elements: &mut [String]) {
    let Some(seed) = workload.drawn_from() else { return };
    let mut rng = Rng::new(!seed);
    elements.sort_by_cached_key(|_| rng.next_u64());
}

/// Whether an ordering forbids `new` to begin while `other` is running.
pub(super) fn forbids(workload: Workload, new: Call<'_>, other: Call<'_>, same_node: bool) -> bool {
    let ends = |call: Call<'_>| call.action == "stop" && call.is_active;
    let is_fixed = |first: &str, then: &str| {
        FIXED.iter().any(|o| (o.0, o.1) == (first, then) && (same_node || !o.2))
    };
    let drawn = drawn(workload);
    let find = |first: &str, then: &str| {
        let links = |(a, b): &&(&Part, &Part)| {
            a.primitives.contains(&first) && b.primitives.contains(&then)
        };
        drawn.iter().find(links).map(|(first, _)| first.id)
    };
    if new.action == "start" {
        return match find(other.resource, new.resource) {
            Some(PROMOTABLE) => matches!(other.action, "promote" | "demote"),
            // One instance may stop while others keep running.
            Some("net-clone") => other.action == "start",
            Some(_) => other.action == "start" || ends(other),
            None => {
                is_fixed(other.resource, new.resource) && (other.action == "start" || ends(other))
            }
        };
    }
    let is_busy = other.action == "start" || ends(other);
    match find(new.resource, other.resource) {
        Some(PROMOTABLE) => new.action == "demote" && is_busy,
        Some("net-clone") => false,
        Some(_) => ends(new) && is_busy,
        None => is_fixed(new.resource, other.resource) && ends(new) && is_busy,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_orderings_are_checked_in_both_directions() {
        let has_it =
            |w: &Workload| drawn(*w).iter().any(|(a, b)| (a.id, b.id) == (PROMOTABLE, "vip"));
        let workload = (0..200).map(Workload::of).find(has_it).unwrap();
        assert!(constraints(workload).contains("promote"));
        let call = |resource, action| Call { resource, action, is_active: true };
        assert!(forbids(workload, call("vip", "start"), call("pg", "promote"), false));
        assert!(forbids(workload, call("pg", "demote"), call("vip", "stop"), false));
        assert!(!forbids(workload, call("vip", "start"), call("pg", "start"), false));
        assert!(!forbids(Workload::of(2), call("vip", "start"), call("pg", "promote"), false));
    }
}

//! What a colocation or an order with resource sets demands of two of its resources.
//!
//! The rules are those of `crm/scheduler/src/constraints`, which this crate must not link. A test in
//! `admin/ops/src/verdict_tests/needs.rs` compares the two. Whatever is not understood here demands nothing.

use cib_model::{INFINITY, parse_score};
use cib_xml::Node;

use super::{Meaning, flag, is_mandatory, role};

/// Bounds the search through a chain of sets.
const REACHED_MAX: usize = 256;

/// Each of the `restricted` resources has a plain constraint with this meaning on each of the `others`.
struct Link<'a> {
    restricted: Vec<&'a str>,
    others: Vec<&'a str>,
    meaning: Meaning,
}

/// Whether the sets of a constraint demand at least `wanted` of two top-level resources, directly or through others.
pub(super) fn demand<'a>(
    constraint: Node<'a>,
    (resource, other): (&str, &str),
    wanted: &Meaning,
    top_of: impl Fn(&'a str) -> &'a str,
) -> bool {
    let members = |set: Node<'a>| {
        Vec::from_iter(set.children().filter_map(|member| member.attr("id")).map(&top_of))
    };
    let sets =
        Vec::from_iter(constraint.children_named("resource_set").map(|set| (set, members(set))));
    let links = match constraint.name() {
        "rsc_colocation" => colocations(constraint, &sets),
        "rsc_order" => orders(constraint, &sets),
        _ => return false,
    };

    let mut reached: Vec<(&str, Option<Meaning>)> = vec![(resource, None)];
    for next in 0..REACHED_MAX {
        let Some((from, so_far)) = reached.get(next).cloned() else { break };

        for link in links.iter().filter(|link| link.restricted.contains(&from)) {
            let meaning = match &so_far {
                Some(so_far) => chained(so_far, &link.meaning),
                None => Some(link.meaning.clone()),
            };
            let Some(meaning) = meaning else { continue };
            if link.others.contains(&other) && meaning.implies(wanted) {
                return true;
            }

            let room = REACHED_MAX.saturating_sub(reached.len());
            reached.extend(link.others.iter().take(room).map(|id| (*id, Some(meaning.clone()))));
        }
    }
    false
}

/// What follows for A and C, if A is restricted by B with `near`, and B by C with `far`.
fn chained(near: &Meaning, far: &Meaning) -> Option<Meaning> {
    match (near, far) {
        (
            Meaning::With { roles: near, score: INFINITY },
            Meaning::With { roles: far, score: INFINITY },
        ) if far[0].is_none() || far[0] == near[1] => {
            Some(Meaning::With { roles: [near[0], far[1]], score: INFINITY })
        }
        (
            Meaning::After { actions: near, is_mandatory: true, is_symmetrical: near_reverses },
            Meaning::After { actions: far, is_mandatory: true, is_symmetrical: far_reverses },
        ) if far[1] == near[0] => Some(Meaning::After {
            actions: [far[0].clone(), near[1].clone()],
            is_mandatory: true,
            is_symmetrical: *near_reverses && *far_reverses,
        }),
        _ => None,
    }
}

/// A set, with the top-level resources of its members.
type Set<'a> = (Node<'a>, Vec<&'a str>);

fn is_sequential(set: Node<'_>) -> bool {
    flag(set, "sequential") != Some(false)
}

/// Within a set, each member follows the one before it. But a set follows the set after it.
fn colocations<'a>(constraint: Node<'a>, sets: &[Set<'a>]) -> Vec<Link<'a>> {
    let score_of = |element: Node<'_>| element.attr("score").and_then(parse_score);
    let score = score_of(constraint).unwrap_or(0);
    let mut links = Vec::new();

    for (set, members) in sets.iter().filter(|(set, _)| is_sequential(*set)) {
        let roles = [role(set.attr("role")); 2];
        let meaning = Meaning::With { roles, score: score_of(*set).unwrap_or(score) };
        let follows_next = set.attr("ordering").is_some_and(|way| way != "group");

        for pair in members.windows(2) {
            let (dependent, primary) =
                if follows_next { (pair[0], pair[1]) } else { (pair[1], pair[0]) };
            links.push(Link {
                restricted: vec![dependent],
                others: vec![primary],
                meaning: meaning.clone(),
            });
        }
    }

    for ((set, members), (next, of_next)) in sets.iter().zip(sets.iter().skip(1)) {
        let mut restricted = members.clone();
        if is_sequential(*set) {
            restricted.truncate(1);
        }
        let mut others = of_next.clone();
        if is_sequential(*next) {
            others = Vec::from_iter(others.pop());
        }

        let roles = [role(set.attr("role")), role(next.attr("role"))];
        links.push(Link { restricted, others, meaning: Meaning::With { roles, score } });
    }
    links
}

fn orders<'a>(constraint: Node<'a>, sets: &[Set<'a>]) -> Vec<Link<'a>> {
    let action = |set: Node<'_>| set.attr("action").unwrap_or("start").to_owned();
    let is_binding = is_mandatory(constraint).unwrap_or(true);
    let is_symmetrical = flag(constraint, "symmetrical").unwrap_or(true);
    let mut links = Vec::new();

    for (set, members) in sets.iter().filter(|(set, _)| is_sequential(*set)) {
        let meaning = Meaning::After {
            actions: [action(*set), action(*set)],
            is_mandatory: is_mandatory(*set).unwrap_or(is_binding),
            is_symmetrical: flag(*set, "symmetrical").unwrap_or(is_symmetrical),
        };
        for pair in members.windows(2) {
            links.push(Link {
                restricted: vec![pair[1]],
                others: vec![pair[0]],
                meaning: meaning.clone(),
            });
        }
    }

    for ((set, members), (next, of_next)) in sets.iter().zip(sets.iter().skip(1)) {
        // Any one member is then enough.
        if flag(*set, "require-all") == Some(false) && members.len() > 1 {
            continue;
        }

        // Only the ends of explicitly sequential sets are linked.
        let mut others = members.clone();
        if flag(*set, "sequential") == Some(true) {
            others = Vec::from_iter(others.pop());
        }
        let mut restricted = of_next.clone();
        if flag(*next, "sequential") == Some(true) {
            restricted.truncate(1);
        }

        let actions = [action(*set), action(*next)];
        let meaning = Meaning::After { actions, is_mandatory: is_binding, is_symmetrical };
        links.push(Link { restricted, others, meaning });
    }
    links
}

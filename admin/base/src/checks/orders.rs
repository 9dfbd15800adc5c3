//! Detects cycles among order constraints.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::{Doc, Node};

use super::KINDS;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Step<'a> {
    /// A primitive, and the action on it.
    Action(&'a str, &'a str),
    /// A barrier between two sets of actions, which avoids one edge per pair.
    Barrier(usize),
}

type Edges<'a> = BTreeMap<Step<'a>, BTreeSet<Step<'a>>>;

/// Orders action `a` on all of `first` before action `b` on all of `then`.
fn add<'a>(edges: &mut Edges<'a>, first: &[&'a str], a: &'a str, then: &[&'a str], b: &'a str) {
    let mut next: Vec<Step<'a>> = then.iter().map(|id| Step::Action(id, b)).collect();
    if first.len() > 1 && then.len() > 1 {
        let barrier = Step::Barrier(edges.len());
        edges.insert(barrier, std::mem::replace(&mut next, vec![barrier]).into_iter().collect());
    }
    first.iter().for_each(|id| edges.entry(Step::Action(id, a)).or_default().extend(&next));
}

/// Cycles among mandatory orders, one sentence each.
pub(super) fn loops(doc: &Doc) -> Vec<String> {
    let Some(configuration) = doc.root().child("configuration") else { return Vec::new() };
    let edges = &mut Edges::new();
    let all = configuration.child("resources").into_iter().flat_map(|r| r.descendants());
    let resources: Vec<Node<'_>> = all.filter(|n| KINDS.contains(&n.name())).collect();
    let by_id: BTreeMap<&str, Vec<&str>> =
        resources.iter().filter_map(|n| Some((n.attr("id")?, primitives(*n)))).collect();
    let leaves = |id: &str| by_id.get(id).map_or(&[][..], Vec::as_slice);
    for group in resources {
        let ordered = |n: &Node<'_>| {
            let pairs = n.children_named("meta_attributes").flat_map(|m| m.children());
            !pairs
                .into_iter()
                .any(|p| p.attr("name") == Some("ordered") && p.attr("value") == Some("false"))
        };
        if group.name() == "group" && ordered(&group) {
            let members = primitives(group);
            members.windows(2).for_each(|two| add(edges, &two[..1], "start", &two[1..], "start"));
        }
    }
    let constraints = configuration.child("constraints");
    for order in constraints.into_iter().flat_map(|c| c.children_named("rsc_order")) {
        if !is_mandatory(order) {
            continue;
        }
        if let (Some(first), Some(then)) = (order.attr("first"), order.attr("then")) {
            let a = order.attr("first-action").unwrap_or("start");
            let b = order.attr("then-action").unwrap_or(a);
            add(edges, leaves(first), a, leaves(then), b);
        }
        let mut last: Option<(Vec<&str>, &str)> = None;
        for set in order.children_named("resource_set") {
            let action = set.attr("action").unwrap_or("start");
            let refs = set.children_named("resource_ref").filter_map(|r| r.attr("id"));
            let members: Vec<&[&str]> = refs.map(leaves).collect();
            if set.attr("sequential") != Some("false") {
                members.windows(2).for_each(|two| add(edges, two[0], action, two[1], action));
            }
            let all = members.concat();
            if let Some((before, a)) = &last {
                add(edges, before, a, &all, action);
            }
            last = Some((all, action));
        }
    }
    cycle(edges).into_iter().collect()
}

fn is_mandatory(order: Node<'_>) -> bool {
    let kind = order.attr("kind").is_none_or(|kind| kind.eq_ignore_ascii_case("mandatory"));
    kind && order.attr("score").is_none_or(|score| score.parse::<i64>() != Ok(0))
}

/// The primitives in a resource, or the resource itself if it is one.
fn primitives(resource: Node<'_>) -> Vec<&str> {
    let all = resource.descendants().filter(|n| n.name() == "primitive");
    all.filter_map(|n| n.attr("id")).collect()
}

/// The first cycle found.
fn cycle(edges: &Edges<'_>) -> Option<String> {
    // Maps each visited step to its index in the path, while it is on the path.
    let mut seen: BTreeMap<Step<'_>, Option<usize>> = BTreeMap::new();
    // Each entry is a step with its unvisited successors.
    let mut path: Vec<(Step<'_>, Vec<Step<'_>>)> = Vec::new();
    let mut roots = edges.keys().copied();
    loop {
        let next = match path.last_mut() {
            None => roots.next()?,
            Some((step, rest)) => {
                let Some(next) = rest.pop() else {
                    seen.insert(*step, None);
                    path.pop();
                    continue;
                };
                next
            }
        };
        match seen.get(&next) {
            Some(Some(from)) => {
                return Some(describe_cycle(path[*from..].iter().map(|(step, _)| *step)));
            }
            Some(None) => {}
            None => {
                seen.insert(next, Some(path.len()));
                path.push((next, edges.get(&next).into_iter().flatten().copied().collect()));
            }
        }
    }
}

fn describe_cycle<'a>(steps: impl Iterator<Item = Step<'a>>) -> String {
    let words = steps.filter_map(|step| match step {
        Step::Action(id, action) => Some(format!("{action} {id}")),
        Step::Barrier(_) => None,
    });
    let mut words: Vec<String> = words.collect();
    words.extend(words.first().cloned());
    format!(
        "the order constraints form a loop, so none of these actions can run: {}",
        words.join(", then ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(constraints: &str) -> Vec<String> {
        let primitive = |id: &str| format!("<primitive id=\"{id}\"/>");
        let xml = format!(
            "<cib><configuration><resources>{}{}<group id=\"g\">{}{}</group><clone id=\"k\">{}\
             </clone></resources><constraints>{constraints}</constraints></configuration></cib>",
            primitive("a"),
            primitive("b"),
            primitive("m"),
            primitive("n"),
            primitive("c")
        );
        loops(&Doc::parse(&xml).unwrap())
    }

    fn order(first: &str, then: &str, rest: &str) -> String {
        format!("<rsc_order id=\"{first}-{then}\" first=\"{first}\" then=\"{then}\" {rest}/>")
    }

    #[test]
    fn cycle_is_reported_step_by_step() {
        let found = of(&(order("a", "b", "") + &order("b", "a", "")));
        assert_eq!(found.len(), 1);
        assert!(found[0].ends_with(": start a, then start b, then start a"), "{found:?}");
        assert_eq!(of(&order("a", "a", "")).len(), 1);
        let long = order("a", "b", "") + &order("b", "k", "") + &order("c", "a", "");
        assert_eq!(of(&long).len(), 1, "through a clone");
    }

    #[test]
    fn groups_and_sets_imply_ordering() {
        assert_eq!(of(&order("n", "m", "")).len(), 1, "the group starts m first");
        assert_eq!(of(&(order("g", "a", "") + &order("a", "m", ""))).len(), 1);
        let set = "<rsc_order id=\"s\"><resource_set id=\"1\"><resource_ref id=\"a\"/>\
                   <resource_ref id=\"b\"/></resource_set><resource_set id=\"2\">\
                   <resource_ref id=\"c\"/></resource_set></rsc_order>";
        assert_eq!(of(set), [""; 0]);
        assert_eq!(of(&format!("{set}{}", order("c", "a", ""))).len(), 1);
    }

    #[test]
    fn satisfiable_orders_are_not_a_cycle() {
        assert_eq!(of(&(order("a", "b", "") + &order("b", "a", "kind=\"Optional\""))), [""; 0]);
        let stop = order("b", "a", "first-action=\"stop\"");
        assert_eq!(of(&(order("a", "b", "") + &stop)), [""; 0]);
        assert_eq!(
            of(&(order("a", "b", "") + &order("a", "g", "") + &order("b", "g", ""))),
            [""; 0]
        );
    }

    #[test]
    fn a_loop_through_two_large_sets_names_only_actions() {
        let set = |ids: [&str; 2]| {
            let refs = ids.map(|id| format!("<resource_ref id=\"{id}\"/>")).concat();
            format!("<resource_set sequential=\"false\">{refs}</resource_set>")
        };
        let sets =
            format!("<rsc_order id=\"s\">{}{}</rsc_order>", set(["a", "b"]), set(["g", "c"]));
        assert_eq!(of(&sets), [""; 0]);
        let found = of(&(sets + &order("c", "b", "")));
        assert!(found[0].ends_with(": start c, then start b, then start c"), "{found:?}");
    }
}

//! The orders and colocations between top-level resources.

use std::collections::{BTreeMap, BTreeSet};

use admin_ops::configure::resource;
use admin_ops::model_of;
use cib_model::{Constraint, ResourceSet, Str};
use cib_xml::{Doc, Node};

use super::layout::Kind;

/// `to` starts after `from`, or is placed relative to it.
pub(super) struct Edge {
    pub(super) from: String,
    pub(super) to: String,
    pub(super) kind: Kind,
}

/// Each edge once, in the order of the constraints. A member of a group or clone stands for its parent.
pub(super) fn of(cib: &Doc) -> Vec<Edge> {
    let mut edges = Edges::between_resources_of(cib);
    let (model, _) = model_of(cib.clone());

    for constraint in &model.constraints {
        match constraint {
            Constraint::Order(order) => {
                edges.connect(order.first.as_slice(), order.then.as_slice(), Kind::After);
                edges.connect_sets(&order.sets, Kind::After);
            }
            Constraint::Colocation(colocation) => {
                let kind = colocation.score.as_deref().map_or(Kind::With, kind_of_score);
                edges.connect(colocation.primary.as_slice(), colocation.dependent.as_slice(), kind);
                edges.connect_sets(&colocation.sets, kind);
            }
            Constraint::Location(_) | Constraint::Ticket(_) => {}
        }
    }
    edges.found
}

fn kind_of_score(score: &str) -> Kind {
    if score.starts_with('-') { Kind::Apart } else { Kind::With }
}

struct Edges<'a> {
    /// The top-level resource that contains each element.
    top_of: BTreeMap<&'a str, &'a str>,
    seen: BTreeSet<(&'a str, &'a str, Kind)>,
    found: Vec<Edge>,
}

impl<'a> Edges<'a> {
    fn between_resources_of(cib: &'a Doc) -> Edges<'a> {
        let mut top_of = BTreeMap::new();
        for top in resource::resources(cib).into_iter().flat_map(Node::children) {
            let top_id = top.attr("id").unwrap_or_default();
            top_of.extend(top.descendants().filter_map(|part| Some((part.attr("id")?, top_id))));
        }
        Edges { top_of, seen: BTreeSet::new(), found: Vec::new() }
    }

    /// Adds an edge from each of `sources` to each of `targets`.
    fn connect(&mut self, sources: &[Str], targets: &[Str], kind: Kind) {
        for source in sources {
            for target in targets {
                if let Some(&from) = self.top_of.get(&**source)
                    && let Some(&to) = self.top_of.get(&**target)
                    && from != to
                    && self.seen.insert((from, to, kind))
                {
                    self.found.push(Edge { from: from.to_owned(), to: to.to_owned(), kind });
                }
            }
        }
    }

    fn connect_sets(&mut self, sets: &[ResourceSet], kind: Kind) {
        let mut previous = Ends::default();
        for set in sets {
            if is_sequential(set) {
                let inner_kind = match &set.score {
                    Some(score) if kind != Kind::After => kind_of_score(score),
                    _ => kind,
                };
                for pair in set.members.windows(2) {
                    self.connect(&pair[..1], &pair[1..], inner_kind);
                }
            }

            // A set starts after the previous one, but a colocation places the previous set relative to it.
            let ends = Ends::of(set);
            if kind == Kind::After {
                self.connect(previous.last, ends.first, kind);
            } else {
                self.connect(ends.last, previous.first, kind);
            }
            previous = ends;
        }
    }
}

fn is_sequential(set: &ResourceSet) -> bool {
    set.sequential != Some(false)
}

/// The members through which a set is tied to its neighbours: all of them, unless it is sequential.
#[derive(Default)]
struct Ends<'a> {
    first: &'a [Str],
    last: &'a [Str],
}

impl Ends<'_> {
    fn of(set: &ResourceSet) -> Ends<'_> {
        let members = &set.members[..];
        if is_sequential(set) && !members.is_empty() {
            return Ends { first: &members[..1], last: &members[members.len() - 1..] };
        }
        Ends { first: members, last: members }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edges_connect_top_level_resources() {
        let text = r#"<cib><configuration><resources><group id="g"><primitive id="a"/><primitive id="b"/>
            </group><primitive id="c"/><clone id="d"><primitive id="e"/></clone></resources><constraints>
            <rsc_order id="1" first="a" then="c"/><rsc_order id="2" first="a" then="b"/>
            <rsc_colocation id="3" rsc="c" with-rsc="e" score="-5"/>
            <rsc_order id="4"><resource_set id="5" sequential="false"><resource_ref id="a"/>
            <resource_ref id="c"/></resource_set><resource_set id="6"><resource_ref id="d"/></resource_set>
            </rsc_order></constraints></configuration></cib>"#;
        let found = of(&Doc::parse(text).unwrap());
        let found: Vec<(&str, &str, Kind)> =
            found.iter().map(|edge| (&*edge.from, &*edge.to, edge.kind)).collect();
        assert_eq!(
            found,
            [
                ("g", "c", Kind::After),
                ("d", "c", Kind::Apart),
                ("g", "d", Kind::After),
                ("c", "d", Kind::After)
            ]
        );
    }

    #[test]
    fn a_colocated_set_depends_on_the_one_after_it() {
        let text = r#"<cib><configuration><resources><primitive id="a"/><primitive id="b"/>
            <primitive id="c"/><primitive id="d"/></resources><constraints>
            <rsc_colocation id="1" score="INFINITY"><resource_set id="2" score="-5"><resource_ref id="a"/>
            <resource_ref id="b"/></resource_set><resource_set id="3"><resource_ref id="c"/>
            <resource_ref id="d"/></resource_set></rsc_colocation></constraints></configuration></cib>"#;
        let found = of(&Doc::parse(text).unwrap());
        let found: Vec<(&str, &str, Kind)> =
            found.iter().map(|edge| (&*edge.from, &*edge.to, edge.kind)).collect();
        let expected = [("a", "b", Kind::Apart), ("c", "d", Kind::With), ("d", "a", Kind::With)];
        assert_eq!(found, expected);
    }
}

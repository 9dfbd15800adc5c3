//! Determines the nodes that location constraints ban from using a fence device.
//!
//! A fence device need not be started to be used, so this cannot be taken from a plan.

use std::collections::BTreeSet;

use cib_xml::Node;

use crate::attrs::{Attrs, Str};
use crate::constraint::{Constraint, Location, LocationTarget};
use crate::maintained::RecordedNode;
use crate::model::{NodeType, read_nodes, read_tags};
use crate::reader::Reader;
use crate::role::Role;
use crate::rule::{RuleInput, Submatches};
use crate::score::{add_scores, parse_score};
use crate::text::eq_ci;
use crate::time::Time;

/// A CIB's location constraints and the objects they refer to.
pub(crate) struct Bans {
    now: Time,
    /// Nodes with their attributes.
    nodes: Vec<(Str, Attrs)>,
    tags: Vec<(Str, Vec<Str>)>,
    locations: Vec<Location>,
}

impl Bans {
    /// `cluster` is the name of the cluster.
    pub(crate) fn read(
        reader: &Reader<'_>,
        cib: Node<'_>,
        cluster: Option<&str>,
        now: Time,
    ) -> Bans {
        let section = |name: &str| crate::section(cib, name);
        let mut constraints = Vec::new();
        for node in
            section("constraints").into_iter().flat_map(|c| c.children_named("rsc_location"))
        {
            Constraint::read(reader, node, &mut constraints);
        }
        let location = |constraint| match constraint {
            Constraint::Location(location) => Some(location),
            _ => None,
        };
        let input = RuleInput { now: Some(now), ..RuleInput::default() };
        let mut nodes = Vec::new();
        for node in section("nodes").map(|n| read_nodes(reader, n)).unwrap_or_default() {
            let mut attrs = Attrs::new();
            attrs.set("#uname", &node.name);
            attrs.set("#id", &node.id);
            let is_remote = node.kind == Some(NodeType::Remote);
            attrs.set("#kind", if is_remote { "remote" } else { "cluster" });
            node.attrs.unpack(&input, &mut attrs, &mut None);
            let state = RecordedNode::all(cib).find(|state| state.id() == Some(&*node.id));
            for (name, value) in state.into_iter().flat_map(RecordedNode::transient_values) {
                attrs.set(name, value);
            }
            if let Some(cluster) = cluster {
                attrs.set("#cluster-name", cluster);
            }
            if let Some(site) = attrs.get("site-name").or(cluster).map(str::to_owned) {
                attrs.set("#site-name", &site);
            }
            nodes.push((node.name, attrs));
        }
        Bans {
            now,
            nodes,
            tags: section("tags").map(read_tags).unwrap_or_default(),
            locations: constraints.into_iter().filter_map(location).collect(),
        }
    }

    /// The attributes of a node, as rules see them.
    pub(crate) fn attributes(&self, node: &str) -> Option<&Attrs> {
        self.nodes.iter().find(|(name, _)| eq_ci(name, node)).map(|(_, attrs)| attrs)
    }

    /// The nodes with a negative score for a resource. `ids` lists its ancestors, outermost first, and then
    /// the resource itself.
    pub(crate) fn of(&self, ids: &[&str]) -> BTreeSet<String> {
        let mut scores = vec![0; self.nodes.len()];
        for location in &self.locations {
            let Some(Applied { score, role, matched }) = self.applied(location, ids) else {
                continue;
            };
            for ((name, attrs), sum) in self.nodes.iter().zip(&mut scores) {
                let found = match (location.node.as_deref(), score) {
                    (Some(node), Some(score)) if eq_ci(node, name) && for_started(role) => {
                        parse_score(score)
                    }
                    (Some(_), Some(_)) => None,
                    _ => self.score_by_rule(location, attrs, matched.as_ref()),
                };
                *sum = add_scores(*sum, found.unwrap_or(0));
            }
        }
        let banned = self.nodes.iter().zip(scores).filter(|(_, score)| *score < 0);
        banned.map(|((name, _), _)| name.to_string()).collect()
    }

    /// Whether any rule affects [`Bans::of`] for this resource.
    pub(crate) fn have_rules(&self, ids: &[&str]) -> bool {
        let mut ruled = self.locations.iter().filter(|location| location.rule.is_some());
        ruled.any(|location| self.applied(location, ids).is_some())
    }

    /// How a constraint applies to the last of these resources, if it does.
    fn applied<'a>(&self, location: &'a Location, ids: &[&str]) -> Option<Applied<'a>> {
        let (score, role) = (location.score.as_deref(), location.role.as_deref());
        let named = |id: &Str| {
            let mut tags = self.tags.iter().filter(|(tag, _)| tag == id);
            let tagged =
                |(_, members): &(Str, Vec<Str>)| members.iter().any(|m| ids.contains(&&**m));
            ids.contains(&&**id) || tags.any(tagged)
        };
        if !location.sets.is_empty() {
            let set = location.sets.iter().find(|set| set.members.iter().any(named))?;
            let (score, role) = (set.score.as_deref().or(score), set.role.as_deref().or(role));
            return Some(Applied { score, role, matched: None });
        }
        let matched = match &location.target {
            LocationTarget::Resource(id) => named(id).then_some(None),
            pattern => pattern.matches(ids.first()?),
        };
        matched.map(|matched| Applied { score, role, matched })
    }

    fn score_by_rule(
        &self,
        location: &Location,
        attrs: &Attrs,
        matched: Option<&Submatches>,
    ) -> Option<i32> {
        let rule = location.rule.as_ref().filter(|rule| for_started(rule.role.as_deref()))?;
        let input = RuleInput {
            now: Some(self.now),
            node_attrs: Some(attrs),
            submatches: matched,
            ..RuleInput::default()
        };
        if !rule.evaluate(&input, &mut None) {
            return None;
        }
        match &rule.score_attribute {
            Some(name) => attrs.get(name).and_then(parse_score),
            None => rule.score_value(),
        }
    }
}

struct Applied<'a> {
    score: Option<&'a str>,
    role: Option<&'a str>,
    /// The pattern's capture groups.
    matched: Option<Submatches>,
}

/// Whether a constraint for this role applies to a plain started resource.
fn for_started(role: Option<&str>) -> bool {
    role.is_none_or(|role| matches!(Role::parse(role), Some(Role::Started | Role::Unpromoted)))
}

//! What each node has published about its files, and what follows from that for this one.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::drift::Evident;
use super::trial::may_adopt;
use crate::report::{FilesReport, NamedFault, Paths};
use crate::server::Server;
use crate::tree::{Named, differing};

/// The files of one server on one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inventory {
    pub(super) evident: Option<Evident>,
    pub(super) named: Option<Result<Named, String>>,
}

impl Inventory {
    pub(super) fn named(&self) -> Option<&Named> {
        self.named.as_ref()?.as_ref().ok()
    }
}

/// The inventories of one server, as this node sees them.
pub(super) struct Inventories<'a> {
    pub(super) server: &'a Server,
    pub(super) local: &'a str,
    pub(super) members: &'a [String],
    /// That of a node that has left stays, because the others still lack its changes.
    pub(super) by_node: &'a BTreeMap<String, Inventory>,
}

impl<'a> Inventories<'a> {
    pub(super) fn own(&self) -> Option<&'a Inventory> {
        self.by_node.get(self.local)
    }

    fn others(&self) -> impl Iterator<Item = (&'a String, &'a Inventory)> {
        let is_other = |node: &String| node != self.local && self.server.nodes.contains(node);
        self.by_node.iter().filter(move |(node, _)| is_other(node))
    }

    /// The named files of the other members. One that has not seen the latest setting yet is left out.
    fn named_of_members(&self) -> impl Iterator<Item = (&'a String, &'a Named)> {
        let present = self.others().filter(|(node, _)| self.members.contains(node));
        let named = present.filter_map(|(node, inventory)| Some((node, inventory.named()?)));
        named.filter(|(_, named)| named.roots == self.server.settings.files)
    }

    fn own_named(&self) -> Option<&'a Named> {
        self.own()?.named().filter(|named| named.roots == self.server.settings.files)
    }

    /// The member with the newest revision that replaces this node's.
    pub(super) fn newer(&self) -> Option<&'a String> {
        let own = self.own_named()?;
        let newer = self.named_of_members().filter(|(_, one)| one.revision.replaces(&own.revision));
        newer.max_by_key(|(_, named)| named.revision.number).map(|(node, _)| node)
    }

    /// Whether this node's newly named files can become the first revision of all members.
    pub(super) fn is_adoptable(&self) -> bool {
        let Some(own) = self.own_named() else { return false };
        let expected = self.members.iter().filter(|node| self.server.nodes.contains(*node)).count();
        let willing = self.named_of_members().filter(|(_, other)| may_adopt(own, other)).count();
        may_adopt(own, own) && willing + 1 == expected
    }

    /// The evident files of all nodes of the server, if each has published them.
    pub(super) fn all_evident(&self) -> Option<Vec<&'a Evident>> {
        let of_node = |node: &String| self.by_node.get(node)?.evident.as_ref();
        self.server.nodes.iter().map(of_node).collect()
    }

    /// `failure` is the reason for which the latest trial that this node has begun by itself has failed.
    pub(super) fn report(&self, failure: Option<&str>) -> FilesReport {
        let mut lacks = BTreeMap::new();
        if let Some(own) = self.own().and_then(|own| own.evident.as_ref()) {
            for (node, other) in self.others() {
                let missing = other.evident.iter().flat_map(|other| own.missing_from(other));
                lacks.extend(Paths::of(missing).map(|paths| (node.clone(), paths)));
            }
        }
        FilesReport { lacks, named: self.named_fault(failure), missing: self.missing_roots() }
    }

    fn missing_roots(&self) -> Option<Paths> {
        let own = self.own_named()?;
        let all = Vec::from_iter(self.named_of_members().map(|(_, named)| named).chain([own]));
        Paths::of(
            own.roots.iter().filter(|root| all.iter().all(|named| !named.live.contains_key(*root))),
        )
    }

    fn named_fault(&self, failure: Option<&str>) -> Option<NamedFault> {
        if let Some(Err(reason)) = &self.own()?.named {
            return Some(NamedFault::Unreadable(reason.clone()));
        }
        let own = self.own_named()?;

        if let Some(newer) = self.newer() {
            let reason = failure?.to_owned();
            return Some(NamedFault::Behind { of: newer.clone(), reason });
        }

        for (node, other) in self.named_of_members() {
            let is_related = other.revision.id == own.revision.id
                || own.revision.replaces(&other.revision)
                || may_adopt(own, other)
                || may_adopt(other, own);
            if !is_related && let Some(paths) = Paths::of(differing(&own.live, &other.live)) {
                return Some(NamedFault::Unrelated { paths, to: node.clone() });
            }

            if !other.conflicts_with(&own.live).is_empty()
                && let Some(paths) = Paths::of(own.conflicts_with(&other.live))
            {
                return Some(NamedFault::Conflict { paths, with: node.clone() });
            }
        }

        // An edit that was made on all nodes leaves none of them behind.
        let mut others = self.named_of_members().peekable();
        if others.peek().is_some() && others.all(|(_, other)| other.live == own.live) {
            return None;
        }
        let paths = Paths::of(&own.edited)?;
        Some(match failure {
            Some(reason) => NamedFault::NotCopied { paths, reason: reason.to_owned() },
            None => NamedFault::Edited(paths),
        })
    }
}

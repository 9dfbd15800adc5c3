//! The virtual addresses and the mounts that go with a server: those in its group, and those colocated with it.

use std::collections::BTreeMap;
use std::net::IpAddr;

use cib_model::ResourceKind;
use cib_model::known_agents::{self, AgentKind};
use crm_scheduler::overview::Overview;

use crate::services::{lineage, parameters};

/// So many top-level resources are looked at for one server.
const COMPANIONS_MAX: usize = 32;

/// The address that a primitive adds to its node.
pub(crate) fn address_of(view: &Overview, ix: usize, node: Option<usize>) -> Option<IpAddr> {
    let parameter = known_agents::of(&view.resources[ix].def).address_parameter()?;
    parameters(view, ix, node).get(parameter)?.split('/').next()?.trim().parse().ok()
}

pub(crate) struct Addresses<'a> {
    view: &'a Overview,
    /// The top-level resources that a colocation keeps with each one, in either direction.
    partners: BTreeMap<usize, Vec<usize>>,
}

impl<'a> Addresses<'a> {
    pub(crate) fn new(view: &'a Overview) -> Addresses<'a> {
        let top_of = |ix: usize| lineage(view, ix).last().unwrap_or(ix);
        let mut partners: BTreeMap<usize, Vec<usize>> = BTreeMap::new();

        for colocation in view.colocations.iter().filter(|colocation| colocation.score > 0) {
            let [one, other] = [colocation.primary, colocation.dependent].map(top_of);
            if one != other {
                partners.entry(one).or_default().push(other);
                partners.entry(other).or_default().push(one);
            }
        }
        Addresses { view, partners }
    }

    /// The primitives that go with a top-level resource, nearest first. Unrelated services may share a clone, so the
    /// search does not go through one.
    fn companions(&self, top: usize) -> Vec<usize> {
        let resources = &self.view.resources;
        let mut tops = vec![top];
        let mut next = 0;
        while let Some(own) = tops.get(next).copied() {
            if own == top || resources[own].def.kind != ResourceKind::Clone {
                for partner in self.partners.get(&own).into_iter().flatten() {
                    if !tops.contains(partner) && tops.len() < COMPANIONS_MAX {
                        tops.push(*partner);
                    }
                }
            }
            next += 1;
        }

        let mut primitives = Vec::new();
        tops.reverse();
        while let Some(ix) = tops.pop() {
            let children = &resources[ix].children;
            primitives.extend(children.is_empty().then_some(ix));
            tops.extend(children.iter().rev());
        }
        primitives
    }

    /// Each address with its primitive.
    pub(crate) fn of(&self, top: usize, node: Option<usize>) -> Vec<(usize, IpAddr)> {
        let companions = self.companions(top).into_iter();
        companions.filter_map(|ix| Some((ix, address_of(self.view, ix, node)?))).collect()
    }

    pub(super) fn mounts_of(&self, top: usize, node: Option<usize>) -> Vec<String> {
        let is_mount =
            |ix: &usize| known_agents::of(&self.view.resources[*ix].def).kind == AgentKind::Mount;
        let mounts = self.companions(top).into_iter().filter(is_mount);
        mounts
            .filter_map(|ix| Some(parameters(self.view, ix, node).get("directory")?.to_owned()))
            .collect()
    }
}

//! Constraints on a plan: configured ones, those implied by resources, and configuration changes since
//! operations were recorded.

mod addresses;
mod changes;
mod clients;
mod colocated;
mod colocation;
mod criteria;
mod implied;
mod location;
mod order;
mod orders;
mod services;
mod sources;
mod ticket;
mod unfencing;
mod unreachable;

use std::collections::BTreeMap;

use cib_model::{Constraint, ResourceSet, Role, Str, TicketState};
use fixedbitset::FixedBitSet;

use self::sources::Sources;
use crate::base::{NodeIx, RscIx, builds_on};
use crate::status::Status;

pub(crate) use addresses::Follower;
pub(crate) use colocated::Coloc;
pub(crate) use location::LocationCon;
pub(crate) use orders::Ordering;
pub(crate) use ticket::{RscTicket, Ticket};

/// The target of an id in a constraint.
pub(crate) enum Named {
    Rsc(RscIx),
    /// A tag or template, with the resources that it names.
    Tag(Vec<Str>),
    Nothing,
}

/// The constraints on one resource, which refer to the lists in [`Constrained`] by index.
#[derive(Clone, Debug, Default)]
pub(crate) struct RscConstraints {
    /// Newest last.
    pub(crate) locations: Vec<usize>,
    /// Colocations in which the resource is the dependent, by the priority of the primary.
    pub(crate) this_with: Vec<usize>,
    /// Colocations in which the resource is the primary, by the priority of the dependent.
    pub(crate) with_this: Vec<usize>,
    pub(crate) tickets: Vec<RscTicket>,
}

/// The current state plus the configuration's constraints.
pub(crate) struct Constrained {
    status: Status,
    /// The set of resources in [`Status::top`].
    listed: FixedBitSet,
    /// Indexed by resource.
    by_rsc: Vec<RscConstraints>,
    pub(crate) locations: Vec<LocationCon>,
    pub(crate) colocs: Vec<Coloc>,
    pub(crate) orderings: Vec<Ordering>,
    pub(crate) tickets: Vec<Ticket>,
    pub(crate) followers: Vec<Follower>,
    /// The nodes on which a clone is promoted only as a last resort, each with the reason.
    avoided_promotions: BTreeMap<(RscIx, NodeIx), Str>,
    /// Empty unless the plan keeps origins.
    pub(crate) sources: Sources,
}

builds_on!(Constrained, status: Status);

impl Constrained {
    /// Applies all constraints that a plan must respect.
    pub(crate) fn new(status: Status) -> Constrained {
        let mut constrained = Constrained::unconstrained(status);
        constrained.apply_node_health();
        constrained.unpack_constraints();
        constrained.apply_node_criteria();
        constrained.ban_failed_services();
        constrained.avoid_failed_unfencing();
        constrained.catch_up_on_unfencing();
        constrained.disregard_misfit_addresses();
        constrained.avoid_unreachable_nodes();
        constrained.find_followers();
        constrained.create_internal_constraints();
        constrained.stop_clients_before_demotion();
        constrained.handle_config_changes();
        constrained
    }

    /// Applies only the configured constraints, for status displays.
    pub(crate) fn configured(status: Status) -> Constrained {
        let mut constrained = Constrained::unconstrained(status);
        constrained.unpack_constraints();
        constrained
    }

    /// No constraints yet, only the tickets that the cluster has.
    fn unconstrained(status: Status) -> Constrained {
        let (model, resources) = (status.model.clone(), status.rscs.len());
        let mut listed = FixedBitSet::with_capacity(resources);
        listed.extend(status.top.iter().map(|rsc| rsc.0 as usize));
        let ticket = |ticket: &TicketState| Ticket {
            id: ticket.id.clone(),
            granted: ticket.granted,
            standby: ticket.standby,
        };
        Constrained {
            status,
            listed,
            by_rsc: vec![RscConstraints::default(); resources],
            // Preallocate: growing these vectors costs as much as filling them.
            locations: Vec::with_capacity(model.constraints.len()),
            colocs: Vec::new(),
            followers: Vec::new(),
            avoided_promotions: BTreeMap::new(),
            sources: Sources::default(),
            orderings: Vec::with_capacity(resources * 10),
            tickets: model.tickets.iter().map(ticket).collect(),
        }
    }

    /// The constraints on a resource itself, excluding those on its ancestors.
    pub(crate) fn constraints_of(&self, rsc: RscIx) -> &RscConstraints {
        &self.by_rsc[rsc.0 as usize]
    }

    fn constraints_mut(&mut self, rsc: RscIx) -> &mut RscConstraints {
        &mut self.by_rsc[rsc.0 as usize]
    }

    fn unpack_constraints(&mut self) {
        let model = self.model.clone();
        for (at, constraint) in model.constraints.iter().enumerate() {
            let start = self.list_ends();
            match constraint {
                Constraint::Location(c) => self.unpack_location(c),
                Constraint::Colocation(c) => self.unpack_colocation(c),
                Constraint::Order(c) => self.unpack_order(c),
                Constraint::Ticket(c) => self.unpack_ticket(c, at),
            }
            if self.config.keep_origins {
                self.note_source(at, start);
            }
        }
    }

    /// The resource that an id in a constraint refers to. The id of an instance refers to its
    /// clone.
    fn constraint_rsc(&self, id: &str) -> Option<RscIx> {
        let found = self.find_rsc(id)?;
        // A resource that could not be unpacked is not in any list.
        let top = self.top_of(found, true);
        if !self.listed.contains(top.0 as usize) {
            return None;
        }
        if &*self[found].id == id { Some(found) } else { Some(self.outermost(found)) }
    }

    pub(crate) fn named(&mut self, id: &str) -> Named {
        if let Some(rsc) = self.constraint_rsc(id) {
            return Named::Rsc(rsc);
        }
        let model = self.model.clone();
        if model.templates.iter().any(|t| &**t == id) {
            let users = model.template_users(id);
            return if users.is_empty() { Named::Nothing } else { Named::Tag(users) };
        }
        match model.tags.iter().find(|(name, _)| &**name == id) {
            Some((_, refs)) => Named::Tag(refs.clone()),
            None => {
                self.warn(format!("No resource, template, or tag named '{id}'"));
                Named::Nothing
            }
        }
    }

    /// The sets of a constraint, with tags replaced by their resources. If an id is unknown, the
    /// sets are returned unchanged, and each kind of constraint uses the part that it can.
    fn expand_sets(&mut self, id: &str, sets: &[ResourceSet]) -> Vec<ResourceSet> {
        let mut out = sets.to_vec();
        for set in &mut out {
            let mut members = Vec::new();
            for member in &set.members {
                match self.named(member) {
                    Named::Rsc(_) => members.push(member.clone()),
                    Named::Tag(refs) => members.extend(refs),
                    Named::Nothing => {
                        self.error(format!("Ignoring resource sets for constraint '{id}' because '{member}' is not a valid resource or tag"));
                        return sets.to_vec();
                    }
                }
            }
            set.members = members;
        }
        out
    }

    /// The role named by a constraint, `Err` if it is not valid.
    fn constraint_role(&mut self, id: &str, role: Option<&str>) -> Result<Role, ()> {
        match role.map(|r| (r, Role::parse(r))) {
            None => Ok(Role::Unknown),
            Some((_, Some(Role::Started))) => Ok(Role::Unknown),
            Some((_, Some(role))) => Ok(role),
            Some((text, None)) => {
                self.error(format!("Ignoring constraint {id}: Invalid role '{text}'"));
                Err(())
            }
        }
    }
}

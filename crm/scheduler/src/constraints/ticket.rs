//! Ticket constraints.

use cib_model::{INFINITY, ResourceSet, Role, Str, TicketConstraint, eq_ci};
use crm_graph::Ground;

use super::{Constrained, Named};
use crate::base::{Reason, RscFlags, RscIx};

#[derive(Clone, Debug)]
pub(crate) struct Ticket {
    pub(crate) id: Str,
    pub(crate) granted: bool,
    pub(crate) standby: bool,
}

/// The policy for a resource that loses its ticket.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LossPolicy {
    Stop,
    Demote,
    Fence,
    Freeze,
}

/// A resource's dependence on a ticket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RscTicket {
    /// Index of the ticket.
    pub(crate) ticket: usize,
    /// Index of the constraint in the model.
    pub(crate) constraint: usize,
    pub(crate) role: Role,
    pub(crate) policy: LossPolicy,
}

impl Constrained {
    pub(super) fn unpack_ticket(&mut self, con: &TicketConstraint, at: usize) {
        let Some(name) = con.ticket.as_ref().filter(|t| !t.is_empty()) else {
            self.error(format!("Ignoring constraint '{}' without ticket", con.id));
            return;
        };
        let ticket = self.tickets.iter().position(|t| t.id == *name).unwrap_or_else(|| {
            self.tickets.push(Ticket { id: name.clone(), granted: false, standby: false });
            self.tickets.len() - 1
        });
        let Some(sets) = self.ticket_sets(con) else { return };
        for set in &sets {
            let id: Str = set.id.clone().unwrap_or_else(|| "".into());
            for member in &set.members {
                let Some(rsc) = self.constraint_rsc(member) else {
                    self.error(format!("{id}: No resource found for {member}"));
                    return;
                };
                self.add_ticket(
                    &id,
                    at,
                    rsc,
                    ticket,
                    set.role.as_deref(),
                    con.loss_policy.as_deref(),
                );
            }
        }
        if !sets.is_empty() {
            return;
        }
        match con.rsc.as_deref().and_then(|r| self.constraint_rsc(r)) {
            Some(rsc) => {
                let policy = con.loss_policy.as_deref();
                self.add_ticket(&con.id, at, rsc, ticket, con.role.as_deref(), policy);
            }
            None => self.error(format!("Ignoring constraint '{}' without resource", con.id)),
        }
    }

    fn ticket_sets(&mut self, con: &TicketConstraint) -> Option<Vec<ResourceSet>> {
        if !con.sets.is_empty() {
            return Some(self.expand_sets(&con.id, &con.sets));
        }
        let Some(rsc) = &con.rsc else { return Some(Vec::new()) };
        match self.named(rsc) {
            Named::Rsc(_) => Some(Vec::new()),
            Named::Tag(refs) => {
                let mut set = ResourceSet::of(rsc, refs, Some(false));
                set.role.clone_from(&con.role);
                Some(vec![set])
            }
            Named::Nothing => {
                self.error(format!(
                    "Ignoring constraint '{}' because '{rsc}' is not a valid resource or tag",
                    con.id
                ));
                None
            }
        }
    }

    fn add_ticket(
        &mut self,
        id: &str,
        constraint: usize,
        rsc: RscIx,
        ticket: usize,
        role: Option<&str>,
        policy: Option<&str>,
    ) {
        let Ok(role) = self.constraint_role(id, role) else { return };
        let is = |want: &str| policy.is_some_and(|p| eq_ci(p, want));
        if is("fence") && !self.config.fencing_enabled {
            let text = format!(
                "Resetting 'loss-policy' for ticket '{}' to 'stop' because fencing is disabled",
                self.tickets[ticket].id
            );
            self.error(text);
        }
        let policy = if is("fence") && self.config.fencing_enabled {
            LossPolicy::Fence
        } else if is("fence") || is("stop") {
            LossPolicy::Stop
        } else if is("freeze") {
            LossPolicy::Freeze
        } else if is("demote") || role == Role::Promoted {
            LossPolicy::Demote
        } else {
            LossPolicy::Stop
        };
        let own = RscTicket { ticket, constraint, role, policy };
        self.constraints_mut(rsc).tickets.push(own);
        self.without_ticket(rsc, own);
    }

    /// Applies the loss policy to a resource whose ticket is not granted or in standby.
    fn without_ticket(&mut self, rsc: RscIx, own: RscTicket) {
        let (granted, standby) =
            (self.tickets[own.ticket].granted, self.tickets[own.ticket].standby);
        if granted && !standby {
            return;
        }
        if !self[rsc].children.is_empty() {
            for child in self[rsc].children.clone() {
                self.without_ticket(child, own);
            }
            return;
        }
        let role_fits = own.role == Role::Unknown || own.role == self[rsc].orig_role;
        let why = Reason::Ticket { ticket: own.ticket, constraint: own.constraint };
        let ban = |this: &mut Self| this.resource_location(rsc, None, -INFINITY, why.clone());
        if granted || self[rsc].active.is_empty() {
            if own.role != Role::Promoted || own.policy == LossPolicy::Stop {
                ban(self);
            }
            return;
        }
        match own.policy {
            LossPolicy::Stop => ban(self),
            LossPolicy::Demote if own.role != Role::Promoted => {
                ban(self);
            }
            LossPolicy::Fence if role_fits => {
                ban(self);
                for node in self[rsc].active.clone() {
                    self.fence_node(node, Ground::TicketLost);
                }
            }
            LossPolicy::Freeze if role_fits => {
                self[rsc].clear(RscFlags::MANAGED);
                self[rsc].set(RscFlags::BLOCKED);
                self.note_veto(rsc, &why);
            }
            _ => {}
        }
    }
}

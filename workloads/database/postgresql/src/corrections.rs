//! The edits of its own definition that a database's primary makes.

use database_replication::Policy;

use crate::chore::Chore;
use crate::cluster;
use crate::journal::Journal;

#[derive(Default)]
pub(super) struct Corrections {
    order: Chore<()>,
    read_address: Chore<()>,
    /// A saved configuration may bring the former rules back. They still work, so they wait for the next supervisor.
    is_read_address_current: bool,
}

impl Corrections {
    /// Keeps any copy of the configuration from creating the database again, also if someone has removed the parameter.
    pub(super) fn close_creation_order(&mut self, policy: &Policy, journal: &Journal) {
        self.order.result(journal, "cannot set the parameter adopt");
        if policy.initial_primary.is_some() && !policy.adopts {
            let id = policy.id.clone();
            self.order.attempt(move || cluster::close_creation_order(&id));
        }
    }

    /// Gives the read address of an earlier release's database its present rules.
    pub(super) fn upgrade_read_address(&mut self, id: &str, journal: &Journal) {
        let result =
            self.read_address.result(journal, "cannot update the rules of the read address");
        self.is_read_address_current |= result.is_some();
        if !self.is_read_address_current {
            let id = id.to_owned();
            self.read_address.attempt(move || cluster::upgrade_read_address(&id));
        }
    }
}

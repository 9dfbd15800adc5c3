//! The witness, as this partition sees it.

use std::fmt;

use crm_procedures::Facts;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The witness (quorum device).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Witness {
    /// Its host and TCP port, such as `10.0.0.9:5403`, if they are known.
    pub address: Option<String>,
    /// The number of its votes.
    pub votes: u32,
    /// Whether it gives them to this partition.
    pub voting: bool,
}

impl Witness {
    pub(super) fn of(facts: &Facts) -> Option<Witness> {
        let (votes, holders) = facts.membership.as_ref()?.device.as_ref()?;
        Some(Witness {
            address: facts.witness_address.clone(),
            votes: *votes,
            voting: !holders.is_empty(),
        })
    }

    pub fn state(&self) -> &'static str {
        if self.voting { "voting" } else { "not voting" }
    }
}

impl fmt::Display for Witness {
    /// A noun phrase without its article.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.address {
            Some(address) => write!(f, "witness at {address}"),
            None => f.write_str("witness"),
        }
    }
}

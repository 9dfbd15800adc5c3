//! Collects the rules' questions for the other nodes.

use crm_api::inquiry::HostQuestion;

use super::{Input, addresses, boot};

impl Input<'_> {
    /// What the rules need to know about each node, for [`Surroundings::other_hosts`](super::Surroundings::other_hosts).
    pub fn host_question(&self) -> HostQuestion {
        HostQuestion {
            footprints: boot::wanted(self),
            claimed: addresses::new_claims(self),
            published: Vec::new(),
            ..HostQuestion::default()
        }
    }
}

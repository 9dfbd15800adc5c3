//! What a node and its driver exchange about another node's question.

use crm_api::inquiry::Question;
use membership_base::NodeId;

/// A question that this host has to answer. The driver returns it with the answer.
#[derive(Clone, Debug)]
pub struct Inquiry {
    pub asker: NodeId,
    pub question: Question,
    /// The asker's number for the question.
    pub(crate) number: u64,
}

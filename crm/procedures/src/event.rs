//! The events that the forecast answers for. Previews, the guard and the drill all describe theirs with this type.

use cib_store::Operation;
pub use crm_service::loss::{Kind, Loss};

/// A `service` is given by the id of its primitive or bundle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    Loss(Loss),
    /// The node is put into standby.
    Drain {
        node: String,
    },
    /// The configuration is changed, as by the constraints of a move.
    Change(Operation),
    /// An instance dies. For a bundle, `node` is that of the resource inside, or the host of the container.
    Crash {
        service: String,
        node: String,
    },
    /// A start fails once during the recovery from the other events.
    FailedStart {
        service: String,
        node: String,
    },
    /// The stop of an instance fails.
    FailedStop {
        service: String,
        node: String,
    },
    /// No device fences the node.
    FailedFence {
        node: String,
    },
}

impl Event {
    pub fn loss<T: AsRef<str>>(kind: Kind, nodes: impl IntoIterator<Item = T>) -> Event {
        Event::Loss(Loss::new(kind, nodes))
    }

    /// The nodes on which it happens.
    pub fn nodes(&self) -> Vec<&str> {
        match self {
            Event::Loss(loss) => loss.nodes.iter().map(String::as_str).collect(),
            Event::Change(_) => Vec::new(),
            Event::Drain { node }
            | Event::Crash { node, .. }
            | Event::FailedStart { node, .. }
            | Event::FailedStop { node, .. }
            | Event::FailedFence { node } => vec![node],
        }
    }
}

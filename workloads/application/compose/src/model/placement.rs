//! The conditions for the nodes of a service.

/// The node attribute with the node's name.
pub(crate) const NAME: &str = "#uname";

#[derive(Default)]
pub(crate) struct Placement {
    /// A node must meet all of them.
    pub(crate) conditions: Vec<Condition>,
    /// The most replicas on one node.
    pub(crate) per_node: Option<u32>,
}

pub(crate) struct Condition {
    pub(crate) attribute: String,
    pub(crate) must_equal: bool,
    pub(crate) value: String,
}

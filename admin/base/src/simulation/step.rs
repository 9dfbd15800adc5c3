//! The steps that a simulation reports as it runs.

#[derive(Clone, Copy, Debug)]
pub enum Step<'a> {
    Pseudo {
        key: &'a str,
        node: Option<&'a str>,
    },
    Fence {
        node: &'a str,
        action: &'a str,
    },
    /// Any other action of the cluster itself, such as a shutdown.
    Cluster {
        operation: &'a str,
        resource: Option<&'a str>,
        node: &'a str,
    },
    Operation {
        resource: &'a str,
        operation: &'a str,
        interval_ms: u32,
        node: &'a str,
    },
    /// The preceding operation fails, as requested.
    Failure {
        action_id: u32,
        rc: i64,
    },
    /// A transient node attribute is set to record a failure.
    Attribute {
        node_id: &'a str,
        name: &'a str,
        value: &'a str,
    },
}

//! What the cluster knows about a replicated service. Only its workload can read the reports.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::Attrs;

/// The values of the attribute in which the servers of a service report their state, by node.
pub type Reports = BTreeMap<String, String>;

#[derive(Clone, Debug, Default)]
pub struct Replicated {
    /// The id of the primitive.
    pub id: String,
    /// The configured number of instances, as far as ACLs reveal the nodes.
    pub instances: usize,
    /// The nodes on which an instance is active, without lost ones.
    pub running: BTreeSet<String>,
    /// With templates and rules applied.
    pub parameters: Attrs,
    /// Without those of lost nodes.
    pub reports: Reports,
    /// The nodes that the scheduler would not promote in a switchover, each with the reason. Only procedures are
    /// told these.
    pub barred: BTreeMap<String, String>,
    /// The nodes that the clients or the other servers could not reach, each with the reason and the remedy.
    pub unreachable: BTreeMap<String, String>,
}

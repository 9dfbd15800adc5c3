//! The properties of a network that affect where services can run.

use resource_agents_agents::container_spec::Network;

pub(crate) const INTERNAL: &str = "--internal";

pub(crate) fn is_internal(network: &Network) -> bool {
    network.options.iter().any(|option| option == INTERNAL)
}

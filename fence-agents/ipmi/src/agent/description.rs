//! The agent's metadata.

use fence_agents_options::Agent;
use fence_agents_power::ACTIONS;

use super::options::SPECS;

pub(super) const AGENT: Agent = Agent {
    short: "Fence agent for IPMI 2.0",
    long: "Switches a host's power through its BMC, with IPMI 2.0 (RMCP+, cipher suites 3 and 17). \
           Succeeds only once the BMC has reported the requested power state.",
    specs: SPECS,
    actions: ACTIONS,
};

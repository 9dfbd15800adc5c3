//! The agent's metadata.

use fence_agents_options::Agent;
use fence_agents_power::ACTIONS;

use super::options::SPECS;

pub(super) const AGENT: Agent = Agent {
    short: "Fence agent for IPMI 2.0",
    long: "Controls a host's power through its BMC, using IPMI 2.0 (RMCP+, cipher suites 2, 3 and 17). \
        Succeeds only after the BMC reports the requested power state.",
    specs: SPECS,
    actions: ACTIONS,
};

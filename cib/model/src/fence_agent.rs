//! Fence agent metadata.
//!
//! Sources: the fence-agents API (`FenceAgentAPI.md`), and Pacemaker Explained, "Unfencing" and "Remapping
//! Reboots".

use crate::metadata::AgentMetadata;

/// The parts of a fence agent's metadata that decide how its devices are used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FenceAgent {
    actions: Vec<String>,
    /// Actions that must run on the target itself.
    on_target: Vec<String>,
    /// Whether such a device must unfence a node before it may run resources.
    pub unfences: bool,
    /// The parameter that names the target, if it has one.
    pub host_argument: Option<&'static str>,
}

impl FenceAgent {
    /// Reads the output of the action `metadata`; `None` if it lists no actions.
    pub fn from_metadata(text: &str) -> Option<FenceAgent> {
        let metadata = AgentMetadata::parse(text).ok()?;
        let actions = || metadata.actions.iter();
        let agent = FenceAgent {
            actions: actions().map(|action| action.name.clone()).collect(),
            on_target: actions().filter(|a| a.on_target).map(|a| a.name.clone()).collect(),
            unfences: actions().any(|action| action.name == "on" && action.automatic),
            host_argument: ["port", "plug"].into_iter().find(|p| metadata.parameter(p).is_some()),
        };
        (!agent.actions.is_empty()).then_some(agent)
    }

    /// Whether the agent supports this action.
    pub fn has(&self, action: &str) -> bool {
        self.actions.iter().any(|name| name == action)
    }

    /// Whether this action only works on the target itself.
    pub fn works_on_target_only(&self, action: &str) -> bool {
        self.on_target.iter().any(|name| name == action)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_actions_and_on_target_flags() {
        let text = "<?xml version=\"1.0\" ?>\n<resource-agent name=\"fence_scsi\"><parameters>\
            <parameter name=\"action\"/><parameter name=\"plug\" obsoletes=\"port\"/>\
            </parameters><actions><action name=\"on\" on_target=\"1\" automatic=\"1\"/>\
            <action name=\"off\"/><action name=\"status\"/></actions></resource-agent>";
        let agent = FenceAgent::from_metadata(text).unwrap();
        assert!(agent.unfences && agent.has("off") && !agent.has("reboot"));
        assert_eq!(["on", "off"].map(|a| agent.works_on_target_only(a)), [true, false]);
        assert_eq!(agent.host_argument, Some("plug"));
    }

    #[test]
    fn invalid_metadata_yields_none() {
        for text in ["", "usage: x", "<resource-agent", "<resource-agent name='x'/>"] {
            assert_eq!(FenceAgent::from_metadata(text), None, "{text}");
        }
    }
}

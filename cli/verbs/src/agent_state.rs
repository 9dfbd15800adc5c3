//! The option `--reset-agent-state` of the verbs that restore a configuration.

use admin_ops::recovery::agent_state;
use cib_xml::Doc;

/// Handling of the state that resource agents store in the configuration.
#[derive(clap::Args)]
pub(crate) struct AgentState {
    /// Also overwrite state stored by resource agents, such as which replica has the latest data. Old
    /// values can cause a stale replica to be promoted
    #[arg(long)]
    reset_agent_state: bool,
}

impl AgentState {
    /// For a verb without the option.
    pub(crate) const KEPT: AgentState = AgentState { reset_agent_state: false };

    /// Reverts changes to agent state in `after`, unless a reset was requested. Returns one line per reverted
    /// change.
    pub(crate) fn keep(&self, before: &Doc, after: &mut Doc) -> Vec<String> {
        if self.reset_agent_state {
            agent_state::keep_volumes(before, after)
        } else {
            agent_state::keep(before, after)
        }
    }
}

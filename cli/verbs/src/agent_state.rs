//! The option `--reset-agent-state` of the verbs that restore a configuration.

use cib_xml::Doc;
use cli_operator::agent_state;

/// What happens to the state that resource agents keep in the configuration.
#[derive(clap::Args)]
pub(crate) struct AgentState {
    /// Also change what resource agents have written, such as which replica has the latest data. Old
    /// values can get a stale replica promoted
    #[arg(long)]
    reset_agent_state: bool,
}

impl AgentState {
    /// Takes changes of that state out of `after`, unless they are wanted. Returns them, a line each.
    pub(crate) fn keep(&self, before: &Doc, after: &mut Doc) -> Vec<String> {
        if self.reset_agent_state { Vec::new() } else { agent_state::keep(before, after) }
    }
}

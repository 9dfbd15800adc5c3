//! This node's reply to a query for the logs of resources.

use crm_api::LogSelection;
use crm_node::Input;
use crm_runner::tasks;
use membership_base::NodeId;

use super::Daemon;
use crate::host_query::read_logs;

impl Daemon {
    pub(super) fn send_resource_log(&self, asker: NodeId, selection: LogSelection) {
        let own_log = self.log.clone();
        let services = self.agents.logs.clone();
        let remote_nodes = self.remote_nodes.clone();
        let inputs = self.sender.inputs();

        tasks::spawn(async move {
            let (own, remote) = tokio::join!(
                read_logs(&own_log, &services, &selection),
                remote_nodes.logs(&selection)
            );

            // This node's own log completes its reply.
            for log in remote.into_iter().chain([own]) {
                inputs
                    .send(Input::ResourceLogRead { asker, selection: selection.clone(), log })
                    .await;
            }
        });
    }
}

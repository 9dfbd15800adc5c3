//! Readiness checks, trial probes and logs of the connected remote nodes.

use std::time::Duration;

use cib_model::EXIT_REASON_MAX;
use common_text::shortened;
use crm_api::{LogSelection, NodeLog};
use crm_executor::{Operation, Outcome};
use crm_readiness::{Requirement, Verdict};
use crm_runner::{resource, stderr};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::RemoteNodes;
use super::link::Order;
use crate::host_query::{self, HostQuery, LOG_BYTES_MAX};

/// Shorter than the time for which the asking member waits.
const LOGS_TIMEOUT: Duration = Duration::from_secs(8);

impl RemoteNodes {
    /// The channel closes without an answer if the node is not connected, or cannot answer the query.
    fn ask(&self, node: &str, query: &HostQuery) -> oneshot::Receiver<String> {
        let (answer, answered) = oneshot::channel();
        if let Some(link) = self.links().get(node) {
            let _ = link.orders.try_send(Order::Query { text: host_query::encode(query), answer });
        }
        answered
    }

    /// Tests a requirement on a remote node. The caller limits the time.
    pub(crate) async fn test(&self, node: &str, mut requirement: Requirement) -> Verdict {
        if let Requirement::Valid { agent, resource, params } = &mut requirement {
            let validation = resource::query(agent.clone(), resource.clone(), "validate-all");
            let mut operation = Operation { params: std::mem::take(params), ..validation };
            match resource::fill_in(&mut operation, &self.secrets, &self.worker).await {
                Ok(filled) => stderr::name_secrets(&mut operation.params, &filled.hidden),
                Err(outcome) => return Verdict::of_validation(agent, &outcome),
            }
            *params = operation.params;
        }

        let answer = self.ask(node, &HostQuery::Check(requirement)).await.unwrap_or_default();
        match serde_json::from_str(&answer) {
            Ok(verdict) => verdict,
            Err(_) => Verdict::Unknown(
                "the node did not answer the check, which needs this release's remote daemon"
                    .to_owned(),
            ),
        }
    }

    pub(crate) fn is_connected(&self, node: &str) -> bool {
        self.links().contains_key(node)
    }

    /// Probes a resource that is not configured yet. `None` if the node does not answer. The caller limits the time.
    pub(crate) async fn probe(
        &self,
        node: &str,
        mut operation: Operation,
        time_left: Duration,
    ) -> Option<Outcome> {
        let filled = resource::fill_in(&mut operation, &self.secrets, &self.worker).await.ok()?;
        stderr::name_secrets(&mut operation.params, &filled.hidden);

        let answer = self.ask(node, &HostQuery::Probe { operation, time_left }).await.ok()?;
        serde_json::from_str(&answer).ok()?
    }

    /// The logs of the remote nodes that answer in time.
    pub(crate) async fn logs(&self, selection: &LogSelection) -> Vec<NodeLog> {
        let query = HostQuery::Logs(selection.clone());
        let nodes: Vec<String> = self.links().keys().cloned().collect();
        let answers: Vec<_> = nodes.iter().map(|node| self.ask(node, &query)).collect();

        let deadline = Instant::now() + LOGS_TIMEOUT;
        let mut logs = Vec::new();
        for (node, answer) in nodes.into_iter().zip(answers) {
            if let Ok(Ok(text)) = timeout_at(deadline, answer).await
                && let Ok(NodeLog { lines, lacks, .. }) = serde_json::from_str(&text)
            {
                let lacks = lacks.map(|reason| shortened(&reason, EXIT_REASON_MAX).into_owned());
                logs.push(NodeLog { node, lines, lacks });
            }
        }

        let sharing = logs.iter().filter(|log| !log.lines.is_empty()).count().max(1);
        for log in &mut logs {
            host_query::shorten(log, LOG_BYTES_MAX / sharing);
        }
        logs
    }
}

//! Acts on the store's findings about lost CIBs, and describes them to the operator.

use cib_store::{ErrorKind, Loss, StoreError};
use crm_api::CibProblems;
use crm_controller::Level;
use membership_base::{Instant, NodeId};

use super::Node;

impl Node {
    /// Whether this partition has enough votes, but waits for a node that may have a newer CIB.
    pub fn awaits_cib(&self) -> bool {
        self.store.withholds_quorum().is_some()
    }

    /// The answer to [`crm_api::Request::CibProblems`].
    pub fn cib_problems(&self) -> CibProblems {
        let losses = self.store.losses().map(|loss| self.describe_loss(loss)).collect();
        CibProblems { wait: self.describe_wait(), losses }
    }

    /// Takes quorum from the other machines. They have not used it yet, because they wait for the CIB.
    pub(super) fn withhold_quorum(&mut self, now: Instant) {
        self.view.quorate = false;
        self.controller.handle(now, crm_controller::Input::QuorumWithheld);
        if let Some(text) = self.describe_wait() {
            self.log(Level::Warning, text);
        }
    }

    pub(super) fn release_quorum(&mut self, now: Instant) {
        let text = "continuing without the CIBs of the absent nodes, as an operator has ordered";
        self.log(Level::Warning, text.to_owned());
        self.view.quorate = true;
        self.controller.handle(now, crm_controller::Input::View(self.view.clone()));
    }

    /// Explains a refusal for lack of quorum, if the partition has enough votes.
    pub(super) fn with_reason_for_wait(&self, error: StoreError) -> StoreError {
        match self.describe_wait() {
            Some(detail) if error.kind == ErrorKind::NoQuorum => StoreError { detail, ..error },
            _ => error,
        }
    }

    pub(super) fn describe_wait(&self) -> Option<String> {
        let doubt = self.store.withholds_quorum()?;
        let absent = self.listed(&doubt.absent);
        let incomplete = self.listed(&doubt.incomplete);
        Some(format!(
            "The cluster waits for {absent}, which may have the only copy of acknowledged configuration \
             changes: the stored CIB of {incomplete} was missing or damaged. Until then, it acts as \
             without quorum. Start {absent}, or continue without those changes: 'systole quorum unblock'"
        ))
    }

    fn describe_loss(&self, loss: &Loss) -> String {
        let node = self.listed(&[loss.node]);
        let file = loss.file_name();
        format!(
            "Acknowledged configuration changes were lost: {node} had changes that the cluster's CIB \
             lacks. Its CIB is kept on {node} as /var/lib/pacemaker/cib/{file}. Compare that file with \
             'systole cib diff', repeat the changes that you need, then run 'systole quorum dismiss-loss'"
        )
    }

    /// The names of nodes, which may have been removed since.
    fn listed(&self, nodes: &[NodeId]) -> String {
        let name = |node: &NodeId| self.name_of(*node).unwrap_or_else(|| format!("node {node}"));
        nodes.iter().map(name).collect::<Vec<_>>().join(", ")
    }
}

//! Procedures of all kinds, as users see them.

use crm_procedures::{Progress, State, registry};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::state::ClusterState;

/// Planned work of several steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Procedure {
    /// `update`, `reboot`, `takeover`, or the configuration version at which the procedure began.
    pub id: String,
    /// Such as `restart`, `switchover`, `settings`, `adoption`, `deployment`, `drill`, `restore`, `update` or `reboot`.
    pub kind: String,
    pub state: ProcedureState,
    /// The procedure and its present step or outcome, as a sentence.
    pub text: String,
    /// The user who began it, if that is recorded.
    pub user: Option<String>,
    /// The start time in seconds since the epoch, if that is recorded.
    pub started_s: Option<i64>,
    /// The nodes that it claims.
    pub nodes: Vec<String>,
    /// The resources that it claims, together with those that depend on them.
    pub resources: Vec<String>,
    /// Whether it excludes all other procedures.
    pub exclusive: bool,
}

/// The state of a procedure. One that is paused waits for an operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ProcedureState {
    Running,
    Paused,
    Undoing,
    Succeeded,
    Failed,
}

impl ProcedureState {
    pub fn name(self) -> &'static str {
        match self {
            ProcedureState::Running => "running",
            ProcedureState::Paused => "paused",
            ProcedureState::Undoing => "undoing",
            ProcedureState::Succeeded => "succeeded",
            ProcedureState::Failed => "failed",
        }
    }
}

impl Procedure {
    pub fn can_resume(&self) -> bool {
        self.state == ProcedureState::Paused
            && matches!(&*self.kind, registry::UPDATE | registry::REBOOT)
    }

    pub fn can_cancel(&self) -> bool {
        matches!(self.state, ProcedureState::Running | ProcedureState::Paused)
            && self.kind != registry::TAKEOVER
    }
}

impl From<Progress> for Procedure {
    fn from(mut progress: Progress) -> Procedure {
        let mut text = progress.line();
        if let Some(initial) = progress.remedy.get_mut(..1) {
            initial.make_ascii_uppercase();
            text += &format!(" {}.", progress.remedy);
        }

        Procedure {
            id: progress.id,
            kind: progress.kind,
            state: match progress.state {
                State::Running => ProcedureState::Running,
                State::Paused => ProcedureState::Paused,
                State::Undoing => ProcedureState::Undoing,
                State::Succeeded => ProcedureState::Succeeded,
                State::Failed => ProcedureState::Failed,
            },
            text,
            user: progress.user,
            started_s: progress.started_s,
            nodes: progress.claims.nodes.into_iter().collect(),
            resources: progress.claims.resources.into_iter().collect(),
            exclusive: progress.claims.is_exclusive,
        }
    }
}

/// The procedures in progress that the CIB shows, and the user's own.
pub(crate) fn in_progress(cluster: &ClusterState) -> Vec<Procedure> {
    let mut found = registry::in_progress(cluster.workloads, &cluster.cib, cluster.now);
    for progress in cluster.own_procedures.iter().filter_map(|json| Progress::decode(json)) {
        let is_known = found.iter().any(|known| known.id == progress.id);
        if !is_known && !progress.state.has_ended() {
            found.push(progress);
        }
    }
    found.into_iter().map(Procedure::from).collect()
}

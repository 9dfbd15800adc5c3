//! Drills ([`admin_ops::fence::drill`]), which take minutes and therefore run in the background.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{Builder, JoinHandle};

use admin_ops::Cluster;
use admin_ops::fence::drill::{self, DrillTimings};
use admin_ops::writing::disruption::DisruptionPolicy;
use axum::http::StatusCode;
use crm_ipc::Client;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::daemon::impersonate;
use crate::problem::Problem;

/// The progress of a drill.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = DrillProgress)]
pub(crate) struct Progress {
    /// The node.
    pub(crate) node: String,
    /// The requesting user.
    pub(crate) user: String,
    /// `running`, `passed` or `failed`.
    pub(crate) state: String,
    /// The steps so far. The last one reports the outcome.
    pub(crate) steps: Vec<String>,
}

struct Latest {
    progress: Progress,
    thread: JoinHandle<()>,
}

/// The latest drill requested from this server.
#[derive(Clone, Default)]
pub(crate) struct Drills {
    latest: Arc<Mutex<Option<Latest>>>,
}

impl Drills {
    fn latest(&self) -> MutexGuard<'_, Option<Latest>> {
        self.latest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The progress of the latest drill, if any.
    pub(crate) fn progress(&self) -> Option<Progress> {
        let latest = self.latest();
        let Latest { progress, thread } = latest.as_ref()?;
        let mut progress = progress.clone();
        if progress.state == "running" && thread.is_finished() {
            "failed".clone_into(&mut progress.state);
            let node = &progress.node;
            let text = format!(
                "systole-web lost track of the drill of {node} because of an internal error; see its log for \
                 details, and 'systole procedure list' for the result"
            );
            progress.steps.push(text);
        }
        Some(progress)
    }

    /// Starts a drill with a user's permissions.
    ///
    /// # Errors
    /// If another drill is running.
    pub(crate) fn begin(&self, user: &str, node: &str) -> Result<(), Problem> {
        let (drills, who, target) = (self.clone(), user.to_owned(), node.to_owned());
        self.start(user, node, move || drills.execute(&who, &target))
    }

    /// Runs `work` on a detached thread, which does not delay server shutdown.
    fn start(
        &self,
        user: &str,
        node: &str,
        work: impl FnOnce() + Send + 'static,
    ) -> Result<(), Problem> {
        let mut latest = self.latest();
        if let Some(other) = latest.as_ref().filter(|other| !other.thread.is_finished()) {
            let text = format!("a drill of {} is in progress", other.progress.node);
            let problem = Problem::new(StatusCode::CONFLICT, text);
            return Err(problem.remedy("wait for it to finish (GET /api/v1/fencing/drills)"));
        }
        let thread = Builder::new().name("drill".to_owned()).spawn(work).map_err(|error| {
            let text = format!("cannot start the drill: {error}");
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, text).remedy("try again later")
        })?;
        let (node, user, state) = (node.to_owned(), user.to_owned(), "running".to_owned());
        let progress = Progress { node, user, state, steps: Vec::new() };
        *latest = Some(Latest { progress, thread });
        Ok(())
    }

    fn execute(&self, user: &str, node: &str) {
        match self.run_drill(user, node) {
            Ok(DrillTimings { fenced, back }) => {
                let (fenced, back) = (fenced.as_secs_f64(), back.as_secs_f64());
                let text =
                    format!("{node} was fenced after {fenced:.1} s and rejoined {back:.1} s later");
                self.set_progress("passed", &text);
            }
            Err(error) => self.set_progress("failed", &format!("{error:#}")),
        }
    }

    fn run_drill(&self, user: &str, node: &str) -> anyhow::Result<DrillTimings> {
        let mut cluster = Cluster::over(Client::connect()?);
        cluster.ask(impersonate(user)?)?;
        drill::execute(&mut cluster, node, drill::DEFAULT_TIMEOUT, DisruptionPolicy::NOW, |text| {
            self.set_progress("running", text);
        })
    }

    /// Records the progress of the running drill.
    fn set_progress(&self, state: &str, text: &str) {
        if let Some(Latest { progress, .. }) = self.latest().as_mut() {
            state.clone_into(&mut progress.state);
            progress.steps.push(text.to_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;

    #[test]
    fn runs_one_drill_at_a_time_and_keeps_its_result() {
        let drills = Drills::default();
        assert_eq!(drills.progress(), None);
        let (end, ended) = channel::<()>();
        let own = drills.clone();
        let work = move || {
            own.set_progress("running", "Fencing node2");
            // Block until the test ends the drill.
            let _ = ended.recv();
            own.set_progress("passed", "node2 is back");
        };
        drills.start("ann", "node2", work).unwrap();
        let refused = drills.start("bob", "node3", || {}).unwrap_err();
        assert!(refused.status == 409 && refused.detail.contains("node2"), "{refused}");
        drop(end);
        while drills.progress().unwrap().state == "running" {
            std::thread::yield_now();
        }
        let progress = drills.progress().unwrap();
        assert_eq!((&*progress.user, &*progress.state), ("ann", "passed"));
        assert_eq!(progress.steps, ["Fencing node2", "node2 is back"]);

        // An aborted drill does not stay running, so another can start immediately.
        while drills.start("bob", "node3", || {}).is_err() {
            std::thread::yield_now();
        }
        while drills.progress().unwrap().state == "running" {
            std::thread::yield_now();
        }
        assert_eq!(drills.progress().unwrap().state, "failed");
    }
}

//! Names the access that SELinux has denied while an operation failed.
//!
//! A refused program usually reports only "Permission denied", or something misleading.

use std::time::{Duration, SystemTime};

use crm_executor::{Operation, Outcome, Status, code};
use tokio::sync::Semaphore;

/// The recovery waits for the result, and the disk with the log may hang.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(1);

/// Limits the threads that such a disk can occupy.
static SEARCHES: Semaphore = Semaphore::const_new(4);

/// Adds a denial since `began` to the reason of a failure.
pub(crate) async fn examined(
    operation: &Operation,
    began: SystemTime,
    mut outcome: Outcome,
) -> Outcome {
    if !has_failed(operation, &outcome) || !common_selinux::is_enforcing() {
        return outcome;
    }

    let search = async {
        let permit = SEARCHES.acquire().await.ok()?;
        let work = move || {
            let _permit = permit;
            common_selinux::denial_since(began, |_| true)
        };
        tokio::task::spawn_blocking(work).await.ok()?
    };
    if let Ok(Some(denial)) = tokio::time::timeout(SEARCH_TIME_MAX, search).await {
        // The denial is at the end, so a long reason has to leave room for it.
        let own = common_text::shortened(&outcome.reason, cib_model::EXIT_REASON_MAX / 4 * 3);
        let reason = denial.added_to(&own);
        outcome.reason = common_text::shortened(&reason, cib_model::EXIT_REASON_MAX).into_owned();
    }
    outcome
}

fn has_failed(operation: &Operation, outcome: &Outcome) -> bool {
    if !matches!(outcome.status, Status::Done | Status::Error | Status::NotInstalled) {
        return false;
    }
    match outcome.code {
        code::OK | code::UNIMPLEMENTED => false,
        code::NOT_RUNNING | code::PROMOTED | code::DEGRADED | code::DEGRADED_PROMOTED => {
            operation.action != "monitor"
        }
        _ => true,
    }
}

//! Runs the policy engine (the scheduler), which may be slow, hang or panic.
//!
//! The engine runs on a thread rather than in a separate process: the CIB snapshot is shared and the plan is
//! passed directly, with no process spawn or serialization per event. Catching panics provides the fault
//! isolation that a process would. A plan that times out is abandoned; its thread cannot be killed, so the
//! number of such threads is limited.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, TryLockError};
use std::time::{Duration, Instant};

use cib_model::{Model, ModelCache, Time};
use cib_xml::Doc;
use crm_graph::{ActionKind, Transition};
use crm_logging::panics;
use crm_procedures::job::{Job, Round};
use crm_scheduler::{Plan, PlanFlags};
use tokio::sync::oneshot;

use crate::storage::scheduler_inputs::Series;

/// The time limit for a plan. Even for the largest clusters a plan takes only seconds.
const PLAN_TIMEOUT: Duration = Duration::from_secs(120);
/// The stack size: enough for the deepest chains of resources. Only the used part costs memory.
const STACK_SIZE: usize = 64 << 20;
/// Maximum number of threads still running an abandoned plan.
const ABANDONED_MAX: usize = 2;

/// A computed plan, with what is needed to save its input.
pub(crate) struct Computed {
    /// The input CIB.
    pub(crate) cib: Arc<Doc>,
    /// The time that the plan was computed for.
    pub(crate) now: Time,
    /// Planning time.
    pub(crate) took: Duration,
    pub(crate) transition: Transition,
    /// The series of files that the input is saved in, by the severity of the plan's problems.
    pub(crate) series: Series,
    /// The number of inputs to keep in the series; negative for all.
    pub(crate) series_max: i64,
}

/// A planning failure.
#[derive(Debug)]
pub(crate) struct Failed {
    pub(crate) reason: String,
    /// The CIB and the time of the plan, if the policy engine itself failed, for a bug report.
    pub(crate) input: Option<(Arc<Doc>, Time)>,
}

/// Computes plans on threads.
#[derive(Clone, Default)]
pub(crate) struct Planner {
    /// The number of threads that are computing.
    running: Arc<AtomicUsize>,
    /// Cache for parsing input CIBs.
    pub(crate) cache: Arc<Mutex<ModelCache>>,
}

impl Planner {
    /// Computes the plan for a CIB at a time, using `compute`.
    pub(crate) async fn plan(
        &self,
        cib: Arc<Doc>,
        now: Time,
        compute: impl FnOnce(Arc<Doc>, Time) -> (Computed, Plan) + Send + 'static,
    ) -> Result<Computed, Failed> {
        let running = Arc::clone(&self.running);
        // The count includes the threads of abandoned plans, which cannot be killed.
        if running.fetch_add(1, Ordering::Relaxed) > ABANDONED_MAX {
            running.fetch_sub(1, Ordering::Relaxed);
            let reason = format!(
                "{ABANDONED_MAX} scheduler runs timed out and are still running: restart the daemon on this \
                 node so that another node becomes DC, and report this as a bug"
            );
            return Err(Failed { reason, input: None });
        }

        let input = Arc::clone(&cib);
        let (done, computed) = oneshot::channel();
        let work = move || {
            let (result, intermediate) = match panics::contain(|| compute(cib, now)) {
                Ok((computed, intermediate)) => (Ok(computed), Some(intermediate)),
                Err(panic) => (Err(panic), None),
            };
            running.fetch_sub(1, Ordering::Relaxed);
            // The receiver is gone if the plan was abandoned.
            let _ = done.send(result);
            // Freeing this is slow in a large cluster, so it happens after the plan is sent.
            drop(intermediate);
        };

        let thread = std::thread::Builder::new().name("systole-planner".to_owned());
        if let Err(error) = thread.stack_size(STACK_SIZE).spawn(work) {
            self.running.fetch_sub(1, Ordering::Relaxed);
            let reason = format!("cannot start a thread: {error}");
            return Err(Failed { reason, input: None });
        }

        let reason = match tokio::time::timeout(PLAN_TIMEOUT, computed).await {
            Ok(Ok(Ok(computed))) => return Ok(computed),
            Ok(Ok(Err(panic))) => format!("the policy engine has a bug: {panic}"),
            Ok(Err(_)) => "the policy engine exited without a result".to_owned(),
            Err(_) => {
                format!("the policy engine did not finish within {} s", PLAN_TIMEOUT.as_secs())
            }
        };
        Err(Failed { reason, input: Some((input, now)) })
    }
}

/// Computes the plan for a CIB at a time. Also returns the intermediate data, for the caller to free.
pub(crate) fn compute(
    cache: &Mutex<ModelCache>,
    cib: Arc<Doc>,
    now: Time,
    number: u32,
) -> (Computed, Plan) {
    let began = Instant::now();
    let flags = PlanFlags::for_live_cluster();

    let model = match cache.try_lock() {
        Ok(mut cache) => cache.read(&cib, now),
        // After a panic, the cache still holds its previous content, or is empty.
        Err(TryLockError::Poisoned(cache)) => cache.into_inner().read(&cib, now),
        // An abandoned plan may still hold the lock, possibly forever.
        Err(TryLockError::WouldBlock) => Model::from_doc(&cib, now),
    };
    let model = Arc::new(model);
    let mut plan = crm_scheduler::schedule_model(Arc::clone(&model), now, flags, number);

    let series = series_of(&plan);
    let configured_max = model.options.get(series.option()).and_then(cib_model::scan_int);
    let series_max = configured_max.unwrap_or(series.default_max());

    let took = began.elapsed();
    let transition = std::mem::take(&mut plan.transition);
    (Computed { cib, now, took, transition, series, series_max }, plan)
}

/// The series that a plan's input is saved in. A plan that fences a node counts as a warning.
fn series_of(plan: &Plan) -> Series {
    if plan.problems().any(|problem| problem.error) {
        return Series::Error;
    }

    let mut actions = plan.transition.synapses.iter().map(|synapse| &synapse.action);
    let fences =
        actions.any(|action| action.kind == ActionKind::Cluster && &*action.operation == "stonith");
    let has_warnings = plan.problems().next().is_some();
    if fences || has_warnings { Series::Warn } else { Series::Input }
}

/// Decides the next steps of the procedures in progress; `None` if the scheduler panics. The node
/// requests one such round at a time, so the number of threads needs no limit.
pub(crate) async fn decide_procedures(job: Job) -> Option<Round> {
    on_thread("systole-steps", move || crm_health::guard::run(&job)).await
}

/// Runs work that uses the scheduler on a thread with a large enough stack. Returns `None` if the
/// thread cannot be started, or the work panics.
pub(crate) async fn on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (done, result) = oneshot::channel();
    let work = move || {
        // The receiver is gone if the daemon is exiting.
        let _ = done.send(panics::contain(work));
    };

    let thread = std::thread::Builder::new().name(name.to_owned());
    thread.stack_size(STACK_SIZE).spawn(work).ok()?;

    let returned_or_panicked = result.await.ok()?;
    returned_or_panicked.ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Time = Time { seconds: 7, offset: 3600 };

    fn cib() -> Arc<Doc> {
        Arc::new(cib_store::empty_cib())
    }

    /// An older CIB is upgraded first, as `crm_simulate` does.
    #[test]
    fn cib_of_an_older_schema_is_upgraded_before_planning() {
        let starts = |managed: &str| {
            let xml = format!(
                r#"<cib validate-with="pacemaker-2.10" admin_epoch="0" epoch="1" num_updates="0"
                have-quorum="1"><configuration><crm_config><cluster_property_set id="o">
                <nvpair id="o-s" name="stonith-enabled" value="false"/>
                <nvpair id="o-m" name="is-managed-default" value="{managed}"/>
                </cluster_property_set></crm_config><nodes><node id="1" uname="n1"/></nodes>
                <resources><primitive id="r" class="ocf" provider="pacemaker" type="Dummy"/>
                </resources><constraints/></configuration><status><node_state id="1" uname="n1"
                in_ccm="true" crmd="online" join="member" expected="member"/></status></cib>"#
            );
            let doc = Arc::new(Doc::parse(&xml).expect("it is XML"));
            let (cache, now) = (Mutex::default(), Time::from_epoch(1_700_000_000));
            let (plan, _) = compute(&cache, doc, now, 1);
            plan.transition.synapses.iter().any(|s| &*s.action.key == "r_start_0")
        };
        assert!(starts("true"));
        assert!(!starts("false"), "the latest schema has that in rsc_defaults");
    }

    #[test]
    fn a_plan_does_not_wait_for_one_that_is_still_reading() {
        let cache: Mutex<ModelCache> = Mutex::default();
        let _reading = cache.lock();
        assert_eq!(compute(&cache, cib(), NOW, 1).0.now, NOW);
    }

    #[tokio::test]
    async fn policy_engine_panic_fails_the_plan_and_saves_its_input() {
        let planner = Planner::default();
        let failed = planner.plan(cib(), NOW, |_, _| panic!("a bug")).await.err().unwrap();
        assert!(failed.reason.contains("has a bug: a bug"), "{}", failed.reason);
        assert_eq!(failed.input.unwrap().1, NOW);
        let cache = Arc::clone(&planner.cache);
        let plan = planner.plan(cib(), NOW, move |cib, now| compute(&cache, cib, now, 1)).await;
        assert!(plan.is_ok(), "the next one is made");
    }

    #[tokio::test(start_paused = true)]
    async fn hung_plans_are_abandoned_and_their_threads_are_bounded() {
        let planner = Planner::default();
        let (release, held) = std::sync::mpsc::channel::<()>();
        let held = Arc::new(std::sync::Mutex::new(held));
        for _ in 0..=ABANDONED_MAX {
            let held = Arc::clone(&held);
            let failed = planner.plan(cib(), NOW, move |cib, now| {
                let held = held.lock().unwrap_or_else(|e| e.into_inner());
                let _ = held.recv();
                compute(&Mutex::default(), cib, now, 1)
            });
            let failed = failed.await.err().unwrap();
            assert!(failed.reason.contains("did not finish within"), "{}", failed.reason);
            assert!(failed.input.is_some());
        }
        let refused = planner.plan(cib(), NOW, |_, _| panic!("it is not run")).await.err().unwrap();
        assert!(refused.reason.contains("restart the daemon"), "{}", refused.reason);
        drop(release);
    }

    #[test]
    fn release_builds_can_contain_a_panic() {
        let manifest = include_str!("../../../Cargo.toml");
        assert!(!manifest.contains("panic = \"abort\""));
    }
}

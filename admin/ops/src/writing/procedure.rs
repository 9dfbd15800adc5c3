//! Begins and follows procedures. The DC carries them out; see [`crm_procedures`].

mod local;

use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use crm_api::{ProcedureOrder, Request, Response};
use crm_procedures::claims::Claims;
use crm_procedures::guard::{Disruption, Objection};
use crm_procedures::kinds::{Restore, Work};
use crm_procedures::step::{Cause, Failure};
use crm_procedures::{Intent, Progress, State, engine, orders, registry};

pub use crate::state::procedure_list::{Procedure, ProcedureState, list};
use crate::state::{facts, procedure_list};
use crate::writing::accounts::{self, Accounts};
use crate::writing::disruption::{self, DisruptionPolicy, Waiter, back_off};
use crate::{Cluster, ErrorKind};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Longer than any step takes, apart from the time limits that the user has given.
const STEP_TIME: Duration = Duration::from_secs(1800);
/// How long a client follows a procedure from a partition without quorum.
const NO_QUORUM_TIME: Duration = Duration::from_secs(60);

/// Receives what a procedure does, and decides how long it is followed.
pub(crate) struct Follower<'a> {
    pub(crate) on_step: &'a mut dyn FnMut(&str),
    /// Whether to return although the procedure has not ended.
    pub(crate) is_enough: &'a dyn Fn(&Progress) -> bool,
    /// The longest time limit that the user has given.
    pub(crate) timeout: Duration,
}

impl<'a> Follower<'a> {
    pub(crate) fn to_the_end(on_step: &'a mut dyn FnMut(&str)) -> Follower<'a> {
        Follower { on_step, is_enough: &|_| false, timeout: Duration::ZERO }
    }

    fn report(&mut self, before: &Progress, now: &Progress, policy: DisruptionPolicy) {
        let new = now.steps.saturating_sub(before.steps).min(now.notes.len());
        for note in &now.notes[now.notes.len() - new..] {
            (self.on_step)(note);
        }
        if let (DisruptionPolicy::Wait { on_wait, .. }, Some(objections)) = (policy, &now.waiting)
            && now.waiting != before.waiting
        {
            on_wait(objections);
        }
    }
}

pub(crate) fn error(failure: Failure) -> anyhow::Error {
    match failure.cause {
        Cause::Refused => ErrorKind::Refused.error(failure.reason),
        Cause::Invalid => ErrorKind::Invalid.error(failure.reason),
        Cause::Timeout => ErrorKind::Timeout.error(failure.reason),
        Cause::Cancelled | Cause::Failed => anyhow!(failure.reason),
    }
}

fn intent(work: Work, policy: DisruptionPolicy) -> Intent {
    let max_wait_s = match policy {
        DisruptionPolicy::Wait { max_wait, .. } => max_wait.as_secs(),
        DisruptionPolicy::Forced => 0,
    };
    Intent { work, is_forced: policy.is_forced(), max_wait_s }
}

/// Begins a procedure, and follows it.
///
/// # Errors
/// If it is refused or fails, or if the connection is lost, in which case it continues.
pub(crate) fn run(
    cluster: &mut Cluster,
    work: Work,
    policy: DisruptionPolicy,
    follower: Follower<'_>,
) -> anyhow::Result<Progress> {
    let progress = attempt(cluster, work, policy, follower)?;
    match progress.cause {
        Some(cause) => Err(error(cause.because(progress.summary))),
        None => Ok(progress),
    }
}

/// As [`run`], but also returns the progress of a procedure that has begun and then failed.
pub(crate) fn attempt(
    cluster: &mut Cluster,
    work: Work,
    policy: DisruptionPolicy,
    mut follower: Follower<'_>,
) -> anyhow::Result<Progress> {
    match begin(cluster, &work, policy)? {
        Some(begun) => follow(cluster, begun, policy, &mut follower),
        None => local::run(cluster, intent(work, policy), policy, &mut follower),
    }
}

/// What keeps a procedure from beginning now. The DC checks again, but a command that is refused here, or is
/// interrupted while it waits, leaves nothing behind.
///
/// # Errors
/// If the procedure would fail at once.
pub(crate) fn objections(
    cluster: &mut Cluster,
    work: &Work,
    policy: DisruptionPolicy,
) -> anyhow::Result<Vec<Objection>> {
    let facts = facts::read(cluster)?;
    let claims = work.claims();
    if let Some(conflict) =
        registry::conflict(workloads_list::ALL, &facts.cib, facts.now, &claims, None)
    {
        return Ok(vec![conflict]);
    }

    let renewed;
    let mut seen = crm_health::guard::observe(workloads_list::ALL, &facts);
    let claimed = seen.services.iter().filter(|one| accounts::is_claimed(&facts.cib, &claims, one));
    if !policy.is_forced() && Accounts::default().renew(cluster, &facts.cib, claimed) {
        renewed = facts::read(cluster)?;
        seen = crm_health::guard::observe(workloads_list::ALL, &renewed);
    }

    let mut found =
        engine::first_objections(&intent(work.clone(), policy), &seen).map_err(error)?;
    found.retain(|objection| !objection.is_brief());
    Ok(found)
}

/// Returns `None` if the cluster has no procedures: see [`local`].
fn begin(
    cluster: &mut Cluster,
    work: &Work,
    policy: DisruptionPolicy,
) -> anyhow::Result<Option<Progress>> {
    let mut waiter = Waiter::new(policy);
    loop {
        let found = match objections(cluster, work, policy) {
            Ok(found) => found,
            // What seems to be missing or stopped may only be hidden. The DC sees everything, and checks again.
            Err(_) if leaves_verdict_to_dc(cluster)? => Vec::new(),
            Err(error) => return Err(error),
        };
        if !found.is_empty() {
            waiter.wait_or_refuse(&found)?;
            continue;
        }

        cluster.ensure_live()?;
        if cluster.procedures()?.is_none() {
            return Ok(None);
        }
        let error = match order(cluster, &orders::begin(&intent(work.clone(), policy))) {
            Ok(begun) => return begun.context("the daemon did not name the procedure").map(Some),
            Err(error) => error,
        };
        match ErrorKind::of(&error) {
            // Another procedure was faster, or is hidden from this user.
            Some(ErrorKind::Refused) => {
                let conflict =
                    Objection::new(crm_procedures::guard::Rule::Claim, error.to_string());
                waiter.wait_or_refuse(&[conflict])?;
            }
            _ => return Err(error),
        }
    }
}

fn leaves_verdict_to_dc(cluster: &mut Cluster) -> anyhow::Result<bool> {
    let view = cluster.cib()?;
    Ok(cluster.procedures()?.is_some() && cluster.hides_parts_of(&view)?)
}

/// Sends an order, again if it races with another change.
pub(crate) fn order(
    cluster: &mut Cluster,
    order: &ProcedureOrder,
) -> anyhow::Result<Option<Progress>> {
    let mut conflicts = 0;
    loop {
        match cluster.ask(Request::OrderProcedure(order.clone())) {
            Ok(Response::Procedures(all)) => {
                return Ok(all.first().and_then(|json| Progress::decode(json)));
            }
            Ok(other) => bail!("unexpected response from the daemon: {other:?}"),
            Err(error) if ErrorKind::of(&error) == Some(ErrorKind::Conflict) => conflicts += 1,
            Err(error) => return Err(error),
        }
        back_off(conflicts)?;
    }
}

fn follow(
    cluster: &mut Cluster,
    mut known: Progress,
    policy: DisruptionPolicy,
    follower: &mut Follower<'_>,
) -> anyhow::Result<Progress> {
    let title = known.title.clone();
    let continues =
        format!("the {title} continues without this command; see 'systole procedure list'");
    let mut changed_at = Instant::now();
    let mut quorate_at = Instant::now();

    while !known.state.has_ended() && known.state != State::Paused && !(follower.is_enough)(&known)
    {
        std::thread::sleep(
            POLL_INTERVAL.max(changed_at.elapsed() / 50).min(Duration::from_secs(1)),
        );
        let all = procedure_list::all(cluster).with_context(|| continues.clone())?;
        let Some(now) = all.into_iter().rfind(|progress| progress.id == known.id) else {
            bail!("the record of the {title} was removed; see 'systole history list'");
        };
        if now != known {
            follower.report(&known, &now, policy);
            known = now;
            changed_at = Instant::now();
        }

        if cluster.info().is_ok_and(|info| info.quorate) {
            quorate_at = Instant::now();
        }
        if quorate_at.elapsed() > NO_QUORUM_TIME
            || changed_at.elapsed() > STEP_TIME.saturating_add(follower.timeout)
        {
            let reason = format!("there is no progress without quorum and a DC; {continues}");
            return Err(ErrorKind::Timeout.error(reason));
        }
    }
    Ok(known)
}

/// Waits until a procedure ends or pauses.
pub(crate) fn follow_by_id(
    cluster: &mut Cluster,
    id: &str,
    on_step: &mut dyn FnMut(&str),
) -> anyhow::Result<Procedure> {
    let known = procedure_list::find(cluster, id)?;
    follow(cluster, known, DisruptionPolicy::NOW, &mut Follower::to_the_end(on_step))
        .map(Procedure::from)
}

/// The procedure with this id.
///
/// # Errors
/// If it is neither in progress nor among the latest ones.
pub fn show(cluster: &mut Cluster, id: &str) -> anyhow::Result<Procedure> {
    procedure_list::find(cluster, id).map(Procedure::from)
}

/// Checks a disruption that takes a single request, and so needs no procedure.
pub(crate) fn ensure_may_disrupt(
    cluster: &mut Cluster,
    claims: &Claims,
    disruption: &Disruption,
    policy: DisruptionPolicy,
) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let facts = facts::read(cluster)?;
        let mut found = Vec::from_iter(registry::conflict(
            workloads_list::ALL,
            &facts.cib,
            facts.now,
            claims,
            None,
        ));
        found.extend(
            crm_health::guard::observe(workloads_list::ALL, &facts).guard.objections(disruption),
        );
        if policy.is_forced() {
            found.retain(|objection| !objection.yields_to_force());
        }

        if found.is_empty() {
            return Ok(());
        }
        if !found.iter().all(Objection::is_brief)
            || began.elapsed().as_secs() >= engine::BRIEF_WAIT_S
        {
            return Err(disruption::refusal(&found));
        }
        std::thread::sleep(Duration::from_millis(500));
    }
}

/// Keeps other procedures from beginning while a backup is restored.
pub struct RestoreClaim(Option<Progress>);

impl RestoreClaim {
    /// With `force`, the restore does without a claim if another procedure is in progress.
    ///
    /// # Errors
    /// If another procedure is in progress.
    pub fn take(cluster: &mut Cluster, force: bool) -> anyhow::Result<RestoreClaim> {
        match begin(cluster, &Work::new(Restore::default()), DisruptionPolicy::NOW) {
            Err(error) if force && ErrorKind::of(&error) == Some(ErrorKind::Refused) => {
                Ok(RestoreClaim(None))
            }
            begun => begun.map(RestoreClaim),
        }
    }

    /// Errors are ignored, because the claim expires anyway.
    pub fn release(self, cluster: &mut Cluster, has_succeeded: bool) {
        let Some(claim) = self.0 else { return };
        let end = if has_succeeded { ProcedureOrder::Complete } else { ProcedureOrder::Cancel };
        if order(cluster, &end(claim.id.clone())).is_ok() {
            let _ = follow_by_id(cluster, &claim.id, &mut |_| {});
        }
    }
}

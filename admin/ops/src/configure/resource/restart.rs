//! Restarts of resources.

use std::time::{Duration, Instant};

use anyhow::Context;
use crm_procedures::Progress;
use crm_procedures::kinds::{Restart, Work};

use super::find;
use crate::Cluster;
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::procedure::{self, Follower};

/// Stops a resource and starts it again. The stop times out after `timeout`. If the resource is starting by then,
/// this returns without waiting for the rest.
///
/// # Errors
/// If the resource is not running or not managed, the restart is too disruptive, or it fails.
pub fn restart(
    cluster: &mut Cluster,
    id: &str,
    timeout: Duration,
    policy: DisruptionPolicy,
) -> anyhow::Result<()> {
    find(&cluster.cib()?, id)?;

    let began = Instant::now();
    let is_enough = |progress: &Progress| {
        progress.is_applied && progress.cause.is_none() && began.elapsed() >= timeout
    };
    let follower = Follower { on_step: &mut |_| {}, is_enough: &is_enough, timeout };
    let work = Work::new(Restart::new(id, false, timeout.as_secs()));
    procedure::run(cluster, work, policy, follower).map(drop)
}

/// As [`restart`], but returns only once the resource runs again.
pub(crate) fn restart_to_the_end(
    cluster: &mut Cluster,
    id: &str,
    timeout: Duration,
    policy: DisruptionPolicy,
) -> anyhow::Result<()> {
    let mut ignore = |_: &str| {};
    let follower = Follower { timeout, ..Follower::to_the_end(&mut ignore) };
    let work = Work::new(Restart::new(id, false, timeout.as_secs()));
    procedure::run(cluster, work, policy, follower).map(drop)
}

/// Restarts the instances of a clone or bundle node by node, promoted ones last. Each stop and each start times
/// out after `timeout`.
///
/// # Errors
/// As [`restart`], and if the resource has no instances. The other instances are left running.
pub fn restart_rolling(
    cluster: &mut Cluster,
    id: &str,
    timeout: Duration,
    policy: DisruptionPolicy,
    on_step: &mut dyn FnMut(&str),
) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    let mut lineage = std::iter::successors(Some(find(&cib, id)?), |element| element.parent());
    let clone = lineage.find(|element| matches!(element.name(), "clone" | "master" | "bundle"));
    let clone = clone.and_then(|clone| clone.attr("id"));
    let clone = clone.with_context(|| format!("{id} is not a clone: omit --rolling"))?;

    let follower = Follower { timeout, ..Follower::to_the_end(on_step) };
    let work = Work::new(Restart::new(clone, true, timeout.as_secs()));
    procedure::run(cluster, work, policy, follower).map(drop)
}

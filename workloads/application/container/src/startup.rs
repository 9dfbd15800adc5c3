//! Waits until a container that has just been started counts as running.

use std::time::{Duration, Instant};

use cib_model::container::INTERVAL;
use cib_model::crash_loop::PROBATION;
use cib_model::text::parse_ms;
use resource_agents_agents::ocf::{Context, ExitCode, Failure};
use resource_agents_agents::overload::Deadline;

use super::config::Config;
use super::instance::Instance;
use super::parameters::Completion;
use super::runtime::State;
use super::{REPORT_TIME, exit_reason, has_completed, run_monitor_cmd, unsettled};

/// Set by the cluster: how often the container has failed lately, on all nodes.
const RECENT_FAILURES: &str = "OCF_RESKEY_CRM_meta_recent_failures";
/// Set by the cluster while a deployment waits for the container.
const IS_ON_TRIAL: &str = "OCF_RESKEY_CRM_meta_on_trial";

const MORE_TIME: &str = "if it needs longer, as for a migration, set x-systole.start_timeout";

/// After so many recent failures, a container must run for the [`PROBATION`] before its start succeeds. A crash loop
/// then consists of failed starts, which the cluster repeats with a backoff.
const FAILURES_BEFORE_PROBATION: u32 = 2;

/// Counts failed checks as Docker does, which checks less often than a start.
///
/// Only a deployment gives up this early. Docker would let the container go on, so after a failover it gets its whole
/// start timeout to recover. So does a container with data, which it may be migrating.
struct Patience {
    interval: Duration,
    /// A failure before this time does not count.
    next_count: Instant,
    failures_left: u32,
}

impl Patience {
    fn of(context: &Context, config: &Config, began: Instant) -> Option<Patience> {
        context.variable(IS_ON_TRIAL)?;
        if !config.volumes.is_empty() {
            return None;
        }

        let duration =
            |text: &str| Some(Duration::from_millis(u32::try_from(parse_ms(text)?).ok()?.into()));
        let start_period = duration(context.parameter("health_start_period")?)?;
        let interval = duration(context.variable(&format!("OCF_RESKEY_{INTERVAL}"))?)?;

        let failures_left = config.health.as_ref()?.retries;
        Some(Patience { interval, next_count: began + start_period + interval, failures_left })
    }

    /// Call after each failed check.
    fn is_exhausted(&mut self, now: Instant) -> bool {
        if now >= self.next_count {
            self.next_count = now + self.interval;
            self.failures_left = self.failures_left.saturating_sub(1);
        }
        self.failures_left == 0
    }
}

/// Fails at once if the container exits.
pub(super) fn wait_until_healthy(
    context: &Context,
    config: &Config,
    mut deadline: Deadline,
) -> Result<(), Failure> {
    let instance = Instance::to_start(context, config);
    let began = Instant::now();
    let mut patience = Patience::of(context, config, began);
    let recent_failures = context.variable(RECENT_FAILURES).and_then(|text| text.parse().ok());
    let probation =
        if recent_failures >= Some(FAILURES_BEFORE_PROBATION) { PROBATION } else { Duration::ZERO };

    loop {
        let state = instance.state()?;
        if has_completed(config, &state) {
            return Ok(());
        }
        let pid = running_process(config, state)?;

        let mut verdict = match config.completion {
            Completion::Required => {
                Err(format!("Container {} has not completed in time", config.name))
            }
            _ => run_monitor_cmd(config)?,
        };
        if verdict.is_ok()
            && let Some(health) = &config.health
        {
            let left = deadline.left() + REPORT_TIME / 3;
            verdict = health
                .check(&config.runtime, &config.name, pid, health.timeout.min(left))?
                .and_then(|()| health.count(Ok(())));
        }

        let is_late = deadline.left().is_zero();
        let pause = match verdict {
            Ok(()) if is_late || began.elapsed() >= probation => return Ok(()),
            Ok(()) => Duration::from_secs(1),
            Err(reason) if is_late && context.variable(IS_ON_TRIAL).is_some() => {
                return Err(Failure::generic(format!("{reason} ({MORE_TIME})")));
            }
            Err(reason) if is_late => return Err(Failure::generic(reason)),
            Err(reason)
                if patience.as_mut().is_some_and(|left| left.is_exhausted(Instant::now())) =>
            {
                return Err(Failure::generic(format!(
                    "The container is unhealthy: {reason} ({MORE_TIME})"
                )));
            }
            Err(_) => Duration::from_millis(250),
        };
        std::thread::sleep(pause);
    }
}

/// The container's init process, if the runtime reports it. Fails unless the container runs.
fn running_process(config: &Config, state: State) -> Result<Option<i32>, Failure> {
    match state {
        State::Running { pid } => Ok(pid),
        State::Unsettled { status } => Err(unsettled(config, &status)),
        State::Ended { status, exit_code } => {
            // This code tells a deployment that the service may only be waiting for another one.
            let code = if config.is_service { ExitCode::NotRunning } else { ExitCode::Generic };
            Err(Failure::new(code, exit_reason(config, &status, exit_code)))
        }
        State::Absent => Err(Failure::generic(format!(
            "Container {} disappeared after it was started",
            config.name
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failure_counts_in_each_interval_after_the_start_period() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut patience =
            Patience { interval: Duration::from_secs(2), next_count: at(5), failures_left: 3 };

        let first = (0..20).find(|seconds| patience.is_exhausted(at(*seconds)));
        assert_eq!(first, Some(9));
    }
}

//! Repeats a recurring monitor that has timed out or failed, before the cluster hears of it.
//!
//! Only results that leave open whether the resource works are tolerated. "Not running" is a finding, and a
//! missing program or a wrong parameter does not pass by itself.

use super::{Recurring, recurring_key};
use crate::{Executor, Operation, Status, code};

#[derive(Clone, Debug, Default)]
pub(super) struct Retries {
    allowed: u32,
    /// Tolerated results in a row.
    used: u32,
}

impl Executor {
    /// Sets how many failures in a row a recurring monitor may have. Call this whenever it begins a run, so that
    /// a change of the setting needs no new operation.
    pub fn allow_retries(&mut self, monitor: &Operation, allowed: u32) {
        if let Some(recurring) = self.recurring.get_mut(&recurring_key(monitor)) {
            recurring.retries.allowed = allowed;
        }
    }
}

impl Recurring {
    /// Counts the result of a run, and returns whether to repeat it instead of reporting it.
    pub(super) fn tolerates(&mut self, result: (Status, i32), is_abandoned: bool) -> bool {
        // The DC waits for the first result, but only for the time of one run. After a reported failure, there
        // is nothing left to avoid.
        let has_worked = self.last.is_some_and(|last| !is_inconclusive(last));
        // The processes of an abandoned run still exist, and those of another run would join them.
        let is_tolerable = has_worked && is_inconclusive(result) && !is_abandoned;

        if is_tolerable && self.retries.used < self.retries.allowed {
            self.retries.used += 1;
            return true;
        }
        self.retries.used = 0;
        false
    }
}

fn is_inconclusive(result: (Status, i32)) -> bool {
    matches!(
        result,
        (Status::TimedOut, _) | (Status::Done | Status::Error, code::ERROR | code::PROMOTED_FAILED)
    )
}

#[cfg(test)]
mod tests {
    use membership_base::Instant;

    use super::*;
    use crate::{Agent, Effect, Input, Outcome, RunId};

    const INTERVAL_MS: u64 = 60_000;
    const TIMEOUT_MS: u64 = 1000;

    /// How a run of the agent ends.
    #[derive(Clone, Copy)]
    enum End {
        Exit(i32),
        Timeout,
        Unkillable,
    }

    const OK: End = End::Exit(code::OK);
    const ERROR: End = End::Exit(code::ERROR);

    fn at(ms: u64) -> Instant {
        Instant(ms * 1_000_000)
    }

    /// What the executor makes of each run of a monitor. Checks that only a tolerated one is repeated at once.
    fn verdicts(allowed: u32, ends: &[End]) -> String {
        let monitor = Operation {
            resource: "app".into(),
            action: "monitor".into(),
            interval_ms: INTERVAL_MS,
            timeout_ms: TIMEOUT_MS,
            start_delay_ms: 0,
            agent: Agent { class: "ocf".into(), provider: Some("x".into()), name: "y".into() },
            params: Vec::new(),
            tag: String::new(),
        };
        let mut executor = Executor::default();
        executor.handle(at(0), Input::Execute(monitor.clone()));

        let mut now = 0;
        let mut verdicts = Vec::new();
        for (number, end) in (1..).zip(ends) {
            executor.allow_retries(&monitor, allowed);
            while executor.poll_effect().is_some() {}

            if matches!(end, End::Timeout | End::Unkillable) {
                now += TIMEOUT_MS;
                executor.handle_timeout(at(now));
            }
            let exit = |code| Input::Finished { run: RunId(number), outcome: Outcome::done(code) };
            match end {
                End::Exit(code) => executor.handle(at(now), exit(*code)),
                End::Timeout => executor.handle(at(now), exit(code::ERROR)),
                End::Unkillable => {
                    now += 5000;
                    executor.handle_timeout(at(now));
                }
            }

            let effects: Vec<Effect> = std::iter::from_fn(|| executor.poll_effect()).collect();
            let is_repeated = effects.iter().any(|effect| matches!(effect, Effect::Run { .. }));
            let verdict = effects.iter().find_map(|effect| match effect {
                Effect::Report(_) => Some("reported"),
                Effect::Unchanged(_) => Some("unchanged"),
                Effect::Tolerated(_) => Some("tolerated"),
                _ => None,
            });
            assert_eq!(is_repeated, verdict == Some("tolerated"));
            verdicts.extend(verdict);

            if !is_repeated {
                now += INTERVAL_MS;
                executor.handle_timeout(at(now));
            }
        }
        verdicts.join(" ")
    }

    #[test]
    fn timeouts_and_errors_are_tolerated_up_to_the_limit() {
        assert_eq!(verdicts(0, &[OK, ERROR]), "reported reported");
        assert_eq!(
            verdicts(2, &[OK, End::Timeout, ERROR, End::Timeout, End::Timeout]),
            "reported tolerated tolerated reported unchanged"
        );
    }

    #[test]
    fn a_success_restores_all_retries() {
        assert_eq!(
            verdicts(1, &[OK, ERROR, OK, End::Timeout, OK]),
            "reported tolerated unchanged tolerated unchanged"
        );
    }

    #[test]
    fn a_finding_is_never_tolerated() {
        for code in [code::NOT_RUNNING, code::NOT_INSTALLED, code::NOT_CONFIGURED, code::PROMOTED] {
            let finding = End::Exit(code);
            assert_eq!(verdicts(5, &[OK, finding]), "reported reported", "{code}");
            assert_eq!(verdicts(5, &[OK, ERROR, finding]), "reported tolerated reported", "{code}");
        }
    }

    #[test]
    fn neither_the_first_run_nor_an_unkillable_one_is_repeated() {
        assert_eq!(verdicts(5, &[ERROR]), "reported");
        assert_eq!(verdicts(5, &[OK, End::Unkillable]), "reported reported");
    }
}

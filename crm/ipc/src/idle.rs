//! Waiting until the cluster is idle, for all tools.

use std::time::{Duration, Instant};

use crm_api::{Idle, Request, Response, exit};

use crate::{Client, Error};

/// Minimum interval between checks.
const POLL: Duration = Duration::from_millis(250);
/// The minimum timeout of a request, so that an idle cluster has time to answer.
const REQUEST_MIN: Duration = Duration::from_secs(1);
/// Number of consecutive idle checks required if the cluster does not support the barrier.
const POLLS_WITHOUT_BARRIER: u32 = 3;

impl Client {
    /// Waits until the DC is idle, for `timeout` or [`Idle::WAIT_MAX_MS`], whichever is shorter.
    ///
    /// # Errors
    /// If the connection breaks, or the daemon does not answer.
    pub fn await_idle(&mut self, timeout: Duration) -> Result<Idle, Error> {
        let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        match self.ask(&Request::AwaitIdle { timeout_ms }) {
            Ok(Response::Idle(idle)) => Ok(idle),
            Ok(other) => Err(Error::Protocol(format!("unexpected response: {other:?}"))),
            // Too many waiters, or the connection of a remote node is moving.
            Err(Error::Failed { code: exit::BUSY | exit::DISCONNECT | exit::TIMEOUT, reason }) => {
                Ok(Idle::Busy(reason))
            }
            // This is a remote node, and its cluster runs Pacemaker.
            Err(Error::Failed { .. }) => Ok(Idle::Unsupported),
            Err(error) => Err(error),
        }
    }
}

/// Result of [`wait`].
#[derive(Debug, PartialEq, Eq)]
pub enum Waited {
    /// The DC is idle, and the caller's condition holds.
    Done,
    /// The timeout has expired. Contains what the cluster is waiting for, if reported.
    TimedOut(Option<String>),
}

/// Waits until the DC is idle and a condition holds. `check` calls [`Client::await_idle`] with the given
/// timeout, then evaluates the condition, and returns both results.
///
/// If the cluster does not support the barrier, the condition must hold several times in a row instead. It
/// should therefore also check that the CIB shows no pending work.
///
/// # Errors
/// The first error of `check`.
pub fn wait<E>(
    timeout: Duration,
    mut check: impl FnMut(Duration) -> Result<(Idle, bool), E>,
) -> Result<Waited, E> {
    let (since, mut streak) = (Instant::now(), 0);
    loop {
        let began = Instant::now();
        let (idle, holds) = check(timeout.saturating_sub(since.elapsed()).max(REQUEST_MIN))?;
        streak = if holds && idle == Idle::Unsupported { streak + 1 } else { 0 };
        if holds && idle == Idle::Reached || streak >= POLLS_WITHOUT_BARRIER {
            return Ok(Waited::Done);
        }
        if streak == 0 && since.elapsed() >= timeout {
            return Ok(Waited::TimedOut(match idle {
                Idle::Busy(reason) => Some(reason),
                Idle::Reached | Idle::Unsupported => None,
            }));
        }
        std::thread::sleep(POLL.saturating_sub(began.elapsed()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs a wait whose checks return exactly these results.
    fn play(timeout: Duration, checks: &[(Idle, bool)]) -> Waited {
        let mut checks = checks.iter().cloned();
        let waited = wait(timeout, |_| checks.next().ok_or("too many checks")).unwrap();
        assert_eq!(checks.next(), None, "released early");
        waited
    }

    #[test]
    fn needs_both_the_barrier_and_the_condition() {
        let busy = Idle::Busy("why".into());
        let checks = [(busy.clone(), true), (Idle::Reached, false), (Idle::Reached, true)];
        assert_eq!(play(Duration::MAX, &checks), Waited::Done);
        assert_eq!(play(Duration::ZERO, &[(busy, true)]), Waited::TimedOut(Some("why".into())));
    }

    #[test]
    fn polls_without_a_barrier() {
        let checks = [true, false, true, true, true].map(|holds| (Idle::Unsupported, holds));
        assert_eq!(play(Duration::MAX, &checks), Waited::Done);
    }
}

//! Rate limiting of failed logins.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use crate::connections::place;

/// Attempts allowed before delays start.
const FREE: u32 = 4;
/// Maximum delay.
const DELAY_MAX: Duration = Duration::from_secs(5 * 60);
/// Failures are forgotten this long after the delay.
const MEMORY: Duration = Duration::from_secs(15 * 60);
/// Maximum tracked clients; a new one evicts the entry whose delay ends first.
const KNOWN_MAX: usize = 4096;
/// User names are truncated to this length.
const NAME_CHARS_MAX: usize = 64;

/// Failed attempts.
#[derive(Default)]
pub(super) struct Throttle(BTreeMap<ThrottleKey, Failures>);

/// The throttling key: client address and user name. An attacker thus cannot lock out other users behind the
/// same address, or reset the delay by logging in to their own account.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ThrottleKey(IpAddr, String);

impl ThrottleKey {
    pub(super) fn new(from: IpAddr, user: &str) -> ThrottleKey {
        ThrottleKey(place(from), user.chars().take(NAME_CHARS_MAX).collect())
    }
}

struct Failures {
    count: u32,
    /// When the next attempt is allowed.
    next: Instant,
}

impl Throttle {
    /// Counts an attempt as failed until [`Throttle::forget`], so that concurrent attempts count too.
    ///
    /// # Errors
    /// The remaining delay, if the attempt is not allowed yet.
    pub(super) fn attempt(&mut self, who: &ThrottleKey, now: Instant) -> Result<(), Duration> {
        self.0.retain(|_, failures| now < failures.next + MEMORY);
        if !self.0.contains_key(who) && self.0.len() >= KNOWN_MAX {
            let first = self.0.iter().min_by_key(|(_, known)| known.next);
            let first = first.map(|(who, _)| who.clone());
            first.map(|first| self.0.remove(&first));
        }
        let failures = self.0.entry(who.clone()).or_insert(Failures { count: 0, next: now });
        if now < failures.next {
            return Err(failures.next - now);
        }
        failures.count += 1;
        if let Some(doublings) = failures.count.checked_sub(FREE) {
            failures.next = now + DELAY_MAX.min(Duration::from_secs(1 << doublings.min(20)));
        }
        Ok(())
    }

    /// Called when the last attempt did not fail on the password.
    pub(super) fn forget(&mut self, who: &ThrottleKey) {
        self.0.remove(who);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delay_grows_with_each_failure() {
        let (mut throttle, mut now) = (Throttle::default(), Instant::now());
        let from = IpAddr::from([10, 0, 0, 1]);
        let ann = ThrottleKey::new(from, "ann");
        let mut waits = Vec::new();
        for _ in 0..16 {
            while let Err(wait) = throttle.attempt(&ann, now) {
                waits.push(wait.as_secs());
                now += wait;
            }
        }
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 300]);
        for other in
            [ThrottleKey::new(IpAddr::from([10, 0, 0, 2]), "ann"), ThrottleKey::new(from, "bob")]
        {
            assert_eq!(throttle.attempt(&other, now), Ok(()), "others go on");
            throttle.forget(&other);
        }
        assert!(throttle.attempt(&ann, now).is_err(), "bob's login says nothing about ann");
        throttle.forget(&ann);
        assert_eq!(throttle.attempt(&ann, now), Ok(()));
    }

    #[test]
    fn network_counts_as_one_client_and_table_is_bounded() {
        let (mut throttle, now) = (Throttle::default(), Instant::now());
        let of = |net: u16, host: u16| {
            ThrottleKey::new(IpAddr::from([0x2001, 0xdb8, 0, net, 0, 0, 0, host]), "ann")
        };
        let allowed = (0..100).filter(|host| throttle.attempt(&of(0, *host), now).is_ok()).count();
        assert_eq!(allowed, FREE as usize);
        for net in 1..=KNOWN_MAX as u16 {
            assert!(throttle.attempt(&of(net, 1), now).is_ok());
        }
        assert_eq!(throttle.0.len(), KNOWN_MAX);
        assert!(throttle.attempt(&of(0, 1), now).is_err(), "who waits is not forgotten");
    }
}

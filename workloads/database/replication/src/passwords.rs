//! Chooses the password with which a member logs in to its upstream.
//!
//! Only a primary can change the role's password. If it fails during a rotation, the candidate must still be
//! able to fetch the latest log from a standby that expects a former password.

use std::time::Duration;

use crate::State;

/// How long each password is tried. The server connects twice a second.
const TURN: Duration = Duration::from_millis(1500);
/// After replicating for this long, the member's data has the current password.
const FORGET_AFTER: Duration = Duration::from_secs(600);
const FORMER_MAX: usize = 3;

/// The current password and its predecessors. Does not implement `Debug`.
pub struct Passwords {
    /// The latest first.
    known: Vec<String>,
    situation: (State, Option<String>),
    since: Duration,
}

impl Passwords {
    /// `known` is the last result of [`Passwords::step`] on this node.
    pub fn new(known: Vec<String>) -> Passwords {
        Passwords { known, situation: Default::default(), since: Duration::ZERO }
    }

    /// Returns the passwords to keep, beginning with the one to use now.
    pub fn step(
        &mut self,
        now: Duration,
        current: &str,
        state: State,
        upstream: Option<&str>,
    ) -> Vec<String> {
        if self.known.first().is_none_or(|latest| latest != current) {
            self.known.retain(|password| password != current);
            self.known.truncate(FORMER_MAX);
            self.known.insert(0, current.to_owned());
            self.since = now;
        }

        let situation = (state, upstream.map(str::to_owned));
        if situation != self.situation {
            self.situation = situation;
            self.since = now;
        }

        let elapsed = now.saturating_sub(self.since);
        let is_replicating = matches!(state, State::Primary | State::Streaming);
        if is_replicating && elapsed >= FORGET_AFTER {
            self.known.truncate(1);
        }

        let mut ordered = self.known.clone();
        if !is_replicating && upstream.is_some() {
            let turns = usize::try_from(elapsed.as_millis() / TURN.as_millis()).unwrap_or(0);
            ordered.rotate_left(turns % self.known.len());
        }
        ordered
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_password_is_tried_only_while_the_upstream_is_not_reached() {
        let mut passwords = Passwords::new(vec!["old".to_owned()]);
        let mut step = |now, state, upstream| passwords.step(now, "new", state, upstream);

        assert_eq!(step(TURN, State::Detached, Some("a")), ["new", "old"]);
        assert_eq!(step(2 * TURN, State::Detached, Some("a")), ["old", "new"]);
        assert_eq!(step(2 * TURN, State::Detached, Some("b")), ["new", "old"]);
        assert_eq!(step(3 * TURN, State::Copying, None), ["new", "old"]);
        assert_eq!(step(2 * FORGET_AFTER, State::Copying, None), ["new", "old"]);
        assert_eq!(step(3 * FORGET_AFTER, State::Streaming, Some("b")), ["new", "old"]);
        assert_eq!(step(4 * FORGET_AFTER, State::Streaming, Some("b")), ["new"]);
    }
}

//! The previews that wait for their confirmation.
//!
//! A confirmation is a random value that stands for one preview of one user, and can be used once. One that is not
//! known here, as after a restart of the server, never causes a change. [`crate::replays`] answers its repetitions.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use admin_ops::writing::preview::Previewed;
use axum::http::StatusCode;

use crate::access::random_text;
use crate::problem::Problem;

/// Tells a confirmation from a version of the configuration.
pub(crate) const PREFIX: &str = "preview-";
/// A further preview replaces the oldest, whose user then gets a new one.
const PREVIEWS_MAX: usize = 4096;

#[derive(Clone, Default)]
pub(crate) struct Previews(Arc<Mutex<VecDeque<Offer>>>);

struct Offer {
    confirmation: String,
    user: String,
    path: String,
    seen: Previewed,
}

impl Previews {
    fn lock(&self) -> MutexGuard<'_, VecDeque<Offer>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the confirmation of what a user has seen at `path`.
    pub(crate) fn offer(&self, user: &str, path: &str, seen: Previewed) -> Result<String, Problem> {
        let confirmation = format!("{PREFIX}{}", random_text()?);

        let mut offers = self.lock();
        if offers.len() >= PREVIEWS_MAX {
            offers.pop_front();
        }
        let (user, path) = (user.to_owned(), path.to_owned());
        offers.push_back(Offer { confirmation: confirmation.clone(), user, path, seen });
        Ok(confirmation)
    }

    /// Uses up a confirmation.
    ///
    /// # Errors
    /// If it is not known. That says nothing about whether it has been used before.
    pub(crate) fn take(
        &self,
        user: &str,
        path: &str,
        confirmation: &str,
    ) -> Result<Previewed, Problem> {
        let mut offers = self.lock();
        let is_it = |offer: &Offer| {
            offer.confirmation == confirmation && offer.user == user && offer.path == path
        };
        let found = offers.iter().position(is_it).and_then(|at| offers.remove(at));

        found.map(|offer| offer.seen).ok_or_else(|| {
            let text = "this confirmation has been used already, or its preview is not known to this server";
            Problem::new(StatusCode::GONE, text)
                .remedy("see in the history whether the change was made, and if not, preview it again")
        })
    }
}

#[cfg(test)]
mod tests {
    use admin_ops::writing::preview::Changed;

    use super::*;

    #[test]
    fn a_confirmation_serves_its_user_and_path_once() {
        let previews = Previews::default();
        let seen = Previewed::of(&Changed::default());
        let confirmation = previews.offer("ann", "/a", seen.clone()).unwrap();

        assert!(previews.take("eve", "/a", &confirmation).is_err());
        assert!(previews.take("ann", "/b", &confirmation).is_err());
        assert_eq!(previews.take("ann", "/a", &confirmation), Ok(seen));
        assert_eq!(previews.take("ann", "/a", &confirmation).unwrap_err().status, 410);
    }
}

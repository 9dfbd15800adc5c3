//! What the supervisor itself has to tell an operator.
//!
//! Invariant: each text is in the journal, but one that keeps being repeated is there only once.

use std::time::{Duration, Instant};

use super::schedule::{CHECK_EVERY, UPKEEP_EVERY};
use crate::journal::Journal;

/// An error that lasts recurs at least with each upkeep.
const ERROR_TIME: Duration = UPKEEP_EVERY.saturating_mul(2);
/// Long enough for whoever has made a manual change to look at the status.
const NOTICE_TIME: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Notes {
    /// The last failure of the driver itself.
    error: Option<Note>,
    /// The last manual change that was reverted.
    notice: Option<Note>,
}

struct Note {
    text: String,
    at: Instant,
}

impl Notes {
    pub(super) fn add_error(&mut self, journal: &Journal, error: &anyhow::Error) {
        let text = format!("{error:#}");
        if self.last_error() != Some(&text) {
            journal.note(&text);
        }
        self.error = Some(Note { text, at: Instant::now() });
    }

    pub(super) fn add_notice(&mut self, journal: &Journal, text: &str) {
        if younger_than(&self.notice, CHECK_EVERY).as_deref() != Some(text) {
            journal.note(text);
        }
        self.notice = Some(Note { text: text.to_owned(), at: Instant::now() });
    }

    pub(super) fn last_error(&self) -> Option<&String> {
        Some(&self.error.as_ref()?.text)
    }

    pub(super) fn recent_error(&self) -> Option<String> {
        younger_than(&self.error, ERROR_TIME)
    }

    pub(super) fn recent_notice(&self) -> Option<String> {
        younger_than(&self.notice, NOTICE_TIME)
    }
}

fn younger_than(note: &Option<Note>, age: Duration) -> Option<String> {
    let note = note.as_ref()?;
    if note.at.elapsed() < age { Some(note.text.clone()) } else { None }
}

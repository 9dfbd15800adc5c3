//! The states of a database in which procedures refuse to work on it.

use common_text::command;
use crm_procedures::step::{Cause, Failure};

use crate::database::Database;

pub trait Refusals {
    /// # Errors
    /// If the database is paused.
    fn ensure_not_paused(&self) -> Result<(), Failure>;
}

impl Refusals for Database {
    fn ensure_not_paused(&self) -> Result<(), Failure> {
        if !self.is_paused {
            return Ok(());
        }
        let id = &self.id;
        Err(Cause::Refused.because(format!(
            "{id} is paused: run {} first",
            command!("systole database resume {}", id)
        )))
    }
}

//! Sends the [passwords](crate::shared::passwords) of a change to the secret store, before the change itself.

use std::time::{Duration, Instant};

use cib_store::{Operation, unconfirmed};
use cib_xml::Doc;
use common_text::command;
use crm_api::secret::{Change, Place, Secret};
use crm_api::{Request, exit};

use super::Cluster;
use crate::shared::edit;
use crate::shared::passwords::{self, Password};

/// Members refuse secrets while they compare theirs after a join, which usually takes well under a second.
const COMPARISON_TIME: Duration = Duration::from_secs(3);
const RETRY_INTERVAL: Duration = Duration::from_millis(200);

impl Cluster {
    pub(super) fn write_stashing(&mut self, mut operation: Operation) -> anyhow::Result<()> {
        let before = self.cib()?;
        // The daemon reports why an operation is invalid.
        let Ok(after) = edit::after(&before, &operation) else {
            return self.write_as_is(operation);
        };
        // Its record has the reverse of the change, which must stay true; see `stash_new_passwords`.
        if unconfirmed::holder(&before).is_none() && unconfirmed::holder(&after).is_some() {
            return self.write_as_is(operation);
        }

        let mut replaced = Vec::new();
        for password in passwords::written(&before, &after) {
            let former = password.former();
            if !self.stash(&password) {
                continue;
            }
            passwords::take_out(&mut operation, &password);
            if password.replaces_stored && former.as_ref() != Some(&password.secret) {
                operation = passwords::with_next_revision(operation, &before, &after, &password);
                replaced.push((password.place, former));
            }
        }

        let Err(mut error) = self.write_as_is(operation) else { return Ok(()) };
        for (place, former) in replaced {
            if former.is_none_or(|former| self.keep(&place, former).is_err()) {
                error = error
                    .context(format!("{place} has its new value, but nothing else was changed"));
            }
        }
        Err(error)
    }

    /// Stores the passwords of a change that may be rolled back, and replaces them in `after`. One that replaces a
    /// stored password stays in the CIB, because the rollback needs the stored one.
    pub fn stash_new_passwords(&mut self, before: &Doc, after: &mut Doc) {
        for password in passwords::written(before, after) {
            if password.replaces_stored {
                self.warn_of_cib(&password.place, "a rollback needs the stored value");
            } else if self.stash(&password) {
                after.set_attr(password.pair, "value", cib_model::STORED);
            }
        }
    }

    /// Returns whether all members have stored the password. Otherwise it has to stay in the CIB: correcting the
    /// password of a fence device must work while secrets cannot be changed, as when a lost node awaits its fence.
    fn stash(&mut self, password: &Password) -> bool {
        let until = Instant::now() + COMPARISON_TIME;
        loop {
            let Err(error) = self.keep(&password.place, password.secret.clone()) else {
                return true;
            };

            let may_pass = matches!(
                error.downcast_ref(),
                Some(crm_ipc::Error::Failed { code: exit::QUORUM, .. })
            );
            if !may_pass || Instant::now() > until {
                self.warn_of_cib(&password.place, &format!("{error:#}"));
                return false;
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
    }

    fn keep(&mut self, place: &Place, value: Secret) -> anyhow::Result<()> {
        self.ask(Request::KeepSecret(Change { place: place.clone(), value: Some(value) })).map(drop)
    }

    fn warn_of_cib(&mut self, place: &Place, reason: &str) {
        let stash = command!("systole secret stash {} {}", place.resource(), place.parameter());
        let text = format!(
            "{place} is in the CIB, not in the secret store ({reason}); move it later with {stash}"
        );
        if !self.warnings.contains(&text) {
            self.warnings.push(text);
        }
    }

    /// The warnings about the writes since the last call.
    pub fn take_warnings(&mut self) -> Vec<String> {
        std::mem::take(&mut self.warnings)
    }
}

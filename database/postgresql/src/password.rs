//! Rotation of the replication password.
//!
//! A new secret does not change the CIB, so the cluster orders no reload. But each action gets the current
//! value, and passes a change on to the supervisor. The primary's supervisor then alters the role.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use common_fs::durable::{self, Access};
use database_replication::State;
use database_replication::passwords::Passwords;
use resource_agents_agents::ocf::Context;

use crate::config::Config;
use crate::directory::write_file;
use crate::settings::{ROLE, password_file};
use crate::{control, untrusted};

const VARIABLE: &str = "OCF_RESKEY_password";

type Environment = BTreeMap<String, String>;

/// Root's copy of the environment that the supervisor was last configured with.
pub(super) struct Delivered(PathBuf);

impl Delivered {
    pub(super) fn of(context: &Context) -> Delivered {
        Delivered(control::path(context).with_extension("parameters"))
    }

    /// After a failure, the next monitor configures the supervisor again.
    pub(super) fn record(&self, environment: &Environment) {
        let text = serde_json::to_string(environment).unwrap_or_default();
        if let Err(error) = durable::replace(&self.0, text, Access::PRIVATE) {
            eprintln!("cannot write {}: {error}", self.0.display());
            self.remove();
        }
    }

    pub(super) fn remove(&self) {
        let _ = std::fs::remove_file(&self.0);
    }

    /// The environment to send, if the action has another password. Its other parameters may need a restart.
    pub(super) fn with_new_password(&self, context: &Context) -> Option<Environment> {
        let password =
            context.variable(VARIABLE).filter(|value| *value != crm_api::secret::MARK)?;
        let bytes = std::fs::read(&self.0).unwrap_or_default();
        let Ok(mut environment) = serde_json::from_slice::<Environment>(&bytes) else {
            // An earlier release has started the supervisor.
            return (!context.is_probe()).then(|| context.environment().clone());
        };

        let former = environment.insert(VARIABLE.to_owned(), password.to_owned());
        (former.as_deref() != Some(password)).then_some(environment)
    }
}

/// The file that libpq reads at each connection. It uses the first line; the others keep former passwords.
pub(super) struct PasswordFile(Passwords);

impl PasswordFile {
    pub(super) fn open(config: &Config) -> PasswordFile {
        let text = untrusted::read_text(&password_file(config)).unwrap_or_default();
        PasswordFile(Passwords::new(text.lines().map(str::to_owned).collect()))
    }

    pub(super) fn update(
        &mut self,
        now: Duration,
        config: &Config,
        state: State,
        upstream: Option<&str>,
    ) -> anyhow::Result<()> {
        let escaped = config.password.replace('\\', "\\\\").replace(':', "\\:");
        let lines = self.0.step(now, &format!("*:*:*:{ROLE}:{escaped}"), state, upstream);
        let text = lines.join("\n") + "\n";

        let file = password_file(config);
        if untrusted::read_text(&file).is_ok_and(|old| old == text) {
            return Ok(());
        }
        write_file(&file, &text)
    }
}

//! Rotation of the replication password.
//!
//! A new secret does not change the CIB, so the cluster orders no reload. But each action gets the current
//! value, and passes a change on to the supervisor. The primary's supervisor then alters the role.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use common_fs::durable::{self, Access};
use crm_api::secret::MARK;
use database_replication::State;
use database_replication::passwords::Passwords;
use resource_agents_agents::ocf::Context;

use crate::config::Config;
use crate::directory::write_if_changed;
use crate::settings::{ROLE, outside_password_file, password_file};
use crate::{control, untrusted};

const VARIABLES: [&str; 3] =
    ["OCF_RESKEY_password", "OCF_RESKEY_pooler_password", "OCF_RESKEY_follow_password"];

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
        // An action that runs without its secrets has placeholders.
        let secrets = VARIABLES.map(|name| (name, context.variable(name)));
        if secrets[0].1.is_none() || secrets.iter().any(|(_, value)| *value == Some(MARK)) {
            return None;
        }

        let bytes = std::fs::read(&self.0).unwrap_or_default();
        let Ok(mut environment) = serde_json::from_slice::<Environment>(&bytes) else {
            // The copy could not be written.
            return (!context.is_probe()).then(|| context.environment().clone());
        };

        let mut has_changed = false;
        for (name, value) in secrets {
            if let Some(value) = value {
                let former = environment.insert(name.to_owned(), value.to_owned());
                has_changed |= former.as_deref() != Some(value);
            }
        }
        has_changed.then_some(environment)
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
        let line = format!("*:*:*:{ROLE}:{}", escaped(&config.password));
        let lines = self.0.step(now, &line, state, upstream);
        write_if_changed(&password_file(config), &(lines.join("\n") + "\n"))?;

        let file = outside_password_file(config);
        match config.outside.as_ref().and_then(|outside| outside.password.as_ref()) {
            Some(password) => write_if_changed(&file, &format!("*:*:*:*:{}\n", escaped(password))),
            None => Ok(durable::remove(&file)?),
        }
    }
}

fn escaped(password: &str) -> String {
    password.replace('\\', "\\\\").replace(':', "\\:")
}

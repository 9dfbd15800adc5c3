//! Applies the parameters, and keeps the server's files up to date.
//!
//! Invariant: the files have only values of `settings` and `hba` that a scratch server has accepted.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, bail};
use database_replication::login::Refusal;
use database_replication::{Details, OUTSIDE, Role, restarts};

use super::Supervisor;
use super::schedule::CHECK_EVERY;
use crate::config::Config;
use crate::logins::Logins;
use crate::trial::Trial;
use crate::{peers, self_test, settings};

/// The time for a postmaster to reload its settings and its certificate.
const RELOAD_TIME: Duration = Duration::from_millis(300);

/// How the server fares with the parameters `settings` and `hba`.
#[derive(Default)]
pub(super) struct Acceptance {
    /// Why the files have earlier values than the parameters.
    refusal: Option<Refusal>,
    /// The value of `settings` at the latest start.
    started_with: String,
    /// Until a primary has started: that list without the changes that no start has tried yet. It is used only once.
    fallback: Option<String>,
}

impl Acceptance {
    pub(super) fn refusal(&self) -> Option<String> {
        self.refusal.as_ref().map(Refusal::reason)
    }

    /// Call when the server answers a query.
    pub(super) fn start_succeeded(&mut self) {
        self.fallback = None;
    }
}

/// The operators' requests to reload. A tool waits for the count to change, and then reads the error.
#[derive(Default)]
pub(super) struct Reloads {
    count: u32,
    /// Why the latest request has failed.
    error: Option<String>,
    /// Why a scratch server does not start with the present files. Unlike `error`, it ends when they are repaired.
    unusable_files: Option<String>,
}

impl Reloads {
    pub(super) fn count(&self) -> u32 {
        self.count
    }

    pub(super) fn error(&self) -> Option<&String> {
        self.error.as_ref()
    }

    pub(super) fn unusable_files(&self) -> Option<&String> {
        self.unusable_files.as_ref()
    }
}

impl Supervisor {
    pub(super) fn configure(&mut self, config: Config) {
        self.member.configure(config.policy.clone());
        self.watchdog.configure(&config);
        self.config = config;
        self.role_hash = None;
        self.slots.forget_errors();
        self.apply_settings();
    }

    /// The cluster does not tell a running instance that the number of nodes has changed, on which the default
    /// durability depends.
    pub(super) fn follow_node_count(&mut self) {
        let Some(instances) = self.cluster.default_instances else { return };
        let policy = &mut self.config.policy;
        let before = (policy.instances, policy.durability);

        policy.instances = policy.instances.max(instances);
        if self.config.has_default_durability {
            policy.durability = database_replication::Durability::default_for(instances);
        }
        if (policy.instances, policy.durability) != before {
            self.member.configure(policy.clone());
        }
    }

    /// Keeps the previous `settings` and `hba` if a server could not run with the present ones.
    pub(super) fn apply_settings(&mut self) {
        self.poolers.configure(&self.config);
        self.replication.delay = self.delay();
        if self.server.upstream() == Some(OUTSIDE) && self.config.outside.is_some() {
            self.replication.upstream = self.outside_stream();
        }

        let former = settings::with_accepted(&self.config);
        let was_reachable = former.settings != self.config.settings && self.try_own_login().is_ok();

        let accepted = self.try_settings().and_then(|()| settings::accept(&self.config));
        self.acceptance.refusal = accepted.err().map(|error| Refusal::Trial(format!("{error:#}")));
        self.reload();

        if self.acceptance.refusal.is_none() {
            self.undo_if_unreachable(&former, was_reachable);
        }
    }

    /// Call before each start, while the findings about the previous run are still there.
    pub(super) fn note_start(&mut self, role: Role) {
        let accepted = settings::accepted(&self.config, "settings");
        let pending = &self.latest_run.checked.pending_restart;
        self.acceptance.fallback = if role == Role::Primary {
            restarts::without_pending(&accepted, &self.acceptance.started_with, pending)
        } else {
            None
        };
        self.acceptance.started_with = accepted;
    }

    /// Lets a primary that has not started with new settings start as before. Further failed starts would end in a failover,
    /// and a primary is restarted in place because that would destroy something.
    pub(super) fn fall_back_after_failed_start(&mut self, reason: &str) {
        let Some(fallback) = self.acceptance.fallback.take() else { return };
        self.journal.note("going back to the settings of the previous start");

        let former = Config { settings: fallback, ..settings::with_accepted(&self.config) };
        settings::accept(&former).unwrap_or_else(|error| self.note_error(&error));
        self.acceptance.refusal = Some(Refusal::FailedStart(reason.to_owned()));
    }

    fn reload(&mut self) {
        self.locate_logins();
        self.write_settings(true).unwrap_or_else(|error| self.note_error(&error));
        self.schedule.reloaded();
    }

    pub(super) fn reload_on_request(&mut self) {
        self.reloads.count = self.reloads.count.wrapping_add(1);
        self.reloads.error = self.reload_files().err().map(|error| format!("{error:#}"));
    }

    /// A server that cannot load a file, such as a certificate without its key, only logs that and keeps the old one.
    /// So a scratch server tries the files first.
    fn reload_files(&mut self) -> anyhow::Result<()> {
        // The next start reads them.
        if self.server.postmaster().is_none() {
            return Ok(());
        }
        if let Some(refusal) = &self.acceptance.refusal {
            bail!("its settings are not applied: {}", refusal.reason());
        }
        let trial = self.run_trial();
        self.reloads.unusable_files = trial.as_ref().err().map(|error| format!("{error:#}"));
        trial.context("its server keeps the former files")?;

        let was_reachable = self.try_own_login().is_ok();
        self.reload();
        std::thread::sleep(RELOAD_TIME);

        let refusal = Refusal::after_change(was_reachable, || self.try_own_login());
        if let Some(Refusal::Undone(reason)) = refusal {
            bail!(
                "no standby can connect with the new files, so put the former ones back, and reload: {reason}"
            );
        }
        Ok(())
    }

    /// A scratch server accepts no connections, so the running one has to show that standbys can still log in.
    fn undo_if_unreachable(&mut self, former: &Config, was_reachable: bool) {
        let login = || {
            std::thread::sleep(RELOAD_TIME);
            self.try_own_login()
        };
        let Some(refusal) = Refusal::after_change(was_reachable, login) else { return };

        self.acceptance.refusal = Some(refusal);
        settings::accept(former).unwrap_or_else(|error| self.note_error(&error));
        self.reload();
    }

    fn try_own_login(&self) -> Result<(), String> {
        if self.server.session().is_none() || self.config.policy.instances < 2 {
            return Err("there is nothing to try".to_owned());
        }
        self_test::attempt(self.own_login())
    }

    pub(super) fn own_login(&self) -> Command {
        peers::login(&self.config, &self.installation, &self.last_report.details)
    }

    pub(super) fn retry_settings(&mut self) {
        let is_due = self.schedule.since_reload() >= CHECK_EVERY;
        let may_retry = self.acceptance.refusal.as_ref().is_some_and(Refusal::may_retry);
        if is_due && may_retry && self.try_settings().is_ok() {
            self.apply_settings();
        }

        if self.reloads.unusable_files.is_some() {
            self.reloads.unusable_files = self.run_trial().err().map(|error| format!("{error:#}"));
        }
    }

    fn try_settings(&self) -> anyhow::Result<()> {
        let config = &self.config;
        let is_unchanged = config.settings == settings::accepted(config, "settings")
            && config.hba == settings::accepted(config, "hba");
        if is_unchanged { Ok(()) } else { self.run_trial() }
    }

    fn run_trial(&self) -> anyhow::Result<()> {
        let config = &self.config;
        let logins = Logins::locate(config, &self.installation, config.hba.clone());
        let trial = Trial::prepare(config, &self.installation, &logins, &self.replication)?;
        // Files that a job is replacing would make any setting fail.
        if self.workshop.is_replacing_data() {
            return trial.check_syntax();
        }
        trial.run_as_member(&self.last_report.details.host)
    }

    /// Call when the data, which may contain the user's files, has been replaced.
    pub(super) fn locate_logins(&mut self) {
        let own = match self.acceptance.refusal {
            Some(_) => settings::accepted(&self.config, "hba"),
            None => self.config.hba.clone(),
        };
        self.logins = Logins::locate(&self.config, &self.installation, own);
    }

    pub(super) fn delay(&self) -> Duration {
        self.config.policy.members.delay(&self.node).unwrap_or_default()
    }

    /// The connection string of the outside primary, and this node's slot there.
    pub(super) fn outside_stream(&self) -> Option<(String, String)> {
        let outside = self.config.outside.as_ref()?;
        let conninfo = settings::outside_conninfo(&self.config, outside, &self.node);
        Some((conninfo, settings::outside_slot(outside, &self.node)))
    }

    /// The same for another member that follows it.
    pub(super) fn follower_stream(&self, peer: &Details) -> Option<(String, String)> {
        let outside = self.config.outside.as_ref()?;
        Some((settings::follower_conninfo(&self.config, outside, peer, &self.node), String::new()))
    }

    /// Reloads the server if a file changed or `must_reload` is set.
    pub(super) fn write_settings(&mut self, must_reload: bool) -> anyhow::Result<()> {
        let version = self.installation.version;
        let logins = self.logins.files(&self.config.place.user.name);
        let has_changed = settings::write(&self.config, version, logins, &self.replication)?;
        if (has_changed || must_reload)
            && let Some(postmaster) = self.server.postmaster()
        {
            postmaster.reload();
        }
        Ok(())
    }
}

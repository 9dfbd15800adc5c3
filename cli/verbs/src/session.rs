//! A verb's connection to the cluster, or to a CIB in a file.
//!
//! A [`Session`] implements the global options once for all verbs. [`Session::change_as`] checks a change and reports
//! it, or only previews it with `--dry-run`; [`Session::finish`] waits for its effects with `--wait`. In a dry run the
//! connection also rejects every write, so a verb without a preview cannot change anything.

use std::io::IsTerminal;
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin_base::cib::FileCib;
use admin_base::exit;
use admin_base::rules::{Change, Installed, Writer};
use admin_ops::fence::audit;
use admin_ops::judge::faults::targets;
use admin_ops::judge::verify;
use admin_ops::operate::command::Command;
use admin_ops::shared::edit::{each, refusal, refused, without_secrets};
use admin_ops::shared::passwords;
use admin_ops::state::settle;
use admin_ops::writing::disruption::{self, DisruptionPolicy};
use admin_ops::writing::needs::{self, Authority};
use admin_ops::writing::transaction::{Plan, Transaction};
use admin_ops::writing::{preview, summary, trial};
use admin_ops::{Cluster, ErrorKind};
use anyhow::{Context, bail};
use cib_model::HIDDEN;
use cib_store::{Operation, StoreError};
use cib_xml::Doc;
use crm_ipc::Client;

use crate::options::Options;
use crate::outcome::CHANGES_PENDING;
use crate::preview::{Outcome, Preview};

pub(crate) const NO_PREVIEW: &str =
    "this command cannot be previewed, and nothing was done; omit --dry-run";

/// Interval between progress messages while waiting.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum lines in each part of a report.
const REPORT_LINES_MAX: usize = 20;

/// A connection to the local daemon, plus output and confirmation settings.
pub(crate) struct Session {
    cluster: Cluster,
    /// Print results as JSON.
    pub(crate) json: bool,
    /// Accept invalid changes.
    pub(crate) force: bool,
    /// Whose needs the command may change.
    pub(crate) authority: Authority,
    /// CIB file used instead of the running cluster.
    pub(crate) file: Option<PathBuf>,
    /// Whether each change is checked and reported; not in a batch, whose caller checks the result as a whole.
    checks_changes: bool,
    /// Whether to report what commands did. Only a terminal gets these reports, so scripts see no output.
    reports: bool,
    /// Only preview changes.
    dry_run: bool,
    /// Whether a dry run has found something to change.
    has_pending_changes: bool,
    /// Timeout for waiting for the effects of changes; `None` to not wait.
    wait: Option<Duration>,
    /// The CIB before the changes being waited for.
    before: Option<Doc>,
}

impl Deref for Session {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl DerefMut for Session {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.cluster
    }
}

impl Session {
    /// Connects to the running cluster.
    pub(crate) fn connect(json: bool) -> anyhow::Result<Session> {
        Ok(Session::over(admin_base::client::connect()?, json))
    }

    /// Opens the CIB file given on the command line or in the environment, or else the running cluster.
    pub(crate) fn open(options: &Options) -> anyhow::Result<Session> {
        let path = options.file.clone().or_else(admin_base::cib::local_path);
        let path = path.or_else(|| admin_base::cib::env("CIB_file").map(Into::into));
        let mut cluster = match &path {
            None => Cluster::over(admin_base::client::connect()?),
            Some(path) => {
                let file = FileCib::open(&path.to_string_lossy(), admin_base::cib::user());
                let what = || format!("cannot read the CIB in {}", path.display());
                let file = file.map_err(|e| refusal(exit::DATAERR, e.detail)).with_context(what)?;
                Cluster::in_file(file)
            }
        };

        if options.wait.is_some() && !cluster.is_live() {
            let reason = "--wait needs a running cluster: changing a file triggers no actions";
            return Err(ErrorKind::Usage.error(reason));
        }
        if options.dry_run {
            cluster.freeze(NO_PREVIEW);
        } else if path.as_deref() == Some(Path::new("-")) {
            cluster.freeze("standard input is read-only: save the CIB in a file to change it");
        }

        let Options { json, force, dry_run, wait, .. } = *options;
        // The wait needs this CIB to distinguish the effects of a change from the prior state.
        let before = if wait.is_some() && !dry_run { Some(cluster.cib()?) } else { None };
        let reports = !json && !dry_run && std::io::stdout().is_terminal();
        Ok(Session {
            force,
            reports,
            dry_run,
            wait,
            before,
            file: path,
            ..Session::with(cluster, json)
        })
    }

    pub(crate) fn over(client: Client, json: bool) -> Session {
        Session::with(Cluster::over(client), json)
    }

    fn with(cluster: Cluster, json: bool) -> Session {
        Session {
            cluster,
            json,
            force: false,
            authority: Authority::General,
            file: None,
            checks_changes: true,
            reports: false,
            dry_run: false,
            has_pending_changes: false,
            wait: None,
            before: None,
        }
    }

    /// A session for one of several related changes: the caller checks the result as a whole.
    pub(crate) fn for_batch(client: Client) -> Session {
        Session { checks_changes: false, ..Session::over(client, false) }
    }

    /// Changes the CIB, and warns about problems that the change introduces.
    pub(crate) fn change(&mut self, operation: Operation) -> anyhow::Result<()> {
        self.change_as(&|_| Ok(operation.clone()))
    }

    /// Like `change`, with the operation that `plan` derives from the current CIB.
    pub(crate) fn change_as(
        &mut self,
        plan: &dyn Fn(&Doc) -> anyhow::Result<Operation>,
    ) -> anyhow::Result<()> {
        self.change_and_report(plan, &[])
    }

    /// Executes commands that only edit the configuration, in one change.
    pub(crate) fn edit(&mut self, commands: &[Command]) -> anyhow::Result<()> {
        let info = self.info()?;
        let done: Vec<String> = commands.iter().filter_map(Command::done).collect();
        let plan = |cib: &Doc| match commands {
            [command] => command.idempotent_operation(cib, &info),
            _ => each(cib, commands, |cib, command| command.idempotent_operation(cib, &info)),
        };
        self.change_and_report(&plan, &done)
    }

    /// Checks the change that `plan` builds, applies or previews it, and reports it.
    ///
    /// `done` describes the change for the report; if it is empty, the changed entries are listed.
    fn change_and_report(
        &mut self,
        plan: &dyn Fn(&Doc) -> anyhow::Result<Operation>,
        done: &[String],
    ) -> anyhow::Result<()> {
        let before = self.cib()?;
        let mut operation = plan(&before)?;
        if self.is_live() {
            operation = passwords::without_stored(&before, operation);
        }
        if !self.checks_changes {
            return self.change_quietly(operation);
        }

        let after = preview::after(&before, &operation);
        if let Err(StoreError {
            kind: cib_store::ErrorKind::Exists, output: Some(report), ..
        }) = &after
        {
            return Err(already_exists_error(report));
        }

        // If the change cannot be made at all, the store reports why.
        let warnings = match &after {
            Ok(after) => self.check(&before, after)?,
            Err(_) => Vec::new(),
        };
        if self.dry_run {
            let after = after.map_err(refused)?;
            return self.preview(&before, &after, &warnings);
        }

        if let Ok(after) = &after {
            for warning in preview::doubtful_starts(self, after)? {
                self.warn(&warning);
            }
        }

        // Build the report from the prediction: the cluster may have acted by the time the CIB is read again.
        let report = match after {
            Ok(after) if self.reports => self.describe(&before, &after, done),
            _ => Vec::new(),
        };

        // The first attempt sends the operation that was checked. A retry after a concurrent change plans again.
        let mut checked = Some(operation);
        self.change_with_consent(before, &mut |_, cib| match checked.take() {
            Some(operation) => Ok(operation),
            None => plan(cib),
        })?;

        for line in &report {
            self.report(line);
        }
        for text in &warnings {
            self.warn(text);
        }
        Ok(())
    }

    /// The lines of the report on a change. The planned actions are omitted with `--wait`, which reports the actual
    /// result.
    fn describe(&self, before: &Doc, after: &Doc, done: &[String]) -> Vec<String> {
        let entries = summary::entries(before, after);
        if entries.is_empty() {
            return vec!["Already in that state: nothing was changed.".to_owned()];
        }
        let mut lines = shortened(if done.is_empty() { entries } else { done.to_vec() });
        if self.is_live() && !self.waits() {
            let effects = shortened(preview::effects_of_change(before, after));
            if !effects.is_empty() {
                lines.push("Planned actions:".to_owned());
            }
            lines.extend(effects.iter().map(|effect| format!("  {effect}")));
        }
        lines
    }

    /// Tells a user at a terminal what the command did.
    pub(crate) fn report(&self, text: &str) {
        if self.reports {
            outln!("{text}");
        }
    }

    /// Prints part of the configuration. On a terminal, secrets are masked unless `shows_secrets` is set.
    pub(crate) fn print_configuration(
        &mut self,
        shows_secrets: bool,
        render: impl Fn(&Doc) -> anyhow::Result<String>,
    ) -> anyhow::Result<()> {
        let masks = !shows_secrets && std::io::stdout().is_terminal();
        let cib = self.cib()?;
        let text = render(&if masks { without_secrets(cib) } else { cib })?;
        admin_base::print::print_data(&text);
        if masks && text.contains(HIDDEN) {
            errln!(
                "Secrets are hidden on a terminal; 'systole config show --show-secrets' prints them."
            );
        }
        Ok(())
    }

    /// Lengthens a default wait by what the cluster's slowest services need.
    pub(crate) fn wait_for_services(&mut self, ordinary: Duration) -> anyhow::Result<Duration> {
        Ok(admin_ops::shared::waits::for_services(&self.cib()?, ordinary))
    }

    pub(crate) fn command(&mut self, command: &Command) -> anyhow::Result<()> {
        self.command_within(command, self.wait.unwrap_or_default())
    }

    /// Executes a command. One that is not only a change of the configuration waits up to `max_wait`.
    pub(crate) fn command_within(
        &mut self,
        command: &Command,
        max_wait: Duration,
    ) -> anyhow::Result<()> {
        if command.is_edit() {
            return self.edit(std::slice::from_ref(command));
        }

        self.must_not_preview()?;
        let transaction = Transaction::new(self.consent(max_wait));
        command.execute(&mut self.cluster, &transaction, max_wait)?;
        if let Some(text) = command.done() {
            self.report(&text);
        }
        Ok(())
    }

    pub(crate) fn warn(&self, text: &str) {
        crate::warn(self.json, text);
    }

    /// Rejects a dry run of a command that cannot be previewed.
    pub(crate) fn must_not_preview(&self) -> anyhow::Result<()> {
        if self.dry_run {
            return Err(ErrorKind::Usage.error(NO_PREVIEW));
        }
        Ok(())
    }

    /// In a dry run, shows a preview that the verb has made itself, and returns true.
    pub(crate) fn previews(&mut self, preview: &Preview) -> bool {
        if self.dry_run {
            self.has_pending_changes |= preview.outcome == Outcome::Outstanding;
            preview.tell(self.json);
        }
        self.dry_run
    }

    pub(crate) fn is_dry_run(&self) -> bool {
        self.dry_run
    }

    /// Shows what a change would do.
    fn preview(&mut self, before: &Doc, after: &Doc, warnings: &[String]) -> anyhow::Result<()> {
        let problems = preview::schema_problems_of_change(self, before, after)?;
        if !problems.is_empty() {
            return Err(ErrorKind::Invalid.error(problems.join("; ")));
        }
        let preview = Preview::of(self, before, after)?
            .with(&[], warnings)
            .with(&[], &preview::doubtful_starts(self, after)?);
        self.has_pending_changes |= preview.outcome == Outcome::Outstanding;
        preview.tell(self.json);
        Ok(())
    }

    /// Refuses a change that cannot work, unless it is forced. Returns the warnings that it adds.
    pub(crate) fn check(&mut self, before: &Doc, after: &Doc) -> anyhow::Result<Vec<String>> {
        self.check_as(Writer::Native, before, after)
    }

    pub(crate) fn check_as(
        &mut self,
        writer: Writer,
        before: &Doc,
        after: &Doc,
    ) -> anyhow::Result<Vec<String>> {
        let writer = if self.force { Writer::Forced } else { writer };
        let surroundings = &if self.is_live() {
            verify::on_this_host(before, Vec::new())
        } else {
            audit::surroundings(before, None, Vec::new())
        };

        let mut review =
            Change { before, after, writer, agents: &Installed, surroundings }.review();
        let authority =
            if writer == Writer::Native { &self.authority } else { &Authority::Overriding };
        needs::add_breaches(&mut review, before, after, authority);
        if writer == Writer::Native {
            trial::add_objections(&mut review, &mut self.cluster, before, after)?;
        }

        let Some(reasons) = review.refusal("\n") else {
            return Ok([review.warning_texts(), targets::warnings(self, before, after)].concat());
        };
        let reason =
            format!("{reasons}\nnothing was changed; use --force to make the change anyway");
        Err(ErrorKind::Refused.error(reason))
    }

    /// The policy for a disruptive change.
    pub(crate) fn consent(&self, max_wait: Duration) -> DisruptionPolicy {
        if self.force {
            return DisruptionPolicy::Forced;
        }
        let on_wait: fn(&str) = if self.json {
            |reasons| progress!(true, "waiting: {reasons}")
        } else {
            |reasons| errln!("waiting: {reasons}")
        };
        DisruptionPolicy::Wait { max_wait, on_wait }
    }

    /// Changes the CIB in a [`Transaction`]; with `--wait`, the change waits if that can help.
    pub(crate) fn change_with_consent(&mut self, cib: Doc, plan: Plan<'_>) -> anyhow::Result<Doc> {
        let consent = self.consent(self.wait.unwrap_or_default());
        let before = Transaction::new(consent).commit(&mut self.cluster, cib, plan)?;
        self.print_warnings_of_writes();
        if self.before.is_some() {
            // The change may have waited for a hold or a limit. Failures during that time were not caused by it.
            self.before = Some(before.clone());
        }
        Ok(before)
    }

    /// Waits, or refuses, while one of the resources with these names migrates. Without names, any resource counts.
    pub(crate) fn await_probes(&mut self, names: &[String]) -> anyhow::Result<()> {
        let consent = self.consent(self.wait.unwrap_or_default());
        disruption::await_probes(&mut self.cluster, names, consent)
    }

    /// Changes the CIB without checks or warnings.
    pub(crate) fn change_quietly(&mut self, operation: Operation) -> anyhow::Result<()> {
        self.write(operation)?;
        self.print_warnings_of_writes();
        Ok(())
    }

    fn print_warnings_of_writes(&mut self) {
        for text in self.take_warnings() {
            self.warn(&text);
        }
    }

    /// Whether the command waits for the effects of its changes.
    pub(crate) fn waits(&self) -> bool {
        self.before.is_some()
    }

    /// Makes the command wait for its effects, even without `--wait`.
    pub(crate) fn wait_for_effects(&mut self, max_wait: Duration) -> anyhow::Result<()> {
        let before = self.cib()?;
        self.wait.get_or_insert(max_wait);
        self.before.get_or_insert(before);
        Ok(())
    }

    /// Finishes a command, waiting for the effects of its changes if requested. Returns the exit status.
    ///
    /// # Errors
    /// On timeout, or if an operation fails during the wait.
    pub(crate) fn finish(&mut self) -> anyhow::Result<i32> {
        let (Some(max_wait), Some(before)) = (self.wait, self.before.take()) else {
            return Ok(if self.has_pending_changes { CHANGES_PENDING } else { exit::OK });
        };

        let shows_progress = !self.json && std::io::stderr().is_terminal();
        let mut last_progress = Instant::now();
        let mut shown = Vec::new();
        let mut on_progress = |remaining: &[String]| {
            if shows_progress && last_progress.elapsed() >= PROGRESS_INTERVAL && shown != remaining
            {
                shown = remaining.to_vec();
                errln!("waiting for the cluster: {}", remaining.join(", "));
                last_progress = Instant::now();
            }
        };

        let began = Instant::now();
        let time_left = || max_wait.saturating_sub(began.elapsed());
        let mut after = settle::settle(&mut self.cluster, max_wait, &mut on_progress)?;

        let started = settle::started_without_promotion(&before, &after);
        if !started.is_empty() && settle::new_failures(&before, &after).is_empty() {
            match settle::await_elections(&mut self.cluster, &started, time_left())? {
                Some(title) => {
                    self.warn(&format!("{title} has no primary yet; see 'systole health'"))
                }
                None => after = settle::settle(&mut self.cluster, time_left(), &mut on_progress)?,
            }
        }

        if self.reports {
            for line in shortened(summary::placements(&before, &after)) {
                self.report(&line);
            }
        }

        let failed = settle::new_failures(&before, &after);
        if !failed.is_empty() {
            bail!("the change was made, but {}; see 'systole status'", failed.join("; "));
        }
        Ok(exit::OK)
    }
}

/// Truncates a list to [`REPORT_LINES_MAX`] lines, the last of which counts the omitted ones.
fn shortened(mut lines: Vec<String>) -> Vec<String> {
    if lines.len() > REPORT_LINES_MAX {
        let more = lines.split_off(REPORT_LINES_MAX - 1).len();
        lines.push(format!("… and {more} more"));
    }
    lines
}

/// Builds an "already exists" error from the store's report.
fn already_exists_error(report: &str) -> anyhow::Error {
    let report = Doc::parse(report).ok();
    let found = report.as_ref().and_then(|report| report.root().child("failed_update"));
    let id = found.and_then(|found| found.attr("id")).unwrap_or("it");
    ErrorKind::Exists.error(format!("'{id}' already exists"))
}

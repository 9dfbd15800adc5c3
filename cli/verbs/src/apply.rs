//! `systole apply`: applies a configuration file, after previewing its effects.
//!
//! Other verbs that replace the configuration, such as `edit` and `import`, share the sequence in
//! [`preview_and_change`]: preview, check, confirm, write. The write fails if the configuration has changed since the
//! preview, so only what the user has seen is applied.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::Duration;

use admin_base::dates::Date;
use admin_base::exit;
use admin_ops::ErrorKind;
use admin_ops::configure::resource::placement;
use admin_ops::configure::secrets;
use admin_ops::recovery::expected_data;
use admin_ops::shared::edit::{delete, difference, refusal};
use admin_ops::shared::passwords;
use admin_ops::syntax::replace::with_file;
use admin_ops::syntax::text::{self, completeness};
use admin_ops::syntax::xml_file::{XmlFile, is_xml};
use admin_ops::workloads::application::Stored;
use admin_ops::writing::{disruption, safe_values, summary};
use anyhow::{Context, Error, bail, ensure};
use application_compose::Source;
use cib_store::{Version, unconfirmed};
use cib_xml::Doc;

use crate::agent_state::AgentState;
use crate::cib::read;
use crate::outcome::{CHANGES_PENDING, DECLINED};
use crate::preview::{Outcome, Preview};
use crate::session::Session;
use crate::update::Rolling;
use crate::with_status;

/// Replaces the sections of the configuration that the file contains, and so deletes what they lack; 'systole
/// import' only adds. Other sections and the state of resource agents are unchanged. Exit status: 0 applied or already up to date, 10 changes pending (dry run),
/// 11 declined.
#[derive(clap::Args)]
#[command(mut_arg("rolling", |arg| arg.conflicts_with("confirm_within")))]
pub(crate) struct Args {
    /// File with a CIB, a <configuration>, one section, one element to add or replace, or a complete
    /// configuration in text format (see 'systole config'); `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    asking: ConfirmOptions,
    #[command(flatten)]
    agent_state: AgentState,
    #[command(flatten)]
    rolling: Rolling,
}

/// Whether to ask for confirmation before the configuration changes.
#[derive(clap::Args)]
pub(crate) struct ConfirmOptions {
    /// Apply without asking for confirmation
    #[arg(long, conflicts_with = "dry_run")]
    pub(crate) yes: bool,
    /// Only show what would change
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Roll back the change after this time, such as 5m, unless 'systole confirm' is run first
    #[arg(long, value_name = "TIME", conflicts_with = "dry_run")]
    confirm_within: Option<String>,
}

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    let file = read(&args.file)?;
    if args.rolling.rolling {
        admin_ops::operate::update::await_earlier_changes(session)?;
    }

    let before = session.cib()?;
    let name = args.file.display();
    let context = || format!("{name} cannot be applied");
    let xml = if is_xml(&file) { Some(read_xml(&args.file, &file)?) } else { None };
    let after = match xml.as_ref().and_then(|xml| xml.roots().next()) {
        Some(root) => with_file(&before, &Doc::from_node(root))
            .map_err(|error| with_status(error, exit::DATAERR)),
        None => text::parse(&before, &file).map_err(|error| with_status(error, exit::CONFIG)),
    };
    let mut after = after.with_context(context)?;
    let mut notes = Notes::on_saved_configuration(&before, &mut after, &args.agent_state);

    // This comes first, because it also explains most refusals.
    if let Some(warning) = deletion_warning(&before, &after) {
        session.warn(&warning);
        if session.json {
            notes.warnings.insert(0, warning);
        }
    }
    if let Some(xml) = &xml {
        xml.validate(&after).context("nothing was changed")?;
        notes.is_validated = true;
    }
    if !session.force {
        match xml {
            Some(_) => completeness::check_xml(&before, &after)?,
            None => completeness::check_text(&before, &after, &file)?,
        }
    }

    let rolling = if args.rolling.rolling { Some(&args.rolling) } else { None };
    preview_and_change(session, &before, &after, &args.asking, notes, rolling)
}

/// Parses a file that has one outermost element.
fn read_xml<'a>(path: &Path, text: &'a str) -> anyhow::Result<XmlFile<'a>> {
    let name = path.display();
    let malformed = |error| refusal(exit::DATAERR, format!("{name} is not a CIB: {error}"));
    let file = XmlFile::parse(text).map_err(malformed)?;

    if let Some(second) = file.roots().nth(1) {
        let reason = format!(
            "{name} cannot be applied: {}: a second outermost element; 'systole import' adds any number of them. To replace several \
             sections, enclose them in <configuration>",
            file.place(second)
        );
        return Err(refusal(exit::DATAERR, reason));
    }
    Ok(file)
}

/// Names the entries that a file deletes by not having them.
fn deletion_warning(before: &Doc, after: &Doc) -> Option<String> {
    const NAMES_MAX: usize = 10;

    let mut names = summary::deleted(before, after);
    if names.is_empty() {
        return None;
    }
    if names.len() > NAMES_MAX {
        let more = names.split_off(NAMES_MAX).len();
        names.push(format!("and {more} more"));
    }
    Some(format!(
        "this deletes what the file does not mention: {}; 'systole import' adds and updates without deleting",
        names.join(", ")
    ))
}

/// Like [`change_cib`], for a configuration that may predate the current agent state.
pub(crate) fn restore(
    session: &mut Session,
    before: &Doc,
    mut after: Doc,
    asking: &ConfirmOptions,
    agent_state: &AgentState,
) -> anyhow::Result<i32> {
    let warnings = expected_data::describe(before, &after);
    let left_alone = agent_state.keep(before, &mut after);
    let notes = Notes { left_alone, warnings, ..Notes::default() };
    preview_and_change(session, before, &after, asking, notes, None)
}

/// Changes the CIB from `before` to `after`, after preview and confirmation. Returns the exit status, see
/// [`Args`].
pub(crate) fn change_cib(
    session: &mut Session,
    before: &Doc,
    after: &Doc,
    asking: &ConfirmOptions,
) -> anyhow::Result<i32> {
    preview_and_change(session, before, after, asking, Notes::default(), None)
}

/// What a preview shows beside the change of the CIB.
#[derive(Default)]
pub(crate) struct Notes {
    /// Changes that are skipped because they affect state owned by resource agents.
    pub(crate) left_alone: Vec<String>,
    /// Changes outside the CIB.
    pub(crate) changes: Vec<String>,
    pub(crate) warnings: Vec<String>,
    /// An application whose secrets must be stored first.
    pub(crate) application: Option<Source>,
    /// Whether the reader of an XML file has checked the result against the schema.
    pub(crate) is_validated: bool,
}

impl Notes {
    /// Keeps the state in `after` that a file from an earlier time or another cluster must not bring back.
    pub(crate) fn on_saved_configuration(
        before: &Doc,
        after: &mut Doc,
        agent_state: &AgentState,
    ) -> Notes {
        admin_ops::operate::update::keep_digests(before, after);
        let warnings = expected_data::describe(before, after);
        let left_alone = agent_state.keep(before, after);
        Notes { left_alone, warnings, ..Notes::default() }
    }
}

/// Previews the change from `before` to `after`, asks for confirmation, and applies it, as a rolling update if
/// `rolling` is given. Returns the exit status, see [`Args`].
pub(crate) fn preview_and_change(
    session: &mut Session,
    before: &Doc,
    after: &Doc,
    asking: &ConfirmOptions,
    notes: Notes,
    rolling: Option<&Rolling>,
) -> anyhow::Result<i32> {
    if let Some(time) = &asking.confirm_within {
        session.ensure_live()?;
        // Only validate the time here. The period begins after the prompt.
        period_of(time)?;
        ensure!(
            unconfirmed::holder(before).is_none(),
            "nothing was changed: an earlier change is still awaiting confirmation; keep it with 'systole \
             confirm', or wait until it is rolled back"
        );
    }

    let mut after = after.clone();
    let mut lacking = Vec::new();
    if session.is_live() {
        passwords::keep_stored(before, &mut after);
        // An application brings its own.
        if notes.application.is_none() {
            lacking = secrets::lacking(before, &after);
        }
    }
    let safe_values = safe_values::add(before, &mut after)?;
    let after = &after;

    let mut preview = match rolling {
        Some(rolling) => rolling.preview(session, before, after)?,
        None => Preview::of(session, before, after)?
            .with(&[], &admin_ops::writing::preview::doubtful_starts(session, after)?),
    };
    preview = preview.with(&notes.changes, &notes.warnings);
    preview = preview.with(&[], &lacking).with(&[], &safe_values);
    preview.left_alone = notes.left_alone;
    if preview.outcome == Outcome::NothingToDo {
        preview.tell(session.json);
        return Ok(0);
    }

    if !notes.is_validated {
        ensure_valid(session, before, after)?;
    }
    preview.warnings.splice(..0, session.check(before, after)?);
    preview.warnings.extend(admin_ops::judge::faults::resilience::warnings(session, before, after));
    if asking.dry_run {
        preview.tell(session.json);
        return Ok(CHANGES_PENDING);
    }

    if session.is_live() && !session.force && rolling.is_none() {
        disruption::ensure_none(session, before, after)?;
    }
    if !asking.yes && !is_confirmed(session, &preview)? {
        return Ok(DECLINED);
    }

    match rolling {
        Some(rolling) => apply_rolling(session, before, after, asking, preview, rolling)?,
        None => apply_at_once(session, before, after, asking, preview, notes.application.as_ref())?,
    }
    Ok(0)
}

fn ensure_valid(session: &mut Session, before: &Doc, after: &Doc) -> anyhow::Result<()> {
    let problems = admin_ops::writing::preview::schema_problems_of_change(session, before, after)?;
    if !problems.is_empty() {
        let reason = format!("nothing was changed: {}", problems.join("; "));
        return Err(ErrorKind::Invalid.error(reason));
    }
    Ok(())
}

/// Applies a confirmed change as a rolling update.
fn apply_rolling(
    session: &mut Session,
    before: &Doc,
    after: &Doc,
    asking: &ConfirmOptions,
    mut preview: Preview,
    rolling: &Rolling,
) -> anyhow::Result<()> {
    // Without --yes, the prompt has already shown the preview.
    if asking.yes && !session.json {
        preview.print();
    }

    rolling.run(session, &|cib| {
        ensure_unchanged(before, cib)?;
        let mut wanted = admin_ops::writing::preview::after(cib, &difference(before, after))?;
        Version::of(cib).write(&mut wanted);
        Ok(wanted)
    })?;

    if session.json {
        preview.outcome = Outcome::Applied;
        preview.tell(true);
    }
    Ok(())
}

/// Applies a confirmed change in one write, after storing the secrets of `application`.
fn apply_at_once(
    session: &mut Session,
    before: &Doc,
    after: &Doc,
    asking: &ConfirmOptions,
    mut preview: Preview,
    application: Option<&Source>,
) -> anyhow::Result<()> {
    let period = asking.confirm_within.as_deref().map(period_of).transpose()?;
    let cib = session.cib()?;
    let stored = match application {
        Some(source) => Some(Stored::store(session, source)?),
        None => None,
    };

    let mut after = after.clone();
    if period.is_some() {
        session.stash_new_passwords(before, &mut after);
    }
    let after = &after;

    let result = session.change_with_consent(cib, &mut |cluster, cib| {
        ensure_unchanged(before, cib)?;
        let Some(period) = period else { return Ok(difference(before, after)) };
        let until = end_of(cluster.dc_time()?, period);
        unconfirmed::change(before, after, period, &until).map_err(Error::msg)
    });
    if let Some(stored) = stored {
        stored.conclude(session, result.is_ok());
    }
    result?;

    preview.outcome = Outcome::Applied;
    if asking.yes {
        preview.tell(session.json);
    } else {
        outln!("Applied.");
    }
    if let Some(period) = period {
        let until = end_of(Date::now(), period);
        progress!(
            session.json,
            "This change will be rolled back at {until} unless you run 'systole confirm' first."
        );
    }
    Ok(())
}

/// The value of `--confirm-within`.
fn period_of(text: &str) -> anyhow::Result<Duration> {
    let now = Date::now();
    let seconds = placement::after(now, text)?.epoch().saturating_sub(now.epoch());
    Ok(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

fn end_of(start: Date, period: Duration) -> String {
    Date::local(start.epoch().saturating_add_unsigned(period.as_secs())).text(true)
}

/// Shows a preview, and asks whether to go on.
pub(crate) fn is_confirmed(session: &Session, preview: &Preview) -> anyhow::Result<bool> {
    if session.json || !std::io::stdin().is_terminal() {
        bail!("not a terminal: use --yes to apply or --dry-run to preview");
    }
    preview.print();

    let is_confirmed = prompt_yes_no("\nApply this?")?;
    if !is_confirmed {
        outln!("Nothing was changed.");
    }
    Ok(is_confirmed)
}

fn ensure_unchanged(before: &Doc, cib: &Doc) -> anyhow::Result<()> {
    // Ignore the status section, which changes constantly.
    if Version::of(cib).config() != Version::of(before).config() {
        let reason =
            "the configuration was changed concurrently; nothing was applied, so try again";
        return Err(ErrorKind::Outdated.error(reason));
    }
    Ok(())
}

/// Confirms the pending change, which cancels its rollback.
pub(crate) fn confirm(session: &mut Session) -> anyhow::Result<()> {
    session.change_as(&|cib| delete(cib, unconfirmed::PATH, "change awaiting confirmation"))
}

/// Prompts for confirmation. Anything but yes means no.
pub(crate) fn prompt_yes_no(question: &str) -> anyhow::Result<bool> {
    out!("{question} [y/N] ");
    if admin_base::print::stdout_is_closed() {
        return Ok(false); // nobody has seen the question
    }
    let mut answer = String::new();
    common_fs::bounded::read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}

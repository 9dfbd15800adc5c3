//! `systole import`: adds XML, or another program's configuration.

use std::path::PathBuf;

use admin_import::ImportState;
use admin_ops::workloads::application;
use admin_ops::writing::needs::Authority;
use application_compose::{Options as ComposeOptions, Purpose, Source};
use cib_xml::{Doc, Style};
use clap::ValueEnum;

use crate::agent_state::AgentState;
use crate::apply::{ConfirmOptions, Notes, preview_and_change};
use crate::cib::as_json;
use crate::session::Session;
use crate::{print_json, warn};

/// Adds the contents of the file to the configuration, after previewing the effects. Nothing is deleted. A
/// definition replaces the one with the same id; pcs and crm commands behave as in those tools. Exit status: 0 imported or
/// already up to date, 10 changes pending (dry run), 11 declined.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// XML (elements, sections or a whole CIB), a Compose file, the output of 'crm configure show' or 'pcs config',
    /// or a script with 'pcs' or 'crm configure' commands; `-` for standard input
    file: PathBuf,
    /// Input format (default: detected from the content)
    #[arg(long, value_enum)]
    format: Option<Format>,
    #[command(flatten)]
    compose: Compose,
    /// Only print the result as XML, without a cluster
    #[arg(long, conflicts_with_all = ["yes", "dry_run", "confirm_within"])]
    print: bool,
    #[command(flatten)]
    asking: ConfirmOptions,
}

/// The options for a Compose file.
#[derive(clap::Args)]
pub(crate) struct Compose {
    /// For a Compose file: the container engine (default: the application's, or else podman, unless only docker is installed)
    #[arg(long, value_enum)]
    engine: Option<Engine>,
    /// For a Compose file: the directory for named volumes (default: the application's, or else /srv)
    #[arg(long, value_name = "DIRECTORY")]
    volumes: Option<PathBuf>,
    /// For a Compose file: the name of the application (default: as chosen by Compose)
    #[arg(long, value_name = "NAME")]
    project: Option<String>,
}

impl Compose {
    pub(crate) fn options(&self, purpose: Purpose) -> ComposeOptions {
        let engine = self.engine.map(|engine| match engine {
            Engine::Podman => application_compose::Engine::Podman,
            Engine::Docker => application_compose::Engine::Docker,
        });
        ComposeOptions {
            purpose,
            engine,
            volumes: self.volumes.clone(),
            project: self.project.clone(),
            overrides: None,
            is_discovered: false,
            one_off: None,
            replicated: None,
            survey: Some(application_compose::Engines::of_this_host),
            pull: false,
            has_tag_moved: None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Format {
    /// A file for Docker Compose or podman-compose
    Compose,
    /// Output of 'crm configure show', or 'crm configure' commands
    Crm,
    /// pcs commands
    Pcs,
    /// Output of 'pcs config'
    PcsConfig,
}

#[derive(Clone, Copy, ValueEnum)]
enum Engine {
    Podman,
    Docker,
}

impl Args {
    pub(crate) fn needs_cluster(&self) -> bool {
        !self.print
    }
}

fn read(args: &Args, found: ImportState) -> anyhow::Result<ImportState> {
    let format = args.format.map(|format| match format {
        Format::Compose => admin_import::Format::Compose,
        Format::Crm => admin_import::Format::Crm,
        Format::Pcs => admin_import::Format::Pcs,
        Format::PcsConfig => admin_import::Format::PcsConfig,
    });
    admin_import::read(found, &args.file, format, &args.compose.options(Purpose::Import))
}

/// Prints the imported configuration.
pub(crate) fn print(args: &Args, json: bool) -> anyhow::Result<()> {
    let mut found = read(args, ImportState::without_cluster())?;
    let cib = found.finish(None)?;
    found.notes.iter().for_each(|note| warn(json, note));
    if found.application.as_ref().is_some_and(|source| !source.secrets.is_empty()) {
        warn(
            json,
            "the environment and files of the services are secrets, which only an import without --print stores",
        );
    }
    if json {
        found.steps.iter().for_each(|step| progress!(json, "next step: {step}"));
        print_json(&as_json(cib.root()));
    } else {
        found.steps.iter().for_each(|step| errln!("next step: {step}"));
        admin_base::print::print_data(&(cib.root().to_xml(Style::Pretty) + "\n"));
    }
    Ok(())
}

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    let before = session.cib()?;
    let mut target = ImportState::in_cluster(&before, session.info()?);
    target.is_file = !session.is_live();

    let mut found = read(args, target)?;
    let mut after = found.finish(Some(&before))?;
    found.notes.iter().for_each(|note| session.warn(note));
    if found.is_incomplete && !session.force {
        return Err(admin_ops::ErrorKind::Invalid.error(
            "nothing was imported, because a part of the file would be skipped. Correct or remove what the warnings \
             name, or import the rest with --force",
        ));
    }

    let mut notes = match found.application.take() {
        Some(source) => notes_on_application(session, source, &before, &mut after)?,
        None if found.is_xml => {
            Notes::on_saved_configuration(&before, &mut after, &AgentState::KEPT)
        }
        None => Notes::default(),
    };
    notes.is_validated = found.is_xml;
    let status = preview_and_change(session, &before, &after, &args.asking, notes, None)?;

    if !found.steps.is_empty() {
        progress!(session.json, "Next steps:\n  {}", found.steps.join("\n  "));
    }
    Ok(status)
}

fn notes_on_application(
    session: &mut Session,
    mut source: Source,
    before: &Doc,
    after: &mut Doc,
) -> anyhow::Result<Notes> {
    application::ensure_supported(session)?;
    session.authority = Authority::OfApplication(source.name.clone());

    application::examine_nodes(session, &mut source)?;
    if !session.force {
        application::ensure_nothing_is_left_behind(&source)?;
    }

    let mut warnings = application::data_left_behind(before, after, &source);
    warnings.extend_from_slice(&source.left_behind);
    let mut notes = Notes { changes: source.changes.clone(), warnings, ..Notes::default() };

    if session.is_live() {
        application::order_imported_data(before, after, &source);
    }
    if application::can_store_secrets(session)? {
        notes.application = Some(source);
    } else if !source.secrets.is_empty() {
        application::put_into_cib(after, &source);
        let reason = "secrets need a running cluster with an encrypted ring";
        notes.warnings.push(format!(
            "the environment and files of the services are in the CIB itself, because {reason}"
        ));
    }
    Ok(notes)
}

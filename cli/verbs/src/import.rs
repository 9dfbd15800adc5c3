//! `systole import`: imports another program's configuration.

use std::path::{Path, PathBuf};

use admin_import::{ComposeOptions, ImportState};
use anyhow::Context;
use cib_xml::Style;
use clap::ValueEnum;
use common_fs::durable::{self, Access};

use crate::apply::{ConfirmOptions, Notes, preview_and_change};
use crate::cib::as_json;
use crate::session::Session;
use crate::{print_json, warn};

/// Adds the contents of the file to the configuration, after previewing the effects. A definition replaces
/// the one with the same name; pcs and crm commands behave as in those tools. Exit status: 0 imported or
/// already up to date, 10 changes pending (dry run), 11 declined.
#[derive(clap::Args)]
pub(crate) struct Args {
    /// A Compose file, the output of 'crm configure show' or 'pcs config', or a script with 'pcs' or
    /// 'crm configure' commands; `-` for standard input
    file: PathBuf,
    /// Input format (default: detected from the content)
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// For a Compose file: the container engine
    #[arg(long, value_enum, default_value_t = Engine::Podman)]
    engine: Engine,
    /// For a Compose file: the directory for named volumes, on storage that moves with the services
    #[arg(long, value_name = "DIRECTORY", default_value = "/srv")]
    volumes: PathBuf,
    /// For a Compose file: the prefix of all names (default: as chosen by Compose)
    #[arg(long, value_name = "NAME")]
    project: Option<String>,
    /// Only print the result as XML, without a cluster
    #[arg(long, conflicts_with_all = ["yes", "dry_run", "confirm_within"])]
    print: bool,
    #[command(flatten)]
    asking: ConfirmOptions,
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
    let engine = match args.engine {
        Engine::Podman => admin_import::Engine::Podman,
        Engine::Docker => admin_import::Engine::Docker,
    };
    let compose =
        ComposeOptions { engine, volumes: args.volumes.clone(), project: args.project.clone() };
    admin_import::read(found, &args.file, format, &compose)
}

/// Prints the imported configuration.
pub(crate) fn print(args: &Args, json: bool) -> anyhow::Result<()> {
    let mut found = read(args, ImportState::without_cluster())?;
    let cib = found.finish(None)?;
    found.notes.iter().for_each(|note| warn(json, note));
    for (path, _) in &found.files {
        let path = path.display();
        warn(json, &format!("a resource needs {path}, which is not written with --print"));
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
    let mut found = read(args, ImportState::in_cluster(&before, session.info()?))?;
    let after = found.finish(Some(&before))?;
    found.notes.iter().for_each(|note| session.warn(note));

    found.files.retain(|(path, text)| !common_fs::read(path).is_ok_and(|old| old == *text));
    let notes = notes_on_files(&found.files);
    let status = preview_and_change(session, &before, &after, &args.asking, notes, None)?;
    if status == 0 && !args.asking.dry_run {
        for (path, text) in &found.files {
            write(path, text)?;
        }
    }

    if !found.steps.is_empty() {
        progress!(session.json, "Next steps:\n  {}", found.steps.join("\n  "));
    }
    Ok(status)
}

/// Names the files that will change, but not their contents, which may be passwords.
fn notes_on_files(files: &[(PathBuf, String)]) -> Notes {
    let mut notes = Notes::default();
    for (path, _) in files {
        let shown = path.display();
        if path.exists() {
            notes.changes.push(format!("replace {shown} on this node"));
            notes.warnings.push(format!(
                "running containers and other nodes keep the old {shown}: copy the new file to all nodes, then \
                 restart its service with 'systole resource restart'. A rollback or undo does not restore the file"
            ));
        } else {
            notes.changes.push(format!("create {shown} on this node"));
        }
    }
    notes
}

/// Writes an owner-only file. Scripts are world-readable for the container's user, who does not need to
/// traverse the private directory.
fn write(path: &Path, text: &str) -> anyhow::Result<()> {
    let mode = if path.extension().is_some_and(|end| end == "sh") { 0o644 } else { 0o600 };
    let directory = path.parent().unwrap_or(Path::new("/"));
    let created = durable::create_directories(directory, 0o700);
    created.and_then(|()| durable::replace(path, text.as_bytes(), Access::Mode(mode))).with_context(
        || format!("the configuration was changed, but {} cannot be written", path.display()),
    )
}

//! `app run` before the first deployment, as installation guides use it to create a schema or a key.

use std::path::PathBuf;
use std::time::Duration;

use admin_import::{Format, ImportState};
use admin_ops::ErrorKind;
use admin_ops::workloads::application::{self, Plan, Settings};
use admin_ops::workloads::volume;
use anyhow::Context;
use application_compose::{OneOff, Purpose};
use clap::Args;
use common_text::single_line;

use crate::import::Compose;
use crate::session::Session;

#[derive(Args)]
#[group(id = "first_run")]
pub(crate) struct Options {
    /// Before the first deployment: read these Compose files (default: as 'app deploy')
    #[arg(short = 'f', long = "compose-file", value_name = "FILE")]
    files: Vec<PathBuf>,
    #[command(flatten)]
    compose: Compose,
    /// Start nothing that the service depends on; after the first deployment, nothing is started anyway
    #[arg(long)]
    no_deps: bool,
}

/// If the application does not exist, deploys what the service depends on, and the other services without replicas.
pub(super) fn provide(
    session: &mut Session,
    name: &str,
    service: &str,
    options: Options,
) -> anyhow::Result<()> {
    let before = session.cib()?;
    let mut reading = options.compose.options(Purpose::Deploy);
    let mut files = options.files;

    if application::names(&before).iter().any(|known| known == name) {
        let has_settings =
            reading.engine.is_some() || reading.volumes.is_some() || reading.project.is_some();
        if has_settings || !files.is_empty() {
            session.warn(&format!("{name} is deployed, so no Compose file is read"));
        }
        return Ok(());
    }

    if files.is_empty() {
        reading.is_discovered = true;
        files = application_compose::compose_files()?;
    }
    let Some((file, overrides)) = files.split_first() else { return Ok(()) };
    reading.overrides = Some(overrides.to_vec());
    reading.one_off = Some(OneOff { service: service.to_owned(), with_needs: !options.no_deps });

    let found = ImportState::in_cluster(&before, session.info()?);
    let mut found = admin_import::read(found, file, Some(Format::Compose), &reading)?;
    let mut source = found.application.clone().context("the file defines no application")?;
    if source.name != name {
        return Err(ErrorKind::NotFound.error(format!(
            "there is no application {name}, and {} defines {}; use that name, or --project {name}",
            file.display(),
            source.name
        )));
    }
    if !volume::shortfalls(&before, &source.volumes).is_empty() {
        let reason =
            "the replicated volumes do not exist yet; create them with 'systole volume create'";
        return Err(ErrorKind::Refused.error(reason));
    }

    application::examine_nodes(session, &mut source)?;
    let imported = found.finish(Some(&before))?;
    let settings = Settings { force: session.force, ..Settings::default() };
    let plan = Plan::deployment(&before, &imported, source, &settings)?;
    session.authority = plan.authority();
    let warnings = session.check(&before, &plan.after)?;
    for warning in found.notes.iter().chain(&plan.warnings).chain(&warnings) {
        session.warn(warning);
    }

    // Standard output belongs to the command.
    let json = session.json;
    let policy = session.consent(Duration::ZERO);
    application::run(session, &plan, policy, false, &mut |step| {
        if !json {
            errln!("{}", single_line(step));
        }
    })?;
    Ok(())
}

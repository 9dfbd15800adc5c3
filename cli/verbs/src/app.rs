//! `systole app`: applications from Compose files.

mod command;
mod first_run;
mod ssh;
mod status;

use std::path::PathBuf;
use std::time::Duration;

use admin_import::{Format, ImportState};
use admin_ops::ErrorKind;
use admin_ops::operate::update;
use admin_ops::workloads::application::{self, Plan, Settings, Target};
use admin_ops::workloads::volume;
use admin_ops::writing::preview;
use admin_ops::writing::transaction::Transaction;
use anyhow::Context;
use application_compose::{Options as ComposeOptions, Purpose, Replication};
use cib_xml::Doc;
use clap::{Args, Subcommand};
use common_text::single_line;

use crate::apply::is_confirmed;
use crate::import::Compose;
use crate::outcome::{CHANGES_PENDING, DECLINED};
use crate::preview::{Outcome, Preview};
use crate::print_done;
use crate::resource::logs::Selection;
use crate::session::Session;

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Make the cluster run a Compose file, and roll back if a service does not become healthy
    ///
    /// Exit status: 0 deployed or already up to date, 10 changes pending (dry run), 11 declined.
    Deploy {
        /// The Compose file; `-` for standard input (default: those in COMPOSE_FILE, or compose.yaml or
        /// docker-compose.yml in this directory). A file with such a name is read with its override file
        file: Option<PathBuf>,
        /// Read exactly these Compose files; each overrides the previous ones
        #[arg(short = 'f', long = "compose-file", value_name = "FILE", conflicts_with = "file")]
        files: Vec<PathBuf>,
        #[command(flatten)]
        compose: Compose,
        /// Let the application fail over with its data: put all that the file does not place otherwise on a new
        /// replicated volume of this size, such as 20G, or on this storage resource. Existing data is copied, and
        /// later deployments remember the choice
        #[arg(long, value_name = "SIZE|STORAGE", conflicts_with = "volumes")]
        replicated: Option<Replication>,
        /// Ask the registry for all images, also if their names are unchanged
        #[arg(long)]
        pull: bool,
        #[command(flatten)]
        options: Options,
    },
    /// Print the Compose file that an application runs, with secrets masked
    ///
    /// The output can be edited and deployed on any node: a masked variable keeps its value.
    Config {
        /// Name of the application
        name: String,
    },
    /// List the applications
    List,
    /// Show the services, replicas and revisions of an application; fail if a service lacks a replica
    Status {
        /// Name of the application
        name: String,
    },
    /// Show the output of an application's containers on all nodes
    Logs {
        /// Name of the application
        name: String,
        /// Only these services
        services: Vec<String>,
        #[command(flatten)]
        selection: Selection,
    },
    /// Restart the services of an application in new containers, one replica at a time
    Restart {
        /// Name of the application
        name: String,
        /// Only these services
        services: Vec<String>,
    },
    /// Stop the services of an application until they are started or deployed again
    Stop {
        /// Name of the application
        name: String,
        /// Only these services
        services: Vec<String>,
    },
    /// Start the stopped services of an application; jobs do not run
    Start {
        /// Name of the application
        name: String,
        /// Only these services
        services: Vec<String>,
    },
    /// Run a command in the container of a service, on whichever node that is
    ///
    /// Input, a terminal and more than 64 KiB of output need root, on that node or with ssh to it. Exit status: that
    /// of the command.
    Exec {
        #[command(flatten)]
        options: command::Options,
        /// The number of the replica, from 0 (default: the first one that runs)
        #[arg(long, value_name = "NUMBER")]
        replica: Option<usize>,
        /// The program and its arguments
        #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
        words: Vec<String>,
    },
    /// Run a command in a new container with the image, environment, volumes and networks of a service
    ///
    /// Input, a terminal and more than 64 KiB of output need root, on that node or with ssh to it. Exit status: that
    /// of the command.
    Run {
        #[command(flatten)]
        options: command::Options,
        /// Run this program instead of the service's entrypoint
        #[arg(long, value_name = "PROGRAM")]
        entrypoint: Option<String>,
        /// Remove the container afterwards, which is always done
        #[arg(long)]
        rm: bool,
        #[command(flatten)]
        first_run: first_run::Options,
        /// The program and its arguments (default: the service's command)
        #[arg(trailing_var_arg = true, value_name = "COMMAND")]
        words: Vec<String>,
    },
    /// Return to an earlier revision, with its environment and files; jobs do not run
    Rollback {
        /// Name of the application
        name: String,
        /// The revision (default: the latest one that differs from what runs)
        #[arg(long, value_name = "NUMBER")]
        to: Option<u64>,
        #[command(flatten)]
        options: Options,
    },
    /// Stop and delete the services of an application; their data is kept
    Remove {
        /// Name of the application
        name: String,
        #[command(flatten)]
        options: Options,
    },
}

#[derive(Args, Clone)]
pub(crate) struct Options {
    /// Go on without asking for confirmation
    #[arg(long, conflicts_with = "dry_run")]
    yes: bool,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    /// How long each replica must stay healthy (default: 10s)
    #[arg(long, value_name = "TIME")]
    healthy_time: Option<String>,
    /// Time limit for pulling images, and for each replica (default: 5min, or what its health check allows)
    #[arg(long, value_name = "TIME")]
    deadline: Option<String>,
    /// Return once the cluster has begun
    #[arg(long)]
    detach: bool,
}

impl Options {
    fn settings(&self, session: &Session) -> Settings {
        let rolling = update::Settings {
            healthy_time: self.healthy_time.clone(),
            deadline: self.deadline.clone(),
            pause_after_first: false,
        };
        Settings { rolling, force: session.force }
    }
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<i32> {
    if let Verb::Status { name } | Verb::Restart { name, .. } | Verb::Start { name, .. } = &verb {
        for warning in application::ineffective_changes(session, name) {
            session.warn(&warning);
        }
    }

    match verb {
        Verb::Deploy { file, files, compose, replicated, pull, options } => {
            let settings = options.settings(session);
            let reading = ComposeOptions {
                replicated,
                pull,
                has_tag_moved: Some(application_compose::has_tag_moved),
                ..compose.options(Purpose::Deploy)
            };
            deploy(session, file, files, reading, &settings, &options)
        }
        Verb::Config { name } => status::config(session, &name),
        Verb::List => status::list(session),
        Verb::Status { name } => status::show(session, &name),
        Verb::Logs { name, services, selection } => {
            let node = selection.node.as_deref();
            selection.print(session, &|session, count| {
                application::logs(session, &name, &services, node, count)
            })?;
            Ok(0)
        }
        Verb::Restart { name, services } => restart(session, &name, &services),
        Verb::Stop { name, services } => {
            let transaction = Transaction::new(session.consent(Duration::ZERO));
            let timeout = session.wait_for_services(crate::resource::RESTART_TIMEOUT)?;
            let ids = application::stop(session, &transaction, &name, &services, timeout)?;
            Ok(report(session, "stopped", "Stopped", &ids))
        }
        Verb::Start { name, services } => {
            let transaction = Transaction::new(session.consent(Duration::ZERO));
            let timeout = session.wait_for_services(crate::resource::RESTART_TIMEOUT)?;
            let ids = application::start(session, &transaction, &name, &services, timeout)?;
            Ok(report(session, "started", "Started", &ids))
        }
        Verb::Exec { options, replica, words } => {
            command::run(session, &options, Target::Replica(replica), None, &words)
        }
        Verb::Run { options, entrypoint, rm: _, first_run, words } => {
            first_run::provide(session, &options.name, &options.service, first_run)?;
            command::run(session, &options, Target::NewContainer, entrypoint.as_deref(), &words)
        }
        Verb::Rollback { name, to, options } => {
            let before = session.cib()?;
            let plan = Plan::rollback(&before, &name, to, &options.settings(session))?;
            carry_out(session, &before, &plan, &options)
        }
        Verb::Remove { name, options } => {
            let before = session.cib()?;
            let plan = Plan::removal(&before, &name, &options.settings(session))?;
            carry_out(session, &before, &plan, &options)
        }
    }
}

fn deploy(
    session: &mut Session,
    file: Option<PathBuf>,
    files: Vec<PathBuf>,
    mut reading: ComposeOptions,
    settings: &Settings,
    options: &Options,
) -> anyhow::Result<i32> {
    let file = match file {
        Some(file) => file,
        None => {
            reading.is_discovered = files.is_empty();
            let mut files =
                if files.is_empty() { application_compose::compose_files()? } else { files };
            if files.is_empty() {
                let reason = "this directory has no compose.yaml; name the Compose file";
                return Err(ErrorKind::Usage.error(reason));
            }
            reading.overrides = Some(files.split_off(1));
            files.remove(0)
        }
    };

    let read = |session: &mut Session| -> anyhow::Result<(Doc, ImportState)> {
        let cib = session.cib()?;
        let found = ImportState::in_cluster(&cib, session.info()?);
        let mut found = admin_import::read(found, &file, Some(Format::Compose), &reading)?;
        if let Some(source) = &mut found.application {
            application::examine_nodes(session, source)?;
        }
        Ok((cib, found))
    };
    let (mut before, mut found) = read(session)?;

    let volumes =
        found.application.as_ref().map(|source| source.volumes.clone()).unwrap_or_default();
    let changes = volume::shortfalls(&before, &volumes);
    let mut warned = Vec::new();
    let mut options = options.clone();
    if !changes.is_empty() {
        ensure_data_is_kept(&before, &mut found, settings)?;
        // Some of these notes are gone once a volume exists.
        warned = std::mem::take(&mut found.notes);
        for note in &warned {
            session.warn(note);
        }

        let mut preview = preview_volumes(session, &before, &mut found, changes, settings)?;
        // A real deployment asks the nodes in its first step.
        if options.dry_run {
            preview.warnings.extend(volume::rehearse(session, &volumes)?);
        }
        if let Some(status) = provide_volumes(session, &volumes, &preview, &options)? {
            return Ok(status);
        }
        // If the preview has had the services, they are confirmed too.
        options.yes |= !preview.effects.is_empty();
        (before, found) = read(session)?;
    }

    let imported = found.finish(Some(&before))?;
    for note in found.notes.iter().filter(|note| !warned.contains(note)) {
        session.warn(note);
    }

    let source = found.application.take().context("the file defines no application")?;
    let plan = Plan::deployment(&before, &imported, source, settings)?;
    carry_out(session, &before, &plan, &options)
}

/// The plan would refuse this too, but only after the volumes have been created.
fn ensure_data_is_kept(
    before: &Doc,
    found: &mut ImportState,
    settings: &Settings,
) -> anyhow::Result<()> {
    let imported = found.finish(Some(before))?;
    let source = found.application.as_ref().context("the file defines no application")?;
    if settings.force {
        return Ok(());
    }

    let reasons = application::data_left_behind(before, &imported, source);
    if reasons.is_empty() {
        return application::ensure_nothing_is_left_behind(source);
    }
    Err(ErrorKind::Refused.error(format!(
        "nothing was changed: {}. Name the present directory in the volume's x-systole.path, or copy the data \
         to the new one on this node and use --force",
        reasons.join("; ")
    )))
}

/// The preview of a deployment whose volumes have yet to be created or grown.
fn preview_volumes(
    session: &mut Session,
    before: &Doc,
    found: &mut ImportState,
    changes: Vec<String>,
    settings: &Settings,
) -> anyhow::Result<Preview> {
    let mut preview = Preview { changes, outcome: Outcome::Outstanding, ..Preview::default() };
    let source = found.application.clone().context("the file defines no application")?;
    // The other volumes stop their users when they are created, which changes the plan.
    if source.relocation.is_none() || source.volumes.len() > 1 {
        preview
            .warnings
            .push("the services' changes are planned once the volumes exist".to_owned());
        return Ok(preview);
    }

    let plan = Plan::deployment(before, &found.finish(Some(before))?, source, settings)?;
    session.authority = plan.authority();
    preview.warnings = session.check(before, &plan.after)?;
    let forecast = plan.forecast(session);
    preview.changes.extend(plan.changes);
    preview.effects = plan.effects;
    preview
        .effects
        .extend(forecast.iter().map(|line| format!("Forecast, if the volume is healthy: {line}")));
    preview.warnings.extend(plan.warnings);
    Ok(preview)
}

/// Returns an exit status if the deployment ends here.
fn provide_volumes(
    session: &mut Session,
    volumes: &[volume::New],
    preview: &Preview,
    options: &Options,
) -> anyhow::Result<Option<i32>> {
    if options.dry_run {
        preview.tell(session.json);
        return Ok(Some(CHANGES_PENDING));
    }
    if !options.yes && !is_confirmed(session, preview)? {
        return Ok(Some(DECLINED));
    }

    let json = session.json;
    let policy = session.consent(Duration::ZERO);
    volume::provide(session, volumes, policy, &mut |step| {
        progress!(json, "{}", single_line(step))
    })?;
    Ok(None)
}

fn carry_out(
    session: &mut Session,
    before: &Doc,
    plan: &Plan,
    options: &Options,
) -> anyhow::Result<i32> {
    let mut preview = Preview {
        changes: plan.changes.clone(),
        effects: plan.effects.clone(),
        warnings: plan.warnings.clone(),
        ..Preview::default()
    };
    if !plan.has_work() && !options.dry_run {
        application::revive(session, plan)?;
        for warning in application::ensure_running(session, plan)? {
            session.warn(&warning);
        }
    }
    if !plan.has_work() || (options.dry_run && plan.changes.is_empty()) {
        preview.tell(session.json);
        return Ok(0);
    }

    let problems = preview::schema_problems(&plan.after);
    if !problems.is_empty() {
        return Err(
            ErrorKind::Invalid.error(format!("nothing was changed: {}", problems.join("; ")))
        );
    }
    session.authority = plan.authority();
    preview.warnings.extend(session.check(before, &plan.after)?);
    if !plan.changes.is_empty() {
        preview
            .effects
            .extend(plan.forecast(session).iter().map(|line| format!("Forecast: {line}")));
    }

    preview.outcome = Outcome::Outstanding;
    if options.dry_run {
        preview.tell(session.json);
        return Ok(CHANGES_PENDING);
    }
    // The cluster may only have to record the project's files.
    let has_effect = !plan.changes.is_empty() || !plan.effects.is_empty();
    if has_effect && !options.yes && !is_confirmed(session, &preview)? {
        return Ok(DECLINED);
    }
    if options.yes && !session.json {
        preview.print();
    }

    let json = session.json;
    let policy = session.consent(Duration::ZERO);
    application::revive(session, plan)?;
    let result = application::run(session, plan, policy, options.detach, &mut |step| {
        progress!(json, "{}", single_line(step))
    });
    application::remove_unused(session, before);
    let mut deployed = result?;
    if !options.detach {
        deployed.warnings.extend(application::ensure_running(session, plan)?);
    }

    if json {
        preview.warnings.extend(deployed.warnings);
        preview.outcome = Outcome::Applied;
        preview.tell(true);
    } else {
        for warning in &deployed.warnings {
            session.warn(warning);
        }
        outln!("{}.", single_line(&deployed.summary));
        if !options.detach && !plan.changes.is_empty() {
            for line in plan.closing_forecast(session, before) {
                outln!("Forecast: {}.", single_line(&line));
            }
        }
    }
    Ok(0)
}

fn restart(session: &mut Session, name: &str, services: &[String]) -> anyhow::Result<i32> {
    let json = session.json;
    let policy = session.consent(Duration::ZERO);
    let mut on_step = |step: &str| progress!(json, "{}", single_line(step));
    let timeout = session.wait_for_services(crate::resource::RESTART_TIMEOUT)?;
    let ids = application::restart(session, name, services, timeout, policy, &mut on_step)?;
    Ok(report(session, "restarted", "Restarted", &ids))
}

/// Prints what was done to these services, and returns the exit status.
fn report(session: &Session, outcome: &str, verb: &str, ids: &[String]) -> i32 {
    let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
    print_done(session.json, outcome, &ids, &format!("{verb} {}.", ids.join(", ")));
    0
}

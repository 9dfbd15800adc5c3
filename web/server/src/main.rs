//! `systole-web`: HTTP access to the cluster for users, programs, load balancers and Prometheus.
//!
//! It runs as an unprivileged process and reaches the daemon only through its socket ([`daemon`]). Each
//! request impersonates the logged-in user ([`access`]), so the CIB's ACLs determine what that user may see
//! and change. Queries and actions reuse the code of the `systole` verbs (`admin/ops`).
//!
//! ```text
//! connections ── router ──┬── pages     HTML for browsers
//!  TLS, limits            ├── api       /api/v1: JSON, described by /api/v1/openapi.json
//!                         ├── health    for load balancers, without login
//!                         └── metrics   for Prometheus
//! ```
//!
//! In the background it polls other clusters for their status ([`clusters`]) and exports this cluster's
//! transitions to a collector ([`traces`]).
//!
//! # Adding pages
//!
//! A page is a handler in [`pages`], which is merged into the router by `pages::routes`. It can use:
//!
//! - `user: access::User` for the logged-in user, or `Result<access::User, Problem>` to redirect other
//!   visitors to the login form. Forms need no CSRF token, because the extractor rejects cross-site requests;
//! - `State(app): State<App>`, whose `app.daemon.run(&user.name, |cluster| …)` runs the functions of
//!   `admin_ops`, for example `admin_ops::state::status::of`. Changes go through [`caller::Writer`];
//! - `pages::confirmation::Step` to preview a change, and to make it once after its confirmation;
//! - `access::log_in` and `access::log_out` to start and end a session from a form.
//!
//! Scripts and style sheets must be separate files (`pages` serves them from memory), because the content
//! security policy forbids inline ones.

#![forbid(unsafe_code)]

mod access;
mod api;
mod app;
mod cached;
mod caller;
mod clusters;
mod connections;
mod consoles;
mod daemon;
mod drills;
mod expiries;
mod feed;
mod files;
mod health;
mod log;
mod metrics;
mod once;
mod pages;
mod previews;
mod problem;
mod record;
#[cfg(test)]
mod recorded;
mod replays;
mod requests;
mod router;
mod settings;
mod subscription;
mod tls;
mod tokens;
mod traces;

use admin_base::dates::Date;
use std::path::Path;
use std::process::ExitCode;

use admin_base::print::print;
use admin_ops::time;
use anyhow::Context;
use clap::{CommandFactory, Parser};
use settings::{Cli, Command, Verb};
use tracing::info;

use crate::app::App;
use crate::clusters::Clusters;
use crate::traces::Collector;

fn main() -> ExitCode {
    let cli = Cli::parse();
    log::start();
    let result = match cli.command {
        Some(Command::Token(verb)) => manage_tokens(&cli.settings, verb),
        Some(Command::Man { all }) => {
            let mut grammar = Cli::command().disable_help_subcommand(true);
            grammar.build();
            write_pages(&grammar, &all)
        }
        Some(Command::Completion { shell }) => {
            let mut script = Vec::new();
            clap_complete::generate(shell, &mut Cli::command(), "systole-web", &mut script);
            print(format_args!("{}", String::from_utf8_lossy(&script)));
            Ok(())
        }
        None => serve(cli.settings),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("systole-web: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Writes the manual pages of a command and its subcommands.
fn write_pages(command: &clap::Command, directory: &Path) -> anyhow::Result<()> {
    let page = clap_mangen::Man::new(command.clone()).section("8");
    let written = page.generate_to(directory);
    written.with_context(|| format!("cannot write to {}", directory.display()))?;

    for subcommand in command.get_subcommands().filter(|command| !command.is_hide_set()) {
        write_pages(subcommand, directory)?;
    }
    Ok(())
}

fn manage_tokens(settings: &settings::Settings, verb: Verb) -> anyhow::Result<()> {
    let tokens = tokens::Tokens::of(&settings.state_dir);
    match verb {
        Verb::Create { user, read_only, note, days } => {
            let user = user.unwrap_or_else(|| "hacluster".to_owned());
            let reach = if read_only { tokens::Reach::Monitoring } else { tokens::Reach::User };
            check_user(&user)?;

            print(format_args!("{}\n", tokens.create(&user, &note, days, reach)?));
            let until = Date::local(Date::now().epoch() + i64::from(days) * 86_400).text(true);
            admin_base::print::eprint(format_args!(
                "The token expires at {until}. For another lifetime, use --days.\n"
            ));
            if !read_only {
                admin_base::print::eprint(format_args!(
                    "This token can do whatever {user} can. Unless ACLs restrict that user, it can define resources, \
                     and so run commands as root on every node. For monitoring, use --read-only.\n"
                ));
            }
        }
        Verb::List => {
            for token in tokens.all()? {
                let until = time(u64::try_from(token.expires_s).unwrap_or(0).saturating_mul(1000));
                let mark =
                    if token.reach() == tokens::Reach::Monitoring { "(read-only) " } else { "" };
                let tokens::Token { id, user, note, .. } = token;
                print(format_args!("{id}  {user:<16} until {until}  {mark}{note}\n"));
            }
        }
        Verb::Revoke { id } => tokens.revoke(&id)?,
    }
    Ok(())
}

/// Requires that the user of a new token exists. A token for a mistyped name would be useless now, and would later act
/// for whoever gets an account of that name.
fn check_user(user: &str) -> anyhow::Result<()> {
    let found = nix::unistd::User::from_name(user);
    let found = found.with_context(|| format!("cannot look up user {user}"))?;
    anyhow::ensure!(
        found.is_some(),
        "user {user} does not exist on this node; create it with 'useradd --groups haclient {user}'"
    );
    if let Err(problem) = daemon::impersonate(user) {
        tracing::warn!("the API refuses this token while {}", problem.detail);
    }
    Ok(())
}

fn serve(settings: settings::Settings) -> anyhow::Result<()> {
    common_fs::format::WEB.check(&settings.state_dir)?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("cannot start the runtime")?;

    runtime.block_on(async {
        let tls = tls::prepare(&settings)?;
        let clusters = Clusters::read(settings.clusters.as_deref())?;
        let collector = Collector::configured(settings.otlp.as_deref())?;

        let listener = connections::listen(&settings).await?;
        let address = listener.local_addr()?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        info!("listening on {scheme}://{address}");

        // Start the background tasks.
        let app = App::new(&settings, clusters);
        app.clusters.follow()?;
        let certificate = tls.as_ref().map(|files| files.certificate.clone());
        let own = consoles::Own::of(address, tls.is_some());
        expiries::publish(certificate, app.access.clone(), app.consoles.clone(), own)
            .context("cannot start a thread")?;
        tokio::spawn(app.access.clone().end_revoked_sessions());
        if let Some(collector) = collector {
            app.traces.send_to(collector)?;
        }

        let router = router::of(app, settings.open_metrics);
        // Tell systemd that the server is ready. Without systemd, the result does not matter.
        let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
        connections::serve(listener, tls, router).await
    })
}

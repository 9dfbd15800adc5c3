//! `systole database`: replicated databases.

mod create;
mod follow;
mod restore;
mod status;

use std::time::Duration;

use admin_base::rules::Installed;
use admin_base::secret_parameter;
use admin_ops::ErrorKind;
use admin_ops::shared::edit::refusal;
use admin_ops::state::status::health::sentence;
use admin_ops::workloads::database::{self, Difference, Selection};
use common_text::{command, single_line};
use crm_api::secret::Secret;

use crate::outcome::CHANGES_PENDING;
use crate::session::Session;
use crate::{note, print_done, print_json};

#[derive(clap::Subcommand)]
pub(crate) enum Verb {
    /// Check all nodes, and create a replicated database with its address
    Create(create::Args),
    /// Show roles, lag, settings, access rules and what would happen if the primary failed
    Status {
        /// The database (default: all)
        name: Option<String>,
    },
    /// Make a standby the primary, without losing a commit
    Switchover {
        /// The database
        name: String,
        /// The new primary (default: the standby with the least lag)
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        /// Only show which node would take over
        #[arg(long = "dry-run")]
        only_show: bool,
    },
    /// Change settings, and restart the servers in a safe order if required
    Set {
        /// The database
        name: String,
        /// PostgreSQL settings, or parameters such as durability; an empty value resets one. 'hba+=RULE' adds an
        /// access rule, and 'hba-=RULE' removes one. If none are given, pending restarts are performed
        #[arg(value_name = "NAME=VALUE")]
        settings: Vec<String>,
        /// Leave restarts pending
        #[arg(long)]
        no_restart: bool,
        /// Only show what would change, and whether servers would restart
        #[arg(long = "dry-run")]
        only_show: bool,
    },
    /// Restart the standbys one at a time, and then the primary by a switchover
    Restart {
        /// The database
        name: String,
        /// Only restart the server on this node; a primary restarts in place
        #[arg(long)]
        node: Option<String>,
        /// Only restart the servers with a pending restart
        #[arg(long)]
        pending: bool,
    },
    /// Have all servers read their certificates and other files again, without a restart
    Reload {
        /// The database
        name: String,
    },
    /// Replace the data with a backup; the database is down meanwhile, and its old data is kept
    Restore(restore::RestoreArgs),
    /// Begin again with an empty database, if no node has the data any more
    Initialize(restore::InitializeArgs),
    /// Delete the old data that restores and rebuilds have kept
    Discard(restore::DiscardArgs),
    /// Leave the servers to you: none is started, stopped or promoted until 'resume'
    Pause {
        /// The database
        name: String,
    },
    /// End a pause
    Resume {
        /// The database
        name: String,
    },
    /// Replace the data of a standby with a new copy
    Rebuild {
        /// The database
        name: String,
        /// The standby
        #[arg(long)]
        node: String,
        #[command(flatten)]
        waiting: WaitOptions,
    },
    /// Shut down the primary, and follow the primary of another site
    Follow(follow::Args),
    /// Promote a standby even though the node with the latest commits is missing, or stop following an outside
    /// primary
    Promote {
        /// The database
        name: String,
        /// The standby; required unless the database follows an outside primary
        #[arg(long)]
        node: Option<String>,
        /// For a follower: the WAL position at which the other site has stopped, as 'follow' prints it
        #[arg(long, value_name = "TIMELINE:LSN", value_parser = follow::position)]
        position: Option<database::Position>,
        /// Perform the promotion; without this option, only show what may be lost
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Stop a database and remove it from the cluster; its data is kept
    Delete {
        /// The database
        name: String,
    },
}

#[derive(clap::Args)]
pub(crate) struct WaitOptions {
    /// Wait until the standbys that this concerns are streaming
    #[arg(long = "wait", value_name = "SECONDS", num_args = 0..=1, require_equals = true, default_missing_value = "86400")]
    seconds: Option<u64>,
}

/// Returns the exit status.
pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<i32> {
    let json = session.json;
    let tell = &mut |text: &str| progress!(json, "{}", single_line(text));
    let consent = session.consent(Duration::ZERO);
    match verb {
        Verb::Create(args) => return create::run(session, &args),
        Verb::Follow(args) => follow::run(session, &args)?,
        Verb::Status { name } => status::run(session, name)?,
        Verb::Restore(args) => return restore::restore(session, &args),
        Verb::Initialize(args) => return restore::initialize(session, &args),
        Verb::Discard(args) => return restore::discard(session, &args),
        Verb::Switchover { name, to, only_show } => {
            let (old, new) = database::switchover_target(session, &name, to.as_deref())?;
            if old == new {
                print_done(json, "unchanged", &[&new], &format!("{new} is already the primary"));
            } else if only_show {
                database::check_switchover(session, &name, &new, consent)?;
                print_done(
                    json,
                    "outstanding",
                    &[&new],
                    &format!("{old} would shut down, and {new} would be promoted"),
                );
                return Ok(CHANGES_PENDING);
            } else {
                database::switchover_with_progress(session, &name, &new, consent, tell)?;
                print_done(
                    json,
                    "promoted",
                    &[&new],
                    &format!("{new} is the primary, and {old} rejoins as a standby"),
                );
            }
        }
        Verb::Set { name, settings, no_restart, only_show: true } => {
            let difference =
                database::preview_set(session, &name, &settings, !no_restart, consent, &Installed)?;
            for warning in database::warnings_about(session, &name, &settings)? {
                session.warn(&warning);
            }
            return Ok(show_difference(json, &name, &difference));
        }
        Verb::Set { name, settings, no_restart, only_show: false } => {
            database::set(session, &name, &settings, !no_restart, consent, &Installed, tell)?;
            for warning in database::warnings_about(session, &name, &settings)? {
                session.warn(&warning);
            }

            let exceptions = database::settings_without_effect(session, &name)?;
            for exception in &exceptions {
                session.warn(exception);
            }

            let instances = database::status(session, &name)?.instances;
            let pending = instances.iter().filter(|instance| !instance.pending_restart.is_empty());
            match &pending.map(|instance| instance.node.as_str()).collect::<Vec<_>>()[..] {
                [] if exceptions.is_empty() => {
                    print_done(json, "changed", &[&name], "The settings are in effect");
                }
                [] => print_done(json, "changed", &[&name], "The settings were stored"),
                nodes => {
                    let text = format!(
                        "A restart is pending on {}: run {}",
                        nodes.join(", "),
                        command!("systole database restart {} --pending", name)
                    );
                    print_done(json, "pending", nodes, &text);
                }
            }
        }
        Verb::Restart { name, node, pending } => {
            let selection = Selection { node, is_pending_only: pending };
            let result = database::restart(session, &name, selection, consent, tell)?;
            print_done(json, "changed", &[&name], &sentence(&result));
        }
        Verb::Reload { name } => {
            let nodes = database::reload(session, &name)?.join(", ");
            for exception in database::settings_without_effect(session, &name)? {
                session.warn(&exception);
            }
            print_done(json, "changed", &[&name], &format!("{name} was reloaded on {nodes}"));
        }
        Verb::Pause { name } => {
            let outcome = if database::pause(session, &name)? { "changed" } else { "unchanged" };
            let text = format!(
                "{name} is paused: no server is restarted or promoted until {}",
                command!("systole database resume {}", name)
            );
            print_done(json, outcome, &[&name], &text);
        }
        Verb::Resume { name } => {
            let outcome = if database::resume(session, &name)? { "changed" } else { "unchanged" };
            print_done(json, outcome, &[&name], &format!("{name} is supervised"));
        }
        Verb::Rebuild { name, node, waiting } => {
            database::rebuild(session, &name, &node, consent, tell)?;
            let text = match waiting.seconds {
                Some(seconds) => {
                    database::wait_until_serving(
                        session,
                        &name,
                        &node,
                        Duration::from_secs(seconds),
                        tell,
                    )?;
                    format!("{node} is streaming")
                }
                None => progress_hint(&name),
            };
            print_done(json, "changed", &[&node], &text);
        }
        Verb::Promote { name, node, position, accept_data_loss } => {
            let promotion = database::plan_promotion_at(session, &name, node.as_deref(), position)?;
            if let Some(loss) = &promotion.loss {
                if !accept_data_loss {
                    let reason =
                        format!("nothing was changed. {loss} To proceed, add --accept-data-loss");
                    return Err(ErrorKind::Refused.error(reason));
                }
                note(json, loss);
            }
            let node = database::promote_as_planned(session, &name, &promotion)?;
            print_done(json, "promoted", &[&node], &format!("{node} is the primary"));
        }
        Verb::Delete { name } => {
            let kept = database::delete(session, &name, consent)?;
            print_done(
                json,
                "removed",
                &[&name],
                &format!("{name} was stopped and removed. {kept}"),
            );
        }
    }
    Ok(0)
}

/// Returns the exit status.
fn show_difference(json: bool, name: &str, difference: &Difference) -> i32 {
    let Difference { changes, restarts, effect } = difference;
    let (outcome, status) =
        if changes.is_empty() { ("unchanged", 0) } else { ("outstanding", CHANGES_PENDING) };

    if json {
        print_json(&serde_json::json!({
            "outcome": outcome,
            "names": [name],
            "changes": changes,
            "restarts": restarts,
        }));
    } else if changes.is_empty() {
        outln!("Nothing would change.");
    } else {
        for line in changes.iter().chain([effect]) {
            outln!("{}", single_line(line));
        }
    }
    status
}

fn progress_hint(name: &str) -> String {
    format!("{} shows the progress", command!("systole database status {}", name))
}

/// Reads a password from standard input.
fn read_password() -> anyhow::Result<Secret> {
    let text = secret_parameter::read_value().map_err(|error| refusal(error.exit, error.text))?;
    Secret::new(text).map_err(|reason| ErrorKind::Usage.error(reason))
}

impl WaitOptions {
    /// Returns `done` if it has waited, and otherwise says how to follow the progress.
    fn wait(&self, session: &mut Session, name: &str, done: &str) -> anyhow::Result<String> {
        let Some(seconds) = self.seconds else {
            return Ok(progress_hint(name));
        };
        let json = session.json;
        let tell = &mut |text: &str| progress!(json, "{}", single_line(text));
        database::wait_until_ready(session, name, Duration::from_secs(seconds), tell)?;
        Ok(done.to_owned())
    }
}

//! `systole update`, and the option `--rolling` of the verbs that change resources.

use std::time::Duration;

use admin_ops::ErrorKind;
use admin_ops::operate::update::{self, Action, Phase, Policy, Progress, Settings};
use admin_ops::shared::edit::no_such;
use admin_ops::writing::preview;
use admin_ops::writing::transaction::Transaction;
use anyhow::bail;
use cib_xml::Doc;
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};

use crate::preview::{Outcome, Preview};
use crate::session::Session;
use crate::{objects, print_json};

#[derive(Args, Default)]
pub(crate) struct Rolling {
    /// Change one instance of a clone or bundle at a time, and roll back if one fails
    #[arg(long)]
    pub(crate) rolling: bool,
    /// How long each instance must stay healthy (default: 10s)
    #[arg(long, value_name = "TIME", requires = "rolling")]
    healthy_time: Option<String>,
    /// Time limit for pulling images, and for each instance including its healthy time (default: 5min)
    #[arg(long, value_name = "TIME", requires = "rolling")]
    deadline: Option<String>,
    /// Pause after the first instance, until 'systole update resume'
    #[arg(long, requires = "rolling")]
    pause_after_first: bool,
    /// Return once the update has begun
    #[arg(long, requires = "rolling")]
    detach: bool,
}

impl Rolling {
    fn policy(&self, session: &Session) -> anyhow::Result<Policy> {
        let (healthy_time, deadline) = (self.healthy_time.clone(), self.deadline.clone());
        Settings { healthy_time, deadline, pause_after_first: self.pause_after_first }
            .policy(session.force)
    }

    /// Previews a change as a rolling update.
    pub(crate) fn preview(
        &self,
        session: &mut Session,
        before: &Doc,
        after: &Doc,
    ) -> anyhow::Result<Preview> {
        let policy = self.policy(session)?;
        Rolling::preview_with(session, &policy, before, after)
    }

    fn preview_with(
        session: &mut Session,
        policy: &Policy,
        before: &Doc,
        after: &Doc,
    ) -> anyhow::Result<Preview> {
        let mut preview = Preview::of(session, before, after)?;
        if policy.refresh.is_some() {
            preview.outcome = Outcome::Outstanding;
        }
        if preview.outcome != Outcome::NothingToDo {
            let wrong = preview::schema_problems(after);
            if !wrong.is_empty() {
                return Err(
                    ErrorKind::Invalid.error(format!("nothing was changed: {}", wrong.join("; ")))
                );
            }
            let planned = update::plan(before, after, policy)?;
            // These objections are to restarting all instances together.
            let objections = admin_ops::writing::disruption::objections(session, before, after)?;
            preview.warnings.retain(|text| objections.iter().all(|one| one.to_string() != *text));
            preview.warnings.extend(planned.warnings);
            preview.effects = planned.effects;
        }
        Ok(preview)
    }

    /// Begins the update, and follows it unless detached.
    pub(crate) fn run(
        &self,
        session: &mut Session,
        wanted: &dyn Fn(&Doc) -> anyhow::Result<Doc>,
    ) -> anyhow::Result<()> {
        self.run_with(&self.policy(session)?, session, wanted)
    }

    fn run_with(
        &self,
        policy: &Policy,
        session: &mut Session,
        wanted: &dyn Fn(&Doc) -> anyhow::Result<Doc>,
    ) -> anyhow::Result<()> {
        let transaction = transaction(session);
        match update::begin(session, &transaction, policy, wanted)? {
            None => progress!(
                session.json,
                "No instance needs new parameters, so the change was made at once."
            ),
            Some(_) if self.detach => {
                progress!(session.json, "The rolling update has begun; see 'systole update show'.");
            }
            Some(id) => {
                progress!(
                    session.json,
                    "The rolling update has begun, and continues if this command is interrupted."
                );
                let ended = follow(session, &id)?;
                conclude(session, &ended, Phase::Complete)?;
            }
        }
        Ok(())
    }

    /// `resource update --rolling`.
    pub(crate) fn resource(
        &self,
        session: &mut Session,
        id: &str,
        words: &[String],
    ) -> anyhow::Result<()> {
        update::await_earlier_changes(session)?;

        let before = session.cib()?;
        let after = update::with_words(&before, id, words)?;
        let warnings = session.check(&before, &after)?;
        let policy =
            Policy { refresh: update::refreshed_by(&before, id, words), ..self.policy(session)? };
        let preview =
            Rolling::preview_with(session, &policy, &before, &after)?.with(&[], &warnings);
        if session.previews(&preview) {
            return Ok(());
        }
        if preview.outcome == Outcome::NothingToDo {
            progress!(session.json, "Already up to date.");
            return Ok(());
        }
        preview.warnings.iter().for_each(|text| session.warn(text));
        self.run_with(&policy, session, &|cib| update::with_words(cib, id, words))
    }
}

/// The verbs of `resource bundle`: those of any object, with `--rolling` for `update`.
pub(crate) struct BundleVerb(objects::Verb, Rolling);

impl BundleVerb {
    pub(crate) fn run(self, session: &mut Session) -> anyhow::Result<()> {
        match self {
            BundleVerb(objects::Verb::Update { id, words }, rolling) if rolling.rolling => {
                admin_ops::configure::object::find(&session.cib()?, "bundle", &id)?;
                rolling.resource(session, &id, &words)
            }
            BundleVerb(verb, _) => objects::run(session, "bundle", verb),
        }
    }
}

impl FromArgMatches for BundleVerb {
    fn from_arg_matches(matches: &ArgMatches) -> Result<BundleVerb, clap::Error> {
        let rolling =
            matches.subcommand_matches("update").map(Rolling::from_arg_matches).transpose()?;
        Ok(BundleVerb(objects::Verb::from_arg_matches(matches)?, rolling.unwrap_or_default()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = BundleVerb::from_arg_matches(matches)?;
        Ok(())
    }
}

impl Subcommand for BundleVerb {
    fn augment_subcommands(command: Command) -> Command {
        objects::Verb::augment_subcommands(command).mut_subcommand("update", Rolling::augment_args)
    }

    fn augment_subcommands_for_update(command: Command) -> Command {
        BundleVerb::augment_subcommands(command)
    }

    fn has_subcommand(name: &str) -> bool {
        objects::Verb::has_subcommand(name)
    }
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Show the rolling update in progress, or the outcome of the last one
    Show {
        /// Wait until the update ends or pauses, and fail if it is rolled back
        #[arg(long)]
        follow: bool,
    },
    /// Continue a paused update or rollback, with the instances that are running now
    Resume {
        /// Do not wait for the outcome
        #[arg(long)]
        detach: bool,
    },
    /// Return all instances to the previous definition, one at a time
    Abort {
        /// Do not wait for the outcome
        #[arg(long)]
        detach: bool,
    },
}

pub(crate) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    let missing = || {
        no_such("there is no rolling update; begin one with 'systole resource update --rolling'")
    };
    let latest = update::latest(&session.cib()?).ok_or_else(missing)?;
    let (action, follows, goal) = match *verb {
        Verb::Show { follow } => (None, follow, Phase::Complete),
        Verb::Resume { detach } if latest.failure.is_some() => {
            (Some(Action::Resume), !detach, Phase::RolledBack)
        }
        Verb::Resume { detach } => (Some(Action::Resume), !detach, Phase::Complete),
        Verb::Abort { detach } => (Some(Action::Abort), !detach, Phase::RolledBack),
    };
    if let Some(action) = action {
        let transaction = transaction(session);
        update::act(session, &transaction, &latest.id, action)?;
    }
    let progress = match (follows, action) {
        (true, _) => follow(session, &latest.id)?,
        (false, Some(_)) => update::latest(&session.cib()?).ok_or_else(missing)?,
        (false, None) => latest,
    };
    if follows {
        conclude(session, &progress, goal)?;
    }
    if session.json {
        print_json(&progress);
    } else if !follows {
        print(&progress);
    }
    Ok(())
}

fn transaction(session: &Session) -> Transaction {
    Transaction::new(session.consent(Duration::ZERO))
}

fn follow(session: &mut Session, id: &str) -> anyhow::Result<Progress> {
    let json = session.json;
    update::follow(session, id, |step| progress!(json, "  {step}"))
}

/// Reports how an update has ended or paused. Fails unless that is what the operator has asked for.
fn conclude(session: &Session, progress: &Progress, goal: Phase) -> anyhow::Result<()> {
    let advice = match (&progress.paused, progress.state) {
        (None, _) => "",
        (Some(_), Phase::RollingBack) => "; continue with 'systole update resume'",
        (Some(_), _) => "; run 'systole update resume' or 'systole update abort'",
    };
    let text = format!("update of {}: {}{advice}", progress.resources.join(", "), progress.summary);
    if progress.state != goal && !progress.awaits_approval() {
        bail!("rolling {text}");
    }
    progress!(session.json, "Rolling {text}.");
    Ok(())
}

fn print(progress: &Progress) {
    outln!("Rolling update of {}: {}", progress.resources.join(", "), progress.summary);
    for (name, value) in progress.details() {
        outln!("  {:<14}{value}", format!("{name}:"));
    }
    if !progress.instances.is_empty() {
        outln!("\nInstances");
    }
    for instance in &progress.instances {
        let node = instance.node.as_deref().unwrap_or("-");
        let health = instance.problem.as_deref().unwrap_or("healthy");
        let role = if instance.promoted { ", promoted" } else { "" };
        outln!("  {:<24} {node:<12} {:<12} {health}{role}", instance.name, instance.state);
    }
}

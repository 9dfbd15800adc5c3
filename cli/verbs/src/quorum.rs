//! `systole quorum`: votes.

use anyhow::{Context, ensure};
use clap::Subcommand;
use crm_api::Request;

use crate::cluster::{self, device};
use crate::session::Session;

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Show members, votes and links
    Status,
    /// Set the expected votes, until corosync.conf next changes
    Expect {
        /// Total votes of all nodes
        votes: u32,
    },
    /// Stop waiting for nodes that have not been seen since startup (`wait_for_all`), or that may have a newer
    /// CIB; changes that only they have are lost
    Unblock,
    /// Stop reporting configuration changes that were lost; the saved CIBs stay
    DismissLoss,
    /// Manage the witness, a host outside the cluster with a tie-breaking vote
    #[command(subcommand)]
    Device(device::Verb),
}

impl Verb {
    /// Runs the verb if it needs no cluster; otherwise returns it as `Err`.
    pub(crate) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Device(verb) => verb.run_offline(json).map_err(Verb::Device),
            verb => Err(verb),
        }
    }
}

pub(crate) fn run(session: &mut Session, verb: &Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Status => cluster::status(session).map(|_| ()),
        Verb::Expect { votes } => expect(session, *votes),
        Verb::Unblock => unblock(session),
        Verb::DismissLoss => dismiss_loss(session),
        Verb::Device(verb) => device::run(session, verb),
    }
}

fn expect(session: &mut Session, votes: u32) -> anyhow::Result<()> {
    if !session.force {
        admin_ops::operate::quorum::ensure_kept_expecting(session, votes)?;
    }
    session.ask(Request::ExpectVotes(votes))?;
    session.report(&format!("The cluster now expects {votes} votes."));
    Ok(())
}

fn unblock(session: &mut Session) -> anyhow::Result<()> {
    // This order also covers a wait for a CIB that would begin once `wait_for_all` has ended.
    if session.cib_problems()?.is_some() {
        session.ask(Request::StopWaitingForCib)?;
        let wait = session.cib_problems()?.and_then(|problems| problems.wait);
        ensure!(wait.is_none(), "the membership has changed; see 'systole status', and try again");
    }

    session.ask(Request::CancelWaitForAll)?;
    session.report("The cluster no longer waits for all nodes.");

    if let Some(ring) = session.membership_if_allowed()?
        && ring.total_votes < ring.quorum
    {
        session.warn(&format!("this partition still has no quorum, with {} of the {} votes that it needs; see 'systole status'",
            ring.total_votes,
            ring.quorum));
    }
    Ok(())
}

fn dismiss_loss(session: &mut Session) -> anyhow::Result<()> {
    let problems = session.cib_problems()?.context(
        "lost changes are not reported here; run this as root on a cluster node with the current release",
    )?;

    session.ask(Request::DismissCibLosses)?;
    if problems.losses.is_empty() {
        session.report("No loss was reported.");
    } else {
        session.report("The loss is no longer reported.");
    }
    Ok(())
}

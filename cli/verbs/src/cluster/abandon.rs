//! `systole node abandon`: states that nodes will never return.

mod power;

use std::io::IsTerminal;
use std::path::Path;
use std::time::{Duration, Instant};

use admin_bootstrap::conf::{self, Witness};
use admin_bootstrap::files;
use admin_ops::ErrorKind;
use admin_ops::recovery::abandon;
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::shared::edit::unknown;
use admin_ops::state::facts;
use admin_ops::state::status::ClusterState;
use anyhow::{Context, ensure};
use common_text::command;
use crm_api::{Membership, Request, Response};

pub(super) use self::power::IfPowered;
use crate::apply::prompt_yes_no;
use crate::outcome::{CHANGES_PENDING, DECLINED};
use crate::session::Session;
use crate::{print_done, print_json};

const CANNOT_PREVENT: &str = "An abandoned node that returns stops by itself once it reaches a survivor. Nothing stops \
    one that reaches none: it may run the services a second time, write to shared \
    storage, and fence the survivors. Make sure that these hosts are destroyed, or off until their disks are wiped.";

/// How long the nodes must be silent. A daemon that has just started has not heard its peers yet.
const SILENCE: Duration = Duration::from_secs(5);
/// The failed connections after which the witness counts as down. The first may have begun before this command.
const WITNESS_FAILURES: u32 = 2;
/// Enough for those with the largest `connect_timeout`.
const WATCH_MAX: Duration = Duration::from_secs(250);
const WATCH_INTERVAL: Duration = Duration::from_millis(500);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The nodes that will never return
    #[arg(required = true, value_name = "NODE")]
    nodes: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// The change of `corosync.conf`.
pub(super) struct Plan {
    /// The nodes, as the cluster spells them.
    names: Vec<String>,
    /// Those of them that have not been abandoned yet. The name of another one may belong to a new host by now.
    newly_gone: Vec<String>,
    /// `None` if all of them have been abandoned already.
    text: Option<String>,
    witness: Witness,
}

impl Plan {
    /// Looks for signs of life until the nodes have been silent, and the witness has answered or is known to be down.
    pub(super) fn new(session: &mut Session, nodes: &[String]) -> anyhow::Result<Plan> {
        let began = Instant::now();
        let mut earlier_failures = None;
        loop {
            let awaits_witness = witness_failures(session)?.is_some_and(|count| {
                count.wrapping_sub(*earlier_failures.get_or_insert(count)) < WITNESS_FAILURES
            });
            let plan = Plan::for_present_state(session, nodes)?;
            if plan.text.is_none() || (began.elapsed() >= SILENCE && !awaits_witness) {
                return Ok(plan);
            }

            ensure!(
                began.elapsed() < WATCH_MAX,
                "the daemon is still connecting to the witness, and nothing was changed; see 'systole quorum status'"
            );
            std::thread::sleep(WATCH_INTERVAL);
        }
    }

    /// Fails if one of the nodes is known to be running.
    fn for_present_state(session: &mut Session, nodes: &[String]) -> anyhow::Result<Plan> {
        let (text, config) = files::read(Path::new(CONF))?;
        let ring = session.membership()?;
        let full_nodes = session.info()?.nodes.into_iter().map(|(id, name, _)| (id, name));
        let mut listed = config.names();
        listed.extend(full_nodes.filter(|(id, _)| config.node(*id).is_some()));

        let (mut names, mut gone) = (Vec::new(), Vec::new());
        for wanted in nodes {
            let is_meant = |name: &str| name.eq_ignore_ascii_case(wanted);
            if names.iter().any(|name: &String| is_meant(name)) {
                continue;
            }

            if let Some(node) = config.nodes.iter().find(|node| is_meant(&listed[&node.id])) {
                let name = &listed[&node.id];
                let is_heard = ring
                    .health
                    .peers
                    .iter()
                    .any(|peer| peer.node == node.id && peer.state == "heard");
                if is_heard || ring.members.iter().any(|(id, ..)| *id == node.id) {
                    let remove = command!("systole cluster node remove {}", name);
                    let reason =
                        format!("{name} is running; to take it out of the cluster, use {remove}");
                    return Err(ErrorKind::Refused.error(reason));
                }
                names.push(name.clone());
                gone.push((node, name.as_str()));
            } else if let Some(former) = config.abandoned.iter().find(|node| is_meant(&node.name)) {
                names.push(former.name.clone());
            } else {
                return Err(unknown(
                    "node",
                    wanted,
                    &Vec::from_iter(listed.values().map(String::as_str)),
                ));
            }
        }
        if gone.is_empty() {
            return Ok(Plan { names, newly_gone: Vec::new(), text: None, witness: Witness::Kept });
        }

        ensure_possible(&facts::state(session)?, &names)?;

        let witness = fate_of_witness(&ring, config.expected_votes());
        let key = files::read_key(Path::new(CONF), &config)?;
        let text = conf::with_abandoned(&text, &config, key.as_deref(), &gone, witness)?;
        let newly_gone = gone.iter().map(|(_, name)| (*name).to_owned()).collect();
        Ok(Plan { names, newly_gone, text: Some(text), witness })
    }

    /// Fails if a fence device reads one of the nodes as on. Returns what the operator has to know of the readings.
    pub(super) fn check_power(
        &self,
        session: &mut Session,
        if_powered: IfPowered,
    ) -> anyhow::Result<Vec<String>> {
        if self.newly_gone.is_empty() {
            return Ok(Vec::new());
        }
        power::check(session, &self.newly_gone, if_powered)
    }

    /// What the operator has to know beforehand.
    pub(super) fn consequences(&self, session: &mut Session) -> anyhow::Result<Vec<String>> {
        let mut found = abandon::consequences(&facts::state(session)?, &self.names);
        if self.witness == Witness::Removed {
            found
                .push("The witness is removed, because it gives the survivors no vote.".to_owned());
        }
        found.push(CANNOT_PREVENT.to_owned());
        Ok(found)
    }

    pub(super) fn carry_out(self, session: &mut Session) -> anyhow::Result<()> {
        let Plan { names, text, .. } = self;
        if text.is_some() {
            // A node may have returned while the operator read the question.
            Plan::for_present_state(session, &names)?;
            abandon::confirm_down(session, &names)?;
            session.ask(Request::Reload { text, new_key: false })?;
        }

        let json = session.json;
        abandon::finish(session, &names, &mut |step| progress!(json, "{step}")).with_context(|| {
            let again = command!("systole node abandon").with(names.clone());
            format!("the nodes are abandoned, but steps are left; to repeat those, run {again}")
        })
    }
}

/// The daemon's count of failed connections to the witness; `None` unless it is trying to connect.
fn witness_failures(session: &mut Session) -> anyhow::Result<Option<u32>> {
    let prefix = crm_api::witness::FAILURES.to_owned();
    let Response::Cmap(keys) = session.ask(Request::Cmap { prefix })? else { return Ok(None) };
    Ok(keys.first().and_then(|(.., count)| count.parse().ok()))
}

fn ensure_possible(state: &ClusterState, names: &[String]) -> anyhow::Result<()> {
    if state.witness_prefers_others() {
        return Err(ErrorKind::Refused.error(
            "the witness votes for the absent nodes, so they are running, and only cut off from this one. Restore \
             the network between the nodes; or power those off, and repeat the command",
        ));
    }

    let mut others = state.abandoned_together();
    others.retain(|other| !names.contains(other));
    if let Some(other) = others.first() {
        let together = command!("systole node abandon").with([names, &others[..]].concat());
        let confirm = command!("systole stonith confirm {} --i-have-checked", other);
        return Err(ErrorKind::Refused.error(format!(
            "{other} is lost too, and has not been fenced, so the change could not be stored. If it will never \
             return either, run {together}. Otherwise make sure that it is off, and run {confirm} first"
        )));
    }
    Ok(())
}

/// Survivors that need the witness's vote, and do not get it, would stay without quorum.
fn fate_of_witness(ring: &Membership, configured_votes: u32) -> Witness {
    let Some((_, holders)) = &ring.device else { return Witness::Kept };
    let own_votes: u32 = ring.members.iter().map(|(_, _, votes, _)| votes).sum();
    if own_votes > configured_votes / 2 || holders.len() == ring.members.len() {
        Witness::Kept
    } else {
        Witness::Removed
    }
}

pub(crate) fn run(session: &mut Session, args: &Args) -> anyhow::Result<i32> {
    session.ensure_live()?;
    ensure!(
        !admin_ops::fence::watchdog::is_on_corosync(),
        "Corosync manages the node list here. Confirm each node with 'systole stonith confirm', remove them from \
         corosync.conf on the survivors, restart Corosync there, and run 'crm_node --force --remove' for each"
    );

    let json = session.json;
    let plan = Plan::new(session, &args.nodes)?;
    let names = plan.names.clone();
    let if_powered = if session.force { IfPowered::Warn } else { IfPowered::Refuse };
    let mut consequences = plan.check_power(session, if_powered)?;
    consequences.extend(plan.consequences(session)?);
    if !json {
        outln!("This gives up {} for good. It cannot be undone.", names.join(", "));
        consequences.iter().for_each(|line| outln!("  - {line}"));
    }

    if session.is_dry_run() {
        if json {
            print_json(&serde_json::json!({ "nodes": names, "effects": consequences }));
        } else {
            outln!("Dry run: nothing was changed.");
        }
        return Ok(CHANGES_PENDING);
    }
    if !args.yes {
        ensure!(
            !json && std::io::stdin().is_terminal(),
            "not a terminal: use --yes to abandon the nodes or --dry-run to preview"
        );
        if !prompt_yes_no("Abandon them?")? {
            outln!("Nothing was changed.");
            return Ok(DECLINED);
        }

        // A host may have been switched on while the operator was reading.
        if if_powered == IfPowered::Refuse {
            plan.check_power(session, if_powered)?;
        }
    }

    // The members may have changed while the operator was reading.
    let confirmed = plan;
    let plan = Plan::for_present_state(session, &args.nodes)?;
    ensure!(
        plan.witness == confirmed.witness || plan.witness == Witness::Kept,
        "the witness has stopped voting meanwhile, and nothing was changed; repeat the command"
    );
    plan.carry_out(session)?;
    let status = session.finish()?;

    let text = format!(
        "Abandoned {}. To add a replacement, also with the same name and address, run 'systole cluster node add'.",
        names.join(", ")
    );
    print_done(json, "removed", &Vec::from_iter(names.iter().map(String::as_str)), &text);
    Ok(status)
}

//! Adding nodes to the cluster and removing them, without a restart and without copying files.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin_bootstrap::conf::{self, NewNode};
use admin_bootstrap::{files, join};
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::state::node::shutdown;
use admin_ops::state::status::view_of;
use admin_ops::writing::trial::probes;
use anyhow::ensure;
use clap::{Args, Subcommand};
use common_text::command;
use crm_api::Request;

use super::abandon::{IfPowered, Plan};
use super::conf::{change_file, reload};
use super::invitation::InvitationOptions;
use super::remote::{self, AddGuest, AddRemote};
use super::sites;
use super::stop::begin_to_leave;
use crate::session::Session;
use crate::{note, print_done};

/// Timeout for a node to stop its resources before removal.
const STOP_TIME: Duration = Duration::from_secs(20 * 60);
/// The daemon normally knows a new node at once. This only bounds the wait on an overloaded host.
const ADOPTION_TIME: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long a node that has left stays in the configuration. A monitor that has just seen it as a member may still
/// set its promotion score, and PAF retries that until the monitor times out.
const AGENT_GRACE_PERIOD: Duration = Duration::from_secs(5);

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Add a node to the running cluster
    ///
    /// Prints a token for `systole cluster join` on the new node and waits until that node has
    /// fetched its files. The cluster's configuration changes only then.
    Add(Add),
    /// Remove a node from the running cluster, after stopping it
    Remove {
        /// Node name
        name: String,
        /// Change this file only, not the running cluster
        #[arg(long)]
        config: Option<PathBuf>,
    },
    /// Add a remote node: a host that runs resources without being a member
    ///
    /// Prints a token for `systole cluster join` on that host, which then receives the key for remote nodes.
    /// The cluster is configured to connect to the host.
    AddRemote(AddRemote),
    /// Remove a remote node, after moving or stopping its resources
    RemoveRemote {
        /// Node name
        name: String,
    },
    /// Add a guest node: let the cluster run resources inside a virtual machine or container that it manages
    ///
    /// Prints a token for running `systole cluster join` inside the guest.
    AddGuest(AddGuest),
    /// Remove a guest node, but keep the resource that runs it
    RemoveGuest {
        /// Node name
        name: String,
    },
}

#[derive(Args)]
pub(crate) struct Add {
    /// The node's name
    name: String,
    /// The node's address on each link (default: its name)
    addresses: Vec<String>,
    /// Add a vote-only node, which runs no resources and needs no fence device
    #[arg(long)]
    votes_only: bool,
    /// The room or data centre in which the node stands
    #[arg(long, value_name = "NAME", conflicts_with_all = ["votes_only", "config"], value_parser = clap::builder::NonEmptyStringValueParser::new())]
    site: Option<String>,
    #[command(flatten)]
    offer: InvitationOptions,
    /// Change this file only, not the running cluster
    #[arg(long)]
    config: Option<PathBuf>,
}

impl Add {
    fn node(&self) -> anyhow::Result<NewNode> {
        let mut node: NewNode = if self.addresses.is_empty() {
            self.name.parse()?
        } else {
            format!("{}={}", self.name, self.addresses.join(",")).parse()?
        };
        node.votes_only = self.votes_only;
        Ok(node)
    }
}

impl Verb {
    /// Runs the verb offline if it specifies a file.
    pub(super) fn run_offline(self, json: bool) -> Result<anyhow::Result<()>, Verb> {
        match self {
            Verb::Add(add) if add.config.is_some() => Ok(add.node().and_then(|node| {
                let file = add.config.unwrap_or_default();
                change_file(&file, json, |text, config| conf::with_node(text, config, &node))
            })),
            Verb::Remove { name, config: Some(file) } => {
                let done = change_file(&file, json, |text, config| {
                    conf::without_node(text, config, &name)
                });
                let next = "Afterwards, remove it from the CIB as well: crm_node --remove";
                Ok(done.map(|()| note(json, &format!("{next} {name}"))))
            }
            verb => Err(verb),
        }
    }
}

pub(super) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Add(verb) => add(session, &verb),
        Verb::Remove { name, .. } => remove(session, &name),
        Verb::AddRemote(verb) => remote::add(session, &verb),
        Verb::RemoveRemote { name } => remote::remove(session, &name),
        Verb::AddGuest(verb) => remote::add_guest(session, &verb),
        Verb::RemoveGuest { name } => remote::remove_guest(session, &name),
    }
}

fn add(session: &mut Session, verb: &Add) -> anyhow::Result<()> {
    let node = verb.node()?;
    let file = Path::new(CONF);
    // Validate now, so that errors are reported here and not on the joining node.
    let (_, is_new) = text_with(file, &node)?;
    let invited = verb.offer.invite(session, &node.name)?;

    while let Err(error) = admit(session, verb, &node, invited.wait()?, is_new) {
        // A program that reads the token as JSON does not correct the host and try again.
        let declined = error.downcast_ref::<join::Declined>();
        let Some(declined) = declined.filter(|_| !session.json) else {
            return Err(error);
        };
        invited.renew();
        session.warn(&format!("{} could not join: {}", node.name, declined.reason));
        outln!("Correct that, and join again with the same token. Ctrl-C ends the invitation.");
    }

    let text = format!(
        "{} received its files. It becomes a member once its daemon is started.",
        node.name
    );
    print_done(session.json, "configured", &[&node.name], &text);
    Ok(())
}

/// Configures a node that has connected, and sends it its files.
fn admit(
    session: &mut Session,
    verb: &Add,
    node: &NewNode,
    mut guest: admin_bootstrap::invitation::Channel,
    is_new: bool,
) -> anyhow::Result<()> {
    let resource_probes =
        if node.votes_only { Vec::new() } else { probes::for_new_node(session, &node.name)? };

    // The joining node is told the result, also if it is an error.
    let granted =
        configure_node(session, verb, node).and_then(|text| join::grant(&node.name, text));
    if let Err(error) = join::send_grant(&mut guest, granted, resource_probes) {
        // The vote of a node that never comes would count against the quorum.
        if is_new
            && error.is::<join::Declined>()
            && let Err(problem) = withdraw(session, &node.name)
        {
            session.warn(&format!(
                "{} still counts for the quorum ({problem:#}); unless it will join, run {}",
                node.name,
                command!("systole cluster node remove {}", node.name)
            ));
        }
        return Err(error);
    }
    Ok(())
}

/// Adds a node to the running cluster's configuration, and to its site. Returns the new `corosync.conf`.
fn configure_node(session: &mut Session, verb: &Add, node: &NewNode) -> anyhow::Result<String> {
    // Read the file again: it may have changed during the wait for the node.
    let (text, is_new) = text_with(Path::new(CONF), node)?;
    if is_new && session.json {
        // `reload` would print a result, but JSON output consists of only the token and the outcome.
        session.ask(Request::Reload { text: Some(text.clone()), new_key: false })?;
    } else if is_new {
        reload(session, Some(text.clone()), false, &node.name)?;
    }

    if let Some(site) = &verb.site {
        wait_until_known(session, &node.name)?;
        sites::place(session, &node.name, site)?;
    }
    Ok(text)
}

/// Undoes [`configure_node`] for a node that has never been a member.
fn withdraw(session: &mut Session, name: &str) -> anyhow::Result<()> {
    wait_until_known(session, name)?;
    let (text, config) = files::read(Path::new(CONF))?;
    let text = conf::without_node(&text, &config, name)?;
    session.ask(Request::Reload { text: Some(text), new_key: false })?;

    admin_base::nodes::purge(name).map_err(|error| anyhow::anyhow!("{}", error.text))?;
    note(session.json, &format!("{name} was taken out of the configuration again."));
    Ok(())
}

/// Waits until the daemon lists a new node, which it does shortly after the ring has adopted the file.
fn wait_until_known(session: &mut Session, node: &str) -> anyhow::Result<()> {
    let until = Instant::now() + ADOPTION_TIME;
    while session.info()?.nodes.iter().all(|(_, name, _)| name != node) {
        ensure!(
            Instant::now() < until,
            "the daemon has not adopted the node {node}; repeat the command"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Returns the configuration including the node, and whether the node is new. An existing node receives its
/// files again.
fn text_with(file: &Path, node: &NewNode) -> anyhow::Result<(String, bool)> {
    let (text, config) = files::read(file)?;
    let known = config.nodes.iter().find(|known| known.name.as_deref() == Some(&node.name));
    match known {
        Some(known) if node.is(known) => Ok((text, false)),
        _ => Ok((conf::with_node(&text, &config, node)?, true)),
    }
}

fn remove(session: &mut Session, name: &str) -> anyhow::Result<()> {
    let (text, config) = files::read(Path::new(CONF))?;
    let text = conf::without_node(&text, &config, name)?;
    let info = session.info()?;
    ensure!(
        info.name != name,
        "{name} is the local node; run the command on another node, which will stop it"
    );

    if is_member(session, name)? {
        stop_node(session, name)?;
    }

    match reload(session, Some(text), false, "") {
        Err(_) if session.force && is_down_with_lowered_votes(session, name)? => {
            abandon(session, name)?
        }
        result => result?,
    }
    remote::purge(session, name)?;

    let state = admin_ops::state::facts::state(session)?;
    let remaining_nodes = config.nodes.len() - 1;
    for service in state.services.iter().filter(|service| service.needed >= remaining_nodes.max(2))
    {
        session.warn(&format!(
            "the {} {} needs {} running nodes to commit, so it now stops writing if a node fails. {}",
            service.noun, service.id, service.needed, service.see_also.text
        ));
    }
    progress!(
        session.json,
        "{name} is no longer part of the cluster. Run 'systole cluster disable' on it to prevent its \
         daemon from starting again."
    );
    Ok(())
}

/// Makes another node stop its resources and leave, and waits until it has.
fn stop_node(session: &mut Session, name: &str) -> anyhow::Result<()> {
    begin_to_leave(session, Some(name))?;
    progress!(session.json, "Stopping {name}: its resources move to other nodes or stop.");
    let mut removal = shutdown(name);
    removal.name = crm_host::guard::REMOVAL.to_owned();
    removal.private = true;
    session.ask(Request::UpdateAttributes(vec![removal, shutdown(name)]))?;

    let until = Instant::now() + STOP_TIME;
    while is_member(session, name)? {
        ensure!(
            Instant::now() < until,
            "{name} did not stop within {} minutes; see 'systole status'",
            STOP_TIME.as_secs() / 60
        );
        std::thread::sleep(POLL_INTERVAL);
    }

    if view_of(session.cib()?).resources.iter().any(|rsc| rsc.promotable) {
        std::thread::sleep(AGENT_GRACE_PERIOD);
    }
    Ok(())
}

/// Whether a node is known to be down, while the members have quorum only because an operator has lowered the votes.
fn is_down_with_lowered_votes(session: &mut Session, name: &str) -> anyhow::Result<bool> {
    let ring = session.membership()?;
    let view = view_of(session.cib()?);
    let is_down =
        view.nodes.iter().any(|node| *node.name == *name && !node.online && !node.unclean);
    Ok(is_down && ring.quorate && ring.expected_votes < ring.highest_expected)
}

/// Abandons a node instead of removing it. The absent nodes have a majority of the old votes, so after a mere removal
/// they could form a cluster of their own (split brain).
fn abandon(session: &mut Session, name: &str) -> anyhow::Result<()> {
    let plan = Plan::new(session, &[name.to_owned()])?;
    // The `--force` of this verb overrides quorum and limits, but not a fence device that reports the node as powered
    // on.
    let doubts = plan.check_power(session, IfPowered::Refuse)?;

    session.warn(&format!("{name} is abandoned, as by 'systole node abandon'"));
    for line in &doubts {
        session.warn(line);
    }
    for line in &plan.consequences(session)? {
        session.warn(line);
    }
    plan.carry_out(session)?;

    if session.json {
        crate::print_json(&serde_json::json!({ "changes": [format!("node {name} is abandoned")] }));
    }
    Ok(())
}

fn is_member(session: &mut Session, name: &str) -> anyhow::Result<bool> {
    Ok(session.info()?.nodes.iter().any(|(_, known, member)| known == name && *member))
}

#[cfg(test)]
mod tests {
    use cib_xml::Doc;
    use crm_settings::environment::VARIABLES;

    use super::super::invitation::PORT;
    use super::*;

    /// The ports that a firewalld service opens.
    fn opened(service: &str) -> Vec<String> {
        let service = Doc::parse(service).unwrap();
        let ports = service.root().children_named("port");
        let port = |port: cib_xml::Node<'_>| {
            format!("{} {}", port.attr("protocol").unwrap(), port.attr("port").unwrap())
        };
        ports.map(port).collect()
    }

    #[test]
    fn firewalld_opens_the_ports_that_are_used_by_default() {
        let conf = conf::new_file("demo", &["a=10.0.0.1".parse().unwrap()]).unwrap();
        let conf = membership_conf::parse(&conf).unwrap();
        // A node has up to eight links.
        let links = format!("udp {}-{}", conf.port(0), conf.port(7));
        let remote = VARIABLES.iter().find(|known| known.name == "PCMK_remote_port").unwrap();
        let all = [links, format!("tcp {PORT}"), format!("tcp {}", remote.default.unwrap())];
        assert_eq!(opened(include_str!("../../../systole/package/firewalld.xml")), all);

        let witness = crate::command().try_get_matches_from(["systole", "witness"]).unwrap();
        let port: u16 = *witness.subcommand().unwrap().1.get_one("port").unwrap();
        let service = include_str!("../../../systole/package/firewalld-witness.xml");
        assert_eq!(opened(service), [format!("tcp {port}")]);
    }
}

//! Nodes that run resources without being members: remote nodes, reached through a connection resource, and
//! guest nodes, which run inside a virtual machine or container resource.

use std::time::{Duration, Instant};

use admin_bootstrap::invitation::Grant;
use admin_bootstrap::service::REMOTE_UNIT;
use admin_bootstrap::{files, join};
use admin_ops::configure::constraint;
use admin_ops::configure::resource::{self, find, resources};
use admin_ops::shared::edit::{KINDS, each, pairs_of, unknown};
use admin_ops::state::settle;
use admin_ops::state::status::view_of;
use admin_ops::writing::preview;
use admin_ops::writing::trial::probes;
use anyhow::{Context, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine};
use cib_model::RecordedNode;
use cib_xml::{Doc, Node};
use clap::Args;
use common_text::command;
use crm_api::Request;
use crm_api::secret::{Change, Place, Secret};
use crm_fencer::Ready;

use super::fence_devices::{self, Device, Source};
use super::invitation::InvitationOptions;
use crate::print_done;
use crate::session::Session;

/// Agent of the connection resource.
const AGENT: &str = "ocf:pacemaker:remote";
/// The meta-attribute that defines a guest node, and its connection meta-attributes.
const GUEST: &str = "remote-node";
const CONNECTION_OPTIONS: [&str; 3] = ["remote-addr", "remote-port", "remote-connect-timeout"];
/// Timeout for a remote node's resources to move or stop.
const STOP_TIME: Duration = Duration::from_secs(20 * 60);
/// Timeout for a new node to connect, and again for the test of its device.
const CHECK_TIME: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Args)]
pub(crate) struct AddRemote {
    /// The node's name
    name: String,
    /// The node's address (default: its name), connection parameters NAME=VALUE such as `port=3122`, then any
    /// number of `op ACTION NAME=VALUE …` and `meta NAME=VALUE …`
    words: Vec<String>,
    /// Log in to the node with ssh, and start its daemon, instead of printing a token
    #[arg(long)]
    ssh: bool,
    /// A fence device for the node, as in `cluster setup`: 'NODE AGENT NAME=VALUE …', or @FILE
    #[arg(long, value_name = "DEVICE")]
    fence: Vec<Source>,
    #[command(flatten)]
    offer: InvitationOptions,
}

#[derive(Args)]
pub(crate) struct AddGuest {
    /// The node's name
    name: String,
    /// The resource that runs the guest
    resource: String,
    /// Connection settings (default: connect by node name): remote-addr=…, remote-port=…,
    /// remote-connect-timeout=…
    pairs: Vec<String>,
    #[command(flatten)]
    offer: InvitationOptions,
}

/// Sends the key to a host and creates its connection resource.
pub(super) fn add(session: &mut Session, verb: &AddRemote) -> anyhow::Result<()> {
    let AddRemote { name, words, ssh, fence, offer } = verb;
    let is_address =
        |word: &&String| !word.contains('=') && !["op", "meta"].contains(&word.as_str());
    ensure!(
        !words.iter().any(|word| word.starts_with("server=")),
        "specify the address directly after the name, without 'server='"
    );
    let address = words.first().filter(is_address);
    let mut all = vec![format!("server={}", address.unwrap_or(name))];
    all.extend_from_slice(&words[usize::from(address.is_some())..]);
    // Without a reconnect interval, a slow-booting node stays offline until a manual cleanup.
    if !all.iter().any(|word| word.starts_with("reconnect_interval=")) {
        all.insert(1, "reconnect_interval=60s".to_owned());
    }
    let connection = resource::primitive(name, AGENT, &all, false)?;
    ensure_free(session, name)?;
    let plan = |cib: &Doc| resource::create(cib, &connection, resource::Place::Alone);
    let before = session.cib()?;
    // Validate now, so that errors are reported here and not on the joining node.
    if let Ok(after) = preview::after(&before, &plan(&before)?) {
        session.check(&before, &after)?;
    }
    let mut devices = devices_of(name, fence)?;
    if !devices.is_empty() {
        session.must_not_preview()?;
        devices = fence_devices::test_all(session, &devices)?;
    }

    serve_key(session, offer, name, ssh.then(|| address.unwrap_or(name).as_str()))?;
    if !devices.is_empty() {
        fence_devices::create(session, &devices)?;
    }
    session.change_as(&plan)?;
    if session.is_live() && (*ssh || !devices.is_empty()) {
        return check_added(session, name);
    }
    print_added(session, name);
    Ok(())
}

fn devices_of(name: &str, sources: &[Source]) -> anyhow::Result<Vec<Device>> {
    let mut devices = Vec::new();
    for source in sources {
        devices.extend(source.devices()?);
    }
    if let Some(other) = devices.iter().find(|device| device.nodes != [name]) {
        bail!("--fence names {}, but the new node is {name}", other.nodes.join(", "));
    }
    ensure!(
        devices.len() < 2,
        "give one fence device, and add further ones with 'systole stonith create'"
    );
    Ok(devices)
}

/// Waits until the node is online, and its fence device has been verified.
fn check_added(session: &mut Session, name: &str) -> anyhow::Result<()> {
    progress!(session.json, "Waiting for {name} to connect, and for the test of its fence device.");
    let until = Instant::now() + CHECK_TIME;
    let is_connected = |cib: &Doc| {
        RecordedNode::all(cib.root()).any(|node| node.id() == Some(name) && node.was_member())
    };
    while !is_connected(&session.cib()?) {
        ensure!(
            Instant::now() < until,
            "{name} was added, but has not connected yet; see {}",
            command!("systole explain {}", name)
        );
        std::thread::sleep(POLL_INTERVAL);
    }

    let until = Instant::now() + CHECK_TIME;
    let verdict = loop {
        std::thread::sleep(POLL_INTERVAL);
        let all = session.readiness()?;
        let own = all
            .iter()
            .find(|readiness| readiness.node == name && readiness.state != Ready::Unknown);
        if own.is_some() || all.is_empty() || Instant::now() > until {
            break own.cloned();
        }
    };
    match verdict {
        Some(readiness) if readiness.state == Ready::No => {
            bail!("{name} was added and is online. {readiness}")
        }
        Some(readiness) => progress!(session.json, "{readiness}."),
        None => session.warn(&format!(
            "no fence device of {name} was verified; see 'systole stonith readiness'"
        )),
    }
    print_done(session.json, "configured", &[name], &format!("{name} is online."));
    Ok(())
}

/// Sends the key to a guest and configures it as a node.
pub(super) fn add_guest(session: &mut Session, verb: &AddGuest) -> anyhow::Result<()> {
    let AddGuest { name, resource, pairs, offer } = verb;
    for pair in pairs {
        let known =
            pair.split_once('=').is_some_and(|(option, _)| CONNECTION_OPTIONS.contains(&option));
        ensure!(
            known,
            "'{pair}' is not one of {}",
            CONNECTION_OPTIONS.map(|o| format!("{o}=…")).join(", ")
        );
    }
    ensure_free(session, name)?;
    if let Some((_, guest)) = pairs_of(find(&session.cib()?, resource)?, "meta_attributes")
        .into_iter()
        .find(|(option, _)| option == GUEST)
    {
        bail!("{resource} already runs the guest node {guest}");
    }
    serve_key(session, offer, name, None)?;
    let all = [&[format!("{GUEST}={name}")], &pairs[..]].concat();
    set_meta(session, resource, &all)?;
    print_added(session, name);
    Ok(())
}

/// Prints nothing when editing a CIB file, like other verbs.
fn print_added(session: &Session, name: &str) {
    if session.is_live() {
        let text = format!("{name} received the key, and the cluster will connect to it.");
        print_done(session.json, "configured", &[name], &text);
    }
}

/// Drains a remote node and removes it.
pub(super) fn remove(session: &mut Session, name: &str) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let remote = cib_model::remote_nodes(cib.root()).filter(|node| !node.is_guest);
    let names: Vec<String> = remote.map(|node| node.name).collect();
    let known: Vec<&str> = names.iter().map(String::as_str).collect();
    if !known.contains(&name) {
        return Err(unknown("remote node", name, &known));
    }
    if session.is_live() {
        session.must_not_preview()?;
        progress!(session.json, "Stopping the resources on {name}, or moving them to other nodes.");
        set_meta(session, name, &["target-role=Stopped".to_owned()])?;
        let after = settle::settle(session, STOP_TIME, |_| ())?;
        let is_active =
            view_of(after).resources.iter().any(|r| *r.def.id == *name && r.partly_active);
        ensure!(
            !is_active,
            "the cluster is still connected to {name}; see {}",
            command!("systole explain {}", name)
        );
    }
    session.change_as(&|cib| resource::delete(cib, name))?;
    purge(session, name)?;
    let text =
        format!("{name} is no longer a node. Run 'systemctl disable --now {REMOTE_UNIT}' on it.");
    print_done(session.json, "removed", &[name], &text);
    Ok(())
}

/// Removes a guest node; the resource that hosts it remains.
pub(super) fn remove_guest(session: &mut Session, name: &str) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let all = resources(&cib).into_iter().flat_map(Node::descendants);
    let guests = all.filter(|element| KINDS.contains(&element.name())).filter_map(|element| {
        let pairs = pairs_of(element, "meta_attributes");
        let (_, guest) = pairs.into_iter().find(|(option, _)| option == GUEST)?;
        Some((guest, element.attr("id")?))
    });
    let guests: Vec<(String, &str)> = guests.collect();
    let Some((_, resource)) = guests.iter().find(|(guest, _)| guest == name) else {
        let known: Vec<&str> = guests.iter().map(|(guest, _)| guest.as_str()).collect();
        return Err(unknown("guest node", name, &known));
    };
    let options = [GUEST].into_iter().chain(CONNECTION_OPTIONS);
    set_meta(session, resource, &options.map(|option| format!("{option}=")).collect::<Vec<_>>())?;
    if session.is_live() {
        // Once the node's history is deleted, resources still running there would also be started elsewhere.
        progress!(session.json, "Stopping the resources on {name}, or moving them to other nodes.");
        let after = settle::settle(session, STOP_TIME, |_| ())?;
        let remains = view_of(after).resources.iter().any(|r| *r.def.id == *name);
        ensure!(
            !remains,
            "the cluster is still connected to {name}; see {}. After it disconnects, run {}",
            command!("systole explain {}", name),
            command!("crm_node --remove {} --force", name)
        );
    }
    purge(session, name)?;
    print_done(session.json, "removed", &[name], &format!("{name} is no longer a node."));
    Ok(())
}

fn set_meta(session: &mut Session, id: &str, pairs: &[String]) -> anyhow::Result<()> {
    match resource::set(&session.cib()?, id, "meta_attributes", pairs)? {
        Some(operation) => session.change(operation),
        None => Ok(()),
    }
}

/// Fails if a node or resource has this name: a connection resource is named after its remote node.
fn ensure_free(session: &mut Session, name: &str) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let nodes = view_of(cib.clone()).nodes;
    let is_taken = find(&cib, name).is_ok() || nodes.iter().any(|node| *node.name == *name);
    ensure!(!is_taken, "a node or resource named {name} already exists");
    Ok(())
}

/// Purges a node's state from the cluster, and the constraints that `move` and `ban` created for it.
pub(super) fn purge(session: &mut Session, name: &str) -> anyhow::Result<()> {
    if session.is_live()
        && let Err(error) = admin_base::nodes::purge(name)
    {
        bail!(
            "{name} remains in the CIB; run {}: {}",
            command!("crm_node --remove {} --force", name),
            error.text
        );
    }
    let cib = session.cib()?;
    let (moves, kept): (Vec<&str>, Vec<&str>) = constraint::on_node(&cib, name)
        .into_iter()
        .partition(|id| id.starts_with("cli-prefer-") || id.starts_with("cli-ban-"));
    session.change_quietly(each(&cib, &moves, |cib, id| constraint::delete(cib, id))?)?;
    moves.iter().for_each(|id| session.report(&format!("Deleted constraint {id}.")));
    for id in kept {
        session.warn(&format!(
            "constraint {id} still refers to {name}; {} removes it",
            command!("systole constraint delete {}", id)
        ));
    }
    Ok(())
}

/// Waits until the new node has fetched the key. Skipped when editing a CIB file.
fn serve_key(
    session: &mut Session,
    offer: &InvitationOptions,
    name: &str,
    ssh_host: Option<&str>,
) -> anyhow::Result<()> {
    if !session.is_live() {
        return Ok(());
    }
    session.must_not_preview()?;
    let key = shared_key(session)?;
    let mut host = match ssh_host {
        Some(host) => offer.log_in(session, host)?,
        None => offer.wait(session, name)?,
    };
    let resource_probes = probes::for_new_node(session, name)?;
    let grant = Grant { name: name.to_owned(), conf: None, key: Some(key) };
    join::send_grant(&mut host, Ok(grant), resource_probes)
}

/// Reads or creates the key, and gives it to the members that have none.
fn shared_key(session: &mut Session) -> anyhow::Result<Vec<u8>> {
    let file = files::remote_key_file()?;
    let is_first = cib_model::remote_nodes(session.cib()?.root()).next().is_none();
    let key = if is_first && !file.try_exists()? {
        files::new_key()?.to_vec()
    } else {
        common_fs::bounded::read(&file, common_fs::SETTINGS_MAX).with_context(|| {
            format!(
                "cannot read the key for remote nodes, {}; copy it from another cluster node",
                file.display()
            )
        })?
    };
    if !file.exists() {
        files::write_key(&file, &key)?;
    }

    let value = Secret::new(BASE64_STANDARD.encode(&key)).map_err(anyhow::Error::msg);
    let shared = value.and_then(|value| {
        session
            .ask(Request::KeepSecret(Change { place: Place::of_remote_key(), value: Some(value) }))
    });
    if let Err(error) = shared {
        session.warn(&format!(
            "copy {} to the other cluster nodes yourself: {error:#}",
            file.display()
        ));
    }
    Ok(key)
}

//! Sets up a witness in one command, with its certificates and the nodes' watchdogs.
//!
//! `corosync.conf` changes only once the witness is reachable, and is changed back unless every member gets its vote:
//! two nodes with a witness that does not vote survive no failure at all.

use std::net::{TcpStream, ToSocketAddrs};
use std::path::Path;
use std::time::{Duration, Instant};

use admin_bootstrap::conf::{self, DEVICE, DeviceOption};
use admin_bootstrap::firewall::{self, Port};
use admin_bootstrap::host::{self, Host};
use admin_bootstrap::invitation::TokenUses;
use admin_bootstrap::service::has_systemd;
use admin_bootstrap::{files, witness};
use admin_ops::shared::corosync_conf::CONF;
use anyhow::{Context, bail, ensure};
use clap::Args;
use common_text::command;
use crm_api::Request;
use crm_api::secret::{Change, Place, Secret};
use membership_conf::{Config, parse_named};

use super::destroy;
use super::invitation::{self, Logins};
use super::join::read_token;
use crate::session::Session;
use crate::{note, print_done, watchdog};

const NET: &str = "quorum.device.net";
const JOIN: &str = "systole witness --join";
/// Without systemd, the operator starts the witness meanwhile.
const START_TIME: Duration = Duration::from_secs(60);
const FIREWALL_TIME: Duration = Duration::from_secs(8);
/// Covers the connection's timeout, and the lease that a new witness waits for.
const VOTE_TIME: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Args)]
pub(crate) struct Setup {
    /// The name or address of the witness's host, on which Systole is installed
    pub(super) host: String,
    /// Log in to that host with ssh, instead of printing a command to run there
    #[arg(long)]
    pub(super) ssh: bool,
    /// Do not arm the nodes' watchdogs; a node that loses power with its BMC is then not recovered
    #[arg(long)]
    pub(super) no_watchdog: bool,
    /// Time to wait for that host, in minutes
    #[arg(long, value_name = "MINUTES", default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=1440))]
    pub(super) expires: u64,
    /// Local TCP port that it connects to
    #[arg(long, default_value_t = invitation::PORT)]
    pub(super) port: u16,
}

/// `systole quorum device setup`.
pub(super) fn run(session: &mut Session, verb: &Setup) -> anyhow::Result<()> {
    session.ensure_live()?;
    session.must_not_preview()?;
    add(session, verb)?;

    if !verb.no_watchdog {
        try_watchdogs(session)?;
    }
    let text = format!("The witness on {} is ready.", verb.host);
    print_done(session.json, "ready", &[&verb.host], &text);
    Ok(())
}

/// `systole witness --join`.
pub(crate) fn join(json: bool) -> anyhow::Result<()> {
    let cluster = witness::admit(&read_token(json)?.parse()?)?;
    if destroy::is_unfinished(&cluster) {
        note(json, "An earlier setup without resources had made this host a node. That is undone.");
        destroy::leave(json)?;
    }

    let mut text = format!("This host is the witness of cluster {cluster}.");
    if !has_systemd() {
        text += &format!(
            " It does not run systemd: start {} with its service manager now.",
            command!("systole witness").with(witness::ARGUMENTS.split(' '))
        );
    }
    text += &firewall::advice(&[Port::tcp(crate::WITNESS_PORT)]);
    print_done(json, "configured", &[&cluster], &text);
    Ok(())
}

/// The witness is useful without watchdogs, so their failure is a warning.
pub(super) fn try_watchdogs(session: &mut Session) -> anyhow::Result<()> {
    if admin_ops::fence::watchdog::are_relied_on(&session.cib()?) {
        return Ok(());
    }
    if let Some(doubt) = watchdog::doubt(session)? {
        crate::note(session.json, &doubt);
        return Ok(());
    }
    match watchdog::enable(session, watchdog::AUTO) {
        Ok(text) => progress!(session.json, "{}", text.unwrap_or_default()),
        Err(error) => session.warn(&format!(
            "the watchdogs are not used: {error:#}\nFix that, then run 'systole stonith watchdog enable'"
        )),
    }
    Ok(())
}

/// Returns `corosync.conf` with the witness, or why that host cannot be it.
pub(super) fn conf_with(text: &str, config: &Config, witness: &str) -> anyhow::Result<String> {
    let found = (witness, 0).to_socket_addrs().with_context(|| {
        format!("cannot resolve the witness '{witness}': give its host name or address, without a user or a port")
    })?;
    let host =
        Host { name: witness.to_owned(), addresses: found.map(|address| address.ip()).collect() };
    if let Some(node) = host.find_node(config) {
        bail!(
            "{witness} is the node {}, and would fail with it: choose a host outside the cluster",
            host::name(node)
        );
    }
    ensure!(
        !host.addresses.iter().any(|address| address.is_loopback()),
        "{witness} is this node, and would fail with it: choose a host outside the cluster"
    );
    ensure!(
        config.totem.encrypted,
        "the nodes share the witness's key over their ring, which is not encrypted: enable encryption first"
    );

    let mut options = vec![
        DeviceOption::new(DEVICE, "model", "net"),
        DeviceOption::new(NET, "host", witness),
        DeviceOption::new(NET, "tls", "required"),
    ];
    match &config.quorum.device {
        Some(device) => ensure!(
            !device.is_external,
            "corosync-qdevice connects to the witness: run 'systole quorum device update external=no' first"
        ),
        None => {
            ensure!(
                config.nodes.len().is_multiple_of(2),
                "an odd number of nodes cannot split evenly, and needs no witness; for algorithm=lms, see 'systole \
                 quorum device add'"
            );
            options.push(DeviceOption::new(NET, "algorithm", "ffsplit"));
        }
    }
    conf::with_device(text, &options)
}

/// Adds or replaces the witness, unless it is already voting.
pub(super) fn add(session: &mut Session, verb: &Setup) -> anyhow::Result<()> {
    let (old_text, old) = files::read(Path::new(CONF))?;
    let new_text = conf_with(&old_text, &old, &verb.host)?;
    let device = parse_named(CONF, &new_text)?.quorum.device.context("it was just added")?;
    if old.quorum.device.as_ref() == Some(&device) && without_vote(session)?.is_empty() {
        progress!(session.json, "The witness on {} is already voting.", verb.host);
        return Ok(());
    }
    if let Some((_, name, _)) = session.info()?.nodes.iter().find(|(.., is_member)| !is_member) {
        bail!("{name} is not a member, and would miss the change: start it first");
    }

    let credentials = fetch_credentials(session, verb, &old)?;
    await_port(&device.host, device.port)?;

    let old_credentials = admin_base::secrets::read(&Place::of_witness()).ok();
    let result =
        switch_to(session, Some(credentials), new_text).and_then(|()| await_votes(session));
    if let Err(error) = result {
        let state = match switch_to(session, old_credentials, old_text) {
            Ok(()) => "the witness was not set up, and the cluster is as before".to_owned(),
            Err(undo) => {
                format!("the witness does not work, and could not be removed again ({undo:#})")
            }
        };
        return Err(error.context(state));
    }
    progress!(session.json, "All nodes have the witness's vote, over TLS.");
    Ok(())
}

fn fetch_credentials(
    session: &mut Session,
    verb: &Setup,
    config: &Config,
) -> anyhow::Result<Secret> {
    let Setup { host, expires, .. } = verb;
    let json = session.json;
    let invitation = invitation::open(session, verb.port, TokenUses::One)?;
    let token = invitation.token.to_string();

    let mut logins = Logins::none();
    if verb.ssh {
        logins = Logins::start(vec![host.clone()], JOIN, &invitation, json);
    } else if json {
        invitation::print_token(&invitation, &[host], *expires);
    } else {
        outln!(
            "\nInstall Systole on {host}, and run there as root:\n  {JOIN}\nToken (valid for {expires} minutes):\n  {token}\n"
        );
    }

    let until = Instant::now() + Duration::from_secs(60 * expires);
    let (mut channel, guest) =
        logins.wait(&invitation, until)?.context("the token has expired; run the command again")?;

    // Only the host knows its name and its other addresses, such as a virtual one.
    if let Some(node) = guest.find_node(config) {
        bail!(
            "{host} leads to the host {}, which has the name or an address of the node {}: correct the addresses, or \
             choose a host outside the cluster",
            guest.name,
            host::name(node)
        );
    }

    let credentials = witness::apply(&mut channel, &config.totem.cluster_name)?;
    note(json, &format!("{host} has issued the cluster's certificate. Waiting for its witness."));
    Ok(credentials)
}

fn await_port(host: &str, port: u16) -> anyhow::Result<()> {
    let began = Instant::now();
    loop {
        let mut is_refused = false;
        for address in (host, port).to_socket_addrs()? {
            match TcpStream::connect_timeout(&address, Duration::from_secs(3)) {
                Ok(_) => return Ok(()),
                Err(error) => is_refused |= error.kind() == std::io::ErrorKind::ConnectionRefused,
            }
        }

        // A witness that has not started yet would refuse the connection.
        ensure!(
            began.elapsed() < if is_refused { START_TIME } else { FIREWALL_TIME },
            "nothing answers at TCP port {port} of {host}, so the cluster was not changed. Check that the witness runs \
             and that the firewalls allow that port, and repeat the command"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn switch_to(
    session: &mut Session,
    credentials: Option<Secret>,
    text: String,
) -> anyhow::Result<()> {
    keep_credentials(session, credentials)?;
    session.ask(Request::Reload { text: Some(text), new_key: false }).map(drop)
}

pub(super) fn keep_credentials(session: &mut Session, value: Option<Secret>) -> anyhow::Result<()> {
    session.ask(Request::KeepSecret(Change { place: Place::of_witness(), value })).map(drop)
}

fn await_votes(session: &mut Session) -> anyhow::Result<()> {
    let mut until = Instant::now() + VOTE_TIME;
    loop {
        let lacking = without_vote(session)?;
        if lacking.is_empty() {
            return Ok(());
        }

        // Once the witness votes, it does so for all members that reach it.
        if lacking.len() < session.membership()?.members.len() {
            until = until.min(Instant::now() + FIREWALL_TIME);
        }
        ensure!(
            Instant::now() < until,
            "the witness gives {} no vote; search the log there for 'witness'. Every node must resolve its name, \
             reach its TCP port, and run this release",
            lacking.join(", ")
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

fn without_vote(session: &mut Session) -> anyhow::Result<Vec<String>> {
    let ring = session.membership()?;
    let holders = ring.device.map(|(_, holders)| holders).unwrap_or_default();
    Ok(ring
        .members
        .into_iter()
        .filter(|member| !holders.contains(&member.0))
        .map(|member| member.1)
        .collect())
}

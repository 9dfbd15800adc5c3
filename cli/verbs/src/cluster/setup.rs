//! `systole cluster setup`: creates a cluster from one of its nodes.
//!
//! [`run`] has these phases:
//! 1. Check the arguments, the host and the BMCs, before anything is changed.
//! 2. Write `corosync.conf` and the key, start the daemon, and wait until the other nodes have joined.
//! 3. Configure defaults, sites, the witness and fencing.
//! 4. Test the fence devices, report the result, and offer drills.
//!
//! Each step is idempotent, so repeating the command resumes an interrupted setup.

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use admin_bootstrap::conf::{self, NewNode};
use admin_bootstrap::firewall;
use admin_bootstrap::host::{self, Host};
use admin_bootstrap::invitation::TokenUses;
use admin_bootstrap::service::{Action, has_systemd};
use admin_bootstrap::{files, join, links};
use admin_ops::configure::property::set_defaults;
use admin_ops::configure::roles;
use admin_ops::fence::watchdog::quorum_obstacle;
use admin_ops::shared::corosync_conf::CONF;
use admin_ops::shared::edit;
use admin_ops::state::status;
use anyhow::{Context, bail, ensure};
use cib_store::Operation;
use cib_xml::Doc;
use clap::Args;
use common_text::command;
use crm_api::{Request, Response};
use crm_fencer::{Readiness, Ready};
use membership_conf::{Config, parse_named};

use super::conf::print_copy_advice;
use super::fence_devices::{self, Device, Source};
use super::invitation::Logins;
use super::join::ensure_unused;
use super::shared_disks::Method;
use super::{destroy, invitation, preflight, service, sites, witness};
use crate::apply::prompt_yes_no;
use crate::session::Session;
use crate::{fence_drill, note, pair, print_done, watchdog};

/// Timeout for the daemon to start, and for the cluster to become operational once all nodes have joined.
const START_TIME: Duration = Duration::from_secs(120);
/// Timeout for the fence device tests.
const TEST_TIME: Duration = Duration::from_secs(180);
/// A daemon that has been started joins within this time, unless its packets are blocked.
const JOIN_TIME: Duration = Duration::from_secs(25);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Args)]
pub(crate) struct Setup {
    /// The cluster's name
    name: String,
    /// The nodes, each as NAME=ADDRESS[,ADDRESS…] with an address for each link
    #[arg(required = true)]
    nodes: Vec<NewNode>,
    /// A fence device, as 'NODE ip=… username=… password=…' for a BMC, or as 'NODE AGENT NAME=VALUE …'. Repeat for each node, or use @FILE to read one device
    /// per line, which hides passwords from other users (default: prompt)
    #[arg(long, value_name = "DEVICE")]
    fence: Vec<Source>,
    /// Fence through messages on one to three small, empty shared disks, separated by commas
    #[arg(long, value_name = "DISKS", conflicts_with_all = ["watchdog", "no_watchdog"])]
    sbd: Option<String>,
    /// Fence by taking away the access to these shared SCSI or NVMe disks, separated by commas
    #[arg(long, value_name = "DISKS")]
    reservations: Option<String>,
    /// Arm the nodes' watchdogs as the fallback behind the fence devices; needs three nodes, or two and a
    /// witness (default: prompt)
    #[arg(long)]
    watchdog: bool,
    /// Do not arm the watchdogs, not even with a witness
    #[arg(long, conflicts_with = "watchdog")]
    no_watchdog: bool,
    /// A third host, with Systole installed, that decides between two nodes (default for two nodes: prompt)
    #[arg(long, value_name = "HOST")]
    witness: Option<String>,
    /// A room or data centre with its nodes, as in north=alpha,beta. Repeat for each site
    #[arg(long, value_name = "NAME=NODES")]
    site: Vec<sites::Site>,
    /// Log in to the other hosts with ssh, instead of printing a command to run there
    #[arg(long)]
    ssh: bool,
    /// Time to wait for the other nodes, in minutes
    #[arg(long, value_name = "MINUTES", default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=1440))]
    wait: u64,
    /// Local TCP port that the other nodes connect to
    #[arg(long, default_value_t = invitation::PORT)]
    port: u16,
    /// Replace the files of another cluster (with --ssh, also on the other nodes); its CIB is moved to a
    /// backup directory
    #[arg(long)]
    force: bool,
    /// Only write this file, and print the next steps
    #[arg(long, value_name = "FILE", conflicts_with_all = ["fence", "ssh", "watchdog", "witness", "sbd", "reservations", "site"])]
    config: Option<PathBuf>,
}

pub(super) fn run(verb: &Setup, json: bool) -> anyhow::Result<()> {
    let text = conf::new_file(&verb.name, &verb.nodes)?;
    if let Some(file) = &verb.config {
        return write_only(verb, file, &text, json);
    }

    let config = parse_named(CONF, &text)?;
    let local_entry = Host::here().find_node(&config).with_context(|| {
        "this host's name and addresses match none of the nodes; run the command on one of the nodes, or \
         use --config FILE to only write the file"
    })?;
    let local_node = host::name(local_entry);

    let mut devices = Vec::new();
    for source in &verb.fence {
        devices.extend(source.devices()?);
    }
    check_devices(&devices, &config)?;
    sites::check(&verb.site, &Vec::from_iter(config.nodes.iter().map(host::name)))?;

    // A repeated setup may find a witness that was added in the meantime.
    let existing = existing_config(verb);
    let has_witness = existing.as_ref().is_some_and(|known| known.quorum.device.is_some());
    let mut witness = verb.witness.clone();
    if witness.is_none() && config.quorum.two_node && !has_witness && can_ask(json) {
        witness = ask_for_witness(&text, &config)?;
    }

    // Whether watchdogs can be used depends on the quorum that the cluster will have, including its witness.
    let watchdog_obstacle = match &witness {
        Some(host) => {
            quorum_obstacle(&parse_named(CONF, &witness::conf_with(&text, &config, host)?)?)
        }
        None => quorum_obstacle(existing.as_ref().unwrap_or(&config)),
    };
    if verb.watchdog
        && let Some(watchdog_obstacle) = &watchdog_obstacle
    {
        bail!("--watchdog cannot be used: {watchdog_obstacle}");
    }

    if verb.ssh {
        admin_base::ssh::ensure_installed()?;
    }
    preflight::check(&config, local_entry, witness.as_deref(), verb.ssh, json)?;
    let devices = fence_devices::resolve_bmcs(&devices, local_node)?;

    write_files(verb, &text, &config, json)?;
    start_daemon(json)?;
    let mut session = connect(json)?;
    invite_other_nodes(&mut session, verb, &config)?;
    if has_systemd() {
        service::apply(Action::Enable, json)?;
    }

    wait_for_dc(&mut session)?;
    if let Some(defaults) = defaults(&session.cib()?)? {
        session.change_quietly(defaults)?;
    }
    sites::record(&mut session, &verb.site)?;

    if let Some(host) = &witness {
        add_witness(&mut session, verb, host)?;
    }
    for (method, disks) in [(Method::Sbd, &verb.sbd), (Method::Reservations, &verb.reservations)] {
        if let Some(disks) = disks {
            method.set_up(&mut session, disks)?;
        }
    }
    create_devices(&mut session, &devices, local_node)?;

    let has_sbd = admin_ops::fence::watchdog::options(&session.cib()?).sbd().is_some();
    if watchdog_obstacle.is_none() && !has_sbd && !verb.no_watchdog {
        if witness.is_some() && !verb.watchdog {
            witness::try_watchdogs(&mut session)?;
        } else {
            offer_watchdogs(&mut session, verb.watchdog)?;
        }
    }

    test_devices(&mut session)?;
    if fence_devices::pin_from_other_nodes(&mut session)? {
        test_devices(&mut session)?;
    }
    watchdog::warn_of_power_loss(&mut session);
    pair::state_recovery_time(&mut session);
    service::wait_until_choice_is_noticed(&mut session);
    report_health(&mut session, &verb.name, local_node)?;
    offer_drills(&mut session, local_node)?;
    pair::offer_margin(&mut session, can_ask(json))?;

    if !json && let Some(table) = crate::check::forecast(&mut session) {
        out!("\nTo see this again, run 'systole check':\n\n{table}");
    }
    Ok(())
}

fn add_witness(session: &mut Session, verb: &Setup, host: &str) -> anyhow::Result<()> {
    let setup = witness::Setup {
        host: host.to_owned(),
        ssh: verb.ssh,
        no_watchdog: verb.no_watchdog,
        expires: verb.wait,
        port: verb.port,
    };
    witness::add(session, &setup)?;
    Ok(())
}

/// Starts the local daemon unless it is running, or tells the operator to do so.
fn start_daemon(json: bool) -> anyhow::Result<()> {
    if crm_ipc::Client::connect().is_ok() {
        return Ok(());
    }
    if !has_systemd() {
        note(
            json,
            "This host does not run systemd: start 'systole daemon' with its service manager.",
        );
        return Ok(());
    }

    service::check_host(json)?;
    service::apply(Action::Start, json)?;
    Ok(())
}

/// Whether the operator can be prompted. `--json` indicates a script, which inherits the operator's terminal but does
/// not answer prompts.
fn can_ask(json: bool) -> bool {
    !json && std::io::stdin().is_terminal()
}

fn ask_for_witness(text: &str, config: &Config) -> anyhow::Result<Option<String>> {
    outln!(
        "Two nodes recover much sooner with a witness, and only then from a pulled power cord. Any third host with\n\
         Systole will do; it runs no resources."
    );
    loop {
        errln!("The witness's host (empty for none):");
        let mut line = String::new();
        common_fs::bounded::read_line(&mut line).context("cannot read the answer")?;
        let host = line.trim();
        if host.is_empty() {
            return Ok(None);
        }
        match witness::conf_with(text, config, host) {
            Ok(_) => return Ok(Some(host.to_owned())),
            Err(error) => errln!("{error:#}"),
        }
    }
}

/// Rejects devices for unknown nodes, and devices that would share a name or control the same host.
fn check_devices(devices: &[Device], config: &Config) -> anyhow::Result<()> {
    let known = |name: &String| config.nodes.iter().any(|node| host::name(node) == name);
    if let Some(name) = devices.iter().flat_map(|device| &device.nodes).find(|name| !known(name)) {
        bail!("--fence names the node {name}, which is not one of the cluster's nodes");
    }

    let mut ids = BTreeSet::new();
    for device in devices {
        if !ids.insert(device.id()) {
            bail!(
                "two of the devices given with --fence would be called {}; create one of them afterwards, with \
                 'systole stonith create'",
                device.id()
            );
        }
    }

    // The cluster does not exist yet, so check the devices against a CIB that has only its nodes.
    let mut cib = Doc::parse("<cib><configuration><resources/></configuration></cib>")?;
    let configuration = cib.root().child("configuration").context("it was just created")?.id();
    let nodes = cib.append_element(configuration, "nodes");
    for known in &config.nodes {
        let node = cib.append_element(nodes, "node");
        cib.set_attr(node, "id", &known.id.to_string());
        cib.set_attr(node, "uname", host::name(known));
    }

    let devices = Vec::from_iter(devices.iter().map(Device::with_placeholder_agent));
    fence_devices::ensure_distinct(&cib, &devices)
}

/// Handles `--config`: writes the file, and prints the steps that are left to the operator.
fn write_only(verb: &Setup, file: &Path, text: &str, json: bool) -> anyhow::Result<()> {
    let shown = file.display();
    ensure!(
        verb.force || !files::belongs_to_a_cluster(file),
        "{shown} already exists; use --force to replace it"
    );
    files::write(file, text)?;
    let done = format!("Wrote {shown} for {} nodes.", verb.nodes.len());
    print_done(json, "written", &[&shown.to_string()], &done);
    if json {
        return Ok(());
    }

    let config = parse_named(&shown.to_string(), text)?;
    let key = files::key_of(file, &config);
    if !key.exists() {
        let generate = command!("systole keygen --out {}", key.display());
        outln!("Generate the key once, on this node:\n  {}", generate.bare());
    }
    print_copy_advice(file, &config);
    outln!("On every node:\n  systole cluster enable\n  systole cluster start");
    Ok(())
}

/// This host's configuration, if it belongs to the cluster that is being set up.
fn existing_config(verb: &Setup) -> Option<Config> {
    let (_, known) = files::read(Path::new(CONF)).ok()?;
    let is_same = known.totem.cluster_name == verb.name
        && known.nodes.len() == verb.nodes.len()
        && known.nodes.iter().zip(&verb.nodes).all(|(known, node)| node.is(known));
    is_same.then_some(known)
}

/// Writes the configuration and a new key, unless both already exist for this cluster.
fn write_files(verb: &Setup, text: &str, config: &Config, json: bool) -> anyhow::Result<()> {
    let file = Path::new(CONF);
    if existing_config(verb).is_some() {
        progress!(json, "{CONF} already exists: continuing with cluster {}.", verb.name);
        let key = files::key_of(file, config);
        if !key.exists() {
            files::write_key(&key, &files::new_key()?)?;
            progress!(json, "Generated the key {}.", key.display());
        }
        return Ok(());
    }

    ensure_unused()?;
    if destroy::is_unfinished(&verb.name) || (verb.force && file.exists() && destroy::is_unused()) {
        progress!(json, "This host has an earlier setup without resources, which is replaced.");
        destroy::leave(json)?;
    }
    ensure!(
        crm_ipc::Client::connect().is_err(),
        "this node is in another cluster, and its daemon is running; to change that cluster, use \
         'systole cluster node add' and 'systole cluster node remove'. If it has no resources, --force replaces it; \
         'systole cluster destroy' also undoes its setup"
    );
    ensure!(
        verb.force || !files::belongs_to_a_cluster(file),
        "{CONF} exists, so this node may belong to another cluster; use --force to replace it"
    );

    if let Some(local_node) = Host::here().find_node(config) {
        links::bind(config, local_node)?;
    }
    files::install(file, text, Some(&files::new_key()?), |text| note(json, text))?;
    progress!(json, "Wrote {CONF} for {} nodes, and a new key.", verb.nodes.len());
    Ok(())
}

/// Connects to the daemon of this node, which may be starting.
fn connect(json: bool) -> anyhow::Result<Session> {
    let until = Instant::now() + START_TIME;
    loop {
        match Session::connect(json) {
            Err(error) if Instant::now() > until => {
                return Err(error.context("the local daemon does not respond"));
            }
            Err(_) => std::thread::sleep(POLL_INTERVAL),
            Ok(session) => return Ok(session),
        }
    }
}

/// The other nodes that are not members.
fn absent_nodes(session: &mut Session) -> anyhow::Result<BTreeSet<String>> {
    let info = session.info()?;
    let others = info.nodes.into_iter().filter(|(id, _, member)| *id != info.local && !member);
    Ok(others.map(|(_, name, _)| name).collect())
}

/// Distributes the files to the other nodes and waits until all have joined.
fn invite_other_nodes(session: &mut Session, verb: &Setup, config: &Config) -> anyhow::Result<()> {
    let mut missing = absent_nodes(session)?;
    if missing.is_empty() {
        return Ok(());
    }
    let json = session.json;
    let invitation = invitation::open(session, verb.port, TokenUses::Many)?;
    let mut logins = Logins::none();
    if verb.ssh {
        let hosts = config.nodes.iter().filter(|node| missing.contains(host::name(node)));
        let hosts = hosts.map(host::reachable_name).collect();
        let command =
            format!("systole cluster join --start{}", if verb.force { " --force" } else { "" });
        logins = Logins::start(hosts, &command, &invitation, json);
    } else if json {
        let missing: Vec<&str> = missing.iter().map(String::as_str).collect();
        invitation::print_token(&invitation, &missing, verb.wait);
    } else {
        let token = invitation.token.to_string();
        outln!(
            "\nInstall Systole on {}, and run there as root:\n  systole cluster join --start\nToken (valid \
             for {} minutes):\n  {token}\n",
            comma_separated(&missing),
            verb.wait
        );
    }

    let until = Instant::now() + Duration::from_secs(60 * verb.wait);
    // Since when each node that has its files is expected to join.
    let mut expected_since = BTreeMap::new();
    while !missing.is_empty() {
        if let Some((mut guest, host)) = invitation.wait(Instant::now() + POLL_INTERVAL) {
            let granted = join::admit(&host, config, &missing);
            match join::send_grant(&mut guest, granted, Vec::new()) {
                Ok(()) => {
                    progress!(json, "{} received its files.", host.name);
                    expected_since.insert(host.node_name(Some(config)).to_owned(), Instant::now());
                }
                Err(error) if verb.ssh => return Err(error),
                Err(error) => note(json, &format!("{} failed to join: {error:#}", host.name)),
            }
        }
        logins.check()?;

        // A slow host may still be checking itself or starting its daemon, and its command reports a failure of that.
        if logins.are_running() {
            for since in expected_since.values_mut() {
                *since = Instant::now();
            }
        }

        // Report a node that has its files but does not join. Its entry is removed, so it is reported only once.
        let is_late =
            |name: &String, at: &mut Instant| missing.contains(name) && at.elapsed() > JOIN_TIME;
        if let Some((name, _)) = expected_since.extract_if(.., is_late).next() {
            let text = format!(
                "{name} has its files, but has not joined. Check that its daemon runs, and that the firewall of this \
                 host accepts UDP port {}.{}",
                config.port(0),
                firewall::advice_for_node(config)
            );
            ensure!(!verb.ssh, "{text} Then run the command again");
            note(json, &text);
        }

        let still_missing = absent_nodes(session)?;
        for name in missing.difference(&still_missing) {
            progress!(json, "{name} is online.");
        }
        if still_missing != missing && !still_missing.is_empty() {
            progress!(json, "Waiting for {}.", comma_separated(&still_missing));
        }
        missing = still_missing;

        ensure!(
            Instant::now() < until,
            "{} did not join in time. Run the same command again to continue. If the daemon is running \
             there, diagnose the problem with 'systole doctor' and 'systole membership' on that node",
            comma_separated(&missing)
        );
    }
    Ok(())
}

fn comma_separated(names: &BTreeSet<String>) -> String {
    names.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

/// Waits until the cluster has quorum and a DC.
fn wait_for_dc(session: &mut Session) -> anyhow::Result<()> {
    let until = Instant::now() + START_TIME;
    loop {
        let info = session.info()?;
        if info.quorate && info.dc.is_some() {
            return Ok(());
        }
        ensure!(
            Instant::now() < until,
            "all nodes are online, but the cluster did not become operational; see 'systole status'"
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Enables ACLs for a new cluster, and sets a default stickiness: otherwise resources move to balance load, and each
/// move is an interruption. `None` if the cluster is not new.
fn defaults(cib: &Doc) -> anyhow::Result<Option<Operation>> {
    let configuration = cib.root().child("configuration");
    let has = |name: &str| {
        let section = configuration.and_then(|configuration| configuration.child(name));
        section.is_some_and(|section| section.children().next().is_some())
    };
    if has("resources") || has("rsc_defaults") {
        return Ok(None);
    }

    let mut steps = vec![set_defaults(cib, "defaults", &["resource-stickiness=1".to_owned()])?];
    steps.extend(roles::enable_with_roles(cib)?);
    Ok(Some(edit::all(steps)))
}

/// Creates the given devices, and prompts for nodes that have none.
fn create_devices(session: &mut Session, given: &[Device], local_node: &str) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let mut new = Vec::new();
    for device in given {
        if !device.is_in(&cib)? {
            new.push(device.clone());
        }
    }
    if !new.is_empty() {
        fence_devices::create(session, &new)?;
        for device in &new {
            progress!(session.json, "Configured the fence device {}.", device.id());
        }
    }
    if !can_ask(session.json) {
        return Ok(());
    }

    // This node's BMC comes last: if it cannot be reached from here, it gets the settings of another node's BMC.
    let mut names = Vec::from_iter(session.info()?.nodes.into_iter().map(|(_, name, _)| name));
    names.sort_by_key(|name| name == local_node);

    let mut answers = fence_devices::Answers::default();
    for name in names {
        let target = Some(name.clone());
        let Response::Devices(devices) = session.ask(Request::FencingDevices { target })? else {
            bail!("unexpected response from the daemon");
        };
        if devices.is_empty() {
            fence_devices::ask(session, &name, local_node, &mut answers)?;
        }
    }
    Ok(())
}

/// Enables watchdogs if `--watchdog` was given (`is_requested`), or if the operator agrees at a prompt. A failure ends
/// the setup only in the first case.
fn offer_watchdogs(session: &mut Session, is_requested: bool) -> anyhow::Result<()> {
    if !is_requested {
        let is_enabled =
            admin_ops::fence::watchdog::options(&session.cib()?).watchdog_timeout().is_some();
        let question = "\nA BMC cannot confirm a fence once it has lost power with its host. Watchdogs cover \
            that case: they\nreset a node that hangs, or that cannot stop its resources without quorum. Use \
            them as the fallback?";
        if is_enabled || !can_ask(session.json) {
            return Ok(());
        }
        if let Some(doubt) = watchdog::doubt(session)? {
            outln!("\n{doubt}");
            return Ok(());
        }
        if !prompt_yes_no(question)? {
            return Ok(());
        }
    }

    match watchdog::enable(session, watchdog::AUTO) {
        Ok(text) => progress!(session.json, "{}", text.unwrap_or_default()),
        Err(error) if is_requested => {
            let state =
                "the cluster is running without watchdogs; fix this, and repeat the command";
            return Err(error.context(state));
        }
        Err(error) => outln!("{error:#}\nFix that, then run 'systole stonith watchdog enable'."),
    }
    Ok(())
}

/// Whether a node's fence readiness is known. A new device may not have been tested yet.
fn is_decided(readiness: &Readiness) -> bool {
    match readiness.state {
        Ready::Unknown => false,
        Ready::No => readiness.problems.iter().any(|problem| problem.device.is_some()),
        Ready::Yes | Ready::Reduced => true,
    }
}

/// Waits until all nodes have tested the fence devices, printing results as they arrive.
fn test_devices(session: &mut Session) -> anyhow::Result<()> {
    let Response::Devices(devices) = session.ask(Request::FencingDevices { target: None })? else {
        bail!("unexpected response from the daemon");
    };
    if devices.is_empty() {
        return Ok(());
    }
    progress!(
        session.json,
        "\nEach node is testing the fence devices of the other nodes. This takes up to a minute."
    );

    let until = Instant::now() + TEST_TIME;
    let mut reported = BTreeSet::new();
    loop {
        let all = session.readiness()?;
        for readiness in all.iter().filter(|readiness| is_decided(readiness)) {
            if reported.insert(readiness.node.clone()) {
                progress!(session.json, "{readiness}");
            }
        }

        let is_complete = !all.is_empty() && reported.len() == all.len();
        if is_complete || Instant::now() > until {
            return Ok(());
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Reports that the cluster is healthy, or what is missing.
fn report_health(session: &mut Session, cluster: &str, local_node: &str) -> anyhow::Result<()> {
    for obstacle in admin_ops::state::paths::obstacles(session)? {
        note(session.json, &obstacle);
    }

    let status = status::of(session)?;
    let nodes = session.info()?.nodes;

    // Setup may be repeated on a cluster with resources, which are not its concern.
    let mut problems = status.health.problems;
    problems.retain(|problem| problem.code.is_headline() && problem.subject.resource.is_none());

    let mut missing: Vec<String> = problems.iter().map(ToString::to_string).collect();
    if session.readiness()?.is_empty() && nodes.len() > 1 {
        missing.push(
            "No node has a fence device, so the resources of a failed node cannot be recovered: see \
             'systole stonith create --help', or run the same command again with --fence"
                .to_owned(),
        );
    }
    ensure!(
        missing.is_empty(),
        "cluster {cluster} is running, but has problems:\n  {}",
        missing.join("\n  ")
    );

    let names: Vec<&str> = nodes.iter().map(|(_, name, _)| name.as_str()).collect();
    let drill = names.iter().find(|name| **name != local_node).map_or_else(String::new, |other| {
        format!(
            "Only a drill proves that a device controls the right host. A drill restarts the node; run one \
             for each node, from a different node:\n  {}\n",
            command!("systole stonith drill {}", other).bare()
        )
    });
    let text = format!(
        "\nCluster {cluster} is ready: {} nodes are online, and each can be fenced by the others.\n\
         {drill}Next, create a resource, such as an address:\n  systole resource create vip ocf:systole:vip \
         ip=192.0.2.10",
        names.len()
    );
    print_done(session.json, "ready", &names, &text);
    Ok(())
}

/// Offers to test the fence devices and watchdogs of the other nodes that have not passed a drill.
fn offer_drills(session: &mut Session, local_node: &str) -> anyhow::Result<()> {
    if !can_ask(session.json) {
        return Ok(());
    }
    let cib = session.cib()?;
    let last = admin_ops::fence::drill::last(&cib, admin_ops::fence::drill::EVERY_DAYS);
    let fence_drills = Vec::from_iter(
        last.into_iter()
            .filter(|last| last.overdue && last.node != local_node)
            .map(|last| last.node),
    );

    let mut watchdog_drills = Vec::new();
    if admin_ops::fence::watchdog::are_relied_on(&cib) {
        watchdog_drills.extend(session.info()?.nodes.into_iter().map(|(_, name, _)| name));
        watchdog_drills.retain(|node| {
            node != local_node && admin_ops::fence::drill::has_watchdog_fired(&cib, node).is_none()
        });
    }

    let restarted = Vec::from_iter(BTreeSet::from_iter(
        fence_drills.iter().chain(&watchdog_drills).map(String::as_str),
    ));
    if restarted.is_empty() {
        return Ok(());
    }

    let again = if watchdog_drills.is_empty() {
        ""
    } else {
        " Its watchdog is tested too, by a further restart."
    };
    let order = if restarted.len() > 1 { ", one at a time" } else { "" };
    let question =
        format!("\nRun the drills now? This restarts {}{order}.{again}", restarted.join(", "));
    if !prompt_yes_no(&question)? {
        return Ok(());
    }

    for node in &fence_drills {
        fence_drill::confirmed(session, node, admin_ops::fence::drill::DEFAULT_TIMEOUT)?;
    }
    for node in &watchdog_drills {
        fence_drill::of_watchdog(session, node, true, admin_ops::fence::drill::DEFAULT_TIMEOUT)?;
    }

    outln!("To test this node, run on another node:");
    if !fence_drills.is_empty() {
        outln!("  {}", command!("systole stonith drill {}", local_node).bare());
    }
    if !watchdog_drills.is_empty() {
        outln!("  {}", command!("systole stonith watchdog drill {}", local_node).bare());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use admin_ops::writing::preview::after;
    use cib_xml::Style;

    use super::*;

    #[test]
    fn only_a_new_cluster_gets_defaults() {
        let text = "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
                    <configuration><crm_config/><nodes/><resources/><constraints/></configuration><status/>\
                    </cib>";
        let new = Doc::parse(text).unwrap();
        let after = after(&new, &defaults(&new).unwrap().unwrap()).unwrap();
        let pair = "name=\"resource-stickiness\" value=\"1\"";
        assert!(after.root().to_xml(Style::Compact).contains(pair));
        assert!(defaults(&after).unwrap().is_none());
        let used = text.replace("<resources/>", "<resources><group id=\"g\"/></resources>");
        assert!(defaults(&Doc::parse(&used).unwrap()).unwrap().is_none());
    }

    #[test]
    fn two_devices_cannot_have_the_same_name_or_target() {
        let nodes =
            ["a=192.0.2.1", "b=192.0.2.2", "a-b=192.0.2.3"].map(|node| node.parse().unwrap());
        let config = parse_named("test", &conf::new_file("x", &nodes).unwrap()).unwrap();
        let check = |devices: &[&str]| {
            let devices = devices.iter().map(|text| text.parse().unwrap());
            check_devices(&devices.collect::<Vec<Device>>(), &config).map_err(|e| e.to_string())
        };
        assert_eq!(check(&["a fence_x", "b fence_x"]), Ok(()));
        assert!(check(&["a fence_x", "a fence_y"]).unwrap_err().contains("called fence-a;"));
        assert!(check(&["a,b fence_x", "a-b fence_x"]).unwrap_err().contains("called fence-a-b;"));
        assert!(check(&["c fence_x"]).unwrap_err().contains("node c"));
        let twice = check(&["a fence_ipmilan ip=192.0.2.9", "b fence_redfish ip=192.0.2.9"]);
        assert!(twice.unwrap_err().starts_with("nodes a and b have the same BMC 192.0.2.9"));
    }
}

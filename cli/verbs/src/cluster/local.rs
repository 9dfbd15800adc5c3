//! The verbs of `systole cluster` that use this node's files and service only, not the daemon.

use std::fs::File;
use std::io::Write;
use std::net::IpAddr;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::process::Command;

use admin_base::exit;
use admin_ops::edit::refusal;
use admin_ops::settings::CONF;
use anyhow::{Context, bail, ensure};
use clap::{Args, Subcommand};
use membership_conf::{Config, Node, parse_named};
use serde::Serialize;

use super::host::Host;
use super::join::{self, Join};
use super::setup::{self, Setup};
use crate::{note, print_done, print_json};

/// The unit that runs the daemon.
const UNIT: &str = "systole.service";

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a new cluster; run this on one of its nodes
    ///
    /// Writes corosync.conf and the key, starts this node, and distributes the files to the other nodes,
    /// either through a command that you run on each or over ssh. It then prompts for a fence device for each
    /// node and tests the devices. If interrupted, run the same command again to resume.
    Setup(Setup),
    /// Show or validate this node's corosync.conf
    #[command(subcommand)]
    Config(ConfigVerb),
    /// Join this node to a running cluster, with a token from `systole cluster node add`
    Join(Join),
    /// Start the daemon on this node
    Start(Service),
    /// Start the daemon when this node boots
    Enable(Service),
    /// Do not start the daemon when this node boots
    Disable(Service),
    /// Print the commands that copy corosync.conf and the key to the other nodes
    Sync {
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Subcommand)]
pub(crate) enum ConfigVerb {
    /// Print the settings in the file
    Show {
        #[command(flatten)]
        place: Place,
    },
    /// Check the file
    Validate {
        #[command(flatten)]
        place: Place,
    },
}

#[derive(Args)]
pub(crate) struct Place {
    /// The file
    #[arg(long = "config", default_value = CONF)]
    file: PathBuf,
}

#[derive(Args)]
pub(crate) struct Service {
    #[arg(long, hide = true)]
    all: bool,
}

pub(crate) fn run(verb: Verb, json: bool) -> anyhow::Result<()> {
    match verb {
        Verb::Setup(verb) => setup::run(&verb, json),
        Verb::Config(ConfigVerb::Show { place }) => show(&place.file, json),
        Verb::Config(ConfigVerb::Validate { place }) => validate(&place.file, json),
        Verb::Join(verb) => join::join(&verb, json),
        Verb::Start(service) => change_service("start", &service, json),
        Verb::Enable(service) => change_service("enable", &service, json),
        Verb::Disable(service) => change_service("disable", &service, json),
        Verb::Sync { place } => {
            let (_, config) = read(&place.file)?;
            match json {
                true => print_json(&copy_commands(&place.file, &config)),
                false => print_copy_advice(&place.file, &config),
            }
            bail!(
                "nothing was copied: Systole does not log in to other nodes; run the commands above"
            )
        }
    }
}

/// Rejects `--all`, which other tools support.
pub(super) fn refuse_all(all: bool) -> anyhow::Result<()> {
    ensure!(!all, "Systole does not log in to other nodes; run this command on each node");
    Ok(())
}

pub(super) fn key_of(file: &Path, config: &Config) -> PathBuf {
    config.totem.keyfile.as_ref().map_or_else(|| file.with_file_name("authkey"), PathBuf::from)
}

pub(super) fn print_copy_advice(file: &Path, config: &Config) {
    outln!("Copy the files to every node:");
    copy_commands(file, config).iter().for_each(|command| outln!("  {command}"));
}

fn copy_commands(file: &Path, config: &Config) -> Vec<String> {
    let key = if config.totem.encrypted {
        format!(" {}", key_of(file, config).display())
    } else {
        String::new()
    };
    let directory = file.parent().unwrap_or(Path::new("/")).display();
    let command = |node: &Node| {
        let address = node.addresses.values().next().map(String::as_str);
        let to = node.name.as_deref().or(address).unwrap_or_default();
        format!("scp -p {}{key} {to}:{directory}/", file.display())
    };
    config.nodes.iter().map(command).collect()
}

/// The local node name, determined without the daemon.
pub(super) fn local_node_name() -> String {
    let config = read(Path::new(CONF)).ok().map(|(_, config)| config);
    let host = Host::here();
    host.node_name(config.as_ref()).to_owned()
}

/// Whether the file exists and is not just the example from Debian's Corosync package.
pub(super) fn belongs_to_a_cluster(file: &Path) -> bool {
    let is_example = |config: &Config| {
        let mut addresses = config.nodes.iter().flat_map(|node| node.addresses.values());
        addresses.all(|address| address.parse().is_ok_and(|ip: IpAddr| ip.is_loopback()))
    };
    file.exists() && !read(file).is_ok_and(|(_, config)| is_example(&config))
}

pub(super) fn read(file: &Path) -> anyhow::Result<(String, Config)> {
    let shown = file.display().to_string();
    let text = text_files::read(file).map_err(|error| {
        refusal(exit::DATAERR, error.or_create("create it with 'systole cluster setup'"))
    })?;
    let config = parse_named(&shown, &text)?;
    Ok((text, config))
}

/// Replaces the file atomically.
pub(super) fn write(file: &Path, content: impl AsRef<[u8]>) -> anyhow::Result<()> {
    let what = || format!("cannot write {}", file.display());
    // Preserve symbolic links.
    let file = &file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let directory = file.parent().with_context(what)?;
    std::fs::create_dir_all(directory).with_context(what)?;
    let new = file.with_extension("conf.new");
    let mut out = File::create(&new).with_context(what)?;
    if let Ok(old) = file.metadata() {
        // Only root can chown; ignore the error so that other users can still edit the file.
        let _ = fchown(&out, Some(old.uid()), Some(old.gid()));
        out.set_permissions(old.permissions()).with_context(what)?;
    }
    out.write_all(content.as_ref()).and_then(|()| out.sync_all()).with_context(what)?;
    std::fs::rename(&new, file).with_context(what)
}

pub(super) fn change(
    file: &Path,
    json: bool,
    edit: impl FnOnce(&str, &Config) -> anyhow::Result<String>,
) -> anyhow::Result<()> {
    let (text, config) = read(file)?;
    let text = edit(&text, &config)?;
    let new = parse_named(&file.display().to_string(), &text)?;
    write(file, text_files::encode_for(file, &text))?;
    if json {
        // Compute the changes as seen by a remaining node. None of these edits requires a restart.
        let me = new.nodes.first().map(|node| node.id).unwrap_or_default();
        let changes = membership_conf::changes(&config, &new, me).unwrap_or_default();
        let changes: Vec<String> = changes.iter().map(ToString::to_string).collect();
        print_json(&serde_json::json!({ "changes": changes }));
        return Ok(());
    }
    outln!("Changed {}.", file.display());
    print_copy_advice(file, &new);
    outln!(
        "Once all nodes have the file, load it into the running cluster, on one node:\n  systole \
         cluster reload"
    );
    Ok(())
}

#[derive(Serialize)]
struct ConfigOutput {
    cluster: String,
    transport: String,
    encrypted: bool,
    token_ms: u128,
    expected_votes: u32,
    two_node: bool,
    wait_for_all: bool,
    nodes: Vec<NodeOutput>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct NodeOutput {
    id: u32,
    name: Option<String>,
    addresses: Vec<String>,
    votes: u32,
}

fn show(file: &Path, json: bool) -> anyhow::Result<()> {
    let (_, config) = read(file)?;
    let nodes = config.nodes.iter().map(|node| NodeOutput {
        id: node.id.0,
        name: node.name.clone(),
        addresses: node.addresses.values().cloned().collect(),
        votes: node.votes,
    });
    let shown = ConfigOutput {
        cluster: config.totem.cluster_name.clone(),
        transport: format!("{:?}", config.totem.transport).to_lowercase(),
        encrypted: config.totem.encrypted,
        token_ms: config.totem.token.as_millis(),
        expected_votes: config.expected_votes(),
        two_node: config.quorum.two_node,
        wait_for_all: config.quorum.wait_for_all,
        nodes: nodes.collect(),
        warnings: config.warnings.iter().map(ToString::to_string).collect(),
    };
    if json {
        print_json(&shown);
        return Ok(());
    }
    let encrypted = if shown.encrypted { "encrypted" } else { "NOT encrypted" };
    outln!("Cluster {}, {}, {encrypted}", shown.cluster, shown.transport);
    outln!("Token timeout {} ms, {} votes expected", shown.token_ms, shown.expected_votes);
    let options = [("two_node", shown.two_node), ("wait_for_all", shown.wait_for_all)];
    for (option, _) in options.iter().filter(|(_, on)| *on) {
        outln!("{option} is enabled");
    }
    for node in &shown.nodes {
        let name = node.name.as_deref().unwrap_or("(no name)");
        outln!("  {:>3} {name:<20} {}", node.id, node.addresses.join(", "));
    }
    shown.warnings.iter().for_each(|warning| outln!("warning: {warning}"));
    Ok(())
}

fn validate(file: &Path, json: bool) -> anyhow::Result<()> {
    let (_, config) = read(file)?;
    let warnings: Vec<String> = config.warnings.iter().map(ToString::to_string).collect();
    if json {
        print_json(&serde_json::json!({ "valid": true, "warnings": warnings }));
        return Ok(());
    }
    warnings.iter().for_each(|warning| outln!("warning: {warning}"));
    outln!("{} is valid: {} nodes", file.display(), config.nodes.len());
    Ok(())
}

/// Whether the host was booted with systemd, as in sd_booted(3).
pub(super) fn has_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Whether the daemon's unit is active.
fn is_active() -> anyhow::Result<bool> {
    let status = Command::new("systemctl").args(["is-active", "--quiet", UNIT]).status();
    Ok(status.context("cannot run systemctl")?.success())
}

/// Whether systemd is still stopping the daemon's unit.
pub(super) fn is_unit_stopping() -> bool {
    let state = || Command::new("systemctl").args(["is-active", UNIT]).output();
    has_systemd() && state().is_ok_and(|state| state.stdout.starts_with(b"deactivating"))
}

fn change_service(action: &str, service: &Service, json: bool) -> anyhow::Result<()> {
    refuse_all(service.all)?;
    let (outcome, text) = systemctl(action, json)?;
    print_done(json, outcome, &[&local_node_name()], text);
    Ok(())
}

/// Runs a systemctl action on the daemon's unit. Returns the outcome as a keyword and as a sentence.
fn systemctl(action: &str, json: bool) -> anyhow::Result<(&'static str, &'static str)> {
    ensure!(
        has_systemd(),
        "this host does not run systemd: start 'systole daemon' with its own service manager"
    );
    let mut command = Command::new("systemctl");
    // systemctl prints the symlinks that it creates, which is not JSON.
    let status = command.args([action, UNIT]).args(json.then_some("--quiet")).status();
    let status = status.context("cannot run systemctl")?;
    ensure!(status.success(), "systemctl {action} {UNIT} failed; see 'journalctl -u {UNIT}'");
    // systemd also reports success if it has skipped the unit because of one of its conditions.
    ensure!(
        action != "start" || is_active()?,
        "systemd did not start {UNIT}: 'systemctl status {UNIT}' shows which condition was not met, such \
         as a missing {CONF} or the kernel parameter 'nocluster'"
    );
    Ok(match action {
        "start" => ("started", "Started the daemon on this node."),
        "enable" => ("enabled", "The daemon will start when this node boots."),
        _ => ("disabled", "The daemon will not start when this node boots."),
    })
}

/// Runs the preflight checks and starts the daemon if they pass.
pub(super) fn check_and_start(json: bool) -> anyhow::Result<()> {
    // `doctor` needs daemon code, which only the binary links.
    let doctor = Command::new("/proc/self/exe").arg("doctor").output();
    let doctor = doctor.context("cannot check this machine")?;
    if !doctor.status.success() {
        note(json, String::from_utf8_lossy(&doctor.stdout).trim_end());
    }
    ensure!(
        doctor.status.code() != Some(crm_api::exit::ERROR),
        "this machine is not ready to be a node: see above. Once 'systole doctor' finds no errors, run \
         'systole cluster enable' and 'systole cluster start'"
    );
    for action in ["enable", "start"] {
        let (_, text) = systemctl(action, json)?;
        tell!(json, "{text}");
    }
    Ok(())
}

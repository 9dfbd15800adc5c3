//! `systole sbd`: fencing by messages on shared disks. Options and output are compatible with `sbd`, for its
//! users and for programs such as `fence_sbd`.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use clap::Subcommand;
use fence_agents_sbd::{
    Contents, DISKS_MAX, Delivery, Disk, Header, Message, Settings, Timeouts, configured_disks,
    on_each, send,
};
use serde::Serialize;

use crate::{print_done, print_list};

#[derive(clap::Args)]
pub(crate) struct Args {
    /// A disk; up to three (default: SBD_DEVICE in /etc/default/sbd)
    #[arg(short = 'd', long = "device", global = true)]
    devices: Vec<PathBuf>,
    /// The local node's name, if it is not the host name
    #[arg(short = 'n', long, global = true, value_name = "NODE")]
    local: Option<String>,
    #[command(flatten)]
    times: TimeoutArgs,
    #[command(subcommand)]
    verb: Verb,
}

/// Timeouts for `create`.
#[derive(clap::Args)]
struct TimeoutArgs {
    /// create: seconds after which the watchdog resets a host
    #[arg(short = '1', long, global = true, default_value_t = Timeouts::default().watchdog_s)]
    watchdog_timeout: u32,
    /// create: seconds that a node waits when it allocates a slot
    #[arg(short = '2', long, global = true, default_value_t = 2)]
    allocate_timeout: u32,
    /// create: maximum seconds between two polls of the disk
    #[arg(short = '3', long, global = true, default_value_t = 1)]
    loop_timeout: u32,
    /// create: seconds after which a message is assumed to have taken effect (default: twice the watchdog
    /// timeout)
    #[arg(short = '4', long, global = true)]
    msgwait_timeout: Option<u32>,
}

#[derive(Subcommand)]
enum Verb {
    /// Initialize the disks; overwrites the first megabyte of each
    Create,
    /// List the slots, with the last message to each node
    List {
        // `fence_sbd` adds this word.
        #[arg(hide = true, value_parser = ["None"])]
        none: Option<String>,
    },
    /// Show the headers of the disks
    Dump {
        #[arg(hide = true, value_parser = ["None"])]
        none: Option<String>,
    },
    /// Allocate a slot for a node; by default, a node allocates one at startup
    Allocate {
        /// The node
        node: String,
    },
    /// Watch this host's disks without a cluster: act on messages and feed the watchdog
    Watch,
    /// Send a message to a node, and wait until it has taken effect
    Message {
        /// The node, or LOCAL for this one
        node: String,
        /// test, reset, off, crashdump, exit or clear
        message: String,
    },
}

/// A slot in `list` output.
#[derive(Serialize)]
struct Slot {
    device: PathBuf,
    slot: u8,
    node: String,
    message: String,
    from: String,
}

/// A header in `dump` output.
#[derive(Serialize)]
struct HeaderOutput {
    device: PathBuf,
    version: String,
    uuid: Option<String>,
    slots: u8,
    sector_bytes: u32,
    watchdog_timeout: u32,
    allocate_timeout: u32,
    loop_timeout: u32,
    msgwait_timeout: u32,
}

impl Args {
    /// For `watch`, the disks and the local host name.
    pub(crate) fn watches(&self) -> Option<(Vec<PathBuf>, Option<String>)> {
        matches!(self.verb, Verb::Watch).then(|| (self.devices.clone(), self.local.clone()))
    }
}

pub(crate) fn run(args: Args, json: bool, force: bool) -> anyhow::Result<()> {
    let disks = match args.devices.is_empty() {
        true => configured_disks()?,
        false => args.devices,
    };
    ensure!(!disks.is_empty(), "no disk specified: use -d, or set SBD_DEVICE in /etc/default/sbd");
    ensure!(
        disks.len() <= DISKS_MAX,
        "{} disks were specified, but at most {DISKS_MAX} can be used",
        disks.len()
    );
    let host = || nix::unistd::gethostname().map(|name| name.to_string_lossy().into_owned());
    let local = args.local.map_or_else(host, Ok)?;
    match args.verb {
        Verb::Create => {
            contents_to_replace(&disks, force)?;
            create(&disks, &args.times, json)
        }
        Verb::List { .. } => list(&disks, json),
        Verb::Dump { .. } => dump(&disks, json),
        Verb::Allocate { node } => {
            let name = node.clone();
            let done = on_each(&disks, move |path| Disk::open(path)?.claim(&name));
            all(&disks, done)?;
            print_done(json, "allocated", &[&node], &format!("{node} has a slot on each disk"));
            Ok(())
        }
        Verb::Watch => bail!("only the binary can watch disks"),
        Verb::Message { node, message } => {
            let known = Message::named(&message).with_context(|| {
                format!(
                    "unknown message '{message}': use test, reset, off, crashdump, exit or clear"
                )
            })?;
            let node = if node == "LOCAL" { local.clone() } else { node };
            let (outcome, text) = match send(&disks, &node, known, &local)? {
                Delivery::Written => ("written", format!("wrote {message} for {node}")),
                Delivery::Waited => (
                    "waited",
                    format!("wrote {message}, and the msgwait timeout for {node} has elapsed"),
                ),
                Delivery::Confirmed => {
                    ("obeyed", format!("{node} acted on the message: {message}"))
                }
            };
            print_done(json, outcome, &[&node], &text);
            Ok(())
        }
    }
}

/// The results of all disks, or an error that names each disk that has failed.
pub(crate) fn all<T>(disks: &[PathBuf], results: Vec<Result<T, String>>) -> anyhow::Result<Vec<T>> {
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for (path, result) in disks.iter().zip(results) {
        match result {
            Ok(value) => done.push(value),
            Err(reason) => failed.push(format!("{}: {reason}", path.display())),
        }
    }
    if failed.is_empty() { Ok(done) } else { bail!("{}", failed.join("; ")) }
}

/// Refuses disks that are in use. Without `force`, it also refuses those with other data.
pub(crate) fn contents_to_replace(disks: &[PathBuf], force: bool) -> anyhow::Result<Vec<Contents>> {
    let found = all(disks, on_each(disks, Contents::of))?;
    for (disk, contents) in disks.iter().zip(&found) {
        let problem = match contents {
            Contents::InUse => {
                "is in use: it is mounted, or part of another device. SBD needs a disk of its own"
            }
            Contents::OtherData if !force => {
                "holds other data. If no host needs that, use --force to overwrite it"
            }
            _ => continue,
        };
        return Err(admin_ops::ErrorKind::Refused
            .error(format!("nothing was changed: {} {problem}", disk.display())));
    }
    Ok(found)
}

fn create(disks: &[PathBuf], times: &TimeoutArgs, json: bool) -> anyhow::Result<()> {
    let timeouts = Timeouts {
        watchdog_s: times.watchdog_timeout,
        allocate_s: times.allocate_timeout,
        loop_s: times.loop_timeout,
        msgwait_s: times.msgwait_timeout.unwrap_or(times.watchdog_timeout.saturating_mul(2)),
    };
    Settings::new(Vec::new(), &timeouts).map_err(anyhow::Error::msg)?;
    all(disks, on_each(disks, move |path| Disk::create(path, timeouts).map(drop)))?;
    let names: Vec<String> = disks.iter().map(|disk| disk.display().to_string()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let lines = names.iter().map(|name| format!("Device {name} is initialized.\n"));
    let text =
        lines.collect::<String>() + "Restart the daemon on all nodes that already watch them.";
    print_done(json, "created", &names, &text);
    Ok(())
}

fn list(disks: &[PathBuf], json: bool) -> anyhow::Result<()> {
    let results = on_each(disks, |path| Disk::open(path)?.slots());
    let mut slots = Vec::new();
    let mut done = Vec::new();
    for (device, result) in disks.iter().zip(results) {
        done.push(result.map(|found| {
            slots.extend(found.into_iter().map(|(slot, node, mail)| {
                let (device, message) = (device.clone(), mail.message.to_string());
                Slot { device, slot, node, message, from: mail.from }
            }));
        }));
    }
    print_list(json, &slots, |s| format!("{}\t{}\t{}\t{}", s.slot, s.node, s.message, s.from));
    all(disks, done).map(drop)
}

fn dump(disks: &[PathBuf], json: bool) -> anyhow::Result<()> {
    let results = on_each(disks, |path| Ok(*Disk::open(path)?.header()));
    let mut headers = Vec::new();
    let mut done = Vec::new();
    for (device, result) in disks.iter().zip(results) {
        done.push(result.map(|header| headers.push(HeaderOutput::new(device, &header))));
    }
    // Other programs parse this wording.
    print_list(json, &headers, HeaderOutput::text);
    for (disk, _) in disks.iter().zip(&done).filter(|(_, result)| result.is_err() && !json) {
        errln!("==Header on disk {} NOT dumped", disk.display());
    }
    all(disks, done).map(drop)
}

impl HeaderOutput {
    fn new(device: &Path, header: &Header) -> HeaderOutput {
        HeaderOutput {
            device: device.to_owned(),
            version: format!("2.{}", header.minor),
            uuid: header.id(),
            slots: header.slots,
            sector_bytes: header.sector_bytes,
            watchdog_timeout: header.timeouts.watchdog_s,
            allocate_timeout: header.timeouts.allocate_s,
            loop_timeout: header.timeouts.loop_s,
            msgwait_timeout: header.timeouts.msgwait_s,
        }
    }

    fn text(&self) -> String {
        let device = self.device.display();
        let uuid = self.uuid.as_ref().map(|uuid| format!("UUID               : {uuid}\n"));
        format!(
            "==Dumping header on disk {device}\n\
             Header version     : {}\n\
             {}\
             Number of slots    : {}\n\
             Sector size        : {}\n\
             Timeout (watchdog) : {}\n\
             Timeout (allocate) : {}\n\
             Timeout (loop)     : {}\n\
             Timeout (msgwait)  : {}\n\
             ==Header on disk {device} is dumped",
            self.version,
            uuid.unwrap_or_default(),
            self.slots,
            self.sector_bytes,
            self.watchdog_timeout,
            self.allocate_timeout,
            self.loop_timeout,
            self.msgwait_timeout,
        )
    }
}

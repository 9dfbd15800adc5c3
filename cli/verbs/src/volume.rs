//! `systole volume`: file systems that are replicated between two nodes.

use std::net::IpAddr;
use std::time::Duration;

use admin_ops::ErrorKind;
use admin_ops::state::status::health::sentence;
use admin_ops::workloads::volume::{self, Backing, FileSystem, New, NewCopy, Volume, size};
use common_text::format;
use common_text::single_line;

use crate::session::Session;
use crate::{print_done, print_json};

#[derive(clap::Subcommand)]
pub(crate) enum Verb {
    /// Check two nodes, and create a file system that DRBD replicates between them
    Create(Box<Create>),
    /// List the volumes, and DRBD resources that were configured by hand
    List,
    /// Show the copies of volumes, and the progress of a sync
    Status {
        /// The volume (default: all)
        name: Option<String>,
    },
    /// Grow a volume while it is in use
    Resize {
        /// The volume
        name: String,
        /// The new size, such as 40G
        #[arg(long, value_parser = size::parse)]
        size: u64,
    },
    /// Replace a lost copy, or move one to another disk or node; the old disk is kept
    Replace(Replace),
    /// Continue with the only copy that is left, although the other may have later writes
    Promote {
        /// The volume
        name: String,
        /// Give up those writes
        #[arg(long)]
        accept_data_loss: bool,
    },
    /// Give a volume that has lost both copies new disks, and fill them from a directory
    Recreate(Recreate),
    /// Take a deleted volume back, with its data
    Reclaim {
        /// The volume
        name: String,
    },
    /// Remove a volume from the cluster; its data is kept
    Delete {
        /// The volume
        name: String,
    },
}

#[derive(clap::Args)]
pub(crate) struct Create {
    /// The name of the volume, and of its file system resource
    name: String,
    /// The size of the file system, such as 20G (default: all of the device)
    #[arg(long, value_parser = size::parse)]
    size: Option<u64>,
    /// The two nodes (default: the first two that have what it needs)
    #[arg(long, value_delimiter = ',', value_name = "A,B")]
    nodes: Vec<String>,
    /// The LVM volume group (default: the one named systole, or else the only one with room)
    #[arg(long, value_name = "VG")]
    group: Option<String>,
    /// Use this unused disk or partition instead; repeat it as NODE=DEVICE if the names differ
    #[arg(long, value_name = "[NODE=]DEVICE", conflicts_with = "group")]
    device: Vec<String>,
    /// The type of the file system: ext4 or xfs
    #[arg(long, default_value = "ext4")]
    fs: FileSystem,
    /// Where to mount it (default: /srv/NAME)
    #[arg(long, value_name = "DIRECTORY")]
    mount: Option<String>,
    /// A node's address for replication (default: its address in the cluster)
    #[arg(long, value_name = "NODE=IP", value_parser = address)]
    address: Vec<(String, IpAddr)>,
    /// Copy the data that this node has in the directory onto the volume, and keep the old copy
    #[arg(long, value_name = "NODE")]
    from: Option<String>,
    /// Let this resource use the volume; it is stopped while data is copied
    #[arg(long = "for", value_name = "RESOURCE")]
    users: Vec<String>,
    /// Always mount it on the same node as this other volume
    #[arg(long, value_name = "VOLUME")]
    with: Option<String>,
    /// Erase whatever is on the devices
    #[arg(long, requires = "device")]
    wipe: bool,
}

#[derive(clap::Args)]
pub(crate) struct Recreate {
    /// The volume
    name: String,
    /// Copy the files that this node has in the volume's directory onto it, and keep them too
    #[arg(long, value_name = "NODE", required_unless_present = "empty")]
    from: Option<String>,
    /// Let the volume's users start on an empty file system
    #[arg(long, conflicts_with = "from")]
    empty: bool,
    /// The LVM volume group (default: as before)
    #[arg(long, value_name = "VG")]
    group: Option<String>,
    /// Use this unused disk or partition instead; repeat it as NODE=DEVICE if the names differ
    #[arg(long, value_name = "[NODE=]DEVICE", conflicts_with = "group")]
    device: Vec<String>,
    /// A node's address for replication (default: as before)
    #[arg(long, value_name = "NODE=IP", value_parser = address)]
    address: Vec<(String, IpAddr)>,
    /// Erase whatever is on the devices
    #[arg(long, requires = "device")]
    wipe: bool,
}

#[derive(clap::Args)]
pub(crate) struct Replace {
    /// The volume
    name: String,
    /// The node whose copy is given up
    node: String,
    /// The node for the new copy (default: the same)
    #[arg(long, value_name = "NODE")]
    to: Option<String>,
    /// The LVM volume group for the new copy (default: as before)
    #[arg(long, value_name = "VG")]
    group: Option<String>,
    /// The disk or partition for the new copy
    #[arg(long, conflicts_with = "group")]
    device: Option<String>,
    /// The new node's address for replication
    #[arg(long, value_name = "IP")]
    address: Option<IpAddr>,
    /// Erase whatever is on the device; without --device, that is the old copy
    #[arg(long, conflicts_with = "group")]
    wipe: bool,
    /// Proceed although the other copy may lack writes
    #[arg(long)]
    accept_data_loss: bool,
}

fn address(text: &str) -> Result<(String, IpAddr), &'static str> {
    let parsed =
        text.split_once('=').and_then(|(node, ip)| Some((node.to_owned(), ip.parse().ok()?)));
    parsed.ok_or("expected a node and its address, such as alpha=10.1.0.1")
}

impl Create {
    fn request(&self) -> anyhow::Result<New> {
        let new = New {
            name: self.name.clone(),
            bytes: self.size,
            nodes: self.nodes.clone(),
            backing: self.group.clone().map(Backing::Group).unwrap_or_default(),
            file_system: self.fs,
            directory: self.mount.clone(),
            from: self.from.clone(),
            users: self.users.clone(),
            with: self.with.clone(),
            wipes: self.wipe,
            ..New::default()
        };
        with_places(new, &self.device, &self.address)
    }
}

impl Recreate {
    fn request(&self) -> anyhow::Result<New> {
        let new = New {
            name: self.name.clone(),
            backing: self.group.clone().map(Backing::Group).unwrap_or_default(),
            from: self.from.clone(),
            wipes: self.wipe,
            ..New::default()
        };
        with_places(new, &self.device, &self.address)
    }
}

/// Adds the values of `--device` and `--address`.
fn with_places(
    mut new: New,
    devices: &[String],
    addresses: &[(String, IpAddr)],
) -> anyhow::Result<New> {
    let twice =
        |option: &str| ErrorKind::Usage.error(format!("{option} is given twice for the same node"));
    for text in devices {
        let is_repeated = match text.split_once('=') {
            Some((node, device)) => {
                new.devices.insert(node.to_owned(), device.to_owned()).is_some()
            }
            None => {
                std::mem::replace(&mut new.backing, Backing::Device(text.clone()))
                    != Backing::Automatic
            }
        };
        if is_repeated {
            return Err(twice("--device"));
        }
    }
    for (node, address) in addresses {
        if new.addresses.insert(node.clone(), *address).is_some() {
            return Err(twice("--address"));
        }
    }
    Ok(new)
}

impl Replace {
    fn request(&self) -> anyhow::Result<NewCopy> {
        let is_move = self.to.as_ref().is_some_and(|to| *to != self.node);
        if self.wipe && is_move && self.device.is_none() {
            return Err(ErrorKind::Usage.error("--wipe needs --device on another node"));
        }

        let backing =
            self.device.clone().map(Backing::Device).or(self.group.clone().map(Backing::Group));
        Ok(NewCopy {
            node: self.to.clone(),
            address: self.address,
            backing: backing.unwrap_or_default(),
            wipes: self.wipe,
            accepts_loss: self.accept_data_loss,
        })
    }
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    let json = session.json;
    let consent = session.consent(Duration::ZERO);
    let tell = &mut |text: &str| progress!(json, "{}", single_line(text));

    let (outcome, name, result) = match &verb {
        Verb::List => return list(session),
        Verb::Status { name } => return status(session, name.as_deref()),
        Verb::Create(args) => {
            ("created", &args.name, volume::create(session, &args.request()?, consent, tell)?)
        }
        Verb::Resize { name, size } => {
            ("changed", name, volume::resize(session, name, *size, tell)?)
        }
        Verb::Replace(args) => {
            let result =
                volume::replace(session, &args.name, &args.node, &args.request()?, consent, tell)?;
            ("changed", &args.name, result)
        }
        Verb::Promote { name, accept_data_loss } => {
            ("changed", name, volume::promote(session, name, *accept_data_loss, tell)?)
        }
        Verb::Recreate(args) => {
            ("created", &args.name, volume::recreate(session, &args.request()?, consent, tell)?)
        }
        Verb::Reclaim { name } => ("created", name, volume::reclaim(session, name, tell)?),
        Verb::Delete { name } => ("deleted", name, volume::delete(session, name, consent, tell)?),
    };
    print_done(json, outcome, &[name], &sentence(&single_line(&result)));
    Ok(())
}

const NONE: &str = "There is no volume. Create one with 'systole volume create'.";

fn list(session: &mut Session) -> anyhow::Result<()> {
    let all = volume::list(session)?;
    if session.json {
        print_json(&all);
    } else if all.is_empty() {
        outln!("{NONE}");
    } else {
        let heading = ["NAME", "STATE", "SIZE", "NODES", "PRIMARY", "DIRECTORY"].map(str::to_owned);
        print_table("", [heading].into_iter().chain(all.iter().map(summary)).collect());
    }
    Ok(())
}

fn summary(volume: &Volume) -> [String; 6] {
    let or_none = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
    let nodes = Vec::from_iter(volume.copies.iter().map(|copy| copy.node.as_str()));
    [
        volume.name.clone(),
        volume.state.to_owned(),
        or_none(volume.size_bytes.map(size::show)),
        or_none(Some(nodes.join(",")).filter(|nodes| !nodes.is_empty())),
        or_none(volume.primary.clone()),
        or_none(volume.directory.clone()),
    ]
}

fn print_table<const COLUMNS: usize>(indent: &str, rows: Vec<[String; COLUMNS]>) {
    for line in format::table(&rows, 2) {
        outln!("{indent}{}", single_line(&line));
    }
}

fn status(session: &mut Session, name: Option<&str>) -> anyhow::Result<()> {
    let all = match name {
        Some(name) => vec![volume::show(session, name)?],
        None => volume::list(session)?,
    };
    match (session.json, name) {
        (true, Some(_)) => print_json(&all[0]),
        (true, None) => print_json(&all),
        (false, _) if all.is_empty() => outln!("{NONE}"),
        (false, _) => {
            for (index, volume) in all.iter().enumerate() {
                if index > 0 {
                    outln!("");
                }
                print_status(volume);
            }
        }
    }
    Ok(())
}

fn print_status(volume: &Volume) {
    let mut facts = vec![volume.state.to_owned()];
    facts.extend(volume.size_bytes.map(size::show));
    facts.extend(volume.free_bytes.map(|free| format!("{} free", size::show(free))));
    facts.extend(
        volume
            .file_system
            .zip(volume.directory.as_ref())
            .map(|(kind, at)| format!("{kind} at {at}")),
    );
    match volume.device.as_ref().zip(volume.port) {
        Some((device, port)) => facts.push(format!("{device}, port {port}")),
        None => facts.push("configured by hand".to_owned()),
    }
    outln!("{}\n", single_line(&format!("{}: {}", volume.name, facts.join(", "))));

    let mut rows = vec![["NODE", "ROLE", "COPY", "DISK", "ADDRESS"].map(str::to_owned)];
    for copy in &volume.copies {
        let role = match copy.state {
            _ if volume.primary.as_ref() == Some(&copy.node) => "primary",
            "stopped" | "unknown" => "-",
            _ => "secondary",
        };
        let state = match copy.percent.zip(copy.out_of_sync_bytes) {
            Some((percent, left)) => format!("syncing, {percent}%, {} left", size::show(left)),
            None => copy.state.to_owned(),
        };
        let [device, address] =
            [&copy.device, &copy.address].map(|value| value.as_deref().unwrap_or("-"));
        rows.push([&*copy.node, role, &state, device, address].map(str::to_owned));
    }
    print_table("  ", rows);

    if !volume.users.is_empty() {
        outln!("\nUsed by {}.", single_line(&volume.users.join(", ")));
    }
    for problem in &volume.problems {
        outln!("! {}", single_line(&problem.to_string()));
    }
}

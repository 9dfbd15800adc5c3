//! Options with the names of `fence_scsi`.

use std::time::Duration;

use common_disks::Inspection;
use fence_agents_options::{Agent, RawOptions, Spec};

use super::Key;

pub(super) const AGENT: Agent = Agent {
    short: "Fence agent for persistent reservations of SCSI and NVMe disks",
    long: "Revokes a node's write access to shared disks. Each node registers its own key with the disks \
        (on), and only registered nodes can write to them. To fence a node, another node removes its key \
        (off). The fenced node keeps running, but can no longer write. NVMe disks identify nodes by \
        /etc/nvme/hostid, which must be unique to each node.",
    specs: SPECS.split_at(SPECS.len() - 1).0,
    actions: &[
        "name=\"on\" on_target=\"1\" automatic=\"1\"",
        "name=\"off\"",
        "name=\"status\"",
        "name=\"monitor\"",
        "name=\"metadata\"",
        "name=\"manpage\"",
        "name=\"validate-all\"",
    ],
};

/// All options, in the order of the metadata. That omits the last one, which is no parameter of a device.
pub(super) const SPECS: &[Spec] = &[
    Spec::text("action", "action", "Fencing action").short('o').by_default("off").required(),
    Spec::switch("aptpl", "Preserve registrations and reservations across a power loss. Not all disks support this").short('a'),
    Spec::text("devices", "devices", "Comma-separated list of shared disks, such as /dev/disk/by-id/…. Defaults to the disks of LVM's \
         shared volume groups").short('d'),
    Spec::text("key", "key", "The node's key, in hexadecimal. By default it is derived from the node name").short('k'),
    Spec::text("plug", "nodename", "Name of the node").short('n')
        .formerly("port")
        .required(),
    Spec::text("nodename", "name", "Name of the node, which takes precedence over plug; the cluster sets it"),
    Spec::text("mpath_register_method", "method", "Ignored: each path is registered"),
    Spec::switch("readonly", "Ignored: disks are always opened read-only"),
    Spec::switch("suppress_errors", "Ignored")
        .formerly("suppress-errors"),
    Spec::text("logfile", "file", "Ignored").short('f'),
    Spec::switch("quiet", "Ignored").short('q'),
    Spec::switch("verbose", "Ignored").short('v'),
    Spec::integer("verbose_level", "level", "Ignored"),
    Spec::text("debug_file", "file", "Ignored").short('D').formerly("debug"),
    Spec::switch("version", "Print the version").short('V'),
    Spec::switch("help", "Print this help").short('h'),
    Spec::text("plug_separator", "char", "Ignored").by_default(","),
    Spec::seconds("delay", "Delay before fencing").by_default("0"),
    Spec::text("disable_timeout", "true/false", "Ignored"),
    Spec::seconds("login_timeout", "Ignored").by_default("5"),
    Spec::seconds("power_timeout", "Timeout for a disk command. If a path hangs, the next path is tried after this timeout").by_default("20"),
    Spec::seconds("power_wait", "Ignored").by_default("0"),
    Spec::seconds("shell_timeout", "Ignored").by_default("3"),
    Spec::seconds("stonith_status_sleep", "Ignored").by_default("1"),
    Spec::integer("retry_on", "attempts", "Ignored").by_default("1"),
    Spec::text("corosync_cmap_path", "path", "Path of a corosync-cmapctl program to use instead of the built-in one"),
    Spec::text("key_value", "id|hash", "Source of the keys: the node's position in corosync.conf, which changes when an earlier node is \
         removed, or a hash of its name").one_of(&["id", "hash"]).by_default("id"),
    Spec::text("sg_persist_path", "path", "Ignored").long("sg_persist-path"),
    Spec::text("sg_turs_path", "path", "Ignored").long("sg_turs-path"),
    Spec::text("vgs_path", "path", "Path of LVM's vgs program").by_default("/sbin/vgs"),
    Spec::text(Inspection::OPTION, "json", "Set by the daemon").by_default("{}"),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    On,
    Off,
    Status,
    Monitor,
    Inspect,
    List,
    Metadata,
    ValidateAll,
    Help,
    Version,
}

/// The parsed options.
#[derive(Debug)]
pub(super) struct Options {
    pub(super) action: Action,
    /// Empty if the disks come from LVM.
    pub(super) devices: Vec<String>,
    pub(super) key: Option<Key>,
    /// The node's name.
    pub(super) node: String,
    pub(super) plug: String,
    /// Whether keys contain a hash of the node's name.
    pub(super) hashed: bool,
    /// Whether registrations survive a power loss of the disk.
    pub(super) persistent: bool,
    pub(super) delay: Duration,
    pub(super) timeout: Duration,
    pub(super) cmap_path: Option<String>,
    pub(super) vgs_path: String,
    pub(super) inspection: String,
}

impl Options {
    pub(super) fn read(given: &RawOptions) -> Result<Options, String> {
        let text = |name| given.text(name).unwrap_or_default();
        let action = match given.action().as_str() {
            _ if given.is_on("help") => Action::Help,
            _ if given.is_on("version") => Action::Version,
            "on" | "enable" => Action::On,
            "off" | "disable" => Action::Off,
            "status" => Action::Status,
            "monitor" => Action::Monitor,
            "list" | "list-status" => Action::List,
            Inspection::ACTION => Action::Inspect,
            "metadata" => Action::Metadata,
            "validate-all" => Action::ValidateAll,
            "manpage" => Action::Help,
            "reboot" => return Err("this agent cannot reboot a node: use off".to_owned()),
            other => return Err(format!("unknown action \"{other}\"")),
        };
        let key = match text("key") {
            "" => None,
            key => {
                let wrong =
                    || format!("key={key} is not a hexadecimal number of at most 16 digits");
                Some(Key::parse(key).ok_or_else(wrong)?)
            }
        };
        let hashed = match text("key_value") {
            "id" => false,
            "hash" => true,
            other => return Err(format!("key_value={other} is unknown: use id or hash")),
        };
        let devices = text("devices").split([',', ' ', '\t']).filter(|device| !device.is_empty());
        Ok(Options {
            action,
            devices: devices.map(str::to_owned).collect(),
            key,
            node: if text("nodename").is_empty() { text("plug") } else { text("nodename") }
                .to_owned(),
            plug: text("plug").to_owned(),
            hashed,
            persistent: given.is_on("aptpl"),
            delay: given.seconds("delay")?,
            timeout: given.seconds("power_timeout")?,
            cmap_path: given.text("corosync_cmap_path").map(str::to_owned),
            inspection: text(Inspection::OPTION).to_owned(),
            vgs_path: text("vgs_path").to_owned(),
        })
    }

    /// Checks that the disks can be determined.
    pub(super) fn check(&self) -> Result<(), String> {
        match self.devices.iter().find(|device| !device.starts_with('/')) {
            Some(device) => Err(format!("devices: {device} is not an absolute path")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests;

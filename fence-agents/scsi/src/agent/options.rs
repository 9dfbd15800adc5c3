//! Options with the names of `fence_scsi`.

use std::time::Duration;

use fence_agents_options::Kind::{Choice, Integer, Seconds, Switch, Text};
use fence_agents_options::{Agent, RawOptions, Spec, spec};

use super::Key;

pub(super) const AGENT: Agent = Agent {
    short: "Fence agent for persistent reservations of SCSI and NVMe disks",
    long: "Revokes a node's write access to shared disks. Each node registers its own key with the disks \
        (on), and only registered nodes can write to them. To fence a node, another node removes its key \
        (off). The fenced node keeps running, but can no longer write. NVMe disks identify nodes by \
        /etc/nvme/hostid, which must be unique to each node.",
    specs: SPECS,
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

/// All options, in the order of the metadata.
const SPECS: &[Spec] = &[
    spec("action", Some('o'), "action", "action", Text, Some("off"), "Fencing action").required(),
    spec(
        "aptpl",
        Some('a'),
        "aptpl",
        "",
        Switch,
        None,
        "Preserve registrations and reservations across a power loss. Not all disks support this",
    ),
    spec(
        "devices",
        Some('d'),
        "devices",
        "devices",
        Text,
        None,
        "Comma-separated list of shared disks, such as /dev/disk/by-id/…. Defaults to the disks of LVM's \
         shared volume groups",
    ),
    spec(
        "key",
        Some('k'),
        "key",
        "key",
        Text,
        None,
        "The node's key, in hexadecimal. By default it is derived from the node name",
    ),
    spec("plug", Some('n'), "plug", "nodename", Text, None, "Name of the node")
        .formerly("port")
        .required(),
    spec(
        "nodename",
        None,
        "nodename",
        "name",
        Text,
        None,
        "Name of the node, which takes precedence over plug; the cluster sets it",
    ),
    spec(
        "mpath_register_method",
        None,
        "mpath-register-method",
        "method",
        Text,
        None,
        "Ignored: each path is registered",
    ),
    spec(
        "readonly",
        None,
        "readonly",
        "",
        Switch,
        None,
        "Ignored: disks are always opened read-only",
    ),
    spec("suppress_errors", None, "suppress-errors", "", Switch, None, "Ignored")
        .formerly("suppress-errors"),
    spec("logfile", Some('f'), "logfile", "file", Text, None, "Ignored"),
    spec("quiet", Some('q'), "quiet", "", Switch, None, "Ignored"),
    spec("verbose", Some('v'), "verbose", "", Switch, None, "Ignored"),
    spec("verbose_level", None, "verbose-level", "level", Integer, None, "Ignored"),
    spec("debug_file", Some('D'), "debug-file", "file", Text, None, "Ignored").formerly("debug"),
    spec("version", Some('V'), "version", "", Switch, None, "Print the version"),
    spec("help", Some('h'), "help", "", Switch, None, "Print this help"),
    spec("plug_separator", None, "plug-separator", "char", Text, Some(","), "Ignored"),
    spec("delay", None, "delay", "seconds", Seconds, Some("0"), "Delay before fencing"),
    spec("disable_timeout", None, "disable-timeout", "true/false", Text, None, "Ignored"),
    spec("login_timeout", None, "login-timeout", "seconds", Seconds, Some("5"), "Ignored"),
    spec(
        "power_timeout",
        None,
        "power-timeout",
        "seconds",
        Seconds,
        Some("20"),
        "Timeout for a disk command. If a path hangs, the next path is tried after this timeout",
    ),
    spec("power_wait", None, "power-wait", "seconds", Seconds, Some("0"), "Ignored"),
    spec("shell_timeout", None, "shell-timeout", "seconds", Seconds, Some("3"), "Ignored"),
    spec(
        "stonith_status_sleep",
        None,
        "stonith-status-sleep",
        "seconds",
        Seconds,
        Some("1"),
        "Ignored",
    ),
    spec("retry_on", None, "retry-on", "attempts", Integer, Some("1"), "Ignored"),
    spec(
        "corosync_cmap_path",
        None,
        "corosync-cmap-path",
        "path",
        Text,
        None,
        "Path of a corosync-cmapctl program to use instead of the built-in one",
    ),
    spec(
        "key_value",
        None,
        "key-value",
        "id|hash",
        Choice(&["id", "hash"]),
        Some("id"),
        "Source of the keys: the node's position in corosync.conf, which changes when an earlier node is \
         removed, or a hash of its name",
    ),
    spec("sg_persist_path", None, "sg_persist-path", "path", Text, None, "Ignored"),
    spec("sg_turs_path", None, "sg_turs-path", "path", Text, None, "Ignored"),
    spec(
        "vgs_path",
        None,
        "vgs-path",
        "path",
        Text,
        Some("/sbin/vgs"),
        "Path of LVM's vgs program",
    ),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    On,
    Off,
    Status,
    Monitor,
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

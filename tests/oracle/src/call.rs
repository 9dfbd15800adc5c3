//! One agent call and its normal form.
//!
//! The normal form omits variables that have their usual value, and marks those that are missing. It masks
//! only times, versions, request ids and the numbers of anonymous instances.

use std::collections::BTreeMap;
use std::fmt;

use crate::{NODES, PROVIDER, TYPES};

const META: &str = "OCF_RESKEY_CRM_meta_";
const ALERT: &str = "CRM_alert_";

/// Placeholder for a value that differs between runs or versions.
const ANY: &str = "*";

/// The prefixes of the variables that are compared. Others concern the host or the daemons' logs.
const COMPARED: [&str; 7] =
    ["OCF_", "CRM_", "LC_ALL", "HA_cluster_", "HA_quorum_", "PCMK_cluster_", "PCMK_quorum_"];

/// Variables whose values are not compared.
const VOLATILE: [&str; 8] = [
    "OCF_RESKEY_crm_feature_set",
    "CRM_alert_version",
    "CRM_alert_node_sequence",
    "CRM_alert_timestamp",
    "CRM_alert_timestamp_epoch",
    "CRM_alert_timestamp_usec",
    "CRM_alert_exec_time",
    "CRM_alert_path",
];

/// Usual variables of all agents.
const USUAL: [(&str, &str); 6] = [
    ("LC_ALL", "C"),
    ("OCF_OUTPUT_FORMAT", "text"),
    ("HA_cluster_type", "corosync"),
    ("HA_quorum_type", "corosync"),
    ("PCMK_cluster_type", "corosync"),
    ("PCMK_quorum_type", "corosync"),
];

/// Additional usual variables of resource agents.
const USUAL_FOR_RESOURCES: [(&str, &str); 8] = [
    ("OCF_ROOT", "/usr/lib/ocf"),
    ("OCF_RA_VERSION_MAJOR", "1"),
    ("OCF_RA_VERSION_MINOR", "1"),
    ("OCF_EXIT_REASON_PREFIX", "ocf-exit-reason:"),
    ("OCF_RESOURCE_PROVIDER", PROVIDER),
    ("OCF_RESOURCE_TYPE", TYPES[0].0),
    ("OCF_RESKEY_crm_feature_set", ANY),
    ("OCF_RESKEY_CRM_meta_timeout", "20000"),
];

/// Additional usual variables of alert agents.
const USUAL_FOR_ALERTS: [(&str, &str); 7] = [
    ("CRM_own", "x"),
    ("CRM_alert_recipient", "operator"),
    ("CRM_alert_version", ANY),
    ("CRM_alert_node_sequence", ANY),
    ("CRM_alert_timestamp", ANY),
    ("CRM_alert_timestamp_epoch", ANY),
    ("CRM_alert_timestamp_usec", ANY),
];

/// Exit statuses with their descriptions in Pacemaker 2.1 and in Pacemaker 3.
const DESCRIPTIONS: [(&str, [&str; 2]); 5] = [
    ("0", ["ok", "OK"]),
    ("1", ["error", "Error occurred"]),
    ("7", ["not running", "Not running"]),
    ("8", ["promoted", "Promoted"]),
    ("190", ["OCF_DEGRADED", "Service is active but might fail soon"]),
];

/// The notification lists that name resources and their nodes.
const LISTS: [&str; 7] = ["active", "promoted", "unpromoted", "demote", "stop", "start", "promote"];

/// The result of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The agent exits with this status.
    Exit(i32),
    /// The agent runs until it is killed.
    Hang,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Outcome::Exit(status) => write!(f, "{status}"),
            Outcome::Hang => f.write_str("hang"),
        }
    }
}

/// A call of the resource agent or the alert agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    pub node: String,
    /// The resource agent's argument, or `alert`.
    pub action: String,
    pub outcome: Outcome,
    pub environment: BTreeMap<String, String>,
}

/// A call in its normal form.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Normal {
    /// The action, and its result unless it succeeded.
    pub(crate) head: String,
    /// `NAME=VALUE` for unusual values, `-NAME` for missing variables.
    pub(crate) variables: Vec<String>,
    /// The notification lists that are not blank, if there are any lists.
    pub(crate) lists: Option<String>,
}

impl Call {
    /// Parses the complete entries of the agents' log; returns them and their length in bytes.
    pub fn parse_log(log: &str) -> (Vec<Call>, usize) {
        let length = log.rfind("\nend\n").map_or(0, |at| at + "\nend\n".len());
        let entry = |text: &str| {
            let (head, variables) = text.split_once('\n')?;
            let ["call", node, action, outcome] = head.split(' ').collect::<Vec<_>>()[..] else {
                return None;
            };
            let variables = variables.lines().filter_map(|line| line.split_once('='));
            Some(Call {
                node: node.to_owned(),
                action: action.to_owned(),
                outcome: outcome.parse().map_or(Outcome::Hang, Outcome::Exit),
                environment: variables.map(|(name, value)| (name.into(), value.into())).collect(),
            })
        };
        let entries = log[..length].split_terminator("\nend\n");
        (entries.map(|text| entry(text).expect("the agents write whole entries")).collect(), length)
    }

    /// Strips the scenario's suffix from all ids.
    pub(crate) fn without_suffix(mut self, suffix: &str) -> Call {
        self.environment.values_mut().for_each(|value| *value = value.replace(suffix, ""));
        self
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        self.environment.get(name).map_or("", String::as_str)
    }

    pub(crate) fn meta(&self, name: &str) -> &str {
        self.get(&format!("{META}{name}"))
    }

    pub(crate) fn is_alert(&self) -> bool {
        self.action == "alert"
    }

    /// The resource that the call operates on or reports about.
    pub(crate) fn resource(&self) -> &str {
        self.get(if self.is_alert() { "CRM_alert_rsc" } else { "OCF_RESOURCE_INSTANCE" })
    }

    /// The interval of a recurring monitor.
    pub(crate) fn interval(&self) -> Option<&str> {
        Some(self.meta("interval")).filter(|ms| !matches!(*ms, "" | "0"))
    }

    /// The action, with the kind of monitor or notification.
    pub(crate) fn name(&self) -> String {
        match (self.action.as_str(), self.interval()) {
            ("monitor", None) => "probe".to_owned(),
            ("monitor", Some(ms)) => format!("monitor/{ms}"),
            ("notify", _) => {
                format!("{}-{}", self.meta("notify_type"), self.meta("notify_operation"))
            }
            ("alert", _) => self.get("CRM_alert_kind").to_owned(),
            (action, _) => action.to_owned(),
        }
    }

    pub(crate) fn normal(&self) -> Normal {
        let mut variables = Variables(self.environment.clone(), Vec::new());
        variables.0.retain(|name, _| COMPARED.iter().any(|prefix| name.starts_with(prefix)));
        let lists = match self.is_alert() {
            true => {
                self.shorten_alert(&mut variables);
                None
            }
            false => self.shorten_operation(&mut variables),
        };
        USUAL.iter().for_each(|(name, value)| variables.usual(name, value));
        let Variables(unusual, missing) = variables;
        let unusual = unusual.iter().map(|(name, value)| match value.contains(' ') {
            true => format!("{}='{value}'", short(name)),
            false => format!("{}={value}", short(name)),
        });
        let missing = missing.iter().map(|name| format!("-{}", short(name)));
        let head = match self.outcome {
            Outcome::Exit(0) => self.name(),
            outcome => format!("{} -> {outcome}", self.name()),
        };
        Normal { head, variables: unusual.chain(missing).collect(), lists }
    }

    fn shorten_alert(&self, variables: &mut Variables) {
        // Each variable also has an older name.
        let names = self.environment.iter();
        for (name, value) in names.filter_map(|(n, value)| Some((n.strip_prefix(ALERT)?, value))) {
            variables.usual(&format!("CRM_notify_{name}"), value);
        }
        variables.hide_volatile();
        USUAL_FOR_ALERTS.iter().for_each(|(name, value)| variables.usual(name, value));
        variables.0.remove("CRM_alert_kind");
        if self.name() == "resource" {
            variables.0.remove("CRM_alert_rsc");
            variables.usual("CRM_alert_node", &self.node);
            variables.usual("CRM_alert_exec_time", ANY);
            let describes = |(status, texts): &(&str, [&str; 2])| {
                *status == self.get("CRM_alert_rc") && texts.contains(&self.get("CRM_alert_desc"))
            };
            let is_usual = DESCRIPTIONS.iter().any(describes);
            variables.0.retain(|name, _| !is_usual || name != "CRM_alert_desc");
        }
        if self.name() == "fencing" {
            // The description contains the DC, the node that ran the agent, and the request.
            variables.hide("CRM_alert_desc");
        }
    }

    fn shorten_operation(&self, variables: &mut Variables) -> Option<String> {
        variables.hide_volatile();
        USUAL_FOR_RESOURCES.iter().for_each(|(name, value)| variables.usual(name, value));
        variables.usual(&format!("{META}on_node"), &self.node);
        variables.usual(&format!("{META}on_node_uuid"), self.node.trim_start_matches("node"));
        variables.0.remove("OCF_RESOURCE_INSTANCE");
        if self.interval().is_some() {
            variables.0.remove(&format!("{META}interval"));
            variables.usual(&format!("{META}name"), &self.action);
        }
        if self.action == "notify" {
            let (when, operation) = (self.meta("notify_type"), self.meta("notify_operation"));
            let key = match (when, operation) {
                ("post", "start") => "running",
                ("post", "stop") => "stopped",
                ("post", "promote") => "promoted",
                ("post", "demote") => "demoted",
                _ => operation,
            };
            variables.usual(&format!("{META}notify_key_type"), when);
            variables.usual(&format!("{META}notify_key_operation"), key);
            for name in ["notify_type", "notify_operation"] {
                variables.0.remove(&format!("{META}{name}"));
            }
        }
        // Anonymous instances are numbered in the order in which their nodes have joined.
        let is_anonymous = !self.resource().contains(':');
        if is_anonymous {
            variables.hide(&format!("{META}clone"));
        }
        variables.0.contains_key(&format!("{META}notify_active_uname")).then(|| {
            for (old, new) in [("master", "promoted"), ("slave", "unpromoted")] {
                for part in ["resource", "uname"] {
                    let value = self.meta(&format!("notify_{new}_{part}"));
                    variables.usual(&format!("{META}notify_{old}_{part}"), value);
                }
            }
            variables.take_lists(is_anonymous)
        })
    }
}

/// The variables that remain to be shown, and the names of missing ones.
struct Variables(BTreeMap<String, String>, Vec<String>);

impl Variables {
    fn usual(&mut self, name: &str, value: &str) {
        match self.0.get(name) {
            Some(found) if found == value => _ = self.0.remove(name),
            Some(_) => {}
            None => self.1.push(name.to_owned()),
        }
    }

    fn hide(&mut self, name: &str) {
        self.0.entry(name.to_owned()).and_modify(|value| *value = ANY.to_owned());
    }

    fn hide_volatile(&mut self) {
        VOLATILE.iter().for_each(|name| self.hide(name));
    }

    /// The items of a notification list. An empty list is a space.
    fn take_list(&mut self, name: &str) -> Vec<String> {
        let name = format!("{META}notify_{name}");
        let value = self.0.remove(&name).unwrap_or_default();
        if value.is_empty() {
            self.1.push(name);
        }
        value.split_whitespace().map(str::to_owned).collect()
    }

    /// The lists as `NAME=RESOURCE@NODE,...`, with the numbers of nodes.
    fn take_lists(&mut self, is_anonymous: bool) -> String {
        let instance = |id: &String| match id.split_once(':') {
            Some((name, _)) if is_anonymous => name.to_owned(),
            _ => id.clone(),
        };
        let mut lists = Vec::new();
        for name in LISTS {
            let resources = self.take_list(&format!("{name}_resource"));
            let nodes = self.take_list(&format!("{name}_uname"));
            let entry = |at: usize| {
                let node = nodes.get(at).map_or("?", |node| node.trim_start_matches("node"));
                format!("{}@{node}", resources.get(at).map_or("?".to_owned(), instance))
            };
            lists.push((name, (0..resources.len().max(nodes.len())).map(entry).collect()));
        }
        lists
            .push(("inactive", self.take_list("inactive_resource").iter().map(instance).collect()));
        for name in ["available", "all"] {
            let mut nodes = self.take_list(&format!("{name}_uname"));
            nodes.sort();
            if nodes != NODES {
                lists.push((name, vec![format!("({})", nodes.join(","))]));
            }
        }
        lists.retain(|(_, entries): &(&str, Vec<String>)| !entries.is_empty());
        let text = lists.into_iter().map(|(name, mut entries)| {
            entries.sort();
            format!("{name}={}", entries.join(","))
        });
        text.collect::<Vec<_>>().join(" ")
    }
}

/// A variable's name without its prefix. Parameters of the resource begin with `$`.
fn short(name: &str) -> String {
    match (name.strip_prefix(META).or(name.strip_prefix(ALERT)), name.strip_prefix("OCF_RESKEY_")) {
        (Some(name), _) => name.to_owned(),
        (None, Some(name)) => format!("${name}"),
        (None, None) => name.to_owned(),
    }
}

//! Cluster options and their defaults. Other CIB settings are in `settings`.
//!
//! [`OPTIONS`] defines each option with an [`OptionDef`]: its default, its valid values and its description.
//! [`Options`] holds the values that a CIB sets. Reading an option never fails: an invalid value gives the default.

use std::time::Duration;

use cib_xml::Node;

use crate::attrs::{Attrs, Str};
use crate::duration::{misread_duration, misread_plain_duration};
use crate::rule::has_rules;
use crate::score::{HealthScores, INFINITY, parse_score};
use crate::text::{eq_ci, is_true, parse_bool, scan_int};
use crate::time::{Time, is_interval, parse_interval_ms};

/// How an option's value is validated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Check {
    Any,
    Bool,
    Duration,
    /// A duration for which ISO 8601 is accepted but ignored.
    PlainDuration,
    /// A duration, which may be negative to select an automatic value.
    Timeout,
    /// `none`, `auto`, or a path below `/dev`.
    Device,
    /// Plain durations, each with an optional `node:` prefix.
    Delays,
    Integer,
    /// An integer that is not negative.
    Count,
    /// A plain number from 0 to this limit.
    CountUpTo(u32),
    PositiveInteger,
    Percentage,
    Date,
    OneOf(&'static [&'static str]),
}

/// The definition of a cluster option or another CIB setting.
#[derive(Clone, Copy, Debug)]
pub struct OptionDef {
    pub name: &'static str,
    /// A legacy name that is still accepted.
    pub former: Option<&'static str>,
    /// The value used if the option is unset or invalid.
    pub default: Option<&'static str>,
    /// The component that reads the option.
    pub part: Part,
    /// Description for users.
    pub about: &'static str,
    pub advanced: bool,
    /// Why the option is ignored; `None` if it has an effect.
    pub idle: Option<&'static str>,
    check: Check,
}

/// The components that read options, as divided in Pacemaker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// Computes plans.
    Scheduler,
    /// Executes plans and tracks membership.
    Controller,
    /// Stores the CIB.
    Cib,
    /// Runs resource agents.
    Executor,
    /// Runs fence agents.
    Fencer,
}

impl Part {
    pub fn name(self) -> &'static str {
        match self {
            Part::Scheduler => "scheduler",
            Part::Controller => "controller",
            Part::Cib => "CIB manager",
            Part::Executor => "executor",
            Part::Fencer => "fencer",
        }
    }
}

impl OptionDef {
    /// The value type, as named in agent metadata.
    pub fn kind(&self) -> &'static str {
        match self.check {
            Check::Any | Check::Date | Check::Delays | Check::Device => "string",
            Check::Timeout => "timeout",
            Check::Bool => "boolean",
            Check::Duration | Check::PlainDuration => "duration",
            Check::Integer | Check::Count | Check::CountUpTo(_) | Check::PositiveInteger => {
                "integer"
            }
            Check::Percentage => "percentage",
            Check::OneOf(_) => "select",
        }
    }

    /// The allowed values of an enumerated option.
    pub fn choices(&self) -> &'static [&'static str] {
        match self.check {
            Check::OneOf(list) => list,
            _ => &[],
        }
    }

    /// The default unit of the value.
    pub fn unit(&self) -> Option<&'static str> {
        match self.check {
            Check::Duration | Check::PlainDuration | Check::Timeout => Some("seconds"),
            Check::Percentage => Some("percent"),
            _ => None,
        }
    }

    /// Whether this value is equivalent to leaving the option unset.
    pub fn is_default(&self, value: &str) -> bool {
        let Some(default) = self.default else { return value.is_empty() };
        if !self.check.accepts(value) {
            return false;
        }

        match self.check {
            Check::Bool => parse_bool(value) == parse_bool(default),
            Check::Duration | Check::PlainDuration => {
                parse_interval_ms(Some(value)) == parse_interval_ms(Some(default))
            }
            _ => eq_ci(value, default),
        }
    }

    /// How a valid value is interpreted, if that differs from what was written.
    pub(crate) fn misreading(&self, value: &str) -> Option<String> {
        if !self.check.accepts(value) {
            return None;
        }

        match self.check {
            Check::Duration => misread_duration(value),
            Check::Timeout if !value.trim_start().starts_with('-') => misread_duration(value),
            Check::Delays if value.contains(':') => {
                let mut delays = value.split([';', ' ']).filter_map(|entry| entry.split_once(':'));
                delays.find_map(|(node, delay)| {
                    Some(format!("for {node} {}", misread_plain_duration(delay)?))
                })
            }
            Check::PlainDuration | Check::Delays => misread_plain_duration(value),
            _ => None,
        }
    }

    /// For an invalid value, describes what is expected. The default applies in that case.
    pub(crate) fn objection(&self, value: &str) -> Option<String> {
        // Both keywords reset an earlier setting.
        let is_default = ["default", "#default"].iter().any(|word| eq_ci(word, value));
        if is_default || self.check.accepts(value) {
            return None;
        }

        Some(match self.check {
            Check::Any => return None,
            Check::Delays => "a duration, or pairs such as node1:5s;node2:0s".to_owned(),
            Check::Timeout => "a duration, such as 30s, or -1".to_owned(),
            Check::Device => "none, auto, or a device such as /dev/watchdog0".to_owned(),
            Check::Bool => "true or false".to_owned(),
            Check::Duration | Check::PlainDuration => "a duration, such as 30s".to_owned(),
            Check::Integer => "an integer or INFINITY".to_owned(),
            Check::Count => "a non-negative integer or INFINITY".to_owned(),
            Check::CountUpTo(limit) => format!("an integer from 0 to {limit}"),
            Check::PositiveInteger => "a positive integer or INFINITY".to_owned(),
            Check::Percentage => "a percentage".to_owned(),
            Check::Date => "an ISO 8601 date".to_owned(),
            Check::OneOf(list) => format!("one of {}", list.join(", ")),
        })
    }

    // The tables are built with the following methods.

    pub(crate) const fn about(self, part: Part, about: &'static str) -> OptionDef {
        OptionDef { part, about, ..self }
    }

    pub(crate) const fn without_default(self) -> OptionDef {
        OptionDef { default: None, ..self }
    }

    pub(crate) const fn advanced(self) -> OptionDef {
        OptionDef { advanced: true, ..self }
    }

    /// Marks a setting that is accepted but has no effect, with the reason to show to users.
    pub(crate) const fn idle(self, why: &'static str) -> OptionDef {
        OptionDef { idle: Some(why), ..self }
    }
}

/// A setting with a default and a check of its value.
pub(crate) const fn option(name: &'static str, default: &'static str, check: Check) -> OptionDef {
    OptionDef { default: Some(default), check, ..plain(name) }
}

/// Like [`option`], for a setting that is also accepted under its `former` name.
pub(crate) const fn renamed(
    name: &'static str,
    former: &'static str,
    default: &'static str,
    check: Check,
) -> OptionDef {
    OptionDef { former: Some(former), default: Some(default), check, ..plain(name) }
}

/// A setting that takes any text and has no default.
pub(crate) const fn plain(name: &'static str) -> OptionDef {
    OptionDef {
        name,
        former: None,
        default: None,
        part: Part::Scheduler,
        about: "",
        advanced: false,
        idle: None,
        check: Check::Any,
    }
}

const NO_QUORUM_POLICIES: Check =
    Check::OneOf(&["stop", "freeze", "ignore", "demote", "fence", "suicide"]);
const HEALTH_STRATEGIES: Check =
    Check::OneOf(&["none", "migrate-on-red", "only-green", "progressive", "custom"]);
const PLACEMENT_STRATEGIES: Check =
    Check::OneOf(&["default", "utilization", "minimal", "balanced"]);

/// All cluster options.
pub const OPTIONS: &[OptionDef] = &[
    plain("dc-version").about(
        Part::Controller,
        "Version of the software on the designated controller (set by the cluster)",
    ),
    plain("cluster-infrastructure")
        .about(Part::Controller, "Messaging and membership layer in use (set by the cluster)"),
    plain("cluster-name").about(Part::Controller, "Name of the cluster, for display"),
    option("dc-deadtime", "20s", Check::Duration)
        .about(Part::Controller, "Time that a starting node waits for the other nodes"),
    option("cluster-recheck-interval", "15min", Check::Duration).about(
        Part::Controller,
        "Interval at which the scheduler reruns without an event, to evaluate time-based rules",
    ),
    option("election-timeout", "2min", Check::Duration)
        .about(Part::Controller, "Timeout for the election of a designated controller")
        .advanced(),
    option("shutdown-escalation", "20min", Check::Duration)
        .about(Part::Controller, "Timeout for a graceful shutdown, after which the daemon exits anyway. The default grows with the longest stop timeout")
        .advanced(),
    renamed("join-integration-timeout", "crmd-integration-timeout", "3min", Check::Duration)
        .about(Part::Controller, "Timeout for a joining node to respond")
        .advanced(),
    renamed("join-finalization-timeout", "crmd-finalization-timeout", "30min", Check::Duration)
        .about(Part::Controller, "Timeout for the entire join process")
        .advanced(),
    renamed("transition-delay", "crmd-transition-delay", "0s", Check::Duration)
        .about(Part::Controller, "Delay before a transition starts, to collect further changes")
        .advanced(),
    option("fence-limit", "2", Check::Integer).about(
        Part::Controller,
        "Maximum number of fencing operations per fence-limit-interval caused by failures of one resource, \
         or targeting one node after any resource failure; the cluster-wide limit is twice this, or one \
         per node. At the limit, the failed resource is blocked. 0 for no limit",
    ),
    option("fence-limit-interval", "1h", Check::Duration)
        .about(Part::Controller, "Time window for fence-limit"),
    option("fencing-verify-interval", "5min", Check::Duration).about(
        Part::Fencer,
        "Interval at which each node verifies that it can use the other nodes' fence devices, 0 to disable",
    ),
    option("fencing-race-margin", "25s", Check::Duration).about(
        Part::Fencer,
        "Time that a node leaves its peer to power it off, if both may have quorum and the peer fences first",
    ),
    plain("witness-site").about(
        Part::Controller,
        "Site in which the witness stands, as the nodes' attribute site-name names it; only the forecast uses it",
    ),
    option("readiness-check-interval", "5min", Check::Duration).about(
        Part::Controller,
        "Interval at which each node checks that it could take over resources, 0 to disable",
    ),
    option("no-quorum-policy", "stop", NO_QUORUM_POLICIES)
        .about(Part::Scheduler, "Policy for resources in a partition without quorum"),
    option("shutdown-lock", "false", Check::Bool)
        .about(Part::Scheduler, "Whether to lock resources to a node that is shut down"),
    option("shutdown-lock-limit", "0", Check::Duration).about(
        Part::Scheduler,
        "Maximum time that resources stay locked to a node that is shut down, 0 for no limit",
    ),
    option("enable-acl", "false", Check::Bool)
        .about(Part::Cib, "Whether to enforce the access control lists in the acls section"),
    option("symmetric-cluster", "true", Check::Bool)
        .about(Part::Scheduler, "Whether resources may run on any node by default"),
    option("maintenance-mode", "false", Check::Bool)
        .about(Part::Scheduler, "Whether to suspend management of all resources"),
    option("start-failure-is-fatal", "true", Check::Bool)
        .about(Part::Scheduler, "Whether one failed start bans a resource from the node"),
    option("enable-startup-probes", "true", Check::Bool)
        .about(Part::Scheduler, "Whether to probe for active resources on nodes that join")
        .advanced(),
    option("fence-remote-without-quorum", "false", Check::Bool)
        .about(Part::Scheduler, "Whether remote nodes may be fenced without quorum"),
    renamed("fencing-enabled", "stonith-enabled", "true", Check::Bool).about(
        Part::Scheduler,
        "Whether nodes may be fenced; never disable this with shared data",
    ),
    renamed("fencing-action", "stonith-action", "reboot", Check::OneOf(&["reboot", "off"]))
        .about(Part::Scheduler, "Whether fencing reboots a node or powers it off"),
    renamed("fencing-reaction", "fence-reaction", "stop", Check::OneOf(&["stop", "panic"])).about(
        Part::Controller,
        "Reaction of a node that is notified of its own fencing: stop its resources, or reboot its host",
    ),
    renamed("fencing-timeout", "stonith-timeout", "60s", Check::Duration)
        .about(Part::Scheduler, "Timeout for fencing a node"),
    option("have-watchdog", "false", Check::Bool)
        .about(Part::Scheduler, "Whether nodes have a watchdog (set by the cluster)"),
    renamed("fencing-watchdog-timeout", "stonith-watchdog-timeout", "0", Check::Timeout)
        .about(Part::Controller, "Minimum time after which a lost node counts as reset by its watchdog; 0 \
            to not rely on watchdogs, -1 for the time that the node's watchdog needs"),
    option("fencing-watchdog-device", "none", Check::Device).about(
        Part::Controller,
        "Watchdog that each node arms unless it has one configured: none, auto, or the path of the device",
    ),
    plain("fencing-sbd-disks").about(Part::Controller, "SBD disks that each node watches unless it has SBD_DEVICE, separated by commas"),
    option("fencing-sbd-watchdog", "auto", Check::Device).about(Part::Controller, "Watchdog that each node arms for fencing-sbd-disks: none, auto, or the path of the device"),
    renamed("fencing-max-attempts", "stonith-max-attempts", "10", Check::PositiveInteger).about(
        Part::Controller,
        "Maximum number of fencing attempts before the cluster waits for an event to retry",
    ),
    option("concurrent-fencing", "true", Check::Bool)
        .about(Part::Scheduler, "Whether several nodes may be fenced concurrently"),
    option("startup-fencing", "true", Check::Bool)
        .about(Part::Scheduler, "Whether to fence nodes not seen since the cluster started")
        .advanced(),
    option("priority-fencing-delay", "0", Check::Duration).about(
        Part::Scheduler,
        "Delay before fencing the node with the higher-priority resources when the cluster splits",
    ),
    option("node-pending-timeout", "0", Check::Duration)
        .about(Part::Scheduler, "Time that a node may take to join before it is fenced, 0 for no limit"),
    option("cluster-delay", "60s", Check::Duration)
        .about(Part::Scheduler, "Maximum expected delay of messages between nodes"),
    option("load-threshold", "80%", Check::Percentage)
        .about(Part::Controller, "Maximum share of CPU time that the cluster may use"),
    option("node-action-limit", "0", Check::Integer).about(
        Part::Controller,
        "Maximum number of concurrent actions per node, 0 for twice the number of CPUs",
    ),
    option("batch-limit", "0", Check::Integer).about(
        Part::Scheduler,
        "Maximum number of concurrent actions in the cluster, 0 to adapt to the load",
    ),
    option("migration-limit", "-1", Check::Integer).about(
        Part::Scheduler,
        "Maximum number of concurrent live migrations per node, -1 for no limit",
    ),
    plain("cluster-ipc-limit")
        .about(Part::Cib, "Maximum number of messages queued for a client before it is disconnected")
        .idle("the message queue limits are fixed"),
    option("stop-all-resources", "false", Check::Bool)
        .about(Part::Scheduler, "Whether to keep all resources stopped"),
    renamed("stop-removed-resources", "stop-orphan-resources", "true", Check::Bool)
        .about(
            Part::Scheduler,
            "Whether to stop resources that were removed from the configuration",
        )
        .advanced(),
    renamed("cancel-removed-actions", "stop-orphan-actions", "true", Check::Bool)
        .about(
            Part::Scheduler,
            "Whether to cancel recurring actions that were removed from the configuration",
        )
        .advanced(),
    option("pe-error-series-max", "-1", Check::Integer)
        .about(Part::Scheduler, "Number of scheduler inputs with errors to keep, -1 for all"),
    option("pe-warn-series-max", "5000", Check::Integer)
        .about(Part::Scheduler, "Number of scheduler inputs with warnings to keep, -1 for all"),
    option("pe-input-series-max", "4000", Check::Integer)
        .about(Part::Scheduler, "Number of other scheduler inputs to keep, -1 for all"),
    option("node-health-strategy", "none", HEALTH_STRATEGIES)
        .about(Part::Scheduler, "Strategy for reacting to node health attributes"),
    option("node-health-base", "0", Check::Integer)
        .about(Part::Scheduler, "Base health score of every node"),
    option("node-health-green", "0", Check::Integer)
        .about(Part::Scheduler, "Score for the health value \"green\""),
    option("node-health-yellow", "0", Check::Integer)
        .about(Part::Scheduler, "Score for the health value \"yellow\""),
    option("node-health-red", "-INFINITY", Check::Integer)
        .about(Part::Scheduler, "Score for the health value \"red\""),
    option("placement-strategy", "default", PLACEMENT_STRATEGIES)
        .about(Part::Scheduler, "Strategy for assigning resources to nodes"),
];

impl Check {
    fn accepts(self, value: &str) -> bool {
        let infinite = matches!(value, "INFINITY" | "+INFINITY" | "-INFINITY");
        match self {
            Check::Any => true,
            Check::Delays if value.contains(':') => {
                let mut pairs = value.split([';', ' ']).filter(|pair| !pair.is_empty());
                pairs.all(|pair| pair.split_once(':').is_some_and(|(_, delay)| is_interval(delay)))
            }
            Check::Delays => is_interval(value),
            Check::Timeout => {
                let value = value.trim();
                is_interval(value.strip_prefix('-').unwrap_or(value))
            }
            Check::Device => {
                let is_path = value.starts_with("/dev/") && !value.contains("..");
                is_path || eq_ci(value, "none") || eq_ci(value, "auto")
            }
            Check::Bool => parse_bool(value).is_some(),
            Check::Duration | Check::PlainDuration => is_interval(value),
            Check::Integer => infinite || scan_int(value).is_some(),
            Check::Count => {
                matches!(value, "INFINITY" | "+INFINITY") || scan_int(value).is_some_and(|n| n >= 0)
            }
            Check::CountUpTo(limit) => value.parse::<u32>().is_ok_and(|count| count <= limit),
            Check::Date => Time::parse(value, Some(Time::from_epoch(0))).is_some(),
            Check::PositiveInteger => value == "INFINITY" || scan_int(value).is_some_and(|n| n > 0),
            Check::Percentage => scan_int(value).is_some_and(|n| n >= 0),
            Check::OneOf(list) => list.iter().any(|v| eq_ci(v, value)),
        }
    }
}

/// What to do with resources in a partition without quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoQuorumPolicy {
    /// Keep running resources, but start none.
    Freeze,
    /// Stop everything.
    Stop,
    /// Demote promoted instances, stop what is not promotable.
    Demote,
    /// Fence all nodes of the partition.
    Fence,
    /// Continue as if quorate.
    Ignore,
}

/// The cluster options as set.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Options {
    set: Attrs,
}

impl Options {
    /// Builds options from name/value pairs, accepting legacy names.
    pub fn new(set: Attrs) -> Options {
        Options { set }
    }

    /// The unvalidated value set under exactly this name.
    pub fn raw(&self, name: &str) -> Option<&str> {
        self.set.get(name)
    }

    /// All configured pairs, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&Str, &Str)> {
        self.set.iter()
    }

    /// The effective value: the configured one if valid, otherwise the default.
    pub fn get(&self, name: &str) -> Option<&str> {
        let Some(def) = OPTIONS.iter().find(|o| o.name == name) else { return self.set.get(name) };
        self.configured(def).filter(|value| def.check.accepts(value)).or(def.default)
    }

    /// The unvalidated value of an option, under its current name or else its legacy one.
    fn configured(&self, def: &OptionDef) -> Option<&str> {
        self.set.get(def.name).or_else(|| self.set.get(def.former?))
    }

    /// Options whose set value is not valid, with that value.
    pub fn invalid(&self) -> impl Iterator<Item = (&'static str, &str)> {
        OPTIONS.iter().filter_map(|def| {
            let value = self.configured(def)?;
            (!def.check.accepts(value)).then_some((def.name, value))
        })
    }

    /// The effective value of a boolean option.
    pub fn flag(&self, name: &str) -> bool {
        is_true(self.get(name))
    }

    /// The effective value of a duration option, in milliseconds.
    pub fn duration_ms(&self, name: &str) -> u32 {
        parse_interval_ms(self.get(name))
    }

    /// The effective value of an option that is a score.
    pub fn score(&self, name: &str) -> i32 {
        self.get(name).and_then(parse_score).unwrap_or(0)
    }

    /// `fencing-watchdog-timeout`: how long to wait for a lost node's watchdog. `None` if watchdog fencing is
    /// off; zero (for a negative value) to use the node's own timeout.
    pub fn watchdog_timeout(&self) -> Option<Duration> {
        let text = self.get("fencing-watchdog-timeout")?.trim();
        if text.starts_with('-') {
            return Some(Duration::ZERO);
        }
        let ms = parse_interval_ms(Some(text));
        (ms > 0).then(|| Duration::from_millis(u64::from(ms)))
    }

    /// `fencing-watchdog-device`: `auto` or a path. `None` if the cluster arms no watchdog.
    pub fn watchdog_device(&self) -> Option<&str> {
        self.device("fencing-watchdog-device")
    }

    /// The list in `fencing-sbd-disks`, and the watchdog to arm for those disks (`fencing-sbd-watchdog`, in the form
    /// of [`Options::watchdog_device`]). `None` if no disks are set.
    pub fn sbd(&self) -> Option<(&str, Option<&str>)> {
        let disks = self.raw("fencing-sbd-disks").filter(|list| !list.trim().is_empty())?;
        Some((disks, self.device("fencing-sbd-watchdog")))
    }

    /// The value of an option that names a watchdog: `auto` or a path, or `None` for `none`.
    fn device(&self, option: &str) -> Option<&str> {
        let device = self.get(option).filter(|text| !eq_ci(text, "none"))?;
        Some(if eq_ci(device, "auto") { "auto" } else { device })
    }

    /// Whether the majority may count a node without quorum as fenced by its watchdog. A watchdog that is only
    /// armed counts too: the majority can begin to rely on it without that node's knowledge.
    pub fn has_watchdog_fencing(&self) -> bool {
        self.flag("fencing-enabled")
            && (self.watchdog_timeout().is_some() || self.watchdog_device().is_some())
    }

    /// The policy of a running cluster. A partition that may count as fenced cannot ignore its lack of quorum.
    pub fn effective_no_quorum_policy(&self) -> NoQuorumPolicy {
        match self.no_quorum_policy() {
            NoQuorumPolicy::Ignore if self.has_watchdog_fencing() => NoQuorumPolicy::Freeze,
            policy => policy,
        }
    }

    /// `no-quorum-policy` as configured.
    pub fn no_quorum_policy(&self) -> NoQuorumPolicy {
        match self.get("no-quorum-policy").map(str::to_ascii_lowercase).as_deref() {
            Some("ignore") => NoQuorumPolicy::Ignore,
            Some("freeze") => NoQuorumPolicy::Freeze,
            Some("demote") => NoQuorumPolicy::Demote,
            Some("fence" | "suicide") => NoQuorumPolicy::Fence,
            _ => NoQuorumPolicy::Stop,
        }
    }

    /// The scores of `red`, `yellow` and `green` under the configured strategy.
    pub fn health_scores(&self) -> HealthScores {
        match self.get("node-health-strategy").map(str::to_ascii_lowercase).as_deref() {
            Some("migrate-on-red") => HealthScores { red: -INFINITY, yellow: 0, green: 0 },
            Some("only-green") => HealthScores { red: -INFINITY, yellow: -INFINITY, green: 0 },
            Some("progressive" | "custom") => HealthScores {
                red: self.score("node-health-red"),
                yellow: self.score("node-health-yellow"),
                green: self.score("node-health-green"),
            },
            _ => HealthScores::default(),
        }
    }
}

/// Whether a patchset leaves all [`OPTIONS`] unchanged; `cib` is the patched CIB. This holds for other names
/// in `crm_config` and for other sections, unless the CIB may contain rules or references.
pub fn preserves_options(patch: Node<'_>, cib: Node<'_>) -> bool {
    let has_references = cib.doc().names().any(|name| name == "id-ref");
    !has_references
        && !has_rules(cib)
        && patch.children_named("change").all(is_unrelated_to_options)
}

/// Whether a change certainly concerns another section, or a name that is not in [`OPTIONS`].
fn is_unrelated_to_options(change: Node<'_>) -> bool {
    let path = change.attr("path").unwrap_or_default();
    let operation = change.attr("operation");

    if path == "/cib" {
        // Only attributes of the root are modified there.
        return operation == Some("modify");
    }

    let Some(section) = path.strip_prefix("/cib/configuration/") else {
        return path.starts_with("/cib/status");
    };
    if !section.starts_with("crm_config") {
        return true;
    }

    // Within `crm_config`, only a created pair or a changed value shows which name is affected.
    let changes_only_value =
        |list: Node<'_>| list.children().all(|attr| attr.attr("name") == Some("value"));
    let pair = match operation {
        Some("create") => change.children().next(),
        // If the name itself changed, the old one may have been an option.
        Some("modify") if change.child("change-list").is_some_and(changes_only_value) => {
            change.child("change-result").and_then(|result| result.children().next())
        }
        _ => None,
    };

    let name = pair.filter(|pair| pair.name() == "nvpair").and_then(|pair| pair.attr("name"));
    let is_option =
        |name: &str| OPTIONS.iter().any(|def| def.name == name || def.former == Some(name));
    name.is_some_and(|name| !is_option(name))
}

#[cfg(test)]
mod tests {
    use cib_xml::patch::{self, Positions};
    use cib_xml::{Doc, NodeId};

    use super::*;
    use crate::cluster_options;

    const CIB: &str = "<cib epoch='1'><configuration><crm_config><cluster_property_set id='a'><nvpair id='a1' \
        name='dc-deadtime' value='1s'/><nvpair id='a2' name='site' value='x'/></cluster_property_set>\
        <cluster_property_set id='b' score='5'><nvpair id='b1' name='site' value='y'/><nvpair id='b2' \
        name='stonith-timeout' value='9s'/><nvpair id='b3' name='dc-deadtime' value='2s'/>\
        </cluster_property_set></crm_config><resources><primitive id='r' class='ocf' type='t'/></resources>\
        </configuration><status/></cib>";

    /// The effective values.
    fn read(doc: &Doc) -> Vec<Option<String>> {
        let options = cluster_options(doc.root(), Time::from_epoch(0));
        OPTIONS.iter().map(|def| options.get(def.name).map(str::to_owned)).collect()
    }

    #[test]
    fn keeps_options_is_sound() {
        let before = Doc::parse(CIB).unwrap();
        let all: Vec<NodeId> = before.root().descendants().skip(1).map(|node| node.id()).collect();
        let values = ["dc-deadtime", "stonith-timeout", "site", "#default", "7", "b2"];
        let set = ["id", "name", "value", "score"].map(|name| values.map(|value| (name, value)));
        let set = set.as_flattened();
        let (mut kept, mut changed) = (0, 0);
        for id in &all {
            for change in 0..set.len() + 1 + all.len() {
                let mut doc = before.clone();
                doc.begin();
                if let Some((name, value)) = set.get(change) {
                    doc.set_attr(*id, name, value);
                } else if change == set.len() {
                    doc.detach(*id);
                } else {
                    let copy = Doc::from_node(doc.node(all[change - set.len() - 1]));
                    let copy = doc.append_copy(*id, copy.root());
                    doc.set_attr(copy, "id", "new");
                }
                let journal = doc.commit();
                let is_same = read(&doc) == read(&before);
                changed += usize::from(!is_same);
                let of_journal = patch::from_journal(&doc, &journal).map(|delta| delta.patch);
                let compared = patch::make(&before, &doc, Positions::Count);
                for patch in [of_journal, compared].into_iter().flatten() {
                    if preserves_options(patch.root(), doc.root()) {
                        kept += 1;
                        assert!(is_same, "{}", patch.root().to_xml(cib_xml::Style::Pretty));
                    }
                }
            }
        }
        assert!(kept > 100 && changed > 20, "{kept} kept, {changed} changed");
    }

    #[test]
    fn special_values_do_not_hide_typing_errors() {
        for (check, good, bad) in [
            (
                Check::Timeout,
                &["0", "10s", "-1", "-5s", "PT1M"][..],
                &["1O", "5x", "ten", "-", "-x"][..],
            ),
            (Check::Delays, &["5", "5s", "a:5s;b:0", "a:1 b:2;"], &["5x", "a:5x", "a:5s;b", "a=5"]),
            (Check::Device, &["none", "Auto", "/dev/watchdog1"], &["yes", "atuo", "/dev/../etc/x"]),
        ] {
            for value in good {
                assert!(check.accepts(value), "{value}");
            }
            for value in bad {
                assert!(!check.accepts(value), "{value}");
            }
        }
    }

    #[test]
    fn with_rules_or_references_any_change_may_matter() {
        let patch =
            Doc::parse("<diff><change operation='modify' path='/cib/status'/></diff>").unwrap();
        let keeps = |cib: &str| preserves_options(patch.root(), Doc::parse(cib).unwrap().root());
        assert!(keeps(CIB));
        for other in ["<rule/>", "<nvpair id-ref='r'/>"] {
            assert!(
                !keeps(&CIB.replace("</resources>", &format!("{other}</resources>"))),
                "{other}"
            );
        }
    }
}

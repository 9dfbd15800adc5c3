//! CIB settings other than cluster options, and which of them have no effect.
//!
//! No setting may be silently ignored. Unused settings are marked here with the reason, and
//! [`without_effect`] finds them in a configuration. `crm/settings/tests/in_force.rs` checks that all others
//! are read.
//!
//! The first half of this file has one table for each kind of setting; `.idle(reason)` marks an entry that has no
//! effect. The second half walks the XML, works out from each pair's ancestors which table applies ([`Place`]), and
//! reports the pairs that are idle, unknown or invalid.

use std::collections::BTreeMap;

use cib_schema::{Schema, is_former_default};
use cib_xml::Node;

use crate::fencing::is_for_cluster;
use crate::options::{Check, OPTIONS, OptionDef, Part, option, plain, renamed};
use crate::{monitor_retries, unsupported};

const REQUIRES: Check = Check::OneOf(&["nothing", "quorum", "fencing", "unfencing"]);

const ROLES: Check =
    Check::OneOf(&["Stopped", "Started", "Unpromoted", "Promoted", "Slave", "Master"]);

const ON_FAIL: Check = Check::OneOf(&[
    "ignore",
    "block",
    "demote",
    "stop",
    "restart",
    "standby",
    "fence",
    "restart-container",
]);

/// Meta-attributes of all resources.
pub const META: &[OptionDef] = &[
    option("priority", "0", Check::Integer)
        .about(Part::Scheduler, "Priority of the resource; lower priorities are stopped first if not all \
            resources can run"),
    option("critical", "true", Check::Bool).about(
        Part::Scheduler,
        "Whether other resources in its group or colocation move with the resource when it cannot run",
    ),
    option("target-role", "Started", ROLES)
        .about(Part::Scheduler, "Role in which the cluster keeps the resource"),
    option("is-managed", "true", Check::Bool)
        .about(Part::Scheduler, "Whether the cluster may start and stop the resource"),
    option("maintenance", "false", Check::Bool).about(
        Part::Scheduler,
        "Whether the cluster stops managing and monitoring the resource",
    ),
    option("resource-stickiness", "", Check::Integer)
        .without_default()
        .about(Part::Scheduler, "Score added to the resource's current node"),
    option("requires", "", REQUIRES)
        .without_default()
        .about(Part::Scheduler, "Prerequisite for starting the resource"),
    option("migration-threshold", "INFINITY", Check::Count)
        .about(Part::Scheduler, "Number of failures after which the resource is banned from a node"),
    option("failure-timeout", "0", Check::Duration)
        .about(Part::Scheduler, "Time after which failures expire, 0 for never"),
    option("monitor-retries", "0", Check::CountUpTo(monitor_retries::RETRIES_MAX)).about(
        Part::Controller,
        "Number of consecutive timeouts or errors of a recurring monitor, up to 10, after which it is \
         repeated at once instead of failing",
    ),
    option(
        "multiple-active",
        "stop_start",
        Check::OneOf(&["block", "stop_only", "stop_start", "stop_unexpected"]),
    )
    .about(Part::Scheduler, "Recovery policy if the resource is active on several nodes"),
    option("allow-migrate", "", Check::Bool)
        .without_default()
        .about(Part::Scheduler, "Whether to use live migration where possible"),
    option("allow-unhealthy-nodes", "false", Check::Bool)
        .about(Part::Scheduler, "Whether the resource may stay on an unhealthy node"),
    option("disruption-min-running", "0", Check::Count).about(
        Part::Scheduler,
        "Minimum number of instances that a planned change must leave running, unless it is forced",
    ),
    option("readiness-check", "auto", Check::OneOf(&["auto", "validate", "basic", "none"]))
        .about(Part::Controller, "How nodes check that they could take over the resource"),
    plain("check").about(
        Part::Controller,
        "URL or command with which the service must answer, as part of its start and its monitor",
    ),
    plain("files").about(
        Part::Controller,
        "Files and directories, separated by commas, that are kept the same on all nodes",
    ),
    option("recovery-target", "", Check::Duration).without_default().about(
        Part::Controller,
        "Longest acceptable downtime after a single failure, with which forecasts, drills and incidents are compared; 0 for none",
    ),
    option("container-attribute-target", "", Check::OneOf(&["host", "container"])).without_default().about(
        Part::Scheduler,
        "Whether resources in a container use the node attributes of the container or of its host",
    ),
    plain("remote-node").about(Part::Scheduler, "Name of the guest node inside this resource"),
    plain("remote-addr").about(Part::Scheduler, "Address of the guest node"),
    option("remote-port", "3121", Check::Integer).about(Part::Scheduler, "Port of the guest node"),
    option("remote-connect-timeout", "60s", Check::PlainDuration)
        .about(Part::Scheduler, "Timeout for connecting to the guest node"),
    option("remote-allow-migrate", "false", Check::Bool).about(
        Part::Scheduler,
        "Whether the connection to the guest node can move without being closed",
    ),
];

/// Meta-attributes of clones and groups.
pub const CLONE_META: &[OptionDef] = &[
    option("clone-max", "", Check::Count)
        .without_default()
        .about(Part::Scheduler, "Number of instances; one per node if unset"),
    option("clone-node-max", "1", Check::Count)
        .about(Part::Scheduler, "Maximum number of instances per node"),
    option("clone-min", "0", Check::Count).about(
        Part::Scheduler,
        "Minimum number of running instances before resources ordered after the clone may start",
    ),
    option("notify", "false", Check::Bool).about(
        Part::Scheduler,
        "Whether the instances are notified before and after one of them starts or stops",
    ),
    option("globally-unique", "false", Check::Bool)
        .about(Part::Scheduler, "Whether the instances differ from each other"),
    option("interleave", "false", Check::Bool).about(
        Part::Scheduler,
        "Whether an instance waits only for the instance of the other clone on its own node",
    ),
    option("ordered", "", Check::Bool).without_default().about(
        Part::Scheduler,
        "Whether members or instances start sequentially; the default is true for groups and false for \
         clones",
    ),
    option("promotable", "false", Check::Bool)
        .about(Part::Scheduler, "Whether instances may be promoted"),
    renamed("promoted-max", "master-max", "1", Check::Count)
        .about(Part::Scheduler, "Maximum number of promoted instances"),
    renamed("promoted-node-max", "master-node-max", "1", Check::Count)
        .about(Part::Scheduler, "Maximum number of promoted instances per node"),
    option("collocated", "true", Check::Bool)
        .about(Part::Scheduler, "Whether the members of a group run on the same node"),
    option("provides", "", Check::OneOf(&["unfencing", "fencing"])).without_default().about(
        Part::Scheduler,
        "Set to unfencing on a fence device that must unfence nodes before they start resources",
    ),
];

/// Attributes and meta-attributes of operations.
pub const OPERATION: &[OptionDef] = &[
    option("interval", "0", Check::Duration).about(
        Part::Scheduler,
        "Interval at which the operation recurs, 0 for a one-time operation",
    ),
    option("timeout", "20s", Check::PlainDuration)
        .about(Part::Executor, "Timeout after which the operation is terminated. If it is not set, a longer one of the unit, agent or container applies"),
    option("enabled", "true", Check::Bool)
        .about(Part::Scheduler, "Whether the operation is enabled"),
    option("role", "", ROLES)
        .without_default()
        .about(Part::Scheduler, "Role that the resource must have for the operation to recur"),
    option("on-fail", "", ON_FAIL)
        .without_default()
        .about(Part::Scheduler, "Action to take when the operation fails"),
    option("start-delay", "0", Check::PlainDuration)
        .about(Part::Executor, "Delay before the operation first runs")
        .advanced(),
    option("interval-origin", "", Check::Date)
        .without_default()
        .about(Part::Scheduler, "Reference time from which intervals are calculated")
        .advanced(),
    option("record-pending", "true", Check::Bool)
        .about(Part::Controller, "Whether in-flight operations are shown as pending")
        .advanced()
        .idle("in-flight operations are always shown"),
    option("OCF_CHECK_LEVEL", "0", Check::Integer).about(
        Part::Executor,
        "Depth of a monitor's check; the agent's description lists the levels",
    ),
];

/// The three parameters that each action of a fence device has.
macro_rules! device_action {
    ($action:literal, $what:literal) => {
        [
            option(concat!("pcmk_", $action, "_action"), $action, Check::Any)
                .about(Part::Fencer, concat!("Agent action to use for ", $what))
                .advanced(),
            option(concat!("pcmk_", $action, "_timeout"), "60s", Check::PlainDuration)
                .about(Part::Fencer, concat!("Maximum time that ", $what, " may take"))
                .advanced(),
            option(concat!("pcmk_", $action, "_retries"), "2", Check::Integer)
                .about(
                    Part::Fencer,
                    concat!("Maximum number of times that ", $what, " is attempted"),
                )
                .advanced(),
        ]
    };
}

/// Fence device parameters that the cluster interprets instead of the agent.
pub const FENCE_DEVICE: &[OptionDef] = &[
    plain("pcmk_host_argument")
        .about(Part::Fencer, "Agent parameter that receives the name of the node to fence")
        .advanced(),
    plain("pcmk_host_map").about(
        Part::Fencer,
        "Mapping of node names to device plugs: semicolon-separated node:plug pairs",
    ),
    plain("pcmk_host_list").about(Part::Fencer, "Nodes that the device can fence"),
    option("pcmk_host_check", "", Check::OneOf(&["dynamic-list", "static-list", "status", "none"]))
        .without_default()
        .about(Part::Fencer, "Method for determining which nodes the device can fence"),
    option("pcmk_delay_max", "0s", Check::PlainDuration)
        .about(Part::Fencer, "Maximum random delay before fencing"),
    option("pcmk_delay_base", "0s", Check::Delays)
        .about(Part::Fencer, "Fixed delay before fencing, optionally per node as node:delay pairs"),
    option("pcmk_action_limit", "1", Check::Integer)
        .about(Part::Fencer, "Maximum number of concurrent actions on the device, -1 for no limit"),
    option("priority", "0", Check::Integer)
        .about(Part::Fencer, "Devices with a higher priority are tried first"),
    plain("stonith-timeout")
        .about(Part::Fencer, "Timeout for the device's actions")
        .advanced()
        .idle("use pcmk_reboot_timeout and pcmk_off_timeout"),
    plain("provides")
        .about(Part::Fencer, "Whether the device must unfence nodes before they start resources")
        .advanced()
        .idle("set it as a meta-attribute"),
    REBOOT[0],
    REBOOT[1],
    REBOOT[2],
    OFF[0],
    OFF[1],
    OFF[2],
    ON[0],
    ON[1],
    ON[2],
    LIST[0],
    LIST[1],
    LIST[2],
    MONITOR[0],
    MONITOR[1],
    MONITOR[2],
    STATUS[0],
    STATUS[1],
    STATUS[2],
];

const REBOOT: [OptionDef; 3] = device_action!("reboot", "rebooting");
const OFF: [OptionDef; 3] = device_action!("off", "powering off");
const ON: [OptionDef; 3] = device_action!("on", "powering on");
const LIST: [OptionDef; 3] = device_action!("list", "listing the nodes");
const MONITOR: [OptionDef; 3] = device_action!("monitor", "checking the device");
const STATUS: [OptionDef; 3] = device_action!("status", "querying the state of a node");

/// Meta-attributes of alerts and their recipients.
pub const ALERT_META: &[OptionDef] = &[
    option("enabled", "true", Check::Bool)
        .about(Part::Controller, "Whether the alert agent is called"),
    option("timeout", "30s", Check::Duration)
        .about(Part::Controller, "Timeout after which the alert agent is terminated"),
    option("timestamp-format", "%H:%M:%S.%06N", Check::Any)
        .about(Part::Controller, "Format of timestamps passed to the alert agent, as for date(1)"),
    option("failover-readiness", "false", Check::Bool).about(
        Part::Controller,
        "Whether the alert agent is also called when a resource has nowhere to fail over",
    ),
    option("health-changes", "false", Check::Bool).about(
        Part::Controller,
        "Whether the alert agent is also called when a problem that 'systole health' lists begins or ends",
    ),
    option("urgent-only", "false", Check::Bool).about(
        Part::Controller,
        "Whether the alert agent is called only for problems that the cluster cannot repair automatically",
    ),
];

/// User-settable attributes of the CIB's root element.
pub const CIB: &[OptionDef] = &[
    plain("validate-with").about(Part::Cib, "The schema of the configuration"),
    option("admin_epoch", "0", Check::Integer).about(
        Part::Cib,
        "Most significant part of the CIB version; the CIB with the higher value is newer",
    ),
    option("remote-tls-port", "0", Check::Integer)
        .about(Part::Cib, "Port for encrypted access to the CIB from other hosts; 0 for none"),
    option("remote-clear-port", "0", Check::Integer)
        .about(Part::Cib, "Port for unencrypted access to the CIB from other hosts")
        .idle("passwords and the CIB would be readable on the network: use remote-tls-port"),
];

/// Ignored attributes of constraints and rules, with the reason.
pub const IDLE_ATTRIBUTES: &[(&str, &str)] = &[
    ("rsc-instance", "a constraint applies to all instances of a clone"),
    ("with-rsc-instance", "a constraint applies to all instances of a clone"),
    ("first-instance", "a constraint applies to all instances of a clone"),
    ("then-instance", "a constraint applies to all instances of a clone"),
    ("score-attribute-mangle", "only score-attribute is read"),
    ("moon", "moon phases are not supported"),
    ("yearsdays", "use yeardays for days of the year"),
];

/// Options that tools write as markers and that need no reader.
const MARKER_OPTIONS: [&str; 1] = ["last-lrm-refresh"];

/// The kind of a name-value pair, determined by its ancestors.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// Names chosen by agents and users, which the cluster does not interpret.
    Free,
    Option,
    Meta,
    Operation,
    /// Parameters, some of which the cluster interprets.
    FenceDevice,
    Alert,
}

/// A location in the configuration.
#[derive(Clone, Copy)]
struct Place<'a> {
    kind: Kind,
    /// The nearest enclosing resource, if any.
    resource: Option<&'a str>,
    in_operation: bool,
    in_alert: bool,
}

/// Why a setting is ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ignored {
    /// Nothing reads the setting, or its value is interpreted differently from how it is written.
    Idle,
    /// The setting of this name has an invalid value.
    InvalidValue(&'static str),
    /// The element is a resource of a kind that is not supported.
    Unsupported,
}

/// Messages about ignored settings, each with its cause.
type IgnoredSettings = BTreeMap<String, Ignored>;

/// As [`without_effect`] for a whole CIB, with the cause of each message.
pub fn ignored_settings(cib: Node<'_>) -> BTreeMap<String, Ignored> {
    find_ignored(cib, None)
}

/// The id of the `nvpair` that each message of [`ignored_settings`] is about, if it is about one.
pub fn ignored_pairs(cib: Node<'_>) -> BTreeMap<String, String> {
    search_from(cib, None).pairs
}

/// Lists the ignored settings and unsupported resources in a CIB, CIB fragment or patchset, with reasons.
/// `section` is the section that a fragment belongs to.
pub fn without_effect(element: Node<'_>, section: Option<&str>) -> Vec<String> {
    find_ignored(element, section).into_keys().collect()
}

/// The subset of [`without_effect`] that is caused by invalid values.
pub fn invalid_values(cib: Node<'_>) -> Vec<String> {
    let found = find_ignored(cib, None)
        .into_iter()
        .filter(|(_, why)| matches!(why, Ignored::InvalidValue(_)));
    found.map(|(text, _)| text).collect()
}

/// The findings of a search. Both maps are keyed by the text of the message.
#[derive(Default)]
struct Found {
    causes: IgnoredSettings,
    /// The id of the `nvpair` that the message is about.
    pairs: BTreeMap<String, String>,
}

fn find_ignored(element: Node<'_>, section: Option<&str>) -> IgnoredSettings {
    search_from(element, section).causes
}

fn search_from(element: Node<'_>, section: Option<&str>) -> Found {
    let outside = Place { kind: Kind::Free, resource: None, in_operation: false, in_alert: false };
    let mut found = Found::default();
    let place = section.map_or(outside, |name| outside.enter(name, None));
    place.search(element, &mut found);
    found
}

impl<'a> Place<'a> {
    /// The location inside an element with this name.
    fn enter(self, name: &str, element: Option<Node<'a>>) -> Place<'a> {
        let is_device = || element.and_then(|e| e.attr("class")) == Some("stonith");
        match name {
            "crm_config" | "cluster_property_set" => Place { kind: Kind::Option, ..self },
            "rsc_defaults" => Place { kind: Kind::Meta, ..self },
            "op" | "op_defaults" => Place { kind: Kind::Operation, in_operation: true, ..self },
            "alert" => Place { in_alert: true, kind: Kind::Free, ..self },
            "meta_attributes" if self.in_alert => Place { kind: Kind::Alert, ..self },
            "meta_attributes" if self.in_operation => Place { kind: Kind::Operation, ..self },
            "meta_attributes" => Place { kind: Kind::Meta, ..self },
            "instance_attributes" if self.kind == Kind::FenceDevice => self,
            "instance_attributes" | "utilization" => Place { kind: Kind::Free, ..self },
            "primitive" | "template" | "group" | "clone" | "master" | "bundle" => {
                let resource = element.and_then(|e| e.attr("id")).or(self.resource);
                let kind = if is_device() { Kind::FenceDevice } else { Kind::Free };
                Place { kind, resource, ..self }
            }
            _ => self,
        }
    }

    /// Adds the ignored settings in `element` and its descendants to `found`.
    fn search(self, element: Node<'a>, found: &mut Found) {
        match element.name() {
            "status" => return,
            "cib" => self.check_attributes(element, CIB, "the CIB", &mut found.causes),
            "op" => self.check_attributes(
                element,
                OPERATION,
                &self.describe("operations"),
                &mut found.causes,
            ),
            "nvpair" => {
                if let Some((text, why)) = self.check_pair(element) {
                    if let Some(id) = element.attr("id") {
                        found.pairs.insert(text.clone(), id.to_owned());
                    }
                    found.causes.insert(text, why);
                }
                return;
            }
            _ => {}
        }

        for (name, why) in IDLE_ATTRIBUTES {
            if element.attr(name).is_some() {
                let holder = element.attr("id").unwrap_or(element.name());
                let text = format!("{name} in {holder} has no effect: {why}");
                found.causes.insert(text, Ignored::Idle);
            }
        }
        if let Some(text) = unsupported::reason(element) {
            found.causes.insert(text, Ignored::Unsupported);
        }

        // In a patchset, the path of a change stands for the ancestors of the changed element.
        let mut inside = self;
        if element.name() == "change"
            && let Some(path) = element.attr("path")
        {
            for name in path.split('/').filter_map(|step| step.split('[').next()) {
                inside = inside.enter(name, None);
            }
        }

        let inside = inside.enter(element.name(), Some(element));
        for child in element.children() {
            inside.search(child, found);
        }
    }

    /// Checks the XML attributes of `element` that `table` defines. `whose` names the element in messages.
    fn check_attributes(
        self,
        element: Node<'a>,
        table: &[OptionDef],
        whose: &str,
        found: &mut IgnoredSettings,
    ) {
        for (name, value) in element.attrs() {
            if let Some(def) = find(table, name)
                && let Some((text, why)) = check_setting(def, name, value, whose)
            {
                found.insert(text, why);
            }
        }
    }

    /// The message and its cause, if an `nvpair` in this place is ignored.
    fn check_pair(self, pair: Node<'a>) -> Option<(String, Ignored)> {
        let name = pair.attr("name")?;
        let value = pair.attr("value")?;
        let (tables, whose, kind): (&[&[OptionDef]], _, _) = match self.kind {
            Kind::Free => return None,
            Kind::Option => (&[OPTIONS], "the cluster options".to_owned(), "option"),
            Kind::Meta => (&[META, CLONE_META], self.describe("meta-attributes"), "meta-attribute"),
            Kind::Operation => (&[OPERATION], self.describe("operations"), "attribute"),
            Kind::FenceDevice => (&[FENCE_DEVICE], self.describe("parameters"), "parameter"),
            Kind::Alert => (&[ALERT_META], "an alert".to_owned(), "meta-attribute"),
        };

        if self.kind == Kind::FenceDevice && is_for_cluster(name) && depends_on_node(pair) {
            let why = "only parameters of the agent can differ from node to node";
            return Some((
                no_effect_message(&format!("the rule for {name}"), &whose, why),
                Ignored::Idle,
            ));
        }
        if self.kind == Kind::FenceDevice && name == "action" && !matches!(value, "reboot" | "off")
        {
            let why = "use pcmk_reboot_action and pcmk_off_action";
            return Some((
                no_effect_message(&format!("{name}={value}"), &whose, why),
                Ignored::Idle,
            ));
        }

        if let Some(def) = tables.iter().find_map(|table| find(table, name)) {
            // A resource with `remote-node` is reported as a whole instead.
            if name == "remote-node" && self.resource.is_some() {
                return None;
            }
            return check_setting(def, name, value, &whose);
        }

        // No table has the name. That is an error only where the cluster defines all names.
        let may_be_unknown = match self.kind {
            // Other sets belong to agents, which store their own values in them.
            Kind::Option => {
                let id = pair.attr("id").unwrap_or_default();
                let is_upgraded = is_former_default(name) && has_schema_before_3(pair.doc().root());
                !id.starts_with("cib-bootstrap-options")
                    || MARKER_OPTIONS.contains(&name)
                    || is_upgraded
            }
            Kind::FenceDevice => !name.starts_with("pcmk_") || name == crate::STORED_REVISION,
            _ => false,
        };
        if may_be_unknown {
            return None;
        }
        let why = format!("there is no such {kind}");
        Some((no_effect_message(name, &whose, &why), Ignored::Idle))
    }

    /// Names this place in a message, as in "the operations of db".
    fn describe(self, what: &str) -> String {
        match self.resource {
            Some(id) => format!("the {what} of {id}"),
            None => format!("the {what}"),
        }
    }
}

/// Whether this is a CIB with a schema before 3.0.
fn has_schema_before_3(cib: Node<'_>) -> bool {
    cib.attr("validate-with").and_then(Schema::named).is_some_and(|schema| schema.major() < 3)
}

/// Whether a pair is in a block with a rule about node attributes.
fn depends_on_node(pair: Node<'_>) -> bool {
    let rule = pair.parent().and_then(|block| block.child("rule"));
    rule.is_some_and(|rule| rule.descendants().any(|part| part.name() == "expression"))
}

fn find<'a>(table: &'a [OptionDef], name: &str) -> Option<&'a OptionDef> {
    table.iter().find(|def| def.name == name || def.former == Some(name))
}

/// The message and its cause, if a known setting is ignored or misread. A value equal to the default is reported only
/// if it is misread.
fn check_setting(
    def: &OptionDef,
    name: &str,
    value: &str,
    whose: &str,
) -> Option<(String, Ignored)> {
    if def.idle.is_none()
        && let Some(how) = def.misreading(value)
    {
        return Some((format!("{name}={value} in {whose} {how}"), Ignored::Idle));
    }
    if def.is_default(value) {
        return None;
    }
    if let Some(why) = def.idle {
        // The value is left out, as it may be a secret.
        return Some((no_effect_message(name, whose, why), Ignored::Idle));
    }
    let wanted = def.objection(value)?;
    let why = format!("it must be {wanted}");
    Some((
        no_effect_message(&format!("{name}={value}"), whose, &why),
        Ignored::InvalidValue(def.name),
    ))
}

fn no_effect_message(what: &str, whose: &str, why: &str) -> String {
    format!("{what} in {whose} has no effect: {why}")
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use cib_xml::Doc;

    use super::*;

    fn of(xml: &str, section: Option<&str>) -> Vec<String> {
        without_effect(Doc::parse(xml).unwrap().root(), section)
    }

    fn options(pairs: &[(&str, &str)]) -> String {
        let pair = |(name, value): &(&str, &str)| {
            format!("<nvpair id='cib-bootstrap-options-{name}' name='{name}' value='{value}'/>")
        };
        let pairs: String = pairs.iter().map(pair).collect();
        format!("<cluster_property_set id='cib-bootstrap-options'>{pairs}</cluster_property_set>")
    }

    #[test]
    fn reports_ignored_options_with_reason() {
        let found = of(&options(&[("cluster-ipc-limit", "9")]), None);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].starts_with("cluster-ipc-limit in the cluster options has no"));
        assert!(found[0].contains("message queue limits"), "{found:?}");
        let typo = of(&options(&[("stonith-enabeld", "false")]), None);
        assert!(typo[0].ends_with("there is no such option"), "{typo:?}");
    }

    #[test]
    fn effective_and_default_settings_are_not_reported() {
        let set = [
            ("stonith-enabled", "false"),
            ("fencing-watchdog-timeout", "0"),
            ("last-lrm-refresh", "1700000000"),
        ];
        assert_eq!(of(&options(&set), None), [""; 0]);
        let of_agent = "<crm_config><cluster_property_set id='SAPHanaSR'><nvpair id='SAPHanaSR-x' \
                        name='x' value='y'/></cluster_property_set></crm_config>";
        assert_eq!(of(of_agent, None), [""; 0]);
        let op = "<op id='o' name='monitor' interval='10s' record-pending='true'/>";
        assert_eq!(of(op, None), [""; 0]);
    }

    #[test]
    fn legacy_option_is_effective_under_its_schema() {
        let count = |schema: &str| {
            let set = options(&[("is-managed-default", "false")]);
            of(&format!("<cib validate-with='pacemaker-{schema}'>{set}</cib>"), None).len()
        };
        assert_eq!(["2.10", "3.0"].map(count), [0, 1]);
    }

    #[test]
    fn finds_ignored_settings_in_every_location() {
        let cib = "<cib remote-clear-port='1234'><configuration><resources><primitive id='f' \
            class='stonith' type='fence_x'><instance_attributes id='a'><nvpair id='b' \
            name='pcmk_hostlist' value='x'/><nvpair id='c' name='pcmk_host_list' value='x'/>\
            </instance_attributes></primitive><primitive id='p' class='ocf' type='t'>\
            <instance_attributes id='d'><nvpair id='e' name='record-pending' value='no'/>\
            </instance_attributes><operations><op id='g' name='start' record-pending='no'/>\
            </operations></primitive><bundle id='r'><rkt image='i'/></bundle></resources><alerts><alert id='a'><meta_attributes id='h'><nvpair id='i' \
            name='timeout' value='1s'/><nvpair id='j' name='timestamp_format' value='x'/>\
            </meta_attributes></alert></alerts><constraints><rsc_order id='o' first-instance='1'/>\
            </constraints></configuration><status/></cib>";
        let found = of(cib, None);
        let starts = [
            "first-instance in o has no effect",
            "pcmk_hostlist in the parameters of f has no effect",
            "record-pending in the operations of p has no effect",
            "remote-clear-port in the CIB has no effect",
            "resource r: rkt",
            "timestamp_format in an alert has no effect",
        ];
        assert_eq!(found.len(), starts.len(), "{found:?}");
        found
            .iter()
            .zip(starts)
            .for_each(|(text, start)| assert!(text.starts_with(start), "{text}"));
    }

    /// The ignored settings in a fence device's parameter block.
    fn of_device(block: &str) -> Vec<String> {
        let device = format!(
            "<primitive id='f' class='stonith' type='x'><instance_attributes id='a'>{block}\
             </instance_attributes></primitive>"
        );
        of(&device, None)
    }

    #[test]
    fn only_fence_agent_parameters_may_depend_on_the_node() {
        let pairs = "<nvpair id='b' name='ip' value='x'/><nvpair id='c' name='pcmk_host_map' \
                     value='a:1'/>";
        let under = |part: &str| of_device(&format!("<rule id='r'><{part} id='e'/></rule>{pairs}"));
        assert_eq!(under("date_expression"), [""; 0]);
        let [told] = &under("expression")[..] else { panic!("it has to be said") };
        assert!(told.starts_with("the rule for pcmk_host_map in the parameters of f"), "{told}");
    }

    #[test]
    fn the_action_of_a_fence_agent_can_only_be_reboot_or_off() {
        let told =
            |word: &str| of_device(&format!("<nvpair id='b' name='action' value='{word}'/>"));
        assert_eq!([told("reboot"), told("off")].concat(), [""; 0]);
        assert!(told("cycle")[0].starts_with("action=cycle in the parameters of f has no effect"));
    }

    #[test]
    fn fragment_is_interpreted_by_its_section() {
        let pair = "<nvpair id='x' name='cluster-ipc-limit' value='9'/>";
        assert_eq!(of(pair, Some("crm_config")).len(), 1);
        assert_eq!(of(pair, Some("resources")), [""; 0]);
        let patch = format!(
            "<diff><change operation='modify' path=\"/cib/configuration/crm_config/\
             cluster_property_set[@id='s']/nvpair[@id='x']\"><change-result>{pair}</change-result>\
             </change></diff>"
        );
        assert_eq!(of(&patch, None).len(), 1);
    }

    #[test]
    fn tables_have_no_duplicate_names() {
        for table in [OPTIONS, META, CLONE_META, OPERATION, FENCE_DEVICE, ALERT_META, CIB] {
            let names: BTreeSet<&str> = table.iter().map(|def| def.name).collect();
            assert_eq!(names.len(), table.len());
        }
    }
}

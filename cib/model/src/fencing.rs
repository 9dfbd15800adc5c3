//! Fence devices and levels, resolved like any other resource.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use cib_xml::{Node, patch};
use regex::{Regex, RegexBuilder};

use crate::attrs::Attrs;
use crate::bans::Bans;
use crate::constraint::PATTERN_MAX;
use crate::model::{cluster_options, read_nodes};
use crate::nvpair::Blocks;
use crate::reader::Reader;
use crate::resource::{ResourceDef, ResourceKind};
use crate::rule::RuleInput;
use crate::text::eq_ci;
use crate::time::Time;

/// The class of fence devices.
const CLASS: &str = "stonith";
/// Where devices are configured.
const RESOURCES: &str = "/cib/configuration/resources";
/// The pseudo-agent for the fencing target's watchdog.
pub const WATCHDOG_AGENT: &str = "fence_watchdog";
/// Name of the implicit watchdog device, as in Pacemaker.
pub const WATCHDOG_DEVICE: &str = "watchdog";
/// The index of the implicit level for watchdogs. The schema allows 1 to 9.
const WATCHDOG_LEVEL: u32 = 10;
/// Grace period for [`WATCHDOG_AGENT`] beyond `fencing-watchdog-timeout`.
const WATCHDOG_GRACE: Duration = Duration::from_secs(180);

/// A fence device that may be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceDevice {
    /// The resource's id.
    pub id: String,
    /// The agent's name.
    pub agent: String,
    /// Effective parameters, after applying block scores, references and rules.
    pub params: BTreeMap<String, String>,
    /// Whether this device must unfence nodes (`provides=unfencing`).
    pub unfences: bool,
    /// Nodes banned from using the device by their location score.
    pub banned: BTreeSet<String>,
}

/// What the monitor of a device's resource says about how the device wants to be asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FenceMonitor {
    /// `None` if the operator has set `fencing-verify-interval`, which then applies to every device.
    pub interval: Option<Duration>,
    pub timeout: Option<Duration>,
}

/// One `<fencing-level>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FenceLevel {
    pub target: FenceTarget,
    /// Levels are tried from the lowest number up.
    pub index: u32,
    /// Devices that must all succeed.
    pub devices: Vec<String>,
}

/// The nodes that a level is for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FenceTarget {
    /// This node.
    Name(String),
    /// Nodes whose name matches.
    Pattern(NamePattern),
    /// Nodes that have this attribute with this value.
    Attribute(String, String),
}

/// A case-insensitive regular expression for node names. Compiled once because the fencer matches names
/// repeatedly. Equality compares the source text.
#[derive(Clone, Debug)]
pub struct NamePattern {
    text: String,
    /// `None` if it is not valid.
    regex: Option<Arc<Regex>>,
}

impl NamePattern {
    /// Compiles the pattern. An invalid expression matches nothing.
    pub fn new(text: &str) -> NamePattern {
        let regex = RegexBuilder::new(text).case_insensitive(true).size_limit(PATTERN_MAX).build();
        NamePattern { text: text.to_owned(), regex: regex.ok().map(Arc::new) }
    }

    /// Whether the pattern matches anywhere in `name`.
    pub fn matches(&self, name: &str) -> bool {
        self.regex.as_ref().is_some_and(|regex| regex.is_match(name))
    }
}

impl PartialEq for NamePattern {
    fn eq(&self, other: &NamePattern) -> bool {
        self.text == other.text
    }
}

impl Eq for NamePattern {}

impl fmt::Display for NamePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The parts of a CIB that the fencer needs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fencing {
    /// Devices not configured as stopped, in configuration order.
    pub devices: Vec<FenceDevice>,
    /// The devices that are configured as stopped.
    pub disabled: Vec<FenceDevice>,
    /// By the id of the device, if it has a recurring monitor.
    pub monitors: BTreeMap<String, FenceMonitor>,
    /// Ids of watchdog devices that are unused because `fencing-watchdog-timeout` is not set.
    pub unused_watchdogs: Vec<String>,
    /// In the order of the CIB.
    pub levels: Vec<FenceLevel>,
    /// Permanent node attributes, for levels by attribute: (node, name) to value.
    pub node_attributes: BTreeMap<(String, String), String>,
    /// Whether rules affect any device's parameters or bans, which may then change with node attributes.
    pub has_rules: bool,
}

/// The fence devices and levels of a `<cib>` element at `now`, independent of any node.
pub fn fencing(cib: Node<'_>, now: Time) -> Fencing {
    fencing_on(cib, now, None)
}

/// Like [`fencing`], with the agent parameters evaluated for `node`. Parameters that the cluster interprets
/// are the same on all nodes, because one member chooses the device and another uses it.
pub fn fencing_on(cib: Node<'_>, now: Time, node: Option<&str>) -> Fencing {
    let reader = Reader::new(cib, now);
    let section = |name: &str| crate::section(cib, name);
    let defaults = section("rsc_defaults")
        .map(|n| Blocks::read(&reader, n, "meta_attributes", ""))
        .unwrap_or_default();
    let mut out = Fencing::default();
    let options = cluster_options(cib, now);
    let bans = Bans::read(&reader, cib, options.get("cluster-name"), now);
    let context = Context { now, bans: &bans, node: node.and_then(|name| bans.attributes(name)) };
    let resources = section("resources");
    let mut templates = resources.into_iter().flat_map(|all| all.children_named("template"));
    let by_template = templates.any(|template| template.attr("class") == Some(CLASS));
    for node in resources.into_iter().flat_map(Node::children) {
        // Most resources are not fence devices, and reading one takes much longer than this check.
        if !may_have_device(node, by_template) {
            continue;
        }
        if let Some(def) = ResourceDef::read(&reader, node) {
            add_devices(&def, &mut vec![("", &defaults)], &context, &mut out);
        }
    }
    if options.raw("fencing-verify-interval").is_some() {
        for monitor in out.monitors.values_mut() {
            monitor.interval = None;
        }
    }
    match options.watchdog_timeout() {
        Some(timeout) => add_watchdog(&mut out.devices, timeout),
        // Watchdog fencing is not enabled. Pacemaker also rejects these devices.
        None => {
            let unused = out.devices.extract_if(.., |device| device.agent == WATCHDOG_AGENT);
            out.unused_watchdogs = unused.map(|device| device.id).collect();
        }
    }
    let levels = section("fencing-topology").into_iter();
    out.levels = levels.flat_map(|n| n.children_named("fencing-level")).filter_map(level).collect();
    if options.watchdog_device().is_some() {
        add_watchdog_levels(&mut out);
    }
    let input = RuleInput { now: Some(now), ..RuleInput::default() };
    for node in section("nodes").map(|n| read_nodes(&reader, n)).unwrap_or_default() {
        let mut attrs = Attrs::new();
        node.attrs.unpack(&input, &mut attrs, &mut None);
        for (name, value) in attrs.iter() {
            out.node_attributes
                .insert((node.name.to_string(), name.to_string()), value.to_string());
        }
    }
    out
}

/// Whether a patchset leaves fence devices and alerts unchanged, apart from cluster options; `cib` is the
/// patched CIB. This holds for changes to cluster options, root attributes and non-fencing resources, unless
/// the CIB may contain references.
pub fn preserves_devices_and_alerts(patch: Node<'_>, cib: Node<'_>) -> bool {
    let refers = cib.doc().names().any(|name| name == "id-ref");
    let is_option = |change: Node<'_>| {
        let path = change.attr("path").unwrap_or_default();
        let rest = path.strip_prefix("/cib/configuration/crm_config");
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '[']))
            || (path == "/cib" && change.attr("operation") == Some("modify"))
    };
    let keeps = |change: Node<'_>| is_option(change) || is_in_other_resource(change, cib);
    !refers && patch.children_named("change").all(keeps)
}

/// Whether a change creates a resource or template that is not a fence device, or changes part of one.
fn is_in_other_resource(change: Node<'_>, cib: Node<'_>) -> bool {
    // A resource's class may come from its template.
    let is_other = |resource: Node<'_>| {
        resource.attr("class").is_some_and(|class| class != CLASS)
            && resource.attr("template").is_none()
    };
    let is_resource = |node: &Node<'_>| matches!(node.name(), "primitive" | "template");
    let path = change.attr("path").unwrap_or_default();
    let found = |path: &str| patch::find_path(cib.doc(), path).map(|id| cib.doc().node(id));
    let changed = match change.attr("operation") {
        Some("create") => match change.children().next().filter(is_resource) {
            Some(new) => return path.starts_with(RESOURCES) && is_other(new),
            None => found(path),
        },
        // The resource's own attributes may have been different before.
        Some("modify") => found(path).filter(|node| !is_resource(node)),
        // The element is gone, but its parent is still there.
        Some("delete") => path.rsplit_once('/').and_then(|(above, _)| found(above)),
        _ => None,
    };
    let around = std::iter::successors(changed, |node| node.parent());
    path.starts_with(RESOURCES) && { around }.find(is_resource).is_some_and(is_other)
}

/// Whether a resource may contain a device. `by_template` is true if any template is a device.
fn may_have_device(node: Node<'_>, by_template: bool) -> bool {
    match node.name() {
        "primitive" => {
            node.attr("class") == Some(CLASS) || (by_template && node.attr("template").is_some())
        }
        "template" => false,
        _ => node.children().any(|inner| may_have_device(inner, by_template)),
    }
}

/// Adds the implicit watchdog device if none is configured, and fills in defaults for configured ones.
fn add_watchdog(devices: &mut Vec<FenceDevice>, timeout: Duration) {
    if !devices.iter().any(|device| device.agent == WATCHDOG_AGENT) {
        devices.push(FenceDevice {
            id: WATCHDOG_DEVICE.to_owned(),
            agent: WATCHDOG_AGENT.to_owned(),
            params: [("pcmk_host_check".to_owned(), "none".to_owned())].into(),
            unfences: false,
            banned: BTreeSet::new(),
        });
    }
    let limit = format!("{}s", (timeout + WATCHDOG_GRACE).as_secs());
    for device in devices.iter_mut().filter(|device| device.agent == WATCHDOG_AGENT) {
        let defaults = [
            // Watchdog fencing is slow, so it is the last resort.
            ("priority", "-1000000"),
            ("pcmk_off_timeout", limit.as_str()),
            ("pcmk_reboot_timeout", &limit),
            // The device can wait for several nodes concurrently.
            ("pcmk_action_limit", "-1"),
        ];
        for (name, value) in defaults {
            device.params.entry(name.to_owned()).or_insert_with(|| value.to_owned());
        }
    }
}

/// Ends the levels of each target with the watchdog, because levels exclude all devices that they do not name.
fn add_watchdog_levels(fencing: &mut Fencing) {
    let watchdog = fencing.devices.iter().find(|device| device.agent == WATCHDOG_AGENT);
    let Some(watchdog) = watchdog else { return };

    let devices = vec![watchdog.id.clone()];
    for target in fencing.levels.clone().into_iter().map(|level| level.target) {
        let is_there = |level: &FenceLevel| level.target == target && level.devices == devices;
        if !fencing.levels.iter().any(is_there) {
            let devices = devices.clone();
            fencing.levels.push(FenceLevel { target, index: WATCHDOG_LEVEL, devices });
        }
    }
}

struct Context<'a> {
    now: Time,
    bans: &'a Bans,
    /// The attributes of the node that runs the agents.
    node: Option<&'a Attrs>,
}

/// Whether a device parameter is interpreted by the cluster instead of the agent.
pub(crate) fn is_for_cluster(name: &str) -> bool {
    name.starts_with("pcmk_") || matches!(name, "priority" | "action")
}

/// Whether two sets of parameters agree on which nodes a device fences, and on how it names them.
fn have_same_targets(one: &Attrs, other: &Attrs) -> bool {
    let names = one.iter().chain(other.iter()).map(|(name, _)| &**name);
    names.filter(|name| name.starts_with("pcmk_host_")).all(|name| one.get(name) == other.get(name))
}

/// Adds the devices in a resource and its children. `outer` has the ids and meta-attributes of its ancestors,
/// outermost first.
fn add_devices<'a>(
    def: &'a ResourceDef,
    outer: &mut Vec<(&'a str, &'a Blocks)>,
    context: &Context<'_>,
    out: &mut Fencing,
) {
    let agent = (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref());
    let input = RuleInput { now: Some(context.now), agent, ..RuleInput::default() };
    outer.push((&def.id, &def.meta));
    if def.kind == ResourceKind::Primitive && def.class.as_deref() == Some(CLASS) {
        let mut meta = Attrs::new();
        outer.iter().rev().for_each(|(_, blocks)| blocks.unpack(&input, &mut meta, &mut None));
        let (mut common, mut own) = (Attrs::new(), Attrs::new());
        def.params.unpack(&input, &mut common, &mut None);
        let on_node =
            RuleInput { now: input.now, node_attrs: context.node, agent, ..RuleInput::default() };
        def.params.unpack(&on_node, &mut own, &mut None);
        // Combining one block's address with another's outlets would power off the wrong node and report
        // a successful fence.
        let own = if have_same_targets(&own, &common) { &own } else { &common };
        let common = common.iter().filter(|(name, _)| is_for_cluster(name));
        let params = common.chain(own.iter().filter(|(name, _)| !is_for_cluster(name)));
        // The first entry holds the resource defaults.
        let ids: Vec<&str> = outer.iter().skip(1).map(|(id, _)| *id).collect();
        let device = FenceDevice {
            id: def.id.to_string(),
            agent: def.agent.as_deref().unwrap_or_default().to_owned(),
            params: params.map(|(n, v)| (n.to_string(), v.to_string())).collect(),
            unfences: meta.get("provides").is_some_and(|what| eq_ci(what, "unfencing")),
            banned: context.bans.of(&ids),
        };

        if meta.get("target-role").is_some_and(|role| eq_ci(role, "stopped")) {
            out.disabled.push(device);
        } else {
            out.has_rules |= def.params.have_rules() || context.bans.have_rules(&ids);
            out.monitors.extend(monitor_of(def).map(|monitor| (device.id.clone(), monitor)));
            out.devices.push(device);
        }
    }
    def.children.iter().for_each(|child| add_devices(child, outer, context, out));
    outer.pop();
}

/// The most frequent monitor of a device.
fn monitor_of(def: &ResourceDef) -> Option<FenceMonitor> {
    let monitors =
        def.ops.iter().filter(|op| &*op.name == "monitor" && op.interval_ms > 0 && !op.disabled());
    let op = monitors.min_by_key(|op| op.interval_ms)?;
    let timeout_ms = op.timeout.as_deref().and_then(crate::text::parse_ms);

    Some(FenceMonitor {
        interval: Some(Duration::from_millis(op.interval_ms.into())),
        timeout: timeout_ms.and_then(|ms| u64::try_from(ms).ok()).map(Duration::from_millis),
    })
}

fn level(node: Node<'_>) -> Option<FenceLevel> {
    let target = if let Some(name) = node.attr("target") {
        FenceTarget::Name(name.to_owned())
    } else if let Some(pattern) = node.attr("target-pattern") {
        FenceTarget::Pattern(NamePattern::new(pattern))
    } else {
        let (name, value) = (node.attr("target-attribute")?, node.attr("target-value")?);
        FenceTarget::Attribute(name.to_owned(), value.to_owned())
    };
    let devices = node.attr("devices")?.split(',').map(|d| d.trim().to_owned()).collect();
    Some(FenceLevel { target, index: node.attr("index")?.parse().ok()?, devices })
}

#[cfg(test)]
mod tests {
    use cib_xml::{Doc, NodeId};

    use super::*;
    use crate::{alerts, has_rules};

    #[test]
    fn distinguishes_option_changes_from_device_changes() {
        let only = |changes: &[(&str, &str)], cib: &str| {
            let change = |(operation, path): &(&str, &str)| {
                format!("<change operation='{operation}' path=\"{path}\"/>")
            };
            let changes: String = changes.iter().map(change).collect();
            let patch = Doc::parse(&format!("<diff format='2'>{changes}</diff>")).unwrap();
            preserves_devices_and_alerts(patch.root(), Doc::parse(cib).unwrap().root())
        };
        let (root, config) = (("modify", "/cib"), "/cib/configuration/crm_config");
        let set = ("create", &*format!("{config}/cluster_property_set[@id='a']"));
        assert!(only(&[root, ("create", config), set], "<cib/>"));
        assert!(!only(&[root, set], "<cib><nvpair id-ref='a'/></cib>"));
        for other in ["/cib/configuration", "/cib/configuration/resources", "/cib/status"] {
            assert!(!only(&[set, ("create", other)], "<cib/>"), "{other}");
        }
        assert!(!only(&[("create", "/cib")], "<cib/>"));
    }

    #[test]
    fn patterns_compare_by_text_and_invalid_ones_never_match() {
        let [good, bad] = ["^N", "n("].map(NamePattern::new);
        assert!(good.matches("n1") && good.matches("N1") && !good.matches("an"));
        assert!(!bad.matches("n(") && !bad.matches(""));
        assert!(good == NamePattern::new("^N") && good != NamePattern::new("^n"));
        assert!(bad == NamePattern::new("n(") && bad != NamePattern::new("("));
        assert_eq!(bad.to_string(), "n(");
    }

    #[test]
    fn without_rules_neither_time_nor_node_attributes_matter() {
        let read = |cib: &str, at: i64| {
            let (doc, now) = (Doc::parse(cib).unwrap(), Time::from_epoch(at));
            let root = doc.root();
            (has_rules(root), fencing(root, now), alerts(root, now), cluster_options(root, now))
        };
        let state = "<status><node_state id='1'><transient_attributes id='1'><instance_attributes id='s'>\
            <nvpair id='p' name='rack' value='7'/></instance_attributes></transient_attributes></node_state>\
            </status>";
        let later = CIB.replace("<status/>", state);
        assert_eq!(read(CIB, 0), read(&later, 2_000_000_000));
        assert!(!read(CIB, 0).0);
        let rule = "<rule id='q' score='-INFINITY'><expression id='e' attribute='rack' operation='eq' \
            value='7'/></rule></rsc_location>";
        let with_rule = |cib: &str| cib.replace("node='a' score='-5'/>", &format!(">{rule}"));
        let (before, after) = (read(&with_rule(CIB), 0), read(&with_rule(&later), 0));
        assert!(before.0 && before.1 != after.1, "{after:?}");
    }

    /// A device's parameters on node `a`, on node `b` and without a node, given a block with `n=2` and `pair`
    /// that applies where `expression` holds.
    fn params_where(expression: &str, pair: &str) -> [String; 3] {
        let set = format!(
            "<instance_attributes id='near' score='9'><rule id='r'><expression id='e' \
             {expression}/></rule><nvpair id='r1' name='n' value='2'/><nvpair id='r2' {pair}/>\
             </instance_attributes>"
        );
        let first = "<instance_attributes id='fi'>";
        let doc = Doc::parse(&CIB.replace(first, &format!("{set}{first}"))).unwrap();
        [Some("a"), Some("b"), None].map(|node| {
            let found = fencing_on(doc.root(), Time::from_epoch(0), node);
            let pairs = found.devices[0].params.iter().map(|(n, v)| format!("{n}={v}"));
            pairs.collect::<Vec<String>>().join(" ")
        })
    }

    const ON_A: &str = "attribute='#uname' operation='eq' value='a'";
    const DELAY: &str = "name='pcmk_delay_base' value='5s'";

    #[test]
    fn node_rules_select_agent_parameters() {
        assert_eq!(params_where(ON_A, DELAY), ["n=2", "n=1", "n=1"]);
    }

    #[test]
    fn agent_parameters_stay_consistent_with_targets() {
        let list = "name='pcmk_host_list' value='b'";
        assert_eq!(params_where(ON_A, list), ["n=1"; 3]);
        assert_eq!(params_where(&ON_A.replace("eq", "ne"), list), ["n=2 pcmk_host_list=b"; 3]);
    }

    #[test]
    fn only_device_rules_create_attribute_dependencies() {
        let has_rules = |resource: &str| {
            let location = format!(
                "<constraints><rsc_location id='p' rsc='{resource}'><rule id='q' score='-1'>\
                 <expression id='e' {ON_A}/></rule></rsc_location>"
            );
            let doc = Doc::parse(&CIB.replace("<constraints>", &location)).unwrap();
            fencing(doc.root(), Time::from_epoch(0)).has_rules
        };
        assert_eq!(["f", "other"].map(has_rules), [true, false]);
    }

    #[test]
    fn rules_see_node_kind_cluster_and_site() {
        let options = "<crm_config><cluster_property_set id='o'><nvpair id='on' name='cluster-name' \
            value='east'/></cluster_property_set></crm_config>";
        let is_banned = |name: &str, value: &str| {
            let rule = format!(
                "><rule id='q' score='-INFINITY'><expression id='e' attribute='{name}' \
                 operation='ne' value='{value}'/></rule></rsc_location>"
            );
            let cib = CIB.replace("<crm_config/>", options).replace("node='a' score='-5'/>", &rule);
            let doc = Doc::parse(&cib).unwrap();
            fencing(doc.root(), Time::from_epoch(0)).devices[0].banned.contains("a")
        };
        for (name, value) in
            [("#kind", "cluster"), ("#cluster-name", "east"), ("#site-name", "east")]
        {
            assert!(!is_banned(name, value) && is_banned(name, "other"), "{name}");
        }
    }

    const CIB: &str = "<cib epoch='1'><configuration><crm_config/><nodes><node id='1' uname='a'/></nodes>\
        <resources><template id='t' class='stonith' type='x'><meta_attributes id='tm'><nvpair id='tp' \
        name='target-role' value='Stopped'/></meta_attributes></template><template id='u' class='ocf' \
        type='y'><instance_attributes id='ui'><nvpair id='up' name='n' value='1'/></instance_attributes>\
        </template><primitive id='f' class='stonith' type='x'><instance_attributes id='fi'><nvpair \
        id='fp' name='n' value='1'/></instance_attributes></primitive><primitive id='g' template='t'>\
        <instance_attributes id='gi'><nvpair id='gp' name='n' value='1'/></instance_attributes>\
        </primitive><group id='h'><meta_attributes id='hm'><nvpair id='hp' name='provides' \
        value='x'/></meta_attributes><primitive id='i' class='stonith' type='x'/><primitive id='j' \
        class='ocf' type='y'><instance_attributes id='ji'><nvpair id='jp' name='n' value='1'/>\
        </instance_attributes></primitive></group><primitive id='k' template='u'/></resources>\
        <constraints><rsc_location id='l' rsc='f' node='a' score='-5'/></constraints><alerts><alert \
        id='m' path='/a'/></alerts></configuration><status/></cib>";

    #[test]
    fn watchdogs_that_the_cluster_arms_follow_the_levels_of_each_target() {
        let levels = |device: &str| {
            let configured = format!(
                "<crm_config><cluster_property_set id='o'><nvpair id='o1' name='fencing-watchdog-timeout' \
                 value='-1'/><nvpair id='o2' name='fencing-watchdog-device' value='{device}'/>\
                 </cluster_property_set></crm_config><fencing-topology><fencing-level id='l1' target='a' \
                 index='1' devices='f'/><fencing-level id='l2' target='a' index='9' devices='i'/>\
                 <fencing-level id='l3' target='b' index='1' devices='watchdog'/></fencing-topology>"
            );
            let doc = Doc::parse(&CIB.replace("<crm_config/>", &configured)).unwrap();
            fencing(doc.root(), Time::from_epoch(0)).levels.split_off(3)
        };
        let target = FenceTarget::Name("a".to_owned());
        let last = FenceLevel { target, index: 10, devices: vec!["watchdog".to_owned()] };
        assert_eq!(levels("auto"), [last]);
        assert_eq!(levels("none"), []);
    }

    #[test]
    fn keeps_devices_and_alerts_is_sound() {
        let mut doc = Doc::parse(CIB).unwrap();
        let now = Time::from_epoch(0);
        let read = |doc: &Doc| (fencing(doc.root(), now), alerts(doc.root(), now));
        let before = read(&doc);
        assert_eq!(before.0.devices.len(), 2, "{before:?}");
        let all: Vec<NodeId> = doc.root().descendants().skip(1).map(|node| node.id()).collect();
        let (mut kept, mut changed) = (0, 0);
        for id in &all {
            let names = ["class", "template", "value", "name", "type", "id"];
            for change in 0..names.len() + 1 + all.len() {
                doc.begin();
                if let Some(name) = names.get(change) {
                    doc.set_attr(*id, name, "stonith");
                } else if change == names.len() {
                    doc.detach(*id);
                } else {
                    let copy = Doc::from_node(doc.node(all[change - names.len() - 1]));
                    let copy = doc.append_copy(*id, copy.root());
                    doc.set_attr(copy, "id", "new");
                }
                let journal = doc.commit();
                let patch = patch::from_journal(&doc, &journal).map(|delta| delta.patch);
                let after = read(&doc);
                changed += usize::from(after != before);
                if patch.is_some_and(|patch| preserves_devices_and_alerts(patch.root(), doc.root()))
                {
                    kept += 1;
                    assert_eq!(after, before, "{}", doc.root().to_xml(cib_xml::Style::Pretty));
                }
                doc = Doc::parse(CIB).unwrap();
            }
        }
        assert!(kept > 100 && changed > 40, "{kept} kept, {changed} changed");
    }
}

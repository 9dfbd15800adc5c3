//! Configuration warnings, shown when the configuration changes.

use std::collections::BTreeMap;
use std::sync::Arc;

use admin_base::checks::Mistakes;
use admin_base::dates::Date;
use admin_base::messages::added;
use admin_base::verify::Verification;
use cib_model::{Block, Model, NodeType, ResourceDef, text::timeout_ms};
use cib_xml::{Doc, Node};
use common_text::Lookalike;

use crate::model_of;

/// Warnings and errors about a CIB, one sentence each. The result is deterministic.
pub fn of(cib: &Doc) -> Vec<String> {
    with_model(cib, &model_of(cib.clone()).0)
}

fn with_model(cib: &Doc, model: &Model) -> Vec<String> {
    let mut found: Vec<String> =
        Verification::of(cib.clone()).into_messages().map(|(_, text)| text).collect();
    found.extend(Mistakes::with_model(cib, model).warnings());
    found.extend(unfenceable(cib, model));
    found.extend(without_unfencing(model));
    found.extend(short_start_timeouts(model));
    found.extend(pasted(cib));
    found
}

/// Warnings that apply to `after` but not to `before`.
pub fn new(before: &Doc, after: &Doc) -> Vec<String> {
    new_with_model(before, after, &model_of(after.clone()).0)
}

/// Like [`new`], for a caller that has the model of `after` already.
pub(crate) fn new_with_model(before: &Doc, after: &Doc, model: &Model) -> Vec<String> {
    let found = with_model(after, model);
    let mut found = if found.is_empty() { found } else { added(&of(before), found) };
    let has_fencing = |cib: &Doc| {
        cib_model::cluster_options(cib.root(), Date::now().time()).flag("fencing-enabled")
    };
    if !has_fencing(after) && has_fencing(before) {
        let text = "without fencing, a resource can run on two nodes at once after a node or network \
                    failure, which can corrupt its data";
        found.push(text.to_owned());
    }
    found
}

/// All primitive resources.
pub fn primitives(model: &Model) -> Vec<&ResourceDef> {
    fn walk<'a>(defs: &'a [Arc<ResourceDef>], into: &mut Vec<&'a ResourceDef>) {
        for def in defs {
            if def.children.is_empty() {
                into.push(def);
            }
            walk(&def.children, into);
        }
    }
    let mut all = Vec::new();
    walk(&model.resources, &mut all);
    all
}

/// The first value of this name.
pub fn value<'a>(blocks: &'a [Block], name: &str) -> Option<&'a str> {
    let pairs = blocks.iter().flat_map(|b| &b.pairs);
    pairs.into_iter().find(|p| &*p.name == name).map(|p| &*p.value)
}

fn unfenceable(cib: &Doc, model: &Model) -> Vec<String> {
    let told = |name| {
        format!("no fence device covers {name}; if it fails, its resources will not be recovered")
    };
    uncovered(cib, model).into_iter().map(told).collect()
}

/// Nodes that no fence device covers although fencing is enabled. (The policy engine reports it if
/// there are no devices at all. Guest nodes are fenced by recovering the resource that they run in.)
pub(crate) fn uncovered(cib: &Doc, model: &Model) -> Vec<String> {
    let devices: Vec<&ResourceDef> = primitives(model)
        .into_iter()
        .filter(|def| def.class.as_deref() == Some("stonith"))
        .collect();
    let by_watchdog =
        model.options.flag("have-watchdog") && model.options.watchdog_timeout().is_some();
    if !model.options.flag("fencing-enabled") || by_watchdog {
        return Vec::new();
    }
    let means = |device: &ResourceDef, node: &str| {
        let param = |name: &str| value(&device.params.0, name);
        let listed = |text: &str, separators: &[char], end: &[char]| {
            let mut entries = text.split(|c: char| separators.contains(&c) || c.is_whitespace());
            entries.any(|entry| entry.split(end).next() == Some(node))
        };
        let list = param("pcmk_host_list").map(|text| listed(text, &[',', ';'], &[]));
        let map = param("pcmk_host_map").map(|text| listed(text, &[';'], &[':', '=']));
        let is_listener = device.agent.as_deref().is_some_and(crm_fencer::listens_for_dumps);
        match (list, map) {
            _ if is_listener => false,
            // The fencer queries such a device for its targets.
            (None, None) => true,
            (list, map) => list == Some(true) || map == Some(true),
        }
    };
    let nodes = model.nodes.iter().filter(|n| n.kind == Some(NodeType::Member));
    let remote = cib_model::remote_nodes(cib.root()).filter(|node| !node.is_guest);
    let names = nodes.map(|node| node.name.to_string()).chain(remote.map(|node| node.name));
    names.filter(|name| !devices.is_empty() && !devices.iter().any(|d| means(d, name))).collect()
}

/// Whether a fence agent removes a SCSI reservation key, which only unfencing registers.
pub fn uses_reservations(agent: &str) -> bool {
    agent.ends_with("_scsi") || agent.ends_with("_mpath")
}

fn without_unfencing(model: &Model) -> Vec<String> {
    let needs_it = |def: &&ResourceDef| {
        def.class.as_deref() == Some("stonith")
            && def.agent.as_deref().is_some_and(uses_reservations)
            && !model.unfencing
    };
    let warning = |def: &ResourceDef| {
        format!(
            "fence device {id} registers no reservation keys, so a fenced node can still write; \
             run 'systole stonith update {id} meta provides=unfencing'",
            id = def.id
        )
    };
    primitives(model).into_iter().filter(needs_it).map(warning).collect()
}

/// Warns about names and values with probably unintended characters.
fn pasted(cib: &Doc) -> Vec<String> {
    let warning = |pair: Node<'_>| {
        let (name, value) = (pair.attr("name")?, pair.attr("value").unwrap_or_default());
        let problem = match Lookalike::in_name(name).or_else(|| Lookalike::in_value(value)) {
            Some(odd) => format!("contains {odd}; {}", odd.remedy()),
            None if value.contains(char::REPLACEMENT_CHARACTER) => {
                "contains U+FFFD in place of a character that XML cannot store, such as ESC"
                    .to_owned()
            }
            None => return None,
        };
        let owner = pair.parent()?.parent()?;
        let owner = owner.attr("uname").or(owner.attr("id")).unwrap_or(owner.name());
        // Omit the value, which may be a secret.
        Some(format!("{name} of {owner} {problem}"))
    };
    let all = cib.root().child("configuration").into_iter().flat_map(Node::descendants);
    all.filter(|element| element.name() == "nvpair").filter_map(warning).collect()
}

/// The longest recorded start of each resource, in milliseconds.
fn longest_starts(model: &Model) -> BTreeMap<&str, i64> {
    let mut longest = BTreeMap::new();
    for history in model.node_states.iter().flat_map(|state| state.history.iter().flatten()) {
        let starts = history.ops.iter().filter(|op| op.operation() == Some("start"));
        let taken = starts.filter_map(|op| cib_model::scan_int(op.exec_time()?)).max();
        if let (Some(id), Some(taken)) = (history.id(), taken) {
            let known = longest.entry(cib_model::base_name(id)).or_insert(taken);
            *known = taken.max(*known);
        }
    }
    longest
}

/// Warns about start timeouts shorter than a recorded start.
fn short_start_timeouts(model: &Model) -> Vec<String> {
    let default = value(&model.op_defaults.0, "timeout");
    let longest = longest_starts(model);
    let mut found = Vec::new();
    for def in primitives(model) {
        let start = def.ops.iter().find(|op| &*op.name == "start");
        let own = start.and_then(|op| op.timeout.as_deref().or(value(&op.meta.0, "timeout")));
        let timeout = i64::from(timeout_ms(own.or(default)));
        if let Some(taken) = longest.get(&*def.id).filter(|taken| **taken > timeout) {
            found.push(format!(
                "the start timeout of {} is {} s, but a start has taken {} s; raise it with \
                 'op start timeout=…'",
                def.id,
                timeout / 1000,
                taken / 1000
            ));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use cib_model::Time;

    use super::*;

    fn advice(config: &str, status: &str) -> Vec<String> {
        let xml = format!(
            "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
             <configuration><crm_config/><nodes><node id=\"1\" uname=\"a\"/><node id=\"2\" \
             uname=\"b\"/></nodes>{config}</configuration><status>{status}</status></cib>"
        );
        let doc = Arc::new(Doc::parse(&xml).unwrap());
        let mut all = unfenceable(&doc, &Model::from_doc(&doc, Time::from_epoch(0)));
        all.extend(short_start_timeouts(&Model::from_doc(&doc, Time::from_epoch(0))));
        all.extend(without_unfencing(&Model::from_doc(&doc, Time::from_epoch(0))));
        all
    }

    fn device(param: &str) -> String {
        format!(
            "<resources><primitive id=\"f\" class=\"stonith\" type=\"fence_ipmilan\">\
             <instance_attributes id=\"i\">{param}</instance_attributes></primitive></resources>\
             <constraints/>"
        )
    }

    #[test]
    fn warns_about_nodes_without_fence_device() {
        let list = "<nvpair id=\"n\" name=\"pcmk_host_list\" value=\"a, c\"/>";
        let told = advice(&device(list), "");
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(told[0].starts_with("no fence device covers b"), "{told:?}");
        let map = "<nvpair id=\"n\" name=\"pcmk_host_map\" value=\"a:1;b:2,3\"/>";
        assert!(advice(&device(map), "").is_empty());
        assert!(advice(&device(""), "").is_empty());
        let listener = device("").replace("fence_ipmilan", "fence_kdump");
        assert_eq!(advice(&listener, "").len(), 2, "it only helps those that write a crash dump");
    }

    #[test]
    fn warns_about_reservations_without_unfencing() {
        let meta = "<meta_attributes id='m'><nvpair id='p' name='provides' value='unfencing'/>\
                    </meta_attributes></primitive>";
        for agent in ["fence_scsi", "fence_mpath"] {
            let config = device("").replace("fence_ipmilan", agent);
            let told = advice(&config, "");
            assert!(told.concat().ends_with("update f meta provides=unfencing'"), "{told:?}");
            assert!(advice(&config.replace("</primitive>", meta), "").is_empty());
        }
    }

    #[test]
    fn warns_about_too_short_start_timeout() {
        let status = "<node_state id=\"1\" uname=\"a\"><lrm id=\"1\"><lrm_resources>\
            <lrm_resource id=\"f\" class=\"stonith\" type=\"fence_ipmilan\"><lrm_rsc_op id=\"o\" \
            operation=\"start\" operation_key=\"f_start_0\" interval=\"0\" exec-time=\"31000\" \
            rc-code=\"0\" op-status=\"0\" call-id=\"1\"/></lrm_resource></lrm_resources></lrm>\
            </node_state>";
        let told = advice(&device(""), status);
        assert_eq!(told.len(), 1, "{told:?}");
        assert!(told[0].contains("is 20 s, but a start has taken 31 s"), "{told:?}");
    }
}

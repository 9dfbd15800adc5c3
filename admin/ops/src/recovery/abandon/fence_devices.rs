//! Removes the fence settings that belong to the hardware of abandoned nodes.
//!
//! A replacement may get the same name. The old BMC or outlet would then report a fence that has not happened.

use cib_model::Time;
use cib_xml::{Doc, Node, NodeId};
use crm_fencer::Configuration;
use crm_procedures::{edit, references};

use super::is_among;

const HOST_MAP: &str = "pcmk_host_map";

pub(super) struct Changes<'a> {
    gone: &'a [String],
    /// The devices that fence no other node.
    deleted: Vec<String>,
    /// The other devices that map an abandoned node to a port, each with its new map. A list of names stays, because
    /// it says nothing about hardware, and a change of a device that unfences would restart the services.
    remapped: Vec<(String, String)>,
}

impl<'a> Changes<'a> {
    pub(super) fn of(cib: &Doc, now: Time, gone: &'a [String]) -> Changes<'a> {
        let mut changes = Changes { gone, deleted: Vec::new(), remapped: Vec::new() };
        let configuration = Configuration::from(cib_model::fencing(cib.root(), now));

        for device in configuration.devices.values() {
            let hosts = device.hosts();
            let map = edit::parameter(cib, &device.id, HOST_MAP);
            if !hosts.is_empty() && hosts.iter().all(|host| is_among(gone, host)) {
                changes.deleted.push(device.id.clone());
            } else if let Some(map) = map.and_then(|map| without_nodes(map, gone)) {
                changes.remapped.push((device.id.clone(), map));
            }
        }

        // Without any device, the cluster would manage no resource.
        if changes.deleted.len() == configuration.devices.len() {
            changes.deleted.pop();
        }
        changes
    }

    pub(super) fn describe(&self) -> Vec<String> {
        let deleted = self.deleted.iter().map(|id| format!("The fence device {id} is deleted."));
        let remapped = self
            .remapped
            .iter()
            .map(|(id, map)| format!("The fence device {id} gets {HOST_MAP}={map}."));
        deleted.chain(remapped).collect()
    }

    pub(super) fn apply(&self, cib: &mut Doc) {
        for (id, map) in &self.remapped {
            let pairs = edit::resource(cib, id).into_iter().flat_map(Node::descendants);
            let pairs = pairs.filter(|pair| pair.attr("name") == Some(HOST_MAP));
            for pair in Vec::from_iter(pairs.map(Node::id)) {
                cib.set_attr(pair, "value", map);
            }
        }

        self.trim_levels(cib);
        for id in &self.deleted {
            if let Some(device) = edit::resource(cib, id).map(with_empty_parents) {
                references::delete(cib, device);
            }
        }
    }

    fn trim_levels(&self, cib: &mut Doc) {
        let mut levels = Vec::new();
        let topology = cib_model::section(cib.root(), "fencing-topology");
        for level in topology.into_iter().flat_map(Node::children) {
            let all = Vec::from_iter(level.attr("devices").unwrap_or_default().split(','));
            let mut kept = all.clone();
            kept.retain(|device| self.deleted.iter().all(|id| id != device.trim()));

            if level.attr("target").is_some_and(|node| is_among(self.gone, node)) {
                kept.clear();
            }
            if kept != all {
                levels.push((level.id(), kept.join(",")));
            }
        }

        for (level, devices) in levels {
            if devices.is_empty() {
                cib.detach(level);
            } else {
                cib.set_attr(level, "devices", &devices);
            }
        }
    }
}

/// The device, or the clone or group that has nothing else.
fn with_empty_parents(mut resource: Node<'_>) -> NodeId {
    let is_resource = |node: &Node<'_>| crate::shared::edit::KINDS.contains(&node.name());
    while let Some(parent) = resource.parent().filter(is_resource)
        && parent.children().filter(is_resource).count() == 1
    {
        resource = parent;
    }
    resource.id()
}

/// `None` if the map has none of the nodes.
fn without_nodes(map: &str, gone: &[String]) -> Option<String> {
    // A backslash makes the next character part of the port.
    let mut is_escaped = false;
    let pairs = map.split(|c: char| {
        let is_separator = !is_escaped && (c == ';' || c.is_whitespace());
        is_escaped = !is_escaped && c == '\\';
        is_separator
    });

    let is_gone =
        |pair: &&str| pair.split([':', '=']).next().is_some_and(|node| is_among(gone, node));
    let (removed, kept): (Vec<&str>, Vec<&str>) =
        pairs.filter(|pair| !pair.is_empty()).partition(is_gone);
    (!removed.is_empty()).then(|| kept.join(";"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn device(id: &str, name: &str, value: &str) -> String {
        format!(
            "<primitive id='{id}' class='stonith' type='fence_x'><instance_attributes id='{id}-p'>\
             <nvpair id='{id}-h' name='{name}' value='{value}'/></instance_attributes></primitive>"
        )
    }

    fn after_abandoning_b(devices: &[String], levels: &str) -> cib_model::Fencing {
        let mut cib = Doc::parse(&format!(
            "<cib><configuration><resources>{}</resources><constraints/>\
             <fencing-topology>{levels}</fencing-topology></configuration></cib>",
            devices.concat()
        ))
        .unwrap();

        let now = Time::from_epoch(0);
        Changes::of(&cib, now, &["b".to_owned()]).apply(&mut cib);
        cib_model::fencing(cib.root(), now)
    }

    #[test]
    fn no_device_or_level_keeps_the_hardware_of_an_abandoned_node() {
        let devices = [
            device("bmc-a", "pcmk_host_list", "a"),
            device("bmc-b", "pcmk_host_list", "B"),
            device("pdu", HOST_MAP, r"a:left\ 1 b:right\;2;c=3,4"),
            device("disk", "pcmk_host_list", "a b c"),
        ];
        let levels = "<fencing-level id='1' index='1' target='b' devices='pdu'/>\
            <fencing-level id='2' index='2' target-pattern='.*' devices='bmc-b,disk'/>";

        let fencing = after_abandoning_b(&devices, levels);
        let hosts = |device: &cib_model::FenceDevice| device.params.values().cloned().collect();
        let hosts: Vec<String> = fencing.devices.iter().map(hosts).collect();
        assert_eq!(hosts, ["a", r"a:left\ 1;c=3,4", "a b c"]);
        assert_eq!(
            Vec::from_iter(fencing.levels.iter().map(|level| level.devices.concat())),
            ["disk"]
        );
    }

    #[test]
    fn the_last_device_stays() {
        let fencing = after_abandoning_b(&[device("bmc-b", "pcmk_host_list", "b")], "");
        assert_eq!(fencing.devices.len(), 1);
    }
}

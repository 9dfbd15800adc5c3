//! Two sites: the nodes with odd ids, and those with even ones.

use cib_store::{Operation, Target};
use crm_api::Request;
use crm_node::Input;
use membership_base::NodeId;

use super::World;

fn site_of(node: NodeId) -> &'static str {
    if node.0.is_multiple_of(2) { "south" } else { "north" }
}

impl World {
    pub(super) fn assign_sites(&mut self) {
        for node in Vec::from_iter(self.names.keys().copied()) {
            let xml = format!(
                r#"<node id="{node}"><instance_attributes id="place-{node}">
                <nvpair id="place-{node}-site" name="{}" value="{}"/></instance_attributes></node>"#,
                cib_model::SITE_ATTRIBUTE,
                site_of(node)
            );
            let operation = Operation::Modify {
                target: Target::Section("nodes".to_owned()),
                xml,
                allow_create: false,
                score: false,
            };

            let request = Request::Cib { operation, force: false };
            self.input(NodeId(1), Input::Client { id: 0, who: super::operator(), request });
        }
    }

    /// The nodes in the site of this one, and the others.
    pub(super) fn sides_around(&self, node: NodeId) -> (Vec<NodeId>, Vec<NodeId>) {
        self.names.keys().partition(|other| site_of(**other) == site_of(node))
    }
}

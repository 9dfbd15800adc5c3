//! The check that no two nodes get the same BMC or plug.

use cib_xml::Doc;
use crm_fencer::{Configuration, SharedTarget};

use crate::dates::Date;

/// The shared targets that `after` has and `before` does not, each as a sentence with the remedy.
pub fn newly_shared(before: &Doc, after: &Doc) -> Vec<String> {
    let mut found = shared(after);
    if !found.is_empty() {
        let old = shared(before);
        found.retain(|shared| !old.contains(shared));
    }
    let text = |shared: SharedTarget| {
        format!("{shared}, so {}: {}", shared.consequence(), SharedTarget::REMEDY)
    };
    found.into_iter().map(text).collect()
}

fn shared(cib: &Doc) -> Vec<SharedTarget> {
    let config = Configuration::from(cib_model::fencing(cib.root(), Date::now().time()));
    if config.devices.is_empty() {
        return Vec::new();
    }
    let members =
        cib_model::section(cib.root(), "nodes").into_iter().flat_map(|nodes| nodes.children());
    let members = members.filter_map(|node| node.attr("uname")).map(str::to_owned);
    let remote =
        cib_model::remote_nodes(cib.root()).filter(|node| !node.is_guest && !node.in_bundle);
    config.shared_targets(&members.chain(remote.map(|node| node.name)).collect::<Vec<_>>())
}

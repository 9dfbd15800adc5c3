//! Decides which [orders to create data](cib_model::new_data) a change of an application gives.

use std::collections::BTreeSet;

use cib_model::container::copy::Storage;
use cib_model::new_data::{application_of, order_id, order_id_for_image};
use cib_xml::{Doc, Node, NodeId};

use super::history::History;
use super::relocation::image_volume_path;
use super::{Definition, image_volumes};

/// The ids that the orders for all of a definition's data would have.
fn order_ids(cib: &Doc, application: &str, definition: &Definition) -> BTreeSet<String> {
    let history = History::read(cib, application);
    let mut ids = BTreeSet::new();
    for service in &definition.services {
        let nodes = service.data_nodes();
        for source in service.data_sources() {
            ids.insert(order_id(application, &source, nodes.get(&source).map(String::as_str)));
        }

        // Otherwise nothing expects those volumes before the service has run.
        if history.data.contains_key(&image_volumes::data_key(&service.id)) {
            ids.insert(order_id_for_image(application, &service.id));
        }
    }
    ids
}

/// Orders the data that `wanted` has, and `previous` does not.
pub fn order(cib: &mut Doc, application: &str, previous: &Definition, wanted: &Definition) {
    let known = order_ids(cib, application, previous);
    let ids = order_ids(cib, application, wanted);
    add(cib, ids.difference(&known));
}

/// Like [`order`], for the directories on `storage` that hold the volumes of images. Only a deployment that has pulled
/// the images knows them.
pub(crate) fn order_image_volumes(
    cib: &mut Doc,
    application: &str,
    storage: &Storage,
    previous: &Definition,
    wanted: &Definition,
) {
    let ids_of = |definition: &Definition| {
        let mut ids = BTreeSet::new();
        for service in &definition.services {
            for target in service.image_volumes_on(storage) {
                let path = image_volume_path(storage, &service.id, target);
                ids.insert(order_id(application, &path, None));
            }
        }
        ids
    };
    add(cib, ids_of(wanted).difference(&ids_of(previous)));
}

fn add<'a>(cib: &mut Doc, ids: impl Iterator<Item = &'a String>) {
    let Some(options) = cib_model::section(cib.root(), "crm_config").map(Node::id) else { return };
    for id in ids {
        if cib.node(options).children().all(|block| block.attr("id") != Some(id)) {
            cib.append_with(options, "cluster_property_set", &[("id", id)]);
        }
    }
}

/// Withdraws the orders for data that `wanted` does not have, such as those of a deployment that has failed.
pub fn withdraw_unused(cib: &mut Doc, application: &str, wanted: &Definition) {
    let used = order_ids(cib, application, wanted);
    let is_unused = |block: &Node<'_>| {
        let id = block.attr("id").unwrap_or_default();
        application_of(id) == Some(application) && !used.contains(id)
    };

    let blocks = cib_model::section(cib.root(), "crm_config").into_iter().flat_map(Node::children);
    let unused: Vec<NodeId> = blocks.filter(is_unused).map(Node::id).collect();
    for block in unused {
        cib.detach(block);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A service with a directory at each path, on the disk of that node.
    fn definition(data: &[(&str, &str)]) -> Definition {
        let volume = |(path, node): &(&str, &str)| {
            format!(r#"{{"host":{{"path":"{path}","node":"{node}"}}}}"#)
        };
        let volumes = Vec::from_iter(data.iter().map(volume)).join(",");
        let xml = format!(
            r#"<cib><configuration><resources><bundle id="shop-db"><instance_attributes id="own">
            <nvpair id="volumes" name="volumes" value='[{volumes}]'/></instance_attributes></bundle></resources>
            </configuration></cib>"#
        );
        Definition::of(&Doc::parse(&xml).unwrap(), "shop", &["shop-db".to_owned()])
    }

    fn orders(cib: &Doc) -> Vec<&str> {
        let blocks = cib_model::section(cib.root(), "crm_config").unwrap().children();
        blocks.filter_map(|block| block.attr("id")).collect()
    }

    #[test]
    fn only_data_that_is_new_to_the_application_is_ordered() {
        let mut cib = cib_store::empty_cib();
        let previous = definition(&[("/srv/old", "a")]);

        order(&mut cib, "shop", &previous, &previous);
        assert_eq!(orders(&cib), [""; 0]);

        order(&mut cib, "shop", &previous, &definition(&[("/srv/old", "a"), ("/srv/new", "a")]));
        assert_eq!(orders(&cib), [order_id("shop", "/srv/new", Some("a"))]);
    }

    #[test]
    fn unused_orders_of_one_application_are_withdrawn() {
        let mut cib = cib_store::empty_cib();
        let tried = definition(&[("/srv/data", "a")]);
        for application in ["shop", "shop.2"] {
            order(&mut cib, application, &Definition::default(), &tried);
        }

        withdraw_unused(&mut cib, "shop", &definition(&[("/srv/data", "b")]));

        assert_eq!(orders(&cib), [order_id("shop.2", "/srv/data", Some("a"))]);
    }
}

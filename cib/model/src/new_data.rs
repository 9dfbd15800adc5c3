//! Orders to create the data of an application.
//!
//! A deployment gives one for each directory or volume that is new to the application, and the agent `container`
//! deletes it once that exists. Without an order, missing data is lost data, and the service waits for it. An order
//! is an empty block of cluster options, which no restore or `apply` brings back.

use cib_xml::digest::md5_hex;

/// The beginning of the ids of all orders.
pub const PREFIX: &str = "systole-new-data-";

/// The id of the order for a path, or for a volume of the runtime. `node` has it on its own disk.
pub fn order_id(application: &str, source: &str, node: Option<&str>) -> String {
    let digest = md5_hex(format!("{}:{source}", node.unwrap_or_default()).as_bytes());
    format!("{PREFIX}{application}.{digest}")
}

/// The id of the order for the volumes that a service's image declares.
pub fn order_id_for_image(application: &str, service: &str) -> String {
    order_id(application, &image_volumes_constraint(service), None)
}

/// The application of the order with this id; `None` for any other id.
pub fn application_of(id: &str) -> Option<&str> {
    Some(id.strip_prefix(PREFIX)?.rsplit_once('.')?.0)
}

/// The id of the constraint that keeps a service with the data in its image's volumes.
pub fn image_volumes_constraint(service: &str) -> String {
    format!("{service}.image-volumes")
}

/// That constraint, for data on this node.
pub fn image_volumes_location(service: &str, node: &str) -> cib_xml::Doc {
    let id = image_volumes_constraint(service);
    let mut location = cib_xml::Doc::with_attrs("rsc_location", &[("id", &id), ("rsc", service)]);

    let rule_id = format!("{id}.rule");
    let rule = [("id", &*rule_id), ("score", "-INFINITY")];
    let rule = location.append_with(location.root_id(), "rule", &rule);

    let test_id = format!("{id}.node");
    let test = [("id", &*test_id), ("attribute", "#uname"), ("operation", "ne"), ("value", node)];
    location.append_with(rule, "expression", &test);
    location
}

//! The secrets that a configuration needs.

use std::collections::BTreeSet;

use cib_xml::{Doc, Node};
use common_text::command;
use crm_api::secret::{MARK, Place};

use crate::configure::resource;
use crate::shared::edit::pairs_of;

/// The secrets to which a configuration refers.
pub fn secrets_in(cib: &Doc) -> BTreeSet<Place> {
    let resources = resource::resources(cib).into_iter().flat_map(Node::descendants);
    let places = resources.flat_map(|element| {
        let marked =
            pairs_of(element, "instance_attributes").into_iter().filter(|(_, value)| value == MARK);
        marked.filter_map(move |(name, _)| Place::new(element.attr("id")?, &name).ok())
    });
    places.collect()
}

/// The secrets that a configuration needs, or that a rollback of one of its applications would, and the witness's.
pub fn secrets_with_revisions(cib: &Doc) -> BTreeSet<Place> {
    let mut places = secrets_in(cib);
    places.insert(Place::of_witness());
    places.extend(crm_procedures::demands::secrets(workloads_list::ALL, cib));
    places
}

/// A warning for each secret that a change begins to refer to, and that this node does not have. Only root can tell.
pub fn lacking(before: &Doc, after: &Doc) -> Vec<String> {
    if admin_base::secrets::names().is_err() {
        return Vec::new();
    }

    let known = secrets_in(before);
    let mut new = secrets_in(after);
    new.retain(|place| !known.contains(place) && !admin_base::secrets::exists(place));
    new.iter()
        .map(|place| {
            format!("the secret {place} is not on this node; {}", remedy_for_lacking(place))
        })
        .collect()
}

/// What to do about a secret that a resource needs, and that no node has.
pub fn remedy_for_lacking(place: &Place) -> String {
    let set = command!("systole secret set {} {}", place.resource(), place.parameter());
    let cleanup = command!("systole resource cleanup {}", place.resource());
    format!("the resource fails until you run {set} and {cleanup}")
}

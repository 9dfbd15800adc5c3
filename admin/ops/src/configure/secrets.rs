//! The secrets that a configuration needs.

use std::collections::BTreeSet;

use cib_xml::{Doc, Node};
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

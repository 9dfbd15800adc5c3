//! What the deployments and revisions in a CIB ask of each node.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Doc;
use crm_api::secret::Place;

use crate::application::Service;
use crate::application::history::{self, History};
use crate::kinds::{Deployment, Work};
use crate::record;
use crate::update::image::Image;

fn in_progress(cib: &Doc) -> impl Iterator<Item = Deployment> {
    let records = record::read(cib).filter_map(|(_, record)| record);
    records.filter_map(|record| match record.intent.work {
        Work::Deployment(deployment) => Some(*deployment),
        _ => None,
    })
}

#[derive(Debug, Default)]
pub struct Requests {
    /// By key, each with its timeout in milliseconds.
    pub pulls: BTreeMap<String, (Image, u32)>,
    /// The bundles whose starts are no longer wanted.
    pub withdrawn: BTreeSet<String>,
}

pub fn requests(cib: &Doc) -> Requests {
    let mut requests = Requests::default();
    for deployment in in_progress(cib) {
        requests.pulls.extend(deployment.pulls());
        requests.withdrawn.extend(deployment.stopping().map(str::to_owned));
    }
    requests
}

/// The secrets that revisions and deployments refer to. The resources may no longer, or not yet.
pub fn secrets(cib: &Doc) -> BTreeSet<Place> {
    let mut definitions = Vec::new();
    for (application, _) in history::blocks(cib) {
        definitions.extend(
            History::read(cib, application).revisions.into_iter().map(|one| one.definition),
        );
    }
    for deployment in in_progress(cib) {
        definitions.extend(deployment.into_definitions());
    }
    definitions
        .iter()
        .flat_map(|definition| &definition.services)
        .flat_map(Service::secrets)
        .collect()
}

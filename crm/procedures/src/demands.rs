//! What the procedures and records in a CIB ask of each node.

use std::collections::BTreeSet;

use cib_xml::Doc;
use crm_api::secret::Place;

use crate::kinds::{FenceDrill, Stored, Work, drill};
use crate::record;
use crate::task::Task;
use crate::workload::Workloads;

fn in_progress(workloads: Workloads, cib: &Doc) -> impl Iterator<Item = Work> {
    record::read(workloads, cib).filter_map(|(_, record)| Some(record?.intent.work))
}

#[derive(Debug, Default)]
pub struct Requests {
    /// The bundles whose starts are no longer wanted.
    pub withdrawn: BTreeSet<String>,
    /// See [`Kind::on_trial`](crate::step::Kind::on_trial).
    pub on_trial: BTreeSet<String>,
}

pub fn requests(workloads: Workloads, cib: &Doc) -> Requests {
    let mut requests = Requests::default();
    for work in in_progress(workloads, cib) {
        requests.withdrawn.extend(work.kind().stopping().map(str::to_owned));
        requests.on_trial.extend(work.kind().on_trial().map(str::to_owned));
    }
    requests
}

/// The tasks that the procedures ask of a node.
pub fn tasks(workloads: Workloads, cib: &Doc, node: &str) -> Vec<Task> {
    let all = in_progress(workloads, cib).flat_map(|work| work.kind().tasks());
    all.filter(|task| task.node == node).collect()
}

/// Whether a drill of any kind is in progress.
pub fn has_drill(workloads: Workloads, cib: &Doc) -> bool {
    in_progress(workloads, cib)
        .any(|work| [FenceDrill::TAG, drill::KIND].contains(&work.kind().name()))
}

/// The secrets that records refer to. The resources may no longer, or not yet.
pub fn secrets(workloads: Workloads, cib: &Doc) -> BTreeSet<Place> {
    let mut places = BTreeSet::new();
    for workload in workloads.iter() {
        places.extend(workload.recorded_secrets(cib));
    }
    for work in in_progress(workloads, cib) {
        places.extend(work.kind().secrets());
    }
    places
}

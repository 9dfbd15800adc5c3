//! Pulls the images of rolling updates and procedures, and connects [`crate::preparations`] to the executors.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::bundle_of;
use crm_executor::environment::NATIVE_PROVIDER;
use crm_executor::{Agent, Input, Operation, Report, Status, code};
use crm_procedures::demands;
use crm_procedures::update::image::{self, Image, Pulls};
use membership_base::Instant;

use super::Node;
use crate::Observed;
use crate::preparations::{Preparations, is_preparation};

/// Maximum length of a pull's result, in characters.
const RESULT_MAX: usize = 1024;
/// A host pulls at most so many images at once.
const CONCURRENT_MAX: usize = 3;

#[derive(Default)]
pub(super) struct Images {
    /// The pulls that the records ask of this node, by key, each with its timeout in milliseconds.
    wanted: BTreeMap<String, (Image, u32)>,
    /// Those that have begun, with their results once they have ended.
    pulls: BTreeMap<String, Option<String>>,
    /// The bundles whose starts have been aborted for a procedure.
    withdrawn: BTreeSet<String>,
    /// The bundles whose new definitions a procedure is trying.
    pub(super) on_trial: BTreeSet<String>,
    pub(super) preparations: Preparations,
}

/// Whether an operation is a pull or preparation, which is not part of any transition.
pub(super) fn is_own(operation: &Operation) -> bool {
    operation.tag.starts_with(image::RESOURCE_PREFIX) || is_preparation(operation)
}

impl Node {
    /// Call when the records of updates or procedures may have changed.
    pub(super) fn note_images(&mut self, now: Instant) {
        let demands::Requests { mut pulls, withdrawn, on_trial } =
            demands::requests(self.setup.workloads, self.cib());
        if let Some(record) = self.active_update().filter(|record| !record.state.has_failed()) {
            for (index, image) in record.images.iter().enumerate() {
                pulls.insert(
                    image::key(&record.id, index),
                    (image.clone(), record.policy.deadline_ms),
                );
            }
        }
        pulls.retain(|_, (image, _)| image.nodes.iter().any(|node| node == self.name()));

        let known = self.images.pulls.len();
        self.images.pulls.retain(|key, _| pulls.contains_key(key));
        self.images.wanted = pulls;
        if self.images.pulls.len() < known {
            self.publish_pulls();
        }

        let is_newly_withdrawn =
            |id: &str| withdrawn.contains(id) && !self.images.withdrawn.contains(id);
        let starts = self.executor.pending().filter(|operation| operation.action == "start");
        let starts = starts
            .filter(|operation| bundle_of(&operation.resource).is_some_and(is_newly_withdrawn));
        for resource in starts.map(|operation| operation.resource.clone()).collect::<Vec<_>>() {
            self.executor.handle(now, Input::AbortStart { resource });
        }
        self.images.withdrawn = withdrawn;
        self.images.on_trial = on_trial;
    }

    /// Call regularly while there is a record.
    pub(super) fn pull_images(&mut self, now: Instant) {
        if !self.is_synced() {
            return;
        }

        let Images { wanted, pulls, .. } = &mut self.images;
        for (key, (image, timeout_ms)) in wanted.iter() {
            // Other actions may take hours, and the limit on procedures bounds their number.
            let is_pulling = |(key, (image, _)): &(&String, &(Image, u32))| {
                image.action.is_none() && pulls.get(*key) == Some(&None)
            };
            let must_wait = image.action.is_none()
                && wanted.iter().filter(is_pulling).count() >= CONCURRENT_MAX;
            if pulls.contains_key(key) || must_wait {
                continue;
            }
            pulls.insert(key.clone(), None);

            let mut params = image.pull_params();
            params.push(("CRM_meta_timeout".to_owned(), timeout_ms.to_string()));
            let tag = image::resource(key);
            let provider = Some(NATIVE_PROVIDER.to_owned());
            let operation = Operation {
                resource: tag.clone(),
                action: image.action.as_deref().unwrap_or("pull").to_owned(),
                interval_ms: 0,
                timeout_ms: (*timeout_ms).into(),
                start_delay_ms: 0,
                agent: Agent { class: "ocf".to_owned(), provider, name: "container".to_owned() },
                params,
                tag,
            };
            self.executor.handle(now, Input::Execute(operation));
        }
    }

    /// The results of all members' pulls.
    pub(super) fn pull_results(&self) -> Pulls {
        let results = self.attributes.all().filter_map(|(name, node, value)| {
            let key = name.strip_prefix(image::ATTRIBUTE)?;
            Some(((node.to_owned(), key.to_owned()), value.to_owned()))
        });
        results.collect()
    }

    /// Call with the report of an operation that [`is_own`] accepts.
    pub(super) fn image_operation_ended(
        &mut self,
        now: Instant,
        remote_node: Option<String>,
        report: &Report,
    ) {
        let outcome = &report.outcome;
        let has_succeeded = (outcome.status, outcome.code) == (Status::Done, code::OK);
        if is_preparation(&report.operation) {
            if self.images.preparations.ended(now, remote_node, has_succeeded) {
                self.readiness_input(now, crm_readiness::Input::HostChanged);
            }
            return;
        }

        let key = report.operation.tag.trim_start_matches(image::RESOURCE_PREFIX);
        let Some(pull) = self.images.pulls.get_mut(key) else { return };
        let result = match outcome.status {
            _ if has_succeeded => outcome.output.trim().to_owned(),
            Status::TimedOut => format!("{}the deadline has passed", image::FAILED),
            _ => format!("{}{}", image::FAILED, outcome.reason),
        };
        *pull = Some(result.chars().filter(|c| !c.is_control()).take(RESULT_MAX).collect());
        self.publish_pulls();
    }

    fn publish_pulls(&mut self) {
        let ended = self
            .images
            .pulls
            .iter()
            .filter_map(|(key, result)| Some((key.clone(), result.clone()?)));
        let values = ended.collect();
        self.observed(vec![Observed { prefix: image::ATTRIBUTE, private: true, values }]);
    }

    pub(super) fn prepare_host(
        &mut self,
        now: Instant,
        remote_node: Option<String>,
        operation: Operation,
    ) {
        match remote_node {
            None => self.executor.handle(now, Input::Execute(operation)),
            Some(node) if self.remotes.is_connected(&node) => {
                self.remotes.handle(now, &node, Input::Execute(operation))
            }
            Some(node) => self.images.preparations.abandon(now, &node),
        }
    }
}

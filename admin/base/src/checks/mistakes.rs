//! Finds what the schema accepts, but cannot work as it is written.
//!
//! Pacemaker stores all of this, so the compatible tools do too. The other front ends refuse a change that
//! adds an impossible setting, and warn of a doubtful one. `systole verify` reports both kinds.
//!
//! A setting is only doubtful if it has some effect, if a later command may make it work, or if a deletion can
//! cause it. So a configuration can be built, and taken apart, one entry at a time.

mod acls;
mod agents;
mod constraints;
mod operations;
mod resources;
mod rules;
pub(super) mod settings;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

use cib_model::Model;
use cib_xml::Doc;

use self::resources::Resources;
use super::Agents;
use crate::dates::Date;
use crate::messages::added;

pub use self::resources::is_clone_option;

/// The mistakes in a configuration, each as a sentence with its place and the right form.
#[derive(Clone, Debug, Default)]
pub struct Mistakes {
    impossible: Vec<String>,
    /// These are impossible too, and [`crate::verify::Verification`] already reports them in its own words.
    invalid: Vec<String>,
    doubtful: Vec<String>,
    /// Those of `doubtful` that are about a missing monitor, each with its resource.
    unmonitored: Vec<(String, String)>,
}

impl Mistakes {
    /// The mistakes that the CIB alone shows.
    pub fn of(cib: &Doc) -> Mistakes {
        Mistakes::with_model(cib, &model_of(cib))
    }

    /// Like [`Mistakes::of`], for a caller that has the CIB's model already.
    pub fn with_model(cib: &Doc, model: &Model) -> Mistakes {
        let resources = Resources::of(model);
        let mut found = Mistakes::default();

        settings::check(cib, &mut found);
        settings::check_quorum_policy(&model.options, &mut found);
        rules::check(cib, model.now, &mut found);
        resources::check(&resources, &mut found);
        operations::check(&resources, &mut found);
        constraints::check(model, &resources, &mut found);
        acls::check(cib, &mut found);
        found
    }

    /// The mistakes that only the agents' metadata shows.
    pub fn by_metadata(cib: &Doc, agents: &dyn Agents) -> Mistakes {
        Mistakes::by_metadata_of(&model_of(cib), agents)
    }

    pub(super) fn by_metadata_of(model: &Model, agents: &dyn Agents) -> Mistakes {
        let mut found = Mistakes::default();
        agents::check(&Resources::of(model), agents, &mut found);
        found
    }

    /// Removes the mistakes that existed before. Finding those is slow, and seldom needed.
    pub(super) fn without(self, find_old: impl FnOnce() -> Mistakes) -> Mistakes {
        if self.impossible.is_empty() && self.invalid.is_empty() && self.doubtful.is_empty() {
            return self;
        }

        let old = find_old();
        Mistakes {
            impossible: added(&old.impossible, self.impossible),
            invalid: added(&old.invalid, self.invalid),
            doubtful: added(&old.doubtful, self.doubtful),
            unmonitored: Vec::new(),
        }
    }

    /// The warnings about a missing monitor, each after the id of its resource.
    pub fn unmonitored(self) -> Vec<(String, String)> {
        self.unmonitored
    }

    /// The reasons to refuse the configuration.
    pub fn refusals(self) -> Vec<String> {
        distinct(self.impossible.into_iter().chain(self.invalid))
    }

    /// What to report in addition to a [`crate::verify::Verification`].
    pub fn warnings(self) -> Vec<String> {
        distinct(self.impossible.into_iter().chain(self.doubtful))
    }
}

/// The model without the status, which is most of a CIB.
pub(super) fn model_of(cib: &Doc) -> Model {
    let mut configuration = Doc::new(cib.root().name());
    let root = configuration.root_id();
    for (name, value) in cib.root().attrs() {
        configuration.set_attr(root, name, value);
    }
    for section in cib.root().children().filter(|section| section.name() != "status") {
        configuration.append_copy(root, section);
    }
    Model::from_doc(&Arc::new(configuration), Date::now().time())
}

/// Removes repetitions, and keeps the order.
pub(super) fn distinct(texts: impl IntoIterator<Item = String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    texts.into_iter().filter(|text| seen.insert(text.clone())).collect()
}

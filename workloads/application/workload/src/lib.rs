//! Applications from Compose files as a [`Workload`]: their definitions and revisions, and their deployment.
//!
//! The crate `compose` beside this one reads the files, and the agent in `container` runs the services.

#![forbid(unsafe_code)]

pub mod application;
pub mod build;
pub mod command;
pub mod deployment;
pub mod engine;
pub mod needs;
pub mod remnants;
pub mod writable_layer;

use cib_xml::Doc;
use crm_api::secret::Place;
use crm_procedures::kinds::Reader;
use crm_procedures::needs::Needs;
use crm_procedures::workload::Workload;

use self::application::history::{self, History};
use self::application::{Service, exits};
pub use self::deployment::Deployment;

const KINDS: &[Reader] = &[Reader::of::<Deployment>(), Reader::of::<command::Command>()];

pub struct Applications;

impl Workload for Applications {
    fn kinds(&self) -> &'static [Reader] {
        KINDS
    }

    fn needs(&self, cib: &Doc) -> Vec<Needs> {
        needs::all(cib)
    }

    fn recorded_in(&self, block: &str) -> Option<&'static str> {
        let prefixes = [history::PREFIX, exits::PREFIX, cib_model::new_data::PREFIX];
        prefixes.iter().any(|prefix| block.starts_with(prefix)).then_some("application")
    }

    /// A rollback needs the secrets of the earlier revisions.
    fn recorded_secrets(&self, cib: &Doc) -> Vec<Place> {
        let mut places = Vec::new();
        for (application, _) in history::blocks(cib) {
            for revision in History::read(cib, application).revisions {
                places.extend(revision.definition.services.iter().flat_map(Service::secrets));
            }
        }
        places
    }
}

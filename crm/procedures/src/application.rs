//! Applications in the CIB. An application is a set of ordinary resources and constraints:
//!
//! - each service is a bundle `APPLICATION-SERVICE` with the parameter `application`;
//! - its floating address, if it has one, is the primitive `APPLICATION-SERVICE-address`;
//! - its constraints have ids that begin with `app-`. All others belong to the operator.

pub mod history;
mod service;

use cib_model::container::APPLICATION;
use cib_xml::{Doc, Node};
use serde::{Deserialize, Serialize};

pub use self::service::{CONSTRAINT_PREFIX, Service, address_id, delete, parameter};

/// The services of an application, in the order in which they start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    pub services: Vec<Service>,
}

/// The bundles that are services, each with the name of its application.
pub fn bundles(cib: &Doc) -> impl Iterator<Item = (&str, Node<'_>)> {
    let resources = cib_model::section(cib.root(), "resources").into_iter();
    let bundles = resources.flat_map(|section| section.children_named("bundle"));
    bundles.filter_map(|bundle| Some((parameter(bundle, APPLICATION)?, bundle)))
}

impl Definition {
    /// An application as it is configured. `adopted` names more bundles, such as those of an earlier import.
    pub fn of(cib: &Doc, application: &str, adopted: &[String]) -> Definition {
        let own = bundles(cib).filter(|(name, _)| *name == application);
        let mut ids: Vec<&str> = own.filter_map(|(_, bundle)| bundle.attr("id")).collect();
        ids.extend(adopted.iter().map(String::as_str));
        ids.sort_unstable();
        ids.dedup();

        let mut left: Vec<Service> =
            ids.iter().filter_map(|id| Service::of(cib, id, &ids)).collect();
        let mut services = Vec::new();
        while !left.is_empty() {
            let is_free = |service: &Service| {
                service.needs().iter().all(|id| left.iter().all(|other| other.id != *id))
            };
            // The reader refuses cycles, but an operator can add one.
            let next = left.iter().position(is_free).unwrap_or(0);
            services.push(left.remove(next));
        }
        Definition { services }
    }

    pub fn get(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }

    pub fn ids(&self) -> Vec<String> {
        self.services.iter().map(|service| service.id.clone()).collect()
    }
}

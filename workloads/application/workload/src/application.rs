//! Applications in the CIB. An application is a set of ordinary resources and constraints:
//!
//! - each service is a bundle `APPLICATION-SERVICE` with the parameter `application`;
//! - its floating address, if it has one, is the primitive `APPLICATION-SERVICE-address`;
//! - its constraints have ids that begin with `app-`. All others belong to the operator.

pub mod exits;
pub mod history;
pub mod image_volumes;
pub mod new_data;
mod port;
pub mod relocation;
mod service;
mod settings;
pub mod ties;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use cib_model::container::APPLICATION;
use cib_xml::{Doc, Node};
use serde::{Deserialize, Serialize};

pub use self::port::HostPort;
pub use self::service::{
    CONSTRAINT_PREFIX, Service, address_id, delete, parameter, storage_tie_prefix, storage_ties,
};
pub use self::settings::Settings;

/// The parameter with `NAME=ID` of the deployed build of an image that is in no registry.
pub const LOCAL_IMAGE: &str = "local_image";

/// The services of an application, in the order in which they start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    pub services: Vec<Service>,
}

/// The bundles that are services, each with the name of its application.
pub fn bundles(cib: &Doc) -> impl Iterator<Item = (&str, Node<'_>)> {
    let resources = cib_model::section(cib.root(), "resources").into_iter();
    let bundles = resources.flat_map(|section| section.children_named("bundle"));

    // Releases before 0.2.0 did not set the parameter, and a rollback restores such a definition as it was.
    let revised = LazyCell::new(|| latest_services(cib));
    bundles.filter_map(move |bundle| {
        let name =
            parameter(bundle, APPLICATION).or_else(|| (*revised).get(bundle.attr("id")?).copied());
        Some((name?, bundle))
    })
}

/// The application of each service in the latest revisions.
fn latest_services(cib: &Doc) -> BTreeMap<String, &str> {
    let mut found = BTreeMap::new();
    for (application, _) in history::blocks(cib) {
        if let Some(revision) = history::History::read(cib, application).revisions.pop() {
            found.extend(revision.definition.ids().into_iter().map(|id| (id, application)));
        }
    }
    found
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
                service.settings().needs.iter().all(|id| left.iter().all(|other| other.id != *id))
            };
            // The reader refuses cycles, but an operator can add one.
            let next = left.iter().position(is_free).unwrap_or(0);
            services.push(left.remove(next));
        }
        Definition { services }
    }

    /// The import of an earlier release has tied no service to its data. So a return to such a definition keeps the
    /// ties of the one that is left.
    #[must_use]
    pub fn staying_with_data_of(&self, left: &Definition) -> Definition {
        let stay = |service: &Service| match left.get(&service.id) {
            Some(other)
                if service.parameter(APPLICATION).is_none() && !other.data_nodes().is_empty() =>
            {
                service.on_nodes_of(other)
            }
            _ => service.clone(),
        };
        Definition { services: self.services.iter().map(stay).collect() }
    }

    pub fn get(&self, id: &str) -> Option<&Service> {
        self.services.iter().find(|service| service.id == id)
    }

    /// The other services that publish one of a service's ports.
    pub fn port_conflicts<'a>(&'a self, service: &'a Service) -> impl Iterator<Item = &'a Service> {
        let ports = service.ports();
        self.services.iter().filter(move |other| {
            other.id != service.id && HostPort::common(&ports, &other.ports()).is_some()
        })
    }

    /// Without the constraints that refer to resources which neither it nor this CIB has any longer.
    #[must_use]
    pub fn fitting(&self, cib: &Doc) -> Definition {
        let exists =
            |id: &str| self.get(id).is_some() || crm_procedures::edit::resource(cib, id).is_some();
        let services = self.services.iter().map(|service| service.referring_only_to(exists));
        Definition { services: services.collect() }
    }

    pub fn ids(&self) -> Vec<String> {
        self.services.iter().map(|service| service.id.clone()).collect()
    }
}

/// The names of the applications.
pub fn names(cib: &Doc) -> Vec<String> {
    let names: BTreeSet<&str> = bundles(cib).map(|(name, _)| name).collect();
    names.into_iter().map(str::to_owned).collect()
}

/// The application that a bundle is a service of.
pub fn containing<'a>(cib: &'a Doc, id: &str) -> Option<&'a str> {
    bundles(cib).find(|(_, bundle)| bundle.attr("id") == Some(id)).map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::history::History;
    use super::*;

    #[test]
    fn a_restored_definition_without_the_parameter_belongs_to_its_application() {
        let xml = "<cib><configuration><crm_config/><resources><bundle id='shop-web'><podman image='web'/></bundle>\
            <bundle id='other'><podman image='web'/></bundle></resources><constraints/></configuration></cib>";
        let mut cib = Doc::parse(xml).unwrap();
        assert_eq!(bundles(&cib).count(), 0);

        let imported = Definition::of(&cib, "shop", &["shop-web".to_owned()]);
        let mut history = History::default();
        history.add(&imported, "rolled back to 1", 0);
        history.write(&mut cib, "shop");
        assert_eq!(Definition::of(&cib, "shop", &[]).ids(), ["shop-web"]);
    }
}

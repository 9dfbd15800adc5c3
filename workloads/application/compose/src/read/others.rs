//! The services of the other applications in the cluster, as far as they affect where this one can run.

use application_workload::application::{self, Definition};
use cib_model::INFINITY;
use cib_model::container::NETWORKS;
use cib_xml::Doc;

use crate::model::service::Service;

/// `own` are the ids of the application's services. Jobs are left out, because they do not keep running.
pub(crate) fn read(cib: &Doc, application: &str, own: &[String]) -> Vec<Service> {
    let mut others = Vec::new();
    for name in
        application_workload::application::names(cib).iter().filter(|name| *name != application)
    {
        let services = Definition::of(cib, name, &[]).services;
        let kept =
            services.iter().filter(|service| !service.is_job() && !own.contains(&service.id));
        others.extend(kept.map(|service| describe(cib, service)));
    }
    others
}

fn describe(cib: &Doc, service: &application::Service) -> Service {
    let networks = service.parameter(NETWORKS).and_then(|json| serde_json::from_str(&json).ok());
    let mut other = Service {
        name: service.id.clone(),
        id: service.id.clone(),
        is_foreign: true,
        replicas: u32::try_from(service.replicas()).unwrap_or(u32::MAX),
        networks: networks.unwrap_or_default(),
        ports: service.ports(),
        is_pinned: !service.data_nodes().is_empty(),
        ..Service::default()
    };
    other.extension.nodes = service.nodes();

    for (id, score) in service.colocations() {
        let is_service = application_workload::application::containing(cib, &id).is_some();
        let kind = match score {
            ..0 => &mut other.avoids,
            INFINITY.. if !is_service => &mut other.storage,
            _ => &mut other.stays_with,
        };
        kind.insert(id);
    }
    other.is_gathered = !other.is_single() && !other.stays_with.is_empty();
    other
}

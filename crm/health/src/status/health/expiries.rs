//! Certificates and tokens that end soon, or have ended.

use cib_model::Time;
use cib_model::server_check::Certificate;
use crm_service::expiry::{Expiry, Kind};

use super::Problem;
use crate::state::ClusterState;

/// An end date, and who has reported it.
pub struct Reported<'a> {
    pub node: &'a str,
    pub service: Option<&'a str>,
    pub expiry: Expiry,
}

/// All end dates that the online nodes and their services know.
pub fn all(cluster: &ClusterState) -> Vec<Reported<'_>> {
    let mut found = Vec::new();
    for node in cluster.view.nodes.iter().filter(|node| node.online) {
        for (name, value) in node.attrs.iter() {
            if let Some(expiry) = Expiry::in_attribute(name, value) {
                found.push(Reported { node: &node.name, service: None, expiry });
            }
        }
    }

    for ((id, node), report) in crate::servers::findings::answers(&cluster.view) {
        if let Some(Certificate { name, begins_s, ends_s }) = report.certificate {
            let name = common_text::single_line(name.as_deref().unwrap_or("unnamed")).to_string();
            let expiry = Expiry::of_certificate(Kind::ServedCertificate, name, (begins_s, ends_s));
            found.push(Reported {
                node: &cluster.view.nodes[node].name,
                service: Some(id),
                expiry,
            });
        }
    }

    for service in &cluster.services {
        for (node, member) in &service.members {
            if let Some(expiry) = member.certificate.clone() {
                found.push(Reported { node, service: Some(&service.id), expiry });
            }
        }
    }
    found
}

pub(super) fn problems(cluster: &ClusterState) -> Vec<Problem> {
    let now = cluster.now;
    let mut found = Vec::new();
    for Reported { node, service, expiry } in all(cluster) {
        let date = Time { seconds: expiry.ends_s, offset: now.offset }.to_string();
        found.extend(expiry.problem(node, service, now.seconds, &date));
    }
    found
}

//! Serves requests from a CIB file instead of a cluster.

use admin_base::cib::{Cib, FileCib};
use cib_xml::{Doc, Node, Style};
use crm_api::{Info, Request, Response, exit};
use crm_ipc::Error;
use membership_base::NodeId;

/// The error for requests that need a running cluster.
pub(super) fn no_cluster() -> Error {
    let reason = "this command needs a running cluster, not a CIB file (--file, CIB_file)";
    Error::Failed { code: exit::DISCONNECT, reason: reason.to_owned() }
}

/// Handles the requests that the CIB alone can answer.
pub(super) fn answer(cib: &mut FileCib, request: &Request) -> Result<Response, Error> {
    match request {
        Request::Cib { operation, force } => {
            let done = cib.apply(operation, *force).map_err(refused)?;
            Ok(Response::Cib(done.output.map(|doc| doc.root().to_xml(Style::Compact))))
        }
        Request::Info => Ok(Response::Info(Box::new(info(&cib.read().map_err(refused)?)))),
        Request::QueryAttributes { name, node } => {
            let all = transient(&cib.read().map_err(refused)?);
            let wanted = |(own, of, _): &(String, String, String)| {
                name.as_ref().is_none_or(|name| name == own)
                    && node.as_ref().is_none_or(|node| node == of)
            };
            Ok(Response::Attributes(all.into_iter().filter(wanted).collect()))
        }
        Request::FencingHistory => Ok(Response::Fencing(Vec::new())),
        Request::Absences => Ok(Response::Absences(Vec::new())),
        Request::Readiness => Ok(Response::Readiness(Vec::new())),
        _ => Err(no_cluster()),
    }
}

pub(super) fn refused(error: cib_store::StoreError) -> Error {
    Error::Failed { code: error.exit_code(), reason: error.to_string() }
}

fn children<'a>(doc: &'a Doc, path: [&str; 2], name: &'a str) -> impl Iterator<Item = Node<'a>> {
    let mut at = Some(doc.root());
    for part in path.iter().filter(|part| !part.is_empty()) {
        at = at.and_then(|node| node.child(part));
    }
    at.into_iter().flat_map(move |node| node.children_named(name))
}

/// Derives the cluster state from the CIB.
fn info(cib: &Doc) -> Info {
    let is_member = |id: &str| {
        let mut states = children(cib, ["status", ""], "node_state");
        let state = states.find(|state| state.attr("id") == Some(id));
        // Depending on the release, `in_ccm` may hold the join time.
        state.is_some_and(|s| !matches!(s.attr("in_ccm"), None | Some("false" | "0")))
    };
    let nodes = children(cib, ["configuration", "nodes"], "node").filter_map(|node| {
        let id = node.attr("id")?;
        Some((id.parse().ok()?, node.attr("uname")?.to_owned(), is_member(id)))
    });
    let nodes: Vec<(u32, String, bool)> = nodes.collect();
    let root = cib.root();
    let dc = root.attr("dc-uuid").and_then(|id| id.parse().ok());
    let dc = nodes.iter().find(|(id, ..)| Some(*id) == dc).map(|(_, name, _)| name.clone());
    let properties = children(cib, ["configuration", "crm_config"], "cluster_property_set");
    let mut properties = properties.flat_map(|set| set.children_named("nvpair"));
    let name = properties.find(|pair| pair.attr("name") == Some("cluster-name"));
    Info {
        name: admin_base::nvattrs::local_node(),
        cluster: name.and_then(|pair| pair.attr("value")).unwrap_or("in a file").to_owned(),
        dc,
        quorate: cib_model::is_true(root.attr("have-quorum")),
        nodes: nodes.into_iter().map(|(id, name, member)| (NodeId(id), name, member)).collect(),
        ..Info::default()
    }
}

/// The transient attributes of all nodes: name, node and value.
fn transient(cib: &Doc) -> Vec<(String, String, String)> {
    let mut found = Vec::new();
    for state in children(cib, ["status", ""], "node_state") {
        let node = state.attr("uname").unwrap_or_default();
        let sets = state.children_named("transient_attributes").flat_map(|set| set.descendants());
        for pair in sets.filter(|element| element.name() == "nvpair") {
            if let (Some(name), Some(value)) = (pair.attr("name"), pair.attr("value")) {
                found.push((name.to_owned(), node.to_owned(), value.to_owned()));
            }
        }
    }
    found
}

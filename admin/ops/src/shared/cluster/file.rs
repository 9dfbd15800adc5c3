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
    let configured: Vec<(&str, &str)> = children(cib, ["configuration", "nodes"], "node")
        .filter(|node| node.attr("type") != Some("remote"))
        .filter_map(|node| Some((node.attr("id")?, node.attr("uname")?)))
        .collect();

    // A CIB from another cluster stack may have names or UUIDs as ids. Those nodes get unused numbers.
    let taken: Vec<u32> = configured.iter().filter_map(|(id, _)| id.parse().ok()).collect();
    let mut unused = (1..=u32::MAX).filter(|number| !taken.contains(number));
    let nodes = configured.iter().filter_map(|&(id, name)| {
        let number = id.parse().ok().or_else(|| unused.next())?;
        Some((NodeId(number), name.to_owned(), is_member(id)))
    });

    let root = cib.root();
    let dc = configured.iter().find(|(id, _)| root.attr("dc-uuid") == Some(id));
    let properties = children(cib, ["configuration", "crm_config"], "cluster_property_set");
    let mut properties = properties.flat_map(|set| set.children_named("nvpair"));
    let name = properties.find(|pair| pair.attr("name") == Some("cluster-name"));
    Info {
        name: admin_base::nvattrs::local_node(),
        cluster: name.and_then(|pair| pair.attr("value")).unwrap_or("in a file").to_owned(),
        dc: dc.map(|(_, name)| (*name).to_owned()),
        quorate: cib_model::is_true(root.attr("have-quorum")),
        nodes: nodes.collect(),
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_whose_ids_are_not_numbers_are_found() {
        let cib = Doc::parse(
            "<cib dc-uuid='0b1c-77'>
               <configuration><nodes>
                 <node id='0b1c-77' uname='alpha'/>
                 <node id='1' uname='beta'/>
                 <node id='far' uname='far' type='remote'/>
               </nodes></configuration>
               <status><node_state id='0b1c-77' in_ccm='true'/></status>
             </cib>",
        );

        let info = info(&cib.unwrap());

        let expected =
            [(NodeId(2), "alpha".to_owned(), true), (NodeId(1), "beta".to_owned(), false)];
        assert_eq!(info.nodes, expected);
        assert_eq!(info.dc.as_deref(), Some("alpha"));
    }
}

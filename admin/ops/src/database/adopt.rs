//! Taking over an existing server, which another agent may manage.

use std::path::Path;

use cib_xml::{Doc, Node};
use database_replication::Survey;

use super::check::Surveys;
use super::{parameter, primitives};
use crate::resource;

/// Parameters of `pgsql` and PAF, and the ones of the built-in agent that mean the same.
const PARAMETER_MAP: [(&str, &str); 7] = [
    ("bindir", "bin_dir"),
    ("config", "config_file"),
    ("pgdba", "user"),
    ("pghost", "socket_dir"),
    ("pgport", "port"),
    ("socketdir", "socket_dir"),
    ("system_user", "user"),
];

/// The resource that manages the data so far.
pub(super) struct AdoptedResource {
    /// The id of its primitive, and that of its clone if it is in one.
    pub(super) primitive: String,
    pub(super) top: String,
    pub(super) params: Vec<(String, String)>,
}

impl AdoptedResource {
    pub(super) fn find(cib: &Doc, data_dir: &str) -> Option<AdoptedResource> {
        let manages = |primitive: &Node<'_>| {
            let own =
                parameter(*primitive, "pgdata").unwrap_or_else(|| "/var/lib/pgsql/data".to_owned());
            matches!(primitive.attr("type"), Some("pgsql" | "pgsqlms"))
                && Path::new(&own) == Path::new(data_dir)
        };
        let primitive = primitives(cib).find(manages)?;
        let top = primitive.parent().filter(|parent| matches!(parent.name(), "clone" | "master"));
        let carry = |(old, new): &(&str, &str)| {
            let value = parameter(primitive, old)
                .filter(|value| *new != "socket_dir" || value.starts_with('/'))?;
            Some(((*new).to_owned(), value))
        };
        Some(AdoptedResource {
            primitive: primitive.attr("id")?.to_owned(),
            top: top.unwrap_or(primitive).attr("id")?.to_owned(),
            params: PARAMETER_MAP.iter().filter_map(carry).collect(),
        })
    }

    /// Deletes it, and has its constraints apply to `clone`.
    pub(super) fn replace(&self, cib: &mut Doc, clone: &str) -> anyhow::Result<()> {
        let constraints =
            cib_model::section(cib.root(), "constraints").into_iter().flat_map(Node::descendants);
        let mut references = Vec::new();
        for element in constraints {
            let names: &[&str] = if element.name() == "resource_ref" {
                &["id"]
            } else {
                &["rsc", "with-rsc", "first", "then"]
            };
            let refers = |name: &&&str| {
                element.attr(name).is_some_and(|id| id == self.top || id == self.primitive)
            };
            references.extend(names.iter().filter(refers).map(|name| (element.id(), *name)));
        }
        references.into_iter().for_each(|(element, name)| cib.set_attr(element, name, clone));
        let top = resource::find(cib, &self.top)?.id();
        [&self.primitive, &self.top].into_iter().for_each(|id| resource::forget(cib, id));
        cib.detach(top);
        Ok(())
    }
}

/// The node whose data is the database: the one primary, or else the local node.
pub(super) fn source<'a>(surveys: &'a Surveys, local: &str) -> Result<&'a str, String> {
    let with = |test: &dyn Fn(&Survey) -> bool| -> Vec<&'a str> {
        let found = surveys.iter().filter(|(_, survey)| survey.system.is_some() && test(survey));
        found.map(|(node, _)| node.as_str()).collect()
    };
    let running = with(&|survey| !survey.is_standby && survey.running_port.is_some());
    let primaries = if running.is_empty() { with(&|survey| !survey.is_standby) } else { running };
    let is_same = |node: &&str| surveys[*node].system == surveys[primaries[0]].system;
    // The members' own copies of the record decide among data that this agent has managed.
    match (with(&|survey| survey.is_managed).first(), &primaries[..]) {
        (Some(node), _) | (None, [node]) => Ok(node),
        (None, []) => Err("no node has a primary's data in that directory".to_owned()),
        (None, all) => match all.iter().find(|node| **node == local) {
            Some(node) if !all.iter().all(is_same) => Ok(node),
            _ => Err(format!(
                "{} each have a primary's data: start the up-to-date server and stop the others",
                all.join(" and ")
            )),
        },
    }
}

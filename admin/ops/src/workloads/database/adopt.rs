//! Taking over an existing server, which another agent may manage.

use std::path::Path;

use cib_xml::{Doc, Node};
use crm_procedures::references;
use database_replication::{Survey, list};

use super::check::Surveys;
use super::parameters::{default, get};
use super::{parameter, primitives};
use crate::ErrorKind;
use crate::configure::resource;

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
        let top = resource::find(cib, &self.top)?.id();
        references::redirect(cib, &self.primitive, clone);
        references::redirect(cib, &self.top, clone);
        references::delete(cib, top);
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

/// Adds the parameters that keep the `source`'s server as it is, unless the user has given them.
pub(super) fn inherit(params: &mut Vec<(String, String)>, source: &Survey) -> anyhow::Result<()> {
    // Nodes without data would otherwise use the default port, and their newest version.
    if let Some(port) = source.running_port {
        default(params, "port", port);
    }
    for (name, value) in &source.parameters {
        default(params, name, value);
    }
    if source.version > 0 {
        default(params, "version", source.version);
    }
    if source.options.is_empty() {
        return Ok(());
    }

    let given = list::settings(get(params, "settings").unwrap_or_default());
    let mut settings = given.map_err(|reason| ErrorKind::Usage.error(reason))?;
    // Of a repeated option, the server uses the last.
    for (name, value) in source.options.iter().rev() {
        default(&mut settings, &name.to_ascii_lowercase(), value);
    }
    params.retain(|(name, _)| name != "settings");
    params.push(("settings".to_owned(), list::join(&settings)));
    Ok(())
}

/// What speaks against adopting the data of the node `source`.
pub(super) fn obstacles(surveys: &Surveys, source: &str, may_empty_unlogged: bool) -> Vec<String> {
    let mut found = by_nodes(surveys, |survey| &survey.obstacles);
    if let Some(survey) = surveys.get(source)
        && !survey.unlogged.is_empty()
        && !may_empty_unlogged
    {
        found.push(format!(
            "{source}: the adoption would empty unlogged tables ({}): keep them with \
             'ALTER TABLE ... SET LOGGED', or use --empty-unlogged-tables",
            survey.unlogged.join(", ")
        ));
    }
    found
}

/// What an adoption changes about the servers.
pub(super) fn changes(surveys: &Surveys) -> Vec<String> {
    by_nodes(surveys, |survey| &survey.changes)
}

/// Each distinct text once, after the nodes that have it.
fn by_nodes(surveys: &Surveys, texts_of: impl Fn(&Survey) -> &Vec<String>) -> Vec<String> {
    let mut merged: Vec<(&str, Vec<&str>)> = Vec::new();
    for (node, survey) in surveys {
        for text in texts_of(survey) {
            match merged.iter_mut().find(|(known, _)| known == text) {
                Some((_, nodes)) => nodes.push(node),
                None => merged.push((text, vec![node])),
            }
        }
    }
    merged.iter().map(|(text, nodes)| format!("{}: {text}", nodes.join(", "))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pairs(all: &[(&str, &str)]) -> Vec<(String, String)> {
        all.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn given_settings_override_the_options_of_the_server() {
        let options = pairs(&[("work_mem", "1MB"), ("fsync", "off"), ("fsync", "on")]);
        let mut params = pairs(&[("settings", "work_mem=8MB")]);
        inherit(&mut params, &Survey { options, ..Survey::default() }).unwrap();
        assert_eq!(params, pairs(&[("settings", "work_mem=8MB; fsync=on")]));
    }

    #[test]
    fn findings_are_merged_and_unlogged_tables_need_consent() {
        let survey = Survey {
            changes: vec!["wal_log_hints is turned on".to_owned()],
            unlogged: vec!["base/5/16384".to_owned()],
            ..Survey::default()
        };
        let surveys = [("a".to_owned(), survey.clone()), ("b".to_owned(), survey)].into();

        assert_eq!(changes(&surveys), ["a, b: wal_log_hints is turned on"]);
        assert!(obstacles(&surveys, "a", false).concat().contains("base/5/16384"));
        assert!(obstacles(&surveys, "a", true).is_empty());
    }
}

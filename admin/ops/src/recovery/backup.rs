//! The backup file of a cluster, and the configuration that results from restoring it.

use std::collections::BTreeSet;
use std::path::Path;

use admin_base::agent_state::owned;
use admin_base::dates::Date;
use admin_base::{complexity, exit};
use anyhow::Context;
use cib_model::{STORED, is_password_name, redaction, section};
use cib_xml::{Doc, Node, NodeId, Style};
use crm_api::Info;
use crm_procedures::claims::Claims;
use crm_procedures::registry;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::configure::secrets::secrets_in;
use crate::recovery::expected_data::close_creation_orders;
use crate::shared::corosync_conf::{CONF, running_conf};
use crate::shared::edit::refusal;
use crate::syntax::replace::{CLUSTER_MAINTAINED_OPTIONS, with_file};
use crate::{Cluster, ErrorKind, now_ms};

const FORMAT: u64 = 1;

/// A backup of a cluster.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Backup {
    /// The format version, 1.
    pub systole_backup: u64,
    /// The cluster's name.
    pub cluster: String,
    /// The time of the backup, in milliseconds since the epoch.
    pub at_ms: u64,
    /// The CIB without its status, as XML.
    pub cib: String,
    /// The text of `corosync.conf`.
    pub corosync_conf: String,
    /// Keys and secrets. Only root can save and restore them, on the command line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub private: Option<Private>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Private {
    /// The cluster's key, in Base64.
    pub key: Option<String>,
    /// The key for remote nodes and bundles, in Base64.
    pub remote_key: Option<String>,
    pub secrets: Vec<crm_api::secret::Change>,
}

impl Backup {
    /// A backup without keys and secrets.
    ///
    /// # Errors
    /// If the user cannot read the whole configuration.
    pub fn of(cluster: &mut Cluster) -> anyhow::Result<Backup> {
        // The daemon refuses this to users whose CIB is filtered by ACLs.
        cluster
            .membership()
            .context("a backup needs a running cluster and access to its whole configuration")?;
        let mut cib = cluster.cib()?;
        let status = cib.root().child("status").into_iter().flat_map(Node::children);
        let procedures = crm_procedures::record::blocks(&cib).map(|(_, block)| block);
        let records = procedures.chain(crm_procedures::reboot::record::block(&cib));
        let transient: Vec<NodeId> = status.chain(records).map(Node::id).collect();
        transient.into_iter().for_each(|element| cib.detach(element));
        Ok(Backup {
            systole_backup: FORMAT,
            cluster: cluster.info()?.cluster,
            at_ms: now_ms(),
            cib: cib.root().to_xml(Style::Pretty),
            corosync_conf: running_conf(&cluster.info()?)?.0,
            private: None,
        })
    }

    /// # Errors
    /// If the text is not a complete backup in a known format.
    pub fn parse(text: &str) -> anyhow::Result<Backup> {
        let parse = || {
            complexity::check_json(text.as_bytes()).map_err(anyhow::Error::msg)?;
            let json: serde_json::Value = serde_json::from_str(text)?;
            let format = json["systole_backup"].as_u64().context("it has no format version")?;
            anyhow::ensure!(
                format == FORMAT,
                "it has format {format}, which needs a newer release of Systole"
            );
            let backup: Backup = serde_json::from_value(json)?;

            complexity::check_configuration(backup.cib.as_bytes()).map_err(anyhow::Error::msg)?;
            anyhow::ensure!(
                backup.corosync_conf.len() as u64 <= common_fs::SETTINGS_MAX,
                "its corosync.conf is too large"
            );
            let cib = Doc::parse(&backup.cib).context("its CIB is damaged")?;
            section(cib.root(), "resources").context("its CIB has no resources section")?;
            membership_conf::parse_named("its corosync.conf", &backup.corosync_conf)?;
            let mut secrets = backup.private.iter().flat_map(|private| &private.secrets);
            secrets.try_for_each(|secret| secret.check()).map_err(anyhow::Error::msg)?;
            Ok(backup)
        };
        parse().map_err(|error| {
            let remedy =
                "use a file from 'systole cluster backup'; for XML or text, use 'systole apply'";
            refusal(exit::DATAERR, format!("the backup cannot be read: {error:#}; {remedy}"))
        })
    }

    pub fn to_text(&self) -> String {
        serde_json::to_string_pretty(self).expect("all keys are strings") + "\n"
    }

    /// The live CIB with this backup's configuration. The caller preserves the agents' state.
    ///
    /// # Errors
    /// Without `force`, if the backup is from another cluster, a procedure is in progress, or agents must
    /// rebuild their state while a node is offline.
    pub fn configuration(&self, live: &Doc, info: &Info, force: bool) -> anyhow::Result<Doc> {
        let mut saved = Doc::parse(&self.cib)?;
        if let Some(reason) = self.risk(&saved, live, info).filter(|_| !force) {
            return Err(crate::writing::disruption::refused(&reason));
        }
        // A new cluster has the latest schema, in which some old syntax is invalid.
        if let (Some(from), Some(to)) =
            (saved.root().attr("validate-with"), live.root().attr("validate-with"))
            && from != to
            && cib_schema::compare_names(from, to).is_lt()
        {
            let invalid = |error| {
                ErrorKind::Invalid.error(format!("cannot upgrade the backup's CIB: {error}"))
            };
            cib_schema::upgrade(&mut saved, Some(to)).map_err(invalid)?;
        }
        adopt_maintained(&mut saved, live);
        let mut after = with_file(live, &saved)?;
        adopt_applications(&mut after, &saved);
        // Even a database without a record in the backup has probably been created since.
        close_creation_orders(&mut after, |id| !database_workload::database::has_record(live, id));
        // Unlike a file for `apply`, a backup is complete: optional sections that it lacks are deleted.
        let sections = after.root().child("configuration").into_iter().flat_map(Node::children);
        let added = sections.filter(|added| section(saved.root(), added.name()).is_none());
        added.map(Node::id).collect::<Vec<_>>().into_iter().for_each(|added| after.detach(added));
        Ok(after)
    }

    fn risk(&self, saved: &Doc, live: &Doc, info: &Info) -> Option<String> {
        if self.cluster != info.cluster {
            return Some(format!(
                "the backup is from the cluster {}, but this is {}",
                self.cluster, info.cluster
            ));
        }
        if let Some(conflict) = registry::conflict(
            workloads_list::ALL,
            live,
            Date::now().time(),
            &Claims::exclusive(),
            None,
        ) {
            return Some(conflict.reason);
        }

        let offline = info.nodes.iter().filter(|(_, _, is_member)| !is_member);
        let offline = Vec::from_iter(offline.map(|(_, name, _)| name.as_str()));
        if offline.is_empty() || owned(&[saved]).is_subset(&owned(&[live])) {
            return None;
        }
        Some(format!(
            "resource agents must find out again which replica has the latest data, so start {} first. For nodes that \
             will never return, run 'systole node abandon' before the restore, and again after it",
            offline.join(" and ")
        ))
    }

    /// Says which keys and passwords the backup has, and which it lacks.
    pub fn describe_secrets(&self) -> String {
        if self.private.is_some() {
            return "It includes the keys and secrets: store it like a root password.".to_owned();
        }
        let Ok(cib) = Doc::parse(&self.cib) else { return String::new() };

        let mut text = "Keys and stored secrets are not included; see --with-secrets.".to_owned();
        let stored = secrets_in(&cib);
        let owners = BTreeSet::from_iter(stored.iter().map(|place| place.resource()));
        if !owners.is_empty() {
            let owners = Vec::from_iter(owners).join(", ");
            text += &format!(" If all nodes are lost, you must set the secrets of {owners} again.");
        }

        let owners = with_passwords(&cib);
        if !owners.is_empty() {
            let owners = Vec::from_iter(owners).join(", ");
            text += &format!(
                " It does contain the passwords that are in the CIB, of {owners}: keep it private."
            );
        }
        text
    }

    /// Warnings about the parts that an unprivileged process cannot restore.
    pub fn needs_root(&self) -> Vec<String> {
        let has_secrets = Doc::parse(&self.cib).is_ok_and(|cib| !secrets_in(&cib).is_empty());
        let is_same = common_fs::read(Path::new(CONF)).is_ok_and(|text| text == self.corosync_conf);
        let parts = [
            (!is_same, "corosync.conf differs and is"),
            (has_secrets, "The values of secrets are"),
        ];
        let parts = parts.into_iter().filter(|(applies, _)| *applies);
        parts
            .map(|(_, what)| {
                format!("{what} not restored; that needs 'systole cluster restore' as root")
            })
            .collect()
    }
}

/// The resources and other entries of a configuration that contain a password.
fn with_passwords(cib: &Doc) -> BTreeSet<&str> {
    let mut owners = BTreeSet::new();
    for element in cib.root().descendants() {
        let name = element.attr("name").filter(|name| is_password_name(name)).unwrap_or_default();
        let has_password = element.attrs().any(|(attribute, value)| {
            let name = if attribute == "value" { name } else { "" };
            !value.is_empty() && value != STORED && redaction::value(name, value) != value
        });
        if !has_password {
            continue;
        }

        let is_part =
            |node: &Node<'_>| node.name() == "nvpair" || node.name().ends_with("_attributes");
        let mut upwards = std::iter::successors(Some(element), |node| node.parent());
        let owner = upwards.find(|node| !is_part(node) && node.attr("id").is_some());
        owners.insert(owner.and_then(|owner| owner.attr("id")).unwrap_or("the defaults"));
    }
    owners
}

/// Takes the revisions of applications from a backup. Those of other applications stay, because they tell which
/// nodes have their data.
fn adopt_applications(after: &mut Doc, saved: &Doc) {
    use application_workload::application::history::blocks;

    let Some(options) = section(after.root(), "crm_config").map(Node::id) else { return };
    for (name, block) in blocks(saved) {
        let live = blocks(after).find(|(own, _)| *own == name).map(|(_, live)| live.id());
        let copy = after.copy_detached(block);
        after.attach(options, copy, live);
        if let Some(live) = live {
            after.detach(live);
        }
    }
}

/// Replaces what the cluster maintains: some options, and the list of cluster nodes. A removed node that
/// reappeared in that list would be fenced.
fn adopt_maintained(saved: &mut Doc, live: &Doc) {
    let options = |cib: &Doc| -> Vec<(NodeId, String, String)> {
        let pairs = section(cib.root(), "crm_config").into_iter().flat_map(Node::descendants);
        let pairs = pairs.filter_map(|p| {
            Some((p.id(), p.attr("name")?.to_owned(), p.attr("value")?.to_owned()))
        });
        pairs.filter(|(_, name, _)| CLUSTER_MAINTAINED_OPTIONS.contains(&name.as_str())).collect()
    };
    for (pair, name, _) in options(saved) {
        match options(live).iter().find(|option| option.1 == name) {
            Some((_, _, value)) => saved.set_attr(pair, "value", value),
            None => saved.detach(pair),
        }
    }
    let Some(list) = section(saved.root(), "nodes").map(Node::id) else { return };
    let is_member = |node: &Node<'_>| node.attr("type") != Some("remote");
    let mut present: Vec<Node<'_>> = section(live.root(), "nodes")
        .into_iter()
        .flat_map(Node::children)
        .filter(is_member)
        .collect();
    for node in saved.node(list).children().filter(is_member).map(Node::id).collect::<Vec<_>>() {
        match present.iter().position(|live| live.attr("uname") == saved.node(node).attr("uname")) {
            Some(at) => {
                saved.set_attr(node, "id", present.remove(at).attr("id").unwrap_or_default())
            }
            None => saved.detach(node),
        }
    }
    present.into_iter().for_each(|node| _ = saved.append_copy(list, node));
}

#[cfg(test)]
mod tests {
    use crm_api::secret::Place;

    use super::*;

    /// Format 1, which every later release must read.
    const SAVED: &str = include_str!("../../tests/backup-1.json");
    const LIVE: &str = "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0'><configuration>\
        <crm_config/><nodes><node id='1' uname='a'/><node id='3' uname='added'/></nodes><resources/>\
        <constraints/><tags/></configuration><status/></cib>";

    fn restored(cluster: &str, is_online: bool) -> anyhow::Result<Doc> {
        let nodes = vec![(membership_base::NodeId(3), "added".to_owned(), is_online)];
        let info = Info { cluster: cluster.to_owned(), nodes, ..Info::default() };
        Backup::parse(SAVED)?.configuration(&Doc::parse(LIVE)?, &info, false)
    }

    #[test]
    fn an_old_schema_is_upgraded_and_the_node_list_is_kept() {
        let cib = restored("site", true).unwrap();
        assert_eq!(crate::writing::preview::schema_problems(&cib), [""; 0]);
        assert_eq!(secrets_in(&cib), [Place::new("db", "password").unwrap()].into());
        let xml = cib.root().to_xml(Style::Compact);
        assert!(
            ["\"added\"", "\"rack\"", "promotable"].iter().all(|part| xml.contains(part)),
            "{xml}"
        );
        assert!(!["removed", "<tags", "dc-version"].iter().any(|part| xml.contains(part)), "{xml}");
    }

    #[test]
    fn risky_restores_are_refused() {
        assert!(restored("other", true).unwrap_err().to_string().contains("from the cluster site"));
        assert!(restored("site", false).unwrap_err().to_string().contains("start added first"));
    }

    #[test]
    fn damaged_and_newer_files_are_refused() {
        let cases = [
            (SAVED[..200].to_owned(), "line 5"),
            (SAVED.replace("backup\": 1", "backup\": 2"), "newer release"),
            (SAVED.replace("\"resource\": \"db\"", "\"resource\": \"../db\""), "not a valid name"),
            (LIVE.to_owned(), "systole apply"),
        ];
        for (text, expected) in cases {
            let error = Backup::parse(&text).err().unwrap().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}

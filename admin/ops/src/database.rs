//! Databases: a promotable clone of `ocf:systole:postgresql` with its addresses.

mod adopt;
mod check;
mod choices;
mod create;
mod follow;
mod operate;
mod own_blocks;
mod parameters;
mod pause;
mod ready;
mod restore;
mod settings;
mod status;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use admin_base::dates::Date;
use anyhow::anyhow;
use cib_xml::{Doc, Node};
use crm_failover::promotion::{self, Occasion};
use crm_procedures::claims::Claims;
use crm_procedures::database::Database;
use crm_procedures::registry;
use database_replication::{Record, Report, Reports, election, names};

use crate::edit::{pairs_of, unknown};
use crate::status::view_of;
use crate::{Cluster, ErrorKind, procedure, resource};

pub use create::{Created, New, create, delete};
pub use crm_procedures::kinds::Selection;
pub use database_replication::State as Activity;
pub use operate::{
    Promotion, check_switchover, plan_promotion, promote, rebuild, switchover, switchover_target,
};
pub use pause::{pause, resume};
pub use ready::wait_until_ready;
pub use restore::{KeptData, Restore, discard, discardable, kept_data};
pub use settings::{restart, set};
pub use status::{Archiver, Instance, Status, status};

const AGENT: &str = "ocf:systole:postgresql";
const POLL: Duration = Duration::from_millis(50);

/// Gets a line about each step of a command that takes a while.
pub type ProgressFn<'a> = &'a mut dyn FnMut(&str);

fn primitives(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    let all = resource::resources(cib).into_iter().flat_map(Node::descendants);
    all.filter(|element| element.name() == "primitive")
}

fn parameter(primitive: Node<'_>, name: &str) -> Option<String> {
    let pairs = pairs_of(primitive, "instance_attributes").into_iter();
    pairs.into_iter().find(|(known, _)| known == name).map(|(_, value)| value)
}

/// The names of all databases.
pub fn all(cib: &Doc) -> Vec<&str> {
    let is_database = |p: &Node<'_>| {
        p.attr("provider") == Some("systole") && p.attr("type") == Some("postgresql")
    };
    primitives(cib).filter(is_database).filter_map(|primitive| primitive.attr("id")).collect()
}

/// The primitive of the database with this name.
fn find<'a>(cib: &'a Doc, id: &str) -> anyhow::Result<Node<'a>> {
    let known = all(cib);
    if known.contains(&id) { resource::find(cib, id) } else { Err(unknown("database", id, &known)) }
}

/// The nodes that a database is configured for.
fn nodes_of(cluster: &mut Cluster, cib: &Doc, id: &str) -> anyhow::Result<Vec<String>> {
    if let Some(listed) = create::listed_nodes(cib, id) {
        return Ok(listed);
    }
    Ok(cluster.info()?.nodes.into_iter().map(|(_, name, _)| name).collect())
}

fn unsafe_refusal(reason: String) -> anyhow::Error {
    ErrorKind::Refused.error(format!("nothing was changed: {reason}"))
}

fn no_primary(id: &str) -> anyhow::Error {
    unsafe_refusal(format!("{id} has no primary; see 'systole database status {id}'"))
}

/// A database at one moment.
struct Snapshot {
    id: String,
    cib: Doc,
    record: Option<Record>,
    reports: Reports,
}

impl Snapshot {
    fn read(cluster: &mut Cluster, id: &str) -> anyhow::Result<Snapshot> {
        cluster.ensure_live()?;
        let cib = cluster.cib()?;
        find(&cib, id)?;
        let name = names::record(id);
        let text = cib.root().find_id(&name).and_then(|pair| pair.attr("value"));
        let record = text.map(str::parse).transpose();
        let record =
            record.map_err(|error| anyhow!("the property {name} cannot be read: {error}"))?;
        let reports = cluster.database_reports(id)?;
        Ok(Snapshot { id: id.to_owned(), cib, record, reports })
    }

    /// The procedures' view, in which only the instances that report count as configured.
    fn database(&self) -> Database {
        Database::read(&self.cib, &self.id, self.reports.len(), self.reports.clone())
    }

    fn ensure_not_paused(&self) -> anyhow::Result<()> {
        self.database().ensure_not_paused().map_err(procedure::error)
    }

    fn ensure_supports(&self, feature: &str) -> anyhow::Result<()> {
        self.database().ensure_supports(feature).map_err(procedure::error)
    }

    fn ensure_unclaimed(&self) -> anyhow::Result<()> {
        let claims = Claims::on_resources([&self.id]);
        match registry::conflict(&self.cib, Date::now().time(), &claims, None) {
            Some(conflict) => Err(unsafe_refusal(conflict.reason)),
            None => Ok(()),
        }
    }

    /// The node that accepts writes, and its report.
    fn primary(&self) -> Option<(&str, &Report)> {
        let record = self.record.as_ref()?;
        Some((&record.primary, election::running_primary(record, &self.reports)?))
    }

    /// The standbys that the cluster would not promote, each with the reason.
    fn barred(&self, occasion: Occasion) -> BTreeMap<String, String> {
        let mut barred = self.database().barred;
        barred.extend(promotion::barred(&view_of(self.cib.clone()), &self.id, occasion));
        barred
    }

    /// The report of a node that a command names.
    fn report(&self, node: &str) -> anyhow::Result<&Report> {
        self.reports.get(node).ok_or_else(|| {
            let running = Vec::from_iter(self.reports.keys().cloned()).join(", ");
            let running = if running.is_empty() { "no node" } else { &running };
            let why =
                self.absence(node).map(|state| format!(", which is {state}")).unwrap_or_default();
            ErrorKind::NotFound
                .error(format!("{} has no instance on {node}{why}; it runs on {running}", self.id))
        })
    }

    /// The state of a node, if it explains why no instance runs there.
    fn absence(&self, node: &str) -> Option<&'static str> {
        let view = view_of(self.cib.clone());
        let node = view.nodes.iter().find(|known| *known.name == *node)?;
        let states = [(!node.online, "offline"), (node.standby, "in standby")];
        states.into_iter().find(|(holds, _)| *holds).map(|(_, state)| state)
    }

    /// All reported problems, for a message.
    fn problems(&self) -> Vec<String> {
        let problem = |(node, report): (&String, &Report)| {
            Some(format!("{node}: {}", report.problem.as_ref()?))
        };
        self.reports.iter().filter_map(problem).collect()
    }
}

/// The values of a node attribute, by node.
fn attributes(cluster: &mut Cluster, name: String) -> anyhow::Result<Vec<(String, String)>> {
    let found = cluster.attributes(Some(name), None)?;
    Ok(found.into_iter().map(|(_, node, value)| (node, value)).collect())
}

fn request_on_member(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    request: database_replication::Request,
) -> anyhow::Result<()> {
    cluster.ask(crm_procedures::database::request(id, node, request)).map(drop)
}

/// Polls a database until `is_done`. The error of a timeout begins with `what`.
fn wait(
    cluster: &mut Cluster,
    id: &str,
    (what, timeout): (&str, Duration),
    mut is_done: impl FnMut(&Snapshot) -> anyhow::Result<bool>,
) -> anyhow::Result<Snapshot> {
    let began = Instant::now();
    loop {
        let snapshot = Snapshot::read(cluster, id)?;
        if is_done(&snapshot)? {
            return Ok(snapshot);
        }
        if began.elapsed() >= timeout {
            let problems: String =
                snapshot.problems().iter().map(|text| format!("; {text}")).collect();
            let reason = format!(
                "{what} within {} s{problems}; see 'systole database status {id}'",
                timeout.as_secs()
            );
            return Err(ErrorKind::Timeout.error(reason));
        }
        std::thread::sleep(POLL.max(began.elapsed() / 20).min(Duration::from_secs(1)));
    }
}

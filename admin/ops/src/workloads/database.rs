//! Databases: a promotable clone of `ocf:systole:postgresql` with its addresses.

mod access_rules;
mod adopt;
pub(crate) mod check;
mod choices;
mod create;
mod difference;
mod follow;
mod missing_data;
mod operate;
mod own_blocks;
mod parameters;
mod pause;
mod ready;
mod reload;
mod request;
mod restore;
mod settings;
mod shadows;
mod status;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use admin_base::dates::Date;
use anyhow::bail;
use cib_xml::{Doc, Node};
use common_text::command;
use crm_health::ClusterState;
use crm_health::failover::promotion;
use crm_procedures::claims::Claims;
use crm_procedures::registry;
use database_replication::{Record, Report, names};
use database_workload::database::Database;
use database_workload::{Postgresql, Refusals};

use crate::configure::resource;
use crate::shared::edit::unknown;
use crate::state::facts;
use crate::writing::procedure;
use crate::{Cluster, ErrorKind};

pub use create::{create, delete};
pub use database_replication::Position;
pub use database_replication::State as Activity;
pub use database_workload::Selection;
pub use difference::Difference;
pub use follow::{Source, follow};
pub use missing_data::Initialization;
pub use operate::{
    check_switchover, plan_promotion, plan_promotion_at, promote, promote_as_planned, rebuild,
    switchover, switchover_target, switchover_with_progress,
};
pub use pause::{pause, resume};
pub use ready::{wait_until_ready, wait_until_serving};
pub use reload::{reload, settings_without_effect};
pub use request::{Created, New};
pub use restore::{KeptData, Restore, discard, discardable, kept_data};
pub use settings::{preview_set, restart, set, warnings_about};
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
    cib_model::parameter(primitive, name).map(str::to_owned)
}

/// The names of all databases.
pub fn all(cib: &Doc) -> Vec<&str> {
    database_workload::databases(cib).map(|(id, _)| id).collect()
}

/// The primitive of the database with this name.
fn find<'a>(cib: &'a Doc, id: &str) -> anyhow::Result<Node<'a>> {
    let known = all(cib);
    if known.contains(&id) { resource::find(cib, id) } else { Err(unknown("database", id, &known)) }
}

/// The nodes that a database is configured for.
fn nodes_of(cluster: &mut Cluster, cib: &Doc, id: &str) -> anyhow::Result<Vec<String>> {
    if let Some(listed) = database_workload::needs::listed_nodes(cib, id) {
        return Ok(listed);
    }
    Ok(cluster.info()?.nodes.into_iter().map(|(_, name, _)| name).collect())
}

fn unsafe_refusal(reason: String) -> anyhow::Error {
    ErrorKind::Refused.error(format!("nothing was changed: {reason}"))
}

fn no_primary(id: &str) -> anyhow::Error {
    unsafe_refusal(format!(
        "{id} has no primary; see {}",
        command!("systole database status {}", id)
    ))
}

/// A database at one moment.
struct Snapshot {
    id: String,
    cib: Arc<Doc>,
    cluster: ClusterState,
    database: Database,
}

impl Snapshot {
    fn read(cluster: &mut Cluster, id: &str) -> anyhow::Result<Snapshot> {
        cluster.ensure_live()?;
        let cib = cluster.cib()?;
        find(&cib, id)?;
        let name = names::record(id);
        if let Some(text) = cib.root().find_id(&name).and_then(|pair| pair.attr("value"))
            && let Err(error) = text.parse::<Record>()
        {
            bail!("the property {name} cannot be read: {error}");
        }

        // The facts would omit reports that the user may not read, and the database would seem to be stopped.
        let reports = cluster.reports(&Postgresql, id)?;
        let mut facts = facts::with_cib(cluster, cib)?;
        facts.reports.insert(id.to_owned(), reports);
        facts::add_prospects(cluster, &mut facts)?;

        let cluster = ClusterState::of(workloads_list::ALL, facts);
        let database = database_workload::database::read(&cluster.cib, &cluster.replicated(id));
        Ok(Snapshot { id: id.to_owned(), cib: Arc::clone(&cluster.cib), cluster, database })
    }

    fn ensure_not_paused(&self) -> anyhow::Result<()> {
        self.database.ensure_not_paused().map_err(procedure::error)
    }

    fn ensure_unclaimed(&self) -> anyhow::Result<()> {
        let claims = Claims::on_resources([&self.id]);
        match registry::conflict(workloads_list::ALL, &self.cib, Date::now().time(), &claims, None)
        {
            Some(conflict) => Err(unsafe_refusal(conflict.reason)),
            None => Ok(()),
        }
    }

    /// The node that accepts writes, and its report.
    fn primary(&self) -> Option<(&str, &Report)> {
        self.database.primary()
    }

    /// The standbys that a switchover would not promote, each with the reason.
    fn barred(&self) -> BTreeMap<String, String> {
        let mut barred = self.database.barred.clone();
        barred.extend(promotion::barred_from_switchover(&self.cluster, &self.id));
        barred
    }

    /// The report of a node that a command names.
    fn report(&self, node: &str) -> anyhow::Result<&Report> {
        self.database.reports.get(node).ok_or_else(|| {
            let running = Vec::from_iter(self.database.reports.keys().cloned()).join(", ");
            let running = if running.is_empty() { "no node" } else { &running };
            let why =
                self.absence(node).map(|state| format!(", which is {state}")).unwrap_or_default();
            ErrorKind::NotFound
                .error(format!("{} has no instance on {node}{why}; it runs on {running}", self.id))
        })
    }

    /// The state of a node, if it explains why no instance runs there.
    fn absence(&self, node: &str) -> Option<&'static str> {
        let node = self.cluster.view.nodes.iter().find(|known| *known.name == *node)?;
        let states = [(!node.online, "offline"), (node.standby, "in standby")];
        states.into_iter().find(|(holds, _)| *holds).map(|(_, state)| state)
    }

    /// All reported problems, for a message.
    fn problems(&self) -> Vec<String> {
        let problem = |(node, report): (&String, &Report)| {
            Some(format!("{node}: {}", report.problem.as_ref()?))
        };
        self.database.reports.iter().filter_map(problem).collect()
    }
}

fn request_on_member(
    cluster: &mut Cluster,
    id: &str,
    node: &str,
    request: database_replication::Request,
) -> anyhow::Result<()> {
    cluster.ask(database_workload::database::request(id, node, request)).map(drop)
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
                "{what} within {} s{problems}; see {}",
                timeout.as_secs(),
                command!("systole database status {}", id)
            );
            return Err(ErrorKind::Timeout.error(reason));
        }
        std::thread::sleep(POLL.max(began.elapsed() / 20).min(Duration::from_secs(1)));
    }
}

/// A promotion that an operator has asked for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Promotion {
    /// The node to promote.
    pub node: String,
    /// What may be lost; `None` for nothing.
    pub loss: Option<String>,
}

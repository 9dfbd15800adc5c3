//! The state of a database, and what would happen if its primary failed.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::redaction;
use cib_xml::Node;
use common_text::command;
use crm_health::failover::promotion;
use crm_health::forecast::{Effort, Event, Forecast, Kind, Need, Outcome};
use crm_service::{Problem, Service};
use database_replication::{Backlog, Durability, OUTSIDE, Record, Report, State, election, list};
use database_workload::database::Database;
use serde::Serialize;
use utoipa::ToSchema;

use super::request::PORT;
use super::{Snapshot, create, find, nodes_of, parameter, primitives};
use crate::Cluster;

/// A database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = Database)]
pub struct Status {
    /// The database name.
    pub id: String,
    /// The address of the primary.
    pub address: Option<String>,
    /// The address of a standby.
    pub read_address: Option<String>,
    /// The TCP port.
    pub port: u16,
    /// `strict`, `degrade` or `async`.
    pub durability: String,
    /// A description of the durability guarantee.
    pub guarantee: String,
    /// The node that accepts writes.
    pub primary: Option<String>,
    /// The latest timeline.
    pub timeline: Option<u32>,
    /// Whether another node would take over now: it has the data, and the fence and the quorum allow it.
    pub can_fail_over: bool,
    /// What would happen if the primary failed now, or why there is no primary.
    pub outlook: String,
    /// Whether the servers are left to the operator.
    pub paused: bool,
    /// The outside primary that the database follows, as libpq keywords.
    pub follows: Option<String>,
    /// The primary's archiver, if it archives WAL.
    pub archiver: Option<Archiver>,
    /// What a change of the primary would lose, or that this is unknown.
    pub risks: Vec<Problem>,
    /// The settings of `database set` that the primary has accepted; `None` if no server tells.
    pub settings: Option<BTreeMap<String, String>>,
    /// The primary's rules for logins, in their order and without their options; `None` if no server tells.
    pub access_rules: Option<Vec<String>>,
    /// One instance per node.
    pub instances: Vec<Instance>,
}

/// The state of a primary's WAL archiving.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = DatabaseArchiver)]
pub struct Archiver {
    /// Whether WAL is not being archived, or the archive may have a gap.
    pub failing: bool,
    /// The latest archived file.
    pub last_file: Option<String>,
    /// When it was archived, in seconds since the epoch.
    pub last_s: Option<i64>,
    /// The number of files that await archiving.
    pub pending: usize,
}

/// A database instance on one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = DatabaseInstance)]
pub struct Instance {
    /// The node.
    pub node: String,
    /// `primary`, `standby`, `stopped`, or `unknown` on a node that is lost or in another partition.
    pub role: String,
    /// Such as `streaming` or `copying`.
    pub state: String,
    /// What `role` and `state` describe; `None` if the instance is stopped or unknown.
    #[serde(skip)]
    pub activity: Option<State>,
    /// The instance's timeline.
    pub timeline: Option<u32>,
    /// WAL not yet flushed or replayed, in bytes.
    pub lag_bytes: Option<u64>,
    /// How long the replay of a large lag would take, in seconds.
    pub replay_s: Option<u64>,
    /// By how many bytes per second that lag shrinks; negative if it grows.
    pub lag_shrinks_by: Option<i64>,
    /// Whether the instance's acknowledgements count towards commits.
    pub synchronous: bool,
    /// Settings that take effect with a restart.
    pub pending_restart: Vec<String>,
    /// The progress of a copy, in percent.
    pub copy_progress: Option<u8>,
    /// What is special about the instance, such as `never promoted`.
    pub special: Vec<String>,
    /// The standby that it streams from, if it does not stream from the primary.
    pub upstream: Option<String>,
    /// Why it could not serve the primary's clients as the primary does.
    pub unready: Option<String>,
    /// The directories with data that restores and rebuilds have moved aside.
    pub kept_data: Vec<String>,
    /// A persistent problem and its remedy.
    pub problem: Option<String>,
}

/// The state of the database `id`.
///
/// # Errors
/// If there is none, or the cluster cannot be asked.
pub fn status(cluster: &mut Cluster, id: &str) -> anyhow::Result<Status> {
    let snapshot = Snapshot::read(cluster, id)?;
    let database = &snapshot.database;
    let primitive = find(&snapshot.cib, id)?;
    let mut nodes = nodes_of(cluster, &snapshot.cib, id)?;
    nodes.extend(
        snapshot
            .database
            .reports
            .keys()
            .filter(|node| !nodes.contains(node))
            .cloned()
            .collect::<Vec<_>>(),
    );
    let durability = database.durability;
    let address = |id: String| {
        let is_it = |primitive: &Node<'_>| primitive.attr("id") == Some(&id);
        primitives(&snapshot.cib).find(is_it).and_then(|vip| parameter(vip, "ip"))
    };
    let (can_fail_over, outlook) = outlook(&snapshot);
    let source = parameter(primitive, "follow").filter(|_| database.follows_outside);
    let leading = match snapshot.primary() {
        Some((_, primary)) => Some(primary),
        None => database.reports.values().find(|report| report.details.access_rules.is_some()),
    };
    Ok(Status {
        id: id.to_owned(),
        address: address(create::address_id(id)),
        read_address: address(create::read_address_id(id)),
        port: parameter(primitive, "port").and_then(|text| text.parse().ok()).unwrap_or(PORT),
        durability: durability.name().to_owned(),
        guarantee: guarantee(durability, database.instances).to_owned(),
        primary: snapshot.primary().map(|(node, _)| node.to_owned()),
        timeline: snapshot.database.record.as_ref().map(|record| record.timeline),
        can_fail_over,
        outlook,
        paused: database.is_paused,
        follows: source.map(|text| redaction::value("follow", &text)),
        archiver: snapshot.primary().and_then(|(_, primary)| archiver(primary)),
        risks: database.risks(),
        settings: leading.and_then(|report| settings_in_effect(primitive, report)),
        access_rules: leading.and_then(|report| report.details.access_rules.clone()),
        instances: nodes.into_iter().map(|node| instance(&snapshot, database, node)).collect(),
    })
}

/// `None` if the server has refused the configured settings, or ACLs hide them.
fn settings_in_effect(primitive: Node<'_>, report: &Report) -> Option<BTreeMap<String, String>> {
    let details = &report.details;
    let is_hidden = details.hba_digest.is_none() && parameter(primitive, "settings").is_none();
    if details.settings_error.is_some() || is_hidden {
        return None;
    }

    let mut settings = BTreeMap::new();
    for (name, value) in list::settings(&details.settings).ok()? {
        if !details.overridden.contains(&name) {
            let value = redaction::value(&name, &value);
            settings.insert(name, value);
        }
    }
    Some(settings)
}

fn archiver(primary: &Report) -> Option<Archiver> {
    let archiving = primary.details.archiving.as_ref()?;
    Some(Archiver {
        failing: primary.details.is_archive_failing,
        last_file: archiving.last_file.clone(),
        last_s: archiving.last_s,
        pending: archiving.pending,
    })
}

fn guarantee(durability: Durability, nodes: usize) -> &'static str {
    match durability {
        Durability::Strict if nodes < 2 => {
            "commits are on one disk until a second node has a standby"
        }
        Durability::Strict if nodes == 2 => {
            "every commit is on two nodes, and writes stop while either node is down"
        }
        Durability::Strict => {
            "every commit is on a standby too, and writes stop while none is streaming"
        }
        Durability::Degrade => {
            "while no standby is streaming, commits are only on the primary, and there is no failover"
        }
        Durability::Async => {
            "commits do not wait for a standby, and a failover may lose the latest ones"
        }
    }
}

fn instance(snapshot: &Snapshot, database: &Database, node: String) -> Instance {
    let report = snapshot.database.reports.get(&node);
    let role = match report.map(|report| report.state) {
        None if snapshot.cluster.is_out_of_sight(&node) => "unknown",
        None => "stopped",
        Some(State::Primary) => "primary",
        Some(_) => "standby",
    };
    let counts = |record: &Record| record.quorum.copies > 0 && record.quorum.voters.contains(&node);
    let details = report.map(|report| report.details.clone()).unwrap_or_default();
    let is_primary = |name: &String| {
        name == OUTSIDE
            || snapshot.database.record.as_ref().is_some_and(|record| record.primary == *name)
    };
    Instance {
        role: role.to_owned(),
        activity: report.map(|report| report.state),
        state: report.map_or(role, |report| report.state.name()).to_owned(),
        timeline: report.and_then(|report| report.position).map(|position| position.timeline),
        lag_bytes: database.lag_of(&node),
        replay_s: database.backlog_of(&node).and_then(Backlog::replay_s),
        lag_shrinks_by: database.backlog_of(&node).and_then(Backlog::shrinks_by),
        synchronous: snapshot.database.record.as_ref().is_some_and(counts),
        pending_restart: details.pending_restart,
        copy_progress: details.progress,
        special: database.members.describe(&node),
        upstream: details.upstream.filter(|upstream| !is_primary(upstream)),
        unready: report.and_then(|report| report.unready.clone()),
        kept_data: details.kept_data,
        problem: match report {
            Some(report) => report.problem.clone(),
            None => why_stopped(snapshot, &node),
        },
        node,
    }
}

fn why_stopped(snapshot: &Snapshot, node: &str) -> Option<String> {
    if snapshot.cluster.is_out_of_sight(node) {
        return Some("the node cannot be reached from here".to_owned());
    }
    if let Some(state) = snapshot.absence(node) {
        return Some(format!("the node is {state}"));
    }

    let view = &snapshot.cluster.view;
    let start = format!("{}_start_0", snapshot.id);
    let failed = view
        .failed
        .iter()
        .find(|failed| *view.nodes[failed.node].name == *node && failed.op.key() == Some(&start))?;
    let reason = failed.op.exit_reason().filter(|reason| !reason.is_empty());
    Some(format!("its start failed: {}", reason.unwrap_or("see 'systole status'")))
}

fn outlook(snapshot: &Snapshot) -> (bool, String) {
    let Snapshot { id, cluster, database, .. } = snapshot;
    if database.is_paused {
        let text = format!(
            "The database is paused: no server is restarted or promoted until {}.",
            command!("systole database resume {}", id)
        );
        return (false, text);
    }
    if database.follows_outside {
        let text = format!(
            "The database follows an outside primary, and accepts no writes until {}.",
            command!("systole database promote {}", id)
        );
        return (false, text);
    }
    if cluster.is_cut_off() && database.primary().is_none() {
        let text = "The state is unknown: this node has no quorum, and the primary may run in another partition.";
        return (false, text.to_owned());
    }
    if database.awaits_data() {
        if let Some((paths, _)) = database.moved_data() {
            let text = format!(
                "The database waits: {}; 'systole health' names the remedy.",
                paths.describe()
            );
            return (false, text);
        }
        return (
            false,
            "No node has the data of the database; 'systole health' names the remedies.".to_owned(),
        );
    }
    let (Some(record), Some(service)) = (&database.record, cluster.service(id)) else {
        return (false, "The database has not been created yet.".to_owned());
    };

    let Some(primary) = service.primary() else {
        return (false, without_primary(snapshot, service, record));
    };

    let forecast = Forecast::new(cluster, Effort::THOROUGH);
    let after = |kind| forecast.after(&[Event::loss(kind, [primary])]).outcome_of(id).cloned();
    let switched_off = after(Kind::SwitchedOff);
    let (is_recovered, mut text) = describe(snapshot, service, record, switched_off.as_ref());

    // An obstacle that has just been named is no difference between the two failures.
    if is_recovered && let Some(Outcome::StaysDown(cause)) = after(Kind::LostPower) {
        match switched_off {
            Some(Outcome::StaysDown(named)) if named.need == cause.need => {}
            Some(Outcome::StaysDown(_)) => {
                text +=
                    &format!(" If {primary} loses all power, none takes over: {}.", cause.reason);
            }
            _ => text += &format!(" But not if {primary} loses all power: {}.", cause.reason),
        }
    }
    (is_recovered, text)
}

fn without_primary(snapshot: &Snapshot, service: &Service, record: &Record) -> String {
    let Snapshot { id, cluster, database, .. } = snapshot;
    if database.reports.is_empty() {
        return format!("The database is stopped. Its last primary was {}.", record.primary);
    }

    let is_barred = |node: &String| !database.members.may_lead(node);
    if let Some(node) = database.reports.keys().next()
        && database.reports.keys().all(is_barred)
    {
        return format!(
            "There is no primary, and never_promote or delay names every running node. If no other node will return, \
             see {}.",
            command!("systole database promote {} --node {}", id, node)
        );
    }

    match (promotion::successors(cluster, service), election::outlook(record, &database.reports)) {
        (Ok(nodes), _) => format!(
            "There is no primary. {} can be promoted; see {} if this persists.",
            nodes.join(" or "),
            command!("systole explain {}", id)
        ),
        (Err(reason), Ok(_)) => {
            format!("There is no primary, and no node can be promoted yet: {reason}.")
        }
        (Err(_), Err(obstacle)) => format!(
            "There is no primary: {obstacle}. Restore that node, or see {}.",
            command!("systole database promote {} --node NODE", id)
        ),
    }
}

/// Whether a standby would be promoted after the loss of the primary, and the outcome in words.
fn describe(
    snapshot: &Snapshot,
    service: &Service,
    record: &Record,
    outcome: Option<&Outcome>,
) -> (bool, String) {
    let Snapshot { cluster, database, .. } = snapshot;
    let primary = &record.primary;
    let names = promotion::successors(cluster, service).unwrap_or_default().join(" or ");

    let loss = if record.is_async {
        "might lose the latest commits"
    } else if database.has_exempt_commits() {
        "might lose the latest of the commits that wait for no standby"
    } else if database.stakes().is_none() {
        "lose no commit that has waited for a standby"
    } else {
        "lose no acknowledged commit"
    };

    let standbys = &service.reporting() - &BTreeSet::from([primary.as_str()]);
    let replay = match service.replay_time(&standbys) {
        Some(time) if time.is_zero() => String::new(),
        Some(time) => format!(" Writes would wait about {} s for replay.", time.as_secs()),
        None => " Writes would wait for replay.".to_owned(),
    };
    let takeover = format!("If {primary} failed now, {names} would take over and {loss}.{replay}");

    match outcome {
        None => {
            (false, "The outlook is unknown: the cluster has not promoted the primary.".to_owned())
        }
        Some(Outcome::Unknown(cause)) => {
            (false, format!("The outlook is unknown: {}.", cause.reason))
        }
        Some(Outcome::StaysDown(cause)) if cause.need == Need::Standby => {
            (true, format!("{takeover} But {}.", cause.reason))
        }
        Some(Outcome::StaysDown(cause)) => {
            (false, format!("If {primary} failed now, no node would take over: {}.", cause.reason))
        }
        Some(Outcome::StaysUp | Outcome::Recovered(_) | Outcome::RecoveredWithLoss(..)) => {
            (true, takeover)
        }
    }
}

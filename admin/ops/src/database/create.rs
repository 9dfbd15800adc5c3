//! Creating and deleting a database with its addresses and constraints.

use std::fs::File;
use std::io::Read;
use std::time::Duration;

use admin_base::checks::Agents;
use anyhow::{Context, bail};
use cib_xml::{Doc, Node};
use crm_api::Request;
use crm_api::secret::{Change, MARK, Place, Secret};
use crm_procedures::kinds::{Adoption, Work};
use database_replication::{Durability, State, list, names};

use super::adopt::{self, AdoptedResource};
use super::{AGENT, ProgressFn, check, find, parameter, primitives, wait};
use crate::disruption::DisruptionPolicy;
use crate::edit::{self, difference, unknown, xml_id};
use crate::procedure::{self, Follower};
use crate::status::view_of;
use crate::transaction::Transaction;
use crate::{Cluster, ErrorKind, change, resource, settle, text};

pub(super) const PORT: u16 = 5432;
/// Clients in the nodes' own networks may log in with a password, unless other lines are given.
const HBA: &str = "host all all samenet scram-sha-256";
/// How long a deleted database may take to stop.
const STOP_TIME: Duration = Duration::from_secs(600);
const OPERATIONS: &str = "op start timeout=60s op stop timeout=120s op promote timeout=300s op demote timeout=120s \
                          op reload-agent timeout=60s op monitor interval=2s role=Promoted timeout=30s \
                          op monitor interval=5s role=Unpromoted timeout=30s meta failure-timeout=120s";

/// A database to create.
#[derive(Clone, Debug, Default)]
pub struct New {
    /// Its name.
    pub id: String,
    /// The address of the primary.
    pub address: String,
    /// The address of a standby.
    pub read_address: Option<String>,
    /// Its nodes. If there are none, it runs on all, including those that are added later.
    pub nodes: Vec<String>,
    /// Lines for `pg_hba.conf`.
    pub hba: Vec<String>,
    /// The data directory of a server to take over.
    pub adopt: Option<String>,
    /// Further parameters of the agent.
    pub params: Vec<(String, String)>,
    /// Do without fencing, and stop an adopted server despite holds and limits.
    pub force: bool,
}

/// The choices that were made for a new database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Created {
    /// Its port.
    pub port: u16,
    /// The major version of PostgreSQL.
    pub version: u32,
    /// Its first primary.
    pub primary: String,
    /// Its nodes.
    pub nodes: Vec<String>,
    /// Things that the user should know.
    pub warnings: Vec<String>,
}

pub(super) fn address_id(id: &str) -> String {
    format!("{id}-address")
}

pub(super) fn read_address_id(id: &str) -> String {
    format!("{id}-read-address")
}

fn nodes_id(id: &str) -> String {
    format!("{id}-nodes")
}

/// The nodes that the database was limited to.
pub(super) fn listed_nodes(cib: &Doc, id: &str) -> Option<Vec<String>> {
    let expressions = cib.root().find_id(&nodes_id(id))?.descendants();
    let named = expressions.filter(|element| element.attr("attribute") == Some("#uname"));
    let nodes: Vec<String> =
        named.filter_map(|element| Some(element.attr("value")?.to_owned())).collect();
    (!nodes.is_empty()).then_some(nodes)
}

fn get<'a>(params: &'a [(String, String)], name: &str) -> Option<&'a str> {
    params.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
}

/// Adds a parameter unless the user has given it.
fn default(params: &mut Vec<(String, String)>, name: &str, value: impl ToString) {
    if get(params, name).is_none() {
        params.push((name.to_owned(), value.to_string()));
    }
}

/// Checks all nodes, and then creates the database.
///
/// # Errors
/// All that speaks against it. Nothing is changed then.
pub fn create(
    cluster: &mut Cluster,
    new: &New,
    agents: &dyn Agents,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<Created> {
    cluster.ensure_live()?;
    let (cib, id) = (cluster.cib()?, new.id.as_str());
    let place = Place::new(id, "password").ok().filter(|_| xml_id(id) == id && !id.contains(':'));
    let place = place.ok_or_else(|| {
        ErrorKind::Usage.error(format!("'{id}' is not a valid name: use letters, digits and '-'"))
    })?;
    if cib.root().find_id(id).is_some() {
        return Err(ErrorKind::Exists.error(format!("'{id}' already exists: choose another name")));
    }
    let former = new.adopt.as_deref().and_then(|data_dir| AdoptedResource::find(&cib, data_dir));
    let mut params = new.params.clone();
    new.adopt.iter().for_each(|data_dir| default(&mut params, "data_dir", data_dir));
    former
        .iter()
        .flat_map(|former| &former.params)
        .for_each(|(name, value)| default(&mut params, name, value));
    if !new.hba.is_empty() || new.adopt.is_none() {
        default(
            &mut params,
            "hba",
            if new.hba.is_empty() { HBA.to_owned() } else { hba(&new.hba)? },
        );
    }
    let created = check_nodes(cluster, &cib, new, &mut params)?;
    if new.adopt.is_some() {
        default(&mut params, "adopt", true);
    }
    let plan = |cib: &Doc| {
        let mut params = params.clone();
        default(&mut params, "password", MARK);
        configured(cib, new, &params, former.as_ref())
    };
    change::preview(&cib, &plan(&cib)?, agents)
        .map_err(|error| ErrorKind::Invalid.error(error.to_string()))?;

    if get(&params, "password").is_none() {
        let value = Some(Secret::new(random_password()?).map_err(anyhow::Error::msg)?);
        if cluster.request_if_allowed(Request::KeepSecret(Change { place, value }))?.is_none() {
            let problem = "this node's daemon stores the replication password only for root: upgrade and \
                           restart it, or run the command as root";
            return Err(check::refuse(&[problem.to_owned()]));
        }
    }

    let cib = cluster.cib()?;
    let after = plan(&cib)?;
    let Some(former) = &former else {
        cluster.write(difference(&cib, &after))?;
        return Ok(created);
    };

    let work = Work::Adoption(Adoption::new(&former.top, id, &cib, &after));
    let policy = if new.force { DisruptionPolicy::Forced } else { DisruptionPolicy::NOW };
    let follower = Follower {
        is_enough: &|progress| progress.is_applied,
        ..Follower::to_the_end(on_progress)
    };
    procedure::run(cluster, work, policy, follower)?;
    Ok(created)
}

fn hba(lines: &[String]) -> anyhow::Result<String> {
    const KINDS: [&str; 6] =
        ["local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"];
    for line in lines {
        let words: Vec<&str> = line.split_whitespace().collect();
        let is_complete = words.first().is_some_and(|kind| {
            KINDS.contains(kind) && words.len() >= 4 + usize::from(*kind != "local")
        });
        if !is_complete || list::split(&format!("{line};end")).len() != 2 {
            let reason = format!("--hba {line:?} is not one line of pg_hba.conf, such as '{HBA}'");
            return Err(ErrorKind::Usage.error(reason));
        }
    }
    Ok(lines.join("; "))
}

/// Adds the parameters that follow from the nodes.
fn check_nodes(
    cluster: &mut Cluster,
    cib: &Doc,
    new: &New,
    params: &mut Vec<(String, String)>,
) -> anyhow::Result<Created> {
    let info = cluster.info()?;
    let known: Vec<&str> = info.nodes.iter().map(|(_, name, _)| name.as_str()).collect();
    if let Some(node) = new.nodes.iter().find(|node| !known.contains(&node.as_str())) {
        return Err(unknown("node", node, &known));
    }
    let chosen = || {
        info.nodes.iter().filter(|(_, name, _)| new.nodes.is_empty() || new.nodes.contains(name))
    };
    let nodes: Vec<String> = chosen().map(|(_, name, _)| name.clone()).collect();
    let online: Vec<String> =
        chosen().filter(|(.., is_member)| *is_member).map(|(_, name, _)| name.clone()).collect();
    let mut asked = params.clone();
    asked.retain(|(name, _)| name != "password");
    default(&mut asked, "password", "unused");
    let mut surveys = check::survey(cluster, &new.id, &online, &asked)?;
    let mut problems = if new.force || nodes.len() == 1 {
        Vec::new()
    } else {
        check::fencing(cluster, cib, &nodes)?
    };
    let offline = nodes.iter().filter(|node| !online.contains(node));
    problems.extend(
        offline.map(|node| {
            format!("{node}: the node is offline; start it, or exclude it with --nodes")
        }),
    );

    let view = view_of(cib.clone());
    let can_run = |node: &&String| {
        view.nodes.iter().any(|n| *n.name == ***node && !n.standby && !n.maintenance)
    };
    let first = online.iter().filter(can_run).min_by_key(|node| **node != info.name).cloned();
    let first =
        first.ok_or_else(|| "all of the database's nodes are in standby or maintenance".to_owned());
    let primary = match get(params, "initial_primary") {
        Some(node) if !online.iter().any(|known| known == node) => {
            Err(format!("initial_primary={node} is not one of the database's nodes"))
        }
        Some(node) => Ok(node.to_owned()),
        None if new.adopt.is_some() => adopt::source(&surveys, &info.name).map(str::to_owned),
        None => first,
    };
    let source = primary
        .as_ref()
        .ok()
        .filter(|_| new.adopt.is_some())
        .and_then(|node| surveys.get(node))
        .cloned();
    if let Some(source) = &source {
        // Nodes without data would otherwise use their newest version, and the default port.
        source.running_port.into_iter().for_each(|port| default(params, "port", port));
        source.running_port.into_iter().for_each(|port| default(&mut asked, "port", port));
        for (name, value) in &source.parameters {
            default(params, name, value);
            default(&mut asked, name, value);
        }
        default(&mut asked, "version", source.version);
        surveys = check::survey(cluster, &new.id, &online, &asked)?;
    }
    let given = get(params, "port").and_then(|port| port.parse().ok());
    let port = given.or_else(|| check::common_port(&surveys)).unwrap_or(PORT);
    problems.extend(check::problems(&surveys, port, source.as_ref()));
    let primary = match primary {
        Ok(primary) if problems.is_empty() => primary,
        result => return Err(check::refuse(&[problems, Vec::from_iter(result.err())].concat())),
    };
    let version = surveys.get(&primary).map_or(0, |survey| survey.version);
    default(params, "port", port);
    default(params, "version", version);
    default(params, "initial_primary", &primary);
    default(params, "durability", Durability::default_for(nodes.len()).name());
    let is_moved = given.is_none() && port != PORT;
    let warnings =
        is_moved.then(|| format!("another server uses port {PORT}, so the database uses {port}"));
    Ok(Created { port, version, primary, nodes, warnings: Vec::from_iter(warnings) })
}

fn random_password() -> anyhow::Result<String> {
    let mut bytes = [0; 24];
    File::open("/dev/urandom")
        .and_then(|mut source| source.read_exact(&mut bytes))
        .context("cannot generate a password")?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

/// The configuration with the database.
fn configured(
    cib: &Doc,
    new: &New,
    params: &[(String, String)],
    former: Option<&AdoptedResource>,
) -> anyhow::Result<Doc> {
    let New { id, nodes, .. } = new;
    let (clone, score) = (format!("{id}-clone"), names::score(id));
    let words =
        |text: &str| -> Vec<String> { text.split_whitespace().map(str::to_owned).collect() };
    let pairs = params.iter().map(|(name, value)| format!("{name}={value}"));
    let primitive =
        words(&format!("primitive {id} {AGENT}")).into_iter().chain(pairs).chain(words(OPERATIONS));
    // An inherited stickiness must not outweigh the promotion scores.
    let limit = if nodes.is_empty() { String::new() } else { format!("clone-max={}", nodes.len()) };
    let others: Vec<String> = nodes.iter().map(|node| format!("#uname ne {node}")).collect();
    let banned =
        if nodes.is_empty() { "#kind ne cluster".to_owned() } else { others.join(" and ") };
    let mut entries = vec![
        primitive.collect(),
        words(&format!("clone {clone} {id} meta promotable=true resource-stickiness=1 {limit}")),
        words(&format!(
            "location {} {clone} resource-discovery=never rule score=-INFINITY {banned}",
            nodes_id(id)
        )),
    ];
    let vip = |name: &str, ip: &str| {
        let start = words(&format!("primitive {name} ocf:systole:vip"))
            .into_iter()
            .chain([format!("ip={ip}")]);
        start.chain(words("tickle=true op monitor interval=5s meta resource-stickiness=0 failure-timeout=120s")).collect()
    };
    // The address of an adopted resource keeps its constraints.
    let is_kept = |ip: &str| {
        former.is_some()
            && primitives(cib).any(|p: Node<'_>| parameter(p, "ip").as_deref() == Some(ip))
    };
    if !is_kept(&new.address) {
        let name = address_id(id);
        entries.push(vip(&name, &new.address));
        entries.push(words(&format!("colocation {name}-with-primary {name} with {clone} score=INFINITY with-rsc-role=Promoted")));
        let order = |suffix: &str, rest: &str| {
            words(&format!("order {name}-{suffix} {clone} then {name} symmetrical=false {rest}"))
        };
        entries.push(order("after-promotion", "first-action=promote then-action=start"));
        // Clients are served until the server shuts down, and are told of that.
        entries.push(order("after-demotion", "first-action=demote then-action=stop kind=Optional"));
    }
    if let Some(ip) = new.read_address.as_deref().filter(|ip| !is_kept(ip)) {
        let name = read_address_id(id);
        entries.push(vip(&name, ip));
        entries.push(words(&format!(
            "colocation {name}-with-instance {name} with {clone} score=INFINITY"
        )));
        entries.push(words(&format!(
            "location {name}-on-replica {name} rule score=100 defined {score}"
        )));
        entries.push(words(&format!("location {name}-on-standby {name} rule score=100 defined {score} and {score} lt:number 1000")));
    }
    let mut after =
        entries.iter().try_fold(cib.clone(), |cib, entry| text::with_entry(&cib, entry))?;
    former.into_iter().try_for_each(|former| former.replace(&mut after, &clone))?;
    forget_record(&mut after, id);
    Ok(after)
}

fn forget_record(cib: &mut Doc, id: &str) {
    let Some(pair) = cib.root().find_id(&names::record(id)) else { return };
    let block = pair.parent().filter(|block| block.children().count() == 1);
    cib.detach(block.unwrap_or(pair).id());
}

/// Waits until there is a primary, and every other instance streams from it.
///
/// # Errors
/// If an operation fails, or that takes longer than `timeout`.
pub fn wait_until_ready(
    cluster: &mut Cluster,
    id: &str,
    timeout: Duration,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<()> {
    let (before, mut told) = (cluster.cib()?, Vec::new());
    settle::settle(cluster, timeout, |_| {})?;
    wait(cluster, id, ("the database is not ready", timeout), |snapshot| {
        if let Some(failure) =
            settle::new_failures(&before, &snapshot.cib).iter().find(|text| text.starts_with(id))
        {
            bail!("{failure}; see 'systole status'");
        }
        let line = |(node, report): (&String, &database_replication::Report)| {
            let progress =
                report.details.progress.map(|percent| format!(" ({} %)", percent / 10 * 10));
            let problem = report
                .problem
                .as_ref()
                .filter(|_| progress.is_none())
                .map(|text| format!(": {text}"));
            format!("{node}: {}{}", report.state.name(), progress.or(problem).unwrap_or_default())
        };
        let is_worth_telling = |(_, report): &(&String, &database_replication::Report)| {
            report.problem.is_some()
                || !matches!(report.state, State::Waiting | State::Starting | State::Detached)
        };
        let lines: Vec<String> =
            snapshot.reports.iter().filter(is_worth_telling).map(line).collect();
        lines.iter().filter(|line| !told.contains(*line)).for_each(|line| on_progress(line));
        told = lines;
        let is_ready = |report: &database_replication::Report| {
            report.state == State::Primary
                || (report.state == State::Streaming && report.is_candidate)
        };
        let voters = snapshot.record.as_ref().map_or(0, |record| record.quorum.voters.len());
        Ok(snapshot.primary().is_some()
            && snapshot.reports.values().all(is_ready)
            && voters + 1 >= snapshot.reports.len())
    })?;
    settle::settle(cluster, timeout, |_| {}).map(drop)
}

/// Stops a database, and removes it with its addresses. Returns a sentence about the data, which is kept.
///
/// # Errors
/// If there is no such database, or it cannot be stopped.
pub fn delete(
    cluster: &mut Cluster,
    id: &str,
    consent: DisruptionPolicy,
) -> anyhow::Result<String> {
    let cib = cluster.cib()?;
    let primitive = find(&cib, id)?;
    let user = parameter(primitive, "user").unwrap_or_else(|| "postgres".to_owned());
    let data_dir =
        parameter(primitive, "data_dir").unwrap_or_else(|| format!("~{user}/systole/{id}/data"));
    let has_secret = parameter(primitive, "password").as_deref() == Some(MARK);
    Transaction::new(consent).commit(cluster, cib, &mut |_, cib| {
        let ids = [address_id(id), read_address_id(id), id.to_owned()];
        let mut after = cib.clone();
        for id in ids.iter().filter(|id| resource::find(cib, id).is_ok()) {
            after = change::after(&after, &resource::delete(&after, id)?).map_err(edit::refused)?;
        }
        Ok(difference(cib, &after))
    })?;
    // A running instance would restore the record.
    let stopped = settle::settle(cluster, STOP_TIME, |_| {})?;
    let operation = edit::change(&stopped, |cib| {
        forget_record(cib, id);
        Ok(())
    })?;
    cluster.write(operation)?;
    if let Some(place) = Place::new(id, "password").ok().filter(|_| has_secret) {
        cluster.request_if_allowed(Request::KeepSecret(Change { place, value: None }))?;
    }
    Ok(format!("The data is kept in {data_dir} on each node."))
}

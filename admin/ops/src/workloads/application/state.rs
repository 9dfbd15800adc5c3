//! The state of applications and bundles, for all front ends.

use application_workload::application::history::{self, History};
use application_workload::application::{Definition, Service, address_id, exits, image_volumes};
use cib_model::container::Mount;
use cib_model::redaction;
use cib_xml::Doc;
use common_text::command;
use crm_api::inquiry::Question;
use crm_api::{LogLine, LogSelection, Request, Response};
use crm_procedures::restarts::{self, Tally};
use crm_procedures::update::image::without_digest;
use crm_scheduler::overview::{Overview, RscView};
use serde::Serialize;
use utoipa::ToSchema;

use super::{find, names, short_name};
use crate::Cluster;
use crate::state::status;
use crate::writing::procedure::Procedure;

/// The state of a replica that has failed, and waits for its next start.
pub(super) const RESTARTING: &str = "restarting";

/// An application and its services.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct Application {
    pub name: String,
    /// Whether each service that should run has all its replicas and its address.
    pub healthy: bool,
    /// The latest revision; `null` if the application was imported, and never deployed.
    pub revision: Option<u64>,
    /// Whether the resources have been changed since that revision.
    pub modified: bool,
    /// In the order in which they start.
    pub services: Vec<ServiceState>,
    /// Oldest first.
    pub revisions: Vec<Revision>,
    /// The deployment, rollback or removal in progress, or else the latest one if it has failed.
    pub procedure: Option<Procedure>,
}

impl Application {
    /// `healthy`, `degraded`, `down`, `stopped` or `unknown`: the worst state of a service.
    pub fn condition(&self) -> &'static str {
        let has = |state: &&str| self.services.iter().any(|service| service.state == *state);
        ["unknown", "down", "degraded", "healthy"].into_iter().find(has).unwrap_or("stopped")
    }
}

/// A service of an application, or another bundle.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ApplicationService)]
pub struct ServiceState {
    /// The name in the Compose file.
    pub name: String,
    /// The id of the bundle.
    pub id: String,
    pub image: String,
    /// `healthy`, `degraded`, `down`, `stopped`, `unknown` without quorum, or `job` for one that runs only during deployments.
    pub state: String,
    /// Why it is down or degraded, with the remedy; `null` if no failure of its own is known.
    pub problem: Option<String>,
    /// The number of replicas that are running, and of those that should be.
    pub running: usize,
    pub wanted: usize,
    pub replicas: Vec<Replica>,
    /// The published ports, as `[ADDRESS:]HOST:CONTAINER[/PROTOCOL]`.
    pub ports: Vec<String>,
    pub volumes: Vec<Volume>,
    /// The floating address, and the node that has it.
    pub address: Option<String>,
    pub address_node: Option<String>,
    /// The only nodes that it may run on; empty if there is no such limit.
    pub nodes: Vec<String>,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ApplicationReplica)]
pub struct Replica {
    /// The id of its container.
    pub id: String,
    pub node: Option<String>,
    /// `running`, `starting`, `stopping`, `failed`, `stopped`, `unknown`, `restarting` for one that waits for its next try, or
    /// `exited` for one that has ended by itself.
    pub state: String,
    /// The processor and memory use as the runtime reports them, such as `1.5%` and `20MB`; `null` if unknown.
    pub cpu: Option<String>,
    pub memory: Option<String>,
}

/// A path of the host that is mounted in a container.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ApplicationVolume)]
pub struct Volume {
    pub source: String,
    pub target: String,
    pub read_only: bool,
}

#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = ApplicationRevision)]
pub struct Revision {
    pub number: u64,
    /// In seconds since the epoch.
    pub at_s: i64,
    /// `deployed`, `rolled back to N`, or `as found` for changes that were made by other commands.
    pub origin: String,
    /// Without their digests.
    pub images: Vec<String>,
}

/// All applications, without their processor and memory use.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn list(cluster: &mut Cluster) -> anyhow::Result<Vec<Application>> {
    let cib = cluster.cib()?;
    let view = status::view_of(cib.clone());
    let procedures = crate::state::procedure_list::all(cluster)?;
    Ok(names(&cib).iter().map(|name| describe(&cib, &view, &procedures, name)).collect())
}

/// One application, without its processor and memory use.
///
/// # Errors
/// If it does not exist, and as [`Cluster::ask`].
pub fn show(cluster: &mut Cluster, name: &str) -> anyhow::Result<Application> {
    let cib = cluster.cib()?;
    find(&cib, name)?;
    let procedures = crate::state::procedure_list::all(cluster)?;
    Ok(describe(&cib, &status::view_of(cib.clone()), &procedures, name))
}

/// `None` if the resource is no bundle.
pub fn of_bundle(cib: &Doc, view: &Overview, id: &str) -> Option<ServiceState> {
    let definition = Definition::of(cib, "", &[id.to_owned()]);
    Some(service_state(
        cib,
        view,
        super::containing(cib, id).unwrap_or_default(),
        definition.get(id)?,
    ))
}

fn describe(
    cib: &Doc,
    view: &Overview,
    procedures: &[crm_procedures::Progress],
    name: &str,
) -> Application {
    let definition = Definition::of(cib, name, &[]);
    let history = History::read(cib, name);
    let services: Vec<ServiceState> =
        definition.services.iter().map(|service| service_state(cib, view, name, service)).collect();

    let is_own = |one: &&crm_procedures::Progress| match &one.subject {
        Some(subject) => subject == name,
        // This reads the results that release 0.4.0 has stored.
        None => one.title.rsplit(' ').next() == Some(name),
    };
    let mut own = procedures.iter().filter(|one| one.kind == "deployment").filter(is_own);
    let procedure =
        own.next_back().filter(|latest| latest.state != crm_procedures::State::Succeeded);
    let latest = history.revisions.last();

    Application {
        name: name.to_owned(),
        healthy: services
            .iter()
            .all(|service| !matches!(service.state.as_str(), "degraded" | "down" | "unknown")),
        revision: latest.map(|revision| revision.number),
        modified: latest.is_some_and(|revision| revision.definition != definition),
        services,
        revisions: history.revisions.iter().map(revision).collect(),
        procedure: procedure.cloned().map(Procedure::from),
    }
}

fn revision(revision: &history::Revision) -> Revision {
    let mut images: Vec<String> = revision
        .definition
        .services
        .iter()
        .map(|one| without_digest(&one.image()).to_owned())
        .collect();
    images.sort();
    images.dedup();
    Revision {
        number: revision.number,
        at_s: revision.at_s,
        origin: revision.origin.clone(),
        images,
    }
}

fn service_state(cib: &Doc, view: &Overview, application: &str, service: &Service) -> ServiceState {
    let find = |id: &str| view.resources.iter().find(|rsc| *rsc.id == *id);
    let containers = find(&service.id).into_iter().flat_map(|bundle| &bundle.replicas);
    let mut replicas: Vec<Replica> =
        containers.map(|one| replica(view, &view.resources[one.container])).collect();
    let running = replicas.iter().filter(|replica| replica.state == "running").count();

    let mut problem = None;
    for replica in replicas.iter_mut().filter(|_| !service.is_disabled()) {
        if replica.state == "running" && exits::has_completed(cib, &service.id, &replica.id) {
            LogLine::EXITED.clone_into(&mut replica.state);
        } else {
            problem = explain(view, application, replica).or(problem);
        }
    }

    let address = service.address();
    let holder = match address {
        Some(_) => find(&address_id(&service.id)).map(|rsc| replica(view, rsc)),
        None => None,
    };
    let address_node =
        holder.filter(|holder| holder.state == "running").and_then(|holder| holder.node);

    // Without quorum, whatever does not run here may run in another partition.
    let is_cut_off = cib.root().attr("have-quorum").and_then(cib_model::parse_bool) == Some(false)
        && view.nodes.iter().any(|node| !node.online);
    let is_elsewhere = |replica: &Replica| {
        !view.nodes.iter().any(|node| node.online && replica.node.as_deref() == Some(&*node.name))
    };
    if is_cut_off && !service.is_disabled() {
        for replica in replicas.iter_mut().filter(|replica| is_elsewhere(replica)) {
            "unknown".clone_into(&mut replica.state);
        }
    }

    let wanted = if service.is_disabled() || service.is_job() { 0 } else { replicas.len() };
    let state = if service.is_job() {
        "job"
    } else if wanted == 0 {
        "stopped"
    } else if is_cut_off && running < wanted {
        "unknown"
    } else if running == 0 || (address.is_some() && address_node.is_none()) {
        "down"
    } else if running < wanted || problem.is_some() {
        "degraded"
    } else {
        "healthy"
    };

    let volume = |mount: &Mount| Volume {
        source: mount.source.clone(),
        target: mount.target.clone(),
        read_only: mount.is_read_only(),
    };
    let mounts = service.settings().mounts.iter().filter(|mount| mount.is_from_host());
    ServiceState {
        name: short_name(application, &service.id).to_owned(),
        id: service.id.clone(),
        image: redaction::output(&[], &service.image()),
        state: state.to_owned(),
        problem,
        running,
        wanted,
        replicas,
        ports: service.ports(),
        volumes: mounts.map(volume).collect(),
        address,
        address_node,
        nodes: image_volumes::node_of(cib, &service.id)
            .map_or_else(|| service.nodes(), |node| vec![node.to_owned()]),
    }
}

/// Describes the failures that keep a replica from running steadily, and refines its state with them.
fn explain(view: &Overview, application: &str, replica: &mut Replica) -> Option<String> {
    let id = &replica.id;
    let attribute = format!("{}{id}", restarts::ATTRIBUTE);
    let mut tallies = Vec::new();
    for node in view.nodes.iter().filter(|node| node.online) {
        let value = node.attrs.iter().find(|(name, _)| **name == *attribute);
        tallies.extend(value.and_then(|(_, value)| Some((&*node.name, Tally::parse(value)?))));
    }

    let advice = format!("see {}", command!("systole app logs {}", application));
    if replica.state == "running" {
        let (_, own) = tallies.iter().find(|(node, _)| replica.node.as_deref() == Some(node))?;
        return own.is_crash_loop().then(|| {
            format!(
                "{id} is in a crash loop: it has failed {} times in a row; {advice}",
                own.failures
            )
        });
    }

    let is_own =
        |key: &str| cib_model::parse_op_key(key).is_some_and(|(resource, ..)| resource == id);
    let failures = view.failed.iter().map(|failure| &failure.op);
    let failures = failures.filter(|op| op.key().is_some_and(is_own));
    let is_final = |rc: Option<i32>| rc == Some(cib_model::exit::NOT_CONFIGURED);
    let latest = failures.max_by_key(|op| (is_final(op.rc), op.last_rc_change()));
    let reason = latest.and_then(|op| op.exit_reason()).filter(|reason| !reason.is_empty());

    if tallies.is_empty() || latest.is_some_and(|op| is_final(op.rc)) {
        return reason.map(str::to_owned);
    }
    if replica.state == "stopped" {
        RESTARTING.clone_into(&mut replica.state);
    }
    let count = tallies.iter().map(|(_, tally)| tally.failures).fold(0, u32::saturating_add);
    let reason = reason.map_or(String::new(), |reason| format!(" ({reason})"));
    Some(format!("{id} is being restarted after failure {count}{reason}; {advice}"))
}

fn replica(view: &Overview, rsc: &RscView) -> Replica {
    let node = rsc.nodes.first().map(|node| &view.nodes[*node]);
    let state = match (node, rsc.pending.as_deref()) {
        (_, Some("start")) => "starting",
        (_, Some("stop")) => "stopping",
        (None, _) => "stopped",
        (Some(node), _) if rsc.failed || node.unclean || !node.online => "failed",
        _ => "running",
    };
    Replica {
        id: rsc.id.to_string(),
        node: node.map(|node| node.name.to_string()),
        state: state.to_owned(),
        cpu: None,
        memory: None,
    }
}

/// Asks the nodes for the processor and memory use of running replicas. That can take a few seconds. If it fails,
/// the figures stay unknown.
pub fn add_usage(cluster: &mut Cluster, services: &mut [ServiceState]) {
    let replicas = services.iter_mut().flat_map(|service| &mut service.replicas);
    let mut running: Vec<&mut Replica> =
        replicas.filter(|replica| replica.state == "running").collect();
    running.truncate(LogSelection::RESOURCES_MAX);
    if running.is_empty() || !cluster.is_live() {
        return;
    }

    let selection = LogSelection::usage(running.iter().map(|replica| replica.id.clone()).collect());
    let Ok(Response::Log(logs)) = cluster.ask(Request::inquiry(&Question::ResourceLog(selection)))
    else {
        return;
    };
    for log in &logs {
        for line in log.lines.iter().filter(|line| line.level == LogLine::USAGE) {
            let words: Vec<&str> = line.text.split_whitespace().collect();
            let is_meant = |replica: &&mut &mut Replica| {
                words.first() == Some(&replica.id.as_str())
                    && replica.node.as_ref() == Some(&log.node)
            };
            let Some(replica) = running.iter_mut().find(is_meant) else { continue };

            match words[1..] {
                [LogLine::EXITED] => LogLine::EXITED.clone_into(&mut replica.state),
                [cpu, memory, ..] => {
                    replica.cpu = Some(cpu.to_owned());
                    replica.memory = Some(memory.to_owned());
                }
                _ => {}
            }
        }
    }
}

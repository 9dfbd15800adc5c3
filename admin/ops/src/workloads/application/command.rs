//! `app exec` and `app run`: chooses the node, has it run the command, and fetches the output.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context;
use application_workload::application::Service;
use application_workload::command::{self, EXIT_STATUS, Order, TIMEOUT_MAX_S};
use cib_model::container::{COMMAND_ID, SECRET_PREFIX, bundle_of};
use common_text::command;
use crm_api::inquiry::Question;
use crm_api::secret::{Change, MARK, Place, Secret};
use crm_api::{LogLine, LogSelection, Request, Response};
use crm_procedures::kinds::Work;
use crm_scheduler::overview::{NodeSort, Overview};
pub use resource_agents_agents::container_spec::Stream;
use resource_agents_agents::container_spec::{
    COMMAND_SETTINGS, CommandSettings, OUTPUT_MAX, Payload, Piece,
};

use super::handover::Handover;
use super::plan::{container_params, eligible_nodes};
use super::survey::outdated_among;
use super::{Source, Stored, can_store_secrets, payload_name, select};
use crate::state::{procedure_list, status};
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::procedure::{self, Follower};
use crate::{Cluster, ErrorKind, now_ms};

/// How often the output is fetched. A reader hardly notices this delay, and a shorter one would load the cluster: each
/// query goes to every member, for as long as the command runs.
const POLL_INTERVAL: Duration = Duration::from_millis(300);

pub struct Command<'a> {
    pub application: &'a str,
    pub service: &'a str,
    pub target: Target,
    /// For a new container, empty means the service's own command.
    pub words: &'a [String],
    pub user: Option<&'a str>,
    /// Each as `NAME=VALUE`.
    pub environment: &'a [String],
    pub directory: Option<&'a str>,
    pub entrypoint: Option<&'a str>,
    pub timeout: Duration,
    pub streams: Streams,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Streams {
    /// The command gets no input, and the cluster passes on the beginning of its output.
    Relayed,
    /// The command gets the streams of this process, which must be root's, on the command's node.
    Attached { has_input: bool, has_terminal: bool },
}

impl Command<'_> {
    fn runtime_options(&self) -> Vec<String> {
        let mut options =
            Vec::from_iter(self.directory.map(|directory| format!("--workdir={directory}")));
        if let Streams::Attached { has_input, has_terminal } = self.streams {
            options.extend(has_input.then(|| "--interactive".to_owned()));
            options.extend(has_terminal.then(|| "--tty".to_owned()));
        }
        options
    }
}

/// # Errors
/// If the command could not run now.
pub fn node_of_command(cluster: &mut Cluster, command: &Command<'_>) -> anyhow::Result<String> {
    cluster.ensure_live()?;
    Ok(draft(cluster, command)?.order.node)
}

#[derive(Clone, Copy)]
pub enum Target {
    /// The container of the replica with this number, or of the first one that runs.
    Replica(Option<usize>),
    NewContainer,
}

pub struct Ended {
    pub node: String,
    pub exit_status: i32,
    /// Why a part of the output is missing.
    pub missing: Option<String>,
}

/// Runs a command, and passes its output on as it arrives.
///
/// # Errors
/// If the service does not run, the user lacks full write access, or the command cannot be run or times out.
pub fn run_command(
    cluster: &mut Cluster,
    command: &Command<'_>,
    policy: DisruptionPolicy,
    on_output: &mut dyn FnMut(Stream, &[u8]),
) -> anyhow::Result<Ended> {
    cluster.ensure_live()?;
    let Draft { mut order, mut settings, service } = draft(cluster, command)?;

    let mut secrets = Vec::new();
    if must_store_arguments(cluster, command, &order.node)? {
        let name = payload_name(true);
        for (parameter, value) in arguments(command).to_secrets(&name) {
            let place = Place::new(&service, &parameter).map_err(anyhow::Error::msg)?;
            let value = Secret::new(value).map_err(anyhow::Error::msg)?;
            secrets.push(Change { place, value: Some(value) });
            order.params.push((parameter, MARK.to_owned()));
        }
        settings.stored = Some(name);
    } else {
        settings.words = command.words.to_vec();
        settings
            .options
            .extend(command.environment.iter().map(|variable| format!("--env={variable}")));
    }
    order.params.push((COMMAND_SETTINGS.to_owned(), serde_json::to_string(&settings)?));

    let stored = Stored::store(cluster, &Source { secrets, ..Source::default() })?;
    let result = follow(cluster, command, order, policy, on_output);
    stored.conclude(cluster, result.is_ok());
    result
}

/// A procedure's record is in the CIB, and any argument may be a password that the user's shell has put there.
fn must_store_arguments(
    cluster: &mut Cluster,
    command: &Command<'_>,
    node: &String,
) -> anyhow::Result<bool> {
    if command.words.is_empty() && command.environment.is_empty() {
        return Ok(false);
    }
    // Only root may store secrets, or list them.
    if admin_base::secrets::names().is_err() {
        return Ok(false);
    }
    // Fallback for 0.6.0: its agent finds the arguments only in the record.
    Ok(can_store_secrets(cluster)?
        && outdated_among(cluster, std::slice::from_ref(node))?.is_none())
}

fn arguments(command: &Command<'_>) -> Payload {
    let variables = command.environment.iter().filter_map(|variable| variable.split_once('='));
    Payload {
        environment: variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        command: command.words.to_vec(),
        ..Payload::default()
    }
}

/// Has the cluster carry out the order.
fn follow(
    cluster: &mut Cluster,
    command: &Command<'_>,
    order: Order,
    policy: DisruptionPolicy,
    on_output: &mut dyn FnMut(Stream, &[u8]),
) -> anyhow::Result<Ended> {
    let mut reader = Reader { order, next: 0, missing: None };
    let mut handover = None;
    if command.streams != Streams::Relayed {
        let node = &reader.order.node;
        anyhow::ensure!(
            *node == cluster.info()?.name,
            "the service has moved to {node}; try again"
        );
        handover = Some(Handover::listen(&reader.order.id).context("cannot wait for the agent")?);
    }

    let work = Work::new(command::Command::new(reader.order.clone()));
    let follower = Follower { on_step: &mut |_| {}, is_enough: &|_| true, timeout: Duration::ZERO };
    let mut progress = procedure::run(cluster, work, policy, follower)?;

    // Beyond this, the DC would have ended the procedure.
    let give_up_ms = now_ms() + (reader.order.timeout_s + 300) * 1000;
    let continues = "the command may still be running; see 'systole procedure list'";
    while !progress.state.has_ended() {
        if now_ms() > give_up_ms {
            let reason = format!("there is no result without quorum and a DC; {continues}");
            return Err(ErrorKind::Timeout.error(reason));
        }
        std::thread::sleep(POLL_INTERVAL);
        if let Some(waiting) = &handover
            && waiting.run_if_asked().context("cannot run the container runtime")?
        {
            handover = None;
        }

        // In this order, the last read has all output.
        progress = procedure_list::find(cluster, &progress.id).context(continues)?;
        if command.streams != Streams::Relayed {
            continue;
        }
        let has_answered = reader.read(cluster, on_output).context(continues)?;
        if progress.state.has_ended() && !has_answered {
            reader.missing = Some(format!("{} did not send all output", reader.order.node));
        }
    }

    if let Some(cause) = progress.cause {
        return Err(procedure::error(cause.because(progress.summary)));
    }
    if handover.is_some() {
        reader.missing = Some(
            "it had no input or output; restart the daemon, which is older than this program"
                .to_owned(),
        );
    }
    let status = progress.figures.get(EXIT_STATUS).context("the node reported no exit status")?;
    Ok(Ended {
        node: reader.order.node,
        exit_status: i32::try_from(*status)?,
        missing: reader.missing,
    })
}

/// An order that still lacks its settings, and settings that still lack the arguments.
struct Draft {
    order: Order,
    settings: CommandSettings,
    /// The id of the bundle.
    service: String,
}

fn draft(cluster: &mut Cluster, command: &Command<'_>) -> anyhow::Result<Draft> {
    let timeout_s = command.timeout.as_secs();
    if !(1..=TIMEOUT_MAX_S).contains(&timeout_s) {
        return Err(ErrorKind::Usage.error("the time limit must be from 1s to 24h"));
    }

    let cib = cluster.cib()?;
    let selected = select(&cib, command.application, &[command.service.to_owned()])?;
    let service = selected.first().context("the service does not exist")?;
    let view = status::view_of(cib);

    let mut params = container_params(&view, &service.id);
    let (container, node) = match command.target {
        Target::Replica(number) => {
            params.retain(|(name, _)| !name.starts_with(SECRET_PREFIX));
            let (container, node) = running_replica(&view, command, service, number)?;
            (Some(container), node)
        }
        Target::NewContainer => (None, node_for_new(&view, service)?),
    };

    // A script in one word could contain a password.
    let program = command.words.first().and_then(|word| word.split([' ', '=']).next());
    let program = program.map(|name| format!(" '{name}'")).unwrap_or_default();
    let place = container.clone().unwrap_or_else(|| format!("a new container of {}", service.id));
    let claimed = container.is_none().then(|| service.id.clone());

    let id = format!("{}-{}", now_ms(), std::process::id());
    let settings = CommandSettings {
        container,
        user: command.user.map(str::to_owned),
        timeout_s,
        needs: needed_primitives(&view, service),
        options: command.runtime_options(),
        entrypoint: command.entrypoint.map(str::to_owned),
        is_attached: command.streams != Streams::Relayed,
        ..CommandSettings::default()
    };
    params.push((COMMAND_ID.to_owned(), id.clone()));
    let title = format!("command{program} in {place}");
    let order = Order { id, title, node, claimed, timeout_s, params };
    Ok(Draft { order, settings, service: service.id.clone() })
}

/// The container and its node.
fn running_replica(
    view: &Overview,
    command: &Command<'_>,
    service: &Service,
    number: Option<usize>,
) -> anyhow::Result<(String, String)> {
    let ending = number.map(|number| format!("-{number}")).unwrap_or_default();
    for container in &view.resources {
        if bundle_of(&container.id) != Some(&service.id) || !container.id.ends_with(&ending) {
            continue;
        }
        let mut nodes = container.nodes.iter().map(|at| &view.nodes[*at]);
        if let Some(node) = nodes.find(|node| node.online && !node.unclean) {
            return Ok((container.id.to_string(), node.name.to_string()));
        }
    }

    let which = number.map(|number| format!("replica {number} of ")).unwrap_or_default();
    Err(ErrorKind::Refused.error(format!(
        "{which}{} is not running; see {}, or use 'systole app run'",
        service.id,
        command!("systole app status {}", command.application)
    )))
}

/// The nodes on which a resource, or a part of it, is active.
fn active_nodes(view: &Overview, id: &str) -> Vec<String> {
    let named = view.resources.iter().filter(|rsc| *rsc.id == *id);
    let parts = status::primitives(view, named);
    parts.iter().flat_map(|rsc| &rsc.nodes).map(|at| view.nodes[*at].name.to_string()).collect()
}

/// The primitives of what a service must run with, such as its storage.
fn needed_primitives(view: &Overview, service: &Service) -> Vec<String> {
    let mut ids = BTreeSet::new();
    for (other, _) in
        service.colocations().into_iter().filter(|(_, score)| *score >= cib_model::INFINITY)
    {
        let named = view.resources.iter().filter(|rsc| *rsc.def.id == *other);
        ids.extend(status::primitives(view, named).iter().map(|rsc| rsc.def.id.to_string()));
    }
    // Another service has no data of its own here, and must be free to restart.
    ids.into_iter().filter(|id| bundle_of(id).is_none()).collect()
}

/// A node that has the service's data, and if possible the service and its peers.
fn node_for_new(view: &Overview, service: &Service) -> anyhow::Result<String> {
    let id = &service.id;
    let mut nodes = eligible_nodes(view, id);
    nodes.retain(|name| {
        let mut usable = view.nodes.iter().filter(|node| node.sort == NodeSort::Cluster);
        usable.any(|node| *node.name == **name && node.online && !node.unclean && !node.standby)
    });

    let mut preferred = active_nodes(view, id);
    for (other, score) in service.colocations() {
        let theirs = active_nodes(view, &other);
        if score >= cib_model::INFINITY {
            if theirs.is_empty() {
                let reason = format!("{id} needs {other}, which is not running; start that first");
                return Err(ErrorKind::Refused.error(reason));
            }
            nodes.retain(|node| theirs.contains(node));
        } else if score > 0 {
            preferred.extend(theirs);
        }
    }

    let best = preferred.into_iter().find(|node| nodes.contains(node));
    best.or(nodes.into_iter().next()).ok_or_else(|| {
        ErrorKind::Refused.error(format!(
            "no cluster node that is online may run {id}; see {}",
            command!("systole explain {}", id)
        ))
    })
}

/// Follows a command's output.
struct Reader {
    order: Order,
    /// The number of the next piece.
    next: u64,
    missing: Option<String>,
}

impl Reader {
    /// Passes on the new output. Returns whether the node has sent all that it has.
    fn read(
        &mut self,
        cluster: &mut Cluster,
        on_output: &mut dyn FnMut(Stream, &[u8]),
    ) -> anyhow::Result<bool> {
        let selection =
            LogSelection { resources: vec![self.order.log()], lines: LogSelection::LINES_MAX };
        let Response::Log(logs) =
            cluster.ask(Request::inquiry(&Question::ResourceLog(selection)))?
        else {
            anyhow::bail!("unexpected response from the daemon")
        };
        let Some(log) = logs.iter().find(|log| log.node == self.order.node) else {
            return Ok(false);
        };

        let lines = log.lines.iter().filter(|line| line.level == LogLine::OUTPUT);
        let pieces: Vec<Piece> =
            lines.filter_map(|line| Piece::decode(line.text.split_once(": ")?.1)).collect();
        for piece in &pieces {
            if piece.number < self.next {
                continue;
            }
            if piece.number > self.next {
                self.missing = Some("a part of the output was lost".to_owned());
            }
            self.next = piece.number + 1;

            if piece.stream == Stream::Omitted {
                let limit = OUTPUT_MAX >> 10;
                self.missing = Some(format!(
                    "the output beyond {limit} KiB was dropped; run it as root on {}, without --json",
                    self.order.node
                ));
            } else {
                on_output(piece.stream, &piece.bytes);
            }
        }
        Ok(log.lacks.is_none() || !pieces.is_empty())
    }
}

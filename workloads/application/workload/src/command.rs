//! The procedure of `systole app exec` and `run`. The node runs the command as a task, whose result is the exit
//! status. Input and output do not pass through the CIB.

use std::collections::BTreeMap;

use cib_model::container::{BUNDLE, COMMAND};
use cib_xml::Doc;
use crm_api::Request;
use crm_api::secret::{MARK, Place};
use crm_procedures::claims::Claims;
use crm_procedures::kinds::Stored;
use crm_procedures::observation::Observation;
use crm_procedures::step::{Action, Age, Cause, Failure, Kind, Step};
use crm_procedures::task::{Call, FAILED, Reply, Task};
use serde::{Deserialize, Serialize};

/// The figure with the command's exit status.
pub const EXIT_STATUS: &str = "exit_status";
/// The longest time limit. A node remembers for twice as long that it has begun a command.
pub const TIMEOUT_MAX_S: u64 = 86_400;
/// The agent enforces the time limit itself, and needs this long to remove a container afterwards.
const CLEANUP_S: u64 = 60;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    /// Unique among all commands, so that a node does not run one twice.
    pub id: String,
    /// Says what runs where, without the arguments, which may contain passwords.
    pub title: String,
    pub node: String,
    /// The bundle, if the command gets a container of its own. That uses the service's data, so no other procedure
    /// may change or move the service meanwhile.
    pub claimed: Option<String>,
    pub timeout_s: u64,
    /// The agent's parameters.
    pub params: Vec<(String, String)>,
}

impl Order {
    fn key(&self) -> String {
        format!("command-{}", self.id)
    }

    /// The resource whose log has the output.
    pub fn log(&self) -> String {
        self.task().resource()
    }

    fn agent_timeout_s(&self) -> u64 {
        self.timeout_s.min(TIMEOUT_MAX_S) + CLEANUP_S
    }

    fn task(&self) -> Task {
        let call = Call {
            agent: "container".into(),
            action: COMMAND,
            parameters: self.params.clone(),
            timeout_s: self.agent_timeout_s(),
        };
        Task {
            node: self.node.clone(),
            key: self.key(),
            queue: self.key(),
            call,
            reply: Reply::Line,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    order: Order,
    phase: Phase,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    New,
    Running,
    Exited(u64),
}

impl Command {
    pub fn new(order: Order) -> Command {
        Command { order, phase: Phase::New }
    }

    fn await_result(&mut self, seen: &Observation<'_>) -> Result<Step, Failure> {
        let node = &self.order.node;
        let Some(result) = seen.facts.pulls.get(&(node.clone(), self.order.key())) else {
            if !seen.online.contains(node) && !seen.is_in_flux {
                return Err(Cause::Failed.because(format!("{node} has left the cluster")));
            }
            let limit_s = self.order.agent_timeout_s() + CLEANUP_S;
            return Ok(Step::wait(limit_s, &format!("{node} did not report a result")));
        };

        let Ok(status) = result.parse() else {
            let reason = result.strip_prefix(FAILED).unwrap_or(result);
            return Err(Cause::Failed.because(format!("{node}: {reason}")));
        };
        self.phase = Phase::Exited(status);
        Ok(Action::new("The command has ended").into())
    }
}

impl Stored for Command {
    const TAG: &'static str = "command";
}

impl Kind for Command {
    fn name(&self) -> &'static str {
        "command"
    }

    fn title(&self) -> String {
        self.order.title.clone()
    }

    fn claims(&self) -> Claims {
        Claims::on_resources(&self.order.claimed)
    }

    fn rights(&self, _: &Doc) -> Result<Vec<Request>, Failure> {
        Err(Cause::Refused.because("only full write access permits a command in a container"))
    }

    fn is_new(&self) -> bool {
        self.phase == Phase::New
    }

    fn step(&mut self, seen: &Observation<'_>, _: Age) -> Result<Step, Failure> {
        let Order { node, title, .. } = &self.order;
        match self.phase {
            Phase::New if !seen.online.contains(node) => Err(Cause::Refused.because(format!(
                "{node} is not a cluster node that is online; on a remote node, use the container runtime itself"
            ))),
            Phase::New => {
                self.phase = Phase::Running;
                Ok(Action::new(format!("Running the command on {node}")).into())
            }
            Phase::Running => self.await_result(seen),
            Phase::Exited(status) => {
                Ok(Step::Done(format!("the {title} has exited with status {status}")))
            }
        }
    }

    fn undo(&mut self, _: &Observation<'_>, _: Age, failure: &Failure) -> Result<Step, Failure> {
        let is_unattended = self.phase == Phase::Running && failure.cause == Cause::Cancelled;
        let text = if is_unattended {
            "the command goes on until it ends or reaches its time limit"
        } else {
            "whatever the command may have done is not undone"
        };
        Ok(Step::Done(text.to_owned()))
    }

    fn figures(&self) -> BTreeMap<String, u64> {
        match self.phase {
            Phase::Exited(status) => [(EXIT_STATUS.to_owned(), status)].into(),
            Phase::New | Phase::Running => BTreeMap::new(),
        }
    }

    fn tasks(&self) -> Vec<Task> {
        Vec::from_iter((self.phase == Phase::Running).then(|| self.order.task()))
    }

    fn secrets(&self) -> Vec<Place> {
        let params = &self.order.params;
        let Some((_, owner)) = params.iter().find(|(name, _)| name == BUNDLE) else {
            return Vec::new();
        };

        let marked = params.iter().filter(|(_, value)| value == MARK);
        marked.filter_map(|(name, _)| Place::new(owner, name).ok()).collect()
    }
}

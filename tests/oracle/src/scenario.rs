//! The scenario language; `README.md` describes it.

use std::time::Duration;

use crate::configuration::{self, Configuration};
use crate::{NODES, Outcome};

/// A configuration and a sequence of steps.
pub struct Scenario {
    /// Appended to every id, so that scenarios can share a cluster.
    pub(crate) suffix: String,
    /// Whether the order of calls for different resources is nondeterministic.
    pub(crate) unordered: bool,
    pub(crate) steps: Vec<Step>,
}

/// Actions after which the cluster settles.
pub(crate) struct Step {
    pub(crate) text: String,
    /// Whether this is a setup step, whose calls are omitted from the transcript.
    pub(crate) silent: bool,
    pub(crate) actions: Vec<Action>,
}

/// A `crm_resource` command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tool {
    /// `--cleanup`
    Cleanup,
    /// `--refresh`
    Refresh,
    /// `--restart`
    Restart,
    /// `--fail`
    Fail,
    /// `--move`
    Move,
    /// `--ban`
    Ban,
    /// `--clear`
    Clear,
}

/// A part of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Merge this `<configuration>` into the CIB.
    Merge(String),
    /// Delete what this XPath expression selects.
    Delete(String),
    /// Run `crm_resource`.
    Tool {
        tool: Tool,
        resource: String,
        node: Option<String>,
    },
    /// Override the agent's result.
    Fault {
        node: String,
        /// The resource name that the agent sees.
        resource: String,
        /// The action, or `probe`.
        action: String,
        /// The result; `None` for the normal one.
        outcome: Option<Outcome>,
        /// Whether only the next call is affected.
        once: bool,
    },
    /// Change a resource's state outside the cluster's control.
    State {
        node: String,
        /// The resource name that the agent sees.
        resource: String,
        /// The monitor's exit status; `None` if the resource is not running.
        status: Option<i32>,
    },
    /// Shut down the daemons of a node.
    Shutdown(String),
    /// Kill a node's daemons, and wait until it has been fenced.
    Crash(String),
    /// Start the daemons of a node.
    Join(String),
    Wait(Duration),
}

impl Scenario {
    /// Parses a scenario, and appends `suffix` to every id.
    ///
    /// # Errors
    /// The first invalid line.
    pub fn parse(text: &str, suffix: &str) -> Result<Scenario, String> {
        let mut configuration = Configuration::new(suffix);
        let mut scenario = Scenario { suffix: suffix.into(), unordered: false, steps: Vec::new() };
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let understood = match line.split_once(' ') {
                Some((kind @ ("given" | "when"), text)) => {
                    let actions = text.split(';').map(|part| action(part, &configuration));
                    actions.collect::<Option<Vec<_>>>().map(|actions| {
                        let (text, silent) = (text.to_owned(), kind == "given");
                        scenario.steps.push(Step { text, silent, actions });
                    })
                }
                None if line == "unordered" => {
                    scenario.unordered = true;
                    Some(())
                }
                _ => configuration.declare(line),
            };
            understood.ok_or_else(|| format!("'{line}' is not understood"))?;
        }
        match scenario.steps.iter().any(|step| !step.silent) {
            true => Ok(scenario),
            false => Err("there is no 'when' line".to_owned()),
        }
    }

    /// An XPath expression for everything that the scenario adds to the configuration.
    pub fn traces(&self) -> String {
        let own = format!("*[contains(@id,'{}')]", self.suffix);
        format!("/cib/configuration/*/{own} | /cib/configuration/nodes/node/{own}")
    }
}

fn action(text: &str, configuration: &Configuration) -> Option<Action> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let node = |name: &str| NODES.contains(&name).then(|| name.to_owned());
    let id = |name: &str| configuration.id(name);
    let merge = |section, xml: String| Action::Merge(configuration::section(section, &xml));
    Some(match words[..] {
        ["create"] => Action::Merge(configuration.xml()),
        ["delete", name] => Action::Delete(configuration.references(name)?),
        ["meta", name, ref pairs @ ..] => {
            merge("resources", configuration.change(name, "meta_attributes", pairs)?)
        }
        ["param", name, ref pairs @ ..] => {
            merge("resources", configuration.change(name, "instance_attributes", pairs)?)
        }
        ["op", name, nth, ref pairs @ ..] => {
            merge("resources", configuration.change_operation(name, nth, pairs)?)
        }
        ["option", ref pairs @ ..] => merge("crm_config", configuration.options(pairs)?),
        ["attribute", name, ref pairs @ ..] => merge("nodes", configuration.node(name, pairs)?),
        ["shutdown", name] => Action::Shutdown(node(name)?),
        ["crash", name] => Action::Crash(node(name)?),
        ["join", name] => Action::Join(node(name)?),
        ["wait", seconds] => {
            Action::Wait(Duration::from_secs(seconds.strip_suffix('s')?.parse().ok()?))
        }
        ["on", name, resource, ref words @ ..] => event(node(name)?, id(resource), words)?,
        [verb, name] => Action::Tool { tool: tool(verb)?, resource: id(name), node: None },
        [verb, name, on] => {
            Action::Tool { tool: tool(verb)?, resource: id(name), node: Some(node(on)?) }
        }
        _ => return None,
    })
}

fn tool(verb: &str) -> Option<Tool> {
    Some(match verb {
        "cleanup" => Tool::Cleanup,
        "refresh" => Tool::Refresh,
        "restart" => Tool::Restart,
        "fail" => Tool::Fail,
        "move" => Tool::Move,
        "ban" => Tool::Ban,
        "clear" => Tool::Clear,
        _ => return None,
    })
}

/// Parses an event that affects a resource or its agent.
fn event(node: String, resource: String, words: &[&str]) -> Option<Action> {
    let once = words.last() == Some(&"once");
    let (action, outcome) = match words[..words.len() - usize::from(once)] {
        ["dies"] => return Some(Action::State { node, resource, status: None }),
        ["runs"] => return Some(Action::State { node, resource, status: Some(0) }),
        ["runs", "promoted"] => return Some(Action::State { node, resource, status: Some(8) }),
        [action, "exits", status] => (action, Some(Outcome::Exit(status.parse().ok()?))),
        [action, "hangs"] => (action, Some(Outcome::Hang)),
        [action, "works"] => (action, None),
        _ => return None,
    };
    Some(Action::Fault { node, resource, action: action.to_owned(), outcome, once })
}

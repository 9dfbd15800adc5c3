//! Remedies as data, so that front ends can offer them and tests can follow them.

use std::fmt;

use common_text::CommandLine;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// A part of a remedy. Take the steps in order; one that gives something up is only an alternative to the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = RemedyStep)]
pub struct Step {
    pub kind: StepKind,
    /// For a command: the program and its arguments. For another kind: a command that the remedy names, but
    /// that only shows details, or that a person has to complete or to run on another host.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub command: Vec<String>,
    /// Absent if the step is safe.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gives_up: Option<Sacrifice>,
    /// Absent in the status of another cluster.
    #[serde(skip)]
    pub typed: Option<Command>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = RemedyKind)]
pub enum StepKind {
    Command,
    /// A person has to repair or decide something, as the remedy's text says.
    Repair,
    /// The cluster ends the problem by itself.
    Wait,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[schema(as = RemedySacrifice)]
pub enum Sacrifice {
    /// Writes or configuration changes that only an absent or diverged copy has.
    Data,
    /// The cluster takes the operator's word that a node is off, or keeps fewer copies.
    Safety,
}

impl Step {
    pub const REPAIR: Step = Step::of_kind(StepKind::Repair);
    pub const WAIT: Step = Step::of_kind(StepKind::Wait);

    const fn of_kind(kind: StepKind) -> Step {
        Step { kind, command: Vec::new(), gives_up: None, typed: None }
    }
}

impl From<Command> for Step {
    fn from(command: Command) -> Step {
        Step {
            kind: StepKind::Command,
            command: command.words(),
            gives_up: command.gives_up(),
            typed: Some(command),
        }
    }
}

/// The commands that remedies name. One is displayed in quotes, as it stands in a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    CleanUp {
        resource: String,
    },
    /// Also ends the record of failed starts, which outlasts a plain cleanup.
    CleanUpRepaired {
        resource: String,
    },
    CleanUpNode {
        node: String,
    },
    Manage {
        resource: String,
    },
    Monitor {
        resource: String,
        is_promoted: bool,
        is_disabled: bool,
    },
    EndClusterMaintenance,
    EndNodeMaintenance {
        node: String,
    },
    EndResourceMaintenance {
        resource: String,
    },
    Unstandby {
        node: String,
    },
    Recheck,
    ConfirmChange,
    Takeover,
    DismissLoss,
    Unblock,
    ExpectVotes(usize),
    ConfirmDown {
        node: String,
    },
    Abandon {
        nodes: Vec<String>,
    },
    /// A verb of a workload, without the program's name.
    OfWorkload {
        words: Vec<String>,
        gives_up: Option<Sacrifice>,
    },
    /// A command that no front end needs to recognize, and that gives nothing up.
    Other(CommandLine),
}

impl From<CommandLine> for Command {
    fn from(line: CommandLine) -> Command {
        Command::Other(line)
    }
}

impl Command {
    pub fn of_workload(words: &[&str], gives_up: Option<Sacrifice>) -> Command {
        Command::OfWorkload {
            words: words.iter().map(|word| (*word).to_owned()).collect(),
            gives_up,
        }
    }

    pub fn words(&self) -> Vec<String> {
        let systole = |words: &[&str]| {
            ["systole"].iter().chain(words).map(|word| (*word).to_owned()).collect()
        };
        match self {
            Command::CleanUp { resource } => systole(&["resource", "cleanup", resource]),
            Command::CleanUpRepaired { resource } => {
                systole(&["resource", "cleanup", resource, "--repaired"])
            }
            Command::CleanUpNode { node } => systole(&["resource", "cleanup", "--node", node]),
            Command::Manage { resource } => systole(&["resource", "manage", resource]),
            Command::Monitor { resource, is_promoted, is_disabled } => {
                let mut words = vec!["resource", "update", resource, "op", "monitor"];
                // The two monitors of a promotable resource need different intervals.
                if *is_promoted {
                    words.extend(["interval=9s", "role=Promoted"]);
                } else {
                    words.push("interval=10s");
                }
                words.extend(is_disabled.then_some("enabled=true"));
                systole(&words)
            }
            Command::EndClusterMaintenance => {
                systole(&["property", "set", "maintenance-mode=false"])
            }
            Command::EndNodeMaintenance { node } => systole(&["node", "unmaintenance", node]),
            Command::EndResourceMaintenance { resource } => {
                systole(&["resource", "meta", resource, "maintenance=false"])
            }
            Command::Unstandby { node } => systole(&["node", "unstandby", node]),
            Command::Recheck => systole(&["readiness", "--check"]),
            Command::ConfirmChange => systole(&["confirm"]),
            Command::Takeover => systole(&["takeover"]),
            Command::DismissLoss => systole(&["quorum", "dismiss-loss"]),
            Command::Unblock => systole(&["quorum", "unblock"]),
            Command::ExpectVotes(votes) => systole(&["quorum", "expect", &votes.to_string()]),
            Command::ConfirmDown { node } => {
                systole(&["stonith", "confirm", node, "--i-have-checked"])
            }
            Command::Abandon { nodes } => [systole(&["node", "abandon"]), nodes.clone()].concat(),
            Command::OfWorkload { words, .. } => {
                systole(&Vec::from_iter(words.iter().map(String::as_str)))
            }
            Command::Other(line) => line.words().to_vec(),
        }
    }

    pub fn gives_up(&self) -> Option<Sacrifice> {
        match self {
            Command::Unblock => Some(Sacrifice::Data),
            Command::ExpectVotes(_) | Command::ConfirmDown { .. } | Command::Abandon { .. } => {
                Some(Sacrifice::Safety)
            }
            Command::OfWorkload { gives_up, .. } => *gives_up,
            _ => None,
        }
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        CommandLine::new(self.words()).fmt(f)
    }
}

/// A remedy's text with its steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Remedy {
    pub text: String,
    pub steps: Vec<Step>,
}

impl Remedy {
    /// A person has to repair or decide something.
    pub fn repair(text: impl Into<String>) -> Remedy {
        Remedy { text: text.into(), steps: vec![Step::REPAIR] }
    }

    pub fn wait(text: impl Into<String>) -> Remedy {
        Remedy { text: text.into(), steps: vec![Step::WAIT] }
    }

    /// The command follows `lead`, such as "To resume, run".
    pub fn run(lead: &str, command: Command) -> Remedy {
        Remedy { text: format!("{lead} {command}"), steps: vec![command.into()] }
    }

    /// As [`Remedy::run`], if `lead` describes a repair, such as "Stop it by hand, and run".
    pub fn after_repair(lead: &str, command: Command) -> Remedy {
        Remedy { text: format!("{lead} {command}"), steps: vec![Step::REPAIR, command.into()] }
    }

    /// A person has to decide what to do, from the output of this command.
    pub fn see(line: CommandLine) -> Remedy {
        Remedy::repair(format!("See {line}")).naming(&line)
    }

    /// The cluster ends the problem by itself, and this command shows its progress.
    pub fn watch(line: CommandLine) -> Remedy {
        Remedy::wait(format!("See {line}")).naming(&line)
    }

    /// Gives the first step, a repair or a wait, the command that the text names for it.
    #[must_use]
    pub fn naming(mut self, line: &CommandLine) -> Remedy {
        if let Some(step) = self.steps.first_mut() {
            debug_assert_ne!(step.kind, StepKind::Command);
            step.command = line.words().to_vec();
        }
        self
    }

    /// Adds a further command, which follows `lead`, such as ", and then".
    #[must_use]
    pub fn then(mut self, lead: &str, command: Command) -> Remedy {
        self.text += &format!("{lead} {command}");
        self.steps.push(command.into());
        self
    }

    /// Continues the text after its command.
    #[must_use]
    pub fn followed_by(mut self, text: &str) -> Remedy {
        self.text.push_str(text);
        self
    }
}

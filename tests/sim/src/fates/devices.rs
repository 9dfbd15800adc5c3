//! The model's fence devices, and their agents.

use crm_fencer::{Cause, RunId};
use crm_node::AgentFailure;

use super::cluster::{Cluster, Due};

const LOGIN_MS: u64 = 400;
/// An agent repeats its login for this long.
const LOGIN_TIMEOUT_MS: u64 = 20_000;
const BOOT_MS: u64 = 8000;
/// An operation makes two attempts, so this fails the first one and the beginning of the next.
const FAILED_COMMANDS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Behaviour {
    Prompt,
    /// The power drops long after the command.
    LateCommand,
    /// A stock agent reboots the node, and answers only after it is back.
    LateAnswer,
    FailsFirst,
    /// It answers queries, but no command. Only watchdogs help then.
    Refuses,
}

impl Behaviour {
    /// Those that fence in the end.
    pub(super) const ALL: &[Behaviour] =
        &[Behaviour::Prompt, Behaviour::LateCommand, Behaviour::LateAnswer, Behaviour::FailsFirst];

    fn metadata(self) -> String {
        let mut actions = vec!["on", "off", "reboot", "status", "monitor"];
        // Only the built-in agent has this one.
        if self != Behaviour::LateAnswer {
            actions.push("system-uuid");
        }
        let actions: String =
            actions.iter().map(|name| format!("<action name='{name}'/>")).collect();
        format!(
            "<resource-agent name='fence_ipmilan'><parameters/><actions>{actions}</actions></resource-agent>"
        )
    }
}

/// A running agent.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub(super) by: u32,
    pub(super) run: RunId,
    pub(super) target: u32,
    action: String,
    began_ms: u64,
}

impl Call {
    pub(super) fn cuts_off(&self) -> bool {
        matches!(self.action.as_str(), "off" | "reboot")
    }
}

impl Cluster {
    pub(super) fn run_fence_agent(
        &mut self,
        by: u32,
        run: RunId,
        device: &str,
        options: &[(String, String)],
    ) {
        let action = options.iter().find(|(name, _)| name == "action").unwrap().1.clone();
        let target = device.strip_prefix("bmc").map_or(0, |number| number.parse().unwrap());
        let call = Call { by, run, target, action, began_ms: self.now_ms };

        if device.is_empty() {
            return self.after(0, Due::Answer(call, Ok(self.behaviour.metadata())));
        }
        if call.cuts_off() {
            self.moment(&format!("n{by} runs an agent against n{target}"));
        }
        self.after(LOGIN_MS, Due::Login(call));
    }

    /// A command that was sent still takes effect.
    pub(super) fn kill_fence_agent(&mut self, by: u32, run: RunId) {
        let is_it = |due: &Due| due.call().is_some_and(|call| (call.by, call.run) == (by, run));
        let killed = self.agenda.extract_if(.., |_, due| is_it(due)).next();
        if let Some(call) = killed.and_then(|(_, due)| due.call().cloned()) {
            self.after(0, Due::Answer(call, Err("killed".to_owned().into())));
        }
    }

    pub(super) fn login(&mut self, call: Call) {
        if !self.reaches_devices {
            if self.now_ms < call.began_ms + LOGIN_TIMEOUT_MS {
                return self.after(LOGIN_MS, Due::Login(call));
            }
            self.moment("a login times out");
            return self.after(0, Due::Answer(call, Err("no answer".to_owned().into())));
        }
        if call.cuts_off() {
            return self.command(call);
        }

        let host = self.host(call.target);
        let mut result = Ok(String::new());
        if call.action == "status" && (!host.has_power || host.reads_off) {
            result = Err(AgentFailure {
                code: Some(2),
                cause: Cause::Refused,
                reason: "off".to_owned(),
            });
        } else if call.action == "on" {
            self.power_on(call.target);
        }
        self.after(0, Due::Answer(call, result));
    }

    fn command(&mut self, call: Call) {
        let target = call.target;
        self.host(target).commands += 1;
        let is_early = self.host(target).commands <= FAILED_COMMANDS;
        if self.behaviour == Behaviour::Refuses
            || (self.behaviour == Behaviour::FailsFirst && is_early)
        {
            return self.after(0, Due::Answer(call, Err("refused".to_owned().into())));
        }

        self.moment(&format!("the device of n{target} accepts the command"));
        self.host(target).reads_off = false;
        let (off_ms, answer_ms) = match self.behaviour {
            Behaviour::Prompt | Behaviour::FailsFirst | Behaviour::Refuses => (1000, 2000),
            Behaviour::LateCommand => (15_000, 16_000),
            Behaviour::LateAnswer => (1000, 2 * BOOT_MS),
        };
        self.after(off_ms, Due::PowerOff { node: target, is_cycle: call.action == "reboot" });
        self.after(answer_ms, Due::Answer(call, Ok(String::new())));
    }

    pub(super) fn power_on(&mut self, node: u32) {
        if !std::mem::replace(&mut self.host(node).has_power, true) {
            self.after(BOOT_MS, Due::Start(node));
        }
    }
}

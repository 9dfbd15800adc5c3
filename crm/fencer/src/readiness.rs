//! Fence readiness of nodes, derived from the members' device checks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cib_model::WATCHDOG_AGENT;
use serde::{Deserialize, Serialize};

use crate::device::{Agents, Configuration, Device};
use crate::fault::Fault;
use crate::kinds::DeviceKind;
use crate::targets::SharedTarget;

/// The result of one member's device check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    pub device: String,
    /// The node whose state was read; `None` for a check of the device itself.
    pub target: Option<String>,
    /// Members that the device can fence, if it had to be queried for them.
    pub lists: Vec<String>,
    /// The error, if the device is unusable.
    pub problem: Option<Fault>,
    /// Time of the check by the member's clock, in seconds since the epoch.
    pub at_s: u64,
}

/// The latest checks by each member.
pub(crate) type Checks = BTreeMap<String, Vec<Check>>;

/// The devices that must not be used: by node and device, the reason.
pub(crate) type Refusals = BTreeMap<String, BTreeMap<String, String>>;

/// Whether a node can be fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ready {
    /// The node's devices have not been verified yet.
    Unknown,
    /// No problems were found.
    Yes,
    /// The node can be fenced, but not by every device from every member.
    Reduced,
    /// No fencing method works.
    No,
}

/// A problem that affects fence readiness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// `None` if the problem does not concern a particular device.
    pub device: Option<String>,
    /// The members that cannot use the device.
    pub members: Vec<String>,
    pub reason: String,
}

/// The fence readiness of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    pub node: String,
    pub state: Ready,
    pub problems: Vec<Problem>,
    /// Time of the last successful check of one of the node's devices, in seconds since the epoch.
    pub verified_s: Option<u64>,
}

impl Readiness {
    fn unknown(node: &str) -> Readiness {
        Readiness {
            node: node.to_owned(),
            state: Ready::Unknown,
            problems: Vec::new(),
            verified_s: None,
        }
    }

    /// Adds a problem that a member found with a device.
    fn note(&mut self, device: Option<&String>, member: Option<&String>, reason: &str) {
        let members = member.into_iter().cloned().collect();
        let reason = reason.to_owned();
        add(&mut self.problems, Problem { device: device.cloned(), members, reason });
    }
}

/// Adds a problem, merging its members into an existing entry if there is one.
fn add(problems: &mut Vec<Problem>, new: Problem) {
    let same = |known: &&mut Problem| known.device == new.device && known.reason == new.reason;
    match problems.iter_mut().find(same) {
        Some(known) => {
            known.members.extend(new.members);
            known.members.sort_unstable();
            known.members.dedup();
        }
        None => problems.push(new),
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.device {
            Some(device) if self.members.is_empty() => write!(f, "{device}: {}", self.reason),
            Some(device) => write!(f, "{device} from {}: {}", self.members.join(", "), self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

/// A report for nodes whose readiness has the same cause, such as a shared device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    pub nodes: Vec<String>,
    pub state: Ready,
    pub problems: Vec<Problem>,
}

impl Verdict {
    /// Groups the nodes into verdicts.
    pub fn all(readiness: &[Readiness]) -> Vec<Verdict> {
        let mut all: Vec<Verdict> = Vec::new();
        for Readiness { node, state, problems, .. } in readiness {
            let same = |known: &&mut Verdict| {
                known.state == *state && subjects(&known.problems) == subjects(problems)
            };
            let Some(verdict) = all.iter_mut().find(same) else {
                let (nodes, problems) = (vec![node.clone()], problems.clone());
                all.push(Verdict { nodes, state: *state, problems });
                continue;
            };
            verdict.nodes.push(node.clone());
            // The member lists differ, because no node fences itself.
            problems.iter().for_each(|problem| add(&mut verdict.problems, problem.clone()));
        }
        all
    }
}

/// The failing devices, and the reasons that do not concern a device.
fn subjects(problems: &[Problem]) -> BTreeSet<(Option<&str>, Option<&str>)> {
    let subjects = problems.iter().map(|problem| {
        let device = problem.device.as_deref();
        (device, device.is_none().then_some(problem.reason.as_str()))
    });
    subjects.collect()
}

impl fmt::Display for Readiness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = Verdict::all(std::slice::from_ref(self));
        all.iter().try_for_each(|verdict| verdict.fmt(f))
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Verdict { nodes, state, problems } = self;
        let why: Vec<String> = problems.iter().map(ToString::to_string).collect();
        let why = why.join("; ");
        let [node, them, it] = match nodes.len() {
            1 => ["Node", "its", "it"],
            _ => ["Nodes", "their", "one of them"],
        };
        let node = format!("{node} {}", nodes.join(", "));
        let remedy = if problems.iter().any(|problem| problem.device.is_some()) {
            "Check the power, the network, the agent and the parameters of the device, such as its \
             password ('systole resource update')"
        } else {
            "Enable or add a fence device ('systole stonith create'), or correct the host lists and \
             fencing levels"
        };
        match state {
            Ready::Unknown => write!(f, "{node}: {them} fence devices have not been verified yet"),
            Ready::Yes => write!(f, "{node} can be fenced: {them} devices work"),
            Ready::Reduced => write!(
                f,
                "{node} can still be fenced, but not by every device from every node ({why}). \
                 {remedy}"
            ),
            Ready::No => write!(
                f,
                "{node} cannot be fenced ({why}). If {it} fails now, its resources will not be \
                 recovered. {remedy}"
            ),
        }
    }
}

/// Health of a device or fencing method.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum DeviceHealth {
    No,
    Unknown,
    Yes,
}

/// What the shared disks show about one member's use of a device.
pub(crate) struct DiskVerdict {
    pub(crate) state: Ready,
    /// Each with the member that has it, if it is not general.
    pub(crate) problems: Vec<(Option<String>, String)>,
}

impl DiskVerdict {
    pub(crate) fn fails(&mut self, member: Option<String>, reason: String) {
        self.state = Ready::No;
        self.problems.push((member, reason));
    }
}

/// The inputs from which readiness is derived.
#[derive(Clone, Copy)]
pub(crate) struct Evidence<'a> {
    pub(crate) config: &'a Configuration,
    pub(crate) agents: &'a Agents,
    pub(crate) members: &'a BTreeSet<String>,
    pub(crate) checks: &'a Checks,
    pub(crate) shared: &'a [SharedTarget],
    pub(crate) refusals: &'a Refusals,
    /// For a device, the member that uses it, and the target.
    pub(crate) disks: &'a dyn Fn(&Device, &str, &str) -> DiskVerdict,
}

impl Evidence<'_> {
    fn checks_of(&self, device: &str) -> impl Iterator<Item = &Check> {
        self.checks.values().flatten().filter(move |check| check.device == device)
    }

    /// Whether a device's query result includes the node.
    fn lists(&self, device: &Device, node: &str) -> bool {
        self.checks_of(&device.id).any(|check| check.lists.iter().any(|listed| listed == node))
    }

    /// The fencing methods of a node, in the order in which they are tried.
    pub(crate) fn ways(&self, node: &str) -> Vec<Vec<&Device>> {
        let mut ways = self.config.ways(node, self.agents, |device| self.lists(device, node));
        if !self.members.contains(node) {
            // The remote daemon feeds no watchdog.
            ways.retain(|way| way.iter().all(|device| device.agent != WATCHDOG_AGENT));
        }
        ways
    }

    /// Whether a member could use a device if it were the only one left.
    pub(crate) fn works_for(&self, member: &str, device: &Device, node: &str) -> Ready {
        let alone = Evidence { members: &BTreeSet::from([member.to_owned()]), ..*self };
        match alone.works(device, node, &mut Readiness::unknown(node)) {
            DeviceHealth::No => Ready::No,
            DeviceHealth::Unknown => Ready::Unknown,
            DeviceHealth::Yes => Ready::Yes,
        }
    }

    /// Whether `node` can be fenced by the others.
    pub(crate) fn readiness(&self, node: &str) -> Readiness {
        let ways = self.ways(node);
        let mut out = Readiness::unknown(node);
        let mut best = DeviceHealth::No;
        let mut is_misdirected = false;
        for way in &ways {
            // Evaluate every device, so that all problems are found.
            let works = way.iter().map(|device| self.works(device, node, &mut out));
            let works = works.fold(DeviceHealth::Yes, DeviceHealth::min);

            // A device that controls the wrong host reports success, so later methods are never tried.
            let is_used = way.iter().all(|device| self.refusal(device, node).is_none());
            let is_shared = way.iter().any(|device| self.shared_by(device, node).is_some());
            is_misdirected |= best == DeviceHealth::No && is_used && is_shared;
            best = best.max(works);
        }
        if is_misdirected {
            best = DeviceHealth::No;
        }
        if ways.is_empty() {
            best = self.without_method(node, &mut out);
        }
        out.state = match best {
            DeviceHealth::Unknown => Ready::Unknown,
            DeviceHealth::Yes if out.problems.is_empty() => Ready::Yes,
            DeviceHealth::Yes => Ready::Reduced,
            DeviceHealth::No => Ready::No,
        };
        out
    }

    /// The other node for which this device has the same target.
    fn shared_by(&self, device: &Device, node: &str) -> Option<&SharedTarget> {
        self.shared.iter().find(|shared| {
            let mut uses = shared.nodes.iter().zip(&shared.devices);
            uses.any(|(name, id)| name.eq_ignore_ascii_case(node) && *id == device.id)
        })
    }

    /// Why the fencer does not use a device for a node.
    pub(crate) fn refusal(&self, device: &Device, node: &str) -> Option<&String> {
        self.refusals.get(node)?.get(&device.id)
    }

    /// Handles a node for which no fencing method exists or is known yet.
    fn without_method(&self, node: &str, out: &mut Readiness) -> DeviceHealth {
        let has_levels = self.config.levels_for(node).is_some();
        let may_list = |device: &&Device| {
            !has_levels && device.covers(node, self.agents.get(&device.agent)).is_none()
        };
        for device in self.config.devices.values().filter(may_list) {
            let is_meant = |check: &&Check| check.target.as_deref().is_none_or(|t| t == node);
            let mut checks = self.checks_of(&device.id).filter(is_meant).peekable();
            if checks.peek().is_none() {
                return DeviceHealth::Unknown;
            }
            if let Some(fault) = checks.find_map(|check| check.problem.as_ref()) {
                out.note(Some(&device.id), None, &fault.to_string());
            }
        }
        if out.problems.is_empty() {
            out.note(None, None, &self.config.without_method(node, self.agents));
        }
        DeviceHealth::No
    }

    /// A member's latest relevant check of a device for a node.
    fn latest(&self, member: &str, device: &Device, node: &str) -> Option<&Check> {
        let latest = |target: Option<&str>| {
            let checks = self.checks.get(member).into_iter().flatten();
            let mut checks = checks.filter(|check| check.device == device.id);
            checks.find(|check| check.target.as_deref() == target)
        };
        match (latest(Some(node)), latest(None)) {
            // A successful check of the device itself does not show that it can fence this node.
            (Some(of_node), Some(in_general))
                if in_general.problem.is_none() || in_general.at_s < of_node.at_s =>
            {
                Some(of_node)
            }
            (of_node, in_general) => in_general.or(of_node),
        }
    }

    /// Whether at least one member can use a device to fence a node.
    fn works(&self, device: &Device, node: &str, out: &mut Readiness) -> DeviceHealth {
        if let Some(reason) = self.refusal(device, node) {
            let mut text = format!("it is not used, because {reason}");
            if device.kind() == DeviceKind::Hypervisor {
                text += ". A machine that migrates needs the devices of all its hypervisors on one level";
            }
            out.note(Some(&device.id), None, &text);
            return DeviceHealth::No;
        }
        if let Some(shared) = self.shared_by(device, node) {
            out.note(Some(&device.id), None, &format!("{shared}, so {}", shared.consequence()));
            return DeviceHealth::No;
        }
        if let Some(reason) = self.config.miswiring(&device.id, node) {
            out.note(Some(&device.id), None, &format!("it is not used, because {reason}"));
            return DeviceHealth::No;
        }
        if self.config.refusing_devices(node).contains(device.id.as_str()) {
            let drill = common_text::command!("systole stonith drill {}", node);
            let reason =
                format!("it has refused or failed to fence, and is not ready until {drill} passes");
            out.note(Some(&device.id), None, &reason);
            return DeviceHealth::No;
        }
        let agent = self.agents.get(&device.agent);
        let mut users = self.members.iter().filter(|m| device.serves(m, node, agent)).peekable();
        if users.peek().is_none() {
            out.note(Some(&device.id), None, "no other member is allowed to use the device");
            return DeviceHealth::No;
        }
        if device.agent == WATCHDOG_AGENT {
            let Some(reason) = self.config.without_watchdog.get(node) else {
                return DeviceHealth::Yes;
            };
            out.note(Some(&device.id), None, reason);
            return DeviceHealth::No;
        }
        let mut best = DeviceHealth::No;
        for member in users {
            let disks = (self.disks)(device, member, node);
            for (member, reason) in &disks.problems {
                out.note(Some(&device.id), member.as_ref(), reason);
            }
            if disks.state == Ready::No {
                continue;
            }

            let check = self.latest(member, device, node);
            match check.map(|check| &check.problem) {
                Some(None) if disks.state == Ready::Unknown => {
                    best = best.max(DeviceHealth::Unknown)
                }
                None => best = best.max(DeviceHealth::Unknown),
                Some(None) => {
                    best = DeviceHealth::Yes;
                    out.verified_s = out.verified_s.max(check.map(|check| check.at_s));
                }
                Some(Some(fault)) => out.note(Some(&device.id), Some(member), &fault.to_string()),
            }
        }
        best
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_mentions_a_device_only_if_there_is_one() {
        let text = |device: Option<&str>| {
            let problem = Problem {
                device: device.map(str::to_owned),
                members: Vec::new(),
                reason: "why".into(),
            };
            Verdict { nodes: vec!["a".into()], state: Ready::No, problems: vec![problem] }
                .to_string()
        };
        assert!(text(Some("bmc")).contains("Check the power"));
        assert!(text(None).contains("'systole stonith create'"), "{}", text(None));
    }
}

//! Whether nodes can be fenced, according to what the members have found out about the devices.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use cib_model::WATCHDOG_AGENT;
use serde::{Deserialize, Serialize};

use crate::device::{Agents, Configuration, Device};
use crate::targets::SharedTarget;

/// Part of each reason that means that a device works, but on another host. Members exchange reasons as text.
pub(crate) const WRONG_HOST: &str = "it would fence another host";

/// What a member has found out about a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Check {
    /// The device.
    pub device: String,
    /// The node whose state was read; `None` if the device was asked about itself.
    pub target: Option<String>,
    /// Members that the device can fence, if it had to be asked.
    pub lists: Vec<String>,
    /// Why it cannot be used.
    pub problem: Option<String>,
    /// When, by the member's clock, in seconds since the epoch.
    pub at_s: u64,
}

/// The latest checks by each member.
pub(crate) type Checks = BTreeMap<String, Vec<Check>>;

/// Whether a node can be fenced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Ready {
    /// Its devices have yet to be verified.
    Unknown,
    /// Nothing is wrong.
    Yes,
    /// It can, but not by every device from every member.
    Reduced,
    /// There is no way that works.
    No,
}

/// Something that does not work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Problem {
    /// The device; `None` if there is none.
    pub device: Option<String>,
    /// The members that cannot use it.
    pub members: Vec<String>,
    /// The reason.
    pub reason: String,
}

/// Whether a node can be fenced, and why not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Readiness {
    /// The node.
    pub node: String,
    /// The result.
    pub state: Ready,
    /// What does not work.
    pub problems: Vec<Problem>,
    /// When one of its devices was last found to work, in seconds since the epoch.
    pub verified_s: Option<u64>,
}

impl Readiness {
    /// Adds what a member has found out about a device.
    fn note(&mut self, device: Option<&String>, member: Option<&String>, reason: &str) {
        let members = member.into_iter().cloned().collect();
        let reason = reason.to_owned();
        add(&mut self.problems, Problem { device: device.cloned(), members, reason });
    }
}

/// Adds a problem, or its members to one that is known.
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

/// What is to be said of nodes whose readiness has the same cause, such as a device for all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The nodes.
    pub nodes: Vec<String>,
    /// Whether they can be fenced.
    pub state: Ready,
    /// What does not work.
    pub problems: Vec<Problem>,
}

impl Verdict {
    /// The verdicts on these nodes.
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
            // The members differ, as none of them fences itself.
            problems.iter().for_each(|problem| add(&mut verdict.problems, problem.clone()));
        }
        all
    }
}

/// The devices that do not work, and the reasons that concern none.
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
        let remedy = "Check the power, the network and the parameters of the device, such as its \
                      password ('systole resource update')";
        match state {
            Ready::Unknown => write!(f, "{node}: {them} fence devices have yet to be verified"),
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

/// Whether something works.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Works {
    No,
    Unknown,
    Yes,
}

/// What readiness follows from.
pub(crate) struct Evidence<'a> {
    pub(crate) config: &'a Configuration,
    pub(crate) agents: &'a Agents,
    pub(crate) members: &'a BTreeSet<String>,
    pub(crate) checks: &'a Checks,
    pub(crate) shared: &'a [SharedTarget],
}

impl Evidence<'_> {
    fn checks_of(&self, device: &str) -> impl Iterator<Item = &Check> {
        self.checks.values().flatten().filter(move |check| check.device == device)
    }

    /// Whether a device that had to be asked can fence a node.
    fn lists(&self, device: &Device, node: &str) -> bool {
        self.checks_of(&device.id).any(|check| check.lists.iter().any(|listed| listed == node))
    }

    /// Whether `node` can be fenced by the others.
    pub(crate) fn readiness(&self, node: &str) -> Readiness {
        let ways = self.config.ways(node, self.agents, |device| self.lists(device, node));
        let mut out = Readiness {
            node: node.to_owned(),
            state: Ready::Unknown,
            problems: Vec::new(),
            verified_s: None,
        };
        let (mut best, mut is_misdirected) = (Works::No, false);
        for way in &ways {
            // Every device counts, so that all problems are found.
            let works = way.iter().map(|device| self.works(device, node, &mut out));
            let works = works.fold(Works::Yes, Works::min);
            // A device for another host reports success, so later ways are never tried.
            is_misdirected |=
                best == Works::No && way.iter().any(|device| self.is_wrong(device, &out));
            best = best.max(works);
        }
        if is_misdirected {
            best = Works::No;
        }
        if ways.is_empty() {
            best = self.without_way(node, &mut out);
        }
        out.state = match best {
            Works::Unknown => Ready::Unknown,
            Works::Yes if out.problems.is_empty() => Ready::Yes,
            Works::Yes => Ready::Reduced,
            Works::No => Ready::No,
        };
        out
    }

    /// The node with which this one shares the target of a device.
    fn shared_by(&self, device: &Device, node: &str) -> Option<&SharedTarget> {
        self.shared.iter().find(|shared| {
            let mut uses = shared.nodes.iter().zip(&shared.devices);
            uses.any(|(name, id)| name.eq_ignore_ascii_case(node) && *id == device.id)
        })
    }

    /// Whether a device may switch another host, according to the problems found so far.
    fn is_wrong(&self, device: &Device, found: &Readiness) -> bool {
        let says_so = |problem: &Problem| {
            problem.device.as_ref() == Some(&device.id) && problem.reason.contains(WRONG_HOST)
        };
        self.shared_by(device, &found.node).is_some() || found.problems.iter().any(says_so)
    }

    /// There is no way to fence a node, or none is known yet.
    fn without_way(&self, node: &str, out: &mut Readiness) -> Works {
        let has_levels = self.config.levels_for(node).is_some();
        let may_list = |device: &&Device| {
            !has_levels && device.covers(node, self.agents.get(&device.agent)).is_none()
        };
        for device in self.config.devices.values().filter(may_list) {
            let is_meant = |check: &&Check| check.target.as_deref().is_none_or(|t| t == node);
            let mut checks = self.checks_of(&device.id).filter(is_meant).peekable();
            if checks.peek().is_none() {
                return Works::Unknown;
            }
            if let Some(reason) = checks.find_map(|check| check.problem.as_deref()) {
                out.note(Some(&device.id), None, reason);
            }
        }
        if out.problems.is_empty() {
            out.note(None, None, &self.config.without_way(node, self.agents));
        }
        Works::No
    }

    /// What a member knows of a device with regard to a node.
    fn latest(&self, member: &str, device: &Device, node: &str) -> Option<&Check> {
        let latest = |target: Option<&str>| {
            let checks = self.checks.get(member).into_iter().flatten();
            let mut checks = checks.filter(|check| check.device == device.id);
            checks.find(|check| check.target.as_deref() == target)
        };
        match (latest(Some(node)), latest(None)) {
            // That the device works in general does not mean that it knows the node.
            (Some(of_node), Some(in_general))
                if in_general.problem.is_none() || in_general.at_s < of_node.at_s =>
            {
                Some(of_node)
            }
            (of_node, in_general) => in_general.or(of_node),
        }
    }

    /// Whether at least one member can use a device to fence a node.
    fn works(&self, device: &Device, node: &str, out: &mut Readiness) -> Works {
        if let Some(shared) = self.shared_by(device, node) {
            out.note(Some(&device.id), None, &format!("{shared}, so {}", shared.consequence()));
            return Works::No;
        }
        let agent = self.agents.get(&device.agent);
        let mut users = self.members.iter().filter(|m| device.serves(m, node, agent)).peekable();
        if users.peek().is_none() {
            out.note(Some(&device.id), None, "no other member may use it");
            return Works::No;
        }
        if device.agent == WATCHDOG_AGENT {
            return Works::Yes;
        }
        let mut best = Works::No;
        for member in users {
            let check = self.latest(member, device, node);
            match check.map(|check| &check.problem) {
                None => best = best.max(Works::Unknown),
                Some(None) => {
                    best = Works::Yes;
                    out.verified_s = out.verified_s.max(check.map(|check| check.at_s));
                }
                Some(Some(reason)) => out.note(Some(&device.id), Some(member), reason),
            }
        }
        best
    }
}

//! Presents the history: entries grouped under their incidents, and what each transition did.

use std::collections::{BTreeMap, BTreeSet};

use cib_xml::Doc;
use crm_api::{Request, Response};
use crm_history::incident::{Event, HOST, Kind};
use crm_history::{Absence, Action, Change, Entry, Transition};

use crate::records::incident::{self, Incident, past_tense};
use crate::syntax::diff;
use crate::{Cluster, ErrorKind};

/// The client under whose name the DC writes.
const CONTROLLER: &str = "controller";
/// Tolerance for times from different nodes.
const SKEW_MS: u64 = 2000;
/// An agent's change of its state belongs to an incident if it is this close to one of its events.
const NEARBY_MS: u64 = 15_000;

/// The data that a running cluster adds to a node's history. The default serves when the daemon is down.
#[derive(Default)]
pub struct Context {
    /// Oldest first.
    pub incidents: Vec<Incident>,
    pub cib: Option<Doc>,
    events: Vec<Event>,
    owned: diff::OwnedByAgents,
}

/// An incident with its entries, or a single entry.
pub struct Group<'a> {
    pub incident: Option<&'a Incident>,
    pub entries: Vec<Entry>,
}

impl Context {
    /// A resource's id, and those of the primitives that it now contains.
    pub fn with_members(&self, id: &str) -> BTreeSet<String> {
        let resource = self.cib.as_ref().and_then(|cib| crm_procedures::edit::resource(cib, id));
        let parts = resource.into_iter().flat_map(|resource| resource.descendants());
        let members =
            parts.filter(|part| part.name() == "primitive").filter_map(|part| part.attr("id"));
        members.chain([id]).map(str::to_owned).collect()
    }

    /// # Errors
    /// As [`Cluster::ask`].
    pub fn of(cluster: &mut Cluster) -> anyhow::Result<Context> {
        let events = match incident::events(cluster) {
            Err(error) if ErrorKind::of(&error) == Some(ErrorKind::Incompatible) => Vec::new(),
            events => events?,
        };
        let cib = cluster.cib()?;
        let incidents = incident::of(&events, &cib);
        Ok(Context { incidents, cib: Some(cib), events, ..Context::default() })
    }

    /// Whether a change only affects state that resource agents own.
    pub fn is_agent_state(&self, change: &Change) -> bool {
        self.cib.as_ref().is_some_and(|cib| diff::is_agent_state(change, cib, &self.owned))
    }

    /// Whether the cluster has made a change by itself, or as a step of what a person has asked for.
    pub fn is_bookkeeping(&self, change: &Change) -> bool {
        let is_record = diff::is_only_records(change) && !diff::begins_update(change);
        change.client == CONTROLLER
            || is_record
            || diff::is_of_procedure(change)
            || self.is_agent_state(change)
    }

    /// Whether people care about an entry. An agent's change of its state matters only as a part of an incident.
    pub fn is_of_interest(&self, entry: &Entry) -> bool {
        match entry {
            Entry::Change(change) => {
                !self.is_bookkeeping(change) || self.incident_of(entry).is_some()
            }
            _ => true,
        }
    }

    pub fn incident_of_transition(&self, id: &str) -> Option<&Incident> {
        self.incidents.iter().rfind(|incident| incident.transitions.iter().any(|own| own == id))
    }

    /// The incident in which this node was lost or fenced at about this time.
    pub fn incident_of_node(&self, node: &str, at_ms: u64) -> Option<&Incident> {
        let all =
            self.incidents.iter().filter(|incident| incident.nodes.iter().any(|own| own == node));
        let distance = |incident: &&Incident| {
            incident.at_ms.saturating_sub(at_ms) + at_ms.saturating_sub(incident.last_ms)
        };
        all.min_by_key(distance).filter(|incident| distance(incident) <= SKEW_MS)
    }

    pub fn incident_of(&self, entry: &Entry) -> Option<&Incident> {
        match entry {
            Entry::Transition(transition) => self.incident_of_transition(&transition.id),
            Entry::Absence(absence) if absence.announced && absence.fenced_ms.is_none() => {
                self.incident_of_node(&absence.node, self.fault_before(absence)?.0)
            }
            // A node that was cut off has recorded its peers as missing.
            Entry::Absence(absence) => {
                self.incident_of_node(&absence.node, absence.since_ms).or_else(|| {
                    let is_split = |it: &&Incident| {
                        it.cause.kind == "network" && it.at_ms.abs_diff(absence.since_ms) <= SKEW_MS
                    };
                    self.incidents.iter().rfind(is_split)
                })
            }
            Entry::Change(change) => {
                let is_near = |incident: &&Incident| {
                    incident.at_ms <= change.at_ms
                        && incident
                            .timeline
                            .iter()
                            .any(|step| step.at_ms.abs_diff(change.at_ms) < NEARBY_MS)
                };
                self.incidents.iter().rfind(is_near).filter(|_| self.is_agent_state(change))
            }
            Entry::Request(_) | Entry::Gap { .. } => None,
        }
    }

    /// The timeline of an outage. A node that has left because of a fault was not shut down, although it said goodbye.
    pub fn describe_outage(&self, absence: &Absence) -> String {
        match self.fault_before(absence) {
            Some((_, cause)) => absence.timeline(&format!("left because {cause}")),
            None => absence.to_string(),
        }
    }

    /// The time and the cause, if a node has reported a fault in the membership that it then left.
    pub fn fault_before(&self, absence: &Absence) -> Option<(u64, &str)> {
        if !absence.announced {
            return None;
        }

        let earlier =
            self.events.iter().rev().filter(|event| event.at_ms <= absence.since_ms + SKEW_MS);
        for event in earlier {
            match &event.kind {
                Kind::Operation(op) if op.action == HOST && op.node == absence.node => {
                    return Some((event.at_ms, &op.failure.as_ref()?.reason));
                }
                Kind::Members { members, .. }
                    if members.contains(&absence.node) && event.at_ms <= absence.since_ms =>
                {
                    return None;
                }
                _ => {}
            }
        }
        None
    }

    /// Keeps only the last entry of each outage, and adds the node's return if this node has missed it.
    /// `entries` are oldest first.
    pub fn complete_outages(&self, entries: &mut Vec<Entry>) {
        let mut seen = BTreeSet::new();
        entries.reverse();
        entries.retain_mut(|entry| {
            let Entry::Absence(absence) = entry else { return true };
            absence.back_ms = absence.back_ms.or_else(|| self.return_of(absence));
            seen.insert((absence.node.clone(), absence.since_ms))
        });
        entries.reverse();
    }

    fn return_of(&self, absence: &Absence) -> Option<u64> {
        let is_return = |event: &&Event| {
            // A membership that has only shrunk is the other side of a network split.
            matches!(&event.kind, Kind::Members { members, quorate, left }
                if left.is_empty() && (*quorate || members.len() > 1) && members.contains(&absence.node))
        };
        self.events
            .iter()
            .filter(|event| event.at_ms > absence.since_ms)
            .find(is_return)
            .map(|event| event.at_ms)
    }

    /// Groups entries, which are oldest first. An incident takes the place of its first entry.
    pub fn grouped(&self, entries: Vec<Entry>) -> Vec<Group<'_>> {
        let (mut groups, mut places) = (Vec::new(), BTreeMap::new());
        for entry in entries {
            let incident = self.incident_of(&entry);
            let place =
                incident.map_or(groups.len(), |it| *places.entry(&it.id).or_insert(groups.len()));
            if place == groups.len() {
                groups.push(Group { incident, entries: Vec::new() });
            }
            groups[place].entries.push(entry);
        }
        groups.iter_mut().for_each(|group| group.entries.sort_by_key(Entry::at_ms));
        groups
    }
}

/// The newest entries of the node that `cluster` is connected to, oldest first.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn from_daemon(cluster: &mut Cluster, limit: u32) -> anyhow::Result<Vec<Entry>> {
    let Response::History(lines) = cluster.ask(Request::History { id: None, limit })? else {
        anyhow::bail!("unexpected response from the daemon");
    };
    // A later release may have written other kinds.
    Ok(lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect())
}

/// Removes the steps of rolling updates and reboots. Their transitions show what happened.
pub fn hide_progress(entries: &mut Vec<Entry>) {
    entries.retain(|entry| !matches!(entry, Entry::Change(change) if diff::is_progress(change)));
}

/// The fences, failures and role changes of a transition, optionally only those of one resource.
pub fn effects(transition: &Transition, only: Option<&BTreeSet<String>>) -> Vec<String> {
    let is_wanted =
        |action: &&Action| action.resource.is_empty() || is_among(&action.resource, only);
    let mut lines: Vec<String> = Vec::new();
    let mut stops: BTreeMap<&str, Vec<(usize, &str)>> = BTreeMap::new();
    for done in transition.actions.iter().filter(is_wanted) {
        let Action { node, resource, action, .. } = done;
        if resource.is_empty() {
            let verb = if action == "on" { "unfenced" } else { "fenced" };
            lines.push(format!("{node} {}{verb}", if done.good { "" } else { "could not be " }));
        } else if done.has_failed() {
            lines.push(format!("{action} of {resource} failed on {node}"));
        } else if action == "start"
            && let Some(stops) = stops.get_mut(&**resource).filter(|all| !all.is_empty())
        {
            let (line, from) =
                stops.remove(stops.iter().position(|(_, from)| from == node).unwrap_or(0));
            lines[line] = match from == node {
                true => format!("{resource} restarted on {node}"),
                false => format!("{resource} moved from {from} to {node}"),
            };
        } else if let Some(verb) = past_tense(action) {
            if action == "stop" {
                stops.entry(resource).or_default().push((lines.len(), node));
            }
            lines.push(format!("{resource} {verb} on {node}"));
        }
    }
    lines
}

/// Whether an action's resource is one of these, or an instance or replica of one. `None` stands for all.
pub fn is_among(resource: &str, ids: Option<&BTreeSet<String>>) -> bool {
    let names = [Some(cib_model::base_name(resource)), cib_model::container::bundle_of(resource)];
    ids.is_none_or(|ids| names.into_iter().flatten().any(|name| ids.contains(name)))
}

/// The first of a transition's [`effects`] in one line. Those on the fence devices of `cib` come last.
pub fn headline(
    transition: &Transition,
    only: Option<&BTreeSet<String>>,
    cib: Option<&Doc>,
) -> String {
    const NAMED_MAX: usize = 3;
    let resources = cib.and_then(|cib| cib_model::section(cib.root(), "resources"));
    let devices = resources
        .into_iter()
        .flat_map(|all| all.children())
        .filter(|rsc| rsc.attr("class") == Some("stonith"));
    let devices: BTreeSet<&str> = devices.filter_map(|rsc| rsc.attr("id")).collect();
    let mut transition = transition.clone();
    transition.actions.sort_by_key(|action| devices.contains(&*action.resource));
    match &effects(&transition, only)[..] {
        [] if transition.planned == 0 => "nothing to do".to_owned(),
        [] => "nothing started or stopped".to_owned(),
        all if all.len() <= NAMED_MAX => all.join(", "),
        all => format!("{} and {} more", all[..NAMED_MAX].join(", "), all.len() - NAMED_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_appears_once_and_ends_when_any_member_saw_the_node_return() {
        let absence = Absence { node: "a".into(), since_ms: 10, ..Absence::default() };
        let fenced = Absence { fenced_ms: Some(20), ..absence.clone() };
        let kind = Kind::Members {
            members: vec!["a".into(), "c".into()],
            quorate: true,
            left: Vec::new(),
        };
        let events = [5, 90].map(|at_ms| Event {
            at_ms,
            author: "c".into(),
            sequence: 0,
            kind: kind.clone(),
        });
        let mut entries = vec![Entry::Absence(absence), Entry::Absence(fenced.clone())];
        Context { events: events.into(), ..Context::default() }.complete_outages(&mut entries);
        assert_eq!(entries, [Entry::Absence(Absence { back_ms: Some(90), ..fenced })]);
    }

    #[test]
    fn a_node_that_left_because_of_its_disk_was_not_shut_down() {
        use crm_history::incident::{Failure, Operation};

        let event = |at_ms, kind| Event { at_ms, author: "b".into(), sequence: 0, kind };
        let members = |names: &[&str]| Kind::Members {
            members: names.iter().map(|name| (*name).to_owned()).collect(),
            quorate: true,
            left: Vec::new(),
        };
        let failure = Some(Failure { reason: "its disk has failed".into(), ..Failure::default() });
        let fault =
            Operation { node: "a".into(), action: HOST.into(), failure, ..Operation::default() };
        let events = vec![
            event(10_000, Kind::Operation(fault)),
            event(20_000, members(&["b"])),
            event(30_000, members(&["a", "b"])),
            event(40_000, members(&["b"])),
        ];
        let context = Context { events, ..Context::default() };

        let describe = |since_ms| {
            let absence =
                Absence { node: "a".into(), since_ms, announced: true, ..Absence::default() };
            context.describe_outage(&absence)
        };
        assert_eq!(describe(20_000), "a left because its disk has failed; it has not rejoined yet");
        assert_eq!(describe(40_000), "a was shut down; it has not rejoined yet");
    }
}

//! The results of the latest failover drills, and their place in the CIB.
//!
//! They are a block of cluster options, so they survive the loss of all daemons, and are part of every backup. A field that is
//! added after a release needs a default.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::drill_client::Measurement;
use cib_store::{Operation, Target, Version};
use cib_xml::{Doc, Node, Style};
use crm_readiness::Fingerprint;
use serde::{Deserialize, Serialize};

use super::plan::Event;
use crate::{Facts, edit};

/// The id of the block.
pub const BLOCK: &str = "systole-drill-report";
const PAIR: &str = "systole-drill-report-result";
/// A year of monthly drills.
pub const REPORTS_MAX: usize = 12;
/// Every command reads the CIB, so the earlier reports together may have only this size.
const EARLIER_BYTES_MAX: usize = 96 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    pub user: String,
    /// In seconds since the epoch.
    pub began_s: i64,
    pub took_ms: u64,
    /// `Passed`, `Failed` or `Interrupted`.
    pub verdict: Verdict,
    /// Why it has not passed.
    pub reason: Option<String>,
    pub steps: Vec<StepResult>,
    /// What it could not put back, and what else the reader should know, as sentences.
    pub remarks: Vec<String>,
    /// What it has not tested, as sentences.
    pub untested: Vec<String>,
    /// The units that have moved, but have not served a client, each with the reason as a clause.
    pub unproven: BTreeMap<String, String>,
    /// `None` in a report of release 0.6.0.
    pub origin: Option<Origin>,
    /// What the result depends on.
    pub subjects: Vec<Subject>,
    /// The cluster nodes at that time.
    pub nodes: BTreeSet<String>,
    /// Only from release 0.6.0: each primitive or bundle with a node on which it has not served its clients. The nodes
    /// take these over into their records of evidence.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unserved: BTreeSet<(String, String)>,
}

/// What was tested.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Origin {
    pub cluster: String,
    /// The release of the DC.
    pub release: String,
    /// The CIB's version, as in the history, and a digest of its resources, constraints and fencing levels.
    pub configuration: String,
    pub digest: String,
    /// See [`Plan::scope`](super::Plan::scope).
    pub scope: String,
}

impl Origin {
    pub(super) fn of(facts: &Facts, scope: &str) -> Origin {
        let mut fingerprint = Fingerprint::new();
        for name in ["resources", "constraints", "fencing-topology"] {
            let section = cib_model::section(facts.cib.root(), name);
            fingerprint.add(&[&section.map(|all| all.to_xml(Style::Compact)).unwrap_or_default()]);
        }
        Origin {
            cluster: facts.info.cluster.clone(),
            release: env!("CARGO_PKG_VERSION").to_owned(),
            configuration: Version::of(&facts.cib).to_string(),
            digest: format!("{:016x}", fingerprint.finish()),
            scope: scope.to_owned(),
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Verdict {
    Passed,
    Failed,
    /// The forecast spoke against the step.
    NotCaused,
    /// A user has cancelled it.
    Interrupted,
    /// The drill ended before the step.
    #[default]
    #[serde(other)]
    NotReached,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StepResult {
    pub event: Event,
    /// See [`Plan::title`](super::Plan::title).
    pub title: String,
    pub verdict: Verdict,
    /// The downtime that the forecast gave just before the step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forecast: Option<Forecast>,
    /// The longest interruption that a client saw. Without any `clients`, the time until the agents had done their work.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub downtime_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub clients: Vec<ClientResult>,
    /// See [`Plan::bystanders`](super::Plan::bystanders).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub bystanders: Vec<String>,
    /// It has passed, but its service is among [`Report::unproven`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unproven: bool,
    /// It has passed otherwise, but has taken too long, as this clause says.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed_target: Option<String>,
    /// Why it has not passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The resource and the node of a failed operation, whose log may say more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub culprit: Option<(String, String)>,
    /// Where the services ran after a step that has not passed, as a clause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub aftermath: Option<String>,
    /// What the drill did and saw, each with the milliseconds since the drill began.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub timeline: Vec<(u64, String)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forecast {
    pub downtime_ms: u64,
    /// Some operation has never been measured.
    pub is_minimum: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientResult {
    /// See [`Probe::service`](super::Probe::service).
    pub service: Option<String>,
    /// See [`Method::title`](super::Method::title).
    pub title: String,
    pub node: String,
    pub measurement: Measurement,
}

/// A service or the fencing, as it was during the drill.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Subject {
    pub name: String,
    /// Top-level resources.
    pub resources: Vec<String>,
    definition: u64,
    /// The primitive or bundle that clients use, and the longest time for which they were still not served after it had
    /// started.
    pub lag: Option<(String, u64)>,
    /// Its longest interruption in a step that has passed.
    pub downtime_ms: Option<u64>,
}

impl StepResult {
    pub(super) fn new(event: &Event, title: String) -> StepResult {
        StepResult {
            event: event.clone(),
            title,
            verdict: Verdict::NotReached,
            forecast: None,
            downtime_ms: None,
            clients: Vec::new(),
            bystanders: Vec::new(),
            is_unproven: false,
            missed_target: None,
            reason: None,
            culprit: None,
            aftermath: None,
            timeline: Vec::new(),
        }
    }
}

impl Subject {
    pub(super) fn new(cib: &Doc, name: &str, resources: Vec<String>) -> Subject {
        let definition = definition(cib, &resources);
        Subject { name: name.to_owned(), resources, definition, lag: None, downtime_ms: None }
    }

    /// Whether its resources are still configured as they were.
    pub fn is_current(&self, cib: &Doc) -> bool {
        definition(cib, &self.resources) == self.definition
    }
}

/// Covers agents, parameters, members, images and ports. Meta-attributes change with every `resource disable`, and
/// operations only set timers.
fn definition(cib: &Doc, resources: &[String]) -> u64 {
    let mut fingerprint = Fingerprint::new();
    let mut left: Vec<Node<'_>> =
        resources.iter().filter_map(|id| edit::resource(cib, id)).collect();

    while let Some(element) = left.pop() {
        if matches!(element.name(), "meta_attributes" | "operations") {
            continue;
        }

        let attributes = element.attrs().filter(|(name, _)| !matches!(*name, "id" | "description"));
        fingerprint.add(&[element.name()]);
        for (name, value) in BTreeSet::from_iter(attributes) {
            fingerprint.add(&[name, value]);
        }
        left.extend(element.children());
    }
    fingerprint.finish()
}

impl Report {
    /// The last one. `None` if there was no drill, or if ACLs hide its report.
    pub fn read(cib: &Doc) -> Option<Report> {
        Report::all(cib).next()
    }

    /// The newest first.
    pub fn all(cib: &Doc) -> impl Iterator<Item = Report> {
        let options =
            cib_model::section(cib.root(), "crm_config").into_iter().flat_map(Node::children);
        let pairs =
            options.filter(|block| block.attr("id") == Some(BLOCK)).flat_map(Node::children);
        pairs.filter_map(|pair| serde_json::from_str(pair.attr("value")?).ok())
    }

    /// The latest subject of each name, if its resources have not changed since.
    pub fn current_subjects(cib: &Doc) -> Vec<Subject> {
        let mut names = BTreeSet::new();
        let all = Report::all(cib).flat_map(|report| report.subjects);
        all.filter(|subject| names.insert(subject.name.clone()) && subject.is_current(cib))
            .collect()
    }

    /// Puts it before the earlier reports, which lose their timelines.
    pub(super) fn write(&self, cib: &Doc) -> Operation {
        let json = |report: &Report| serde_json::to_string(report).expect("all keys are strings");
        let mut doc = Doc::with_attrs("cluster_property_set", &[("id", BLOCK)]);
        let mut add = |id: &str, value: &str| {
            doc.append_with(doc.root_id(), "nvpair", &[("id", id), ("name", id), ("value", value)]);
        };
        add(PAIR, &json(self));

        let mut bytes = 0;
        for (number, mut earlier) in (1..REPORTS_MAX).zip(Report::all(cib)) {
            for step in &mut earlier.steps {
                step.timeline.clear();
            }
            let text = json(&earlier);
            bytes += text.len();
            if bytes <= EARLIER_BYTES_MAX {
                add(&format!("{PAIR}-{number}"), &text);
            }
        }

        let xpath = format!("/cib/configuration/crm_config/*[@id='{BLOCK}']");
        let target = Target::Section("crm_config".to_owned());
        edit::all([
            Operation::DeleteAll { xpath },
            Operation::Create { target, xml: doc.to_compact_xml() },
        ])
    }

    /// In seconds since the epoch.
    pub fn ended_s(&self) -> i64 {
        self.began_s.saturating_add((self.took_ms / 1000).cast_signed())
    }

    /// The changes since the drill that it has not tested, as clauses.
    pub fn changes_since(&self, cib: &Doc) -> Vec<String> {
        let mut changes = Vec::new();
        for subject in self.subjects.iter().filter(|subject| !subject.is_current(cib)) {
            if subject.resources.iter().any(|id| edit::resource(cib, id).is_some()) {
                changes.push(format!("{} has changed", subject.name));
            }
        }
        for node in cluster_nodes(cib).difference(&self.nodes) {
            changes.push(format!("{node} was added"));
        }
        changes
    }
}

pub(super) fn cluster_nodes(cib: &Doc) -> BTreeSet<String> {
    let nodes = cib_model::section(cib.root(), "nodes").into_iter().flat_map(Node::children);
    let members = nodes.filter(|node| node.attr("type") != Some("remote"));
    members.filter_map(|node| node.attr("uname")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_reports_are_dropped_by_number_and_by_size() {
        let after_drills = |remark_bytes: usize| {
            let mut cib = Doc::parse(
                "<cib validate-with='none' admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config/>\
                 <nodes/><resources/><constraints/></configuration><status/></cib>",
            )
            .unwrap();
            for began_s in 1..=20 {
                let report = Report {
                    began_s,
                    remarks: vec!["x".repeat(remark_bytes)],
                    ..Report::default()
                };
                cib = edit::after(&cib, &report.write(&cib)).unwrap();
            }
            Vec::from_iter(Report::all(&cib).map(|report| report.began_s))
        };
        assert_eq!(after_drills(10), Vec::from_iter((9..=20).rev()));
        assert_eq!(after_drills(40_000), [20, 19, 18]);
    }
}

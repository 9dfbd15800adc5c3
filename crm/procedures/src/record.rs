//! The record of a procedure, and its place in the CIB.
//!
//! While a procedure is in progress, its record is a block of cluster options, which survives the loss of all
//! daemons. The write that ends it deletes the block and adds the result to the status section, so nothing
//! stays in the configuration.

use cib_store::acl::PROCEDURE_PREFIX;
use cib_store::{Operation, Target};
use cib_xml::{Doc, Node, quoted};
use common_text::command;
use serde::{Deserialize, Serialize};

use crate::claims::Claims;
use crate::edit;
use crate::kinds::{RawWork, Work};
use crate::progress::{Progress, State};
use crate::step::Failure;
use crate::workload::Workloads;

const RESULTS: &str = "procedure_results";
/// As many as can be in progress, so that each client finds its result.
pub(crate) const PROCEDURES_MAX: usize = 16;
const NOTES_MAX: usize = 16;

/// What a client asks for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Intent<W = Work> {
    pub work: W,
    /// Ignore the objections that an operator may override.
    pub is_forced: bool,
    /// How long each step waits for objections that may pass.
    pub max_wait_s: u64,
}

impl Intent<RawWork> {
    /// `None` if the work is damaged, or of an unknown kind.
    pub(crate) fn resolve(&self, workloads: Workloads) -> Option<Intent> {
        let work = workloads.read(&self.work)?;
        Some(Intent { work, is_forced: self.is_forced, max_wait_s: self.max_wait_s })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record<W = Work> {
    /// The configuration version that the procedure was ordered for.
    pub id: String,
    /// Increases with each write, which is conditional on it.
    pub revision: u64,
    pub user: String,
    /// ACLs hide a part of the CIB from that user. Only the node that took the order knows the user's groups.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_partial_view: bool,
    /// The times of the first and the latest write, in seconds since the epoch.
    pub started_s: i64,
    pub written_s: i64,
    pub claims: Claims,
    /// Its work includes the phase.
    pub intent: Intent<W>,
    /// The number of actions taken, and the notes of the latest ones.
    pub steps: usize,
    pub notes: Vec<String>,
    /// The objections to the next step.
    pub waiting: Option<String>,
    /// Why the procedure is being undone.
    pub failure: Option<Failure>,
}

impl Record {
    pub fn new(id: &str, user: &str, now_s: i64, mut intent: Intent) -> Record {
        intent.work.kind_mut().ordered_by(user);
        Record {
            id: id.to_owned(),
            revision: 0,
            user: user.to_owned(),
            has_partial_view: false,
            started_s: now_s,
            written_s: now_s,
            claims: intent.work.kind().claims(),
            intent,
            steps: 0,
            notes: Vec::new(),
            waiting: None,
            failure: None,
        }
    }

    pub(crate) fn add_step(&mut self, note: String) {
        if self.notes.len() >= NOTES_MAX {
            self.notes.remove(0);
        }
        self.notes.push(note);
        self.steps = self.steps.saturating_add(1);
        self.waiting = None;
    }

    pub fn progress(&self) -> Progress {
        let kind = self.intent.work.kind();
        let summary = match (&self.failure, &self.waiting, self.notes.last()) {
            (Some(failure), ..) => format!("being undone because {}", failure.reason),
            (None, Some(objections), _) => format!("waiting because {objections}"),
            (None, None, Some(note)) => note.clone(),
            (None, None, None) => "begun".to_owned(),
        };
        Progress {
            id: self.id.clone(),
            kind: kind.name().to_owned(),
            title: kind.title(),
            subject: kind.subject(),
            user: Some(self.user.clone()),
            started_s: Some(self.started_s),
            claims: self.claims.clone(),
            state: if self.failure.is_some() { State::Undoing } else { State::Running },
            summary,
            cause: self.failure.as_ref().map(|failure| failure.cause),
            steps: self.steps,
            notes: self.notes.clone(),
            waiting: self.waiting.clone(),
            is_applied: kind.is_applied(),
            figures: kind.figures(),
            remedy: format!(
                "let it finish, or run {}",
                command!("systole procedure cancel {}", self.id)
            ),
        }
    }

    fn to_doc(&self) -> Doc {
        let block = format!("{PROCEDURE_PREFIX}{}", self.id);
        let json = serde_json::to_string(self).expect("all keys are strings");

        let mut doc = Doc::with_attrs("cluster_property_set", &[("id", &block)]);
        // The work may contain passwords. All releases mask a value with "secret" in its name.
        for (suffix, value) in [("revision", self.revision.to_string()), ("secret-state", json)] {
            let name = format!("{block}-{suffix}");
            let pair = [("id", &*name), ("name", &name), ("value", &value)];
            doc.append_with(doc.root_id(), "nvpair", &pair);
        }
        doc
    }

    fn from_block(workloads: Workloads, id: &str, block: Node<'_>) -> Option<Record> {
        let value =
            |suffix| block.find_id(&format!("{PROCEDURE_PREFIX}{id}-{suffix}"))?.attr("value");
        let record: Record<RawWork> = serde_json::from_str(value("secret-state")?).ok()?;
        if record.id != id || record.revision.to_string() != value("revision")? {
            return None;
        }

        Some(Record {
            intent: record.intent.resolve(workloads)?,
            id: record.id,
            revision: record.revision,
            user: record.user,
            has_partial_view: record.has_partial_view,
            started_s: record.started_s,
            written_s: record.written_s,
            claims: record.claims,
            steps: record.steps,
            notes: record.notes,
            waiting: record.waiting,
            failure: record.failure,
        })
    }

    pub(crate) fn create(&self) -> Operation {
        let target = Target::Section("crm_config".to_owned());
        Operation::Create { target, xml: self.to_doc().to_compact_xml() }
    }

    /// Stores a changed record. Fails with `NoSuchItem` if another write came first.
    pub(crate) fn replace(&self, now_s: i64) -> Operation {
        let next =
            Record { revision: self.revision.wrapping_add(1), written_s: now_s, ..self.clone() };
        self.if_current(edit::modify("crm_config", &next.to_doc(), false))
    }

    /// Replaces the record with a result, on the same condition.
    pub(crate) fn end(&self, result: &Progress) -> Operation {
        let [add, trim] = add_result(result);
        self.if_current(edit::all([delete(&self.id), add, trim]))
    }

    fn if_current(&self, operation: Operation) -> Operation {
        let pair = quoted(&format!("{PROCEDURE_PREFIX}{}-revision", self.id));
        let revision = format!("configuration/crm_config/*/nvpair[@id={pair}]/@value");
        edit::only_if(&format!("{revision}='{}'", self.revision), operation)
    }
}

/// The writes that store a result, and drop the oldest ones.
pub(crate) fn add_result(result: &Progress) -> [Operation; 2] {
    let mut status = Doc::new("status");
    let results = status.append_element(status.root_id(), RESULTS);
    let id = format!("procedure-result-{}", result.id);
    status.append_with(results, "procedure_result", &[("id", &id), ("value", &result.encode())]);

    let oldest = format!("/cib/status/{RESULTS}/*[position() <= last() - {PROCEDURES_MAX}]");
    [edit::modify("status", &status, false), Operation::DeleteAll { xpath: oldest }]
}

pub(crate) fn delete(id: &str) -> Operation {
    let block = quoted(&format!("{PROCEDURE_PREFIX}{id}"));
    Operation::DeleteAll { xpath: format!("/cib/configuration/crm_config/*[@id={block}]") }
}

/// The ids and blocks of the procedures in progress.
pub fn blocks(cib: &Doc) -> impl Iterator<Item = (&str, Node<'_>)> {
    let all = cib_model::section(cib.root(), "crm_config").into_iter().flat_map(Node::children);
    all.filter_map(|block| Some((block.attr("id")?.strip_prefix(PROCEDURE_PREFIX)?, block)))
}

/// The procedures in progress by id, with `None` for a record that is damaged or from a later release.
pub fn read(workloads: Workloads, cib: &Doc) -> impl Iterator<Item = (&str, Option<Record>)> {
    blocks(cib).map(move |(id, block)| (id, Record::from_block(workloads, id, block)))
}

/// The results of the latest procedures, oldest first.
pub fn results(cib: &Doc) -> impl Iterator<Item = Progress> {
    let results = cib.root().child("status").and_then(|status| status.child(RESULTS));
    let all = results.into_iter().flat_map(Node::children);
    all.filter_map(|result| Progress::decode(result.attr("value")?))
}

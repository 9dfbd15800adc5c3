//! One attempt to bring a server's files and processes up to date on all nodes.
//!
//! ```text
//!  Looking ─► Reading ─► Testing ─► Reloading, one node after another ─► Committing
//!                           └────────────┴─► Undoing
//! ```
//!
//! Every member runs this machine on the same ordered messages, so there is no coordinator to lose. A step ends when
//! each node that it awaits has sent its result. A change of the membership ends the trial.
//!
//! Invariants:
//! - no node stores a revision unless it has passed the test on all nodes, and the check on those that run the server;
//! - no edit is overwritten, and none on a standby is applied, unless the order names a source.
//!   Only an order reverts the edits that it has tried.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crm_api::reload::{Failure, FailureKind, Reload, Report};
use serde::{Deserialize, Serialize};

use crate::report::Paths;
use crate::tree::{Named, Revision, Tree, differing};

/// The node that has begun a trial, and its number there.
pub(super) type TrialId = (String, u64);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Cause {
    /// `resource reload`.
    Order { from: Option<String>, may_restart: bool },
    /// The server on the beginning node has read its files, as in a plain `systemctl reload` or a start.
    Applied,
    /// The files have just been named. Those of the beginning node become the first revision, if that replaces nothing.
    Adoption,
    /// The beginning node lacks the revision of this one.
    CatchUp { from: String },
}

/// What a node has done in a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    Looked { named: Option<Named>, is_running: bool },
    Read(Arc<Tree>),
    Changed { test: Option<String>, saved: Option<String>, reload: Option<Reload> },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Looking,
    Reading,
    Testing,
    Reloading,
    Committing,
    Undoing,
    Ended,
}

#[derive(Debug)]
pub(super) struct Trial {
    pub(super) id: TrialId,
    pub(super) server: String,
    pub(super) cause: Cause,
    pub(super) step: Step,
    /// Counts the steps, so that no result is taken for that of a later one.
    pub(super) round: u32,
    pub(super) awaited: BTreeSet<String>,
    /// The nodes whose files or processes may change.
    pub(super) targets: BTreeSet<String>,
    named: BTreeMap<String, Named>,
    running: BTreeSet<String>,
    /// The nodes that have yet to reload.
    unreloaded: Vec<String>,
    /// The nodes whose servers may have read the new files.
    pub(super) reloaded: BTreeSet<String>,
    pub(super) source: Option<String>,
    pub(super) offer: Option<(Revision, Arc<Tree>)>,
    pub(super) report: Report,
}

impl Trial {
    pub(super) fn new(id: TrialId, server: String, cause: Cause, nodes: BTreeSet<String>) -> Trial {
        Trial {
            id,
            server,
            cause,
            step: if nodes.is_empty() { Step::Ended } else { Step::Looking },
            round: 0,
            awaited: nodes.clone(),
            targets: nodes,
            named: BTreeMap::new(),
            running: BTreeSet::new(),
            unreloaded: Vec::new(),
            reloaded: BTreeSet::new(),
            source: None,
            offer: None,
            report: Report::default(),
        }
    }

    pub(super) fn is_running_on(&self, node: &str) -> bool {
        self.running.contains(node)
    }

    /// Whether the order has said whose files count.
    pub(super) fn overwrites_edits(&self) -> bool {
        matches!(self.cause, Cause::Order { from: Some(_), .. })
    }

    /// Whether a node's server has read the files before the trial began.
    pub(super) fn has_applied(&self, node: &str) -> bool {
        self.cause == Cause::Applied && self.id.0 == node
    }

    /// Whether a unit that cannot reload is restarted. Nothing but an order interrupts a service.
    pub(super) fn may_restart(&self) -> bool {
        self.source.is_some() && matches!(self.cause, Cause::Order { may_restart: true, .. })
    }

    /// Takes the result of a node.
    pub(super) fn note(&mut self, node: &str, result: Result<Progress, Failure>) {
        if !self.awaited.remove(node) {
            return;
        }
        match result {
            Ok(progress) => self.note_progress(node, progress),
            Err(failure) => self.report.failures.push((node.to_owned(), failure)),
        }

        if self.awaited.is_empty() {
            self.round += 1;
            (self.step, self.awaited) = self.next_step();
        }
    }

    fn note_progress(&mut self, node: &str, progress: Progress) {
        match progress {
            Progress::Looked { named, is_running } => {
                self.named.extend(named.map(|named| (node.to_owned(), named)));
                if is_running {
                    self.running.insert(node.to_owned());
                }
            }
            Progress::Read(files) => {
                let revision = match (&self.cause, self.named.get(node)) {
                    (Cause::CatchUp { .. }, Some(named)) => named.revision.clone(),
                    _ => {
                        let earlier = Vec::from_iter(self.named.values().map(|one| &one.revision));
                        Revision::after(&earlier, &files.digests())
                    }
                };
                self.offer = Some((revision, files));
            }
            Progress::Changed { test, saved, reload } => {
                if let Some(test) = test {
                    let (_, nodes) = self.report.test.get_or_insert((test, Vec::new()));
                    nodes.push(node.to_owned());
                    nodes.sort();
                }
                self.report.saved.extend(saved.map(|directory| (node.to_owned(), directory)));
                self.report.reloads.extend(reload);
            }
        }
    }

    fn next_step(&mut self) -> (Step, BTreeSet<String>) {
        const END: (Step, BTreeSet<String>) = (Step::Ended, BTreeSet::new());

        let has_failed = !self.report.failures.is_empty();
        match self.step {
            Step::Looking | Step::Reading if has_failed => END,
            Step::Testing | Step::Reloading if has_failed && self.offer.is_none() => END,
            Step::Testing | Step::Reloading if has_failed => {
                self.begin_undo();
                (Step::Undoing, self.targets.clone())
            }
            Step::Looking => match self.choose_source() {
                Ok(Some(source)) => {
                    self.set_source(source.clone());
                    (Step::Reading, [source].into())
                }
                Ok(None) if matches!(self.cause, Cause::Order { .. }) => {
                    self.unreloaded = Vec::from_iter(self.running.iter().rev().cloned());
                    (Step::Testing, self.running.clone())
                }
                Ok(None) => END,
                Err(failure) => {
                    self.report.failures.push(failure);
                    END
                }
            },
            Step::Reading => (Step::Testing, self.targets.clone()),
            Step::Testing | Step::Reloading => match self.unreloaded.pop() {
                Some(node) => {
                    self.reloaded.insert(node.clone());
                    (Step::Reloading, [node].into())
                }
                None if self.offer.is_some() => (Step::Committing, self.targets.clone()),
                None => END,
            },
            Step::Committing => {
                let failed =
                    |node: &String| self.report.failures.iter().any(|(own, _)| own == node);
                let others = self.targets.iter().filter(|node| Some(*node) != self.source.as_ref());
                self.report.copied_to = others.filter(|node| !failed(node)).cloned().collect();
                END
            }
            Step::Undoing | Step::Ended => END,
        }
    }

    fn begin_undo(&mut self) {
        let has_bad_files =
            self.report.failures.iter().any(|(_, failure)| failure.kind == FailureKind::Rejected);
        let source = self.source.as_ref().and_then(|node| self.named.get(node));
        self.report.is_reverted = has_bad_files
            && matches!(self.cause, Cause::Order { .. })
            && source.is_some_and(|named| !named.edited.is_empty());
        self.report.reloads.clear();
    }

    fn set_source(&mut self, source: String) {
        let offered = &self.named[&source];
        let mut changed = BTreeSet::from_iter(&offered.edited);
        for named in self.named.values() {
            changed.extend(differing(&named.live, &offered.live));
        }
        self.report.source = Some((source.clone(), changed.into_iter().cloned().collect()));

        if matches!(self.cause, Cause::CatchUp { .. }) {
            self.targets.remove(&source);
        }
        if self.cause != Cause::Adoption {
            // The source comes first, so that bad files stop there.
            self.unreloaded = Vec::from_iter(self.running.intersection(&self.targets).cloned());
            self.unreloaded.sort_by_key(|node| *node == source);
        }
        self.source = Some(source);
    }

    /// The node whose files the others get; `None` if there is nothing to copy. An error has the node at fault.
    fn choose_source(&self) -> Result<Option<String>, (String, Failure)> {
        let origin = &self.id.0;
        let other = |reason: &str| (origin.clone(), FailureKind::Other.because(reason));
        if matches!(self.cause, Cause::Order { .. }) && self.running.is_empty() {
            return Err(other("it is not running, so nothing could show that it works"));
        }
        let Some(any) = self.named.values().next() else { return Ok(None) };
        if self.named.len() < self.targets.len()
            || self.named.values().any(|named| named.roots != any.roots)
        {
            return Err(other("its setting files has just changed; try again"));
        }

        let is_edited = |node: &&String| !self.named[*node].edited.is_empty();
        let is_in_step = self.named.values().all(|named| named.revision.id == any.revision.id);
        let candidates = match &self.cause {
            Cause::Order { from: Some(node), .. } if self.named.contains_key(node) => {
                return Ok(Some(node.clone()));
            }
            Cause::Order { from: Some(node), .. } => {
                return Err(other(&format!("{node} is not an online node that may run it")));
            }
            Cause::CatchUp { from } => {
                let pair = self.named.get(from).zip(self.named.get(origin));
                let is_behind = pair.is_some_and(|(new, own)| new.revision.replaces(&own.revision));
                return Ok(is_behind.then(|| from.clone()));
            }
            Cause::Adoption => return Ok(self.is_adoptable(origin).then(|| origin.clone())),
            Cause::Applied => Vec::from_iter(self.named.keys().filter(|node| *node == origin)),
            // What has changed on a standby may be an accident, such as a purged package.
            Cause::Order { .. } => Vec::from_iter(&self.running),
        };

        let mut edited = Vec::from_iter(candidates.into_iter().filter(is_edited));
        let has_differences =
            !is_in_step || self.named.values().any(|named| !named.edited.is_empty());
        if edited.is_empty() && has_differences && self.cause != Cause::Applied {
            edited.extend(self.running.first());
        }
        match edited.iter().find(|node| self.conflict_with(node).is_none()) {
            Some(source) => Ok(Some((*source).clone())),
            None => edited.first().and_then(|node| self.conflict_with(node)).map_or(Ok(None), Err),
        }
    }

    fn is_adoptable(&self, source: &str) -> bool {
        self.named.get(source).is_some_and(|own| self.named.values().all(|one| may_adopt(own, one)))
    }

    /// The first node that would lose something to the files of `source`.
    fn conflict_with(&self, source: &str) -> Option<(String, Failure)> {
        let offered = &self.named[source];
        for (node, named) in self.named.iter().filter(|(node, _)| *node != source) {
            let (own, theirs) = (&offered.revision, &named.revision);
            let lost = if own.id == theirs.id || own.replaces(theirs) {
                Paths::of(named.conflicts_with(&offered.live))
            } else if theirs.number == 0 {
                // The nodes have never agreed on anything, so each file there may be an edit.
                Paths::of(
                    differing(&named.live, &offered.live)
                        .into_iter()
                        .filter(|path| named.live.contains_key(*path)),
                )
            } else {
                Paths::of(differing(&named.live, &offered.live))
            };

            if let Some(paths) = lost {
                let verb = paths.verb("has", "have");
                let reason = format!("{paths} {verb} changes there that {source} lacks");
                return Some((node.clone(), FailureKind::Conflict.because(reason)));
            }
        }
        None
    }
}

/// Whether `other` can get the newly named files of `source` without an order: it has nothing that they would replace.
pub(super) fn may_adopt(source: &Named, other: &Named) -> bool {
    let is_untouched = |named: &Named| named.revision.number == 0 && named.edited.is_empty();
    is_untouched(source)
        && is_untouched(other)
        && other.live.iter().all(|(path, digest)| source.live.get(path) == Some(digest))
}

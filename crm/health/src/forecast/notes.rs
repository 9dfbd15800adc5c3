//! The notes below the table: one for each cause, however many services it concerns.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use crm_service::{Remedy, Step, sentence};
use serde::Serialize;
use utoipa::ToSchema;

use super::outcome::{Cause, Need, Outcome};
use crate::names::{joined, list};

/// Stands for each of several services in a remedy that is the same for all of them.
const PLACEHOLDER: &str = "RESOURCE";

/// Why a service would stay down, lose data, or has no forecast.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[schema(as = ForecastCause)]
pub struct Note {
    /// What the recovery lacks.
    pub need: Need,
    pub cause: String,
    /// What to do before the failure.
    pub remedy: String,
    /// The remedy as data.
    pub steps: Vec<Step>,
    /// The ids of the services that it concerns, including those that only depend on one that has the cause.
    pub services: Vec<String>,
    /// The same as a sentence, unless the titles of the table's columns name them all.
    #[serde(skip)]
    pub listing: Option<String>,
}

/// What is known about one cause.
pub(super) struct Draft<'o> {
    first: &'o Cause,
    /// What it does to a service, as the beginning of a listing.
    pub(super) effect: &'static str,
    /// The positions of the services that it concerns.
    pub(super) services: BTreeSet<usize>,
    /// Each distinct remedy, with the service that it is for.
    remedies: Vec<(Option<&'o str>, &'o Rc<Remedy>)>,
    /// The services that have the cause themselves.
    roots: BTreeSet<&'o str>,
    has_dependents: bool,
}

/// The causes in the order of their first use.
#[derive(Default)]
pub(super) struct Drafts<'o> {
    pub(super) all: Vec<Draft<'o>>,
    positions: BTreeMap<(Need, &'o str), usize>,
}

impl<'o> Drafts<'o> {
    /// Adds the outcome of a service, and returns the position of its note.
    pub(super) fn add(&mut self, service: usize, outcome: &'o Outcome) -> Option<usize> {
        let cause = outcome.cause()?;
        let root = cause.root();
        let position = *self.positions.entry((root.need, &root.reason)).or_insert(self.all.len());
        if position == self.all.len() {
            self.all.push(Draft {
                first: root,
                effect: effect_of(outcome),
                services: BTreeSet::new(),
                remedies: Vec::new(),
                roots: BTreeSet::new(),
                has_dependents: false,
            });
        }

        let draft = &mut self.all[position];
        draft.services.insert(service);
        draft.has_dependents |= cause.origin.is_some();
        draft.roots.extend(root.service.as_deref());
        if draft.remedies.iter().all(|(_, known)| known.text != root.remedy.text) {
            draft.remedies.push((root.service.as_deref(), &root.remedy));
        }
        Some(position)
    }
}

fn effect_of(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::RecoveredWithLoss(_, cause) if cause.need == Need::Exclusion => "Runs twice",
        Outcome::RecoveredWithLoss(..) => "May lose data",
        Outcome::StaysDown(_) => "Stays down",
        Outcome::Unknown(_) | Outcome::StaysUp | Outcome::Recovered(_) => "Unknown",
    }
}

impl Draft<'_> {
    /// `services` are the ids of [`Draft::services`].
    pub(super) fn note(&self, services: Vec<String>) -> Note {
        let reason = if self.has_dependents && !self.roots.is_empty() {
            self.first.reason_for(&list(&Vec::from_iter(self.roots.iter().copied())))
        } else {
            self.first.reason.to_string()
        };

        Note {
            need: self.first.need,
            cause: sentence(&format!("Because {reason}")),
            remedy: self.remedy(),
            steps: self.remedies.iter().flat_map(|(_, remedy)| remedy.steps.clone()).collect(),
            services,
            listing: None,
        }
    }

    /// The remedy for all services.
    fn remedy(&self) -> String {
        let mut names = Vec::new();
        let mut patterns = BTreeSet::new();
        for (service, remedy) in &self.remedies {
            names.extend(service.map(str::to_owned));
            patterns.insert(with_placeholder(&remedy.text, service.unwrap_or_default()));
        }

        if self.remedies.len() > 1
            && patterns.len() == 1
            && let Some(pattern) = patterns.first()
        {
            return sentence(&format!(
                "{pattern}. Do so with {} as {PLACEHOLDER}",
                joined(&names, "and")
            ));
        }
        Vec::from_iter(self.remedies.iter().map(|(_, remedy)| sentence(&remedy.text))).join(" ")
    }
}

/// Replaces each word that is the name of the service.
fn with_placeholder(text: &str, service: &str) -> String {
    let replace = |word: &str| {
        let is_name =
            !service.is_empty() && word.trim_end_matches(['\'', ',', ';', '.']) == service;
        if is_name { word.replacen(service, PLACEHOLDER, 1) } else { word.to_owned() }
    };
    Vec::from_iter(text.split(' ').map(replace)).join(" ")
}

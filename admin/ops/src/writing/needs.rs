//! Protects what databases, volumes and applications need from general commands.

use admin_base::rules::Review;
use cib_xml::Doc;
use crm_procedures::needs::Breach;

/// How a change is related to the needs that it may break.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Authority {
    /// A general command: a breach refuses it.
    #[default]
    General,
    /// A forced change, or the restore of a backup: a breach is a warning.
    Overriding,
    /// The deployment or import of the application with this name, which defines its needs anew.
    OfApplication(String),
}

impl Authority {
    fn owns(&self, breach: &Breach) -> bool {
        breach.noun == application_workload::needs::NOUN
            && matches!(self, Authority::OfApplication(name) if *name == breach.name)
    }
}

/// Adds the needs that a change breaks to its review.
pub fn add_breaches(review: &mut Review, before: &Doc, after: &Doc, authority: &Authority) {
    for breach in workloads_list::ALL.breaches(before, after) {
        if *authority == Authority::Overriding {
            review.warnings.push(breach.finding);
        } else if !authority.owns(&breach) {
            review.refusals.push(breach.finding);
        }
    }
}

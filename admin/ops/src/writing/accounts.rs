//! Has a primary report anew what its replacement would destroy, before a check relies on that.
//!
//! The periodic report is seconds old, so it can miss what the operator has done just before the command. A primary that
//! cannot be asked is judged by that report: it may be ailing, and must remain replaceable.

use std::collections::BTreeSet;

use cib_xml::Doc;
use crm_api::inquiry::Call;
use crm_procedures::claims::Claims;
use crm_procedures::edit::outermost;
use crm_procedures::workload::AccountSurvey;
use crm_service::{Freshness, Service, Writes};

use crate::Cluster;
use crate::state::inquiry;

/// The services whose primaries have been asked. A change that is repeated after a conflict does not ask them again.
#[derive(Default)]
pub(crate) struct Accounts(BTreeSet<String>);

impl Accounts {
    /// Returns whether the facts have to be read again.
    pub(crate) fn renew<'a>(
        &mut self,
        cluster: &mut Cluster,
        cib: &Doc,
        services: impl IntoIterator<Item = &'a Service>,
    ) -> bool {
        let mut calls = Vec::new();
        for service in services {
            if self.0.insert(service.id.clone()) {
                calls.extend(call(cib, service));
            }
        }
        if calls.is_empty() || !cluster.is_live() {
            return false;
        }
        matches!(inquiry::calls(cluster, &calls), Ok(Some(_)))
    }
}

fn call(cib: &Doc, service: &Service) -> Option<Call> {
    let primary = service.primary()?;
    let can_answer = service
        .has(primary, |own| own.report == Freshness::Current && own.writes != Writes::Stalled);
    if !can_answer {
        return None;
    }

    let mut services = workloads_list::ALL.services(cib).into_iter();
    let (_, workload) = services.find(|(id, _)| *id == service.id)?;
    let AccountSurvey { agent, parameter: (name, value) } = workload.account_survey()?;
    Some(inquiry::survey(primary, agent, &service.id, vec![(name.to_owned(), value.to_owned())]))
}

/// Whether a procedure with these claims may replace the primary of a service.
pub(crate) fn is_claimed(cib: &Doc, claims: &Claims, service: &Service) -> bool {
    claims.resources.contains(&service.id)
        || claims.resources.contains(outermost(cib, &service.id))
        || service.primary().is_some_and(|node| claims.nodes.contains(node))
}

//! Reports what this node sees to its replica of the incident log.

use cib_model::reachability::{self, Unreachable};
use crm_api::faults::{DISK_FAILED, EXCLUDED, STARVED};
use crm_attributes::{Change, Update};
use crm_controller::WireReport;
use crm_executor::{Status, code};
use crm_history::incident::{
    Active, Failure, Finding, HOST, Input, Kind, Operation, View, active_on, monitored,
};
use crm_history::{Absence, Fact, Note, Outcome, TransitionId, finding};
use crm_procedures::kinds::fence_drill;
use crm_procedures::replicated::Replicated;
use crm_procedures::workload::Replication;
use crm_service::Writes;
use membership_base::Instant;

use super::{Node, silences};
use crate::{Message, cib};

impl Node {
    pub(super) fn record_incident_event(&mut self, now: Instant, kind: Kind) {
        self.record(now, Fact::Incident(Input::Shared(kind)));
    }

    /// Call before the controller handles the view: it erases the history of nodes that are down.
    pub(super) fn record_incident_view(&mut self, now: Instant, changes: &[silences::Change]) {
        let members = self.names_of(&self.view.members);
        let transitional = self.names_of(&self.view.transitional_members);
        let view = View { id: self.view.id, members, transitional };
        self.record(now, Fact::Incident(Input::View(view)));

        for change in changes {
            let mut left = Vec::new();
            for node in self.names_of(&change.lost) {
                let active = active_on(self.cib().root(), &node);
                left.push((node, active));
            }
            let members = self.names_of(&change.members);
            self.record_incident_event(
                change.at,
                Kind::Members { members, quorate: self.view.quorate, left },
            );
        }
    }

    pub(super) fn record_incident_message(&mut self, now: Instant, message: &Message) {
        let kind = match message {
            Message::Controller(crm_controller::Message::Result { report }) => {
                let Some(operation) = operation(report) else { return };
                Kind::Operation(operation)
            }
            Message::Controller(crm_controller::Message::Execute {
                to, operation, remote, ..
            }) if matches!(&*operation.action, "stop" | "demote") => {
                if let Some(node) = remote.clone().or_else(|| self.name_of(*to)) {
                    self.record_incident_finding(
                        now,
                        &operation.resource,
                        &node,
                        Finding::Withdrawn,
                    );
                }
                return;
            }
            Message::Attributes(crm_attributes::Message::Update(updates)) => {
                for update in updates {
                    if let Some((resource, finding)) = self.finding_in(update) {
                        self.record_incident_finding(now, resource, &update.node, finding);
                    } else if let Some(fault) = host_fault(update)
                        && !self.is_about_starved_member(update)
                    {
                        self.record_incident_event(now, Kind::Operation(fault));
                    }
                }
                return;
            }
            Message::Fencer(crm_fencer::Message::Begin { target, action, client, .. })
                if action.cuts_off() =>
            {
                Kind::FenceBegun {
                    node: target.clone(),
                    client: (client != cib::CONTROLLER).then(|| client.clone()),
                    active: active_on(self.cib().root(), target),
                }
            }
            Message::ExpireWatchdog { target } => Kind::FenceBegun {
                node: target.clone(),
                client: Some(fence_drill::client()),
                active: active_on(self.cib().root(), target),
            },
            Message::History(Note::Begun { id, .. }) => {
                Kind::TransitionBegun { id: id.to_string() }
            }
            Message::History(Note::Ended { id, outcome, .. }) => Kind::TransitionEnded {
                id: id.to_string(),
                complete: *outcome == Outcome::Complete,
            },
            _ => return,
        };
        self.record_incident_event(now, kind);
    }

    fn record_incident_finding(
        &mut self,
        now: Instant,
        resource: &str,
        node: &str,
        finding: Finding,
    ) {
        let found = Input::Found { resource: resource.to_owned(), node: node.to_owned(), finding };
        self.record(now, Fact::Incident(found));
    }

    /// What a node attribute says about the availability of a resource.
    fn finding_in<'a>(&self, update: &'a Update) -> Option<(&'a str, Finding)> {
        let value = match &update.change {
            Change::Set(value) => value.as_str(),
            Change::Delete => "",
            Change::Add(_) | Change::Keep => return None,
        };

        if let Some(id) = update.name.strip_prefix(reachability::PREFIX) {
            if value.is_empty() {
                return Some((id, Finding::Reachable));
            }
            let Unreachable { is_confirmed, reason } = Unreachable::parse(value);
            let is_it = |active: &Active| active.resource == id && !active.instance;
            if is_confirmed && active_on(self.cib().root(), &update.node).iter().any(is_it) {
                return Some((id, Finding::Unreachable(reason.to_owned())));
            }
        } else if let Some((id, workload)) = self.setup.workloads.reported_in(&update.name) {
            return Some((id, self.reported_finding(workload, id, &update.node, value)?));
        }

        let mut workloads = self.setup.workloads.replicating();
        let id = workloads.find_map(|workload| workload.interrupted_by(&update.name, value))?;
        Some((id, Finding::Withdrawn))
    }

    fn reported_finding(
        &self,
        workload: &dyn Replication,
        id: &str,
        node: &str,
        report: &str,
    ) -> Option<Finding> {
        // Whether a server commits depends on the record and its own report, and not on the parameters.
        let reports = [(node.to_owned(), report.to_owned())].into();
        let service = Replicated { id: id.to_owned(), reports, ..Replicated::default() };
        let service = workload.summarize(self.cib(), &service, 0);

        Some(match service.members.get(node).map(|member| member.writes).unwrap_or_default() {
            Writes::NotPrimary => {
                Finding::NotPrimary("its server stopped accepting writes".to_owned())
            }
            Writes::Stalled => Finding::Waits("its storage is stalled".to_owned()),
            Writes::Refused => Finding::Impaired("its server refuses connections".to_owned()),
            Writes::Slow => Finding::Impaired("its commits are slow".to_owned()),
            Writes::Waiting => Finding::Waits("its commits are waiting".to_owned()),
            Writes::Committed => Finding::Commits,
            Writes::Unknown => return None,
        })
    }

    pub(super) fn record_incident_fence(
        &mut self,
        now: Instant,
        record: &crm_fencer::Record,
        error: Option<String>,
    ) {
        if record.action.cuts_off() {
            let (node, device) = (record.target.clone(), record.device.clone());
            self.record_incident_event(now, Kind::FenceEnded { node, device, error });
        }
    }

    pub(super) fn record_incident_absence(&mut self, now: Instant, absence: &Absence) {
        if absence.back_ms.is_none() {
            let (node, announced) = (absence.node.clone(), absence.announced);
            let lost = absence.given_up.as_ref().map(|declared| declared.reason);
            self.record_incident_event(now, Kind::Outage { node, announced, lost });
        }
    }

    /// A starved node that stays a member causes no incident.
    fn is_about_starved_member(&self, update: &Update) -> bool {
        let Some(starved) = update.name.strip_prefix(STARVED) else { return false };
        let mut names = self.view.members.iter().filter_map(|member| self.setup.nodes.get(member));
        names.any(|name| name == starved)
    }
}

/// The partial fault of a node that an attribute reports.
fn host_fault(update: &Update) -> Option<Operation> {
    let Change::Set(reason) = &update.change else { return None };
    let node = [DISK_FAILED, EXCLUDED, STARVED]
        .iter()
        .find_map(|prefix| update.name.strip_prefix(prefix))?;
    Some(Operation {
        node: node.to_owned(),
        action: HOST.to_owned(),
        failure: Some(Failure { code: code::ERROR, timed_out: false, reason: reason.clone() }),
        ..Operation::default()
    })
}

/// `None` for results that say nothing about a resource's availability.
pub(super) fn operation(report: &WireReport) -> Option<Operation> {
    let WireReport { operation: op, outcome, .. } = report;
    if outcome.status == Status::Cancelled || op.action == "notify" {
        return None;
    }
    let expected = TransitionId::of_key(&op.tag).map_or(code::OK, |(_, expected)| expected);
    let found = monitored(outcome.code);
    let is_expected = outcome.code == expected || found.is_some() && found == monitored(expected);
    let is_good = outcome.status == Status::Done && is_expected
        || finding(&op.action, op.interval_ms, outcome.code).is_some();
    let is_relevant = match &*op.action {
        "start" | "stop" | "promote" | "demote" | "migrate_from" => true,
        "monitor" => found.is_some(),
        _ => false,
    };
    (is_relevant || !is_good).then(|| Operation {
        node: report.node.clone(),
        resource: op.resource.clone(),
        action: op.action.clone(),
        interval_ms: op.interval_ms,
        ran_ms: report.ran_ms,
        instance: op.params.iter().any(|(name, _)| name == "CRM_meta_clone_max"),
        promoted: if is_good { found == Some(true) } else { expected == code::PROMOTED },
        device: op.agent.class == "stonith",
        failure: (!is_good).then(|| Failure {
            code: outcome.code,
            timed_out: outcome.status == Status::TimedOut,
            reason: outcome.reason.clone(),
        }),
    })
}

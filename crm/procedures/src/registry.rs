//! All procedures in a CIB, whatever their record, and the conflicts between them.

use std::sync::Arc;

use cib_model::{Model, Time};
use cib_store::acl::PROCEDURE_PREFIX;
use cib_xml::{Doc, Node};
use common_text::command;
use membership_base::mutant::{Mutant, mutant};

use crate::claims::Claims;
use crate::guard::{Objection, Rule};
use crate::kinds::drill;
use crate::progress::{Progress, State};
use crate::workload::Workloads;
use crate::{reboot, record, takeover, update};

/// The ids and kinds of the procedures of which there is at most one.
pub const UPDATE: &str = "update";
pub const REBOOT: &str = reboot::record::ID;
pub const TAKEOVER: &str = "takeover";

/// If the cluster records a procedure in the option block with this id: a noun for it.
pub fn recorded_in(workloads: Workloads, block: &str) -> Option<&'static str> {
    match block {
        cib_model::update::BLOCK => Some("rolling update"),
        reboot::record::BLOCK => Some("rolling reboot"),
        drill::report::BLOCK => Some("failover drill"),
        _ if block.starts_with(PROCEDURE_PREFIX) => Some("procedure"),
        _ => workloads.iter().find_map(|workload| workload.recorded_in(block)),
    }
}

/// Whether an element is such a block. These are not part of the user's configuration.
pub fn is_record(workloads: Workloads, element: Node<'_>) -> bool {
    element.name() == "cluster_property_set"
        && element.attr("id").is_some_and(|id| recorded_in(workloads, id).is_some())
}

/// Removes the changes of records from a patchset.
pub fn leave_out(workloads: Workloads, patchset: &mut Doc) {
    const PATH: &str = "/cib/configuration/crm_config/cluster_property_set[@id='";
    let is_own = |change: &Node<'_>| {
        let rest = change.attr("path").and_then(|path| path.strip_prefix(PATH));
        let block = rest.and_then(|rest| rest.split('\'').next());
        block.is_some_and(|id| recorded_in(workloads, id).is_some())
            || change.children().any(|child| is_record(workloads, child))
    };

    let changes = patchset.root().children_named("change").filter(is_own).map(Node::id);
    for change in changes.collect::<Vec<_>>() {
        patchset.detach(change);
    }
}

/// The latest procedures that have ended, and then those in progress.
pub fn all(workloads: Workloads, cib: &Doc, now: Time) -> Vec<Progress> {
    let mut all: Vec<Progress> = record::results(cib).collect();
    all.extend(of_update(cib).filter(|update| update.state.has_ended()));
    all.sort_by_key(|result| result.started_s);
    all.extend(in_progress(workloads, cib, now));
    all
}

pub fn in_progress(workloads: Workloads, cib: &Doc, now: Time) -> Vec<Progress> {
    let mut all = Vec::from_iter(of_takeover(cib, now));
    all.extend(of_reboot(cib, now));
    all.extend(of_update(cib).filter(|update| !update.state.has_ended()));
    for (id, record) in record::read(workloads, cib) {
        all.push(record.map_or_else(|| unreadable(id), |record| record.progress()));
    }
    all
}

/// Names a procedure, other than the one with the id `own`, that prevents these claims. A write that takes them
/// must be conditional on this configuration.
pub fn conflict(
    workloads: Workloads,
    cib: &Doc,
    now: Time,
    claims: &Claims,
    own: Option<&str>,
) -> Option<Objection> {
    let mut others = in_progress(workloads, cib, now);
    others.retain(|other| Some(other.id.as_str()) != own);
    if others.is_empty() || mutant(Mutant::NoClaims) {
        return None;
    }

    let model = Model::from_doc(&Arc::new(cib.clone()), now);
    let first = others.iter().find(|other| other.claims.overlap(claims, &model))?;
    let reason = format!("a {} is in progress: {}", first.title, first.remedy);
    Some(Objection::new(Rule::Claim, reason))
}

fn unreadable(id: &str) -> Progress {
    Progress {
        id: id.to_owned(),
        kind: "unknown".to_owned(),
        title: format!("procedure with the id {id}"),
        claims: Claims::exclusive(),
        state: State::Paused,
        summary: "its record is damaged, or from a later release".to_owned(),
        remedy: format!("remove it with {}", command!("systole procedure cancel {}", id)),
        ..Progress::default()
    }
}

fn of_update(cib: &Doc) -> Option<Progress> {
    let record = update::stored::read(cib)?;
    let (state, remedy) = match (record.state, record.paused.is_some()) {
        (update::State::Complete, _) => (State::Succeeded, ""),
        (update::State::RolledBack, _) => (State::Failed, ""),
        (update::State::RollingBack, true) => {
            (State::Paused, "continue with 'systole update resume'")
        }
        (update::State::RollingBack, false) => (State::Undoing, "see 'systole update show'"),
        (_, true) => (State::Paused, "run 'systole update resume' or 'systole update abort'"),
        (_, false) => (State::Running, "see 'systole update show', or run 'systole update abort'"),
    };
    Some(Progress {
        id: UPDATE.to_owned(),
        kind: UPDATE.to_owned(),
        title: format!("rolling update of {}", record.subject()),
        started_s: Some(record.started_s),
        claims: if state.has_ended() { Claims::default() } else { record.claims() },
        state,
        summary: record.step(),
        remedy: remedy.to_owned(),
        ..Progress::default()
    })
}

fn of_reboot(cib: &Doc, now: Time) -> Option<Progress> {
    let Ok(reboot) = reboot::record::read(cib).transpose()? else {
        return Some(unreadable(REBOOT));
    };
    let mut progress = Progress {
        id: REBOOT.to_owned(),
        kind: REBOOT.to_owned(),
        title: format!("reboot of {}", reboot.position()),
        started_s: i64::try_from(reboot.id / 1000).ok(),
        claims: reboot.claims(),
        summary: reboot.activity(),
        remedy: "let it finish, or run 'systole node reboot --cancel'".to_owned(),
        ..Progress::default()
    };

    if let Some(failure) = reboot.failure_at(now.seconds.unsigned_abs()) {
        // The repair may need a restart or a switchover.
        progress.claims.is_exclusive = false;
        progress.state = State::Paused;
        progress.summary = format!("failed: {failure}");
        if reboot.holds_standby() {
            progress.summary += ". The node stays in standby";
        }
        progress.remedy =
            "fix the cause and run 'systole node reboot --resume', or run 'systole node reboot --cancel'".to_owned();
    }
    Some(progress)
}

fn of_takeover(cib: &Doc, now: Time) -> Option<Progress> {
    takeover::record::Record::read(cib).ok()??;
    // Without maintenance mode, the record is left over from an abandoned switch.
    if !cib_model::cluster_options(cib.root(), now).flag("maintenance-mode") {
        return None;
    }
    Some(Progress {
        id: TAKEOVER.to_owned(),
        kind: TAKEOVER.to_owned(),
        title: "switch between Pacemaker and Systole".to_owned(),
        claims: Claims::exclusive(),
        summary: "resources are not monitored or recovered".to_owned(),
        remedy: "let it finish, or run 'systole takeover' again".to_owned(),
        ..Progress::default()
    })
}

//! Problems of the configuration, and planned work in progress.

use cib_store::unconfirmed;
use cib_xml::Doc;
use common_text::command;
use crm_procedures::registry;
use crm_scheduler::Topic;
use crm_scheduler::disruption::unreadable;

use super::{Code, Command, Problem, Remedy};
use crate::procedure::ProcedureState;
use crate::state::ClusterState;
use crate::status::Status;

pub(super) fn problems(cluster: &ClusterState, status: &Status) -> Vec<Problem> {
    let mut found = Vec::new();

    if cluster.is_in_takeover() {
        let warning = "A switch between Pacemaker and Systole is unfinished: resources are not monitored or \
                       recovered, and nodes that run Pacemaker appear to be lost";
        let remedy = Remedy::run("Do not end maintenance mode; run", Command::Takeover)
            .followed_by(" again");
        found.push(Problem::new(Code::TakeoverUnfinished, warning, remedy));
    }
    for procedure in status.procedures.iter().filter(|one| one.kind != registry::TAKEOVER) {
        let (code, remedy) = match procedure.state {
            ProcedureState::Running | ProcedureState::Succeeded => {
                (Code::ProcedureRunning, Remedy::watch(command!("systole procedure list")))
            }
            _ => (Code::ProcedureInterrupted, Remedy::see(command!("systole procedure list"))),
        };
        let mut problem = Problem::new(code, &procedure.text, remedy);
        problem.subject.nodes.clone_from(&procedure.nodes);
        found.push(problem);
    }

    // The deadline is in the DC's time. On the DC itself, the facts have that time already.
    let mut dc_now_s = cluster.now.seconds;
    if cluster.info.dc.as_ref() != Some(&cluster.info.name) {
        let ahead_s = cib_model::clock_offset::dc_ahead_s(cluster.cib.root(), &cluster.info.name);
        dc_now_s = dc_now_s.saturating_add(ahead_s);
    }
    found.extend(unconfirmed_change(&cluster.cib, dc_now_s));

    let unsupported = cib_model::unsupported(cluster.cib.root());
    for error in scheduler_errors(cluster).into_iter().chain(&unsupported) {
        found.push(Problem::new(
            Code::ConfigurationError,
            error,
            Remedy::see(command!("systole verify")),
        ));
    }

    for hold in unreadable(&cluster.view, cluster.model.now) {
        found.push(Problem::new(
            Code::SettingIgnored,
            hold,
            Remedy::repair("Correct or delete it"),
        ));
    }
    let in_cib = cib_model::without_effect(cluster.cib.root(), None).len();
    let idle = (in_cib + cluster.idle_settings).saturating_sub(unsupported.len());
    if idle > 0 {
        let what = if idle == 1 { "1 setting has" } else { &format!("{idle} settings have") };
        let verify = command!("systole verify");
        let cause = format!("{what} no effect: see {verify}");
        let remedy = Remedy::repair("Remove what it lists").naming(&verify);
        found.push(Problem::new(Code::SettingIgnored, cause, remedy));
    }
    found
}

fn scheduler_errors(cluster: &ClusterState) -> Vec<&String> {
    // The scheduler would miss the fence devices and other resources that ACLs hide.
    if cluster.has_partial_cib() {
        return Vec::new();
    }
    let errors = cluster.view.problems.iter().filter(|one| one.error && one.topic != Topic::State);
    errors.map(|one| &one.text).collect()
}

fn unconfirmed_change(cib: &Doc, now_s: i64) -> Option<Problem> {
    const OVERDUE: &str = "A configuration change was not confirmed in time";

    let left = unconfirmed::deadline(cib)?.seconds - now_s;
    if left > 0 {
        let cause = format!(
            "A configuration change is awaiting confirmation: it will be rolled back in {} min {} s",
            left / 60,
            left % 60
        );
        return Some(Problem::new(
            Code::ChangeUnconfirmed,
            cause,
            Remedy::run("To keep it, run", Command::ConfirmChange),
        ));
    }

    Some(match unconfirmed::rollback_operation(cib) {
        Ok(_) => Problem::new(
            Code::RollbackOverdue,
            format!("{OVERDUE}: it will be rolled back as soon as there is a DC with quorum"),
            Remedy::watch(command!("systole membership")),
        ),
        Err(why) => Problem::new(
            Code::RollbackOverdue,
            format!("{OVERDUE} and cannot be rolled back: {why}"),
            Remedy::run(
                "Undo that change as well (see 'systole history'), or keep both with",
                Command::ConfirmChange,
            ),
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_reports_remaining_confirmation_time() {
        let cib = |agent: &str| {
            Doc::parse(&format!(
                "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
                 <configuration><crm_config/><nodes/><resources><primitive id=\"a\" class=\"ocf\" \
                 provider=\"x\" type=\"{agent}\"/></resources><constraints/></configuration><status/></cib>"
            ))
            .unwrap()
        };
        let change = unconfirmed::change(
            &cib("old"),
            &cib("new"),
            std::time::Duration::ZERO,
            "1970-01-01 01:00:00Z",
        )
        .unwrap();
        let waits = crm_procedures::edit::after(&cib("old"), &change).unwrap();
        assert_eq!(unconfirmed_change(&cib("old"), 0), None);
        assert!(
            unconfirmed_change(&waits, 3475).unwrap().cause.contains("rolled back in 2 min 5 s")
        );
        assert!(
            unconfirmed_change(&waits, 3600).unwrap().cause.contains("as soon as there is a DC")
        );
        let text = waits.root().to_xml(cib_xml::Style::Compact);
        let changed = Doc::parse(&text.replace("type=\"new\"", "type=\"newer\"")).unwrap();
        assert!(
            unconfirmed_change(&changed, 3600).unwrap().cause.contains("cannot be rolled back")
        );
    }
}

//! What `crm_mon --simple-status` takes from the health.

use admin_ops::Cluster;
use admin_ops::state::status::health::{Code, Problem, Severity};
use common_text::single_line;

/// The output is one line for a monitoring system.
const LISTED_MAX: usize = 3;

pub(super) fn of_running_cluster() -> Vec<String> {
    let client = admin_base::client::connect().ok();
    match client.and_then(|client| admin_ops::state::status::of(&mut Cluster::over(client)).ok()) {
        Some(status) => clauses(&status.health.problems),
        None => vec!["the health cannot be read".to_owned()],
    }
}

/// Maintenance and other unknown states are no warning in Pacemaker, and the line names offline nodes already.
fn clauses(problems: &[Problem]) -> Vec<String> {
    let is_listed = |problem: &&Problem| match problem.severity {
        Severity::Critical => true,
        Severity::Warning => problem.caused_by.is_none() && problem.code != Code::NodeOffline,
        Severity::Unknown | Severity::Notice => false,
    };
    // Monitoring programs read what follows a '|' as performance data.
    let clause =
        |problem: &Problem| single_line(problem.cause.trim_end_matches('.')).replace('|', "/");

    let mut clauses = Vec::from_iter(problems.iter().filter(is_listed).map(clause));
    if clauses.len() > LISTED_MAX {
        let further = clauses.split_off(LISTED_MAX).len();
        clauses.push(format!("and {further} more: see 'systole health'"));
    }
    clauses
}

#[cfg(test)]
mod tests {
    use admin_ops::state::status::health::Remedy;

    use super::*;

    #[test]
    fn outages_and_warnings_are_listed() {
        let problem = |code, cause| Problem::new(code, cause, Remedy::default());
        let problems = [
            problem(Code::ServiceDown, "web is not running: a | b"),
            problem(Code::MaintenanceMode, "The whole cluster is in maintenance"),
            problem(Code::NodeOffline, "Node b is offline"),
            problem(Code::LinkDown, "Link 1 is down"),
        ];
        assert_eq!(clauses(&problems), ["web is not running: a / b", "Link 1 is down"]);
        assert_eq!(clauses(&vec![problems[0].clone(); 5])[3], "and 2 more: see 'systole health'");
    }
}

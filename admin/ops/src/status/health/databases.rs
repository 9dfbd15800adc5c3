//! Problems of resources that count as running: what databases and other agents report.

use crm_failover::promotion::{self, Occasion};
use crm_procedures::database::{Database, LAG_MAX_BYTES, successors};
use crm_scheduler::overview::reported_problems;
use database_replication::{Report, State};

use super::services::lacks_promoted;
use super::{Code, Problem};
use crate::status::{Facts, Resource, Status};

fn problem(code: Code, id: &str, cause: &str) -> Problem {
    Problem::new(code, cause, format!("See 'systole database status {id}'")).of(id)
}

pub(super) fn reported_by_agents(facts: &Facts) -> Vec<Problem> {
    let mut found = Vec::new();
    for (id, node, text) in reported_problems(&facts.view) {
        let cause = format!("{id} on {node}: {text}");
        let database = facts.databases.iter().find(|database| database.id == id);
        if let Some(report) = database.and_then(|database| database.reports.get(node)) {
            found.extend(codes(report).into_iter().map(|code| problem(code, id, &cause).on(node)));
        } else {
            let remedy = format!("See 'systole resource logs {id}'");
            found.push(Problem::new(Code::AgentProblem, cause, remedy).of(id).on(node));
        }
    }
    found
}

/// Classifies the problem of an instance.
fn codes(report: &Report) -> Vec<Code> {
    let mut codes = Vec::new();
    if report.details.refuses_connections && report.state == State::Primary {
        codes.push(Code::PrimaryRefusesConnections);
    }
    if report.details.is_storage_stalled && report.state == State::Primary {
        codes.push(Code::WritesBlocked);
    }
    if report.details.is_archive_failing {
        codes.push(Code::ArchiveFailing);
    }
    if report.details.has_kept_commits {
        codes.push(Code::DataLoss);
    }
    if codes.is_empty() {
        codes.push(Code::AgentProblem);
    }
    codes
}

pub(super) fn problems(facts: &Facts, status: &Status) -> Vec<Problem> {
    let mut found = Vec::new();
    for database in &facts.databases {
        let contains = |top: &&Resource| top.leaves().iter().any(|leaf| leaf.id == database.id);
        let Some(clone) = status.resources.iter().find(contains) else { continue };

        // These states are intended, or already problems of the clone.
        if database.follows_outside || !clone.is_wanted() || !clone.is_up() || lacks_promoted(clone)
        {
            continue;
        }

        let unchecked = unchecked(facts, database, clone);
        let is_primary_known = match &database.record {
            Some(record) => !unchecked.iter().any(|problem| problem.is_on(&record.primary)),
            None => unchecked.is_empty(),
        };
        found.extend(unchecked);
        if is_primary_known {
            found.extend(replication(facts, database));
        }
    }
    found
}

fn unchecked(facts: &Facts, database: &Database, clone: &Resource) -> Vec<Problem> {
    let id = &database.id;
    if database.record.is_none() && facts.checks.is_none() {
        let cause = format!("The replication state of {id} is not visible to this user");
        return vec![
            Problem::new(Code::DatabaseUnchecked, cause, "Grant read access to /cib").of(id),
        ];
    }

    let mut found = Vec::new();
    let running = clone.leaves().into_iter().filter(|leaf| leaf.id == *id && leaf.is_up());
    for node in running.flat_map(|leaf| &leaf.nodes) {
        if database.reports.get(node).is_none_or(|report| report.is_stale(facts.now_s())) {
            let cause = format!("There is no current report of {id} from {node}");
            let remedy = "Check the agent's log there, and that the nodes' clocks agree";
            found.push(Problem::new(Code::DatabaseUnchecked, cause, remedy).of(id).on(node));
        }
    }
    found
}

fn replication(facts: &Facts, database: &Database) -> Vec<Problem> {
    let id = &database.id;
    let (Some(record), Some((primary, _))) = (&database.record, database.primary()) else {
        return vec![problem(
            Code::ServiceDown,
            id,
            &format!("{id} has no server that accepts writes"),
        )];
    };

    let mut found = Vec::new();
    if !database.commits_on(primary) {
        let cause = format!(
            "Commits of {id} are waiting: {} of the {} required standbys are connected",
            database.connected_voters(),
            record.quorum.copies
        );
        found.push(problem(Code::WritesBlocked, id, &cause));
    }

    for (node, standby) in &database.reports {
        let is_intended = database.is_delayed(node) && !standby.details.is_replay_paused;
        if !is_intended && let Some(lag) = database.lag_of(node) {
            found.extend(lagging(id, node, standby, lag));
        }
    }

    // Maintenance is a problem of its own.
    if database.promotable_instances() > 1 && !facts.view.in_maintenance && !database.is_paused {
        let barred = promotion::barred(&facts.view, id, Occasion::Failover);
        if let Err(reason) = successors(record, &database.reports, &barred) {
            let cause = format!("If {primary} failed now, no node would take over {id}: {reason}");
            found.push(problem(Code::NoSuccessor, id, &cause));
        }
    }
    found
}

fn lagging(id: &str, node: &str, standby: &Report, lag: u64) -> Option<Problem> {
    let behind =
        format!("{id} on {node} is {:.1} MiB behind the primary", lag as f64 / f64::from(1 << 20));
    let problem = if standby.details.is_replay_paused {
        let cause = format!("{behind}: its replay is paused");
        Problem::new(Code::StandbyLagging, cause, "Run 'select pg_wal_replay_resume()' there")
    } else if lag >= LAG_MAX_BYTES {
        let remedy = "Check its disk and network, and end queries that hold up its replay";
        Problem::new(Code::StandbyLagging, behind, remedy)
    } else {
        return None;
    };
    Some(problem.of(id).on(node))
}

//! Checks that `check`, `readiness` and `verify --faults` give one answer for the loss of a node. The console shows the
//! same three reports.

use admin_ops::judge::faults;
use crm_health::ClusterState;
use crm_health::forecast::table::{Row, Table, Verdict};
use crm_health::forecast::{Effort, Forecast, Kind};
use crm_health::readiness::{self, State};

/// What every view can say, from good to bad.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Answer {
    Served,
    Unknown,
    Down,
}

/// Describes the first difference between the views.
pub(super) fn difference(cluster: &ClusterState) -> Option<String> {
    let table = Table::of(&Forecast::new(cluster, Effort::THOROUGH));
    let readiness = readiness::Report::of(cluster, Effort::QUICK);
    let faults = match faults::of_facts(&cluster.facts) {
        Ok(report) => report,
        Err(error) => return Some(format!("verify --faults has failed: {error:#}")),
    };

    let has_services = table.columns.iter().any(|column| !column.services.is_empty());
    let mut rows = table.rows.iter().filter(|row| has_services && row.failure == Kind::SwitchedOff);
    rows.find_map(|row| {
        from_readiness(&table, row, &readiness).or_else(|| from_faults(row, &faults))
    })
}

fn from_readiness(table: &Table, row: &Row, report: &readiness::Report) -> Option<String> {
    for resource in report.resources.iter().filter(|resource| row.nodes.contains(&resource.host)) {
        let answer = match resource.state {
            State::Ready => Answer::Served,
            State::Unknown => Answer::Unknown,
            State::NotReady | State::Restricted => Answer::Down,
        };

        let column = table.columns.iter().position(|column| column.services.contains(&resource.id));
        let cell = column.map(|at| &row.cells[at]);
        if cell.is_some_and(|cell| answer_of(cell.outcome) != answer) {
            return Some(format!(
                "if {}, check says {cell:?}, and readiness {resource:?}",
                row.title
            ));
        }
    }
    None
}

/// A row has the worst outcome among its nodes.
fn from_faults(row: &Row, report: &faults::Report) -> Option<String> {
    let is_about_row = |finding: &&faults::Finding| {
        row.nodes.iter().any(|node| finding.fault == format!("{node} is lost"))
    };
    let findings = Vec::from_iter(report.findings.iter().filter(is_about_row));

    let consequences = findings.iter().flat_map(|finding| &finding.consequences);
    let outcomes = Vec::from_iter(consequences.map(|consequence| consequence.outcome));
    let answers = outcomes.iter().map(|outcome| match outcome {
        faults::Outcome::Down | faults::Outcome::Blocked | faults::Outcome::Unpromoted => {
            Answer::Down
        }
        faults::Outcome::Unknown => Answer::Unknown,
        _ => Answer::Served,
    });
    let answer = answers.max().unwrap_or(Answer::Served);

    // It reports a node that cannot be fenced in place of the services that wait for the fence.
    let expected = row.cells.iter().map(|cell| answer_of(cell.outcome)).max()?;
    let is_explained = expected == Answer::Down && outcomes.contains(&faults::Outcome::Unfenced);
    (answer != expected && !is_explained).then(|| {
        format!("if {}, check says {:?}, and verify --faults {findings:?}", row.title, row.cells)
    })
}

fn answer_of(verdict: Verdict) -> Answer {
    match verdict {
        Verdict::StaysUp | Verdict::Recovered | Verdict::RecoveredWithLoss => Answer::Served,
        Verdict::Unknown => Answer::Unknown,
        Verdict::StaysDown => Answer::Down,
    }
}

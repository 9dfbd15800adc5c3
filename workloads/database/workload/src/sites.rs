//! Notices a database that spans several sites, but commits in only one.

use cib_model::Sites;
use cib_xml::Doc;
use crm_service::{Code, Problem, Service, Writes};
use database_replication::{Database, Durability};

pub(crate) fn commits_in_one_site(
    cib: &Doc,
    database: &Database,
    summary: &Service,
) -> Option<Problem> {
    let primary = summary.primary()?;
    let record = database.record.as_ref()?;
    let commits =
        summary.has(primary, |member| matches!(member.writes, Writes::Committed | Writes::Slow));
    if !commits || database.durability == Durability::Async {
        return None;
    }

    let sites = Sites::of(cib.root());
    let site = sites.site_of(primary)?;
    let local_nodes = sites.nodes_by_site().remove(site)?;
    let is_distant = |node: &String| sites.are_apart(primary, node);

    // A database that is confined to one site is meant to be.
    let has_distant_voter = |node: &String| is_distant(node) && database.members.may_vote(node);
    let spans_sites = summary.counted_instances() > local_nodes.len()
        || database.reports.keys().any(has_distant_voter);
    let local_voters = record.quorum.voters.iter().filter(|node| !is_distant(node)).count();
    if !spans_sites || local_voters < record.quorum.copies as usize {
        return None;
    }

    let id = &database.id;
    let cause = format!(
        "Commits of {id} are stored only in the site {site}, so no other site could take over without a loss"
    );
    Some(Problem::new(Code::CommitsInOneSite, cause, summary.see_also.clone()).of(id))
}

//! Checks planned changes against holds, disruption limits, live migrations and the copies of replicated services.
//!
//! [`crm_health::guard`] finds the violations, each an [`Objection`]. This module gives it its input, and acts on the
//! result: a [`DisruptionPolicy`] says whether to wait, refuse or go on. There are three kinds of check:
//! - [`objections`], for a user who can read the whole CIB;
//! - `check_restricted`, for a user whom ACLs restrict, and for whom the daemon checks the change;
//! - [`ensure_may_leave`] and [`begin_to_leave`], for the shutdown of a node.

use std::sync::Arc;
use std::time::{Duration, Instant};

use cib_model::RecordedNode;
use cib_store::{Operation, Version};
use cib_xml::Doc;
use crm_api::{Info, Request};
use crm_attributes::{Change, Update};
use crm_health::guard::Verdict;
use crm_procedures::Facts;
use crm_procedures::edit::if_same_status;
use crm_procedures::guard::{self, Objection, Rule, listed};
use crm_scheduler::disruption;

use crate::shared::edit::after;
use crate::state::paths;
use crate::state::{facts, node};
use crate::writing::accounts::Accounts;
use crate::{Cluster, ErrorKind};

/// Interval between checks while a change waits for a hold or limit.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a change waits for a standby to catch up or a migration to end, even if the user has not asked to wait. That
/// is enough for a standby that has just started or a small machine, and keeps the refusal prompt otherwise.
const BRIEF_WAIT: Duration = Duration::from_secs(5);
/// Maximum attempts of a conditional write.
const ATTEMPTS_MAX: u32 = 50;
/// The delay after a conflict grows by this much each time, to about 10 s in total. That outlasts a burst of
/// status updates.
const BACKOFF: Duration = Duration::from_millis(8);

/// The policy for a disruptive change.
#[derive(Clone, Copy)]
pub enum DisruptionPolicy {
    /// Apply the change anyway.
    Forced,
    /// Wait if the objections may clear.
    Wait {
        /// Maximum time to wait.
        max_wait: Duration,
        /// Receives the reasons for waiting.
        on_wait: fn(&str),
    },
}

impl DisruptionPolicy {
    /// Reject immediately, unless a standby is about to catch up.
    pub const NOW: DisruptionPolicy =
        DisruptionPolicy::Wait { max_wait: Duration::ZERO, on_wait: |_| {} };

    pub(crate) fn is_forced(self) -> bool {
        matches!(self, DisruptionPolicy::Forced)
    }
}

/// Applies a policy to the objections against successive attempts of one change.
pub(crate) struct Waiter {
    policy: DisruptionPolicy,
    began: Instant,
    /// The reasons that were last passed to `on_wait`, which is not called twice with the same ones.
    reported: String,
    /// Those asked for since the last wait.
    pub(crate) accounts: Accounts,
}

impl Waiter {
    pub(crate) fn new(policy: DisruptionPolicy) -> Waiter {
        Waiter {
            policy,
            began: Instant::now(),
            reported: String::new(),
            accounts: Accounts::default(),
        }
    }

    /// Sleeps until the next attempt is due.
    ///
    /// # Errors
    /// If the time is up, or waiting cannot help.
    pub(crate) fn wait_or_refuse(&mut self, objections: &[Objection]) -> anyhow::Result<()> {
        let DisruptionPolicy::Wait { mut max_wait, on_wait } = self.policy else {
            return Err(refusal(objections));
        };
        if objections
            .iter()
            .all(|objection| matches!(objection.rule, Rule::Replication | Rule::Migration))
        {
            max_wait = max_wait.max(BRIEF_WAIT);
        }

        let can_waiting_help = objections.iter().all(Objection::may_pass);
        if self.began.elapsed() >= max_wait || !can_waiting_help {
            return Err(refusal(objections));
        }

        let reasons = reasons_to_wait(objections);
        if self.reported != reasons {
            on_wait(&reasons);
            self.reported = reasons;
        }
        std::thread::sleep(POLL_INTERVAL);
        self.accounts = Accounts::default();
        Ok(())
    }
}

/// Delays the next attempt of a conditional write, or gives up.
pub(crate) fn back_off(conflicts: u32) -> anyhow::Result<()> {
    if conflicts >= ATTEMPTS_MAX {
        return Err(ErrorKind::Contended.error(
            "the cluster status is changing too quickly to apply a conditional change; nothing was changed, \
             so try again later",
        ));
    }
    std::thread::sleep(BACKOFF * conflicts);
    Ok(())
}

/// The objections, and the way to skip the wait if there is one.
fn reasons_to_wait(objections: &[Objection]) -> String {
    let mut text = listed(objections);
    if objections.iter().all(Objection::yields_to_force) {
        text += "; use --force to override";
    }
    text
}

/// Objections to the change from `before`, the latest CIB of the cluster, to `after`.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn objections(
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
) -> anyhow::Result<Vec<Objection>> {
    Ok(check(cluster, before, after, &mut Accounts::default())?.objections)
}

pub(crate) fn check(
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
    accounts: &mut Accounts,
) -> anyhow::Result<Verdict> {
    let refreshed = if may_move(before, after) { paths::refresh(cluster)? } else { None };
    let before = refreshed.as_ref().unwrap_or(before);

    if !needs_check(before) {
        return Ok(Verdict::default());
    }
    let facts = facts::with_cib(cluster, before.clone())?;
    check_with_facts(cluster, facts, after, accounts)
}

/// Whether a change is of a kind that moves services, such as a ban or a standby. Any other is judged by the latest
/// periodic trial of the nodes' ports.
fn may_move(before: &Doc, after: &Doc) -> bool {
    ["constraints", "nodes"].into_iter().any(|name| {
        let sections = [before, after].map(|cib| cib_model::section(cib.root(), name));
        matches!(sections, [Some(old), Some(new)] if !old.is_written_as(new))
    })
}

/// A change that replaces a primary is judged by an account that it gives now.
fn check_with_facts(
    cluster: &mut Cluster,
    facts: Facts,
    after: &Doc,
    accounts: &mut Accounts,
) -> anyhow::Result<Verdict> {
    let before = Arc::clone(&facts.cib);
    let verdict = crm_health::guard::check_change(workloads_list::ALL, facts, after);
    if !accounts.renew(cluster, &before, &verdict.replaced_primaries) {
        return Ok(verdict);
    }

    let facts = facts::with_cib(cluster, Doc::clone(&before))?;
    Ok(crm_health::guard::check_change(workloads_list::ALL, facts, after))
}

/// Waits until the resources with these names, or without any all, may be probed again.
///
/// # Errors
/// If one of them is still migrating when the `policy` allows no more waiting.
pub fn await_probes(
    cluster: &mut Cluster,
    names: &[String],
    policy: DisruptionPolicy,
) -> anyhow::Result<()> {
    if policy.is_forced() || !cluster.is_live() {
        return Ok(());
    }

    let is_meant =
        |id: &str| names.is_empty() || names.iter().any(|name| cib_model::base_name(name) == id);
    let mut waiter = Waiter::new(policy);
    loop {
        let cib = cluster.cib()?;
        if !needs_check(&cib) {
            return Ok(());
        }
        let facts = facts::with_cib(cluster, cib)?;
        let found = crm_health::guard::check_probes(workloads_list::ALL, facts, is_meant);
        if found.is_empty() {
            return Ok(());
        }
        waiter.wait_or_refuse(&found)?;
    }
}

/// Whether a change of this CIB can meet an objection that this user is able to find.
fn needs_check(cib: &Doc) -> bool {
    is_complete(cib) && crm_health::guard::may_object(workloads_list::ALL, cib)
}

/// Whether the scheduler can plan with this CIB as it is. A user who may read only a part of it gets no version.
fn is_complete(cib: &Doc) -> bool {
    cib.root().attr("epoch").is_some()
}

/// The verdict on a change by a user whom ACLs restrict.
#[derive(Default)]
pub(crate) struct RestrictedVerdict {
    pub(crate) objections: Vec<Objection>,
    /// See [`crm_api::ChangeVerdict::only_at`].
    pub(crate) only_at: Option<Version>,
}

/// Checks an operation for a user whom ACLs restrict; for any other user, there is no objection.
///
/// [`check`] cannot be used, because it needs the resulting CIB, and the visible part may be invalid by itself. The
/// daemon checks the operation against the whole CIB instead.
pub(crate) fn check_restricted(
    cluster: &mut Cluster,
    view: &Doc,
    operation: &Operation,
) -> anyhow::Result<RestrictedVerdict> {
    // The daemon withholds the results of these checks from exactly such users.
    let is_restricted = cluster.failover_checks()?.is_none();
    if !is_restricted {
        return Ok(RestrictedVerdict::default());
    }

    // Without a verdict of the daemon, check at least the visible part.
    let Some(verdict) = cluster.check_change(operation)? else {
        let objections = check_partial_view(cluster, view, operation)?;
        return Ok(RestrictedVerdict { objections, only_at: None });
    };
    if !verdict.has_objections {
        return Ok(RestrictedVerdict { objections: Vec::new(), only_at: verdict.only_at });
    }

    // The daemon gives no reasons, because they could name what is hidden.
    let mut objections = check_partial_view(cluster, view, operation)?;
    if objections.is_empty() {
        let reason = "this would violate a hold or a disruption limit, or stop a server that writes depend on; \
                      ACLs hide the details, so ask an administrator";
        objections.push(Objection::new(Rule::Limit { may_pass: verdict.may_pass }, reason));
    }
    Ok(RestrictedVerdict { objections, only_at: None })
}

/// Checks an operation against what a user may read of the CIB.
fn check_partial_view(
    cluster: &mut Cluster,
    view: &Doc,
    operation: &Operation,
) -> anyhow::Result<Vec<Objection>> {
    if !crm_health::guard::may_object(workloads_list::ALL, view) {
        return Ok(Vec::new());
    }

    let before = plannable(view, cluster.info()?.quorate);
    let Ok(after) = after(&before, operation) else { return Ok(Vec::new()) };
    let facts = facts::with_cib(cluster, before)?;
    Ok(crm_health::guard::check_change(workloads_list::ALL, facts, &after).objections)
}

/// Completes a user's partial view of the CIB, so that the scheduler can plan with it.
///
/// Without quorum or fence devices, the scheduler would stop everything or nothing, whatever the change. So this
/// restores the quorum, and disables fencing if no device is visible.
fn plannable(view: &Doc, is_quorate: bool) -> Doc {
    const NO_FENCING: [(&str, &str); 3] =
        [("id", "unseen-fencing"), ("name", "fencing-enabled"), ("value", "false")];

    let mut cib = view.clone();
    facts::restore_hidden_quorum(&mut cib, is_quorate);
    cib.set_attr(cib.root_id(), "validate-with", "none");

    let has_device =
        view.root().descendants().any(|element| element.attr("class") == Some("stonith"));
    if !has_device && let Some(options) = cib_model::section(view.root(), "crm_config") {
        let block_id = "cib-bootstrap-options";
        let attributes = [("id", block_id), ("score", "INFINITY")];
        let block = match view.root().find_id(block_id) {
            Some(block) => block.id(),
            None => cib.append_with(options.id(), "cluster_property_set", &attributes),
        };
        cib.append_with(block, "nvpair", &NO_FENCING);
    }
    cib
}

/// Whether there are holds or limits, and this user can check them.
pub(crate) fn is_guarded(cib: &Doc) -> bool {
    is_complete(cib) && disruption::is_guarded(cib)
}

/// Rejects the change from `before` to `after` if there are objections.
///
/// # Errors
/// Lists the objections.
pub fn ensure_none(cluster: &mut Cluster, before: &Doc, after: &Doc) -> anyhow::Result<()> {
    let found = objections(cluster, before, after)?;
    if found.is_empty() { Ok(()) } else { Err(refusal(&found)) }
}

pub(crate) fn refusal(objections: &[Objection]) -> anyhow::Error {
    ErrorKind::Refused.error(format!("nothing was changed: {}", guard::refusal(objections)))
}

pub(crate) fn refused(reasons: &str) -> anyhow::Error {
    let remedy = "use --force on the command line to override";
    ErrorKind::Refused.error(format!("nothing was changed: {reasons}; {remedy}"))
}

/// Checks that a node (default: the connected one) may leave the cluster.
///
/// # Errors
/// Lists the objections.
pub fn ensure_may_leave(cluster: &mut Cluster, node: Option<&str>) -> anyhow::Result<()> {
    wait_for_leave(cluster, node, &mut Waiter::new(DisruptionPolicy::NOW)).map(drop)
}

/// Checks that a node may leave, as [`ensure_may_leave`] does, and records its shutdown in the CIB.
///
/// The write is conditional on the CIB that was checked. If two nodes are stopped at the same moment, one write
/// therefore fails, and that node is checked again with the other's shutdown. The caller still has to ask the node to
/// leave. Returns whether the shutdown was recorded, after which the node may leave at any moment.
///
/// # Errors
/// Lists the objections; [`ErrorKind::Contended`] after too many conflicts.
pub fn begin_to_leave(cluster: &mut Cluster, node: Option<&str>) -> anyhow::Result<bool> {
    let mut waiter = Waiter::new(DisruptionPolicy::NOW);
    let mut conflicts = 0;

    while let Some(shutdown) = wait_for_leave(cluster, node, &mut waiter)? {
        // A node may also leave if the CIB cannot be written.
        match shutdown {
            Shutdown::Prepare(update) => {
                if cluster.ask(Request::UpdateAttributes(vec![update])).is_err() {
                    return Ok(false);
                }
            }
            Shutdown::Record(operation) => match cluster.write(operation) {
                // The condition has failed: the CIB has changed since the check.
                Err(error) if ErrorKind::of(&error) == Some(ErrorKind::NotFound) => {}
                result => return Ok(result.is_ok()),
            },
        }

        conflicts += 1;
        back_off(conflicts)?;
    }
    Ok(false)
}

/// Checks that all these members may leave. That stops the replicated services, so their copies do not matter.
///
/// # Errors
/// Lists the objections.
pub fn ensure_all_may_leave(cluster: &mut Cluster, members: &[String]) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    let info = cluster.info()?;

    let mut stopped = cib.clone();
    for name in members {
        let stop = node::recorded(&stopped, &info, name, &[node::shutdown(name)])?;
        stopped = after(&stopped, &stop).map_err(crate::shared::edit::refused)?;
    }

    let mut found = objections(cluster, &cib, &stopped)?;
    found.retain(|objection| !is_about_replication(objection));
    if found.is_empty() { Ok(()) } else { Err(refusal(&found)) }
}

/// Whether an objection protects the copies of a replicated service.
fn is_about_replication(objection: &Objection) -> bool {
    matches!(objection.rule, Rule::Copies { .. } | Rule::Replication)
}

/// Repeats the check of a node's shutdown until there is no objection. Returns [`Leaving::shutdown`].
fn wait_for_leave(
    cluster: &mut Cluster,
    node: Option<&str>,
    waiter: &mut Waiter,
) -> anyhow::Result<Option<Shutdown>> {
    loop {
        // A node may always leave if the cluster state cannot be read.
        let leaving = read_leaving(cluster, node, &mut waiter.accounts).unwrap_or_default();
        if leaving.objections.is_empty() {
            return Ok(leaving.shutdown);
        }
        waiter.wait_or_refuse(&leaving.objections)?;
    }
}

/// The verdict on a node's shutdown.
#[derive(Default)]
struct Leaving {
    objections: Vec<Objection>,
    /// How to record the shutdown; `None` if no other check depends on the record, or if it cannot be written.
    shutdown: Option<Shutdown>,
}

/// The next step towards the record of a shutdown.
enum Shutdown {
    /// Gives a remote node its first transient attribute, before the next attempt. The cluster adopts a tool's edit of
    /// those attributes only if their block exists, and it later clears only attributes that it has adopted.
    Prepare(Update),
    /// Records the shutdown, unless the CIB has changed since the check.
    Record(Operation),
}

fn read_leaving(
    cluster: &mut Cluster,
    node: Option<&str>,
    accounts: &mut Accounts,
) -> anyhow::Result<Leaving> {
    let cib = cluster.cib()?;
    if !needs_check(&cib) {
        return Ok(Leaving::default());
    }
    let facts = facts::with_cib(cluster, cib)?;
    check_leaving(&facts, node, |stopped| {
        check_with_facts(cluster, facts.clone(), stopped, accounts)
    })
}

/// `check` judges the CIB in which the node shuts down.
fn check_leaving(
    facts: &Facts,
    node: Option<&str>,
    check: impl FnOnce(&Doc) -> anyhow::Result<Verdict>,
) -> anyhow::Result<Leaving> {
    let node = node.unwrap_or(&facts.info.name);
    let stop = node::recorded(&facts.cib, &facts.info, node, &[node::shutdown(node)])?;
    let stopped = after(&facts.cib, &stop).map_err(crate::shared::edit::refused)?;
    let mut objections = check(&stopped)?.objections;

    let remote = RecordedNode::all(facts.cib.root())
        .find(|state| state.is_remote() && state.id() == Some(node));

    // An operator who gives up quorum is shutting the cluster down, and its databases with it.
    let leaving = leaving_nodes(&stopped, &facts.info);
    let keeps_quorum = remote.is_some()
        || facts.membership.as_ref().is_some_and(|ring| ring.has_quorum_without(&leaving));
    if !keeps_quorum {
        objections.retain(|objection| !is_about_replication(objection));
    }

    // Record nothing without quorum, because the write would be refused. Nor for a node that is already absent,
    // because only a node's departure clears the record.
    let is_member = facts.info.nodes.iter().any(|(_, name, is_member)| name == node && *is_member);
    if !facts.info.quorate || !(is_member || remote.is_some()) {
        return Ok(Leaving { objections, shutdown: None });
    }

    let shutdown = if remote.is_some_and(|state| state.transient_values().next().is_none()) {
        // Adding 0 creates the attribute. Setting it to 0 would cancel a shutdown that has just begun.
        Shutdown::Prepare(Update::new(node, "shutdown", Change::Add(0)))
    } else {
        Shutdown::Record(if_same_status(&facts.cib, stop))
    };
    Ok(Leaving { objections, shutdown: Some(shutdown) })
}

/// The cluster nodes whose shutdown is recorded in the CIB.
pub(crate) fn leaving_nodes<'a>(cib: &Doc, info: &'a Info) -> Vec<&'a str> {
    let is_leaving = |state: &RecordedNode<'_>| {
        state.transient_values().any(|(name, value)| name == "shutdown" && value != "0")
    };
    let leaving = RecordedNode::all(cib.root()).filter(is_leaving);
    let ids: Vec<&str> = leaving.filter_map(RecordedNode::id).collect();

    let nodes = info.nodes.iter().filter(|(id, _, _)| ids.contains(&id.to_string().as_str()));
    nodes.map(|(_, name, _)| name.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use admin_base::dates::Date;
    use membership_base::NodeId;

    use super::*;

    #[test]
    fn force_is_suggested_only_if_it_would_end_the_wait() {
        let hold = || Objection::new(Rule::Hold, "held");
        let claim = Objection::new(Rule::Claim, "claimed");
        assert_eq!(reasons_to_wait(&[hold()]), "held; use --force to override");
        assert_eq!(reasons_to_wait(&[hold(), claim]), "held; claimed");
    }

    /// Nodes `a` and `b`, and a resource with `disruption-min-running=1`. It is a clone if it also runs on `b`.
    fn limited(runs_on_both: bool) -> (String, Info) {
        let state = |id: &str, name: &str, history: &str| {
            format!(
                "<node_state id=\"{id}\" uname=\"{name}\" in_ccm=\"true\" crmd=\"online\" join=\"member\" \
                 expected=\"member\"><lrm id=\"{id}\"><lrm_resources>{history}</lrm_resources></lrm>\
                 </node_state>"
            )
        };
        let db = "class=\"ocf\" provider=\"t\" type=\"x\"";
        let started = format!(
            "<lrm_resource id=\"db\" {db}><lrm_rsc_op id=\"db_last_0\" operation_key=\"db_start_0\" \
             operation=\"start\" crm_feature_set=\"3.20.5\" transition-key=\"1:1:0:a\" \
             transition-magic=\"0:0;1:1:0:a\" call-id=\"1\" rc-code=\"0\" op-status=\"0\" interval=\"0\" \
             op-digest=\"f2317cad3d54cec5d7d7aa7d0bf35cf8\"/></lrm_resource>"
        );
        let (open, close) = if runs_on_both { ("<clone id='all'>", "</clone>") } else { ("", "") };
        let limit = "<meta_attributes id=\"m\"><nvpair id=\"n\" name=\"disruption-min-running\" \
                     value=\"1\"/></meta_attributes>";
        let (outer, inner) = if runs_on_both { (limit, "") } else { ("", limit) };
        let text = format!(
            "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\" \
             have-quorum=\"1\"><configuration><crm_config><cluster_property_set id=\"o\"><nvpair id=\"f\" \
             name=\"stonith-enabled\" value=\"false\"/></cluster_property_set></crm_config><nodes>\
             <node id=\"1\" uname=\"a\"/><node id=\"2\" uname=\"b\"/></nodes><resources>{open}{outer}\
             <primitive id=\"db\" {db}>{inner}</primitive>{close}</resources><constraints/></configuration><status>{}{}</status></cib>",
            state("1", "a", &started),
            state("2", "b", if runs_on_both { &started } else { "" }),
        );
        let nodes = [(1, "a"), (2, "b")].map(|(id, name)| (NodeId(id), name.to_owned(), true));
        (text, Info { nodes: nodes.to_vec(), quorate: true, ..Info::default() })
    }

    #[test]
    fn of_two_nodes_that_are_stopped_at_once_the_second_is_checked_against_the_first() {
        let (text, info) = limited(true);
        let check = |cib: &Doc, node: &str| {
            let facts = Facts::new(info.clone(), cib.clone().into(), Date::now().time());
            let judge = |stopped: &Doc| {
                Ok(crm_health::guard::check_change(workloads_list::ALL, facts.clone(), stopped))
            };
            check_leaving(&facts, Some(node), judge).unwrap()
        };
        let cib = Doc::parse(&text).unwrap();
        let first = check(&cib, "a");
        let second = check(&cib, "b");
        assert!(first.objections.is_empty() && second.objections.is_empty());

        let record = |leaving: Leaving| match leaving.shutdown {
            Some(Shutdown::Record(operation)) => operation,
            _ => panic!("a member needs no preparation"),
        };
        let cib = after(&cib, &record(first)).unwrap();
        let conflict = after(&cib, &record(second)).unwrap_err();
        assert_eq!(conflict.kind, cib_store::ErrorKind::NoSuchItem, "{conflict}");
        assert_eq!(leaving_nodes(&cib, &info), ["a"]);

        let reasons = listed(&check(&cib, "b").objections);
        assert!(reasons.contains("0 instances"), "{reasons}");
    }

    #[test]
    fn disruptive_change_is_rejected_with_reason() {
        let (text, info) = limited(false);
        let standby = |text: &str, node: &str| {
            let before = Doc::parse(text).unwrap();
            let operation = node::set(&before, &info, node, "standby", "on").unwrap();
            let after = after(&before, &operation).unwrap();
            let facts = facts::Facts::new(info.clone(), before.into(), Date::now().time());
            let found =
                crm_health::guard::check_change(workloads_list::ALL, facts, &after).objections;
            if found.is_empty() { Ok(()) } else { Err(refusal(&found)) }
        };
        let refused = standby(&text, "a").unwrap_err();
        assert!(
            refused.to_string().contains("0 instances of db would remain running"),
            "{refused}"
        );
        assert_eq!(crate::shared::error::exit_status(&refused), Some(admin_base::exit::UNSAFE));
        standby(&text, "b").unwrap();
        standby(&text.replace("value=\"1\"", "value=\"0\""), "a").unwrap();
    }
}

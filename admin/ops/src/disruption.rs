//! Delays or rejects planned changes that would violate a hold or disruption limit.
//!
//! Violations are determined by [`crm_scheduler::disruption`].

use std::sync::Arc;
use std::time::{Duration, Instant};

use admin_base::dates::Date;
use admin_base::exit;
use cib_model::Model;
use cib_store::Operation;
use cib_xml::Doc;
use crm_api::Request;
use crm_scheduler::disruption::{self, Objection};

use crate::change::{after, is_outdated, only_after};
use crate::edit::refusal;
use crate::{Cluster, node};

/// Retry interval.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum number of retries after a concurrent CIB change.
const TRIES_MAX: u32 = 10;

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
        tell: fn(&str),
    },
}

impl DisruptionPolicy {
    /// Reject immediately.
    pub const NOW: DisruptionPolicy =
        DisruptionPolicy::Wait { max_wait: Duration::ZERO, tell: |_| {} };
}

/// Objections to the change from `before` to `after`.
pub fn objections(before: &Doc, after: &Doc) -> Vec<Objection> {
    if !is_guarded(before) {
        return Vec::new();
    }
    let now = Date::now().time();
    let model = |cib: &Doc| Arc::new(Model::from_doc(&Arc::new(cib.clone()), now));
    disruption::objections(&model(before), &model(after), now)
}

/// Whether changes must be checked. Not possible for a user who sees only part of the CIB, and thus no
/// version.
fn is_guarded(cib: &Doc) -> bool {
    cib.root().attr("epoch").is_some() && disruption::is_guarded(cib)
}

/// Rejects the change from `before` to `after` if there are objections.
///
/// # Errors
/// Lists the objections.
pub fn ensure_none(before: &Doc, after: &Doc) -> anyhow::Result<()> {
    let found = objections(before, after);
    if found.is_empty() { Ok(()) } else { Err(refused(&listed(&found))) }
}

fn listed(objections: &[Objection]) -> String {
    objections.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ")
}

fn refused(reasons: &str) -> anyhow::Error {
    let remedy = "use --force on the command line to override";
    refusal(exit::UNSAFE, format!("nothing was changed: {reasons}; {remedy}"))
}

/// Applies the operation that `plan` derives from the current CIB, unless there are objections. `cib` is the
/// caller's latest read. Returns the CIB that the change was based on.
///
/// Concurrent changes could together be more disruptive than each alone, so the check is repeated if the CIB
/// has changed in between. After too many conflicts, the change is applied on the basis of the last check.
///
/// # Errors
/// If there are objections, or the change is invalid.
pub fn change(
    cluster: &mut Cluster,
    mut cib: Doc,
    consent: DisruptionPolicy,
    plan: &mut dyn FnMut(&Doc) -> anyhow::Result<Operation>,
) -> anyhow::Result<Doc> {
    let (max_wait, tell) = match consent {
        DisruptionPolicy::Wait { max_wait, tell } if cluster.is_live() => (max_wait, tell),
        // Changing a CIB file disrupts nothing.
        _ => {
            let operation = plan(&cib)?;
            return make(cluster, operation, None).map(|()| cib);
        }
    };
    let (since, mut told, mut tries) = (Instant::now(), String::new(), 0);
    loop {
        let operation = plan(&cib)?;
        let next = if is_guarded(&cib) { after(&cib, &operation).ok() } else { None };
        let Some(next) = next else {
            // If the change is invalid, the cluster reports the error.
            return make(cluster, operation, None).map(|()| cib);
        };
        let found = objections(&cib, &next);
        if found.is_empty() {
            let is_tied = tries < TRIES_MAX;
            match make(cluster, operation, Some(&cib).filter(|_| is_tied)) {
                Err(error) if is_tied && is_outdated(&error) => tries += 1,
                result => return result.map(|()| cib),
            }
        } else {
            let reasons = listed(&found);
            if since.elapsed() >= max_wait || !found.iter().all(Objection::may_pass) {
                return Err(refused(&reasons));
            }
            if told != reasons {
                tell(&reasons);
                told = reasons;
            }
            std::thread::sleep(RETRY_INTERVAL);
        }
        cib = cluster.cib()?;
    }
}

/// Applies the operation; if `before` is given, only if the CIB is unchanged since.
fn make(cluster: &mut Cluster, operation: Operation, before: Option<&Doc>) -> anyhow::Result<()> {
    if matches!(&operation, Operation::Transaction(steps) if steps.is_empty()) {
        return Ok(()); // there is nothing to change
    }
    let operation = match before {
        Some(before) => only_after(before, operation),
        None => operation,
    };
    cluster.ask(Request::Cib { operation, force: false }).map(drop)
}

/// Checks that a node (default: the connected one) may leave the cluster.
///
/// # Errors
/// Lists the objections.
pub fn ensure_may_leave(cluster: &mut Cluster, node: Option<&str>) -> anyhow::Result<()> {
    // A node may always leave if the cluster state cannot be read.
    let Some(cib) = cluster.cib().ok().filter(is_guarded) else { return Ok(()) };
    let Ok(info) = cluster.info() else { return Ok(()) };
    let node = node.unwrap_or(&info.name);
    let stop = node::recorded(&cib, &info, node, &[node::shutdown(node)]);
    match stop.map(|stop| after(&cib, &stop)) {
        Ok(Ok(after)) => ensure_none(&cib, &after),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use crm_api::Info;
    use membership_base::NodeId;

    use super::*;

    #[test]
    fn disruptive_change_is_rejected_with_reason() {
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
        let text = format!(
            "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\" \
             have-quorum=\"1\"><configuration><crm_config><cluster_property_set id=\"o\"><nvpair id=\"f\" \
             name=\"stonith-enabled\" value=\"false\"/></cluster_property_set></crm_config><nodes>\
             <node id=\"1\" uname=\"a\"/><node id=\"2\" uname=\"b\"/></nodes><resources><primitive id=\"db\" \
             {db}><meta_attributes id=\"m\"><nvpair id=\"n\" name=\"disruption-min-running\" value=\"1\"/>\
             </meta_attributes></primitive></resources><constraints/></configuration><status>{}{}</status></cib>",
            state("1", "a", &started),
            state("2", "b", ""),
        );
        let nodes = [(1, "a"), (2, "b")].map(|(id, name)| (NodeId(id), name.to_owned(), true));
        let info = Info { nodes: nodes.to_vec(), ..Info::default() };
        let standby = |text: &str, node: &str| {
            let before = Doc::parse(text).unwrap();
            let operation = node::set(&before, &info, node, "standby", "on").unwrap();
            ensure_none(&before, &after(&before, &operation).unwrap())
        };
        let refused = standby(&text, "a").unwrap_err();
        assert!(
            refused.to_string().contains("0 instances of db would remain running"),
            "{refused}"
        );
        let code = refused.downcast_ref::<crm_ipc::Error>().map(crm_ipc::Error::exit_code);
        assert_eq!(code, Some(exit::UNSAFE));
        standby(&text, "b").unwrap();
        standby(&text.replace("value=\"1\"", "value=\"0\""), "a").unwrap();
    }
}

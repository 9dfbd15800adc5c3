//! Stops resources before a change deletes them.
//!
//! The cluster also stops deleted resources, but by then their order constraints, timeouts and notifications are
//! gone, and agents such as PAF cannot read their own configuration. A stop that fails for these reasons causes
//! the node to be fenced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use admin_base::dates::Date;
use cib_model::is_true;
use cib_xml::{Doc, Node};
use common_text::command;
use crm_api::{Idle, Request};
use crm_attributes::{Change, Update};
use crm_procedures::edit;
use crm_procedures::kinds::NEVER;
use crm_procedures::pause::Pause;
use crm_scheduler::DELETING;
use crm_scheduler::overview::{Overview, RscView};

use crate::shared::clock::latest_time_s;
use crate::shared::edit::{KINDS, after};
use crate::shared::waits;
use crate::state::node;
use crate::state::status::{primitives, view_of};
use crate::writing::disruption;
use crate::{Cluster, ErrorKind};

/// Timeout for the stops of ordinary services. The stop requests expire after it, even if the command is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(600);
/// Maximum interval between checks for whether the resources have stopped.
const POLL: Duration = Duration::from_millis(500);

/// The resources that are being kept stopped.
#[derive(Default)]
pub(crate) struct Stops(BTreeSet<String>);

impl Stops {
    /// Withdraws the stop requests: resources that were not deleted start again.
    pub(crate) fn withdraw(self, cluster: &mut Cluster) {
        if !self.0.is_empty() {
            // Ignore failure: the requests expire anyway, and the result of the change takes priority.
            let _ = cluster.ask(Request::UpdateAttributes(updates(&self.0, &Change::Delete)));
        }
    }

    /// Stops the resources from [`stopped_first`] and waits for them. Returns whether there were new ones.
    ///
    /// # Errors
    /// On timeout, if stopping them violates a hold or disruption limit, or if the change deletes a resource
    /// that cannot be stopped.
    pub(crate) fn prepare(
        &mut self,
        cluster: &mut Cluster,
        before: &Doc,
        after: &Doc,
    ) -> anyhow::Result<bool> {
        let deleted = deleted(before, after);
        if deleted.is_empty() {
            return Ok(false);
        }
        let view = view_of(before.clone());
        ensure_stoppable(before, &view, &deleted)?;
        let ids = needing_stop(before, &view, &deleted);
        if ids.is_subset(&self.0) {
            return Ok(false);
        }
        let timeout = waits::for_services(before, STOP_TIMEOUT);
        let until = latest_time_s(before).saturating_add_unsigned(timeout.as_secs());
        let updates = updates(&ids, &Change::Set(until.to_string()));
        let info = cluster.info()?;
        if let Ok(recorded) = node::recorded(before, &info, &info.name, &updates) {
            let stopping = self::after(before, &recorded).map_err(crate::shared::edit::refused)?;
            disruption::ensure_none(cluster, before, &stopping)?;
        }
        // Without permission to write node attributes, delete directly, as cibadmin does.
        if cluster.request_if_allowed(Request::UpdateAttributes(updates))?.is_none() {
            return Ok(false);
        }
        self.0.extend(ids.iter().cloned());
        let cib = wait_until_stopped(cluster, &ids, timeout)?;
        ensure_stoppable(&cib, &view_of(cib.clone()), &deleted)?;
        Ok(true)
    }
}

/// The resources to stop before the change: active ones being deleted that have several members, are promotable,
/// use notifications, connect a remote node, are ordered relative to each other, or have settings for their stop.
fn stopped_first(before: &Doc, after: &Doc) -> BTreeSet<String> {
    let deleted = deleted(before, after);
    if deleted.is_empty() {
        return BTreeSet::new();
    }
    needing_stop(before, &view_of(before.clone()), &deleted)
}

/// The preview warning about the resources that a change stops before it deletes them.
pub fn warning(before: &Doc, after: &Doc) -> Option<String> {
    let ids = Vec::from_iter(stopped_first(before, after)).join(", ");
    (!ids.is_empty()).then(|| {
        format!("the deletion first stops {ids}, which temporarily stops all dependent resources")
    })
}

/// The CIB while the resources are stopped that a change stops before it deletes them; `None` if there are none.
pub(crate) fn while_stopping(before: &Doc, next: &Doc) -> Option<Doc> {
    let ids = stopped_first(before, next);
    if ids.is_empty() {
        return None;
    }
    let pauses =
        ids.iter().filter_map(|id| Some(Pause::of(edit::resource(before, id)?, NEVER).begin));
    after(before, &edit::all(pauses)).ok()
}

fn updates(ids: &BTreeSet<String>, change: &Change) -> Vec<Update> {
    ids.iter().map(|id| Update::new("", &format!("{DELETING}{id}"), change.clone())).collect()
}

/// The ids of a resource and of its members.
fn parts(resource: Node<'_>) -> impl Iterator<Item = &str> {
    resource.descendants().filter(|part| KINDS.contains(&part.name())).filter_map(|p| p.attr("id"))
}

/// Top-level resources that are deleted entirely, and the primitives that the others lose. Members of a dissolved
/// group or clone keep running.
fn deleted<'a>(before: &'a Doc, after: &Doc) -> Vec<Node<'a>> {
    let section = |cib: &'a Doc| cib_model::section(cib.root(), "resources");
    let kept = cib_model::section(after.root(), "resources");
    let kept: BTreeSet<&str> = kept.into_iter().flat_map(parts).collect();
    let all = section(before).into_iter().flat_map(Node::children);
    let is_gone = |resource: &Node<'_>| !parts(*resource).any(|id| kept.contains(id));

    let mut deleted = Vec::new();
    for top in all.filter(|top| KINDS.contains(&top.name())) {
        if is_gone(&top) {
            deleted.push(top);
        } else {
            let primitives = top.descendants().filter(|part| part.name() == "primitive");
            deleted.extend(primitives.filter(is_gone));
        }
    }
    deleted
}

/// The primitives and instances of a top-level resource, or the instances of a member.
fn instances<'a>(view: &'a Overview, id: &str) -> Vec<&'a RscView> {
    let top = view.top.iter().map(|at| &view.resources[*at]).filter(|rsc| &*rsc.id == id);
    let found = primitives(view, top);
    if !found.is_empty() {
        return found;
    }
    view.resources.iter().filter(|rsc| &*rsc.def.id == id).collect()
}

/// Whether the stop would lose time that it may need, or an `on-fail` that prevents a fence.
fn has_stop_settings(view: &Overview, rsc: &RscView) -> bool {
    let mut stops = rsc.def.ops.iter().filter(|op| &*op.name == "stop");
    stops.any(|op| op.on_fail.is_some()) || view.model().deletion_shortens_stop(&rsc.def)
}

/// Whether any part of the resource is running and the cluster may stop it. The connection of a remote node is
/// also needed until that node's resources have stopped.
fn is_running(view: &Overview, id: &str) -> bool {
    let is_in_use = |rsc: &RscView| {
        let mut nodes = view.nodes.iter().filter(|node| node.name == rsc.id);
        rsc.def.is_remote_connection()
            && nodes.any(|node| node.running.iter().any(|at| view.resources[*at].managed))
    };
    instances(view, id).iter().any(|rsc| rsc.managed && (!rsc.nodes.is_empty() || is_in_use(rsc)))
}

fn needing_stop(cib: &Doc, view: &Overview, deleted: &[Node<'_>]) -> BTreeSet<String> {
    let (mut ids, mut top_of) = (BTreeSet::new(), BTreeMap::new());
    for top in deleted {
        let Some(id) = top.attr("id").filter(|id| is_running(view, id)) else { continue };
        top_of.extend(parts(*top).map(|part| (part, id)));
        let has = |rsc: &&RscView, wanted: &str| {
            rsc.meta.iter().any(|(name, value)| &**name == wanted && is_true(Some(value)))
        };
        let is_replicated = |rsc: &&RscView| has(rsc, "promotable") || has(rsc, "notify");
        let primitives = top.descendants().filter(|part| part.name() == "primitive").count();
        // A deleted connection could not be started again if its host failed before the node is empty.
        let is_connection = |rsc: &&RscView| rsc.def.is_remote_connection();
        let needs_definition = instances(view, id)
            .iter()
            .any(|rsc| is_replicated(rsc) || is_connection(rsc) || has_stop_settings(view, rsc));
        if primitives > 1 || top.name() == "bundle" || needs_definition {
            ids.insert(id.to_owned());
        }
    }
    let constraints = cib_model::section(cib.root(), "constraints");
    for order in constraints.into_iter().flat_map(|all| all.children_named("rsc_order")) {
        let members = order.descendants().filter(|element| element.name() == "resource_ref");
        let named = members.map(|member| member.attr("id"));
        let named = named.chain([order.attr("first"), order.attr("then")]).flatten();
        let tops: BTreeSet<&str> = named.filter_map(|id| top_of.get(id).copied()).collect();
        if tops.len() > 1 {
            ids.extend(tops.into_iter().map(str::to_owned));
        }
    }
    ids
}

/// A deleted resource loses `on-fail=block`, so a failed stop would cause fencing.
fn ensure_stoppable(cib: &Doc, view: &Overview, deleted: &[Node<'_>]) -> anyhow::Result<()> {
    if !cib_model::cluster_options(cib.root(), Date::now().time()).flag("fencing-enabled") {
        return Ok(());
    }
    let all = deleted.iter().filter_map(|top| top.attr("id")).flat_map(|id| instances(view, id));
    let mut stuck = all.filter(|rsc| rsc.blocked && rsc.failed && !rsc.maintenance);
    let Some((rsc, at)) = stuck.find_map(|rsc| Some((rsc, *rsc.nodes.first()?))) else {
        return Ok(());
    };
    let (id, node) = (&rsc.shown_id, &view.nodes[at].name);
    let reason = format!(
        "nothing was deleted: {id} failed on {node} and is blocked, and deleting it could get that node \
         fenced; stop it manually and run {} first, or use --force",
        command!("systole resource cleanup {}", id)
    );
    Err(ErrorKind::Refused.error(reason))
}

/// Also returns if the cluster does not stop them.
fn wait_until_stopped(
    cluster: &mut Cluster,
    ids: &BTreeSet<String>,
    timeout: Duration,
) -> anyhow::Result<Doc> {
    let since = Instant::now();
    loop {
        let idle = cluster.await_idle(POLL)?;
        let cib = cluster.cib()?;
        let view = view_of(cib.clone());
        let mut running = ids.iter().filter(|id| is_running(&view, id));
        let (Some(id), Idle::Busy(why)) = (running.next(), idle) else { return Ok(cib) };
        if since.elapsed() + 2 * POLL >= timeout {
            let reason = format!(
                "nothing was deleted: {id} did not stop within {} s ({why}); stop it with {} first, or use --force",
                timeout.as_secs(),
                command!("systole resource disable {} --wait=SECONDS", id)
            );
            return Err(ErrorKind::Timeout.error(reason));
        }
        // The daemon may immediately reply that it is busy.
        std::thread::sleep(POLL / 10);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn primitive(id: &str) -> String {
        format!("<primitive id='{id}' class='ocf' provider='x' type='y'/>")
    }

    /// All primitives but `idle` run on one node. The stop of `stuck` has failed.
    fn cib(fencing: bool) -> Doc {
        let [disk, app, db, cache, ip, web, idle] =
            ["disk", "app", "db", "cache", "ip", "web", "idle"].map(primitive);
        let history = ["disk", "app", "db", "cache", "ip", "web", "stuck"].map(|id| {
            let (action, code) = if id == "stuck" { ("stop", 1) } else { ("start", 0) };
            format!(
                "<lrm_resource id='{id}' class='ocf' provider='x' type='y'><lrm_rsc_op \
                 id='{id}_last_0' operation_key='{id}_{action}_0' operation='{action}' call-id='1' \
                 rc-code='{code}' op-status='0' interval='0' transition-key='1:1:0:x'/></lrm_resource>"
            )
        });
        let xml = format!(
            "<cib validate-with='pacemaker-4.0' admin_epoch='0' epoch='1' num_updates='0' \
             have-quorum='1'><configuration><crm_config><cluster_property_set id='o'><nvpair id='f' \
             name='stonith-enabled' value='{fencing}'/></cluster_property_set></crm_config><nodes><node \
             id='1' uname='n1'/></nodes><resources><group id='shop'>{disk}{app}</group><clone id='dbs'>\
             <meta_attributes id='m'><nvpair id='p' name='promotable' value='true'/></meta_attributes>\
             {db}</clone><clone id='caches'>{cache}</clone>{ip}{web}{idle}<primitive id='stuck' \
             class='ocf' provider='x' type='y'><operations><op id='s' name='stop' interval='0' \
             on-fail='block'/></operations></primitive><primitive id='power' class='stonith' type='z'/>\
             </resources><constraints><rsc_order id='o1' first='ip' then='web'/><rsc_order id='o2' \
             first='ip' then='idle'/></constraints></configuration><status><node_state id='1' \
             uname='n1' in_ccm='true' crmd='online' join='member' expected='member'><lrm>\
             <lrm_resources>{}</lrm_resources></lrm></node_state></status></cib>",
            history.concat()
        );
        Doc::parse(&xml).unwrap()
    }

    fn without(cib: &Doc, ids: &[&str]) -> Doc {
        let mut rest = cib.clone();
        let resources = cib_model::section(cib.root(), "resources").unwrap();
        ids.iter().for_each(|id| rest.detach(resources.find_id(id).unwrap().id()));
        rest
    }

    #[test]
    fn resources_are_stopped_first_if_their_definitions_matter_for_the_stop() {
        let before = cib(true);
        for (deleted, expected) in [
            (&["shop"][..], &["shop"][..]),
            (&["dbs"], &["dbs"]),
            (&["ip", "web"], &["ip", "web"]),
            (&["ip"], &[]),
            (&["disk"], &[]),
            (&["caches", "web"], &[]),
            (&["ip", "idle"], &[]),
        ] {
            let found = stopped_first(&before, &without(&before, deleted));
            assert_eq!(Vec::from_iter(found), expected, "{deleted:?}");
        }
    }

    #[test]
    fn a_resource_is_stopped_first_if_its_stop_would_lose_time_or_protection() {
        for id in ["web", "disk"] {
            for (setting, is_stopped) in
                [("timeout='120s'", true), ("timeout='20s'", false), ("on-fail='block'", true)]
            {
                let start = format!(r#"<primitive id="{id}" class="ocf" provider="x" type="y""#);
                let stop = format!("<op id='slow' name='stop' interval='0' {setting}/>");
                let xml = cib(true).root().to_xml(cib_xml::Style::Compact).replace(
                    &format!("{start}/>"),
                    &format!("{start}><operations>{stop}</operations></primitive>"),
                );
                let before = Doc::parse(&xml).unwrap();
                let found = stopped_first(&before, &without(&before, &[id]));
                assert_eq!(
                    Vec::from_iter(found),
                    Vec::from_iter(is_stopped.then_some(id)),
                    "{setting}"
                );
            }
        }
    }

    #[test]
    fn the_connection_of_a_remote_node_is_stopped_first() {
        let xml = cib(true).root().to_xml(cib_xml::Style::Compact).replace(
            r#"id="web" class="ocf" provider="x" type="y""#,
            r#"id="web" class="ocf" provider="pacemaker" type="remote""#,
        );
        let before = Doc::parse(&xml).unwrap();
        assert_eq!(Vec::from_iter(stopped_first(&before, &without(&before, &["web"]))), ["web"]);
    }

    #[test]
    fn a_renamed_group_is_not_deleted() {
        let before = cib(true);
        let mut renamed = before.clone();
        renamed.set_attr(before.root().find_id("shop").unwrap().id(), "id", "store");
        assert!(stopped_first(&before, &renamed).is_empty());
    }

    #[test]
    fn a_blocked_resource_is_not_deleted_if_that_would_fence_its_node() {
        let check = |fencing: bool, id: &str| {
            let before = cib(fencing);
            let deleted = deleted(&before, &without(&before, &[id]));
            ensure_stoppable(&before, &view_of(before.clone()), &deleted)
        };
        let error = check(true, "stuck").unwrap_err().to_string();
        assert!(error.contains("stuck failed on n1"), "{error}");
        check(false, "stuck").unwrap();
        check(true, "shop").unwrap();
    }
}

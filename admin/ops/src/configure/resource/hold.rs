//! Holds: temporary protection of a resource from planned interruptions.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use admin_base::dates::Date;
use anyhow::{bail, ensure};
use cib_xml::Doc;
use common_text::command;
use crm_api::Request;
use crm_attributes::{Change, Update};
use crm_scheduler::disruption::{HOLD, HOLD_MAX_S, Hold, holds, places, too_late};
use crm_scheduler::overview::{NodeView, Overview, RscView};

use super::find;
use crate::shared::edit::no_such;
use crate::state::status;
use crate::{Cluster, model_of};

/// Timeout for the node attributes to reach the CIB, where planned changes check them.
const CIB_UPDATE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Holds a resource on its current nodes until `end`. `reason` identifies the requester and purpose;
/// repeating it extends the hold.
///
/// # Errors
/// If the resource is not running, is held for another reason, or is already being interrupted.
pub fn begin(cluster: &mut Cluster, id: &str, end: Date, reason: &str) -> anyhow::Result<()> {
    let cib = cluster.cib()?;
    find(&cib, id)?;
    let now = Date::now().time();
    ensure!(
        end.epoch() - now.seconds <= HOLD_MAX_S,
        "a resource can be held for at most one week; the hold can be extended later"
    );

    // The tools on every node compare the end with their own clock, and none may see it early.
    let spread_s = cib_model::clock_offset::spread_s(cib.root());
    let until = Date::local(end.epoch().saturating_add(spread_s)).time();
    ensure!(
        until.seconds - now.seconds <= HOLD_MAX_S,
        "the nodes' clocks differ by {spread_s} s, so the hold could last more than a week: synchronize them first"
    );

    let view = status::view_of(cib);
    let own: Vec<&RscView> = view.resources.iter().filter(|rsc| *rsc.def.id == *id).collect();
    let mut present = own.iter().flat_map(|rsc| holds(&view, rsc, now));
    if let Some(other) = present.find(|hold| hold.reason != reason) {
        bail!(
            "{other}: wait until the hold expires, or release it with {}",
            command!("systole resource release {}", id)
        );
    }
    let nodes: BTreeSet<usize> = own.iter().flat_map(|rsc| places(&view, rsc)).collect();
    ensure!(!nodes.is_empty(), "{id} is not running, so there is nothing to hold");
    let hold = |ix: usize| {
        let (resource, node) = (id.to_owned(), view.nodes[ix].name.to_string());
        let hold = Hold { resource, node, until, reason: reason.to_owned() };
        (hold.node.clone(), hold.attribute(), hold.value())
    };
    let wanted: Vec<(String, String, String)> = nodes.into_iter().map(hold).collect();
    let updates = wanted.iter().map(|(node, name, value)| Update::set(node, name, value));
    cluster.ask(Request::UpdateAttributes(updates.collect()))?;
    let cib = recorded(cluster, |view| wanted.iter().all(|one| has(view, one)))?;
    // A concurrent planned change may have won the race without seeing the hold.
    let (model, now) = model_of(cib);
    if let Some(late) = too_late(&model, now).iter().find(|hold| hold.resource == id) {
        self::end(cluster, id)?;
        bail!("{id} cannot be held: it is already being stopped or moved on {}", late.node);
    }
    Ok(())
}

/// Releases the hold on a resource.
///
/// # Errors
/// If the resource is not held.
pub fn end(cluster: &mut Cluster, id: &str) -> anyhow::Result<()> {
    let name = format!("{HOLD}{id}");
    let found = cluster.attributes(Some(name.clone()), None)?;
    if found.is_empty() {
        let view = status::view_of(cluster.cib()?);
        let is_set = |node: &&NodeView| node.attrs.iter().any(|(known, _)| **known == *name);
        return Err(no_such(match view.nodes.iter().find(is_set) {
            None => format!("{id} is not held"),
            Some(node) => format!(
                "{id} is held by a permanent attribute: remove it with {}",
                command!("systole node attribute {} {}=", node.name, name)
            ),
        }));
    }
    let updates = found.iter().map(|(name, node, _)| Update::new(node, name, Change::Delete));
    cluster.ask(Request::UpdateAttributes(updates.collect()))?;
    let former: Vec<(String, String, String)> =
        found.into_iter().map(|(name, node, value)| (node, name, value)).collect();
    recorded(cluster, |view| !former.iter().any(|one| has(view, one))).map(drop)
}

/// Whether a node has an attribute with this value.
fn has(view: &Overview, (node, name, value): &(String, String, String)) -> bool {
    let own = view.nodes.iter().filter(|known| *known.name == **node);
    let mut attributes = own.flat_map(|known| &known.attrs);
    attributes.any(|(known, is)| **known == **name && **is == **value)
}

/// Waits until the CIB satisfies the predicate, and returns it.
fn recorded(cluster: &mut Cluster, is_so: impl Fn(&Overview) -> bool) -> anyhow::Result<Doc> {
    let since = Instant::now();
    loop {
        let cib = cluster.cib()?;
        if is_so(&status::view_of(cib.clone())) {
            return Ok(cib);
        }
        ensure!(
            since.elapsed() < CIB_UPDATE_TIMEOUT,
            "the change did not appear in the CIB within {} s: see 'systole status'",
            CIB_UPDATE_TIMEOUT.as_secs()
        );
        std::thread::sleep(POLL_INTERVAL);
    }
}

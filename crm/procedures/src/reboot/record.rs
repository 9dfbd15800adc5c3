//! The record of a reboot: a block of cluster properties that is changed by compare-and-swap.

use cib_store::{Operation, Target};
use cib_xml::{Doc, Node, Style};

use super::Reboot;
use crate::progress::{Progress, State};
use crate::step::Cause;
use crate::{edit, record};

/// The id and the kind of every reboot among the procedures.
pub(crate) const ID: &str = "reboot";
/// The id of the block. It exists until the reboot has succeeded or is cancelled.
pub const BLOCK: &str = "systole-reboot";
/// The node that has work to do. Daemons poll it, so it is kept outside of the JSON.
const TURN: &str = "systole-reboot-turn";
const REVISION: &str = "systole-reboot-revision";
const STATE: &str = "systole-reboot-state";

pub fn is_block(element: Node<'_>) -> bool {
    element.attr("id") == Some(BLOCK)
}

/// The block, if there is a reboot.
pub fn block(cib: &Doc) -> Option<Node<'_>> {
    cib_model::section(cib.root(), "crm_config")?.children().find(|element| is_block(*element))
}

fn value<'a>(cib: &'a Doc, name: &str) -> Option<&'a str> {
    block(cib)?.children().find(|pair| pair.attr("name") == Some(name))?.attr("value")
}

/// Whether this node has to advance a reboot.
pub fn is_turn_of(cib: &Doc, node: &str) -> bool {
    value(cib, TURN) == Some(node)
}

/// # Errors
/// If the record is damaged.
pub fn read(cib: &Doc) -> Result<Option<Reboot>, String> {
    let parse = |_| serde_json::from_str(value(cib, STATE).unwrap_or_default());
    block(cib).map(parse).transpose().map_err(|error| {
        format!("the property {STATE} cannot be read ({error}); remove it with 'systole node reboot --cancel'")
    })
}

fn revision(reboot: &Reboot) -> String {
    format!("{}.{}", reboot.id, reboot.revision)
}

fn to_xml(reboot: &Reboot) -> String {
    let state = serde_json::to_string(reboot).expect("all keys are strings");
    let turn = if reboot.failure.is_none() { reboot.node.as_str() } else { "" };
    let mut doc = Doc::new("cluster_property_set");
    doc.set_attr(doc.root_id(), "id", BLOCK);
    for (name, value) in [(TURN, turn), (REVISION, &revision(reboot)), (STATE, &state)] {
        let pair = doc.append_element(doc.root_id(), "nvpair");
        for (attribute, text) in [("id", name), ("name", name), ("value", value)] {
            doc.set_attr(pair, attribute, text);
        }
    }
    doc.root().to_xml(Style::Compact)
}

fn path() -> String {
    format!("/cib/configuration/crm_config/cluster_property_set[@id='{BLOCK}']")
}

/// Fails if there is a record.
pub fn create(reboot: &Reboot) -> Operation {
    Operation::Create { target: Target::Section("crm_config".to_owned()), xml: to_xml(reboot) }
}

/// Fails unless the record is still `old`.
pub fn replace(old: &Reboot, new: Reboot) -> Operation {
    let target =
        Target::XPath(format!("{}[nvpair[@id='{REVISION}']/@value='{}']", path(), revision(old)));
    let xml = to_xml(&Reboot { revision: old.revision.wrapping_add(1), ..new });
    Operation::Modify { target, xml, allow_create: false, score: false }
}

pub fn delete() -> Operation {
    Operation::DeleteAll { xpath: path() }
}

/// Replaces the record with the result of a reboot that has reached its end. Fails unless the record is still `reboot`.
pub fn complete(reboot: &Reboot) -> Operation {
    let summary = "complete, and redundancy is back".to_owned();
    let [add, trim] =
        record::add_result(&Progress { state: State::Succeeded, summary, ..result(reboot) });
    edit::all([replace(reboot, reboot.clone()), delete(), add, trim])
}

/// Replaces the record with the result of a reboot that an operator has given up.
pub fn cancel(reboot: &Reboot) -> Operation {
    let summary = format!("it was cancelled at {}", reboot.position());
    let cause = Some(Cause::Cancelled);
    let [add, trim] =
        record::add_result(&Progress { state: State::Failed, summary, cause, ..result(reboot) });
    edit::all([delete(), add, trim])
}

/// It has the id of every reboot, and so replaces the result of the previous one.
fn result(reboot: &Reboot) -> Progress {
    let nodes = reboot.done.iter().chain([&reboot.node]).chain(&reboot.pending);
    Progress {
        id: ID.to_owned(),
        kind: ID.to_owned(),
        title: format!("reboot of {}", Vec::from_iter(nodes.map(String::as_str)).join(", ")),
        started_s: i64::try_from(reboot.id / 1000).ok(),
        ..Progress::default()
    }
}

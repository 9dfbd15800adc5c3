//! Gives the orders to create an application's new directories and volumes.
//!
//! The command does that, and not the procedure.

use admin_base::dates::Date;
use application_workload::application::history::History;
use application_workload::application::{Definition, new_data};
use application_workload::deployment::{Order, Purpose};
use cib_store::Operation;
use cib_xml::{Doc, Node, Style, path_of};
use crm_procedures::kinds::Work;
use crm_procedures::{edit, registry};

use super::Source;
use crate::Cluster;

/// Adds the orders to the configuration that an import results in.
pub fn order_imported_data(before: &Doc, after: &mut Doc, source: &Source) {
    let previous = Definition::of(before, &source.name, &source.services);
    let wanted = Definition::of(after, &source.name, &source.services);
    new_data::order(after, &source.name, &previous, &wanted);
    if wanted != previous {
        History::note_import(after, &source.name);
    }
}

/// Call before `work`, which carries out `order`, begins.
pub(super) fn order_deployed_data(
    cluster: &mut Cluster,
    order: &Order,
    work: &Work,
) -> anyhow::Result<()> {
    let Order { application, purpose, previous, wanted, .. } = order;
    let before = cluster.cib()?;
    let mut after = before.clone();

    // A deployment that is still in progress needs its own orders.
    let now = Date::now().time();
    if registry::conflict(workloads_list::ALL, &before, now, &work.claims(), None).is_none() {
        new_data::withdraw_unused(&mut after, application, wanted);
    }
    // A rollback returns to data that has existed.
    if *purpose == Purpose::Deploy {
        new_data::order(&mut after, application, previous, wanted);
    }

    // Agents delete orders at any time, so each operation names one block, and succeeds in any state.
    let mut operations = Vec::new();
    for block in blocks_only_in(&before, &after) {
        operations.push(Operation::DeleteAll { xpath: path_of(block) });
    }
    for block in blocks_only_in(&after, &before) {
        operations.push(admin_base::cib::merging("crm_config", block.to_xml(Style::Compact)));
    }
    if operations.is_empty() {
        return Ok(());
    }
    cluster.write(edit::all(operations))
}

fn blocks(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    cib_model::section(cib.root(), "crm_config").into_iter().flat_map(Node::children)
}

fn blocks_only_in<'a>(cib: &'a Doc, other: &'a Doc) -> impl Iterator<Item = Node<'a>> {
    blocks(cib).filter(|block| blocks(other).all(|known| known.attr("id") != block.attr("id")))
}

//! Marks for the names that resource agents have written.
//!
//! Marks are stored in a cluster property block, so they are on every node and in every backup. A mark uses a
//! digest instead of the name, because agents grep the CIB for their names. Its value is the resource id.

use cib_model::section;
use cib_store::{Applied, Context, Operation, Requester, StoreError};
use cib_xml::{Doc, Node, Style, digest, quoted};

use super::{Item, Kind, attach_in_place, items, owned, primitives, without_instance};
use crate::cib::{Cib, env, merging};

const BLOCK: &str = "systole-agent-state";
/// Maximum number of marks per cluster; an agent could generate unlimited names.
const MARKS_MAX: usize = 1024;

/// Whether this element of `crm_config` holds the marks.
pub fn is_block(element: Node<'_>) -> bool {
    element.attr("id") == Some(BLOCK)
}

fn block(cib: &Doc) -> Option<Node<'_>> {
    section(cib.root(), "crm_config")?.children().find(|element| is_block(*element))
}

fn all(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    block(cib).into_iter().flat_map(Node::children)
}

pub(super) fn ids(cib: &Doc) -> impl Iterator<Item = &str> {
    all(cib).filter_map(|mark| mark.attr("id"))
}

pub(super) fn id_of(kind: Kind, name: &str) -> String {
    format!("{BLOCK}-{}", digest::md5_hex(format!("{} {name}", kind.name()).as_bytes()))
}

/// Adds the marks of `live` that `cib` lacks.
pub fn copy_missing_marks(cib: &mut Doc, live: &Doc) {
    let Some(source) = block(live) else { return };
    match block(cib).map(Node::id) {
        Some(target) => {
            for mark in source.children() {
                if cib.node(target).children().all(|known| known.attr("id") != mark.attr("id")) {
                    cib.append_copy(target, mark);
                }
            }
        }
        None => {
            if let Some(options) = section(cib.root(), "crm_config").map(Node::id) {
                let copy = cib.copy_detached(source);
                attach_in_place(cib, options, copy, source);
            }
        }
    }
}

/// Wraps a connection so that it marks its writes if an agent has called this tool.
pub(crate) fn if_called_by_agent(cib: Box<dyn Cib>) -> Box<dyn Cib> {
    match env("OCF_RESOURCE_INSTANCE") {
        Some(name) => Box::new(Marking { cib, resource: without_instance(&name).to_owned() }),
        None => cib,
    }
}

struct Marking {
    cib: Box<dyn Cib>,
    resource: String,
}

impl Marking {
    /// Marks what `op` wrote. Uses a separate change, so that the agent's own change returns its usual
    /// result.
    fn mark(&mut self, before: Option<Doc>, op: &Operation, force: bool) {
        let marked = match before.map(|before| marking(&before, op, &self.resource)) {
            Some(Ok(Some(marks))) => self.cib.apply(&marks, force).map_err(|e| e.to_string()).err(),
            Some(Err(reason)) => Some(reason),
            Some(Ok(None)) | None => None,
        };
        if let Some(reason) = marked {
            errln!(
                "warning: the change was made, but not marked as state of {}, so 'systole apply' may \
                 reset it: {reason}",
                self.resource
            );
        }
    }
}

impl Cib for Marking {
    fn apply(&mut self, op: &Operation, force: bool) -> Result<Applied, StoreError> {
        let before = if op.is_query() { None } else { self.cib.read().ok() };
        let applied = self.cib.apply(op, force)?;
        self.mark(before, op, force);
        Ok(applied)
    }

    fn apply_all(&mut self, steps: Vec<Operation>, force: bool) -> Result<(), StoreError> {
        let before = self.cib.read().ok();
        self.cib.apply_all(steps.clone(), force)?;
        self.mark(before, &Operation::Transaction(steps), force);
        Ok(())
    }

    fn is_live(&self) -> bool {
        self.cib.is_live()
    }
}

/// The change that marks what `op` writes for the agent of `resource`; `None` if no mark is needed. It also
/// removes the marks of deleted resources.
fn marking(before: &Doc, op: &Operation, resource: &str) -> Result<Option<Operation>, String> {
    let exists = |id: &str| primitives(before).any(|known| known.attr("id") == Some(id));
    let (mut after, who) =
        (before.clone(), Requester { user: "root".to_owned(), ..Requester::default() });
    if !exists(resource) || cib_store::apply(&mut after, op, &Context::of(&who)).is_err() {
        return Ok(None);
    }
    let known = owned(&[before, &after]);
    let mut new: Vec<String> = written(before, &after, op)
        .filter(|item| !item.is_setting() && !known.contains(&(item.key.kind, item.key.name)))
        .map(|item| id_of(item.key.kind, item.key.name))
        .collect();
    new.sort();
    new.dedup();
    if new.is_empty() {
        return Ok(None);
    }
    let (kept, stale): (Vec<_>, Vec<_>) =
        all(before).partition(|mark| mark.attr("value").is_some_and(exists));
    if kept.len() + new.len() > MARKS_MAX {
        return Err(format!("agents wrote more than {MARKS_MAX} distinct names"));
    }
    let mut marks = Doc::new("cluster_property_set");
    let root = marks.root_id();
    marks.set_attr(root, "id", BLOCK);
    for id in &new {
        let mark = marks.append_element(root, "nvpair");
        for (name, value) in [("id", &**id), ("name", id), ("value", resource)] {
            marks.set_attr(mark, name, value);
        }
    }
    let removals = stale.iter().filter_map(|mark| mark.attr("id")).map(|id| {
        let xpath = format!("/cib/configuration/crm_config/*/nvpair[@id={}]", quoted(id));
        Operation::DeleteAll { xpath }
    });
    let addition = merging("crm_config", marks.root().to_xml(Style::Compact));
    Ok(Some(Operation::Transaction(removals.chain([addition]).collect())))
}

/// The items that `op` added, changed or removed, plus the pair that it sets even if unchanged.
fn written<'a>(before: &'a Doc, after: &'a Doc, op: &Operation) -> impl Iterator<Item = Item<'a>> {
    let (old, new) = (items(before), items(after));
    let only_in = |these: &[Item<'a>], others: &[Item<'a>]| -> Vec<Item<'a>> {
        let is_in =
            |item: &Item<'_>| others.iter().any(|o| o.key == item.key && o.has_value_of(item));
        these.iter().filter(|item| !is_in(item)).copied().collect()
    };
    let changed = [only_in(&old, &new), only_in(&new, &old)].concat();
    let set = single_pair(op);
    let is_set = move |item: &Item<'_>| set.is_some() && item.element.attr("id") == set.as_deref();
    changed.into_iter().chain(new.into_iter().filter(is_set))
}

/// The id of the pair that an operation merges, if it has exactly one.
fn single_pair(op: &Operation) -> Option<String> {
    let Operation::Modify { xml, .. } = op else { return None };
    let doc = Doc::parse(xml).ok()?;
    let mut pairs = doc.root().descendants().filter(|element| element.name() == "nvpair");
    let first = pairs.next()?;
    first.attr("id").filter(|_| pairs.next().is_none()).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CIB: &str = "<cib admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config/><nodes>\
        <node id='1' uname='a'><instance_attributes id='s'><nvpair id='s-old' name='old' value='1'/>\
        <nvpair id='s-rack' name='rack' value='7'/></instance_attributes></node></nodes><resources>\
        <primitive id='db' class='ocf' provider='x' type='y'/>\
        <primitive id='web' class='ocf' provider='x' type='y'/></resources><constraints/>\
        </configuration><status/></cib>";

    fn apply(cib: &mut Doc, op: &Operation) {
        let who = Requester { user: "root".to_owned(), ..Requester::default() };
        cib_store::apply(cib, op, &Context::of(&who)).unwrap();
    }

    /// Makes a change on behalf of a resource's agent; returns whether it needed a mark.
    fn write(cib: &mut Doc, resource: &str, op: &Operation) -> bool {
        let marks = marking(cib, op, resource).unwrap();
        apply(cib, op);
        marks.map(|marks| apply(cib, &marks)).is_some()
    }

    fn set(name: &str) -> Operation {
        let pair = format!("<nvpair id='s-{name}' name='{name}' value='1'/>");
        let xml =
            format!("<node id='1'><instance_attributes id='s'>{pair}</instance_attributes></node>");
        merging("nodes", xml)
    }

    fn names(cibs: &[&Doc]) -> Vec<String> {
        owned(cibs).into_iter().map(|(_, name)| name.to_owned()).collect()
    }

    #[test]
    fn agent_writes_are_marked_once() {
        let mut cib = Doc::parse(CIB).unwrap();
        assert!(write(&mut cib, "db", &set("fresh")));
        assert!(!write(&mut cib, "db", &set("fresh")));
        assert!(write(&mut cib, "db", &set("old")), "although the value stays");
        let ban = "<rsc_location id='ban' rsc='db' node='a' score='-INFINITY'/>";
        assert!(write(&mut cib, "db", &merging("constraints", ban.to_owned())));
        assert_eq!(names(&[&cib]), ["fresh", "old", "ban"]);
    }

    #[test]
    fn settings_well_known_names_and_other_callers_need_no_mark() {
        let mut cib = Doc::parse(CIB).unwrap();
        for (resource, name) in [("db", "standby"), ("db", "master-db"), ("nothing", "x")] {
            assert!(!write(&mut cib, resource, &set(name)), "{name}");
        }
        assert_eq!(names(&[&cib]), ["master-db"]);
    }

    #[test]
    fn a_mark_outlives_the_value_but_not_the_resource() {
        let backup = Doc::parse(CIB).unwrap();
        let mut cib = backup.clone();
        let delete = |id: &str| Operation::DeleteAll { xpath: format!("//*[@id='{id}']") };
        assert!(write(&mut cib, "db", &delete("s-old")));
        assert_eq!(names(&[&cib, &backup]), ["old"]);
        apply(&mut cib, &delete("db"));
        assert!(write(&mut cib, "web", &set("new")));
        assert_eq!(names(&[&cib, &backup]), ["new"]);
    }
}

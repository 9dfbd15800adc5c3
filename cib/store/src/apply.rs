//! Applies an operation to a CIB.
//!
//! Operations run in place within a [`Doc`] transaction, so rollback cost is proportional to the data
//! written, and a small status update costs the same regardless of CIB size. Only operations that rebuild
//! everything (replacing the whole CIB, patchsets, upgrades) copy the old state to compute their patchset.
//!
//! The rules follow the `cibadmin` manual and Pacemaker's behaviour: a configuration change increments
//! `epoch`, resets `num_updates` to 0 and records the author; any other change increments `num_updates`; an
//! operation whose result violates the schema is rejected.

mod finalize;
mod limits;

use cib_model::{INFINITY, add_scores};
use cib_xml::patch::{self, PatchError, Positions};
use cib_xml::{Budget, Doc, Edit, Found, Kind, Node, NodeId, XPath};

use self::finalize::conclude;
pub use self::limits::VISITS_MAX;
use self::limits::{Limits, query_budget, refused};
use crate::acl;
use crate::error::{ErrorKind, StoreError};
use crate::journal::NOT_STORED;
use crate::operation::{Operation, Requester, Target};
use crate::version::Version;

/// The maximum number of steps of a transaction.
const TRANSACTION_STEPS_MAX: usize = 100_000;

/// The sections, each with its parent element.
const SECTIONS: [(&str, &str); 13] = [
    ("status", "/cib"),
    ("configuration", "/cib"),
    ("crm_config", "/cib/configuration"),
    ("nodes", "/cib/configuration"),
    ("resources", "/cib/configuration"),
    ("constraints", "/cib/configuration"),
    ("op_defaults", "/cib/configuration"),
    ("rsc_defaults", "/cib/configuration"),
    ("acls", "/cib/configuration"),
    ("fencing-topology", "/cib/configuration"),
    ("tags", "/cib/configuration"),
    ("alerts", "/cib/configuration"),
    ("cib", ""),
];

/// The context of an operation, identical on every replica.
#[derive(Clone, Copy, Debug)]
pub struct Context<'a> {
    /// The requesting user.
    pub who: &'a Requester,
    /// The originating node's name, for `update-origin`; may be empty.
    pub origin: &'a str,
    /// The wall clock in seconds since 1970, for `cib-last-written`; with `None`, the author and
    /// time of the change are not recorded.
    pub now_seconds: Option<i64>,
    /// Whether to refuse a result that violates the schema.
    pub validate: bool,
    /// Whether the current CIB is known to be valid.
    pub valid: bool,
    /// Whether to refuse CIBs with a newer feature set than ours.
    pub check_features: bool,
    /// Whether a change by a user whom ACLs restrict is made on the CIB without the passwords that the user cannot read.
    pub hides_passwords: bool,
}

impl<'a> Context<'a> {
    /// A change by `who` outside of a cluster: it is neither validated nor recorded.
    pub fn of(who: &'a Requester) -> Context<'a> {
        Context {
            who,
            origin: "",
            now_seconds: None,
            validate: false,
            valid: false,
            check_features: false,
            hides_passwords: true,
        }
    }
}

/// The result of an operation.
#[derive(Clone, Debug)]
pub struct Applied {
    /// The result of a query.
    pub output: Option<Doc>,
    /// The version before.
    pub old: Version,
    /// The version after.
    pub new: Version,
    /// Whether the configuration changed.
    pub config_changed: bool,
    /// The changes, as a patchset without digest; `None` if there were none.
    pub patch: Option<Doc>,
    /// The persistent part of the changes, excluding root attributes; `None` if it cannot be separated from
    /// the rest.
    pub edits: Option<Vec<Edit>>,
}

type Run<T> = Result<T, StoreError>;

/// The absolute path of a section, such as `/cib/configuration/resources`; `None` if there is no
/// such section.
pub fn section_path(section: &str) -> Option<String> {
    if section == "all" {
        return Some("/cib".into());
    }
    let (name, parent) = SECTIONS.iter().find(|(name, _)| *name == section)?;
    Some(format!("{parent}/{name}"))
}

/// Performs `op` on `doc`.
///
/// # Errors
/// If the operation is rejected, in which case `doc` is unchanged.
pub fn apply(doc: &mut Doc, op: &Operation, cx: &Context<'_>) -> Run<Applied> {
    let old = Version::of(doc);
    if let Operation::Query { target, no_children, paths } = op {
        let output = query(doc, cx.who, target, *no_children, *paths)?;
        let output = Some(output);
        let (config_changed, patch, edits) = (false, None, Some(Vec::new()));
        return Ok(Applied { output, old, new: old, config_changed, patch, edits });
    }
    let limits = Limits::of(doc, cx);
    let is_masked = limits.guard.as_ref().is_some_and(acl::Guard::hides_passwords);
    let before = (is_masked || needs_copy(op)).then(|| doc.clone());
    doc.begin();
    match change(doc, before.as_ref(), op, cx, &limits, old) {
        Ok(change) => {
            let journal = doc.commit();
            let patch = match &before {
                Some(before) => patch::make(before, doc, Positions::Count),
                None => patch::from_journal(doc, &journal).map(|d| d.patch),
            };
            let edits = cib_xml::edits(doc, &journal, NOT_STORED);
            let (new, config_changed) = (Version::of(doc), change.unwrap_or(false));
            Ok(Applied { output: None, old, new, config_changed, patch, edits })
        }
        Err(error) => {
            doc.rollback();
            Err(error)
        }
    }
}

/// Reads the part of `target` that `who` may see; see [`Operation::Query`].
///
/// # Errors
/// If the target does not exist, the user may read nothing, or the search takes too long.
pub fn query(
    doc: &Doc,
    who: &Requester,
    target: &Target,
    no_children: bool,
    paths: bool,
) -> Run<Doc> {
    let (readable, budget) = (acl::readable_copy(doc, who)?, query_budget(who));
    select(readable.as_ref().unwrap_or(doc), target, no_children, paths, &budget)
}

/// Whether the patchset has to be made by comparing both states.
fn needs_copy(op: &Operation) -> bool {
    match op {
        Operation::Patch { .. } | Operation::Upgrade { .. } | Operation::Erase => true,
        Operation::Replace { target, .. } => !matches!(target, Target::Section(s) if s == "status"),
        Operation::Transaction(all) => all.iter().any(needs_copy),
        _ => false,
    }
}

/// Applies the change and its side effects. Returns `None` if nothing changed, otherwise whether the
/// configuration changed.
fn change(
    doc: &mut Doc,
    before: Option<&Doc>,
    op: &Operation,
    cx: &Context<'_>,
    limits: &Limits,
    old: Version,
) -> Run<Option<bool>> {
    let Some(guard) = &limits.guard else {
        perform(doc, op, limits)?;
        return conclude(doc, before, op, cx, old);
    };

    let perform_checked = |doc: &mut Doc| {
        let checked =
            perform(doc, op, limits).and_then(|()| guard.check(doc, |visits| limits.spend(visits)));
        checked.map_err(|error| guard.redact(error))
    };
    if guard.hides_passwords() {
        let result = guard.change_masked(doc, perform_checked)?;
        if !result.root().is_written_as(doc.root()) {
            replace_whole(doc, result.root())?;
        }
    } else {
        perform_checked(doc)?;
    }

    // Nothing differs, or the check would have failed. But a replacement by the same content would still
    // increment the epoch, and could reorder attributes.
    if !guard.is_writer() {
        doc.rollback();
        doc.begin();
        return Ok(None);
    }
    conclude(doc, before, op, cx, old).map_err(|error| guard.redact(error))
}

/// Applies a change within its user's limits.
fn perform(doc: &mut Doc, op: &Operation, limits: &Limits) -> Run<()> {
    match op {
        Operation::Query { .. } => Ok(()),
        Operation::Create { target, xml } => create(doc, target, &input(xml)?, limits),
        Operation::Modify { target, xml, allow_create, score } => {
            modify(doc, target, &input(xml)?, *allow_create, *score, limits)
        }
        Operation::Delete { target, xml } => delete(doc, target, xml.as_deref(), limits),
        Operation::DeleteAll { xpath } => {
            let found = limits.elements(doc, xpath)?;
            // In reverse document order, so that children are deleted before their parents.
            for id in found.into_iter().rev() {
                delete_one(doc, id)?;
            }
            Ok(())
        }
        Operation::Replace { target, xml } => replace(doc, target, &input(xml)?, limits),
        Operation::Patch { xml } => {
            let patch = input(xml)?;
            limits.spend(acl::CHANGE_VISITS * patch.root().children_named("change").count())?;
            if limits.guard.is_some() && !touches_only_readable(doc, &patch, limits) {
                return Err(ErrorKind::Denied.into());
            }
            patch::apply(doc, &patch, true).map_err(|error| match error {
                PatchError::OldData => ErrorKind::OldData.into(),
                PatchError::Failed(reason) => StoreError::new(ErrorKind::DiffFailed, reason),
                PatchError::Invalid(reason) => StoreError::new(ErrorKind::Invalid, reason),
            })
        }
        Operation::Erase => erase(doc),
        Operation::BumpEpoch => {
            let version = Version::of(doc);
            Version { epoch: version.epoch + 1, ..version }.write(doc);
            Ok(())
        }
        Operation::Upgrade { max } => upgrade(doc, max.as_deref()),
        Operation::Transaction(steps) => {
            if steps.len() > TRANSACTION_STEPS_MAX {
                return Err(StoreError::new(ErrorKind::Invalid, "too many steps"));
            }
            for step in steps {
                if matches!(step, Operation::Transaction(_) | Operation::Query { .. }) {
                    return Err(ErrorKind::NotInTransaction.into());
                }
                perform(doc, step, limits)?;
            }
            Ok(())
        }
    }
}

fn input(xml: &str) -> Run<Doc> {
    Doc::parse(xml).map_err(|e| StoreError::new(ErrorKind::Invalid, e.to_string()))
}

/// Whether the user may read every element that a patchset names.
fn touches_only_readable(doc: &Doc, patch: &Doc, limits: &Limits) -> bool {
    let paths = patch.root().children_named("change").filter_map(|change| change.attr("path"));
    paths.filter_map(|path| patch::find_path(doc, path)).all(|id| limits.sees(id))
}

/// The element of a section in `doc`, whose root may be the section itself instead of `cib`.
fn section(doc: &Doc, name: &str) -> Run<Option<NodeId>> {
    let Some(path) = section_path(name) else {
        return Err(StoreError::new(ErrorKind::Invalid, format!("section {name} does not exist")));
    };
    let mut at = Some(doc.root()).filter(|r| r.name() == "cib");
    for part in path.split('/').skip(2) {
        at = at.and_then(|n| n.child(part));
    }
    Ok(at.map(|n| n.id()))
}

/// The part of the input that an operation on `target` uses: if the target is a section and the
/// input a whole CIB, that section.
fn relevant<'a>(target: &Target, input: &'a Doc) -> Run<Node<'a>> {
    match target {
        Target::Section(name) if input.root().name() == "cib" => match section(input, name)? {
            Some(id) => Ok(input.node(id)),
            None => Err(StoreError::new(ErrorKind::Invalid, format!("no {name} in the input"))),
        },
        _ => Ok(input.root()),
    }
}

fn section_name(target: &Target) -> Option<&str> {
    match target {
        Target::Section(name) => Some(name),
        _ => None,
    }
}

fn whole(target: &Target) -> bool {
    match target {
        Target::Whole => true,
        Target::Section(name) => name == "all" || name == "cib",
        Target::XPath(_) => false,
    }
}

fn create(doc: &mut Doc, target: &Target, input: &Doc, limits: &Limits) -> Run<()> {
    if let Target::XPath(xpath) = target {
        let first = limits.elements(doc, xpath)?.first().copied();
        let parent = first.ok_or(StoreError::new(ErrorKind::NoSuchItem, xpath.as_str()))?;
        doc.append_copy(parent, input.root());
        return Ok(());
    }
    let new = relevant(target, input)?;
    if whole(target) && (new.name() == "cib" || matches!(target, Target::Section(_))) {
        return modify(doc, target, input, false, false, limits);
    }
    let name = section_name(target).unwrap_or("cib");
    let Some(parent) = section(doc, name)? else {
        return Err(StoreError::new(ErrorKind::Invalid, format!("{name} does not exist yet")));
    };
    let add = |doc: &mut Doc, new: Node<'_>| -> Run<()> {
        if new.is_element() && child_like(doc.node(parent), new, limits)?.is_some() {
            return Err(exists(new));
        }
        let id = doc.append_copy(parent, new);
        strip_replace(doc, id);
        Ok(())
    };
    if new.name() == name {
        new.all_children().try_for_each(|child| add(doc, child))
    } else {
        add(doc, new)
    }
}

/// `replace` was an instruction in old releases and is never stored.
fn strip_replace(doc: &mut Doc, top: NodeId) {
    let ids: Vec<NodeId> = doc
        .node(top)
        .descendants()
        .filter(|n| n.attr("replace").is_some())
        .map(|n| n.id())
        .collect();
    for id in ids {
        doc.remove_attr(id, "replace");
    }
}

/// The error for creating an element that already exists, with its failure report.
fn exists(new: Node<'_>) -> StoreError {
    let mut report = Doc::new("failed");
    let update = report.append_element(report.root_id(), "failed_update");
    report.append_copy(update, new);
    if let Some(id) = new.attr("id") {
        report.set_attr(update, "id", id);
    }
    report.set_attr(update, "object-type", new.name());
    report.set_attr(update, "operation", "cib_create");
    report.set_attr(update, "reason", ErrorKind::Exists.text());
    let output = Some(report.root().to_xml(cib_xml::Style::Pretty));
    StoreError { kind: ErrorKind::Exists, detail: String::new(), output }
}

/// The child of `parent` with the name and id of `new`; if `new` has no id, any child of that name.
fn child_like<'a>(parent: Node<'a>, new: Node<'_>, limits: &Limits) -> Run<Option<Node<'a>>> {
    let (name, id) = (new.name(), new.attr("id"));
    let like = |c: Node<'_>| {
        c.name() == name
            && id.is_none_or(|id| c.attr("id") == Some(id))
            && c.parent() == Some(parent)
    };
    limits.find_with_id(parent, id, parent.children(), like)
}

fn modify(
    doc: &mut Doc,
    target: &Target,
    input: &Doc,
    allow_create: bool,
    score: bool,
    limits: &Limits,
) -> Run<()> {
    if let Target::XPath(xpath) = target {
        let found = limits.elements(doc, xpath)?;
        for top in &found {
            if let Some(id) = find_update(doc.node(*top), input.root(), limits)? {
                return merge(doc, id, input.root(), score, limits);
            }
        }
        return Err(StoreError::new(ErrorKind::NoSuchItem, xpath.as_str()));
    }
    let update = relevant(target, input)?;
    let name = section_name(target).unwrap_or("cib");
    let top = match section(doc, name)? {
        Some(top) => top,
        None => new_section(doc, name)?,
    };
    if let Some(id) = find_update(doc.node(top), update, limits)? {
        return merge(doc, id, update, score, limits);
    }
    if !allow_create {
        return Err(ErrorKind::NoSuchItem.into());
    }
    doc.append_copy(top, update);
    Ok(())
}

fn new_section(doc: &mut Doc, name: &str) -> Run<NodeId> {
    let parent = SECTIONS.iter().find(|(n, _)| *n == name).map(|(_, parent)| *parent);
    let parent = match parent {
        Some("/cib") => Some(doc.root_id()),
        Some("/cib/configuration") => doc.root().child("configuration").map(|c| c.id()),
        _ => None,
    };
    match parent {
        Some(parent) => Ok(doc.append_element(parent, name)),
        None => Err(StoreError::new(ErrorKind::Invalid, format!("no parent element for {name}"))),
    }
}

/// The first element, at `top` or below, with the name and id of `update`. Without an id, only
/// elements without an id match.
fn find_update(top: Node<'_>, update: Node<'_>, limits: &Limits) -> Run<Option<NodeId>> {
    let (name, id) = (update.name(), update.attr("id"));
    let fits = |n: Node<'_>| n.name() == name && n.attr("id") == id;
    // Most updates concern a direct child, so those are checked before searching everything.
    let nodes = std::iter::once(top).chain(top.children()).chain(top.descendants().skip(1));
    Ok(limits.find_with_id(top, id, nodes, fits)?.map(|n| n.id()))
}

/// Merges `update` into `target`: sets its attributes, and merges its children into the matching
/// ones or adds them.
fn merge(doc: &mut Doc, target: NodeId, update: Node<'_>, score: bool, limits: &Limits) -> Run<()> {
    let says = update.attrs().any(|(name, _)| name != "id");
    if says && !limits.sees(target) {
        return Err(ErrorKind::Denied.into());
    }
    for (name, value) in update.attrs() {
        set_value(doc, target, name, value, score);
    }
    for child in update.all_children() {
        match child.kind() {
            Kind::Text => {}
            Kind::Comment => {
                let same = |c: Node<'_>| c.kind() == Kind::Comment && c.text() == child.text();
                if limits.find(doc.node(target).all_children(), same)?.is_none() {
                    doc.append_copy(target, child);
                }
            }
            Kind::Element => {
                let like = match (child.attr("id"), child.attr("id-ref")) {
                    (None, Some(reference)) => {
                        let refers = |c: Node<'_>| {
                            c.name() == child.name() && c.attr("id-ref") == Some(reference)
                        };
                        limits.find(doc.node(target).children(), refers)?
                    }
                    _ => child_like(doc.node(target), child, limits)?,
                };
                match like.map(|n| n.id()) {
                    Some(id) => merge(doc, id, child, score, limits)?,
                    None if score => {
                        let id = doc.append_element(target, child.name());
                        merge(doc, id, child, score, limits)?;
                    }
                    None => {
                        doc.append_copy(target, child);
                    }
                }
            }
        }
    }
    Ok(())
}

/// Sets an attribute; with `score`, `name++` increments an existing value and `name+=N` adds N.
fn set_value(doc: &mut Doc, id: NodeId, name: &str, value: &str, score: bool) {
    let old = doc.node(id).attr(name);
    let step = value.strip_prefix(name).filter(|_| score && old.is_some());
    let step = match step {
        Some("++") => Some(1),
        Some(rest) => rest.strip_prefix("+=").map(|n| parse_score(n).unwrap_or(1)),
        None => None,
    };
    match step {
        Some(step) => {
            let old = old.and_then(parse_score).unwrap_or(0);
            let sum = add_scores(old, step).to_string();
            doc.set_attr(id, name, &sum);
        }
        None => doc.set_attr(id, name, value),
    }
}

fn parse_score(text: &str) -> Option<i32> {
    let limit = i64::from(INFINITY);
    match text.trim() {
        "INFINITY" | "+INFINITY" => Some(INFINITY),
        "-INFINITY" => Some(-INFINITY),
        "red" => Some(-INFINITY),
        "yellow" | "green" => Some(0),
        number => Some(number.parse::<i64>().ok()?.clamp(-limit, limit) as i32),
    }
}

fn delete(doc: &mut Doc, target: &Target, xml: Option<&str>, limits: &Limits) -> Run<()> {
    if let Target::XPath(xpath) = target {
        return match limits.elements(doc, xpath)?.first() {
            Some(id) => delete_one(doc, *id),
            None => Ok(()),
        };
    }
    let Some(xml) = xml else {
        return Err(StoreError::new(ErrorKind::Invalid, "no element to delete was specified"));
    };
    let input = input(xml)?;
    let search = relevant(target, &input)?;
    let name = section_name(target).unwrap_or("cib");
    let Some(top) = section(doc, name)? else { return Ok(()) };
    let remove = |doc: &mut Doc, search: Node<'_>| -> Run<()> {
        let fits = |n: Node<'_>| n.id() != top && fits_search(n, search) && limits.sees(n.id());
        let (top, id) = (doc.node(top), search.attr("id"));
        let found = limits.find_with_id(top, id, top.descendants().skip(1), fits)?;
        if let Some(id) = found.map(|n| n.id()) {
            doc.detach(id);
        }
        Ok(())
    };
    if search.name() == name && section_name(target).is_some() {
        search.children().try_for_each(|child| remove(doc, child))
    } else {
        remove(doc, search)
    }
}

fn delete_one(doc: &mut Doc, id: NodeId) -> Run<()> {
    if id == doc.root_id() {
        return Err(StoreError::new(ErrorKind::Invalid, "cannot delete the entire CIB"));
    }
    doc.detach(id);
    Ok(())
}

fn fits_search(node: Node<'_>, search: Node<'_>) -> bool {
    node.is_element()
        && node.name() == search.name()
        && search.attrs().all(|(name, value)| {
            node.attr(name).is_some_and(|have| have.eq_ignore_ascii_case(value))
        })
}

fn replace(doc: &mut Doc, target: &Target, input: &Doc, limits: &Limits) -> Run<()> {
    let seen = |node: Node<'_>| match limits.sees_all(node) {
        true => Ok(()),
        false => Err(StoreError::from(ErrorKind::Denied)),
    };
    if let Target::XPath(xpath) = target {
        let first = limits.elements(doc, xpath)?.first().copied();
        let old = first.ok_or(StoreError::new(ErrorKind::NoSuchItem, xpath.as_str()))?;
        seen(doc.node(old))?;
        if old == doc.root_id() {
            return replace_whole(doc, input.root());
        }
        let parent = doc.node(old).parent().map(|p| p.id());
        doc.detach(old);
        if let Some(parent) = parent {
            doc.append_copy(parent, input.root());
        }
        return Ok(());
    }
    let new = relevant(target, input)?;
    if new.name() == "cib" {
        seen(doc.root())?;
        return replace_whole(doc, new);
    }
    let top = match section_name(target) {
        Some(name) if name != "all" && name != new.name() => section(doc, name)?,
        _ => Some(doc.root_id()),
    };
    let id = new.attr("id");
    let inside = top.into_iter().flat_map(|top| doc.node(top).descendants().skip(1));
    let fits = |n: Node<'_>| n.name() == new.name() && id.is_none_or(|id| n.attr("id") == Some(id));
    let found = limits.find(inside, fits)?.map(|n| n.id());
    let Some(old) = found else { return Err(ErrorKind::NoSuchItem.into()) };
    seen(doc.node(old))?;
    let parent = doc.node(old).parent().map(|p| p.id());
    let copy = doc.copy_detached(new);
    if let Some(parent) = parent {
        doc.attach(parent, copy, Some(old));
    }
    doc.detach(old);
    Ok(())
}

fn replace_whole(doc: &mut Doc, new: Node<'_>) -> Run<()> {
    if new.name() != "cib" {
        let detail = format!("expected <cib>, found <{}>", new.name());
        return Err(StoreError::new(ErrorKind::Invalid, detail));
    }
    let current = Version::of(doc);
    let part = Doc::from_node(new);
    let given = Version::of(&part);
    if given < current {
        let detail = format!("version {given} is older than {current}");
        return Err(StoreError::new(ErrorKind::OldData, detail));
    }
    let root = doc.root_id();
    let children: Vec<NodeId> = doc.root().all_children().map(|c| c.id()).collect();
    children.into_iter().for_each(|id| doc.detach(id));
    doc.clear_attrs(root);
    for (name, value) in new.attrs() {
        doc.set_attr(root, name, value);
    }
    for child in new.all_children().filter(|c| c.kind() != Kind::Text) {
        doc.append_copy(root, child);
    }
    Ok(())
}

fn erase(doc: &mut Doc) -> Run<()> {
    let root = doc.root_id();
    let children: Vec<NodeId> = doc.root().all_children().map(|c| c.id()).collect();
    children.into_iter().for_each(|id| doc.detach(id));
    let empty = crate::empty_cib();
    for child in empty.root().children() {
        doc.append_copy(root, child);
    }
    let admin_epoch = Version::of(doc).admin_epoch + 1;
    doc.set_attr(root, "admin_epoch", &admin_epoch.to_string());
    Ok(())
}

/// An upgrade increments `admin_epoch` and resets the other numbers to 1.
fn upgrade(doc: &mut Doc, max: Option<&str>) -> Run<()> {
    let changed = cib_schema::upgrade(doc, max)
        .map_err(|e| StoreError::new(ErrorKind::SchemaInvalid, e.to_string()))?;
    if changed {
        let admin_epoch = Version::of(doc).admin_epoch + 1;
        Version { admin_epoch, epoch: 1, num_updates: 1 }.write(doc);
    }
    Ok(())
}

fn select(doc: &Doc, target: &Target, no_children: bool, paths: bool, budget: &Budget) -> Run<Doc> {
    let copy = |node: Node<'_>| {
        if no_children {
            let mut out = Doc::new(node.name());
            let root = out.root_id();
            node.attrs().for_each(|(name, value)| out.set_attr(root, name, value));
            out
        } else if node.id() == doc.root_id() {
            doc.clone()
        } else {
            Doc::from_node(node)
        }
    };
    let name = match target {
        Target::Whole => "cib",
        Target::Section(name) => name,
        Target::XPath(xpath) => return select_xpath(doc, xpath, paths, budget, copy),
    };
    match section(doc, name)? {
        Some(id) => Ok(copy(doc.node(id))),
        None => Err(ErrorKind::NoSuchItem.into()),
    }
}

fn select_xpath(
    doc: &Doc,
    xpath: &str,
    paths: bool,
    budget: &Budget,
    copy: impl Fn(Node<'_>) -> Doc,
) -> Run<Doc> {
    let found = XPath::parse(xpath).and_then(|x| x.select_within(doc, budget)).map_err(refused)?;
    if found.is_empty() {
        return Err(StoreError::new(ErrorKind::NoSuchItem, xpath));
    }
    if let ([Found::Node(id)], false) = (found.as_slice(), paths)
        && doc.node(*id).is_element()
    {
        return Ok(copy(doc.node(*id)));
    }
    let mut out = Doc::new("xpath-query");
    let root = out.root_id();
    for item in found {
        let id = match &item {
            Found::Node(id) | Found::Attr(id, _) => *id,
            Found::Document => doc.root_id(),
        };
        let node = doc.node(id);
        if paths {
            let path = out.append_element(root, "xpath-query-path");
            out.set_attr(path, "id", &cib_xml::path_of(node));
        } else if let Found::Attr(_, name) = &item {
            out.set_attr(root, name, node.attr(name).unwrap_or_default());
        } else if node.is_element() {
            out.append_copy(root, copy(node).root());
        } else {
            out.append_copy(root, node);
        }
    }
    Ok(out)
}

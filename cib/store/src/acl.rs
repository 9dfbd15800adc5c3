//! Access control for reading and writing parts of a CIB.
//!
//! The roles of a user's target and groups grant permissions that mark elements as readable, writable or
//! denied. An unmarked element inherits its parent's mark; the default is to deny. A denial overrides other
//! marks on the same element. Root, the cluster user and the cluster itself are unrestricted, as is every
//! user unless `enable-acl` is true, and an administrator: a user who may write the whole CIB, and so could
//! disable the rules.
//!
//! [`Rules`] are one user's permissions, and [`Marks`] are their effect on one element. A query gets a
//! [`readable_copy`] of the CIB, and a change is checked by a `Guard`. [`decisions`] only explains the outcome to a
//! user, and enforces nothing. Neither sees the passwords in elements that the user may not change.

mod changes;
mod passwords;
mod view;
mod wrappers;

use cib_xml::{Budget, Doc, Found, Node, NodeId, XPath, XPathError};

use self::passwords::HiddenPasswords;
use self::wrappers::Wrapper;
use crate::error::{ErrorKind, StoreError};
use crate::operation::Requester;
use crate::unconfirmed;

pub use view::AclView;

/// The fixed cost charged per change, in elements visited, regardless of its path.
pub(crate) const CHANGE_VISITS: usize = 100;

/// Users to whom no rules apply.
const PRIVILEGED: [&str; 2] = ["root", "hacluster"];

/// The group of all tools and agents on remote nodes, guest nodes and in bundles.
pub const REMOTE_NODES: &str = "systole-remote-nodes";

/// The least of the roles that setup creates.
pub const VIEWER_ROLE: &str = "systole-viewer";

/// The expressions that select the root element in every CIB.
const ROOT_PATHS: [&str; 5] = ["/cib", "//cib", "/", "/*", "//*"];

/// How much of the CIB a user may access.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Something may be hidden.
    Part,
    /// Only passwords and the records of procedures are hidden, but not everything is writable.
    ReadsAll,
    /// No rules apply.
    Administrator,
}

/// The access that a permission grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Read,
    Write,
    Deny,
}

/// The permissions that apply to a user, in the order of the configuration.
#[derive(Clone, Debug, Default)]
pub struct Rules(Vec<Permission>);

#[derive(Clone, Debug)]
struct Permission {
    mode: Mode,
    xpath: String,
    /// The permission selects its elements by id; see [`Marks::create`].
    is_by_reference: bool,
}

/// The permissions that select one element directly, without those inherited from its ancestors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    pub read: bool,
    pub write: bool,
    pub deny: bool,
    /// As `write`, but without permissions by `reference`. Those select every element with a certain id, and a user
    /// can give that id to a new element of any kind, such as an `acl_target`.
    pub create: bool,
}

impl Marks {
    fn readable(self) -> bool {
        !self.deny && (self.read || self.write)
    }

    fn writable(self) -> bool {
        !self.deny && self.write
    }
}

/// The start of the ids of the option blocks that record procedures. Only administrators have access to them.
pub const PROCEDURE_PREFIX: &str = cib_model::PROCEDURE_PREFIX;

/// Whether rules apply to this user at all.
pub fn required(who: &Requester) -> bool {
    !who.internal && !who.user.is_empty() && !PRIVILEGED.contains(&who.user.as_str())
}

/// Whether the configuration turns access control on.
pub fn enabled(doc: &Doc) -> bool {
    cib_model::has_access_control(doc.root())
}

/// The scope of `who`. This evaluates no XPath expression, so it is cheap enough for every request.
pub fn scope(doc: &Doc, who: &Requester) -> Scope {
    if !required(who) || !enabled(doc) {
        return Scope::Administrator;
    }

    let mut scope = Scope::Part;
    for Permission { mode, xpath, .. } in &Rules::of(doc, who).0 {
        let is_root = ROOT_PATHS.contains(&xpath.trim());
        match mode {
            Mode::Deny => return Scope::Part,
            Mode::Write if is_root => scope = Scope::Administrator,
            Mode::Read if is_root => scope = scope.max(Scope::ReadsAll),
            Mode::Write | Mode::Read => {}
        }
    }
    scope
}

/// Whether something may be missing from `view`, the CIB as a restricted user has read it. A client does not know which
/// permissions are its user's, so it looks for their traces.
pub fn may_be_filtered(view: &Doc) -> bool {
    let reads_root = view.root().attr("epoch").is_some();
    let Some(acls) = cib_model::section(view.root(), "acls") else { return true };

    let mut of_all_users = Rules::default();
    for permission in acls.descendants().filter(|element| element.name() == "acl_permission") {
        of_all_users.add(permission);
    }

    // A denial leaves at most the id of an element. So one whose elements have more is meant for other users, unless
    // it selects by position or by relatives: another element may have taken the place of the hidden one.
    let is_intact = |id: NodeId| view.node(id).attrs().any(|(name, _)| name != "id");
    let may_apply = |denial: &Permission| {
        let is_stable = XPath::parse(&denial.xpath).is_ok_and(|path| path.ignores_other_elements());
        let selected = Rules::matches(view, &denial.xpath).unwrap_or_default();
        !is_stable || !selected.into_iter().any(is_intact)
    };
    let mut denials = of_all_users.0.iter().filter(|permission| permission.mode == Mode::Deny);
    !reads_root || denials.any(may_apply)
}

impl Rules {
    /// The permissions that `doc` grants to `who`.
    pub fn of(doc: &Doc, who: &Requester) -> Rules {
        let mut rules = Rules::default();
        let acls = doc.root().child("configuration").and_then(|c| c.child("acls"));
        let Some(acls) = acls else { return rules };

        for holder in acls.children() {
            let name = holder.attr("name").or(holder.attr("id")).unwrap_or_default();
            let applies = match holder.name() {
                "acl_target" => name == who.user,
                "acl_group" => who.groups.iter().any(|group| group == name),
                _ => false,
            };
            if !applies {
                continue;
            }

            for part in holder.children() {
                match part.name() {
                    "role" => rules.add_role(acls, part),
                    "acl_permission" => rules.add(part),
                    _ => {}
                }
            }
        }
        rules
    }

    /// Adds the permissions of the `acl_role` that a `role` element refers to.
    fn add_role(&mut self, acls: Node<'_>, reference: Node<'_>) {
        let Some(id) = reference.attr("id") else { return };
        let Some(role) = acls.children_named("acl_role").find(|role| role.attr("id") == Some(id))
        else {
            return;
        };

        for permission in role.children_named("acl_permission") {
            self.add(permission);
        }
    }

    /// Adds an `acl_permission`, with its selector as an XPath expression. An incomplete one is skipped.
    fn add(&mut self, permission: Node<'_>) {
        let mode = match permission.attr("kind") {
            Some("read") => Mode::Read,
            Some("write") => Mode::Write,
            Some("deny") => Mode::Deny,
            _ => return,
        };

        let attr = |name| permission.attr(name);
        let tag = attr("object-type");
        let reference = attr("reference");
        let attribute = attr("attribute");
        let xpath = match attr("xpath") {
            Some(xpath) => xpath.to_string(),
            None if tag.is_none() && reference.is_none() => return,
            None => {
                let tag = tag.unwrap_or("*");
                let reference = reference.map(cib_xml::quoted);
                match (reference, attribute) {
                    (Some(id), Some(name)) => format!("//{tag}[@id={id} and @{name}]"),
                    (Some(id), None) => format!("//{tag}[@id={id}]"),
                    (None, Some(name)) => format!("//{tag}[@{name}]"),
                    (None, None) => format!("//{tag}"),
                }
            }
        };
        let is_by_reference = reference.is_some() && attr("xpath").is_none();
        self.0.push(Permission { mode, xpath, is_by_reference });
    }

    /// Whether the user has no permissions at all.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn allow_any_write(&self) -> bool {
        self.0.iter().any(|permission| permission.mode == Mode::Write)
    }

    /// The elements that an expression refers to: the selected ones, and those whose attributes are
    /// selected.
    fn matches(doc: &Doc, xpath: &str) -> Result<Vec<NodeId>, XPathError> {
        let found = doc.xpath(xpath)?;
        let element = |f: Found| match f {
            Found::Document => Some(doc.root_id()),
            Found::Attr(id, _) => Some(id),
            Found::Node(id) if doc.node(id).is_element() => Some(id),
            Found::Node(id) => doc.node(id).parent().map(|p| p.id()),
        };
        Ok(found.into_iter().filter_map(element).collect())
    }

    /// The marks of every node of `doc`, by index. An expression that cannot be evaluated fails closed: it
    /// grants nothing, and if it is a denial, everything is denied.
    pub fn marks(&self, doc: &Doc) -> Vec<Marks> {
        let mut marks = vec![Marks::default(); doc.arena_len()];
        for Permission { mode, xpath, is_by_reference } in &self.0 {
            let Ok(matches) = Rules::matches(doc, xpath) else {
                if *mode == Mode::Deny {
                    for mark in &mut marks {
                        mark.deny = true;
                    }
                }
                continue;
            };
            for id in matches {
                let mark = &mut marks[id.index()];
                match mode {
                    Mode::Read => mark.read = true,
                    Mode::Write => {
                        mark.write = true;
                        mark.create |= !is_by_reference;
                    }
                    Mode::Deny => mark.deny = true,
                }
            }
        }

        for record in administrator_records(doc) {
            for node in record.descendants() {
                marks[node.id().index()].deny = true;
            }
        }
        marks
    }

    /// The part of `doc` that is readable with these marks.
    fn readable(
        &self,
        doc: &Doc,
        marks: &[Marks],
        hidden: &HiddenPasswords,
    ) -> Result<Doc, StoreError> {
        let mut copy = doc.clone();
        hidden.mask(&mut copy);
        // Within a readable element, only what is denied is removed.
        for denied in doc.root().descendants().filter(|n| marks[n.id().index()].deny) {
            remove_unreadable(&mut copy, denied.id(), marks);
        }
        let root = copy.root_id();
        if remove_unreadable(&mut copy, root, marks) {
            Ok(copy)
        } else {
            Err(self.nothing_readable(doc))
        }
    }

    /// The error for a user who may read nothing. It names the cause if that is an invalid denial.
    fn nothing_readable(&self, doc: &Doc) -> StoreError {
        let mut denials = self.0.iter().filter(|permission| permission.mode == Mode::Deny);
        match denials.find_map(|denial| Rules::matches(doc, &denial.xpath).err()) {
            None if self.is_empty() && doc.root().find_id(VIEWER_ROLE).is_some() => {
                StoreError::new(
                    ErrorKind::Denied,
                    format!(
                        "this user has no role; root can assign one: 'systole acl user create USER {VIEWER_ROLE}'"
                    ),
                )
            }
            None => StoreError::from(ErrorKind::Denied),
            Some(error) => StoreError::new(
                ErrorKind::Denied,
                format!(
                    "all access is denied because the XPath expression of a \"deny\" permission cannot be \
                     evaluated ({error}); an administrator must correct it"
                ),
            ),
        }
    }
}

/// The elements that are denied to every restricted user, whatever the permissions say.
///
/// An unconfirmed change may contain values that are denied elsewhere, and the cluster rolls it back without checking
/// ACLs. The same applies to a rolling update or another procedure in progress.
fn administrator_records(doc: &Doc) -> Vec<Node<'_>> {
    let mut records = Vec::new();
    records.extend(unconfirmed::holder(doc));
    if cib_model::update::is_in_progress(doc.root()) {
        records.extend(cib_model::update::holder(doc.root()));
    }

    if let Some(options) = cib_model::section(doc.root(), "crm_config") {
        let is_procedure =
            |block: &Node<'_>| block.attr("id").is_some_and(|id| id.starts_with(PROCEDURE_PREFIX));
        records.extend(options.children().filter(is_procedure));
    }
    records
}

/// The part of `doc` that `who` may read; `None` if all of it.
///
/// # Errors
/// If the user may read nothing.
pub fn readable_copy(doc: &Doc, who: &Requester) -> Result<Option<Doc>, StoreError> {
    if scope(doc, who) == Scope::Administrator {
        return Ok(None);
    }
    let rules = Rules::of(doc, who);
    let marks = rules.marks(doc);
    let hidden = HiddenPasswords::find(doc, &marks);
    rules.readable(doc, &marks, &hidden).map(Some)
}

/// Removes what is not readable from `id` and below; returns whether anything is left. An element
/// that is kept only for readable descendants loses all attributes except its id.
fn remove_unreadable(doc: &mut Doc, id: NodeId, marks: &[Marks]) -> bool {
    if marks.get(id.index()).is_some_and(|m| m.readable()) {
        return true;
    }

    let names: Vec<String> =
        doc.node(id).attrs().map(|a| a.0.to_string()).filter(|n| n != "id").collect();
    for name in names {
        doc.remove_attr(id, &name);
    }

    let children: Vec<NodeId> = doc.node(id).all_children().map(|c| c.id()).collect();
    let mut keeps_child = false;
    for child in children {
        // Comments and text belong to the element.
        if doc.node(child).is_element() {
            keeps_child |= remove_unreadable(doc, child, marks);
        } else {
            doc.detach(child);
        }
    }

    if !keeps_child {
        doc.detach(id);
    }
    keeps_child
}

/// The access that a user has to an element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    Write,
    Read,
    Denied,
}

/// The access that `who` has to each node of `doc`, by its index, whether or not access control is
/// enabled.
pub fn access(doc: &Doc, who: &Requester) -> Vec<Access> {
    inherit_access(doc, &Rules::of(doc, who).marks(doc))
}

/// Applies inheritance: a node without marks has its parent's access.
fn inherit_access(doc: &Doc, marks: &[Marks]) -> Vec<Access> {
    let mut out = vec![Access::Denied; doc.arena_len()];
    for node in doc.root().descendants() {
        let mark = marks[node.id().index()];
        let inherited = node.parent().map_or(Access::Denied, |parent| out[parent.id().index()]);
        out[node.id().index()] = if mark.deny {
            Access::Denied
        } else if mark.write {
            Access::Write
        } else if mark.read {
            Access::Read
        } else {
            inherited
        };
    }
    out
}

/// A part of a node's recorded status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StatePart<'a> {
    All,
    /// The transient attributes.
    Attributes,
    /// The operation history of all resources.
    History,
    /// The operation history of the resource with this id.
    Resource(&'a str),
}

/// Whether `who` may write this part of a node's state, or of every node's.
pub fn may_write_state(
    doc: &Doc,
    who: &Requester,
    node: Option<&str>,
    part: StatePart<'_>,
) -> bool {
    if !required(who) || !enabled(doc) {
        return true;
    }

    let Some(status) = doc.root().child("status") else { return false };
    let marks = Rules::of(doc, who).marks(doc);

    let states = status.children_named("node_state");
    let states = states.filter(|state| node.is_none_or(|name| state.attr("uname") == Some(name)));
    let parts = states.filter_map(|state| match part {
        StatePart::All => Some(state),
        StatePart::Attributes => Some(state.child("transient_attributes").unwrap_or(state)),
        StatePart::History => state.child("lrm"),
        StatePart::Resource(id) => state
            .descendants()
            .find(|inner| inner.name() == "lrm_resource" && inner.attr("id") == Some(id)),
    });

    let mut parts = parts.peekable();
    // A missing part would be created under the status element.
    if parts.peek().is_none() {
        return writable(doc, status.id(), &marks);
    }
    let denies = |inner: Node<'_>| marks[inner.id().index()].deny;
    parts.all(|part| writable(doc, part.id(), &marks) && !part.descendants().any(denies))
}

/// A decision about part of a change, to explain why a change was refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    /// Whether the decision is about creating an element.
    pub creation: bool,
    /// The decision, the element and the kind of rule that applied.
    pub text: String,
}

/// The decisions of access control about every difference between two states of a CIB: denied
/// changes, and all creations. Empty if `who` may do everything.
pub fn decisions(before: &Doc, after: &Doc, who: &Requester) -> Vec<Decision> {
    if !required(who) || !enabled(before) {
        return Vec::new();
    }
    let rules = Rules::of(before, who);
    let (old, new) = (rules.marks(before), rules.marks(after));

    let mut all = Decisions { user: &who.user, rules, old, new, out: Vec::new() };
    let mut created = Vec::new();
    all.check_changes(before.root(), after.root(), &mut created);
    for node in created {
        all.check_creation(node);
    }
    all.out
}

/// Collects the [`Decision`]s about the differences between two states of a CIB.
struct Decisions<'a> {
    user: &'a str,
    rules: Rules,
    /// The marks before the change.
    old: Vec<Marks>,
    /// The marks after the change.
    new: Vec<Marks>,
    out: Vec<Decision>,
}

impl Decisions<'_> {
    fn add_decision(&mut self, creation: bool, text: String) {
        self.out.push(Decision { creation, text });
    }

    /// Whether the user may change a node that existed before. Records a decision if not.
    fn check_existing(&mut self, node: Node<'_>, attr: Option<&str>) -> bool {
        self.check(node, attr, deciding_mark(node, &self.old))
    }

    /// Whether `mark`, which decides about `node`, allows writing. If not, records the kind of rule that forbids it.
    fn check(&mut self, node: Node<'_>, attr: Option<&str>, mark: Option<Marks>) -> bool {
        let (allowed, kind) = match mark {
            _ if self.rules.is_empty() => (false, "Lack of"),
            Some(mark) if mark.writable() => (true, ""),
            Some(_) => (false, "Parent"),
            None => (false, "Default"),
        };

        if !allowed {
            let path = cib_xml::path_of(node);
            let attr = attr.map_or(String::new(), |a| format!("[@{a}]"));
            let user = self.user;
            let access = "read/write access";
            self.add_decision(
                false,
                format!("{kind} ACL denies user '{user}' {access} to {path}{attr}"),
            );
        }
        allowed
    }

    /// Checks the changed attributes and deleted elements in and below `old`. Adds new elements to `created`.
    fn check_changes<'d>(&mut self, old: Node<'_>, new: Node<'d>, created: &mut Vec<Node<'d>>) {
        for (name, value) in old.attrs() {
            match new.attr(name) {
                None => {
                    self.check_existing(old, None);
                }
                Some(other) if other != value => {
                    self.check_existing(old, Some(name));
                }
                Some(_) => {}
            }
        }
        for (name, _) in new.attrs().filter(|(name, _)| old.attr(name).is_none()) {
            self.check_existing(old, Some(name));
        }

        // Children are matched by name and id.
        let key = |n: Node<'_>| (n.name().to_string(), n.attr("id").map(str::to_string));
        for child in old.children() {
            match new.children().find(|c| key(*c) == key(child)) {
                Some(same) => self.check_changes(child, same, created),
                None => {
                    self.check_existing(child, None);
                }
            }
        }
        created.extend(new.children().filter(|c| !old.children().any(|o| key(o) == key(*c))));
    }

    /// Checks the creation of `node` and, if that is allowed, of its descendants.
    fn check_creation(&mut self, node: Node<'_>) {
        let name = node.name();
        let id = node.attr("id").map_or(String::new(), |id| format!(" with id=\"{id}\""));
        if self.rules.allow_any_write() && Wrapper::of(node).is_some() {
            let text = format!("Creation of <{name}> scaffolding{id} is implicitly allowed");
            self.add_decision(true, text);
        } else if self.check(node, None, deciding_mark(node, &self.new)) {
            self.add_decision(true, format!("ACLs allow creation of <{name}>{id}"));
        } else {
            self.add_decision(true, format!("ACLs disallow creation of <{name}>{id}"));
            return;
        }
        for child in node.children() {
            self.check_creation(child);
        }
    }
}

/// The rules that apply to a change by `who`; `None` if there are none.
pub(crate) fn guard(doc: &Doc, who: &Requester, hides_passwords: bool) -> Option<Guard> {
    if !required(who) || !enabled(doc) {
        return None;
    }
    let rules = Rules::of(doc, who);
    let marks = rules.marks(doc);
    let access = inherit_access(doc, &marks);
    let hidden = if hides_passwords {
        HiddenPasswords::find(doc, &marks)
    } else {
        HiddenPasswords::default()
    };
    let readable = rules.readable(doc, &marks, &hidden).ok();

    let mut before = doc.clone();
    hidden.mask(&mut before);
    Some(Guard { before, hidden, rules, marks, access, readable })
}

/// The ACL context for one change.
///
/// The result of a change must not leak unreadable data, such as whether an element has certain content. The
/// target is therefore looked up in the user's readable view, and a change to anything else is rejected
/// regardless of its effect. Only the existence of an id cannot be hidden.
pub(crate) struct Guard {
    /// The CIB before the change, with the `hidden` passwords masked.
    before: Doc,
    hidden: HiddenPasswords,
    rules: Rules,
    marks: Vec<Marks>,
    access: Vec<Access>,
    /// The user's readable view, with the original node indices; `None` if empty.
    readable: Option<Doc>,
}

impl Guard {
    pub(crate) fn hides_passwords(&self) -> bool {
        !self.hidden.is_empty()
    }

    /// Lets `change` work on a copy of `real` without the hidden passwords, so that its outcome cannot depend on them.
    /// Returns the result with the passwords.
    pub(crate) fn change_masked(
        &self,
        real: &Doc,
        change: impl FnOnce(&mut Doc) -> Result<(), StoreError>,
    ) -> Result<Doc, StoreError> {
        let mut copy = self.before.clone();
        change(&mut copy)?;
        self.hidden.restore(real, &mut copy);
        Ok(copy)
    }

    /// Whether the user may read an element. Elements created by the same change are readable.
    pub(crate) fn sees(&self, id: NodeId) -> bool {
        self.access.get(id.index()).is_none_or(|access| *access != Access::Denied)
    }

    /// Whether the user may read an element and everything in it.
    pub(crate) fn sees_all(&self, node: Node<'_>) -> bool {
        node.descendants().all(|n| self.sees(n.id()))
    }

    /// The elements of `doc` that an expression selects within what the user can read.
    pub(crate) fn elements(
        &self,
        doc: &Doc,
        xpath: &XPath,
        budget: &Budget,
    ) -> Result<Vec<NodeId>, XPathError> {
        let Some(readable) = &self.readable else { return Ok(Vec::new()) };
        let found =
            xpath.select_within(readable, budget)?.into_iter().filter_map(|found| match found {
                Found::Document => Some(readable.root_id()),
                Found::Node(id) if readable.node(id).is_element() => Some(id),
                Found::Node(_) | Found::Attr(..) => None,
            });

        // The readable view dates from before the change, which may have removed some of its elements.
        let is_attached = |id: &NodeId| {
            let ancestors = std::iter::successors(Some(doc.node(*id)), |node| node.parent());
            ancestors.last().is_some_and(|top| top.id() == doc.root_id())
        };
        Ok(found.filter(is_attached).filter(|id| self.sees(*id)).collect())
    }

    /// Strips details about unreadable elements from an error.
    pub(crate) fn redact(&self, error: StoreError) -> StoreError {
        if matches!(error.kind, ErrorKind::Denied | ErrorKind::TimedOut)
            || self.sees_all(self.before.root())
        {
            return error;
        }
        StoreError { detail: String::new(), ..error }
    }

    /// Whether the user has any permission to write.
    pub(crate) fn is_writer(&self) -> bool {
        self.rules.allow_any_write()
    }
}

/// The nearest mark, at the node or above it, that decides about writing.
fn deciding_mark(node: Node<'_>, marks: &[Marks]) -> Option<Marks> {
    std::iter::successors(Some(node), |n| n.parent())
        .map(|n| marks.get(n.id().index()).copied().unwrap_or_default())
        .find(|mark| mark.writable() || mark.deny)
}

fn writable(doc: &Doc, id: NodeId, marks: &[Marks]) -> bool {
    deciding_mark(doc.node(id), marks).is_some_and(|mark| mark.writable())
}

/// The error for a change at `path`, which is only named if the user may read it.
fn refusal(action: &str, path: &str, is_readable: bool) -> StoreError {
    let path = if is_readable { path } else { "an element that you are not permitted to read" };
    StoreError::new(ErrorKind::Denied, format!("no permission to {action} {path}"))
}

#[cfg(test)]
mod tests {
    use super::{ErrorKind, Requester, Scope, scope};
    use crate::{Context, Operation, Target, apply, query};
    use cib_xml::{Doc, Style};

    const CIB: &str = r#"<cib validate-with="none" admin_epoch="0" epoch="1" num_updates="0"><configuration><crm_config><cluster_property_set id="cib-bootstrap-options"><nvpair id="e" name="enable-acl" value="true"/></cluster_property_set></crm_config><nodes/><resources><primitive id="a" class="x"/><primitive id="secret" class="x"/></resources><constraints/><acls><acl_target id="ann"><role id="r"/></acl_target><acl_group id="staff"><role id="r"/></acl_group><acl_role id="r"><acl_permission id="p1" kind="read" xpath="/cib"/><acl_permission id="p2" kind="write" xpath="//resources"/><acl_permission id="p3" kind="deny" reference="secret"/></acl_role></acls></configuration><status/></cib>"#;

    fn run(user: &str, op: &Operation) -> Result<String, ErrorKind> {
        let mut doc = Doc::parse(CIB).unwrap();
        let who = Requester { user: user.into(), ..Requester::default() };
        let cx = Context { validate: true, ..Context::of(&who) };
        let before = doc.root().to_xml(Style::Compact);
        let result = apply(&mut doc, op, &cx).map_err(|e| e.kind);
        if result.is_err() {
            assert_eq!(doc.root().to_xml(Style::Compact), before);
        }
        result.map(|_| doc.root().to_xml(Style::Compact))
    }

    fn modify(section: &str, xml: &str) -> Operation {
        let target = Target::Section(section.into());
        Operation::Modify { target, xml: xml.into(), allow_create: true, score: false }
    }

    /// A CIB with the record of a procedure, in which `ann` has these permissions.
    fn with_permissions(permissions: &[(&str, &str)]) -> Doc {
        let mut role = String::new();
        for (number, (kind, xpath)) in permissions.iter().enumerate() {
            role += &format!("<acl_permission id='p{number}' kind='{kind}' xpath='{xpath}'/>");
        }
        let first = CIB.find("<acl_permission").unwrap();
        let end = CIB.find("</acl_role>").unwrap();
        let text = format!("{}{role}{}", &CIB[..first], &CIB[end..]);
        let record = "<cluster_property_set id='systole-procedure-1'/></crm_config>";
        Doc::parse(&text.replace("</crm_config>", record)).unwrap()
    }

    fn ann() -> Requester {
        Requester { user: "ann".into(), ..Requester::default() }
    }

    #[test]
    fn only_write_access_to_the_root_without_a_denial_makes_an_administrator() {
        let of = |permissions: &[(&str, &str)]| scope(&with_permissions(permissions), &ann());
        assert_eq!(of(&[("write", "/cib")]), Scope::Administrator);
        assert_eq!(of(&[("write", "//cib"), ("read", "/cib")]), Scope::Administrator);
        assert_eq!(of(&[("read", "/cib"), ("write", "//resources")]), Scope::ReadsAll);
        assert_eq!(of(&[("write", "/cib"), ("deny", "//acls")]), Scope::Part);
        assert_eq!(of(&[("write", "/cib/configuration")]), Scope::Part);
        assert_eq!(of(&[]), Scope::Part);
    }

    #[test]
    fn an_administrator_changes_records() {
        let who = ann();
        let mut doc = with_permissions(&[("write", "/cib")]);
        let seen = query(&doc, &who, &Target::Whole, false, false).unwrap();
        assert!(seen.root().find_id("systole-procedure-1").is_some());

        let delete = Operation::delete_xpath("//*[@id='systole-procedure-1']".into());
        apply(&mut doc, &delete, &Context::of(&who)).unwrap();
        assert!(doc.root().find_id("systole-procedure-1").is_none());
    }

    #[test]
    fn reading_is_filtered() {
        let doc = Doc::parse(CIB).unwrap();
        let mut who = Requester { user: "ann".into(), ..Requester::default() };
        let text =
            query(&doc, &who, &Target::Whole, false, false).unwrap().root().to_xml(Style::Compact);
        assert!(text.contains("id=\"a\"") && !text.contains("id=\"secret\""));
        who.user = "bob".into();
        assert_eq!(
            query(&doc, &who, &Target::Whole, false, false).unwrap_err().kind,
            ErrorKind::Denied
        );
        who.groups = vec!["staff".into()];
        assert!(query(&doc, &who, &Target::Whole, false, false).is_ok());
        who.user = "root".into();
        assert!(
            query(&doc, &who, &Target::Whole, false, false)
                .unwrap()
                .root()
                .find_id("secret")
                .is_some()
        );
    }

    #[test]
    fn a_denial_that_cannot_be_evaluated_denies_everything() {
        let deny = "kind=\"deny\" reference=\"secret\"";
        for xpath in ["//primitive[", "count(//primitive)", "//*[//*[//*[//*[//*[//*[//*]]]]]]"] {
            let many = format!("<nodes>{}</nodes>", "<node/>".repeat(300));
            let cib = CIB.replace(deny, &format!("kind=\"deny\" xpath=\"{xpath}\""));
            let doc = Doc::parse(&cib.replace("<nodes/>", &many)).unwrap();
            let who = Requester { user: "ann".into(), ..Requester::default() };
            let refused = query(&doc, &who, &Target::Whole, false, false).unwrap_err();
            assert_eq!(refused.kind, ErrorKind::Denied, "{xpath}");
            assert!(refused.detail.contains("cannot be evaluated"), "{refused}");
            let change = modify("resources", r#"<primitive id="a" class="y"/>"#);
            let refused = apply(&mut doc.clone(), &change, &Context::of(&who)).unwrap_err();
            assert_eq!(refused.kind, ErrorKind::Denied, "{xpath}");
        }
    }

    #[test]
    fn decisions_name_their_rule() {
        let before = Doc::parse(CIB).unwrap();
        let changed = CIB
            .replace(
                "id=\"a\" class=\"x\"/>",
                "id=\"a\" class=\"x\"/><template id=\"t\"><operations/></template>",
            )
            .replace("id=\"secret\" class=\"x\"", "id=\"secret\" class=\"y\"")
            .replace("<nodes/>", "<nodes><node id=\"1\" uname=\"n\"/></nodes>");
        let after = Doc::parse(&changed).unwrap();
        let who = |user: &str| Requester { user: user.into(), ..Requester::default() };
        let text = |user: &str| -> Vec<String> {
            super::decisions(&before, &after, &who(user)).into_iter().map(|d| d.text).collect()
        };
        assert_eq!(text("root"), Vec::<String>::new());
        assert_eq!(
            text("ann"),
            [
                "Parent ACL denies user 'ann' read/write access to \
                 /cib/configuration/resources/primitive[@id='secret'][@class]",
                "Default ACL denies user 'ann' read/write access to \
                 /cib/configuration/nodes/node[@id='1']",
                "ACLs disallow creation of <node> with id=\"1\"",
                "ACLs allow creation of <template> with id=\"t\"",
                "Creation of <operations> scaffolding is implicitly allowed",
            ]
        );
        assert!(text("bob")[0].starts_with("Lack of ACL denies user 'bob'"));
    }

    #[test]
    fn enable_acl_is_independent_of_time() {
        let set = |id: &str, rule: &str, value: &str| {
            format!(
                "<cluster_property_set id=\"{id}\">{rule}<nvpair id=\"{id}-acl\" \
                 name=\"enable-acl\" value=\"{value}\"/></cluster_property_set>"
            )
        };
        let enabled = |sets: [String; 2]| {
            let config = format!("<crm_config>{}</crm_config>", sets.concat());
            let cib = format!("<cib><configuration>{config}</configuration></cib>");
            super::enabled(&Doc::parse(&cib).unwrap())
        };
        assert!(enabled([set("a", "", "false"), set("b", "", "Yes")]), "the last one counts");
        assert!(!enabled([set("a", "", "true"), set("b", "", "false")]));
        assert!(!enabled([set("cib-bootstrap-options", "", "no"), set("b", "", "true")]));
        let past = "<rule id=\"r\" score=\"INFINITY\"><date_expression id=\"d\" operation=\"lt\" \
            end=\"1969-01-01\"/></rule>";
        assert!(enabled([set("a", "", "false"), set("b", past, "true")]));
    }

    #[test]
    fn writing_is_checked() {
        let change = modify("resources", r#"<primitive id="a" class="y"/>"#);
        assert!(run("ann", &change).is_ok() && run("hacluster", &change).is_ok());
        let create = modify("resources", r#"<primitive id="b" class="y"/>"#);
        assert!(run("ann", &create).is_ok());
        for bad in [
            modify("resources", r#"<primitive id="secret" class="y"/>"#),
            modify("nodes", r#"<node id="1" uname="n"/>"#),
            modify("acls", r#"<acl_role id="mine"/>"#),
            Operation::Erase,
        ] {
            assert_eq!(run("ann", &bad), Err(ErrorKind::Denied), "{bad:?}");
        }
        assert_eq!(run("bob", &change), Err(ErrorKind::Denied));
    }

    #[test]
    fn change_results_do_not_leak_hidden_data() {
        let untouched = |op: &Operation| run("ann", op).map(|cib| cib.contains("epoch=\"1\""));
        let xpath = |text: &str| Target::XPath(text.into());
        // The result is "not found", whether or not the guess is right.
        for class in ["x", "y"] {
            let search = format!("<primitive id=\"secret\" class=\"{class}\"/>");
            let target = Target::Section("resources".into());
            assert_eq!(untouched(&Operation::Delete { target, xml: Some(search) }), Ok(true));
            let guess = format!("//primitive[@id='a' and ../*[@id='secret' and @class='{class}']]");
            assert_eq!(untouched(&Operation::delete_xpath(guess.clone())), Ok(true));
            let xml = "<primitive id=\"a\" class=\"y\"/>".to_owned();
            let replace = Operation::Replace { target: xpath(&guess), xml: xml.clone() };
            assert_eq!(run("ann", &replace), Err(ErrorKind::NoSuchItem));
            let create = Operation::Create { target: xpath(&guess), xml };
            assert_eq!(run("ann", &create), Err(ErrorKind::NoSuchItem));
            // The change is refused, whether or not it would change anything.
            let same = format!("<primitive id=\"secret\" class=\"{class}\"/>");
            assert_eq!(run("ann", &modify("resources", &same)), Err(ErrorKind::Denied));
            let whole = format!("<resources><primitive id=\"a\" class=\"x\"/>{same}</resources>");
            let target = Target::Section("resources".into());
            let replace = Operation::Replace { target, xml: whole };
            assert_eq!(run("ann", &replace), Err(ErrorKind::Denied));
        }
        let whole = Operation::delete_xpath("//resources".into());
        assert_eq!(run("ann", &whole), Err(ErrorKind::Denied), "with what is denied in it");
    }

    #[test]
    fn node_state_changes_need_write_access_to_that_part() {
        use super::{StatePart, may_write_state};
        let status = "<status><node_state id=\"1\" uname=\"n1\"><transient_attributes id=\"1\"/>\
            <lrm id=\"1\"><lrm_resources><lrm_resource id=\"a\"/><lrm_resource id=\"b\"/>\
            </lrm_resources></lrm></node_state><node_state id=\"2\" uname=\"n2\"/></status>";
        let may = |user: &str, xpath: &str, node: Option<&str>, part: StatePart<'_>| {
            let cib = CIB.replace("//resources", xpath).replace("<status/>", status);
            let who = Requester { user: user.into(), ..Requester::default() };
            may_write_state(&Doc::parse(&cib).unwrap(), &who, node, part)
        };
        let (a, b) = (StatePart::Resource("a"), StatePart::Resource("b"));
        let one = "//lrm_resource[@id='a']";
        assert!(may("ann", one, None, a) && may("ann", one, Some("n1"), a));
        assert!(!may("ann", one, None, b) && !may("ann", one, Some("n1"), StatePart::All));
        assert!(!may("ann", one, Some("n2"), a), "it has no history there");
        let attributes = "//transient_attributes";
        assert!(may("ann", attributes, Some("n1"), StatePart::Attributes));
        assert!(!may("ann", attributes, None, StatePart::Attributes), "n2 has none");
        assert!(may("ann", "//status", None, StatePart::All));
        assert!(may("root", one, None, StatePart::All) && !may("bob", one, None, a));
    }

    #[test]
    fn comments_are_hidden_with_their_parent() {
        let doc = Doc::parse(
            &CIB.replace("<nodes/>", "<nodes><!-- rack 7 --><node id=\"1\"/></nodes>")
                .replace("kind=\"read\" xpath=\"/cib\"", "kind=\"read\" xpath=\"//node\""),
        )
        .unwrap();
        let who = Requester { user: "ann".into(), ..Requester::default() };
        let text =
            query(&doc, &who, &Target::Whole, false, false).unwrap().root().to_xml(Style::Compact);
        assert!(text.contains("<node id=\"1\"/>") && !text.contains("rack"), "{text}");
    }
}

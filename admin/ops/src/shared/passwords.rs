//! Keeps passwords out of the CIB.
//!
//! Commands plan and check a change with the real values. [`Cluster::write`](crate::Cluster::write) then stores each
//! password that the change sets as a secret, and writes only the placeholder. A password that is in the CIB already
//! stays there until it changes, because moving it would restart its resource.

use std::collections::{BTreeMap, BTreeSet};

use admin_base::secrets;
use cib_model::{HIDDEN, STORED, STORED_REVISION, has_stored_passwords, is_password_name};
use cib_store::Operation;
use cib_xml::{Doc, Node, NodeId};
use crm_api::secret::{Place, Secret};
use crm_procedures::edit::{all, free_id, modify};

/// A password that a change writes.
pub(crate) struct Password {
    pub(crate) place: Place,
    pub(crate) secret: Secret,
    /// Whether the CIB had the placeholder before the change.
    pub(crate) replaces_stored: bool,
    /// Its `nvpair` in the changed CIB.
    pub(crate) pair: NodeId,
    pair_id: String,
}

impl Password {
    /// The value that it replaces. Only root can read that.
    pub(crate) fn former(&self) -> Option<Secret> {
        if self.replaces_stored { secrets::read(&self.place).ok() } else { None }
    }

    fn is_stored_already(&self) -> bool {
        self.former().is_some_and(|former| former == self.secret)
    }
}

/// The primitives whose passwords are stored, by id.
fn primitives(cib: &Doc) -> BTreeMap<&str, Node<'_>> {
    let all = cib_model::section(cib.root(), "resources").into_iter().flat_map(Node::descendants);
    let primitives = all.filter(|element| has_stored_passwords(*element));
    primitives.filter_map(|primitive| Some((primitive.attr("id")?, primitive))).collect()
}

fn parameters(primitive: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    primitive.children_named("instance_attributes").flat_map(|block| block.children_named("nvpair"))
}

fn parameter<'a>(primitive: Node<'a>, name: &str) -> Option<Node<'a>> {
    parameters(primitive).find(|pair| pair.attr("name") == Some(name))
}

/// The passwords that are new or different in `after`, and that the secret store can hold.
pub(crate) fn written(before: &Doc, after: &Doc) -> Vec<Password> {
    let earlier = primitives(before);
    let configuration = after.root().child("configuration").into_iter().flat_map(Node::descendants);
    let references: BTreeSet<&str> =
        configuration.filter_map(|element| element.attr("id-ref")).collect();

    let mut found = Vec::new();
    for (id, primitive) in primitives(after) {
        for pair in parameters(primitive) {
            let Some(mut password) = storable(primitive, pair, &references) else { continue };

            let old_pair =
                earlier.get(id).and_then(|old| parameter(*old, password.place.parameter()));
            let old_value = old_pair.and_then(|old| old.attr("value"));
            if old_value != pair.attr("value") {
                password.replaces_stored = old_value == Some(STORED);
                found.push(password);
            }
        }
    }
    found
}

/// The store has one value for each parameter of a primitive. So it cannot hold a password that depends on a rule, or
/// that another resource uses through one of the `references`.
fn storable(primitive: Node<'_>, pair: Node<'_>, references: &BTreeSet<&str>) -> Option<Password> {
    let name = pair.attr("name").filter(|name| is_password_name(name))?;
    let value = pair.attr("value").filter(|value| *value != HIDDEN && !value.contains('\n'))?;

    let is_shared =
        |element: Node<'_>| element.attr("id").is_some_and(|id| references.contains(id));
    let values = parameters(primitive).filter(|other| other.attr("name") == Some(name)).count();
    if values > 1 || is_shared(pair) || pair.parent().is_some_and(is_shared) {
        return None;
    }

    Some(Password {
        place: Place::new(primitive.attr("id")?, name).ok()?,
        secret: Secret::new(value).ok()?,
        replaces_stored: false,
        pair: pair.id(),
        pair_id: pair.attr("id")?.to_owned(),
    })
}

/// The XML texts of an operation.
fn texts(operation: &mut Operation) -> Vec<&mut String> {
    match operation {
        Operation::Create { xml, .. }
        | Operation::Modify { xml, .. }
        | Operation::Replace { xml, .. }
        | Operation::Patch { xml } => vec![xml],
        Operation::Transaction(steps) => steps.iter_mut().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

/// Whether an operation may set a password. Most do not, and need no look at the CIB.
pub(crate) fn are_named_in(operation: &mut Operation) -> bool {
    let names_one = |doc: Doc| {
        doc.root().descendants().any(|element| element.attr("name").is_some_and(is_password_name))
    };
    texts(operation).into_iter().any(|xml| Doc::parse(xml).is_ok_and(names_one))
}

/// Makes an operation write the placeholder instead of this password.
pub(crate) fn take_out(operation: &mut Operation, password: &Password) {
    let is_its_pair = |element: Node<'_>| element.attr("id") == Some(&password.pair_id);
    // A patchset has a changed value twice: in its list of changes, and in the resulting element.
    let is_its_change = |element: Node<'_>| {
        let change = element.parent().and_then(Node::parent);
        element.name() == "change-attr"
            && change.is_some_and(|change| change.descendants().any(is_its_pair))
    };

    for xml in texts(operation) {
        let Ok(mut doc) = Doc::parse(xml) else { continue };
        let holders = doc.root().descendants().filter(|element| {
            element.attr("value") == Some(password.secret.expose())
                && (is_its_pair(*element) || is_its_change(*element))
        });
        let holders: Vec<NodeId> = holders.map(Node::id).collect();
        if holders.is_empty() {
            continue;
        }

        for holder in holders {
            doc.set_attr(holder, "value", STORED);
        }
        *xml = doc.to_compact_xml();
    }
}

/// Extends an operation, so that it increases the [`STORED_REVISION`] of the password's resource.
pub(crate) fn with_next_revision(
    operation: Operation,
    before: &Doc,
    after: &Doc,
    password: &Password,
) -> Operation {
    let resource = password.place.resource();
    let revision_in =
        |cib| primitives(cib).get(resource).and_then(|own| parameter(*own, STORED_REVISION));
    let last: u64 =
        revision_in(before).and_then(|pair| pair.attr("value")?.parse().ok()).unwrap_or(0);

    let (block, pair_id) = match revision_in(after) {
        Some(pair) => (pair.parent(), pair.attr("id").unwrap_or_default().to_owned()),
        None => (
            after.node(password.pair).parent(),
            free_id(after, &format!("{resource}-{STORED_REVISION}")),
        ),
    };
    let mut update = Doc::new("instance_attributes");
    update.set_attr(
        update.root_id(),
        "id",
        block.and_then(|block| block.attr("id")).unwrap_or_default(),
    );
    let pair = update.append_element(update.root_id(), "nvpair");
    update.set_attr(pair, "id", &pair_id);
    update.set_attr(pair, "name", STORED_REVISION);
    update.set_attr(pair, "value", &last.wrapping_add(1).to_string());
    all([operation, modify("resources", &update, false)])
}

/// The operation without the passwords that are stored already, so that repeating a command changes nothing.
pub fn without_stored(before: &Doc, mut operation: Operation) -> Operation {
    if are_named_in(&mut operation)
        && let Ok(after) = crm_procedures::edit::after(before, &operation)
    {
        for password in
            written(before, &after).iter().filter(|password| password.is_stored_already())
        {
            take_out(&mut operation, password);
        }
    }
    operation
}

/// Makes a configuration from a file agree with what is stored: passwords that are stored already become the
/// placeholder, and each resource keeps its [`STORED_REVISION`]. Either difference would restart the resource.
pub fn keep_stored(before: &Doc, after: &mut Doc) {
    for password in written(before, after).iter().filter(|password| password.is_stored_already()) {
        after.set_attr(password.pair, "value", STORED);
    }

    let mut revisions = Vec::new();
    let current = primitives(after);
    for (id, old) in primitives(before) {
        let (Some(live), Some(new)) = (parameter(old, STORED_REVISION), current.get(id)) else {
            continue;
        };
        let has_password = |pair: &Node<'_>| pair.attr("name").is_some_and(is_password_name);
        let Some(block) = parameters(*new).find(has_password).and_then(Node::parent) else {
            continue;
        };
        revisions.push((live, block.id(), parameter(*new, STORED_REVISION).map(Node::id)));
    }
    for (live, block, saved) in revisions {
        match saved {
            Some(pair) => after.set_attr(pair, "value", live.attr("value").unwrap_or_default()),
            None => _ = after.append_copy(block, live),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::edit::{after, difference};

    fn cib(parameters: &str) -> Doc {
        Doc::parse(&format!(
            "<cib epoch='1'><configuration><resources><primitive id='unit-test' class='stonith'>\
             <instance_attributes id='i'>{parameters}</instance_attributes></primitive></resources>\
             </configuration></cib>"
        ))
        .unwrap()
    }

    fn pair(id: &str, name: &str, value: &str) -> String {
        format!("<nvpair id='{id}' name='{name}' value='{value}'/>")
    }

    #[test]
    fn only_a_changed_password_with_one_value_is_stored() {
        let count = |old: &str, new: &str| written(&cib(old), &cib(new)).len();
        let password = pair("p", "password", "sesame");
        assert_eq!(count("", &password), 1);
        assert_eq!(count(&password, &password), 0);
        assert_eq!(count("", &pair("p", "password", STORED)), 0);
        assert_eq!(count("", &pair("p", "password_script", "/bin/pw")), 0);
        assert_eq!(count("", &(pair("q", "password", "other") + &password)), 0);
        assert_eq!(count("", &format!("{password}<nvpair id-ref='p'/>")), 0);
    }

    #[test]
    fn a_replaced_password_changes_only_the_revision() {
        let before = cib(&(pair("p", "password", STORED) + &pair("r", STORED_REVISION, "7")));
        let wanted = cib(&(pair("p", "password", "sesame") + &pair("r", STORED_REVISION, "7")));
        let password = &written(&before, &wanted)[0];

        let mut operation = difference(&before, &wanted);
        take_out(&mut operation, password);
        let operation = with_next_revision(operation, &before, &wanted, password);
        assert!(!format!("{operation:?}").contains("sesame"), "{operation:?}");
        let result = after(&before, &operation).unwrap();
        let value = |id| result.root().find_id(id).unwrap().attr("value").unwrap();
        assert_eq!((value("p"), value("r")), (STORED, "8"));
    }

    #[test]
    fn an_older_file_keeps_the_revision() {
        let before = cib(&(pair("p", "password", STORED) + &pair("r", STORED_REVISION, "7")));
        for revision in [String::new(), pair("r", STORED_REVISION, "2")] {
            let mut file = cib(&(pair("p", "password", STORED) + &revision));
            keep_stored(&before, &mut file);
            assert_eq!(file.to_compact_xml(), before.to_compact_xml());
        }
    }
}

//! Hides the passwords in the CIB from users who may read them, but not change them.
//!
//! Whoever may change a resource can make its agent reveal the password anyway, and needs it to write the resource back.
//! The digests of a resource's parameters are hidden too, because a password could be guessed from them.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cib_model::{HIDDEN, STORED, container, is_password_name, redaction};
use cib_xml::{Doc, Node, NodeId};

use super::changes::identity;
use super::{Marks, writable};

const DIGESTS: [&str; 3] = ["op-digest", "op-restart-digest", "op-secure-digest"];

/// The attributes that can have a password inside a longer text, such as a URL or a command line.
const TEXTS: [&str; 3] = ["value", "options", "run-command"];

/// An attribute as the user sees it.
struct Mask {
    element: NodeId,
    attribute: &'static str,
    shown: String,
}

/// The attributes of one CIB that are hidden from one user, by the index of their element.
#[derive(Default)]
pub(super) struct HiddenPasswords(BTreeMap<usize, Vec<Mask>>);

impl HiddenPasswords {
    pub(super) fn find(doc: &Doc, marks: &[Marks]) -> HiddenPasswords {
        let mut hidden = HiddenPasswords::default();
        let mut owners = BTreeSet::new();

        let sections = doc.root().child("configuration").into_iter().flat_map(Node::children);
        for section in sections {
            // Workloads keep records in the cluster options, which must stay parseable.
            let has_texts = section.name() != "crm_config";
            for element in section.descendants() {
                for attribute in TEXTS {
                    if let Some(shown) = masked(element, attribute, has_texts)
                        && !writable(doc, element.id(), marks)
                    {
                        hidden.add(element, attribute, shown);
                        owners.extend(resources_using(element));
                    }
                }
            }
        }

        if !owners.is_empty() {
            hidden.add_digests(doc, &owners);
        }
        hidden
    }

    fn add(&mut self, element: Node<'_>, attribute: &'static str, shown: String) {
        let mask = Mask { element: element.id(), attribute, shown };
        self.0.entry(element.id().index()).or_default().push(mask);
    }

    fn add_digests(&mut self, doc: &Doc, owners: &BTreeSet<&str>) {
        let status = doc.root().child("status").into_iter().flat_map(Node::descendants);
        for history in status.filter(|element| element.name() == "lrm_resource") {
            let id = cib_model::base_name(history.attr("id").unwrap_or_default());
            if !owners.contains(container::bundle_of(id).unwrap_or(id)) && !owners.contains(id) {
                continue;
            }
            for operation in history.children() {
                for digest in DIGESTS.into_iter().filter(|name| operation.attr(name).is_some()) {
                    self.add(operation, digest, HIDDEN.to_owned());
                }
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Hides the values in a copy of the CIB.
    pub(super) fn mask(&self, copy: &mut Doc) {
        for Mask { element, attribute, shown } in self.0.values().flatten() {
            copy.set_attr(*element, attribute, shown);
        }
    }

    /// Puts the values of `real` back into `changed`, a masked copy that the user has changed since.
    pub(super) fn restore(&self, real: &Doc, changed: &mut Doc) {
        let mut values = Vec::new();
        let mut unvisited = vec![(real.root(), changed.root())];
        while let Some((old, new)) = unvisited.pop() {
            for mask in self.0.get(&old.id().index()).into_iter().flatten() {
                if new.attr(mask.attribute) == Some(&mask.shown) {
                    let value = old.attr(mask.attribute).unwrap_or_default();
                    values.push((new.id(), mask.attribute, value));
                }
            }

            // A replacement makes new elements, so they are paired as in the check of the change.
            let mut unpaired: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
            for child in old.children() {
                unpaired.entry(identity(child)).or_default().push_back(child);
            }
            for child in new.children() {
                let earlier = unpaired.get_mut(&identity(child)).and_then(VecDeque::pop_front);
                unvisited.extend(earlier.map(|earlier| (earlier, child)));
            }
        }

        for (element, attribute, value) in values {
            changed.set_attr(element, attribute, value);
        }
    }
}

/// The attribute without its passwords; `None` if it has none.
fn masked(element: Node<'_>, attribute: &str, has_texts: bool) -> Option<String> {
    let value = element.attr(attribute).filter(|value| !value.is_empty() && *value != STORED)?;
    let shown = if element.name() == "nvpair" && element.attr("name").is_some_and(is_password_name)
    {
        HIDDEN.to_owned()
    } else if has_texts && value.contains(['=', ':', ' ']) {
        redaction::value("", value)
    } else {
        return None;
    };
    (shown != value).then_some(shown)
}

/// The ids of the resources that get their parameters from `element`: its own, their children, or a template's users.
fn resources_using(element: Node<'_>) -> Vec<&str> {
    let is_resource = |node: &Node<'_>| {
        matches!(node.name(), "primitive" | "group" | "clone" | "master" | "bundle" | "template")
    };
    let Some(owner) = std::iter::successors(Some(element), |node| node.parent()).find(is_resource)
    else {
        return Vec::new();
    };

    let users: Vec<Node<'_>> = if owner.name() == "template" {
        let all = owner.parent().into_iter().flat_map(Node::descendants);
        all.filter(|node| node.attr("template") == owner.attr("id")).collect()
    } else {
        owner.descendants().filter(is_resource).collect()
    };
    users.into_iter().filter_map(|resource| resource.attr("id")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, ErrorKind, Operation, Requester, Target, apply, query};

    const CIB: &str = "<cib validate-with='none' admin_epoch='0' epoch='1' num_updates='0'><configuration>\
        <crm_config><cluster_property_set id='o'><nvpair id='e' name='enable-acl' value='true'/>\
        </cluster_property_set></crm_config><resources>\
        <primitive id='bmc' class='stonith'><instance_attributes id='i'>\
        <nvpair id='p' name='password' value='sesame'/><nvpair id='s' name='passwd' value='lrm://'/>\
        <nvpair id='u' name='url' value='https://ann:sesame@bmc/'/></instance_attributes></primitive>\
        <primitive id='web' class='ocf'><instance_attributes id='j'>\
        <nvpair id='q' name='password' value='thistle'/></instance_attributes></primitive></resources>\
        <acls><acl_target id='ann'><acl_permission id='r' kind='read' xpath='/cib'/>\
        <acl_permission id='w' kind='write' reference='web'/></acl_target></acls></configuration>\
        <status><lrm_resource id='bmc'><lrm_rsc_op id='start' op-digest='d1g3st'/></lrm_resource></status></cib>";

    fn ann() -> Requester {
        Requester { user: "ann".into(), ..Requester::default() }
    }

    fn read(target: Target) -> Result<String, ErrorKind> {
        let found = query(&Doc::parse(CIB).unwrap(), &ann(), &target, false, false);
        found.map(|doc| doc.to_compact_xml()).map_err(|error| error.kind)
    }

    fn write(operation: &Operation) -> Result<String, ErrorKind> {
        let mut doc = Doc::parse(CIB).unwrap();
        apply(&mut doc, operation, &Context::of(&ann())).map_err(|error| error.kind)?;
        Ok(doc.to_compact_xml())
    }

    #[test]
    fn a_reader_gets_only_the_passwords_that_it_may_change() {
        let seen = read(Target::Whole).unwrap();
        assert!(!seen.contains("sesame") && !seen.contains("d1g3st"), "{seen}");
        assert!(seen.contains("thistle") && seen.contains(STORED), "{seen}");
        assert!(read(Target::XPath("//nvpair[starts-with(@value,'ses')]".into())).is_err());
    }

    #[test]
    fn writing_back_what_was_read_keeps_the_passwords() {
        let xml = read(Target::Whole).unwrap().replace("thistle", "clover");
        let written = write(&Operation::Replace { target: Target::Whole, xml }).unwrap();
        assert!(!written.contains(HIDDEN) && written.contains("clover"), "{written}");
        assert!(written.matches("sesame").count() == 2 && written.contains("d1g3st"), "{written}");
    }

    #[test]
    fn the_result_of_a_change_does_not_confirm_a_guess() {
        let results = |guess: &str| {
            let xml = format!("<nvpair id='p' value='{guess}'/>");
            let target = Target::Section("resources".into());
            let predicate = format!("//nvpair[@id='q' and //nvpair[@value='{guess}']]");
            let operations = [
                Operation::Delete { target: target.clone(), xml: Some(xml.clone()) },
                Operation::Modify { target, xml, allow_create: false, score: false },
                Operation::delete_xpath(predicate),
            ];
            operations.map(|operation| write(&operation))
        };
        assert_eq!(results("sesame"), results("wrong"));
    }
}

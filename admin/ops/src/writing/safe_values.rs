//! Sets the parameters whose stock defaults lose data in a cluster.
//!
//! A changed parameter restarts its resource. So a resource that has run without the parameter stays as it is, and
//! `check` reports it.

use admin_base::rules::{SafeValue, missing_safe_values};
use cib_xml::{Doc, Node};

use crate::shared::edit::{add_pairs, fill, pairs_of};

const PARAMETERS: &str = "instance_attributes";

/// Gives the safe values to the resources that `after` adds, and to those from which it removes such a parameter.
/// Returns a warning for each.
///
/// # Errors
/// If the table of agents has a malformed setting.
pub fn add(before: &Doc, after: &mut Doc) -> anyhow::Result<Vec<String>> {
    let mut warnings = Vec::new();
    for missing in missing_safe_values(after) {
        let SafeValue { resource, parameter, value, effect } = missing;

        let lacked_it = primitive(before, &resource)
            .is_some_and(|old| pairs_of(old, PARAMETERS).iter().all(|(name, _)| name != parameter));
        let Some(element) = primitive(after, &resource) else { continue };
        if lacked_it {
            continue;
        }

        let setting = [format!("{parameter}={value}")];
        let is_plain =
            |block: &Node<'_>| block.attr("id").is_some() && block.child("rule").is_none();
        let block = element.children_named(PARAMETERS).find(is_plain).map(Node::id);
        let element = element.id();
        match block {
            Some(block) => fill(after, block, &setting)?,
            None => add_pairs(after, element, PARAMETERS, &format!("{resource}-safe"), &setting)?,
        }
        warnings.push(format!("{resource} gets {parameter}={value}, because otherwise {effect}"));
    }
    Ok(warnings)
}

fn primitive<'a>(cib: &'a Doc, id: &str) -> Option<Node<'a>> {
    let mut all = cib_model::section(cib.root(), "resources")?.descendants();
    all.find(|element| element.name() == "primitive" && element.attr("id") == Some(id))
}

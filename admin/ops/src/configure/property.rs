//! Lists, validates and sets cluster options, and the defaults for resources and operations.
//!
//! Some options have a current and a former name. Either is accepted, and a change applies to both.

use admin_base::agent_state::marks;
use admin_base::rules::{hint, right_place};
use anyhow::{Context, anyhow, ensure};
use cib_model::{Attrs, OPTIONS, OptionDef, Options};
use cib_store::{Operation, unconfirmed};
use cib_xml::{Doc, Node, quoted};
use crm_procedures::registry;

use crate::configure::object;
use crate::shared::edit::{self, append, merge, pair, xml_id};
use crate::syntax::entry;

/// The block for newly set options; other tools use the same one.
const DEFAULT_BLOCK: &str = "cib-bootstrap-options";

/// The options that are set, with their values.
pub fn list(cib: &Doc) -> Vec<(String, String)> {
    let section = cib_model::section(cib.root(), "crm_config");
    let blocks = section.into_iter().flat_map(|s| s.children_named("cluster_property_set"));
    // The cluster keeps its own state in blocks of this section too.
    let blocks = blocks.filter(|block| {
        !unconfirmed::is_holder(*block)
            && !marks::is_block(*block)
            && !registry::is_record(workloads_list::ALL, *block)
    });
    let pairs = blocks.flat_map(|block| block.children_named("nvpair"));
    pairs.filter_map(|p| Some((p.attr("name")?.to_owned(), p.attr("value")?.to_owned()))).collect()
}

/// Builds the operation that sets `NAME=VALUE` options; an empty value removes one.
///
/// # Errors
/// If an item is not a `name=value` pair, or an option to be removed is not set.
pub fn set(cib: &Doc, pairs: &[String]) -> anyhow::Result<Operation> {
    let (removals, updates): (Vec<String>, Vec<String>) =
        pairs.iter().cloned().partition(|text| text.ends_with('='));

    let mut operations = Vec::new();
    if !updates.is_empty() {
        operations.push(merge("crm_config", &assignments(cib, &updates)?));
    }
    for text in &removals {
        let (name, _) = pair(text)?;
        let [current, former] = names_of(name).map(quoted);
        let nvpair = format!("nvpair[@name={current} or @name={former}]");
        let xpath = format!("/cib/configuration/crm_config//{nvpair}");
        let what = format!("configured option {name}; see 'systole property list'");
        operations.push(edit::delete(cib, &xpath, &what)?);
    }
    Ok(Operation::Transaction(operations))
}

fn find_option(name: &str) -> Option<&'static OptionDef> {
    OPTIONS.iter().find(|option| option.name == name || option.former == Some(name))
}

/// The current and the former name of an option. They are equal unless the option has been renamed.
fn names_of(name: &str) -> [&str; 2] {
    match find_option(name) {
        Some(option) => [option.name, option.former.unwrap_or(option.name)],
        None => [name, name],
    }
}

/// Builds the operation that sets resource defaults (`defaults`), operation defaults (`op-defaults`) or
/// cluster options (`property`); an empty value removes one.
///
/// # Errors
/// If an item is not a `name=value` pair.
pub fn set_defaults(cib: &Doc, kind: &str, pairs: &[String]) -> anyhow::Result<Operation> {
    for text in pairs {
        pair(text)?;
    }

    let (section, _) = entry::place(kind).context("defaults have a section")?;
    let section = cib_model::section(cib.root(), section);
    let mut blocks = section.into_iter().flat_map(|section| section.children());
    // Blocks with a rule apply only to some resources.
    match blocks.find(|block| block.child("rule").is_none()) {
        Some(block) => object::update(cib, block, pairs),
        None => {
            let pairs: Vec<String> = pairs.iter().filter(|p| !p.ends_with('=')).cloned().collect();
            object::create(cib, kind, &pairs)
        }
    }
}

/// Validates options.
///
/// # Errors
/// If an option is unknown or its value is invalid, so that it would have no effect.
pub fn check(pairs: &[String]) -> anyhow::Result<()> {
    let mut set = Attrs::new();
    for text in pairs.iter().filter(|text| !text.ends_with('=')) {
        let (name, value) = pair(text)?;
        if find_option(name).is_none() {
            return Err(unknown_option(name));
        }
        set.set(name, value);
    }

    let invalid: Vec<String> =
        Options::new(set).invalid().map(|(name, value)| format!("{name}={value}")).collect();
    ensure!(
        invalid.is_empty(),
        "{}: not a valid value; see 'systole property describe NAME'",
        invalid.join(", ")
    );
    Ok(())
}

/// The error for a name that is not a cluster option. It says where the setting belongs, or suggests a similar name.
fn unknown_option(name: &str) -> anyhow::Error {
    if let Some(place) = right_place(name) {
        return anyhow!("{place}");
    }

    let names = OPTIONS.iter().flat_map(|o| [Some(o.name), o.former]).flatten();
    let remedy = match hint(name, names) {
        hint if hint.is_empty() => "; see 'systole property describe', or use".to_owned(),
        hint => format!("{hint} Use"),
    };
    anyhow!("unknown option '{name}'{remedy} --force to set it anyway")
}

/// An `nvpair` to which an option's new value is written.
struct Target {
    block_id: String,
    id: String,
    name: String,
}

/// The new option values to merge into the section, each in the block where it is already set.
fn assignments(cib: &Doc, pairs: &[String]) -> anyhow::Result<Doc> {
    let section = cib_model::section(cib.root(), "crm_config");
    let blocks = section.into_iter().flat_map(|s| s.children_named("cluster_property_set"));
    // Blocks with a rule apply only at certain times.
    let blocks: Vec<Node<'_>> = blocks.filter(|block| block.child("rule").is_none()).collect();

    let mut doc = Doc::new("crm_config");
    let root = doc.root_id();
    for text in pairs {
        let (name, value) = pair(text)?;
        for Target { block_id, id, name } in targets(&blocks, name) {
            let existing = doc.root().children().find(|block| block.attr("id") == Some(&block_id));
            let block = match existing.map(Node::id) {
                Some(block) => block,
                None => append(&mut doc, root, "cluster_property_set", &[("id", &block_id)]),
            };
            append(&mut doc, block, "nvpair", &[("id", &id), ("name", &name), ("value", value)]);
        }
    }
    Ok(doc)
}

/// The pairs that set an option in `blocks`, or else a new one in the default block.
fn targets(blocks: &[Node<'_>], option: &str) -> Vec<Target> {
    // A renamed option may be set under its other name, which could take precedence.
    let names = names_of(option);

    let mut targets = Vec::new();
    for block in blocks {
        let Some(block_id) = block.attr("id") else { continue };
        for nvpair in block.children_named("nvpair") {
            if let Some(id) = nvpair.attr("id")
                && let Some(name) = nvpair.attr("name")
                && names.contains(&name)
            {
                targets.push(Target {
                    block_id: block_id.to_owned(),
                    id: id.to_owned(),
                    name: name.to_owned(),
                });
            }
        }
    }

    if targets.is_empty() {
        let id = xml_id(&format!("{DEFAULT_BLOCK}-{option}"));
        targets.push(Target { block_id: DEFAULT_BLOCK.to_owned(), id, name: option.to_owned() });
    }
    targets
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn rejects_ineffective_options() {
        let check = |text: &str| check(&[text.to_owned()]).map_err(|e| e.to_string());
        assert_eq!(check("stonith-enabled=false"), Ok(()));
        assert_eq!(check("no-quorum-policy=freeze"), Ok(()));
        assert_eq!(check("anything="), Ok(()));
        assert!(
            check("stonith-enabeld=false")
                .unwrap_err()
                .contains("unknown option 'stonith-enabeld'")
        );
        assert!(check("stonith-enabled=perhaps").unwrap_err().contains("not a valid value"));
        assert!(check("stonith-enabled").unwrap_err().contains("NAME=VALUE"));
    }
}

//! The cluster's options.

use admin_base::agent_state::marks;
use admin_base::rules::{hint, right_place};
use anyhow::{Context, bail, ensure};
use cib_model::{Attrs, OPTIONS, Options};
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
    let (unset, set): (Vec<String>, Vec<String>) =
        pairs.iter().cloned().partition(|p| p.ends_with('='));
    let mut operations = Vec::new();
    if !set.is_empty() {
        operations.push(merge("crm_config", &assignments(cib, &set)?));
    }
    for text in &unset {
        let name = pair(text)?.0;
        let option = OPTIONS.iter().find(|o| o.name == name || o.former == Some(name));
        let names = option.map_or([name; 2], |o| [o.name, o.former.unwrap_or(o.name)]);
        let [one, other] = names.map(quoted);
        let pair = format!("nvpair[@name={one} or @name={other}]");
        let xpath = format!("/cib/configuration/crm_config//{pair}");
        let what = format!("configured option {name}; see 'systole property list'");
        operations.push(edit::delete(cib, &xpath, &what)?);
    }
    Ok(Operation::Transaction(operations))
}

/// Builds the operation that sets resource defaults (`defaults`), operation defaults (`op-defaults`) or
/// cluster options (`property`); an empty value removes one.
///
/// # Errors
/// If an item is not a `name=value` pair.
pub fn set_defaults(cib: &Doc, kind: &str, pairs: &[String]) -> anyhow::Result<Operation> {
    pairs.iter().try_for_each(|text| pair(text).map(drop))?;
    let (section, _) = entry::place(kind).context("defaults have a section")?;
    let section = cib_model::section(cib.root(), section);
    let blocks = section.into_iter().flat_map(|section| section.children());
    // Blocks with a rule apply only to some resources.
    match blocks.clone().find(|block| block.child("rule").is_none()) {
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
        let known = OPTIONS.iter().any(|o| o.name == name || o.former == Some(name));
        if !known && let Some(place) = right_place(name) {
            bail!("{place}");
        }
        let names = OPTIONS.iter().flat_map(|o| [Some(o.name), o.former]).flatten();
        let remedy = match hint(name, names) {
            hint if hint.is_empty() => "; see 'systole property describe', or use".to_owned(),
            hint => format!("{hint} Use"),
        };
        ensure!(known, "unknown option '{name}'{remedy} --force to set it anyway");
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

/// The new option values to merge into the section, each in the block where it is already set.
fn assignments(cib: &Doc, pairs: &[String]) -> anyhow::Result<Doc> {
    let section = cib_model::section(cib.root(), "crm_config");
    let blocks = section.into_iter().flat_map(|s| s.children_named("cluster_property_set"));
    // Blocks with a rule apply only at certain times.
    let blocks: Vec<Node<'_>> = blocks.filter(|block| block.child("rule").is_none()).collect();
    let mut doc = Doc::new("crm_config");
    for text in pairs {
        let (name, value) = pair(text)?;
        // A renamed option may be set under its other name, which could take precedence.
        let option = OPTIONS.iter().find(|o| o.name == name || o.former == Some(name));
        let other = option.map(|o| if o.name == name { o.former.unwrap_or(name) } else { o.name });
        let mut places = Vec::new();
        for block in &blocks {
            for pair in block.children_named("nvpair") {
                let known =
                    pair.attr("name").filter(|known| *known == name || Some(*known) == other);
                if let (Some(block), Some(id), Some(known)) =
                    (block.attr("id"), pair.attr("id"), known)
                {
                    places.push((block.to_owned(), id.to_owned(), known.to_owned()));
                }
            }
        }
        if places.is_empty() {
            let id = xml_id(&format!("{DEFAULT_BLOCK}-{name}"));
            places.push((DEFAULT_BLOCK.to_owned(), id, name.to_owned()));
        }
        for (block, id, name) in places {
            let known = doc.root().children().find(|known| known.attr("id") == Some(&block));
            let (known, root) = (known.map(Node::id), doc.root_id());
            let holder = known.unwrap_or_else(|| {
                append(&mut doc, root, "cluster_property_set", &[("id", &block)])
            });
            append(&mut doc, holder, "nvpair", &[("id", &id), ("name", &name), ("value", value)]);
        }
    }
    Ok(doc)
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

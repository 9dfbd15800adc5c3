//! Reads scripts of `pcs` commands, such as the output of `pcs resource config --output-format=cmd`.
//!
//! Each command behaves as in pcs. Commands that pcs would reject, and deletions, are skipped.
//!
//! Source: the manual page pcs(8), and the behaviour of pcs 0.11.

mod constraints;
mod flags;
mod resources;
mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use anyhow::{Context, bail, ensure};
use cib_xml::Node;

use super::agents::Agents;
use super::impact::Impact;
use super::shell::{self, Input};
use super::state::ImportState;
use super::words::{Words, is_pair, name_of, shown};
use flags::Flags;
pub(super) use resources::bundle;

/// `text` is [without prompts](super::pasted::without_prompts).
pub(super) fn read(found: &mut ImportState, text: &str, agents: &mut Agents) -> anyhow::Result<()> {
    found.replaces = false;
    // The files that commands have edited with -f.
    let mut edited = BTreeSet::new();
    shell::follow(
        text,
        "pcs",
        |_| false,
        found,
        |found, input| {
            let Input::Call(call) = input else { return false };
            let (mut flags, words) = Flags::separate(&call.words[1..]);
            edited.extend(flags.file.take());
            let done = found.statement(call.line, &words, |found, words| {
                ensure!(call.input.is_empty(), "pcs does not read a here-document");
                command(found, words, &mut flags, agents, &edited)?;
                flags.end()
            });
            if let Err(why) = &done {
                let begin: Vec<String> =
                    call.words[..1].iter().chain(&words).take(4).cloned().collect();
                found.warn_skipped(call.line, &begin, why, Impact::of_pcs(&call.words[1..]));
            }
            done.is_ok()
        },
    )
}

fn unsupported() -> anyhow::Result<()> {
    bail!("this command is not supported; use the equivalent 'systole' command, or pcs itself")
}

fn command(
    found: &mut ImportState,
    words: &mut Words<'_>,
    flags: &mut Flags,
    agents: &mut Agents,
    edited: &BTreeSet<String>,
) -> anyhow::Result<()> {
    match (words.take("the command")?, words.take("the subcommand").unwrap_or_default()) {
        (noun @ ("resource" | "stonith"), "create") => {
            resources::create(found, words, flags, agents, noun == "stonith")
        }
        ("resource" | "stonith", "update") => resources::update(found, words),
        ("resource" | "stonith", "meta") => {
            let resource = found.resource(words.take("the resource")?)?.id();
            found.update(resource, "meta_attributes", &required_pairs(words)?)
        }
        ("resource", "utilization") => {
            let resource = resources::primitive(found, words.take("the resource")?)?;
            found.update(resource, "utilization", &required_pairs(words)?)
        }
        ("resource" | "stonith", verb @ ("enable" | "disable")) => {
            resources::set_enabled(found, words, verb == "enable")
        }
        ("resource", "group") if words.accept("add") => resources::group(found, words, flags),
        ("resource", kind @ ("clone" | "promotable" | "master")) => {
            resources::clone_existing(found, words, kind)
        }
        ("resource", "bundle") if words.accept("create") => {
            let id = words.take("the id")?;
            let bundle = bundle(found, id, words)?;
            match flags.take("--disabled") {
                true => resources::disable(found, bundle),
                false => Ok(()),
            }
        }
        ("resource", "defaults") => defaults(found, words, "rsc_defaults"),
        ("resource", "op") if words.accept("defaults") => defaults(found, words, "op_defaults"),
        ("resource" | "stonith", "op") if words.accept("add") => {
            resources::add_operation(found, words, flags)
        }
        ("stonith", "level") if words.accept("add") => level(found, words),
        ("constraint", kind) => constraints::read(found, words, flags, kind),
        ("property", "set") => {
            let pairs = required_pairs(words)?;
            // Such a value would be mistaken for an empty one, which removes the property.
            let is_ambiguous = |pair: &String| pair.ends_with('=') && pair.matches('=').count() > 1;
            ensure!(!pairs.iter().any(is_ambiguous), "a value that ends with '=' is not supported");
            found.properties.extend(pairs);
            Ok(())
        }
        ("property", "unset") => {
            let names = words.take_while(|word| !is_pair(word));
            ensure!(!names.is_empty(), "the property name is missing");
            found.properties.extend(names.iter().map(|name| format!("{name}=")));
            Ok(())
        }
        ("node", kind @ ("attribute" | "utilization")) => {
            let node = found.node(words.take("the node")?, None)?;
            let block = if kind == "attribute" { "instance_attributes" } else { kind };
            found.update(node, block, &required_pairs(words)?)
        }
        ("tag", "create") => found.tag(words.take("the id")?, &words.take_while(|_| true)),
        // A script that works on a file with -f saves the CIB first and loads it at the end.
        ("cluster", verb @ ("cib" | "cib-push")) => {
            flags.take("--config");
            let file = words.take_if(|word| !is_pair(word)).unwrap_or_default();
            ensure!(
                verb == "cib" || edited.contains(file),
                "no imported command has edited this file with -f; load it with 'systole apply'"
            );
            words.take_if(|word| word == "scope=configuration" || name_of(word) == "diff-against");
            Ok(())
        }
        _ => unsupported(),
    }
}

/// Reads the pairs of a command that is only a query without them.
fn required_pairs(words: &mut Words<'_>) -> anyhow::Result<Vec<String>> {
    let pairs = words.pairs()?;
    words.end()?;
    ensure!(!pairs.is_empty(), "the command sets no options");
    Ok(pairs)
}

fn defaults(found: &mut ImportState, words: &mut Words<'_>, section: &str) -> anyhow::Result<()> {
    let parent = found.section(section);
    if !words.accept("set") {
        words.accept("update");
        ensure!(
            found.doc.node(parent).children().count() < 2,
            "there are several sets of defaults; specify one with 'defaults set update ID'"
        );
        let pairs = required_pairs(words)?;
        return match found.doc.node(parent).children().next().map(Node::id) {
            Some(block) => {
                found.mark_changed(block);
                found.update_block(block, &pairs)
            }
            None => found.update(parent, "meta_attributes", &pairs),
        };
    }
    if words.accept("update") {
        let id = words.take("the id")?;
        let block = found.find(id).filter(|block| block.parent().map(Node::id) == Some(parent));
        let block = block.with_context(|| format!("the set '{}' does not exist", shown(id)))?.id();
        words.accept("meta");
        found.mark_changed(block);
        return found.update_block(block, &required_pairs(words)?);
    }
    if !words.accept("create") {
        return unsupported();
    }
    let options = words.pairs()?;
    let block = constraints::define(
        found,
        parent,
        "meta_attributes",
        &options,
        &format!("{section}-meta_attributes"),
    )?;
    found.set_written(block, &options)?;
    let pairs = if words.accept("meta") { words.pairs()? } else { Vec::new() };
    if words.accept("rule") {
        let id = found.id(block, "", "rule");
        let rule = rules::read(found, block, &id, words)?;
        found.set(rule, &[("score", "INFINITY")]);
    }
    found.fill(block, &pairs)
}

/// `pcs stonith level add INDEX TARGET DEVICE...`
fn level(found: &mut ImportState, words: &mut Words<'_>) -> anyhow::Result<()> {
    let (index, word) = (words.take("the level")?, words.take("the target")?);
    let target = match word.split_once('%').unwrap_or(("", word)) {
        ("" | "node", name) => vec![("target", name)],
        ("regexp", pattern) => vec![("target-pattern", pattern)],
        ("attrib", pair) if is_pair(pair) => {
            let (name, value) = pair.split_once('=').unwrap_or_default();
            vec![("target-attribute", name), ("target-value", value)]
        }
        _ => bail!("'{}' is not a node, regexp%PATTERN or attrib%NAME=VALUE", shown(word)),
    };
    let devices = words.take_while(|word| !is_pair(word)).join(",");
    devices.split(',').try_for_each(|device| found.ensure_known(device))?;
    let id = words.prefixed("id=").unwrap_or_default();
    found.level(id, &target, index, &devices).map(drop)
}

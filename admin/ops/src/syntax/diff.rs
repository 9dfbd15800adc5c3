//! Configuration changes in the syntax of `systole config`, with passwords hidden.
//!
//! `+` adds an entry, `-` removes one, and `~` changes one. Every changed element gives at least one line.

mod place;

use std::collections::BTreeMap;

use admin_base::agent_state::{self, Kind, marks};
use cib_model::redaction;
use cib_store::acl::PROCEDURE_PREFIX;
use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Node};
use crm_history::Change;
use crm_procedures::update;

use self::place::{Place, Step, steps};
use crate::shared::edit::KINDS;
use crate::syntax::entry::fragment;
use crate::syntax::text::for_shell;

/// The changes from one CIB to another, one per line.
pub fn between(before: &Doc, after: &Doc) -> Vec<String> {
    let Some(forward) = patch::make(before, after, Positions::Ignore) else { return Vec::new() };
    let only_adds = changes(&forward).all(|(operation, ..)| operation == "create");
    let reverse = if only_adds { None } else { patch::make(after, before, Positions::Ignore) };
    describe(&forward, reverse.as_ref(), Some(before))
}

/// The lines of a recorded change; `None` if it was too large to be recorded. `cib` supplies the names of
/// nodes, which otherwise appear with their ids.
pub fn of_record(change: &Change, cib: Option<&Doc>) -> Option<Vec<String>> {
    Some(describe(&parse(change.patch.as_deref())?, parse(change.reverse.as_deref()).as_ref(), cib))
}

pub type OwnedByAgents = std::sync::OnceLock<std::collections::BTreeSet<(Kind, String)>>;

/// Whether a recorded change only affects state that resource agents own according to `cib`. `owned` keeps
/// that state for further calls with the same CIB.
pub fn is_agent_state(change: &Change, cib: &Doc, owned: &OwnedByAgents) -> bool {
    let patches: Vec<Doc> = [&change.patch, &change.reverse]
        .into_iter()
        .filter_map(|xml| parse(xml.as_deref()))
        .collect();
    let mut items = Vec::new();
    for (_, path, change) in patches.iter().flat_map(changes) {
        let place = Place::of(path);
        let block = place
            .entry
            .and_then(|(_, id)| cib_model::section(cib.root(), "crm_config")?.find_id(id?));
        let Some(element) = result(change) else { continue };
        let pairs = element
            .descendants()
            .filter(|node| node.name() == "nvpair")
            .filter_map(|pair| pair.attr("name"));
        match place.section {
            _ if marks::is_block(block.unwrap_or(element)) => {}
            "crm_config" => items.extend(pairs.map(|name| (Kind::Property, name))),
            "nodes" if element.name() != "node" => {
                items.extend(pairs.map(|name| (Kind::NodeAttribute, name)))
            }
            "constraints" => {
                let id = place.entry.map_or(element.attr("id"), |(_, id)| id);
                items.push((Kind::Constraint, id.unwrap_or_default()));
            }
            _ => return false,
        }
    }

    let find_owned = || {
        let all = agent_state::owned(&[cib]).into_iter();
        all.map(|(kind, name)| (kind, name.to_owned())).collect()
    };
    let is_owned = |(kind, name): &(Kind, &str)| {
        owned.get_or_init(find_owned).contains(&(*kind, (*name).to_owned()))
    };
    !items.is_empty() && items.iter().all(is_owned)
}

/// Whether a recorded change only advances a procedure. One that begins it is the user's.
pub fn is_progress(change: &Change) -> bool {
    let Some(patch) = parse(change.patch.as_deref()) else { return false };
    let mut own = changes(&patch).filter(|(_, path, _)| *path != "/cib").peekable();
    own.peek().is_some()
        && own.all(|(operation, path, change)| {
            operation == "modify" && procedure(path, change).is_some()
        })
}

/// Whether a recorded change begins, advances or ends a procedure, whose request is an entry of its own.
pub fn is_of_procedure(change: &Change) -> bool {
    let Some(patch) = parse(change.patch.as_deref()) else { return false };
    changes(&patch).any(|(_, path, change)| {
        block_id(path, change).is_some_and(|id| id.starts_with(PROCEDURE_PREFIX))
    })
}

/// Whether a recorded change affects only records of procedures and workloads, so that there is nothing to undo.
pub fn is_only_records(change: &Change) -> bool {
    let Some(patch) = parse(change.patch.as_deref()) else { return false };
    let mut own = changes(&patch).filter(|(_, path, _)| *path != "/cib").peekable();
    own.peek().is_some() && own.all(|(_, path, change)| procedure(path, change).is_some())
}

/// Whether a recorded change begins a rolling update.
pub fn begins_update(change: &Change) -> bool {
    parse(change.patch.as_deref())
        .is_some_and(|patch| changes(&patch).any(|(.., change)| begun_update(change).is_some()))
}

/// The id of the block of cluster options that a change affects.
fn block_id<'a>(path: &'a str, change: Node<'a>) -> Option<&'a str> {
    let place = Place::of(path);
    if place.section != "crm_config" {
        return None;
    }
    place.entry.map_or_else(|| result(change)?.attr("id"), |(_, id)| id)
}

/// The procedure whose record a change affects. The content of these records is not meant for users.
fn procedure(path: &str, change: Node<'_>) -> Option<&'static str> {
    crm_procedures::registry::recorded_in(workloads_list::ALL, block_id(path, change)?)
}

/// Describes the rolling update that a change begins, with its images.
fn begun_update(change: Node<'_>) -> Option<String> {
    let progress =
        result(change)?.descendants().find(|pair| pair.attr("name") == Some("update-progress"))?;
    let record: update::Record = serde_json::from_str(progress.attr("value")?).ok()?;
    if record.state != update::State::Pending {
        return None;
    }

    let images: Vec<&str> = record.images.iter().map(|image| image.name.as_str()).collect();
    let goal = if images.is_empty() { String::new() } else { format!(" to {}", images.join(", ")) };
    Some(format!("+ rolling update of {}{goal}", record.subject()))
}

fn parse(xml: Option<&str>) -> Option<Doc> {
    Doc::parse(xml?).ok()
}

/// The changes of a patchset with their operations and paths.
fn changes(patch: &Doc) -> impl Iterator<Item = (&str, &str, Node<'_>)> {
    let all = patch.root().children_named("change");
    all.filter_map(|change| Some((change.attr("operation")?, change.attr("path")?, change)))
}

/// The element that a change creates, or its state after a modification.
fn result(change: Node<'_>) -> Option<Node<'_>> {
    change.child("change-result").unwrap_or(change).children().next()
}

/// The former state of modified and deleted elements, from the reverse patchset.
fn former(reverse: Option<&Doc>) -> BTreeMap<Vec<Step<'_>>, Node<'_>> {
    let mut found = BTreeMap::new();
    for (operation, path, change) in reverse.into_iter().flat_map(changes) {
        let Some(element) = result(change) else { continue };
        let mut steps = steps(path);
        steps.extend((operation == "create").then(|| (element.name(), element.attr("id"))));
        found.entry(steps).or_insert(element);
    }
    found
}

fn describe(patch: &Doc, reverse: Option<&Doc>, cib: Option<&Doc>) -> Vec<String> {
    let former = former(reverse);
    let mut lines = Vec::new();
    for (operation, path, change) in changes(patch) {
        if let Some(name) = procedure(path, change) {
            let line = begun_update(change).unwrap_or_else(|| format!("~ state of the {name}"));
            lines.extend((!lines.contains(&line)).then_some(line));
            continue;
        }
        let (mut place, old) = (Place::of(path), former.get(&steps(path)).copied());
        let title = place.title(cib);
        match (operation, old) {
            ("create", _) => {
                let Some(new) = result(change) else { continue };
                let added = entries('+', place.section, new);
                if added.is_empty() {
                    lines.push(format!("~ {title}: {}", part(&place, new)));
                } else {
                    lines.extend(added);
                    let member = place.entry.and(new.attr("id"));
                    lines.extend(member.map(|id| format!("~ {title}: added {id}")));
                }
            }
            ("delete", Some(old)) => match entries('-', place.section, old) {
                removed if removed.is_empty() => {
                    place.inside.pop();
                    lines.push(format!("~ {title}: removed {}", part(&place, old)));
                }
                removed => lines.extend(removed),
            },
            ("delete", None) => lines.push(match place.inside.pop() {
                Some((name, id)) => {
                    format!("~ {title}: removed {}{}", place.keywords(None), id.unwrap_or(name))
                }
                None => format!("- {title}"),
            }),
            ("move", _) if place.inside.is_empty() => {
                lines.push(format!("~ {title}: position changed"))
            }
            ("move", _) => lines.push(format!("~ {title}: reordered")),
            ("modify", _) => lines.push(format!("~ {title}: {}", modified(&place, change, old))),
            _ => {}
        }
    }
    lines.dedup();
    lines.iter().map(|line| common_text::single_line(line).into_owned()).collect()
}

/// The entries that an element consists of, members before their parent; none if it is a part of an entry.
fn entries(sign: char, section: &str, element: Node<'_>) -> Vec<String> {
    if section.is_empty() || section == element.name() {
        return element.children().flat_map(|child| entries(sign, element.name(), child)).collect();
    }
    let Some(tokens) = fragment::of_entry(section, element) else { return Vec::new() };
    let members = element.children().filter(|child| KINDS.contains(&child.name()));
    let members = members.flat_map(|member| entries(sign, section, member));
    members.chain([format!("{sign} {}", join(&tokens))]).collect()
}

/// An element that is a child of `place`.
fn part(place: &Place<'_>, element: Node<'_>) -> String {
    let tokens = fragment::of_part(place.section, place.element(), element);
    // A node's recorded state can have thousands of operations.
    let is_history =
        place.section == "status" && element.descendants().any(|e| e.name() == "lrm_rsc_op");
    let shown =
        if is_history { 1 + usize::from(element.attr("id").is_some()) } else { tokens.len() };
    place.keywords(None) + &join(&tokens[..shown])
}

fn modified(place: &Place<'_>, change: Node<'_>, old: Option<Node<'_>>) -> String {
    let new = result(change);
    let name = new.and_then(|new| new.attr("name"));
    let is_pair = new.is_some_and(|new| new.name() == "nvpair");
    let attribute = |attribute: Node<'_>| {
        let key = attribute.attr("name")?;
        // A pair that is renamed may have been a secret under its old name.
        let token = |element: Node<'_>| {
            let label = element.attr("name").filter(|_| is_pair && key == "value").unwrap_or(key);
            Some(format!("{label}={}", element.attr(key)?))
        };
        Some(match (new.and_then(token), old.and_then(token)) {
            (Some(new), Some(old)) => {
                format!(
                    "{} (was {})",
                    join(&[new]),
                    quoted(redaction::word(&old).split_once('=')?.1)
                )
            }
            (Some(new), None) => join(&[new]),
            (None, old) => format!("removed {}", join(&[old.unwrap_or_else(|| key.to_owned())])),
        })
    };
    let list = change.child("change-list").into_iter().flat_map(Node::children);
    place.keywords(name) + &list.filter_map(attribute).collect::<Vec<_>>().join(", ")
}

fn join(tokens: &[String]) -> String {
    tokens.iter().map(|token| quoted(&redaction::word(token))).collect::<Vec<_>>().join(" ")
}

fn quoted(token: &str) -> String {
    match token.is_empty() || token.contains(|c: char| c.is_whitespace() || "'\"\\".contains(c)) {
        true => for_shell(&[token.to_owned()]),
        false => token.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use cib_xml::Style;

    use super::*;
    use crate::syntax::text;

    const EMPTY: &str = "<cib validate-with='pacemaker-3.9'><configuration><crm_config/><nodes>\
        <node id='1' uname='alpha'/></nodes><resources/><constraints/></configuration><status/></cib>";
    const OLD: &str = "node alpha rack=1 db-data-status=LATEST\nproperty batch-limit=5\n\
        primitive a ocf:x:y ip=1 passwd=s3cret meta priority=7 op monitor interval=10s\ngroup g a\n\
        location l g node=alpha score=9\n";

    /// The change that replaces `from` in the configuration, and the result.
    fn change(from: &str, to: &str) -> (Change, Doc) {
        let old = text::parse(&Doc::parse(EMPTY).unwrap(), OLD).unwrap();
        let new = text::parse(&old, &OLD.replace(from, to)).unwrap();
        let xml =
            |a, b| patch::make(a, b, Positions::Count).map(|doc| doc.root().to_xml(Style::Compact));
        let change =
            Change { patch: xml(&old, &new), reverse: xml(&new, &old), ..Change::default() };
        assert_eq!(of_record(&change, Some(&new)), Some(between(&old, &new)));
        (change, new)
    }

    fn told(from: &str, to: &str) -> String {
        let (change, new) = change(from, to);
        of_record(&change, Some(&new)).unwrap().join("\n")
    }

    #[test]
    fn changes_use_the_syntax_of_the_configuration() {
        for (from, to, expected) in [
            ("ip=1", "ip=2", "~ primitive a: ip=2 (was 1)"),
            ("rack=1", "rack=2", "~ node alpha: rack=2 (was 1)"),
            ("limit=5", "limit=6", "~ property: batch-limit=6 (was 5)"),
            ("10s", "5s", "~ primitive a: op monitor interval=5s (was 10s)"),
            ("=7", "=7 target-role=Stopped", "~ primitive a: meta target-role=Stopped"),
            (" meta priority=7", "", "~ primitive a: removed meta priority=7"),
            ("g a\n", "g a b\nprimitive b ocf:x:y\n", "+ primitive b ocf:x:y\n~ group g: added b"),
            ("location l g node=alpha score=9", "", "- location l g node=alpha score=9"),
            ("=9", "=9\ntag t a", "+ tag t a"),
        ] {
            assert_eq!(told(from, to), expected);
        }
    }

    #[test]
    fn secrets_are_not_shown() {
        for (from, to) in [
            ("s3cret", "s3cret2"),
            ("passwd=s3cret", ""),
            ("group g a", "clone g a"),
            ("ip=1", "\"run_opts=-e 'DB_PASSWORD=my s3cret' -p 80\""),
            ("ip=1", "\"run_opts='--env=DB_PASSWORD=my s3cret'\""),
            ("ip=1", "url=postgres://ann:s3cret@db/x?ssl=1"),
            ("ip=1", "url=postgres://ann:s3cret==@db"),
        ] {
            let told = told(from, to);
            assert!(told.contains("****") && !told.contains("s3cret"), "{told}");
        }
    }

    #[test]
    fn agent_state_is_told_apart_from_configuration() {
        for (from, to, expected) in
            [("LATEST", "DISCONNECT", true), ("rack=1", "rack=2", false), ("ip=1", "ip=2", false)]
        {
            let (change, new) = change(from, to);
            assert_eq!(is_agent_state(&change, &new, &OwnedByAgents::new()), expected, "{to}");
        }
    }
}

//! Recognizes a file that is empty or cut short, before it deletes what it lacks.
//!
//! XML that is cut short is malformed, but text that is cut at the end of a line is valid. So the text that Systole writes
//! has a first and a last line, which earlier releases read as comments. A text without either is judged by what it would
//! delete.

use std::collections::{BTreeMap, VecDeque};

use cib_xml::Doc;

use super::{SECTIONS, render_entries, section, words};
use crate::ErrorKind;
use crate::syntax::entry;

pub(super) const FIRST_LINE: &str = "# Systole configuration, complete only with the line '# end'";
pub(super) const LAST_LINE: &str = "# end";

/// Refuses XML that leaves a cluster without any resource or fence device. `after` is the result of the file.
///
/// # Errors
/// If it does.
pub fn check_xml(before: &Doc, after: &Doc) -> anyhow::Result<()> {
    let has_resources =
        |cib: &Doc| section(cib, "resources").is_some_and(|all| all.children().next().is_some());
    if has_resources(before) && !has_resources(after) {
        return Err(refused(
            "the file has no resources, so it would delete all of them, and all fence devices",
        ));
    }
    Ok(())
}

/// Refuses a text that may be only a part of a configuration. `after` is its result.
///
/// # Errors
/// If it is empty, lacks its last line, or deletes what a cut would delete.
pub fn check_text(before: &Doc, after: &Doc, text: &str) -> anyhow::Result<()> {
    let entries = Vec::from_iter(words::entries(text)?.into_iter().map(|entry| entry.words));
    let has_line = |wanted: &str| text.lines().any(|line| line.trim_end() == wanted);

    if entries.is_empty() {
        return Err(refused("the file is empty, so it would delete the whole configuration"));
    }
    if has_line(LAST_LINE) {
        return Ok(());
    }
    if has_line(FIRST_LINE) {
        return Err(refused(&format!("the file is cut short: its line '{LAST_LINE}' is missing")));
    }

    let present = words_of(before);
    let wanted = words_of(after);
    let lost = lost_by_cut(&present, &wanted, &entries)
        .or_else(|| shortened(&present, &wanted, entries.last()?, text.ends_with('\n')));
    match lost {
        Some(name) => Err(refused(&format!(
            "the file may be cut short or partial, because it lacks {name}. If it is complete, end it \
             with the line '{LAST_LINE}'"
        ))),
        None => Ok(()),
    }
}

fn refused(reason: &str) -> anyhow::Error {
    ErrorKind::Refused.error(format!(
        "nothing was changed: {reason}; use --force on the command line to override"
    ))
}

type Words = Vec<String>;

fn words_of(cib: &Doc) -> Vec<Words> {
    render_entries(cib).iter().map(|rendered| rendered.words(cib)).collect()
}

/// The kind of an entry, and its id if it has one.
fn name_of(words: &[String]) -> String {
    match words {
        [kind, id, ..] if !id.contains('=') => format!("{kind} {id}"),
        _ => words.first().cloned().unwrap_or_default(),
    }
}

/// The position of an entry's section in the text that Systole writes.
fn rank_of(words: &[String]) -> Option<usize> {
    let name = match words {
        [kind, name, ..] if kind == "xml" => name.as_str(),
        _ => entry::place(words.first()?)?.0,
    };
    SECTIONS.iter().position(|known| *known == name)
}

/// For each of `entries`, the position of the one with the same name in `among`.
fn positions(entries: &[Words], among: &[Words]) -> Vec<Option<usize>> {
    let mut by_name: BTreeMap<String, VecDeque<usize>> = BTreeMap::new();
    for (position, words) in among.iter().enumerate() {
        by_name.entry(name_of(words)).or_default().push_back(position);
    }
    entries.iter().map(|words| by_name.get_mut(&name_of(words))?.pop_front()).collect()
}

/// A deleted entry that could have followed the end of the text.
fn lost_by_cut(present: &[Words], wanted: &[Words], entries: &[Words]) -> Option<String> {
    let known = Vec::from_iter(positions(entries, present).into_iter().flatten());
    let ranks = Vec::from_iter(entries.iter().map(|words| rank_of(words)));
    let last_rank = ranks.last().copied().flatten();

    // Only a text that begins with the nodes, and keeps the cluster's order, shows where a missing entry would be.
    let is_in_order = known.is_sorted() && ranks.is_sorted() && ranks.first() == Some(&Some(0));

    for (position, kept) in positions(present, wanted).into_iter().enumerate() {
        let words = &present[position];
        let is_passed = known.last() > Some(&position) || last_rank > rank_of(words);
        if kept.is_none() && !(is_in_order && is_passed) {
            return Some(format!("'{}'", name_of(words)));
        }
    }
    None
}

/// The last entry of the text, if that has lost some of its words, or the end of one.
fn shortened(
    present: &[Words],
    wanted: &[Words],
    last: &Words,
    has_line_end: bool,
) -> Option<String> {
    let is_former = |words: &&Words| name_of(words) == name_of(last) || words.starts_with(last);
    let former = present.iter().rfind(is_former)?;
    if wanted.contains(former) {
        return None;
    }

    let word = last.last()?;
    let is_word_cut =
        !has_line_end && former.iter().any(|own| own != word && own.starts_with(word.as_str()));
    (last.len() < former.len() || is_word_cut).then(|| format!("the end of '{}'", name_of(former)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::readiness::tests::cluster;
    use crate::syntax::text::{parse, print, print_file};
    use crate::writing::preview::differences;

    fn live() -> Doc {
        cluster(
            2,
            "property no-quorum-policy=freeze\n\
             primitive a ocf:t:x op monitor interval=10s\n\
             primitive b ocf:t:x port=8080 op monitor interval=10s op stop timeout=90s\n\
             primitive spare ocf:t:x\n\
             order o a then b kind=Optional\n\
             location home a node=n1 score=100",
        )
    }

    fn applied(cib: &Doc, text: &str) -> anyhow::Result<Doc> {
        let after = parse(cib, text)?;
        check_text(cib, &after, text)?;
        Ok(after)
    }

    #[test]
    fn a_text_that_is_cut_anywhere_changes_nothing() {
        let cib = live();
        for whole in [print_file(&cib), print(&cib)] {
            applied(&cib, &whole).unwrap();
            for length in 0..whole.len() {
                if let Ok(after) = applied(&cib, &whole[..length]) {
                    assert_eq!(differences(&cib, &after), [""; 0], "{}", &whole[..length]);
                }
            }
        }
    }

    #[test]
    fn comments_and_white_space_are_empty() {
        let cib = live();
        for text in [" \n\t\n", "# nothing\n", &format!("{FIRST_LINE}\n{LAST_LINE}\n")] {
            let error = applied(&cib, text).unwrap_err().to_string();
            assert!(error.contains("the file is empty"), "{error}");
        }
    }

    #[test]
    fn a_cut_is_recognized_even_if_it_loses_only_new_entries() {
        let error = applied(&cluster(2, ""), print_file(&live()).split("order").next().unwrap());
        assert!(error.unwrap_err().to_string().contains("is cut short"));
    }

    #[test]
    fn only_a_text_with_its_last_line_may_delete_the_last_entry() {
        let cib = live();
        let without = |text: String, word: &str| {
            String::from_iter(text.split_inclusive('\n').filter(|line| !line.contains(word)))
        };

        applied(&cib, &without(print_file(&cib), "home")).unwrap();
        applied(&cib, &without(print(&cib), "spare")).unwrap();
        applied(&cib, &(print_file(&cib) + "primitive more ocf:t:x\n")).unwrap();
        let error = applied(&cib, &without(print(&cib), "home")).unwrap_err().to_string();
        assert!(error.contains("it lacks 'location home'"), "{error}");
    }

    #[test]
    fn a_text_in_another_order_needs_its_last_line_to_delete_anything() {
        let cib = live();
        let text = "node n1\nnode n2\nprimitive a ocf:t:x\nlocation home a node=n1 score=100\n\
                    primitive b ocf:t:x port=8080 op monitor interval=10s op stop timeout=90s\n";
        assert!(applied(&cib, text).is_err());
        applied(&cib, &format!("{text}{LAST_LINE}\n")).unwrap();
    }
}

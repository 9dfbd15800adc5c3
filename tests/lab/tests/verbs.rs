//! Checks the manual's verb mapping against the real programs. Needs `crmsh` and `pcs` unpacked.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use tests_lab::UNPACKED;

const PAGE: &str = include_str!("../../../manual/src/verbs.md");

/// Prints the shell completions of `pcs`: a noun and a verb on each line.
const COMPLETED: &str = "from pcs import usage
for noun, verbs in usage.generate_completion_tree_from_usage().items():
    for verb in verbs: print(noun, verb)";

/// The verbs in a column of the page, by noun. A noun alone stands for all of its verbs.
fn mapped(column: usize, program: &str) -> BTreeMap<&'static str, BTreeSet<&'static str>> {
    let mut found: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    let rows = PAGE.lines().filter(|line| line.starts_with('|'));
    for cell in rows.filter_map(|row| row.split('|').nth(column)) {
        let mut noun = None;
        for span in cell.split('`').skip(1).step_by(2) {
            let mut words: Vec<&str> = span.split_whitespace().collect();
            if words.first() == Some(&program) {
                noun = words.get(1).copied();
                words.drain(..words.len().min(2));
                words.extend(words.is_empty().then_some(""));
            }
            if let Some(noun) = noun {
                found.entry(noun).or_default().extend(words);
            }
        }
    }
    found
}

/// The program's verbs that are missing from the page.
fn missing(column: usize, program: &str, verbs: &[(String, String)]) -> Vec<String> {
    let mapped = mapped(column, program);
    let is_mapped = |(noun, verb): &&(String, String)| {
        let known = mapped.get(noun.as_str());
        known.is_some_and(|known| known.contains("") || known.contains(verb.as_str()))
    };
    let lacking = verbs.iter().filter(|verb| !is_mapped(verb));
    lacking.map(|(noun, verb)| format!("{program} {noun} {verb}")).collect()
}

#[test]
#[ignore = "needs root and packages"]
fn every_verb_of_pcs_and_crm_is_in_the_manual() {
    let mut ask = Command::new("/usr/bin/python3");
    let modules = format!("{UNPACKED}/pcs/usr/lib/python3/dist-packages");
    let told = ask.env("PYTHONPATH", modules).args(["-c", COMPLETED]).output().unwrap();
    let text = String::from_utf8(told.stdout).unwrap();
    let pair = |line: &str, sign| {
        let (noun, verb) = line.split_once(sign)?;
        Some((noun.to_owned(), verb.to_owned()))
    };
    let pcs: Vec<_> = text.lines().filter_map(|line| pair(line, ' ')).collect();
    assert!(pcs.len() > 100, "{}", String::from_utf8_lossy(&told.stderr));

    // The crmsh manual has an anchor for each verb and each noun.
    let text = std::fs::read_to_string(format!("{UNPACKED}/crmsh/usr/share/crmsh/crm.8.adoc"));
    let text = text.unwrap();
    let anchors = text.lines().filter_map(|line| line.strip_prefix("[[cmdhelp_"));
    let anchors = anchors.filter_map(|rest| rest.split([',', ']']).next());
    let anchors = anchors.filter(|anchor| !anchor.starts_with("root_"));
    let crm: Vec<_> = anchors.filter_map(|anchor| pair(anchor, '_')).collect();
    assert!(crm.len() > 100);

    let lacking = [missing(1, "pcs", &pcs), missing(2, "crm", &crm)].concat();
    assert!(lacking.is_empty(), "verbs.md does not say what to do instead of {lacking:?}");
}

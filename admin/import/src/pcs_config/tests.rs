//! `tests/pcs` contains a CIB and the corresponding output of `pcs -f shop.xml --corosync_conf FILE config`.
//! The files are named after the pcs version; `narrow` is for an 80-column terminal.

use std::fs;
use std::path::Path;

use admin_ops::writing::preview::schema_problems;
use cib_xml::{Doc, Node, NodeId, Style};

use crate::state::ImportState;

fn read(text: &str) -> anyhow::Result<ImportState> {
    let mut found = ImportState::without_cluster();
    super::read(&mut found, text)?;
    found.order_warnings();
    Ok(found)
}

fn file(name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/pcs");
    fs::read_to_string(directory.join(name)).unwrap()
}

/// Flattens an element to one line per attribute and child. Order is kept only where significant.
fn lines(node: Node<'_>) -> Vec<String> {
    let mut attributes: Vec<String> = node.attrs().map(|(n, v)| format!("{n}={v}")).collect();
    attributes.sort();
    let mut inner: Vec<Vec<String>> = node.children().map(lines).collect();
    if !["resources", "group", "resource_set"].contains(&node.name()) {
        inner.sort();
    }
    let inner = inner.concat().into_iter().map(|line| format!("  {line}"));
    [format!("{} {}", node.name(), attributes.join(" "))].into_iter().chain(inner).collect()
}

/// Imports the text; returns the XML and the warnings.
fn xml(text: &str) -> (String, Vec<String>) {
    let found = read(text).unwrap();
    (found.with_properties().unwrap().root().to_xml(Style::Compact), found.notes)
}

#[track_caller]
fn gives(text: &str, parts: &[&str]) {
    let (xml, notes) = xml(text);
    assert!(notes.is_empty(), "{notes:?}");
    for part in parts {
        assert!(xml.contains(part), "no {part} in {xml}");
    }
}

/// The error for a text from which nothing can be imported.
#[track_caller]
fn refused(text: &str) -> String {
    let (xml, notes) = xml(text);
    for element in ["<primitive", "<group", "<rsc_", "<alert", "<nvpair"] {
        assert!(!xml.contains(element), "{xml}");
    }
    notes.join("\n")
}

#[test]
fn pcs_output_reproduces_its_cib() {
    let mut wanted = Doc::parse(&file("shop.xml")).unwrap();
    // The cluster has its own nodes.
    let nodes = wanted.root().descendants().filter(|node| node.name() == "node").map(Node::id);
    let nodes: Vec<NodeId> = nodes.collect();
    nodes.into_iter().for_each(|node| wanted.detach(node));
    let wanted = lines(wanted.root().child("configuration").unwrap());

    for version in ["0.10.8", "0.11.5", "0.11.7", "0.11.7-narrow", "0.11.12"] {
        let found = read(&file(&format!("{version}.txt"))).unwrap();
        let cib = found.with_properties().unwrap();
        assert_eq!(schema_problems(&cib), [""; 0], "{version}");
        let got = lines(cib.root().child("configuration").unwrap());
        for (got, wanted) in got.iter().zip(&wanted) {
            assert_eq!(got, wanted, "{version}");
        }
        assert_eq!(got.len(), wanted.len(), "{version}");

        assert_eq!(found.nodes, ["alpha", "beta", "alpha", "beta"], "{version}");
        let is_quorum =
            |note: &&String| note.contains("wait_for_all=1") || note.contains("witness");
        let (quorum, others): (Vec<&String>, Vec<&String>) =
            found.notes.iter().partition(|note| is_quorum(note));
        assert!(
            quorum[1].ends_with(
                "'systole quorum device add votes=1 model net algorithm=ffsplit \
                 host=witness.example.org heuristics \"exec_ping=/bin/ping -c 1 192.0.2.254\" mode=on'"
            ),
            "{quorum:?}"
        );
        // A line wrap may have replaced more than one space.
        let broken = if version.ends_with("narrow") { 2 } else { 0 };
        assert_eq!(others.len(), broken, "{others:?}");
    }
}

#[test]
fn parses_legacy_formats() {
    gives(
        "Resources:\n Resource: a (class=systemd type=x)\n\
         Location Constraints:\n  Resource: a\n    Enabled on: n (score:7) (role: Started) (id:l)\n\
         Fencing Levels:\n  Target: n.*\n    Level 1 - f,g\n\
         Resources Defaults:\n resource-stickiness: 100\n migration-threshold: 3\n\
         Operations Defaults:\n timeout=60s\n",
        &[
            "<rsc_location id=\"l\" score=\"7\" role=\"Started\" node=\"n\" rsc=\"a\"/>",
            "index=\"1\" devices=\"f,g\" target-pattern=\"n.*\"",
            "name=\"resource-stickiness\" value=\"100\"/><nvpair id=\"rsc_defaults-meta_attributes-migration",
            "<op_defaults><meta_attributes id=\"op_defaults-meta_attributes\"><nvpair",
        ],
    );
}

#[test]
fn accepts_partial_output() {
    gives(
        "Resource: a (class=ocf provider=heartbeat type=Dummy)\n  Utilization: a-utilization\n    cpu=2\n",
        &["<utilization id=\"a-utilization\"><nvpair id=\"a-utilization-cpu\""],
    );
    // Without ids, as 'pcs constraint config' prints them.
    gives(
        "Order Constraints:\n  start resource 'a' then start resource 'b'\n\
         Location Constraints:\n  resource pattern '^a|b$' avoids node 'n' with score 5\n  resource 'a'\n    \
         Rules:\n      Rule: score=5\n        Expression: defined x\n        Expression: defined y\n",
        &[
            "<rsc_order id=\"rsc_order-a-start-b-start\" first=\"a\"",
            "node=\"n\" score=\"-5\" rsc-pattern=\"^a|b$\"",
            "<rsc_location id=\"rsc_location-a\" rsc=\"a\"><rule id=\"rsc_location-a-rule\" score=\"5\"><expression",
            "id=\"rsc_location-a-rule-expression-2\"",
        ],
    );
}

#[test]
fn each_rule_gets_a_constraint() {
    gives(
        "Location Constraints:\n  Resource: a\n    Constraint: l\n      Rule: score=1 (id:r)\n        \
         Expression: defined x (id:e)\n      Rule: role=Master score=2 (id:s)\n        Expression: x eq a b (id:f)\n",
        &[
            "<rsc_location id=\"l\" rsc=\"a\"><rule id=\"r\" score=\"1\">",
            "<rsc_location id=\"l-1\" rsc=\"a\"><rule id=\"s\" role=\"Promoted\" score=\"2\">",
            "operation=\"eq\" value=\"a b\"",
        ],
    );
}

#[test]
fn quoting_matches_pcs() {
    let resource = "Resource: a (class=ocf provider=heartbeat type=Dummy)\n";
    gives(
        &format!(
            "{resource}  Attributes: a-instance_attributes\n    b='x \"y\" z'\n    c=\"it's \\\"y\\\" z\"\n    \
             d=\"e\"\n    f=\"g=\\\"\n"
        ),
        &[
            "name=\"b\" value=\"x &quot;y&quot; z\"",
            "name=\"c\" value=\"it's &quot;y&quot; z\"",
            "name=\"d\" value=\"&quot;e&quot;\"",
            "name=\"f\" value=\"g=\\\"",
        ],
    );
    let note = refused(&format!("{resource} Attributes: b=\"x \"y\" z\" c=1\n"));
    assert!(note.starts_with("line 1: 'Resource: a (class=… provider=… …'"), "{note}");
    assert!(note.contains("line 2: the value of b contains quotation marks"), "{note}");
}

#[test]
fn reports_incorrect_pcs_output() {
    let sets = "Order Set Constraints:\n  Set Constraint: o\n    Resource Set: s\n      Resources: 'a', 'b'\n";
    let (_, notes) = xml(sets);
    assert!(notes[0].starts_with("line 3: check the order of a b"), "{notes:?}");
    gives(
        &format!("{sets}      sequential=0\n"),
        &["<resource_set id=\"s\" sequential=\"false\">"],
    );
    gives(
        &sets.replace("'a', 'b'", "'b', 'a'"),
        &["<resource_ref id=\"b\"/><resource_ref id=\"a\"/>"],
    );

    let (_, notes) = xml("Bundle: b\n  Podman: image=i\n  Network: add-host=1\n");
    assert!(notes[0].contains("add-host=1 even if it is false; check the bundle b"), "{notes:?}");
}

#[test]
fn unsupported_input_is_reported_with_line_number() {
    let group = "Resources:\n  Group: g\n    Resource: a (class=systemd type=x)\n    Resource: b (template=t)\n";
    let note = refused(group);
    let expected = "line 2: 'Group: g …' is skipped: line 4: the resource has no agent";
    assert!(note.starts_with(expected), "{note}");
    let note = refused("Clone: c\n  Something: x\n");
    assert!(note.contains("line 2: 'Something' is not supported here"), "{note}");
    for text in [
        "[root@n ~]# pcs config\n",
        "Location Constraints:\n  Resource:\n    Enabled on:\n      Node: n (score:5) (id:l)\n",
        "Location Set Constraints:\n  Set Constraint: l\n    Resource Set: s\n",
        "Colocation Constraints:\n  a (id:c)\n",
        "Colocation Constraints:\n  resource 'a' with resource 'b' (id: c)\n    Lifetime:\n      Rule: x=1\n",
        "Alerts:\n  Alert: a\n",
        "Cluster Properties:\n x:\n",
        "Resources Defaults:\n  Meta Attrs: d\n    Rule: score=1 (id:r)\n      Expression: a is b (id:e)\n",
    ] {
        assert!(refused(text).starts_with("line "), "{text}");
    }
    let deep: String = (0..40).map(|depth| format!("{}X:\n", " ".repeat(depth))).collect();
    assert!(read(&deep).err().unwrap().to_string().contains("line 33 is nested too deeply"));
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

/// Cuts an output into its statements, each preceded by the heading of its section.
fn statements(text: &str) -> Vec<Vec<&str>> {
    let mut all: Vec<Vec<&str>> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        match all.last_mut() {
            Some(last) if indentation(line) > 0 => match last.get(1) {
                Some(first) if indentation(line) <= indentation(first) => {
                    let heading = last[0];
                    all.push(vec![heading, line]);
                }
                _ => last.push(line),
            },
            _ => all.push(vec![line]),
        }
    }
    all
}

/// Each variant of a line that has one more word, or is followed by one more line.
fn variants(line: &str) -> Vec<String> {
    let (indent, text) = line.split_at(indentation(line));
    let words: Vec<&str> = text.split(' ').collect();

    let mut all = Vec::new();
    for extra in ["zzz", "zzz=1", "(zzz)"] {
        for at in 0..=words.len() {
            let words = [&words[..at], &[extra], &words[at..]].concat();
            all.push(format!("{indent}{}", words.join(" ")));
        }
    }
    for extra in ["zzz", "zzz=1", "Zzz: zzz"] {
        all.push(format!("{line}\n{extra}"));
        for deeper in ["", " ", "    "] {
            all.push(format!("{line}\n{indent}{deeper}{extra}"));
        }
    }
    all
}

#[test]
fn no_word_or_line_is_dropped() {
    let outputs = [file("0.10.8.txt"), file("0.11.12.txt"), PCS_0_9.to_owned()];
    let mut dropped = Vec::new();
    for statement in tests_effort::sample(outputs.iter().flat_map(|output| statements(output))) {
        for (at, line) in statement.iter().enumerate() {
            for variant in variants(line) {
                let mut lines = statement.clone();
                lines[at] = &variant;

                // An error is a report too.
                let Ok(found) = read(&lines.join("\n")) else { continue };
                let Ok(cib) = found.with_properties() else { continue };

                let is_used = cib.to_compact_xml().contains("zzz")
                    || found.nodes.iter().any(|node| node.contains("zzz"));
                if !is_used && !found.notes.iter().any(|note| note.contains("is skipped")) {
                    dropped.push(variant);
                }
            }
        }
    }
    assert_eq!(dropped, [""; 0]);
}

#[test]
fn other_whitespace_gives_the_same_result() {
    for version in ["0.10.8", "0.11.12"] {
        let text = file(&format!("{version}.txt"));
        let (expected, expected_notes) = xml(&text);
        let indented = |with: &dyn Fn(usize) -> String| -> String {
            let line = |line: &str| format!("{}{}\n", with(indentation(line)), line.trim_start());
            text.lines().map(line).collect()
        };

        let error = super::read(
            &mut ImportState::without_cluster(),
            &indented(&|width| "\u{a0}".repeat(width)),
        );
        assert!(error.unwrap_err().to_string().contains("contains a non-breaking space"));

        for (name, changed) in [
            ("tabs", indented(&|width| "\t".repeat(width / 2) + &" ".repeat(width % 2))),
            ("tab stops", indented(&|width| "\t".repeat(width / 8) + &" ".repeat(width % 8))),
            ("doubled", indented(&|width| " ".repeat(2 * width))),
            ("block quote", indented(&|width| " ".repeat(4 + width)).trim_start().to_owned()),
            ("empty lines", text.replace('\n', "\n\n")),
            ("trailing blanks", text.replace('\n', " \t\r\n")),
        ] {
            let (got, notes) = xml(&changed);
            assert_eq!(notes.len(), expected_notes.len(), "{version}, {name}: {notes:#?}");
            assert_eq!(got, expected, "{version}, {name}");
        }
    }
}

#[test]
fn a_quoted_value_keeps_its_no_break_space() {
    gives(
        "Resource: a (class=systemd type=x)\n  Attributes: text=\"5\u{a0}kg each\"\n",
        &["value=\"5\u{a0}kg each\""],
    );
}

#[test]
fn lines_that_a_mail_has_wrapped_are_joined() {
    let (xml, notes) = xml(
        "Resources:\n Resource: a (class=ocf provider=heartbeat\ntype=Dummy)\n  Attributes: b=1\n\nc=2\n\
         --More--\n Resource: d (class=systemd type=x)\n\
         Colocation Constraints:\n  a with d\n(score:-INFINITY) (id:apart)\n",
    );
    for part in ["type=\"Dummy\"", "name=\"c\"", "<primitive id=\"d\"", "score=\"-INFINITY\""] {
        assert!(xml.contains(part), "no {part} in {xml}");
    }
    assert_eq!(
        notes,
        [
            "line 7: '--More-- …' is skipped: 'pcs config' has no such line",
            "line 3: the line is read as the rest of the previous one (also on lines 6, 11)",
        ]
    );
}

#[test]
fn a_prompt_does_not_hide_the_output_after_it() {
    let (xml, notes) =
        xml("[root@n ~]# pcs resource config\n Resource: a (class=systemd type=x)\n");
    assert!(xml.contains("<primitive id=\"a\""), "{xml}");
    assert_eq!(notes.len(), 1, "{notes:?}");
}

#[test]
fn text_without_indentation_is_refused() {
    let text = "Resources:\nResource: a (class=systemd type=x)\nAttributes: b=1\n";
    let error = read(text).err().unwrap().to_string();
    assert!(error.starts_with("line 3: 'Attributes' is not indented"), "{error}");
}

#[test]
fn repeated_blocks_are_all_kept() {
    gives(
        "Resource: a (class=systemd type=x)\n  Attributes: first\n    b=1\n  Attributes: second\n    b=2\n",
        &[
            "<instance_attributes id=\"first\"><nvpair",
            "<instance_attributes id=\"second\"><nvpair",
        ],
    );
    let note = refused("Resource: a (class=systemd type=x)\n Attributes: b=1 b=2\n");
    assert!(note.contains("b has two different values"), "{note}");
}

#[test]
fn skipped_constraints_are_reported_first() {
    let (_, notes) = xml(
        "Future Things:\n a\n b\nCluster Properties:\n dc-version: 1\nOrdering Constraints:\n  a before b\n",
    );
    assert!(notes[0].starts_with("line 7: ") && notes[0].contains("in which order"), "{notes:?}");
    assert!(notes[1].starts_with("line 1: ") && notes[1].ends_with("to line 3"), "{notes:?}");
    assert!(notes[2].ends_with("sets them automatically: dc-version"), "{notes:?}");
}

/// The forms that only pcs 0.9 prints.
const PCS_0_9: &str = "\
Resources:
 Master: both
  Meta Attrs: master-max=1 notify=true
  Resource: db (class=ocf provider=heartbeat type=pgsql)
   Operations: monitor interval=60s (db-monitor)
Fencing Levels:
 Node: alpha
  Level 1 - bmc
Location Constraints:
  Resource: both
    Enabled on: alpha (score:5) (id:home)
Ordering Constraints:
  promote both then start web (Optional) (id:db-first)
Colocation Constraints:
  web with both (INFINITY) (with-rsc-role:Master) (id:together)
";

#[test]
fn the_output_of_pcs_0_9_is_imported() {
    gives(
        PCS_0_9,
        &[
            "<clone id=\"both\">",
            "name=\"promotable\" value=\"true\"",
            "devices=\"bmc\" target=\"alpha\"",
            "id=\"db-first\" kind=\"Optional\"",
            "id=\"together\" score=\"INFINITY\" with-rsc-role=\"Promoted\"",
        ],
    );
}

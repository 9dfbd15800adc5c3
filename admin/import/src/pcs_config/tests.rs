//! `tests/pcs` contains a CIB and the corresponding output of `pcs -f shop.xml --corosync_conf FILE config`.
//! The files are named after the pcs version; `narrow` is for an 80-column terminal.

use std::fs;
use std::path::Path;

use admin_ops::change::schema_problems;
use cib_xml::{Doc, Node, NodeId, Style};

use crate::state::ImportState;

fn read(text: &str) -> anyhow::Result<ImportState> {
    let mut found = ImportState::without_cluster();
    super::read(&mut found, text).map(|()| found)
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

        assert_eq!(found.nodes, ["alpha", "beta"], "{version}");
        let is_quorum =
            |note: &&String| note.contains("wait_for_all=1") || note.contains("witness");
        let (quorum, others): (Vec<&String>, Vec<&String>) =
            found.notes.iter().partition(|note| is_quorum(note));
        assert!(
            quorum[1].ends_with(
                "'systole quorum device add votes=1 model net algorithm=ffsplit \
                 host=witness.example.org heuristics 'exec_ping=/bin/ping -c 1 192.0.2.254' mode=on'"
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
    assert!(note.starts_with("line 1: 'Resource: a (class=ocf provider=heartbeat …'"), "{note}");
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
    assert_eq!(note, "line 2: 'Group: g …' is skipped: line 4: the resource has no agent");
    let note = refused("Clone: c\n  Something: x\n");
    assert!(note.ends_with("line 2: 'Something' is not supported here"), "{note}");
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
    let deep: String = (0..40).map(|depth| format!("{}x\n", " ".repeat(depth))).collect();
    assert!(read(&deep).err().unwrap().to_string().contains("line 33 is nested too deeply"));
}

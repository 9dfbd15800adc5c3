//! Round-trip tests for the configuration text format.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;

use admin_ops::syntax::text;
use admin_ops::writing::preview::differences;
use cib_xml::Doc;

/// A configuration with everything that entries can express.
const EVERYTHING: &str = include_str!("everything.txt");

fn nodes() -> Doc {
    let mut doc = cib_store::empty_cib();
    let nodes = doc.root().child("configuration").unwrap().child("nodes").unwrap().id();
    for (id, name) in [("1", "alpha"), ("2", "beta")] {
        let node = doc.append_element(nodes, "node");
        doc.set_attr(node, "id", id);
        doc.set_attr(node, "uname", name);
    }
    doc
}

#[track_caller]
fn refused(text: &str, reason: &str) {
    let error = format!("{:#}", text::parse(&nodes(), text).unwrap_err());
    assert!(error.contains(reason), "{error}");
}

#[test]
fn all_entries_round_trip() {
    let cib = text::parse(&nodes(), EVERYTHING).unwrap();
    let wrong = admin_ops::writing::preview::schema_problems(&cib);
    assert!(wrong.is_empty(), "{wrong:#?}");
    let text = text::print(&cib);
    text.lines().zip(EVERYTHING.lines()).for_each(|(found, expected)| assert_eq!(found, expected));
    assert_eq!(text, EVERYTHING);
    assert!(!EVERYTHING.contains("xml "));
}

#[test]
#[ignore = "needs the conformance suites"]
fn a_text_that_was_not_edited_changes_nothing() {
    let beside =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/conformance/scheduler/xml");
    let directory = std::env::var_os("SCHEDULER_INPUTS").map_or(beside, Into::into);
    let files = fs::read_dir(directory).expect("the conformance suites are beside the repository");
    let (mut entries, mut as_xml) = (0, 0);
    for file in files {
        let file = file.unwrap().path();
        let Ok(cib) = Doc::parse(&fs::read_to_string(&file).unwrap()) else { continue };
        let text = text::print(&cib);
        let after = text::parse(&cib, &text)
            .unwrap_or_else(|e| panic!("{}: {e:#}\n{text}", file.display()));
        let found = differences(&cib, &after);
        assert!(found.is_empty(), "{}: {found:#?}\n{text}", file.display());
        entries += text.lines().filter(|line| !line.starts_with(' ') && !line.is_empty()).count();
        as_xml += text.lines().filter(|line| line.starts_with("xml ")).count();
    }
    println!("{as_xml} of {entries} entries are XML");
    assert!(as_xml * 10 < entries, "{as_xml} of {entries}");
}

#[test]
fn rejects_partial_configuration() {
    refused("", "the input defines no nodes");
    refused("primitive a ocf:t:x", "the input defines no nodes");
}

#[test]
fn wrapped_line_never_starts_with_hash() {
    for length in 1..100 {
        let conditions = vec![format!("#uname ne {}", "n".repeat(length)); 9].join(" or ");
        let text =
            format!("node alpha\nprimitive a ocf:t:x\nlocation l a rule score=1 {conditions}");
        let cib = text::parse(&nodes(), &text).unwrap();
        let again = text::parse(&cib, &text::print(&cib)).unwrap();
        assert_eq!(differences(&cib, &again), [""; 0], "{}", text::print(&cib));
    }
    assert_eq!(text::words_of("#uname eq 'a b'").unwrap(), ["#uname", "eq", "a b"]);
}

#[test]
fn edit_preserves_ids() {
    let cib = r#"<cib validate-with="pacemaker-4.0" admin_epoch="0" epoch="1" num_updates="0">
        <configuration><crm_config><cluster_property_set id="mine"><nvpair id="p1"
        name="dc-version" value="1"/><nvpair id="p2" name="stonith-enabled" value="false"/>
        </cluster_property_set></crm_config><nodes/><resources><primitive id="a" class="ocf"
        provider="t" type="x"><operations><op id="o" name="monitor" interval="10s"/></operations>
        <instance_attributes id="i"><nvpair id="n" name="ip" value="1"/></instance_attributes>
        </primitive><primitive id="b" class="ocf" provider="t" type="x"/></resources><constraints/>
        </configuration><status/></cib>"#;
    let cib = Doc::parse(cib).unwrap();
    let before = text::print(&cib);
    assert!(!before.contains("dc-version"), "{before}");
    let text = before.replace("ip=1", "ip=2 mask=8").replace("interval=10s", "interval=5s");
    let text = format!("{text}group g b a\n");
    let changed = |text: &str| differences(&cib, &text::parse(&cib, text).unwrap());
    let found = changed(&text.replace("group g b a\n", ""));
    assert_eq!(
        found,
        [
            "~ primitive a: op monitor interval=5s (was 10s)",
            "~ primitive a: ip=2 (was 1)",
            "~ primitive a: mask=8",
        ]
    );
    assert!(changed(&text).iter().any(|line| line == "+ group g b a"), "{:?}", changed(&text));
}

#[test]
fn errors_include_line_number() {
    refused(
        "# comment
primitive a ocf:t:x

primitve b ocf:t:x",
        "line 4: unknown entry type 'primitve'",
    );
    refused("primitive a ocf:t:x op monitor itnerval=5s", "did you mean 'interval'?");
    refused(
        "location l a nod=alpha",
        "line 1: 'location' has no option 'nod'; did you mean 'node'?",
    );
    refused("primitive a ocf:t:x\nprimitive a ocf:t:y", "line 2: 'a' already exists");
    refused("group g a", "line 1: resource 'a' does not exist");
    refused("group g h\ngroup h g", "contains itself");
    refused("node gamma standby=on", "node 'gamma' does not exist");
    refused("primitive a ocf:t:x text='one\ntwo", "line 1: unterminated quoted string");
    refused("  op monitor", "line 1: the line is indented");
    refused("location l a rule pingd less 1", "'pingd less' is not a condition");
    refused("xml resources\n  <primitive", "invalid XML element");
}

//! The grammar against small configurations.

use cib_schema::{Schema, compare_names, upgrade, validate, validate_changed};
use cib_xml::{Doc, NodeId, patch};

fn cib(schema: &str, section: &str, content: &str) -> String {
    let part = |name: &str| {
        let content = match name {
            _ if name == section => content,
            "resources" => {
                r#"<group id="ab"><primitive id="a" class="systemd" type="x"/><primitive id="b" class="systemd" type="x"/></group>"#
            }
            _ => "",
        };
        format!("<{name}>{content}</{name}>")
    };
    let sections: String =
        ["crm_config", "nodes", "resources", "constraints"].into_iter().map(part).collect();
    format!(
        "<cib validate-with=\"{schema}\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\n\
         <configuration>\n{sections}\n</configuration>\n<status/></cib>"
    )
}

fn problems(schema: &str, section: &str, content: &str) -> String {
    let doc = Doc::parse(&cib(schema, section, content)).expect("the test is XML");
    validate(&doc).iter().map(|p| p.message.clone()).collect::<Vec<_>>().join("; ")
}

#[test]
fn good_configurations_pass() {
    let latest = "pacemaker-4.0";
    let primitive = r#"<primitive id="a" class="ocf" provider="systole" type="vip"><operations><op id="m" name="monitor" interval="10s" on-fail="restart"/></operations><meta_attributes id="am"><nvpair id="x" name="target-role" value="Stopped"/></meta_attributes></primitive>"#;
    for content in [
        primitive.to_string(),
        primitive.replace("<operations>", "<operations id-ref=\"am\">"),
        format!("<group id=\"g\">{primitive}</group>"),
        format!("<clone id=\"c\">{primitive}</clone>"),
        format!("<bundle id=\"b\"><podman image=\"i\" replicas=\"2\"/>{primitive}</bundle>"),
        "<!-- nothing -->".to_string(),
    ] {
        assert_eq!(problems(latest, "resources", &content), "", "{content}");
    }
    for content in [
        r#"<rsc_location id="l" rsc="a" node="n" score="INFINITY"/>"#,
        r#"<rsc_location id="l" rsc="a"><rule id="r" score="5"><expression id="e" attribute="x" operation="defined"/></rule></rsc_location>"#,
        r#"<rsc_colocation id="l" rsc="a" with-rsc="b" score="-5"/>"#,
        r#"<rsc_order id="o" kind="Optional"><resource_set id="s"><resource_ref id="a"/></resource_set></rsc_order>"#,
        r#"<rsc_ticket id="t" rsc="a" ticket="T" loss-policy="fence"/>"#,
    ] {
        assert_eq!(problems(latest, "constraints", content), "", "{content}");
    }
    assert_eq!(problems("none", "resources", "<anything/>"), "");
}

#[test]
fn problems_include_expected_values() {
    let check = |section: &str, content: &str, expect: &str| {
        assert_eq!(problems("pacemaker-4.0", section, content), expect, "{content}");
    };
    check(
        "resources",
        r#"<primitve id="a" class="systemd" type="x"/>"#,
        "<primitve> is not allowed in <resources> (did you mean primitive?)",
    );
    check(
        "resources",
        r#"<primitive id="1a" class="ocf" type="x" agnt="y"/>"#,
        "id=\"1a\": expected an id: a letter or underscore, then letters, digits, dots, dashes or \
         underscores; attribute agnt is not allowed here; attribute provider is missing (class ocf \
         needs one)",
    );
    check("resources", r#"<group id="g"/>"#, "needs <primitive>");
    check(
        "resources",
        r#"<template id="t" class="systemd" type="x"/><primitive id="a" template="t"/><primitive id="a" template="t"/>"#,
        "id \"a\" is already in use, see line 3",
    );
    check(
        "constraints",
        r#"<rsc_location id="l" rsc="a" score="INFINTY" node="n"/>"#,
        "score=\"INFINTY\": expected a score: an integer, INFINITY or -INFINITY",
    );
    check("constraints", r#"<rsc_location id="l" rsc="a"/>"#, "needs node and score, or <rule>");
    check(
        "constraints",
        r#"<rsc_order id="l" first="a" then="b" kind="Mandatry"/>"#,
        "kind=\"Mandatry\": expected Optional, Mandatory or Serialize (did you mean Mandatory?)",
    );
    check(
        "constraints",
        r#"<rsc_order id="o" first="aab" then="b"/>"#,
        "first=\"aab\" refers to an element that does not exist (did you mean ab?)",
    );
    check(
        "crm_config",
        r#"<cluster_property_set id="s"><nvpair id="n" name="x"/></cluster_property_set>"#,
        "attribute value is missing",
    );
}

#[test]
fn old_schemas_allow_removed_features() {
    let master = r#"<master id="m"><primitive id="p" class="upstart" type="x"/></master>"#;
    assert_eq!(problems("pacemaker-3.10", "resources", master), "");
    assert_ne!(problems("pacemaker-4.0", "resources", master), "");
    assert_ne!(problems("pacemaker-9.9", "resources", ""), "");
}

#[test]
fn schemas_are_ordered_and_upgraded_in_sequence() {
    assert!(compare_names("pacemaker-2.10", "pacemaker-2.9").is_gt());
    assert!(compare_names("none", "pacemaker-4.0").is_gt());
    assert!(compare_names("nonsense", "pacemaker-1.0").is_lt());
    assert_eq!(Schema::named("pacemaker-3.10").unwrap().next(), Some(Schema::LATEST));
    let mut doc = Doc::parse(&cib("pacemaker-1.2", "nodes", "")).unwrap();
    assert_eq!(upgrade(&mut doc, Some("pacemaker-3.5")), Ok(true));
    assert_eq!(doc.root().attr("validate-with"), Some("pacemaker-3.5"));
    assert_eq!(upgrade(&mut doc, None), Ok(true));
    assert_eq!(doc.root().attr("validate-with"), Some("pacemaker-4.0"));
    assert_eq!(upgrade(&mut doc, None), Ok(false));
}

const MANY: &str = r##"<cib validate-with="pacemaker-4.0" admin_epoch="0" epoch="1" num_updates="0">
<configuration><crm_config><cluster_property_set id="o"><nvpair id="o-1" name="no-quorum-policy"
value="stop"/></cluster_property_set></crm_config><nodes><node id="1" uname="n1"/></nodes><resources>
<primitive id="a" class="ocf" provider="p" type="t"><operations><op id="m" name="monitor"
interval="10s"/></operations><meta_attributes id="am"><nvpair id="x" name="target-role"
value="Stopped"/></meta_attributes></primitive><primitive id="b" class="systemd" type="u">
<operations id-ref="bo"/><meta_attributes id-ref="am"/></primitive><clone id="c"><primitive id="d"
class="systemd" type="v"><operations id="bo"/></primitive></clone></resources><constraints>
<rsc_location id="l1" rsc="a" node="n1" score="5"/><rsc_location id="l2" rsc="b"><rule id="r"
score="-INFINITY" boolean-op="and"><expression id="e" attribute="q" operation="defined"/>
<date_expression id="f" operation="lt" end="2030-01-01"/></rule></rsc_location><rsc_order id="s"
first="a" then="b" kind="Optional"/><rsc_colocation id="t" rsc="a" with-rsc="b" score="1"/>
</constraints></configuration><status><anything at="all"/></status></cib>"##;

#[test]
fn incremental_attribute_validation_matches_full() {
    let mut doc = Doc::parse(MANY).expect("the test is XML");
    assert_eq!(validate(&doc), []);
    let attributes = "id id-ref name value rsc node score kind class provider type operation end \
        start validate-with epoch first then with-rsc uname interval attribute boolean-op role \
        nonsense at";
    let elements: Vec<NodeId> = doc.root().descendants().map(|node| node.id()).collect();
    let elements: Vec<NodeId> = [doc.root_id()].into_iter().chain(elements).collect();
    let (mut local, mut wrong) = (0, 0);
    for element in elements {
        if doc.node(element).name().is_empty() {
            continue;
        }
        for name in attributes.split_whitespace() {
            for value in [None, Some(""), Some("a"), Some("INFINITY"), Some("7"), Some("ocf")] {
                doc.begin();
                match value {
                    Some(value) => doc.set_attr(element, name, value),
                    None => drop(doc.remove_attr(element, name)),
                }
                let changed = patch::pending_additions(&doc).expect("only an attribute");
                let (problems, whole) = (validate_changed(&doc, &changed), validate(&doc));
                assert_eq!(problems, whole, "{name} of {}", cib_xml::path_of(doc.node(element)));
                local += 1;
                wrong += usize::from(!whole.is_empty());
                doc.rollback();
            }
        }
    }
    assert!(local > 3000 && wrong > 1000 && wrong < local, "{wrong} of {local}");
}

#[test]
fn incremental_element_validation_matches_full() {
    let mut doc = Doc::parse(MANY).expect("the test is XML");
    // Copies of all elements, with the same ids and with new ones, and some that are new.
    let elements: Vec<NodeId> = doc.root().descendants().map(|node| node.id()).collect();
    let more = [
        "<nvpair id=\"new\" name=\"a\" value=\"b\"/>",
        "<nvpair id-ref=\"x\"/>",
        "<nvpair id-ref=\"nothing\"/>",
        "<rsc_order id=\"new\" first=\"a\" then=\"d\"/>",
        "<rsc_order id=\"new\" first=\"a\" then=\"new\"/>",
        "<rsc_order id=\"new\" first=\"a\" then=\"1\"/>",
        "<primitive id=\"new\" class=\"systemd\" type=\"u\"><operations id-ref=\"new2\"/>\
         <meta_attributes id=\"new2\"/></primitive>",
        "<tags><tag id=\"new\"><obj_ref id=\"a\"/></tag></tags>",
    ];
    let copies = elements.iter().flat_map(|id| {
        let xml = doc.node(*id).to_xml(cib_xml::Style::Compact);
        let fresh = xml.replace("id=\"", "id=\"new-").replace("<node id=\"new-", "<node id=\"9");
        [xml, fresh]
    });
    let copies = copies.chain(more.map(str::to_owned));
    let new: Vec<Doc> = copies.filter_map(|xml| Doc::parse(&xml).ok()).collect();
    let (mut count, mut wrong) = (0, 0);
    for parent in [doc.root_id()].into_iter().chain(elements) {
        if doc.node(parent).name().is_empty() {
            continue;
        }
        for new in &new {
            doc.begin();
            doc.append_copy(parent, new.root());
            let added = patch::pending_additions(&doc).expect("only an addition");
            assert_eq!(added.nodes.len(), 1);
            let whole = validate(&doc);
            assert_eq!(validate_changed(&doc, &added), whole, "{:?}", new.root());
            count += 1;
            wrong += usize::from(!whole.is_empty());
            doc.rollback();
        }
    }
    assert!(count > 1500 && count - wrong > 50, "{wrong} of {count}");
}

#[test]
fn detects_non_additive_changes() {
    let mut doc = Doc::parse(MANY).expect("the test is XML");
    let (op, primitive) =
        (doc.root().find_id("m").unwrap().id(), doc.root().find_id("a").unwrap().id());
    doc.begin();
    doc.detach(op);
    assert_eq!(patch::pending_additions(&doc), None);
    doc.attach(primitive, op, None);
    assert_eq!(patch::pending_additions(&doc), None);
    doc.rollback();
    doc.begin();
    doc.rename(op, "nvpair");
    assert_eq!(patch::pending_additions(&doc), None);
    doc.rollback();
}

/// Possible children for each element name; `#` is replaced by a new id.
const PIECES: [(&str, &str); 44] = [
    ("crm_config", "<cluster_property_set id='#' score='1'/>"),
    ("crm_config", "<cluster_property_set id-ref='o'/>"),
    ("cluster_property_set", "<nvpair id='#' name='x' value='y'/>"),
    ("cluster_property_set", "<nvpair id='#' name='remove-after-stop' value='true'/>"),
    ("nodes", "<node id='5' uname='#' type='normal'/>"),
    ("node", "<utilization id='#'><nvpair id='#-p' name='cpu' value='1'/></utilization>"),
    ("resources", "<primitive id='#' class='systemd' type='x'/>"),
    ("resources", "<primitive id='#' class='upstart' type='x'/>"),
    ("resources", "<primitive id='#' template='t'/>"),
    ("resources", "<template id='t' class='systemd' type='x'/>"),
    ("resources", "<group id='#'><primitive id='#-p' class='systemd' type='x'/></group>"),
    ("resources", "<master id='#'><primitive id='#-p' class='systemd' type='x'/></master>"),
    ("resources", "<bundle id='#'><podman image='i'/></bundle>"),
    ("resources", "<bundle id='#'><rkt image='i'/><network/></bundle>"),
    ("bundle", "<docker image='i'/>"),
    ("bundle", "<storage><storage-mapping id='#' source-dir='/a' target-dir='/b'/></storage>"),
    ("group", "<primitive id='#' class='systemd' type='x'/>"),
    ("clone", "<group id='#'><primitive id='#-p' class='systemd' type='x'/></group>"),
    ("clone", "<meta_attributes id='#'><nvpair id='#-p' name='x' value='y'/></meta_attributes>"),
    ("primitive", "<operations id-ref='bo'/>"),
    ("primitive", "<meta_attributes id-ref='am'/>"),
    ("primitive", "<instance_attributes id='#'><nvpair id-ref='x'/></instance_attributes>"),
    ("operations", "<op id='#' name='start' interval='0'/>"),
    (
        "op",
        "<meta_attributes id='#'><nvpair id='#-p' name='requires' value='x'/></meta_attributes>",
    ),
    ("meta_attributes", "<rule id='#'><op_expression id='#-e' name='start'/></rule>"),
    ("meta_attributes", "<nvpair id='#' name='isolation'/>"),
    ("rule", "<rule id-ref='r'/>"),
    ("rule", "<date_expression id='#' operation='in_range' start='2030-01-01'/>"),
    ("date_expression", "<duration id='#' hours='1'/>"),
    ("constraints", "<rsc_location id='#' rsc='b' node='n1' score='1'/>"),
    ("constraints", "<rsc_colocation id='#'><resource_set id-ref='set'/></rsc_colocation>"),
    ("constraints", "<rsc_ticket id='#' rsc='#' ticket='T'/>"),
    (
        "rsc_location",
        "<rule id='#'><expression id='#-e' attribute='a' operation='defined'/></rule>",
    ),
    ("rsc_location", "<lifetime><rule id-ref='r'/></lifetime>"),
    ("rsc_order", "<resource_set id='set'><resource_ref id='a'/></resource_set>"),
    ("resource_set", "<resource_ref id='b'/>"),
    ("configuration", "<tags><tag id='#'><obj_ref id='a'/></tag></tags>"),
    ("configuration", "<alerts><alert id='#' path='/a'/></alerts>"),
    ("alert", "<select><select_nodes/></select>"),
    ("configuration", "<acls><acl_role id='#'/></acls>"),
    ("acls", "<acl_user id='#'><anything id='a'/></acl_user>"),
    ("configuration", "<fencing-topology/>"),
    ("fencing-topology", "<fencing-level id='#' index='10' devices='a' target='n1'/>"),
    ("status", "<primitive id='a'/>"),
];

/// Makes a random change, usually a plausible one.
fn change(doc: &mut Doc, new_id: &str, random: &mut impl FnMut(usize) -> usize) {
    const NAMES: [&str; 8] =
        ["id", "id-ref", "score", "name", "value", "description", "rsc", "validate-with"];
    const VALUES: [&str; 7] = ["a", "am", "7", "-INFINITY", "isolation", "", "pacemaker-2.5"];
    let elements = doc.root().descendants().filter(|node| node.is_element());
    let elements: Vec<NodeId> = elements.map(|node| node.id()).collect();
    let any = elements[random(elements.len())];
    match random(16) {
        0 => doc.detach(any),
        // Move the element to the end.
        1 => {
            if let Some(parent) = doc.node(any).parent().map(|parent| parent.id()) {
                doc.detach(any);
                doc.attach(parent, any, None);
            }
        }
        2 => _ = doc.append_comment(any, "a"),
        3 => _ = doc.append_text(any, "a"),
        4 => _ = doc.remove_attr(any, NAMES[random(NAMES.len())]),
        5 | 6 => doc.set_attr(any, NAMES[random(NAMES.len())], VALUES[random(VALUES.len())]),
        _ => {
            let (name, xml) = PIECES[random(PIECES.len())];
            let fits = |id: &NodeId| doc.node(*id).name() == name;
            let fitting: Vec<NodeId> = elements.iter().copied().filter(fits).collect();
            let parent = if fitting.is_empty() { any } else { fitting[random(fitting.len())] };
            let piece = Doc::parse(&xml.replace('#', new_id)).expect("the test is XML");
            doc.append_copy(parent, piece.root());
        }
    }
}

/// Valid changes are kept, so later changes apply to a different document.
#[test]
fn incremental_validation_matches_full_for_every_schema() {
    let mut state = 0u64;
    let mut random = |below: usize| {
        state = state.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
        (state >> 33) as usize % below
    };
    let (mut good, mut wrong) = (0, 0);
    for schema in std::iter::successors(Some(Schema::FIRST), |schema| schema.next()) {
        let name = schema.to_string();
        let mut doc = Doc::parse(&MANY.replace("pacemaker-4.0", &name)).expect("the test is XML");
        assert_eq!(validate(&doc), [], "{name}");
        for step in 0..100 {
            doc.begin();
            for number in 0..=random(3) {
                change(&mut doc, &format!("new-{step}-{number}"), &mut random);
            }
            let whole = validate(&doc);
            // A removal triggers full validation, so there is nothing to compare.
            if let Some(changed) = patch::pending_additions(&doc) {
                assert_eq!(validate_changed(&doc, &changed), whole, "{name}, step {step}");
                good += usize::from(whole.is_empty());
                wrong += usize::from(!whole.is_empty());
            }
            if whole.is_empty() && doc.root().attr("validate-with") == Some(&*name) {
                drop(doc.commit());
            } else {
                doc.rollback();
            }
        }
    }
    assert!(good > 250 && wrong > 250, "{good} are valid, {wrong} are not");
}

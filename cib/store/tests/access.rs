//! Which elements users with ACLs may create, move and delete, whatever operation they use.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use cib_store::{Context, ErrorKind, Operation, Requester, Target, apply, unconfirmed};
use cib_xml::{Doc, Style};

const CIB: &str = "<cib validate-with='none' admin_epoch='0' epoch='1' num_updates='0'><configuration>\
    <crm_config><cluster_property_set id='options'><nvpair id='acl' name='enable-acl' value='true'/>\
    </cluster_property_set></crm_config><nodes><node id='1' uname='one'/></nodes><resources>\
    <primitive id='web' class='ocf'/><primitive id='old' class='ocf'><meta_attributes id='old-meta'/>\
    <meta_attributes id-ref='a'/><meta_attributes id-ref='b'/></primitive>\
    <group id='group'><primitive id='member' class='ocf'/></group></resources><constraints>\
    <rsc_order id='order'><resource_set id='set'><resource_ref id='old'/><resource_ref id='member'/>\
    </resource_set></rsc_order></constraints><acls><acl_role id='role'>PERMISSIONS</acl_role>\
    <acl_target id='ann'><role id='role'/></acl_target></acls></configuration>\
    <status><node_state id='1' uname='one'/></status></cib>";

const READ: &str = "<acl_permission id='read' kind='read' xpath='/cib'/>";
const TARGET_ROLE: &str = "xpath=\"//nvpair[@name='target-role']\"";
const STOPPED: &str = "<nvpair id='stopped' name='target-role' value='Stopped'/>";

const WEB: &str = "//primitive[@id='web']";
const ORDER: &str = "<rsc_order id='o'><resource_set id='s'><resource_ref id='old'/>\
    <resource_ref id='web'/></resource_set></rsc_order>";

/// Additions without any attribute but an id, each with its parent.
const MEANINGFUL: [(&str, &str); 17] = [
    ("//constraints", ORDER),
    (
        "//constraints",
        "<rsc_colocation id='c'><resource_set id='s'><resource_ref id='web'/></resource_set></rsc_colocation>",
    ),
    ("//rsc_order", "<resource_set id='s'><resource_ref id='web'/></resource_set>"),
    ("//resource_set", "<resource_ref id='web'/>"),
    ("//configuration", "<tags><tag id='t'><obj_ref id='web'/></tag></tags>"),
    ("//configuration", "<alerts><alert id='a'><select><select_nodes/></select></alert></alerts>"),
    ("//resources", "<group id='g'/>"),
    ("//resources", "<clone id='c'/>"),
    ("//nodes", "<node id='web'/>"),
    ("//crm_config", "<cluster_property_set id='systole-unconfirmed'/>"),
    ("//crm_config", "<cluster_property_set id='more'/>"),
    ("//meta_attributes[@id='old-meta']", "<rule id='r'/>"),
    ("//meta_attributes[@id='old-meta']", "<nvpair id='n'/>"),
    ("//status", "<node_state id='2'/>"),
    ("//status", "<tickets><ticket_state id='web'/></tickets>"),
    ("//node_state", "<lrm id='1'><lrm_resources><lrm_resource id='web'/></lrm_resources></lrm>"),
    (
        "//node_state",
        "<transient_attributes id='1'><instance_attributes id='i'/></transient_attributes>",
    ),
];

const EMPTY_WRAPPERS: [(&str, &str); 7] = [
    (WEB, "<meta_attributes id='m'/>"),
    (WEB, "<instance_attributes id='i'/>"),
    (WEB, "<operations/>"),
    ("//node", "<utilization id='u'/>"),
    ("//configuration", "<tags/>"),
    ("//configuration", "<fencing-topology/>"),
    ("//configuration", "<rsc_defaults><meta_attributes id='m'/></rsc_defaults>"),
];

fn cib_with(permissions: &str) -> Doc {
    Doc::parse(&CIB.replace("PERMISSIONS", permissions)).unwrap()
}

/// A CIB that the user may read, and in which the user may write what `selection` selects.
fn writable(selection: &str) -> Doc {
    cib_with(&format!("{READ}<acl_permission id='write' kind='write' {selection}/>"))
}

fn text(cib: &Doc) -> String {
    cib.root().to_xml(Style::Compact)
}

fn ann() -> Requester {
    Requester { user: "ann".into(), ..Requester::default() }
}

/// Returns whether the operation has changed the CIB.
fn attempt(cib: &Doc, operation: &Operation, context: &Context<'_>) -> Result<bool, ErrorKind> {
    let mut after = cib.clone();
    let result = apply(&mut after, operation, context);
    let has_changed = text(&after) != text(cib);
    assert!(result.is_ok() || !has_changed, "{operation:?}");
    result.map(|_| has_changed).map_err(|error| error.kind)
}

fn create(parent: &str, xml: &str) -> Operation {
    Operation::Create { target: Target::XPath(parent.into()), xml: xml.into() }
}

/// The operations that have the same result as `operation`.
fn equivalents(cib: &Doc, operation: Operation) -> Vec<Operation> {
    let mut after = cib.clone();
    apply(&mut after, &operation, &Context::of(&Requester::default())).unwrap();
    for counter in ["epoch", "num_updates"] {
        after.set_attr(after.root_id(), counter, cib.root().attr(counter).unwrap());
    }

    vec![
        Operation::Replace { target: Target::Whole, xml: text(&after) },
        Operation::Patch { xml: unconfirmed::patchset(cib, &after) },
        Operation::Transaction(vec![operation.clone()]),
        operation,
    ]
}

#[track_caller]
fn assert_result(cib: &Doc, parent: &str, xml: &str, expected: Result<bool, ErrorKind>) {
    for operation in equivalents(cib, create(parent, xml)) {
        assert_eq!(attempt(cib, &operation, &Context::of(&ann())), expected, "{operation:?}");
    }
}

/// Replaces the whole CIB by one in which `from` reads `to`.
fn edit(cib: &Doc, from: &str, to: &str) -> Result<bool, ErrorKind> {
    let from = from.replace('\'', "\"");
    assert!(text(cib).contains(&from), "{from}");

    let operation = Operation::Replace { target: Target::Whole, xml: text(cib).replace(&from, to) };
    attempt(cib, &operation, &Context::of(&ann()))
}

#[test]
fn a_reader_creates_nothing() {
    for (parent, xml) in MEANINGFUL.into_iter().chain(EMPTY_WRAPPERS) {
        assert_result(&cib_with(READ), parent, xml, Err(ErrorKind::Denied));
    }
}

#[test]
fn a_user_without_a_role_creates_nothing() {
    let section = |name: &str| Target::Section(name.into());
    let modify = |name: &str, xml: &str| Operation::Modify {
        target: section(name),
        xml: xml.into(),
        allow_create: true,
        score: false,
    };

    for operation in [
        Operation::Create { target: section("constraints"), xml: ORDER.into() },
        modify("constraints", ORDER),
        modify("tags", "<tags/>"),
        modify("status", "<node_state id='2'/>"),
    ] {
        let result = attempt(&cib_with(""), &operation, &Context::of(&ann()));
        assert_eq!(result, Err(ErrorKind::Denied), "{operation:?}");
    }
}

#[test]
fn a_reader_moves_deletes_and_annotates_nothing() {
    for (from, to) in [
        (
            "<resource_ref id='old'/><resource_ref id='member'/>",
            "<resource_ref id='member'/><resource_ref id='old'/>",
        ),
        ("<resource_ref id='old'/>", ""),
        ("<meta_attributes id='old-meta'/>", ""),
        ("<constraints>", "<constraints><!-- remark -->"),
        ("<constraints>", "<constraints>text"),
        ("<role id='role'/>", "<role id='role'/><role id='other'/>"),
    ] {
        assert_eq!(edit(&cib_with(READ), from, to), Err(ErrorKind::Denied), "{from} to {to}");
    }
}

#[test]
fn a_replacement_by_the_same_content_is_no_change_for_a_reader() {
    let cib = cib_with(READ);
    assert_eq!(edit(&cib, "id='web' class='ocf'", "class='ocf' id='web'"), Ok(false));

    let xml = "<nodes><node id='1' uname='one'/></nodes>".to_owned();
    let replace = Operation::Replace { target: Target::Section("nodes".into()), xml };
    assert_eq!(attempt(&cib, &replace, &Context::of(&ann())), Ok(false));
}

#[test]
fn other_write_permissions_do_not_cover_elements_with_only_an_id() {
    for selection in [TARGET_ROLE, "reference='web'"] {
        for (parent, xml) in MEANINGFUL {
            assert_result(&writable(selection), parent, xml, Err(ErrorKind::Denied));
        }
    }
}

#[test]
fn a_writer_creates_the_wrappers_that_tools_add() {
    let cib = writable(TARGET_ROLE);
    for (parent, xml) in EMPTY_WRAPPERS {
        assert_result(&cib, parent, xml, Ok(true));
    }

    for (parent, wrappers) in [
        (WEB, "<meta_attributes id='m'>PAIR</meta_attributes>"),
        ("//crm_config", "<cluster_property_set id='more'>PAIR</cluster_property_set>"),
        (
            "//configuration",
            "<rsc_defaults><meta_attributes id='m'>PAIR</meta_attributes></rsc_defaults>",
        ),
        (
            "//node_state",
            "<transient_attributes id='1'><instance_attributes id='i'>PAIR</instance_attributes></transient_attributes>",
        ),
    ] {
        assert_result(&cib, parent, &wrappers.replace("PAIR", STOPPED), Ok(true));
    }

    let monitor = "<operations><op id='monitor' name='monitor' interval='5s'/></operations>";
    assert_result(&writable("object-type='op'"), WEB, monitor, Ok(true));
}

#[test]
fn an_ancestor_or_sibling_of_a_writable_element_brings_no_meaning() {
    let denied = Err(ErrorKind::Denied);
    for (parent, xml) in [
        ("//resources", "<group id='g'><meta_attributes id='m'>PAIR</meta_attributes></group>"),
        (WEB, "<meta_attributes id='m'><rule id='r'/>PAIR</meta_attributes>"),
        (WEB, "<meta_attributes id='m' score='9'>PAIR</meta_attributes>"),
    ] {
        assert_result(&writable(TARGET_ROLE), parent, &xml.replace("PAIR", STOPPED), denied);
    }
    assert_result(&writable("object-type='resource_ref'"), "//constraints", ORDER, denied);

    let web = "<primitive id='web' class='ocf'/>";
    let clone = format!("<clone id='c'>{web}</clone>");
    assert_eq!(edit(&writable("object-type='primitive'"), web, &clone), denied);
    assert_eq!(edit(&writable("xpath='//resources'"), web, &clone), Ok(true));
    assert_result(&writable("object-type='rsc_order'"), "//constraints", ORDER, Ok(true));
}

#[test]
fn a_reference_covers_no_new_element_with_its_id() {
    let cib = writable("reference='web'");
    let target = "<acl_target id='web' name='ann'><role id='administrator'/></acl_target>";
    assert_result(&cib, "//acls", target, Err(ErrorKind::Denied));

    let parameter =
        "<instance_attributes id='i'><nvpair id='n' name='port' value='1'/></instance_attributes>";
    assert_result(&cib, WEB, parameter, Ok(true));
}

#[test]
fn a_new_element_does_not_make_its_parent_writable() {
    let cib = writable("xpath=\"//resource_set[resource_ref/@id='web']\"");
    assert_result(&cib, "//resource_set", "<resource_ref id='web'/>", Err(ErrorKind::Denied));
}

#[test]
fn siblings_without_an_id_are_told_apart() {
    let cib = writable("xpath=\"//meta_attributes[@id-ref='a']\"");
    assert_eq!(edit(&cib, "id-ref='a'", "id-ref='c'"), Ok(true));
    assert_eq!(edit(&cib, "id-ref='b'", "id-ref='c'"), Err(ErrorKind::Denied));
}

use cib_xml::Doc;
use crm_api::Info;

use super::read;
use crate::state::ImportState;
use crate::testing::{CLUSTER, Imported};

fn primitive(id: &str) -> String {
    format!("<primitive id='{id}' class='ocf' provider='x' type='y'/>")
}

/// The test cluster in the latest schema.
fn cluster() -> Doc {
    Doc::parse(&CLUSTER.replace("pacemaker-3.9", cib_schema::LATEST)).unwrap()
}

/// Imports a file, and checks that a second import changes nothing.
#[track_caller]
fn import(text: &str) -> Imported {
    let first = Imported::onto(&cluster(), read, text);
    assert_eq!(first.then(read, text).xml, first.xml, "the second import");
    first
}

#[track_caller]
fn refusal(text: &str) -> String {
    read(&mut ImportState::in_cluster(&cluster(), Info::default()), text).unwrap_err().to_string()
}

#[test]
fn every_shape_of_file_gives_the_same_result() {
    let mail = primitive("mail");
    let home = "<rsc_location id='mail-home' rsc='mail' node='beta' score='50'/>";
    let sections = format!("<resources>{mail}</resources>\n<constraints>{home}</constraints>");
    let expected = import(&format!("{mail}\n{home}"));
    expected.has(&["id='mail-home'", "id='solo'", "id='home'", "uname='alpha'"]).warns(&[]);

    let whole = |schema: &str| {
        format!(
            "<cib validate-with='{schema}' epoch='9'><configuration><crm_config/><nodes/>{sections}</configuration>\
             <status><node_state id='7'/></status></cib>"
        )
    };
    for text in [
        format!("{home}<!-- first -->{mail}"),
        format!("<?xml version='1.0'?>\n{mail}\n<?xml version='1.0'?>\n{home}\n"),
        sections.clone(),
        format!("<configuration>{sections}</configuration>"),
        whole("pacemaker-1.2"),
        whole("pacemaker-3.0"),
        whole("none"),
    ] {
        assert_eq!(import(&text).xml, expected.xml, "{text}");
    }
}

#[test]
fn the_own_cib_changes_nothing() {
    let own = cluster().to_compact_xml();
    assert_eq!(import(&own).warns(&[]).xml, own);
}

#[test]
fn members_that_the_file_does_not_name_stay() {
    let group = |members: &[&str]| {
        format!(
            "<group id='shop'>{}</group>",
            String::from_iter(members.iter().map(|id| primitive(id)))
        )
    };
    assert_eq!(import(&group(&["web"])).members(Some("shop")), ["files", "db", "web"]);
    assert_eq!(import(&group(&["ip", "files"])).members(Some("shop")), ["ip", "files", "db"]);
    assert_eq!(import(&primitive("files")).members(Some("shop")), ["files", "db"]);

    let joined = import(&group(&["solo"]));
    assert_eq!(joined.members(Some("shop")), ["files", "db", "solo"]);
    assert_eq!(joined.members(None), ["shop"]);

    for text in [primitive("files") + &group(&["web"]), group(&["web"]) + &primitive("files")] {
        let left = import(&text);
        assert_eq!(left.members(Some("shop")), ["db", "web"]);
        assert_eq!(left.members(None), ["shop", "solo", "files"]);
    }
}

#[test]
fn a_member_stays_in_a_group_that_the_file_only_refers_to() {
    let group = format!("<group id='store'>{}{}</group>", primitive("files"), primitive("server"));
    let before = import(&group);

    for reference in [
        "<rsc_order id='o'><resource_set id='s'><resource_ref id='solo'/><resource_ref id='store'/>\
         </resource_set></rsc_order>",
        "<tag id='t'><obj_ref id='store'/></tag>",
        "<acl_target id='store'/>",
    ] {
        before.then(read, &format!("{}{reference}", primitive("server"))).has(&[&group]);
    }
}

#[test]
fn the_former_child_of_a_clone_stays() {
    let clone = |id: &str| format!("<clone id='all'>{}</clone>", primitive(id));
    let replaced = import(&clone("solo")).then(read, &clone("other"));
    assert_eq!(replaced.members(None), ["shop", "all", "solo"]);
}

#[test]
fn a_definition_replaces_the_old_one_and_names_what_that_loses() {
    let imported = import(&format!("\n  {}", primitive("db")));
    imported.lacks(&["geheim"]);
    assert_eq!(
        imported.notes,
        ["line 2, column 3: the new definition of db removes these existing settings: password"]
    );
}

#[test]
fn options_and_node_attributes_are_merged() {
    let first = import(
        "<cluster_property_set id='o'><nvpair id='option-1' name='stonith-enabled' value='false'/>
           <nvpair id='option-2' name='dc-version' value='1'/></cluster_property_set>
         <rsc_defaults><meta_attributes id='theirs'><nvpair id='s' name='resource-stickiness' value='100'/>
           </meta_attributes></rsc_defaults>
         <node id='77' uname='beta' type='normal'><utilization id='u'><nvpair id='c' name='cpu' value='2'/>
           </utilization></node>
         <node id='78' uname='stranger'/>",
    );
    first
        .has(&[
            "id='own-s' name='resource-stickiness' value='100'",
            "<node id='2' uname='beta'><utilization",
        ])
        .lacks(&["theirs", "dc-version", "stranger"]);
    assert!(
        first.notes.concat().contains("line 7, column 10: this node is skipped"),
        "{:?}",
        first.notes
    );

    let text = "<cluster_property_set id='o'><nvpair id='option-1' name='batch-limit' value='3'/>
                <nvpair id='f' name='fencing-enabled' value='true'/></cluster_property_set>";
    first
        .then(read, text)
        .has(&["name='stonith-enabled' value='true'", "name='batch-limit' value='3'"]);
}

#[test]
fn a_part_updates_the_one_with_its_id() {
    import("<nvpair id='db-password' name='password' value='new'/>")
        .has(&["value='new'"])
        .lacks(&["geheim"]);
}

#[test]
fn old_spellings_are_converted_although_they_refer_to_the_cluster() {
    let text = format!(
        "<master id='ms'>{}</master>\n\
         <rsc_colocation id='c' rsc='solo' with-rsc='ms' with-rsc-role='Master' score='INFINITY'/>",
        primitive("pg")
    );
    let imported = import(&text);
    imported.has(&[
        "<clone id='ms'>",
        "name='promotable' value='true'",
        "rsc='solo' with-rsc='ms'",
    ]);
    imported.lacks(&["<master", "stand-in"]);
    assert!(imported.notes[0].starts_with("line 1, column 1: <master"), "{:?}", imported.notes);

    let old = "<cib validate-with='pacemaker-1.2'><configuration><crm_config><cluster_property_set id='o'>\
               <nvpair id='d' name='default-resource-stickiness' value='7'/></cluster_property_set></crm_config>\
               </configuration></cib>";
    import(old).has(&["name='resource-stickiness' value='7'"]).lacks(&["default-resource"]);
}

#[test]
fn errors_name_the_place_in_the_file() {
    let mail = primitive("mail");
    let op = "<primitive id='p' class='lsb' type='y'><operations>\n  <op id='m' name='monitor' intervall='1'/>";
    for (text, expected) in [
        (
            format!("{mail}\n{op}</operations></primitive>"),
            "line 3, column 3: <op id=\"m\">: attribute intervall",
        ),
        (
            format!("<master id='ms'>\n{op}</operations></primitive></master>"),
            "line 3, column 3: <op",
        ),
        (
            format!("{mail}\n<!-- ü --><rsc_order id='o' first='mail' then='sol'/>"),
            "line 2, column 11: <rsc_order",
        ),
        (
            format!("{mail}\n {mail}"),
            "line 2, column 2: the id 'mail' is already used at line 1, column 1",
        ),
        (
            format!("\n{}", primitive("shop")),
            "line 2, column 1: the cluster already has <group id=\"shop\">",
        ),
        (format!("{mail}\n<group id='g'>"), "line 2, column 15: element <group> is not closed"),
        (format!("{mail}\n<group id='g'>\n</clone>"), "line 3, column 1: "),
        (format!("{mail}\n...\n"), "line 2: the text \"...\" is outside"),
        ("<resourcs/>".to_owned(), "line 1, column 1: <resourcs> is neither"),
        (
            "<op id='new' name='start' interval='0'/>".to_owned(),
            "line 1, column 1: the cluster has no <op",
        ),
        ("\n<primitive id='n' class='nagios' type='x'/>".to_owned(), "line 2, column 1: "),
        (
            format!("<group id='g'>{}\n{}</group>", primitive("files"), primitive("db")),
            "line 2, column 1: <prim",
        ),
    ] {
        let found = refusal(&text);
        assert!(found.starts_with(expected) && !found.contains("whole-file"), "{text}\n{found}");
    }
}

#[test]
fn an_edited_location_with_several_rules_replaces_all_its_parts() {
    let location = |rules: &[&str]| {
        let rule = |name: &&str| {
            format!(
                "<rule id='on-{name}' score='10'>\
                 <expression id='is-{name}' attribute='rack' operation='eq' value='{name}'/></rule>"
            )
        };
        let rules = String::from_iter(rules.iter().map(rule));
        format!("<rsc_location id='racks' rsc='solo'>{rules}</rsc_location>")
    };

    let versions: [&[&str]; 4] = [&["a", "b", "c"], &["c", "a"], &["a"], &["b", "a"]];
    for before in versions {
        for after in versions {
            let edited = import(&location(before)).then(read, &location(after));
            assert_eq!(edited.xml, import(&location(after)).xml, "{before:?} to {after:?}");
        }
    }
}

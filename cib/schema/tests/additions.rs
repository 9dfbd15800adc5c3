//! Tests for additions in later schemas. Each line of `additions.txt` has the first Pacemaker schema that
//! accepts an element, its section, and the element.

#![allow(clippy::unwrap_used)]

use cib_schema::{Schema, too_new, validate, validate_strictly};
use cib_xml::Doc;

fn cib(schema: Schema, section: &str, content: &str) -> Doc {
    let mut doc = Doc::parse(&format!(
        "<cib validate-with='{schema}' admin_epoch='0' epoch='1' num_updates='0'><configuration>\
         <crm_config/><nodes/><resources><primitive id='a' class='lsb' type='x'/>\
         <primitive id='b' class='lsb' type='x'/></resources><constraints/></configuration>\
         <status/></cib>"
    ))
    .unwrap();
    let configuration = doc.root().child("configuration").unwrap().id();
    let known = doc.node(configuration).child(section).map(|known| known.id());
    let section = known.unwrap_or_else(|| doc.append_element(configuration, section));
    let content = Doc::parse(&format!("<all>{content}</all>")).unwrap();
    content.root().children().for_each(|element| _ = doc.append_copy(section, element));
    doc
}

#[test]
fn schema_rejects_later_additions() {
    for line in include_str!("additions.txt").lines() {
        let (version, rest) = line.split_once(' ').unwrap();
        let (section, content) = rest.split_once(' ').unwrap();
        let mut schemas = std::iter::successors(Some(Schema::FIRST), |schema| schema.next());
        let accepts =
            |schema: &Schema| validate_strictly(&cib(*schema, section, content)).is_empty();
        assert_eq!(schemas.find(accepts), Schema::version(version), "{line}");
    }
}

#[test]
fn only_newly_added_constructs_are_rejected() {
    let schema = Schema::version("2.10").unwrap();
    let location = |id: &str, role: &str| {
        format!("<rsc_location id='{id}' rsc='a' node='n' score='1' role='{role}'/>")
    };
    let stored = location("stored", "Promoted");
    let before = cib(schema, "constraints", &stored);
    assert_eq!(validate(&before), []);
    let with = |role: &str| cib(schema, "constraints", &(stored.clone() + &location("new", role)));
    assert_eq!(too_new(&before, &with("Master")), None);
    let problem = too_new(&before, &with("Promoted")).unwrap().to_string();
    assert!(
        problem.contains("'new'") && problem.contains("needs the schema pacemaker-3.7"),
        "{problem}"
    );
}

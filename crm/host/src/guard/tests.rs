use std::sync::Arc;

use cib_model::Time;
use cib_xml::Doc;

use super::*;

fn unit(name: &str, inner: &str) -> String {
    format!("<primitive id='r-{name}' class='systemd' type='{name}'>{inner}</primitive>")
}

fn set(element: &str, name: &str, value: &str) -> String {
    format!("<{element} id='s'><nvpair id='p' name='{name}' value='{value}'/></{element}>")
}

fn model(resources: &str, rest: &str) -> Model {
    let xml = format!(
        "<cib><configuration>{rest}<resources>{resources}</resources></configuration><status/></cib>"
    );
    Model::from_doc(&Arc::new(Doc::parse(&xml).unwrap()), Time::from_epoch(0))
}

fn guarded(resources: &str, rest: &str) -> String {
    Vec::from_iter(Guards::of(&model(resources, rest), "a", None).guarded).join(" ")
}

#[test]
fn units_and_those_beside_stock_agents_are_guarded() {
    assert_eq!(guarded(&unit("web", ""), ""), "web.service");
    assert_eq!(guarded(&unit("job.timer", "").replace("systemd", "service"), ""), "job.timer");

    let redis = "<primitive id='r' class='ocf' provider='heartbeat' type='redis'/>";
    let expected = "redis-server.service redis.service";
    assert_eq!(guarded(&format!("<clone id='c'>{redis}</clone>"), ""), expected);
}

#[test]
fn a_host_keeps_what_it_needs() {
    let web = unit("web", "");
    let clone = |meta: &str| guarded(&format!("<clone id='c'>{meta}{web}</clone>"), "");
    assert_eq!(clone(""), "");
    assert_eq!(clone(&set("meta_attributes", "clone-max", "2")), "web.service");

    assert_eq!(guarded(&format!("<bundle id='b'><podman image='i'/>{web}</bundle>"), ""), "");
    for name in ["ssh", "ssh.socket", "getty@tty1", "multi-user.target", "../x"] {
        assert_eq!(guarded(&unit(name, ""), ""), "", "{name}");
    }
}

#[test]
fn maintenance_gives_a_unit_back() {
    let web = unit("web", "");
    for (name, value) in [("is-managed", "false"), ("maintenance", "true")] {
        let meta = set("meta_attributes", name, value);
        assert_eq!(guarded(&unit("web", &meta), ""), "");
        assert_eq!(guarded(&format!("<group id='g'>{meta}{web}</group>"), ""), "");
        assert_eq!(guarded(&web, &format!("<rsc_defaults>{meta}</rsc_defaults>")), "");
    }

    let option = set("cluster_property_set", "maintenance-mode", "true");
    assert_eq!(guarded(&web, &format!("<crm_config>{option}</crm_config>")), "");

    let attribute = set("instance_attributes", "maintenance", "on");
    let node = |name| format!("<nodes><node id='1' uname='{name}'>{attribute}</node></nodes>");
    assert_eq!(guarded(&web, &node("a")), "");
    assert_eq!(guarded(&web, &node("b")), "web.service");
    assert!(Guards::of(&model(&web, ""), "a", Some("true")).guarded.is_empty());
}

#[test]
fn only_a_later_member_of_its_group_follows_a_unit() {
    let [one, two, other] = ["one", "two", "other"].map(|name| unit(name, ""));
    let guards =
        Guards::of(&model(&format!("<group id='g'>{one}{two}</group>{other}"), ""), "a", None);

    assert!(guards.follows("two.service", "one.service"));
    assert!(!guards.follows("one.service", "two.service"));
    assert!(!guards.follows("other.service", "one.service"));
}

#[test]
fn a_part_starts_with_the_permit_of_any_owner_unless_it_is_a_resource() {
    let unmanaged = set("meta_attributes", "is-managed", "false");
    let units = ["alias", "a.timer", "b.timer", "own.socket"].map(|name| unit(name, ""));
    let resources = units.concat() + &unit("db@free", &unmanaged);
    let family = |name: &str, id: &str, parts: &[&str]| {
        let parts = parts.iter().map(|part| (*part).to_owned()).collect();
        (name.to_owned(), Family { id: id.to_owned(), parts })
    };
    let families = BTreeMap::from([
        family("alias.service", "db.service", &["db@.service", "own.socket", "ssh.socket"]),
        family("a.timer", "a.timer", &["job.service"]),
        family("b.timer", "b.timer", &["job.service"]),
    ]);

    let drop_ins = Guards::of(&model(&resources, ""), "a", None).drop_ins(&families);
    let shown = drop_ins.iter().map(|(unit, owners)| format!("{unit} {owners:?}"));
    assert_eq!(
        Vec::from_iter(shown),
        [
            r#"a.timer {"a.timer"}"#,
            r#"b.timer {"b.timer"}"#,
            r#"db.service {"alias.service"}"#,
            r#"db@.service {"alias.service"}"#,
            "db@free.service {}",
            r#"job.service {"a.timer", "b.timer"}"#,
            r#"own.socket {"own.socket"}"#,
        ]
    );
    assert!(files::text(&drop_ins["job.service"]).ends_with("/{a.timer,b.timer}\n"));
}

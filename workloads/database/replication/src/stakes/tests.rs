use super::*;
use crate::{Details, Position, Profile, Record, State};

/// Three nodes with PostgreSQL 18, whose primary `a` has this account.
fn database(stakes: Stakes) -> Database {
    let report = |state, stakes| Report {
        state,
        system: Some(String::new()),
        position: Some(Position { timeline: 1, offset: 100 }),
        details: Details { version: 18, stakes, ..Details::default() },
        ..Report::default()
    };
    let reports = [
        ("a".to_owned(), report(State::Primary, stakes)),
        ("b".to_owned(), report(State::Streaming, Stakes::default())),
        ("c".to_owned(), report(State::Streaming, Stakes::default())),
    ];
    let record = Record { primary: "a".to_owned(), timeline: 1, ..Record::default() };
    let parameter = |name: &str| (name == "slots").then_some("replica");
    Database::new("pg", 3, parameter, Some(record), reports.into())
}

fn examined() -> Stakes {
    Stakes { as_of: Some(100), ..Stakes::default() }
}

fn with_slot(slot: ConsumerSlot) -> Database {
    database(Stakes { slots: Listed::first(SLOTS_MAX, [slot]), ..examined() })
}

fn logical() -> ConsumerSlot {
    ConsumerSlot { name: "cdc".to_owned(), database: "my app".to_owned(), ..Default::default() }
}

fn report<'a>(database: &'a mut Database, node: &str) -> &'a mut Report {
    database.reports.get_mut(node).unwrap()
}

fn texts(database: &Database) -> String {
    Vec::from_iter(database.risks().iter().map(Problem::to_string)).join("\n")
}

#[test]
fn an_empty_account_is_no_risk_and_a_missing_one_is_unknown() {
    assert_eq!(database(examined()).risks(), []);

    let unknown = database(Stakes::default());
    assert_eq!(unknown.stakes(), None);
    assert_eq!(unknown.risks()[0].code, Code::FailoverUnchecked);
}

#[test]
fn a_slot_is_lost_with_the_successors_that_lack_its_copy() {
    let mut database = with_slot(logical());
    assert_eq!(database.lost_with(None).unwrap(), "the logical slot cdc");
    assert_eq!(database.slots_bound_to_primary(), ["cdc"]);

    let failover_slots = ["cdc".to_owned()].into();
    report(&mut database, "b").profile = Some(Profile { failover_slots, ..Profile::default() });
    assert_eq!(database.lost_with(None), None);
    assert_eq!(database.lost_with(Some("b")), None);
    assert!(database.lost_with(Some("c")).is_some());
    assert!(texts(&database).starts_with("With c as its primary, pg would lose the logical slot"));
}

#[test]
fn a_former_primarys_logical_slot_is_no_copy() {
    let mut database = with_slot(logical());
    report(&mut database, "b").details.stakes = report(&mut database, "a").details.stakes.clone();
    assert!(database.lost_with(Some("b")).is_some());
}

#[test]
fn the_remedy_for_a_slot_depends_on_its_kind_and_the_version() {
    let mut database = with_slot(logical());
    assert!(texts(&database).contains("has PostgreSQL copy it within seconds"));

    report(&mut database, "a").details.version = 15;
    assert!(texts(&database).contains("Upgrade to PostgreSQL 17"));

    let physical = with_slot(ConsumerSlot { is_physical: true, ..logical() });
    assert!(texts(&physical).contains("systole database set pg slots=replica,cdc"));
}

#[test]
fn exemptions_are_risks_of_a_failover_but_not_of_a_planned_move() {
    let name = |text: &str| Some(text.to_owned());
    let exemptions = [
        Exemption::Subscription { name: "\"Feed\"".to_owned(), database: "app".to_owned() },
        Exemption::Sessions { role: name("etl"), database: name("app") },
        Exemption::Sessions { role: None, database: name("app") },
        Exemption::Sessions { role: None, database: None },
    ];
    let exemptions = Listed::first(ITEMS_MAX, exemptions);
    let mut database = database(Stakes { exemptions, ..examined() });

    assert_eq!(database.lost_with(None), None);
    for remedy in [
        "ALTER SUBSCRIPTION \"Feed\" SET (synchronous_commit = on)",
        "ALTER ROLE etl IN DATABASE app RESET synchronous_commit",
        "ALTER DATABASE app RESET synchronous_commit",
        "ALTER ROLE ALL RESET synchronous_commit",
    ] {
        assert!(texts(&database).contains(remedy), "{remedy}");
    }

    database.durability = Durability::Async;
    assert_eq!(database.risks(), []);
}

#[test]
fn a_long_list_of_unlogged_tables_is_cut_off() {
    let table = |number| Table::Named { database: "app".to_owned(), name: format!("s.t{number}") };
    let unlogged = Listed::first(ITEMS_MAX, (0..1000).map(table));
    let database = database(Stakes { unlogged, ..examined() });

    assert_eq!(database.risks().len(), ITEMS_MAX + 1);
    assert!(texts(&database).contains("'ALTER TABLE s.t0 SET LOGGED' in the database app"));
    assert!(database.lost_with(Some("b")).unwrap().ends_with(" and more"));
}

#[test]
fn an_exemption_of_a_later_release_does_not_hide_the_report() {
    let text =
        r#"{"details":{"stakes":{"exemptions":{"items":[{"of":"new","x":1}],"has_more":false}}}}"#;
    let stakes = Report::decode(text).unwrap().details.stakes;
    assert_eq!(stakes.exemptions.items, [Exemption::Other]);
}

#[test]
fn a_primary_that_is_promoted_again_keeps_its_slots_but_not_its_unlogged_rows() {
    let mut database = with_slot(logical());
    assert_eq!(database.lost_by_promotion("a"), None);
    assert_eq!(database.lost_by_promotion("b").unwrap(), "the logical slot cdc");

    let table = Table::Unnamed { file: "base/5/7".to_owned() };
    report(&mut database, "a").details.stakes.unlogged = Listed::first(1, [table]);
    assert!(database.lost_by_promotion("a").unwrap().starts_with("the rows of"));
}

#[test]
fn a_name_that_would_not_survive_a_message_is_escaped_for_sql() {
    for (name, expected) in [
        ("public.plain", "public.plain"),
        (r#""A b"."c\""d""#, r#""A b"."c\""d""#),
        ("public.\"two\nlines\"", r#"public.U&"two\000Alines""#),
        (r#""it's"."a""|\""#, r#"U&"it\0027s".U&"a""\007C\005C""#),
    ] {
        assert_eq!(printable(name), expected);
    }
}

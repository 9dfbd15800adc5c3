//! What databases, volumes and applications need: the refusals, the problems, and whether their remedies work.

use application_workload::application::Definition;
use application_workload::application::history::{History, Revision};
use crm_procedures::edit;
use database_replication::MovedData;

use super::*;
use crate::configure::addition;

/// The addresses as all releases up to 0.5.0 have written them.
const ADDRESSES: &str = "primitive pg-address ocf:systole:vip ip=10.0.0.1 op monitor interval=5s
primitive pg-read-address ocf:systole:vip ip=10.0.0.2 op monitor interval=5s
location pg-nodes pgs resource-discovery=never rule score=-INFINITY #kind ne cluster
colocation pg-address-with-primary pg-address with pgs score=INFINITY with-rsc-role=Promoted
order pg-address-after-promotion pgs then pg-address symmetrical=false first-action=promote then-action=start
order pg-address-after-demotion pgs then pg-address symmetrical=false first-action=demote then-action=stop kind=Optional
colocation pg-read-address-with-instance pg-read-address with pgs score=INFINITY
location pg-read-address-on-replica pg-read-address rule score=100 defined master-pg
location pg-read-address-on-standby pg-read-address rule score=100 defined master-pg and master-pg lt:number 1000";

const VOLUME: &str = "primitive data-disk ocf:systole:volume volume=data minor=100 port=7788 size=1024M \
    'copies=node=n1,address=10.0.0.1,device=/dev/a,mark=a1 node=n2,address=10.0.0.2,device=/dev/b,mark=b2'
clone data-disk-clone data-disk
primitive data-drbd ocf:linbit:drbd drbd_resource=data
clone data-drbd-clone data-drbd meta promotable=true
primitive data ocf:heartbeat:Filesystem device=/dev/drbd100 directory=/srv/data fstype=ext4
colocation web-with-data web with data score=INFINITY";

const APPLICATION: &str =
    "bundle shop-db podman image=db storage source-dir=/srv/db target-dir=/data \
    params application=shop 'volumes=[{\"host\":{\"path\":\"/srv/db\",\"node\":\"n1\"}}]'
location app-shop-db.nodes shop-db rule score=-INFINITY #uname ne n1
order app-shop-db.after.web web then shop-db kind=Mandatory";

fn without(cib: &Doc, ids: &[&str]) -> Doc {
    let mut rest = cib.clone();
    for id in ids {
        let element = rest.root().child("configuration").unwrap().find_id(id).unwrap().id();
        crm_procedures::references::delete(&mut rest, element);
    }
    rest
}

fn with_parameter(cib: &Doc, id: &str, name: &str, value: &str) -> Doc {
    let change =
        edit::set_in_resource(edit::resource(cib, id).unwrap(), "instance_attributes", name, value);
    edit::after(cib, &change).unwrap()
}

fn refusals(before: &Doc, after: &Doc) -> String {
    let found = workloads_list::ALL.breaches(before, after);
    Vec::from_iter(found.iter().map(|breach| breach.finding.to_string())).join("\n")
}

fn unmet(cib: &Doc) -> Vec<Problem> {
    let mut problems = Status::of(&facts(cib.clone())).health.problems;
    problems.retain(|one| {
        ["address-misplaced", "constraint-missing", "setting-changed"].contains(&one.code.name())
    });
    problems
}

/// The CIB after the commands of a remedy.
fn remedied(cib: &Doc, problem: &Problem) -> Doc {
    let mut cib = cib.clone();
    for step in &problem.steps {
        let words = Vec::from_iter(step.command.iter().map(String::as_str));
        let next = match words[1..] {
            ["constraint", "delete", id] => without(&cib, &[id]),
            ["config", "add", kind, ..] => {
                edit::after(&cib, &addition::add(&cib, kind, &step.command[4..]).unwrap()).unwrap()
            }
            _ => panic!("{words:?}"),
        };
        assert_eq!(refusals(&cib, &next), "", "{words:?}");
        cib = next;
    }
    cib
}

fn database_with_addresses() -> Doc {
    settled(Doc::clone(&database(ADDRESSES).cib), &[], &[])
}

#[test]
fn a_database_of_an_earlier_release_is_complete_and_protected() {
    let cib = database_with_addresses();
    assert_eq!(unmet(&cib), []);

    // New databases no longer get the preference for a replica.
    for line in ADDRESSES.lines().skip(2).filter(|line| !line.contains("on-replica")) {
        let id = line.split(' ').nth(1).unwrap();
        assert!(refusals(&cib, &without(&cib, &[id])).contains(id), "{id}");
    }
    let weakened = replaced(
        &cib,
        "rsc=\"pg-address\" with-rsc=\"pgs\" score=\"INFINITY\"",
        "rsc=\"pg-address\" with-rsc=\"pgs\" score=\"5\"",
    );
    assert!(refusals(&cib, &weakened).contains("pg-address-with-primary"));

    let moved = refusals(&cib, &with_parameter(&cib, "pg", "data_dir", "/srv/pg"));
    assert!(
        moved.contains("from ~postgres/systole/pg/data to /srv/pg")
            && moved.contains("resource disable pgs")
    );
    let demoted =
        replaced(&cib, "name=\"promotable\" value=\"true\"", "name=\"promotable\" value=\"false\"");
    assert!(refusals(&cib, &demoted).contains("number of primaries"));
    assert_eq!((refusals(&demoted, &cib), unmet(&demoted).len()), (String::new(), 1));

    let mut by_default = cib.clone();
    let configuration = cib.root().child("configuration").unwrap().id();
    let defaults = by_default.append_with(configuration, "rsc_defaults", &[]);
    let set = by_default.append_with(defaults, "meta_attributes", &[("id", "defaults")]);
    by_default.append_with(
        set,
        "nvpair",
        &[("id", "two"), ("name", "promoted-max"), ("value", "2")],
    );
    assert!(refusals(&cib, &by_default).contains("number of primaries"));
}

#[test]
fn what_keeps_the_meaning_breaks_nothing() {
    let cib = database_with_addresses();
    let renamed = replaced(&cib, "pg-address-with-primary", "my-own-name");
    for after in [
        renamed,
        without(&cib, &["pg-address"]),
        without(&cib, &["pgs"]),
        with_parameter(&cib, "pg", "copies", "2"),
    ] {
        assert_eq!(refusals(&cib, &after), "");
        assert_eq!(unmet(&after), []);
    }
}

#[test]
fn an_address_away_from_its_primary_is_critical_until_the_remedy_is_followed() {
    let cib = database_with_addresses();
    let detached = without(&cib, &["pg-address-with-primary", "pg-address-after-promotion"]);
    let drifted = settled(with(&detached, "location away pg-address node=n2 score=100"), &[], &[]);
    let with_standby = replaced(
        &cib,
        "pg-address\" with-rsc=\"pgs\" score=\"INFINITY\" with-rsc-role=\"Promoted\"",
        "pg-address\" with-rsc=\"pgs\" score=\"INFINITY\" with-rsc-role=\"Unpromoted\"",
    );

    for (broken, severity) in [
        (detached, Severity::Warning),
        (drifted, Severity::Critical),
        (settled(with_standby, &[], &[]), Severity::Critical),
    ] {
        let [problem] = &unmet(&broken)[..] else { panic!("{:?}", unmet(&broken)) };
        assert_eq!(problem.severity, severity, "{problem}");
        assert_eq!(unmet(&settled(remedied(&broken, problem), &[], &[])), []);
    }
}

#[test]
fn data_in_the_former_directory_is_not_given_up() {
    let moved = MovedData { former: "/old".to_owned(), configured: "/new".to_owned() };
    let mut state = database("");
    for node in NODES {
        state = reported(state, node, |own| {
            *own = Report { awaits_data: true, ..Report::default() };
            own.details.moved_data = Some(moved.clone());
        });
    }

    let problems = Status::of(&state).health.problems;
    let text =
        problems.iter().find(|problem| problem.code.name() == "data-missing").unwrap().to_string();
    assert!(
        text.contains("/new") && text.contains("data_dir=/old") && !text.contains("initialize"),
        "{text}"
    );
}

#[test]
fn a_volume_gets_its_constraints_back_and_keeps_its_disks() {
    let bare = cluster(3, &format!("{WEB}{VOLUME}"));
    let [problem] = &unmet(&bare)[..] else { panic!("{:?}", unmet(&bare)) };
    let cib = remedied(&bare, problem);
    assert_eq!((problem.steps.len(), unmet(&cib)), (7, Vec::new()));

    for (after, expected) in [
        (without(&cib, &["data-drbd-clone-nodes"]), "data-drbd-clone-nodes"),
        (without(&cib, &["data-with-data-drbd-clone"]), "data-with-data-drbd-clone"),
        (without(&cib, &["web-with-data"]), "web-with-data"),
        (without(&cib, &["data-disk-clone"]), "systole volume delete data"),
        (with_parameter(&cib, "data-disk", "size", "2048M"), "systole volume resize data"),
        (replaced(&cib, "/dev/b", "/dev/c"), "systole volume replace data"),
        (with_parameter(&cib, "data", "directory", "/srv/other"), "from /srv/data to /srv/other"),
        (with_parameter(&without(&cib, &["web"]), "data", "directory", "/etc"), "would hide"),
        (with_parameter(&cib, "data", "device", "/dev/a"), "from /dev/drbd100 to /dev/a"),
        (with_parameter(&cib, "data-disk", "port", "22"), "from 7788 to 22"),
        (with_parameter(&cib, "data-disk", "minor", "101"), "from 100 to 101"),
    ] {
        assert!(
            refusals(&cib, &after).contains(expected),
            "{expected}: {}",
            refusals(&cib, &after)
        );
    }
    for after in [replaced(&cib, "10.0.0.2", "10.0.1.2"), without(&cib, &["web"])] {
        assert_eq!(refusals(&cib, &after), "");
    }
}

/// The CIB after a deployment of what it has.
fn deployed(cib: &Doc) -> Doc {
    let revision =
        Revision { number: 1, definition: Definition::of(cib, "shop", &[]), ..Revision::default() };
    let json = serde_json::to_string(&History { revisions: vec![revision], ..History::default() })
        .unwrap();

    let mut cib = cib.clone();
    let options = cib_model::section(cib.root(), "crm_config").unwrap().id();
    let block =
        cib.append_with(options, "cluster_property_set", &[("id", "systole-application-shop")]);
    cib.append_with(
        block,
        "nvpair",
        &[("id", "revisions"), ("name", "revisions"), ("value", &json)],
    );
    cib
}

#[test]
fn an_application_keeps_the_constraints_and_paths_of_its_deployment() {
    let imported = cluster(3, &format!("{WEB}{APPLICATION}"));
    let cib = deployed(&imported);
    let unpinned = |cib: &Doc| without(cib, &["app-shop-db.nodes", "app-shop-db.after.web"]);
    let moved = |cib: &Doc| replaced(cib, "source-dir=\"/srv/db\"", "source-dir=\"/srv/new\"");

    for cib in [&imported, &cib] {
        assert_eq!(unmet(cib), []);
        assert!(refusals(cib, &unpinned(cib)).contains("systole app deploy"));
        assert!(refusals(cib, &moved(cib)).contains("from /srv/db to /srv/new"));
        assert_eq!(refusals(cib, &without(cib, &["web"])), "");
    }

    let [problem] = &unmet(&unpinned(&cib))[..] else { panic!() };
    assert_eq!(unmet(&remedied(&unpinned(&cib), problem)), []);

    let text = unmet(&moved(&cib))[0].to_string();
    assert!(
        text.contains("/srv/db")
            && text.contains("/srv/new")
            && text.contains("rollback shop --to 1"),
        "{text}"
    );
    assert_eq!(refusals(&moved(&cib), &cib), "");

    let mut unmounted = cib.clone();
    let storage = cib.root().descendants().find(|one| one.name() == "storage").unwrap().id();
    unmounted.detach(storage);
    assert!(refusals(&cib, &unmounted).contains("from /srv/db to nothing"));
    let disowned = with_parameter(&cib, "shop-db", "application", "other");
    assert!(refusals(&cib, &disowned).contains("no longer be part of the application shop"));

    let mut imported_again = unpinned(&cib);
    History::note_import(&mut imported_again, "shop");
    assert_eq!(unmet(&imported_again), []);
}

/// The CIB in which a constraint has these attributes, and sets with those attributes and members.
fn with_sets(cib: &Doc, id: &str, attributes: &str, sets: &[(&str, &str)]) -> Doc {
    let element = cib.root().find_id(id).unwrap();
    let mut xml = format!("<{} id='{id}' {attributes}>", element.name());
    for (number, (attributes, members)) in sets.iter().enumerate() {
        xml += &format!("<resource_set id='{id}-{number}' {attributes}>");
        xml.extend(members.split(' ').map(|member| format!("<resource_ref id='{member}'/>")));
        xml += "</resource_set>";
    }
    xml += &format!("</{}>", element.name());
    replaced(cib, &element.to_xml(Style::Compact), &xml)
}

#[test]
fn a_colocation_with_sets_counts_for_what_the_scheduler_makes_of_it() {
    const ALWAYS: &str = "score='INFINITY'";
    const PRIMARY: (&str, &str) = ("role='Promoted'", "pgs");
    const ADDRESS: (&str, &str) = ("", "pg-address");

    let cib = database_with_addresses();
    for (attributes, sets, is_enough) in [
        (ALWAYS, vec![ADDRESS, PRIMARY], true),
        (ALWAYS, vec![("sequential='false'", "vip pg-address"), PRIMARY], true),
        (ALWAYS, vec![("", "vip pg-address"), PRIMARY], true),
        (ALWAYS, vec![ADDRESS, ("", "vip"), PRIMARY], true),
        (ALWAYS, vec![ADDRESS, ("", "pgs")], false),
        (ALWAYS, vec![PRIMARY, ADDRESS], false),
        (ALWAYS, vec![("", "pgs pg-address")], false),
        (ALWAYS, vec![("sequential='false' role='Promoted'", "pgs pg-address")], false),
        (ALWAYS, vec![("score='5'", "vip pg-address"), PRIMARY], false),
        ("score='100'", vec![ADDRESS, PRIMARY], false),
        ("score='-INFINITY'", vec![ADDRESS, PRIMARY], false),
    ] {
        let after = with_sets(&without(&cib, &["c"]), "pg-address-with-primary", attributes, &sets);
        assert_eq!(refusals(&cib, &after).is_empty(), is_enough, "{attributes} {sets:?}");

        let view = facts(after).view;
        let primary_of = |id: &str| {
            let mut binding =
                view.colocations.iter().filter(|one| one.score == cib_model::INFINITY);
            let own = binding.find(|one| *view.resources[one.dependent].id == *id)?;
            Some((&*view.resources[own.primary].id, own.primary_role))
        };
        let chain = std::iter::successors(primary_of("pg-address"), |(id, _)| primary_of(id));
        let is_tied = chain.take(3).any(|primary| primary == ("pgs", Role::Promoted));
        assert_eq!(is_tied, is_enough, "the scheduler, for {attributes} {sets:?}");
    }
}

#[test]
fn an_order_with_sets_needs_the_same_actions_and_direction() {
    const PROMOTION: (&str, &str) = ("action='promote'", "pgs");
    const START: (&str, &str) = ("action='start'", "pg-address");

    let cib = database_with_addresses();
    for (attributes, sets, is_enough) in [
        ("", vec![PROMOTION, START], true),
        ("", vec![PROMOTION, ("sequential='true'", "vip pg-address")], true),
        ("", vec![START, PROMOTION], false),
        ("", vec![("", "pgs pg-address")], false),
        ("", vec![("action='promote' require-all='false'", "pgs vip"), START], false),
        ("kind='Optional'", vec![PROMOTION, START], false),
    ] {
        let after = with_sets(&cib, "pg-address-after-promotion", attributes, &sets);
        assert_eq!(refusals(&cib, &after).is_empty(), is_enough, "{attributes} {sets:?}");
    }
}

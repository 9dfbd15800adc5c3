//! The data that a restored or applied configuration expects on the nodes. None of it is created again.

use std::collections::BTreeSet;

use application_workload::application::{Definition, bundles, image_volumes};
use cib_xml::Doc;
use common_text::command;
use crm_procedures::edit;
use database_workload::database::{has_record, record};
use database_workload::{creation, databases};

/// Closes the [orders to create](creation) the databases for which `has_existed` holds.
pub(crate) fn close_creation_orders(cib: &mut Doc, has_existed: impl Fn(&str) -> bool) {
    let ids = databases(cib).map(|(id, _)| id).filter(|id| has_existed(id));
    let closings = Vec::from_iter(ids.filter_map(|id| creation::close_order(cib, id)));
    if closings.is_empty() {
        return;
    }

    // The edit fails only on an invalid configuration, which is refused anyway.
    if let Ok(mut closed) = edit::after(cib, &edit::all(closings)) {
        cib_store::Version::of(cib).write(&mut closed);
        *cib = closed;
    }
}

/// Keeps `wanted` from creating a database that has existed, here or where `wanted` comes from. Release 0.4.0 has left
/// the order open, and a file that is applied repeatedly still has it.
pub(crate) fn keep_databases_uncreated(live: &Doc, wanted: &mut Doc) {
    let source = wanted.clone();
    close_creation_orders(wanted, |id| {
        creation::is_closed(live, id) || (has_record(&source, id) && !has_record(live, id))
    });
}

/// One line for each database, volume and service that `wanted` adds, and that needs existing data. Call this before
/// [`agent_state::keep`](crate::recovery::agent_state::keep), which discards what `wanted` knows about the databases.
pub fn describe(live: &Doc, wanted: &Doc) -> Vec<String> {
    let is_added = |id: &str| edit::resource(live, id).is_none();
    let mut lines = Vec::new();

    for (id, _) in databases(wanted).filter(|(id, _)| is_added(id)) {
        lines.extend(of_database(wanted, id));
    }

    for volume in volume_workload::resources::definitions(wanted) {
        if is_added(&volume.name) {
            let [one, other] = volume.disks.map(|disk| format!("{} on {}", disk.device, disk.node));
            lines.push(format!(
                "the volume {} expects its data in {one} and {other}; without both, it waits for {}",
                volume.name,
                command!("systole volume recreate {}", volume.name)
            ));
        }
    }

    for name in BTreeSet::from_iter(bundles(wanted).map(|(name, _)| name)) {
        let services = Definition::of(wanted, name, &[]).services;
        for service in services.iter().filter(|service| is_added(&service.id)) {
            lines.extend(of_service(wanted, service));
        }
    }
    lines
}

fn of_database(cib: &Doc, id: &str) -> Option<String> {
    let record = record(cib, id);
    if record.is_none() && !creation::is_closed(cib, id) {
        return None;
    }

    let user = edit::parameter(cib, id, "user").unwrap_or("postgres");
    let usual_place = format!("~{user}/systole/{id}/data");
    let place = edit::parameter(cib, id, "data_dir").unwrap_or(&usual_place);
    let identity = record
        .map(|record| format!(" (system {}, last written on {})", record.system, record.primary));
    Some(format!(
        "the database {id} expects its data{} in {place}; without that, it waits for {} or {}",
        identity.unwrap_or_default(),
        command!("systole database restore {} --command COMMAND", id),
        command!("systole database initialize {}", id)
    ))
}

fn of_service(cib: &Doc, service: &application_workload::application::Service) -> Option<String> {
    let nodes = service.data_nodes();
    let mut places = Vec::new();
    for source in service.data_sources() {
        if let Some(node) = nodes.get(&source) {
            places.push(format!("{source} on {node}"));
        } else if is_on_storage(cib, &source) {
            places.push(source);
        }
    }
    if let Some(node) = image_volumes::node_of(cib, &service.id) {
        places.push(format!("the volumes of its image on {node}"));
    }

    if places.is_empty() {
        return None;
    }
    Some(format!(
        "the service {} expects its data in {}; without that, it waits",
        service.id,
        places.join(" and ")
    ))
}

fn is_on_storage(cib: &Doc, path: &str) -> bool {
    let elements =
        crate::configure::resource::resources(cib).into_iter().flat_map(cib_xml::Node::descendants);
    let mounts = elements.filter(|element| element.attr("type") == Some("Filesystem"));
    let mut directories = mounts.filter_map(|mount| cib_model::parameter(mount, "directory"));
    directories.any(|directory| std::path::Path::new(path).starts_with(directory))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use crm_api::Info;

    use super::*;
    use crate::recovery::agent_state;
    use crate::recovery::backup::Backup;
    use crate::syntax::replace::with_file;

    const RELEASES: [&str; 6] = ["0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"];

    fn backup(release: &str, subject: &str) -> Backup {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures");
        let file = fixtures.join(release).join(subject).join("site.backup");
        Backup::parse(&std::fs::read_to_string(file).unwrap()).unwrap()
    }

    /// The configuration of a new cluster after the restore, and what the preview expects.
    fn restored(backup: &Backup) -> (Doc, String) {
        let live = cib_store::empty_cib();
        let info = Info { cluster: backup.cluster.clone(), ..Info::default() };
        let mut after = backup.configuration(&live, &info, false).unwrap();

        let expected = describe(&live, &after).join("\n");
        agent_state::keep(&live, &mut after);
        (after, expected)
    }

    fn configuration_of(release: &str) -> Doc {
        Doc::parse(&backup(release, "cluster").cib).unwrap()
    }

    #[test]
    fn the_backup_of_no_release_creates_its_database() {
        for release in RELEASES.into_iter().chain(["d7a4b6bc"]) {
            let (cib, expected) = restored(&backup(release, "cluster"));

            assert!(creation::is_closed(&cib, "pg") && !has_record(&cib, "pg"), "{release}");
            assert!(expected.contains("the database pg expects its data (system "), "{expected}");
        }
    }

    #[test]
    fn the_preview_names_the_disks_of_volumes() {
        for release in ["0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"] {
            let (_, expected) = restored(&backup(release, "volume"));
            assert!(expected.contains("expects its data in /dev/"), "{expected}");
        }
    }

    #[test]
    fn the_preview_names_the_directories_of_applications() {
        for release in RELEASES {
            let (_, expected) = restored(&backup(release, "application"));
            assert!(expected.contains("expects its data in /srv/"), "{release}: {expected}");
        }
    }

    #[test]
    fn an_applied_configuration_does_not_create_a_database_that_has_existed() {
        let live = cib_store::empty_cib();
        for keep in [agent_state::keep, agent_state::keep_volumes] {
            let mut after = with_file(&live, &configuration_of("0.4.0")).unwrap();
            keep(&live, &mut after);
            assert!(creation::is_closed(&after, "pg"));
        }
    }

    #[test]
    fn a_written_definition_is_an_order_only_the_first_time() {
        let mut file = configuration_of("0.4.0");
        database_workload::database::forget_record(&mut file, "pg");
        let apply = |live: &Doc| {
            let mut after = with_file(live, &file).unwrap();
            agent_state::keep(live, &mut after);
            after
        };

        let mut live = apply(&cib_store::empty_cib());
        assert!(!creation::is_closed(&live, "pg"));
        assert_eq!(creation::close_recorded_order(&live, "pg"), None);

        close_creation_orders(&mut live, |_| true);
        assert_eq!(crate::writing::preview::differences(&live, &apply(&live)), [""; 0]);
    }

    #[test]
    fn a_late_closing_does_not_cancel_a_new_order() {
        let lost = configuration_of("0.4.0");
        let closing = creation::close_recorded_order(&lost, "pg").unwrap();
        let order = creation::order_again(&lost, "pg", "node2").unwrap();
        let ordered = edit::after(&lost, &order).unwrap();

        assert!(creation::is_closed(&edit::after(&lost, &closing).unwrap(), "pg"));
        assert!(edit::after(&ordered, &closing).is_err());
    }
}

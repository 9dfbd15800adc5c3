//! Keeps each volume on its present disks when another configuration is restored or applied.
//!
//! A volume's definition records where its data is. An older one may name a disk that has been replaced since, and
//! DRBD would overwrite that disk, or serve its stale data.

use cib_model::section;
use cib_xml::{Doc, Node, NodeId};
use crm_procedures::edit;

use crate::definition::{self, Disk, disk_id};
use crate::deleted::Deleted;
use crate::{resources, size};

/// Gives the volumes that are in both configurations the disks, size and nodes that they have in `live`. Returns the
/// names and disks of those for which `wanted` had others. Ports and minor numbers are ordinary settings.
pub fn keep<'a>(live: &'a Doc, wanted: &mut Doc) -> Vec<(&'a str, [Disk; 2])> {
    keep_deletions(live, wanted);

    let mut kept = Vec::new();
    for name in names(live) {
        if definition::exists(wanted, name)
            && let Some(disks) = disks(live, name)
            && keep_volume(live, wanted, name, &disks)
        {
            kept.push((name, disks));
        }
    }
    kept
}

/// If `wanted` brings a deleted volume back, only the record of the deletion tells which disks it had last.
fn keep_deletions(live: &Doc, wanted: &mut Doc) {
    let returning = names(wanted).into_iter().filter(|name| !definition::exists(live, name));
    let records: Vec<Deleted> = returning.filter_map(|name| Deleted::find(live, name)).collect();

    for record in records {
        // The edit fails only on an invalid configuration, which is refused anyway.
        if let Ok(mut kept) = edit::after(wanted, &record.keep(wanted)) {
            cib_store::Version::of(wanted).write(&mut kept);
            *wanted = kept;
        }
    }
}

/// A configuration is often restored to repair a damaged one, so a volume counts even if parts of it are missing.
pub(crate) fn names(cib: &Doc) -> Vec<&str> {
    let elements = section(cib.root(), "resources").into_iter().flat_map(Node::descendants);
    let names = elements.filter_map(|element| definition::name_of_disk(element.attr("id")?));
    names.filter(|name| definition::exists(cib, name)).collect()
}

fn disks(cib: &Doc, name: &str) -> Option<[Disk; 2]> {
    let copies = edit::parameter(cib, &disk_id(name), "copies")?;
    let disks: Option<Vec<Disk>> =
        copies.split_whitespace().map(|disk| disk.parse().ok()).collect();
    disks?.try_into().ok()
}

fn bytes(cib: &Doc, name: &str) -> Option<u64> {
    size::parse(edit::parameter(cib, &disk_id(name), "size")?).ok()
}

/// Returns whether `wanted` had to be corrected.
fn keep_volume(live: &Doc, wanted: &mut Doc, name: &str, present: &[Disk; 2]) -> bool {
    let mut differs = false;

    // The same disks may get other addresses, as when the cluster moves to another network.
    let is_same =
        |(asked, present): (Disk, &Disk)| Disk { address: present.address, ..asked } == *present;
    if !disks(wanted, name).is_some_and(|asked| asked.into_iter().zip(present).all(is_same)) {
        copy_parameter(live, wanted, &disk_id(name), "copies");
        // The volume may have been deleted, and created with another file system.
        copy_parameter(live, wanted, name, "fstype");
        differs = true;
    }

    if bytes(live, name).is_some_and(|present| Some(present) != bytes(wanted, name)) {
        copy_parameter(live, wanted, &disk_id(name), "size");
        differs = true;
    }

    let nodes = present.each_ref().map(|disk| disk.node.as_str());
    for resource in resources::tops(wanted, name) {
        differs |= correct_node_list(wanted, &resources::node_list(&resource, nodes));
    }
    differs
}

fn copy_parameter(live: &Doc, wanted: &mut Doc, resource: &str, name: &str) {
    let Some(value) = edit::parameter(live, resource, name) else { return };
    let elements = edit::resource(wanted, resource).into_iter().flat_map(Node::descendants);
    let pairs: Vec<NodeId> =
        elements.filter(|pair| pair.attr("name") == Some(name)).map(Node::id).collect();

    for pair in pairs {
        wanted.set_attr(pair, "value", value);
    }
}

/// Returns whether `wanted` had this constraint with other nodes.
fn correct_node_list(wanted: &mut Doc, list: &Doc) -> bool {
    let Some(constraints) = section(wanted.root(), "constraints") else { return false };
    let is_stale = |old: &Node<'_>| {
        old.attr("id") == list.root().attr("id") && listed_nodes(*old) != listed_nodes(list.root())
    };
    let Some(stale) = constraints.children().find(is_stale).map(Node::id) else { return false };

    let constraints = constraints.id();
    let copy = wanted.copy_detached(list.root());
    wanted.attach(constraints, copy, Some(stale));
    wanted.detach(stale);
    true
}

fn listed_nodes(constraint: Node<'_>) -> Vec<&str> {
    let of_names = constraint.descendants().filter(|test| test.attr("attribute") == Some("#uname"));
    of_names.filter_map(|test| test.attr("value")).collect()
}

#[cfg(test)]
mod tests {
    use cib_xml::Style;

    use super::*;
    use crate::definition::tests::example;
    use crate::definition::{Definition, FileSystem};

    const EMPTY: &str = "<cib epoch='1' admin_epoch='0' num_updates='0'><configuration><crm_config/><nodes/>\
        <resources/><constraints/></configuration><status/></cib>";

    fn cib(volume: &Definition, directory: &str) -> Doc {
        let mount = resources::add_mount(volume, &volume.name, directory, FileSystem::Ext4);
        let both = edit::all([resources::add_device(volume), mount]);
        edit::after(&Doc::parse(EMPTY).unwrap(), &both).unwrap()
    }

    fn text(cib: &Doc) -> String {
        cib.root().to_xml(Style::Compact)
    }

    #[test]
    fn an_older_configuration_changes_everything_but_the_place_of_the_data() {
        let changes: [fn(&mut Definition); 4] = [
            |volume| volume.disks[1].device = "/dev/new".to_owned(),
            |volume| volume.disks[1].node = "new".to_owned(),
            |volume| volume.disks[0].mark += 1,
            |volume| volume.bytes *= 2,
        ];
        for change in changes {
            let mut present = example();
            change(&mut present);
            let mut restored = cib(&example(), "/srv/old");

            let live = cib(&present, "/srv/new");
            let kept = keep(&live, &mut restored);

            assert_eq!(text(&restored), text(&cib(&present, "/srv/old")));
            assert_eq!(kept, [(&*present.name, present.disks)]);
        }
    }

    #[test]
    fn a_damaged_volume_is_repaired_on_its_present_disks() {
        let mut present = example();
        present.disks[1].node = "new".to_owned();
        let whole = cib(&present, "/srv");

        let [_, drbd] = resources::clones(&present.name);
        let disk = edit::resource(&whole, &disk_id(&present.name)).unwrap();
        let damage = edit::all([
            resources::remove(&whole, &[drbd, present.name.clone()]),
            edit::set_in_resource(disk, "instance_attributes", "size", "a typo"),
        ]);
        let mut restored = cib(&example(), "/srv");

        keep(&edit::after(&whole, &damage).unwrap(), &mut restored);

        assert_eq!(text(&restored), text(&whole));
    }

    #[test]
    fn a_restored_volume_is_reclaimed_with_its_last_disks_but_not_with_those_of_a_namesake() {
        let mut replaced = example();
        replaced.disks[1].mark += 100;
        let mut namesake = replaced.clone();
        namesake.disks[0].mark += 100;

        for (last, expected) in [(&replaced, &replaced), (&namesake, &example())] {
            let empty = Doc::parse(EMPTY).unwrap();
            let record = Deleted::describe(&cib(last, "/srv"), &last.name).unwrap();
            let live = edit::after(&empty, &record.keep(&empty)).unwrap();
            let mut restored = cib(&example(), "/srv");

            keep(&live, &mut restored);

            assert_eq!(Deleted::to_reclaim(&restored, &last.name).unwrap().volume, *expected);
        }
    }

    #[test]
    fn a_volume_may_be_added_removed_or_moved_to_another_network() {
        let mut moved = example();
        moved.disks[0].address = [192, 0, 2, 1].into();
        moved.port += 1;
        let moved = cib(&moved, "/srv");
        let with = cib(&example(), "/srv");
        let without = Doc::parse(EMPTY).unwrap();
        for (live, asked) in [(&with, &without), (&without, &with), (&with, &moved)] {
            let mut wanted = asked.clone();
            assert_eq!(keep(live, &mut wanted), []);
            assert_eq!(text(&wanted), text(asked));
        }
    }
}

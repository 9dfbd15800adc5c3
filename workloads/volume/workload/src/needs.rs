//! What a volume needs from the configuration: the constraints that [`resources`] writes, and its disks.

use cib_model::section;
use cib_xml::{Doc, Node};
use common_text::command;
use crm_procedures::edit;
use crm_procedures::needs::{Constraint, Needs, Setting};

use crate::definition::{Definition, Disk, disk_id, drbd_id};
use crate::{resources, size};

pub(crate) fn all(cib: &Doc) -> Vec<Needs> {
    let names = crate::placement::names(cib).into_iter();
    names.filter_map(|name| Definition::of(cib, name).ok()).map(|volume| of(cib, &volume)).collect()
}

fn of(cib: &Doc, volume: &Definition) -> Needs {
    let name = volume.name.as_str();
    let mut own = resources::device_constraints(volume);
    own.extend(resources::mount_constraints(volume, name));

    let mut constraints = Vec::from_iter(own.iter().filter_map(|one| Constraint::like(one.root())));
    constraints.extend(ties(cib, name).filter_map(Constraint::like).map(Constraint::optional));

    Needs {
        noun: "volume",
        name: name.to_owned(),
        parts: vec![drbd_id(name), disk_id(name)],
        constraints,
        settings: settings(cib, volume),
        primary_addresses: Vec::new(),
        how_to_change: format!(
            "add your own constraints beside those, as with {}, or delete the resource that uses the volume",
            command!("systole import FILE")
        ),
        how_to_delete: format!("delete it with {}", command!("systole volume delete {}", name)),
    }
}

/// The constraints of [`resources::add_user`] and [`resources::keep_together`]. Only they tell who uses a volume.
fn ties<'a>(cib: &'a Doc, name: &'a str) -> impl Iterator<Item = Node<'a>> {
    let [_, drbd] = resources::clones(name);
    let is_tie = move |constraint: &Node<'_>| {
        let id = constraint.attr("id").unwrap_or_default();
        let user = constraint.attr("rsc").or(constraint.attr("then")).unwrap_or_default();
        let is_use = resources::use_constraints(name, user)
            .iter()
            .any(|own| own.root().attr("id") == Some(id));
        is_use || (user != name && id == format!("{user}-with-{drbd}"))
    };

    let refers_to_it = move |constraint: &Node<'_>| {
        let used = constraint.attr("with-rsc").or(constraint.attr("first"));
        used.is_some_and(|used| used.starts_with(name))
    };
    let all = section(cib.root(), "constraints").into_iter().flat_map(Node::children);
    all.filter(refers_to_it).filter(is_tie)
}

fn settings(cib: &Doc, volume: &Definition) -> Vec<Setting> {
    let name = volume.name.as_str();
    let setting = |setting: &str, value: String, how_to_change: String| Setting {
        name: setting.to_owned(),
        value,
        expected: None,
        how_to_change,
    };

    // The addresses may change, as when the cluster moves to another network.
    let place = |disk: &Disk| format!("{} on {} (mark {:x})", disk.device, disk.node, disk.mark);
    let disks = volume.disks.each_ref().map(place).join(" and ");
    let replace = format!("use {}", command!("systole volume replace {} NODE", name));
    let resize = format!("use {}", command!("systole volume resize {} --size SIZE", name));
    let mut all = vec![
        setting("the disks", disks, replace),
        setting("the size", format!("{}M", volume.bytes / size::MIB), resize),
    ];

    let of_data = [(drbd_id(name), "drbd_resource"), (name.to_owned(), "fstype")];
    for (resource, parameter) in of_data {
        let Some(value) = edit::parameter(cib, &resource, parameter) else { continue };
        let way =
            "that does not change what is on the disks: create another volume, and copy the data";
        all.push(setting(parameter, value.to_owned(), way.to_owned()));
    }

    // Creation has chosen these from what is free on both nodes.
    let if_free = "nothing checks that the new one is free on both nodes: make sure of that, and repeat this change \
                   with --force";
    all.push(setting("port", volume.port.to_string(), if_free.to_owned()));
    all.push(setting("minor", volume.minor.to_string(), if_free.to_owned()));

    if let Some(device) = edit::parameter(cib, name, "device") {
        let way = "only the DRBD device of the volume is replicated: create another volume, and copy the data";
        all.push(setting("device", device.to_owned(), way.to_owned()));
    }
    if let Some(directory) = edit::parameter(cib, name, "directory") {
        let way = "the volume would hide the files in the new directory, and its users would find no data in the \
                   former one: make sure that the new one is empty on both nodes, stop the users, change their \
                   paths, and repeat this change with --force";
        all.push(setting("directory", directory.to_owned(), way.to_owned()));
    }
    all
}

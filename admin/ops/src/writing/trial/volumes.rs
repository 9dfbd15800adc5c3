//! A new replication address of a volume must be one of its node, as at the volume's creation.

use std::collections::BTreeMap;

use admin_base::rules::{Finding, Review};
use cib_xml::Doc;
use crm_api::inquiry::{HostQuestion, Silence};
use crm_service::Class;
use volume_workload::definition::{Definition, Disk};
use volume_workload::resources;

use crate::Cluster;
use crate::state::inquiry;

pub(super) fn try_new_addresses(
    review: &mut Review,
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
    silent: &mut BTreeMap<String, Silence>,
) -> anyhow::Result<()> {
    let moved = with_new_address(before, after);
    let published = Vec::from_iter(moved.iter().map(|(_, disk)| disk.address));
    let hosts = inquiry::hosts(cluster, HostQuestion { published, ..HostQuestion::default() })?;
    silent.extend(hosts.silent);

    for (volume, Disk { node, address, .. }) in &moved {
        if hosts.answers.iter().any(|(own, answer)| own == node && answer.lacking.contains(address))
        {
            let what = format!(
                "{node} does not have the address {address}, so its copy could not connect"
            );
            let finding = Finding::new(Class::Impossible, what);
            review
                .refusals
                .push(finding.with_repair("give the host that address first").in_resource(volume));
        }
    }
    Ok(())
}

/// The disks whose address a change replaces, each with the name of its volume.
fn with_new_address(before: &Doc, after: &Doc) -> Vec<(String, Disk)> {
    let mut found = Vec::new();
    for Definition { name, disks, .. } in resources::definitions(after) {
        let Ok(former) = Definition::of(before, &name) else { continue };
        for disk in disks {
            if former.disk_on(&disk.node).is_some_and(|old| old.address != disk.address) {
                found.push((name.clone(), disk));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::readiness::tests::cluster;

    #[test]
    fn only_an_address_that_changes_is_asked_for() {
        let with = |address: &str| {
            let volume = format!(
                "primitive data-disk ocf:systole:volume volume=data minor=100 port=7788 size=1024M \
                 'copies=node=n1,address=10.0.0.1,device=/dev/a,mark=a1 node=n2,address={address},device=/dev/b,mark=b2'\n\
                 primitive data-drbd ocf:linbit:drbd drbd_resource=data\n\
                 clone data-drbd-clone data-drbd meta promotable=true"
            );
            cluster(2, &volume)
        };
        assert_eq!(with_new_address(&with("10.0.0.2"), &with("10.0.0.2")), []);

        let [(volume, disk)] = &with_new_address(&with("10.0.0.2"), &with("10.2.0.2"))[..] else {
            panic!("one address has changed")
        };
        assert_eq!(format!("{volume} {} {}", disk.node, disk.address), "data n2 10.2.0.2");
    }
}

//! Keeps a file system in the configuration while containers have their data on it.
//!
//! A container keeps a file system mounted after its host has unmounted it. The cluster would not know that, and a
//! resource that is created again could mount it on a second node.

use std::collections::BTreeMap;
use std::path::Path;

use cib_xml::{Doc, Node};

use super::{Finding, impossible};

/// The bundles whose file system a change takes away.
pub(super) fn withdrawn(before: &Doc, after: &Doc) -> Vec<Finding> {
    let kept = mount_points(after);
    let mut gone = mount_points(before);
    gone.retain(|directory, _| !kept.contains_key(directory));

    let mut found = Vec::new();
    for (directory, storage) in gone {
        let is_below = |mapping: Node<'_>| {
            mapping
                .attr("source-dir")
                .is_some_and(|source| Path::new(source).starts_with(directory))
        };
        let bundles = resources(after).filter(|resource| resource.name() == "bundle");
        for bundle in bundles.filter(|bundle| bundle.descendants().any(is_below)) {
            let what = format!(
                "it has data in {}, which {storage} would no longer mount",
                directory.display()
            );
            let finding = impossible(what).with_repair("remove it first, or give it other storage");
            found.push(finding.in_resource(bundle.attr("id").unwrap_or_default()));
        }
    }
    found
}

fn resources(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    cib_model::section(cib.root(), "resources").into_iter().flat_map(Node::descendants)
}

/// The id of the `Filesystem` resource for each directory.
fn mount_points(cib: &Doc) -> BTreeMap<&Path, &str> {
    let mut all = BTreeMap::new();
    for resource in resources(cib).filter(|resource| resource.attr("type") == Some("Filesystem")) {
        if let Some(directory) = cib_model::parameter(resource, "directory")
            && let Some(id) = resource.attr("id")
        {
            all.insert(Path::new(directory), id);
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_system_outlasts_the_containers_that_use_it() {
        let disk = |id: &str, directory: &str| {
            format!(
                "<primitive id='{id}' class='ocf' provider='heartbeat' type='Filesystem'><instance_attributes id='i'>\
                 <nvpair id='d' name='directory' value='{directory}'/></instance_attributes></primitive>"
            )
        };
        let web = "<bundle id='web'><storage><storage-mapping id='m' source-dir='/srv/disk/www'/></storage></bundle>";
        let cib = |resources: &str| {
            Doc::parse(&format!(
                "<cib><configuration><resources>{resources}</resources></configuration></cib>"
            ))
            .unwrap()
        };

        let before = cib(&(disk("disk", "/srv/disk") + web));
        let refusals = |after: &str| withdrawn(&before, &cib(after)).len();
        assert_eq!(refusals(web), 1);
        assert_eq!(refusals(&(disk("disk", "/srv/other") + web)), 1);
        assert_eq!(refusals(&(disk("renamed", "/srv/disk/") + web)), 0);
        assert_eq!(refusals(""), 0);
    }
}

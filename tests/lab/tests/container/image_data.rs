//! A single container never serves an empty volume or directory in place of its data.

use super::*;

/// Like a database's image, it declares a volume.
fn start_with_volume(directory: &Path) -> Cluster {
    start_with(
        directory,
        "",
        &MAKE_IMAGE.replace("podman import", "podman import --change 'VOLUME /data'"),
    )
}

fn node_of(cluster: &Cluster, container: &str) -> Option<String> {
    let runs = |node: &&String| cluster.sh(node, &format!("podman exec {container} true")).is_ok();
    cluster.nodes().iter().find(runs).cloned()
}

/// Checks that the container's data outlasts a restart, and that it does not start on another node.
fn assert_keeps_data(cluster: &Cluster, home: &str) {
    let read =
        || cluster.sh(home, "podman exec db sh -c 'read row </data/rows; echo $row'").unwrap();
    cluster.must("node1", "resource restart db");
    cluster.settle();
    assert_eq!(read(), "kept\n");

    cluster.must("node1", &format!("node standby {home} --force --wait=120"));
    assert_eq!(node_of(cluster, "db"), None);
    cluster.must("node1", &format!("node unstandby {home} --wait=120"));
    assert_eq!(read(), "kept\n");
}

const CREATE: &str = "resource create db ocf:systole:container image=web:1 network=none --wait=120";
const WRITE: &str = "podman exec db sh -c 'echo kept >/data/rows'";

#[test]
#[ignore = "needs root and packages"]
fn a_container_keeps_its_images_volume_and_stays_with_it() {
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let cluster = start_with_volume(directory.path());

    cluster.must("node1", CREATE);
    let home = node_of(&cluster, "db").unwrap();
    groups.note(&cluster);
    cluster.sh(&home, WRITE).unwrap();
    assert_keeps_data(&cluster, &home);
    groups.note(&cluster);

    // With a tmpfs in place of the volume, it may move again.
    cluster.must("node1", "resource update db run_opts=--tmpfs=/data --wait=120");
    cluster.must("node1", &format!("node standby {home} --wait=120"));
    assert!(node_of(&cluster, "db").is_some_and(|node| node != home));
    groups.note(&cluster);

    // A directory that is missing on the node fails the start.
    cluster
        .ok("node1", "resource update db run_opts=--volume=/srv/gone:/data --force --wait=120")
        .ok();
    cluster.settle();
    assert_eq!(node_of(&cluster, "db"), None);
    assert!(cluster.must("node1", "status").contains("/srv/gone does not exist"));
}

#[test]
#[ignore = "needs root and packages"]
fn a_running_container_with_an_anonymous_volume_keeps_that() {
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let cluster = start_with_volume(directory.path());

    cluster.follow("node2", "podman run --detach --network=none --name db web:1");
    groups.note(&cluster);
    cluster.sh("node2", WRITE).unwrap();
    cluster.must("node1", CREATE);

    assert_keeps_data(&cluster, "node2");
    groups.note(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn a_bundle_with_one_replica_stays_with_its_images_volume() {
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let cluster = start_with_volume(directory.path());

    cluster.must(
        "node1",
        "resource bundle create db podman image=web:1 network=none params health_cmd=true --wait=120",
    );
    let home = node_of(&cluster, "db-podman-0").unwrap();
    groups.note(&cluster);

    cluster.must("node1", &format!("node standby {home} --force --wait=120"));
    groups.note(&cluster);
    assert_eq!(node_of(&cluster, "db-podman-0"), None);
}

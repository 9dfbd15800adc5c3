//! A dry run changes neither the cluster nor any file.

use std::time::Duration;

use tests_lab::Cluster;

/// Everything that the commands below could change.
const STATE: &str = "cibadmin --query; cd /; find etc/corosync etc/systole var/lib/pacemaker/lrm run/work \
                     run/resource-agents -type f -exec sha256sum {} + | sort";

const PREPARE: &str = "set -e; mkdir /run/work; cd /run/work
systole property set stonith-enabled=false
systole resource create one ocf:systole:dummy
systole resource create many ocf:systole:dummy --clone
echo first | systole secret set one passwd
systole cluster backup site.backup --with-secrets
echo second | systole secret set one passwd
cibadmin --query >old.xml
echo '{name: shop, services: {web: {image: box, environment: {MODE: old}}}}' >compose.yaml
systole import compose.yaml --format compose --yes
sed -i s/old/new/ compose.yaml";

const PENDING: i32 = 10;
const NO_PREVIEW: i32 = 64;

#[test]
#[ignore = "needs root and packages"]
fn no_dry_run_writes_anything() {
    let lab = Cluster::lab("dry-runs", 2).persistent("/etc/systole").tool("podman", "/bin/false");
    let cluster = Cluster::start_lab(lab.build().unwrap());
    cluster.sh("node1", PREPARE).unwrap();
    cluster.settle();
    let before = cluster.sh("node1", STATE).unwrap();

    for (words, expected) in [
        ("import compose.yaml --format compose", PENDING),
        ("app deploy compose.yaml", PENDING),
        ("app remove shop", PENDING),
        ("apply old.xml", PENDING),
        ("cluster restore site.backup", PENDING),
        ("resource delete one", PENDING),
        ("resource disable one --file old.xml", PENDING),
        ("resource update many fake=new --rolling", PENDING),
        (
            "stonith create bmc fence_ipmilan ip=10.77.1.2 username=a password=b pcmk_host_list=node2",
            PENDING,
        ),
        ("node standby node2", PENDING),
        ("node reboot node2 --run true --force", PENDING),
        ("resource cleanup one", NO_PREVIEW),
        ("stonith fence node2", NO_PREVIEW),
        ("cib schemas .", NO_PREVIEW),
    ] {
        let script = format!("cd /run/work; systole {words} --dry-run");
        let output =
            cluster.exec("node1", &["sh", "-c", &script], Duration::from_secs(60)).unwrap();
        assert_eq!(output.code(), Some(expected), "{words}: {}{}", output.stdout, output.stderr);
        assert_eq!(cluster.sh("node1", STATE).unwrap(), before, "{words}");
    }

    let applied = cluster
        .sh("node1", "systole import /run/work/compose.yaml --format compose --yes 2>&1")
        .unwrap();
    assert!(applied.contains("shop-web: variable MODE"), "{applied}");
    assert_ne!(cluster.sh("node1", STATE).unwrap(), before);
}

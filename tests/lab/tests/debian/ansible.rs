//! The manual's playbook.

use std::net::Ipv4Addr;

use tests_lab::{BMC_PASSWORD, BMC_USER, commands};

use super::hosts::Hosts;

const PAGE: &str = include_str!("../../../../manual/src/ansible.md");

#[test]
#[ignore = "needs root and packages"]
fn the_playbook_forms_a_cluster_and_then_changes_nothing() {
    let hosts = Hosts::boot("ansible", 2);
    hosts.on_all(
        "dpkg --purge pcs crmsh sbd pacemaker pacemaker-cli-utils pacemaker-common corosync",
    );
    let file = |language: &str| {
        let page = PAGE.replace("```sh", "```").replace(&format!("```{language}"), "```sh");
        commands(&page, 0).replace("10.0.1.", "10.77.1.")
    };
    hosts.write("inventory", &file("ini"));
    hosts.write("cluster.yml", &file("yaml"));
    hosts.write("cluster.xml.j2", &file("jinja"));
    hosts.write("secrets.yml", &format!("bmc_user: {BMC_USER}\nbmc_password: {BMC_PASSWORD}\n"));
    hosts.run("node1", "cp systole_*.deb systole.deb");
    let unchanged_hosts = || {
        let said = hosts.run("node1", &format!("export LC_ALL=C.UTF-8\n{}", commands(PAGE, 0)));
        assert!(!said.contains(BMC_PASSWORD));
        said.matches(" changed=0 ").count()
    };
    assert_eq!(unchanged_hosts(), 0);
    hosts.wait_formed();
    hosts.wait_owner(&hosts.watch(Ipv4Addr::new(10, 77, 0, 100)), None);
    assert_eq!(unchanged_hosts(), 2);

    hosts.run("node1", "sed -i s/0.100/0.101/ cluster.xml.j2");
    assert_eq!(unchanged_hosts(), 1);
    hosts.wait_owner(&hosts.watch(Ipv4Addr::new(10, 77, 0, 101)), None);
}

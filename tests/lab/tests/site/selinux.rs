//! The four uses on hosts that enforce a stub of RHEL's policy, with the commands of the manual's page on RHEL.

use tests_lab::{Site, commands, section};

use super::{
    ask, block, create_database, create_web_service, package, run_on_all_hosts, set_up_cluster,
    wait_for_standby,
};

const PAGE: &str = include_str!("../../../../manual/src/rhel.md");
const STUBS: [&str; 2] =
    [include_str!("../package/policy.cil"), include_str!("../package/containers.cil")];
const MODULE: &str = include_str!("../../../../cli/systole/package/systole.cil");
const INSTALLER: &str = include_str!("../../../../cli/systole/package/selinux.sh");

const CONTAINER: &str = "\
echo 'on the volume' | install -m 644 /dev/stdin /srv/files/index.html
chmod 755 /srv/files
systole resource create shop-ip ocf:systole:vip ip=10.77.0.104 --group shop --volume files
systole resource create shop-web ocf:systole:container image=web:1 port=8080:80 'run_opts=-v /srv/files:/www' \
    op start timeout=90s op stop timeout=90s --group shop --wait=300";

#[track_caller]
fn assert_refused(site: &Site, node: &str, script: &str, words: &[&str]) {
    let said = site.run(node, &format!("! {{ {script}\n}} || {{ echo it succeeded; exit 1; }}"));
    println!("{node}$ {script}\n{said}");
    for word in words {
        assert!(said.contains(word), "no '{word}' in:\n{said}");
    }
}

#[track_caller]
fn assert_runs_in(site: &Site, node: &str, program: &str, domain: &str) {
    let labels = site.run(node, &format!("ps -o label= -C {program}"));
    assert!(labels.contains(&format!(":{domain}:")), "{program} runs as {labels}");
}

/// Runs a dry run that has to find a change.
#[track_caller]
fn preview(site: &Site, command: &str) -> String {
    site.run("node1", &format!("{command} && exit 1 || test $? = 10"))
}

/// Adds what the RPM has beyond the Debian package.
fn install(site: &Site) {
    let package = block("1. Install", 0);
    let script = format!(
        "{package}
        install -D -m 644 /dev/stdin /usr/share/selinux/packages/systole.cil <<'END'\n{MODULE}END
        install -D /dev/stdin /usr/libexec/systole/selinux <<'END'\n{INSTALLER}END
        /usr/libexec/systole/selinux install
        test $(getenforce) = Enforcing"
    );
    run_on_all_hosts(site, &script);
}

/// From here on, node1 admits only ssh, the lab's shell, and what the page opens.
fn open_firewalls(site: &Site) {
    site.run("node1", "firewall-cmd --permanent --remove-port={80/tcp,5405/tcp,5405/udp,5432/tcp}");
    site.run("node1", &commands(section(PAGE, "Firewall"), 0));
    site.run("node2", "ufw allow 7788:7799/tcp");
}

/// Debian's own instance still has port 5432.
fn try_the_next_port_and_an_adoption(site: &Site) {
    let create = "systole database create pg postgresql --address 10.77.0.100 --dry-run";
    let remedy = commands(section(PAGE, "SELinux"), 0);
    assert_refused(site, "node1", create, &["another server uses port 5432", remedy.trim()]);

    for node in Site::SERVERS {
        site.run(node, &remedy);
    }
    site.run("node1", "firewall-cmd --add-port=5433/tcp");
    site.run("node2", "ufw allow 5433/tcp");
    let said = preview(site, create);
    assert!(said.contains("the database uses 5433"), "{said}");

    let adopt = format!("{create} --adopt /var/lib/postgresql/17/main --nodes node1");
    preview(site, &adopt);
}

fn change_the_database(site: &Site) {
    site.run("node1", "systole database set pg work_mem=16MB");
    site.until("the setting is in effect", || {
        let shown = ask(site, "psql -h 10.77.0.100 -U app app -Atc 'show work_mem'");
        shown.is_ok_and(|value| value.trim() == "16MB")
    });

    // The user postgres may read this file, but the server's domain may not.
    for node in Site::SERVERS {
        site.run(node, "install -m 644 /etc/ssl/certs/ssl-cert-snakeoil.pem /srv/authority.pem");
    }
    let set = "systole database set pg ssl_ca_file=/srv/authority.pem";
    assert_refused(site, "node1", set, &["SELinux denied postgres", "/srv/authority.pem"]);

    site.run(
        "node1",
        r#"su - postgres -c 'pg_basebackup --checkpoint=fast -D copy'
        systole database restore pg --yes --command 'cp -a ~postgres/copy/. "$PGDATA"'"#,
    );
    wait_for_standby(site, "node2");
}

fn create_volume(site: &Site) {
    for node in Site::SERVERS {
        site.run(node, "vgcreate systole /dev/ubdb");
        site.run(node, &commands(section(PAGE, "SELinux"), 1));
    }
    let create = "systole volume create files --size 100M";

    // Without the module's rule, DRBD fails as under the policy alone. node2 has no auditd.
    site.run(
        "node2",
        "grep -v netlink_generic /usr/share/selinux/packages/systole.cil >/run/systole.cil
        semodule --install /run/systole.cil",
    );
    assert_refused(site, "node1", create, &["SELinux denied drbdsetup", "netlink_generic_socket"]);
    site.run("node2", "semodule --remove systole");

    site.run("node1", create);
}

fn has_volume(site: &Site, node: &str) -> bool {
    site.try_run(node, "mountpoint /srv/files").is_ok()
}

#[track_caller]
fn wait_until_all_is_served(site: &Site) {
    let page = |url: &str| ask(site, &format!("curl --silent --fail --max-time 3 http://{url}/"));
    site.until("the unit answers", || page("10.77.0.105").is_ok());
    site.until("the container serves the volume", || {
        page("10.77.0.104:8080").is_ok_and(|page| page.trim() == "on the volume")
    });
    site.until("the database has the row", || {
        let rows = ask(site, &block("7. Pull the power cord", 0));
        rows.is_ok_and(|rows| rows.contains("before the failure"))
    });
}

/// A denial that nothing has noticed would fill the log of a real host.
fn assert_only_provoked_denials(site: &Site, node: &str) {
    // The kernel's own buffer holds only minutes.
    let logs = "journalctl --dmesg --no-pager; cat /var/log/audit/audit.log 2>/dev/null || true";
    let log = site.run(node, logs);
    let mut denials = Vec::from_iter(log.lines().filter(|line| line.contains("avc:  denied")));
    assert!(!denials.is_empty(), "{node} logs no denials");

    let provoked = ["src=5433", "authority.pem", "tclass=netlink_generic_socket"];
    denials.retain(|line| !provoked.iter().any(|text| line.contains(text)));
    assert!(denials.is_empty(), "on {node}:\n{}", denials.join("\n"));
}

#[test]
#[ignore = "needs root and packages"]
fn all_uses_work_and_fail_over_while_selinux_enforces() {
    let site = Site::boot_with_policy("selinux", &[package()], &STUBS).unwrap();
    install(&site);
    open_firewalls(&site);
    set_up_cluster(&site);
    for host in site.nodes() {
        assert_runs_in(&site, host, "systole", "cluster_t");
    }

    create_web_service(&site);
    try_the_next_port_and_an_adoption(&site);
    create_database(&site);
    assert_runs_in(&site, "node1", "postgres", "postgresql_t");
    change_the_database(&site);

    create_volume(&site);
    let [active, standby] =
        if has_volume(&site, "node1") { ["node1", "node2"] } else { ["node2", "node1"] };
    site.run(active, CONTAINER);
    wait_until_all_is_served(&site);
    assert_runs_in(&site, active, "serve", "container_t");
    assert_only_provoked_denials(&site, active);

    site.run(standby, "systole property set stonith-action=off");
    site.power_off(active).unwrap();
    site.until("the volume has failed over", || has_volume(&site, standby));
    wait_until_all_is_served(&site);
    assert_only_provoked_denials(&site, standby);
}

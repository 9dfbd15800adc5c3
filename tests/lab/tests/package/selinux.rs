//! The RPM's SELinux module, compiled by `semodule` into a stub policy. `site::selinux` enforces the result.

use super::stubs::Rhel;

const SCRIPT: &str = "/var/lib/pacemaker/bundles/start";

#[test]
#[ignore = "needs root and packages"]
fn the_rpm_installs_and_removes_its_policy_module() {
    let host = Rhel::boot("selinux", 9);
    // The kernel is this machine's, and must never load the stub policy.
    host.run(
        r#"for tool in selinuxenabled load_policy restorecon; do
               printf '#!/bin/sh\necho %s >>/run/calls\n' $tool | install /dev/stdin /usr/sbin/$tool
           done"#,
    );
    let policy = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/package/policy.cil");
    host.run(&format!(
        "mkdir -p /etc/selinux/targeted /var/lib/selinux
         echo SELINUXTYPE=targeted >/etc/selinux/config
         semodule --noreload --install {policy}"
    ));
    let label = |path: &str| {
        let context = host.run(&format!("selabel_lookup -b file -k {path}"));
        context.rsplit(':').nth(1).unwrap().to_owned()
    };
    host.dnf("install ./systole-1.0-1.*.rpm");
    assert_eq!(host.run("cat /run/calls"), "selinuxenabled\nload_policy\nrestorecon\n");
    host.dnf("upgrade ./systole-1.1-1.*.rpm");

    // The path substitutions of RHEL 9 and of Fedora.
    for aliases in ["/run /var/run", "/var/run /run\n/usr/sbin /usr/bin"] {
        host.run(&format!(
            "echo '{aliases}' >/etc/selinux/targeted/contexts/files/file_contexts.subs_dist"
        ));
        for (path, expected) in [
            ("/usr/sbin/systole", "cluster_exec_t"),
            ("/usr/sbin/systole-web", "bin_t"),
            ("/run/systole/socket", "cluster_var_run_t"),
            ("/usr/lib/systemd/system/systole-remote.service", "cluster_unit_file_t"),
            (SCRIPT, "cluster_var_lib_t"),
        ] {
            assert_eq!(label(path), expected, "{path} with {aliases}");
        }
    }

    // The optional rules take effect when other modules define their types.
    let containers = policy.replace("policy.cil", "containers.cil");
    host.run(&format!(
        "echo '(type boothd_t)' >/run/booth.cil; semodule --noreload --install /run/booth.cil {containers}"
    ));
    assert_eq!(label(SCRIPT), "container_ro_file_t");
    assert_eq!(label("/var/log/pacemaker/bundles/web-0/log"), "container_file_t");
    assert_eq!(label("/var/lib/pacemaker/cib/cib.xml"), "cluster_var_lib_t");
    let rules = host.run(
        "checkpolicy -M -b -F -o /run/rules /etc/selinux/targeted/policy/policy.*; cat /run/rules",
    );
    for client in ["boothd_t", "dlm_controld_t", "drbd_t"] {
        let beginning = format!("typeattribute {client} ");
        let attributes = rules.lines().find(|line| line.starts_with(&beginning)).unwrap();
        assert!(attributes.contains("systole_client_domain"), "{attributes}");
    }
    for rule in [
        "type_transition cluster_t cluster_var_lib_t:dir container_ro_file_t \"bundles\";",
        "type_transition cluster_t cluster_var_log_t:dir container_file_t \"bundles\";",
    ] {
        assert!(rules.contains(rule), "{rule}\n{rules}");
    }

    host.dnf("remove systole");
    assert_eq!(label("/usr/sbin/systole"), "bin_t");
}

//! A Debian host whose RPM database and repositories have stubs of RHEL's packages (`stubs.spec`).

use std::path::Path;
use std::time::Duration;

use tempfile::TempDir;
use tests_lab::{Cluster, Lab};

use super::{boot, rpms, shell};

/// Builds a repository of stubs in `directory/UPDATE`. `update` is the packages' release number.
pub(super) fn build(directory: &Path, rhel: u32, update: u32) {
    std::fs::write(directory.join("stubs.spec"), include_str!("stubs.spec")).unwrap();
    let script = format!(
        r#"rpmbuild --quiet -bb -D "_topdir $PWD/stubs" -D "_rpmdir $PWD/{update}" -D "_dbpath $PWD/db" \
               -D 'rhel {rhel}' -D 'update {update}' stubs.spec
           createrepo_c --quiet --no-database {update}"#
    );
    shell(directory, &script, &[]);
}

pub(super) struct Rhel {
    pub(super) cluster: Cluster,
    repositories: TempDir,
}

impl Rhel {
    pub(super) fn boot(name: &str, release: u32) -> Rhel {
        let lab = Lab::builder(name, 1).packages().build().expect("a lab (root, systemd, dbus)");
        let host = Rhel { cluster: boot(lab), repositories: tempfile::tempdir().unwrap() };
        for update in [1, 2] {
            build(host.repositories.path(), release, update);
        }
        let directory = host.repositories.path().display();
        // `best` and `clean_requirements_on_remove` are set as on RHEL.
        let config = format!(
            "[main]\nbest=True\nclean_requirements_on_remove=True\ngpgcheck=0\nreposdir=/dev/null\n\
             [base]\nname=base\nbaseurl=file://{directory}/1\n\
             [updates]\nname=updates\nbaseurl=file://{directory}/2\nenabled=0\n"
        );
        // Debian keeps the RPM database in the user's home directory, which is shared with this machine.
        host.run(&format!(
            "mkdir -p /etc/rpm /etc/dnf/vars
             echo '%_dbpath /run/rpm' >/etc/rpm/macros
             echo '{config}' >/etc/dnf/dnf.conf
             echo {release} >/etc/dnf/vars/releasever
             rm -rf /usr/lib/ocf/resource.d/pacemaker /etc/logrotate.d/pacemaker /etc/selinux/config
             rpm --install {directory}/1/*/base-system-*.rpm"
        ));
        host
    }

    /// Runs a script in the directory with Systole's packages. Each of its commands must succeed.
    pub(super) fn run(&self, script: &str) -> String {
        let script = format!("cd {}\n{script}", rpms().display());
        let done = self.cluster.exec("node1", &["sh", "-ec", &script], Duration::from_secs(300));
        let done = done.unwrap();
        assert!(done.success(), "{script}\n{}{}", done.stdout, done.stderr);
        done.stdout
    }

    /// Runs a transaction, and checks the dependencies of all installed packages afterwards.
    pub(super) fn dnf(&self, words: &str) {
        let said = self.run(&format!("dnf -y {words} 2>&1; rpm --verify --all --nofiles"));
        println!("dnf {words}\n{said}");
        // Most scriptlets can fail without failing the transaction.
        assert!(!said.contains("scriptlet failed"), "{said}");
    }

    /// Those of the space-separated packages that are installed.
    pub(super) fn installed(&self, names: &str) -> String {
        let all = self.run("rpm --query --all --queryformat '%{name}\\n'");
        let found = names.split(' ').filter(|name| all.lines().any(|line| line == *name));
        found.collect::<Vec<_>>().join(" ")
    }
}

//! Hosts with systemd, apt and ssh.

use std::ops::Deref;
use std::path::Path;
use std::time::Duration;

use tests_lab::{Cluster, Lab};

pub(super) struct Hosts {
    cluster: Cluster,
    /// The working directory of all commands, with Systole's packages.
    pub(super) shared: tempfile::TempDir,
}

impl Deref for Hosts {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Hosts {
    pub(super) fn boot(name: &str, count: usize) -> Hosts {
        let has_pacemaker = Path::new("/usr/sbin/pacemakerd").exists();
        assert!(has_pacemaker, "run this test under 'cargo xtask debian-13'");

        let shared = tempfile::tempdir().unwrap();
        crate::package::pack(&["deb"], "1.0", shared.path());
        for unit in ["corosync.service", "pacemaker.service"] {
            std::fs::copy(format!("/usr/lib/systemd/system/{unit}"), shared.path().join(unit))
                .unwrap();
        }
        let lab = Lab::builder(name, count).packages().unit("network-online.target", "[Unit]\n");
        let lab = lab.env("HOME", "/run/home").env("PATH", "/usr/sbin:/usr/bin");
        let hosts = Hosts { cluster: crate::package::boot(lab.build().unwrap()), shared };
        hosts.run("node1", "ssh-keygen -q -N '' -f id");
        hosts.on_all(
            "cp *.service /usr/lib/systemd/system
             systemctl daemon-reload
             mkdir -p /run/sshd /run/home
             sed -i 's|:/root:|:/run/home:|' /etc/passwd
             /usr/sbin/sshd -o UsePAM=no -o StrictModes=no -o AuthorizedKeysFile=$PWD/id.pub
             printf 'IdentityFile %s\nStrictHostKeyChecking no\n' $PWD/id >/etc/ssh/ssh_config.d/lab.conf",
        );
        hosts
    }

    /// Runs a script that must exit with this status, and returns all of its output.
    #[track_caller]
    pub(super) fn exits(&self, status: i32, node: &str, script: &str) -> String {
        let whole = format!("exec 2>&1\ncd {}\n{script}", self.shared.path().display());
        let done = self.exec(node, &["sh", "-ec", &whole], Duration::from_secs(900)).unwrap();
        println!("{node}$ {script}\n{}", done.stdout);
        let logs =
            "tail -n 80 /var/lib/systole-takeover/*.log /var/log/pacemaker/pacemaker.log; true";
        assert_eq!(done.code(), Some(status), "{}", self.sh(node, logs).unwrap());
        done.stdout
    }

    #[track_caller]
    pub(super) fn run(&self, node: &str, script: &str) -> String {
        self.exits(0, node, script)
    }

    pub(super) fn on_all(&self, script: &str) -> Vec<String> {
        self.nodes().iter().map(|node| self.run(node, script)).collect()
    }

    pub(super) fn write(&self, name: &str, text: &str) {
        std::fs::write(self.shared.path().join(name), text).unwrap();
    }
}

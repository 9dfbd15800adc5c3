//! The reference site: two servers and a witness that are as untidy as real ones.
//!
//! Each is a guest with its own kernel and disk, on which Debian 13 boots with systemd and udev. `site/install.sh`
//! lists the oddities. The hosts have Systole's packages in `/root`, and have not installed them.

use std::fs;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};

use crate::{CLIENT, Cluster, Lab, Servers, UNPACKED};

/// The directory of a lab host that has its guest's disk.
const DIRECTORY: &str = "/var/lib/site";
/// The name of the key with which the administrator logs in.
const KEY: &str = "id_ed25519";

/// A running site. Scripts run under the administrator's sudo, with the host's locale and umask.
pub struct Site {
    servers: Servers,
    key: PathBuf,
}

impl Deref for Site {
    type Target = Servers;

    fn deref(&self) -> &Servers {
        &self.servers
    }
}

impl Site {
    /// The hosts that are meant to be the cluster's nodes.
    pub const SERVERS: [&str; 2] = ["node1", "node2"];
    pub const WITNESS: &str = "node3";

    /// Installs the hosts, gives them these `.deb` files, and waits until they have booted.
    pub fn boot(name: &str, packages: &[PathBuf]) -> anyhow::Result<Site> {
        Site::boot_with_policy(name, packages, &[])
    }

    /// The same, with hosts that enforce the SELinux policy in these CIL modules, if there are any.
    pub fn boot_with_policy(
        name: &str,
        packages: &[PathBuf],
        modules: &[&str],
    ) -> anyhow::Result<Site> {
        let lab = Lab::builder(name, 3)
            .command(["bash", "-c", include_str!("../site/host.sh")])
            .env("REGISTER_SHIM", crate::guest::register_shim())
            .persistent(DIRECTORY)
            .content(format!("{DIRECTORY}/vlan.py"), include_str!("../site/vlan.py"))
            .build()?;

        let files = tempfile::tempdir()?;
        let key = files.path().join(KEY);
        run(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f"]).arg(&key))?;
        fs::write(files.path().join("install.sh"), include_str!("../site/install.sh"))?;
        fs::write(files.path().join("neighbours.sh"), include_str!("../site/neighbours.sh"))?;
        fs::write(files.path().join("selinux.sh"), include_str!("../site/selinux.sh"))?;
        for (number, module) in modules.iter().enumerate() {
            let policy = files.path().join("policy");
            fs::create_dir_all(&policy)?;
            fs::write(policy.join(format!("stub{number}.cil")), module)?;
        }

        for (number, host) in (1..).zip(lab.nodes()) {
            make_disk(&lab, host, number, files.path(), packages)?;
            lab.power_on(host)?;
        }

        let site = Site { servers: Servers::of(Cluster::of(lab), files), key };
        for host in site.nodes() {
            site.wait_booted(host);
        }
        Ok(site)
    }

    /// Waits until a host that is on has started all its services.
    #[track_caller]
    pub fn wait_booted(&self, host: &str) {
        self.until(&format!("{host} has booted"), || self.try_run(host, "true").is_ok());
    }

    /// The text of a script that takes a host's name and a command, and runs the command there. It logs in with ssh
    /// from the lab's client, and uses sudo. Without a command it starts a shell.
    pub fn login_script(&self) -> anyhow::Result<String> {
        let client = self.init(CLIENT)?;
        let key = self.key.display();
        Ok(format!(
            r#"#!/bin/bash
host=${{1:?usage: $0 HOST [COMMAND]}}
shift
if [ "$host" = {CLIENT} ]; then
    exec nsenter --target {client} --net env no_proxy='*' sh -c "${{*:-bash}}"
fi
if [ $# = 0 ]; then
    set -- -t sudo --login
else
    set -- sudo env --chdir=/root bash --login -c "$(printf %q "$*")"
fi
exec nsenter --target {client} --net ssh -F none -i {key} -o LogLevel=error -o ConnectTimeout=20 \
    -o ServerAliveInterval=10 -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
    "admin@10.77.0.${{host#node}}" "$@"
"#
        ))
    }
}

fn make_disk(
    lab: &Lab,
    host: &str,
    number: u8,
    files: &Path,
    packages: &[PathBuf],
) -> anyhow::Result<()> {
    let image = Path::new(UNPACKED).join("site.img");
    ensure!(image.exists(), "{} is missing: run 'cargo xtask setup --full'", image.display());

    // The client recognizes a host by this hardware address, so the guest's bridge gets it.
    let mac = lab.mac(host)?.map(|byte| format!("{byte:02x}")).join(":");
    fs::write(files.join("mac"), mac)?;

    let mut make = Command::new("unshare");
    make.args(["--mount", "sh", "-c", include_str!("../site/disk.sh"), "disk.sh"]);
    make.arg(image).arg(lab.disk(host, Path::new(DIRECTORY))?.join("root"));
    make.arg(number.to_string()).arg(files).args(packages);
    run(&mut make).with_context(|| format!("cannot make the disk of {host}"))
}

fn run(command: &mut Command) -> anyhow::Result<()> {
    let program = command.get_program().display().to_string();
    let output = command.output().with_context(|| format!("cannot run {program}"))?;
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

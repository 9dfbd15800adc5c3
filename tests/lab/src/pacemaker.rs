//! Debian's Pacemaker and Corosync on hosts that can also run Systole, with the same files.

use std::path::Path;
use std::time::Duration;

use anyhow::ensure;
use nix::sys::signal::Signal;

use crate::cluster::systole;
use crate::peers::has_installed_peers;
use crate::{Cluster, LabBuilder, UNPACKED};

/// The directory in which Pacemaker looks for its own programs.
const PROGRAMS: &str = "/usr/lib/pacemaker";
/// The path at which Pacemaker looks for the fence agent.
const FENCE_AGENT: &str = "/usr/sbin/fence_systole_ipmi";

/// Sets up a shell's environment as if the packages were installed.
const INSTALL: &str = r#"
HA_SBIN_DIR=/usr/sbin
if [ ! -e /usr/sbin/pacemakerd ]; then
    LD_LIBRARY_PATH=$(echo $UNPACKED/lib*/usr/lib/*-linux-gnu | tr ' ' :)
    PCMK_schema_directory=$UNPACKED/pacemaker-common/usr/share/pacemaker
    HA_SBIN_DIR=$UNPACKED/pacemaker-cli-utils/usr/sbin
fi
PATH=$HA_SBIN_DIR:$UNPACKED/pacemaker/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin
export LD_LIBRARY_PATH PCMK_schema_directory HA_SBIN_DIR PATH
"#;

/// Emulates the package's installation scripts and its service.
const START: &str = r#"
exec >>/proc/1/fd/1 2>&1
[ -e /usr/lib/pacemaker/pacemaker-based ] ||
    mount --bind $UNPACKED/pacemaker/usr/lib/pacemaker /usr/lib/pacemaker
for directory in cib pengine cores blackbox; do
    install -d -o hacluster -g haclient -m 750 /var/lib/pacemaker/$directory
done
corosync -f &
until corosync-quorumtool -s >/dev/null 2>&1; [ $? != 1 ]; do sleep 0.1; done
PCMK_logfacility=none exec pacemakerd
"#;

impl LabBuilder {
    /// Makes Pacemaker available on the hosts.
    pub fn pacemaker(self) -> anyhow::Result<Self> {
        let lab = self.file(FENCE_AGENT, systole()).env("UNPACKED", UNPACKED);
        if has_installed_peers() {
            return Ok(lab);
        }
        for package in ["pacemaker", "pacemaker-cli-utils", "pacemaker-common", "libcib27"] {
            let directory = Path::new(UNPACKED).join(package);
            ensure!(
                directory.is_dir(),
                "{} is missing: 'cargo xtask setup --full' unpacks {package} there",
                directory.display()
            );
        }
        Ok(lab.persistent(PROGRAMS))
    }
}

impl Cluster {
    /// Starts Corosync and Pacemaker on all nodes.
    pub fn start_pacemaker(&self) {
        self.nodes().iter().for_each(|node| self.start_pacemaker_on(node));
        let names = format!("Online: [ {} ]", self.nodes().join(" "));
        self.wait("Pacemaker's nodes are online", || {
            self.nodes().iter().all(|node| {
                self.in_pacemaker(node, "crm_mon -1").is_ok_and(|text| text.contains(&names))
            })
        });
    }

    /// Starts Corosync and Pacemaker on one node without waiting.
    pub fn start_pacemaker_on(&self, node: &str) {
        let script = format!("{INSTALL}{START}");
        self.spawn(node, &["sh", "-c", &script]).expect("a node that is on");
    }

    /// Stops Corosync and Pacemaker, as their services do.
    pub fn stop_pacemaker(&self) {
        for program in ["pacemakerd", "corosync -f"] {
            for node in self.nodes() {
                self.signal(node, program, Signal::SIGTERM).expect("a node that is on");
            }
            self.wait_ended(program);
        }
    }

    /// Waits until a program has exited on all nodes.
    pub fn wait_ended(&self, program: &str) {
        let runs = |node: &String| {
            let all = self.processes(node).unwrap_or_default();
            all.iter().any(|(_, line)| line.contains(program))
        };
        self.wait(&format!("{program} has ended"), || !self.nodes().iter().any(runs));
    }

    /// Runs a command with Pacemaker's tools and returns its output; an error if it fails.
    pub fn in_pacemaker(&self, node: &str, line: &str) -> anyhow::Result<String> {
        const TIME_LIMIT: Duration = Duration::from_secs(90);
        let output = self.exec(node, &["sh", "-c", &format!("{INSTALL}{line}")], TIME_LIMIT)?;
        ensure!(output.success(), "{line} on {node}: {:?} {}", output.code(), output.stderr);
        Ok(output.stdout)
    }
}

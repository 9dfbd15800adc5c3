//! Pacemaker or Systole on lab hosts, as a stack for the scenarios of `tests/oracle`.

use std::fs;
use std::io::{Read, Seek, SeekFrom};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;

use nix::sys::signal::Signal;
use tests_oracle::{AGENTS, Action, Call, NODES, PROVIDER, Scenario, Stack, TYPES, Tool};

use crate::{BMC_PASSWORD, BMC_USER, Cluster, Lab, TIME_LIMIT};

/// The cluster stack on the hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemons {
    /// Debian's Pacemaker and Corosync.
    Pacemaker,
    /// This project.
    Systole,
}

/// A cluster with the recording agents, which runs scenarios sequentially.
pub struct Recorded {
    daemons: Daemons,
    cluster: Cluster,
    /// The agents' `$ORACLE`, which all hosts share.
    directory: tempfile::TempDir,
    /// The read positions in the agents' log and in the power log.
    log_read: u64,
    power_read: usize,
    /// Nodes without daemons.
    down: Vec<String>,
}

impl Recorded {
    /// Starts a cluster of three nodes with fence devices.
    pub fn start(daemons: Daemons) -> anyhow::Result<Recorded> {
        let directory = tempfile::Builder::new().prefix("oracle-").tempdir()?;
        let log = directory.path().join("log");
        fs::write(&log, "")?;
        // Alert agents run as hacluster.
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755))?;
        fs::set_permissions(&log, fs::Permissions::from_mode(0o666))?;
        NODES.iter().try_for_each(|node| fs::create_dir(directory.path().join(node)))?;
        let provider = format!("/usr/lib/ocf/resource.d/{PROVIDER}");
        let mut lab = Lab::cluster("oracle", NODES.len()).command(["sleep", "infinity"]);
        lab = lab.env("ORACLE", directory.path()).persistent(&provider);
        for (name, _) in TYPES {
            lab = lab.link(format!("{provider}/{name}"), format!("{AGENTS}/resource"));
        }
        if daemons == Daemons::Pacemaker {
            lab = lab.pacemaker()?;
        }
        let cluster = Cluster::of(lab.build()?);
        cluster.power_on_nodes()?;
        let down = NODES.map(str::to_owned).into();
        let mut this = Recorded { daemons, cluster, directory, log_read: 0, power_read: 0, down };
        this.install_cib()?;
        this.join_all();
        Ok(this)
    }

    fn install_cib(&self) -> anyhow::Result<()> {
        let configuration = tests_oracle::base_configuration(|node| {
            let ip = self.cluster.bmc_address(node).expect("a BMC").to_string();
            let (user, password) = (BMC_USER.to_owned(), BMC_PASSWORD.to_owned());
            ("fence_systole_ipmi", vec![("ip", ip), ("username", user), ("password", password)])
        });
        let install = format!(
            "cd /var/lib/pacemaker && install -d -o hacluster -g haclient -m 750 cib && \
             install -o hacluster -g haclient -m 600 /dev/stdin cib/cib.xml <<'END'\n\
             <cib validate-with='pacemaker-3.9' admin_epoch='0' epoch='1' num_updates='0'>\
             {configuration}<status/></cib>\nEND"
        );
        NODES.iter().try_for_each(|node| self.cluster.sh(node, &install).map(drop))
    }

    /// Runs a scenario, cleans up after it, and returns its transcript.
    pub fn play(&mut self, scenario: &Scenario) -> String {
        self.pass(Duration::ZERO);
        self.fenced();
        let transcript = tests_oracle::play(scenario, self);
        NODES.iter().for_each(|node| self.remove_files(node, ".fault."));
        // Without its `on-fail=block`, a failed stop would get the node fenced.
        self.must("crm_resource --cleanup");
        self.wait_idle();
        self.perform(&Action::Delete(scenario.traces()));
        self.wait_idle();
        self.must("crm_resource --refresh");
        self.join_all();
        transcript
    }

    fn join_all(&mut self) {
        let down = self.down.clone();
        down.iter().for_each(|node| self.start_daemons(node));
        NODES.iter().for_each(|node| self.wait_online(node));
        self.wait_idle();
    }

    fn start_daemons(&mut self, node: &str) {
        self.cluster.wait("the host is on", || self.cluster.sh(node, "true").is_ok());
        match self.daemons {
            Daemons::Pacemaker => self.cluster.start_pacemaker_on(node),
            Daemons::Systole => {
                let start = ["sh", "-c", "exec systole daemon >>/proc/1/fd/1 2>&1"];
                self.cluster.spawn(node, &start).expect("the host is on");
            }
        }
        self.down.retain(|down| down != node);
    }

    fn wait_online(&self, node: &str) {
        let lists = |line: &str| line.contains("Online: [") && line.contains(node);
        let is_online = || self.run("crm_mon -1").is_ok_and(|text| text.lines().any(lists));
        self.cluster.wait(&format!("{node} is online"), is_online);
    }

    fn wait_idle(&self) {
        let mut in_a_row = 0;
        self.cluster.wait("the cluster is idle", || {
            in_a_row = if self.dc_is_idle() { in_a_row + 1 } else { 0 };
            in_a_row >= 3
        });
    }

    fn dc_is_idle(&self) -> bool {
        let status = "dc=$(crmadmin --dc_lookup --quiet -t 5000 2>&1) && \
                      crmadmin --status ${dc##* } -t 5000 2>&1";
        self.run(status).is_ok_and(|text| text.contains("S_IDLE"))
    }

    /// Signals the daemons in turn, waiting for each to exit.
    fn end_daemons(&mut self, node: &str, signal: Signal) {
        let programs: &[&str] = match (self.daemons, signal) {
            (Daemons::Pacemaker, Signal::SIGTERM) => &["pacemakerd", "corosync -f"],
            (Daemons::Pacemaker, _) => &["pacemakerd", "/pacemaker-", "corosync -f"],
            (Daemons::Systole, _) => &["systole daemon"],
        };
        self.down.push(node.to_owned());
        if signal == Signal::SIGKILL {
            // Otherwise the other daemons would report the first one's exit.
            programs.iter().for_each(|name| _ = self.cluster.signal(node, name, Signal::SIGSTOP));
        }
        for program in programs {
            // The node may have been fenced by now.
            let _ = self.cluster.signal(node, program, signal);
            self.cluster.wait(&format!("{program} has ended"), || {
                let all = self.cluster.processes(node).unwrap_or_default();
                !all.iter().any(|(_, line)| line.contains(program))
            });
        }
    }

    /// Removes a node's agent files whose names contain `part`.
    fn remove_files(&self, node: &str, part: &str) {
        let files = fs::read_dir(self.directory.path().join(node)).expect("the node's directory");
        let files =
            files.flatten().filter(|file| file.file_name().to_string_lossy().contains(part));
        // An agent may remove a file at the same time.
        files.for_each(|file| _ = fs::remove_file(file.path()));
    }

    fn file(&self, node: &str, name: String) -> PathBuf {
        self.directory.path().join(node).join(name)
    }

    /// Runs the stack's own tools on the last node, because scenarios take down the others.
    fn run(&self, line: &str) -> anyhow::Result<String> {
        let node = NODES[NODES.len() - 1];
        match self.daemons {
            Daemons::Pacemaker => self.cluster.in_pacemaker(node, line),
            Daemons::Systole => {
                let output = self.cluster.exec(node, &["sh", "-c", line], TIME_LIMIT)?;
                anyhow::ensure!(output.success(), "{line}: {}", output.stderr);
                Ok(output.stdout)
            }
        }
    }

    #[track_caller]
    fn must(&self, line: &str) -> String {
        self.run(line).unwrap_or_else(|error| panic!("{error:#}\n{}", self.cluster.consoles()))
    }

    fn power_cuts(&self) -> Vec<String> {
        let events = self.cluster.power_log().events().into_iter().skip(self.power_read);
        events.filter(|event| !event.on).map(|event| event.host).collect()
    }
}

/// Replaces a file atomically, or removes it.
fn write(path: PathBuf, line: Option<String>) {
    let new = path.with_extension("new");
    let result = match line {
        Some(line) => fs::write(&new, line + "\n").and_then(|()| fs::rename(&new, &path)),
        None => fs::remove_file(&path),
    };
    result.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
}

impl Stack for Recorded {
    fn perform(&mut self, action: &Action) {
        match action {
            Action::Merge(xml) => {
                self.must(&format!("cibadmin --modify --scope configuration --xml-text \"{xml}\""));
            }
            Action::Delete(xpath) => {
                self.must(&format!("cibadmin --delete-all --force --xpath \"{xpath}\""));
            }
            Action::Tool { tool, resource, node } => {
                let command = match tool {
                    Tool::Cleanup => "cleanup",
                    Tool::Refresh => "refresh",
                    Tool::Restart => "restart",
                    Tool::Fail => "fail",
                    Tool::Move => "move",
                    Tool::Ban => "ban",
                    Tool::Clear => "clear",
                };
                let node = node.as_ref().map(|node| format!("--node {node}")).unwrap_or_default();
                self.must(&format!("crm_resource --{command} --resource {resource} {node}"));
            }
            Action::Fault { node, resource, action, outcome, once } => {
                let once = if *once { "once" } else { "" };
                let line = outcome.map(|outcome| format!("{outcome} {once}"));
                write(self.file(node, format!("{resource}.fault.{action}")), line);
            }
            Action::State { node, resource, status } => {
                write(self.file(node, format!("{resource}.state")), status.map(|s| s.to_string()));
            }
            Action::Shutdown(node) => self.end_daemons(node, Signal::SIGTERM),
            Action::Crash(node) => {
                self.end_daemons(node, Signal::SIGKILL);
                self.cluster.wait("the node is fenced", || self.power_cuts().contains(node));
            }
            Action::Join(node) => {
                self.start_daemons(node);
                self.wait_online(node);
            }
            Action::Wait(time) => std::thread::sleep(*time),
        }
    }

    fn pass(&mut self, time: Duration) -> Vec<Call> {
        std::thread::sleep(time);
        let mut text = String::new();
        let read = fs::File::open(self.directory.path().join("log")).and_then(|mut log| {
            log.seek(SeekFrom::Start(self.log_read))?;
            log.read_to_string(&mut text)
        });
        read.expect("the agents' log");
        let (calls, length) = Call::parse_log(&text);
        self.log_read += length as u64;
        calls
    }

    fn is_idle(&mut self) -> bool {
        self.dc_is_idle()
    }

    fn cib(&mut self) -> String {
        self.must("cibadmin --query")
    }

    fn fenced(&mut self) -> Vec<String> {
        let mut nodes = self.power_cuts();
        self.power_read = self.cluster.power_log().events().len();
        nodes.dedup();
        for node in &nodes {
            self.remove_files(node, ".state");
            if !self.down.contains(node) {
                self.down.push(node.clone());
            }
        }
        nodes
    }
}

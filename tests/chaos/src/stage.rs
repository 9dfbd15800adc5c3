//! The lab of a round: hosts with disks that can be filled, agents, and the injection of faults.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, ensure};
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::signal::Signal;
use tests_lab::{BMC_PASSWORD, BMC_USER, Bmc, Injected, Lab, NodeFault};

use crate::faults::{
    Command, EXTRA, FLAP_MS, FRONT, Fault, Host, Kind, MIGRATES, RESOURCES, ROLES, Script, Trouble,
    host_name,
};
use crate::ledger::{Cut, Evidence, Power, read};

/// The resource that runs on all hosts.
pub(crate) const EVERYWHERE: &str = "everywhere";
/// Single-instance resources, excluding the one that the operator creates.
const SINGLE: [&str; 3] = [RESOURCES[0], RESOURCES[1], RESOURCES[2]];
const GROUPED: [&str; 2] = [RESOURCES[3], RESOURCES[4]];
const GROUP: &str = "pair";

const JITTER: &str = "jitter.sh";
const SCRIPTS: [(&str, &str); 5] = [
    ("fabric.sh", include_str!("../agents/fabric.sh")),
    ("ledger.sh", include_str!("../agents/ledger.sh")),
    ("fence.sh", include_str!("../agents/fence.sh")),
    ("host.sh", include_str!("../agents/host.sh")),
    (JITTER, include_str!("../agents/jitter.sh")),
];
const AGENT: &str = "/usr/lib/ocf/resource.d/chaos";
const AGENT_TIMES: &str =
    "op monitor interval=1s timeout=10s op start timeout=10s op stop timeout=10s";
const MIGRATION: &str =
    "op migrate_to timeout=10s op migrate_from timeout=10s meta allow-migrate=true";
/// The directory in which a node stores the CIB.
const DISK: &str = "/var/lib/pacemaker";
/// The size of that disk.
const DISK_SIZE: &str = "size=32m,mode=755";
const DAEMON: &str = "systole daemon";
/// Fakes the wall clock of a program (package libfaketime).
const FAKETIME: &str = "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1";
/// Timeout of an operator's command.
pub(crate) const COMMAND_PATIENCE: Duration = Duration::from_secs(10);

/// The current time in microseconds, as in the ledger and the logs.
pub(crate) fn now_us() -> u64 {
    to_us(SystemTime::now())
}

fn to_us(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |time| time.as_micros() as u64)
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Small file systems that survive a power loss, mounted below a directory of the lab.
struct Disks(Vec<PathBuf>);

impl Disks {
    fn mount(lab: &Lab) -> anyhow::Result<Self> {
        let mut disks = Self(Vec::new());
        for host in lab.nodes() {
            let path = lab.disk(host, Path::new(DISK))?;
            fs::create_dir_all(&path)?;
            mount(Some("tmpfs"), &path, Some("tmpfs"), MsFlags::empty(), Some(DISK_SIZE))?;
            disks.0.push(path);
        }
        Ok(disks)
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        for path in &self.0 {
            let _ = umount2(path, MntFlags::MNT_DETACH);
        }
    }
}

/// Hides the mounts of this thread and its children from the rest of the machine.
pub(crate) fn keep_mounts_private() -> anyhow::Result<()> {
    unshare(CloneFlags::CLONE_NEWNS).context("the lab needs root")?;
    let flags = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, flags, None::<&str>).context("make mounts private")
}

/// A lab for injecting faults.
pub(crate) struct Stage {
    // Dropped before the lab, which removes the directory.
    _disks: Disks,
    pub(crate) lab: Lab,
    /// Directory for the ledger, control files and scripts.
    outside: tempfile::TempDir,
    commands: Mutex<File>,
    /// The current partition of the network, and earlier ones.
    cuts: Mutex<(Option<Cut>, Vec<Cut>)>,
    /// A violation was detected: no further faults.
    pub(crate) over: AtomicBool,
}

impl Stage {
    /// Creates the hosts of a script, powered off.
    pub(crate) fn new(script: &Script, totem: &str) -> anyhow::Result<Self> {
        let Script { hosts, boot_ms, faults, .. } = script;
        let outside = tempfile::Builder::new().prefix("chaos-").tempdir()?;
        fs::set_permissions(outside.path(), fs::Permissions::from_mode(0o755))?;
        fs::create_dir(outside.path().join("control"))?;
        File::create(outside.path().join("ledger"))?;
        let place = outside.path().to_str().context("a directory with a plain name")?;
        for (name, text) in SCRIPTS {
            let path = outside.path().join(name);
            let text = text.replace("@OUTSIDE@", place).replace("@FAKETIME@", FAKETIME);
            fs::write(&path, text)?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755))?;
        }
        for fault in faults.iter().filter(|_| Path::new(FAKETIME).exists()) {
            if let Kind::Clock(host, _) = fault.kind {
                fs::write(clock(outside.path(), host), "+0")?;
            }
        }
        let boot = format!("{:.3}", Duration::from_millis(*boot_ms).as_secs_f64());
        let script = |name: &str| outside.path().join(name);
        let lab = Lab::cluster_with("chaos", *hosts, totem)
            .command([script("host.sh").into_os_string(), boot.into()])
            .bmc(Bmc::Embedded)
            .tool("fence_chaos", script("fence.sh"))
            .tool("fence_fabric", script("fabric.sh"))
            .persistent(AGENT)
            .link(Path::new(AGENT).join("ledger"), script("ledger.sh"))
            .build()?;
        let commands = Mutex::new(File::create(outside.path().join("commands.log"))?);
        let _disks = Disks::mount(&lab)?;
        let cuts = Mutex::default();
        Ok(Self { _disks, lab, outside, commands, cuts, over: AtomicBool::new(false) })
    }

    pub(crate) fn directory(&self) -> &Path {
        self.outside.path()
    }

    /// Adds a line to the log of the round.
    pub(crate) fn note(&self, text: &str) {
        let at = crate::ledger::time(now_us());
        let _ = writeln!(lock(&self.commands), "{at} {text}");
    }

    /// Runs a tool on a host and logs the result; returns whether it succeeded.
    pub(crate) fn run(&self, host: &str, line: &str) -> bool {
        let words: Vec<&str> = line.split_whitespace().collect();
        self.note(&format!("{host}: {line}"));
        let result = self.lab.exec(host, &words, COMMAND_PATIENCE);
        let (done, text) = match result {
            Ok(output) if output.success() => (true, "done".to_owned()),
            Ok(output) => (false, format!("{:?} {}", output.code(), output.stderr.trim())),
            Err(error) => (false, error.to_string()),
        };
        self.note(&format!("{host}: {line}: {text}"));
        done
    }

    /// The output of a tool, if it succeeds.
    pub(crate) fn ask(&self, host: &str, line: &str) -> anyhow::Result<String> {
        let words: Vec<&str> = line.split_whitespace().collect();
        let output = self.lab.exec(host, &words, COMMAND_PATIENCE)?;
        ensure!(output.success(), "{line} on {host}: {:?} {}", output.code(), output.stderr.trim());
        Ok(output.stdout)
    }

    /// Creates the fence devices and resources.
    pub(crate) fn configure(&self, unfencing: bool) -> anyhow::Result<()> {
        let must = |line: &str| self.ask("node1", line).map(drop);
        for node in self.lab.nodes() {
            let ip = self.lab.bmc_address(node)?;
            must(&format!(
                "systole --force stonith create fence-{node} fence_chaos ip={ip} \
                 username={BMC_USER} password={BMC_PASSWORD} lanplus=1 cipher=3 \
                 pcmk_host_list={node} op monitor interval=10s"
            ))?;
        }
        if unfencing {
            self.configure_fabric()?;
        }
        let create = |id: &str, more: &str| {
            must(&format!("systole resource create {id} ocf:chaos:ledger value=v0 {more}"))
        };
        create(EVERYWHERE, &format!("{AGENT_TIMES} --clone"))?;
        // A dependent that precedes its clone in the CIB is the harder case for the scheduler.
        create(FRONT, &format!("{AGENT_TIMES} --disabled"))?;
        let monitor = "op monitor interval=900ms timeout=10s role=Promoted";
        let roles = "op promote timeout=10s op demote timeout=10s op notify timeout=10s";
        create(ROLES, &format!("{AGENT_TIMES} {monitor} {roles} --disabled"))?;
        for words in [
            format!("resource promotable {ROLES} notify=true"),
            format!("constraint colocation {FRONT} {ROLES}-clone --with-role Promoted"),
            format!(
                "constraint order {ROLES}-clone {FRONT} --first-action promote --then-action start"
            ),
            format!("resource enable {ROLES} {FRONT}"),
        ] {
            must(&format!("systole {words}"))?;
        }
        for id in SINGLE {
            let migrates = if id == MIGRATES { MIGRATION } else { "" };
            create(id, &format!("{AGENT_TIMES} {migrates}"))?;
        }
        GROUPED.iter().try_for_each(|id| create(id, &format!("{AGENT_TIMES} --group {GROUP}")))
    }

    /// Adds the storage switch to the fencing of each node.
    fn configure_fabric(&self) -> anyhow::Result<()> {
        let must = |words: &str| self.ask("node1", &format!("systole --force stonith {words}"));
        let nodes = self.lab.nodes();
        let hosts = nodes.join(",");
        must(&format!(
            "create fabric fence_fabric pcmk_host_list={hosts} meta provides=unfencing"
        ))?;
        for node in nodes {
            // Two nodes would cut each other off from the storage, unknown to the survivor.
            let devices = match nodes.len() {
                2 => format!("fence-{node} fabric"),
                _ => format!("fabric fence-{node}"),
            };
            must(&format!("level add {node} 1 {devices}"))?;
        }
        Ok(())
    }

    /// The evidence so far.
    pub(crate) fn evidence(&self) -> anyhow::Result<Evidence> {
        let text = fs::read_to_string(self.directory().join("ledger"))?;
        let entries = read(&text).map_err(anyhow::Error::msg)?;
        let power = self.lab.power_log().events().into_iter().map(|event| Power {
            at_us: to_us(event.wall_clock),
            by_device: event.by.starts_with("BMC"),
            host: event.host,
            on: event.on,
        });
        let (current, past) = &*lock(&self.cuts);
        let cuts = past.iter().chain(current).cloned().collect();
        Ok(Evidence { entries, power: power.collect(), cuts })
    }

    /// Injects a fault for its duration. If the host is off, the failure is logged and ignored.
    pub(crate) fn play(&self, number: usize, fault: &Fault, since: Instant) {
        self.sleep_until(since + Duration::from_millis(fault.at_ms));
        if self.over.load(Ordering::Relaxed) {
            return;
        }
        self.note(&format!("fault: {fault}"));
        let until = Instant::now() + Duration::from_millis(fault.for_ms);
        let injected = self.begin(number, &fault.kind, until).unwrap_or_else(|error| {
            self.note(&format!("fault: {fault}: {error:#}"));
            None
        });

        self.sleep_until(until);
        let ended = match injected {
            Some(injected) => injected.end(),
            None => self.end_own(number, &fault.kind),
        };
        if let Err(error) = ended {
            self.note(&format!("end of fault: {fault}: {error:#}"));
        }
        self.note(&format!("end of fault: {fault}"));
    }

    pub(crate) fn sleep_until(&self, until: Instant) {
        const SLICE: Duration = Duration::from_millis(100);
        while !self.over.load(Ordering::Relaxed) {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            std::thread::sleep(left.min(SLICE));
        }
    }

    /// Returns the lab's fault, if the kind is one.
    fn begin(
        &self,
        number: usize,
        kind: &Kind,
        until: Instant,
    ) -> anyhow::Result<Option<Injected<'_>>> {
        let lab = &self.lab;
        match kind {
            Kind::OnNode(fault, host) => return fault.inject(lab, &host_name(*host)).map(Some),
            Kind::OneWay(from, to) => {
                let fault = NodeFault::ReceivesNothingFrom(lab.address(&host_name(*from))?);
                return fault.inject(lab, &host_name(*to)).map(Some);
            }
            Kind::CutPower(hosts) => {
                for host in hosts {
                    lab.power_off(&host_name(*host))?;
                }
            }
            Kind::KillDuring(action, host) => {
                File::create(self.control_of_kill(action, *host))?;
                self.operate(number, &Command::Update(ROLES.to_owned()));
            }
            Kind::Split(groups) => self.split(groups)?,
            Kind::Flap(host) => self.flap(&host_name(*host), until)?,
            Kind::Jitter(host, most_ms) => self.delay(*host, *most_ms)?,
            Kind::Clock(host, seconds) => {
                ensure!(Path::new(FAKETIME).exists(), "the package libfaketime is not installed");
                fs::write(clock(self.directory(), *host), format!("{seconds:+}"))?;
            }
            Kind::Device(host, trouble) => {
                File::create(self.control_of_device(*host, *trouble))?;
            }
            Kind::Agent(resource, action, host, trouble) => {
                File::create(self.control_of_agent(resource, action, *host, *trouble))?;
            }
            Kind::FillDisk(host) => self.fill_disk(&host_name(*host))?,
            Kind::Hog(host) => {
                let left = until.saturating_duration_since(Instant::now()).as_secs_f64();
                let hog = format!("exec timeout {left:.1} sh -c 'while :; do :; done'");
                for _ in 0..2 {
                    lab.spawn(&host_name(*host), &["sh", "-c", &hog])?;
                }
            }
            Kind::Operator(Command::Leave(host)) => {
                self.run(&host_name(*host), "systole cluster stop --no-wait");
            }
            Kind::Operator(command) => self.operate(number, command),
        }
        Ok(None)
    }

    /// Ends a fault that the lab has not injected.
    fn end_own(&self, number: usize, kind: &Kind) -> anyhow::Result<()> {
        let lab = &self.lab;
        match kind {
            Kind::CutPower(hosts) => {
                hosts.iter().try_for_each(|host| Ok(lab.power_on(&host_name(*host))?))
            }
            Kind::Split(_) => self.heal(),
            Kind::Flap(host) => Ok(lab.set_cable(&host_name(*host), true)?),
            Kind::Device(host, trouble) => remove(&self.control_of_device(*host, *trouble)),
            Kind::Agent(resource, action, host, trouble) => {
                remove(&self.control_of_agent(resource, action, *host, *trouble))
            }
            Kind::FillDisk(host) => remove(&self.filler(&host_name(*host))?),
            Kind::Clock(host, _) => Ok(fs::write(clock(self.directory(), *host), "+0")?),
            Kind::Jitter(host, _) => {
                self.lab.signal(&host_name(*host), JITTER, Signal::SIGTERM)?;
                Ok(())
            }
            Kind::KillDuring(action, host) => remove(&self.control_of_kill(action, *host)),
            Kind::OnNode(..) | Kind::OneWay(..) | Kind::Hog(_) => Ok(()),
            Kind::Operator(Command::Leave(host)) => self.start_daemon(&host_name(*host)),
            Kind::Operator(command) => {
                if let Some(line) = undo(command) {
                    self.run(&self.operators_host(number), &line);
                }
                Ok(())
            }
        }
    }

    pub(crate) fn split(&self, groups: &[Vec<Host>]) -> anyhow::Result<()> {
        let groups: Vec<Vec<String>> = groups
            .iter()
            .map(|group| group.iter().map(|host| host_name(*host)).collect())
            .collect();
        let words: Vec<Vec<&str>> =
            groups.iter().map(|group| group.iter().map(String::as_str).collect()).collect();
        let words: Vec<&[&str]> = words.iter().map(Vec::as_slice).collect();
        let mut cuts = lock(&self.cuts);
        Self::close(&mut cuts);
        self.lab.partition(&words)?;
        cuts.0 = Some(Cut { from_us: now_us(), to_us: u64::MAX, groups });
        Ok(())
    }

    pub(crate) fn heal(&self) -> anyhow::Result<()> {
        let mut cuts = lock(&self.cuts);
        Self::close(&mut cuts);
        Ok(self.lab.partition(&[])?)
    }

    fn close((current, past): &mut (Option<Cut>, Vec<Cut>)) {
        past.extend(current.take().map(|cut| Cut { to_us: now_us(), ..cut }));
    }

    fn flap(&self, host: &str, until: Instant) -> anyhow::Result<()> {
        let mut plugged = true;
        for period in FLAP_MS.iter().cycle() {
            if Instant::now() >= until || self.over.load(Ordering::Relaxed) {
                break;
            }
            plugged = !plugged;
            self.lab.set_cable(host, plugged)?;
            self.sleep_until(until.min(Instant::now() + Duration::from_millis(*period)));
        }
        Ok(())
    }

    fn delay(&self, host: Host, most_ms: u16) -> anyhow::Result<()> {
        let script = self.directory().join(JITTER).display().to_string();
        let mut command = vec![script, most_ms.to_string()];
        for node in self.lab.nodes().iter().filter(|node| **node != host_name(host)) {
            let mac = self.lab.mac(node)?.map(|byte| format!("{byte:02x}")).join(":");
            command.push(format!("{}={mac}", self.lab.address(node)?));
        }
        Ok(self.lab.spawn(&host_name(host), &command)?)
    }

    fn control(&self, name: &str) -> PathBuf {
        self.directory().join("control").join(name)
    }

    fn control_of_device(&self, host: Host, trouble: Trouble) -> PathBuf {
        self.control(&format!("device.node{host}.{trouble}"))
    }

    fn control_of_agent(&self, id: &str, action: &str, host: Host, trouble: Trouble) -> PathBuf {
        self.control(&format!("agent.{id}.{action}.node{host}.{trouble}"))
    }

    fn control_of_kill(&self, action: &str, host: Host) -> PathBuf {
        self.control(&format!("kill-during.{action}.node{host}"))
    }

    fn filler(&self, host: &str) -> anyhow::Result<PathBuf> {
        Ok(self.lab.disk(host, Path::new(DISK))?.join("filler"))
    }

    fn fill_disk(&self, host: &str) -> anyhow::Result<()> {
        let mut file = File::create(self.filler(host)?)?;
        for size in [64 * 1024, 4096, 1] {
            while file.write_all(&vec![0; size]).is_ok() {}
        }
        Ok(())
    }

    /// The host on which the operator's command runs.
    fn operators_host(&self, number: usize) -> String {
        let nodes = self.lab.nodes();
        nodes[number % nodes.len()].clone()
    }

    fn operate(&self, number: usize, command: &Command) {
        let resource = "systole resource";
        let line = match command {
            Command::Update(id) => format!("{resource} update {id} value=v{}", number + 1),
            Command::Standby(host) => format!("systole node standby node{host}"),
            Command::Move(id, host) => format!("{resource} move {id} node{host}"),
            Command::Disable(id) => format!("{resource} disable {id}"),
            Command::Maintenance => "systole property set maintenance-mode=true".to_owned(),
            Command::Fence(host) => format!("systole stonith fence node{host}"),
            Command::Create => {
                format!("{resource} create {EXTRA} ocf:chaos:ledger value=v0 {AGENT_TIMES}")
            }
            Command::Cleanup => "crm_resource --cleanup".to_owned(),
            // This command runs on the node itself.
            Command::Leave(_) => return,
            Command::Attribute(host) => {
                format!("attrd_updater -n chaos -U {} -N node{host}", number + 1)
            }
        };
        self.run(&self.operators_host(number), &line);
    }

    /// Clears all remaining faults, even if their own cleanup failed, and restarts stopped hosts and daemons,
    /// as an operator would.
    pub(crate) fn repair(&self) {
        let _ = self.heal();
        let controls = fs::read_dir(self.directory().join("control"));
        controls.into_iter().flatten().flatten().for_each(|file| _ = remove(&file.path()));
        for host in self.lab.nodes() {
            let _ = self.lab.set_cable(host, true);
            let _ = self.filler(host).and_then(|path| remove(&path));
            let _ = self.lab.thaw(host);
            let tables = "nft list tables inet | while read -r _ _ table; do \
                          nft delete table inet $table; done";
            let _ = self.lab.sh(host, tables);
        }
    }

    /// Starts exited daemons, and hosts that have been off for longer than a fence takes. Returns the number
    /// of affected hosts.
    pub(crate) fn start_what_is_off(&self, is_meant: impl Fn(&str) -> bool) -> usize {
        const STAYS_OFF: Duration = Duration::from_secs(3);
        let events = self.lab.power_log().events();
        let switched = |host: &str| events.iter().rfind(|event| event.host == host);
        let mut started = 0;
        for host in self.lab.nodes().iter().filter(|host| is_meant(host)) {
            let Ok(processes) = self.lab.processes(host) else {
                if switched(host).is_some_and(|event| event.at.elapsed() < STAYS_OFF) {
                    continue;
                }
                self.note(&format!("{host} is off and is switched on"));
                let _ = self.lab.power_on(host);
                started += 1;
                continue;
            };
            let runs = |part: &str| processes.iter().any(|(_, line)| line.contains(part));
            if !runs("host.sh") && !runs(DAEMON) {
                self.note(&format!("{host} has no daemon, one is started"));
                let _ = self.start_daemon(host);
                started += 1;
            }
        }
        started
    }

    /// Whether a daemon runs on a host.
    pub(crate) fn has_daemon(&self, host: &str) -> bool {
        let processes = self.lab.processes(host).unwrap_or_default();
        processes.iter().any(|(_, line)| line.contains(DAEMON))
    }

    fn start_daemon(&self, host: &str) -> anyhow::Result<()> {
        let script = self.directory().join("host.sh");
        Ok(self.lab.spawn(host, &[script.as_os_str(), "0".as_ref()])?)
    }

    /// Copies the round's logs and evidence to `to`.
    pub(crate) fn keep(&self, to: &Path) -> anyhow::Result<()> {
        for name in ["ledger", "commands.log"] {
            fs::copy(self.directory().join(name), to.join(name))?;
        }
        let mut power = String::new();
        for event in self.lab.power_log().events() {
            let (at, state) = (to_us(event.wall_clock), if event.on { "on" } else { "off" });
            let at = crate::ledger::time(at);
            power.push_str(&format!("{at} {} {state}: {}\n", event.host, event.by));
        }
        fs::write(to.join("power.log"), power)?;
        for host in self.lab.nodes() {
            let console = self.lab.directory(host)?.join("console.log");
            let _ = fs::copy(console, to.join(format!("{host}.log")));
            self.keep_plans(host, &to.join(format!("{host}.plans")))?;
            let asked = [
                ("cib.xml", "cibadmin -Q"),
                ("status", "systole status"),
                ("cluster", "systole cluster status"),
                ("attributes", "attrd_updater -Q -A -n chaos"),
            ];
            for (name, line) in asked {
                let text = self.ask(host, line).unwrap_or_else(|error| format!("{error:#}\n"));
                fs::write(to.join(format!("{host}.{name}")), text)?;
            }
        }
        Ok(())
    }

    /// Copies the scheduler inputs of transitions with errors or fencing.
    fn keep_plans(&self, host: &str, to: &Path) -> anyhow::Result<()> {
        let plans = fs::read_dir(self.lab.disk(host, &Path::new(DISK).join("pengine"))?);
        fs::create_dir_all(to)?;
        for plan in plans.into_iter().flatten().flatten() {
            let name = plan.file_name();
            if !name.to_string_lossy().starts_with("pe-input") {
                fs::copy(plan.path(), to.join(name))?;
            }
        }
        Ok(())
    }

    /// Whether machine load has stalled the daemons of hosts that no fault paused.
    pub(crate) fn has_other_pauses(&self, script: &Script) -> bool {
        let hit = |host: Host| script.faults.iter().any(|fault| fault.paused_host() == Some(host));
        (1..=script.hosts).filter(|host| !hit(*host)).any(|host| {
            let console =
                self.lab.directory(&host_name(host)).map(|directory| directory.join("console.log"));
            let text = console.ok().and_then(|path| fs::read(path).ok()).unwrap_or_default();
            String::from_utf8_lossy(&text).contains("this process was paused")
        })
    }

    /// Panic messages in the hosts' output.
    pub(crate) fn panics(&self) -> Vec<String> {
        let mut found = Vec::new();
        for host in self.lab.nodes() {
            let console = self.lab.directory(host).map(|directory| directory.join("console.log"));
            let text = console.ok().and_then(|path| fs::read(path).ok()).unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            let panics = text.lines().filter(|line| line.contains("panicked at"));
            found.extend(panics.map(|line| format!("invariant 7: {host}: {line}")));
        }
        found
    }
}

/// The file with the offset of a host's wall clock.
fn clock(outside: &Path, host: Host) -> PathBuf {
    outside.join(format!("clock.{}", host_name(host)))
}

fn remove(path: &Path) -> anyhow::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// The command line that reverts `command`.
pub(crate) fn undo(command: &Command) -> Option<String> {
    Some(match command {
        Command::Standby(host) => format!("systole node unstandby node{host}"),
        Command::Move(id, _) => format!("systole resource clear {id}"),
        Command::Disable(id) => format!("systole resource enable {id}"),
        Command::Maintenance => "systole property set maintenance-mode=".to_owned(),
        Command::Create => format!("systole resource delete {EXTRA}"),
        Command::Update(_)
        | Command::Fence(_)
        | Command::Cleanup
        | Command::Attribute(_)
        | Command::Leave(_) => return None,
    })
}

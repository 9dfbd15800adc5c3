//! One round: start a cluster, inject faults, clear them, and run the final checks.

use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::sync::PoisonError;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::Value;

use crate::faults::{Command, EXTRA, Fault, Kind, PROMOTED, RESOURCES, ROLES, Script, host_name};
use crate::justified_fences::fences_allowed;
use crate::ledger::Evidence;
use crate::stage::{EVERYWHERE, Stage, keep_mounts_private, undo};

/// Timeout for all resources to run, at the start and after the last fault.
pub(crate) const SETTLE: Duration = Duration::from_secs(90);
/// The polling interval.
pub(crate) const LOOK: Duration = Duration::from_millis(250);
/// The pause between a writer's changes.
const WRITE_PAUSE: Duration = Duration::from_millis(150);
const WRITERS: usize = 2;
/// If a thread of this process is delayed by more than this, the machine itself was paused, with
/// all hosts.
const STALL: Duration = Duration::from_millis(300);
/// How much longer a change may take on the other hosts while one is paused.
const CHANGE_MAX: Duration = Duration::from_millis(500);
/// How soon a paused host has to be back in the cluster.
const RETURN_MAX: Duration = Duration::from_secs(1);

/// The result of a round.
#[derive(Debug, Clone, Default)]
pub struct Report {
    /// The violations, in order.
    pub violations: Vec<String>,
    /// Exceeded time limits. Load on the machine may be the cause.
    pub slow: Vec<String>,
    /// The number of fences.
    pub fences: usize,
    /// The number of acknowledged changes.
    pub acknowledged: usize,
    /// The time from the last fault until all resources were running.
    pub settled: Duration,
    /// The longest pause of the machine.
    pub stall: Duration,
    /// The number of hosts or daemons that had to be started after the faults.
    pub started: usize,
    /// The worst latencies during host pauses, if there were no other faults.
    pub pauses: Option<Pauses>,
}

impl Report {
    /// Whether the round had a violation or exceeded a time limit.
    pub fn has_failed(&self) -> bool {
        !(self.violations.is_empty() && self.slow.is_empty())
    }
}

/// The effect of a paused host on the cluster.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pauses {
    /// Additional latency of a CIB change on another host, compared with no pause.
    pub change: Duration,
    /// The time until the host was back in the cluster and accepted a change.
    pub back: Duration,
}

/// Runs a script on a new cluster. After a violation, or if `always` is set, the logs and files of
/// the round are kept in `keep`.
///
/// # Errors
/// If the script could not be run.
pub fn run(script: &Script, keep: &Path, always: bool) -> anyhow::Result<Report> {
    with_own_mounts(|| Round::start(script, "")?.run(keep, always))
}

/// Runs on a separate thread, so that its mounts disappear when it exits.
pub(crate) fn with_own_mounts<T: Send>(
    work: impl FnOnce() -> anyhow::Result<T> + Send,
) -> anyhow::Result<T> {
    let work = || {
        keep_mounts_private()?;
        work()
    };
    let joined = std::thread::scope(|scope| scope.spawn(work).join());
    joined.unwrap_or_else(|_| Err(anyhow::anyhow!("the round has panicked")))
}

pub(crate) struct Round<'a> {
    script: &'a Script,
    pub(crate) stage: Stage,
    /// The attributes whose changes were acknowledged.
    acknowledged: Mutex<Vec<String>>,
    ended: AtomicBool,
}

impl<'a> Round<'a> {
    /// Starts a cluster with additional lines in the `totem` section of `corosync.conf`, and waits until all
    /// resources run.
    pub(crate) fn start(script: &'a Script, totem: &str) -> anyhow::Result<Self> {
        let stage = Stage::new(script, totem)?;
        stage.lab.power_on_nodes()?;
        let round =
            Self { script, stage, acknowledged: Mutex::default(), ended: AtomicBool::new(false) };
        round.wait(Self::formed).context("the cluster does not form")?;
        round.stage.configure(script.unfencing)?;
        round.wait(Self::settled).context("not everything runs at first")?;
        Ok(round)
    }

    fn run(&self, keep: &Path, always: bool) -> anyhow::Result<Report> {
        let mut report = Report::default();
        let begun = Instant::now();
        let stalls = std::thread::scope(|scope| {
            let stalls = scope.spawn(|| self.watch_machine());
            scope.spawn(|| self.watch_ledger());
            let writers: Vec<_> =
                (0..WRITERS).map(|writer| scope.spawn(move || self.write(writer))).collect();
            let faults = self.script.faults.iter().enumerate();
            let faults: Vec<_> = faults
                .map(|(number, fault)| scope.spawn(move || self.stage.play(number, fault, begun)))
                .collect();
            report.pauses = self.measure_pauses(begun);
            faults.into_iter().for_each(|fault| _ = fault.join());
            self.stage.note("the faults are over");
            self.stage.repair();
            self.ended.store(true, Ordering::Relaxed);
            writers.into_iter().for_each(|writer| _ = writer.join());
            stalls.join().unwrap_or_default()
        });
        report.stall = stalls;
        if !self.stage.over.load(Ordering::Relaxed) {
            self.settle(&mut report);
        }
        self.check(&mut report)?;
        if always || report.has_failed() {
            self.keep(&report, keep).context("keep what tells about the round")?;
        }
        Ok(report)
    }

    /// Measures the longest delay of a thread of this process.
    fn watch_machine(&self) -> Duration {
        const STEP: Duration = Duration::from_millis(20);
        let mut longest = Duration::ZERO;
        while !self.ended.load(Ordering::Relaxed) {
            let before = Instant::now();
            std::thread::sleep(STEP);
            longest = longest.max(before.elapsed().saturating_sub(STEP));
        }
        longest
    }

    /// Ends the faults as soon as a violation is detected.
    fn watch_ledger(&self) {
        while !self.ended.load(Ordering::Relaxed) {
            let found =
                self.stage.evidence().map(|evidence| safety(&evidence, self.script.unfencing));
            if found.is_ok_and(|found| !found.is_empty()) {
                self.stage.note("something is violated");
                self.stage.over.store(true, Ordering::Relaxed);
                return;
            }
            std::thread::sleep(2 * LOOK);
        }
    }

    /// Changes the CIB, on each host in turn.
    fn write(&self, writer: usize) {
        let nodes = self.stage.lab.nodes();
        for number in 0.. {
            if self.ended.load(Ordering::Relaxed) || self.stage.over.load(Ordering::Relaxed) {
                return;
            }
            let host = &nodes[(number + writer) % nodes.len()];
            let name = format!("chaos-{writer}-{number}");
            let line = format!("crm_attribute -N node1 -n {name} -v {number} -l forever");
            if self.stage.run(host, &line) {
                self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner).push(name);
            }
            std::thread::sleep(WRITE_PAUSE);
        }
    }

    /// Repairs the cluster after the faults, as an operator would. Records a violation if it does not settle.
    fn settle(&self, report: &mut Report) {
        let begun = Instant::now();
        let mut started = 0;
        let formed = self.wait(|round| {
            started += round.stage.start_what_is_off(|_| true);
            round.formed()
        });
        report.started = started;
        let settled = formed.and_then(|()| {
            self.undo();
            self.wait(|round| {
                // A node that was asked to leave may still have been a member above.
                report.started +=
                    round.stage.start_what_is_off(|host| round.was_asked_to_leave(host));
                round.settled()
            })
        });
        report.settled = begun.elapsed();
        if let Err(error) = settled {
            let text = format!("invariant 5: {SETTLE:?} after the faults: {error:#}");
            report.violations.push(text);
        }
    }

    fn was_asked_to_leave(&self, name: &str) -> bool {
        let mut kinds = self.script.faults.iter().map(|fault| &fault.kind);
        kinds.any(
            |kind| matches!(kind, Kind::Operator(Command::Leave(host)) if host_name(*host) == name),
        )
    }

    /// Undoes the operators' commands and cleans up failures.
    fn undo(&self) {
        for fault in &self.script.faults {
            let Kind::Operator(command) = &fault.kind else { continue };
            if let Some(line) = undo(command) {
                self.stage.run("node1", &line);
            }
        }
        self.stage.run("node1", "crm_resource --cleanup");
    }

    /// Changes the CIB during each pause and after it.
    fn measure_pauses(&self, begun: Instant) -> Option<Pauses> {
        let host = |fault: &Fault| fault.paused_host().map(host_name);
        let hosts: Vec<String> = self.script.faults.iter().map(host).collect::<Option<_>>()?;
        let change = |host: &str, number: usize| {
            let line = format!("crm_attribute -N node1 -n pause -v {number} -l forever");
            self.stage.run(host, &line)
        };
        let mut longest = Pauses::default();
        for (number, (fault, paused)) in self.script.faults.iter().zip(&hosts).enumerate() {
            let pause = begun + Duration::from_millis(fault.at_ms);
            let end = pause + Duration::from_millis(fault.for_ms);
            let other = self.stage.lab.nodes().iter().find(|node| *node != paused)?;
            let time = || {
                let asked = Instant::now();
                while !change(other, number) && asked.elapsed() < SETTLE {}
                asked.elapsed()
            };
            let usual = time();
            self.stage.sleep_until(pause);
            while Instant::now() < end {
                longest.change = longest.change.max(time().saturating_sub(usual));
            }
            while (!change(paused, number) || self.formed().is_err()) && end.elapsed() < SETTLE {}
            longest.back = longest.back.max(end.elapsed());
        }
        Some(longest)
    }

    /// Waits until a condition holds twice in a row; on timeout, returns the reason that it does not.
    pub(crate) fn wait(
        &self,
        mut condition: impl FnMut(&Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let begun = Instant::now();
        let mut before = false;
        loop {
            match condition(self) {
                Ok(()) if before => return Ok(()),
                Ok(()) => before = true,
                Err(error) if begun.elapsed() > SETTLE => return Err(error),
                Err(_) => before = false,
            }
            std::thread::sleep(LOOK);
        }
    }

    /// Checks that all nodes are members of one cluster.
    pub(crate) fn formed(&self) -> anyhow::Result<()> {
        self.dc().map(drop)
    }

    fn status(&self, node: &str) -> anyhow::Result<Value> {
        let text = self.stage.ask(node, "systole --json cluster status")?;
        serde_json::from_str(&text).context("JSON")
    }

    /// Returns the DC, after checking that all nodes are quorate members and agree on it.
    fn dc(&self) -> anyhow::Result<String> {
        let mut dcs = Vec::new();
        for node in self.stage.lab.nodes() {
            let seen = self.status(node)?;
            let members = seen["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            let all = members.len() == self.script.hosts
                && members.iter().all(|member| member["member"] == true);
            ensure!(all && seen["quorate"] == true, "{node} does not see all nodes as members");
            dcs.push(seen["dc"].as_str().with_context(|| format!("{node} has no DC"))?.to_owned());
        }
        dcs.dedup();
        ensure!(dcs.len() == 1, "nodes have different DCs: {dcs:?}");
        dcs.pop().context("there are nodes")
    }

    /// Checks that there is one idle cluster, all resources run as configured, and all replicas are equal.
    pub(crate) fn settled(&self) -> anyhow::Result<()> {
        let dc = self.dc()?;
        let state = self.status(&dc)?;
        ensure!(state["state"] == "S_IDLE", "the DC {dc} is in state {}", state["state"]);
        let evidence = self.stage.evidence()?;
        for resource in RESOURCES.into_iter().chain([EVERYWHERE, ROLES, PROMOTED]) {
            let on_all = resource == EVERYWHERE || resource == ROLES;
            let wanted = if on_all { self.script.hosts } else { 1 };
            let active = evidence.active(resource);
            ensure!(active.len() == wanted, "{resource} is active on {active:?}");
            let configured = if resource == PROMOTED { ROLES } else { resource };
            let line = format!("crm_resource -r {configured} -g value");
            let value = self.stage.ask(&dc, &line)?;
            let right = active.iter().all(|(_, active)| active == value.trim());
            ensure!(right, "{resource} is active as {active:?}, and {} is wanted", value.trim());
        }
        for host in self.stage.lab.nodes().iter().filter(|_| self.script.unfencing) {
            ensure!(evidence.is_unfenced(host), "{host} is not unfenced");
        }
        let extra = evidence.active(EXTRA);
        ensure!(extra.is_empty(), "the deleted {EXTRA} is active on {extra:?}");
        self.equal("cibadmin -Q", "invariant 4: the CIBs")?;
        self.equal("attrd_updater -Q -A -n chaos", "the attributes")
    }

    /// Checks that a command has the same output on all nodes.
    fn equal(&self, line: &str, what: &str) -> anyhow::Result<()> {
        let nodes = self.stage.lab.nodes();
        let answer = |node: &str| self.stage.ask(node, line).unwrap_or_default();
        let first = answer(&nodes[0]);
        for node in &nodes[1..] {
            ensure!(answer(node) == first, "{what} of {} and {node} differ", nodes[0]);
        }
        Ok(())
    }

    /// Checks the invariants that hold at any time.
    fn check(&self, report: &mut Report) -> anyhow::Result<()> {
        let evidence = self.stage.evidence()?;
        report.violations.splice(0..0, safety(&evidence, self.script.unfencing));
        let allowed = fences_allowed(self.script);
        for (host, allowed) in (1..).map(host_name).zip(allowed.each) {
            let fences = evidence.fences_of(&host);
            report.fences += fences;
            if fences > allowed && report.stall < STALL {
                report.violations.push(format!(
                    "invariant 5: {host} was fenced {fences} times, and the faults are a reason \
                     for {allowed}"
                ));
            }
        }
        if report.fences > allowed.all && report.stall < STALL {
            let (fences, allowed) = (report.fences, allowed.all);
            report.violations.push(format!(
                "invariant 5: there were {fences} fences, and the faults are a reason for {allowed}"
            ));
        }
        let as_planned = report.stall < STALL && !self.stage.has_other_pauses(self.script);
        if let Some(Pauses { change, back }) = report.pauses.filter(|_| as_planned) {
            if change > CHANGE_MAX {
                let text =
                    format!("a change took {change:?} longer on another host during a pause");
                report.slow.push(text);
            }
            // A fenced host returns after its boot time. Unjustified fences are reported above.
            if back > RETURN_MAX && report.fences == 0 {
                report.slow.push(format!("a paused host was back after {back:?}"));
            }
        }
        let acknowledged = self.acknowledged.lock().unwrap_or_else(PoisonError::into_inner);
        report.acknowledged = acknowledged.len();
        if !self.stage.over.load(Ordering::Relaxed) {
            for host in self.stage.lab.nodes() {
                // An unresponsive node does not count as having lost a change.
                let Ok(cib) = self.stage.ask(host, "cibadmin -Q") else { continue };
                let lost = acknowledged.iter().filter(|n| !cib.contains(&format!("\"{n}\"")));
                let lost: Vec<&str> = lost.map(String::as_str).collect();
                if !lost.is_empty() {
                    let lost = lost.join(", ");
                    let text = format!("invariant 4: acknowledged and not on {host}: {lost}");
                    report.violations.push(text);
                }
            }
        }
        report.violations.extend(self.stage.panics());
        Ok(())
    }

    pub(crate) fn keep(&self, report: &Report, to: &Path) -> anyhow::Result<()> {
        std::fs::create_dir_all(to)?;
        std::fs::write(to.join("faults"), self.script.to_string())?;
        let all = [&report.violations[..], &report.slow].concat();
        std::fs::write(to.join("violations"), all.join("\n") + "\n")?;
        self.stage.keep(to)
    }
}

/// Violations found in the ledger.
pub(crate) fn safety(evidence: &Evidence, unfencing: bool) -> Vec<String> {
    let names: Vec<&str> = RESOURCES.into_iter().chain([PROMOTED, EXTRA]).collect();
    let mut found = evidence.at_most_one_active(&names);
    found.extend(evidence.nothing_starts_before_the_fence(&names));
    let all: Vec<&str> = names.into_iter().chain([EVERYWHERE, ROLES]).collect();
    found.extend(evidence.stops_get_what_starts_got(&all));
    found.extend(evidence.dependent_runs_within_promotion());
    found.extend(evidence.promotions_are_announced());
    found.extend(evidence.no_action_outlives_its_call());
    if unfencing {
        found.extend(evidence.only_unfenced_hosts_start_resources());
    }
    found
}

/// The directory in which a round's files are kept.
pub fn keep_directory(keep: &Path, hosts: usize, seed: u64) -> PathBuf {
    keep.join(format!("{hosts}-hosts-seed-{seed}"))
}

//! Generates the faults of a random run from its seed, before the run begins.

use std::collections::BTreeSet;
use std::time::Duration;

use membership_base::{NodeId, Rng};

use super::bmc::{BmcAgent, POWER_WAIT, Quirk};
use super::fault::{Fault, Often};
use super::recorded::{Addition, allows};
use super::releases::{Release, begin_with_previous};
use super::resources::Workload;
use super::{Network, Scenario, WALL_MS, corosync, ms, votes};
use crate::disk::Forgetting;

/// The earliest fault time, in milliseconds. The cluster has started by then.
pub(super) const CALM_MS: u64 = 3000;

/// A scheduled fault.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// The time since the beginning of the run.
    pub at: Duration,
    pub fault: Fault,
}

/// The faults of a scenario, in order.
pub fn draw(scenario: &Scenario) -> Vec<Planned> {
    let forgets =
        allows(scenario.seed, Addition::LostData) && Rng::new(scenario.seed).below(3) == 0;
    let mut faults = draw_with(scenario, forgets);

    if allows(scenario.seed, Addition::PreviousRelease) {
        begin_with_previous(scenario, ms(CALM_MS + scenario.chaos_ms), &mut faults);
        faults.sort_by_key(|planned| planned.at);
    }
    faults
}

/// Like [`draw`], but without the previous release; `forgets` determines whether a node loses stored data.
pub(super) fn draw_with(scenario: &Scenario, forgets: bool) -> Vec<Planned> {
    let mut draw = Draw {
        rng: Rng::new(scenario.seed ^ 0x6661_756c_7473),
        nodes: scenario.nodes,
        links: Network::of(scenario.seed).links,
        at: ms(CALM_MS),
        dead: BTreeSet::new(),
        deaf: None,
        dead_link: None,
        cut: false,
        fast: false,
        all: Vec::new(),
    };
    let end = ms(CALM_MS + scenario.chaos_ms);
    while draw.at < end {
        draw.next();
        draw.at += draw.rng.between(ms(300), ms(6000));
    }
    if votes::has_device(scenario.nodes as usize, scenario.seed) {
        draw.lose_witness(end);
        draw.reset_witness_connections(scenario.seed, end);
    }
    if votes::allows_downscale(scenario.nodes as usize, scenario.seed) {
        draw.shut_nodes_down(end);
    }
    if corosync::is_used(scenario) {
        draw.lose_daemon_or_corosync(end);
    }
    if Workload::of(scenario.seed).has_far() {
        draw.lose_remote_host(end);
    }
    if allows(scenario.seed, Addition::UnreadyHosts) && draw.rng.chance(500) {
        draw.make_hosts_unready(end);
    }
    if allows(scenario.seed, Addition::BlackHoles) && draw.rng.chance(333) {
        let node = NodeId(1 + draw.rng.below(scenario.nodes.into()) as u32);
        let size = 550 + draw.rng.below(850) as usize;
        draw.at = draw.rng.between(ms(CALM_MS), end);
        draw.add(Fault::BlackHole(node, size));
    }
    if let Some(agent) = Workload::of(scenario.seed).bmc_agent() {
        // No software survives a false "off" that it has not noticed yet if the agent sends no command then, or
        // if a witness has already given the node's vote away.
        let has_witness = votes::has_device(scenario.nodes as usize, scenario.seed);
        draw.give_bmcs_quirks(end, agent == BmcAgent::BuiltIn && !has_witness);
    }
    if allows(scenario.seed, Addition::HangingDisks) && draw.rng.chance(200) {
        draw.hang_disk(end);
    }
    if Workload::of(scenario.seed).has_dumps() {
        draw.crash_kernels(end);
    }
    if allows(scenario.seed, Addition::FailingForks) {
        draw.fail_forks(scenario.seed, end);
    }
    // One run in five has only one kind of fault, from which the cluster must recover sooner.
    if scenario.seed.is_multiple_of(5) && !draw.all.is_empty() {
        let nth = draw.rng.below(draw.all.len() as u64) as usize;
        let kind = draw.all[nth].fault.kind();
        draw.all.retain(|planned| planned.fault.kind() == kind);
    }
    if forgets {
        draw.lose_stored_data(end);
    }
    draw.all.retain(|planned| planned.at < end);
    draw.all.sort_by_key(|planned| planned.at);
    draw.all
}

struct Draw {
    rng: Rng,
    nodes: u32,
    links: u8,
    at: Duration,
    /// Hosts whose fence device does not work.
    dead: BTreeSet<NodeId>,
    deaf: Option<NodeId>,
    dead_link: Option<u8>,
    /// Whether some links are cut.
    cut: bool,
    fast: bool,
    all: Vec<Planned>,
}

impl Draw {
    fn add(&mut self, fault: Fault) {
        self.add_after(Duration::ZERO, fault);
    }

    fn add_after(&mut self, delay: Duration, fault: Fault) {
        // Cases are stored with milliseconds, and a replay must be identical.
        let at = ms((self.at + delay).as_millis() as u64);
        self.all.push(Planned { at, fault });
    }

    fn within(&mut self, low_ms: u64, high_ms: u64) -> Duration {
        ms(low_ms + self.rng.below(high_ms - low_ms + 1))
    }

    fn node(&mut self) -> NodeId {
        NodeId(1 + self.rng.below(self.nodes.into()) as u32)
    }

    /// Changes the rate of a probabilistic fault, or ends it.
    fn often(&mut self, what: Often, limit: u64) {
        let per_mille = self.rng.below(2) * self.rng.below(limit);
        self.add(Fault::Often(what, per_mille));
    }

    fn next(&mut self) {
        let id = self.node();
        match self.rng.below(29) {
            0 | 1 => self.partition(),
            2 | 3 => self.add(Fault::Heal),
            4 => self.power_loss(vec![id], 500, 6000),
            5 => self.power_loss(vec![id], 200, 900),
            6 => self.daemon_loss(id, None),
            7 => {
                let clock = self.clock();
                self.daemon_loss(id, Some(clock));
            }
            8 => {
                let time = self.within(50, 4000);
                self.add(Fault::Pause(id, time));
            }
            9 => {
                let (lost, jitter) = (self.rng.below(300), self.within(0, 30));
                self.add(Fault::Often(Often::Lost, lost));
                self.add(Fault::Jitter(jitter));
            }
            10 if self.dead.remove(&id) => self.add(Fault::LiveDevice(id)),
            10 => {
                self.dead.insert(id);
                self.add(Fault::DeadDevice(id));
            }
            11 => self.often(Often::AgentsFail, 200),
            12 => self.often(Often::AgentsSlow, 300),
            13 => {
                let slow = if self.rng.chance(500) { self.within(500, 2000) } else { ms(0) };
                self.add(Fault::SlowDevices(slow));
            }
            14 => {
                self.fast = !self.fast;
                self.add(Fault::FastBoots(self.fast));
            }
            15 => match self.deaf.take() {
                Some(deaf) => self.add(Fault::Hears(deaf)),
                None => {
                    self.deaf = Some(id);
                    self.add(Fault::Deaf(id));
                }
            },
            16 => self.often(Often::Redirected, 300),
            17 => {
                let clock = self.clock();
                self.add(Fault::Clock(id, clock));
            }
            18 => self.often(Often::PlansSlow, 1000),
            19 => self.mains_failure(),
            20 => self.cut_links(),
            21 => self.often(Often::Repeated, 500),
            22 => self.lose_link(),
            23..=26 => self.host_fault(id),
            27 => self.often(Often::Denied, 300),
            _ => self.flap(id),
        }
    }

    /// A fault of a host or its resources.
    fn host_fault(&mut self, id: NodeId) {
        match self.rng.below(6) {
            0 => {
                let room = self.within(500, 8000);
                self.add(Fault::DiskFull(id));
                self.add_after(room, Fault::DiskFree(id));
            }
            1 => {
                let slow = if self.rng.chance(500) { self.within(0, 3000) } else { ms(0) };
                self.add(Fault::SlowDisks(slow));
            }
            2 => self.add(Fault::RingFull(id)),
            3 => {
                let next = self.rng.chance(600);
                let release = if next { Release::Next } else { Release::SecondNext };
                let back = self.within(100, 3000);
                self.add(Fault::KillDaemon(id));
                self.add(Fault::Install(id, release));
                self.add_after(back, Fault::StartDaemon(id));
            }
            4 => self.often(Often::AgentsHang, 50),
            _ if self.dead.remove(&id) => self.add(Fault::LiveDevice(id)),
            _ => {
                self.dead.insert(id);
                self.add(Fault::UnreliableDevice(id));
            }
        }
    }

    /// One node repeatedly returns with less than it had stored.
    fn lose_stored_data(&mut self, end: Duration) {
        // Amid other faults, the cluster rarely acknowledges a change at the moments that matter here.
        if self.rng.chance(500) {
            self.all.clear();
        }

        let id = self.node();
        self.at = ms(CALM_MS) + self.within(0, 5000);
        while self.at < end {
            let how = Forgetting::ALL[self.rng.below(Forgetting::ALL.len() as u64) as usize];
            self.add(Fault::Snapshot(id));
            if self.rng.chance(750) {
                self.forget_beside_stale_nodes(id, how);
            } else {
                self.pass(500, 6000);
                self.add(Fault::Forget(id, how));
                self.pass(200, 3000);
                self.add(Fault::PowerOn(vec![id]));
            }
            self.pass(1000, 10_000);
        }
    }

    /// Some nodes miss changes. After a mains failure they return first, with the node that has forgotten.
    fn forget_beside_stale_nodes(&mut self, id: NodeId, how: Forgetting) {
        let all: Vec<NodeId> = (1..=self.nodes).map(NodeId).collect();
        let others = all.iter().copied().filter(|other| *other != id);
        let stale: Vec<NodeId> = others.take(all.len() / 2).collect();
        self.add(Fault::Partition(vec![stale.clone()]));

        self.pass(2000, 8000);
        self.add(Fault::PowerOff(all.clone()));
        self.add(Fault::Forget(id, how));
        self.add(Fault::Heal);

        self.pass(200, 1000);
        self.add(Fault::PowerOn([stale, vec![id]].concat()));
        if self.rng.chance(400) {
            self.pass(500, 3000);
            self.power_loss(vec![id], 200, 900);
        }

        self.pass(500, 8000);
        self.add(Fault::PowerOn(all));
    }

    fn pass(&mut self, low_ms: u64, high_ms: u64) {
        let time = self.within(low_ms, high_ms);
        self.at += time;
    }

    /// Gives BMCs the quirks of real ones, and pulls power cords.
    fn give_bmcs_quirks(&mut self, end: Duration, may_read_off: bool) {
        self.at = ms(CALM_MS);
        while self.at < end {
            let id = self.node();
            let quirk = match self.rng.below(9) {
                0 => Quirk::RepliesAfter(self.within(100, 1500)),
                1 | 2 => Quirk::PowersOffAfter(self.within(0, 15_000)),
                3 => Quirk::ReadsOffEarly(self.within(0, POWER_WAIT.as_millis() as u64 - 1)),
                4 => Quirk::ReadsOffLate(self.within(500, 5000)),
                5 if may_read_off => Quirk::ReadsOffUntilCommand,
                5 | 6 => Quirk::OneSession,
                7 => Quirk::Restarts(self.within(2000, 20_000)),
                _ => {
                    let back = self.within(500, 20_000);
                    self.add(Fault::PullCord(id));
                    self.add_after(back, Fault::PowerOn(vec![id]));
                    continue;
                }
            };
            self.add(Fault::Bmc(id, quirk));
            self.pass(0, 6000);
        }
    }

    /// One host's disk completes no writes for a while.
    fn hang_disk(&mut self, end: Duration) {
        self.at = self.rng.between(ms(CALM_MS), end);
        let id = self.node();
        let lasts = self.within(500, 20_000);
        self.add(Fault::DiskHangs(id));
        self.add_after(lasts, Fault::DiskFree(id));
    }

    /// In some runs, one host cannot fork for a while. A generator of its own leaves the seed's other faults alone.
    fn fail_forks(&mut self, seed: u64, end: Duration) {
        let mut rng = Rng::new(seed ^ 0x0066_6f72_6b73);
        if !rng.chance(200) {
            return;
        }

        let id = NodeId(1 + rng.below(self.nodes.into()) as u32);
        let at = ms(rng.between(ms(CALM_MS), end).as_millis() as u64);
        let lasts = ms(500 + rng.below(9500));
        self.all.push(Planned { at, fault: Fault::NoForks(id, lasts) });
    }

    /// Hosts crash and write a dump. No notification is forged: nothing could tell it from a real one.
    fn crash_kernels(&mut self, end: Duration) {
        self.at = ms(CALM_MS) + self.within(0, 10_000);
        while self.at < end {
            let id = self.node();
            let lasts = self.within(1000, 20_000);
            self.add(Fault::Dump(id, lasts));
            self.pass(5000, 20_000);
        }
    }

    /// Intermittently keeps resources from starting on one host, or on all.
    fn make_hosts_unready(&mut self, end: Duration) {
        self.at = ms(CALM_MS);
        while self.at < end {
            let one = self.node().0;
            let hosts = if self.rng.chance(400) { 1..=self.nodes } else { one..=one };
            for id in hosts.map(NodeId) {
                let lasts = self.within(500, 15_000);
                self.add(Fault::NotReady(id));
                self.add_after(lasts, Fault::Ready(id));
            }
            self.pass(2000, 15_000);
        }
    }

    /// Intermittently stops the witness or makes it unreachable for a node.
    fn lose_witness(&mut self, end: Duration) {
        self.at = ms(CALM_MS) + self.within(0, 10_000);
        while self.at < end {
            let (id, back) = (self.node(), self.within(100, 15_000));
            let (begin, over) = match self.rng.chance(400) {
                true => (Fault::WitnessStops, Fault::WitnessStarts),
                false => (Fault::WitnessCut(id), Fault::WitnessReached(id)),
            };
            self.add(begin);
            self.add_after(back, over);
            let pause = self.within(500, 15_000);
            self.at += back + pause;
        }
    }

    /// Resets connections to the witness at one end. A generator of its own leaves the seed's other faults alone.
    fn reset_witness_connections(&mut self, seed: u64, end: Duration) {
        let mut rng = Rng::new(seed ^ 0x7265_7365_7473);
        let mut at = ms(CALM_MS);
        while at < end {
            at += ms(500 + rng.below(11_500));
            let id = NodeId(1 + rng.below(self.nodes.into()) as u32);
            let fault =
                if rng.chance(700) { Fault::ResetAtWitness(id) } else { Fault::ResetAtNode(id) };
            self.all.push(Planned { at, fault });
        }
    }

    /// Intermittently shuts a node down. Other nodes may be shut down before it is back.
    fn shut_nodes_down(&mut self, end: Duration) {
        self.at = ms(CALM_MS) + self.within(0, 5000);
        while self.at < end {
            let (id, back) = (self.node(), self.within(2000, 20_000));
            self.add(Fault::ShutDown(id));
            self.add_after(back, Fault::StartDaemon(id));
            let pause = self.within(500, 10_000);
            self.at += pause;
        }
    }

    /// Intermittently fails either a daemon or its Corosync. The failures of several hosts may overlap.
    fn lose_daemon_or_corosync(&mut self, end: Duration) {
        self.at = ms(CALM_MS) + self.within(0, 8000);
        while self.at < end {
            let (id, time) = (self.node(), self.within(500, 15_000));
            let left = ms((end - self.at).as_millis() as u64);
            match self.rng.below(4) {
                0 => self.add(Fault::Hang(id, time.min(left))),
                1 => self.add(Fault::KillCorosync(id)),
                _ => {
                    self.add(Fault::ShutDown(id));
                    self.add_after(time, Fault::StartDaemon(id));
                }
            }
            let pause = self.within(500, 12_000);
            self.at += pause;
        }
    }

    /// The remote host loses power or its connection.
    fn lose_remote_host(&mut self, end: Duration) {
        self.at = ms(CALM_MS) + self.within(0, 10_000);
        while self.at < end {
            let back = self.within(100, 8000);
            match self.rng.below(5) {
                kind @ (0 | 4) => {
                    self.add(if kind == 0 { Fault::FarOff } else { Fault::FarLeaves });
                    self.add_after(back, Fault::FarOn);
                }
                1 => {
                    self.add(Fault::FarCut);
                    self.add_after(back, Fault::FarReached);
                }
                _ => self.add(Fault::FarHangsUp),
            }
            let pause = self.within(1000, 15_000);
            self.at += back + pause;
        }
    }

    /// Splits the network into two partitions, or sometimes three if there are enough nodes.
    fn partition(&mut self) {
        let parts = if self.nodes > 2 && self.rng.chance(300) { 3 } else { 2 };
        let mut sides = vec![Vec::new(); parts];
        for id in 1..=self.nodes {
            sides[self.rng.below(parts as u64) as usize].push(NodeId(id));
        }
        sides.retain(|side| !side.is_empty());
        self.add(Fault::Partition(sides));
    }

    fn power_loss(&mut self, ids: Vec<NodeId>, low_ms: u64, high_ms: u64) {
        let back = self.within(low_ms, high_ms);
        self.add(Fault::PowerOff(ids.clone()));
        self.add_after(back, Fault::PowerOn(ids));
    }

    /// All hosts lose power and come back one by one.
    fn mains_failure(&mut self) {
        let ids: Vec<NodeId> = (1..=self.nodes).map(NodeId).collect();
        self.add(Fault::PowerOff(ids.clone()));
        for id in ids {
            let back = self.within(500, 6000);
            self.add_after(back, Fault::PowerOn(vec![id]));
        }
    }

    /// A daemon is killed, and the clock may be stepped before the next one starts.
    fn daemon_loss(&mut self, id: NodeId, clock: Option<Duration>) {
        let back = self.within(100, 3000);
        self.add(Fault::KillDaemon(id));
        if let Some(clock) = clock {
            self.add(Fault::Clock(id, clock));
        }
        self.add_after(back, Fault::StartDaemon(id));
    }

    /// Some clocks are slightly off, some by hours, and some have no battery and start at the epoch.
    fn clock(&mut self) -> Duration {
        match self.rng.below(10) {
            0..5 => self.within(WALL_MS - 2_000, WALL_MS + 2_000),
            5..9 => self.within(WALL_MS - 36_000_000, WALL_MS + 36_000_000),
            _ => ms(0),
        }
    }

    /// Cuts connections between nodes, separately for each direction and link, or repairs all of
    /// them.
    fn cut_links(&mut self) {
        self.cut = !self.cut;
        if !self.cut {
            return self.add(Fault::Heal);
        }
        for by in (1..=self.nodes).map(NodeId) {
            for from in (1..=self.nodes).map(NodeId).filter(|from| *from != by) {
                if self.rng.chance(150) {
                    let one = self.links > 1 && self.rng.chance(700);
                    let link = one.then(|| self.rng.below(self.links.into()) as u8);
                    self.add(Fault::Unheard { by, from, link });
                }
            }
        }
    }

    /// A link fails for all nodes, and is repaired the next time.
    fn lose_link(&mut self) {
        match self.dead_link.take() {
            Some(link) => self.add(Fault::LinkWorks(link)),
            None => {
                let link = self.rng.below(self.links.into()) as u8;
                self.dead_link = Some(link);
                self.add(Fault::LinkFails(link));
            }
        }
    }

    /// A host is isolated several times, as with a loose cable.
    fn flap(&mut self, id: NodeId) {
        let mut delay = Duration::ZERO;
        for _ in 0..1 + self.rng.below(4) {
            self.add_after(delay, Fault::Partition(vec![vec![id]]));
            delay += self.within(200, 900);
            self.add_after(delay, Fault::Heal);
            delay += self.within(50, 900);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The variant's name.
    fn name(fault: &Fault) -> String {
        format!("{fault:?}").chars().take_while(char::is_ascii_alphabetic).collect()
    }

    #[test]
    fn the_first_seeds_draw_every_kind_of_fault() {
        let mut drawn = BTreeSet::new();
        for seed in 1..=200 {
            let nodes = 2 + (seed % 5) as u32;
            let faults = draw(&Scenario { nodes, seed, chaos_ms: 40_000, trace: false });
            drawn.extend(faults.iter().map(|planned| name(&planned.fault)));
        }

        let (_, variants) = include_str!("fault.rs").split_once("pub enum Fault {").unwrap();
        let mut missing = Vec::new();
        for line in variants.lines().take_while(|line| *line != "}") {
            let variant: String =
                line.trim().chars().take_while(char::is_ascii_alphabetic).collect();
            if variant.starts_with(char::is_uppercase) && !drawn.contains(&variant) {
                missing.push(variant);
            }
        }
        assert_eq!(missing, ["ForgedDump"]);
    }
}

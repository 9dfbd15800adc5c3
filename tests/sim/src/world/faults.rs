//! Injects and clears faults.

use std::time::Duration;

use crm_graph::Transition;
use crm_node::Input;
use membership_base::{Instant, NodeId};

use super::fault::{Fault, Often};
use super::{Faults, WALL_MS, What, World, ms};

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

impl Faults {
    /// The rate of a probabilistic fault, per mille.
    fn often(&mut self, what: Often) -> &mut u64 {
        match what {
            Often::Lost => &mut self.loss_per_mille,
            Often::Repeated => &mut self.repeated_per_mille,
            Often::Redirected => &mut self.attack_per_mille,
            Often::AgentsFail => &mut self.agents_fail_per_mille,
            Often::AgentsSlow => &mut self.agents_slow_per_mille,
            Often::AgentsHang => &mut self.agents_hang_per_mille,
            Often::PlansSlow => &mut self.slow_plans_per_mille,
            Often::Denied => &mut self.denied_per_mille,
        }
    }

    fn network(&mut self, fault: &Fault) {
        match fault {
            Fault::Partition(parts) => {
                self.parts = parts.iter().map(|part| part.iter().copied().collect()).collect();
            }
            Fault::Heal => {
                self.parts.clear();
                self.unheard.clear();
                self.black_hole = None;
            }
            Fault::Deaf(id) => self.deaf = Some(*id),
            Fault::BlackHole(id, size) => self.black_hole = Some((*id, *size)),
            Fault::Hears(_) => self.deaf = None,
            Fault::Unheard { by, from, link } => _ = self.unheard.insert((*from, *by, *link)),
            Fault::LinkFails(link) => _ = self.dead_links.insert(*link),
            Fault::LinkWorks(link) => _ = self.dead_links.remove(link),
            _ => {}
        }
    }

    /// Whether two nodes are in different partitions.
    pub(super) fn are_apart(&self, one: NodeId, other: NodeId) -> bool {
        let part = |id| self.parts.iter().position(|part| part.contains(&id));
        part(one) != part(other)
    }

    /// Whether one node's datagrams do not reach another one on a link.
    pub(super) fn is_cut(&self, from: NodeId, to: NodeId, link: u8) -> bool {
        self.are_apart(from, to)
            || self.deaf == Some(to)
            || self.dead_links.contains(&link)
            || self.unheard.contains(&(from, to, None))
            || self.unheard.contains(&(from, to, Some(link)))
    }
}

impl World {
    pub(super) fn cut_power(&mut self, id: NodeId) {
        self.trace(|| format!("{id} loses power"));
        self.tell(|w| format!("{} loses power", w.names[&id]));
        self.faults.dumps.remove(&id);
        self.recorder.iter_mut().for_each(|recorder| recorder.power_cut(id));
        self.stop_everything(id);
        self.host(id).power = false;
    }

    /// Stops a host and all its resources immediately.
    pub(super) fn stop_everything(&mut self, id: NodeId) {
        self.checker.power_lost(id);
        self.follow_machine();
        self.forget_at_far(id);
        self.interrupt_disk(id);
        let now = self.now;
        let host = self.host(id);
        host.outages += 1;
        host.cut_at = Some(now);
        host.watchdog = None;
        (host.ring, host.daemon) = (None, None);
        host.unfenced = false;
        host.key = None;
        host.started.clear();
        host.attributes.clear();
        host.last_standing = None;
        host.moved_away.clear();
        host.running.clear();
        host.wake_at = None;
        (host.paused_until, host.hangs_until) = (Instant(0), Instant(0));
    }

    /// The host's resources keep running.
    pub(super) fn kill_daemon(&mut self, id: NodeId) {
        self.trace(|| format!("{id} loses its daemon"));
        self.tell(|w| format!("the daemon on {} ends", w.names[&id]));
        self.checker.daemon_lost(id);
        self.forget_at_far(id);
        self.interrupt_disk(id);
        self.hang_up(id);
        let now = self.now;
        let host = self.host(id);
        if host.daemon.is_some() {
            host.close_watchdog(now);
            host.daemon_ended_at = now;
        }
        let member = host.daemon.take().and_then(|daemon| daemon.member);
        host.running.clear();
        host.hangs_until = Instant(0);
        if self.on_corosync {
            self.disconnect(id, member);
        } else {
            let host = self.host(id);
            (host.ring, host.wake_at) = (None, None);
        }
    }

    /// A write in progress may have been completed without being reported.
    fn interrupt_disk(&mut self, id: NodeId) {
        let random = self.rng.below(1 << 20);
        self.host(id).disk.interrupt(random);
    }

    /// Begins or ends a fault.
    pub(super) fn strike(&mut self, fault: &Fault) {
        self.trace(|| fault.to_string());
        self.tell_fault(fault);
        if fault.is_harm() {
            self.counts[4] += 1;
            self.kinds_of_faults.insert(fault.kind());
            self.checker.fault();
        }
        match fault {
            Fault::PowerOff(ids) => {
                for id in ids.iter().copied() {
                    self.cut_power(id);
                    if self.teller.unfenced() {
                        self.checker.fenced(id);
                    }
                }
            }
            Fault::PowerOn(ids) => ids.iter().for_each(|id| self.switched_on(*id)),
            Fault::KillDaemon(id) => self.kill_daemon(*id),
            Fault::KillCorosync(id) => self.kill_corosync(*id),
            Fault::Hang(id, time) => self.hang(*id, *time),
            Fault::StartDaemon(id) => self.switched_on(*id),
            Fault::ShutDown(id) if self.paused(*id).is_some() => {}
            Fault::ShutDown(id) => self.input(*id, Input::Shutdown),
            Fault::Pause(id, time) => {
                // A pause that begins during a longer one does not end it.
                let until = self.now + *time;
                let host = self.host(*id);
                host.paused_until = host.paused_until.max(until);
            }
            Fault::Clock(id, clock) => self.clock_shows(*id, *clock),
            Fault::DeadDevice(id) => {
                self.faults.dead_bmcs.insert(*id);
                self.once_dead_bmcs.insert(*id);
            }
            Fault::LiveDevice(id) => {
                self.faults.dead_bmcs.remove(id);
                self.faults.moody_bmcs.remove(id);
                self.repair_bmc(*id);
            }
            Fault::Bmc(id, quirk) => self.give_quirk(*id, *quirk),
            Fault::PullCord(id) => self.pull_cord(*id),
            Fault::UnreliableDevice(id) => _ = self.faults.moody_bmcs.insert(*id),
            Fault::SlowDevices(time) => self.faults.slow_bmc_ms = millis(*time),
            Fault::FastBoots(fast) => self.faults.fast_boots = *fast,
            Fault::DiskFull(id) => self.host(*id).disk.full = true,
            Fault::DiskHangs(id) => self.host(*id).disk.hangs = true,
            Fault::DiskFree(id) => self.host(*id).disk.recover(),
            Fault::Snapshot(id) => self.host(*id).disk.take_snapshot(),
            Fault::Forget(id, how) => self.lose_data(*id, *how),
            Fault::SlowDisks(time) => self.faults.slow_disk_ms = millis(*time),
            Fault::RingFull(id) => self.host(*id).ring_is_full = true,
            Fault::Install(id, release) => self.host(*id).release = *release,
            Fault::Often(what, per_mille) => *self.faults.often(*what) = *per_mille,
            Fault::NotReady(id) => _ = self.faults.not_ready.insert(*id),
            Fault::Ready(id) => _ = self.faults.not_ready.remove(id),
            Fault::NoForks(id, time) => _ = self.faults.no_forks.insert(*id, self.now + *time),
            Fault::WitnessStops => self.stop_witness(),
            Fault::WitnessStarts => self.start_witness(),
            Fault::WitnessCut(id) => _ = self.faults.witness_cut.insert(*id),
            Fault::WitnessReached(id) => _ = self.faults.witness_cut.remove(id),
            Fault::ResetAtWitness(id) => self.reset_at_witness(*id),
            Fault::ResetAtNode(id) => self.reset_at_node(*id),
            Fault::Jitter(time) => self.faults.jitter_ms = millis(*time),
            Fault::Dump(id, time) => self.crash(*id, *time),
            Fault::ForgedDump(id) => _ = self.faults.dumps.insert(*id),
            Fault::FarOff => self.lose_far(),
            Fault::FarOn => self.boot_far(),
            Fault::FarLeaves => self.shut_far_down(),
            Fault::FarHangsUp => self.break_far_connection(),
            Fault::FarCut => self.cut_far_off(true),
            Fault::FarReached => self.cut_far_off(false),
            network => self.faults.network(network),
        }
    }

    /// Schedules the daemon's start after the boot or startup delay.
    fn switched_on(&mut self, id: NodeId) {
        self.schedule(self.now + self.boot_takes, What::Boot(id));
    }

    /// Sets a wall clock. A running daemon detects the step.
    fn clock_shows(&mut self, id: NodeId, clock: Duration) {
        self.host(id).clock = clock;
        if self.paused(id).is_none() {
            self.input(id, Input::Clock { wall_ms: millis(clock), zone_s: 0 });
        }
    }

    /// Sets a host's wall clock: slightly off, off by hours, or to the epoch as without a battery.
    pub(super) fn set_clock(&mut self, id: NodeId) {
        let clock = match self.rng.below(10) {
            0..5 => self.rng.between(ms(WALL_MS - 2_000), ms(WALL_MS + 2_000)),
            5..9 => self.rng.between(ms(WALL_MS - 36_000_000), ms(WALL_MS + 36_000_000)),
            _ => ms(0),
        };
        self.trace(|| format!("{id} has its clock set to {} s", clock.as_secs()));
        self.host(id).clock = clock;
    }

    /// Isolates the DC and the source of a migration as soon as the DC requests it.
    pub(super) fn cut_off_migration(&mut self, dc: NodeId, plan: &Transition) {
        let mut actions = plan.synapses.iter().map(|synapse| &synapse.action);
        let migrates = actions.find(|action| &*action.operation == "migrate_to");
        let named = |name: &str| self.names.iter().find(|(_, n)| *n == name).map(|(id, _)| *id);
        let source = migrates.and_then(|action| action.on_node.as_deref()).and_then(named);
        if let Some(source) = source.filter(|source| *source != dc) {
            self.faults.cuts_off_migrations = false;
            self.faults.cut_off = Some((dc, source));
        }
    }

    /// The faults are over, and an operator cleans up.
    pub(super) fn heal(&mut self) {
        self.trace(|| "all faults are over".to_owned());
        self.tell_fault(&Fault::Heal);
        self.faults = Faults { over: true, ..Faults::default() };
        for host in self.hosts.values_mut() {
            host.disk.recover();
            host.ring_is_full = false;
        }
        self.boot_far();
        self.cut_far_off(false);
        self.install_same_release();
        self.start_witness();
        self.checker.healed(self.now);
        for id in self.names.keys().copied().collect::<Vec<_>>() {
            self.repair_bmc(id);
            self.complete_power_off(id);
            self.after(0, 1000, What::Boot(id));
        }
    }
}

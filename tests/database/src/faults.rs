//! Faults, and random runs with them.

pub(crate) mod forgetting;
pub(crate) mod restoring;
pub(crate) mod special;
pub(crate) mod stalls;

use std::time::Duration;

use database_replication::{Durability, Replay, Request, Role, State};
use membership_base::Rng;

use self::forgetting::Damage;
use self::stalls::Stall;
use crate::server::{Disk, Entry, Phase, Process};
use crate::world::{Mutant, World};

/// Something that happens to one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It loses power.
    PowerOff,
    /// It is cut off from the other nodes, but not from clients.
    Isolate,
    /// Its replication connections fail.
    Unplug,
    /// Its daemon restarts.
    DaemonDown,
    /// It is put into standby mode.
    Standby,
    /// Its disk is nearly full.
    FillDisk,
    /// Clients use all connections of its server.
    Busy,
    /// All of the above end.
    Heal,
    /// Its server is killed.
    Crash,
    /// Its agent is killed, and the cluster restarts the instance.
    KillAgent,
    /// It recycles all of its log.
    Recycle,
    /// A standby loses its data.
    Wipe,
    /// A standby's data is replaced with another database.
    Replace,
    /// A standby is promoted by hand.
    PromoteByHand,
    /// An operator starts its server in this role.
    StartByHand(Role),
    /// The scheduler promotes it whatever its score, as a location constraint can make it do.
    PromoteUnasked,
    /// An operator's request.
    Ask(Request),
    /// The record is replaced with its first version, or deleted.
    RestoreBackup(bool),
    /// A snapshot of its disks is taken.
    Snapshot,
    /// It loses something that it had stored. Its server must be down.
    Forget(Damage),
    /// A part of it makes little or no progress.
    Stall(Stall),
}

impl World {
    /// Applies a fault to the node with this index.
    pub fn inject(&mut self, at: usize, fault: Fault) {
        self.note(at, &format!("FAULT {fault:?}"));
        // Data is only destroyed while a primary has all commits.
        let leads =
            |at: &usize| self.report(*at).is_some_and(|report| report.state == State::Primary);
        let is_spare = self.primary().filter(leads).is_some_and(|primary| primary != at);
        let id = self.unique();
        let host = &mut self.hosts[at];
        match fault {
            Fault::PowerOff => host.power_off(),
            Fault::Isolate => {
                (host.is_unclean, host.is_isolated) = (host.is_unclean || host.is_member(), true)
            }
            Fault::Unplug => host.is_unplugged = true,
            Fault::DaemonDown => host.is_daemon_down = true,
            Fault::Standby => host.is_standby = true,
            Fault::FillDisk => host.is_full = true,
            Fault::Busy => host.is_busy = true,
            Fault::Snapshot => self.take_snapshot(at),
            Fault::Forget(damage) => self.forget(at, damage),
            Fault::Stall(stall) => self.stall(at, stall),
            Fault::Heal => {
                host.hung_since = None;
                host.is_slow = false;
                host.is_mute = false;
                host.rejects_logins = false;
                host.is_busy = false;
                // A node that outlived its fence stops its resources when it learns of that.
                if host.is_isolated && !host.is_unclean {
                    host.end_instance();
                }
                host.is_unclean &= !host.is_isolated || host.is_off || host.instance.is_none();
                (host.is_off, host.is_isolated, host.is_unplugged) = (false, false, false);
                (host.is_daemon_down, host.is_standby, host.is_full) = (false, false, false);
            }
            Fault::Crash if host.process.is_some() => host.crash(self.now),
            Fault::KillAgent => host.end_instance(),
            Fault::Recycle => host.disk.iter_mut().for_each(|disk| disk.oldest = disk.log.len()),
            Fault::Wipe | Fault::Replace if is_spare => {
                host.end_instance();
                let mut other = Disk { system: format!("other{id}"), ..Disk::default() };
                other.append(Entry { timeline: 1, id });
                (host.disk, host.is_unusable) = ((fault == Fault::Replace).then_some(other), false);
            }
            Fault::PromoteByHand if is_spare => {
                if let (Some(process), Some(disk)) = (&mut host.process, &mut host.disk)
                    && (process.phase, process.role) == (Phase::Running, Role::Standby)
                {
                    disk.append(Entry { timeline: disk.newest_timeline + 1, id });
                    (process.role, process.connected, disk.is_tainted) =
                        (Role::Primary, None, true);
                }
            }
            Fault::StartByHand(role) if host.process.is_none() => {
                host.process = Some(Process::new(role, &host.quorum));
            }
            Fault::PromoteUnasked if self.promoted.is_none() => self.set_role(at, Role::Primary),
            Fault::Ask(request) => {
                self.may_lose |= request == Request::AcceptDataLoss;
                host.ask(self.now, request);
            }
            Fault::RestoreBackup(has_record) => {
                self.record = self.backups.get(2).filter(|_| has_record).cloned();
            }
            _ => {}
        }
    }
}

const DRAWN: [Fault; 23] = [
    Fault::Stall(Stall::Senders),
    Fault::Stall(Stall::Replay(Replay::Inactive)),
    Fault::Stall(Stall::Replay(Replay::Suspended)),
    Fault::PowerOff,
    Fault::PowerOff,
    Fault::PowerOff,
    Fault::Isolate,
    Fault::Isolate,
    Fault::Unplug,
    Fault::Unplug,
    Fault::DaemonDown,
    Fault::Standby,
    Fault::FillDisk,
    Fault::Crash,
    Fault::Crash,
    Fault::KillAgent,
    Fault::Recycle,
    Fault::Wipe,
    Fault::PromoteByHand,
    Fault::Ask(Request::Switchover),
    Fault::Ask(Request::Switchover),
    Fault::Ask(Request::Restart),
    Fault::Ask(Request::Rebuild),
];

/// Runs a cluster through overlapping random faults, and heals it. Returns it for statistics.
///
/// # Errors
/// If an invariant is violated, or full redundancy does not return by itself.
pub fn run(seed: u64, mutant: Option<Mutant>, trace: bool) -> Result<World, String> {
    let mut rng = Rng::new(!seed);
    let nodes = [2, 2, 3, 3, 3, 3, 4, 5][rng.below(8) as usize];
    let durability = match rng.below(10) {
        0 => Durability::Async,
        1 | 2 => Durability::Strict,
        3 | 4 => Durability::Degrade,
        _ => Durability::default_for(nodes),
    };
    let mut world = World::new(seed, nodes, durability, 1 + u32::from(rng.chance(200)));
    (world.mutant, world.trace) = (mutant, trace);
    world.second_site = seed.is_multiple_of(3).then_some(nodes / 2);
    world.fences_lie = rng.chance(250);
    world.timeouts = [0, 0, 30, 200][rng.below(4) as usize];
    world.note(0, &format!("{nodes} nodes, {:?}, fences lie: {}", world.policy, world.fences_lie));
    if rng.chance(800) {
        world.settle()?;
    }
    world.run_overlapping_faults(&mut rng, Duration::from_secs(8))?;
    world.settle()?;
    world.run_single_fault(&mut rng)?;
    world.run_forgetting(&mut rng)?;
    if rng.chance(200) {
        world.inject(0, Fault::RestoreBackup(rng.chance(500)));
    }
    world.run_until_calm()?;
    Ok(world)
}

impl World {
    /// Injects random faults that last up to `longest`, and heals all nodes in the end.
    fn run_overlapping_faults(&mut self, rng: &mut Rng, longest: Duration) -> Result<(), String> {
        let nodes = self.hosts.len();
        let mut heals: Vec<(Duration, usize)> = Vec::new();
        for _ in 0..30 {
            let promoted = self.promoted.map(|(at, _)| at).filter(|_| rng.chance(500));
            let at = promoted.unwrap_or(rng.below(nodes as u64) as usize);
            self.tie_break = rng.below(nodes as u64) as usize;
            self.inject(at, DRAWN[rng.below(DRAWN.len() as u64) as usize]);
            heals.push((self.now + rng.between(Duration::ZERO, longest), at));

            // Short pauses put the next fault into the middle of the recovery.
            let pause = Duration::from_millis(if rng.chance(500) { 1500 } else { 6000 });
            for _ in 0..4 {
                self.run_for(rng.between(Duration::ZERO, pause / 4))?;
                self.heal_due(&mut heals);
            }
        }

        self.heal_all();
        Ok(())
    }

    /// Heals the nodes whose time has come.
    fn heal_due(&mut self, heals: &mut Vec<(Duration, usize)>) {
        let now = self.now;
        for (_, at) in heals.extract_if(.., |(end, _)| *end <= now) {
            self.inject(at, Fault::Heal);
        }
    }

    fn heal_all(&mut self) {
        for at in 0..self.hosts.len() {
            self.inject(at, Fault::Heal);
        }
        self.end_stalls();
    }

    /// Checks that the database ends redundant, and commits.
    fn run_until_calm(&mut self) -> Result<(), String> {
        let before = self.commits();
        self.run_for(Duration::from_secs(3))?;
        self.settle()?;
        self.run_for(Duration::from_secs(2))?;
        if self.commits() == before {
            return Err("no commit is acknowledged in the end".to_owned());
        }
        Ok(())
    }
}

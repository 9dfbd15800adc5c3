//! Sequential random faults on a database with concurrent writers.
//!
//! Every power cut and fence loses unsynced writes, and one node at a time may return with damaged data. After
//! each fault, full redundancy must return without intervention, and every acknowledged row, CIB change, secret
//! and key must be present.

mod damage;
mod promises;

use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_lab::{Database, NodeFault};

use self::damage::{DAMAGES, DISKS, Damage, WalPlace};
use self::promises::Promises;
use crate::random::Random;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// A fault that the cluster has to repair.
    Lasting(NodeFault),
    /// A fault that lasts until a node is fenced.
    UntilFence(NodeFault),
    /// A fault that is too short for a fence.
    Brief(NodeFault),
    Standby,
    Switchover,
    /// The primary loses power, and a second node loses power during the failover.
    TwoPowerCuts,
    /// All nodes lose power.
    Blackout,
}

const POWER_CUT: Fault = Fault::Lasting(NodeFault::HostOff);

const FAULTS: [Fault; 13] = [
    POWER_CUT,
    POWER_CUT,
    POWER_CUT,
    Fault::UntilFence(NodeFault::CutOffFromPeers),
    Fault::Brief(NodeFault::HostFrozen),
    Fault::Lasting(NodeFault::DatabaseKilled),
    Fault::Lasting(NodeFault::DatabaseKilled),
    Fault::Lasting(NodeFault::SupervisorKilled),
    Fault::Lasting(NodeFault::DaemonKilled),
    Fault::Standby,
    Fault::Switchover,
    Fault::TwoPowerCuts,
    Fault::Blackout,
];

fn inject(db: &Database, fault: Fault, node: &str, random: &mut Random) -> anyhow::Result<()> {
    let since = Instant::now();
    let other = db.another(&[node]);
    match fault {
        Fault::Lasting(fault) => _ = fault.inject(db, node)?,
        Fault::UntilFence(fault) => {
            let injected = fault.inject(db, node)?;
            db.until("a node is fenced", || !db.fenced(since).is_empty());
            // The fault is gone if this node was the one that was fenced.
            _ = injected.end();
        }
        Fault::Brief(fault) => {
            let injected = fault.inject(db, node)?;
            std::thread::sleep(Duration::from_millis(random.below_u64(1500)));
            injected.end()?;
        }
        Fault::Standby => {
            db.run(other, &format!("systole node standby {node} --wait=100"))?;
            db.wait_for_writes();
            db.run(other, &format!("systole node unstandby {node}"))?;
        }
        Fault::Switchover => _ = db.run(node, "systole database switchover pg")?,
        Fault::TwoPowerCuts => {
            db.power_off(node)?;
            std::thread::sleep(Duration::from_millis(random.below_u64(1500)));
            db.power_off(other)?;
            // Without quorum, no node fences them and powers them back on.
            db.power_on_nodes()?;
        }
        Fault::Blackout => {
            db.nodes().iter().try_for_each(|node| db.power_off(node))?;
            db.power_on_nodes()?;
        }
    }
    Ok(())
}

/// The state of a run.
struct Run<'a> {
    db: &'a Database,
    random: Random,
    promises: Promises,
    primary: String,
}

impl Run<'_> {
    /// Injects one fault.
    fn round(&mut self) -> anyhow::Result<()> {
        let db = self.db;
        let node = if self.random.chance(3) { self.random.pick(db.nodes()) } else { &self.primary }
            .clone();

        if self.random.chance(2) {
            let fault = *self.random.pick(&FAULTS);
            self.announce(&format!("{fault:?}"), &node);
            self.make_promises()?;
            inject(db, fault, &node, &mut self.random)?;
            return Ok(());
        }

        let damage = *self.random.pick(&DAMAGES);
        if matches!(damage, Damage::Revert(_)) && !damage::snapshot(db, &node)?.exists() {
            self.cut_and_hold(&node, false)?;
            damage::take_snapshot(db, &node)?;
            self.release(&node)?;
            self.recover()?;
        }

        let is_blackout = self.random.chance(3);
        let cut = if is_blackout { Fault::Blackout } else { POWER_CUT };
        self.announce(&format!("{cut:?} and {damage:?}"), &node);
        let wal = WalPlace::next(db, &self.primary)?;
        self.cut_and_hold(&node, is_blackout)?;
        damage.apply(db, &node, &wal, &mut self.random)?;
        if matches!(damage, Damage::Wipe(_) | Damage::Revert(_)) {
            // The next revert gets a newer snapshot.
            let _ = std::fs::remove_file(damage::snapshot(db, &node)?);
        }

        if is_blackout {
            // The damaged node comes last: a revert cannot be detected while the other copy is offline.
            db.power_on_nodes()?;
            for other in db.nodes().iter().filter(|other| **other != node) {
                db.until("a daemon starts", || db.json(other, "cluster status").is_ok());
            }
        }
        self.release(&node)
    }

    fn announce(&self, fault: &str, node: &str) {
        let role = if node == self.primary { "primary" } else { "standby" };
        println!("{fault} of {node} ({role})");
    }

    fn make_promises(&mut self) -> anyhow::Result<()> {
        let node = self.random.pick(self.db.nodes());
        self.promises.make(self.db, node)?;
        if self.random.chance(5) {
            self.promises.change_key(self.db, node)?;
        }
        Ok(())
    }

    /// Cuts the power of the node, or of all. Afterwards that node is on, without its daemon.
    fn cut_and_hold(&mut self, node: &str, is_blackout: bool) -> anyhow::Result<()> {
        let db = self.db;
        db.run(node, "touch /etc/corosync/hold; sync /etc/corosync")?;
        self.make_promises()?;
        db.power_off(node)?;

        if is_blackout {
            for host in db.nodes() {
                db.power_off(host)?;
            }
            return Ok(db.power_on(node)?);
        }

        db.until("the fence has restarted the node", || db.is_on(node).unwrap_or(false));
        db.wait_for_writes();
        self.promises.make(db, db.another(&[node]))
    }

    fn release(&self, node: &str) -> anyhow::Result<()> {
        self.db.run(node, "rm /etc/corosync/hold; sync /etc/corosync").map(drop)
    }

    fn recover(&mut self) -> anyhow::Result<()> {
        // Let the cluster detect the fault before checking the recovery.
        std::thread::sleep(Duration::from_secs(1));
        self.db.wait_formed();
        self.db.settle();
        self.primary = self.db.wait_redundant();

        for node in self.db.nodes() {
            self.promises.check(self.db, node)?;
        }
        Ok(())
    }
}

/// Injects `count` faults, and prints a line for each.
///
/// # Errors
/// If the cluster cannot be created.
///
/// # Panics
/// With the logs, if anything is lost or redundancy does not return.
pub fn database_faults(hosts: usize, count: u64, seed: u64) -> anyhow::Result<()> {
    let db = Database::start(Database::lab("chaos-db", hosts).lossy(&DISKS), "")?;
    let promises = Promises::new(&db)?;
    let mut run =
        Run { db: &db, random: Random::new(seed), promises, primary: db.wait_redundant() };

    println!(
        "To repeat these faults: cargo xtask chaos --database {count} --hosts {hosts} --seed {seed}"
    );
    for number in 1..=count {
        let since = Instant::now();
        if let Err(error) = run.round().and_then(|()| run.recover()) {
            // A panic keeps the lab's directory.
            panic!("{error:#}\n{}", db.logs());
        }
        println!(
            "  fault {number}: no writes for {:.1} s, redundant after {:.1} s",
            db.writers().longest_gap(since).as_secs_f64(),
            since.elapsed().as_secs_f64()
        );
    }
    for node in db.nodes() {
        ensure!(
            Database::holds_soon(|| db.lost(node).is_ok_and(|lost| lost.len() < 5)),
            "{node} lacks rows"
        );
    }

    println!(
        "seed {seed}, {hosts} hosts: {count} faults; none of {} rows and {} CIB changes and secrets was lost",
        db.writers().numbers().len(),
        run.promises.count
    );
    Ok(())
}

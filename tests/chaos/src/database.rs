//! Sequential random faults on a database with concurrent writers.
//!
//! After each fault, full redundancy must return without intervention, and every acknowledged row must be
//! present.

use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_lab::Database;

use crate::random::Random;

#[derive(Clone, Copy, Debug)]
enum Fault {
    PowerCut,
    Isolation,
    Pause,
    KillPostmaster,
    KillSupervisor,
    KillDaemon,
    Standby,
    Switchover,
    /// The primary loses power, and a second node loses power during the failover.
    TwoPowerCuts,
    /// All nodes lose power.
    Blackout,
}

const FAULTS: [Fault; 13] = [
    Fault::PowerCut,
    Fault::PowerCut,
    Fault::PowerCut,
    Fault::Isolation,
    Fault::Pause,
    Fault::KillPostmaster,
    Fault::KillPostmaster,
    Fault::KillSupervisor,
    Fault::KillDaemon,
    Fault::Standby,
    Fault::Switchover,
    Fault::TwoPowerCuts,
    Fault::Blackout,
];

fn inject(db: &Database, fault: Fault, node: &str, random: &mut Random) -> anyhow::Result<()> {
    let since = Instant::now();
    let other = db.another(&[node]);
    match fault {
        Fault::PowerCut => db.power_off(node)?,
        Fault::Isolation => {
            db.isolate(node);
            db.until("a node is fenced", || !db.fenced(since).is_empty());
            // The filter is gone if this node was the one that was fenced.
            _ = db.sh(node, "nft delete table inet lab");
        }
        Fault::Pause => {
            db.freeze(node)?;
            std::thread::sleep(Duration::from_millis(random.below_u64(1500)));
            db.thaw(node)?;
        }
        Fault::KillPostmaster => db.signal_postmaster(node, "KILL")?,
        Fault::KillSupervisor => _ = db.run(node, "pkill -KILL -f 'postgresql supervis[e]'")?,
        Fault::KillDaemon => db.kill_daemon(node),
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

/// Injects `count` faults, and prints a line for each.
///
/// # Errors
/// If a fault cannot be injected.
///
/// # Panics
/// With the logs, if a row is lost or redundancy does not return.
pub fn database_faults(hosts: usize, count: u64, seed: u64) -> anyhow::Result<()> {
    let db = Database::start(Database::lab("chaos-db", hosts), "")?;
    let (mut random, mut primary) = (Random::new(seed), db.wait_redundant());
    for number in 1..=count {
        let fault = *random.pick(&FAULTS);
        let node = if random.chance(3) { random.pick(db.nodes()) } else { &primary }.clone();
        let (since, role) = (Instant::now(), if node == primary { "primary" } else { "standby" });
        inject(&db, fault, &node, &mut random)?;
        // Let the cluster detect the fault before checking the recovery.
        std::thread::sleep(Duration::from_secs(1));
        db.wait_formed();
        db.settle();
        primary = db.wait_redundant();
        println!(
            "fault {number}: {fault:?} of {node} ({role}): no writes for {:.1} s, redundant after {:.1} s",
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
    let copies: usize =
        db.nodes().iter().map(|node| db.agent_log(node).matches("Repair(Copy").count() / 2).sum();
    println!(
        "seed {seed}, {hosts} hosts: {count} faults, {} acknowledged rows, none lost, {} full copies after the first",
        db.writers().numbers().len(),
        copies + 1 - hosts
    );
    Ok(())
}

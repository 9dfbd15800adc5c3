//! A database in two rooms with two nodes each and a witness: its commits, and the loss of the primary's room.

use std::time::{Duration, Instant};

use anyhow::Context;
use tests_lab::{CLIENT, Database, Writers};

use crate::report::Report;

const STACK: &str = "Systole";
const ROOMS: [(&str, [&str; 2]); 2] =
    [("north", ["node1", "node2"]), ("south", ["node3", "node4"])];
/// In each direction.
const DELAY: Duration = Duration::from_millis(1);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of measurements of each figure
    #[arg(long, default_value_t = 5)]
    runs: u32,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut db = start()?;
    let mut report = Report::default();

    db.start_writers(1, Duration::from_millis(50))?;
    for _ in 0..args.runs {
        let time = lose_room(&db, |room| room.iter().try_for_each(|node| Ok(db.power_off(node)?)))?;
        report.add_time(STACK, "room switched off", time);
        report.add_time(STACK, "room cut off", lose_room(&db, |room| Ok(db.partition(&[room])?))?);
    }

    let [_, distant] = rooms_by_role(&db);
    for _ in 0..args.runs {
        report.add(STACK, "commit, no delay", "ms", commit_ms(&db)?);
    }
    let _cable = db.delay_room(&distant, DELAY)?;
    for _ in 0..args.runs {
        report.add(STACK, "commit, 2 ms between the rooms", "ms", commit_ms(&db)?);
        report.add(STACK, "round trip between the rooms", "ms", round_trip_ms(&db, distant[0])?);
    }

    report.print(args.json);
    Ok(())
}

fn start() -> anyhow::Result<Database> {
    let db = Database::without_database(Database::lab("rooms", 4))?;
    db.set_up_witness()?;
    db.run("node1", "systole property set fencing-action=off witness-site=office")?;
    for (site, nodes) in ROOMS {
        for node in nodes {
            db.run("node1", &format!("systole node attribute {node} site-name={site}"))?;
        }
    }

    let (address, hba) = (Database::ADDRESS, Database::HBA);
    db.run(
        "node1",
        &format!(
            "systole database create pg postgresql --address {address} --hba '{hba}' --wait=150"
        ),
    )?;
    db.sh(
        CLIENT,
        &format!(
            "psql -h {address} -U postgres -c '{}' -c 'create table timed (n int)'",
            Writers::TABLE
        ),
    )?;
    Ok(db)
}

/// The primary's room and the other one, once a failure of either would be recovered.
fn rooms_by_role(db: &Database) -> [[&'static str; 2]; 2] {
    db.until("the cluster is healthy", || db.sh("node1", "systole health").is_ok());
    db.until("the forecast is known", || {
        db.sh("node1", "systole check --recheck --json || true")
            .is_ok_and(|report| !report.contains("\"outcome\": \"unknown\""))
    });

    let primary = db.status()["primary"].as_str().unwrap_or_default().to_owned();
    let [(_, north), (_, south)] = ROOMS;
    if north.contains(&&*primary) { [north, south] } else { [south, north] }
}

/// Returns the longest time between two commits.
fn lose_room(
    db: &Database,
    fault: impl FnOnce(&[&str]) -> anyhow::Result<()>,
) -> anyhow::Result<Duration> {
    let [room, other] = rooms_by_role(db);
    let began = Instant::now();
    fault(&room)?;
    db.until("the room is off", || {
        room.iter().all(|node| db.is_on(node).is_ok_and(|is_on| !is_on))
    });
    db.wait_for_writes();
    let time = db.writers().longest_gap(began);
    anyhow::ensure!(
        other.iter().any(|node| db.lost(node).is_ok_and(|lost| lost.is_empty())),
        "commits were lost"
    );

    db.heal()?;
    room.iter().try_for_each(|node| db.power_on(node))?;
    Ok(time)
}

/// The mean for one client next to the primary.
fn commit_ms(db: &Database) -> anyhow::Result<f64> {
    let script = format!(
        "echo 'insert into timed values (1)' | pgbench -h {} -U postgres --no-vacuum --time 4 --file - postgres",
        Database::ADDRESS
    );
    let output = db.sh(CLIENT, &script)?;
    let line = output.lines().find_map(|line| line.strip_prefix("latency average = "));
    Ok(line.context("pgbench reports no latency")?.trim_end_matches(" ms").parse()?)
}

fn round_trip_ms(db: &Database, node: &str) -> anyhow::Result<f64> {
    let output = db.sh(CLIENT, &format!("ping -q -c 50 -i 0.02 {}", db.address(node)?))?;
    let mean = output.rsplit_once(" = ").and_then(|(_, times)| times.split('/').nth(1));
    Ok(mean.context("ping reports no time")?.parse()?)
}

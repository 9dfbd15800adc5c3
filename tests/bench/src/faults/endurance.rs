//! One cluster under random faults and planned work, for a long time.
//!
//! After each event, the cluster must return to full health by its own remedies, with every acknowledged row. One node
//! suffers no fault of its host or daemon, so that its daemon's growth shows. In the end, the database must still be
//! able to vacuum, and to be restored from its archive.

mod aftermath;
mod events;
mod forecast;
mod growth;
mod operator;

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tests_chaos::Random;
use tests_lab::{ArpWatch, Database};

use self::aftermath::Archive;
use self::events::Event;
use self::forecast::Expected;
use self::growth::Sample;
use super::clients::{Clients, Outage};
use super::site::{ADDRESS, CONTAINER, Layout, Site};

const ADDRESSES: [Ipv4Addr; 3] = [ADDRESS, CONTAINER, Database::ADDRESS];
const ARP_INTERVAL: Duration = Duration::from_millis(50);
/// Two hosts that answer for an address take turns with every request. A move is not undone this soon.
const TENURE_MIN: Duration = Duration::from_millis(150);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(300);
/// The time for the cluster to notice an event, and the time for which a recovery has to last.
const CALM: Duration = Duration::from_secs(3);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Duration of the run
    #[arg(long, default_value_t = 90)]
    minutes: u64,
    /// Chooses the events
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Seconds after which an outage of a service fails the run
    #[arg(long, default_value_t = 30)]
    limit: u64,
    /// Two nodes and a witness, instead of three nodes
    #[arg(long)]
    pair: bool,
    /// Only the failures of a node, each of which is compared with its forecast
    #[arg(long)]
    node_failures: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let layout = if args.pair { Layout::PairWithWitness } else { Layout::ThreeNodes };
    let site = Site::systole(layout, &[])?;
    let archive = Archive::start(&site)?;
    operator::set_up(&site)?;
    let clients = Clients::start(&site)?;
    let mut watches = Vec::new();
    for address in ADDRESSES {
        watches.push(site.arp_watch(address, ARP_INTERVAL)?);
    }

    let mut random = Random::new(args.seed);
    let mut outages: BTreeMap<Event, Vec<Duration>> = BTreeMap::new();
    let mut samples = vec![Sample::of(&site)?];
    let began = Instant::now();
    while began.elapsed().as_secs() < 60 * args.minutes {
        let event =
            *random.pick(if args.node_failures { &Event::NODE_FAILURES } else { &Event::ALL });
        let checked = survive(&site, &clients, event, &mut random).and_then(|outage| {
            ensure!(outage.as_secs() < args.limit, "a service was down for {outage:.1?}");
            for watch in &watches {
                check_single_owner(watch)?;
            }
            Ok(outage)
        });
        // A panic keeps the lab's directory.
        let outage = checked
            .unwrap_or_else(|error| panic!("{}\nafter {event:?}: {error:#}", site.consoles()));
        outages.entry(event).or_default().push(outage);

        if began.elapsed() >= SAMPLE_INTERVAL * u32::try_from(samples.len())? {
            samples.push(Sample::of(&site)?);
            eprintln!("minute {}: {:?}", began.elapsed().as_secs() / 60, samples.last());
        }
    }

    print_outages(outages);
    growth::print(&samples, SAMPLE_INTERVAL);
    growth::check(&samples)?;

    aftermath::check_vacuum(&site)?;
    archive.check_restore(&site, &clients.acknowledged_rows())
}

/// Causes an event, checks the recovery, and returns the longest outage of any service.
fn survive(
    site: &Site,
    clients: &Clients,
    event: Event,
    random: &mut Random,
) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let victim = if random.chance(2) || site.nodes().len() == 2 {
        site.active.as_str()
    } else {
        site.standby()
    };
    event.prepare(site, victim)?;
    let expected = Expected::of(site, event, victim)?;

    let failed_at = Instant::now();
    event.cause(site, victim)?;
    std::thread::sleep(CALM);

    let is_served =
        || Outage::union(clients.outages(Instant::now() - CALM).iter().flatten()).gaps.is_empty();
    ensure!(Database::holds_soon(is_served), "a service does not answer");
    if let Some(expected) = expected {
        expected.compare(failed_at, &clients.outages(failed_at))?;
    }
    wait_healthy(site)?;
    clients.check_rows(site, began)?;

    let mut fenced = site.fenced(began);
    if event.may_need_fence() {
        fenced.remove(victim);
    }
    ensure!(fenced.is_empty(), "{fenced:?} fenced without need");

    let gaps = clients.outages(began).into_iter().flatten().flat_map(|outage| outage.gaps);
    let longest = gaps.map(|gap| gap.end - gap.start).max().unwrap_or_default();
    eprintln!("{event:?}, {victim}: down for {longest:.1?}, healthy after {:.0?}", began.elapsed());
    Ok(longest)
}

/// Recovered failures stay in the health check until an operator clears them.
fn wait_healthy(site: &Site) -> anyhow::Result<()> {
    let is_redundant = || site.is_formed() && events::is_database_redundant(site);
    ensure!(Database::holds_soon(is_redundant), "the cluster does not become redundant");

    site.settle();
    operator::follow_remedies(site)
}

fn check_single_owner(watch: &ArpWatch) -> anyhow::Result<()> {
    for turns in watch.tenures().windows(3) {
        let has_returned = turns[0].mac == turns[2].mac;
        ensure!(
            !has_returned || turns[2].first - turns[0].last >= TENURE_MIN,
            "two hosts answered for one address: {turns:?}"
        );
    }
    Ok(())
}

fn print_outages(outages: BTreeMap<Event, Vec<Duration>>) {
    println!("| event | count | median outage | longest outage |");
    println!("|---|---|---|---|");
    for (event, mut times) in outages {
        times.sort();
        let median = times[times.len() / 2].as_secs_f64();
        let longest = times[times.len() - 1].as_secs_f64();
        println!("| {event:?} | {} | {median:.1} s | {longest:.1} s |", times.len());
    }
}

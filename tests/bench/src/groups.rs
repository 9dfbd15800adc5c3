//! Process group messaging through `libcpg`: the same program runs against Corosync and against Systole, each
//! with its own library.

use std::io;
use std::net::UdpSocket;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::sys::socket::{setsockopt, sockopt};
use serde_json::json;
use tests_lab::{Bmc, Cluster, Lab, client_libraries, group_program};

/// Timeout for the cluster start and for each run.
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// Maximum datagram size in the plain UDP comparison.
const DATAGRAM: usize = 60_000;
/// UDP receive buffer size, in bytes. The largest message must fit.
const BUFFER: usize = 8 << 20;
/// The UDP receiver stops after this long without a datagram.
const SILENCE: Duration = Duration::from_millis(500);
/// Number of round trips to measure, and the pause before each.
const TRIPS: usize = 21;
const IDLE: Duration = Duration::from_millis(50);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Numbers of members
    #[arg(long, value_delimiter = ',', default_values_t = [2, 3, 5])]
    members: Vec<usize>,
    /// Sizes of messages, in bytes
    #[arg(long, value_delimiter = ',', default_values_t = [64, 1000, 64_000, 1_000_000])]
    sizes: Vec<usize>,
    /// Duration of each run, in seconds
    #[arg(long, default_value_t = 3)]
    seconds: u32,
    /// Number of runs per rate; the median is reported
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..))]
    runs: u16,
    /// Only with encryption
    #[arg(long)]
    encrypted: bool,
    /// Print JSON instead of a table
    #[arg(long)]
    json: bool,
}

/// The stack that the program runs against.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Server {
    Corosync,
    Systole,
}

/// One measurement for both clusters.
struct Row {
    what: String,
    corosync: f64,
    systole: f64,
    /// Whether lower is better.
    is_time: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    ensure!(Path::new("/usr/sbin/corosync").exists(), "Debian's package corosync is missing");
    let directory = tempfile::tempdir()?;
    client_libraries(directory.path())?;
    group_program(directory.path())?;
    let mut rows = Vec::new();
    for is_encrypted in [true, false].into_iter().filter(|on| *on || !args.encrypted) {
        for members in &args.members {
            let measured = [Server::Corosync, Server::Systole]
                .map(|server| measure(args, server, *members, is_encrypted, directory.path()));
            let [corosync, systole] = measured;
            for ((what, is_time, corosync), (_, _, systole)) in corosync?.into_iter().zip(systole?)
            {
                let crypto = if is_encrypted { "encrypted" } else { "clear" };
                rows.push(Row {
                    what: format!("{crypto}, {members} members, {what}"),
                    corosync,
                    systole,
                    is_time,
                });
            }
        }
    }
    let plain = plain(&args.sizes)?;
    if args.json {
        let row = |row: &Row| json!({ "what": row.what, "corosync": row.corosync, "systole": row.systole });
        let rows: Vec<_> = rows.iter().map(row).collect();
        let udp = |udp: &Plain| json!({ "size": udp.size, "rate": udp.rate, "trip": udp.trip });
        let udp: Vec<_> = plain.iter().map(udp).collect();
        println!("{:#}", json!({ "groups": rows, "udp": udp }));
        return Ok(());
    }
    let width = rows.iter().map(|row| row.what.len()).max().unwrap_or_default();
    println!("{:width$}  {:>9}  {:>9}  {:>6}", "", "Corosync", "Systole", "better");
    for Row { what, corosync, systole, is_time } in &rows {
        let ratio = if *is_time { corosync / systole } else { systole / corosync };
        println!("{what:width$}  {corosync:>9.0}  {systole:>9.0}  {ratio:>5.1}x");
    }
    for Plain { size, rate, trip } in plain {
        println!(
            "plain UDP, 2 hosts, {size} bytes: {rate:.0} messages/s, {trip:.0} µs until answered"
        );
    }
    Ok(())
}

/// Starts a cluster and measures each size. Each result is a name, whether it is a time, and the value.
fn measure(
    args: &Args,
    server: Server,
    members: usize,
    is_encrypted: bool,
    directory: &Path,
) -> anyhow::Result<Vec<(String, bool, f64)>> {
    let clear = "    crypto_cipher: none\n    crypto_hash: none\n";
    let totem = if is_encrypted { "" } else { clear };
    let lab = Lab::cluster_with("groups", members, totem);
    let lab = lab.command(["sleep", "infinity"]).bmc(Bmc::None);
    let cluster = Cluster::of(lab.build()?);
    cluster.power_on_nodes()?;
    let (daemon, libraries) = match server {
        Server::Corosync => ("exec /usr/sbin/corosync -f", String::new()),
        Server::Systole => {
            ("exec systole daemon", format!("LD_LIBRARY_PATH={} ", directory.display()))
        }
    };
    for node in cluster.nodes() {
        let line = format!("{daemon} >/run/daemon.log 2>&1");
        cluster.spawn(node, &["sh", "-c", &line])?;
    }
    let program = format!("{libraries}{}", directory.join("group").display());
    let exec = |node: &str, group: &str, words: &str| -> anyhow::Result<String> {
        let line = format!("GROUP={group} {program} {words}");
        let output = cluster.exec(node, &["sh", "-c", &line], TIME_LIMIT)?;
        ensure!(output.success(), "{words} on {node}: {} {}", output.stdout, output.stderr);
        Ok(output.stdout)
    };
    let nodes = cluster.nodes();
    let began = Instant::now();
    // The first run confirms that all members have joined.
    loop {
        let all = thread::scope(|scope| {
            let each = nodes
                .iter()
                .map(|node| scope.spawn(|| exec(node, "first", &format!("trip {members} 64 1 0"))));
            let each: Vec<_> = each.collect();
            each.into_iter().map(|run| run.join().expect("no panic")).collect::<Result<Vec<_>, _>>()
        });
        match all {
            Ok(_) => break,
            Err(error) if began.elapsed() > TIME_LIMIT => return Err(error),
            Err(_) => thread::sleep(Duration::from_millis(500)),
        }
    }
    let mut figures = Vec::new();
    for size in &args.sizes {
        for is_alone in [true, false] {
            let mut totals = Vec::new();
            for number in 0..args.runs {
                let group = format!("rate-{size}-{is_alone}-{number}");
                let run = |at: usize, node: &String| {
                    let sends = u8::from(at == 0 || !is_alone);
                    exec(node, &group, &format!("rate {members} {size} {} {sends}", args.seconds))
                };
                let rates = thread::scope(|scope| {
                    let each = nodes.iter().enumerate().map(|(at, node)| {
                        scope.spawn({
                            let run = &run;
                            move || run(at, node)
                        })
                    });
                    let each: Vec<_> = each.collect();
                    each.into_iter()
                        .map(|run| run.join().expect("no panic"))
                        .collect::<Result<Vec<_>, _>>()
                })?;
                let rate = rates
                    .iter()
                    .filter_map(|text| text.trim().strip_prefix("rate ")?.parse::<f64>().ok());
                totals.push(rate.sum::<f64>());
            }
            totals.sort_by(f64::total_cmp);
            let senders = if is_alone { "one sender" } else { "all send" };
            figures.push((
                format!("{size} bytes, {senders}: messages/s"),
                false,
                totals[totals.len() / 2],
            ));
        }
        // A sender may receive its own message before it has been sent to any other member.
        for (verb, until) in [("trip", "back at the sender"), ("ask", "answered by another")] {
            let group = format!("{verb}-{size}");
            for (at, node) in nodes.iter().enumerate().skip(1) {
                let words = match verb == "ask" && at == members - 1 {
                    true => format!("answer {members}"),
                    false => format!("rate {members} {size} 1 0"),
                };
                cluster.spawn(node, &["sh", "-c", &format!("GROUP={group} {program} {words}")])?;
            }
            let words = format!("{verb} {members} {size} {TRIPS} {}", IDLE.as_millis());
            let text = exec(&nodes[0], &group, &words)?;
            let middle = text.split_whitespace().nth(1).context("a time")?.parse()?;
            figures.push((format!("{size} bytes, idle: µs until {until}"), true, middle));
        }
    }
    Ok(figures)
}

/// Baseline of plain UDP between two hosts for one message size: no ordering, encryption or daemon.
struct Plain {
    size: usize,
    /// Messages per second.
    rate: f64,
    /// Round-trip time of a single message, in microseconds.
    trip: f64,
}

fn plain(sizes: &[usize]) -> anyhow::Result<Vec<Plain>> {
    let lab = Lab::builder("udp", 2).command(["sleep", "infinity"]).bmc(Bmc::None).build()?;
    lab.power_on_nodes()?;
    let bind = |node: &String| {
        let place = (lab.address(node)?, 4000);
        let socket = lab.network(node)?.run(|| UdpSocket::bind(place))??;
        setsockopt(&socket, sockopt::RcvBufForce, &BUFFER)?;
        socket.set_read_timeout(Some(SILENCE))?;
        anyhow::Ok(socket)
    };
    let (from, to) = (bind(&lab.nodes()[0])?, bind(&lab.nodes()[1])?);
    from.connect(to.local_addr()?)?;
    to.connect(from.local_addr()?)?;
    let measure = |size: &usize| {
        let message = vec![0; *size];
        let rate = plain_rate(&from, &to, &message)?;
        Ok(Plain { size: *size, rate, trip: plain_trip(&from, &to, &message)? })
    };
    sizes.iter().map(measure).collect()
}

/// Splits a large message into several datagrams.
fn send(socket: &UdpSocket, message: &[u8]) -> io::Result<()> {
    message.chunks(DATAGRAM).try_for_each(|part| socket.send(part).map(drop))
}

/// Receives messages of this size until the read times out.
fn receive(socket: &UdpSocket, size: usize, mut each: impl FnMut()) {
    let (mut bytes, mut count) = (vec![0; DATAGRAM], 0);
    while let Ok(more) = socket.recv(&mut bytes) {
        count += more;
        if count >= size {
            count -= size;
            each();
        }
    }
}

fn plain_rate(from: &UdpSocket, to: &UdpSocket, message: &[u8]) -> io::Result<f64> {
    let mut count = 0;
    thread::scope(|scope| {
        scope.spawn(|| receive(to, message.len(), || count += 1));
        let began = Instant::now();
        while began.elapsed() < Duration::from_secs(1) {
            send(from, message)?;
        }
        io::Result::Ok(())
    })?;
    Ok(f64::from(count))
}

fn plain_trip(from: &UdpSocket, to: &UdpSocket, message: &[u8]) -> anyhow::Result<f64> {
    thread::scope(|scope| {
        // The other side detects a reply that could not be sent.
        scope.spawn(|| receive(to, message.len(), || drop(to.send(&[0]))));
        let trip = |_| {
            thread::sleep(IDLE);
            let began = Instant::now();
            send(from, message)?;
            from.recv(&mut [0]).context("no answer over plain UDP")?;
            Ok(began.elapsed())
        };
        let mut times = (0..TRIPS).map(trip).collect::<anyhow::Result<Vec<_>>>()?;
        times.sort();
        Ok(times[TRIPS / 2].as_secs_f64() * 1e6)
    })
}

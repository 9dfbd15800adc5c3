//! The processor time that the daemons spend on the connections of an address with `tickle=true`.

use std::thread::sleep;
use std::time::Duration;

use tests_lab::{Bmc, CLIENT, Lab};

use crate::config::{VIP, primitive};
use crate::footprint::cpu_time;
use crate::report::Report;
use crate::stack::Stack;
use crate::testbed::Testbed;

const WINDOW: Duration = Duration::from_secs(10);

/// Keeps each connection until its client closes it.
const SERVER: &str = "
import selectors, socket
listener = socket.create_server(('', 7000), backlog=4096)
selector = selectors.DefaultSelector()
selector.register(listener, selectors.EVENT_READ)
while True:
    for key, _ in selector.select():
        if key.fileobj is listener:
            selector.register(listener.accept()[0], selectors.EVENT_READ)
        else:
            selector.unregister(key.fileobj).fileobj.close()
";

/// Opens the given number of connections, and then replaces 20 each second.
const CLIENTS: &str = "
import collections, socket, sys, time
connect = lambda: socket.create_connection((sys.argv[1], 7000))
connections = collections.deque(connect() for _ in range(int(sys.argv[2])))
open('/run/connected', 'w').close()
while True:
    time.sleep(0.05)
    connections.popleft().close()
    connections.append(connect())
";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// The numbers of connections
    #[arg(long, value_delimiter = ',', default_value = "1,2000,15000")]
    counts: Vec<u32>,
    /// Number of runs per measurement; the median is reported
    #[arg(long, default_value_t = 5)]
    runs: u32,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut report = Report::default();
    for &count in &args.counts {
        let testbed = start(count)?;
        for _ in 0..args.runs {
            let before = cpu_time(&testbed)?;
            sleep(WINDOW);
            let share = cpu_time(&testbed)?.saturating_sub(before).div_duration_f64(WINDOW);

            let name = format!("CPU time of all daemons per second, {count} connections");
            report.add(Stack::Systole, &name, "ms", share * 1e3);
        }
    }
    report.print(args.json);
    Ok(())
}

fn start(count: u32) -> anyhow::Result<Testbed> {
    let testbed = Testbed::start(Stack::Systole, Lab::cluster("connections", 3).bmc(Bmc::None))?;
    let dc = testbed.wait_ready()?;
    testbed.run(&dc, &["crm_attribute", "--name", "stonith-enabled", "--update", "false"])?;
    let vip = primitive("vip", "ocf:systole:vip", &format!("ip={VIP} tickle=true"), 5);
    testbed.configure(&format!("<resources>{vip}</resources>"))?;
    testbed.wait_idle()?;

    let files = format!("--nofile={}", count + 100);
    for node in testbed.nodes() {
        testbed.spawn(node, &["prlimit", &files, "python3", "-c", SERVER])?;
        let is_listening = || testbed.sh(node, "ss -ltn | grep -q :7000").is_ok();
        testbed.poll("the server listens", is_listening)?;
    }

    let address = VIP.to_string();
    let count = count.to_string();
    testbed.spawn(CLIENT, &["prlimit", &files, "python3", "-c", CLIENTS, &address, &count])?;
    testbed
        .poll("the clients are connected", || testbed.sh(CLIENT, "ls /run/connected").is_ok())?;
    Ok(testbed)
}

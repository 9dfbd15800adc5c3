//! `systole demo`: runs a real three-node cluster on this machine and shows a failover.
//!
//! Every node is a simulated host (namespaces) with its own BMC, which has realistic timing, and runs the real daemon.
//! It requires neither other programs nor root.

mod database;
mod steps;
mod work_dir;

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use admin_ops::now_ms;
use anyhow::{Context, bail};
use cli_hosts::{BmcSettings, Config, HostConfig, Hosts};
use crm_api::{Event, Request, Response};
use crm_ipc::Client;
use fence_agents_ipmi::{CipherSuite, Secret};
use steps::Steps;
use work_dir::WorkDir;

use crate::session::Session;
use crate::status;

const NODES: [&str; 3] = ["alpha", "beta", "gamma"];
const CLIENT: &str = "client";
const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
const PORT: u16 = 80;
const STEP_TIMEOUT: Duration = Duration::from_secs(60);
/// Status poll interval; a status is shown once it is stable for one interval.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// BMC credentials. The BMCs are unreachable from outside the demo.
const BMC_USER: &str = "admin";
const BMC_PASSWORD: &str = "demo-password";

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Exit after the failover instead of waiting for Ctrl-C
    #[arg(long)]
    once: bool,
    /// Fail over a PostgreSQL database while a client writes; needs root and PostgreSQL
    #[arg(long)]
    database: bool,
    /// Directory for the hosts' disks and logs
    #[arg(long)]
    work: Option<PathBuf>,
    /// Run the demo's web service (internal)
    #[arg(long, hide = true)]
    serve: Option<u16>,
}

pub(crate) fn run(args: &Args, tool_names: &[&str]) -> anyhow::Result<()> {
    if let Some(port) = args.serve {
        return serve(port);
    }

    let is_root = nix::unistd::geteuid().is_root();
    let persistent = if args.database { Some(database::home(is_root)?) } else { None };
    cli_hosts::become_root()?;
    let stop = watch_for_interrupt()?;
    let work = WorkDir::new(args.work.as_deref())?;

    let result = Demo::new(&work, is_root, persistent, tool_names, &stop)
        .and_then(|demo| demo.run_scenario(args));
    // Ctrl-C is a normal exit at any point.
    if stop.load(Ordering::Acquire) { Ok(()) } else { result }
}

/// The web service behind the VIP; responds with its host name.
fn serve(port: u16) -> anyhow::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::UNSPECIFIED, port))?;
    let name = nix::unistd::gethostname().unwrap_or_default();
    let name = name.to_string_lossy();
    for stream in listener.incoming() {
        let Ok(mut stream) = stream else { continue };
        let mut request = [0; 1024];
        let _ = stream.set_read_timeout(Some(Duration::from_secs(1)));
        let _ = stream.read(&mut request);
        let length = name.len() + 1;
        let _ = write!(
            stream,
            "HTTP/1.0 200 OK\r\nContent-Length: {length}\r\nConnection: close\r\n\r\n{name}\n"
        );
    }
    Ok(())
}

/// Returns a flag that is set by Ctrl-C, SIGTERM or SIGHUP. The signals do not end the process, so that it can clean
/// up.
fn watch_for_interrupt() -> anyhow::Result<Arc<AtomicBool>> {
    use nix::sys::signal::{SigSet, Signal};
    let stop = Arc::new(AtomicBool::new(false));
    let mut signals = SigSet::empty();
    signals.add(Signal::SIGINT);
    signals.add(Signal::SIGTERM);
    signals.add(Signal::SIGHUP);
    signals.thread_block().context("cannot install signal handlers")?;
    let flag = Arc::clone(&stop);
    thread::spawn(move || {
        while signals.wait().is_ok() {
            flag.store(true, Ordering::Release);
        }
    });
    Ok(stop)
}

struct Demo {
    hosts: Hosts,
    /// Whether the demo was started by root, so that the hosts need no user namespace.
    is_root: bool,
    /// Set when the user interrupts the demo.
    stop: Arc<AtomicBool>,
}

/// Client observations and cluster events, with wall-clock milliseconds.
enum Observation {
    Answer { at_ms: u64, by: String },
    Event(Event),
}

/// Prints a message. Ignores write errors, so that cleanup still runs if the reader has gone.
fn print_line(text: &str) {
    let mut out = std::io::stdout();
    let _ = writeln!(out, "{text}").and_then(|()| out.flush());
}

impl Demo {
    /// Prepares the hosts, without powering them on. If `persistent` is given, each node gets a directory of its own at
    /// that path.
    fn new(
        work: &WorkDir,
        is_root: bool,
        persistent: Option<PathBuf>,
        tool_names: &[&str],
        stop: &Arc<AtomicBool>,
    ) -> anyhow::Result<Demo> {
        let work = work.path.as_path();
        let exe = std::env::current_exe().context("cannot find the current executable")?;
        work_dir::clear(work)?;
        work_dir::write_configuration(work)?;
        work_dir::link_tools(work, &exe, tool_names)?;

        let mut hosts: Vec<HostConfig> =
            NODES.iter().map(|n| work_dir::node(n, work, &exe)).collect();
        for host in &mut hosts {
            host.persistent.extend(persistent.clone());
        }
        hosts.push(HostConfig { has_bmc: false, ..HostConfig::new(CLIENT, &[]) });

        let hosts = Hosts::new(Config {
            work: work.to_owned(),
            hosts,
            bmc: Some(BmcSettings {
                user: BMC_USER.to_owned(),
                password: Secret::new(BMC_PASSWORD),
                suites: vec![CipherSuite::Suite17],
            }),
        })?;
        Ok(Demo { hosts, is_root, stop: Arc::clone(stop) })
    }

    fn run_scenario(self, args: &Args) -> anyhow::Result<()> {
        let begun = Instant::now();
        print_line("Starting three hosts, each with its own BMC, and a client …");
        self.hosts.power_on_all()?;
        self.wait("the cluster to form", |demo| {
            demo.all_joined(NODES[0]).is_some_and(|info| info.dc.is_some())
        })?;
        self.configure(!args.database)?;

        if args.database {
            self.run_database_scenario()?;
            self.show_forecast(NODES[1])?;
            if !args.once {
                self.stay_up(NODES[1], &format!("psql -U postgres -h {VIP}"))?;
            }
            return Ok(());
        }

        let (sender, observations) = mpsc::channel();
        let stop_probing = self.start_probing(sender.clone())?;
        self.wait_for_vip(&observations, None)?;
        let up = begun.elapsed();
        // The web service responds before its start has completed and propagated.
        thread::sleep(Duration::from_secs(1));
        print_line(&format!(
            "\nThe VIP {VIP} responded {:.2} s after the hosts were powered on.\n",
            up.as_secs_f64()
        ));
        self.show_status(NODES[0])?;

        let survivor = self.fail_over(&sender, &observations)?;
        stop_probing.store(true, Ordering::Release);
        self.show_forecast(survivor)?;
        if !args.once {
            self.stay_up(survivor, &format!("curl http://{VIP}/"))?;
        }
        Ok(())
    }

    /// Polls until `ready` returns true. `what` names the condition in the error after a timeout.
    fn wait(&self, what: &str, mut ready: impl FnMut(&Demo) -> bool) -> anyhow::Result<()> {
        let begun = Instant::now();
        while !ready(self) {
            self.check_stop()?;
            if begun.elapsed() > STEP_TIMEOUT {
                bail!(
                    "timed out after {} s waiting for {what}; see the logs in {}",
                    STEP_TIMEOUT.as_secs(),
                    self.hosts.directory(NODES[0])?.display()
                );
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    fn check_stop(&self) -> anyhow::Result<()> {
        if self.stop.load(Ordering::Acquire) {
            print_line("\nCleaning up.");
            bail!("interrupted");
        }
        Ok(())
    }

    /// A node's socket directory, as seen from outside the host.
    fn run_dir(&self, node: &str) -> anyhow::Result<PathBuf> {
        Ok(self.hosts.root(node)?.join("run/systole"))
    }

    /// A node's view of the cluster, if all nodes are members.
    fn all_joined(&self, node: &str) -> Option<crm_api::Info> {
        let info = Session::over(self.client_of(node).ok()?, false).info().ok()?;
        info.nodes.iter().all(|(_, _, is_member)| *is_member).then_some(info)
    }

    fn client_of(&self, node: &str) -> anyhow::Result<Client> {
        Ok(Client::connect_to(&self.run_dir(node)?.join("systole.sock"))?)
    }

    /// Creates the fence devices, and the web service if `has_web`.
    fn configure(&self, has_web: bool) -> anyhow::Result<()> {
        print_line("Configuring the cluster, as an operator would:");
        let exe = std::env::current_exe().context("cannot find the current executable")?;
        let serve = format!("command={} demo --serve {PORT}", exe.display());
        let words = |line: &str| line.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let mut commands = vec![words("property set stonith-action=off")];
        for name in NODES {
            let bmc = self.hosts.bmc_address(name)?;
            commands.push(words(&format!(
                "stonith create fence-{name} fence_systole_ipmi ip={bmc} username={BMC_USER} \
                 password={BMC_PASSWORD} lanplus=1 cipher=17 pcmk_host_list={name} op monitor interval=30s"
            )));
        }
        if has_web {
            let monitor_and_group = words("op monitor interval=2s --group web");

            let mut vip =
                words(&format!("resource create vip ocf:systole:vip ip={VIP} cidr_netmask=24"));
            vip.extend(monitor_and_group.clone());
            commands.push(vip);

            // `serve` contains spaces, but is one word.
            let mut server = words("resource create server ocf:systole:process");
            server.push(serve);
            server.extend(monitor_and_group);
            commands.push(server);
        }

        // Run in this process, as any user could read a password on a command line. Warnings are
        // given for the final configuration only: until then, nodes lack a fence device.
        let mut session = Session::for_batch(self.client_of(NODES[0])?);
        let before = session.cib()?;
        for words in &commands {
            print_line(&format!("  systole {}", shown(words)));
            crate::run_in(&mut session, words)
                .with_context(|| format!("'systole {}' failed", shown(words)))?;
        }

        let after = session.cib()?;
        for warning in session.check_as(admin_base::rules::Writer::Forced, &before, &after)? {
            print_line(&format!("warning: {warning}"));
        }
        Ok(())
    }

    /// Starts a thread that polls the VIP from the client host every few milliseconds. Setting the returned flag ends
    /// it.
    fn start_probing(&self, sender: mpsc::Sender<Observation>) -> anyhow::Result<Arc<AtomicBool>> {
        let end = Arc::new(AtomicBool::new(false));
        let stop = Arc::clone(&end);
        let network = self.hosts.network(CLIENT)?;
        thread::spawn(move || {
            let _ = network.run(|| {
                while !stop.load(Ordering::Acquire) {
                    if let Some(by) = query_vip()
                        && sender.send(Observation::Answer { at_ms: now_ms(), by }).is_err()
                    {
                        return;
                    }
                    thread::sleep(Duration::from_millis(5));
                }
            });
        });
        Ok(end)
    }

    /// Waits until a host other than `excluded` answers on the VIP. Returns the time and that host.
    fn wait_for_vip(
        &self,
        observations: &mpsc::Receiver<Observation>,
        excluded: Option<&str>,
    ) -> anyhow::Result<(u64, String)> {
        let begun = Instant::now();
        loop {
            self.check_stop()?;
            match observations.recv_timeout(Duration::from_millis(100)) {
                Ok(Observation::Answer { at_ms, by }) if Some(by.as_str()) != excluded => {
                    return Ok((at_ms, by));
                }
                _ if begun.elapsed() > STEP_TIMEOUT => {
                    self.show_status(NODES[2])?;
                    bail!("the VIP did not respond within {} s", STEP_TIMEOUT.as_secs());
                }
                _ => {}
            }
        }
    }

    fn show_status(&self, node: &str) -> anyhow::Result<()> {
        print_line(&format!("$ systole status\n{}", self.status(node)?));
        Ok(())
    }

    fn show_forecast(&self, node: &str) -> anyhow::Result<()> {
        let mut session = Session::over(self.client_of(node)?, false);
        // The service has moved, so the nodes have new things to check.
        admin_ops::judge::readiness::recheck(&mut session)?;
        if let Some(table) = crate::check::forecast(&mut session) {
            print_line(&format!(
                "\n'systole check' says what the next failure would do:\n\n{table}"
            ));
            print_line(
                "The demo's hosts have no watchdogs, so advice to enable them applies only to real servers.\n",
            );
        }
        Ok(())
    }

    fn status(&self, node: &str) -> anyhow::Result<String> {
        status::text_of(&mut Session::over(self.client_of(node)?, false))
    }

    /// Runs the failover and returns a surviving node.
    fn fail_over(
        &self,
        sender: &mpsc::Sender<Observation>,
        observations: &mpsc::Receiver<Observation>,
    ) -> anyhow::Result<&'static str> {
        // Discard old answers, so that the next one comes from the current holder of the VIP.
        while observations.try_recv().is_ok() {}
        let (_, holder) = self.wait_for_vip(observations, None)?;
        let survivor = NODES.into_iter().find(|n| *n != holder).context("there are three nodes")?;

        // Forward the cluster's events from a node that stays up.
        let mut client = self.client_of(survivor)?;
        client.ask(&Request::Subscribe)?;
        let events = sender.clone();
        thread::spawn(move || {
            while let Ok(response) = client.receive() {
                if let Response::Event(event) = response
                    && events.send(Observation::Event(event)).is_err()
                {
                    return;
                }
            }
        });

        print_line(&format!(
            "Switching off {holder}, which holds the VIP. Its BMC keeps running. The fence agent sends \
             the power-off anyway,\nand waits 2 s before it believes the result.\n"
        ));
        let off_ms = now_ms();
        self.hosts.power_off(&holder)?;
        let mut steps = Steps::new(off_ms, &holder);
        print_line(&steps::line(0, &format!("{holder} switched off")));
        let begun = Instant::now();
        while !steps.complete() {
            self.check_stop()?;
            if begun.elapsed() > STEP_TIMEOUT {
                self.show_status(survivor)?;
                bail!("the VIP did not come back within {} s", STEP_TIMEOUT.as_secs());
            }
            if let Ok(observation) = observations.recv_timeout(Duration::from_millis(100))
                && let Some(line) = steps.note(&observation)
            {
                print_line(&line);
            }
        }

        print_line(&format!("\nPowering {holder} on again.\n"));
        let on_ms = now_ms();
        self.hosts.power_on(&holder)?;
        self.wait(&format!("{holder} to rejoin"), |demo| demo.all_joined(survivor).is_some())?;
        let rejoin_s = now_ms().saturating_sub(on_ms) as f64 / 1000.0;
        print_line(&format!("{holder} rejoined the cluster after {rejoin_s:.2} s.\n"));
        // The node counts as ready only after its resources are probed.
        thread::sleep(Duration::from_millis(500));
        self.show_status(survivor)?;
        Ok(survivor)
    }

    /// Prints suggestions, then shows each status change until interrupted.
    fn stay_up(&self, survivor: &str, request: &str) -> anyhow::Result<()> {
        print_line("The cluster stays up until Ctrl-C. Things to try in another terminal:\n");
        let exe = std::env::current_exe().context("cannot find the current executable")?;
        let exe = exe.display();
        for (node, words) in [
            (NODES[0], "status --watch"),
            (NODES[0], "cluster status"),
            (survivor, "history"),
            (survivor, "drill"),
            (NODES[0], "node standby beta"),
            (NODES[1], "crm_mon -1"),
        ] {
            let dir = self.run_dir(node)?;
            print_line(&format!("  SYSTOLE_RUN_DIR={} {exe} {words}", dir.display()));
        }

        let client = self.hosts.init(CLIENT)?;
        let user = if self.is_root { "" } else { " --user --preserve-credentials" };
        let enter = format!("nsenter --target {client}{user} --net");
        print_line("\nFrom the client host:\n");
        print_line(&format!("  {enter} {request}"));
        for (node, action) in [(NODES[0], "status"), (NODES[2], "off")] {
            let bmc = self.hosts.bmc_address(node)?;
            print_line(&format!(
                "  {enter} ipmitool -I lanplus -C 17 -H {bmc} -U {BMC_USER} -P {BMC_PASSWORD} \
                 chassis power {action}"
            ));
        }
        let console = self.hosts.directory(NODES[0])?.join("console.log");
        print_line(&format!("\nLogs: {}\n", console.display()));

        self.print_status_changes()
    }

    /// Prints each new status once two consecutive polls agree on it. Returns only when interrupted.
    fn print_status_changes(&self) -> anyhow::Result<()> {
        let mut last = String::new();
        let mut shown = self.status(NODES[0]).unwrap_or_default();
        loop {
            self.check_stop()?;
            // Use any node that responds: the user may have powered off any of them.
            if let Some(status) = NODES.iter().find_map(|node| self.status(node).ok()) {
                if status == last && status != shown {
                    print_line(&format!("$ systole status\n{status}"));
                    shown.clone_from(&status);
                }
                last = status;
            }
            thread::sleep(POLL_INTERVAL);
        }
    }
}

/// Formats a command line for display, without secrets and quoted as needed.
fn shown(words: &[String]) -> String {
    let word = |w: &String| match w.split_once('=') {
        Some(("password", _)) => "password=…".to_owned(),
        _ if w.contains(' ') => format!("'{w}'"),
        _ => w.clone(),
    };
    words.iter().map(word).collect::<Vec<_>>().join(" ")
}

/// Sends one HTTP request to the VIP. Returns the name of the host that has answered.
fn query_vip() -> Option<String> {
    let address = SocketAddr::from((VIP, PORT));
    let mut stream = TcpStream::connect_timeout(&address, Duration::from_millis(50)).ok()?;
    stream.set_read_timeout(Some(Duration::from_millis(50))).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (_, body) = answer.split_once("\r\n\r\n")?;
    Some(body.trim().to_owned()).filter(|b| !b.is_empty())
}

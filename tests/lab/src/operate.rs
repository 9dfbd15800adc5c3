//! A cluster as seen by its operator and its clients.

use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use cli_hosts::{Hosts, PowerEvent};
use crm_api::Idle;
use crm_ipc::Client;
use crm_ipc::idle::{self, Waited};
use serde_json::Value;

use crate::{ArpWatch, BMC_PASSWORD, BMC_USER, Bmc, CLIENT, Lab, LabBuilder, Tenure, boot};

/// The default timeout, long enough for a busy machine.
pub const TIME_LIMIT: Duration = Duration::from_secs(120);
/// The initial interval for polling with an operator's tool.
const LOOK: Duration = Duration::from_millis(50);
/// After this time without a reply an address has no owner.
const SILENCE: Duration = Duration::from_secs(1);
/// The interval between a watch's requests.
const STEP: Duration = Duration::from_millis(5);

/// A running cluster whose nodes have `ipmi_sim` as BMCs.
pub struct Cluster {
    lab: Lab,
}

impl Deref for Cluster {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.lab
    }
}

/// An entry of the fencing history.
#[derive(Debug, Clone)]
pub struct Fencing {
    /// The node to be fenced.
    pub target: String,
    /// `pending`, `done` or `failed`.
    pub state: String,
    /// The reason for a failure.
    pub reason: String,
}

impl Cluster {
    /// Powers `count` nodes on and waits until they are one cluster with quorum, without resources
    /// and fence devices.
    pub fn start(name: &str, count: usize) -> Self {
        let lab = Self::lab(name, count).build();
        Self::start_lab(lab.expect("a lab (root, openipmi)"))
    }

    /// The lab builder of [`Cluster::start`]. A fenced host starts its daemon only after the others have
    /// recovered (`await-recovery`); otherwise it might get its resources back.
    pub fn lab(name: &str, count: usize) -> LabBuilder {
        let boot = "await-recovery; exec systole daemon";
        Lab::cluster(name, count).command(["sh", "-c", boot]).bmc(Bmc::IpmiSim)
    }

    /// A cluster whose nodes the test starts itself.
    pub fn of(lab: Lab) -> Self {
        Self { lab }
    }

    /// Like `start`, with a given lab.
    pub fn start_lab(lab: Lab) -> Self {
        let cluster = Self { lab };
        cluster.power_on_nodes().expect("hosts that can be switched on");
        cluster.wait_formed();
        cluster
    }

    /// Waits until all nodes are members and have a DC.
    #[track_caller]
    pub fn wait_formed(&self) {
        self.wait("all nodes are members", || self.is_formed());
    }

    /// Whether all nodes are members and have a DC.
    pub fn is_formed(&self) -> bool {
        let nodes = self.nodes();
        nodes.iter().all(|node| {
            let Ok(seen) = self.json(node, "cluster status") else { return false };
            let members = seen["nodes"].as_array().map(Vec::as_slice).unwrap_or_default();
            seen["quorate"] == true
                && seen["dc"].is_string()
                && members.len() == nodes.len()
                && members.iter().all(|member| member["member"] == true)
        })
    }

    /// Kills a node's daemon. Matching by name would also hit forked children that have not executed their
    /// agent yet.
    #[track_caller]
    pub fn kill_daemon(&self, node: &str) {
        self.sh(node, "kill -KILL $(cat /run/systole/systole.lock)").expect("the daemon runs");
    }

    /// Starts a daemon on a node once the previous one has exited, as systemd does. A daemon holds its locks
    /// for a while after it has left the ring.
    #[track_caller]
    pub fn start_daemon(&self, node: &str) {
        let start = "flock /run/systole/systole.lock flock /var/lib/pacemaker/systole.lock true; \
                     exec systole daemon";
        self.spawn(node, &["sh", "-c", start]).expect("the host is on");
    }

    /// Waits until the DC has processed all earlier changes and is idle.
    #[track_caller]
    pub fn settle(&self) {
        self.settle_on(&self.nodes().iter().map(String::as_str).collect::<Vec<_>>());
    }

    /// Like `settle`, when only these nodes are in the cluster.
    #[track_caller]
    pub fn settle_on(&self, nodes: &[&str]) {
        let connect = |node: &&str| Client::connect_to(&boot::socket(self, node)?).ok();
        self.wait("the cluster is idle", || {
            let Some(mut client) = nodes.iter().find_map(connect) else { return false };
            let waited = idle::wait(Duration::from_millis(Idle::WAIT_MAX_MS), |timeout| {
                let idle = client.await_idle(timeout)?;
                let holds = idle != Idle::Unsupported || self.dc_reports_idle(nodes);
                anyhow::Ok((idle, holds))
            });
            matches!(waited, Ok(Waited::Done))
        });
    }

    /// Fallback for clusters with a member whose release lacks the barrier.
    fn dc_reports_idle(&self, nodes: &[&str]) -> bool {
        let seen = nodes.iter().find_map(|node| self.json(node, "cluster status").ok());
        let dc = seen.as_ref().and_then(|seen| seen["dc"].as_str());
        dc.and_then(|dc| self.json(dc, "cluster status").ok())
            .is_some_and(|seen| seen["state"] == "S_IDLE")
    }

    /// Waits until the output of a verb contains `text`. A node writes its history in the background.
    #[track_caller]
    pub fn wait_says(&self, node: &str, words: &str, text: &str) {
        self.wait(&format!("'{words}' on {node} says '{text}'"), || {
            self.ok(node, words).is_ok_and(|output| output.contains(text))
        });
    }

    /// Waits until `condition` holds. Panics with the consoles and status on timeout.
    #[track_caller]
    pub fn wait(&self, what: &str, condition: impl FnMut() -> bool) -> Duration {
        self.wait_for(TIME_LIMIT, what, condition)
    }

    /// Like `wait`, with a custom timeout.
    #[track_caller]
    pub fn wait_for(
        &self,
        time_limit: Duration,
        what: &str,
        mut condition: impl FnMut() -> bool,
    ) -> Duration {
        let began = Instant::now();
        while !condition() {
            if began.elapsed() >= time_limit {
                let status = self.nodes().iter().find_map(|node| self.ok(node, "status").ok());
                let status = status.unwrap_or_default();
                self.keep_cib();
                panic!("not within {time_limit:?}: {what}\n{}\n{status}", self.consoles());
            }
            // Back off, because polling takes CPU time from the daemons.
            std::thread::sleep((began.elapsed() / 10).clamp(LOOK, 10 * LOOK));
        }
        began.elapsed()
    }

    /// Saves each node's CIB next to its console log, for failure analysis.
    fn keep_cib(&self) {
        for node in self.nodes() {
            if let (Ok(cib), Ok(directory)) = (self.ok(node, "cib show"), self.directory(node)) {
                let _ = std::fs::write(directory.join("cib.xml"), cib);
            }
        }
    }

    /// Checks repeatedly, for `time`, that `condition` holds.
    #[track_caller]
    pub fn stays(&self, time: Duration, what: &str, mut condition: impl FnMut() -> bool) {
        let began = Instant::now();
        while began.elapsed() < time {
            assert!(
                condition(),
                "not true after {:?}: {what}\n{}",
                began.elapsed(),
                self.consoles()
            );
            std::thread::sleep(LOOK);
        }
    }

    /// Runs `systole` on a node with space-separated arguments; an error if it fails.
    pub fn ok(&self, node: &str, words: &str) -> anyhow::Result<String> {
        self.ok_words(node, &words.split_whitespace().collect::<Vec<_>>())
    }

    /// Like `ok`, for arguments that may contain spaces.
    pub fn ok_words(&self, node: &str, words: &[&str]) -> anyhow::Result<String> {
        let command: Vec<&str> = ["systole"].iter().chain(words).copied().collect();
        let output = self.exec(node, &command, TIME_LIMIT)?;
        ensure!(output.success(), "{command:?} on {node}: {:?} {}", output.code(), output.stderr);
        Ok(output.stdout)
    }

    /// Runs a verb that must succeed.
    #[track_caller]
    pub fn must(&self, node: &str, words: &str) -> String {
        match self.ok(node, words) {
            Ok(text) => text,
            Err(error) => panic!("{error:#}\n{}", self.consoles()),
        }
    }

    /// Runs a verb that must fail; returns its error output.
    #[track_caller]
    pub fn must_fail(&self, node: &str, words: &str) -> String {
        let error = self.ok(node, words).err();
        error.unwrap_or_else(|| panic!("'systole {words}' succeeds")).to_string()
    }

    /// Runs commands of the manual, each of which must succeed.
    #[track_caller]
    pub fn follow(&self, node: &str, commands: &str) -> String {
        match self.exec(node, &["sh", "-ec", commands], TIME_LIMIT) {
            Ok(output) if output.success() => output.stdout,
            output => panic!("{commands}\n{output:?}\n{}", self.consoles()),
        }
    }

    /// A verb's result as JSON. The failure of `cluster status` without quorum is accepted.
    pub fn json(&self, node: &str, words: &str) -> anyhow::Result<Value> {
        const NO_QUORUM: i32 = 106;
        let command: Vec<&str> =
            ["systole", "--json"].into_iter().chain(words.split(' ')).collect();
        let output = self.exec(node, &command, TIME_LIMIT)?;
        let found = words == "cluster status" && output.code() == Some(NO_QUORUM);
        ensure!(
            output.success() || found,
            "{command:?} on {node}: {:?} {}",
            output.code(),
            output.stderr
        );
        let text = output.stdout;
        serde_json::from_str(&text).with_context(|| format!("'{words}' printed: {text}"))
    }

    /// Creates a fence device for each node.
    pub fn make_fence_devices(&self) {
        self.nodes().iter().for_each(|node| self.make_fence_device(node));
    }

    /// Creates a fence device for a node.
    pub fn make_fence_device(&self, node: &str) {
        let ip = self.bmc_address(node).expect("a BMC");
        self.must(
            &self.nodes()[0],
            &format!(
                "stonith create fence-{node} fence_systole_ipmi ip={ip} username={BMC_USER} \
                 password={BMC_PASSWORD} lanplus=1 cipher=3 pcmk_host_list={node} \
                 op monitor interval=10s"
            ),
        );
    }

    /// Creates a sticky virtual IP address.
    pub fn make_vip(&self, id: &str, ip: Ipv4Addr, more: &str) {
        self.make_vip_with("ocf:systole:vip", id, ip, more);
    }

    /// Like `make_vip`, with another agent that has the same parameters.
    pub fn make_vip_with(&self, agent: &str, id: &str, ip: Ipv4Addr, more: &str) {
        self.must(
            &self.nodes()[0],
            &format!(
                "resource create {id} {agent} ip={ip} cidr_netmask=24 \
                 op monitor interval=2s meta resource-stickiness=100 {more}"
            ),
        );
    }

    /// Creates the fence devices and the resource `vip`. Returns the client's watch and the address's owner.
    pub fn make_fenced_vip(&self, ip: Ipv4Addr) -> (ArpWatch, String) {
        self.make_fence_devices();
        self.make_vip("vip", ip, "");

        let watch = self.watch(ip);
        let owner = self.wait_owner(&watch, None);
        self.settle();
        (watch, owner)
    }

    /// Watches an address from the client.
    pub fn watch(&self, ip: Ipv4Addr) -> ArpWatch {
        self.arp_watch(ip, STEP).expect("a packet socket on the client")
    }

    /// The links on which a node receives from its peers: number, peer address, and whether the link carries
    /// messages. Empty if the node does not respond.
    pub fn links(&self, node: &str) -> BTreeSet<(u64, String, bool)> {
        let seen = self.json(node, "membership").unwrap_or_default();
        let peers = seen["health"]["peers"].as_array().cloned().unwrap_or_default();
        let links = peers.iter().filter_map(|peer| peer["links"].as_array()).flatten();
        let up = links.filter(|link| link["up"] == true);
        up.map(|link| {
            let address = link["address"].as_str().unwrap_or_default().to_owned();
            (link["link"].as_u64().unwrap_or_default(), address, link["used"] == true)
        })
        .collect()
    }

    /// Whether a node receives from all its peers on a link.
    pub fn link_works(&self, node: &str, number: u64) -> bool {
        self.links(node).iter().filter(|link| link.0 == number).count() == self.nodes().len() - 1
    }

    /// The node that currently has the watched address.
    pub fn owner(&self, watch: &ArpWatch) -> Option<String> {
        self.host_of_mac(watch.owner(SILENCE)?).map(str::to_owned)
    }

    /// Waits until a node other than `not` has the address; returns its name.
    #[track_caller]
    pub fn wait_owner(&self, watch: &ArpWatch, not: Option<&str>) -> String {
        let mut owner = None;
        self.wait(&format!("the address answers, but not from {not:?}"), || {
            owner = self.owner(watch).filter(|owner| Some(owner.as_str()) != not);
            owner.is_some()
        });
        owner.expect("waited for")
    }

    /// Waits until another node has taken over an address, and checks that it did so only once the old owner had
    /// been fenced. Returns its name.
    #[track_caller]
    pub fn taken_over(&self, watch: &ArpWatch, old: &str, since: Instant) -> String {
        let new = self.wait_owner(watch, Some(old));
        let off = self.switched_off(old, since).expect("the old owner was switched off");
        let tenures = watch.tenures();
        let [.., before, after] = &tenures[..] else { panic!("two owners, not {tenures:?}") };
        assert!(
            after.first > off.at,
            "{new} answered {:?} before {old} was switched off",
            off.at - after.first
        );
        println!(
            "{old} to {new}: off after {:?}, answers after {:?}, nobody for {:?}",
            off.at - since,
            after.first - since,
            after.first - before.last
        );
        // The fence is in every node's fencing history.
        let last = self.fencing_of(&new, old).pop().expect("an entry in the fencing history");
        assert_eq!(last.state, "done", "{last:?}");
        new
    }

    /// The names of the nodes that have had the address, in order.
    pub fn owners(&self, watch: &ArpWatch) -> Vec<String> {
        let name = |tenure: &Tenure| self.host_of_mac(tenure.mac).unwrap_or("somebody").to_owned();
        watch.tenures().iter().map(name).collect()
    }

    /// The last time a node was switched off, if that was after `since`.
    pub fn switched_off(&self, node: &str, since: Instant) -> Option<PowerEvent> {
        let events = self.power_log().events();
        events.into_iter().rfind(|event| event.host == node && !event.on && event.at >= since)
    }

    /// The nodes that a BMC has switched off since `since`.
    pub fn fenced(&self, since: Instant) -> BTreeSet<String> {
        let events = self.power_log().events().into_iter();
        let is_bmc = |by: &str| by.starts_with("ipmi_sim") || by.starts_with("BMC");
        let fences = events.filter(|e| !e.on && e.at >= since && is_bmc(&e.by));
        fences.map(|event| event.host).collect()
    }

    /// The fencing history of a node, oldest first.
    #[track_caller]
    pub fn fencing_of(&self, seen_from: &str, target: &str) -> Vec<Fencing> {
        let history = match self.json(seen_from, "stonith history") {
            Ok(history) => history,
            Err(error) => panic!("{error:#}\n{}", self.consoles()),
        };
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let entries = history.as_array().map(Vec::as_slice).unwrap_or_default();
        let entries = entries.iter().map(|entry| Fencing {
            target: text(&entry["target"]),
            state: text(&entry["state"]),
            reason: text(&entry["reason"]),
        });
        entries.filter(|entry| entry.target == target).collect()
    }

    /// A node other than the given ones.
    pub fn another(&self, than: &[&str]) -> &str {
        let other = self.nodes().iter().find(|node| !than.contains(&node.as_str()));
        other.expect("another node")
    }

    /// Isolates a node from all other nodes, in both directions, but not from clients. This ends
    /// with [`Lab::lose_nothing`] or when the node is switched off.
    pub fn isolate(&self, node: &str) {
        let others = self.nodes().iter().filter(|name| *name != node);
        let addresses = others.map(|name| self.address(name).expect("a host").to_string());
        let addresses = addresses.collect::<Vec<_>>().join(", ");
        let chain = |hook: &&str| {
            let rule = if *hook == "input" { "iif eth0 ip saddr" } else { "oif eth0 ip daddr" };
            format!(
                "chain {hook} {{ type filter hook {hook} priority 0;\n\
                 {rule} {{ {addresses} }} drop\n}}\n"
            )
        };
        let chains: String = ["input", "output"].iter().map(chain).collect();
        let done = self.sh(node, &format!("nft -f - <<'END'\ntable inet lab {{\n{chains}}}\nEND"));
        done.expect("nft (package nftables)");
    }

    /// Ends the isolation of all nodes at the same moment. Otherwise the first two would be a
    /// majority and fence the third.
    pub fn join_all(&self) {
        let began = Instant::now();
        let moment = Duration::from_millis(500);
        let join = |node: &String| {
            let wait = moment.saturating_sub(began.elapsed()).as_secs_f64();
            let script = format!("sleep {wait}; exec nft delete table inet lab");
            self.sh(node, &script).expect("a node that is on and isolated");
        };
        std::thread::scope(|scope| {
            self.nodes().iter().for_each(|node| _ = scope.spawn(move || join(node)));
        });
    }

    /// Records, from the client, which host responds to HTTP on an address.
    pub fn watch_http(&self, to: SocketAddr) -> HttpWatch {
        HttpWatch::start(self, to).expect("the client's network")
    }
}

/// A period in which all responses came from one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answers {
    /// The host's name.
    pub by: String,
    /// Send time of the first request.
    pub first: Instant,
    /// Send time of the last request.
    last_asked: Instant,
    /// Arrival time of the last response.
    pub last: Instant,
    /// The longest time between two responses.
    pub gap: Duration,
}

/// A client that continuously requests the host's name from a web server.
pub struct HttpWatch {
    shared: Arc<(AtomicBool, Mutex<Vec<Answers>>)>,
    thread: Option<JoinHandle<()>>,
}

impl HttpWatch {
    fn start(hosts: &Hosts, to: SocketAddr) -> anyhow::Result<Self> {
        let network = hosts.network(CLIENT)?;
        let shared = Arc::new((AtomicBool::new(false), Mutex::new(Vec::new())));
        let for_thread = Arc::clone(&shared);
        let work = move || {
            if network.enter().is_err() {
                return;
            }
            while !for_thread.0.load(Ordering::Relaxed) {
                let asked = Instant::now();
                if let Some(by) = ask(to) {
                    note(
                        &mut for_thread.1.lock().unwrap_or_else(PoisonError::into_inner),
                        by,
                        asked,
                    );
                }
                std::thread::sleep(STEP.saturating_sub(asked.elapsed()));
            }
        };
        let thread = std::thread::Builder::new().name("http".into()).spawn(work)?;
        Ok(Self { shared, thread: Some(thread) })
    }

    /// The responding hosts and their periods, in order.
    pub fn answers(&self) -> Vec<Answers> {
        self.shared.1.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The host that responded to a request sent after `since`.
    pub fn answered_after(&self, since: Instant) -> Option<String> {
        self.answers().pop().filter(|answers| answers.last_asked > since).map(|answers| answers.by)
    }
}

impl Drop for HttpWatch {
    fn drop(&mut self) {
        self.shared.0.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// The body of the server's response.
fn ask(to: SocketAddr) -> Option<String> {
    // Short, because a lost SYN is retransmitted only after a second.
    const WAIT: Duration = Duration::from_millis(100);
    let mut stream = TcpStream::connect_timeout(&to, WAIT).ok()?;
    stream.set_read_timeout(Some(WAIT)).ok()?;
    stream.write_all(b"GET / HTTP/1.0\r\n\r\n").ok()?;
    let mut answer = String::new();
    Read::by_ref(&mut stream).take(4096).read_to_string(&mut answer).ok()?;
    let (_, body) = answer.split_once("\r\n\r\n")?;
    Some(body.trim().to_owned()).filter(|body| !body.is_empty())
}

fn note(answers: &mut Vec<Answers>, by: String, asked: Instant) {
    let now = Instant::now();
    match answers.last_mut() {
        Some(last) if last.by == by => {
            last.gap = last.gap.max(now - last.last);
            (last.last_asked, last.last) = (asked, now);
        }
        _ => {
            let gap = Duration::ZERO;
            answers.push(Answers { by, first: asked, last_asked: asked, last: now, gap });
        }
    }
}

//! The trials of node `a`, on a network that loses what a test says.

use std::collections::BTreeMap;
use std::time::Duration;

use membership_base::Instant;

use super::*;

const OWN: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 1));
const PEER: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(10, 0, 0, 2));
const DNS: Port = Port { number: 53, is_udp: true };

struct Bench {
    paths: Paths<u32>,
    now: Instant,
    mtu: u32,
    /// The member that has no route, and the one that does not answer.
    unrouted: &'static str,
    silent: &'static str,
    /// Those on which `www` listens on some node.
    server_ports: Vec<Port>,
    packets: usize,
    published: Findings,
    answers: Vec<(u32, Tried)>,
}

fn need(service: &str, purpose: Purpose, ports: &[Port]) -> Need {
    Need {
        service: service.to_owned(),
        purpose,
        place: Place::Ring,
        ports: ports.iter().copied().collect(),
        nodes: ["a", "b", "c"].map(String::from).into(),
    }
}

impl Bench {
    fn new() -> Bench {
        let mut paths = Paths::default();
        let now = Instant::default();
        let others = vec!["b".to_owned(), "c".to_owned()];
        paths.handle(now, Input::Members { local: "a".to_owned(), others });
        paths.handle(now, Input::Enabled(true));

        let needs = vec![
            need("www", Purpose::Clients, &[]),
            need("pg", Purpose::Peers, &[Port::tcp(5432)]),
        ];
        paths.handle(now, Input::Listed(needs));

        let (published, answers) = Default::default();
        Bench {
            paths,
            now,
            mtu: 1500,
            unrouted: "",
            silent: "",
            server_ports: vec![Port::tcp(80), DNS],
            packets: 0,
            published,
            answers,
        }
    }

    /// Runs for less than two intervals. `passes` gets the sender, the port and the bytes of each probe.
    fn trial(&mut self, mut passes: impl FnMut(&str, Port, u32) -> bool) {
        self.packets = 0;
        let end = self.paths.poll_timeout().unwrap().max(self.now) + Duration::from_secs(20);
        while let Some(at) = self.paths.poll_timeout().filter(|at| *at < end) {
            self.now = self.now.max(at);
            let ports = self.server_ports.iter().copied().collect();
            let listening = || [("www".to_owned(), ports)].into();
            self.paths.handle_timeout(self.now, listening);
            while let Some(effect) = self.paths.poll_effect() {
                self.execute(effect, &mut passes);
            }
        }
    }

    fn execute(&mut self, effect: Effect<u32>, passes: &mut impl FnMut(&str, Port, u32) -> bool) {
        let mut inputs = Vec::new();
        match effect {
            Effect::Job(Job::Listen { trial, .. }) => {
                let interface = Interface { address: OWN, name: "eth0".into(), mtu: self.mtu };
                let interfaces = Ok(BTreeMap::from([(Place::Ring, interface)]));
                inputs.push(Input::Listening { trial, interfaces });
            }
            Effect::Job(Job::Identify { trial, sources }) => {
                let firewalls = vec![Firewall::Ufw; sources.len()];
                inputs.push(Input::Identified { trial, firewalls });
            }
            Effect::Broadcast(Message::Ask { trial, round, probes }) => {
                for (sender, probes) in probes.into_iter().filter(|(node, _)| node != self.silent) {
                    let mut routes = Vec::new();
                    if sender != self.unrouted {
                        routes.push(Route { target: OWN, source: PEER, mtu: self.mtu });
                        self.packets += probes.len();
                        for Probe { target, size, mtu, mark } in probes {
                            if passes(&sender, target.port, size.bytes(mtu)) {
                                inputs.push(Input::Arrived { trial, target, mark });
                            }
                        }
                    }
                    let sent = Message::Sent { asker: "a".to_owned(), trial, round, routes };
                    inputs.push(Input::Delivered(sender, sent));
                }
            }
            Effect::Publish(findings) => self.published = findings,
            Effect::Answer(request, tried) => self.answers.push((request, tried)),
            Effect::Job(_) | Effect::Broadcast(_) => {}
        }
        for input in inputs {
            self.paths.handle(self.now, input);
        }
    }

    fn closed(&self) -> Vec<String> {
        let text =
            |one: &Closed| format!("{} {} from {}", one.service, one.port, one.from.join(","));
        self.published.closed.iter().map(text).collect()
    }
}

#[test]
fn an_open_port_costs_one_packet_from_each_sender() {
    let mut bench = Bench::new();
    bench.trial(|_, _, _| true);
    assert_eq!((bench.packets, bench.published), (6, Findings::default()));
}

#[test]
fn a_closed_port_is_reported_until_it_is_repaired() {
    let mut bench = Bench::new();
    bench.trial(|_, port, _| port != DNS);
    assert_eq!(bench.closed(), ["www UDP port 53 from b,c"]);
    assert!(bench.published.closed[0].has_open_sibling);

    bench.trial(|_, port, _| port != DNS);
    assert_eq!(bench.packets, 6);
    assert_eq!(bench.published.closed[0].firewall, Firewall::Ufw);

    bench.trial(|_, _, _| true);
    assert_eq!(bench.published, Findings::default());
}

#[test]
fn replication_needs_each_node_and_clients_need_any() {
    let mut bench = Bench::new();
    bench.trial(|sender, _, _| sender != "c");
    assert_eq!(bench.closed(), ["pg TCP port 5432 from c"]);
}

#[test]
fn occasional_losses_are_no_finding() {
    for period in 2..8 {
        let mut bench = Bench::new();
        let mut counts: BTreeMap<(String, Port), u32> = BTreeMap::new();
        bench.mtu = 9000;
        bench.trial(|sender, port, _| {
            let count = counts.entry((sender.to_owned(), port)).or_default();
            *count += 1;
            *count % period != 1
        });
        assert_eq!(bench.published, Findings::default(), "{period}");
    }
}

#[test]
fn a_switch_without_jumbo_frames_harms_only_the_replication() {
    let mut bench = Bench::new();
    bench.mtu = 9000;
    bench.trial(|_, _, bytes| bytes <= 1500);

    assert!(bench.closed().is_empty());
    let narrow = &bench.published.narrow[0];
    assert_eq!((narrow.lost, narrow.is_standard_enough), (9000, true));
    assert_eq!(narrow.services, ["pg"]);

    bench.mtu = 1500;
    bench.trial(|_, _, bytes| bytes <= 1400);
    assert_eq!(bench.published.narrow[0].services, ["pg", "www"]);
}

#[test]
fn a_firewall_that_drops_a_syn_with_data_is_no_small_mtu() {
    let mut bench = Bench::new();
    bench.trial(|_, _, bytes| bytes == 0);
    assert_eq!(bench.published, Findings::default());
}

#[test]
fn a_member_that_has_not_sent_proves_nothing() {
    let mut bench = Bench::new();
    bench.unrouted = "c";
    bench.trial(|_, _, _| true);
    assert_eq!(bench.published, Findings::default());

    bench.silent = "b";
    bench.paths.handle(bench.now, Input::Request(1, Vec::new()));
    bench.trial(|_, _, _| false);
    assert_eq!(bench.published, Findings::default());
    assert!(bench.answers[0].1.asked.untried.is_some());
}

#[test]
fn the_needs_of_a_request_are_answered_but_not_published() {
    let mut bench = Bench::new();
    let new = need("new", Purpose::Peers, &[Port::tcp(5433)]);
    bench.paths.handle(bench.now, Input::Request(7, vec![new]));
    bench.trial(|_, port, _| port.number != 5433);

    let [(7, Tried { asked, news: None })] = &bench.answers[..] else { panic!() };
    assert_eq!(asked.closed[0].service, "new");
    assert_eq!(bench.published, Findings::default());
}

#[test]
fn each_firewall_has_its_command() {
    let advice = |firewall: Firewall| firewall.advice("b", &[DNS]);
    assert_eq!(
        advice(Firewall::Firewalld { zone: Some("internal".into()) }),
        "on b, run 'firewall-cmd --zone=internal --add-port=53/udp' and \
         'firewall-cmd --permanent --zone=internal --add-port=53/udp'; if that rule exists, remove the one that overrides it"
    );
    assert_eq!(
        advice(Firewall::Ufw),
        "on b, run 'ufw allow 53/udp'; if that rule exists, remove the one that overrides it"
    );

    let chains = vec![["inet", "filter", "input"].map(String::from)];
    let nftables = advice(Firewall::Nftables { chains });
    assert!(nftables.contains("'nft insert rule inet filter input udp dport 53 accept'"));
}

#[test]
fn the_port_of_a_stopped_server_is_tried_for_a_while_or_until_its_node_is_back() {
    for (others, is_kept) in [(&["b", "c"][..], false), (&["b"], true)] {
        let mut bench = Bench::new();
        bench.trial(|_, port, _| port.number != 80);

        bench.server_ports.clear();
        let others = others.iter().map(|node| node.to_string()).collect();
        bench.paths.handle(bench.now, Input::Members { local: "a".to_owned(), others });
        bench.trial(|_, port, _| port.number != 80);
        assert_eq!(bench.closed().len(), 1);

        for _ in 0..5 {
            bench.trial(|_, port, _| port.number != 80);
        }
        assert_eq!(bench.closed().len(), usize::from(is_kept));
    }
}

//! One `systole witness` for a hundred clusters, whose nodes only talk to the witness.

use std::io::{ErrorKind, Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_qdevice::client::{Client, Effect, Input, Settings};
use membership_qdevice::wire::{Algorithm, RingId, TieBreaker, Tls};
use tests_lab::{CLIENT, Lab, TIME_LIMIT, systole};

const CLUSTERS: usize = 100;
const BOTH: [NodeId; 2] = [NodeId(1), NodeId(2)];

/// A node's witness client, with a real connection.
struct Node {
    machine: Client,
    stream: Option<TcpStream>,
    vote: bool,
}

impl Node {
    fn new(cluster: usize, me: NodeId) -> Self {
        let settings = Settings {
            cluster: format!("cluster-{cluster}"),
            me,
            nodes: BOTH.to_vec(),
            algorithm: Algorithm::FfSplit,
            tie_breaker: TieBreaker::Lowest,
            keep_active: false,
            tls: Tls::Off,
            heartbeat: Duration::from_secs(10),
            connect_timeout: Duration::from_secs(30),
            checks: None,
        };
        Self { machine: Client::new(settings), stream: None, vote: false }
    }

    /// Reports a ring with these members to the witness.
    fn ring(&mut self, now: Instant, seq: u64, members: &[NodeId]) {
        let ring = RingId { node: members[0], seq };
        self.machine.handle(now, Input::Ring { ring, members: members.to_vec() });
    }

    fn turn(&mut self, now: Instant) {
        let mut inputs: Vec<Input> = self.receive().into_iter().collect();
        if self.machine.poll_timeout().is_some_and(|at| at <= now) {
            self.machine.handle_timeout(now);
        }
        loop {
            inputs.drain(..).for_each(|input| self.machine.handle(now, input));
            while let Some(effect) = self.machine.poll_effect() {
                inputs.extend(self.carry_out(effect));
            }
            if inputs.is_empty() {
                return;
            }
        }
    }

    fn receive(&mut self) -> Option<Input> {
        let mut buffer = [0; 4096];
        let reason = match self.stream.as_mut()?.read(&mut buffer) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => return None,
            Ok(length @ 1..) => return Some(Input::Received(buffer[..length].to_vec())),
            Ok(_) => "closed".to_owned(),
            Err(error) => error.to_string(),
        };
        self.stream = None;
        Some(Input::Closed(reason))
    }

    fn carry_out(&mut self, effect: Effect) -> Option<Input> {
        match effect {
            Effect::Connect => {
                let stream = TcpStream::connect((Ipv4Addr::LOCALHOST, 5403)).unwrap();
                stream.set_nonblocking(true).unwrap();
                self.stream = Some(stream);
                return Some(Input::Connected);
            }
            Effect::Send(bytes) => self.stream.as_mut().unwrap().write_all(&bytes).unwrap(),
            Effect::Close => self.stream = None,
            Effect::Vote { ring, vote } => {
                self.vote = vote;
                return Some(Input::Told { ring, vote });
            }
            Effect::StartTls | Effect::Check(_) => panic!("nobody has asked for it"),
            Effect::Notice(_) | Effect::WasLast { .. } => {}
        }
        None
    }
}

#[test]
#[ignore = "needs root and packages"]
fn a_hundred_clusters_share_a_witness_and_each_gives_one_half_the_vote() {
    let lab = Lab::builder("witness-clusters", 1).build().unwrap();
    let program = systole().to_str().unwrap().to_owned();
    lab.spawn(CLIENT, &[program, "witness".into(), "--tls=off".into()]).unwrap();
    let ask = |what: &str| lab.sh(CLIENT, &format!("corosync-qnetd-tool {what}"));
    lab.wait_until(TIME_LIMIT, "the witness is ready", || ask("-s").is_ok());

    let begun = std::time::Instant::now();
    let now = || Instant(u64::try_from(begun.elapsed().as_nanos()).unwrap());
    let of = |cluster| BOTH.map(|node| Node::new(cluster, node));
    let mut clusters: Vec<[Node; 2]> = (0..CLUSTERS).map(of).collect();
    let network = lab.network(CLIENT).unwrap();
    // Waits until the nodes of each cluster have these votes.
    let mut wait = |what: &str, members: [&[NodeId]; 2], seq: u64, votes: [bool; 2]| {
        for cluster in &mut clusters {
            cluster.iter_mut().zip(members).for_each(|(node, all)| node.ring(now(), seq, all));
        }
        lab.wait_until(TIME_LIMIT, what, || {
            let turn = || clusters.iter_mut().flatten().for_each(|node| node.turn(now()));
            network.run(turn).unwrap();
            clusters.iter().all(|[one, other]| [one.vote, other.vote] == votes)
        });
    };
    wait("all nodes have the vote", [&BOTH; 2], 4, [true; 2]);
    let status = ask("-s").unwrap();
    assert!(status.contains("Connected clients:\t\t200\n"), "{status}");
    assert!(status.contains("Connected clusters:\t\t100\n"), "{status}");
    wait("of each cluster, the first node has it", [&BOTH[..1], &BOTH[1..]], 8, [true, false]);
    wait("all nodes have the vote again", [&BOTH; 2], 12, [true; 2]);
}

//! Three ring members in one process, over real sockets on the loopback interface.

#![allow(clippy::disallowed_methods, reason = "scratch files")]
#![allow(clippy::unwrap_used)]

use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::Duration;

use membership_base::{NodeId, View};
use membership_transport::{
    Event, Guarantee, Key, Membership, Options, Pulse, Reload, StartError, SubmitError, Transport,
    keygen,
};

/// Timeout for every wait; generous enough for a busy machine.
const TIME_LIMIT: Duration = Duration::from_secs(20);

struct End {
    transport: Transport,
    events: Receiver<Event>,
    _state: tempfile::TempDir,
}

fn config(port: u16, count: u32, extra: &str) -> membership_conf::Config {
    let node = |n: u32| format!("node {{\nname: n{n}\nnodeid: {n}\nring0_addr: 127.0.0.{n}\n}}\n");
    let nodes: String = (1..=count).map(node).collect();
    membership_conf::parse(&format!(
        "totem {{\ncluster_name: loop\ninterface {{\nlinknumber: 0\nmcastport: {port}\n}}\n{extra}\n}}\n\
         quorum {{\nprovider: corosync_votequorum\n}}\nnodelist {{\n{nodes}}}\n"
    ))
    .unwrap()
}

fn start(port: u16, count: u32, me: u32) -> End {
    start_with(port, count, me, None)
}

fn start_with(port: u16, count: u32, me: u32, pulse: Option<Pulse>) -> End {
    let state = tempfile::tempdir().unwrap();
    let mut options = Options::new(config(port, count, ""), state.path().to_owned());
    options.local = Some(format!("n{me}"));
    options.key = Some(Key::from_bytes((0..=255).collect()));
    options.pulse = pulse;
    let (sender, events) = channel();
    let sink = Box::new(move |event| {
        let _ = sender.send(event);
    });
    End { transport: Transport::start(options, sink).unwrap(), events, _state: state }
}

impl End {
    fn next(&self) -> Event {
        match self.events.recv_timeout(TIME_LIMIT) {
            Ok(event) => event,
            Err(RecvTimeoutError::Timeout) => panic!("{}: nothing happens", self.transport.me()),
            Err(RecvTimeoutError::Disconnected) => panic!("the thread ended"),
        }
    }

    /// Waits for the view with these members.
    fn view_of(&self, members: &[u32]) -> View {
        loop {
            if let Event::View(view) = self.next()
                && view.members.iter().map(|n| n.0).eq(members.iter().copied())
            {
                return view;
            }
        }
    }

    fn messages(&self, count: usize) -> Vec<(NodeId, Vec<u8>)> {
        let mut out = Vec::new();
        while out.len() < count {
            match self.next() {
                Event::Delivered(d) => out.push((d.sender, d.bytes)),
                Event::View(view) => panic!("{}: a view {view:?}", self.transport.me()),
                _ => {}
            }
        }
        out
    }
}

#[test]
fn three_nodes_agree_on_order_and_survive_one_loss() {
    let ends: Vec<End> = (1..=3).map(|me| start(35_405, 3, me)).collect();
    for end in &ends {
        assert!(end.view_of(&[1, 2, 3]).quorate);
    }
    for round in 0..1000u32 {
        let end = &ends[round as usize % 3];
        let size = if round % 100 == 0 { 50_000 } else { 40 };
        let mut bytes = round.to_le_bytes().to_vec();
        bytes.resize(size, 7);
        let guarantee = if round % 5 == 0 { Guarantee::Safe } else { Guarantee::Agreed };
        end.transport.submit(bytes, guarantee).unwrap();
    }
    let orders: Vec<_> = ends.iter().map(|e| e.messages(1000)).collect();
    assert!(orders[0] == orders[1] && orders[1] == orders[2], "one order");
    for me in 1..=3u32 {
        let own = orders[0].iter().filter(|(s, _)| s.0 == me);
        let numbers: Vec<u32> =
            own.map(|(_, b)| u32::from_le_bytes(b[..4].try_into().unwrap())).collect();
        let sent: Vec<u32> = (0..1000).filter(|r| r % 3 == me - 1).collect();
        assert_eq!(numbers, sent, "every sender's own order, nothing lost");
    }

    let status = ends[0].transport.status().unwrap();
    assert!(status.encrypted && status.quorum.quorate);
    assert_eq!(status.quorum.total_votes, 3);
    assert!(status.links[0].peers.iter().all(|(_, _, up)| *up), "{:?}", status.links);
    for key in [
        "runtime.config.totem.consensus",
        "runtime.config.totem.max_messages",
        "runtime.config.totem.token_retransmits_before_loss_const",
        "runtime.members.3.ip",
        "runtime.members.3.status",
        "runtime.votequorum.wait_for_all_status",
        "stats.knet.node2.link0.latency_ave",
        "stats.srp.mcast_retx",
        "stats.srp.mtt_rx_token",
    ] {
        assert!(status.cmap.iter().any(|e| e.key == key), "{key}");
    }

    ends[2].transport.kill();
    for end in &ends[..2] {
        let view = end.view_of(&[1, 2]);
        assert!(view.quorate);
        assert_eq!(view.transitional_members, [NodeId(1), NodeId(2)]);
    }
    ends[1].transport.leave();
    assert_eq!(ends[1].events.iter().last(), Some(Event::Stopped));
    assert_eq!(ends[1].transport.submit(vec![1], Guarantee::Agreed), Err(SubmitError::Stopped));
    assert!(!ends[0].view_of(&[1]).quorate, "one of three");
    ends[0].transport.leave();
}

#[test]
fn reports_busy_and_then_ready() {
    let end = start(35_406, 2, 1);
    end.view_of(&[1]);
    // A single-node ring accepts everything immediately, so submit faster than the thread can read.
    let mut busy = false;
    for _ in 0..2000 {
        match end.transport.submit(vec![0; 1 << 20], Guarantee::Agreed) {
            Err(SubmitError::Busy) => {
                busy = true;
                break;
            }
            other => other.unwrap(),
        }
    }
    if busy {
        while end.next() != Event::Ready {}
    }
    let large = vec![0; 64 << 20];
    assert_eq!(end.transport.submit(large, Guarantee::Agreed), Err(SubmitError::TooLarge));
    end.transport.leave();
}

#[test]
fn quorum_change_produces_new_view() {
    let end = start(35_407, 3, 1);
    let first = end.view_of(&[1]);
    assert!(!first.quorate);
    end.transport.set_expected_votes(1).unwrap();
    let second = end.view_of(&[1]);
    assert!(second.quorate && second.id > first.id);
    end.transport.leave();
}

#[test]
fn requires_key_unless_encryption_is_disabled() {
    let state = tempfile::tempdir().unwrap();
    let missing = format!("keyfile: {}", state.path().join("none").display());
    let start = |extra: &str| {
        let mut options = Options::new(config(35_408, 1, extra), state.path().to_owned());
        options.local = Some("n1".to_owned());
        Transport::start(options, Box::new(|_| {}))
    };
    let error = start(&missing).err().unwrap();
    assert!(matches!(error, StartError::Key(_)));
    assert!(error.to_string().contains("systole keygen"), "{error}");
    let off = format!("{missing}\ncrypto_cipher: none\ncrypto_hash: none");
    let transport = start(&off).unwrap();
    assert!(!transport.status().unwrap().encrypted);
    transport.leave();
}

#[test]
fn without_real_time_priority_the_ring_has_the_configured_one() {
    // Lowering the priority needs no privilege.
    let config =
        membership_conf::Config { sched_rr: false, nice: Some(19), ..config(35_409, 1, "") };
    let state = tempfile::tempdir().unwrap();
    let mut options = Options::new(config, state.path().to_owned());
    options.local = Some("n1".to_owned());
    options.key = Some(Key::from_bytes((0..=255).collect()));
    let transport = Transport::start(options, Box::new(|_| {})).unwrap();
    eventually("its thread has that niceness", || {
        std::fs::read_dir("/proc/self/task").unwrap().flatten().any(|task| {
            let stat = std::fs::read_to_string(task.path().join("stat")).unwrap_or_default();
            // The 19th field, as proc(5) counts them; the name is the second one.
            stat.split_once("(ring) ").and_then(|(_, rest)| rest.split(' ').nth(16)) == Some("19")
        })
    });
    transport.leave();
}

#[test]
fn node_is_lost_while_main_loop_hangs() {
    let limit = Duration::from_secs(2);
    let pulse = Pulse::new(limit);
    let ends = [start(35_435, 2, 1), start_with(35_435, 2, 2, Some(pulse.clone()))];
    // Keep the pulse beating until both nodes are in one view.
    let together = |end: &End| loop {
        pulse.beat();
        match end.events.recv_timeout(Duration::from_millis(100)) {
            Ok(Event::View(view)) if view.members.len() == 2 => break,
            Ok(_) | Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => panic!("the thread ended"),
        }
    };
    ends.iter().for_each(together);
    ends[0].view_of(&[1]);
    // The ring thread stalls too, so the daemon must stop feeding the watchdog.
    let stands_still = (0..2000).any(|_| {
        std::thread::sleep(TIME_LIMIT / 2000);
        !ends[1].transport.is_alive()
    });
    assert!(stands_still);
    together(&ends[0]);
    ends[0].transport.kill();
    pulse.beat();
    ends[1].transport.kill();
}

/// Starts a ring member with its own configuration file.
fn start_from_file(port: u16, text: &str, me: u32) -> (End, std::path::PathBuf) {
    let state = tempfile::tempdir().unwrap();
    let file = state.path().join("corosync.conf");
    std::fs::write(&file, text).unwrap();
    let config = membership_conf::parse(text).unwrap();
    let mut options = Options::new(config, state.path().to_owned());
    options.config_file = Some(file.clone());
    options.local = Some(format!("n{me}"));
    let (sender, events) = channel();
    let sink = Box::new(move |event| {
        let _ = sender.send(event);
    });
    let transport = Transport::start(options, sink).unwrap_or_else(|e| panic!("{port}: {e}"));
    (End { transport, events, _state: state }, file)
}

fn reload(end: &End, request: Reload) -> Result<Vec<String>, String> {
    let (sender, answer) = channel();
    let answered = move |result: Result<Vec<membership_conf::Change>, _>| {
        let result = result.map_err(|error: membership_transport::ReloadError| error.to_string());
        let texts = result.map(|all| all.iter().map(ToString::to_string).collect());
        let _ = sender.send(texts);
    };
    end.transport.reload(request, Box::new(answered)).unwrap();
    answer.recv_timeout(TIME_LIMIT).unwrap()
}

#[test]
fn running_ring_reloads_configuration_and_adds_node() {
    let port = 35_450;
    let directory = tempfile::tempdir().unwrap();
    let key = |me: u32| directory.path().join(format!("authkey{me}"));
    keygen(&key(1)).unwrap();
    let text = |count: u32, extra: &str, me: u32| {
        let node =
            |n: u32| format!("node {{\nname: n{n}\nnodeid: {n}\nring0_addr: 127.0.0.{n}\n}}\n");
        format!(
            "totem {{\ncluster_name: loop\nkeyfile: {}\n{extra}\ninterface {{\nlinknumber: 0\n\
             mcastport: {port}\n}}\n}}\nquorum {{\nprovider: corosync_votequorum\n}}\nnodelist \
             {{\n{}}}\n",
            key(me).display(),
            (1..=count).map(node).collect::<String>()
        )
    };
    let copy_key = |to: &[u32]| {
        for me in to {
            let _ = std::fs::remove_file(key(*me));
            std::fs::copy(key(1), key(*me)).unwrap();
        }
    };
    copy_key(&[2, 3]);
    let mut ends: Vec<_> = (1..=3).map(|me| start_from_file(port, &text(3, "", me), me)).collect();
    for (end, _) in &ends {
        end.view_of(&[1, 2, 3]);
    }
    let again = Reload::default;

    // The files differ on one node.
    let longer = "token: 5000";
    for (me, (_, file)) in (1..=2).zip(&ends) {
        std::fs::write(file, text(3, longer, me)).unwrap();
    }
    let refused = reload(&ends[0].0, again()).unwrap_err();
    assert!(refused.starts_with("n3: its ") && refused.contains("totem.token"), "{refused}");
    std::fs::write(&ends[2].1, text(3, longer, 3)).unwrap();
    let changes = reload(&ends[0].0, again()).unwrap();
    assert_eq!(changes, ["totem.token changes from the default to 5000"]);

    // The key files differ.
    std::fs::remove_file(key(1)).unwrap();
    keygen(&key(1)).unwrap();
    copy_key(&[2]);
    let refused = reload(&ends[0].0, again()).unwrap_err();
    assert!(refused.starts_with("n3: its ") && refused.contains("the key"), "{refused}");
    copy_key(&[3]);
    assert_eq!(reload(&ends[2].0, again()).unwrap(), ["the key is replaced"]);
    assert_eq!(reload(&ends[2].0, again()).unwrap(), [""; 0]);
    // A new key is generated and reaches all files.
    let old = std::fs::read(key(1)).unwrap();
    let rekey = Reload { new_key: true, ..Reload::default() };
    assert_eq!(reload(&ends[0].0, rekey).unwrap(), ["the key is replaced"]);
    eventually("all key files are replaced", || {
        (1..=3).all(|me| std::fs::read(key(me)).is_ok_and(|new| new != old))
    });

    // A node that was down rejoins with an old file and receives the current one.
    let (last, _) = ends.pop().unwrap();
    last.transport.leave();
    ends[0].0.view_of(&[1, 2]);
    ends.push(start_from_file(port, &text(3, "token: 1000", 3), 3));
    for (end, _) in &ends {
        end.view_of(&[1, 2, 3]);
    }
    let token = |end: &End| {
        let cmap = end.transport.status().unwrap().cmap;
        cmap.into_iter().find(|e| e.key == "totem.token").unwrap().value.to_string()
    };
    eventually("it has the token timeout of the others", || token(&ends[2].0) == "5000");

    // The new text reaches all files. The new node becomes a member without a restart.
    let four = text(4, longer, 2);
    let request = Reload { text: Some(four.clone()), ..Reload::default() };
    assert_eq!(reload(&ends[1].0, request).unwrap(), ["node n4 (id 4) is added"]);
    ends.push(start_from_file(port, &four, 4));
    for (end, file) in &ends {
        assert!(end.view_of(&[1, 2, 3, 4]).quorate);
        eventually("the file is replaced", || std::fs::read_to_string(file).unwrap() == four);
        let expected_votes = || end.transport.status().unwrap().quorum.expected_votes;
        eventually("all expect its vote", || expected_votes() == 4);
    }

    // A current member cannot be removed, but a node that has left can.
    let without = || Reload { text: Some(text(3, longer, 2)), ..Reload::default() };
    let refused = reload(&ends[0].0, without()).unwrap_err();
    assert!(refused.contains("node n4 is still a member"), "{refused}");
    let (last, _) = ends.pop().unwrap();
    last.transport.leave();
    for (end, _) in &ends {
        end.view_of(&[1, 2, 3]);
    }
    let lost = Reload { lost: [NodeId(4)].into(), ..without() };
    assert!(reload(&ends[0].0, lost).unwrap_err().contains("may still run resources"));
    assert_eq!(reload(&ends[0].0, without()).unwrap(), ["node n4 (id 4) is removed"]);
    let expected_votes = || ends[2].0.transport.status().unwrap().quorum.expected_votes;
    eventually("the others expect as many votes", || expected_votes() == 3);
    ends.iter().for_each(|(end, _)| end.transport.leave());
}

/// Polls until `done` holds.
fn eventually(what: &str, done: impl Fn() -> bool) {
    let begin = std::time::Instant::now();
    while !done() {
        assert!(begin.elapsed() < TIME_LIMIT, "not in time: {what}");
        std::thread::yield_now();
    }
}

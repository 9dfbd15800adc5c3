//! A generation that reached only some disks must not win over writes that a later majority acknowledges.

use std::collections::{BTreeMap, VecDeque};

use cib_store::{Effect, Input, Message, Operation, Requester, Setup, Store, Target, disk};
use cib_xml::Doc;
use membership_base::{Incarnation, Instant, NodeId, PROTOCOL, View};

/// The disks of four nodes that have a witness.
struct Site {
    disks: BTreeMap<u32, Doc>,
    runs: u64,
}

/// The stores of one view, from their start until the power fails.
struct Run<'a> {
    site: &'a mut Site,
    stores: BTreeMap<u32, (Store, Files)>,
    /// How many more writes each disk completes; unlimited if absent.
    writes: BTreeMap<u32, usize>,
    acknowledged: Vec<u64>,
}

type Files = (disk::Files, Vec<u8>, disk::Tail);

fn files(doc: &Doc) -> Files {
    let files = disk::to_bytes(doc);
    let tail = disk::Tail::new(&String::from_utf8_lossy(&files.sig));
    (files, Vec::new(), tail)
}

impl Site {
    fn run(&mut self, members: &[u32], writes: &[(u32, usize)]) -> Run<'_> {
        self.runs += 1;
        let start = |n: &u32| {
            let mut store = Store::new(Setup {
                local: NodeId(*n),
                uname: format!("node{n}"),
                incarnation: Incarnation(self.runs),
                votes: (1..=4).map(|n| (NodeId(n), 1)).collect(),
                expected_votes: 5,
                doc: self.disks[n].clone(),
                part_max: usize::MAX,
            });
            let view = View {
                id: self.runs * 1024,
                members: members.iter().copied().map(NodeId).collect(),
                quorate: true,
                exclusive: members.len() > 2,
                version: PROTOCOL.highest,
                ..View::default()
            };
            store.handle(Instant(0), Input::View(view));
            (*n, (store, files(&self.disks[n])))
        };
        let stores = members.iter().map(start).collect();
        let writes = writes.iter().copied().collect();
        let mut run = Run { site: self, stores, writes, acknowledged: Vec::new() };
        run.settle();
        run
    }
}

impl Run<'_> {
    fn settle(&mut self) {
        let mut ring: VecDeque<(u32, Message)> = VecDeque::new();
        loop {
            for (n, (store, kept)) in &mut self.stores {
                while let Some(effect) = store.poll_effect() {
                    match effect {
                        Effect::Broadcast(message) => ring.push_back((*n, message)),
                        Effect::Reply { id, result: Ok(_) } => self.acknowledged.push(id),
                        Effect::Persist { save, version } if self.writes.get(n) != Some(&0) => {
                            self.writes.entry(*n).and_modify(|left| *left -= 1);
                            match save {
                                disk::Save::Whole(doc) => *kept = files(&doc),
                                disk::Save::Changes(all) => kept.1.extend(kept.2.append(&all)),
                            }
                            let found = disk::recover(&kept.0.xml, &kept.0.sig, &kept.1)
                                .expect("it was stored");
                            self.site.disks.insert(*n, found.cib());
                            store.handle(Instant(0), Input::Persisted { version });
                        }
                        _ => {}
                    }
                }
            }
            let Some((sender, message)) = ring.pop_front() else { return };
            for (store, _) in self.stores.values_mut() {
                let (sender, message) = (NodeId(sender), message.clone());
                store.handle(Instant(0), Input::Delivered { sender, message });
            }
        }
    }

    /// Returns whether the write is acknowledged.
    fn ask(&mut self, id: u64, section: &str, xml: String) -> bool {
        let target = Target::Section(section.to_owned());
        let op = Operation::Modify { target, xml, allow_create: true, score: false };
        let who = Requester {
            user: "root".into(),
            internal: section == "status",
            ..Requester::default()
        };
        let (store, _) = self.stores.values_mut().next().expect("there are members");
        store.handle(Instant(0), Input::Request { id, who, op, force: false, now_seconds: 0 });
        self.settle();
        self.acknowledged.contains(&id)
    }

    fn fence(&mut self, nodes: [u32; 2]) {
        for n in nodes {
            let xml = format!("<node_state id=\"{n}\" uname=\"node{n}\" expected=\"down\"/>");
            assert!(self.ask(n.into(), "status", xml));
        }
    }

    fn create(&mut self, id: &str) -> bool {
        let resource = format!("<primitive id=\"{id}\" class=\"ocf\" provider=\"a\" type=\"b\"/>");
        self.ask(9, "resources", format!("<resources>{resource}</resources>"))
    }

    fn has(&self, id: &str) -> bool {
        self.stores.values().all(|(store, _)| store.doc().root().find_id(id).is_some())
    }
}

#[test]
fn acknowledged_changes_survive_wherever_the_power_fails() {
    let mut outcomes = Vec::new();
    // Completed writes: on node 3 in the half partition, and on nodes 2 and 3 in the first majority.
    for (in_half, in_majority) in (0..6).flat_map(|a| (0..5).map(move |b| (a, b))) {
        let disks = (1..=4).map(|n| (n, cib_store::empty_cib())).collect();
        let mut site = Site { disks, runs: 0 };
        site.run(&[1, 2, 3, 4], &[]);
        let mut half = site.run(&[3, 4], &[(3, in_half)]);
        half.fence([1, 2]);
        let by_half = half.create("half");
        let limits = [(2, in_majority), (3, in_majority)];
        let by_majority = site.run(&[1, 2, 3], &limits).create("majority");
        outcomes.push((by_half, by_majority));

        let all = site.run(&[1, 2, 3, 4], &[]);
        let case = format!("after {in_half} and {in_majority} writes");
        assert!(!by_half || all.has("half"), "{case}");
        assert!(!by_majority || all.has("majority"), "{case}");
    }
    for outcome in [(false, false), (false, true), (true, false), (true, true)] {
        assert!(outcomes.contains(&outcome), "{outcome:?} was not tried");
    }
}

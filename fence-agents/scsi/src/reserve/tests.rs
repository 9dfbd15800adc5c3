use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use super::*;
use crate::scsi::{Response, encode};

mod multipath;
mod nvme;
mod upkeep;

const GOOD: u8 = 0;
const CHECK_CONDITION: u8 = 2;
const CONFLICT: u8 = 0x18;

/// A simulated SPC-4 §5.13 disk. Nodes are identified by their path number.
#[derive(Default)]
struct Simulated {
    keys: BTreeMap<u8, u64>,
    holder: Option<(u8, u8)>,
    /// Paths with a pending unit attention.
    news: BTreeSet<u8>,
    cannot_abort: bool,
    /// Paths that answer NOT READY, with the qualifier.
    not_ready: BTreeMap<u8, u8>,
    commands: u32,
}

impl Simulated {
    fn can_write(&self, path: u8) -> bool {
        self.holder.is_none_or(|(holder, kind)| match kind {
            5..=8 => self.keys.contains_key(&path),
            _ => holder == path,
        })
    }

    fn status(&mut self, path: u8, command: [u8; 10], data: &[u8]) -> u8 {
        let number = |at: usize| u64::from_be_bytes(data[at..at + 8].try_into().unwrap());
        let (own, other, kind) = (number(0), number(8), command[2]);
        match command[1] {
            6 => _ = self.keys.insert(path, other),
            _ if self.keys.get(&path) != Some(&own) => return CONFLICT,
            0 if other == 0 => _ = self.keys.remove(&path),
            0 => {}
            1 if self.holder.is_some_and(|holder| holder != (path, kind)) => return CONFLICT,
            1 => self.holder = Some((path, kind)),
            5 if self.cannot_abort => return CHECK_CONDITION,
            4 | 5 => {
                let victims: Vec<u8> =
                    self.keys.iter().filter(|(_, key)| **key == other).map(|(at, _)| *at).collect();
                if victims.is_empty() {
                    return CONFLICT;
                }
                // A holder that preempts its own key stays registered.
                let is_holder =
                    self.holder.is_some_and(|(holder, _)| self.keys.get(&holder) == Some(&other));
                for victim in victims.into_iter().filter(|victim| !is_holder || *victim != path) {
                    self.keys.remove(&victim);
                    self.news.insert(victim);
                    if self.holder.is_some_and(|(holder, _)| holder == victim) {
                        self.holder = Some((path, kind));
                    }
                }
            }
            service => panic!("service action {service}"),
        }
        GOOD
    }

    fn answer(&mut self, path: u8, request: &Request) -> Response {
        self.commands += 1;
        if let Some(qualifier) = self.not_ready.get(&path) {
            return Response {
                status: CHECK_CONDITION,
                sense: vec![0x72, 2, 4, *qualifier],
                data: vec![],
            };
        }
        if self.news.remove(&path) {
            return Response {
                status: CHECK_CONDITION,
                sense: vec![0x72, 6, 0x2a, 5],
                data: vec![],
            };
        }
        let (command, data) = encode(request);
        if command[0] == 0x5f {
            let status = self.status(path, command, &data);
            return Response { status, sense: vec![0x72, 5, 0x20, 0], data: vec![] };
        }
        let body: Vec<u8> = match (command[1], self.holder) {
            (0, _) => self.keys.values().flat_map(|key| key.to_be_bytes()).collect(),
            (_, None) => Vec::new(),
            (_, Some((holder, kind))) => {
                let mut body = self.keys.get(&holder).copied().unwrap_or(0).to_be_bytes().to_vec();
                body.extend([0, 0, 0, 0, 0, kind, 0, 0]);
                body
            }
        };
        let mut data = vec![0, 0, 0, 0, 0, 0, 0, u8::try_from(body.len()).unwrap()];
        data.extend(body);
        Response { status: GOOD, sense: vec![], data }
    }
}

type Shared = Rc<RefCell<Simulated>>;

/// A node's path to the disk. Another node acts before command number `due`.
struct Path<'a> {
    disk: Shared,
    path: u8,
    due: u32,
    meanwhile: Option<Box<dyn FnOnce() + 'a>>,
}

impl Disk for Path<'_> {
    fn send(&mut self, request: &Request) -> Result<Reply, String> {
        if self.due == 0 {
            self.meanwhile.take().into_iter().for_each(|act| act());
        }
        self.due = self.due.saturating_sub(1);
        Ok(self.disk.borrow_mut().answer(self.path, request).reply(request))
    }

    fn pause(&mut self) {}
}

fn path(disk: &Shared, path: u8) -> Path<'static> {
    Path { disk: disk.clone(), path, due: 0, meanwhile: None }
}

fn key(path: u8) -> Key {
    Key(0xddec_0000 + u64::from(path))
}

/// A disk with these nodes.
fn shared_by(nodes: &[u8]) -> Shared {
    let disk = Shared::default();
    nodes.iter().for_each(|node| admit(&mut path(&disk, *node), key(*node), None, false).unwrap());
    disk
}

#[test]
fn only_the_fenced_node_loses_write_access() {
    for victim in [1, 2, 3] {
        let disk = shared_by(&[1, 2, 3]);
        let judge = victim % 3 + 1;
        assert_eq!(access(&mut path(&disk, judge), key(victim)), Ok(Access::Writes));
        assert_eq!(cut_off(&mut path(&disk, judge), key(judge), key(victim)), Ok(true));
        assert_eq!(access(&mut path(&disk, judge), key(victim)), Ok(Access::CutOff));
        for node in [1, 2, 3] {
            assert_eq!(disk.borrow().can_write(node), node != victim, "{victim}: {node}");
        }
        // The victim gets one unit attention for its lost registration.
        admit(&mut path(&disk, victim), key(victim), None, false).unwrap();
        assert!(disk.borrow().can_write(victim));
    }
}

#[test]
fn fence_race_has_one_winner() {
    for due in 0..12 {
        let disk = shared_by(&[1, 2]);
        let mut second = None;
        let other = disk.clone();
        let mut first = path(&disk, 1);
        first.due = due;
        first.meanwhile =
            Some(Box::new(|| second = Some(cut_off(&mut path(&other, 2), key(2), key(1)))));
        let result = cut_off(&mut first, key(1), key(2));
        drop(first);
        let second = second.unwrap_or_else(|| cut_off(&mut path(&disk, 2), key(2), key(1)));
        assert_ne!(result.is_ok(), second.is_ok(), "{due}: {result:?}, {second:?}");
        let loser = if result.is_ok() { (2, second) } else { (1, result) };
        assert_eq!(loser.1, Err(Error::NotRegistered(key(loser.0))));
        assert!(!disk.borrow().can_write(loser.0));
    }
}

#[test]
fn concurrent_unfencing_succeeds() {
    for due in 0..8 {
        let disk = Shared::default();
        let other = disk.clone();
        let mut first = path(&disk, 1);
        first.due = due;
        let meanwhile = move || admit(&mut path(&other, 2), key(2), None, false).unwrap();
        first.meanwhile = Some(Box::new(meanwhile));
        admit(&mut first, key(1), None, false).unwrap();
        assert!(disk.borrow().can_write(1) && !disk.borrow().can_write(3), "{due}");
    }
}

#[test]
fn fencing_reserves_an_unreserved_disk() {
    let disk = shared_by(&[1]);
    disk.borrow_mut().holder = None;
    assert_eq!(access(&mut path(&disk, 1), key(2)), Ok(Access::Writes));
    assert_eq!(cut_off(&mut path(&disk, 1), key(1), key(2)), Ok(true));
    assert!(!disk.borrow().can_write(2));
    // An unregistered node cannot do that.
    disk.borrow_mut().holder = None;
    let refused = cut_off(&mut path(&disk, 3), key(3), key(2));
    assert_eq!(refused, Err(Error::NotRegistered(key(3))));
}

#[test]
fn falls_back_to_preempt_without_abort() {
    let disk = shared_by(&[1, 2]);
    disk.borrow_mut().cannot_abort = true;
    assert_eq!(cut_off(&mut path(&disk, 1), key(1), key(2)), Ok(false));
    assert!(!disk.borrow().can_write(2));
}

#[test]
fn a_foreign_reservation_is_left_alone() {
    let disk = shared_by(&[1, 2]);
    disk.borrow_mut().holder = Some((1, 3));
    let foreign = Error::Foreign(key(1).0, Kind(3));
    assert_eq!(admit(&mut path(&disk, 3), key(3), None, false), Err(foreign.clone()));
    assert_eq!(cut_off(&mut path(&disk, 1), key(1), key(2)), Err(foreign));
}

#[test]
fn node_does_not_fence_itself() {
    let disk = shared_by(&[1]);
    assert_eq!(cut_off(&mut path(&disk, 1), key(1), key(1)), Err(Error::Itself(key(1))));
}

#[test]
fn fails_if_disk_never_settles() {
    struct Busy(u32);
    impl Disk for Busy {
        fn send(&mut self, _: &Request) -> Result<Reply, String> {
            Ok(Reply::Busy)
        }

        fn pause(&mut self) {
            self.0 += 1;
        }
    }
    let mut busy = Busy(0);
    assert_eq!(admit(&mut busy, key(1), None, false), Err(Error::Contended));
    assert_eq!(busy.0, TRIES_MAX);
}

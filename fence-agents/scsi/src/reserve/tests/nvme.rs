//! NVMe namespaces, which identify hosts by host identifier.

use super::*;
use crate::nvme::{Command, encode, reply};

const INVALID_FIELD: u16 = 2;
const CONFLICT: u16 = 0x83;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Quirk {
    None,
    /// If the holder of the reservation removes a key, only the type of the reservation changes, as with
    /// Linux's own target.
    HolderRemovesNobody,
    NobodyIsRemoved,
    /// Reports always use 64-bit host identifiers.
    OldReports,
    /// Registrations cannot persist through power loss.
    Forgets,
}

/// A simulated namespace. Hosts are identified by number.
struct Namespace {
    quirk: Quirk,
    keys: BTreeMap<u8, u64>,
    holder: u8,
    /// The NVMe reservation type; 0 if not reserved.
    kind: u8,
}

impl Namespace {
    fn can_write(&self, host: u8) -> bool {
        self.kind == 0 || self.keys.contains_key(&host)
    }

    /// Executes a command and returns its status.
    fn change(&mut self, host: u8, command: &Command) -> u16 {
        let number = |at: usize| u64::from_le_bytes(command.data[at..at + 8].try_into().unwrap());
        let (own, other) = (number(0), number(8));
        let [details, _] = command.words_10_and_11;
        let (action, kind) = (details & 7, (details >> 8) as u8);
        let known = self.keys.get(&host).copied();
        match (command.opcode, action) {
            (0x0d, _) if details >> 30 == 3 && self.quirk == Quirk::Forgets => INVALID_FIELD,
            (0x0d, 0) if known.is_some_and(|known| known != other) => CONFLICT,
            (0x0d, 2) | (0x11, _) if known != Some(own) => CONFLICT,
            (0x0d, _) => {
                self.keys.insert(host, other);
                0
            }
            (0x11, 0) if self.kind != 0 => CONFLICT,
            (0x11, 0) => {
                (self.holder, self.kind) = (host, kind);
                0
            }
            (0x11, _) => self.preempt(host, other, kind),
            (opcode, _) => panic!("opcode {opcode:#x}"),
        }
    }

    fn preempt(&mut self, host: u8, victim: u64, kind: u8) -> u16 {
        let is_held_by_all = self.kind > 4;
        match self.quirk {
            Quirk::NobodyIsRemoved => return 0,
            Quirk::HolderRemovesNobody if self.holder == host && !is_held_by_all => {
                self.kind = kind;
                return 0;
            }
            _ => {}
        }
        let before = self.keys.len();
        self.keys.retain(|_, key| *key != victim);
        if !self.keys.contains_key(&self.holder) {
            self.holder = host;
            self.kind = if is_held_by_all { self.kind } else { kind };
        }
        if self.keys.len() == before { CONFLICT } else { 0 }
    }

    fn report(&self) -> Vec<u8> {
        let is_old = self.quirk == Quirk::OldReports;
        let mut report = vec![0, 0, 0, 0, self.kind, self.keys.len() as u8];
        report.resize(if is_old { 24 } else { 64 }, 0);
        for (host, key) in &self.keys {
            report.extend([*host, 0, u8::from(self.holder == *host), 0, 0, 0, 0, 0]);
            if is_old {
                report.extend([*host; 8]);
            }
            report.extend(key.to_le_bytes());
            if !is_old {
                report.extend([*host; 16]);
                report.extend([0; 32]);
            }
        }
        report.resize(8192, 0);
        report
    }
}

struct Connection {
    to: Rc<RefCell<Namespace>>,
    host: u8,
}

impl Disk for Connection {
    fn send(&mut self, request: &Request) -> Result<Reply, String> {
        let command = encode(request, true);
        if command.opcode == 0x0e {
            return Ok(reply(0, &self.to.borrow().report(), request));
        }
        Ok(reply(self.to.borrow_mut().change(self.host, &command), &[], request))
    }

    fn pause(&mut self) {}
}

/// Connections of three hosts to a namespace.
fn connections(quirk: Quirk) -> [Connection; 3] {
    let namespace = Namespace { quirk, keys: BTreeMap::new(), holder: 0, kind: 0 };
    let to = Rc::new(RefCell::new(namespace));
    [1, 2, 3].map(|host| Connection { to: to.clone(), host })
}

#[test]
fn fenced_host_cannot_write_regardless_of_holder() {
    for quirk in [Quirk::None, Quirk::HolderRemovesNobody, Quirk::OldReports] {
        for victim in [1, 2, 3] {
            let mut hosts = connections(quirk);
            for host in &mut hosts {
                admit(host, key(host.host), None, false).unwrap();
            }
            let judge = &mut hosts[usize::from(victim % 3)];
            let own = key(judge.host);
            assert_eq!(access(judge, key(victim)), Ok(Access::Writes));
            assert_eq!(cut_off(judge, own, key(victim)), Ok(true), "{quirk:?}, {victim}");
            assert_eq!(access(judge, key(victim)), Ok(Access::CutOff));
            for host in [1, 2, 3] {
                assert_eq!(judge.to.borrow().can_write(host), host != victim, "{quirk:?}");
            }
            let returning = &mut hosts[usize::from(victim - 1)];
            admit(returning, key(victim), None, false).unwrap();
            assert!(returning.to.borrow().can_write(victim));
        }
    }
}

/// Otherwise the first one could write after its key is gone.
#[test]
fn a_host_does_not_replace_the_key_of_another_one_with_the_same_identifier() {
    let [mut shared, _, mut judge] = connections(Quirk::None);
    admit(&mut shared, key(1), None, false).unwrap();
    admit(&mut judge, key(3), None, false).unwrap();
    for former in [None, Some(key(2)), Some(key(7))] {
        assert_eq!(admit(&mut shared, key(2), former, false), Err(Error::OtherKey));
    }
    assert_eq!(access(&mut judge, key(1)), Ok(Access::Writes));
    assert_eq!(cut_off(&mut judge, key(3), key(1)), Ok(true));
    assert!(!judge.to.borrow().can_write(1));
}

#[test]
fn a_host_replaces_its_own_former_key() {
    let [mut host, ..] = connections(Quirk::None);
    admit(&mut host, key(1), None, false).unwrap();
    admit(&mut host, key(2), Some(key(1)), false).unwrap();
    assert_eq!(host.to.borrow().keys[&1], key(2).0);
}

#[test]
fn reports_disk_that_ignores_preempt() {
    let [mut first, mut second, _] = connections(Quirk::NobodyIsRemoved);
    admit(&mut first, key(1), None, false).unwrap();
    admit(&mut second, key(2), None, false).unwrap();
    assert_eq!(cut_off(&mut first, key(1), key(2)), Err(Error::NotRemoved(key(2))));
}

#[test]
fn non_persistent_disk_works_unless_persistence_is_required() {
    let [mut host, ..] = connections(Quirk::Forgets);
    let refused = admit(&mut host, key(1), None, true).unwrap_err().to_string();
    assert!(refused.contains("aptpl"), "{refused}");
    admit(&mut host, key(1), None, false).unwrap();
}

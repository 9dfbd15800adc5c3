//! Tests for an external quorum device program.

use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_qdevice::external::{External, Refusal, Settings};
use membership_qdevice::wire::RingId;

const NOW: Instant = Instant(1);
const NAME: &str = "Qdevice";
const CONNECTION: u64 = 7;
const SETTINGS: Settings = Settings {
    identity: 1,
    is_external: true,
    timeout: Duration::from_secs(10),
    sync_timeout: Duration::from_secs(30),
};

fn ring(seq: u64) -> RingId {
    RingId { node: NodeId(1), seq }
}

fn said(machine: &mut External) -> Vec<(u64, bool)> {
    std::iter::from_fn(|| machine.poll_vote()).map(|(ring, vote)| (ring.seq, vote)).collect()
}

/// A registered program that has voted in ring 100.
fn voting() -> External {
    let mut machine = External::default();
    assert_eq!(machine.configure(Some(SETTINGS)), None);
    machine.new_ring(NOW, ring(100));
    assert_eq!(machine.register(CONNECTION, NAME), Ok(()));
    assert_eq!(machine.vote(NOW, NAME, ring(100), true), Ok(()));
    assert_eq!(said(&mut machine), [(100, false), (100, true)]);
    machine
}

#[test]
fn one_program_may_register_in_external_mode_only() {
    let mut machine = External::default();
    assert_eq!(machine.register(CONNECTION, NAME), Err(Refusal::NoDevice));
    machine.configure(Some(Settings { is_external: false, ..SETTINGS }));
    assert_eq!(machine.register(CONNECTION, NAME), Err(Refusal::NotExternal));
    machine.new_ring(NOW, ring(100));
    assert_eq!(machine.vote(NOW, NAME, ring(100), true), Err(Refusal::NotRegistered));
    assert_eq!(machine.poll_vote(), None, "the daemon's own client speaks for the node");

    let mut machine = voting();
    assert_eq!(machine.register(CONNECTION + 1, "disk"), Err(Refusal::Taken));
    assert_eq!(machine.rename(NAME, "disk".to_owned()), Ok(()));
    assert_eq!(machine.unregister(NAME), Err(Refusal::OtherName));
    assert_eq!(machine.unregister("disk"), Ok(()));
    assert_eq!(said(&mut machine), [(100, false)]);
}

#[test]
fn vote_expires_on_timeout_or_disconnect() {
    let mut machine = voting();
    let later = NOW + SETTINGS.timeout / 2;
    assert_eq!(machine.vote(later, NAME, ring(100), true), Ok(()));
    machine.disconnected(CONNECTION + 1);
    assert!(!machine.handle_timeout(NOW + SETTINGS.timeout));
    assert_eq!(machine.poll_vote(), None);
    assert!(machine.handle_timeout(later + SETTINGS.timeout));
    assert_eq!((said(&mut machine), machine.poll_timeout()), (vec![(100, false)], None));

    let mut machine = voting();
    machine.disconnected(CONNECTION);
    assert_eq!(said(&mut machine), [(100, false)]);
    assert_eq!(machine.register(CONNECTION + 1, NAME), Ok(()));
}

#[test]
fn a_new_ring_waits_for_a_new_vote_but_not_for_a_silent_program() {
    let mut machine = voting();
    machine.renewed(ring(200));
    machine.new_ring(NOW, ring(200));
    assert_eq!(machine.vote(NOW, NAME, ring(100), true), Err(Refusal::OtherRing));
    assert_eq!(machine.poll_vote(), None);
    assert_eq!(machine.poll_timeout(), Some(NOW + SETTINGS.sync_timeout));
    assert!(machine.handle_timeout(NOW + SETTINGS.sync_timeout));
    machine.new_ring(NOW + SETTINGS.sync_timeout, ring(300));
    assert_eq!(said(&mut machine), [(200, false), (300, false)]);
}

#[test]
fn program_cannot_vote_after_device_is_replaced() {
    let mut machine = voting();
    assert_eq!(machine.configure(Some(SETTINGS)), None);
    assert_eq!(machine.configure(Some(Settings { identity: 2, ..SETTINGS })), Some(CONNECTION));
    machine.renewed(ring(101));
    assert_eq!(machine.vote(NOW, NAME, ring(100), true), Err(Refusal::NotRegistered));
    assert_eq!(machine.register(CONNECTION + 1, NAME), Ok(()));
    assert_eq!(machine.vote(NOW, NAME, ring(100), true), Ok(()));
    assert_eq!(said(&mut machine), [(101, false), (101, true)]);
}

//! A node with several paths to a disk.

use super::*;
use crate::reserve::multipath::{Admission, admit_all, remove_own};

const IN_TRANSITION: u8 = 0x0a;
const UNAVAILABLE: u8 = 0x0c;
const OFFLINE: u8 = 0x12;

/// Unfences node 1 over these paths.
fn unfence(disk: &Shared, paths: &[u8]) -> Result<Admission, Error> {
    admit_all(
        paths.len(),
        key(1),
        |at| Ok(path(disk, paths[at])),
        |disk| admit(disk, key(1), None, false),
    )
}

#[test]
fn one_working_path_is_enough() {
    for state in [IN_TRANSITION, UNAVAILABLE, OFFLINE] {
        for (down, up) in [(10, 11), (11, 10)] {
            let disk = Shared::default();
            disk.borrow_mut().not_ready.insert(down, state);
            assert_eq!(unfence(&disk, &[10, 11]).unwrap().skipped.len(), 1);
            assert!(disk.borrow().can_write(up) && !disk.borrow().can_write(2));
            disk.borrow_mut().not_ready.insert(up, state);
            assert!(unfence(&disk, &[10, 11]).is_err());
        }
    }
}

#[test]
fn a_port_in_transition_is_waited_for() {
    let disk = Shared::default();
    disk.borrow_mut().not_ready.insert(1, IN_TRANSITION);
    let mut port = path(&disk, 1);
    port.due = 5;
    port.meanwhile = Some(Box::new(|| disk.borrow_mut().not_ready.clear()));
    assert_eq!(admit(&mut port, key(1), None, false), Ok(()));
}

#[test]
fn a_foreign_reservation_fails_all_paths() {
    let disk = shared_by(&[2]);
    disk.borrow_mut().holder = Some((2, 3));
    assert!(matches!(unfence(&disk, &[10, 11]), Err(Error::Foreign(..))));
}

#[test]
fn registrations_of_earlier_sessions_are_found_and_removed() {
    // Either another node holds the reservation, or one of the earlier sessions.
    for others in [&[2][..], &[]] {
        let disk = shared_by(others);
        assert_eq!(unfence(&disk, &[10, 11]), Ok(Admission::default()));
        let again = unfence(&disk, &[10, 11]).unwrap();
        assert_eq!((again.stale_over, again.was_registered), (None, true));
        let after_login = unfence(&disk, &[12, 13]).unwrap();
        assert_eq!((after_login.stale_over, after_login.was_registered), (Some(1), false));
        remove_own(&mut path(&disk, 13), key(1)).unwrap();
        assert_eq!(unfence(&disk, &[12, 13]).unwrap().stale_over, None);
        let disk = disk.borrow();
        assert!(disk.keys.keys().eq(others.iter().chain(&[12, 13])), "{:?}", disk.keys);
        assert!(!disk.can_write(10));
    }
}

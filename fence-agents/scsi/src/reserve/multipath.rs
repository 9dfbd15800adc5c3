//! Registers a node over all of its paths to a disk.
//!
//! A SCSI registration belongs to a session. An iSCSI login with a new session id leaves the old one behind, until
//! the disk has no room for more. They can only be removed by key, together with the valid ones, so that is done
//! only while the node cannot be writing to the disk.

use super::{Disk, Error, State, change};
use crate::request::{Key, Kind, Request};

/// The result of registering a node.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Admission {
    /// The paths that are not registered, by index, and why.
    pub(crate) skipped: Vec<(usize, Error)>,
    /// A registered path, if the key has more registrations than the node has paths.
    pub(crate) stale_over: Option<usize>,
    /// Whether one of the paths was registered before.
    pub(crate) was_registered: bool,
}

fn registrations(disk: &mut impl Disk, key: Key) -> Result<usize, Error> {
    Ok(State::read(disk)?.keys.iter().filter(|known| **known == key).count())
}

/// Calls `admit` for each of `count` paths. One that works is enough: a controller of the array may be down.
pub(crate) fn admit_all<D: Disk>(
    count: usize,
    own: Key,
    open: impl Fn(usize) -> Result<D, Error>,
    admit: impl Fn(&mut D) -> Result<(), Error>,
) -> Result<Admission, Error> {
    let mut admission = Admission::default();
    for at in 0..count {
        let result = open(at).and_then(|mut disk| {
            let before = registrations(&mut disk, own)?;
            admit(&mut disk)?;
            Ok((before, registrations(&mut disk, own)?, disk.registers_each_path()))
        });
        match result {
            Ok((before, after, is_by_path)) => {
                admission.was_registered |= after <= before;
                admission.stale_over = (is_by_path && after > count).then_some(at);
            }
            Err(error @ (Error::Path(_) | Error::Refused(_) | Error::Contended)) => {
                if admission.skipped.len() + 1 == count {
                    return Err(error);
                }
                admission.skipped.push((at, error));
            }
            // This error applies to the whole disk.
            Err(error) => return Err(error),
        }
    }
    Ok(admission)
}

/// Removes the registrations with this node's own key, over a registered path. The node has to be admitted again
/// afterwards.
pub(crate) fn remove_own(disk: &mut impl Disk, own: Key) -> Result<(), Error> {
    let kind = State::read(disk)?.reservation.map_or(Kind::REGISTRANTS_WRITE, |found| found.kind);
    match change(disk, &Request::Preempt { own, victim: own, kind, abort: false })? {
        true => Ok(()),
        false => Err(Error::NotRegistered(own)),
    }
}

//! Reserves disks and revokes nodes' access to them.

pub(crate) mod multipath;
pub(crate) mod upkeep;

use thiserror::Error;

use crate::request::{Key, Kind, Reply, Request, Reservation};

/// One path to a disk.
pub trait Disk {
    /// Sends a request to the disk. An error means that the path does not work.
    fn send(&mut self, request: &Request) -> Result<Reply, String>;

    /// Backs off while the disk is busy.
    fn pause(&mut self);

    /// Whether each path has a registration of its own, as with SCSI. NVMe has one for the host.
    fn registers_each_path(&self) -> bool {
        true
    }
}

/// Why a disk operation failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum Error {
    /// The path does not work.
    #[error("{0}")]
    Path(String),
    /// The disk does not support persistent reservations.
    #[error("the disk does not support persistent reservations")]
    Unsupported,
    /// The disk has refused a command.
    #[error("the disk rejected a command: {0}")]
    Refused(String),
    /// The response is malformed.
    #[error("the disk's response is malformed or too long")]
    Damaged,
    /// This node is not registered, so it cannot remove others.
    #[error(
        "this node's key {0} is not registered with the disk: this node was fenced, or has not been \
         unfenced yet"
    )]
    NotRegistered(Key),
    /// An NVMe disk confuses this host with another, which could write after being fenced if this host
    /// replaced its key.
    #[error(
        "this host is registered with an NVMe disk under a different key. If another node has the same \
         /etc/nvme/hostid, give this host a unique one; otherwise the key is stale: remove it with 'nvme \
         resv-register --rrega=1 --iekey'. Then restart this host"
    )]
    OtherKey,
    /// The key was removed right after it was registered.
    #[error("the key {0} was removed while it was being registered: the node is being fenced")]
    Removed(Key),
    /// The disk accepted the command to remove the key but kept the key.
    #[error(
        "the disk accepted the command to remove the key {0}, but the key is still registered: fencing \
         does not work on this disk"
    )]
    NotRemoved(Key),
    /// A node that removes its own key could not remove any other afterwards.
    #[error("{0} is this node's own key: a node cannot fence itself with this agent")]
    Itself(Key),
    /// An existing reservation excludes the cluster's nodes.
    #[error(
        "key {0:#x} holds an incompatible reservation ({1}): if nothing else uses the disk, clear the \
         reservation with 'sg_persist --out --clear' or 'nvme resv-release --rrela=1'"
    )]
    Foreign(u64, Kind),
    /// The disk's state keeps changing.
    #[error("the disk is busy, or other hosts keep changing its reservation")]
    Contended,
}

/// The maximum number of attempts of one command.
const TRIES_MAX: u32 = 20;
/// Maximum number of changes to reach the target state.
const STEPS_MAX: u32 = 10;

/// Sends a command, retrying until the disk processes it.
fn send(disk: &mut impl Disk, request: &Request) -> Result<Reply, Error> {
    for _ in 0..TRIES_MAX {
        match disk.send(request).map_err(Error::Path)? {
            Reply::News => {}
            Reply::Busy => disk.pause(),
            Reply::Unavailable(reason) => return Err(Error::Path(reason)),
            reply => return Ok(reply),
        }
    }
    Err(Error::Contended)
}

/// Sends a command that changes something. Returns whether the disk has accepted it.
fn change(disk: &mut impl Disk, request: &Request) -> Result<bool, Error> {
    match send(disk, request)? {
        Reply::Done => Ok(true),
        Reply::Conflict => Ok(false),
        other => Err(refusal(other)),
    }
}

/// Converts an unsuccessful reply to an error.
fn refusal(reply: Reply) -> Error {
    match reply {
        Reply::Failed(reason) => Error::Refused(reason),
        Reply::Conflict => Error::Refused("reservation conflict".to_owned()),
        Reply::OtherKey => Error::OtherKey,
        Reply::Unsupported => Error::Unsupported,
        _ => Error::Damaged,
    }
}

/// A disk's registrations and reservation.
struct State {
    keys: Vec<Key>,
    reservation: Option<Reservation>,
}

impl State {
    fn read(disk: &mut impl Disk) -> Result<State, Error> {
        let keys = match send(disk, &Request::ReadKeys)? {
            Reply::Keys(keys) => keys,
            other => return Err(refusal(other)),
        };
        match send(disk, &Request::ReadReservation)? {
            Reply::Reservation(reservation) => Ok(State { keys, reservation }),
            other => Err(refusal(other)),
        }
    }

    /// Whether only registered nodes can write. Fails if the reservation excludes them too.
    fn is_reserved(&self) -> Result<bool, Error> {
        match self.reservation {
            Some(Reservation { holder, kind }) if !kind.admits_registrants_only() => {
                Err(Error::Foreign(holder, kind))
            }
            reservation => Ok(reservation.is_some()),
        }
    }
}

/// Whether a node can write to a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Writes,
    /// The node is not registered, and the disk is reserved.
    CutOff,
}

/// Whether the node with this key can write to the disk.
pub fn access(disk: &mut impl Disk, key: Key) -> Result<Access, Error> {
    let state = State::read(disk)?;
    let cut_off = state.reservation.is_some() && !state.keys.contains(&key);
    Ok(if cut_off { Access::CutOff } else { Access::Writes })
}

/// Registers this node on the path, and reserves the disk if it is not reserved yet. `former` is this node's
/// previous key, if known.
pub fn admit(
    disk: &mut impl Disk,
    own: Key,
    former: Option<Key>,
    persistent: bool,
) -> Result<(), Error> {
    let mut register = |former| send(disk, &Request::Register { key: own, former, persistent });
    let reply = match (register(None)?, former) {
        (Reply::OtherKey, Some(former)) if former != own => register(Some(former))?,
        (reply, _) => reply,
    };
    if reply != Reply::Done {
        return Err(refusal(reply));
    }
    for _ in 0..STEPS_MAX {
        let state = State::read(disk)?;
        if !state.keys.contains(&own) {
            return Err(Error::Removed(own));
        }
        if state.is_reserved()? {
            return Ok(());
        }
        // Losing the race to another node is fine.
        change(disk, &Request::Reserve { own })?;
    }
    Err(Error::Contended)
}

/// Removes the key of another node from the disk. Returns `false` if the disk cannot abort the commands
/// of that node that it had already accepted.
pub fn cut_off(disk: &mut impl Disk, own: Key, victim: Key) -> Result<bool, Error> {
    if own == victim {
        return Err(Error::Itself(own));
    }
    let mut abort = true;
    // Whether the disk accepted a removal but kept the key.
    let mut in_vain = false;
    for _ in 0..STEPS_MAX {
        let state = State::read(disk)?;
        let reserved = state.is_reserved()?;
        let registered = state.keys.contains(&victim);
        if reserved && !registered {
            return Ok(abort);
        }
        if !state.keys.contains(&own) {
            return Err(Error::NotRegistered(own));
        }
        let kind = state.reservation.map_or(Kind::REGISTRANTS_WRITE, |found| found.kind);
        // For the reservation holder, Linux's NVMe target only changes the reservation type. With an
        // all-registrants type it removes the key.
        let kind = if in_vain { kind.held_by_all() } else { kind };
        let accepted = match registered {
            true => change(disk, &Request::Preempt { own, victim, kind, abort }),
            false => change(disk, &Request::Reserve { own }),
        };
        match accepted {
            Err(Error::Unsupported) if abort && registered => abort = false,
            Err(error) => return Err(error),
            Ok(accepted) => in_vain = accepted && registered,
        }
    }
    if in_vain {
        return Err(Error::NotRemoved(victim));
    }
    // Every attempt was refused: the key is registered, but for other paths only.
    Err(Error::NotRegistered(own))
}

#[cfg(test)]
mod tests;

//! Compares a disk with what this node should have on it, and restores that.
//!
//! A fence leaves a reserved disk without the victim's key. In that state, nothing here registers.

use std::collections::BTreeSet;

use common_disks::Condition;

use super::{Disk, Error, State, change, send};
use crate::request::{Key, Reply, Request};

/// All paths to one disk, with their names.
pub(crate) struct Paths<D> {
    working: Vec<(String, D)>,
    down: Vec<String>,
    state: State,
}

pub(crate) fn can_persist(disk: &mut impl Disk) -> bool {
    matches!(
        send(disk, &Request::ReadPersistence),
        Ok(Reply::Persistence { is_supported: true, .. })
    )
}

/// Each registration sets the persistence of the whole disk, and must not switch it off.
fn persists(disk: &mut impl Disk) -> bool {
    matches!(send(disk, &Request::ReadPersistence), Ok(Reply::Persistence { is_active: true, .. }))
}

/// Returns whether the path was registered. Counting the keys would be misled by those of earlier sessions.
fn renew(disk: &mut impl Disk, own: Key, stays: bool) -> Result<bool, Error> {
    let persistent = persists(disk);
    change(disk, &Request::Renew { own, stays, persistent })
}

impl<D: Disk> Paths<D> {
    /// # Errors
    /// If no path works.
    pub(crate) fn read(
        all: impl IntoIterator<Item = (String, Result<D, Error>)>,
    ) -> Result<Paths<D>, Error> {
        let mut working = Vec::new();
        let mut down = Vec::new();
        let mut state = Err(Error::Path("the disk has no paths".to_owned()));

        for (name, opened) in all {
            match opened.and_then(|mut disk| Ok((State::read(&mut disk)?, disk))) {
                Ok((found, disk)) => {
                    working.push((name, disk));
                    state = Ok(found);
                }
                Err(error) => {
                    down.push(name);
                    state = state.or(Err(error));
                }
            }
        }
        Ok(Paths { working, down, state: state? })
    }

    pub(crate) fn keys(&self) -> &[Key] {
        &self.state.keys
    }

    pub(crate) fn working(&self) -> impl Iterator<Item = &str> {
        self.working.iter().map(|(name, _)| name.as_str())
    }

    /// With `is_verified`, the working paths are known to be registered.
    pub(crate) fn condition(
        &mut self,
        own: Option<Key>,
        is_verified: bool,
    ) -> Result<Condition, Error> {
        let is_reserved = self.state.is_reserved()?;
        let Some(own) = own.filter(|own| self.state.keys.contains(own)) else {
            return Ok(if is_reserved { Condition::Excluded } else { Condition::Forgotten });
        };

        let mut missing = Vec::new();
        for (name, disk) in &mut self.working {
            if !is_verified && disk.registers_each_path() && !renew(disk, own, true)? {
                missing.push(name.clone());
            }
        }

        let registrations = self.state.keys.iter().filter(|key| **key == own).count();
        Ok(if !missing.is_empty() {
            Condition::PathsMissing(missing)
        } else if !is_reserved {
            Condition::Unreserved
        } else if !self.down.is_empty() && registrations < self.working.len() + self.down.len() {
            Condition::PathsDown(self.down.clone())
        } else {
            Condition::Sound
        })
    }

    /// Registers the working paths, as long as `is_in_time`.
    pub(crate) fn register(
        &mut self,
        own: Key,
        persistent: bool,
        is_in_time: impl Fn() -> bool,
    ) -> Result<(), Error> {
        let missing = match self.condition(Some(own), false)? {
            Condition::PathsMissing(names) => names,
            Condition::Forgotten => self.working().map(str::to_owned).collect(),
            _ => return Ok(()),
        };
        let (mut new, mut old): (Vec<_>, Vec<_>) =
            self.working.iter_mut().partition(|(name, _)| missing.contains(name));

        for (_, disk) in &mut new {
            let persistent = persistent || persists(disk);
            let state = State::read(disk)?;
            if state.is_reserved()? && !state.keys.contains(&own) {
                return Err(Error::Removed(own));
            }
            if !is_in_time() {
                return Err(Error::Contended);
            }
            change(disk, &Request::Register { key: own, former: None, persistent })?;
        }

        // The cluster fences no node during its repair, but an operator may.
        if let Some((_, earlier)) = old.first_mut()
            && !renew(earlier, own, true)?
        {
            for (_, disk) in &mut new {
                renew(disk, own, false)?;
            }
            return Err(Error::Removed(own));
        }
        Ok(())
    }

    /// Reserves the disk, unless that would lock out one of these keys.
    pub(crate) fn reserve(&mut self, own: Key, with_keys: &BTreeSet<u64>) -> Result<(), Error> {
        let has_all = with_keys.iter().all(|key| self.state.keys.contains(&Key(*key)));
        if has_all
            && self.state.reservation.is_none()
            && let Some((_, disk)) = self.working.first_mut()
        {
            change(disk, &Request::Reserve { own })?;
        }
        Ok(())
    }
}

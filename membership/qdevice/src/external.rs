//! Support for an external program, such as `corosync-qdevice`, that connects to the witness instead of the
//! daemon.
//!
//! The program registers under a name and periodically reports whether this node has the witness's vote
//! (votequorum_qdevice_poll(3)). The driver broadcasts the result of [`External::poll_vote`] to the other
//! members, as it does for a [`Client`](crate::client::Client).
//!
//! This crate's invariant does not hold for such votes: the program may detect too late that the witness has
//! declared it lost.

use std::collections::VecDeque;
use std::time::Duration;

use membership_base::Instant;

use crate::wire::RingId;

/// Quorum device settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Fingerprint of all device settings.
    pub identity: u64,
    /// Whether an external program connects to the witness instead of the daemon.
    pub is_external: bool,
    /// How long the program's vote stays valid.
    pub timeout: Duration,
    /// Timeout for the program's first vote in a new ring.
    pub sync_timeout: Duration,
}

/// Why a program's call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No quorum device is configured.
    NoDevice,
    /// The daemon connects to the witness itself.
    NotExternal,
    /// Another program is already registered.
    Taken,
    NotRegistered,
    /// The program is registered under another name.
    OtherName,
    /// The vote is for an earlier ring.
    OtherRing,
}

/// State machine for an external quorum device.
#[derive(Clone, Debug, Default)]
pub struct External {
    settings: Option<Settings>,
    /// Connection id and name of the registered program.
    program: Option<(u64, String)>,
    /// The ring id shown to programs.
    shown: RingId,
    /// The ring id that members use in votes. Differs from `shown` after the device was replaced.
    ring: Option<RingId>,
    /// The vote announced to the members in this ring.
    announced: Option<bool>,
    /// Deadline for the program's next poll.
    until: Option<Instant>,
    votes: VecDeque<(RingId, bool)>,
}

impl External {
    /// Applies a new configuration. If the device changed, [`External::renewed`] follows, and this returns
    /// the connection of a program that must be disconnected because it still uses the old device.
    pub fn configure(&mut self, settings: Option<Settings>) -> Option<u64> {
        if std::mem::replace(&mut self.settings, settings) == settings {
            return None;
        }
        (self.ring, self.announced, self.until) = (None, None, None);
        self.program.take().map(|(connection, _)| connection)
    }

    /// Sets the ring id that members use in votes. Only relevant after the device was replaced.
    pub fn renewed(&mut self, ring: RingId) {
        if self.ring.is_none() {
            self.ring = Some(ring);
            self.announce_vote(false);
        }
    }

    /// Handles a new ring that is announced to programs.
    pub fn new_ring(&mut self, now: Instant, ring: RingId) {
        (self.shown, self.ring, self.announced) = (ring, Some(ring), None);
        match self.settings.filter(|_| self.until.is_some()) {
            Some(settings) => self.until = Some(now + settings.sync_timeout),
            // Do not make the members wait for a program that is silent or absent.
            None => self.announce_vote(false),
        }
    }

    /// Registers a program.
    ///
    /// # Errors
    /// If no external device is configured or a program is already registered.
    pub fn register(&mut self, connection: u64, name: &str) -> Result<(), Refusal> {
        if !self.settings.ok_or(Refusal::NoDevice)?.is_external {
            return Err(Refusal::NotExternal);
        }
        if self.program.is_some() {
            return Err(Refusal::Taken);
        }
        self.program = Some((connection, name.to_owned()));
        Ok(())
    }

    /// Checks that a program is registered under this name.
    ///
    /// # Errors
    /// If no program is registered under this name.
    pub fn check(&self, name: &str) -> Result<(), Refusal> {
        let (_, known) = self.program.as_ref().ok_or(Refusal::NotRegistered)?;
        if known == name { Ok(()) } else { Err(Refusal::OtherName) }
    }

    /// Renames the registered program.
    ///
    /// # Errors
    /// If no program is registered under the old name.
    pub fn rename(&mut self, old: &str, new: String) -> Result<(), Refusal> {
        self.check(old)?;
        self.program = self.program.take().map(|(connection, _)| (connection, new));
        Ok(())
    }

    /// Records whether this node has the vote in a ring, as reported by the program.
    ///
    /// # Errors
    /// If the program is not registered or does not know the current ring yet.
    pub fn vote(
        &mut self,
        now: Instant,
        name: &str,
        ring: RingId,
        vote: bool,
    ) -> Result<(), Refusal> {
        self.check(name)?;
        if ring != self.shown {
            return Err(Refusal::OtherRing);
        }
        self.until = self.settings.map(|settings| now + settings.timeout);
        self.announce_vote(vote);
        Ok(())
    }

    /// Unregisters the program.
    ///
    /// # Errors
    /// If no program is registered under this name.
    pub fn unregister(&mut self, name: &str) -> Result<(), Refusal> {
        self.check(name)?;
        self.program = None;
        self.expire();
        Ok(())
    }

    /// Handles a closed connection. If it was the program's, the witness now reassigns its vote.
    pub fn disconnected(&mut self, connection: u64) {
        if self.program.take_if(|(own, _)| *own == connection).is_some() {
            self.expire();
        }
    }

    /// When to call [`External::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.until
    }

    /// Returns whether the program has just timed out.
    pub fn handle_timeout(&mut self, now: Instant) -> bool {
        let is_over = self.until.is_some_and(|at| at <= now);
        if is_over {
            self.expire();
        }
        is_over
    }

    /// The next vote to broadcast: a ring, and whether this node has the vote in it.
    pub fn poll_vote(&mut self) -> Option<(RingId, bool)> {
        self.votes.pop_front()
    }

    fn expire(&mut self) {
        self.until = None;
        self.announce_vote(false);
    }

    fn announce_vote(&mut self, vote: bool) {
        if let Some(ring) = self.ring
            && self.settings.is_some_and(|settings| settings.is_external)
            && self.announced.replace(vote) != Some(vote)
        {
            self.votes.push_back((ring, vote));
        }
    }
}

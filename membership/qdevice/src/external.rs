//! A program such as `corosync-qdevice` that connects to the witness instead of the daemon.
//!
//! It registers under a name, and says again and again whether this node has the witness's vote
//! (votequorum_qdevice_poll(3)). The driver passes on what [`External::poll_vote`] gives to the other
//! members, as it does for a [`Client`](crate::client::Client).
//!
//! The invariant of this crate does not hold for such votes: the program may notice too late that the
//! witness has given it up.

use std::collections::VecDeque;
use std::time::Duration;

use membership_base::Instant;

use crate::wire::RingId;

/// What the configuration says about the quorum device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Stands for all that is configured for it.
    pub identity: u64,
    /// Whether a program connects to the witness. Otherwise the daemon does.
    pub is_external: bool,
    /// How long what the program says is valid.
    pub timeout: Duration,
    /// How long it may take to say something about a new ring.
    pub sync_timeout: Duration,
}

/// Why a program's call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// No quorum device is configured.
    NoDevice,
    /// The daemon connects to the witness itself.
    NotExternal,
    /// A program is registered already.
    Taken,
    /// None is registered.
    NotRegistered,
    /// It is registered under another name.
    OtherName,
    /// The vote is for a ring that has ended.
    OtherRing,
}

/// The machine.
#[derive(Clone, Debug, Default)]
pub struct External {
    settings: Option<Settings>,
    /// The connection of the program that has registered, and the name.
    program: Option<(u64, String)>,
    /// The ring as programs know it.
    shown: RingId,
    /// The same as the members call it in votes, which is otherwise once the device was replaced.
    ring: Option<RingId>,
    /// What the members have been told in this ring.
    said: Option<bool>,
    /// When the program has been silent for too long.
    until: Option<Instant>,
    votes: VecDeque<(RingId, bool)>,
}

impl External {
    /// The members have adopted a configuration. If it has another device, [`External::renewed`] follows,
    /// and this returns the connection of a program that has to end: it still uses the former one.
    pub fn configure(&mut self, settings: Option<Settings>) -> Option<u64> {
        if std::mem::replace(&mut self.settings, settings) == settings {
            return None;
        }
        (self.ring, self.said, self.until) = (None, None, None);
        self.program.take().map(|(connection, _)| connection)
    }

    /// What the members call the ring in votes. It is of interest only after the device was replaced.
    pub fn renewed(&mut self, ring: RingId) {
        if self.ring.is_none() {
            self.ring = Some(ring);
            self.say(false);
        }
    }

    /// There is a new ring, of which programs are told.
    pub fn new_ring(&mut self, now: Instant, ring: RingId) {
        (self.shown, self.ring, self.said) = (ring, Some(ring), None);
        match self.settings.filter(|_| self.until.is_some()) {
            Some(settings) => self.until = Some(now + settings.sync_timeout),
            // Nobody has to wait for a program that is silent, or not there.
            None => self.say(false),
        }
    }

    /// A program registers.
    ///
    /// # Errors
    /// If it may not.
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
    /// If none is.
    pub fn check(&self, name: &str) -> Result<(), Refusal> {
        let (_, known) = self.program.as_ref().ok_or(Refusal::NotRegistered)?;
        if known == name { Ok(()) } else { Err(Refusal::OtherName) }
    }

    /// The program gets another name.
    ///
    /// # Errors
    /// If none is registered under the old one.
    pub fn rename(&mut self, old: &str, new: String) -> Result<(), Refusal> {
        self.check(old)?;
        self.program = self.program.take().map(|(connection, _)| (connection, new));
        Ok(())
    }

    /// The program says whether this node has the vote in a ring.
    ///
    /// # Errors
    /// If it is not registered, or has not been told of the present ring yet.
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
        self.say(vote);
        Ok(())
    }

    /// The program is to be registered no longer.
    ///
    /// # Errors
    /// If none is registered under this name.
    pub fn unregister(&mut self, name: &str) -> Result<(), Refusal> {
        self.check(name)?;
        self.program = None;
        self.expire();
        Ok(())
    }

    /// A connection has ended. If it was that of the program, the witness gives its vote to others now.
    pub fn disconnected(&mut self, connection: u64) {
        if self.program.take_if(|(own, _)| *own == connection).is_some() {
            self.expire();
        }
    }

    /// When to call [`External::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        self.until
    }

    /// Returns whether the program has just been silent for too long.
    pub fn handle_timeout(&mut self, now: Instant) -> bool {
        let is_over = self.until.is_some_and(|at| at <= now);
        if is_over {
            self.expire();
        }
        is_over
    }

    /// What to tell all members next: a ring, and whether this node has the vote in it.
    pub fn poll_vote(&mut self) -> Option<(RingId, bool)> {
        self.votes.pop_front()
    }

    fn expire(&mut self) {
        self.until = None;
        self.say(false);
    }

    fn say(&mut self, vote: bool) {
        if let Some(ring) = self.ring
            && self.settings.is_some_and(|settings| settings.is_external)
            && self.said.replace(vote) != Some(vote)
        {
            self.votes.push_back((ring, vote));
        }
    }
}

//! Replacing the cluster's key while the ring is running.
//!
//! Every member accepts the new key before any member uses it. For a short time after that the
//! former key is still accepted, because the members change at slightly different moments.

use std::time::Duration;

use bytes::BytesMut;
use membership_base::Instant;

use super::Totem;
use crate::seal::{self, Header, Keyring, Opened, Reject};

/// How long the former key is accepted: far longer than a message is on its way.
const FORMER_TIME: Duration = Duration::from_secs(10);

/// A step of the change.
#[derive(Clone, PartialEq, Eq)]
pub enum KeyChange {
    /// Accept this key as well: the content of the new key file.
    Accept(Vec<u8>),
    /// All members accept the key: use it.
    Use,
    /// The membership changed before this node knew whether the others use the key. Use it as soon
    /// as one of them does.
    Follow,
    /// The key is not used.
    Forget,
}

impl std::fmt::Debug for KeyChange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            KeyChange::Accept(_) => "Accept",
            KeyChange::Use => "Use",
            KeyChange::Follow => "Follow",
            KeyChange::Forget => "Forget",
        })
    }
}

/// The key that is accepted beside the one in use.
pub(super) struct Spare {
    keyring: Keyring,
    role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It will be used once all members accept it.
    Next,
    /// Others may use it already.
    InDoubt,
    /// It was used until now; accepted up to this moment.
    Former(Instant),
}

impl Totem {
    pub(super) fn change_key(&mut self, change: KeyChange) {
        match change {
            KeyChange::Accept(key) => {
                let keyring = Keyring::new(&self.settings.cluster_name, Some(&key));
                self.spare = Some(Spare { keyring, role: Role::Next });
            }
            KeyChange::Use => self.use_spare(),
            KeyChange::Follow => {
                if let Some(spare) = self.spare.as_mut().filter(|s| s.role == Role::Next) {
                    spare.role = Role::InDoubt;
                }
            }
            KeyChange::Forget => self.spare = None,
        }
    }

    fn use_spare(&mut self) {
        let Some(spare) = self.spare.take() else { return };
        let former = std::mem::replace(&mut self.keyring, spare.keyring);
        let role = Role::Former(self.now + FORMER_TIME);
        self.spare = Some(Spare { keyring: former, role });
        self.sealer.replace_key(&self.keyring);
        let openers = self.peers.values_mut().filter_map(|peer| peer.opener.as_mut());
        openers.for_each(seal::Opener::forget_key);
    }

    /// Whether a second key is accepted.
    pub(super) fn has_spare(&mut self) -> bool {
        let outdated = |s: &mut Spare| matches!(s.role, Role::Former(until) if until <= self.now);
        self.spare.take_if(outdated);
        self.spare.is_some()
    }

    /// Opens a datagram for which the key in use does not fit.
    pub(super) fn open_with_spare(
        &mut self,
        header: &Header,
        link: u8,
        bytes: BytesMut,
    ) -> Result<Opened, Reject> {
        let spare = self.spare.as_ref().ok_or(Reject::Key)?;
        let peer = self.peers.get_mut(&header.sender).ok_or(Reject::Sender)?;
        let place = (self.me, link);
        let opened = seal::open_with_other(&spare.keyring, &mut peer.opener, header, place, bytes)?;
        if spare.role == Role::InDoubt && opened.proven {
            self.use_spare();
        }
        Ok(opened)
    }
}

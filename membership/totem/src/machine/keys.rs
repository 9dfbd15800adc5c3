//! Key rotation on a running ring.
//!
//! Every member accepts the new key before any member uses it. The old key is still accepted for a short
//! grace period, because members switch at slightly different times.

use std::time::Duration;

use bytes::BytesMut;
use membership_base::Instant;

use super::Totem;
use crate::seal::{self, Header, Keyring, Opened, Reject};

/// Grace period for the old key; far longer than any datagram is in flight.
const FORMER_TIME: Duration = Duration::from_secs(10);

/// A step of the key rotation.
#[derive(Clone, PartialEq, Eq)]
pub enum KeyChange {
    /// Also accept this key (the contents of the new key file).
    Accept(Vec<u8>),
    /// Start using the new key; all members accept it.
    Use,
    /// The membership changed before this node learned whether the others switched. Switch as soon as one of
    /// them uses the new key.
    Follow,
    /// Discard the new key.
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

/// The key accepted in addition to the current one.
pub(super) struct Spare {
    keyring: Keyring,
    role: Role,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// Will be used once all members accept it.
    Next,
    /// Other members may already use it.
    InDoubt,
    /// The previous key, accepted until this time.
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

    /// Opens a datagram that the current key failed to decrypt.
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

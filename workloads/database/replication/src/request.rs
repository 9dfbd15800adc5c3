//! An operator's requests to one member.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Request {
    /// Become the primary in place of the running one.
    Switchover,
    /// Replace the data with a new copy.
    Rebuild,
    /// Restart the server in its current role.
    Restart,
    /// Become the primary even if acknowledged commits are lost.
    AcceptDataLoss,
    /// Carry out the [`RestoreOrder`] that comes with it.
    Restore,
    /// Return to the former data, unless the restore has taken effect.
    CancelRestore,
    /// Delete the data that restores and rebuilds have moved aside.
    Discard,
    /// Undo the adoption.
    HandBack,
    /// Have the server read its files again, such as a renewed certificate.
    Reload,
}

impl Request {
    const ALL: [Request; 9] = [
        Request::Switchover,
        Request::Rebuild,
        Request::Restart,
        Request::AcceptDataLoss,
        Request::Restore,
        Request::CancelRestore,
        Request::Discard,
        Request::HandBack,
        Request::Reload,
    ];

    /// The attribute value.
    pub fn name(self) -> &'static str {
        match self {
            Request::Switchover => "switchover",
            Request::Rebuild => "rebuild",
            Request::Restart => "restart",
            Request::AcceptDataLoss => "accept-data-loss",
            Request::Restore => "restore",
            Request::CancelRestore => "cancel-restore",
            Request::Discard => "discard",
            Request::HandBack => "hand-back",
            Request::Reload => "reload",
        }
    }
}

impl FromStr for Request {
    type Err = ();

    fn from_str(text: &str) -> Result<Request, ()> {
        Request::ALL.into_iter().find(|known| known.name() == text).ok_or(())
    }
}

/// Does not implement `Debug`, because the command may contain a password.
#[derive(Clone, Serialize, Deserialize)]
pub struct RestoreOrder {
    /// Differs from that of all earlier restores.
    pub id: u64,
    /// A shell command that fills `$PGDATA`.
    pub command: String,
}

impl RestoreOrder {
    /// The value of the attribute [`names::restore_order`](crate::names::restore_order).
    pub fn encode(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The inverse of [`RestoreOrder::encode`].
    pub fn decode(text: &str) -> Option<RestoreOrder> {
        serde_json::from_str(text).ok()
    }
}

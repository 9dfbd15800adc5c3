//! The ring driver: sockets, a dedicated real-time thread, and timers.
//!
//! [`Transport::start`] runs the `membership-totem` and `membership-quorum` state machines on a dedicated
//! thread, so the rest of the process cannot delay the token. Events are reported through one callback on
//! that thread, which must hand them off without blocking. Requests go through [`Transport`], which is cheap
//! to clone and never blocks (except [`Transport::status`], which waits for the thread's reply).

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]

mod address;
mod address_faults;
mod conf_files;
mod driver;
mod handle;
mod icmp;
mod keyfile;
mod liveness;
mod mailbox;
mod realtime;
mod shared;
mod socket;
mod state;

pub use address::{AddressError, find_local, find_resolved_local};
pub use address_faults::{AddressFault, address_faults};
pub use conf_files::saved_edits;
pub use driver::{detection, rules};
pub use handle::{Membership, SubmitError, Transport, begin_incarnation};
pub use keyfile::{Key, KeyError, keygen, load_key};
pub use liveness::Pulse;
pub use membership_totem::{Fault, Guarantee, Liveness, Phase, Reason, Reject, RingId};
pub use realtime::raise_priority;
pub use shared::{
    Event, LinkStatus, Options, Reload, ReloadAnswer, ReloadError, SilenceLimit, StartError, Status,
};
pub use socket::unread_bytes;
pub use state::last_incarnation;

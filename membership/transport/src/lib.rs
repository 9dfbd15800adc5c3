//! The driver of the ring: sockets, its own real-time thread, timers.
//!
//! [`Transport::start`] runs the machines of `membership-totem` and `membership-quorum` on a thread
//! of their own, so that nothing in the rest of the process can delay the token. Events are
//! reported through one callback, called on that thread: it must hand them over and return
//! immediately. Requests are made through [`Transport`], which is cheap to clone and never blocks
//! (except [`Transport::status`], which waits for the thread's answer).

mod address;
mod answers;
mod driver;
mod handle;
mod keyfile;
mod mail;
mod pulse;
mod realtime;
mod shared;
mod socket;
mod state;

pub use address::{AddressError, find_local};
pub use driver::rules;
pub use handle::{Membership, SubmitError, Transport, begin_incarnation};
pub use keyfile::{Key, KeyError, keygen, load_key};
pub use membership_totem::{Guarantee, Liveness, Phase, Reason, RingId};
pub use pulse::Pulse;
pub use shared::{Event, LinkStatus, Options, Reload, SilenceLimit, StartError, Status};
pub use socket::unread_bytes;

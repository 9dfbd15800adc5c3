//! The Totem single-ring protocol as a pure state machine: frames, sealing, ring, recovery, links.
//!
//! It provides extended virtual synchrony (Amir, Moser, Melliar-Smith, Agarwal and Ciarfella, "The Totem
//! Single-Ring Ordering and Membership Protocol", 1995):
//!
//! 1. All members of a ring deliver the same messages in the same order.
//! 2. Members that move from one view to the next together have delivered the same messages before the
//!    change; [`RingView::transitional_members`] lists them.
//! 3. An accepted local message is delivered locally exactly once, unless the node stops first.
//! 4. A message sent with [`Guarantee::Safe`] is delivered in a view only after every member of that view has
//!    received it. If that cannot be established, it is delivered in a transitional view, which contains only
//!    the transitional members.
//!
//! The phases are *gather* (exchange join messages until all agree on the members), *commit* (a token
//! circulates twice and collects each member's old ring state), *recovery* (messages that some members of an
//! old ring missed are retransmitted on the new one) and *operational*.
//!
//! Unlike in the paper, node failures are detected by heartbeats instead of token loss. A silent peer is
//! suspected by its [`neighbours`], then probed by all members, and evicted only if it stays silent. A peer
//! counts as connected only if it reports that it receives our traffic. The token timeout remains as an upper
//! bound.
//!
//! [`Totem`] follows the state machine contract: one input, then [`Totem::poll_effect`] until `None`, then
//! [`Totem::poll_timeout`].

#![forbid(unsafe_code)]

mod arena;
mod digest;
mod link_watch;
mod machine;
mod neighbours;
mod notice;
mod outbox;
mod seal;
mod settings;
mod store;
mod wire;

pub use membership_base::Guarantee;

pub use link_watch::{BadLinks, LinkWatch};
pub use machine::{
    Configuration, Effect, Fault, Input, KeyChange, LinkStatus, Liveness, PeerStatus, Reason,
    RingView, Status, Totem,
};
pub use neighbours::{NEIGHBOURS, neighbours};
pub use notice::{NoticeKey, notice_key};
pub use seal::Reject;
pub use settings::{LinkMode, NodeLinks, Settings, Timing};
pub use wire::{Phase, RingId, WireError};

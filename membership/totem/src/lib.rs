//! The Totem single-ring protocol as a pure machine: frames, sealing, ring, recovery, links.
//!
//! Its guarantees to the layer above (extended virtual synchrony, after Amir, Moser, Melliar-Smith,
//! Agarwal and Ciarfella, "The Totem Single-Ring Ordering and Membership Protocol", 1995):
//!
//! 1. All members of a ring deliver the same messages in the same order.
//! 2. Members that go together from one view to the next have delivered the same messages before
//!    the change; [`RingView::transitional_members`] names them.
//! 3. A message that was accepted from the local node is delivered to it exactly once, unless the
//!    node ends first.
//! 4. A message sent with [`Guarantee::Safe`] is delivered in a view only when every member of that
//!    view has received it; if that cannot be known, a transitional view, which has only the
//!    members that came along, is announced before it is delivered.
//!
//! The phases: *gather* (join messages until all agree on the members), *commit* (a token goes
//! round twice and collects what each member knows of its old ring), *recovery* (what some members
//! of an old ring missed is sent again on the new one), *operational*.
//!
//! Unlike in the paper, the loss of a node is detected by heartbeats and not by waiting for the
//! token: a silent peer is suspected by its [`neighbours`], then probed by all, and left out only if
//! it stays silent. A peer
//! counts as connected only if it reports that it hears us. The loss of the token remains as the
//! upper bound.
//!
//! [`Totem`] follows the machine contract: one input, then [`Totem::poll_effect`] until `None`,
//! then [`Totem::poll_timeout`].

#![forbid(unsafe_code)]

mod arena;
mod digest;
mod machine;
mod neighbours;
mod outbox;
mod seal;
mod settings;
mod store;
mod wire;

pub use membership_base::Guarantee;

pub use machine::{
    Configuration, Effect, Input, KeyChange, LinkStatus, Liveness, PeerStatus, Reason, RingView,
    Status, Totem,
};
pub use neighbours::{NEIGHBOURS, neighbours};
pub use seal::Reject;
pub use settings::{LinkMode, NodeLinks, Settings, Timing};
pub use wire::{Phase, RingId, WireError};

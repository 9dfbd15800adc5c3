//! File access for all programs: bounded reads of user-written files, [durable] and [volatile] writes,
//! the [format versions](mod@format) of stored data, and the kernel's lists of [processes], [mounts] and [sockets].
//! A passing [shortage] of processes or descriptors can be waited out, and a full `/run` can [overflow].

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![forbid(unsafe_code)]

pub mod bounded;
pub mod durable;
pub mod format;
pub mod mounts;
pub mod overflow;
pub mod processes;
mod reading;
pub mod shortage;
pub mod sockets;
pub mod volatile;

pub use reading::*;

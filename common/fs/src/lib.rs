//! File access for all programs: bounded reads of user-written files, [durable] and [volatile] writes, and
//! the [format versions](mod@format) of stored data.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![forbid(unsafe_code)]

pub mod bounded;
pub mod durable;
pub mod format;
mod reading;
pub mod volatile;

pub use reading::*;

//! File access for all programs: bounded reads of user-written files, [durable] and [volatile] writes, and
//! the [format versions](mod@format) of stored data.

#![forbid(unsafe_code)]

pub mod bounded;
pub mod durable;
pub mod format;
mod reading;
pub mod volatile;

pub use reading::*;

//! Code that several test modules share.

pub(crate) mod plan;
pub(crate) mod random;
pub(crate) mod small;

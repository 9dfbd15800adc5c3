//! The last step: writes the planned services as bundles, addresses, constraints and secrets.

pub(crate) mod bundle;
mod health;
mod payload;

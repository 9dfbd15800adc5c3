//! The integration tests of this crate. They are one program, because each program takes time to link.

mod client;
mod cluster;
mod decision;
mod external;
mod server;
mod wire;

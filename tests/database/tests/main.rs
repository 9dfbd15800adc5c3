//! The integration tests of this crate. They are one program, because each program takes time to link.

mod abandoned;
mod adoption;
mod model;
mod random;
mod restores;
mod routine;
mod scenarios;
mod sites;
mod stalls;

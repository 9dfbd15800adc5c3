//! A simulation of three hosts with one server, and what has to hold in it.

mod answering;
mod copying;
mod world;

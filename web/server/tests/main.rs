//! The integration tests of this crate. They are one program, because each program takes time to link.

mod addresses;
mod stored;
mod write_path;

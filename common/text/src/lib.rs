//! Text from users: [`decode()`] turns the bytes of a file into text, [`lookalike()`] names characters that
//! were pasted from a document, [`escaped`] makes text safe for terminals and logs, and [`command!`] for shells.

#![forbid(unsafe_code)]

mod command_line;
mod decode;
pub mod environment;
mod error;
mod escape;
pub mod format;
mod lookalike;
pub mod words;
mod xml;

pub use command_line::{CommandLine, for_shell};
pub use decode::{decode, encode_like};
pub use error::DecodeError;
pub use escape::{escaped, shortened, single_line};
pub use lookalike::{Lookalike, lookalike};
pub use xml::without_doctype;

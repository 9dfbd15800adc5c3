//! Messages between tools on a remote node and the cluster's services, in the XML format of Pacemaker's
//! daemons. They are carried in [`Proxied`](crate::message::Proxied) messages.
//!
//! Only the subset that tools and agents need is supported, in both directions: our cluster serves
//! Pacemaker's tools, and a remote node of a Pacemaker cluster sends requests on behalf of our tools.

pub mod attributes;
pub mod cib;
pub mod controller;
pub mod fencer;
pub mod own;

use cib_xml::{Doc, Node};

use crate::message::{number_or_0, set};

/// Request flag: the tool waits for a response.
pub const WANTS_RESPONSE: u32 = 0x200;
/// Request flag, set on all proxied requests: the response may arrive as an event.
pub const IS_PROXIED: u32 = 0x100;

/// The exit status for a result that is not known yet.
const INDETERMINATE: i32 = 112;

/// Builds the acknowledgement for a request that has no other reply. `status` is a tool exit status.
pub fn acknowledgement(status: i32) -> Doc {
    let mut doc = Doc::new(if status == 0 { "ack" } else { "nack" });
    let root = doc.root_id();
    set(&mut doc, root, "status", status);
    doc
}

/// The status of an acknowledgement; `None` for any other message.
pub fn acknowledged(message: Node<'_>) -> Option<i32> {
    let status = || number_or_0(message, "status").unwrap_or_default();
    match message.name() {
        // The attribute manager has yet to notify its peers.
        "ack" if status() == INDETERMINATE => Some(0),
        "ack" => Some(status()),
        "nack" => Some(if status() == 0 { 1 } else { status() }),
        _ => None,
    }
}

#[cfg(test)]
mod tests;

//! The notice that tells a node that the cluster has abandoned it.
//!
//! It is not a sealed frame, because the cluster may have replaced its key since, and the sender may be a node that
//! the receiver has never heard of. Instead, the cluster keeps a [`NoticeKey`] for each abandoned node, which that node
//! derives from the cluster key that it has. A notice is valid for one start of its receiver, so it cannot be replayed.

use membership_base::NodeId;
use ring::hmac;

use crate::seal::{Header, Keyring};

/// The first byte of a notice. No layout of sealed datagrams has it, so earlier releases reject a notice as malformed.
const KIND: u8 = 0x80;

/// Authenticates notices to one node, and is of no other use.
pub type NoticeKey = [u8; 16];

/// The key for notices to a node that has this cluster key.
pub fn notice_key(cluster_name: &str, cluster_key: Option<&[u8]>, node: NodeId) -> NoticeKey {
    Keyring::new(cluster_name, cluster_key).notice_key(node)
}

fn subject(node: NodeId, salt: u64) -> Vec<u8> {
    [&node.0.to_le_bytes()[..], &salt.to_le_bytes()].concat()
}

/// The reply to a datagram with this header. It is shorter than any datagram, so it cannot amplify forged traffic.
pub(crate) fn write(key: &NoticeKey, header: &Header) -> Vec<u8> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let tag = hmac::sign(&key, &subject(header.sender, header.salt));
    [&[KIND][..], tag.as_ref()].concat()
}

/// Whether a datagram is a notice for this start of the node.
pub(crate) fn is_for(keyring: &Keyring, node: NodeId, salt: u64, datagram: &[u8]) -> bool {
    let Some(tag) = datagram.strip_prefix(&[KIND]) else { return false };
    let key = hmac::Key::new(hmac::HMAC_SHA256, &keyring.notice_key(node));
    hmac::verify(&key, &subject(node, salt), tag).is_ok()
}

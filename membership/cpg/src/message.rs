//! Process group messages sent over the ring.

use membership_base::NodeId;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// Maximum group name length in bytes (`CPG_MAX_NAME_LENGTH`).
const NAME_MAX: usize = 128;

/// A group name: up to 128 arbitrary bytes. Serialized in bulk because every client message contains one.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "ByteBuf")]
pub struct Name(#[serde(with = "serde_bytes")] Vec<u8>);

impl Name {
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }
}

impl TryFrom<Vec<u8>> for Name {
    type Error = &'static str;

    fn try_from(bytes: Vec<u8>) -> Result<Name, &'static str> {
        if bytes.len() > NAME_MAX {
            Err("the name is longer than 128 bytes")
        } else {
            Ok(Name(bytes))
        }
    }
}

impl TryFrom<ByteBuf> for Name {
    type Error = &'static str;

    fn try_from(bytes: ByteBuf) -> Result<Name, &'static str> {
        Name::try_from(bytes.into_vec())
    }
}

/// A message between the members of a ring.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// A client message. The opaque payload follows this header.
    Data { group: Name, pid: u32 },
    /// A process joins a group.
    Join { group: Name, pid: u32 },
    /// A process leaves its group.
    Leave {
        group: Name,
        pid: u32,
        /// The process exited without leaving.
        died: bool,
    },
    /// The sender's process list at the start of a ring.
    Processes {
        /// Ring sequence number.
        ring: u64,
        /// The groups and their members on this node.
        all: Vec<(Name, u32)>,
        /// See [`Message::Slow`].
        slow: bool,
    },
    /// Flow control: whether a client on the sending node is lagging, so all senders must pause.
    Slow(bool),
    /// A client asks the daemon on `node` to terminate.
    End { node: NodeId, reason: String },
}

impl Message {
    pub(crate) fn encode(&self) -> Vec<u8> {
        self.encode_with(&[])
    }

    /// Encodes the message, followed by the payload `text`.
    pub(crate) fn encode_with(&self, text: &[u8]) -> Vec<u8> {
        let head = Vec::with_capacity(NAME_MAX + 16 + text.len());
        let mut bytes = postcard::to_extend(self, head).expect("messages are always serializable");
        bytes.extend_from_slice(text);
        bytes
    }

    /// Decodes a message and returns the offset of the payload after it.
    pub(crate) fn decode(bytes: &[u8]) -> Option<(Message, usize)> {
        let (message, text) = postcard::take_from_bytes(bytes).ok()?;
        Some((message, bytes.len() - text.len()))
    }
}

/// Whether this is a client message. Such a message may be dropped if the receiving client is also
/// disconnected; dropping any other would corrupt the node's group state.
pub fn is_data(bytes: &[u8]) -> bool {
    bytes.first() == Some(&0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identifies_client_data_messages() {
        let group = Name::try_from(b"g".to_vec()).unwrap();
        let data = Message::Data { group: group.clone(), pid: 7 }.encode_with(b"text");
        assert!(is_data(&data));
        let (message, start) = Message::decode(&data).unwrap();
        assert_eq!(
            (message, &data[start..]),
            (Message::Data { group: group.clone(), pid: 7 }, &b"text"[..])
        );
        assert!(!is_data(&Message::Join { group, pid: 7 }.encode()));
    }

    #[test]
    fn rejects_overlong_group_names() {
        assert!(Name::try_from(vec![0; 128]).is_ok() && Name::try_from(vec![0; 129]).is_err());
    }
}

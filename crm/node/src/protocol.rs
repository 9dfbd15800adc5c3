//! Versioned encoding of the messages between nodes.
//!
//! Each message is prefixed with the first protocol version that supports it, so a member can tell whether
//! all members of the view can decode it. If not, all members ignore it: it was sent in an earlier view, and
//! an older node has joined since.

use membership_base::Guarantee;
use postcard::Error;

use crate::Message;

impl Message {
    /// The first protocol version that supports this message, including its contents. It is part of the
    /// encoding, so it never changes.
    fn since(&self) -> u8 {
        match self {
            Message::Cib(message) => message.since(),
            Message::Fencer(message) => message.since(),
            Message::Readiness(message) => message.since(),
            Message::Barrier(_) | Message::Ping(_) | Message::Incident(_) => 12,
            Message::Survey | Message::Controller(crm_controller::Message::Watchdogs(_)) => 14,
            Message::Controller(
                crm_controller::Message::Precedence { .. }
                | crm_controller::Message::PrecedenceSeen { .. }
                | crm_controller::Message::Disks(_)
                | crm_controller::Message::Migrations(_),
            )
            | Message::ExpireWatchdog { .. } => 15,
            Message::Requested(_) | Message::Stakes(_) => 16,
            Message::Drill(crm_api::drill::Order::Found(_))
            | Message::Servers(_)
            | Message::Paths(_) => 18,
            Message::Inquiry(_) | Message::Clock(_) | Message::Drill(_) => 17,
            _ => 10,
        }
    }

    /// Whether plans and replies to tools must wait until this message is delivered back to its sender.
    pub(crate) fn is_awaited(&self) -> bool {
        if let Message::Fencer(message) = self {
            return !message.is_optional();
        }
        !matches!(
            self,
            Message::History(_)
                | Message::Requested(_)
                | Message::VotesOnly { .. }
                | Message::Incident(_)
                | Message::Barrier(_)
                | Message::Ping(_)
                | Message::Stakes(_)
                | Message::Inquiry(_)
                | Message::Clock(_)
                | Message::Servers(_)
                | Message::Paths(_)
                | Message::Readiness(
                    crm_readiness::Message::Update { .. }
                        | crm_readiness::Message::Starts(_)
                        | crm_readiness::Message::Records(_)
                )
        )
    }

    pub(crate) fn guarantee(&self) -> Guarantee {
        match self {
            Message::Controller(message) => message.guarantee(),
            _ => Guarantee::Agreed,
        }
    }

    pub(crate) fn encode(&self) -> Result<Vec<u8>, Error> {
        postcard::to_extend(self, vec![self.since()])
    }

    /// Returns the message's minimum protocol version and the decoded message.
    pub(crate) fn decode(bytes: &[u8]) -> (u8, Result<Message, Error>) {
        match bytes.split_first() {
            Some((since, message)) => (*since, postcard::from_bytes(message)),
            None => (0, Err(Error::DeserializeUnexpectedEnd)),
        }
    }
}

#[cfg(test)]
mod tests {
    use membership_base::PROTOCOL;

    use super::*;

    #[test]
    fn messages_are_encoded_as_in_earlier_releases() {
        let all: Vec<(String, Vec<u8>)> = tests_wire::messages::<Message>()
            .into_iter()
            .map(|(name, bytes)| {
                let message: Message = postcard::from_bytes(&bytes).unwrap();
                (name, message.encode().unwrap())
            })
            .collect();
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire.txt");
        let added = tests_wire::check(file, PROTOCOL.highest, &all);
        for (name, bytes) in &all {
            assert_eq!(bytes[0], added[name], "`Message::since` is wrong for {name}");
        }
    }
}

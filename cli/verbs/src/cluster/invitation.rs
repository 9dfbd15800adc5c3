//! Invites new nodes: prints the token, and waits for their connections.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use admin_bootstrap::invitation::{Channel, Invitation, TokenUses};
use anyhow::Context;
use clap::Args;

use crate::session::Session;

/// TCP port on which new nodes fetch their files. The ring uses the same UDP port.
pub(super) const PORT: u16 = 5405;

/// Options for serving the files to a new node.
#[derive(Args)]
pub(super) struct InvitationOptions {
    /// Token lifetime in minutes
    #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=1440))]
    expires: u64,
    /// Local TCP port that the new node connects to
    #[arg(long = "port", default_value_t = PORT)]
    port: u16,
}

impl InvitationOptions {
    /// Prints a token, and waits until the new node has connected with it.
    pub(super) fn wait(&self, session: &mut Session, name: &str) -> anyhow::Result<Channel> {
        let invitation = open(session, self.port, TokenUses::One)?;
        let minutes = self.expires;
        match session.json {
            true => print_token(&invitation, &[name], minutes),
            false => outln!(
                "On {name}, run 'systole cluster join' and enter this token within {minutes} minutes:\n  {}",
                invitation.token
            ),
        }
        let until = Instant::now() + Duration::from_secs(60 * minutes);
        let expired = "the token has expired, and nothing was changed; run the command again";
        Ok(invitation.wait(until).context(expired)?.0)
    }
}

/// Listens at this node's address on the first link, where new nodes can reach it.
pub(super) fn open(
    session: &mut Session,
    port: u16,
    uses: TokenUses,
) -> anyhow::Result<Invitation> {
    let ring = session.membership()?;
    let link = ring.links.first().context(
        "Corosync manages this node's links, so there is no known address for a token: copy the key to the \
         new node manually, with scp",
    )?;
    let address = link.1.parse().with_context(|| format!("'{}' is not an address", link.1))?;
    Invitation::open(SocketAddr::new(address, port), uses)
}

/// Prints the token and the names of the new nodes as one line of JSON.
pub(super) fn print_token(invitation: &Invitation, nodes: &[&str], minutes: u64) {
    let token = invitation.token.to_string();
    outln!("{}", serde_json::json!({ "token": token, "nodes": nodes, "minutes": minutes }));
}

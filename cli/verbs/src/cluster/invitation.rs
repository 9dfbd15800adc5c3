//! Invites new nodes: prints the token, and waits for their connections.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use admin_bootstrap::invitation::{Channel, Invitation, TokenUses};
use anyhow::Context;
use clap::Args;

use crate::note;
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
                "On {name}, run 'systole cluster join --start' and enter this token within {minutes} minutes:\n  {}",
                invitation.token
            ),
        }
        self.accept(&invitation)
    }

    /// Like [`InvitationOptions::wait`], but enters the token over ssh.
    pub(super) fn log_in(&self, session: &mut Session, host: &str) -> anyhow::Result<Channel> {
        let invitation = open(session, self.port, TokenUses::One)?;
        let (hosts, token, json) =
            (vec![host.to_owned()], invitation.token.to_string(), session.json);
        std::thread::spawn(move || log_in(hosts, "systole cluster join --start", &token, json));
        self.accept(&invitation)
    }

    fn accept(&self, invitation: &Invitation) -> anyhow::Result<Channel> {
        let until = Instant::now() + Duration::from_secs(60 * self.expires);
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

/// Runs a command with the token on these hosts, sequentially because each may prompt for a password.
pub(super) fn log_in(hosts: Vec<String>, command: &str, token: &str, json: bool) {
    // Remote output appears locally, but must not be mistaken for this command's result.
    let quiet = if json { " --json" } else { "" };
    let command = format!("{command}{quiet}");
    for host in hosts {
        progress!(json, "Logging in to {host}.");
        let out = if json { Stdio::null() } else { Stdio::inherit() };
        let mut ssh = Command::new("ssh");
        let ssh = ssh.args(["--", &host, &command]).stdin(Stdio::piped()).stdout(out).spawn();
        let done = ssh.and_then(|mut ssh| {
            if let Some(mut stdin) = ssh.stdin.take() {
                writeln!(stdin, "{token}")?;
            }
            ssh.wait()
        });
        if !done.is_ok_and(|status| status.success()) {
            let text = format!(
                "{host} could not be set up with ssh. Run '{command}' there as root, with the token\n  \
                 {token}"
            );
            match json {
                true => note(json, &text),
                false => errln!("{text}"),
            }
        }
    }
}

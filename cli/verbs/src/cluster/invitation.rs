//! Invites new nodes: prints the token, and waits for their connections.

use std::io::Write;
use std::net::SocketAddr;
use std::process::{ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use admin_base::ssh::{Login, Options};
use admin_bootstrap::firewall::{self, Port};
use admin_bootstrap::host::Host;
use admin_bootstrap::invitation::{Channel, Invitation, TokenUses};
use anyhow::{Context, bail};
use clap::Args;

use crate::note;
use crate::session::Session;

/// TCP port on which new nodes fetch their files. The ring uses the same UDP port.
pub(super) const PORT: u16 = 5405;
const POLL_INTERVAL: Duration = Duration::from_millis(250);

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
        self.invite(session, name)?.wait()
    }

    /// Prints a token.
    pub(super) fn invite(&self, session: &mut Session, name: &str) -> anyhow::Result<Invited> {
        let invitation = open(session, self.port, TokenUses::One)?;
        let minutes = self.expires;
        match session.json {
            true => print_token(&invitation, &[name], minutes),
            false => outln!(
                "On {name}, run 'systole cluster join --start' and enter this token within {minutes} minutes:\n  {}",
                invitation.token
            ),
        }
        Ok(Invited { invitation, until: self.expiry() })
    }

    /// Like [`InvitationOptions::wait`], but enters the token over ssh.
    pub(super) fn log_in(&self, session: &mut Session, host: &str) -> anyhow::Result<Channel> {
        let invitation = open(session, self.port, TokenUses::One)?;
        let logins = Logins::start(
            vec![host.to_owned()],
            "systole cluster join --start",
            &invitation,
            session.json,
        );
        Invited { invitation, until: self.expiry() }.accept(&logins)
    }

    fn expiry(&self) -> Instant {
        Instant::now() + Duration::from_secs(60 * self.expires)
    }
}

/// A token that has been handed out.
pub(super) struct Invited {
    invitation: Invitation,
    until: Instant,
}

impl Invited {
    /// Waits until a host has connected with the token.
    pub(super) fn wait(&self) -> anyhow::Result<Channel> {
        self.accept(&Logins::none())
    }

    /// See [`Invitation::renew`]. The token expires as before.
    pub(super) fn renew(&self) {
        self.invitation.renew();
    }

    fn accept(&self, logins: &Logins) -> anyhow::Result<Channel> {
        let (channel, _) = logins
            .wait(&self.invitation, self.until)?
            .context("the token has expired, and nothing was changed; run the command again")?;
        Ok(channel)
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

/// The commands that ssh runs on new hosts.
pub(super) struct Logins {
    failures: Receiver<String>,
    thread: Option<JoinHandle<()>>,
}

impl Logins {
    /// For an operator who logs in.
    pub(super) fn none() -> Logins {
        Logins { failures: channel().1, thread: None }
    }

    /// Runs a command with the token on these hosts, sequentially because each may prompt for a password.
    pub(super) fn start(
        hosts: Vec<String>,
        command: &str,
        invitation: &Invitation,
        json: bool,
    ) -> Logins {
        // Remote output appears locally, but must not be mistaken for this command's result.
        let command = format!("{command}{}", if json { " --json" } else { "" });
        let token = invitation.token.to_string();
        let (failures, received) = channel();

        let thread = std::thread::spawn(move || {
            for host in hosts {
                if !log_in(&host, &command, &token, json) {
                    // The setup may have ended.
                    let _ = failures.send(format!("'{command}' failed on {host}; see above"));
                }
            }
        });
        Logins { failures: received, thread: Some(thread) }
    }

    pub(super) fn are_running(&self) -> bool {
        self.thread.as_ref().is_some_and(|thread| !thread.is_finished())
    }

    pub(super) fn check(&self) -> anyhow::Result<()> {
        let Ok(failure) = self.failures.try_recv() else { return Ok(()) };
        let ports = [false, true].map(|is_udp| Port { number: PORT, is_udp });
        bail!("{failure}.{} Correct that, and run the command again", firewall::advice(&ports))
    }

    /// Waits for a host that has the token. `None` if that has expired.
    pub(super) fn wait(
        &self,
        invitation: &Invitation,
        until: Instant,
    ) -> anyhow::Result<Option<(Channel, Host)>> {
        while Instant::now() < until {
            if let Some(guest) = invitation.wait(Instant::now() + POLL_INTERVAL) {
                return Ok(Some(guest));
            }
            self.check()?;
        }
        Ok(None)
    }
}

/// Returns false if the command has failed there. If ssh itself fails, the operator can still run it.
fn log_in(host: &str, command: &str, token: &str, json: bool) -> bool {
    const SSH_FAILED: i32 = 255;

    progress!(json, "Logging in to {host}.");
    let reason = match enter_token(host, command, token, json) {
        Ok(status) if status.success() => return true,
        Ok(status) if status.code().is_some_and(|code| code != SSH_FAILED) => return false,
        Ok(_) => "the connection has failed".to_owned(),
        Err(error) => error.to_string(),
    };

    let text = format!(
        "{host} could not be set up with ssh: {reason}.\nRun '{command}' there as root, with the token\n  {token}"
    );
    if json {
        note(json, &text);
    } else {
        errln!("{text}");
    }
    true
}

/// `command` has only plain words.
fn enter_token(host: &str, command: &str, token: &str, json: bool) -> anyhow::Result<ExitStatus> {
    let login = Login::open(host, &Options::INTERACTIVE)?;
    let words: Vec<&str> = command.split(' ').collect();
    let out = if json { Stdio::null() } else { Stdio::inherit() };

    let mut ssh = login.command(&words).stdin(Stdio::piped()).stdout(out).spawn()?;
    if let Some(mut stdin) = ssh.stdin.take() {
        // A command that has failed early reads nothing.
        let _ = writeln!(stdin, "{token}");
    }
    Ok(ssh.wait()?)
}

//! Puts a check's question to a server on this host.

use std::net::{IpAddr, Ipv4Addr};
use std::thread;

use cib_model::server_check::{Protocol, Reaction, Reply};
use crm_executor::environment::INHERITED;
use crm_servers::job::{Ask, Question};
use crm_servers::ports::{Endpoint, Target};
use resource_agents_agents::ask::{self, Limits};
use resource_agents_agents::overload::{Meter, SAMPLE_EVERY};
use tokio::process::Command;
use tokio::runtime::Handle;

use crate::process;

/// Blocks for up to a few of the question's timeouts.
pub(super) fn reactions(runtime: &Handle, question: &Ask) -> Vec<Reaction> {
    let own = own_addresses();
    let first_own =
        |all: &[IpAddr]| all.iter().copied().find(|ip| ip.is_loopback() || own.contains(ip));

    let mut reactions = match &question.question {
        Question::Endpoints(endpoints) => {
            let limits = Limits { connect: question.timeout, answer: question.timeout };
            let mut reactions = Vec::new();
            for Endpoint { request, target } in endpoints {
                let address = match target {
                    Target::Local(addresses) => first_own(addresses),
                    Target::Named(address) => Some(*address),
                };
                // One silent port is enough to tell, and the others would each add their time. Those of unknown
                // protocols come last, and may be silent for good.
                let has_timed_out = reactions.iter().any(|one| matches!(one, Reaction::Silence(_)))
                    && request.protocol != Protocol::Unknown;
                reactions.push(match address {
                    Some(address) if !has_timed_out => ask::ask(request, address, limits),
                    _ => Reaction::Unasked,
                });
            }
            reactions
        }
        Question::Command { line, addresses } => {
            let address = first_own(addresses).unwrap_or(Ipv4Addr::LOCALHOST.into());
            vec![runtime.block_on(run_command(line, address, question))]
        }
    };

    let is_silent = |reaction: &Reaction| matches!(reaction, Reaction::Silence(_));
    if reactions.iter().any(is_silent) && is_held_up(&question.processes) {
        for reaction in &mut reactions {
            if let Reaction::Silence(reason) = reaction {
                *reaction = Reaction::HeldUp(std::mem::take(reason));
            }
        }
    }
    reactions
}

fn own_addresses() -> Vec<IpAddr> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten().filter_map(|one| one.address);
    all.filter_map(|address| {
        let v4 = address.as_sockaddr_in().map(|own| IpAddr::from(own.ip()));
        v4.or(address.as_sockaddr_in6().map(|own| own.ip().into()))
    })
    .collect()
}

/// Whether the host is short of something, or keeps these processes waiting for a processor or a working disk.
fn is_held_up(processes: &[i32]) -> bool {
    if common_fs::shortage::present().is_some() {
        return true;
    }
    if processes.is_empty() {
        return false;
    }

    let mut meter = Meter::new(processes.to_vec());
    meter.sample();
    thread::sleep(SAMPLE_EVERY);
    !meter.sample().is_zero()
}

/// A command that fails is like a server that does not answer: nothing shows that it would work any better elsewhere.
async fn run_command(line: &str, address: IpAddr, question: &Ask) -> Reaction {
    // As an argument, the line could be read by every user for as long as the shell runs.
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "eval \"$SYSTOLE_CHECK\""]).envs(INHERITED).current_dir("/");
    command.env("SYSTOLE_CHECK", line).env("SYSTOLE_ADDRESS", address.to_string());

    match process::run_within(question.timeout, command, Vec::new()).await {
        Some(Ok(ended)) if ended.status.success() => {
            Reaction::Answer(Reply::good(Protocol::Unknown))
        }
        Some(Ok(ended)) => {
            let said = ended.stderr.trim().lines().last().unwrap_or_default();
            let separator = if said.is_empty() { "" } else { ": " };
            let reason = format!("{}{separator}{said}", ended.status);
            Reaction::Silence(crm_readiness::short_reason(&reason))
        }
        Some(Err(error)) => Reaction::HeldUp(format!("it cannot be run: {error}")),
        None => Reaction::Silence(format!("it did not end within {:.0?}", question.timeout)),
    }
}

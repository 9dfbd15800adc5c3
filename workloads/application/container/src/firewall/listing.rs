//! Reads the host's firewall rules, from nftables and from iptables.

use std::os::fd::AsRawFd;
use std::process::Command;

use nix::sys::socket::{
    AddressFamily, MsgFlags, SockFlag, SockProtocol, SockType, recv, send, socket,
};

/// A line of a chain.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) table: String,
    pub(super) chain: String,
    pub(super) text: String,
}

/// `None` if no command could list the rules.
pub(super) fn rules(with_ipv6: bool) -> Option<Vec<Rule>> {
    let mut listings = vec![output(&["nft", "list", "ruleset"]).map(|text| of_nftables(&text))];

    let programs = ["iptables-save"].into_iter().chain(with_ipv6.then_some("ip6tables-save"));
    for program in programs {
        listings.push(output(&[program]).map(|text| of_iptables(program, &text)));
    }

    if listings.iter().all(Option::is_none) {
        return None;
    }
    Some(listings.into_iter().flatten().flatten().collect())
}

fn output(words: &[&str]) -> Option<String> {
    let output = common_fs::bounded::output(Command::new(words[0]).args(&words[1..])).ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

pub(super) fn of_nftables(listing: &str) -> Vec<Rule> {
    let mut rules = Vec::new();
    let mut table = "";
    let mut chain = None;
    for line in listing.lines() {
        if let Some(name) = line.strip_prefix("table ") {
            table = name.split(" {").next().unwrap_or(name);
        } else if let Some(name) = line.strip_prefix("\tchain ") {
            chain = name.split(' ').next();
        } else if line == "\t}" {
            chain = None;
        } else if let Some(chain) = chain {
            let text = line.trim().to_owned();
            rules.push(Rule { table: table.to_owned(), chain: chain.to_owned(), text });
        }
    }
    rules
}

pub(super) fn of_iptables(program: &str, listing: &str) -> Vec<Rule> {
    let mut rules = Vec::new();
    let mut table = String::new();
    for line in listing.lines() {
        if let Some(name) = line.strip_prefix('*') {
            table = format!("{program} {name}");
        } else if let Some((chain, text)) =
            line.strip_prefix("-A ").and_then(|rule| rule.split_once(' '))
        {
            rules.push(Rule {
                table: table.clone(),
                chain: chain.to_owned(),
                text: text.to_owned(),
            });
        }
    }
    rules
}

/// A number that changes with every change of the rules, and costs far less than listing them. `None` if there is no
/// such number, as for the tables of the legacy iptables.
pub(super) fn generation() -> Option<u32> {
    let has_legacy_tables = ["/proc/net/ip_tables_names", "/proc/net/ip6_tables_names"]
        .iter()
        .any(|path| std::fs::read(path).is_ok_and(|names| !names.is_empty()));
    if has_legacy_tables {
        return None;
    }

    // Source: linux/netfilter/nf_tables.h. A message has 16 bytes of netlink's header and 4 of netfilter's.
    const GET_GENERATION: u16 = 0x0a10;
    const NEW_GENERATION: u16 = 0x0a0f;
    const GENERATION_ID: u16 = 1;
    const IS_REQUEST: u16 = 1;
    let mut request = [0; 20];
    request[..4].copy_from_slice(&20_u32.to_ne_bytes());
    request[4..6].copy_from_slice(&GET_GENERATION.to_ne_bytes());
    request[6..8].copy_from_slice(&IS_REQUEST.to_ne_bytes());

    let protocol = SockProtocol::NetlinkNetFilter;
    let kernel =
        socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, protocol).ok()?;
    send(kernel.as_raw_fd(), &request, MsgFlags::empty()).ok()?;
    // The kernel has answered by the time that the request is sent.
    let mut reply = [0; 256];
    recv(kernel.as_raw_fd(), &mut reply, MsgFlags::MSG_DONTWAIT).ok()?;

    let is_expected =
        reply[4..6] == NEW_GENERATION.to_ne_bytes() && reply[22..24] == GENERATION_ID.to_ne_bytes();
    is_expected.then(|| u32::from_be_bytes([reply[24], reply[25], reply[26], reply[27]]))
}

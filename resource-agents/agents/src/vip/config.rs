//! The parameters of `vip`.

use std::net::IpAddr;
use std::time::Duration;

use super::place::{self, AddressSpec};
use crate::ocf::{Context, ExitCode, Failure};

/// Upper bounds for the agent's delay parameters.
const CONFLICT_WAIT_MS_MAX: u64 = 2000;
const ANNOUNCEMENTS_MAX: u32 = 100;

/// The validated parameters.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Config {
    pub(super) wanted: AddressSpec,
    pub(super) label: Option<String>,
    pub(super) broadcast: Broadcast,
    pub(super) nodad: bool,
    pub(super) preferred_lft_s: Option<u32>,
    pub(super) conflict_wait: Duration,
    pub(super) announcements: u32,
    pub(super) pause: Duration,
    /// When the announcements are repeated.
    pub(super) repeat: Option<Duration>,
    pub(super) follow_carrier: bool,
    pub(super) gateway: Gateway,
    pub(super) tickle: bool,
    /// Only current in the daemon; see [`super::tenure`].
    pub(super) is_managed: bool,
}

/// The host to ping to verify a node's network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Gateway {
    Unchecked,
    /// The gateway of the interface's default route.
    Default,
    Given(IpAddr),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Broadcast {
    LastOfNetwork,
    None,
    Given(std::net::Ipv4Addr),
}

fn configured(reason: String) -> Failure {
    Failure::new(ExitCode::Configured, reason)
}

/// The address, and the interface if one is given: enough to find it.
pub(super) fn address(context: &Context) -> Result<AddressSpec, Failure> {
    let text = context.required("ip")?;
    let Ok(ip) = text.trim().parse() else {
        let advice = match text.trim().split_once('/') {
            Some((address, prefix)) => format!("; write ip={address} cidr_netmask={prefix}"),
            None => String::new(),
        };
        return Err(configured(format!("ip={text} is not an IPv4 or IPv6 address{advice}")));
    };
    let nic = nic_and_label(context).0;
    Ok(AddressSpec { ip, prefix_len: None, nic })
}

/// The interface and, in the old notation INTERFACE:LABEL, the label.
fn nic_and_label(context: &Context) -> (Option<String>, Option<String>) {
    match context.parameter("nic").map(str::trim) {
        None => (None, None),
        Some(text) => match text.split_once(':') {
            Some((name, label)) => (Some(name.to_owned()), Some(label.to_owned())),
            None => (Some(text.to_owned()), None),
        },
    }
}

impl Config {
    pub(super) fn of(context: &Context) -> Result<Self, Failure> {
        let wanted = address(context)?;
        let ip = wanted.ip;
        let prefix_len = match context.parameter("cidr_netmask") {
            None => None,
            Some(text) => Some(place::prefix_len(text, ip).ok_or_else(|| {
                configured(format!("cidr_netmask={text} is not valid for the address {ip}"))
            })?),
        };
        let nic_label = nic_and_label(context).1;
        let label = context.parameter("iflabel").map(str::to_owned).or(nic_label);
        Ok(Self {
            wanted: AddressSpec { prefix_len, ..wanted },
            label: label.filter(|_| ip.is_ipv4()),
            broadcast: broadcast(context)?,
            nodad: context.flag("nodad")?,
            preferred_lft_s: preferred_lft_s(context)?.filter(|_| ip.is_ipv6()),
            conflict_wait: milliseconds(context, "conflict_wait", 0, CONFLICT_WAIT_MS_MAX)?,
            announcements: context.parsed::<u32>("arp_count", "a number")?.unwrap_or(0),
            pause: milliseconds(context, "arp_interval", 10, 10_000)?,
            repeat: Some(milliseconds(context, "arp_repeat_delay", 0, 60_000)?)
                .filter(|delay| !delay.is_zero()),
            follow_carrier: context.flag("follow_carrier")?,
            gateway: gateway(context)?,
            tickle: context.flag("tickle")?,
            is_managed: context.variable("OCF_RESKEY_CRM_meta_is_managed") != Some("false"),
        })
        .and_then(|config| {
            if config.announcements > ANNOUNCEMENTS_MAX {
                return Err(configured(format!("arp_count is larger than {ANNOUNCEMENTS_MAX}")));
            }
            Ok(config)
        })
    }
}

fn milliseconds(context: &Context, name: &str, min: u64, max: u64) -> Result<Duration, Failure> {
    let value = context.parsed::<u64>(name, "a number of milliseconds")?.unwrap_or(min);
    if !(min..=max).contains(&value) {
        return Err(configured(format!("{name}={value} is not between {min} and {max}")));
    }
    Ok(Duration::from_millis(value))
}

fn broadcast(context: &Context) -> Result<Broadcast, Failure> {
    match context.parameter("broadcast").map(str::trim) {
        None | Some("+") => Ok(Broadcast::LastOfNetwork),
        Some("-") => Ok(Broadcast::None),
        Some(text) => text.parse().map(Broadcast::Given).map_err(|_| {
            configured(format!(
                "broadcast={text} is not valid: use an IPv4 address, \"+\" or \"-\""
            ))
        }),
    }
}

fn preferred_lft_s(context: &Context) -> Result<Option<u32>, Failure> {
    match context.parameter("preferred_lft").map(str::trim) {
        None | Some("forever") => Ok(None),
        Some(text) => text.parse().map(Some).map_err(|_| {
            configured(format!(
                "preferred_lft={text} is not valid: use \"forever\" or a number of seconds"
            ))
        }),
    }
}

fn gateway(context: &Context) -> Result<Gateway, Failure> {
    let text = context.parameter("check_gateway").unwrap_or_default();
    match (text.trim().parse(), context.flag("check_gateway")) {
        (Ok(ip), _) => Ok(Gateway::Given(ip)),
        (_, Ok(true)) => Ok(Gateway::Default),
        (_, Ok(false)) => Ok(Gateway::Unchecked),
        (Err(_), Err(_)) => Err(configured(format!(
            "check_gateway={text} is not valid: use true, false or an IP address"
        ))),
    }
}

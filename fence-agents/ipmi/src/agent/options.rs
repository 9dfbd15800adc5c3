//! Options from the command line or standard input, with the names of `fence_ipmilan`.

use fence_agents_options::{RawOptions, Spec, join};

use crate::crypto::CipherSuite;
use crate::rakp::Privilege;
use crate::secret::Secret;
use crate::wire::BMC_ADDRESS;

/// The options that only this agent has.
const AGENT_OPTIONS: [Spec; 14] = [
    Spec::text("auth", "auth", "Ignored: applies to IPMI 1.5, and IPMI 2.0 is always used")
        .one_of(&["md5", "password", "none"])
        .short('A'),
    Spec::text(
        "cipher",
        "cipher",
        "Cipher suite: 2, 3 or 17. Defaults to 17, or 3 if the BMC rejects 17",
    )
    .short('C'),
    Spec::text("hexadecimal_kg", "key", "BMC key (Kg) in hexadecimal"),
    Spec::integer("ipport", "port", "UDP port of the BMC").short('u').by_default("623"),
    Spec::switch("lanplus", "Use IPMI 2.0; ignored, it is always used").short('P').by_default("1"),
    Spec::text(
        "method",
        "method",
        "Reboot method. cycle is followed by off and on unless the BMC reports the power off",
    )
    .one_of(&["onoff", "cycle"])
    .short('m')
    .by_default("onoff"),
    Spec::text(
        "plug",
        "ip",
        "Name of the host; ignored, except as the BMC's address with port_as_ip",
    )
    .short('n')
    .formerly("port"),
    Spec::text("privlvl", "level", "Privilege level to log in with; operator suffices for fencing")
        .one_of(&["callback", "user", "operator", "administrator"])
        .short('L')
        .by_default("administrator"),
    Spec::text(
        "target",
        "address",
        "IPMB address, such as 0x82, of the controller to which the BMC forwards commands",
    ),
    Spec::seconds("shell_timeout", "Command timeout; 0 disables it").by_default("3"),
    Spec::text("ipmitool_path", "path", "Ignored: no external tool is used"),
    Spec::text("ipmitool_timeout", "timeout", "Ignored"),
    Spec::switch("use_sudo", "Ignored: no external tool is used").formerly("sudo"),
    Spec::text("sudo_path", "path", "Ignored: no external tool is used"),
];

/// All options, in the order of the metadata.
pub(super) const SPECS: &[Spec] = &join::<34>(&fence_agents_power::SPECS, &AGENT_OPTIONS);

/// Connection settings for a BMC.
#[derive(Debug)]
pub(super) struct Options {
    pub(super) ip: String,
    pub(super) port: u16,
    /// The controller behind the BMC, if it is not the BMC itself.
    pub(super) target: Option<u8>,
    pub(super) username: String,
    pub(super) bmc_key: Secret,
    pub(super) suites: Vec<CipherSuite>,
    pub(super) privilege: Privilege,
}

impl Options {
    pub(super) fn read(given: &RawOptions) -> Result<Self, String> {
        let text = |name| given.text(name);
        let ip = if given.is_on("port_as_ip") { text("plug") } else { text("ip") };
        let ip = ip.filter(|ip| !ip.is_empty()).ok_or("the BMC's address is missing: set ip")?;
        let port = text("ipport").unwrap_or_default();
        let level = text("privlvl").unwrap_or_default();
        Ok(Self {
            ip: ip.to_owned(),
            port: port.parse().map_err(|_| format!("ipport={port} is not a valid port"))?,
            target: target(text("target").unwrap_or_default())?,
            username: text("username").unwrap_or_default().to_owned(),
            bmc_key: hexadecimal(text("hexadecimal_kg").unwrap_or_default())?,
            suites: suites(text("cipher"))?,
            privilege: Privilege::from_name(&level.to_ascii_lowercase())
                .ok_or_else(|| format!("unknown privilege level \"{level}\""))?,
        })
    }
}

/// Reads an address as `ipmitool` does: hexadecimal after `0x`, and octal after `0`.
fn target(text: &str) -> Result<Option<u8>, String> {
    let address = match text.to_ascii_lowercase().strip_prefix("0x") {
        _ if text.is_empty() => return Ok(None),
        Some(digits) => u8::from_str_radix(digits, 16),
        None if text.starts_with('0') => u8::from_str_radix(text, 8),
        None => text.parse(),
    };
    match address {
        Ok(0 | BMC_ADDRESS) => Ok(None),
        Ok(address) => Ok(Some(address)),
        Err(_) => Err(format!("target={text} is not an IPMB address, such as 0x82")),
    }
}

fn suites(cipher: Option<&str>) -> Result<Vec<CipherSuite>, String> {
    match cipher {
        None | Some("") => Ok(vec![CipherSuite::Suite17, CipherSuite::Suite3]),
        Some(text) => {
            let suite = text.parse().ok().and_then(CipherSuite::from_number);
            Ok(vec![
                suite.ok_or_else(|| format!("cipher={text} is not supported: use 2, 3 or 17"))?,
            ])
        }
    }
}

fn hexadecimal(text: &str) -> Result<Secret, String> {
    const KEY_BYTES_MAX: usize = 20;
    let digits = text.strip_prefix("0x").unwrap_or(text);
    // The message does not contain the key.
    match hex::decode(digits) {
        Ok(key) if key.len() <= KEY_BYTES_MAX => Ok(Secret::new(key)),
        _ => Err("hexadecimal_kg is not a hexadecimal key of at most 20 bytes".to_owned()),
    }
}

#[cfg(test)]
mod tests;

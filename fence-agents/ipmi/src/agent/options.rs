//! Options from the command line or standard input, with the names of `fence_ipmilan`.

use fence_agents_options::{Kind, RawOptions, Spec, join, spec};

use crate::crypto::CipherSuite;
use crate::rakp::Privilege;
use crate::secret::Secret;

use Kind::{Choice, Integer, Seconds, Switch, Text};

/// The options that only this agent has.
const AGENT_OPTIONS: [Spec; 14] = [
    spec(
        "auth",
        Some('A'),
        "auth",
        "auth",
        Choice(&["md5", "password", "none"]),
        None,
        "Ignored: applies to IPMI 1.5, and IPMI 2.0 is always used",
    ),
    spec(
        "cipher",
        Some('C'),
        "cipher",
        "cipher",
        Text,
        None,
        "Cipher suite, 3 or 17. Defaults to 17, or 3 if the BMC rejects 17",
    ),
    spec(
        "hexadecimal_kg",
        None,
        "hexadecimal-kg",
        "key",
        Text,
        None,
        "BMC key (Kg) in hexadecimal",
    ),
    spec("ipport", Some('u'), "ipport", "port", Integer, Some("623"), "UDP port of the BMC"),
    spec(
        "lanplus",
        Some('P'),
        "lanplus",
        "",
        Switch,
        Some("1"),
        "Use IPMI 2.0; ignored, it is always used",
    ),
    spec(
        "method",
        Some('m'),
        "method",
        "method",
        Choice(&["onoff", "cycle"]),
        Some("onoff"),
        "Reboot method. cycle succeeds only if the BMC reports the power off",
    ),
    spec(
        "plug",
        Some('n'),
        "plug",
        "ip",
        Text,
        None,
        "Name of the host; ignored, except as the BMC's address with port_as_ip",
    )
    .formerly("port"),
    spec(
        "privlvl",
        Some('L'),
        "privlvl",
        "level",
        Choice(&["callback", "user", "operator", "administrator"]),
        Some("administrator"),
        "Privilege level to log in with; operator suffices for fencing",
    ),
    spec("target", None, "target", "address", Text, None, "Bridging; not supported"),
    spec(
        "shell_timeout",
        None,
        "shell-timeout",
        "seconds",
        Seconds,
        Some("3"),
        "Command timeout; 0 disables it",
    ),
    spec(
        "ipmitool_path",
        None,
        "ipmitool-path",
        "path",
        Text,
        None,
        "Ignored: no external tool is used",
    ),
    spec("ipmitool_timeout", None, "ipmitool-timeout", "timeout", Text, None, "Ignored"),
    spec("use_sudo", None, "use-sudo", "", Switch, None, "Ignored: no external tool is used")
        .formerly("sudo"),
    spec("sudo_path", None, "sudo-path", "path", Text, None, "Ignored: no external tool is used"),
];

/// All options, in the order of the metadata.
pub(super) const SPECS: &[Spec] = &join::<34>(&fence_agents_power::SPECS, &AGENT_OPTIONS);

/// Connection settings for a BMC.
#[derive(Debug)]
pub(super) struct Options {
    pub(super) ip: String,
    pub(super) port: u16,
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
        if text("target").is_some() {
            return Err("bridging is not supported: remove target".into());
        }
        let port = text("ipport").unwrap_or_default();
        let level = text("privlvl").unwrap_or_default();
        Ok(Self {
            ip: ip.to_owned(),
            port: port.parse().map_err(|_| format!("ipport={port} is not a valid port"))?,
            username: text("username").unwrap_or_default().to_owned(),
            bmc_key: hexadecimal(text("hexadecimal_kg").unwrap_or_default())?,
            suites: suites(text("cipher"))?,
            privilege: Privilege::from_name(&level.to_ascii_lowercase())
                .ok_or_else(|| format!("unknown privilege level \"{level}\""))?,
        })
    }
}

fn suites(cipher: Option<&str>) -> Result<Vec<CipherSuite>, String> {
    match cipher {
        None | Some("") => Ok(vec![CipherSuite::Suite17, CipherSuite::Suite3]),
        Some(text) => {
            let suite = text.parse().ok().and_then(CipherSuite::from_number);
            Ok(vec![suite.ok_or_else(|| format!("cipher={text} is not supported: use 3 or 17"))?])
        }
    }
}

fn hexadecimal(text: &str) -> Result<Secret, String> {
    const KEY_BYTES_MAX: usize = 20;
    let digits = text.strip_prefix("0x").unwrap_or(text);
    // The message does not contain the key.
    let wrong = || "hexadecimal_kg is not a hexadecimal key of at most 20 bytes".to_owned();
    if !digits.len().is_multiple_of(2) || !digits.is_ascii() || digits.len() > 2 * KEY_BYTES_MAX {
        return Err(wrong());
    }
    let bytes = (0..digits.len()).step_by(2).map(|at| u8::from_str_radix(&digits[at..at + 2], 16));
    Ok(Secret::new(bytes.collect::<Result<Vec<u8>, _>>().map_err(|_| wrong())?))
}

#[cfg(test)]
mod tests;

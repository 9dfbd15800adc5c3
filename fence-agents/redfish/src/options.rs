//! Options with the names of `fence_redfish`.

use fence_agents_options::{Agent, RawOptions, Spec, join};
use fence_agents_power::{DEVICE_ID, PIN};

use crate::tls::Trust;

pub(crate) const AGENT: Agent = Agent {
    short: "Fence agent for Redfish",
    long: "Controls a host's power through its BMC, using Redfish over HTTPS. Succeeds only after the BMC \
        reports the requested power state.",
    specs: &join::<32>(&fence_agents_power::SPECS, &AGENT_OPTIONS),
    actions: fence_agents_power::ACTIONS,
};

/// The options that only this agent has.
const AGENT_OPTIONS: [Spec; 12] = [
    Spec::integer("ipport", "port", "TCP port of the BMC").short('u').by_default("443"),
    Spec::text("plug", "system", "System to fence if the BMC manages several: the last segment of its URI. With port_as_ip, the \
         BMC's address").short('n')
    .formerly("port"),
    Spec::text("nodename", "name", "Name of the node; the cluster sets it"),
    Spec::text("redfish_uri", "uri", "Base URI of the BMC's Redfish service").by_default("/redfish/v1")
    .formerly("redfish-uri"),
    Spec::text("systems_uri", "uri", "URI of the system, such as /redfish/v1/Systems/1. By default it is queried from the BMC")
    .formerly("systems-uri"),
    Spec::switch("ssl", "Use HTTPS (always enabled)").short('z').by_default("1"),
    Spec::switch("ssl_secure", "Verify the BMC's certificate: the default, unless ssl_insecure is set"),
    Spec::switch("ssl_insecure", "Accept any certificate, unless ssl_fingerprint is set"),
    Spec::text(PIN, "sha256", "Accept only the certificate with this SHA-256 fingerprint, such as the self-signed one of \
         a new BMC"),
    Spec::text(DEVICE_ID, "name", "Name of the fence device, for messages; the cluster sets it"),
    Spec::seconds("shell_timeout", "Request timeout; 0 disables it").by_default("10"),
    Spec::text("gnutlscli_path", "path", "Ignored: no external tool is used"),
];

/// Connection settings for the system.
#[derive(Debug)]
pub(crate) struct Options {
    /// The BMC's address.
    pub(crate) ip: String,
    pub(crate) port: u16,
    pub(crate) username: String,
    pub(crate) trust: Trust,
    /// The id of the fence device, or a placeholder.
    pub(crate) device: String,
    /// The Redfish service root.
    pub(crate) root: String,
    /// The system, if it is configured.
    pub(crate) system: Option<String>,
    /// Selects the system if `system` is not set.
    pub(crate) plug: Option<String>,
    /// The plug differs from the node name, so it must name the system.
    pub(crate) is_mapped: bool,
}

impl Options {
    pub(crate) fn read(given: &RawOptions) -> Result<Options, String> {
        let text = |name| given.text(name).filter(|text| !text.is_empty());
        let has_address = given.is_on("port_as_ip");
        let ip = if has_address { text("plug") } else { text("ip") };
        let ip = ip.ok_or("the BMC's address is missing: set ip")?;
        let username = text("username").ok_or("the BMC user name is missing: set username")?;
        if text("password").or(text("password_script")).is_none() {
            return Err("the password is missing: set password or password_script".to_owned());
        }
        let path = |name: &'static str| match text(name) {
            Some(path) if !path.starts_with('/') => {
                Err(format!("{name}={path} is not a valid path: it must begin with /redfish"))
            }
            path => Ok(path.map(str::to_owned)),
        };
        let (ip, port) = match ip.rsplit_once(':') {
            // Without brackets, the end of an IPv6 address is not a port.
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
                (host, port.parse().map_err(|_| format!("ip={ip} does not end with a valid port"))?)
            }
            _ => {
                let port = text("ipport").unwrap_or_default();
                (ip, port.parse().map_err(|_| format!("ipport={port} is not a valid port"))?)
            }
        };
        let trust = match text(PIN) {
            Some(pin) => Trust::Pinned(pin.parse().map_err(|()| {
                format!("{PIN} must be a SHA-256 fingerprint, with 64 hexadecimal digits")
            })?),
            None if given.is_on("ssl_insecure") => Trust::Any,
            None => Trust::Authorities,
        };
        let plug = text("plug").filter(|_| !has_address);
        let node = text("nodename");
        Ok(Options {
            ip: ip.to_owned(),
            port,
            username: username.to_owned(),
            trust,
            device: text(DEVICE_ID).unwrap_or("DEVICE").to_owned(),
            root: path("redfish_uri")?.unwrap_or_default(),
            system: path("systems_uri")?,
            plug: plug.map(str::to_owned),
            is_mapped: node.is_some() && plug.is_some() && plug != node,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOGIN: &str = "ip=x\nusername=ADMIN\npassword=hunter2\n";

    fn read(text: &str) -> Result<Options, String> {
        Options::read(&RawOptions::from_lines(AGENT.specs, text))
    }

    #[test]
    fn old_and_new_names_mean_the_same() {
        let old =
            "ipaddr=x\nlogin=ADMIN\npasswd=hunter2\nport=n1\nredfish-uri=/r\nsystems-uri=/s\n";
        let new =
            "ip=x\nusername=ADMIN\npassword=hunter2\nplug=n1\nredfish_uri=/r\nsystems_uri=/s\n";
        let [old, new] = [old, new].map(|text| format!("{:?}", read(text).unwrap()));
        assert_eq!(old, new);
        assert!(!new.contains("hunter2"), "{new}");
    }

    #[test]
    fn the_address_may_contain_the_port() {
        for (ip, expected) in [
            ("bmc:8443", ("bmc", 8443)),
            ("[fd00::1]:8443", ("[fd00::1]", 8443)),
            ("[fd00::1]", ("[fd00::1]", 444)),
            ("fd00::1", ("fd00::1", 444)),
        ] {
            let options = read(&format!("{LOGIN}ipport=444\nip={ip}")).unwrap();
            assert_eq!((options.ip.as_str(), options.port), expected);
        }
        assert!(read(&format!("{LOGIN}ip=https://bmc")).unwrap_err().contains("ip=https://bmc"));
    }

    #[test]
    fn certificates_are_verified_unless_that_is_switched_off() {
        for (text, insecure) in
            [("", false), ("ssl_insecure=0", false), ("ssl_secure=1\nssl_insecure=1", true)]
        {
            assert_eq!(
                read(&format!("{LOGIN}{text}")).unwrap().trust == Trust::Any,
                insecure,
                "{text}"
            );
        }
    }

    #[test]
    fn reports_missing_and_invalid_options() {
        for (text, reason) in [
            ("", "set ip"),
            ("ip=x", "set username"),
            ("ip=x\nusername=y", "set password"),
            (&format!("{LOGIN}ipport=x"), "ipport=x"),
            (&format!("{LOGIN}systems_uri=https://elsewhere/"), "systems_uri="),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}

//! Options with the names of `fence_kdump`.

use std::time::Duration;

use fence_agents_options::{Agent, RawOptions, Spec};

pub(crate) const AGENT: Agent = Agent {
    short: "Fence agent for nodes that write a crash dump",
    long: "Waits for a lost node to report that it is writing a crash dump (fence_kdump_send). Only the \
        crash kernel runs at that point, so the node counts as fenced and stays powered on. The agent \
        does not control power: a second fencing level is needed for other kinds of failure.",
    specs: SPECS,
    actions: &["name=\"off\"", "name=\"monitor\"", "name=\"metadata\"", "name=\"validate-all\""],
};

/// All options, in the order of the metadata.
const SPECS: &[Spec] = &[
    Spec::text("nodename", "node", "Comma-separated host names or source addresses of the node").short('n'),
    Spec::integer("ipport", "port", "UDP port to listen on").short('p').by_default("7410"),
    Spec::text("family", "family", "Address family to accept").one_of(&["auto", "ipv4", "ipv6"]).short('f').by_default("auto"),
    Spec::text("action", "action", "Fencing action").short('o').by_default("off"),
    Spec::seconds("timeout", "Timeout for the notification. The next fencing level is tried only after it expires, so it should \
         be slightly longer than the crash kernel's boot time").short('t').by_default("60"),
    Spec::switch("verbose", "Log every message").short('v'),
    Spec::switch("version", "Print the version").short('V'),
    Spec::switch("usage", "Print this help").short('h').long("help"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Off,
    Monitor,
    Metadata,
    ValidateAll,
    Help,
    Version,
}

/// The address families to accept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Family {
    Any,
    V4,
    V6,
}

/// The parsed options.
#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) action: Action,
    pub(crate) nodes: Vec<String>,
    pub(crate) port: u16,
    pub(crate) family: Family,
    pub(crate) timeout: Duration,
    pub(crate) verbose: bool,
}

impl Options {
    pub(crate) fn read(given: &RawOptions) -> Result<Options, String> {
        let text = |name| given.text(name).unwrap_or_default();
        let action = match text("action") {
            _ if given.is_on("usage") => Action::Help,
            _ if given.is_on("version") => Action::Version,
            "off" => Action::Off,
            "monitor" => Action::Monitor,
            "metadata" => Action::Metadata,
            "validate-all" => Action::ValidateAll,
            action => {
                return Err(format!(
                    "action \"{action}\" is not supported: this agent only waits for a crash dump \
                     notification (off)"
                ));
            }
        };
        let family = match text("family") {
            "auto" => Family::Any,
            "ipv4" => Family::V4,
            "ipv6" => Family::V6,
            family => return Err(format!("invalid family={family}: use auto, ipv4 or ipv6")),
        };
        let names = text("nodename").split(',').map(str::trim);
        let nodes: Vec<String> = names.filter(|n| !n.is_empty()).map(str::to_owned).collect();
        if action == Action::Off && nodes.is_empty() {
            return Err("no node is specified: set nodename".to_owned());
        }
        let timeout = given.seconds("timeout")?;
        if timeout.is_zero() {
            return Err("timeout=0 is invalid: the timeout must be positive".to_owned());
        }
        let port = text("ipport").parse().ok().filter(|port| *port > 0);
        let port = port.ok_or_else(|| format!("ipport={} is not a valid port", text("ipport")))?;
        Ok(Options { action, nodes, port, family, timeout, verbose: given.is_on("verbose") })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Options, String> {
        Options::read(&RawOptions::from_lines(SPECS, text))
    }

    #[test]
    fn parses_node_name_and_configured_addresses() {
        let options = read("action=off\nnodename=n3\n").unwrap();
        assert_eq!((options.nodes, options.port), (vec!["n3".to_owned()], 7410));
        assert_eq!(options.timeout, Duration::from_secs(60));
        let options =
            read("action=off\nnodename=n3\nnodename=10.0.0.3, fd00::3\ntimeout=5\n").unwrap();
        assert_eq!(options.nodes, ["10.0.0.3", "fd00::3"], "as pcmk_host_argument=nodename does");
    }

    #[test]
    fn wrong_values_are_named() {
        for (text, reason) in [
            ("", "set nodename"),
            ("action=reboot", "\"reboot\""),
            ("nodename=a\nfamily=ipx", "family=ipx"),
            ("nodename=a\nipport=0", "ipport=0"),
            ("nodename=a\ntimeout=0", "timeout=0"),
            ("nodename=a\ntimeout=x", "timeout=x"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}

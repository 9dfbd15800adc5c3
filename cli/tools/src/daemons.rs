//! Handles invocations under the names of Pacemaker's and Corosync's daemons.
//!
//! Systole has a single daemon, but other programs run the original ones to ask for their version, features and option
//! metadata. This module answers those queries. It also recognizes the invocations that do start a daemon, in
//! [`standalone`] and [`remote`], which the binary then runs.

use admin_base::exit;
use admin_base::live::ask;
use cib_model::{FENCE_DEVICE, OPTIONS, OptionDef, Part};
use crm_api::Request;

use crate::args::{self, Opt, ParsedArgs, flag, value};
use crate::output::{Element, Out, RELEASE};

pub(crate) const DAEMON_OPTIONS: &[Opt] =
    &[flag("standalone", 's', "").idle("all components run in a single daemon")];

pub(crate) const STANDALONE_OPTIONS: &[Opt] = &[
    flag("stand-alone", 's', "Run standalone, without a cluster"),
    flag("stand-alone-w-cpg", 'c', "").idle("a standalone daemon does not join a cluster"),
    value("logfile", 'l', "Log to this file as well"),
];

/// A request to run a daemon stand-alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Standalone {
    /// The name of Pacemaker's daemon.
    pub name: &'static str,
    /// A file to log to.
    pub log: Option<String>,
}

/// Parses `args` for the daemon `name`; `None` for a query or invalid arguments, which [`run`](crate::run)
/// handles.
pub fn standalone(name: &str, args: &[String]) -> Option<Standalone> {
    let name = crm_ipc::ALONE.into_iter().find(|known| *known == name)?;
    let given = args::parse(STANDALONE_OPTIONS, args).ok()?;
    if !given.rest.is_empty() {
        return None;
    }

    let log = given.get("logfile").map(str::to_owned);
    // Pacemaker's executor behaves the same in a cluster and stand-alone, so it is started without --stand-alone.
    let is_standalone = given.has("stand-alone") || (name == crm_ipc::EXECUTOR && log.is_some());
    is_standalone.then_some(Standalone { name, log })
}

pub(crate) const REMOTE_OPTIONS: &[Opt] = &[
    value("port", 'p', "The TCP port to listen on, instead of PCMK_remote_port"),
    value("logfile", 'l', "Log to this file as well"),
];

/// A request to run the remote node daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Remote {
    /// Overrides the configured port.
    pub port: Option<u16>,
    /// A file to log to.
    pub log: Option<String>,
}

/// Parses `args` for `pacemaker-remoted`; `None` for another name, a query or invalid arguments, which
/// [`run`](crate::run) handles.
pub fn remote(name: &str, args: &[String]) -> Option<Remote> {
    if name != REMOTE_DAEMON {
        return None;
    }

    let given = args::parse(REMOTE_OPTIONS, args).ok()?;
    let is_query = ["help", "help-all", "version"].iter().any(|option| given.has(option));
    if is_query || !given.rest.is_empty() {
        return None;
    }

    let port = match given.get("port") {
        Some(port) => Some(port.parse().ok().filter(|port| *port != 0)?),
        None => None,
    };
    Some(Remote { port, log: given.get("logfile").map(str::to_owned) })
}

/// Handles invocations of the remote node daemon that [`remote`] does not accept.
pub(crate) fn remote_refused(_: &ParsedArgs, out: &mut Out) -> i32 {
    out.fail(
        "--port requires a number from 1 to 65535, and no other arguments are allowed; see --help",
    );
    exit::USAGE
}

pub(crate) const PACEMAKERD_OPTIONS: &[Opt] = &[
    flag("features", 'F', "Show the features of this release"),
    flag("foreground", 'f', "").implied("the daemon always runs in the foreground, under systemd"),
    value("pid-file", 'p', "").idle("no pid file is written"),
    flag("standby", 's', "").idle("set PCMK_node_start_state=standby for 'systole daemon'"),
    flag("shutdown", 'S', "Leave the cluster and stop the daemon"),
];

pub(crate) const COROSYNC_OPTIONS: &[Opt] = &[
    flag("show-version", 'v', "Show the version"),
    flag("test-config", 't', "Check corosync.conf"),
    value(
        "config",
        'c',
        "With --test-config: check this file instead of /etc/corosync/corosync.conf",
    ),
    flag("foreground", 'f', "").implied("the daemon always runs in the foreground, under systemd"),
];

/// Pacemaker's name for the daemon of a remote node.
const REMOTE_DAEMON: &str = "pacemaker-remoted";

const CONFIG: &str = "/etc/corosync/corosync.conf";
/// Corosync's exit status for an invalid configuration.
const BAD_CONFIG: i32 = 8;

/// The Corosync version reported to other programs.
const MEMBERSHIP_RELEASE: &str = "3.1.9";

/// The features of the cluster, for programs that check them.
const FEATURES: &str = "corosync-ge-2 monotonic systemd";

/// The line that `cibadmin -!` prints.
pub(crate) fn features_text() -> String {
    let own = env!("CARGO_PKG_VERSION");
    format!("Pacemaker {RELEASE} (Build: Systole-{own}): {FEATURES}")
}

/// Version output; programs expect the release number after the name.
pub(crate) fn version_text(name: &str) -> Option<String> {
    let own = env!("CARGO_PKG_VERSION");
    Some(match name {
        "corosync" => {
            format!("Corosync Cluster Engine, version '{MEMBERSHIP_RELEASE}' (Systole {own})")
        }
        _ if name.starts_with("corosync-") || name.starts_with("systole") => return None,
        _ => format!("Pacemaker {RELEASE} (Systole {own})"),
    })
}

/// Handles a daemon invoked by its Pacemaker name. All daemons run as `systole daemon`, so this only answers
/// queries.
pub(crate) fn daemon(given: &ParsedArgs, out: &mut Out) -> i32 {
    let name = out.tool.clone();
    match given.rest.first().map(String::as_str) {
        Some("metadata") => {
            out.print(&metadata(&name).to_text());
            exit::OK
        }
        Some("version") => {
            let feature_set = cib_model::FEATURE_SET;
            let own = env!("CARGO_PKG_VERSION");
            out.line(&format!("CRM Version: {RELEASE} (Systole {own}, {feature_set})"));
            exit::OK
        }
        _ => not_started(&name, out),
    }
}

/// Handles a daemon that has no cluster options.
pub(crate) fn silent_daemon(_: &ParsedArgs, out: &mut Out) -> i32 {
    let name = out.tool.clone();
    not_started(&name, out)
}

pub(crate) fn pacemakerd(given: &ParsedArgs, out: &mut Out) -> i32 {
    if given.has("shutdown") {
        return out.status(ask(&Request::Shutdown).map(|_| exit::OK));
    }
    if !given.has("features") {
        return not_started("pacemakerd", out);
    }
    let feature_set = cib_model::FEATURE_SET;
    let own = env!("CARGO_PKG_VERSION");
    out.line(&format!("Pacemaker {RELEASE} (Systole {own})"));
    out.line(&format!(" Supporting v{feature_set}: {FEATURES}"));

    let mut features = Element::new("features");
    for name in FEATURES.split(' ') {
        features.push(Element::new("feature").text(name));
    }
    out.xml(
        Element::new("pacemakerd")
            .attr("version", RELEASE)
            .attr("build", format!("Systole {own}"))
            .attr("feature_set", feature_set)
            .child(features),
    );
    exit::OK
}

pub(crate) fn corosync(given: &ParsedArgs, out: &mut Out) -> i32 {
    if given.has("test-config") {
        return test_config(given.get("config").unwrap_or(CONFIG), out);
    }
    if !given.has("show-version") {
        return not_started("corosync", out);
    }
    if let Some(text) = version_text("corosync") {
        out.line(&text);
    }
    exit::OK
}

fn test_config(path: &str, out: &mut Out) -> i32 {
    let read = common_fs::read(path).map_err(|error| error.to_string());
    let parse = |text: String| {
        membership_conf::parse_named(path, &text).map_err(|errors| errors.to_string())
    };
    match read.and_then(parse) {
        Ok(config) => {
            for warning in &config.warnings {
                out.error(&format!("warning: {warning}"));
            }
            exit::OK
        }
        Err(errors) => {
            out.error(&errors);
            BAD_CONFIG
        }
    }
}

/// Refuses to start one of the original daemons, and names the alternative.
fn not_started(name: &str, out: &mut Out) -> i32 {
    let alone = if crm_ipc::ALONE.contains(&name) {
        ", or run it without a cluster by using --stand-alone"
    } else {
        ""
    };
    out.fail(&format!(
        "{name} is built into the Systole daemon: start it with 'systole daemon'{alone}"
    ));
    exit::USAGE
}

/// The options of a daemon, in the format of an OCF agent's metadata.
fn metadata(daemon: &str) -> Element {
    let (part, about) = match daemon {
        "pacemaker-based" => (Some(Part::Cib), "Cluster options of the CIB manager"),
        "pacemaker-controld" => (Some(Part::Controller), "Cluster options of the controller"),
        "pacemaker-schedulerd" => (Some(Part::Scheduler), "Cluster options of the policy engine"),
        _ => (None, "Parameters common to all fencing devices"),
    };

    let mut parameters = Element::new("parameters");
    let options: Vec<&OptionDef> = match part {
        Some(part) => OPTIONS.iter().filter(|o| o.part == part).collect(),
        None => FENCE_DEVICE.iter().collect(),
    };
    for element in options.into_iter().flat_map(names) {
        parameters.push(element);
    }

    let text = |tag: &str| Element::new(tag).attr("lang", "en").text(about);
    Element::new("resource-agent")
        .attr("name", daemon)
        .attr("version", RELEASE)
        .child(Element::new("version").text("1.1"))
        .child(text("longdesc"))
        .child(text("shortdesc"))
        .child(parameters)
}

/// An option under its current and legacy names, since programs may use either.
fn names(option: &OptionDef) -> Vec<Element> {
    std::iter::once(option.name).chain(option.former).map(|name| parameter(name, option)).collect()
}

fn parameter(name: &str, option: &OptionDef) -> Element {
    let mut long = option.about.to_string();
    if let Some(why) = option.idle {
        long = format!("{long}. Without effect: {why}");
    }
    if !option.choices().is_empty() {
        long = format!("{long}  Allowed values: {}", option.choices().join(", "));
    }

    // The metadata has a single type for all durations.
    let kind = if matches!(option.kind(), "duration" | "timeout") { "time" } else { option.kind() };
    let mut content = Element::new("content").attr("type", kind).maybe("default", option.default);
    for choice in option.choices() {
        content.push(Element::new("option").attr("value", choice));
    }

    Element::new("parameter")
        .attr("name", name)
        .child(Element::new("longdesc").attr("lang", "en").text(long))
        .child(Element::new("shortdesc").attr("lang", "en").text(option.about))
        .child(content)
}

#[cfg(test)]
mod tests {
    use super::{metadata, standalone, version_text};

    #[test]
    fn options_are_found_under_both_of_their_names() {
        let text = metadata("pacemaker-schedulerd").to_text();
        for name in ["fencing-enabled", "stonith-enabled", "no-quorum-policy"] {
            assert!(text.contains(&format!("<parameter name=\"{name}\">")), "{name}");
        }
        assert!(text.contains("<option value=\"freeze\"/>"));
        assert!(!text.contains("name=\"enable-acl\""));
        assert!(metadata("pacemaker-based").to_text().contains("name=\"enable-acl\""));
        assert!(metadata("pacemaker-fenced").to_text().contains("name=\"pcmk_host_list\""));
    }

    #[test]
    fn daemon_runs_stand_alone_only_on_request() {
        let standalone = |line: &str| {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            standalone(&words[0], &words[1..]).map(|alone| alone.log)
        };
        assert_eq!(standalone("pacemaker-fenced -s -V --logfile /x"), Some(Some("/x".to_owned())));
        assert_eq!(standalone("pacemaker-fenced --stand-alone"), Some(None));
        assert_eq!(standalone("pacemaker-execd -l /x"), Some(Some("/x".to_owned())));
        for line in ["pacemaker-fenced", "pacemaker-fenced metadata", "crm_mon -s"] {
            assert_eq!(standalone(line), None, "{line}");
        }
    }

    #[test]
    fn remote_daemon_starts_except_for_queries() {
        let remote = |line: &str| {
            let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
            super::remote(&words[0], &words[1..]).map(|remote| remote.port)
        };
        assert_eq!(remote("pacemaker-remoted"), Some(None));
        assert_eq!(remote("pacemaker-remoted -V -l /x -p 3122"), Some(Some(3122)));
        for line in ["pacemaker-remoted --version", "pacemaker-remoted -p x", "pacemaker-execd"] {
            assert_eq!(remote(line), None, "{line}");
        }
    }

    #[test]
    fn version_output_has_compatible_prefix() {
        let text = version_text("crm_mon").expect("the field's tool");
        assert!(text.starts_with("Pacemaker 3."), "{text}");
    }
}

//! Options common to all power fence agents.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use fence_agents_options::{RawOptions, Spec};
use zeroize::Zeroizing;

use crate::limits::{Caller, Limits, TIME_MAX};

/// A password, which is wiped when it is dropped.
pub type Password = Zeroizing<Vec<u8>>;

/// The options. An agent adds its own with [`fence_agents_options::join`].
pub const SPECS: [Spec; 20] = [
    Spec::text("action", "action", "Fencing action").short('o').by_default("reboot").required(),
    Spec::text("ip", "ip", "IP address or host name of the BMC").short('a').formerly("ipaddr"),
    Spec::text("username", "name", "Login name").short('l').formerly("login"),
    Spec::text("password", "password", "Login password").short('p').formerly("passwd"),
    Spec::text("password_script", "script", "Shell command that prints the password")
        .short('S')
        .formerly("passwd_script"),
    Spec::switch("port_as_ip", "Use the plug as the BMC's address"),
    Spec::seconds("login_timeout", "Timeout for each login step; 0 disables it").by_default("5"),
    Spec::seconds(
        "power_timeout",
        "Timeout for a power state change, and for retries while the BMC is busy; 0 disables it",
    )
    .by_default("20"),
    // As in `fence_ipmilan`. It applies to Redfish too, because the early "off" comes from the BMC's state.
    Spec::seconds(
        "power_wait",
        "Delay after a power command before the power state is trusted. Some BMCs report off \
         before the power has dropped",
    )
    .by_default("2"),
    Spec::seconds(
        "stonith_status_sleep",
        "Initial polling interval for the power state; backs off to 1 s",
    )
    .by_default("0.1"),
    Spec::integer("retry_on", "attempts", "Number of attempts to power on").by_default("1"),
    Spec::seconds("delay", "Delay before fencing").by_default("0"),
    Spec::switch("quiet", "Suppress warnings and errors").short('q'),
    Spec::switch("version", "Print the version").short('V'),
    Spec::switch("help", "Print this help").short('h'),
    Spec::switch("verbose", "Ignored").short('v'),
    Spec::integer("verbose_level", "level", "Ignored"),
    Spec::text("debug_file", "file", "Ignored").short('D').formerly("debug"),
    Spec::text("plug_separator", "char", "Ignored").by_default(","),
    Spec::text(
        "disable_timeout",
        "true/false",
        "Disable login_timeout, shell_timeout and power_timeout. By default, the cluster's own timeout \
         replaces them",
    ),
];

/// The actions listed in the metadata.
pub const ACTIONS: &[&str] = &[
    "name=\"on\" automatic=\"0\"",
    "name=\"off\"",
    "name=\"reboot\"",
    "name=\"status\"",
    "name=\"monitor\"",
    "name=\"list\"",
    "name=\"list-status\"",
    "name=\"metadata\"",
    "name=\"manpage\"",
    "name=\"validate-all\"",
    "name=\"diag\"",
    "name=\"system-uuid\"",
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Action {
    On,
    Off,
    Reboot,
    Status,
    Monitor,
    List,
    Metadata,
    ValidateAll,
    Diag,
    SystemUuid,
    Help,
    Version,
}

impl Action {
    fn from_name(name: &str) -> Option<Self> {
        Some(match name {
            "on" => Self::On,
            "off" => Self::Off,
            "reboot" => Self::Reboot,
            "status" => Self::Status,
            "monitor" => Self::Monitor,
            "list" | "list-status" => Self::List,
            "metadata" => Self::Metadata,
            "validate-all" => Self::ValidateAll,
            "diag" => Self::Diag,
            "system-uuid" => Self::SystemUuid,
            "manpage" => Self::Help,
            _ => return None,
        })
    }
}

/// The parsed options, except for those that only a device needs.
#[derive(Debug)]
pub(crate) struct Settings {
    pub(crate) action: Action,
    pub(crate) cycle: bool,
    pub(crate) caller: Caller,
    pub(crate) limits: Limits,
    pub(crate) power_wait: Duration,
    pub(crate) status_sleep: Duration,
    pub(crate) delay: Duration,
    pub(crate) retry_on: u32,
}

impl Settings {
    pub(crate) fn read(given: &RawOptions, caller: Caller) -> Result<Self, String> {
        let (text, seconds) = (|name| given.text(name).unwrap_or_default(), |n| given.seconds(n));
        let action = match Action::from_name(&given.action()) {
            _ if given.is_on("help") => Action::Help,
            _ if given.is_on("version") => Action::Version,
            Some(action) => action,
            None => return Err(format!("unknown action \"{}\"", text("action"))),
        };
        // Only some agents have this option.
        let cycle = match given.text("method").map(str::to_ascii_lowercase).as_deref() {
            None | Some("onoff") => false,
            Some("cycle") => true,
            Some(method) => return Err(format!("unknown method \"{method}\"")),
        };
        let retry_on = text("retry_on");
        Ok(Self {
            action,
            cycle,
            caller,
            limits: Limits::read(given, caller)?,
            power_wait: seconds("power_wait")?.min(TIME_MAX),
            status_sleep: seconds("stonith_status_sleep")?,
            delay: seconds("delay")?,
            retry_on: retry_on
                .parse()
                .map_err(|_| format!("retry_on={retry_on} is not a number"))?,
        })
    }
}

/// The password from the options or the script; empty if neither is given.
pub(crate) fn password(given: &RawOptions) -> Result<Password, String> {
    let Some(script) = given.text("password_script") else {
        return Ok(Zeroizing::new(given.text("password").unwrap_or_default().as_bytes().to_vec()));
    };
    // The path of a program may contain spaces.
    let is_path = script.contains('/') && Path::new(script).is_file();
    let mut command = Command::new(if is_path { script } else { "/bin/sh" });
    if !is_path {
        command.args(["-c", script]);
    }
    // Arguments may be secret.
    let script =
        if is_path { script } else { script.split_whitespace().next().unwrap_or_default() };
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::inherit())
        .stdout(Stdio::piped())
        .spawn()
        .and_then(common_fs::bounded::wait_with_output)
        .map_err(|error| format!("cannot run password_script {script}: {error}"))?;
    let printed = Zeroizing::new(output.stdout);
    if !output.status.success() {
        return Err(format!("password_script {script} failed ({})", output.status));
    }
    let end = printed.iter().rposition(|byte| !b"\r\n".contains(byte)).map_or(0, |at| at + 1);
    Ok(Zeroizing::new(printed[..end].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Settings, String> {
        Settings::read(&RawOptions::from_lines(&SPECS, text), Caller::User)
    }

    #[test]
    fn by_default_a_host_is_rebooted_by_off_and_on() {
        let settings = read("ip=x").unwrap();
        assert_eq!((settings.action, settings.cycle), (Action::Reboot, false));
        assert_eq!(settings.limits.power.time(None), Some(Duration::from_secs(20)));
        assert_eq!(settings.power_wait, Duration::from_secs(2));
    }

    #[test]
    fn a_password_script_is_a_shell_command() {
        let run = |script: &str| {
            password(&RawOptions::from_lines(&SPECS, &format!("password_script={script}")))
        };
        assert_eq!(*run("echo 'a  b' | tr a c").unwrap(), b"c  b");
        let error = run("false hunter2").unwrap_err();
        assert!(
            error.contains("password_script false failed") && !error.contains("hunter2"),
            "{error}"
        );
    }

    #[test]
    fn wrong_values_are_named() {
        for (text, reason) in [
            ("action=fly", "fly"),
            ("power_timeout=-1", "power_timeout"),
            ("retry_on=x", "retry_on=x"),
        ] {
            let error = read(text).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }
}

//! The environment file of a node: `NAME=VALUE` lines, as in `/etc/default/pacemaker`.

use std::collections::BTreeMap;

use cib_model::parse_bool;
use common_text::Lookalike;
pub use common_text::environment::FILES;

/// One known variable.
pub struct Variable {
    pub name: &'static str,
    pub default: Option<&'static str>,
    /// Description.
    pub about: &'static str,
    /// The reason if the variable has no effect; `None` if it is effective.
    pub idle: Option<&'static str>,
    pub(crate) values: Values,
}

/// The value type of a variable.
#[derive(Clone, Copy)]
pub(crate) enum Values {
    Any,
    Bool,
    Count,
    Seconds,
    Port,
    /// The permissions of a log file.
    Mode,
    OneOf(&'static [&'static str]),
}

/// Most permissive mode allowed for a log file.
pub const LOG_MODE_MAX: u32 = 0o640;

impl Values {
    /// The type name, as used in agent metadata.
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Values::Any | Values::Mode => "string",
            Values::Bool => "boolean",
            Values::Count | Values::Port => "integer",
            Values::Seconds => "duration",
            Values::OneOf(_) => "select",
        }
    }

    pub(crate) fn choices(self) -> &'static [&'static str] {
        match self {
            Values::OneOf(words) => words,
            _ => &[],
        }
    }

    fn word(self, value: &str) -> Option<&'static str> {
        self.choices().iter().copied().find(|word| word.eq_ignore_ascii_case(value))
    }

    /// Describes the expected value if `value` is invalid.
    fn objection(self, value: &str) -> Option<String> {
        let (is_valid, wanted) = match self {
            Values::Any => return None,
            Values::Bool => (parse_bool(value).is_some(), "yes or no".to_owned()),
            Values::Count | Values::Seconds => {
                (value.trim().parse::<u32>().is_ok(), "a non-negative number".to_owned())
            }
            Values::Port => {
                let is_port = value.trim().parse::<u16>().is_ok_and(|port| port > 0);
                (is_port, "a number from 1 to 65535".to_owned())
            }
            Values::Mode => {
                let is_strict = |mode: u32| mode & !LOG_MODE_MAX == 0;
                let is_valid = u32::from_str_radix(value, 8).is_ok_and(is_strict);
                (is_valid, format!("0{LOG_MODE_MAX:o} or stricter"))
            }
            Values::OneOf(words) => {
                (self.word(value).is_some(), format!("one of {}", words.join(", ")))
            }
        };
        (!is_valid).then_some(wanted)
    }
}

const fn variable(name: &'static str, default: &'static str, about: &'static str) -> Variable {
    let default = if default.is_empty() { None } else { Some(default) };
    Variable { name, default, about, idle: None, values: Values::Any }
}

impl Variable {
    const fn with(self, values: Values) -> Variable {
        Variable { values, ..self }
    }

    const fn idle(self, why: &'static str) -> Variable {
        Variable { idle: Some(why), ..self }
    }
}

const FACILITIES: Values = Values::OneOf(&[
    "none", "daemon", "user", "local0", "local1", "local2", "local3", "local4", "local5", "local6",
    "local7",
]);
const PRIORITIES: Values = Values::OneOf(&[
    "emerg", "alert", "crit", "error", "err", "warning", "notice", "info", "debug",
]);
const PANIC_ACTIONS: Values =
    Values::OneOf(&["reboot", "off", "crash", "sync-reboot", "sync-off", "sync-crash"]);

const OWN_SBD: &str = "the cluster daemon monitors the SBD disks itself";
const NO_PLACES: &str = "set SYSTOLE_LOG to a filter, such as 'crm_daemon=debug'";
const FOR_DEVELOPERS: &str = "it is intended for Pacemaker developers";
const OWN_IPC: &str = "clients connect to the daemon through its socket";

/// All known variables. See Pacemaker Explained, "Local Options", and sbd(8).
pub const VARIABLES: &[Variable] = &[
    variable(
        "PCMK_logfile",
        "/var/log/pacemaker/pacemaker.log",
        "Path of the cluster log file; none to disable it",
    ),
    variable(
        "PCMK_logfile_mode",
        "0640",
        "Permissions of the log file; they can only be made stricter",
    )
    .with(Values::Mode),
    variable(
        "PCMK_logfacility",
        "daemon",
        "Syslog facility; none to disable syslog",
    )
    .with(FACILITIES),
    variable("PCMK_logpriority", "notice", "Minimum severity of messages sent to syslog")
        .with(PRIORITIES),
    variable("PCMK_debug", "no", "Whether to enable debug logging"),
    variable("PCMK_stderr", "", "Whether to log to standard error").with(Values::Bool),
    variable(
        "PCMK_panic_action",
        "reboot",
        "Self-fencing action, as for fencing-reaction=panic; with the prefix sync-, file systems are \
         synced first",
    )
    .with(PANIC_ACTIONS),
    variable("PCMK_fail_fast", "no", "Whether to restart the host if the daemon crashes")
        .with(Values::Bool),
    variable(
        "PCMK_node_start_state",
        "default",
        "State in which the node joins; defaults to its previous state",
    )
    .with(Values::OneOf(&["default", "online", "standby"])),
    variable(
        "PCMK_node_action_limit",
        "",
        "Maximum number of concurrent actions on this node; overrides node-action-limit",
    )
    .with(Values::Count),
    variable("PCMK_shutdown_delay", "", "Delay before the last daemon exits")
        .idle("there is only one daemon"),
    variable("PCMK_cluster_type", "corosync", "Messaging and membership layer")
        .idle("only one cluster type is supported"),
    variable("PCMK_authkey_location", "/etc/pacemaker/authkey", "The key for remote nodes"),
    variable("PCMK_remote_address", "", "The address on which a remote node listens"),
    variable(
        "PCMK_remote_port",
        "3121",
        "The port of remote nodes whose resource does not set one",
    )
    .with(Values::Port),
    variable("PCMK_remote_pid1", "default", "Behaviour of a remote daemon that runs as PID 1")
        .idle("the daemon detects automatically that it is PID 1"),
    variable("PCMK_remote_schema_directory", "", "The schemas of remote nodes")
        .idle("the schemas are built in"),
    variable(
        "PCMK_ca_file",
        "",
        "CA certificate for remote-tls-port and remote nodes",
    ),
    variable(
        "PCMK_cert_file",
        "",
        "The certificate of this node for remote-tls-port and remote nodes",
    ),
    variable("PCMK_key_file", "", "Private key for this node's certificate"),
    variable("PCMK_crl_file", "", "Certificate revocation list"),
    variable("PCMK_cib_authkey_location", "", "A key for remote-tls-port")
        .idle("certificates are used instead: see PCMK_ca_file"),
    variable("PCMK_tls_priorities", "", "Ciphers for remote nodes, as a GnuTLS priority string"),
    variable("PCMK_dh_min_bits", "0", "Minimum size of the Diffie-Hellman prime that a remote node may use")
        .with(Values::Count),
    variable("PCMK_dh_max_bits", "0", "Maximum size of the Diffie-Hellman prime for connections from other \
        hosts")
        .idle("well-known safe primes are used"),
    variable("CIB_pam_service", "login", "The PAM service for users from other hosts"),
    variable("PCMK_ipc_type", "shared-mem", "IPC mechanism between clients and the daemon").idle(OWN_IPC),
    variable("PCMK_ipc_buffer", "131072", "Maximum size of an IPC message").idle(OWN_IPC),
    variable("PCMK_schema_directory", "", "Directory with CIB schemas")
        .idle("the schemas are built in"),
    variable("PCMK_blackbox", "no", "Whether to buffer recent log messages for crash analysis")
        .idle("the cluster history is recorded instead: see 'systole history'"),
    variable("PCMK_trace_functions", "", "Functions to trace").idle(NO_PLACES),
    variable("PCMK_trace_files", "", "Source files to trace").idle(NO_PLACES),
    variable("PCMK_trace_formats", "", "Log messages to trace").idle(NO_PLACES),
    variable("PCMK_trace_tags", "", "Resources to trace").idle(NO_PLACES),
    variable("PCMK_trace_blackbox", "", "Source locations that trigger a blackbox dump")
        .idle(NO_PLACES),
    variable("PCMK_valgrind_enabled", "no", "Whether to run under valgrind").idle(FOR_DEVELOPERS),
    variable("PCMK_callgrind_enabled", "no", "Whether to run under callgrind").idle(FOR_DEVELOPERS),
    variable("SBD_DEVICE", "", "The disks for fencing by SBD, separated by semicolons"),
    variable("SBD_PACEMAKER", "yes", "Whether a node with quorum may keep running without its disks"),
    variable("SBD_STARTMODE", "always", "Whether a node starts after it was fenced; clean prevents the \
        start"),
    variable("SBD_DELAY_START", "no", "Startup delay for SBD")
        .idle("the cluster detects a node that rejoins while it is being fenced"),
    variable("SBD_WATCHDOG_DEV", "", "The watchdog that restarts the host if this node hangs"),
    variable("SBD_WATCHDOG_TIMEOUT", "5", "Watchdog timeout in seconds; the default grows with the token timeout, and is at least 15 on s390x")
        .with(Values::Seconds),
    variable(
        "SBD_TIMEOUT_ACTION",
        "flush,reboot",
        "Self-fencing action: reboot, crashdump or off; with flush, file systems are synced first",
    ),
    variable("SBD_MOVE_TO_ROOT_CGROUP", "auto", "Whether SBD leaves its control group")
        .idle(OWN_SBD),
    variable("SBD_SYNC_RESOURCE_STARTUP", "yes", "Whether the cluster waits for SBD").idle(OWN_SBD),
    variable("SBD_OPTS", "", "Options for SBD").idle(OWN_SBD),
];

/// The variables of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Environment(BTreeMap<String, String>);

impl Environment {
    /// Loads the variables from [`FILES`]. `read` returns the text of a file, or `None` if it does not exist.
    ///
    /// # Errors
    /// The first read error. Ignoring it could make the node run without SBD.
    pub fn from_files<E>(
        read: impl Fn(&'static str) -> Result<Option<String>, E>,
    ) -> Result<Environment, E> {
        let mut environment = Environment::default();
        for file in FILES {
            environment.read(&read(file)?.unwrap_or_default());
        }
        Ok(environment)
    }

    /// Applies the assignments in a file.
    pub fn read(&mut self, text: &str) {
        common_text::environment::assignments(text).for_each(|(name, value)| self.set(name, value));
    }

    /// Sets a variable. One without a name or a value counts as not set.
    pub fn set(&mut self, name: &str, value: &str) {
        match name.is_empty() || value.is_empty() {
            true => self.0.remove(name),
            false => self.0.insert(name.to_owned(), value.to_owned()),
        };
    }

    /// The value of a variable, if it is set.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Whether a variable is set to a true value.
    pub fn is_on(&self, name: &str) -> bool {
        cib_model::is_true(self.get(name))
    }

    /// The canonical spelling of an enumerated variable's value; `None` if it is unset or invalid.
    pub fn word(&self, name: &str) -> Option<&'static str> {
        VARIABLES.iter().find(|variable| variable.name == name)?.values.word(self.get(name)?)
    }

    /// Lists the variables that are set but have no effect, each with the reason. Variables of other programs
    /// are omitted.
    pub fn without_effect(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (name, value) in &self.0 {
            let known = VARIABLES.iter().find(|v| v.name == name);
            let odd_name = Lookalike::in_name(name);
            if let Some(odd) = odd_name.filter(|_| name.contains("PCMK_") || name.contains("SBD_"))
            {
                found.push(format!(
                    "{name} in the environment file has no effect: its name contains {odd}"
                ));
                continue;
            }
            if let Some(odd) = known.and_then(|_| Lookalike::in_value(value)) {
                let remedy = odd.remedy();
                found.push(format!("{name} in the environment file contains {odd}; {remedy}"));
                continue;
            }
            let why = match known {
                Some(v) if v.default.is_some_and(|d| d.eq_ignore_ascii_case(value)) => continue,
                Some(Variable { idle: None, values, .. }) => {
                    found.extend(values.objection(value).map(|wanted| {
                        format!(
                            "{name}={value} in the environment file has no effect: it must be {wanted}"
                        )
                    }));
                    continue;
                }
                Some(Variable { idle: Some(why), .. }) => why,
                None if name.starts_with("PCMK_") || name.starts_with("SBD_") => {
                    "there is no such variable"
                }
                None => continue,
            };
            found.push(format!("{name} in the environment file has no effect: {why}"));
        }
        let files = ["PCMK_ca_file", "PCMK_cert_file", "PCMK_key_file"];
        let (mut set, missing): (Vec<&str>, Vec<&str>) =
            files.into_iter().partition(|name| self.get(name).is_some());
        if self.get("PCMK_crl_file").is_some() {
            set.push("PCMK_crl_file");
        }
        if !set.is_empty() && !missing.is_empty() {
            let (set, missing) = (set.join(" and "), missing.join(" and "));
            found.push(format!("{set} in the environment file has no effect without {missing}"));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_read_as_systemd_reads_it() {
        let mut found = Environment::default();
        found.read(
            "# PCMK_debug=yes\n\nPCMK_logfile=\"/a b\" # there\nexport PCMK_stderr='1'\n\
             PCMK_logpriority=info\nnothing\nPCMK_debug=\n",
        );
        assert_eq!(found.get("PCMK_logfile"), Some("/a b"));
        assert!(found.is_on("PCMK_stderr"));
        assert_eq!(found.get("PCMK_logpriority"), Some("info"));
        assert_eq!(found.get("PCMK_debug"), None);
    }

    #[test]
    fn variables_without_effect_are_named_with_the_reason() {
        let mut found = Environment::default();
        found.read(
            "SBD_OPTS=-v\nPCMK_logfile=/x\nTZ=UTC\nPCMK_logfiel=/x\nSBD_PACEMAKER=yes\n\
             VALGRIND_OPTS=\"--leak-check=full\"",
        );
        let told = found.without_effect();
        assert_eq!(told.len(), 2, "{told:?}");
        assert!(told[0].starts_with("PCMK_logfiel ") && told[0].ends_with("no such variable"));
        assert!(told[1].starts_with("SBD_OPTS ") && told[1].ends_with("the SBD disks itself"));
    }

    #[test]
    fn revocation_list_has_no_effect_without_certificates() {
        let mut found = Environment::default();
        found.set("PCMK_crl_file", "/list.pem");
        let [told] = &found.without_effect()[..] else { panic!("it has to be said") };
        assert!(told.starts_with("PCMK_crl_file ") && told.contains("PCMK_ca_file"), "{told}");
        for name in ["PCMK_ca_file", "PCMK_cert_file", "PCMK_key_file"] {
            found.set(name, "/x.pem");
        }
        assert!(found.without_effect().is_empty());
    }

    #[test]
    fn invalid_value_is_reported_with_the_allowed_values() {
        for (name, good, bad, wanted) in [
            ("PCMK_panic_action", "Sync-Off", "halt", "one of reboot, off, crash"),
            ("PCMK_logpriority", "error", "loud", "one of emerg"),
            ("PCMK_logfacility", "local3", "mail", "one of none"),
            ("PCMK_node_start_state", "standby", "offline", "one of default"),
            ("PCMK_fail_fast", "true", "maybe", "yes or no"),
            ("PCMK_node_action_limit", "0", "-1", "a non-negative number"),
            ("PCMK_remote_port", "3122", "0", "a number from 1 to 65535"),
            ("PCMK_logfile_mode", "0600", "0666", "0640 or stricter"),
        ] {
            let mut found = Environment::default();
            found.set(name, good);
            assert_eq!(found.without_effect(), [""; 0]);
            found.set(name, bad);
            let [told] = &found.without_effect()[..] else { panic!("{name} has to be named") };
            assert!(told.starts_with(&format!("{name}={bad} ")) && told.contains(wanted), "{told}");
            assert_eq!(found.word(name), None);
        }
    }

    #[test]
    fn a_file_that_cannot_be_read_is_not_skipped() {
        let text = |file: &str| (file == "/etc/default/sbd").then(|| "SBD_DEVICE=/a".to_owned());
        let found = Environment::from_files(|file| Ok::<_, ()>(text(file))).unwrap();
        assert_eq!(found.get("SBD_DEVICE"), Some("/a"));
        let failed = Environment::from_files(|file| text(file).map_or(Ok(None), |_| Err(file)));
        assert_eq!(failed, Err("/etc/default/sbd"));
    }

    #[test]
    fn pasted_characters_are_named() {
        let mut found = Environment::default();
        found.read("export\u{a0}PCMK_debug=yes\nSBD_DEVICE=“/a”\n\u{200b}SBD_WATCHDOG_DEV=/b");
        assert!(found.is_on("PCMK_debug"));
        let [quote, name] = &found.without_effect()[..] else { panic!("both have to be named") };
        assert!(quote.starts_with("SBD_DEVICE ") && quote.contains("typographic quote"), "{quote}");
        assert!(name.ends_with("its name contains an invisible character (U+200B)"), "{name}");
    }
}

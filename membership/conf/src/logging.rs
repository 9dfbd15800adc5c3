//! `logging {}`: what to log, and where.

use crate::tree::{Findings, Section};
use crate::values::Values;

/// Log severity. As a threshold, it admits messages of this severity or higher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// `err` and everything above.
    Error,
    Warning,
    /// `notice` and `info`.
    Info,
    Debug,
    Trace,
}

impl LogLevel {
    /// Maps a syslog(3) priority name to a level; unknown names count as `info`.
    pub fn of_priority(priority: &str) -> LogLevel {
        match priority {
            "emerg" | "alert" | "crit" | "err" | "error" => LogLevel::Error,
            "warning" => LogLevel::Warning,
            "debug" => LogLevel::Debug,
            _ => LogLevel::Info,
        }
    }

    /// Maps a `debug` value to a level.
    fn of_debug(debug: &str) -> LogLevel {
        match debug {
            "on" | "yes" => LogLevel::Debug,
            "trace" => LogLevel::Trace,
            _ => LogLevel::Info,
        }
    }
}

/// Log level per destination.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLevels {
    pub stderr: LogLevel,
    pub file: LogLevel,
    pub syslog: LogLevel,
}

/// A subsystem that `logger_subsys {}` can configure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subsystem {
    /// The whole ring protocol.
    Ring,
    /// Membership and quorum.
    Quorum,
    /// Reloads of `corosync.conf`.
    Reload,
    /// The connection to the witness.
    Witness,
}

impl Subsystem {
    /// Maps a Corosync subsystem name to its equivalent.
    fn named(name: &str) -> Option<Subsystem> {
        Some(match name {
            "TOTEM" | "KNET" => Subsystem::Ring,
            "QUORUM" | "VOTEQ" => Subsystem::Quorum,
            "CFG" | "CMAP" => Subsystem::Reload,
            "QDEVICE" => Subsystem::Witness,
            _ => return None,
        })
    }
}

/// `timestamp`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timestamp {
    Off,
    Seconds,
    Milliseconds,
}

/// `logging {}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logging {
    pub to_stderr: bool,
    pub to_syslog: bool,
    /// `logfile`, if `to_logfile` is on.
    pub logfile: Option<String>,
    pub syslog_facility: String,
    pub timestamp: Timestamp,
    /// `debug` and the priorities.
    pub levels: LogLevels,
    /// Per-subsystem levels from `logger_subsys {}`.
    pub subsystems: Vec<(Subsystem, LogLevels)>,
}

impl Default for Logging {
    fn default() -> Logging {
        read(&Section::default(), &mut Findings::new(""))
    }
}

pub(crate) fn read(root: &Section, found: &mut Findings<'_>) -> Logging {
    let v = Values::of(root, "logging");
    let on = |name: &str, default: bool| v.switch(name).unwrap_or(default);
    let levels = read_levels(&v, None);
    let sections = v.sections.iter().flat_map(|s| &s.sections);
    let subsystems = sections.filter(|s| s.name == "logger_subsys").filter_map(|section| {
        let of_one = Values::one(section, "logging.logger_subsys");
        let name = of_one.text("subsys")?;
        let subsystem = Subsystem::named(&name);
        if subsystem.is_none() {
            let text = format!("has no effect: no subsystem logs under the name {name}");
            found.warn(section.line, "logging.logger_subsys", text);
        }
        Some((subsystem?, read_levels(&of_one, Some(&v))))
    });
    Logging {
        to_stderr: on("to_stderr", true),
        to_syslog: on("to_syslog", true),
        logfile: v.text("logfile").filter(|_| on("to_logfile", false)),
        syslog_facility: v.text("syslog_facility").unwrap_or_else(|| "daemon".to_owned()),
        timestamp: match v.text("timestamp").as_deref() {
            Some("off" | "no") => Timestamp::Off,
            Some("on" | "yes") => Timestamp::Seconds,
            _ => Timestamp::Milliseconds,
        },
        levels,
        subsystems: subsystems.collect(),
    }
}

/// Reads a section's levels, inheriting unset ones from the enclosing section.
fn read_levels(v: &Values<'_>, around: Option<&Values<'_>>) -> LogLevels {
    let text = |name: &str| v.text(name).or_else(|| around?.text(name)).unwrap_or_default();
    let detail = LogLevel::of_debug(&text("debug"));
    // Debug output applies to every destination.
    let level = |name: &str| match detail {
        LogLevel::Info => LogLevel::of_priority(&text(name)),
        more => more,
    };
    LogLevels { stderr: detail, file: level("logfile_priority"), syslog: level("syslog_priority") }
}

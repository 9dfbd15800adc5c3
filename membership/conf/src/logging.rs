//! `logging {}`: what to log, and where.

use crate::tree::{Findings, Section};
use crate::values::Values;

/// How important a message is. A limit lets pass what is at least as important.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogLevel {
    /// `err` and everything above.
    Error,
    /// `warning`.
    Warning,
    /// `notice` and `info`.
    Info,
    /// `debug`.
    Debug,
    /// Even more.
    Trace,
}

impl LogLevel {
    /// The level of a priority, in the words of syslog(3); other words count as `info`.
    pub fn of_priority(priority: &str) -> LogLevel {
        match priority {
            "emerg" | "alert" | "crit" | "err" | "error" => LogLevel::Error,
            "warning" => LogLevel::Warning,
            "debug" => LogLevel::Debug,
            _ => LogLevel::Info,
        }
    }

    /// The level of a value of `debug`.
    fn of_debug(debug: &str) -> LogLevel {
        match debug {
            "on" | "yes" => LogLevel::Debug,
            "trace" => LogLevel::Trace,
            _ => LogLevel::Info,
        }
    }
}

/// What is logged, by place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogLevels {
    /// For the standard error.
    pub stderr: LogLevel,
    /// For the file.
    pub file: LogLevel,
    /// For the system log.
    pub syslog: LogLevel,
}

/// A part of the program that `logger_subsys {}` can be about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subsystem {
    /// All of the ring.
    Ring,
    /// Membership and quorum.
    Quorum,
    /// Changes of `corosync.conf`.
    Reload,
    /// The connection to the witness.
    Witness,
}

impl Subsystem {
    /// The part that does the work of one of Corosync.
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
    /// None.
    Off,
    /// With seconds.
    Seconds,
    /// With milliseconds.
    Milliseconds,
}

/// `logging {}`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Logging {
    /// `to_stderr`.
    pub to_stderr: bool,
    /// `to_syslog`.
    pub to_syslog: bool,
    /// `logfile`, if `to_logfile` is on.
    pub logfile: Option<String>,
    /// `syslog_facility`.
    pub syslog_facility: String,
    /// `timestamp`.
    pub timestamp: Timestamp,
    /// `debug` and the priorities.
    pub levels: LogLevels,
    /// The same of each `logger_subsys {}`.
    pub subsystems: Vec<(Subsystem, LogLevels)>,
}

impl Default for Logging {
    /// Without a configuration.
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
            let text = format!("has no effect: nothing is logged under the name {name}");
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

/// The levels of a section; what it does not say is as in the one around it.
fn read_levels(v: &Values<'_>, around: Option<&Values<'_>>) -> LogLevels {
    let text = |name: &str| v.text(name).or_else(|| around?.text(name)).unwrap_or_default();
    let detail = LogLevel::of_debug(&text("debug"));
    // Details are wanted wherever there is a log.
    let level = |name: &str| match detail {
        LogLevel::Info => LogLevel::of_priority(&text(name)),
        more => more,
    };
    LogLevels { stderr: detail, file: level("logfile_priority"), syslog: level("syslog_priority") }
}

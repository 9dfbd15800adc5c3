//! The daemon's log: to standard error, files and the system log.
//!
//! As with Corosync and Pacemaker, the ring logs according to `logging` in `corosync.conf`, and everything
//! else according to the environment file (`PCMK_logfile` and others). Logging never blocks, least of all the
//! ring: each destination has its own bounded queue and thread. Lines that do not fit are dropped, and their
//! number is logged to that destination. If the system log is systemd's journal, entries have structured
//! fields for their subject. A daemon also keeps recent messages in memory for cluster-wide log
//! queries.
//!
//! Every message passes [`as_line`], which redacts it, so no caller has to.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![forbid(unsafe_code)]

mod file;
mod filters;
mod journal;
mod output;
pub mod panics;
mod recent;

use std::fs::File;
use std::io::Write as _;
use std::os::fd::AsFd as _;
use std::sync::{Arc, Mutex, OnceLock, RwLock};
use std::time::{Duration, Instant};

use common_text::{shortened, single_line};
use crm_api::{LogLine, NodeLog};
use crm_settings::environment::Environment;
use membership_conf::{Logging, Timestamp};
use nix::syslog::{Facility, LogFlags, Priority, Severity, openlog, syslog};
use tracing::{Event, Level, Metadata, Subscriber, info, warn};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

use filters::LogFilters;
pub use filters::log_file;
use journal::{Fields, Journal, subsystem};
use output::{Line, Output, wall_ms};
use recent::Recent;

/// Timeout and polling interval for flushing the log on exit.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The longest message, in bytes.
const MESSAGE_MAX: usize = 16 << 10;

/// The log of this process; clones refer to the same one.
#[derive(Clone)]
pub struct Log(Arc<Shared>);

struct Shared {
    filters: RwLock<Arc<LogFilters>>,
    /// The settings from which the destinations are derived.
    settings: Mutex<(Logging, Environment)>,
    stderr: Output,
    syslog: Output,
    recent: OnceLock<Recent>,
}

impl Log {
    /// Starts logging to standard error, which systemd or the parent process collects. `SYSTOLE_LOG` sets its
    /// filter, such as `debug` or `crm_daemon=debug`. Call [`Log::finish`] before the process exits.
    pub fn start() -> Log {
        // This only sets the name, and cannot fail with a constant.
        let _ = openlog(Some(c"systole"), LogFlags::LOG_PID, Facility::LOG_DAEMON);
        let log = Log(Arc::new(Shared {
            filters: RwLock::new(Arc::new(LogFilters::stderr_only())),
            settings: Mutex::default(),
            stderr: stderr(),
            syslog: match Journal::of_host() {
                Some(journal) => Output::start(move |line| journal.write(line)),
                // A message that contains a NUL cannot be logged.
                None => Output::start(|line| {
                    syslog(Priority::new(line.severity, line.facility), line.message()).is_ok()
                }),
            },
            recent: OnceLock::new(),
        }));
        // There can be only one subscriber; if there is one already, it stays.
        let subscriber = tracing_subscriber::registry().with(log.clone());
        let _ = tracing::subscriber::set_global_default(subscriber);
        log
    }

    /// Sets the log destinations from these settings.
    pub fn configure(&self, logging: &Logging, environment: &Environment) {
        self.change(|settings| *settings = (logging.clone(), environment.clone()));
    }

    /// Applies a changed `logging` section of `corosync.conf`.
    pub fn reload(&self, logging: Logging) {
        self.change(|settings| settings.0 = logging);
    }

    /// Enables or disables verbose cluster logging, overriding `PCMK_debug`.
    pub fn set_verbose(&self, on: bool) {
        self.change(|settings| settings.1.set("PCMK_debug", if on { "yes" } else { "no" }));
        match on {
            true => {
                info!("debug logging is enabled until the daemon receives SIGUSR2 or is restarted")
            }
            false => info!("debug logging is disabled"),
        }
    }

    fn change(&self, change: impl FnOnce(&mut (Logging, Environment))) {
        let mut settings = self.0.settings.lock().unwrap_or_else(|e| e.into_inner());
        change(&mut settings);
        let (logging, environment) = &*settings;
        let (filters, problems) =
            LogFilters::new(logging, environment, filters::is_journal(), &self.filters());
        *self.0.filters.write().unwrap_or_else(|e| e.into_inner()) = Arc::new(filters);
        drop(settings);
        tracing::callsite::rebuild_interest_cache();
        problems.iter().for_each(|text| warn!("{text}"));
    }

    /// The variables that make resource agents log to the same destinations.
    pub fn for_agents(&self) -> Vec<(&'static str, String)> {
        self.filters().for_agents.clone()
    }

    /// Logs to this file as well.
    pub fn also_to(&self, path: &str) {
        *self.0.filters.write().unwrap_or_else(|e| e.into_inner()) =
            Arc::new(LogFilters::with_file(path));
        tracing::callsite::rebuild_interest_cache();
    }

    /// Starts keeping recent messages in memory, excluding debug messages.
    pub fn keep_recent(&self) {
        // Has no effect if already started.
        let _ = self.0.recent.set(Recent::start(wall_ms()));
    }

    /// Returns the messages still in memory for a time range, in milliseconds since the epoch.
    pub fn between(&self, span: (u64, u64)) -> NodeLog {
        self.0.recent.get().map(|recent| recent.between(span)).unwrap_or_default()
    }

    /// Returns the last messages about these resources that are still in memory.
    pub fn about(&self, resources: &[String], count: usize) -> Vec<LogLine> {
        self.0.recent.get().map(|recent| recent.about(resources, count)).unwrap_or_default()
    }

    /// Flushes all outputs, with a timeout.
    pub fn finish(&self) {
        let (filters, start) = (self.filters(), Instant::now());
        let files = filters.all_files().map(|file| &file.output);
        let recent = self.0.recent.get().map(|recent| &recent.output);
        let outputs: Vec<&Output> =
            files.chain(recent).chain([&self.0.stderr, &self.0.syslog]).collect();
        while outputs.iter().any(|output| output.is_busy()) && start.elapsed() < FLUSH_TIMEOUT {
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn filters(&self) -> Arc<LogFilters> {
        Arc::clone(&self.0.filters.read().unwrap_or_else(|e| e.into_inner()))
    }
}

/// The standard error output. Bypasses Rust's stderr lock, which would block all other writers while the pipe
/// is full.
fn stderr() -> Output {
    let mut file = std::io::stderr().as_fd().try_clone_to_owned().map(File::from);
    Output::start(move |line| {
        file.as_mut().is_ok_and(|file| file.write_all(line.text.as_bytes()).is_ok())
    })
}

impl<S: Subscriber> Layer<S> for Log {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        self.filters().want(metadata)
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(self.filters().most_detailed())
    }

    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let (metadata, filters) = (event.metadata(), self.filters());
        let level = metadata.level();
        let mut text = format!("{}{level:>5} ", time(filters.timestamp));
        let start = text.len();
        let mut message = String::new();
        let mut fields = Fields::new(&mut message);
        event.record(&mut fields);
        let mut fields = fields.finish();
        fields.push(subsystem(metadata.target()));
        text.extend([&*as_line(&message), "\n"]);
        let facility = filters.syslog(metadata);
        let line = Arc::new(Line {
            at_ms: wall_ms(),
            text,
            start,
            severity: severity(level),
            facility: facility.unwrap_or(Facility::LOG_DAEMON),
            fields,
        });
        if filters.stderr(metadata) {
            self.0.stderr.push(&line);
        }
        if facility.is_some() {
            self.0.syslog.push(&line);
        }
        if *level <= Level::INFO
            && let Some(recent) = self.0.recent.get()
        {
            recent.output.push(&line);
        }
        filters.files(metadata).for_each(|file| file.output.push(&line));
    }
}

/// Formats a message as one line of bounded length, without secrets. It may quote a value or agent output, which must
/// not be able to forge a log entry.
pub fn as_line(message: &str) -> String {
    // A value may have several lines, so they are joined first.
    cib_model::redaction::output(&[], &single_line(&shortened(message, MESSAGE_MAX)))
}

/// The time, with a space after it.
fn time(timestamp: Timestamp) -> String {
    // "2026-01-02T03:04:05.678901Z"
    let length = match timestamp {
        Timestamp::Off => return String::new(),
        Timestamp::Seconds => 19,
        Timestamp::Milliseconds => 23,
    };
    let mut text = String::new();
    let _ = SystemTime.format_time(&mut Writer::new(&mut text));
    text.truncate(length);
    text.push_str("Z ");
    text
}

fn severity(level: &Level) -> Severity {
    match *level {
        Level::ERROR => Severity::LOG_ERR,
        Level::WARN => Severity::LOG_WARNING,
        Level::INFO => Severity::LOG_INFO,
        _ => Severity::LOG_DEBUG,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_time_as_precisely_as_configured() {
        let form = |timestamp| time(timestamp).replace(|c: char| c.is_ascii_digit(), "0");
        assert_eq!(form(Timestamp::Off), "");
        assert_eq!(form(Timestamp::Seconds), "0000-00-00T00:00:00Z ");
        assert_eq!(form(Timestamp::Milliseconds), "0000-00-00T00:00:00.000Z ");
    }

    #[test]
    fn a_message_is_one_line_of_limited_length() {
        assert_eq!(as_line("a is now b\r\n INFO c\u{9b}"), "a is now b\\r\\n INFO c\\u009b");
        assert_eq!(as_line(&"x".repeat(1 << 20)).len(), MESSAGE_MAX);
    }

    #[test]
    fn no_message_keeps_a_secret() {
        let change = |name: &str, values: &str| {
            format!(
                "Setting {name}[n1] in instance_attributes: {values} | from n1 with no write delay"
            )
        };
        let cases = [
            (
                change("api_token", "(unset) -> Open\nSesame | from x"),
                change("api_token", "(unset) -> ***"),
            ),
            (change("api_token", "a -> b -> (unset)"), change("api_token", "*** -> ***")),
            (change("pingd", "0 -> 1000"), change("pingd", "0 -> 1000")),
            (
                change("url", "(unset) -> ftp://u:Sesame@h"),
                change("url", "(unset) -> ftp://u:***@h"),
            ),
            ("aborted by db_password=Sesame".to_owned(), "aborted by db_password=***".to_owned()),
        ];
        for (message, expected) in cases {
            assert_eq!(as_line(&message), expected);
        }
        assert!(!as_line(&change("api_token", &"Sesame".repeat(MESSAGE_MAX))).contains("Sesame"));
    }
}

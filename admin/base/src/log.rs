//! Messages that Pacemaker's tools write to their log instead of to their output.
//!
//! They go to standard error if `PCMK_stderr` is true: errors always, others if
//! `PCMK_trace_functions` contains the function that they come from, or if the verbosity is high
//! enough.

/// The levels of messages, most important first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    Error,
    Warning,
    Info,
    /// An intermediate step.
    Debug,
    /// Inputs to decisions.
    Trace,
}

impl Level {
    fn name(self) -> &'static str {
        match self {
            Level::Error => "error",
            Level::Warning => "warning",
            Level::Info => "info",
            Level::Debug => "debug",
            Level::Trace => "trace",
        }
    }
}

/// Whether to print messages of this level from `function` at a given verbosity.
pub fn wanted(function: &str, level: Level, verbose: usize) -> bool {
    let set = |name: &str| std::env::var(name).unwrap_or_default();
    let on = cib_model::is_true(Some(&set("PCMK_stderr")));
    let traced = || set("PCMK_trace_functions").split(',').any(|f| f == function);
    let most = match verbose {
        0 => Level::Error,
        1 | 2 => Level::Warning,
        3 => Level::Info,
        4 => Level::Debug,
        _ => Level::Trace,
    };
    on && (level <= most || traced())
}

/// Writes a message from `function` in `file`, if it is to be printed.
pub fn write(function: &str, file: &str, level: Level, verbose: usize, text: &str) {
    if wanted(function, level, verbose) {
        errln!("({function}@{file}.rs:1) \t{}: {text}", level.name());
    }
}

/// Logs an error.
pub fn error(function: &str, file: &str, text: &str) {
    write(function, file, Level::Error, 0, text);
}

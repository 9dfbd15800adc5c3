//! Options shared by many verbs: the target CIB, and how changes are applied.

use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, value_parser};

/// Default timeout of `--wait`, in seconds.
const DEFAULT_WAIT: &str = "3600";

/// Nouns that accept `--file`, and whether their changes support preview and waiting.
const NOUNS: [(&str, bool); 19] = [
    ("acl", true),
    ("alert", true),
    ("apply", false),
    ("check", false),
    ("cib", true),
    ("config", true),
    ("constraint", true),
    ("edit", false),
    ("explain", false),
    ("health", false),
    ("import", false),
    ("node", true),
    ("property", true),
    ("resource", true),
    ("status", false),
    ("stonith", true),
    ("tag", true),
    ("ticket", false),
    ("verify", false),
];

/// Parsed values of the shared options.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options {
    /// Print results as JSON.
    pub(crate) json: bool,
    /// Accept invalid changes.
    pub(crate) force: bool,
    /// CIB file to use instead of the running cluster.
    pub(crate) file: Option<PathBuf>,
    /// Only show what would change.
    pub(crate) dry_run: bool,
    /// Timeout for waiting for the effects of a change.
    pub(crate) wait: Option<Duration>,
}

/// Adds the options to the nouns that support them.
pub(crate) fn added(command: Command) -> Command {
    // These ids must differ from per-verb argument ids, unless the meaning is the same.
    let file = Arg::new("cib_file")
        .long("file")
        .value_name("FILE")
        .value_parser(value_parser!(PathBuf))
        .help("Use the CIB in this file instead of the running cluster's (also: CIB_file)");
    let dry_run = Arg::new("dry_run")
        .long("dry-run")
        .action(ArgAction::SetTrue)
        .help("Only show what would change, and what the cluster would do");
    let wait = Arg::new("wait")
        .long("wait")
        .value_name("SECONDS")
        .value_parser(value_parser!(u64))
        .num_args(0..=1)
        .require_equals(true)
        .default_missing_value(DEFAULT_WAIT)
        .help("Wait until the cluster has applied the change");
    command.mut_subcommands(|noun| {
        let Some((_, changes)) = NOUNS.iter().find(|(name, _)| *name == noun.get_name()) else {
            return noun;
        };
        let more = [&dry_run, &wait].into_iter().filter(|_| *changes);
        noun.args([&file].into_iter().chain(more).map(|arg| arg.clone().global(true)))
    })
}

impl Options {
    /// The options of a parsed command line.
    pub(crate) fn read(matches: &ArgMatches) -> Options {
        let flag = |name| matches.get_one::<bool>(name).copied().unwrap_or_default();
        let mut options =
            Options { json: flag("json"), force: flag("force"), ..Options::default() };
        if let Some((_, noun)) = matches.subcommand() {
            // Not all nouns define these options.
            let file = noun.try_get_one::<PathBuf>("cib_file").ok().flatten();
            let dry_run = noun.try_get_one::<bool>("dry_run").ok().flatten();
            let wait = noun.try_get_one::<u64>("wait").ok().flatten();
            // Ignore a verb's own default, which is not a request to wait.
            let wait = wait.filter(|_| noun.value_source("wait") == Some(ValueSource::CommandLine));
            options.file = file.cloned();
            options.dry_run = dry_run.copied().unwrap_or_default();
            options.wait = wait.copied().map(Duration::from_secs);
        }
        options
    }
}

//! Pacemaker's and Corosync's tools under their own names.
//!
//! [`run`] takes the binary's invocation name and its arguments. Each tool is a module with an option table
//! and an entry function; results go to [`output::Out`], which prints them as text or XML.

#![cfg_attr(test, allow(clippy::disallowed_methods, reason = "scratch files"))]
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

/// Prints a line on the standard error.
macro_rules! errln {
    ($($part:tt)*) => { admin_base::print::eprint(format_args!("{}\n", format_args!($($part)*))) };
}

pub mod args;
mod attrd_updater;
mod cibadmin;
mod cibsecret;
mod cmapctl;
mod common;
mod corosync;
mod cpgtool;
mod crm_attribute;
mod crm_diff;
mod crm_error;
mod crm_failcount;
mod crm_master;
mod crm_mon;
mod crm_node;
mod crm_report;
mod crm_resource;
mod crm_rule;
mod crm_shadow;
mod crm_simulate;
mod crm_standby;
mod crm_ticket;
mod crm_verify;
mod crmadmin;
mod cts_exec_helper;
mod daemons;
mod devices;
mod dlm_stonith;
mod html;
mod iso8601;
mod keygen;
mod libraries;
pub mod options;
pub mod output;
pub mod patch_text;
mod qdevice;
mod schema;
mod show;
mod stonith_admin;

pub use daemons::{Remote, Standalone, remote, standalone};

use Run::{Plain, Status};
use admin_base::error::ToolError;
use admin_base::exit;
use args::{Opt, ParsedArgs};
use output::Out;

/// A tool's entry function.
enum Run {
    /// Succeeds, or returns the error to report.
    Plain(fn(&ParsedArgs, &mut Out) -> Result<(), ToolError>),
    /// Reports its own errors and returns the exit status.
    Status(fn(&ParsedArgs, &mut Out) -> i32),
}

/// One of the tools.
pub struct Tool {
    /// The invocation name.
    pub name: &'static str,
    /// One-line description.
    pub about: &'static str,
    /// Options, excluding the [common ones](args::COMMON).
    pub options: &'static [Opt],
    /// Whether the tool takes positional arguments.
    pub accepts_positional: bool,
    /// Whether long options may be abbreviated, because the original uses getopt.
    abbreviations: bool,
    run: Run,
}

const fn tool(name: &'static str, options: &'static [Opt], run: Run, about: &'static str) -> Tool {
    Tool { name, about, options, accepts_positional: false, abbreviations: false, run }
}

impl Tool {
    const fn with_positional(self) -> Tool {
        Tool { accepts_positional: true, ..self }
    }

    const fn with_abbreviations(self) -> Tool {
        Tool { abbreviations: true, ..self }
    }
}

/// All tools.
pub const TABLE: &[Tool] = &[
    tool(
        "attrd_updater",
        attrd_updater::OPTIONS,
        Plain(attrd_updater::run),
        "Reads and changes transient node attributes",
    ),
    tool(
        "cibadmin",
        cibadmin::OPTIONS,
        Status(cibadmin::run),
        "Reads and changes the cluster's configuration and status",
    )
    .with_positional()
    .with_abbreviations(),
    tool(
        "cibsecret",
        cibsecret::OPTIONS,
        Plain(cibsecret::run),
        "Stores secret resource parameters outside the CIB",
    )
    .with_positional(),
    tool("corosync", daemons::COROSYNC_OPTIONS, Status(daemons::corosync), "The membership layer"),
    tool(
        "corosync-cfgtool",
        corosync::CFG_OPTIONS,
        Status(corosync::cfgtool),
        "Shows the links to other nodes",
    ),
    tool(
        "corosync-cmapctl",
        cmapctl::OPTIONS,
        Status(cmapctl::run),
        "Shows the settings of the membership layer",
    )
    .with_positional(),
    tool(
        "corosync-cpgtool",
        cpgtool::OPTIONS,
        Plain(cpgtool::run),
        "Shows process groups and their members",
    ),
    tool("corosync-keygen", keygen::OPTIONS, Plain(keygen::run), "Creates a cluster key"),
    tool(
        "corosync-qdevice-tool",
        qdevice::NODE_OPTIONS,
        Plain(qdevice::of_node),
        "Shows the node's connection to its witness",
    ),
    tool(
        "corosync-qnetd-tool",
        qdevice::WITNESS_OPTIONS,
        Plain(qdevice::of_witness),
        "Shows the nodes that are connected to this witness",
    ),
    tool(
        "corosync-quorumtool",
        corosync::QUORUM_OPTIONS,
        Status(corosync::quorumtool),
        "Shows quorum and members",
    ),
    tool(
        "crm_attribute",
        crm_attribute::OPTIONS,
        Plain(crm_attribute::run),
        "Reads and changes cluster options and node attributes",
    ),
    tool("crm_diff", crm_diff::OPTIONS, Status(crm_diff::run), "Creates and applies XML patchsets"),
    tool("crm_error", crm_error::OPTIONS, Status(crm_error::run), "Explains error codes")
        .with_positional(),
    tool(
        "crm_failcount",
        crm_failcount::OPTIONS,
        Status(crm_failcount::run),
        "Reads and clears fail counts",
    )
    .with_abbreviations(),
    tool(
        "crm_master",
        crm_master::OPTIONS,
        Status(crm_master::run),
        "Reads and changes promotion scores",
    )
    .with_abbreviations(),
    tool("crm_mon", crm_mon::OPTIONS, Plain(crm_mon::run), "Shows the state of the cluster"),
    tool(
        "crm_node",
        crm_node::OPTIONS,
        Plain(crm_node::run),
        "Shows the local node and the membership",
    ),
    tool(
        "crm_report",
        crm_report::OPTIONS,
        Plain(crm_report::run),
        "Collects logs and configuration for later analysis",
    )
    .with_positional()
    .with_abbreviations(),
    tool(
        "crm_resource",
        crm_resource::OPTIONS,
        Status(crm_resource::run),
        "Shows and changes resources and their placement",
    )
    .with_positional(),
    tool(
        "crm_rule",
        crm_rule::OPTIONS,
        Status(crm_rule::run),
        "Checks whether rules are in effect",
    ),
    tool(
        "crm_shadow",
        crm_shadow::OPTIONS,
        Status(crm_shadow::run),
        "Manages shadow copies of the cluster's configuration",
    ),
    tool(
        "crm_standby",
        crm_standby::OPTIONS,
        Status(crm_standby::run),
        "Puts nodes into standby and takes them \
        out of it",
    )
    .with_abbreviations(),
    tool(
        "crm_simulate",
        crm_simulate::OPTIONS,
        Status(crm_simulate::run),
        "Shows what the cluster would do in a given state",
    ),
    tool("crm_ticket", crm_ticket::OPTIONS, Plain(crm_ticket::run), "Shows and changes tickets"),
    tool(
        "crm_verify",
        crm_verify::OPTIONS,
        Status(crm_verify::run),
        "Checks whether a configuration is valid",
    ),
    tool(
        "crmadmin",
        crmadmin::OPTIONS,
        Plain(crmadmin::run),
        "Shows nodes, the DC and the state of the daemon",
    ),
    tool(
        "cts-exec-helper",
        cts_exec_helper::OPTIONS,
        Plain(cts_exec_helper::run),
        "Sends one request to a standalone executor",
    ),
    tool(
        "dlm_stonith",
        &[],
        Status(dlm_stonith::run),
        "Requests fencing on behalf of the distributed lock manager",
    ),
    tool("iso8601", iso8601::OPTIONS, Status(iso8601::run), "Shows dates, durations and periods"),
    tool(
        "pacemaker-attrd",
        daemons::STANDALONE_OPTIONS,
        Status(daemons::silent_daemon),
        "Runs a standalone attribute manager",
    )
    .with_positional(),
    tool(
        "pacemaker-based",
        daemons::DAEMON_OPTIONS,
        Status(daemons::daemon),
        "Cluster options of the CIB manager",
    )
    .with_positional(),
    tool(
        "pacemaker-controld",
        daemons::DAEMON_OPTIONS,
        Status(daemons::daemon),
        "Cluster options of the controller",
    )
    .with_positional(),
    tool(
        "pacemaker-execd",
        daemons::STANDALONE_OPTIONS,
        Status(daemons::silent_daemon),
        "Runs a standalone executor",
    )
    .with_positional(),
    tool(
        "pacemaker-fenced",
        daemons::STANDALONE_OPTIONS,
        Status(daemons::daemon),
        "Shows fencing device parameters, or runs a standalone fencer",
    )
    .with_positional(),
    tool(
        "pacemaker-remoted",
        daemons::REMOTE_OPTIONS,
        Status(daemons::remote_refused),
        "Runs resources on this host as a remote node of a cluster",
    )
    .with_positional(),
    tool(
        "pacemaker-schedulerd",
        daemons::DAEMON_OPTIONS,
        Status(daemons::daemon),
        "Cluster options of the policy engine",
    )
    .with_positional(),
    tool(
        "pacemakerd",
        daemons::PACEMAKERD_OPTIONS,
        Status(daemons::pacemakerd),
        "Shows the features of this release",
    ),
    tool(
        "stonith_admin",
        stonith_admin::OPTIONS,
        Status(stonith_admin::run),
        "Fences nodes, shows devices and history",
    ),
];

/// The names that [`run`] knows.
pub const TOOLS: &[&str] = &NAMES;

/// The names in [`TABLE`]. Iterators cannot be used in a constant.
const NAMES: [&str; TABLE.len()] = {
    let mut names = [""; TABLE.len()];
    let mut ix = 0;
    while ix < names.len() {
        names[ix] = TABLE[ix].name;
        ix += 1;
    }
    names
};

/// The RELAX NG schema of XML results, `api/api-result.rng`, for programs that read it.
pub fn results_schema() -> String {
    cib_schema::relax_ng_of(include_str!("results.grammar"))
}

/// Runs the tool `name` with the arguments after it and returns its exit status, 127 if there is no
/// tool of this name.
pub fn run(name: &str, args: &[String]) -> i32 {
    match TABLE.iter().find(|t| t.name == name) {
        Some(tool) => start(tool, args),
        None => {
            errln!("{name}: unknown tool");
            127
        }
    }
}

/// Parses the arguments, handles the options that all tools have, and runs the tool.
fn start(tool: &Tool, args: &[String]) -> i32 {
    let fail = |text: &str| {
        let mut out = Out::plain(tool.name);
        out.fail(text);
        out.finish(exit::USAGE)
    };
    let given = match args::parse_with(tool.options, args, tool.abbreviations) {
        Ok(given) => given,
        Err(text) => return fail(&text),
    };
    let mut out = match Out::new(tool.name, args, &given) {
        Ok(out) => out,
        Err(text) => return fail(&text),
    };
    warn_of_ignored_arguments(tool, &given, &mut out);

    let code = if given.has("help") || given.has("help-all") {
        print_help(tool, &mut out);
        exit::OK
    } else if given.has("version") {
        let own_version = || format!("Systole {} ({})", env!("CARGO_PKG_VERSION"), tool.name);
        out.line(&daemons::version_text(tool.name).unwrap_or_else(own_version));
        exit::OK
    } else {
        match tool.run {
            Status(run) => run(&given, &mut out),
            Plain(run) => {
                let result = run(&given, &mut out);
                out.status(result.map(|()| exit::OK))
            }
        }
    };
    out.finish(code)
}

fn warn_of_ignored_arguments(tool: &Tool, given: &ParsedArgs, out: &mut Out) {
    let options = tool.options.iter().chain(&args::COMMON);
    for opt in options.filter(|opt| given.has(opt.long)) {
        if let args::Effect::Idle(reason) = opt.effect {
            out.fail(&format!("warning: --{} has no effect: {reason}", opt.long));
        }
    }

    // Pacemaker's tools ignore extra arguments, so scripts may pass some.
    if !tool.accepts_positional
        && let Some(word) = given.rest.first()
    {
        out.fail(&format!("warning: '{word}' has no effect: unexpected argument"));
    }
}

fn print_help(tool: &Tool, out: &mut Out) {
    out.line(&format!("{} - {}\n\nOptions:", tool.name, tool.about));

    // An option without a help text is hidden.
    let is_documented = |opt: &&Opt| !opt.help.is_empty();
    for opt in tool.options.iter().chain(args::COMMON.iter()).filter(is_documented) {
        let short = opt.short.map(|c| format!("-{c}, ")).unwrap_or("    ".into());
        let value = match opt.value {
            args::Value::No => "",
            args::Value::Required => "=VALUE",
            args::Value::Optional => "[=VALUE]",
        };
        out.line(&format!("  {short}--{:28} {}", format!("{}{value}", opt.long), opt.help));
    }
}

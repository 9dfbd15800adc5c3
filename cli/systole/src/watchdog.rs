//! `fence_watchdog` as a program, for tools that query its metadata. The cluster performs the fencing actions
//! itself, since only it knows whether a lost node's watchdog has fired.

use admin_base::print::{eprint, exit_status, print};
use fence_agents_options::{Agent, RawOptions, Spec, metadata, usage};

pub(crate) const NAMES: &[&str] = &["fence_watchdog"];

const AGENT: Agent = Agent {
    short: "Waits until the watchdog of a lost node has restarted it",
    long: "A node with an armed watchdog is restarted if it loses quorum and does not stop its resources \
        in time. The cluster itself waits for the restart if fencing-watchdog-timeout is set.",
    specs: SPECS,
    actions: &[
        "name=\"on\"",
        "name=\"off\"",
        "name=\"reboot\"",
        "name=\"monitor\"",
        "name=\"metadata\"",
        "name=\"validate-all\"",
    ],
};

const SPECS: &[Spec] = &[
    Spec::text("action", "action", "Fencing action").short('o').by_default("off"),
    Spec::switch("version", "Print the version").short('V'),
    Spec::switch("usage", "Print this help").short('h').long("help"),
];

/// Runs the agent with the command line `args`, or with options from standard input if there is none.
/// Returns the exit code: 0 success, 1 failure.
pub(crate) fn run(name: &str, args: &[String]) -> i32 {
    let result = RawOptions::read(SPECS, args).and_then(|given| {
        for warning in given.warnings() {
            eprint(format_args!("{name}: {warning}\n"));
        }
        answer(name, &given)
    });
    match result {
        Ok(text) => {
            print(format_args!("{text}"));
            exit_status(0)
        }
        Err(reason) => {
            eprint(format_args!("{name}: Failed: {reason}\n"));
            1
        }
    }
}

fn answer(name: &str, given: &RawOptions) -> Result<String, String> {
    match given.text("action").unwrap_or_default() {
        _ if given.is_on("usage") => Ok(usage(name, &AGENT) + "\n"),
        _ if given.is_on("version") => Ok(format!("{name} {}\n", env!("CARGO_PKG_VERSION"))),
        "metadata" => Ok(metadata(name, &AGENT) + "\n"),
        // The device has no dependencies, so these always succeed.
        "monitor" | "validate-all" => Ok(String::new()),
        action => {
            Err(format!("only the cluster can perform \"{action}\": use 'systole stonith fence'"))
        }
    }
}

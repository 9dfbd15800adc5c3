//! The help of `--force`. Every verb accepts the option, but only some use it, and not all in the same way.

use clap::{Arg, ArgAction, Command};

/// Nouns and verbs, at any level, on which the option has no effect.
const UNUSED: &str = "agents audit check cleanup compare completion daemon demo describe diff doctor explain failcount \
    fence keygen list man membership readiness rekey relations reload remote replay schemas secret \
    show status support-bundle verify watch witness";

/// Replaces the general help where it does not apply.
pub(crate) fn described(parent: Command) -> Command {
    let above = parent.get_name().to_owned();
    parent.mut_subcommands(|command| {
        if command.get_arguments().any(|arg| arg.get_id() == "force") {
            return command;
        }
        // An argument with the same id takes the place of the global one.
        let force = Arg::new("force").long("force").action(ArgAction::SetTrue).global(true);
        let force = match (&*above, command.get_name()) {
            ("ticket", "grant") => force.help("Confirm that no other site holds the ticket"),
            ("ticket", "revoke" | "delete") => {
                force.help("Confirm that the ticket's resources may be stopped")
            }
            ("resource", "debug") => {
                force.help("Run the action even if the resource is active elsewhere")
            }
            ("cluster", "backup") => force.help("Replace an existing file"),
            ("cluster", "restore") => force.help("Restore despite the reason for a refusal"),
            ("node", "reboot") => {
                force.help("Accept the outage of a service, and override holds and limits")
            }
            ("node", "abandon") => force.help("Do so although a fence device reads a node as on"),
            ("systole", "drill") => {
                force.help("Begin despite warnings of 'systole health', holds and limits")
            }
            ("cluster", "stop") => force.help("Skip the checks of whether this node may leave"),
            ("volume", "create") => force.help("Do without fencing, and override holds and limits"),
            ("quorum", "expect") => force.help("Accept the loss of quorum"),
            ("sbd", "create" | "enable") => force.help("Overwrite other data on the disks"),
            ("ticket" | "quorum" | "sbd", _)
            | ("volume", "resize" | "promote" | "reclaim")
            | ("procedure", "follow")
            | ("stonith", "history" | "confirm") => force.hide(true),
            (_, name) if UNUSED.split(' ').any(|unused| unused == name) => force.hide(true),
            _ => return described(command),
        };
        command.arg(force)
    })
}

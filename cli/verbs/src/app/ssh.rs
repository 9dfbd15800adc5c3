//! Passes `app exec` and `app run` on to the container's node, so that ssh carries the streams.

use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::time::Duration;

use admin_base::ssh::{Login, Options};
use admin_ops::workloads::application::{Command, Streams, Target};
use anyhow::Context;
use crm_api::Info;

/// Every command waits for the timeout if a firewall drops ssh, so it is short.
const OPTIONS: Options<'_> = Options { connect_timeout: Duration::from_secs(2), ..Options::BATCH };

/// A login to a member, under its address or its name, if that has a release with streams.
pub(super) fn reach(info: &Info, node: &str) -> Option<Login> {
    let (id, ..) = info.nodes.iter().find(|(_, name, _)| name == node)?;
    let (_, config) = admin_ops::shared::corosync_conf::running_conf(info).ok()?;
    let address = config.nodes.iter().find(|known| known.id == *id)?.addresses.values().next()?;

    let login = Login::open_node(node, Some(address), &OPTIONS).ok()?;

    let mut help = login.command(&["systole", "app", "exec", "--here", "--help"]);
    let status = help.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.ok()?.success().then_some(login)
}

/// Replaces this process with ssh, and so returns only errors.
pub(super) fn pass_on(login: &Login, command: &Command<'_>, force: bool) -> anyhow::Result<i32> {
    let mode = match command.streams {
        Streams::Attached { has_terminal: true, .. } => "-t",
        Streams::Attached { has_input: true, .. } => "-T",
        _ => "-nT",
    };
    let words = words(command, force);
    let words: Vec<&str> = words.iter().map(String::as_str).collect();

    let error = login.command_with(&[mode], &words).exec();
    Err(error).context("cannot run ssh")
}

fn words(command: &Command<'_>, force: bool) -> Vec<String> {
    let (verb, replica) = match command.target {
        Target::Replica(number) => ("exec", number),
        Target::NewContainer => ("run", None),
    };
    let mut words = Vec::from(["systole", "app", verb, "--here"].map(str::to_owned));

    words.extend(force.then(|| "--force".to_owned()));
    words.push(format!("--timeout={}s", command.timeout.as_secs()));
    words.extend(replica.map(|number| format!("--replica={number}")));
    words.extend(command.user.map(|user| format!("--user={user}")));
    words.extend(command.directory.map(|directory| format!("--workdir={directory}")));
    words.extend(command.entrypoint.map(|program| format!("--entrypoint={program}")));
    words.extend(command.environment.iter().map(|variable| format!("--env={variable}")));

    words.extend(["--", command.application, command.service].map(str::to_owned));
    words.extend_from_slice(command.words);
    words
}

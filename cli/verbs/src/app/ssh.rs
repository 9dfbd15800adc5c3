//! Passes `app exec` and `app run` on to the container's node, so that ssh carries the streams.

use std::os::unix::process::CommandExt;
use std::process::{Command as Process, Stdio};

use admin_ops::workloads::application::{Command, Streams, Target};
use anyhow::Context;
use crm_api::Info;

/// Every command waits for the timeout if a firewall drops ssh, so it is short.
const OPTIONS: [&str; 4] =
    ["-oBatchMode=yes", "-oConnectTimeout=2", "-oServerAliveInterval=20", "-oLogLevel=ERROR"];

/// The address or name under which root can log in to a member without a prompt, if that has a release with streams.
pub(super) fn reach(info: &Info, node: &str) -> Option<String> {
    let (id, ..) = info.nodes.iter().find(|(_, name, _)| name == node)?;
    let (_, config) = admin_ops::shared::corosync_conf::running_conf(info).ok()?;
    let address = config.nodes.iter().find(|known| known.id == *id)?.addresses.values().next()?;

    let answers = |host: &&str| {
        let mut ssh = Process::new("ssh");
        ssh.args(OPTIONS).args(["-n", "--", host, "systole app exec --here --help"]);
        ssh.stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .is_ok_and(|status| status.success())
    };
    [address.as_str(), node].into_iter().find(answers).map(str::to_owned)
}

/// Replaces this process with ssh, and so returns only errors.
pub(super) fn pass_on(host: &str, command: &Command<'_>, force: bool) -> anyhow::Result<i32> {
    let mode = match command.streams {
        Streams::Attached { has_terminal: true, .. } => "-t",
        Streams::Attached { has_input: true, .. } => "-T",
        _ => "-nT",
    };
    let quoted =
        words(command, force).into_iter().map(|word| format!("'{}'", word.replace('\'', r"'\''")));

    let error = Process::new("ssh").args(OPTIONS).args([mode, "--", host]).args(quoted).exec();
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

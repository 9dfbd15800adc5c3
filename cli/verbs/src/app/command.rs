//! `systole app exec` and `systole app run`.

use std::io::{IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use admin_ops::ErrorKind;
use admin_ops::workloads::application::{self, Command, Stream, Streams, Target};
use clap::Args;
use common_text::words::{Dialect, split};
use nix::poll::{PollFd, PollFlags, poll};
use nix::unistd::{geteuid, getpgrp, tcgetpgrp};

use super::ssh;
use crate::print_json;
use crate::session::Session;

#[derive(Args)]
pub(crate) struct Options {
    /// Name of the application
    pub(super) name: String,
    /// Name of the service
    pub(super) service: String,
    /// Run the command as this user of the container
    #[arg(short, long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Kill the command after this time
    #[arg(long, value_name = "TIME", default_value = "1h")]
    timeout: String,
    /// Set a variable; without a value, pass on that of this shell
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    environment: Vec<String>,
    /// Run the command in this directory of the container
    #[arg(short, long, value_name = "DIRECTORY")]
    workdir: Option<String>,
    /// Give the command no terminal (default: one if standard input and output are terminals)
    #[arg(short = 'T', long = "no-tty", alias = "no-TTY")]
    no_tty: bool,
    /// Fail if the command cannot have a terminal
    #[arg(short, long, conflicts_with = "no_tty")]
    tty: bool,
    /// Fail if the command cannot have standard input
    #[arg(short, long)]
    interactive: bool,
    /// Another node has passed the command on over ssh.
    #[arg(long, hide = true)]
    here: bool,
}

impl Options {
    fn variables(&self) -> anyhow::Result<Vec<String>> {
        let mut variables = Vec::new();
        for given in &self.environment {
            if given.contains('=') {
                variables.push(given.clone());
                continue;
            }
            let value = std::env::var(given).map_err(|_| {
                ErrorKind::Usage
                    .error(format!("--env {given}: this shell exports no such variable"))
            })?;
            variables.push(format!("{given}={value}"));
        }
        Ok(variables)
    }

    fn attached_streams(&self) -> anyhow::Result<Streams> {
        let input = std::io::stdin();
        // A job in the background would be stopped for reading its terminal.
        let has_input = !input.is_terminal() || tcgetpgrp(&input) == Ok(getpgrp());
        let is_at_terminal = has_input && input.is_terminal();
        if self.tty && !is_at_terminal {
            return Err(ErrorKind::Usage.error("standard input is not a terminal; leave out --tty"));
        }

        // A terminal would change the line ends of a dump.
        let is_usual = is_at_terminal && std::io::stdout().is_terminal() && !self.no_tty;
        Ok(Streams::Attached { has_input, has_terminal: self.tty || is_usual })
    }
}

/// How long a caller has to write its first byte. Every call with an idle pipe, as over ssh, waits this long.
const INPUT_WAIT_MS: u16 = 300;
/// How long an earlier program in a pipeline has to end without output. It only bounds the wait for the refusal.
const PIPELINE_WAIT_MS: u16 = 60_000;

/// Whether standard input is the standard output of another process.
fn is_in_pipeline() -> bool {
    let Ok(input) = std::fs::read_link("/proc/self/fd/0") else { return false };
    let mut processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    input.to_string_lossy().starts_with("pipe:")
        && processes.any(|process| {
            std::fs::read_link(process.path().join("fd/1")).is_ok_and(|output| output == input)
        })
}

/// Whether a file or a pipe offers data, such as a dump that the user means to restore.
fn has_input() -> bool {
    let mut input = std::io::stdin();
    if input.is_terminal() {
        return false;
    }

    let has_writer = is_in_pipeline();
    let wait_ms = if has_writer { PIPELINE_WAIT_MS } else { INPUT_WAIT_MS };
    if poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], wait_ms) != Ok(1) {
        // A silent program may still write, like a dump that waits for a lock.
        return has_writer;
    }
    input.read(&mut [0]).is_ok_and(|count| count > 0)
}

pub(super) fn run(
    session: &mut Session,
    options: &Options,
    target: Target,
    entrypoint: Option<&str>,
    words: &[String],
) -> anyhow::Result<i32> {
    let timeout_ms = cib_model::parse_ms(&options.timeout).and_then(|ms| u64::try_from(ms).ok());
    // Pacemaker's syntax has no days.
    let in_days = || admin_ops::configure::resource::words::sum_of_parts(&options.timeout);
    let timeout_ms = timeout_ms.or_else(in_days).ok_or_else(|| {
        ErrorKind::Usage
            .error(format!("--timeout {} is not a time, such as 10min", options.timeout))
    })?;
    let environment = options.variables()?;

    // As in Compose, an entrypoint may have arguments. A node that passes it on has split them off already.
    let given = match entrypoint {
        Some(text) if !options.here => split(text, Dialect::Plain).unwrap_or_default(),
        _ => Vec::new(),
    };
    let entrypoint = given.first().map(String::as_str).or(entrypoint);
    let words = &Vec::from_iter(given.iter().skip(1).chain(words).cloned());

    let mut command = Command {
        application: &options.name,
        service: &options.service,
        target,
        words,
        user: options.user.as_deref(),
        timeout: Duration::from_millis(timeout_ms),
        environment: &environment,
        directory: options.workdir.as_deref(),
        entrypoint,
        streams: options.attached_streams()?,
    };

    let node = application::node_of_command(session, &command)?;
    if geteuid().is_root() && !session.json {
        let info = session.info()?;
        if node == info.name || options.here {
            return follow(session, &command);
        }
        if let Some(login) = ssh::reach(&info, &node) {
            return ssh::pass_on(&login, &command, session.force);
        }
    }

    if options.interactive || options.tty || has_input() {
        return Err(ErrorKind::Usage.error(format!(
            "nothing was run, because the command would not get its input or terminal. Run it as root, without \
             --json, on {node} or on a node from which you or root can log in there with an ssh key; or add </dev/null"
        )));
    }
    command.streams = Streams::Relayed;
    follow(session, &command)
}

fn follow(session: &mut Session, command: &Command<'_>) -> anyhow::Result<i32> {
    let json = session.json;
    let policy = session.consent(Duration::ZERO);
    let mut stdout = Vec::new();
    let mut stderr = Vec::new();
    let ended = application::run_command(session, command, policy, &mut |stream, bytes| {
        // A closed pipe does not end the command, so its exit status is still awaited.
        let _ = match (json, stream) {
            (true, Stream::Errors) => stderr.write_all(bytes),
            (true, _) => stdout.write_all(bytes),
            (false, Stream::Errors) => std::io::stderr().write_all(bytes),
            (false, _) => {
                std::io::stdout().write_all(bytes).and_then(|()| std::io::stdout().flush())
            }
        };
    })?;

    // Incomplete output, such as a part of a dump, must not pass for a success.
    if let Some(reason) = ended.missing {
        anyhow::bail!("the command has exited with status {}, but {reason}", ended.exit_status);
    }
    if json {
        print_json(&serde_json::json!({
            "node": ended.node,
            "exit_status": ended.exit_status,
            "stdout": String::from_utf8_lossy(&stdout),
            "stderr": String::from_utf8_lossy(&stderr),
        }));
    }
    Ok(ended.exit_status)
}

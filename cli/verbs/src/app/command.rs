//! `systole app exec` and `systole app run`.

use std::io::{IsTerminal, Read, Write};
use std::os::fd::AsFd;
use std::time::Duration;

use admin_ops::ErrorKind;
use admin_ops::application::{self, Command, Stream, Target};
use clap::Args;
use nix::poll::{PollFd, PollFlags, poll};

use crate::print_json;
use crate::session::Session;

#[derive(Args)]
pub(crate) struct Options {
    /// Name of the application
    name: String,
    /// Name of the service
    service: String,
    /// Run the command as this user of the container
    #[arg(long, value_name = "USER[:GROUP]")]
    user: Option<String>,
    /// Kill the command after this time
    #[arg(long, value_name = "TIME", default_value = "1h")]
    timeout: String,
}

/// How long a program before this one in a pipeline has to write its first byte. Every call with an idle
/// pipe, as over ssh, waits this long, so it is short, and a slower program goes unnoticed.
const INPUT_WAIT_MS: u16 = 300;

/// Whether a file or a pipe offers data, such as a dump that the user means to restore.
fn has_input() -> bool {
    let mut input = std::io::stdin();
    if input.is_terminal() {
        return false;
    }
    let is_ready =
        poll(&mut [PollFd::new(input.as_fd(), PollFlags::POLLIN)], INPUT_WAIT_MS) == Ok(1);
    is_ready && input.read(&mut [0]).is_ok_and(|count| count > 0)
}

pub(super) fn run(
    session: &mut Session,
    options: &Options,
    target: Target,
    words: &[String],
) -> anyhow::Result<i32> {
    if has_input() {
        return Err(ErrorKind::Usage.error(
            "standard input has data, but the command would not get it, so nothing was run; put the data on a \
             volume of the service, or add </dev/null",
        ));
    }

    let timeout_ms = cib_model::parse_ms(&options.timeout).and_then(|ms| u64::try_from(ms).ok());
    let timeout_ms = timeout_ms.ok_or_else(|| {
        ErrorKind::Usage
            .error(format!("--timeout {} is not a time, such as 10min", options.timeout))
    })?;
    let command = Command {
        application: &options.name,
        service: &options.service,
        target,
        words,
        user: options.user.as_deref(),
        timeout: Duration::from_millis(timeout_ms),
    };

    let json = session.json;
    let policy = session.consent(Duration::ZERO);
    let mut stdout = Vec::new();
    let mut stderr = Vec::new();
    let ended = application::run_command(session, &command, policy, &mut |stream, bytes| {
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

//! The client that runs the user's command.

use std::io::Read;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

/// For one run. It is less than the time that a client has for its first success.
const COMMAND_TIME: Duration = Duration::from_secs(8);
/// The end of the command's standard error that is kept, in bytes.
const ERROR_BYTES_MAX: usize = 300;

pub(super) fn run(script: &str) -> Result<(), String> {
    // The command line is in the environment already. As an argument, every user could read it.
    let mut command = Command::new("/bin/sh");
    command.args(["-c", "eval \"$SYSTOLE_PROBE\""]).env("SYSTOLE_PROBE", script).process_group(0);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(|error| format!("it cannot be run: {error}"))?;

    let group = Pid::from_raw(child.id().cast_signed());
    let errors = child.stderr.take();
    let reader = thread::spawn(move || errors.map(last_line).unwrap_or_default());

    let deadline = Instant::now() + COMMAND_TIME;
    let status = loop {
        match child.try_wait() {
            Ok(None) if Instant::now() < deadline => thread::sleep(Duration::from_millis(10)),
            ended => break ended.ok().flatten(),
        }
    };

    // Whatever it has left running would pile up, ten times a second.
    let _ = killpg(group, Signal::SIGKILL);
    let _ = child.wait();

    match status {
        Some(status) if status.success() => Ok(()),
        Some(status) => {
            // A daemon in a session of its own may keep the pipe open.
            thread::sleep(Duration::from_millis(10));
            let said = if reader.is_finished() {
                reader.join().unwrap_or_default()
            } else {
                String::new()
            };
            Err(format!("{status}{}{said}", if said.is_empty() { "" } else { ": " }))
        }
        None => Err(format!("it did not end within {} s", COMMAND_TIME.as_secs())),
    }
}

fn last_line(mut stream: impl Read) -> String {
    let mut kept = Vec::new();
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = stream.read(&mut buffer) {
        kept.extend_from_slice(&buffer[..count]);
        kept.drain(..kept.len().saturating_sub(ERROR_BYTES_MAX));
    }
    String::from_utf8_lossy(&kept).trim().lines().last().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_that_fails_is_quoted() {
        assert_eq!(run("test 1 = 1"), Ok(()));
        assert!(run("echo early >&2; exit 3").unwrap_err().starts_with("exit status: 3"));
        assert_eq!(last_line("first\nno route\n".as_bytes()), "no route");
    }
}

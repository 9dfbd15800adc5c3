//! Runs alert agents as processes.
//!
//! They run as the user `hacluster` (Pacemaker Administration, "Writing an Alert Agent"), so that write
//! access to the CIB does not grant root.

use std::ffi::CString;
use std::time::Duration;

use crm_executor::environment::INHERITED;
use crm_node::AlertCall;
use nix::unistd::User;
use tokio::process::Command;

use crate::process;

const USER: &str = "hacluster";

/// The maximum length of a formatted time.
const TIME_MAX: usize = 1024;

/// Calls an agent and waits for it to exit.
pub async fn call(call: AlertCall) -> Result<(), String> {
    let user = tokio::task::spawn_blocking(|| User::from_name(USER)).await;
    let Ok(Ok(Some(user))) = user else {
        return Err(format!(
            "alert agents run as the user {USER}, which does not exist on this node; create it, \
             for example with 'useradd --system {USER}'"
        ));
    };
    let mut command = Command::new(&call.path);
    command.current_dir("/");
    command.envs(INHERITED).envs(call.variables(formatted(&call.timestamp_format, call.at_ms)));

    let timeout = tokio::time::sleep(Duration::from_millis(call.timeout_ms));
    let run = |kill| process::run_as((user.uid, user.gid), command, kill);
    let (ended, None) = process::kill_on(timeout, run).await else {
        return Err(format!("timed out after {} ms", call.timeout_ms));
    };
    let ended = ended.map_err(|error| format!("cannot run the agent: {error}"))?;
    if ended.status.success() {
        return Ok(());
    }
    let said = ended.stderr.lines().rfind(|line| !line.trim().is_empty());
    Err(said.map_or_else(|| ended.status.to_string(), |line| line.trim().to_owned()))
}

/// Formats a time in milliseconds since the epoch with a date(1) format, in the host's time zone.
fn formatted(format: &str, at_ms: u64) -> String {
    let Ok(format) = CString::new(with_fraction(format, at_ms)) else { return String::new() };
    let seconds = libc::time_t::try_from(at_ms / 1000).unwrap_or(libc::time_t::MAX);
    let mut text = vec![0u8; TIME_MAX];
    // SAFETY: all pointers are valid for the duration of the calls, and the length is that of the
    // buffer. A zeroed `tm` is valid: it holds integers and a pointer that may be null.
    let length = unsafe {
        let mut fields: libc::tm = std::mem::zeroed();
        if libc::localtime_r(&raw const seconds, &raw mut fields).is_null() {
            return String::new();
        }
        libc::strftime(text.as_mut_ptr().cast(), text.len(), format.as_ptr(), &raw const fields)
    };
    text.truncate(length);
    String::from_utf8_lossy(&text).into_owned()
}

/// Expands `%N`, a date(1) extension: the fraction of a second, with the given number of digits (default 9).
fn with_fraction(format: &str, at_ms: u64) -> String {
    let digits = format!("{:03}000000", at_ms % 1000);
    let mut out = String::new();
    let mut rest = format;
    while let Some(at) = rest.find('%') {
        out.push_str(&rest[..at]);
        let after = &rest[at + 1..];
        let width = after.find(|c: char| !c.is_ascii_digit()).unwrap_or(after.len());
        if after[width..].starts_with('N') {
            let wanted = after[..width].parse().unwrap_or(digits.len());
            out.push_str(&digits[..wanted.min(digits.len())]);
            rest = &after[width + 1..];
        } else {
            // A percent sign may follow another one.
            let kept = after.chars().next().map_or(0, char::len_utf8);
            out.push_str(&rest[at..=at]);
            out.push_str(&after[..kept]);
            rest = &after[kept..];
        }
    }
    out + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_is_in_the_format_of_date() {
        let at_ms = 1_700_000_000_042;
        for (format, expected) in [
            ("%s.%06N", "1700000000.042000"),
            ("%3N %N %%N 100%", "042 042000000 %N 100%"),
            ("", ""),
        ] {
            assert_eq!(formatted(format, at_ms), expected);
        }
        assert_eq!(formatted("%H:%M:%S", at_ms).len(), 8);
    }
}

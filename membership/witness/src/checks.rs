//! Runs the heuristics commands (`quorum.device.heuristics`), all of which must succeed in time.

use std::process::Stdio;
use std::time::Duration;

use tokio::process::Command;
use tokio::task::JoinSet;

/// Runs all commands concurrently and kills those that exceed `limit`.
pub(crate) async fn run(commands: Vec<Vec<String>>, limit: Duration) -> bool {
    let mut running = JoinSet::new();
    for words in commands {
        running.spawn(async move { succeeds(&words).await });
    }
    // Dropping the set kills the remaining commands.
    let all = async {
        while let Some(result) = running.join_next().await {
            if !result.unwrap_or(false) {
                return false;
            }
        }
        true
    };
    match tokio::time::timeout(limit, all).await {
        Ok(passed) => passed,
        Err(_) => {
            tracing::warn!(?limit, "the quorum device's heuristics timed out and count as failed");
            false
        }
    }
}

async fn succeeds(words: &[String]) -> bool {
    let Some((program, arguments)) = words.split_first() else { return true };
    let mut command = Command::new(program);
    command.args(arguments).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    match command.status().await {
        Ok(status) if status.success() => true,
        Ok(status) => {
            tracing::info!(program, %status, "a quorum device heuristics command failed");
            false
        }
        Err(error) => {
            tracing::warn!(program, %error, "cannot run a quorum device heuristics command");
            false
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn all_commands_must_succeed_in_time() {
        let passes = async |all: &[&str], limit: u64| {
            let words = |line: &&str| line.split(' ').map(str::to_owned).collect();
            run(all.iter().map(words).collect(), Duration::from_millis(limit)).await
        };
        assert!(passes(&["/bin/true", "/bin/sleep 0"], 60_000).await);
        assert!(!passes(&["/bin/true", "/bin/false"], 60_000).await);
        assert!(!passes(&["/bin/true", "/does/not/exist"], 60_000).await);
        assert!(!passes(&["/bin/sleep 3600"], 1).await);
    }
}

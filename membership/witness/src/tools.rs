//! The local socket for `corosync-qdevice-tool` and `corosync-qnetd-tool`. The tool sends one command line;
//! the reply is `OK` and the output, or `Error` and the reason.

use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{mpsc, oneshot};

/// Maximum request size.
const REQUEST_MAX: u64 = 4096;
/// Timeout for a tool to send its request and read the reply.
const TOOL_TIMEOUT: Duration = Duration::from_secs(5);
/// Request queue capacity.
const WAITING_MAX: usize = 10;

/// A tool's request.
pub(crate) struct ToolRequest {
    /// The command: `status`, `list` or `shutdown`.
    pub(crate) command: String,
    pub(crate) verbose: bool,
    /// Restricts the output to this cluster.
    pub(crate) cluster: Option<String>,
    /// Receives the output or an error message.
    pub(crate) answer: oneshot::Sender<Result<String, String>>,
}

/// Listens on a socket that only this process's user can access.
///
/// # Errors
/// If the socket cannot be created.
pub(crate) fn listen(path: &Path) -> io::Result<mpsc::Receiver<ToolRequest>> {
    if let Some(directory) = path.parent() {
        std::fs::create_dir_all(directory)?;
    }
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    let (tool_requests, receiver) = mpsc::channel(WAITING_MAX);
    tokio::spawn(async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    // Serve sequentially; requests are rare and answered immediately.
                    let _ = tokio::time::timeout(TOOL_TIMEOUT, serve(stream, &tool_requests)).await;
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    });
    Ok(receiver)
}

async fn serve(stream: UnixStream, tool_requests: &mpsc::Sender<ToolRequest>) -> io::Result<()> {
    let mut line = String::new();
    let mut stream = BufReader::new(stream);
    (&mut stream).take(REQUEST_MAX).read_line(&mut line).await?;
    let (answer, receiver) = oneshot::channel();
    let reply = match parse(&line, answer) {
        Ok(tool_request) => {
            // Fails only during process exit.
            let _ = tool_requests.send(tool_request).await;
            receiver.await.unwrap_or_else(|_| Err("the daemon is shutting down".to_owned()))
        }
        Err(reason) => Err(reason),
    };
    let text = match reply {
        Ok(text) => format!("OK\n{text}"),
        Err(reason) => format!("Error\n{reason}\n"),
    };
    stream.get_mut().write_all(text.as_bytes()).await?;
    stream.get_mut().shutdown().await
}

fn parse(
    line: &str,
    answer: oneshot::Sender<Result<String, String>>,
) -> Result<ToolRequest, String> {
    let line = line.trim();
    let (command, rest) = line.split_once(' ').unwrap_or((line, ""));
    let (options, cluster) = match rest.split_once("cluster ") {
        Some((options, name)) => (options, Some(unquote(name.trim()))),
        None => (rest, None),
    };
    let verbose = match options.trim() {
        "" => false,
        "verbose" => true,
        other => return Err(format!("unknown option '{other}'")),
    };
    Ok(ToolRequest { command: command.to_owned(), verbose, cluster, answer })
}

/// Tools quote names and escape embedded quotes with backslashes.
fn unquote(name: &str) -> String {
    let inner = name.strip_prefix('"').and_then(|name| name.strip_suffix('"')).unwrap_or(name);
    let mut escaped = false;
    let keep = |c: &char| {
        escaped = *c == '\\' && !escaped;
        !escaped
    };
    inner.chars().filter(keep).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_requests() {
        let ask = |line| parse(line, oneshot::channel().0);
        let tool_request = ask("list verbose cluster \"a \\\"b\\\" \\\\\" \n").expect("a request");
        assert_eq!((tool_request.command.as_str(), tool_request.verbose), ("list", true));
        assert_eq!(tool_request.cluster.as_deref(), Some("a \"b\" \\"));
        let tool_request = ask("status \n").expect("a request");
        assert_eq!((tool_request.verbose, tool_request.cluster), (false, None));
        assert!(ask("status nonsense").is_err());
    }
}

//! Access to the runtime through its Docker-compatible REST socket.

use std::io::{Read, Write};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use resource_agents_agents::http::{self, Reply};
use resource_agents_agents::ocf::Failure;

use super::runtime::{
    AnonymousVolumes, Inspection, Runtime, State, is_ambiguous, is_another, is_not_found,
    is_restart_policy, lacks_storage, signal_number,
};

/// Longer responses are truncated.
const RESPONSE_BYTES_MAX: u64 = 4 * 1024 * 1024;

/// The runtime's socket.
pub(super) struct Socket {
    path: String,
    /// For each request.
    timeout: Duration,
}

struct HttpResponse {
    status: u16,
    body: Vec<u8>,
}

impl Socket {
    pub(super) fn new(path: &str, timeout: Duration) -> Self {
        Self { path: path.to_owned(), timeout: timeout.max(Duration::from_millis(1)) }
    }

    fn call(&self, method: &str, target: &str) -> Result<HttpResponse, Failure> {
        self.exchange(method, target).map_err(|error| {
            Failure::generic(format!("{method} {target} through {} failed: {error}", self.path))
        })
    }

    fn exchange(&self, method: &str, target: &str) -> std::io::Result<HttpResponse> {
        let mut stream = UnixStream::connect(&self.path)?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        // HTTP/1.0: the response ends with the connection and is never chunked.
        write!(
            stream,
            "{method} {target} HTTP/1.0\r\nHost: localhost\r\nContent-Length: 0\r\n\r\n"
        )?;
        let mut bytes = Vec::new();
        stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut bytes)?;

        let Some(Reply { status, body: Some(body) }) = http::parse(&bytes) else {
            return Err(std::io::Error::other("the response is not HTTP"));
        };
        Ok(HttpResponse { status, body: body.to_vec() })
    }

    /// A call that changes something. 2xx and "not modified" are success, and with `gone_is_fine`
    /// also "not found".
    fn change(&self, method: &str, target: &str, gone_is_fine: bool) -> Result<(), Failure> {
        let answer = self.call(method, target)?;
        match answer.status {
            200..=299 | 304 => Ok(()),
            404 if gone_is_fine => Ok(()),
            status => {
                let json: serde_json::Value =
                    serde_json::from_slice(&answer.body).unwrap_or_default();
                let message = json["message"].as_str().unwrap_or("no message");
                Err(Failure::generic(format!("{method} {target}: {status}: {message}")))
            }
        }
    }
}

impl Runtime for Socket {
    fn inspection(&self, name: &str) -> Result<Inspection, Failure> {
        let answer = self.call("GET", &format!("/containers/{name}/json"))?;
        let json: serde_json::Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        // A proxy, or another server at this socket, answers 404 as well.
        let message = json["message"].as_str().unwrap_or_default();
        if answer.status == 404 && is_not_found(message, name) {
            return Ok(State::Absent.into());
        }
        if lacks_storage(message) {
            return Ok(State::Unsettled { status: "without storage".to_owned() }.into());
        }
        let text = |field: &str| json[field].as_str().unwrap_or_default();
        if is_ambiguous(message, name) || is_another(name, text("Id"), text("Name")) {
            return Ok(State::Absent.into());
        }

        let state = &json["State"];
        let (200, Some(running)) = (answer.status, state["Running"].as_bool()) else {
            let reason = format!(
                "The runtime did not report the state of {name}: HTTP status {}",
                answer.status
            );
            return Err(Failure::generic(reason));
        };
        let status = state["Status"].as_str().unwrap_or("unknown");
        let state = if running {
            State::running(status, state["Pid"].as_i64().and_then(|pid| i32::try_from(pid).ok()))
        } else {
            State::not_running(status, state["ExitCode"].as_i64().unwrap_or(0))
        };

        let signal = &json["Config"]["StopSignal"];
        let signal = signal.as_u64().map_or_else(
            || signal.as_str().unwrap_or_default().to_owned(),
            |number| number.to_string(),
        );
        let policy = json["HostConfig"]["RestartPolicy"]["Name"].as_str().unwrap_or_default();
        Ok(Inspection {
            state,
            stop_signal: signal_number(&signal),
            restarts: is_restart_policy(policy),
        })
    }

    fn stop(&self, name: &str, grace_period: Duration) -> Result<(), Failure> {
        let target = format!("/containers/{name}/stop?t={}", grace_period.as_secs());
        self.change("POST", &target, true)
    }

    fn kill(&self, name: &str) -> Result<(), Failure> {
        self.change("POST", &format!("/containers/{name}/kill"), true)
    }

    fn remove(&self, name: &str, volumes: AnonymousVolumes) -> Result<(), Failure> {
        let deletes_volumes = volumes == AnonymousVolumes::Delete;
        self.change("DELETE", &format!("/containers/{name}?force=true&v={deletes_volumes}"), true)
    }

    fn resume(&self, name: &str) -> Result<(), Failure> {
        self.change("POST", &format!("/containers/{name}/start"), false)
    }

    fn unpause(&self, name: &str) -> Result<(), Failure> {
        self.change("POST", &format!("/containers/{name}/unpause"), true)
    }
}

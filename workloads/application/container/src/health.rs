//! Health checks: a command in the container, and a TCP connection or HTTP request to one of its ports.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpStream};
use std::num::{NonZeroU16, NonZeroU32};
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use cib_model::server_check::{Protocol, Reaction, Reply, Request};
use cib_model::text::parse_ms;
use common_fs::shortage;
use nix::sched::{CloneFlags, setns};
use resource_agents_agents::ocf::{Context, Failure};
use resource_agents_agents::{ask, overload};

use super::command::{self, Command};
use super::parameters::{configured, stored_command};
use super::runtime::Verdict;

const INSPECTION_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Health {
    command: Vec<String>,
    /// Without a command of its own, the check runs the image's.
    pub(super) from_image: bool,
    port: Option<NonZeroU16>,
    path: Option<String>,
    pub(super) timeout: Duration,
    pub(super) retries: u32,
    /// The file with the number of consecutive failures.
    counter: PathBuf,
}

impl Health {
    /// `None` if no check is configured.
    pub(super) fn of(context: &Context, name: &str) -> Result<Option<Health>, Failure> {
        let command = command::split(context.parameter("health_cmd").unwrap_or(""))
            .ok_or_else(|| configured("health_cmd has an unterminated quote".to_owned()))?;
        let command = stored_command(context, command, |stored| stored.health_command);
        let port = context.parsed("health_port", "a port number")?;
        let path = context.parameter("health_path");
        if let Some(path) = path {
            if !path.starts_with('/') || !path.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(configured(format!(
                    "health_path={path} is not valid: begin it with /, and percent-encode spaces"
                )));
            }
            if port.is_none() {
                return Err(configured(
                    "health_path needs health_port, such as health_port=80".to_owned(),
                ));
            }
        }
        let text = context.required("health_timeout")?;
        let timeout = parse_ms(text).and_then(|ms| u32::try_from(ms).ok()).filter(|ms| *ms > 0);
        let timeout = timeout.ok_or_else(|| {
            configured(format!("health_timeout={text} is not a duration, such as 5s"))
        })?;
        let retries = context.parsed::<NonZeroU32>("health_retries", "a positive number")?;
        let from_image = command.is_empty() && context.flag("health_from_image")?;
        Ok((port.is_some() || !command.is_empty() || from_image).then(|| Health {
            command,
            from_image,
            port,
            path: path.map(str::to_owned),
            timeout: Duration::from_millis(timeout.into()),
            retries: retries.map_or(1, NonZeroU32::get),
            counter: context.state_dir().join(format!("container-{name}.unhealthy")),
        }))
    }

    /// Runs each check once, for at most `timeout`. `runtime` is the parameter of that name, and `pid` the
    /// container's init process.
    pub(super) fn check(
        &self,
        runtime: &str,
        container: &str,
        pid: Option<i32>,
        timeout: Duration,
    ) -> Result<Verdict, Failure> {
        match self.check_command(runtime, container, pid, timeout)? {
            Ok(()) => self.check_port(pid, timeout),
            failed => Ok(failed),
        }
    }

    /// The check that needs the engine.
    pub(super) fn check_command(
        &self,
        runtime: &str,
        container: &str,
        pid: Option<i32>,
        timeout: Duration,
    ) -> Result<Verdict, Failure> {
        let (words, label) = if self.from_image {
            let command = Command::find(runtime)?.within(timeout.max(INSPECTION_TIMEOUT));
            (of_image(&command, container)?, "The image's HEALTHCHECK")
        } else {
            (self.command.clone(), "health_cmd")
        };
        if words.is_empty() {
            return Ok(Ok(()));
        }

        let verdict = Command::find(runtime)?.execute(container, &words, timeout, pid)?;
        Ok(verdict.map_err(|reason| format!("{label} {reason}")))
    }

    pub(super) fn check_port(
        &self,
        pid: Option<i32>,
        timeout: Duration,
    ) -> Result<Verdict, Failure> {
        let Some(port) = self.port else { return Ok(Ok(())) };
        let pid = pid.ok_or_else(|| {
            Failure::generic("The runtime did not report the container's process")
        })?;
        let (path, (sender, receiver)) = (self.path.clone(), mpsc::channel());
        // In the container's network namespace, the port is the same for all replicas and need not be
        // published. Only this thread enters it.
        shortage::thread(move || {
            let entered = File::open(format!("/proc/{pid}/ns/net"))
                .and_then(|namespace| Ok(setns(namespace, CloneFlags::CLONE_NEWNET)?));
            // The receiver decides how long to wait, and allows for an overloaded host.
            let patience = timeout.saturating_mul(4);
            sender.send(entered.and_then(|()| request(port.get(), path.as_deref(), patience)))
        });
        let reason = match overload::receive(&receiver, timeout, Some(pid)) {
            Some(Ok(())) => return Ok(Ok(())),
            Some(Err(error)) => error.to_string(),
            None => format!("no response within {timeout:.1?}"),
        };
        let what = self.path.as_ref().map_or("connection".to_owned(), |path| format!("GET {path}"));
        Ok(Err(format!("Health check failed: {what} on port {port}: {reason}")))
    }

    /// Whether the latest check has failed.
    pub(super) fn has_failed(&self) -> bool {
        self.counter.exists()
    }

    /// Counts consecutive failures, and tolerates all but the last of `health_retries`.
    pub(super) fn count(&self, verdict: Verdict) -> Verdict {
        let Err(reason) = verdict else {
            // The file is usually absent.
            let _ = std::fs::remove_file(&self.counter);
            return Ok(());
        };
        let earlier =
            std::fs::read_to_string(&self.counter).ok().and_then(|text| text.parse().ok());
        let failures = earlier.unwrap_or(0_u32).saturating_add(1);
        // A failure that cannot be counted must not be tolerated, or none would ever be reported.
        if common_fs::volatile::write(&self.counter, failures.to_string()).is_err()
            || failures >= self.retries
        {
            return Err(reason);
        }
        eprintln!("{reason} (failure {failures} of {})", self.retries);
        Ok(())
    }
}

/// The command of the `HEALTHCHECK` that a container has from its image; empty if there is none.
pub(super) fn of_image(command: &Command, container: &str) -> Result<Vec<String>, Failure> {
    let json = command.inspect(container, "{{json .Config.Healthcheck}}")?;
    let check: serde_json::Value = serde_json::from_str(&json).unwrap_or_default();
    let test: Vec<String> = serde_json::from_value(check["Test"].clone()).unwrap_or_default();

    Ok(match test.split_first() {
        Some((kind, words)) if kind == "CMD" => words.to_vec(),
        Some((kind, words)) if kind == "CMD-SHELL" => {
            vec!["/bin/sh".to_owned(), "-c".to_owned(), words.join(" ")]
        }
        _ => Vec::new(),
    })
}

/// A server may listen only on the address of its host name, at which its clients arrive.
fn connect(port: u16) -> io::Result<TcpStream> {
    let loopback =
        [SocketAddr::from((Ipv6Addr::LOCALHOST, port)), (Ipv4Addr::LOCALHOST, port).into()];
    let refusal = match TcpStream::connect(&loopback[..]) {
        Ok(stream) => return Ok(stream),
        Err(error) => error,
    };

    let mut others = Vec::new();
    for address in nix::ifaddrs::getifaddrs()?.filter_map(|interface| interface.address) {
        others.extend(address.as_sockaddr_in().map(|own| SocketAddr::from((own.ip(), port))));
        others.extend(address.as_sockaddr_in6().map(|own| SocketAddr::from((own.ip(), port))));
    }
    TcpStream::connect(&others[..]).map_err(|_| refusal)
}

/// Connects to a local port. With a path, the response to a GET request must have a status below 400.
fn request(port: u16, path: Option<&str>, timeout: Duration) -> io::Result<()> {
    let stream = connect(port)?;
    let Some(path) = path else { return Ok(()) };

    let request = Request {
        host: Some("localhost".to_owned()),
        subject: Some(path.to_owned()),
        ..Request::plain(Protocol::Http, port)
    };
    match ask::ask_over(stream, &request, timeout) {
        Reaction::Answer(Reply { error: Some(reason), .. })
        | Reaction::Silence(reason)
        | Reaction::HeldUp(reason) => Err(io::Error::other(reason)),
        Reaction::Answer(_) | Reaction::Accepted | Reaction::Unasked => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::TcpListener;

    use super::*;
    use crate::context;

    #[test]
    fn only_success_and_redirects_are_healthy() {
        let cases = [
            ("HTTP/1.1 204 No Content\r\n\r\n", Ok(())),
            ("HTTP/1.0 302 Found\r\n\r\n", Ok(())),
            ("HTTP/1.1 503 Busy\r\n\r\n", Err("HTTP status 503")),
            ("", Err("the connection is closed without an answer")),
        ];
        for (response, expected) in cases {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
            let port = listener.local_addr().unwrap().port();
            let client = std::thread::spawn(move || request(port, Some("/up"), INSPECTION_TIMEOUT));
            let (mut stream, mut asked) = (listener.accept().unwrap().0, [0; 200]);
            assert!(stream.read(&mut asked).unwrap() > 0 && asked.starts_with(b"GET /up "));
            stream.write_all(response.as_bytes()).unwrap();
            drop(stream);
            let result = client.join().unwrap().map_err(|error| error.to_string());
            assert_eq!(result, expected.map_err(str::to_owned));
        }
    }

    #[test]
    fn only_consecutive_failures_count() {
        let directory = tempfile::tempdir().unwrap();
        let context = context(directory.path(), &["health_port=80", "health_retries=2"]);
        let health = Health::of(&context, "web").unwrap().unwrap();
        let count = |is_up| health.count(if is_up { Ok(()) } else { Err(String::new()) }).is_ok();
        assert_eq!([false, true, false, false, false].map(count), [true, true, true, false, false]);
    }

    #[test]
    fn invalid_settings_are_refused() {
        for wrong in [
            "health_port=0",
            "health_path=/",
            "health_path=/a b",
            "health_timeout=x",
            "health_retries=0",
        ] {
            let failure = Health::of(&context("/".as_ref(), &[wrong]), "web").err().expect(wrong);
            assert!(failure.reason.unwrap().starts_with(wrong.split('=').next().unwrap()));
        }
    }
}

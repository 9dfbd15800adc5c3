//! Tokens recorded from earlier releases (`tests/fixtures`) stay valid, and unknown formats are
//! refused.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use common_fs::format::WEB;
use serde_json::Value;
use tempfile::TempDir;

const SERVE: &str = "--listen 127.0.0.1:0 --tls off";

fn fixtures() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/fixtures")
}

/// A copy of a recorded directory, and its `tokens.json`. The token's expiry is moved to the year
/// 9999, so that the tests do not depend on the date.
fn copy(release: &Path) -> (TempDir, String) {
    let text = fs::read_to_string(release.join("systole-web/tokens.json")).unwrap();
    let expiry = serde_json::from_str::<Value>(&text).unwrap()[0]["expires_s"].to_string();
    let text = text.replace(&expiry, "253370764800");
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("tokens.json"), &text).unwrap();
    (dir, text)
}

fn command(dir: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_systole-web"));
    command.args(words.split(' ')).arg("--state-dir").arg(dir);
    // No daemon listens here.
    command.env("SYSTOLE_RUN_DIR", dir);
    command
}

fn output(dir: &Path, words: &str) -> String {
    let output = command(dir, words).output().unwrap();
    assert!(output.status.success(), "{words}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

/// Kills the process when it is dropped.
struct Process(Child);

impl Process {
    /// Starts the server. Returns its address once it listens, or its log if it exits.
    fn start(dir: &Path, words: &str) -> (Process, Result<String, String>) {
        let mut process = Process(command(dir, words).stderr(Stdio::piped()).spawn().unwrap());
        let mut log = String::new();
        let address = BufReader::new(process.0.stderr.as_mut().unwrap()).lines().find_map(|line| {
            let line = line.unwrap();
            log += &line;
            Some(line.split_once("listening on http://")?.1.to_owned())
        });
        (process, address.ok_or(log))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The HTTP status of a request with this token.
fn status(address: &str, token: &str) -> u16 {
    let mut stream = TcpStream::connect(address).unwrap();
    let request = format!("GET /api/v1/status HTTP/1.0\r\nAuthorization: Bearer {token}\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response.split(' ').nth(1).unwrap().parse().unwrap()
}

#[test]
fn recorded_tokens_authenticate() {
    let entries = fs::read_dir(fixtures()).unwrap().map(|entry| entry.unwrap().path());
    let releases: Vec<_> = entries.filter(|path| path.join("systole-web").exists()).collect();
    assert!(!releases.is_empty());
    for release in releases {
        let (dir, _) = copy(&release);
        let listed = output(dir.path(), "token list");
        assert!(listed.contains(" ann ") && listed.contains("backup"), "{listed}");
        let token = fs::read_to_string(release.join("token.txt")).unwrap();
        let (_server, address) = Process::start(dir.path(), SERVE);
        let address = address.unwrap();
        // The request passes authentication, and then finds no daemon.
        assert_eq!(status(&address, token.trim()), 503);
        assert_eq!(status(&address, &format!("{}0", token.trim())), 401);
    }
}

#[test]
fn a_write_marks_the_directory_and_reproduces_the_file_of_release_0_1_0() {
    let (dir, recorded) = copy(&fixtures().join("0.1.0"));
    let token = output(dir.path(), "token create root");
    output(dir.path(), &format!("token revoke {}", token.split('_').nth(1).unwrap()));
    let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
    assert_eq!(read("tokens.json"), recorded);
    assert_eq!(read(WEB.marker), "1\n");
}

#[test]
fn a_token_needs_an_existing_user() {
    let (dir, recorded) = copy(&fixtures().join("0.1.0"));
    let (mut process, started) = Process::start(dir.path(), "token create no-such-user");
    assert!(started.unwrap_err().contains("user no-such-user does not exist"));
    assert_eq!(process.0.wait().unwrap().code(), Some(1));
    assert_eq!(fs::read_to_string(dir.path().join("tokens.json")).unwrap(), recorded);
}

#[test]
fn a_newer_or_damaged_format_is_refused_and_nothing_changes() {
    let newer = WEB.version + 1;
    for (marker, message) in
        [(format!("{newer}\n"), format!("format version {newer}")), ("x".into(), "damaged".into())]
    {
        let (dir, recorded) = copy(&fixtures().join("0.1.0"));
        fs::write(dir.path().join(WEB.marker), &marker).unwrap();
        for words in [SERVE, "token list", "token create root", "token revoke 0"] {
            let (mut process, started) = Process::start(dir.path(), words);
            let error = started.unwrap_err();
            assert!(error.contains(WEB.marker) && error.contains(&message), "{words}: {error}");
            assert_eq!(process.0.wait().unwrap().code(), Some(1));
        }
        let read = |name| fs::read_to_string(dir.path().join(name)).unwrap();
        assert_eq!((read("tokens.json"), read(WEB.marker)), (recorded, marker));
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 2);
    }
}

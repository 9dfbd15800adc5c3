//! Tests the routes and responses of a server without a cluster.

#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, ChildStderr, Command, Stdio};

use serde_json::Value;

struct Server {
    process: Child,
    /// The listening address.
    address: String,
    /// Kept open so that the server can write to stderr.
    _log: BufReader<ChildStderr>,
}

struct Response {
    status: u16,
    /// In lower case.
    headers: String,
    body: String,
}

impl Server {
    fn start() -> Server {
        let mut process = Command::new(env!("CARGO_BIN_EXE_systole-web"))
            .args(["--listen", "127.0.0.1:0", "--tls", "off", "--state-dir", "/nonexistent"])
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let mut log = BufReader::new(process.stderr.take().unwrap());
        let address = log.by_ref().lines().find_map(|line| {
            let line = line.unwrap();
            let (_, address) = line.split_once("listening on http://")?;
            Some(address.to_owned())
        });
        Server { process, address: address.expect("it says where it listens"), _log: log }
    }

    fn ask(&self, method: &str, path: &str) -> Response {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        // With HTTP/1.0, the response ends when the connection closes.
        stream.write_all(format!("{method} {path} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        Response { status, headers: head.to_lowercase(), body: body.to_owned() }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn documented_routes_exist_and_require_login() {
    let server = Server::start();
    let text = server.ask("GET", "/api/v1/openapi.json").body;
    let document: Value = serde_json::from_str(&text).unwrap();
    assert!(document["openapi"].as_str().unwrap().starts_with("3.1"));
    let paths = document["paths"].as_object().unwrap();
    assert!(paths.len() > 15);
    let mut names = BTreeSet::new();
    for operation in paths.values().flat_map(|path| path.as_object().unwrap().values()) {
        assert!(names.insert(operation["operationId"].as_str().unwrap()), "{operation}");
    }
    for name in text.split("#/components/schemas/").skip(1) {
        let name = name.split('"').next().unwrap();
        assert!(document["components"]["schemas"][name].is_object(), "{name} is not described");
    }
    for (path, methods) in paths.iter().filter(|(path, _)| path.starts_with("/api/")) {
        for method in methods.as_object().unwrap().keys().map(|name| name.to_uppercase()) {
            let response = server.ask(&method, &path.replace(['{', '}'], ""));
            let expected = match (&*method, &**path) {
                // Login expects a JSON body with a name and password.
                ("POST", "/api/v1/session") => 415,
                _ => 401,
            };
            assert_eq!(response.status, expected, "{method} {path}");
            assert!(response.headers.contains("\r\nx-frame-options: deny"), "{method} {path}");
        }
    }
}

#[test]
fn unknown_route_returns_problem_with_remedy() {
    let response = Server::start().ask("GET", "/api/v2");
    assert_eq!(response.status, 404);
    assert!(response.headers.contains("\r\ncontent-type: application/problem+json"));
    assert!(response.body.contains("\"remedy\":"), "{}", response.body);
}

#[test]
fn api_surface_matches_its_snapshot() {
    let text = Server::start().ask("GET", "/api/v1/openapi.json").body;
    tests_surface::check("api", &tests_surface::of_openapi(&serde_json::from_str(&text).unwrap()));
}

//! Wire compatibility between tools and daemons of different releases.

use crm_api::{Login, PROTOCOL, Request, Response};

#[test]
fn requests_and_responses_are_encoded_as_in_earlier_releases() {
    let named = |what: &str, all: Vec<(String, Vec<u8>)>| -> Vec<(String, Vec<u8>)> {
        all.into_iter()
            .map(|(name, bytes)| (format!("{what} {name}").trim_end().to_owned(), bytes))
            .collect()
    };
    let requests = named("Request", tests_wire::messages::<Request>());
    let responses = named("Response", tests_wire::messages::<Response>());
    let logins = named("Login", tests_wire::messages::<Login>());
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire.txt");
    tests_wire::check(file, PROTOCOL.highest, &[requests, responses, logins].concat());
}

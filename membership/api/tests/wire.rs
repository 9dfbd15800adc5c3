//! Wire compatibility with client libraries from earlier releases.

use membership_api::frame::Batch;
use membership_api::{Event, Hello, PROTOCOL, Request, Response};

#[test]
fn library_protocol_matches_earlier_releases() {
    let mut all = vec![];
    let mut add = |kind: &str, examples: Vec<(String, Vec<u8>)>| {
        all.extend(examples.into_iter().map(|(name, bytes)| (format!("{kind} {name}"), bytes)));
    };
    add("Hello", tests_wire::messages::<Hello>());
    add("Request", tests_wire::messages::<Request>());
    add("Response", tests_wire::messages::<Response>());
    add("Event", tests_wire::messages::<Event>());
    let batch = Batch { node: 1, pid: 2, group: b"group".to_vec() };
    add("Batch", vec![("of 8 bytes".to_owned(), batch.encode(8))]);
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire.txt");
    tests_wire::check(file, PROTOCOL.highest, &all);
}

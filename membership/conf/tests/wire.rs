//! Wire compatibility between releases.

use membership_base::PROTOCOL;
use membership_conf::agreement::{ConfigSummary, Message};

#[test]
fn agreement_messages_match_earlier_releases() {
    let standing = ConfigSummary { identity: [1; 8], votes: [2; 8], generation: 3 };
    let mut all = tests_wire::messages::<Message>();
    all.push(("Standing".to_owned(), standing.encode().to_vec()));
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire.txt");
    tests_wire::check(file, PROTOCOL.highest, &all);
}

//! Wire compatibility between releases.

use membership_base::PROTOCOL;
use membership_cpg::Message;

#[test]
fn group_messages_match_earlier_releases() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire.txt");
    tests_wire::check(file, PROTOCOL.highest, &tests_wire::messages::<Message>());
}

//! Wire compatibility between releases.

use std::collections::BTreeMap;

use membership_base::{Instant, NodeId, PROTOCOL};
use membership_quorum::{Control, Rules, Votequorum};

#[test]
fn quorum_messages_match_earlier_releases() {
    let controls = [
        Control::ExpectedVotes(3),
        Control::CancelWaitForAll,
        Control::Shrink,
        Control::Device { ring: 1024, vote: false },
        Control::Device { ring: 1024, vote: true },
        Control::DeviceLate { ring: 1024 },
        Control::Leave,
    ];
    let mut all: Vec<(String, Vec<u8>)> = controls
        .into_iter()
        .map(|control| {
            assert_eq!(Control::decode(&control.encode()), Some(control));
            (format!("{control:?}"), control.encode())
        })
        .collect();
    let rules = Rules {
        enabled: true,
        me: NodeId(1),
        votes: BTreeMap::from([(NodeId(1), 1), (NodeId(2), 1)]),
        votes_only: [].into(),
        expected_votes: 2,
        two_node: true,
        wait_for_all: true,
        tie_breaker: None,
        last_man_standing: None,
        allow_downscale: false,
        device: None,
    };
    let counter = Votequorum::new(rules.clone());
    all.push(("Attachment".to_owned(), counter.attachment()));
    let shrinks = Rules { two_node: false, allow_downscale: true, expected_votes: 1, ..rules };
    let mut counter = Votequorum::new(shrinks);
    let members = [NodeId(1), NodeId(2)];
    let device_reports = members.map(|member| (member, counter.attachment())).into();
    counter.view(Instant(1), 1, &members, &device_reports);
    counter.control(NodeId(2), Control::Leave);
    all.push(("Attachment without node 2".to_owned(), counter.attachment()));
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/wire.txt");
    tests_wire::check(file, PROTOCOL.highest, &all);
}

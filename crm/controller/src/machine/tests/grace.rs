//! The extension of the grace period.

use super::*;
use crate::announcements::Announcement;

const ALL: [(u32, u64); 3] = [(1, 1), (2, 2), (3, 3)];
const WATCHDOG: Option<Duration> = Some(Duration::from_secs(11));

/// Three nodes with a grace period of 3 s, and an extension of 4 s.
fn extended(local: u32) -> Test {
    let mut test = Test::with_grace_period(local, Duration::from_secs(3));
    test.seen = (1..=3).map(|n| Seen { node: NodeId(n), down: false }).collect();
    test.view(&ALL);
    test.handle(Input::GraceExtension(Duration::from_secs(4)));
    test
}

/// How long the majority waits for node 3, and how long that node keeps its resources, in milliseconds.
fn waits_ms(prepare: fn(&mut Test)) -> [u128; 2] {
    [(1, &ALL[..2]), (3, &ALL[2..])].map(|(local, members)| {
        let mut test = extended(local);
        prepare(&mut test);
        test.quorate = members.len() > 1;
        test.view(members);

        let (_, until) = test.controller.cluster.awaited(NOW).unwrap();
        until.since(NOW).as_millis()
    })
}

#[test]
fn both_sides_of_a_split_wait_as_long_as_corosync() {
    assert_eq!(waits_ms(|_| {}), [7000, 7000]);
}

#[test]
fn stops_keep_their_head_start_without_fencing() {
    let disable = |test: &mut Test| {
        test.handle(Input::Options(Options { fences: false, ..Options::default() }));
    };
    assert_eq!(waits_ms(disable), [3000, 1500]);
    assert_eq!(waits_ms(|test| drop(test.handle(Input::Unprotected(true)))), [3000, 1500]);
}

#[test]
fn a_node_with_a_watchdog_gets_the_whole_grace_period() {
    let arm = |test: &mut Test| {
        if test.controller.cluster.setup.local == NodeId(3) {
            test.handle(Input::Watchdog(WATCHDOG));
        }
        let announcement = Announcement { node: NodeId(3), view: test.view, within: WATCHDOG };
        test.hear(3, Message::Watchdogs(vec![announcement]));
    };
    assert_eq!(waits_ms(arm), [7000, 7000]);
}

#[test]
fn a_node_that_is_off_is_not_awaited() {
    let mut test = extended(1);
    test.view(&ALL[..2]);
    test.handle(Input::PoweredOff { target: "n3".into() });
    assert_eq!(test.controller.cluster.awaited(NOW), None);
}

#[test]
fn a_device_is_polled_only_if_its_answer_can_lead_to_a_decision() {
    let queries = |quorate, ignores_quorum| {
        let mut test = extended(1);
        test.handle(Input::Options(Options { ignores_quorum, ..Options::default() }));
        test.quorate = quorate;
        let effects = test.view(&ALL[..1]);
        effects.iter().filter(|effect| matches!(effect, Effect::CheckPower { .. })).count()
    };

    assert_eq!(queries(true, false), 2);
    assert_eq!(queries(false, true), 2);
    assert_eq!(queries(false, false), 0);
}

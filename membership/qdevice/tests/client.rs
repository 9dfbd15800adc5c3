//! Tests the messages that a node sends to its witness for a given configuration.

#![allow(clippy::unwrap_used)]

use std::time::Duration;

use membership_base::{Instant, NodeId};
use membership_qdevice::client::{Checks, Client, Effect, Input, Settings};
use membership_qdevice::wire::{
    Algorithm, Changes, ErrorCode, Frame, Heuristics, List, Message, Reader, RingId, TieBreaker,
    Tls,
};

const NOW: Instant = Instant(1);
const RING: RingId = RingId { node: NodeId(1), seq: 4 };

fn settings() -> Settings {
    Settings {
        cluster: "test".to_owned(),
        me: NodeId(1),
        nodes: vec![NodeId(1), NodeId(2)],
        algorithm: Algorithm::FfSplit,
        tie_breaker: TieBreaker::Lowest,
        keep_active: true,
        tls: Tls::Off,
        heartbeat: Duration::from_secs(60),
        connect_timeout: Duration::from_secs(60),
        checks: None,
    }
}

fn effects(client: &mut Client) -> Vec<Effect> {
    std::iter::from_fn(|| client.poll_effect()).collect()
}

fn handle(client: &mut Client, input: Input) -> Vec<Effect> {
    client.handle(NOW, input);
    effects(client)
}

fn hear(client: &mut Client, message: Message) -> Vec<Effect> {
    handle(client, Input::Received(Frame { seq: Some(1), message }.encode()))
}

/// The messages among these effects.
fn sent(effects: &[Effect]) -> Vec<Message> {
    let message = |effect: &Effect| {
        let Effect::Send(bytes) = effect else { return None };
        let mut reader = Reader::default();
        reader.push(bytes);
        Some(reader.next().unwrap().unwrap().message)
    };
    effects.iter().filter_map(message).collect()
}

/// A connected client and its effects after the witness has announced its TLS mode.
fn greeted(settings: Settings, tls: Tls) -> (Client, Vec<Effect>) {
    let mut client = Client::new(settings);
    client.handle(NOW, Input::Ring { ring: RING, members: vec![NodeId(1)] });
    client.handle(NOW, Input::Told { ring: RING, vote: false });
    client.handle_timeout(NOW);
    assert!(handle(&mut client, Input::Connected).contains(&Effect::Connect));
    let effects = hear(&mut client, Message::PreinitReply { tls, certificate_required: true });
    (client, effects)
}

/// The client's effects when the witness accepts it.
fn accept(client: &mut Client) -> Vec<Effect> {
    let algorithms = vec![Algorithm::FfSplit, Algorithm::Lms];
    hear(client, Message::InitReply { error: ErrorCode::NONE, algorithms })
}

#[test]
fn negotiates_tls_and_enforces_required_mode() {
    use Tls::{Off, On, Required};
    for (ours, expected) in [
        (Off, ["clear", "clear", "closed"]),
        (On, ["clear", "secured", "secured"]),
        (Required, ["closed", "secured", "secured"]),
    ] {
        let outcome = |theirs: Tls| {
            let (_, effects) = greeted(Settings { tls: ours, ..settings() }, theirs);
            match &sent(&effects)[..] {
                [Message::Init(_)] => "clear",
                [Message::StartTls] if effects.contains(&Effect::StartTls) => "secured",
                [] if effects.contains(&Effect::Close) => "closed",
                other => panic!("{ours:?} and {theirs:?}: {other:?}"),
            }
        };
        assert_eq!([Off, On, Required].map(outcome), expected, "{ours:?}");
    }
}

#[test]
fn sends_tie_breaker_to_witness() {
    for (tie_breaker, keep) in [(TieBreaker::Highest, true), (TieBreaker::Node(NodeId(2)), false)] {
        let settings = Settings { tie_breaker, keep_active: keep, ..settings() };
        let (mut client, effects) = greeted(settings, Tls::Off);
        let said = sent(&effects);
        let is_told = matches!(&said[..], [Message::Init(init)] if init.tie_breaker == tie_breaker);
        assert!(is_told, "{said:?}");
        let option = Message::SetOption(Changes { heartbeat_ms: None, keep_active: Some(keep) });
        assert!(sent(&accept(&mut client)).contains(&option));
    }
}

#[test]
fn heuristics_run_before_membership_and_report_changes() {
    let [timeout, sync_timeout, pause] = [1, 2, 3].map(Duration::from_secs);
    let reported = |effects: &[Effect]| {
        sent(effects).into_iter().find_map(|message| match message {
            Message::NodeList { list: List::Membership { heuristics, .. }, .. } => Some(heuristics),
            _ => None,
        })
    };
    for interval in [None, Some(pause)] {
        let checks = Some(Checks { timeout, sync_timeout, interval });
        let (mut client, _) = greeted(Settings { checks, ..settings() }, Tls::Off);
        let first = accept(&mut client);
        assert!(first.contains(&Effect::Check(sync_timeout)) && reported(&first).is_none());
        assert_eq!(reported(&handle(&mut client, Input::Checked(false))), Some(Heuristics::Fail));

        let (ring, members) = (RingId { seq: 8, ..RING }, vec![NodeId(1), NodeId(2)]);
        let next = handle(&mut client, Input::Ring { ring, members });
        assert_eq!(next, [Effect::Check(sync_timeout)]);
        assert_eq!(reported(&handle(&mut client, Input::Checked(true))), Some(Heuristics::Pass));

        for (turn, passed, news) in [(1, true, None), (2, false, Some(Heuristics::Fail))] {
            let now = NOW + pause * turn;
            client.handle_timeout(now);
            let runs = effects(&mut client).contains(&Effect::Check(timeout));
            assert_eq!(runs, interval.is_some());
            if runs {
                client.handle(now, Input::Checked(passed));
                assert_eq!(sent(&effects(&mut client)).pop(), news.map(Message::HeuristicsChange));
            }
        }
    }
}

/// The witness ignores a report about a ring that it does not know yet.
#[test]
fn nodes_that_are_down_are_reported_after_the_membership() {
    let time = Duration::from_secs(1);
    let checks = Some(Checks { timeout: time, sync_timeout: time, interval: None });
    let (mut client, _) = greeted(Settings { checks, ..settings() }, Tls::Off);
    accept(&mut client);
    let nodes = vec![NodeId(2)];

    let early = handle(&mut client, Input::PoweredOff { ring: RING.seq, nodes: nodes.clone() });
    assert_eq!(sent(&early), []);
    let report = sent(&handle(&mut client, Input::Checked(true))).pop();
    assert_eq!(report, Some(Message::PoweredOff { ring: RING, nodes }));

    handle(&mut client, Input::Ring { ring: RingId { seq: 8, ..RING }, members: vec![NodeId(1)] });
    let later = sent(&handle(&mut client, Input::Checked(true)));
    assert!(!later.iter().any(|message| matches!(message, Message::PoweredOff { .. })));
}

#[test]
fn a_slow_handshake_is_no_failure_until_it_times_out() {
    let (mut client, _) = greeted(settings(), Tls::Off);
    client.handle_timeout(NOW + Duration::from_secs(59));
    assert_eq!(client.failures(), 0);

    client.handle_timeout(NOW + Duration::from_secs(60));
    assert_eq!(client.failures(), 1);

    let retry = client.poll_timeout().unwrap();
    client.handle_timeout(retry);
    client.handle(retry, Input::Closed("connection refused".to_owned()));
    assert_eq!(client.failures(), 2);
}

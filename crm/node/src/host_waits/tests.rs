use super::*;

const START: Instant = Instant(0);

fn operation(action: &str) -> Operation {
    Operation {
        resource: "web".into(),
        action: action.into(),
        interval_ms: 0,
        timeout_ms: 1000,
        start_delay_ms: 0,
        agent: Agent {
            class: "ocf".into(),
            provider: Some("heartbeat".into()),
            name: "podman".into(),
        },
        params: Vec::new(),
        tag: String::new(),
    }
}

fn lacking() -> Outcome {
    Outcome { output: Lack::Image.line(), ..Outcome::done(code::ERROR) }
}

fn fail_and_stop(waits: &mut HostWaits, now: Instant, stop_code: i32) {
    assert!(waits.ended(now, "a", &operation("start"), &lacking()));
    assert_eq!(waits.poll_timeout(), None, "no check before the stop");
    waits.ended(now, "a", &operation("stop"), &Outcome::done(stop_code));
}

/// Answers the next check. Returns its time, and whether the failure is cleared.
fn answer(waits: &mut HostWaits, code: i32, can_clean_up: bool) -> (Instant, bool) {
    let now = waits.poll_timeout().unwrap();
    waits.handle_timeout(now);
    let Some((_, Effect::Check(check))) = waits.effects.pop_back() else { panic!("no check") };
    waits.checked(now, "a", &check, &Outcome::done(code), can_clean_up);
    (now, waits.effects.drain(..).any(|(_, effect)| effect == Effect::CleanUp))
}

#[test]
fn the_failure_stays_until_a_check_passes() {
    let mut waits = HostWaits::default();
    fail_and_stop(&mut waits, START, code::OK);
    for _ in 0..50 {
        assert!(!answer(&mut waits, code::ERROR, true).1);
    }

    let (without_quorum, is_cleared) = answer(&mut waits, code::OK, false);
    assert!(!is_cleared);
    assert_eq!(answer(&mut waits, code::OK, true), (without_quorum + PULL_PAUSE_MAX, true));
}

#[test]
fn the_failure_is_cleared_although_the_recovery_was_faster_than_the_check() {
    let mut waits = HostWaits::default();
    fail_and_stop(&mut waits, START, code::OK);
    for action in ["start", "promote"] {
        waits.ended(START, "a", &operation(action), &Outcome::done(code::OK));
    }
    assert!(answer(&mut waits, code::OK, true).1);
}

#[test]
fn relapses_back_off() {
    let mut waits = HostWaits::default();
    let mut now = START;
    for pause_s in [1, 2, 4, 8, 16, 32, 64, 128, 256, 512, 1024, 1024] {
        fail_and_stop(&mut waits, now, code::OK);
        now = now + Duration::from_secs(pause_s);
        assert_eq!(answer(&mut waits, code::OK, true), (now, true));
    }
}

#[test]
fn other_failures_are_never_cleared() {
    let mut waits = HostWaits::default();
    fail_and_stop(&mut waits, START, code::ERROR);
    assert!(waits.waits.is_empty());

    fail_and_stop(&mut waits, START, code::OK);
    waits.ended(START, "a", &operation("start"), &Outcome::done(code::ERROR));
    assert!(waits.waits.is_empty());
}

#[test]
fn probes_and_an_explicit_on_fail_begin_no_wait() {
    assert_eq!(lack_of(&operation("monitor"), &lacking()), None);

    let mut start = operation("start");
    start.params.push(("CRM_meta_on_fail".into(), "stop".into()));
    assert_eq!(lack_of(&start, &lacking()), None);
}

#[test]
fn the_stock_agent_only_waits_for_the_image_of_a_bundle() {
    let outcome = Outcome::broken(Status::Done, code::ERROR, "failed to pull image web:1");
    assert_eq!(lack_of(&operation("start"), &outcome), None);

    let replica = Operation { resource: "web-podman-0".into(), ..operation("start") };
    assert_eq!(lack_of(&replica, &outcome), Some(Lack::Image));
    assert_eq!(check_for(&replica, Lack::Image).agent.to_string(), "ocf:systole:container");
}

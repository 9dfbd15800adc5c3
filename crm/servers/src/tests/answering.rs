use crm_executor::code;

use super::world::{Mood, World};
use crate::report::Answering;

const CHECK: Option<&str> = Some("http://localhost/health");

/// Runs the monitor every 10 s. Returns the seconds after which it fails.
fn seconds_until_failure(world: &mut World, limit_s: u32) -> Option<u32> {
    (10..=limit_s).step_by(10).find(|_| {
        world.run(10);
        world.monitor(0).code != code::OK
    })
}

#[test]
fn without_a_setting_a_frozen_server_is_only_reported() {
    let mut world = World::new(1, None, false);
    assert_eq!(world.answering(0), Answering::Answers);

    world.hosts[0].mood = Mood::Frozen;
    assert_eq!(seconds_until_failure(&mut world, 50), None);
    assert!(matches!(world.answering(0), Answering::Silent(_)));

    world.hosts[0].mood = Mood::Well;
    world.run(25);
    assert_eq!(world.answering(0), Answering::Answers);
}

#[test]
fn without_a_setting_a_server_gets_two_requests_a_minute() {
    let mut world = World::new(1, None, false);
    let before = world.hosts[0].requests;
    world.run(600);
    assert!((19..=21).contains(&(world.hosts[0].requests - before)));
    assert_eq!(world.hosts[1].requests, 0);
}

#[test]
fn a_declared_check_fails_the_monitor_of_a_frozen_server() {
    let mut world = World::new(1, CHECK, false);
    assert_eq!(seconds_until_failure(&mut world, 60), None);

    world.hosts[0].mood = Mood::Frozen;
    assert!(matches!(seconds_until_failure(&mut world, 60), Some(20..=40)));
}

#[test]
fn an_overloaded_host_excuses_its_server_for_two_minutes() {
    let mut world = World::new(1, CHECK, false);
    world.hosts[0].mood = Mood::Starved;
    assert!(matches!(seconds_until_failure(&mut world, 300), Some(130..=190)));
}

#[test]
fn a_start_ends_with_the_first_answer_or_fails_at_its_timeout() {
    let mut world = World::new(1, CHECK, false);
    world.hosts[1].mood = Mood::Frozen;
    world.hosts[2].mood = Mood::Frozen;
    world.start(1);
    world.start(2);

    world.run(70);
    assert_eq!(world.hosts[1].start, None);
    world.hosts[1].mood = Mood::Well;
    world.run(30);

    let codes = [1, 2].map(|at| world.hosts[at].start.as_ref().map(|outcome| outcome.code));
    assert_eq!(codes, [Some(code::OK), Some(code::ERROR)]);
}

#[test]
fn a_new_check_that_has_never_passed_restarts_nothing() {
    let mut world = World::new(1, None, false);
    world.hosts[0].mood = Mood::Frozen;
    world.server.settings.check =
        cib_model::server_check::Check::parse("http://localhost:81/").ok();
    world.configure(0);

    assert_eq!(seconds_until_failure(&mut world, 300), None);
    assert!(matches!(world.answering(0), Answering::NeverPassed(_)));
}

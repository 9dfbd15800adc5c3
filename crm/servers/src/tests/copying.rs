use crm_api::reload::FailureKind;

use super::world::{FILE, HARMFUL, INVALID, OTHER_FILE, World, has_file};
use crate::Input;
use crate::report::{FilesReport, NamedFault};

const ALL: [usize; 3] = [0, 1, 2];

fn with_named_files(seed: u64) -> World {
    World::new(seed, Some("http://localhost/"), true)
}

fn texts(world: &World) -> [String; 3] {
    ALL.map(|at| world.text(at, FILE))
}

fn first_failure(world: &World) -> Option<FailureKind> {
    world.reports.last().unwrap().failures.first().map(|(_, failure)| failure.kind)
}

#[track_caller]
fn assert_nothing_is_reported(world: &World) {
    assert_eq!(ALL.map(|at| world.files_report(at)), <[FilesReport; 3]>::default());
}

#[test]
fn a_change_of_an_evident_file_is_reported_until_all_have_it() {
    let mut world = World::new(1, None, false);
    world.edit(0, FILE, "second");
    world.run(35);
    assert_eq!(world.files_report(0), FilesReport::default());
    assert_eq!(world.files_report(1).lacks["a"].first, [FILE]);

    world.edit(1, FILE, "second");
    world.edit(2, FILE, "second");
    world.run(35);
    assert_nothing_is_reported(&world);
}

#[test]
fn a_difference_that_was_accepted_raises_nothing() {
    let mut world = World::new(1, None, false);
    world.edit(0, FILE, "only for a");
    world.run(35);

    for at in ALL {
        world.input(at, Input::Accept("web".to_owned()));
    }
    world.run(65);
    assert_nothing_is_reported(&world);
}

#[test]
fn a_plain_reload_reaches_the_others() {
    let mut world = with_named_files(1);
    world.edit(0, FILE, "second");
    world.reload_by_hand(0);
    world.run(5);
    assert_eq!(texts(&world), ["second"; 3]);
    assert_nothing_is_reported(&world);
}

#[test]
fn an_order_reverts_bad_files_and_a_plain_reload_keeps_them_from_the_others() {
    for bad in [INVALID, HARMFUL] {
        let mut world = with_named_files(1);
        world.edit(0, FILE, bad);
        world.reload_by_hand(0);
        world.run(40);
        assert_eq!(texts(&world), [bad, "first", "first"]);
        assert!(matches!(world.files_report(0).named, Some(NamedFault::NotCopied { .. })));

        world.order(1, None);
        world.run(40);
        assert_eq!(first_failure(&world), Some(FailureKind::Rejected));
        assert_eq!(texts(&world), ["first"; 3]);
        assert!(!has_file(world.hosts[0].loaded.as_ref().unwrap(), bad));
        assert_nothing_is_reported(&world);
    }
}

#[test]
fn edits_on_two_nodes_overwrite_nothing_unless_a_source_is_named() {
    let mut world = with_named_files(1);
    world.edit(0, FILE, "of a");
    world.edit(1, FILE, "of b");
    world.order(0, None);
    world.run(10);
    assert_eq!(first_failure(&world), Some(FailureKind::Conflict));
    assert_eq!(texts(&world), ["of a", "of b", "first"]);

    world.order(0, Some(1));
    world.run(10);
    assert_eq!(first_failure(&world), None);
    assert_eq!(texts(&world), ["of b"; 3]);
}

#[test]
fn a_fault_ends_with_the_order_that_repairs_it() {
    let mut world = with_named_files(1);
    world.edit(1, FILE, "of b");
    world.run(35);
    assert!(matches!(world.files_report(1).named, Some(NamedFault::Edited(_))));

    let earlier_reports = world.reports.len();
    world.order(0, Some(1));
    while world.reports.len() == earlier_reports {
        world.ticks(1);
    }
    world.ticks(1);
    assert_nothing_is_reported(&world);
}

#[test]
fn a_fault_of_named_files_ends_with_their_setting() {
    let mut world = with_named_files(1);
    world.edit(1, FILE, "of b");
    world.run(35);

    world.server.settings.files.clear();
    world.configure(1);
    world.ticks(7);
    assert_eq!(world.files_report(1).named, None);
}

#[test]
fn files_that_differ_when_they_are_named_are_a_conflict() {
    let mut world = World::new(1, None, false);
    world.start(1);
    world.edit(1, FILE, "of b");
    world.server.settings.files = vec!["/etc/web".to_owned()];
    for at in ALL {
        world.hosts[at].live.roots.clone_from(&world.server.settings.files);
        world.configure(at);
    }
    world.run(5);

    world.order(0, None);
    world.run(10);
    assert_eq!(first_failure(&world), Some(FailureKind::Conflict));
    assert_eq!(texts(&world), ["first", "of b", "first"]);

    world.order(0, Some(0));
    world.run(5);
    assert_eq!(texts(&world), ["first"; 3]);
    assert_nothing_is_reported(&world);
}

#[test]
fn the_monitor_does_not_fail_for_an_edit_that_is_undone() {
    let mut world = with_named_files(1);
    world.edit(0, FILE, HARMFUL);
    world.order(0, None);
    for _ in 0..2000 {
        world.ticks(1);
        assert_eq!(world.monitor(0).code, crm_executor::code::OK);
    }
    assert_eq!(texts(&world), ["first"; 3]);
}

#[test]
fn a_start_with_a_harmful_edit_fails_and_never_reaches_the_others() {
    let mut world = with_named_files(1);
    world.cut_power(0);
    world.edit(0, FILE, HARMFUL);
    world.boot(0);
    world.run(15);

    world.start(0);
    for _ in 0..101 {
        world.run(1);
        assert_eq!(texts(&world), [HARMFUL, "first", "first"]);
    }
    assert_eq!(world.hosts[0].start.as_ref().unwrap().code, crm_executor::code::ERROR);
}

#[test]
fn a_change_on_a_standby_is_applied_only_if_the_order_names_it() {
    let mut world = with_named_files(1);
    world.hosts[1].live.entries.remove(FILE);
    world.order(0, None);
    world.run(10);
    assert_eq!(first_failure(&world), Some(FailureKind::Conflict));
    assert_eq!(texts(&world), ["first", "", "first"]);

    world.order(0, Some(0));
    world.run(10);
    assert_eq!(texts(&world), ["first"; 3]);
}

#[test]
fn files_that_are_no_longer_named_are_compared_again() {
    let mut world = World::new(1, None, true);
    world.start(1);
    world.order(0, Some(0));
    world.run(5);
    world.server.settings.files.clear();
    for at in ALL {
        world.configure(at);
    }
    world.run(5);
    assert_nothing_is_reported(&world);

    world.edit(0, FILE, "second");
    world.input(0, Input::Recheck);
    world.run(2);
    assert_eq!(world.files_report(1).lacks["a"].first, [FILE]);
}

#[test]
fn a_path_that_no_node_has_is_reported() {
    let mut world = with_named_files(1);
    for at in ALL {
        world.hosts[at].live.entries.clear();
    }
    world.run(35);
    assert_eq!(world.files_report(0).missing.unwrap().first, ["/etc/web"]);
}

#[test]
fn a_node_that_was_away_catches_up_before_it_may_start() {
    let mut world = with_named_files(1);
    world.cut_power(2);
    world.edit(0, FILE, "second");
    world.order(0, None);
    world.run(10);

    world.boot(2);
    for _ in 0..500 {
        assert!(world.holds_start(2) || world.text(2, FILE) == "second");
        world.ticks(1);
    }
    assert!(!world.holds_start(2));
}

#[test]
fn a_power_cut_at_any_moment_of_a_reload_ends_with_the_same_files_everywhere() {
    let cases = ALL.into_iter().flat_map(|victim| (0..120).map(move |ticks| (victim, ticks)));
    for (victim, ticks) in tests_effort::sample(cases) {
        let mut world = with_named_files(u64::from(ticks));
        world.edit(0, FILE, "second");
        world.edit(0, OTHER_FILE, "second");
        world.order(0, None);
        world.ticks(ticks);
        world.cut_power(victim);
        world.run(10);
        world.boot(victim);
        world.run(15);

        if victim == 0 {
            world.start(0);
        }
        world.order(0, None);
        world.run(10);
        let files = ALL.map(|at| world.text(at, OTHER_FILE));
        assert_eq!(
            (texts(&world), files),
            (["second"; 3].map(String::from), texts(&world)),
            "{victim} {ticks}"
        );
    }
}

/// One random event.
fn disturb(world: &mut World, number: u32) {
    let at = world.choose(&ALL);
    let is_running = world.hosts.iter().any(|host| host.loaded.is_some());
    match world.choose(&Vec::from_iter(0..10)) {
        _ if !world.is_up(at) => world.boot(at),
        0 => world.cut_power(at),
        1 | 2 => {
            let kind = world.choose(&["good", "good", "good", INVALID, HARMFUL]);
            let path = world.choose(&[FILE, OTHER_FILE]);
            world.edit(at, path, &format!("{kind} {number}"));
        }
        3 | 4 => world.order(at, None),
        5 => world.order(at, Some(at)),
        _ if is_running => world.reload_by_hand(at),
        _ if world.holds_start(at) || has_file(&world.hosts[at].live, INVALID) => {}
        _ => world.start(at),
    }
}

#[test]
fn random_edits_reloads_and_power_cuts_leave_no_order_open_and_no_start_held() {
    for seed in 0..tests_effort::share(400) {
        let mut world = with_named_files(seed);
        for number in 0..40 {
            disturb(&mut world, number);
            let pause = world.choose(&[0, 2, 10, 40, 200]);
            world.ticks(pause);
        }
        for at in ALL {
            if !world.is_up(at) {
                world.boot(at);
            }
        }

        // Each of the waiting orders may take the patience of the check.
        for _ in 0..40 {
            world.run(30);
            if world.orders.is_empty() && !ALL.iter().any(|at| world.holds_start(*at)) {
                break;
            }
        }
        assert!(world.orders.is_empty(), "seed {seed}");
        assert_eq!(ALL.map(|at| world.holds_start(at)), [false; 3], "seed {seed}");

        // Whatever differs is reported.
        world.run(65);
        let is_same = world.hosts.iter().all(|host| host.live == world.hosts[0].live);
        let is_reported = ALL.iter().any(|at| world.files_report(*at).named.is_some());
        assert!(is_same || is_reported, "seed {seed}");

        world.edit(0, FILE, "last");
        world.edit(0, OTHER_FILE, "last");
        if world.hosts.iter().all(|host| host.loaded.is_none()) {
            world.start(0);
        }
        world.order(1, Some(0));
        world.run(65);
        assert_eq!(texts(&world), ["last"; 3], "seed {seed}: {:?}", world.reports.last());
        assert_nothing_is_reported(&world);
    }
}

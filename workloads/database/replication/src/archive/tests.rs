//! Two members and an archive that refuses duplicates. `a` wrote segments 1 to 4 and archived only the first;
//! `b` was then promoted in segment 5.

use super::*;
use crate::{History, Position};

const BYTES: u64 = 16 << 20;

fn names(numbers: Range<u64>) -> BTreeSet<String> {
    numbers.map(|number| Segment { timeline: 1, number }.name(BYTES)).collect()
}

#[derive(Default)]
struct Node {
    archiver: Archiver,
    files: Listing,
    last: Decision,
}

#[derive(Default)]
struct World {
    now: Duration,
    nodes: std::collections::BTreeMap<&'static str, Node>,
    shared: Shared,
    archive: BTreeSet<String>,
    is_broken: bool,
    has_library: bool,
    accepts_gap: bool,
    duplicates: u32,
    /// The timeline of a promotion that has failed.
    skipped: Option<u32>,
    /// The server's archiver has failed at a duplicate.
    is_refused: bool,
    /// The segments that the primary has completed on request.
    switches: u64,
}

impl World {
    /// `received` are the segments that `b` still has.
    fn after_failover(received: Range<u64>) -> World {
        let mut world = World { archive: names(1..2), is_broken: true, ..World::default() };
        let written = Listing {
            present: names(1..6),
            ready: names(2..5),
            done: names(1..2),
            ..Listing::default()
        };
        let streamed = Listing {
            present: names(received.clone()),
            done: names(received),
            ..Listing::default()
        };
        world.nodes.insert("a", Node { files: written, ..Node::default() });
        world.nodes.insert("b", Node { files: streamed, ..Node::default() });

        world.promote("a", 1);
        world.run(&["a", "b"]);
        assert!(matches!(world.problems("a"), [Problem::Server(_)]));
        assert_eq!(world.nodes["a"].last.needs, Some(2 * BYTES));

        world.promote("b", 2);
        world.is_broken = false;
        world
    }

    fn promote(&mut self, node: &str, timeline: u32) {
        let text = format!(
            "format=1 serial=1 system=1 timeline={timeline} primary={node} floor=1:0/0 voters= copies=0"
        );
        self.shared.record = Some(text.parse().unwrap());
    }

    fn problems(&self, node: &str) -> &[Problem] {
        &self.nodes[node].last.problems
    }

    /// Restarts these members, and runs them for a minute.
    fn run(&mut self, online: &[&str]) {
        self.shared.reports.clear();
        for node in self.nodes.values_mut() {
            node.archiver = Archiver::new(node.archiver.memory().clone());
        }
        for _ in 0..60 {
            self.now += Duration::from_secs(1);
            for name in online {
                self.step(name);
            }
        }
    }

    fn step(&mut self, name: &str) {
        let record = self.shared.record.clone().unwrap();
        let is_primary = record.primary == name;
        let at = |timeline| Position { timeline, offset: 5 * BYTES + 100 };
        let mut own = Report {
            state: if is_primary { State::Primary } else { State::Streaming },
            system: Some(record.system),
            position: Some(at(record.timeline)),
            history: History::new(
                (1..record.timeline).filter(|one| Some(*one) != self.skipped).map(at).collect(),
            ),
            ..Report::default()
        };

        let node = self.nodes.get_mut(name).unwrap();
        node.last = node.archiver.step(&View {
            now: self.now,
            node: name,
            own: &own,
            server: &Server::Starting(if is_primary { Role::Primary } else { Role::Standby }),
            shared: Some(&self.shared),
            settings: Some(Settings {
                mode: Mode::AsPrimary,
                has_command: !self.has_library,
                is_failing: self.is_broken || (is_primary && self.is_refused),
            }),
            files: &node.files,
            segment_bytes: BYTES,
            accepts_gap: self.accepts_gap,
        });
        own.archive = node.archiver.progress();
        self.shared.reports.insert(name.to_owned(), Report::decode(&own.encode()).unwrap());

        let Listing { ready, saved, done, .. } = &mut node.files;
        if is_primary && !self.is_broken && !ready.is_empty() {
            self.is_refused = !ready.is_disjoint(&self.archive);
            if !self.is_refused {
                done.extend(ready.iter().cloned());
                self.archive.append(ready);
            }
        }
        if node.last.switches_segment {
            ready.insert(
                Segment { timeline: record.timeline, number: 5 + self.switches }.name(BYTES),
            );
            self.switches += 1;
        }
        let mut result = Ok(());
        match node.last.task.clone() {
            None => return,
            Some(Task::Archive(..)) if self.is_broken => result = Err("down".to_owned()),
            Some(Task::Archive(file, _)) if !self.archive.insert(file.clone()) => {
                self.duplicates += 1;
                result = Err("exists".to_owned());
            }
            Some(Task::Archive(file, _) | Task::Discard(file)) => {
                ready.remove(&file);
                saved.remove(&file);
                done.insert(file);
            }
            Some(Task::Save(file) | Task::SaveSkipped(file)) => {
                ready.remove(&file);
                done.insert(file.clone());
                saved.insert(file);
            }
            Some(Task::HandOver(file)) => ready.extend(saved.take(&file)),
            Some(Task::Withhold(files)) => done.extend(files),
        }
        node.archiver.task_ended(self.now, result);
    }

    /// `stored` is the serial of the member's own copy of the record, or 0.
    fn step_without_record(&mut self, name: &str, stored: u64) {
        let node = self.nodes.get_mut(name).unwrap();
        node.last = node.archiver.step(&View {
            now: self.now,
            node: name,
            own: &Report { system: Some("1".to_owned()), stored, ..Report::default() },
            server: &Server::Down,
            shared: Some(&Shared::default()),
            settings: None,
            files: &node.files,
            segment_bytes: BYTES,
            accepts_gap: false,
        });
    }

    #[track_caller]
    fn assert_complete(&self) {
        assert_eq!(self.archive, names(1..5));
        for Node { files, last, .. } in self.nodes.values() {
            assert!(files.ready.is_empty() && files.saved.is_empty(), "{files:?}");
            assert!(last.problems.is_empty() && !last.keeps_log, "{last:?}");
        }
    }
}

#[test]
fn each_segment_is_archived_once_after_an_outage() {
    for has_library in [false, true] {
        for online in [&["a", "b"][..], &["b"]] {
            let mut world = World { has_library, is_broken: true, ..World::after_failover(1..6) };
            world.run(online);
            assert!(!world.problems("b").is_empty());

            world.is_broken = false;
            world.run(online);
            assert_eq!(world.archive, names(1..5));

            world.run(&["a", "b"]);
            world.assert_complete();
            assert_eq!(world.duplicates, 0);
        }
    }
}

#[test]
fn a_gap_is_reported_until_the_former_primary_fills_it() {
    let mut world = World::after_failover(4..6);
    world.run(&["b"]);
    let first = "000000010000000000000002".to_owned();
    let last = "000000010000000000000003".to_owned();
    assert_eq!(world.problems("b"), [Problem::Gap { first, last }]);

    world.run(&["a", "b"]);
    world.assert_complete();
}

#[test]
fn an_accepted_gap_stays_accepted() {
    let mut world = World::after_failover(4..6);
    for accepts_gap in [true, false] {
        world.accepts_gap = accepts_gap;
        world.run(&["b"]);
        assert_eq!(world.problems("b"), []);
    }
}

#[test]
fn a_segment_archived_just_before_the_crash_does_not_block_the_others() {
    let mut world = World::after_failover(1..6);
    world.archive = names(1..3);
    let files = &mut world.nodes.get_mut("a").unwrap().files;
    files.done.extend(files.ready.pop_first());

    world.run(&["b"]);
    assert_eq!(world.archive, names(1..5));
    world.run(&["a", "b"]);
    world.assert_complete();
}

#[test]
fn marks_lost_in_a_power_cut_leave_no_gap() {
    let mut world = World::after_failover(1..6);
    world.nodes.get_mut("a").unwrap().files.ready.clear();
    world.run(&["a", "b"]);
    world.assert_complete();
}

#[test]
fn the_history_of_a_lost_primary_is_archived() {
    let history = "00000002.history".to_owned();
    let mut world = World { is_broken: true, ..World::after_failover(1..6) };
    for node in world.nodes.values_mut() {
        node.files.present.extend([history.clone(), "000000020000000000000005".to_owned()]);
    }
    world.nodes.get_mut("b").unwrap().files.ready.insert(history.clone());
    world.run(&["a", "b"]);

    world.promote("a", 3);
    world.is_broken = false;
    world.run(&["a"]);
    assert_eq!(world.archive, &names(1..5) | &BTreeSet::from([history]));
}

#[test]
fn a_gap_is_still_reported_after_the_record_was_lost_and_restored() {
    let mut world = World::after_failover(4..6);
    world.run(&["b"]);
    let gap = world.problems("b").to_vec();
    assert!(matches!(gap[..], [Problem::Gap { .. }]));

    world.step_without_record("b", 1);
    world.run(&["b"]);
    assert_eq!(world.problems("b"), gap);
}

#[test]
fn an_adoption_starts_with_an_empty_ledger() {
    let mut world = World::after_failover(4..6);
    world.run(&["b"]);

    world.step_without_record("b", 0);
    assert_eq!(world.nodes["b"].archiver.progress().ledger, Ledger::default());
}

#[test]
fn a_skipped_timeline_gets_a_history_file_once() {
    for has_library in [false, true] {
        let mut world = World { has_library, skipped: Some(2), ..World::after_failover(1..6) };
        world.promote("b", 3);
        world.run(&["b"]);
        assert!(world.archive.remove("00000002.history"));

        world.run(&["a", "b"]);
        world.assert_complete();
    }
}

/// `b` leads timeline 3, and the failed promotion to 2 has archived its history file.
fn with_real_history(has_library: bool) -> World {
    let mut world = World { has_library, skipped: Some(2), ..World::after_failover(1..6) };
    world.archive.insert("00000002.history".to_owned());
    world.promote("b", 3);

    let files = &mut world.nodes.get_mut("b").unwrap().files;
    files.present.insert(Segment { timeline: 3, number: 5 }.name(BYTES));
    world
}

#[test]
fn a_placeholder_is_given_up_if_the_archive_refuses_only_that() {
    for has_library in [false, true] {
        let mut world = with_real_history(has_library);
        world.run(&["b"]);
        world.run(&["a", "b"]);

        assert_eq!(world.switches, 2);
        world.archive.retain(|name| timeline_of(name) == Some(1));
        world.assert_complete();
    }
}

#[test]
fn a_placeholder_is_kept_while_the_archive_refuses_everything() {
    for has_library in [false, true] {
        let mut world = World { is_broken: true, ..with_real_history(has_library) };
        world.run(&["b"]);

        assert!(world.nodes["b"].files.saved.contains("00000002.history"));
        assert!(world.switches <= 1 && !world.problems("b").is_empty());
    }
}

#[test]
fn a_file_that_is_archived_during_a_shutdown_is_left_to_that_server_and_handed_over() {
    let mut archiver = Archiver::new(Memory { leads: Some(1), ..Memory::default() });
    let mut step = |server: Server, next: u64| {
        archiver.step(&View {
            now: Duration::ZERO,
            node: "a",
            own: &Report::default(),
            server: &server,
            shared: None,
            settings: None,
            files: &Listing { done: names(1..next), ready: names(next..4), ..Listing::default() },
            segment_bytes: BYTES,
            accepts_gap: false,
        });
        archiver.progress()
    };

    let demoted = step(Server::Stopping(Role::Standby), 2);
    let stopped = step(Server::Down, 3);
    assert!(demoted.has_turn && !stopped.has_turn);
    let has = |number| stopped.ledger.contains(Segment { timeline: 1, number });
    assert!(has(2) && !has(3));

    let may_leave = |of_peer: &Progress, waited| {
        let peer = Report { archive: of_peer.clone(), ..Report::default() };
        stopped.may_be_withdrawn("a", &[("b".to_owned(), peer)].into(), waited)
    };
    assert!(!may_leave(&demoted, Duration::ZERO));
    assert!(may_leave(&stopped, Duration::ZERO) && may_leave(&demoted, HAND_OVER_TIME));
}

#[test]
fn a_partial_segment_of_an_earlier_promotion_does_not_block_the_archive() {
    let partial = Segment { timeline: 1, number: 5 }.name(BYTES) + ".partial";
    let next = Segment { timeline: 2, number: 5 }.name(BYTES);

    // The server of `b` has it in its own queue, and `a` has it from a time as the primary.
    for node in ["a", "b"] {
        let mut world = World::after_failover(1..6);
        world.archive.insert(partial.clone());
        world.nodes.get_mut(node).unwrap().files.ready.insert(partial.clone());
        world.nodes.get_mut("b").unwrap().files.ready.insert(next.clone());

        world.run(&["a", "b"]);

        assert!(world.archive.contains(&next) && world.archive.is_superset(&names(1..5)));
        assert_eq!((world.problems("a"), world.problems("b")), (&[][..], &[][..]));
    }
}

#[test]
fn segments_from_before_the_archive_are_not_archived_by_each_primary() {
    let mut world = World::default();
    for name in ["a", "b"] {
        let files = Listing { present: names(1..5), ..Listing::default() };
        world.nodes.insert(name, Node { files, ..Node::default() });
    }

    for (primary, timeline) in [("a", 2), ("b", 3)] {
        world.promote(primary, timeline);
        world.run(&["a", "b"]);

        // A checkpoint offers every old file without a mark to the archiver.
        let Listing { present, ready, done, .. } = &mut world.nodes.get_mut(primary).unwrap().files;
        ready.extend(present.difference(done).cloned());
        world.run(&["a", "b"]);
        assert!(!world.is_refused, "{primary}");
        assert_eq!(world.problems(primary), []);
    }
}

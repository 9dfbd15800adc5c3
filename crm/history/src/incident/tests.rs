use std::collections::VecDeque;

use super::*;

/// Three replicas with their disks.
struct Cluster {
    replicas: Vec<Replica>,
    disks: Vec<Vec<Event>>,
    histories: Vec<Vec<String>>,
    members: Vec<usize>,
    now_ms: u64,
}

impl Cluster {
    fn new() -> Cluster {
        let replicas = (0..3).map(|ix| Replica::new(&ix.to_string(), [])).collect();
        let (disks, histories) = (vec![Vec::new(); 3], vec![Vec::new(); 3]);
        let mut cluster = Cluster { replicas, disks, histories, members: Vec::new(), now_ms: 0 };
        cluster.restart(&[0, 1, 2]);
        cluster
    }

    /// Restarts these nodes from their disks as one partition.
    fn restart(&mut self, nodes: &[usize]) {
        self.now_ms += 1;
        self.members = nodes.to_vec();
        for &ix in nodes {
            let members = nodes.iter().map(ToString::to_string).collect();
            let view = View { id: self.now_ms, members, transitional: vec![ix.to_string()] };
            self.replicas[ix] = Replica::new(&ix.to_string(), self.disks[ix].clone());
            self.replicas[ix].handle(self.now_ms, Input::View(view));
        }
        self.run();
    }

    fn see(&mut self, kind: &Kind) {
        self.now_ms += 1;
        for &ix in &self.members {
            self.replicas[ix].handle(self.now_ms, Input::Shared(kind.clone()));
        }
        self.run();
    }

    fn run(&mut self) {
        let mut ring = VecDeque::new();
        loop {
            for &ix in &self.members {
                let replica = &mut self.replicas[ix];
                replica.flush(self.now_ms);
                while let Some(effect) = replica.poll_effect() {
                    match effect {
                        Effect::Broadcast(message) => {
                            ring.push_back(Input::Delivered { sender: ix.to_string(), message });
                        }
                        Effect::Store(event) => self.disks[ix].push(event),
                        Effect::StoreAll => self.disks[ix] = replica.events().cloned().collect(),
                        Effect::StoreEntry(entry) => self.histories[ix].push(entry),
                        Effect::ReadHistory { delayed } => {
                            let entries =
                                self.histories[ix].iter().map(|e| (e.clone(), e.clone())).collect();
                            replica.handle(self.now_ms, Input::History { delayed, entries });
                        }
                        Effect::ReadOutput { .. } => {}
                    }
                }
            }
            let Some(input) = ring.pop_front() else { return };
            self.members
                .iter()
                .for_each(|&ix| self.replicas[ix].handle(self.now_ms, input.clone()));
        }
    }

    /// The number of events, which must be the same ones on all nodes.
    fn agreed(&self) -> usize {
        assert!(self.replicas.iter().all(|replica| replica.events().eq(self.replicas[0].events())));
        self.replicas[0].events().count()
    }
}

fn operation(resource: &str, action: &str, fails: bool) -> Kind {
    let (resource, action, failure) =
        (resource.into(), action.into(), fails.then(Failure::default));
    Kind::Operation(Operation { resource, action, failure, ..Operation::default() })
}

#[test]
fn replicas_converge_after_any_three_partitions() {
    let partitions: [&[usize]; 6] = [&[0], &[1], &[2], &[0, 1], &[0, 2], &[1, 2]];
    for case in 0..216 {
        let mut cluster = Cluster::new();
        for (step, choice) in [case % 6, case / 6 % 6, case / 36].into_iter().enumerate() {
            cluster.restart(partitions[choice]);
            cluster.see(&operation("web", "monitor", true));
            partitions[choice].iter().for_each(|&ix| cluster.histories[ix].push(step.to_string()));
        }
        cluster.restart(&[0, 1, 2]);
        assert_eq!(cluster.agreed(), 3);
        for history in &mut cluster.histories {
            history.sort();
            assert_eq!(*history, ["0", "1", "2"]);
        }
    }
}

#[test]
fn a_transition_that_ends_after_a_join_is_exchanged_later() {
    let mut cluster = Cluster::new();
    cluster.histories[1].push("7-abcd".into());
    cluster.now_ms += 10_000;
    cluster.run();
    assert_eq!(cluster.histories, [["7-abcd"]; 3]);
}

#[test]
fn a_late_recovery_is_recorded_but_routine_work_is_not() {
    let mut cluster = Cluster::new();
    cluster.see(&operation("web", "start", false));
    assert_eq!(cluster.agreed(), 0);
    cluster.see(&operation("web", "start", true));
    cluster.now_ms += 86_400_000;
    cluster.see(&Kind::TransitionEnded { id: "1-a".into(), complete: true });
    cluster.restart(&[0, 1, 2]);
    cluster.see(&operation("other", "start", false));
    assert_eq!(cluster.agreed(), 2);
    cluster.see(&operation("web", "start", false));
    assert_eq!(cluster.agreed(), 3);
}

#[test]
fn crash_loops_and_the_whole_log_are_bounded() {
    let mut cluster = Cluster::new();
    (0..100).for_each(|_| cluster.see(&operation("web", "monitor", true)));
    assert_eq!(cluster.agreed(), 10);
    cluster.restart(&[0, 1]);
    (0..EVENTS_MAX).for_each(|n| cluster.see(&operation(&n.to_string(), "monitor", true)));
    cluster.restart(&[0, 1, 2]);
    assert_eq!(cluster.agreed(), EVENTS_MAX);
}

#[test]
fn a_fence_and_its_recovery_outlast_100_000_failures() {
    let mut replica = Replica::new("0", []);
    let fence = Kind::FenceEnded { node: "1".to_owned(), device: None, error: None };
    let recovery = [operation("vip", "monitor", true), fence, operation("vip", "start", false)];
    for (second, kind) in (0..).zip(&recovery) {
        replica.handle(second * 1000, Input::Shared(kind.clone()));
    }

    // The failures are too far apart for the rate limit.
    for failure in 1..=100_000 {
        let at_ms = failure * 400_000;
        replica.handle(at_ms, Input::Shared(operation("shop", "monitor", true)));
        if failure % 1000 == 0 {
            replica.flush(at_ms);
            while replica.poll_effect().is_some() {}
        }
    }

    let kinds = Vec::from_iter(replica.events().map(|event| event.kind.clone()));
    assert_eq!((kinds.len(), &kinds[..3]), (EVENTS_MAX, &recovery[..]));
    assert_eq!(replica.events().last().unwrap().at_ms, 100_000 * 400_000);
}

#[test]
fn a_log_that_is_full_of_fences_still_takes_new_failures() {
    let mut replica = Replica::new("0", []);
    let fence = Kind::FenceEnded { node: "1".to_owned(), device: None, error: None };
    for hour in 0..EVENTS_MAX as u64 {
        replica.handle(hour * 3_600_000, Input::Shared(fence.clone()));
    }

    replica.handle(u64::MAX / 2, Input::Shared(operation("shop", "monitor", true)));
    replica.flush(u64::MAX / 2);

    assert_eq!(replica.events().last().unwrap().kind, operation("shop", "monitor", true));
    assert_eq!(replica.events().count(), EVENTS_MAX);
}

#[test]
fn the_operations_of_a_crash_loop_are_not_recorded_until_it_ends() {
    let mut cluster = Cluster::new();
    cluster.see(&operation("shop", CRASH_LOOP, true));
    for _ in 0..100 {
        cluster.see(&operation("shop", "stop", false));
        cluster.see(&operation("shop", "start", false));
        cluster.see(&operation("shop", "monitor", true));
    }
    assert_eq!(cluster.agreed(), 1);

    cluster.see(&operation("shop", CRASH_LOOP_END, false));
    cluster.see(&operation("shop", "start", false));
    assert_eq!(cluster.agreed(), 3);
}

#[test]
fn a_member_whose_disk_has_failed_is_no_longer_the_author() {
    let mut cluster = Cluster::new();
    let failure = Some(Failure::default());
    let (node, action) = ("0".to_owned(), HOST.to_owned());
    cluster.see(&Kind::Operation(Operation { node, action, failure, ..Operation::default() }));
    cluster.see(&Kind::TransitionBegun { id: "1".to_owned() });

    let authors = Vec::from_iter(cluster.disks[2].iter().map(|event| event.author.as_str()));
    assert_eq!(authors, ["1", "1"]);
}

#[test]
fn only_events_that_no_other_node_has_seen_follow_a_step_of_the_clock() {
    let mut cluster = Cluster::new();
    cluster.see(&operation("web", "monitor", true));
    cluster.restart(&[0]);
    cluster.now_ms = 7_200_000;
    cluster.see(&operation("db", "monitor", true));

    cluster.replicas[0].handle(1001, Input::ClockStep { by_ms: -7_199_000 });
    cluster.run();
    cluster.restart(&[0, 1, 2]);
    cluster.replicas[0].handle(0, Input::ClockStep { by_ms: 5 });

    assert_eq!(cluster.agreed(), 2);
    assert_eq!(Vec::from_iter(cluster.disks[1].iter().map(|event| event.at_ms)), [2, 1001]);
}

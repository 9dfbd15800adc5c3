use super::*;

/// The true time when the test begins.
const BEGIN_MS: u64 = 1_800_000_000_000;
const HOUR_MS: i64 = 3_600_000;

struct Host {
    clocks: Clocks,
    started_ms: u64,
}

#[derive(Default)]
struct Ring {
    hosts: BTreeMap<NodeId, Host>,
    elapsed_ms: u64,
    /// How long each message takes.
    delay_ms: u64,
}

fn node(number: u32) -> NodeId {
    NodeId(number)
}

impl Ring {
    /// Hosts with correct clocks, which have run for an hour.
    fn of(count: u32) -> Ring {
        let mut ring = Ring { delay_ms: 2, ..Ring::default() };
        for number in 1..=count {
            ring.boot(number, 0);
            ring.pass(1);
        }
        ring.pass(3600);
        ring
    }

    fn now(&self, id: NodeId) -> Instant {
        Instant(0) + Duration::from_millis(self.elapsed_ms - self.hosts[&id].started_ms)
    }

    fn with(&mut self, id: NodeId, call: impl FnOnce(&mut Clocks, Instant)) {
        let now = self.now(id);
        call(&mut self.hosts.get_mut(&id).unwrap().clocks, now);
    }

    fn ids(&self) -> Vec<NodeId> {
        self.hosts.keys().copied().collect()
    }

    fn boot(&mut self, number: u32, error_ms: i64) {
        let origin = (BEGIN_MS + self.elapsed_ms).saturating_add_signed(error_ms);
        let host = Host { clocks: Clocks::new(node(number), origin), started_ms: self.elapsed_ms };
        self.hosts.insert(node(number), host);

        let members = self.ids();
        for id in &members {
            self.with(*id, |clocks, now| {
                clocks.note_trouble(now);
                clocks.view_changed(now, &members);
            });
        }
        self.deliver();
    }

    fn set(&mut self, number: u32, error_ms: i64) {
        let origin =
            (BEGIN_MS + self.hosts[&node(number)].started_ms).saturating_add_signed(error_ms);
        self.with(node(number), |clocks, now| clocks.host_clock_changed(now, origin));
        self.deliver();
    }

    fn deliver(&mut self) {
        let mut queue = VecDeque::new();
        loop {
            for (id, host) in &mut self.hosts {
                while let Some(effect) = host.clocks.poll_effect() {
                    if let Effect::Broadcast(message) = effect {
                        queue.push_back((*id, message));
                    }
                }
            }
            let Some((sender, message)) = queue.pop_front() else { return };
            for id in self.ids() {
                self.elapsed_ms += self.delay_ms;
                self.with(id, |clocks, now| clocks.delivered(now, sender, message.clone()));
            }
        }
    }

    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.elapsed_ms += 1000;
            for id in self.ids() {
                self.with(id, Clocks::handle_timeout);
            }
            self.deliver();
        }
    }

    /// For each host, by how many whole hours a clock is ahead of the true time.
    fn errors(&self, clock: fn(&Clocks, Instant) -> u64) -> Vec<i64> {
        let true_ms = signed(BEGIN_MS + self.elapsed_ms);
        let error_of = |id: NodeId| {
            let error_ms = signed(clock(&self.hosts[&id].clocks, self.now(id))) - true_ms;
            let hours = (error_ms + HOUR_MS / 2).div_euclid(HOUR_MS);
            assert!((error_ms - hours * HOUR_MS).abs() < 500, "{error_ms} ms on {id}");
            hours
        };
        self.ids().into_iter().map(error_of).collect()
    }

    fn agreed_errors(&self) -> Vec<i64> {
        self.errors(|clocks, now| clocks.agreed_origin_ms() + now.as_millis())
    }

    fn blamed(&self) -> Vec<NodeId> {
        self.ids().into_iter().filter(|id| self.hosts[id].clocks.offset_ms().is_some()).collect()
    }
}

#[test]
fn a_node_that_boots_with_a_wrong_clock_is_named_and_uses_the_others_time() {
    let mut ring = Ring::of(3);

    ring.boot(1, 2 * HOUR_MS);
    assert_eq!(ring.blamed(), [node(1)]);
    assert_eq!(ring.agreed_errors(), [0, 0, 0]);
    assert_eq!(ring.errors(Clocks::log_ms), [0, 0, 0]);

    ring.set(1, 0);
    assert_eq!(ring.blamed(), []);
    assert_eq!(ring.errors(Clocks::log_ms), [0, 0, 0]);
}

#[test]
fn in_a_pair_the_clock_that_was_set_is_named_but_not_overruled() {
    let mut ring = Ring::of(2);

    ring.set(1, -HOUR_MS);

    assert_eq!(ring.blamed(), [node(1)]);
    assert_eq!(ring.agreed_errors(), [-1, 0]);
    assert_eq!(ring.errors(Clocks::log_ms), [0, 0]);
}

#[test]
fn the_log_clock_follows_a_step_of_all_clocks_only_after_the_recovery() {
    for count in 1..=3 {
        let mut ring = Ring::of(count);
        ring.with(node(count), Clocks::note_trouble);

        for number in 1..=count {
            ring.set(number, HOUR_MS);
        }
        ring.pass(500);
        assert_eq!(ring.blamed(), []);
        assert!(ring.agreed_errors().iter().all(|hours| *hours == 1));
        assert!(ring.errors(Clocks::log_ms).iter().all(|hours| *hours == 0));

        ring.pass(500);
        assert!(ring.errors(Clocks::log_ms).iter().all(|hours| *hours == 1));
    }
}

#[test]
fn a_slow_round_blames_nobody_and_delays_the_log_only_briefly() {
    let mut ring = Ring::of(3);
    ring.delay_ms = 4000;

    ring.boot(2, 0);
    assert!(ring.hosts[&node(2)].clocks.is_joining());
    ring.pass(1);

    assert!(!ring.hosts[&node(2)].clocks.is_joining());
    assert_eq!(ring.blamed(), []);
}

#[test]
fn no_sequence_of_boots_and_steps_moves_the_log_clock_during_trouble() {
    let changes =
        [0, 2 * HOUR_MS, -5 * HOUR_MS].map(|error_ms| [(true, error_ms), (false, error_ms)]);
    let changes = changes.concat();
    for case in 0..18_usize.pow(3) {
        let mut ring = Ring { delay_ms: 2, ..Ring::default() };
        for number in 1..=3 {
            ring.boot(number, 0);
        }

        for choice in [case % 18, case / 18 % 18, case / 324] {
            ring.pass(1);
            let number = u32::try_from(choice % 3).unwrap() + 1;
            match changes[choice / 3] {
                (true, error_ms) => ring.boot(number, error_ms),
                (false, error_ms) => ring.set(number, error_ms),
            }
            assert_eq!(ring.errors(Clocks::log_ms), [0, 0, 0], "case {case}");
        }
    }
}

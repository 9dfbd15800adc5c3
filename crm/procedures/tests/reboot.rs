//! Reboots a modelled cluster under seeded faults, and checks the invariants in the crate's documentation.

#![expect(clippy::unwrap_used, reason = "a failing test panics")]

use cib_store::{Context, Operation, Requester};
use cib_xml::Doc;
use crm_procedures::reboot::{Observation, Phase, Reboot, Step, record};
use crm_procedures::redundancy::{Measure, Redundancy};
use membership_base::Rng;

const NAMES: [&str; 3] = ["a", "b", "c"];
const TIMEOUT_S: u64 = 40;

#[derive(Default)]
struct Host {
    boots: u32,
    up_at_s: u64,
    is_standby: bool,
    /// Its database instance: 0 if stopped, 1 while catching up, 2 once streaming.
    instance: usize,
    /// The worker's memory.
    outcome: Option<Result<(), String>>,
    commands: u32,
}

struct World {
    cib: Doc,
    hosts: [Host; 3],
    now_s: u64,
    rng: Rng,
    has_faults: bool,
}

impl World {
    fn new(seed: u64, has_faults: bool) -> World {
        let cib = "<cib admin_epoch='0' epoch='1' num_updates='0'><configuration><crm_config/><nodes/>\
                   <resources/><constraints/></configuration><status/></cib>";
        let hosts = NAMES.map(|_| Host { instance: 2, ..Host::default() });
        let mut world = World {
            cib: Doc::parse(cib).unwrap(),
            hosts,
            now_s: 0,
            rng: Rng::new(seed),
            has_faults,
        };
        let reboot = Reboot {
            node: "a".into(),
            pending: vec!["b".into(), "c".into()],
            timeout_s: TIMEOUT_S,
            has_command: true,
            baseline: world.redundancy(),
            ..Reboot::default()
        };
        assert!(world.write(&record::create(&reboot.resumed(0))));
        world
    }

    fn write(&mut self, operation: &Operation) -> bool {
        cib_store::apply(&mut self.cib, operation, &Context::of(&Requester::default())).is_ok()
    }

    fn reboot(&self) -> Option<Reboot> {
        record::read(&self.cib).unwrap()
    }

    fn fault(&mut self, one_in: u64) -> bool {
        self.has_faults && self.rng.below(one_in) == 0
    }

    fn redundancy(&self) -> Redundancy {
        let mut counts = Redundancy::default();
        for (name, host) in NAMES.iter().zip(&self.hosts) {
            counts.add(Measure::Online, name, usize::from(host.up_at_s <= self.now_s));
            counts.add(Measure::Running, "db", host.instance.min(1));
            counts.add(Measure::Standbys, "db", host.instance / 2);
        }
        counts
    }

    fn restart(&mut self, ix: usize) {
        let up_at_s = self.now_s + if self.fault(8) { 2 * TIMEOUT_S } else { 5 };
        let host = &mut self.hosts[ix];
        (host.boots, host.up_at_s, host.instance, host.outcome) =
            (host.boots + 1, up_at_s, 0, None);
    }

    fn tick(&mut self) {
        self.now_s += 1;
        for (ix, name) in NAMES.into_iter().enumerate() {
            if self.fault(150) {
                self.restart(ix);
            }
            let (loses_worker, leaves_standby) = (self.fault(20), self.fault(60));
            let host = &mut self.hosts[ix];
            if host.up_at_s > self.now_s {
                continue;
            }
            host.outcome.take_if(|_| loses_worker);
            host.is_standby &= !leaves_standby;
            if self.rng.below(2) == 0 {
                host.instance = if host.is_standby { 0 } else { 2.min(host.instance + 1) };
            }
            if record::is_turn_of(&self.cib, name) {
                self.work(ix);
            }
        }
    }

    fn work(&mut self, ix: usize) {
        let (reboot, host) = (self.reboot().unwrap(), &self.hosts[ix]);
        let step = reboot.step(&Observation {
            now_s: self.now_s,
            boot_id: host.boots.to_string(),
            is_standby: host.is_standby,
            redundancy: self.redundancy(),
            remaining: (host.instance > 0).then(|| "db".to_owned()),
            outcome: host.outcome.clone(),
            ..Observation::default()
        });
        if matches!(step, Step::RunCommand(_) | Step::RebootHost) {
            assert!(host.is_standby && host.instance == 0 && self.now_s <= reboot.deadline_s);
            assert!(self.hosts.iter().all(|host| host.up_at_s <= self.now_s));
            assert!(self.hosts.iter().any(|host| host.instance > 0));
        }
        if matches!(step, Step::Save { standby: Some(true), .. } | Step::Finish) {
            assert!(self.hosts.iter().all(|host| host.instance == 2));
        }
        match step {
            Step::Wait => {}
            // The daemon is unavailable.
            _ if self.fault(10) => {}
            Step::Save { next, standby } => {
                assert!(self.write(&record::replace(&reboot, *next)));
                let host = &mut self.hosts[ix];
                (host.is_standby, host.outcome) = (standby.unwrap_or(host.is_standby), None);
            }
            Step::RunCommand(next) => {
                assert!(self.write(&record::replace(&reboot, *next)));
                self.hosts[ix].commands += 1;
                self.hosts[ix].outcome =
                    Some(if self.fault(6) { Err("exit 1".into()) } else { Ok(()) });
            }
            Step::UndoDrain(next) => {
                assert!(self.write(&record::replace(&reboot, *next)));
                self.hosts[ix].is_standby = false;
                self.hosts[ix].outcome = None;
            }
            Step::RebootHost => self.restart(ix),
            Step::Finish => assert!(self.write(&record::complete(&reboot))),
        }
    }

    /// Runs to the end, resuming after each failure. Returns the number of failures.
    fn finish(&mut self) -> u32 {
        let mut failures = 0;
        while let Some(reboot) = self.reboot() {
            assert!(self.now_s < 20_000, "{reboot:?}");
            if reboot.failure_at(self.now_s).is_some() {
                failures += 1;
                assert!(self.write(&record::replace(&reboot, reboot.resumed(self.now_s))));
                self.hosts.iter_mut().for_each(|host| host.outcome = None);
            }
            self.tick();
        }
        failures
    }
}

#[test]
fn each_node_runs_the_command_and_reboots_once() {
    let mut world = World::new(1, false);
    assert_eq!(world.finish(), 0);
    assert!(
        world
            .hosts
            .iter()
            .all(|host| (host.boots, host.commands, host.is_standby) == (1, 1, false))
    );
}

#[test]
fn invariants_hold_under_faults() {
    let mut total = 0;
    for seed in 0..tests_effort::share(300) {
        let mut world = World::new(seed, true);
        let failures = world.finish();
        assert!(
            world.hosts.iter().all(|host| host.boots > 0 && host.commands > 0 && !host.is_standby),
            "{seed}"
        );
        assert!(
            world.hosts.iter().map(|host| host.commands).sum::<u32>() <= 3 + failures,
            "{seed}"
        );
        total += failures;
    }
    assert!(total > tests_effort::share(100), "only {total} runs were resumed");
}

#[test]
fn a_restored_old_record_reboots_nothing() {
    let mut world = World::new(1, false);
    world.now_s = 1000;
    (0..100).for_each(|_| world.tick());
    assert!(world.reboot().unwrap().failure.is_some());
    assert!(world.hosts.iter().all(|host| host.boots == 0 && !host.is_standby));
}

#[test]
fn a_write_that_races_with_another_fails() {
    let mut world = World::new(1, false);
    let old = world.reboot().unwrap();
    let next = record::replace(&old, Reboot { phase: Phase::Draining, ..old.clone() });
    assert!(!world.write(&record::create(&old)));
    assert!(world.write(&next) && !world.write(&next));
    assert!(world.write(&record::delete()) && !world.write(&next));
}

#[test]
fn the_latest_reboot_leaves_a_result() {
    let results = |world: &World| {
        Vec::from_iter(crm_procedures::record::results(&world.cib).map(|one| one.line()))
    };
    let mut world = World::new(1, false);
    let reboot = world.reboot().unwrap();
    world.finish();
    assert_eq!(results(&world), ["Reboot of a, b, c: complete, and redundancy is back."]);

    assert!(world.write(&record::create(&reboot)) && world.write(&record::cancel(&reboot)));
    assert_eq!(results(&world), ["Reboot of a, b, c failed: it was cancelled at a (1 of 3)."]);
    assert_eq!(world.reboot(), None);
}

#[test]
fn a_deadline_is_not_reached_early_on_a_node_whose_clock_is_ahead() {
    let (node, pending) = ("a".to_owned(), vec!["b".to_owned()]);
    let reboot =
        Reboot { node, pending, phase: Phase::Recovering, timeout_s: 60, ..Reboot::default() };
    let on_a = Observation { now_s: 1000, clock_spread_s: 180, ..Observation::default() };
    let Step::Save { next, .. } = reboot.resumed(1000).step(&on_a) else { panic!("a is done") };

    let on_b = Observation { now_s: 1181, ..on_a };
    let Step::Save { next, .. } = next.step(&on_b) else { panic!("b takes its turn") };
    assert_eq!((next.phase, next.failure), (Phase::Draining, None));
}

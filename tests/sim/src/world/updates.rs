//! Rolling updates of the parameter `at`, and of the bundle's image.
//!
//! The agents fail with some values: `unstartable` and `unconfigured` cannot start, `crashing` dies at its first
//! monitor, and the image `missing` cannot be pulled.

use std::sync::Arc;

use cib_model::Time;
use cib_xml::Doc;
use crm_api::Request;
use crm_executor::{Operation, Outcome, RunId, Status, code};
use crm_node::Input;
use crm_procedures::update::{Policy, Record, State, stored};
use membership_base::{NodeId, Rng};

use super::resources::{PROMOTED, Workload};
use super::{Fault, Report, Scenario, WALL_MS, What, World, ms, operator};

/// The exit code that a value of `at` causes.
pub(super) fn answer(action: &str, at: &str, is_active: bool) -> Option<i32> {
    match (action, at) {
        ("start", "unstartable") => Some(code::ERROR),
        ("start", "unconfigured") => Some(code::NOT_CONFIGURED),
        ("monitor", "crashing") if is_active => Some(code::ERROR),
        _ => None,
    }
}

/// A clone is updated while nodes, most often the DC, lose power, crash, pause or are partitioned. A good value
/// must reach all instances and a bad one none, and the update must never stop an instance while another is down.
pub fn rolling_update(scenario: &Scenario) -> Report {
    let mut rng = Rng::new(scenario.seed ^ 0x7570_6461_7465);
    let resource = ["net", "pg"][rng.below(2) as usize];
    let value = ["1", "1", "1", "unstartable", "unconfigured", "crashing"][rng.below(6) as usize];
    let mut world = World::new(scenario.clone());
    world.workload = Workload::with(&[resource]);
    world.boot_all();
    world.until(15_000);
    // Other clients keep changing the configuration.
    for _ in 0..10 {
        if world.update_record().is_none() {
            world.operate_update(&["begin", resource, &format!("at={value}")]);
            world.until(world.now.as_millis() + 200);
        }
    }
    for _ in 0..2 {
        world.watch_update(resource, rng.below(6000));
        let (fault, repair) = world.draw_outage(&mut rng);
        world.strike(&fault);
        world.watch_update(resource, rng.below(8000));
        world.strike(&repair);
        for _ in 0..60 {
            world.watch_update(resource, 500);
            if world.is_well() {
                break;
            }
        }
    }
    for _ in 0..120 {
        world.watch_update(resource, 1000);
        if world.is_well() && world.update_record().is_some_and(|record| record.state.has_ended()) {
            break;
        }
    }
    world.watch_update(resource, 5000);
    let (state, at) = if value == "1" { (State::Complete, "1") } else { (State::RolledBack, "0") };
    let (record, values) = (world.update_record(), world.values_of(resource));
    let is_done = record.as_ref().is_some_and(|record| record.state == state)
        && world.is_well()
        && values.iter().all(|value| value == at);
    world
        .checker
        .require(is_done, || format!("update to {value}: {resource} has {values:?}, {record:?}"));
    world.report()
}

impl World {
    /// A fault of one node, most often the DC, and its repair.
    pub(super) fn draw_outage(&self, rng: &mut Rng) -> (Fault, Fault) {
        let dc = self.hosts.values().find_map(|host| host.daemon.as_ref()?.node.dc());
        let any = NodeId(1 + rng.below(self.names.len() as u64) as u32);
        let victim = dc.filter(|_| rng.chance(600)).unwrap_or(any);
        match rng.below(4) {
            0 => (Fault::PowerOff(vec![victim]), Fault::PowerOn(vec![victim])),
            1 => (Fault::KillDaemon(victim), Fault::StartDaemon(victim)),
            2 => (Fault::Pause(victim, ms(rng.below(5000))), Fault::Heal),
            _ => (Fault::Partition(vec![vec![victim]]), Fault::Heal),
        }
    }

    /// The node with the newest configuration, preferably a quorate one.
    pub(super) fn informed(&self) -> Option<(NodeId, &Doc)> {
        let daemons = self.hosts.values().filter_map(|host| Some((host.id, host.daemon.as_ref()?)));
        let newest = daemons
            .max_by_key(|(_, d)| (cib_store::Version::of(d.node.cib()).config(), d.view.quorate));
        newest.map(|(id, daemon)| (id, daemon.node.cib()))
    }

    fn update_record(&self) -> Option<Record> {
        stored::read(self.informed()?.1)
    }

    /// The values of `at` that a resource runs with, by node; for `lb`, by instance.
    pub(super) fn values_of(&self, resource: &str) -> Vec<String> {
        let ids = if resource == "lb" { vec!["lb:0", "lb:1", "lb:2"] } else { vec![resource] };
        let places = ids
            .into_iter()
            .flat_map(|id| self.checker.active(id).into_iter().map(move |at| (id, at)));
        let at = |host| self.hosts.get(&host).map_or(&self.far.at, |host| &host.at);
        places.filter_map(|(id, host)| at(host).get(id).cloned()).collect()
    }

    /// Runs for some time, and checks the real instances whenever the update switches one.
    fn watch_update(&mut self, resource: &str, time_ms: u64) {
        let began = self.now.as_millis();
        let touched = |world: &World| world.update_record().map(|r| r.touched).unwrap_or_default();
        for at in (began..began + time_ms).step_by(50) {
            let (before, running) = (touched(self).len(), self.checker.active(resource).len());
            let promoted = self.checker.active(PROMOTED);
            self.until(at + 50);
            let (after, all) = (touched(self), self.names.len());
            // The DC cannot know yet of a fault that has just happened.
            if after.len() > before && at > began + 1000 {
                let running = running.max(self.checker.active(resource).len());
                self.checker.require(running == all, || {
                    format!("update: {after:?} switched while {running} of {all} instances run")
                });
                let is_promoted =
                    promoted.iter().any(|id| after[before].ends_with(&self.names[id]));
                self.checker.require(!is_promoted || after.len() == all, || {
                    format!("update: the promoted instance is not the last of {after:?}")
                });
            }
        }
    }

    /// The steps `update begin RESOURCE at=VALUE|image=NAME [pausing]`, `update resume` and `update abort`. The
    /// healthy time is 4 s and the deadline 40 s, or 0.5 s and 10 s with `quickly` in place of `pausing`.
    pub(super) fn operate_update(&mut self, words: &[&str]) {
        let (id, cib) = self.informed().expect("a daemon runs");
        let now = Time::from_epoch((WALL_MS / 1000) as i64);
        let observe = |cib: &Doc| crm_scheduler::update::observe(&Arc::new(cib.clone()), now);
        let next = if let ["begin", resource, pair, more @ ..] = words {
            let (path, attribute, value) = match pair.split_once('=') {
                Some(("image", name)) => {
                    (format!("//bundle[@id='{resource}']/podman"), "image", name)
                }
                Some(("at", value)) => (format!("//nvpair[@id='{resource}-at']"), "value", value),
                _ => panic!("{pair} cannot be updated"),
            };
            let mut after = cib.clone();
            after.set_attr(cib.xpath_elements(&path).expect("it is a path")[0], attribute, value);
            let pause_after_first = more == ["pausing"];
            let (healthy_ms, deadline_ms) =
                if more == ["quickly"] { (500, 10_000) } else { (4000, 40_000) };
            let policy = Policy { healthy_ms, deadline_ms, pause_after_first, ..Policy::default() };
            let staged = stored::stage(cib, &after, policy, now.seconds).expect("it is possible");
            let (staged, mut record) = staged.expect("it is a change");
            record.expect(&observe(&staged));
            stored::with_record(&staged, &record)
        } else {
            let mut record = stored::read(cib).expect("there is an update");
            match words {
                ["resume"] => record.resume(&observe(cib)),
                ["abort"] => record.fail("it was aborted".to_owned()),
                _ => panic!("what is 'update {words:?}'?"),
            }
            stored::with_record(cib, &record)
        };
        let request = Request::Cib { operation: stored::operation(cib, &next), force: false };
        self.input(id, Input::Client { id: 0, who: operator(), request });
    }

    /// The claims `update says TEXT` and `update has RESOURCE at VALUE…`.
    pub(super) fn claim_update(&self, words: &[&str]) -> Result<(), String> {
        let step = self.update_record().map(|record| record.step()).unwrap_or_default();
        match words {
            ["says", text @ ..] => step.contains(&text.join(" ")).then_some(()).ok_or(step),
            ["has", resource, "at", values @ ..] => {
                let found = self.values_of(resource);
                (found == values).then_some(()).ok_or(format!("{found:?}; {step}"))
            }
            _ => panic!("what is 'expect update {words:?}'?"),
        }
    }

    /// Pulls an image, which takes as many seconds as the node's number.
    pub(super) fn pull_image(
        &mut self,
        host: NodeId,
        incarnation: u64,
        run: RunId,
        operation: &Operation,
    ) {
        let outcome = match operation.params.iter().any(|(_, value)| value == "missing") {
            true => Outcome::broken(Status::Done, code::ERROR, "manifest unknown"),
            false => Outcome { output: "1d sha256:d1".to_owned(), ..Outcome::done(code::OK) },
        };
        self.tell(|world| format!("{} pulls an image", world.names[&host]));
        let input = Box::new(Input::AgentFinished { run, outcome });
        let done = What::Finished { host, incarnation, input };
        self.schedule(self.now + ms(1000) * host.0, done);
    }
}

//! The operator who orders procedures, and the worker of a reboot.

use cib_xml::Doc;
use crm_api::{ProcedureOrder, Request};
use crm_attributes::Update;
use crm_procedures::claims::Claims;
use crm_procedures::guard::Disruption;
use crm_procedures::kinds::{FenceDrill, Restart, Restore, Work};
use crm_procedures::reboot::{self, Phase, Reboot, Step};
use crm_procedures::{Facts, Intent, State, edit, orders, registry};
use database_workload::{Adoption, DatabaseRestore, Selection, Settings, Switchover};
use membership_base::NodeId;

use super::Trial;
use super::supervisors::{FATAL, SOURCE};
use crate::world::{Fault, What, ms};

/// The time limit of each step.
const TIMEOUT_S: u64 = 40;
const RESUMES_MAX: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub(super) enum Task {
    Restart(&'static str),
    RollingRestart,
    Update(&'static str),
    Reboot(NodeId),
    FenceDrill(NodeId),
    Switchover(NodeId),
    Set(&'static str),
    RestartServers,
    /// On this node, with this command.
    RestoreDatabase(NodeId, &'static str),
    Adopt,
    /// The client dies with the claim.
    Restore,
}

impl Trial {
    /// Slow agents, and in some runs a hold, or a resource that starts on no other node.
    pub(super) fn set_conditions(&mut self) {
        for resource in ["vip", "temp", "db", self.clone] {
            let action = self.pick(&["start", "stop"]);
            let time = ms(20 + self.rng.below(500));
            self.world.durations.insert((resource.to_owned(), action.to_owned()), time);
        }

        if self.rng.chance(200) {
            self.world.hooks.only_on =
                self.world.checker.active("vip").first().map(|home| ("vip", *home));
        } else if self.rng.chance(150) && self.to_adopt.is_none() {
            let resource = if self.clone == "pg" { "pg" } else { "mnt" };
            let hold = |node: &String| {
                Update::set(node, &format!("hold-{resource}"), "2023-11-16T00:00:00Z backup")
            };
            self.ask(
                NodeId(1),
                Request::UpdateAttributes(self.world.names.values().map(hold).collect()),
            );
            self.held = Some((resource, self.starts(resource)));
        }
    }

    pub(super) fn draw_task(&mut self) -> Task {
        let node = match self.world.hooks.only_on {
            Some((_, home)) => home,
            None => self.any_node(),
        };
        if self.rng.chance(5) {
            return Task::Restore;
        }
        match self.rng.below(if self.clone == "pg" { 21 } else { 10 }) {
            0..=2 if self.clone == "pg" => Task::Restart(self.pick(&["vip", "pg"])),
            0..=2 => Task::Restart(self.pick(&["vip", "db", "web", self.clone])),
            3 | 4 => Task::RollingRestart,
            5 => Task::Update(self.pick(&["at=1", "at=unstartable"])),
            6 | 7 => Task::Reboot(node),
            8 | 9 => Task::FenceDrill(node),
            10..=12 => Task::Switchover(node),
            13 | 14 => Task::RestartServers,
            15..=17 => Task::RestoreDatabase(node, self.pick(&["true", "true", FATAL])),
            _ => Task::Set(self.pick(&["large", FATAL])),
        }
    }

    pub(super) fn order(&mut self, task: Task) {
        let at = self.any_node();
        let Some(facts) = self.facts(at) else { return };
        self.world.trace(|| format!("{at} is asked for {task:?}"));
        self.ordered.push(task);

        let name = |id| &self.world.names[&id];
        let work = match task {
            Task::Restart(id) => Work::new(Restart::new(id, false, TIMEOUT_S)),
            Task::RollingRestart => {
                Work::new(Restart::new(&format!("{}-clone", self.clone), true, TIMEOUT_S))
            }
            Task::FenceDrill(node) => Work::new(FenceDrill::new(name(node), TIMEOUT_S)),
            Task::Switchover(node) => Work::new(Switchover::new("pg", name(node))),
            Task::Set(value) => {
                let settings = vec![("buffers".to_owned(), Some(value.to_owned()))];
                Work::new(Settings::new("pg", [].into(), settings, true))
            }
            Task::RestartServers => Work::new(Settings::restart_of("pg", Selection::default())),
            Task::RestoreDatabase(node, command) => {
                Work::new(DatabaseRestore::new("pg", name(node), command))
            }
            Task::Adopt => {
                Work::new(Adoption::new(Some("temp"), "pg", &facts.cib, &self.adopted(&facts.cib)))
            }
            Task::Restore => Work::new(Restore::default()),
            Task::Update(pair) => return self.begin_update(pair),
            Task::Reboot(node) => return self.begin_reboot(at, &facts, node),
        };
        let intent = Intent { work, is_forced: false, max_wait_s: 1 };
        self.ask(at, Request::OrderProcedure(orders::begin(&intent)));
    }

    fn adopted(&self, cib: &Doc) -> Doc {
        let database = Doc::parse(self.to_adopt.as_deref().unwrap_or_default()).expect("it is XML");
        let former = cib.root().find_id("temp").expect("it is configured");
        let mut after = cib.clone();
        after.append_copy(former.parent().expect("it is in a section").id(), database.root());
        after.detach(former.id());

        let primitive = after.root().find_id("pg").expect("it was added");
        let source = &self.world.names[&SOURCE];
        let operation =
            edit::set_in_resource(primitive, "instance_attributes", "initial_primary", source);
        edit::after(&after, &operation).expect("the primitive exists")
    }

    fn begin_update(&mut self, pair: &str) {
        let Some((at, _)) = self.world.informed() else { return };
        let Some(facts) = self.facts(at) else { return };
        let claims = Claims::on_resources([&self.clone.to_owned()]);
        let is_first = cib_model::update::holder(facts.cib.root()).is_none();
        let all_run = self.world.checker.active(self.clone).len() == self.world.names.len();
        if is_first
            && all_run
            && registry::conflict(workloads_list::ALL, &facts.cib, facts.now, &claims, None)
                .is_none()
        {
            self.world.operate_update(&["begin", self.clone, pair, "quickly"]);
        }
    }

    fn begin_reboot(&mut self, at: NodeId, facts: &Facts, node: NodeId) {
        let node = self.world.names[&node].clone();
        let seen = crm_health::guard::observe(workloads_list::ALL, facts);
        let mut objections = seen.guard.objections(&Disruption::Drain { node: node.clone() });
        objections.extend(registry::conflict(
            workloads_list::ALL,
            &facts.cib,
            facts.now,
            &Claims::exclusive(),
            None,
        ));
        if !objections.is_empty() {
            return self.world.trace(|| format!("the reboot is refused: {objections:?}"));
        }

        let baseline = seen.redundancy.clone();
        let reboot =
            Reboot { id: facts.now_ms, node, timeout_s: TIMEOUT_S, baseline, ..Reboot::default() };
        let create = reboot::record::create(&reboot.resumed(facts.now_ms / 1000));
        self.write(at, edit::if_same_configuration(&facts.cib, create));
    }

    pub(super) fn cancel(&mut self) {
        let at = self.any_node();
        let Some(first) = self.in_progress().into_iter().flatten().next() else { return };
        self.has_cancelled = true;
        if first.id != registry::UPDATE {
            self.ask(at, Request::OrderProcedure(ProcedureOrder::Cancel(first.id)));
        } else if first.state == State::Running {
            self.world.operate_update(&["abort"]);
        }
    }

    /// Does what the status advises for a procedure that waits for an operator.
    pub(super) fn attend_to_paused(&mut self) {
        let all = self.in_progress().unwrap_or_default();
        let Some(paused) = all.iter().find(|progress| progress.state == State::Paused) else {
            return;
        };
        let Some((at, _)) = self.world.informed() else { return };
        let Some(facts) = self.facts(at) else { return };
        self.resumes += 1;

        if paused.id == registry::UPDATE {
            let is_held = self.held.is_some() && self.resumes == 1;
            return self.world.operate_update(&[if is_held { "abort" } else { "resume" }]);
        }
        let Ok(Some(reboot)) = reboot::record::read(&facts.cib) else { return };
        if !self.is_hindered() {
            self.violate(&format!("without any fault: {}", paused.line()));
        }
        if reboot.holds_standby() && self.resumes <= RESUMES_MAX {
            self.write(at, reboot::record::replace(&reboot, reboot.resumed(facts.now_ms / 1000)));
        } else {
            self.write(at, reboot::record::delete());
        }
    }

    pub(super) fn work_on_reboot(&mut self) {
        if let Some(id) = self.rebooting {
            if self.world.hosts[&id].daemon.is_some() {
                return self.world.strike(&Fault::ShutDown(id));
            }
            self.rebooting = None;
            self.world.stop_everything(id);
            return self.world.after(300, 1000, What::Boot(id));
        }

        for id in self.nodes() {
            let node = self.world.hosts[&id].daemon.as_ref().map(|daemon| &daemon.node);
            if node.is_some_and(|node| reboot::record::is_turn_of(node.cib(), node.name()))
                && let Some(facts) = self.facts(id)
                && let Ok(Some(reboot)) = reboot::record::read(&facts.cib)
            {
                self.step_reboot(id, &facts, &reboot);
            }
        }
    }

    fn step_reboot(&mut self, id: NodeId, facts: &Facts, reboot: &Reboot) {
        let conflict = registry::conflict(
            workloads_list::ALL,
            &facts.cib,
            facts.now,
            &reboot.claims(),
            Some(registry::REBOOT),
        );
        let mut seen =
            reboot.observe(&crm_health::guard::observe(workloads_list::ALL, facts), conflict);
        seen.boot_id = self.world.hosts[&id].outages.to_string();

        match reboot.step(&seen) {
            Step::Wait => {}
            Step::Save { next, standby } => {
                self.world.trace(|| next.describe(seen.now_s));
                self.write(id, reboot.save(&facts.cib, *next, standby));
            }
            Step::UndoDrain(next) => {
                self.world.trace(|| next.describe(seen.now_s));
                self.write(id, reboot.undo_drain(&facts.cib, *next, &seen));
                for cleanup in seen.way_back.cleanups {
                    self.ask(id, cleanup);
                }
            }
            Step::RebootHost => {
                let mut all = self.services().into_iter().chain(self.world.workload.cloned());
                if let Some(left) = all.find(|resource| self.world.checker.is_active(resource, id))
                {
                    self.violate(&format!("node {id} reboots while it runs {left}"));
                }
                self.rebooting = Some(id);
            }
            Step::Finish => {
                if reboot.phase != Phase::Recovering || self.world.hosts[&id].outages == 0 {
                    self.violate(&format!("node {id} is reported as rebooted, but was never down"));
                }
                self.write(id, reboot::record::delete());
            }
            Step::RunCommand(_) => unreachable!("these reboots have no command"),
        }
    }
}

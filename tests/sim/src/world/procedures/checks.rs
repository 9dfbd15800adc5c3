//! Invariant 13: planned work that fails or is interrupted leaves the service running as before, and success is
//! reported only for an observed result.

use std::collections::BTreeMap;

use cib_model::Time;
use cib_xml::{Doc, Style};
use crm_procedures::{Progress, State, registry};
use membership_base::NodeId;

use super::Trial;
use super::operator::Task;
use super::supervisors::{FATAL, SOURCE, configured_settings};
use crate::world::WALL_MS;
use crate::world::resources::PROMOTED;

/// The longest outage of a service without a fault. It is well below the time limit of a step.
const OUTAGE_MAX_MS: u64 = 12_000;

/// The counters when a procedure was first seen. Only its stops can have begun by then.
pub(super) struct Begun {
    starts: BTreeMap<(String, NodeId), u32>,
    outages: BTreeMap<String, u32>,
    server_restarts: BTreeMap<NodeId, u32>,
    system: u32,
}

/// The resources that can interrupt each other share a number; `None` for work that affects all.
fn sphere(progress: &Progress) -> Option<u8> {
    match progress.claims.resources.first()?.as_str() {
        "vip" => Some(0),
        "db" | "web" => Some(1),
        _ => Some(2),
    }
}

impl Trial {
    pub(super) fn violate(&mut self, what: &str) {
        self.world
            .checker
            .require(false, || format!("invariant 13: {what} (ordered: {:?})", self.ordered));
    }

    fn cib(&self) -> Option<(&Doc, Time)> {
        let now = Time::from_epoch(((WALL_MS + self.now_ms()) / 1000) as i64);
        self.world.informed().filter(|(id, _)| self.responds(*id)).map(|(_, cib)| (cib, now))
    }

    pub(super) fn in_progress(&self) -> Option<Vec<Progress>> {
        self.cib().map(|(cib, now)| registry::in_progress(workloads_list::ALL, cib, now))
    }

    /// Whether something in this run gives a procedure a reason to fail.
    pub(super) fn is_hindered(&self) -> bool {
        self.has_had_fault
            || self.has_cancelled
            || self.held.is_some()
            || self.world.hooks.only_on.is_some()
    }

    /// Includes the restarts of a database's servers by their supervisors.
    pub(super) fn starts(&self, resource: &str) -> u32 {
        let own = self.world.hooks.starts.iter().filter(|((id, _), _)| id == resource);
        own.map(|(_, count)| *count)
            .chain(self.servers.values().map(|server| server.restarts))
            .sum()
    }

    fn is_configured(&self, resource: &str) -> bool {
        let id = if resource == PROMOTED { "pg" } else { resource };
        let section = self.cib().and_then(|(cib, _)| cib_model::section(cib.root(), "resources"));
        id == "vip" || section.is_none_or(|all| all.find_id(id).is_some())
    }

    /// The resources that must run exactly once.
    pub(super) fn services(&self) -> Vec<&'static str> {
        self.world.workload.once().filter(|id| self.is_configured(id)).collect()
    }

    pub(super) fn check(&mut self) {
        let Some((cib, now)) = self.cib() else { return };
        if self.ordered.is_empty() {
            return;
        }
        let all = registry::all(workloads_list::ALL, cib, now);
        self.check_exclusion(&all);
        if !self.has_had_fault {
            self.check_availability();
        }

        for progress in &all {
            let hosts = self.world.hosts.values();
            self.begun.entry(progress.id.clone()).or_insert_with(|| Begun {
                starts: self.world.hooks.starts.clone(),
                outages: hosts
                    .map(|host| (self.world.names[&host.id].clone(), host.outages))
                    .collect(),
                server_restarts: self.servers.iter().map(|(id, own)| (*id, own.restarts)).collect(),
                system: self.system,
            });
            if progress.state.has_ended() && self.ended.insert(progress.id.clone()) {
                self.check_result(progress);
            }
        }
    }

    fn check_exclusion(&mut self, all: &[Progress]) {
        let mut active =
            all.iter().filter(|one| matches!(one.state, State::Running | State::Undoing));
        let (Some(one), Some(other)) = (active.next(), active.next()) else { return };
        let are_unrelated = sphere(one).zip(sphere(other)).is_some_and(|(one, other)| one != other);
        // A resumed reboot waits for what has begun during its pause.
        if !are_unrelated && self.resumes == 0 {
            self.violate(&format!("a {} overlaps with a {}", one.title, other.title));
        }
    }

    fn check_availability(&mut self) {
        let now_ms = self.now_ms();
        for service in self.services() {
            if !self.world.checker.active(service).is_empty() {
                self.down_since_ms.remove(service);
            } else if now_ms - *self.down_since_ms.entry(service).or_insert(now_ms) > OUTAGE_MAX_MS
            {
                self.violate(&format!("{service} has been down for {OUTAGE_MAX_MS} ms"));
            }
        }

        let serving = match self.clone {
            "pg" => self.servers.values().filter(|server| server.settings.is_some()).count(),
            clone => self.world.checker.active(clone).len(),
        };
        let stops_all = |task: &Task| matches!(task, Task::Adopt | Task::Restart("pg" | "net"));
        if serving + 1 < self.world.names.len() && !self.ordered.iter().any(stops_all) {
            self.violate(&format!("only {serving} instances of {} are left", self.clone));
        }

        if let Some((resource, starts)) = self.held
            && (self.starts(resource) != starts || self.world.hooks.bidder.is_some())
        {
            self.violate(&format!("{resource} was interrupted despite its hold"));
        }
    }

    fn check_result(&mut self, result: &Progress) {
        self.world.trace(|| format!("result: {}", result.line()));
        if result.state == State::Succeeded {
            if !self.is_achieved(result) {
                self.violate(&format!("a false success: {}", result.line()));
            }
            return;
        }

        if !self.is_undone_as_told(result) {
            self.violate(&format!("a false account of the undo: {}", result.line()));
        }
        // The operator repairs the data of a database that has stayed in place.
        let had_unusable_data = self.world.hooks.has_unusable_data;
        if result.kind == "adoption" && self.is_configured("pg") {
            self.world.hooks.has_unusable_data = false;
        }

        let is_doomed = |task: &Task| match task {
            Task::RestoreDatabase(_, FATAL) => result.kind == "database-restore",
            Task::Set(FATAL) => result.kind == "settings",
            Task::Update("at=unstartable") => result.kind == registry::UPDATE,
            Task::Restore => result.kind == "restore",
            // The database may not exist yet.
            Task::Adopt => result.kind != "adoption" || had_unusable_data,
            _ => false,
        };
        if !self.is_hindered() && !self.ordered.iter().any(is_doomed) {
            self.violate(&format!("without any fault: {}", result.line()));
        }
    }

    /// Whether a failed procedure has left the data in the state that its result describes.
    fn is_undone_as_told(&self, result: &Progress) -> bool {
        match result.kind.as_str() {
            "adoption" if result.summary.contains("as before") => {
                let has_returned = self.handed_back.contains(&SOURCE) || self.starts("pg") == 0;
                has_returned && self.world.checker.active(PROMOTED).is_empty()
            }
            "adoption" => self.is_hindered(),
            "database-restore" => {
                let has_taken_effect = self.system != self.begun[&result.id].system;
                self.has_had_fault || has_taken_effect == result.summary.contains("restored data")
            }
            _ => true,
        }
    }

    /// A fault may undo a result before the DC can know, so some results are only checked without one.
    fn is_achieved(&self, result: &Progress) -> bool {
        let begun = &self.begun[&result.id];
        let subject =
            result.title.rsplit(' ').next().unwrap_or_default().trim_end_matches("-clone");
        let node = self.nodes().into_iter().find(|id| self.world.names[id] == subject);
        let checker = &self.world.checker;

        match (result.kind.as_str(), node) {
            ("restart", _) => {
                let is_restarted = |id: &NodeId| {
                    let key = (subject.to_owned(), *id);
                    self.world.hooks.starts.get(&key) > begun.starts.get(&key)
                };
                if self.has_had_fault {
                    return self.nodes().iter().any(is_restarted);
                }
                let active = checker.active(subject);
                !active.is_empty() && active.iter().all(is_restarted)
            }
            ("drill", Some(node)) => self.world.hosts[&node].outages > begun.outages[subject],
            ("switchover", Some(node)) => self.has_had_fault || checker.is_active(PROMOTED, node),
            ("adoption", _) => checker.active("temp").is_empty() && self.starts("pg") > 0,
            ("database-restore", _) => {
                let is_promoted = !checker.active(PROMOTED).is_empty();
                self.system > 1
                    && (self.has_had_fault || (self.system > begun.system && is_promoted))
            }
            ("database-restart", _) => {
                // In this model, the demotion of a switchover does not count as a restart.
                let untouched = self.servers.iter().filter(|(id, server)| {
                    Some(&server.restarts) <= begun.server_restarts.get(*id)
                });
                let untouched: Vec<NodeId> = untouched.map(|(id, _)| *id).collect();
                let has_demoted = untouched.iter().all(|id| !checker.is_active(PROMOTED, *id));
                self.has_had_fault || (untouched.len() <= 1 && has_demoted)
            }
            ("settings", _) => {
                let settings = self.cib().map(|(cib, _)| configured_settings(cib));
                let are_in_effect =
                    self.servers.values().all(|server| server.settings.as_deref() == settings);
                self.has_had_fault || are_in_effect
            }
            (registry::UPDATE, _) => {
                self.has_had_fault
                    || self.world.values_of(self.clone).iter().all(|value| value == "1")
            }
            _ => false,
        }
    }

    /// The first way in which the cluster is not as it was before the procedures.
    pub(super) fn defect(&self) -> Option<String> {
        let nodes = self.nodes();
        if let Some(id) = nodes.iter().find(|id| !self.responds(**id)) {
            return Some(format!("node {id} is not a member"));
        }

        let clones = self.world.workload.cloned().filter(|id| self.is_configured(id));
        let expected = self.services().into_iter().map(|id| (id, 1));
        for (id, count) in expected.chain(clones.map(|id| (id, nodes.len()))) {
            let active = self.world.checker.active(id);
            if active.len() != count {
                return Some(format!("{id} runs on {active:?}"));
            }
        }
        if self.servers.values().any(|server| server.settings.is_none()) {
            return Some("a database server is down".to_owned());
        }

        let (cib, _) = self.cib()?;
        let configuration = cib.root().child("configuration")?.to_xml(Style::Compact);
        for leftover in ["-restart", "-restore", "name=\"standby\"", FATAL, "value=\"unstartable\""]
        {
            if configuration.contains(leftover) {
                return Some(format!("the configuration still has {leftover}"));
            }
        }
        self.world.left_to_do()
    }
}

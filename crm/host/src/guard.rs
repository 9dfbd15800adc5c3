//! Decides which systemd units only the cluster may start on a node.
//!
//! A *guard* is a lasting drop-in with a condition that holds only while the unit has a *permit*, a file in `/run`.
//! systemd skips a unit whose condition fails and reports success, so package scripts do not fail. This module is
//! pure; [`files`] has the paths, and `crm_runner::guard` applies the decision.

pub mod files;

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{
    Attrs, Model, ResourceDef, ResourceKind, RuleInput, is_true, known_agents, unit_name,
};

/// The private attribute of a node that is stopped in order to be removed. Its daemon gives all units back.
pub const REMOVAL: &str = "#being-removed";

/// The stems of units without which a host cannot boot, be reached or join the cluster. `drbd` and `libvirt-guests`
/// also serve the devices and guests that are not in the cluster.
const NEEDED_BY_HOST: &str = "- NetworkManager basic boot corosync dbus dbus-broker default drbd getty graphical \
    libvirt-guests local-fs multi-user network network-online networking pacemaker paths remote-fs serial-getty \
    sockets ssh sshd sysinit systemd-journald systemd-logind systemd-networkd systemd-resolved systemd-udevd \
    systole systole-remote timers usr var";

/// Whether a guard of this unit leaves the host usable while the cluster is down.
pub fn may_guard(unit: &str) -> bool {
    let Some((name, kind)) = unit.rsplit_once('.') else { return false };
    let stem = name.split_once('@').map_or(name, |(stem, _)| stem);

    let is_name = !unit.starts_with('.')
        && unit.chars().all(|c| c.is_ascii_alphanumeric() || "_.-+@:\\".contains(c));
    let can_be_started = !matches!(kind, "device" | "scope" | "slice");
    is_name && can_be_started && !NEEDED_BY_HOST.split(' ').any(|needed| needed == stem)
}

/// The unit that an agent is, or the units under which distributions start the program of a stock agent.
pub fn units_of(class: &str, provider: Option<&str>, agent: &str) -> Vec<String> {
    if is_unit_class(class) {
        return vec![unit_name(agent)];
    }
    let known = known_agents::named(provider.unwrap_or_default(), agent);
    known.services.iter().map(|name| unit_name(name)).collect()
}

fn is_unit_class(class: &str) -> bool {
    matches!(class, "systemd" | "service" | "lsb")
}

/// The units that the configuration names, as they are spelt there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Guards {
    pub guarded: BTreeSet<String>,
    /// These get no guard, not even as a part of another unit.
    pub free: BTreeSet<String>,
    /// The units that are resources themselves.
    pub resources: BTreeSet<String>,
    /// For a unit in an ordered group: the group, and the position in it.
    positions: BTreeMap<String, (String, usize)>,
}

impl Guards {
    /// `transient_maintenance` is the node's transient attribute `maintenance`, which outranks the permanent one.
    pub fn of(model: &Model, node: &str, transient_maintenance: Option<&str>) -> Guards {
        let input = RuleInput { now: Some(model.now), ..RuleInput::default() };
        let mut attributes = Attrs::new();
        for own in model.nodes.iter().filter(|def| &*def.name == node) {
            own.attrs.unpack(&input, &mut attributes, &mut None);
        }
        let is_in_maintenance = model.options.flag("maintenance-mode")
            || is_true(transient_maintenance.or(attributes.get("maintenance")));

        let mut guards = Guards::default();
        for top in &model.resources {
            guards.add(model, &mut vec![&**top], 0, is_in_maintenance);
        }
        guards.guarded.retain(|unit| !guards.free.contains(unit));
        guards
    }

    /// `lineage` leads from a top-level resource to the one to add, which has this `position` in its parent.
    fn add(
        &mut self,
        model: &Model,
        lineage: &mut Vec<&ResourceDef>,
        position: usize,
        is_in_maintenance: bool,
    ) {
        let Some(&def) = lineage.last() else { return };
        // A resource inside of a bundle does not use its host's units.
        if def.kind == ResourceKind::Bundle {
            return;
        }
        for (position, child) in def.children.iter().enumerate() {
            lineage.push(child);
            self.add(model, lineage, position, is_in_maintenance);
            lineage.pop();
        }

        let (Some(class), Some(agent)) = (def.class.as_deref(), def.agent.as_deref()) else {
            return;
        };
        let units = units_of(class, def.provider.as_deref(), agent);
        if units.is_empty() {
            return;
        }

        let meta = meta_attributes(model, lineage);
        let is_on = |name: &str| {
            meta.get(name).is_none_or(|on| on.eq_ignore_ascii_case("default") || is_true(Some(on)))
        };
        let is_managed =
            is_on("is-managed") && !is_true(meta.get("maintenance")) && !is_in_maintenance;
        // A plain clone has no passive node, and the host may rely on it before the cluster is up.
        let runs_everywhere = is_unit_class(class)
            && lineage[0].kind == ResourceKind::Clone
            && !is_true(meta.get("promotable"))
            && !meta.has("clone-max");
        let group = lineage.iter().find(|parent| parent.kind == ResourceKind::Group);

        for unit in units {
            if is_unit_class(class) {
                self.resources.insert(unit.clone());
                if let Some(group) = group
                    && is_on("ordered")
                {
                    self.positions.insert(unit.clone(), (group.id.to_string(), position));
                }
            }
            if is_managed && !runs_everywhere && may_guard(&unit) {
                self.guarded.insert(unit);
            } else {
                self.free.insert(unit);
            }
        }
    }

    /// Whether the cluster starts the guarded unit `later` after `first` on the same node, and stops it before.
    pub fn follows(&self, later: &str, first: &str) -> bool {
        match (self.positions.get(later), self.positions.get(first)) {
            (Some((group, at)), Some((own_group, own_at))) => {
                group == own_group && at > own_at && self.guarded.contains(later)
            }
            _ => false,
        }
    }

    /// The units that get a drop-in, each with the configured units whose permit lets it start. A drop-in without any
    /// only overrides that of its template. `families` tells what the configured units are on this host.
    pub fn drop_ins(&self, families: &BTreeMap<String, Family>) -> DropIns {
        let family = |name: &String| {
            let unknown = || Family { id: name.clone(), parts: Vec::new() };
            families.get(name).cloned().unwrap_or_else(unknown)
        };
        let free = BTreeSet::from_iter(self.free.iter().map(|name| family(name).id));
        let configured = BTreeSet::from_iter(self.guarded.iter().map(|name| family(name).id));

        let mut drop_ins = DropIns::new();
        for name in &self.guarded {
            let Family { id, mut parts } = family(name);
            if free.contains(&id) || !may_guard(&id) {
                continue;
            }
            parts.retain(|part| {
                may_guard(part) && !free.contains(part) && !configured.contains(part)
            });
            for unit in parts.into_iter().chain([id]) {
                drop_ins.entry(unit).or_default().insert(name.clone());
            }
        }

        for unit in free {
            if crate::unit_files::template_of(&unit)
                .is_some_and(|name| drop_ins.contains_key(&name))
            {
                drop_ins.insert(unit, BTreeSet::new());
            }
        }
        drop_ins
    }
}

/// A configured unit, as systemd knows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Family {
    /// Its main name, which differs from an alias.
    pub id: String,
    /// The units and templates that do its work.
    pub parts: Vec<String>,
}

pub type DropIns = BTreeMap<String, BTreeSet<String>>;

/// As in the scheduler, the most specific value wins.
fn meta_attributes(model: &Model, lineage: &[&ResourceDef]) -> Attrs {
    let mut meta = Attrs::new();
    let Some(def) = lineage.last() else { return meta };
    let input = RuleInput {
        now: Some(model.now),
        agent: (def.class.as_deref(), def.provider.as_deref(), def.agent.as_deref()),
        ..RuleInput::default()
    };
    for blocks in lineage.iter().rev().map(|def| &def.meta).chain([&model.rsc_defaults]) {
        blocks.unpack(&input, &mut meta, &mut None);
    }
    meta
}

#[cfg(test)]
mod tests;

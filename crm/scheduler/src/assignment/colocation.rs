//! Applies colocations to scores.

use bitflags::bitflags;
use cib_model::{INFINITY, Role, Str, add_scores};
use rustc_hash::FxHashMap;

use super::Assigned;
use crate::base::{Assignment, NodeIx, Reason, RscFlags, RscIx, Table, Variant};

bitflags! {
    /// Selects the colocations that add to a row of scores, and how they are added.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub(crate) struct ScoreFlags: u32 {
        /// Use colocations in which the resource is the dependent, rather than the primary.
        const THIS_WITH = 1 << 0;
        /// Positive scores do not become negative.
        const NONNEGATIVE = 1 << 1;
        /// A result without an available node is discarded.
        const ACTIVE = 1 << 2;
    }
}

/// Sentinel for a score that would have become negative.
const HELD: i32 = -INFINITY * 100;

/// The target of a colocation's effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Affects {
    Nothing,
    Location,
    Role,
}

fn equal(a: Option<&str>, b: Option<&str>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => a.eq_ignore_ascii_case(b),
        (None, None) => true,
        _ => false,
    }
}

/// Interned values of a node attribute: two values are [`equal`] if their numbers are. Comparing all nodes
/// for each colocation dominates planning time in a large cluster.
#[derive(Debug)]
pub(crate) struct Values {
    numbers: FxHashMap<Option<String>, usize>,
    /// The numbers of the nodes' own values, indexed by node.
    own: Vec<usize>,
}

impl Values {
    fn new<'a>(own: impl Iterator<Item = Option<&'a str>>) -> Values {
        let mut values = Values { numbers: FxHashMap::default(), own: Vec::new() };
        values.own = own.map(|value| values.number(value)).collect();
        values
    }

    fn number(&mut self, value: Option<&str>) -> usize {
        let next = self.numbers.len();
        *self.numbers.entry(value.map(str::to_ascii_lowercase)).or_insert(next)
    }
}

impl Assigned {
    /// The resource whose role applies: for a container, the instance inside it.
    fn for_role(&self, rsc: RscIx) -> RscIx {
        if self[rsc].is(RscFlags::REPLICA_CONTAINER) {
            self.inside(rsc).unwrap_or(rsc)
        } else {
            rsc
        }
    }

    pub(super) fn affects(
        &self,
        dependent: RscIx,
        primary: RscIx,
        coloc: usize,
        preview: bool,
    ) -> Affects {
        let c = &self.colocs[coloc];
        if !preview && self[primary].is(RscFlags::UNASSIGNED) {
            return Affects::Nothing;
        }
        let (d, p) = (self.for_role(dependent), self.for_role(primary));
        let promotable = self[d].parent.is_some_and(|x| self[x].is(RscFlags::PROMOTABLE));
        if c.dependent_role >= Role::Unpromoted && promotable && !self[d].is(RscFlags::UNASSIGNED) {
            return Affects::Role;
        }
        if !preview && !self[dependent].is(RscFlags::UNASSIGNED) {
            return Affects::Nothing;
        }
        let other = |wanted: Role, is: Role| wanted != Role::Unknown && wanted != is;
        if other(c.dependent_role, self[d].next_role) || other(c.primary_role, self[p].next_role) {
            return Affects::Nothing;
        }
        Affects::Location
    }

    /// Applies a colocation with an assigned primary to the scores of its dependent.
    fn apply_to_scores(&mut self, dependent: RscIx, primary: RscIx, coloc: usize) {
        let (score, attr) = (self.colocs[coloc].score, self.colocs[coloc].attr.clone());
        let place = self[primary].assigned_node();
        if place.is_none() && score < 0 {
            return;
        }
        let mut values = self.take_values(&attr);
        let wanted = place.map(|node| self.value_on(node, &attr, Some(primary), &mut values));
        let mut work = self[dependent].allowed.clone();
        // Skip bans, which are final. A resource that is probed on only a few nodes is banned from hundreds
        // of others.
        for (node, slot) in work.iter_mut().filter(|(_, slot)| slot.score != -INFINITY) {
            if wanted.is_none() {
                slot.score = add_scores(-score, slot.score);
            } else if wanted == Some(self.value_on(node, &attr, Some(dependent), &mut values)) {
                if score < INFINITY {
                    slot.score = add_scores(score, slot.score);
                }
            } else if score >= INFINITY {
                slot.score = -INFINITY;
            }
        }
        self.values.insert(attr, values);
        if score <= -INFINITY || score >= INFINITY || self.any_available(&work) {
            self.replace_scores(dependent, work, &Reason::Colocation(coloc));
        }
    }

    /// Replaces the row of a resource by a changed copy, and attributes the differences to `why`.
    pub(super) fn replace_scores(&mut self, rsc: RscIx, new: Table, why: &Reason) {
        let old = std::mem::replace(&mut self[rsc].allowed, new);
        if !self.config.keep_origins {
            return;
        }

        // While the old row exists, it shares the origins, and adding one would copy them all.
        let scores: Vec<(NodeIx, i32)> =
            old.iter().map(|(node, slot)| (node, slot.score)).collect();
        drop(old);
        for (node, before) in scores {
            let after = self[rsc].allowed.score(node).unwrap_or(before);
            if after != before {
                let change = add_scores(after, -before.clamp(1 - INFINITY, INFINITY - 1));
                self.note_score(rsc, node, change, why);
            }
        }
    }

    /// Stops an instance whose primary has no instance that it could be paired with.
    pub(super) fn stop_unpaired(&mut self, dependent: RscIx, coloc: usize) {
        self.assign_to(dependent, None, true, true);
        self.note_veto(dependent, &Reason::Colocation(coloc));
    }

    /// Applies a colocation to the promotion priority of its dependent.
    fn apply_to_priority(&mut self, dependent: RscIx, primary: RscIx, coloc: usize) -> i32 {
        let c = self.colocs[coloc].clone();
        let Some(dependent_node) = self[dependent].assigned_node() else { return 0 };
        let primary_node = self[primary].assigned_node();
        if primary_node.is_some() && c.primary_role != Role::Unknown {
            let role = self[self.for_role(primary)].next_role;
            if c.primary_role != role {
                return 0;
            }
        }
        let ours = self.coloc_attr(dependent_node, &c.attr, Some(dependent));
        let theirs = primary_node.and_then(|n| self.coloc_attr(n, &c.attr, Some(primary)));
        let mut factor = 1;
        if !equal(ours, theirs) {
            if c.score != INFINITY || c.dependent_role != Role::Promoted {
                return 0;
            }
            factor = -1;
        } else if c.dependent_role == Role::Unpromoted {
            factor = -1;
        }
        let delta = factor * c.score;
        self[dependent].priority = add_scores(delta, self[dependent].priority);
        delta
    }

    /// Applies a colocation as the kind of `rsc` requires. Returns the change to the dependent's
    /// promotion priority.
    pub(super) fn apply_coloc(
        &mut self,
        dependent: RscIx,
        primary: RscIx,
        coloc: usize,
        for_dependent: bool,
    ) -> i32 {
        let actor = if for_dependent { dependent } else { primary };
        match (self[actor].variant, for_dependent) {
            (Variant::Primitive, true) => self.apply_coloc(dependent, primary, coloc, false),
            (Variant::Primitive, false) => match self.affects(dependent, primary, coloc, false) {
                Affects::Role => self.apply_to_priority(dependent, primary, coloc),
                Affects::Location => {
                    self.apply_to_scores(dependent, primary, coloc);
                    0
                }
                Affects::Nothing => 0,
            },
            (Variant::Group, true) => self.group_depends(dependent, primary, coloc),
            (Variant::Group, false) => self.depends_on_group(dependent, primary, coloc),
            (Variant::Clone, _) => self.depends_on_clone(dependent, primary, coloc),
            (Variant::Bundle, _) => self.depends_on_bundle(dependent, primary, coloc),
        }
    }

    /// Bans a dependent from nodes without an instance of its primary. With `merge`, it gets the
    /// scores of the instances on the others.
    pub(super) fn intersect(
        &mut self,
        dependent: RscIx,
        nodes: &[Assignment],
        coloc: usize,
        merge: bool,
    ) {
        for (node, slot) in self[dependent].allowed.iter_mut() {
            match nodes.iter().find(|a| a.node == node) {
                None => slot.score = -INFINITY,
                Some(a) if merge => slot.score = add_scores(slot.score, a.score),
                Some(_) => {}
            }
        }
        if !self.config.keep_origins {
            return;
        }

        for node in self[dependent].allowed.nodes().collect::<Vec<_>>() {
            let score = match nodes.iter().find(|a| a.node == node) {
                None => -INFINITY,
                Some(a) if merge => a.score,
                Some(_) => continue,
            };
            self.note_score(dependent, node, score, &Reason::Colocation(coloc));
        }
    }

    /// The scores of a colocation's dependent (or primary) on the available nodes that it is not banned from.
    fn scores_if_available(&mut self, rsc: RscIx, coloc: usize) -> Vec<(NodeIx, i32)> {
        let c = &self.colocs[coloc];
        let follows =
            |group: &RscIx| self.is_group(*group) && self[*group].children.first() != Some(&rsc);
        let explicit = c.dependent == rsc && c.explicit;
        let group = self[rsc].parent.filter(follows).filter(|_| explicit);
        // The location constraints of a group are recorded with its first member only.
        let own = group.map(|group| {
            let row = self[rsc].allowed.clone();
            for at in self.constraints_of(group).locations.clone().into_iter().rev() {
                self.apply_location_plain(rsc, at, false);
            }
            row
        });
        let row = self[rsc].allowed.iter().map(|(node, slot)| (node, slot.score));
        let counts = |(node, score): &(NodeIx, i32)| *score != -INFINITY && self.available(*node);
        let scores = row.filter(counts).collect();
        if let Some(own) = own {
            self[rsc].allowed = own;
        }
        scores
    }

    fn allowed_on_one(&self, rsc: RscIx) -> bool {
        self[rsc].allowed.iter().filter(|(_, s)| s.score >= 0).count() == 1
    }

    /// Takes the interned values of a node attribute out of the table; the caller puts them back.
    fn take_values(&mut self, attr: &Str) -> Values {
        let known = self.values.remove(attr);
        known.unwrap_or_else(|| Values::new(self.nodes.iter().map(|node| node.attrs.get(attr))))
    }

    /// The interned number of the value from [`Assigned::coloc_attr`].
    fn value_on(&self, node: NodeIx, attr: &str, rsc: Option<RscIx>, values: &mut Values) -> usize {
        match self.node_launcher(node) {
            None => values.own[node.at()],
            Some(_) => values.number(self.coloc_attr(node, attr, rsc)),
        }
    }

    fn add_matching(
        &mut self,
        nodes: &mut Table,
        source: RscIx,
        target: Option<RscIx>,
        coloc: usize,
        factor: f32,
        only_positive: bool,
    ) {
        let attr = self.colocs[coloc].attr.clone();
        let scores = self.scores_if_available(source, coloc);
        let mut values = self.take_values(&attr);
        let mut best: Vec<Option<i32>> = Vec::new();
        for (node, score) in scores {
            let value = self.value_on(node, &attr, Some(source), &mut values);
            if best.len() <= value {
                best.resize(value + 1, None);
            }
            best[value] = best[value].max(Some(score));
        }
        let c = &self.colocs[coloc];
        let stickiness = self[c.primary].stickiness;
        // Whether the primary yields a node to a dependent that has no other. This scans all nodes, so it is
        // computed outside the loop.
        let makes_room =
            factor < 0.0 && self.has_influence(coloc, None) && self.allowed_on_one(c.dependent);
        for (node, slot) in nodes.iter_mut() {
            if slot.score == -INFINITY || slot.score == HELD {
                continue;
            }
            let value = self.value_on(node, &attr, target, &mut values);
            let score = best.get(value).copied().flatten().unwrap_or(-INFINITY);
            if factor < 0.0 && score < 0 && (stickiness >= -score || !makes_room) {
                continue;
            }
            let exact = factor * score as f32;
            let rounded = if exact < 0.0 { f64::from(exact) - 0.5 } else { f64::from(exact) + 0.5 };
            let mut delta = rounded as i32;
            if delta == 0 && score != 0 {
                delta = if factor > 0.0 { 1 } else { -i32::from(factor < 0.0) };
            }
            let new = add_scores(delta, slot.score);
            if only_positive && new < 0 && slot.score > 0 {
                slot.score = HELD;
            } else if !(only_positive && new < 0 && slot.score == 0) {
                slot.score = new;
            }
        }
        self.values.insert(attr, values);
    }

    /// Adds the scores of `source`, and of the resources colocated with it, to a row. Without a row, starts
    /// from the row of `source`.
    pub(super) fn add_colocated_scores(
        &mut self,
        source: RscIx,
        target: Option<RscIx>,
        nodes: &mut Option<Table>,
        coloc: Option<usize>,
        factor: f32,
        flags: ScoreFlags,
    ) {
        if self[source].is(RscFlags::UPDATING_NODES) {
            return;
        }
        if self.is_group(source) {
            let members = &self[source].children;
            let member = if nodes.is_none() { members.last() } else { members.first() };
            let Some(member) = member.copied() else { return };
            self[source].set(RscFlags::UPDATING_NODES);
            self.add_colocated_scores(member, target, nodes, coloc, factor, flags);
            self[source].clear(RscFlags::UPDATING_NODES);
            return;
        }
        self[source].set(RscFlags::UPDATING_NODES);
        self.add_from(source, target, nodes, coloc, factor, flags);
        self[source].clear(RscFlags::UPDATING_NODES);
    }

    fn add_from(
        &mut self,
        source: RscIx,
        target: Option<RscIx>,
        nodes: &mut Option<Table>,
        coloc: Option<usize>,
        factor: f32,
        flags: ScoreFlags,
    ) {
        let mut target = target;
        let mut work = match nodes.as_ref() {
            None => {
                target = Some(source);
                self[source].allowed.clone()
            }
            Some(nodes) => {
                let mut work = nodes.clone();
                if let Some(coloc) = coloc {
                    let positive = flags.contains(ScoreFlags::NONNEGATIVE);
                    self.add_matching(&mut work, source, target, coloc, factor, positive);
                }
                work
            }
        };
        if self.any_available(&work) {
            let this_with = flags.contains(ScoreFlags::THIS_WITH);
            let list = if this_with { self.this_with(source) } else { self.with_this(source) };
            for next in list {
                let c = &self.colocs[next];
                let (primary, dependent) = (c.primary, c.dependent);
                let next_factor = factor * c.score as f32 / INFINITY as f32;
                let other = if this_with {
                    primary
                } else if self.has_influence(next, None) {
                    dependent
                } else {
                    continue;
                };
                let mut row = Some(work);
                let flags = flags | ScoreFlags::ACTIVE;
                self.add_colocated_scores(other, target, &mut row, Some(next), next_factor, flags);
                work = row.unwrap_or_default();
            }
        } else if flags.contains(ScoreFlags::ACTIVE) {
            return;
        }
        if flags.contains(ScoreFlags::NONNEGATIVE) {
            for (_, slot) in work.iter_mut() {
                if slot.score == HELD {
                    slot.score = 1;
                }
            }
        }
        *nodes = Some(work);
    }

    /// Adds the scores of a colocation's dependent to those of its primary.
    pub(super) fn add_dependent_scores(&mut self, coloc: usize, primary: RscIx) {
        if !self.has_influence(coloc, None) {
            return;
        }
        let c = &self.colocs[coloc];
        let (dependent, score) = (c.dependent, c.score);
        let factor = score as f32 / INFINITY as f32;
        let mut flags = ScoreFlags::ACTIVE;
        if self.is_clone(primary) {
            flags |= ScoreFlags::NONNEGATIVE;
        }
        self.add_scores_into(dependent, primary, coloc, factor, flags);
    }

    /// As [`Assigned::add_colocated_scores`], into the row of `target`.
    pub(super) fn add_scores_into(
        &mut self,
        source: RscIx,
        target: RscIx,
        coloc: usize,
        factor: f32,
        flags: ScoreFlags,
    ) {
        let mut row = Some(self[target].allowed.clone());
        self.add_colocated_scores(source, Some(target), &mut row, Some(coloc), factor, flags);
        if let Some(row) = row {
            self.replace_scores(target, row, &Reason::Dependent(coloc));
        }
    }
}

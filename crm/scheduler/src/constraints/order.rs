//! Order constraints.

use cib_model::{Order, OrderKind, ResourceSet, Str, scan_min_int};

use super::{Constrained, Named};
use crate::base::{OrderFlags, RscIx, Sym, task};
use crate::status::{Problem, Topic};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Symmetry {
    Asymmetric,
    Symmetric,
    Inverse,
}

fn inverted(name: Sym) -> Option<Sym> {
    Some(match name {
        task::START => task::STOP,
        task::STOP => task::START,
        task::PROMOTE => task::DEMOTE,
        task::DEMOTE => task::PROMOTE,
        task::PROMOTED => task::DEMOTED,
        task::DEMOTED => task::PROMOTED,
        task::RUNNING => task::STOPPED,
        task::STOPPED => task::RUNNING,
        _ => return None,
    })
}

fn kind_flags(kind: OrderKind, first: Sym, symmetry: Symmetry) -> OrderFlags {
    match (kind, symmetry) {
        (OrderKind::Optional, _) => OrderFlags::ORDERED,
        (OrderKind::Serialize, _) => OrderFlags::SERIALIZE,
        (OrderKind::Mandatory, Symmetry::Asymmetric) => {
            OrderFlags::ORDERED | OrderFlags::ASYMMETRIC
        }
        (OrderKind::Mandatory, Symmetry::Symmetric) => {
            let up = matches!(first, task::START | task::PROMOTE | task::MIGRATE_FROM);
            let blocks = if up { OrderFlags::UNRUNNABLE_FIRST_BLOCKS } else { OrderFlags::empty() };
            OrderFlags::ORDERED | OrderFlags::FIRST_IMPLIES_THEN | blocks
        }
        (OrderKind::Mandatory, Symmetry::Inverse) => {
            OrderFlags::ORDERED | OrderFlags::THEN_IMPLIES_FIRST
        }
    }
}

fn symmetry_of(kind: OrderKind, said: Option<bool>) -> Symmetry {
    match said {
        Some(true) if kind != OrderKind::Serialize => Symmetry::Symmetric,
        Some(_) => Symmetry::Asymmetric,
        None if kind == OrderKind::Serialize => Symmetry::Asymmetric,
        None => Symmetry::Symmetric,
    }
}

impl Constrained {
    fn action_name(&mut self, name: Option<&Str>, default: Sym) -> Sym {
        name.map_or(default, |n| self.names.intern(n))
    }

    pub(super) fn unpack_order(&mut self, con: &Order) {
        let symmetry = symmetry_of(con.kind, con.symmetrical);
        if con.kind == OrderKind::Serialize && con.symmetrical == Some(true) {
            let text = "because it is not valid with kind 'Serialize'";
            self.warn(format!("Ignoring symmetrical for '{}' {text}", con.id));
        }
        let Some(sets) = self.order_sets(con) else { return };
        let mut last: Option<&ResourceSet> = None;
        for set in &sets {
            if !self.order_within(set, con) {
                return;
            }
            if let Some(last) = last {
                let (kind, id) = (con.kind, &con.id);
                if !self.order_two_sets(id, last, set, kind, symmetry) {
                    return;
                }
                if symmetry == Symmetry::Symmetric
                    && !self.order_two_sets(id, set, last, kind, Symmetry::Inverse)
                {
                    return;
                }
            }
            last = Some(set);
        }
        if sets.is_empty() {
            self.order_pair(con, symmetry);
        }
    }

    fn order_sets(&mut self, con: &Order) -> Option<Vec<ResourceSet>> {
        if !con.sets.is_empty() {
            return Some(self.expand_sets(&con.id, &con.sets));
        }
        let (Some(first), Some(then)) = (&con.first, &con.then) else { return Some(Vec::new()) };
        let sides = (self.named(first), self.named(then));
        let set = |id: &Str, named: Named, action: &Option<Str>| {
            let mut set = match named {
                Named::Tag(refs) => ResourceSet::of(id, refs, Some(false)),
                _ => ResourceSet::of(id, vec![id.clone()], None),
            };
            set.action.clone_from(action);
            set
        };
        match sides {
            (Named::Rsc(_), Named::Rsc(_)) => Some(Vec::new()),
            (Named::Nothing, _) | (_, Named::Nothing) => {
                self.error(format!(
                    "Ignoring constraint '{}' because a name is not a valid resource or tag",
                    con.id
                ));
                None
            }
            (f, t) => Some(vec![set(first, f, &con.first_action), set(then, t, &con.then_action)]),
        }
    }

    fn order_pair(&mut self, con: &Order, symmetry: Symmetry) {
        let find =
            |this: &Self, id: &Option<Str>| id.as_deref().and_then(|id| this.constraint_rsc(id));
        let (Some(first), Some(then)) = (find(self, &con.first), find(self, &con.then)) else {
            self.error(format!(
                "Ignoring constraint '{}' because a resource does not exist",
                con.id
            ));
            return;
        };
        let first_name = self.action_name(con.first_action.as_ref(), task::START);
        let then_name = self.action_name(con.then_action.as_ref(), first_name);
        let flags = kind_flags(con.kind, first_name, symmetry);
        let min = self.min_instances(first, con.require_all);
        if min > 0 {
            let name = format!("clone-one-or-more:{}", con.id);
            let met = self.pseudo_action(&name);
            self[met].required_runnable_before = min;
            let enough = OrderFlags::MIN_RUNNABLE | OrderFlags::FIRST_IMPLIES_THEN_GRAPHED;
            for child in self[first].children.clone() {
                self.order_key_then(child, first_name, met, enough);
            }
            self.order_action_then_key(
                met,
                then,
                then_name,
                flags | OrderFlags::UNRUNNABLE_FIRST_BLOCKS,
            );
        } else {
            self.order_rscs(first, first_name, then, then_name, flags);
        }
        if symmetry == Symmetry::Symmetric {
            match (inverted(first_name), inverted(then_name)) {
                (Some(f), Some(t)) => {
                    let flags = kind_flags(con.kind, f, Symmetry::Inverse);
                    self.order_rscs(then, t, first, f, flags);
                }
                (f, t) => {
                    let unknown = [(f, &con.first_action), (t, &con.then_action)];
                    for (_, given) in unknown.into_iter().filter(|(inverse, _)| inverse.is_none()) {
                        // `then-action` defaults to `first-action`.
                        let name = given.as_deref().or(con.first_action.as_deref());
                        let name = name.unwrap_or("start");
                        let text = format!("Unknown action '{name}' specified in order constraint");
                        let topic = Topic::UnknownAction;
                        self.problems.push(Problem { error: false, topic, text });
                    }
                    self.warn(format!(
                        "Cannot invert constraint '{}' (please specify inverse manually)",
                        con.id
                    ));
                }
            }
        }
    }

    /// How many instances have to be active before the next resource starts (`clone-min`), 0 for
    /// all.
    fn min_instances(&self, rsc: RscIx, require_all: Option<bool>) -> i32 {
        if !self.is_clone(rsc) {
            return 0;
        }
        match self[rsc].meta.get("clone-min") {
            Some(min) => scan_min_int(Some(min), 0),
            None => i32::from(require_all == Some(false)),
        }
    }

    fn set_members(&mut self, set: &ResourceSet) -> Option<Vec<RscIx>> {
        let mut out = Vec::new();
        for member in &set.members {
            match self.constraint_rsc(member) {
                Some(rsc) => out.push(rsc),
                None => {
                    self.error(format!("No resource found for {member}"));
                    return None;
                }
            }
        }
        Some(out)
    }

    fn order_within(&mut self, set: &ResourceSet, con: &Order) -> bool {
        let name = self.action_name(set.action.as_ref(), task::START);
        let kind = set.kind.unwrap_or(con.kind);
        let sequential = set.sequential.unwrap_or(true);
        let symmetry = symmetry_of(kind, set.symmetrical.or(con.symmetrical));
        let flags = kind_flags(kind, name, symmetry);
        let Some(members) = self.set_members(set) else { return false };
        if members.len() == 1 {
            return true;
        }
        if kind == OrderKind::Serialize {
            for (i, first) in members.iter().enumerate() {
                for then in &members[i + 1..] {
                    self.order_rscs(*first, name, *then, name, flags);
                }
            }
        } else if sequential {
            for pair in members.windows(2) {
                self.order_rscs(pair[0], name, pair[1], name, flags);
            }
        }
        if symmetry == Symmetry::Asymmetric || !sequential {
            return true;
        }
        let Some(inverse) = inverted(name) else { return true };
        let flags = kind_flags(kind, inverse, Symmetry::Inverse);
        for pair in members.windows(2) {
            self.order_rscs(pair[1], inverse, pair[0], inverse, flags);
        }
        true
    }

    fn order_two_sets(
        &mut self,
        _id: &str,
        set1: &ResourceSet,
        set2: &ResourceSet,
        kind: OrderKind,
        symmetry: Symmetry,
    ) -> bool {
        let mut names = (
            self.action_name(set1.action.as_ref(), task::START),
            self.action_name(set2.action.as_ref(), task::START),
        );
        if symmetry == Symmetry::Inverse {
            match (inverted(names.0), inverted(names.1)) {
                (Some(a), Some(b)) => names = (a, b),
                _ => return true,
            }
        }
        let require_all =
            matches!(names.0, task::STOP | task::DEMOTE) || set1.require_all.unwrap_or(true);
        let flags = kind_flags(kind, names.0, symmetry);
        let (Some(m1), Some(m2)) = (self.set_members(set1), self.set_members(set2)) else {
            return false;
        };
        if !require_all {
            let name = format!("one-or-more:{}", set1.id.as_deref().unwrap_or(""));
            let met = self.pseudo_action(&name);
            self[met].required_runnable_before = 1;
            for first in m1 {
                let enough = OrderFlags::MIN_RUNNABLE | OrderFlags::FIRST_IMPLIES_THEN_GRAPHED;
                self.order_key_then(first, names.0, met, enough);
            }
            for then in m2 {
                self.order_action_then_key(
                    met,
                    then,
                    names.1,
                    flags | OrderFlags::UNRUNNABLE_FIRST_BLOCKS,
                );
            }
            return true;
        }
        let inverse = symmetry == Symmetry::Inverse;
        let edge = |members: Vec<RscIx>, set: &ResourceSet, last: bool| match set.sequential {
            Some(true) => {
                let one = if last { members.last() } else { members.first() };
                one.copied().into_iter().collect()
            }
            _ => members,
        };
        // In reverse order, the first member of `set1` precedes the last one of `set2`.
        let firsts: Vec<RscIx> = edge(m1, set1, !inverse);
        let thens: Vec<RscIx> = edge(m2, set2, inverse);
        for first in &firsts {
            for then in &thens {
                self.order_rscs(*first, names.0, *then, names.1, flags);
            }
        }
        true
    }
}

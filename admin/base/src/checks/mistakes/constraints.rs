//! Constraints on actions and roles that their resources do not have, and constraints without an effect.

use cib_model::{
    Colocation, Constraint, Location, LocationTarget, Model, Order, OrderKind, ResourceSet, Role,
    Str, TicketConstraint,
};

use super::Mistakes;
use super::resources::Resources;

struct Checker<'a> {
    model: &'a Model,
    resources: &'a Resources<'a>,
    /// The constraint being checked.
    id: &'a str,
    found: &'a mut Mistakes,
}

pub(super) fn check(model: &Model, resources: &Resources<'_>, found: &mut Mistakes) {
    let mut checker = Checker { model, resources, id: "", found };
    for constraint in &model.constraints {
        match constraint {
            Constraint::Location(location) => checker.location(location),
            Constraint::Colocation(colocation) => checker.colocation(colocation),
            Constraint::Order(order) => checker.order(order),
            Constraint::Ticket(ticket) => checker.ticket(ticket),
        }
    }
}

impl<'a> Checker<'a> {
    fn location(&mut self, location: &'a Location) {
        self.id = &location.id;
        if matches!(location.target, LocationTarget::Pattern { regex: None, .. }) {
            let text = format!("constraint {}: rsc-pattern is not a regular expression", self.id);
            self.found.invalid.push(text);
        }

        let mut subjects: Vec<(&Str, Option<&str>)> = Vec::new();
        if let LocationTarget::Resource(name) = &location.target {
            subjects.push((name, location.role.as_deref()));
        }
        for set in &location.sets {
            self.no_action(set);
            subjects.extend(set.members.iter().map(|name| (name, set.role.as_deref())));
        }

        for (name, own_role) in subjects {
            let Some(rule) = &location.rule else {
                self.location_role(name, own_role);
                continue;
            };
            let rule_role = rule.role.as_deref();
            self.location_role(name, rule_role);
            if is_promoted(own_role) && !is_promoted(rule_role) {
                self.refuse("with a rule, only the rule's role counts; use 'rule role=Promoted …'");
            }
        }
    }

    /// In a location, `Unpromoted` means any role, so the constraint applies to other resources too.
    fn location_role(&mut self, name: &Str, role: Option<&str>) {
        if role.and_then(Role::parse) != Some(Role::Unpromoted) {
            return self.role(name, role);
        }
        for id in self.not_promotable(name) {
            self.warn(&format!("its role is ignored, because {id} is not promotable"));
        }
    }

    fn colocation(&mut self, colocation: &'a Colocation) {
        self.id = &colocation.id;
        if let (Some(dependent), Some(primary)) = (&colocation.dependent, &colocation.primary) {
            self.role(dependent, colocation.dependent_role.as_deref());
            self.role(primary, colocation.primary_role.as_deref());
            if dependent == primary {
                self.refuse(&format!("{dependent} cannot be colocated with itself"));
            }
        }
        for set in &colocation.sets {
            self.no_action(set);
            for name in &set.members {
                self.role(name, set.role.as_deref());
            }
            if set.require_all == Some(false) {
                self.warn("require-all has an effect only in an order");
            }
        }

        let has_own_score = matches!(&colocation.sets[..], [only] if only.score.is_some());
        if colocation.score.is_none() && !has_own_score {
            self.refuse("a colocation without a score has no effect; add score=INFINITY");
        }
        if let [only] = &colocation.sets[..] {
            self.lone_set(only, only.sequential != Some(false));
        }
    }

    fn order(&mut self, order: &'a Order) {
        self.id = &order.id;
        if let (Some(first), Some(then)) = (&order.first, &order.then) {
            let first_action = order.first_action.as_deref();
            self.action(first, first_action, "first-action");

            // With a tag or template, the scheduler reads the two sides as sets, whose default is `start`.
            let is_pair = [first, then].iter().all(|name| self.resources.get(name).is_some());
            let inherited = if is_pair { first_action } else { None };
            self.action(then, order.then_action.as_deref().or(inherited), "then-action");
        }

        for set in &order.sets {
            for name in &set.members {
                self.action(name, set.action.as_deref(), "action");
            }

            let role = set.role.as_deref().and_then(Role::parse);
            let meant = match role {
                Some(Role::Promoted) => "promote",
                Some(Role::Stopped) => "stop",
                _ => continue,
            };
            if set.action.is_none() {
                self.refuse(&format!("the sets of an order have no role; use action={meant}"));
            }
        }
        if let [only] = &order.sets[..] {
            let is_serialized = only.kind.unwrap_or(order.kind) == OrderKind::Serialize;
            self.lone_set(only, is_serialized || only.sequential != Some(false));
        }
    }

    fn ticket(&mut self, ticket: &'a TicketConstraint) {
        self.id = &ticket.id;
        let mut subjects: Vec<(&Str, Option<&str>)> = Vec::new();
        subjects.extend(ticket.rsc.iter().map(|name| (name, ticket.role.as_deref())));
        for set in &ticket.sets {
            self.no_action(set);
            subjects.extend(set.members.iter().map(|name| (name, set.role.as_deref())));
        }

        for (name, role) in subjects {
            self.role(name, role);
            if ticket.loss_policy.as_deref() == Some("demote") && !is_promoted(role) {
                self.warn(&format!(
                    "loss-policy=demote stops {name}, because the constraint is not for the role Promoted"
                ));
            }
        }
    }

    /// A constraint with one set can only relate the members of that set.
    fn lone_set(&mut self, set: &ResourceSet, relates_members: bool) {
        let members: usize = set.members.iter().map(|name| self.expand(name).len()).sum();
        if members < 2 {
            self.warn("it has no effect with only one resource");
        } else if !relates_members {
            self.warn("a single set with sequential=false has no effect; add a second set");
        }
    }

    fn no_action(&mut self, set: &ResourceSet) {
        let remedy = match set.action.as_deref() {
            None | Some("start") => return,
            Some(_) if set.role.is_some() => return,
            Some("promote") => "use role=Promoted",
            Some(_) => "omit it",
        };
        self.refuse(&format!("only the sets of an order have an action; {remedy}"));
    }

    fn role(&mut self, name: &Str, role: Option<&str>) {
        match role.and_then(Role::parse) {
            Some(role @ (Role::Promoted | Role::Unpromoted)) => {
                for id in self.not_promotable(name) {
                    self.refuse(&format!(
                        "{id} is not promotable, so it never has the role {}; omit that role",
                        role.text()
                    ));
                }
            }
            Some(Role::Stopped) => {
                self.warn(&format!("with the role Stopped, it does not apply while {name} runs"));
            }
            _ => {}
        }
    }

    /// `key` is the attribute that sets the action.
    fn action(&mut self, name: &Str, action: Option<&str>, key: &str) {
        let (action, instead) = match action {
            Some("promote") => ("promote", "start"),
            Some("demote") => ("demote", "stop"),
            _ => return,
        };
        for id in self.not_promotable(name) {
            self.refuse(&format!(
                "{id} is not promotable, so it has no action {action}; use {key}={instead}"
            ));
        }
    }

    /// The resources that a name stands for: itself, or those of a tag or template.
    fn expand(&self, name: &Str) -> Vec<Str> {
        if self.resources.get(name).is_some() {
            return vec![name.clone()];
        }
        match self.model.tags.iter().find(|(tag, _)| tag == name) {
            Some((_, members)) => members.clone(),
            None => self.model.template_users(name),
        }
    }

    fn not_promotable(&self, name: &Str) -> Vec<Str> {
        let mut ids = self.expand(name);
        ids.retain(|id| self.resources.get(id).is_some_and(|resource| !resource.is_promotable));
        ids
    }

    fn refuse(&mut self, text: &str) {
        self.found.impossible.push(format!("constraint {}: {text}", self.id));
    }

    fn warn(&mut self, text: &str) {
        self.found.doubtful.push(format!("constraint {}: {text}", self.id));
    }
}

fn is_promoted(role: Option<&str>) -> bool {
    role.and_then(Role::parse) == Some(Role::Promoted)
}

//! Constraints on actions and roles that their resources do not have, and constraints without an effect.

use cib_model::{
    Colocation, Constraint, Location, LocationTarget, Order, OrderKind, ResourceSet, Role, Str,
    TicketConstraint,
};

use super::resources::Resources;
use super::{Finding, Input, doubtful, impossible};

struct Checker<'a> {
    resources: &'a Resources<'a>,
    /// The constraint being checked.
    id: &'a str,
    /// The resource that it constrains, or the first of them.
    subject: Option<&'a Str>,
    found: Vec<Finding>,
}

pub(super) fn check(input: &Input<'_>) -> Vec<Finding> {
    let model = input.model();
    let resources = &Resources::of(model);
    let mut checker = Checker { resources, id: "", subject: None, found: Vec::new() };
    for constraint in &model.constraints {
        match constraint {
            Constraint::Location(location) => checker.location(location),
            Constraint::Colocation(colocation) => checker.colocation(colocation),
            Constraint::Order(order) => checker.order(order),
            Constraint::Ticket(ticket) => checker.ticket(ticket),
        }
        if let Some(what) = without_effect(constraint, &model.constraints) {
            checker.report(Finding::new(crm_service::Class::Ignored, what));
        }
    }
    checker.found
}

fn without_effect(constraint: &Constraint, all: &[Constraint]) -> Option<String> {
    let Constraint::Order(order) = constraint else { return None };
    if order.kind != cib_model::OrderKind::Optional || order.first.is_none() {
        return None;
    }

    let actions = |order: &Order| {
        let first = order.first_action.as_deref().unwrap_or("start").to_owned();
        (order.then_action.as_deref().unwrap_or(&first).to_owned(), first)
    };
    all.iter().find_map(|other| match other {
        Constraint::Order(other)
            if other.kind == cib_model::OrderKind::Mandatory
                && (&other.first, &other.then) == (&order.first, &order.then)
                && other.symmetrical != Some(false)
                && actions(other) == actions(order) =>
        {
            Some(format!("it has no effect beside the mandatory order {}", other.id))
        }
        _ => None,
    })
}

impl<'a> Checker<'a> {
    fn begin(&mut self, id: &'a str, resource: Option<&'a Str>, sets: &'a [ResourceSet]) {
        self.id = id;
        self.subject = resource.or_else(|| sets.first()?.members.first());
    }

    fn location(&mut self, location: &'a Location) {
        let resource = match &location.target {
            LocationTarget::Resource(name) => Some(name),
            _ => None,
        };
        self.begin(&location.id, resource, &location.sets);
        if matches!(location.target, LocationTarget::Pattern { regex: None, .. }) {
            self.report(impossible("rsc-pattern is not a regular expression"));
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
                self.refuse(
                    "with a rule, only the rule's role counts",
                    "use 'rule role=Promoted …'",
                );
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
        self.begin(&colocation.id, colocation.dependent.as_ref(), &colocation.sets);
        let score = colocation.score.as_deref().and_then(cib_model::parse_score);
        if score == Some(0) && colocation.sets.is_empty() {
            self.warn("a colocation with the score 0 has no effect");
        }

        if let (Some(dependent), Some(primary)) = (&colocation.dependent, &colocation.primary) {
            self.role(dependent, colocation.dependent_role.as_deref());
            self.role(primary, colocation.primary_role.as_deref());
            if dependent == primary {
                self.report(impossible(format!("{dependent} cannot be colocated with itself")));
            } else if score == Some(-cib_model::INFINITY)
                && self.resources.are_in_one_group(dependent, primary)
            {
                self.warn(&format!(
                    "{dependent} and {primary} are in one group, which runs on one node, so they never both run"
                ));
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
            self.refuse("a colocation without a score has no effect", "add score=INFINITY");
        }
        if let [only] = &colocation.sets[..] {
            self.lone_set(only, only.sequential != Some(false));
        }
    }

    fn order(&mut self, order: &'a Order) {
        self.begin(&order.id, order.then.as_ref(), &order.sets);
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
                self.refuse("the sets of an order have no role", &format!("use action={meant}"));
            }
        }
        if let [only] = &order.sets[..] {
            let is_serialized = only.kind.unwrap_or(order.kind) == OrderKind::Serialize;
            self.lone_set(only, is_serialized || only.sequential != Some(false));
        }
    }

    fn ticket(&mut self, ticket: &'a TicketConstraint) {
        self.begin(&ticket.id, ticket.rsc.as_ref(), &ticket.sets);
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
        let members: usize = set.members.iter().map(|name| self.resources.expand(name).len()).sum();
        if members < 2 {
            self.warn("it has no effect with only one resource");
        } else if !relates_members {
            let finding = doubtful("a single set with sequential=false has no effect");
            self.report(finding.with_repair("add a second set"));
        }
    }

    fn no_action(&mut self, set: &ResourceSet) {
        let remedy = match set.action.as_deref() {
            None | Some("start") => return,
            Some(_) if set.role.is_some() => return,
            Some("promote") => "use role=Promoted",
            Some(_) => "omit it",
        };
        self.refuse("only the sets of an order have an action", remedy);
    }

    fn role(&mut self, name: &Str, role: Option<&str>) {
        match role.and_then(Role::parse) {
            Some(role @ (Role::Promoted | Role::Unpromoted)) => {
                for id in self.not_promotable(name) {
                    let what =
                        format!("{id} is not promotable, so it never has the role {}", role.text());
                    self.refuse(&what, "omit that role");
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
            let what = format!("{id} is not promotable, so it has no action {action}");
            self.refuse(&what, &format!("use {key}={instead}"));
        }
    }

    fn not_promotable(&self, name: &Str) -> Vec<Str> {
        let mut ids = self.resources.expand(name);
        ids.retain(|id| self.resources.get(id).is_some_and(|resource| !resource.is_promotable));
        ids
    }

    fn refuse(&mut self, what: &str, repair: &str) {
        self.report(impossible(what).with_repair(repair));
    }

    fn warn(&mut self, what: &str) {
        self.report(doubtful(what));
    }

    fn report(&mut self, mut finding: Finding) {
        // A tag or template is no subject.
        let subject = self.subject.filter(|name| self.resources.get(name).is_some());
        finding.subject.resource = subject.map(ToString::to_string);
        self.found.push(finding.at(&format!("constraint {}", self.id)));
    }
}

fn is_promoted(role: Option<&str>) -> bool {
    role.and_then(Role::parse) == Some(Role::Promoted)
}

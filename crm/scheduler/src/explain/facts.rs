//! Reasons for and against a node, each with the change that would remove it.

use cib_model::{Constraint, INFINITY, Role, Str, readable_score};

use super::Line;
use super::change::{Change, is_of};
use crate::base::{NodeIx, RscFlags, RscIx, Variant};
use crate::constraints::RscTicket;
use crate::ordering::Ordered;
use crate::reasons::{Contribution, Reason};

#[derive(Clone, Debug)]
pub(super) struct Fact {
    /// The node that the fact concerns, if any.
    pub(super) node: Option<NodeIx>,
    /// The contribution to the score on that node.
    pub(super) score: Option<i32>,
    /// A description without a subject.
    pub(super) text: String,
    /// The change that would remove the fact.
    pub(super) change: Option<Change>,
}

impl Fact {
    pub(super) fn line(&self) -> Line {
        let sign = |s: i32| {
            let text = readable_score(s).to_string();
            if s > 0 { format!("+{text}") } else { text }
        };
        Line { score: self.score.map(sign), text: self.text.clone() }
    }

    /// Formats the fact as a complete sentence.
    pub(super) fn to_sentence(&self, plan: &Ordered) -> String {
        let line = self.line();
        match (self.node, line.score) {
            (Some(node), Some(score)) => format!("{}: {score}, {}", plan[node].name, line.text),
            (Some(node), None) => format!("{}: {}", plan[node].name, line.text),
            (None, _) => line.text,
        }
    }
}

/// The primitive that represents a resource on a node: a group's first member, or a clone's instance on that
/// node, or else an unassigned instance.
pub(super) fn leaf(plan: &Ordered, rsc: RscIx, node: NodeIx) -> RscIx {
    let r = &plan[rsc];
    let next = match r.variant {
        Variant::Primitive => None,
        Variant::Group => r.children.first().copied(),
        Variant::Bundle => {
            let containers: Vec<RscIx> = r.bundle.replicas.iter().map(|p| p.container).collect();
            instance(plan, &containers, node)
        }
        Variant::Clone => instance(plan, &r.children, node),
    };
    next.map_or(rsc, |next| leaf(plan, next, node))
}

pub(super) fn instance(plan: &Ordered, instances: &[RscIx], node: NodeIx) -> Option<RscIx> {
    let goes_there = |r: &&RscIx| super::places(plan, **r).contains(&node);
    let is_at = |r: &&RscIx| super::active(plan, **r).contains(&node);
    let free = |r: &&RscIx| super::places(plan, **r).is_empty();
    instances
        .iter()
        .find(goes_there)
        .or_else(|| instances.iter().find(is_at))
        .or_else(|| instances.iter().find(free))
        .or(instances.first())
        .copied()
}

/// All facts about a node: its state first, then the parts of the score.
pub(super) fn of_node(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Fact> {
    let leaf = leaf(plan, rsc, node);
    let mut facts = of_state(plan, node);
    let mut seen: Vec<&Contribution> = Vec::new();
    let is_banned = plan[leaf].allowed.score(node).is_some_and(|score| score <= -INFINITY);
    // A ban may have been reverted because it would have left no node.
    let counts = |c: &&Contribution| c.score != 0 && (is_banned || c.score > -INFINITY);
    for c in plan.reasons.of(leaf, node).filter(counts) {
        // Deduplicate: each member of a group adds its own stickiness.
        if seen.iter().any(|s| s.why == c.why && s.score == c.score) {
            continue;
        }
        seen.push(c);
        facts.push(fact(plan, leaf, c));
    }
    facts.extend(promotion(plan, leaf, node));
    if is_banned {
        super::bans::add(plan, leaf, node, &mut facts);
    }
    facts
}

/// The strongest reason against a node.
pub(super) fn strongest(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<String> {
    let against = of_node(plan, rsc, node).into_iter().filter(|f| f.score.is_none_or(|s| s < 0));
    against.min_by_key(|f| f.score).map(|f| f.text)
}

/// Whether a lack of capacity is the first reason that rules out a node.
pub(super) fn lacks_capacity(plan: &Ordered, rsc: RscIx, node: NodeIx) -> bool {
    let ban = plan.reasons.of(leaf(plan, rsc, node), node).find(|part| part.score <= -INFINITY);
    ban.is_some_and(|ban| ban.why == Reason::Utilization)
}

/// The reason why an unassigned primitive does not stay on its current node.
pub(super) fn without_node(plan: &Ordered, rsc: RscIx, active: NodeIx) -> String {
    if plan[rsc].meta.get("target-role").and_then(Role::parse) == Some(Role::Stopped) {
        return words(plan, rsc, active, &Reason::TargetRole).0;
    }
    if plan.config.stop_all {
        return "stop-all-resources is set".to_owned();
    }
    strongest(plan, rsc, active).unwrap_or_else(|| "no node can run it".to_owned())
}

/// The promotion score that the agent has set on a node, and the attribute's name.
pub(super) fn promotion_score(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<(String, &str)> {
    let mut names = ["master", "promotion"].into_iter().flat_map(|prefix| {
        [format!("{prefix}-{}", configured(plan, rsc)), format!("{prefix}-{}", plan[rsc].id)]
    });
    names.find_map(|name| plan[node].attrs.get(&name).map(|value| (name.clone(), value)))
}

fn promotion(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Option<Fact> {
    let (name, value) = promotion_score(plan, rsc, node).filter(|_| plan.is_promotable(rsc))?;
    let score = Some(cib_model::parse_score(value).filter(|score| *score >= 0)?);
    let text = format!("promotion score set by the agent ({name})");
    Some(Fact { node: Some(node), score, text, change: None })
}

/// The location constraints that count against promoting an instance of `clone` on a node.
pub(super) fn on_promoted_role(plan: &Ordered, clone: RscIx, node: NodeIx) -> Vec<Fact> {
    let all = plan.constraints_of(clone).locations.iter().map(|at| &plan.locations[*at]);
    let against = all.filter(|con| con.role == Role::Promoted).filter_map(|con| {
        let (_, score) = con.nodes.iter().find(|(n, score)| *n == node && *score < 0)?;
        let id = configured_location(plan, &con.id).map_or(&con.id, |location| &location.id);
        Some(Fact {
            node: Some(node),
            score: Some(*score),
            text: format!("constraint {id} on the promoted role"),
            change: location(plan, clone, node, &con.id).1,
        })
    });
    against.collect()
}

/// The reasons against promoting an instance on a node. They are not part of the node's score.
pub(super) fn against_promotion(plan: &Ordered, rsc: RscIx, node: NodeIx) -> Vec<Line> {
    let Some(clone) = super::subject::promotable(plan, rsc) else { return Vec::new() };
    let own = promotion_score(plan, rsc, node).and_then(|(name, value)| {
        let score = cib_model::parse_score(value).filter(|score| *score < 0)?;
        Some((score, format!("the score set by the agent ({name})")))
    });
    let constraints = on_promoted_role(plan, clone, node).into_iter();
    let all = own.into_iter().chain(constraints.filter_map(|fact| Some((fact.score?, fact.text))));
    let line = |(score, text)| Line {
        score: None,
        text: format!("for promotion {}: {text}", readable_score(score)),
    };
    all.map(line).collect()
}

fn of_state(plan: &Ordered, node: NodeIx) -> Vec<Fact> {
    let n = &plan[node];
    let name = n.name.clone();
    let mut facts = Vec::new();
    let mut add = |text: &str, change: Option<Change>| {
        facts.push(Fact { node: Some(node), score: None, text: text.to_owned(), change });
    };
    // The plan marks a lost remote node as online if it can be reconnected.
    if n.unclean && n.online && !plan.is_remote_kind(node) {
        add("the node must be fenced; its resources are recovered after that", None);
    } else if n.unclean {
        let text = if plan.can_fence(node) {
            "the node was lost; its resources are recovered once it has been fenced"
        } else {
            "the node was lost and cannot be fenced"
        };
        add(text, (!plan.is_remote_kind(node)).then(|| Change::ConfirmDown(name.clone())));
    } else if n.shutdown {
        add("the node is shutting down", None);
    } else if !n.online {
        add("the node is offline", Some(Change::NodeUp(name.clone())));
    } else if n.pending {
        add("the node is joining", None);
    } else if n.fail_standby {
        add("the node is in standby because of a failure (on-fail=standby)", None);
    } else if n.standby {
        add("the node is in standby", Some(Change::Unstandby(name.clone())));
    }
    if n.maintenance {
        add("the node is in maintenance", Some(Change::Unmaintenance(name)));
    }
    facts
}

pub(super) fn fact(plan: &Ordered, rsc: RscIx, c: &Contribution) -> Fact {
    let (text, change) = words(plan, rsc, c.node, &c.why);
    Fact { node: Some(c.node), score: Some(c.score), text, change }
}

fn words(plan: &Ordered, rsc: RscIx, node: NodeIx, why: &Reason) -> (String, Option<Change>) {
    let id = configured(plan, rsc);
    let name = plan[node].name.clone();
    let cleanup = || Some(Change::Cleanup { rsc: id.clone(), node: name.clone() });
    match why {
        Reason::RemoteConnectionDefault => ("connections may run anywhere".to_owned(), None),
        Reason::Location(constraint) => location(plan, rsc, node, constraint),
        Reason::Stickiness => (
            "already running there (resource-stickiness)".to_owned(),
            Some(Change::NoStickiness(id)),
        ),
        Reason::NotManaged => {
            ("not managed, so it stays there".to_owned(), Some(Change::Manage(id)))
        }
        Reason::Removed => ("no longer configured".to_owned(), None),
        Reason::FailedOperation => (failed(plan, rsc, node, "an operation failed"), cleanup()),
        Reason::FailedStop => (failed(plan, rsc, node, "a stop failed"), cleanup()),
        Reason::FailedProbe => (failed(plan, rsc, node, "a probe failed"), cleanup()),
        Reason::HardError => (failed(plan, rsc, node, "a failure rules out this node"), cleanup()),
        Reason::FatalError => (failed(plan, rsc, node, "a failure rules out all nodes"), cleanup()),
        Reason::MigrationThreshold => (threshold(plan, rsc, node), cleanup()),
        Reason::AwaitsRestart => {
            ("it has exited, and is restarted on the same node after a pause".to_owned(), None)
        }
        Reason::Ticket => ticket(plan, rsc),
        Reason::TargetRole if plan.is_being_deleted(rsc) => {
            ("it is being deleted".to_owned(), None)
        }
        Reason::TargetRole if plan.is_disabled(rsc) => ("target-role is Stopped".to_owned(), None),
        Reason::TargetRole => ("a failure or a shutdown keeps it stopped".to_owned(), None),
        Reason::InstanceLimit => {
            ("the maximum number of instances has been reached".to_owned(), None)
        }
        Reason::Utilization => (capacity(plan, rsc, node), None),
        Reason::ShutdownLock => {
            let lock = plan[rsc].lock_node.map_or("a node", |n| &*plan[n].name).to_owned();
            (format!("locked to {lock}, which was shut down cleanly (shutdown-lock)"), None)
        }
        Reason::JoinedWithoutQuorum => {
            (format!("{name} joined after quorum was lost (no-quorum-policy=freeze)"), None)
        }
        Reason::UnfencingFailed => (
            format!("{name} could not be unfenced; see 'systole stonith history' for the reason"),
            None,
        ),
        Reason::Unreachable(text) => (text.to_string(), None),
        Reason::Colocation(constraint) => colocation(plan, rsc, constraint),
    }
}

/// The resource's configured id.
pub(super) fn configured(plan: &Ordered, rsc: RscIx) -> Str {
    plan[rsc].def.id.clone()
}

fn configured_location<'a>(plan: &'a Ordered, id: &Str) -> Option<&'a cib_model::Location> {
    plan.model.constraints.iter().find_map(|c| match c {
        // A rule is identified by its own id.
        Constraint::Location(l) => {
            let rule = l.rule.as_ref().is_some_and(|r| r.id == *id);
            (rule || is_of(c, id)).then_some(l)
        }
        _ => None,
    })
}

fn location(plan: &Ordered, rsc: RscIx, node: NodeIx, id: &Str) -> (String, Option<Change>) {
    let Some(location) = configured_location(plan, id) else {
        let sick = plan[node].attrs.iter().filter(|(name, _)| name.starts_with("#health"));
        let sick: Vec<String> = sick.map(|(name, value)| format!("{name}={value}")).collect();
        return (
            format!("the node's health ({}, node-health-strategy={id})", sick.join(", ")),
            None,
        );
    };
    let id = &location.id;
    let is_ban = id.starts_with(cib_model::moves::BAN_PREFIX);
    if is_ban || id.starts_with(cib_model::moves::PREFER_PREFIX) {
        let target = match &location.target {
            cib_model::LocationTarget::Resource(target) => target.clone(),
            _ => configured(plan, rsc),
        };
        let what = if is_ban { "a ban" } else { "a move" };
        let change = Change::Clear { rsc: target, id: id.clone() };
        return (format!("constraint {id}, left by {what}"), Some(change));
    }
    let rule = if location.rule.is_some() { ", whose rule applies here" } else { "" };
    (format!("location constraint {id}{rule}"), Some(Change::RemoveConstraint(id.clone())))
}

/// The resource and its ancestors.
pub(super) fn ancestry(plan: &Ordered, rsc: RscIx) -> Vec<RscIx> {
    std::iter::successors(Some(rsc), |rsc| plan[*rsc].parent).collect()
}

pub(super) fn colocation(plan: &Ordered, rsc: RscIx, id: &Str) -> (String, Option<Change>) {
    let own = ancestry(plan, rsc);
    let of_id = || plan.colocs.iter().filter(|c| c.id == *id);
    let with = of_id().find(|c| own.contains(&c.dependent)).map(|c| {
        let apart = if c.score < 0 { "apart from" } else { "together with" };
        format!("{apart} {}", super::bans::primary_text(plan, c))
    });
    let text = with.or_else(|| {
        let c = of_id().find(|c| own.contains(&c.primary))?;
        Some(format!(
            "{} depends on it and has its own placement preferences",
            plan[c.dependent].id
        ))
    });
    let text = text.unwrap_or_else(|| "a resource that it depends on".to_owned());
    let constraint = plan.model.constraints.iter().find(|c| is_of(c, id));
    match constraint {
        Some(_) => (format!("colocation {id}: {text}"), Some(Change::RemoveConstraint(id.clone()))),
        None if id.contains("group") => (format!("member of the same group: {text}"), None),
        None => (text, None),
    }
}

pub(super) fn failed(plan: &Ordered, rsc: RscIx, node: NodeIx, what: &str) -> String {
    let family = |other: RscIx| other == rsc || configured(plan, other) == configured(plan, rsc);
    let found = plan.failed.iter().rev().find(|f| f.node == node && family(f.rsc));
    let Some(found) = found else { return what.to_owned() };
    let op = plan.op(found.op);
    let name = op.operation().unwrap_or("operation");
    let code = op.rc.unwrap_or(-1);
    let mut text = format!("{what}: {name} returned {code}");
    text.push_str(&format!(" ({})", cib_model::exit_status_text(code).to_lowercase()));
    if let Some(reason) = op.exit_reason().filter(|r| !r.is_empty()) {
        text.push_str(&format!(", '{reason}'"));
    }
    text
}

fn threshold(plan: &Ordered, rsc: RscIx, node: NodeIx) -> String {
    // The group or clone may be banned for the failure of a part.
    let parts = super::primitives(plan, plan.outermost(rsc));
    let counts = parts.iter().map(|p| (*p, plan.recorded_failures(node, *p)));
    let worst = counts.max_by_key(|(_, (count, _))| *count);
    let Some((part, (count, last))) = worst else { return "too many failures".to_owned() };
    let p = &plan[part];
    let id = p.history_id.as_ref().unwrap_or(&p.id);
    let id = if p.is(RscFlags::UNIQUE) { id } else { cib_model::base_name(id) };
    if let Some(lack) = plan[node].attrs.get(&format!("{}{id}", cib_model::not_ready::ATTRIBUTE)) {
        return format!("{id} waits for the host, which lacks its {lack}; no cleanup is needed");
    }

    let times = match count {
        cib_model::INFINITY => "had a failure that rules out this node".to_owned(),
        n => format!("failed {n} time{} there", if n == 1 { "" } else { "s" }),
    };
    let limit = readable_score(p.ban_after_failures);
    let mut text = format!("{} {times} (migration-threshold={limit})", configured(plan, part));
    if p.failure_expiration_ms > 0 && last > 0 {
        let left = last + i64::from(p.failure_expiration_ms) / 1000 - plan.now();
        text.push_str(&format!("; expires in {} s (failure-timeout)", left.max(0)));
    }
    text
}

fn ticket(plan: &Ordered, rsc: RscIx) -> (String, Option<Change>) {
    let mut at = Some(rsc);
    while let Some(r) = at {
        let withheld =
            |t: &&RscTicket| !plan.tickets[t.ticket].granted || plan.tickets[t.ticket].standby;
        if let Some(t) = plan.constraints_of(r).tickets.iter().find(withheld) {
            let t = &plan.tickets[t.ticket];
            let (ticket, is_standby) = (t.id.clone(), t.standby);
            let (state, change) = match t.granted {
                true => ("in standby", Change::Activate(ticket)),
                false => ("not granted to this site", Change::Grant { ticket, is_standby }),
            };
            return (format!("its ticket {} is {state}", t.id), Some(change));
        }
        at = plan[r].parent;
    }
    ("its ticket is not granted".to_owned(), None)
}

fn capacity(plan: &Ordered, rsc: RscIx, node: NodeIx) -> String {
    let free = |name: &str| {
        plan.loads[node.at()].free.iter().find(|(n, _)| &**n == name).map_or(0, |(_, v)| *v)
    };
    let short: Vec<String> = plan[rsc]
        .utilization
        .iter()
        .filter(|(name, needed)| *needed > free(name))
        .map(|(name, needed)| format!("{name}: needs {needed}, {} left", free(name)))
        .collect();
    match short.is_empty() {
        true => "not enough capacity for it and its colocated resources (utilization)".to_owned(),
        false => format!("not enough capacity ({})", short.join("; ")),
    }
}

/// Whether the resource or one of its ancestors has the flag.
pub(super) fn flagged(plan: &Ordered, rsc: RscIx, flag: RscFlags) -> bool {
    plan[rsc].is(flag) || plan[rsc].parent.is_some_and(|p| flagged(plan, p, flag))
}

/// Whether the resource is blocked by a failure.
pub(super) fn blocked(plan: &Ordered, rsc: RscIx) -> bool {
    flagged(plan, rsc, RscFlags::BLOCKED)
}

//! Location, colocation, order and ticket constraints.

use cib_xml::Node;
use regex::{Regex, RegexBuilder};

use crate::attrs::Str;
use crate::reader::Reader;
use crate::rule::{Combine, Rule, Submatches};
use crate::score::parse_score;
use crate::text::{eq_ci, parse_bool};

/// Size limit of a compiled pattern, in bytes. A larger pattern matches nothing, like an invalid one.
pub(crate) const PATTERN_MAX: usize = 1 << 20;

/// A constraint of any kind, in the order of the configuration.
#[derive(Clone, Debug)]
pub enum Constraint {
    /// Where a resource may run.
    Location(Location),
    /// Which resources run together.
    Colocation(Colocation),
    /// The order of actions.
    Order(Order),
    /// A resource's dependency on a ticket.
    Ticket(TicketConstraint),
}

/// A set of resources within a constraint.
#[derive(Clone, Debug, PartialEq)]
pub struct ResourceSet {
    pub id: Option<Str>,
    /// Whether members depend on one another, if specified.
    pub sequential: Option<bool>,
    /// Whether all members are required, if specified.
    pub require_all: Option<bool>,
    pub action: Option<Str>,
    /// The role, as written.
    pub role: Option<Str>,
    /// The set's own score, as written.
    pub score: Option<Str>,
    /// The set's own order kind.
    pub kind: Option<OrderKind>,
    /// Whether the order also applies in reverse, if specified.
    pub symmetrical: Option<bool>,
    /// Whether each member is colocated with the previous one instead of the next.
    pub with_previous: bool,
    /// Ids of the members.
    pub members: Vec<Str>,
}

/// The resources that a location constraint applies to.
#[derive(Clone, Debug)]
pub enum LocationTarget {
    /// One resource or tag.
    Resource(Str),
    /// Resources whose id matches (or, if inverted, does not match).
    Pattern {
        /// The expression, `None` if it is not valid.
        regex: Option<Regex>,
        /// Whether the match is negated.
        inverted: bool,
    },
    /// No valid target, or the constraint uses sets.
    None,
}

impl LocationTarget {
    /// Whether the pattern applies to `id`, with its capture groups.
    pub fn matches(&self, id: &str) -> Option<Option<Submatches>> {
        let LocationTarget::Pattern { regex: Some(regex), inverted } = self else { return None };
        match (Submatches::of(regex, id), inverted) {
            (Some(found), false) => Some(Some(found)),
            (None, true) => Some(None),
            _ => None,
        }
    }
}

/// `<rsc_location>`
#[derive(Clone, Debug)]
pub struct Location {
    /// With several rules, the element's id followed by the rule's number.
    pub id: Str,
    /// The id by which commands know the constraint.
    pub element_id: Str,
    pub target: LocationTarget,
    /// The node, unless a rule is used.
    pub node: Option<Str>,
    /// The score, as written.
    pub score: Option<Str>,
    /// The role, as written.
    pub role: Option<Str>,
    /// `resource-discovery`, as written.
    pub discovery: Option<Str>,
    pub rule: Option<Rule>,
    pub sets: Vec<ResourceSet>,
}

/// `<rsc_colocation>`
#[derive(Clone, Debug)]
pub struct Colocation {
    pub id: Str,
    /// The score, as written.
    pub score: Option<Str>,
    pub dependent: Option<Str>,
    pub primary: Option<Str>,
    /// The dependent's role, as written.
    pub dependent_role: Option<Str>,
    /// The primary's role, as written.
    pub primary_role: Option<Str>,
    /// Colocate by the value of this node attribute instead of by node.
    pub node_attribute: Option<Str>,
    /// Whether the dependent resource influences the primary's placement.
    pub influence: Option<Str>,
    pub sets: Vec<ResourceSet>,
}

/// How strictly an order is enforced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OrderKind {
    /// Only when both actions happen anyway.
    Optional,
    /// Always.
    Mandatory,
    /// Never at the same time.
    Serialize,
}

/// `<rsc_order>`
#[derive(Clone, Debug)]
pub struct Order {
    pub id: Str,
    pub kind: OrderKind,
    /// Whether `kind` was specified explicitly.
    pub kind_given: bool,
    /// Whether the order also applies in reverse, if specified.
    pub symmetrical: Option<bool>,
    pub first: Option<Str>,
    pub then: Option<Str>,
    pub first_action: Option<Str>,
    pub then_action: Option<Str>,
    /// Whether all instances of `first` are required, if specified.
    pub require_all: Option<bool>,
    pub sets: Vec<ResourceSet>,
}

/// `<rsc_ticket>`
#[derive(Clone, Debug)]
pub struct TicketConstraint {
    pub id: Str,
    pub ticket: Option<Str>,
    /// The action on ticket loss, as written.
    pub loss_policy: Option<Str>,
    pub rsc: Option<Str>,
    /// The resource's role, as written.
    pub role: Option<Str>,
    pub sets: Vec<ResourceSet>,
}

impl ResourceSet {
    fn read(node: Node<'_>) -> ResourceSet {
        let owned = |name: &str| node.attr(name).map(Str::from);
        ResourceSet {
            id: owned("id"),
            sequential: node.attr("sequential").and_then(parse_bool),
            require_all: node.attr("require-all").and_then(parse_bool),
            action: owned("action"),
            role: owned("role"),
            score: owned("score"),
            kind: order_kind(node),
            symmetrical: node.attr("symmetrical").and_then(parse_bool),
            with_previous: node.attr("ordering").is_none_or(|o| eq_ci(o, "group")),
            members: node
                .children_named("resource_ref")
                .filter_map(|r| r.attr("id"))
                .map(Str::from)
                .collect(),
        }
    }

    /// A set of the given members.
    pub fn of(id: &str, members: Vec<Str>, sequential: Option<bool>) -> ResourceSet {
        ResourceSet {
            id: Some(id.into()),
            sequential,
            require_all: None,
            action: None,
            role: None,
            score: None,
            kind: None,
            symmetrical: None,
            with_previous: true,
            members,
        }
    }
}

fn order_kind(node: Node<'_>) -> Option<OrderKind> {
    match (node.attr("kind"), node.attr("score")) {
        (Some("Optional"), _) => Some(OrderKind::Optional),
        (Some("Serialize"), _) => Some(OrderKind::Serialize),
        (Some(_), _) => Some(OrderKind::Mandatory),
        (None, Some(score)) if parse_score(score).unwrap_or(0) == 0 => Some(OrderKind::Optional),
        (None, Some(_)) => Some(OrderKind::Mandatory),
        (None, None) => None,
    }
}

fn read_sets(reader: &Reader<'_>, node: Node<'_>) -> Vec<ResourceSet> {
    node.children_named("resource_set")
        .filter_map(|s| reader.resolve(s))
        .map(ResourceSet::read)
        .collect()
}

impl Constraint {
    /// The id of the constraint's element, by which commands know it.
    pub fn element_id(&self) -> &Str {
        match self {
            Constraint::Location(location) => &location.element_id,
            Constraint::Colocation(colocation) => &colocation.id,
            Constraint::Order(order) => &order.id,
            Constraint::Ticket(ticket) => &ticket.id,
        }
    }

    /// Reads one child of `<constraints>` into `into`.
    pub(crate) fn read(reader: &Reader<'_>, node: Node<'_>, into: &mut Vec<Constraint>) {
        let Some(id) = node.attr("id") else {
            reader.error(format!("Ignoring <{}> constraint without id", node.name()));
            return;
        };
        let owned = |name: &str| node.attr(name).map(Str::from);
        match node.name() {
            "rsc_location" => read_locations(reader, node, id, into),
            "rsc_colocation" => into.push(Constraint::Colocation(Colocation {
                id: id.into(),
                score: owned("score"),
                dependent: owned("rsc"),
                primary: owned("with-rsc"),
                dependent_role: owned("rsc-role"),
                primary_role: owned("with-rsc-role"),
                node_attribute: owned("node-attribute"),
                influence: owned("influence"),
                sets: read_sets(reader, node),
            })),
            "rsc_order" => {
                let kind = order_kind(node);
                into.push(Constraint::Order(Order {
                    id: id.into(),
                    kind: kind.unwrap_or(OrderKind::Mandatory),
                    kind_given: kind.is_some(),
                    symmetrical: node.attr("symmetrical").and_then(parse_bool),
                    first: owned("first"),
                    then: owned("then"),
                    first_action: owned("first-action"),
                    then_action: owned("then-action"),
                    require_all: node.attr("require-all").and_then(parse_bool),
                    sets: read_sets(reader, node),
                }));
            }
            "rsc_ticket" => into.push(Constraint::Ticket(TicketConstraint {
                id: id.into(),
                ticket: owned("ticket"),
                loss_policy: owned("loss-policy"),
                rsc: owned("rsc"),
                role: owned("rsc-role"),
                sets: read_sets(reader, node),
            })),
            other => reader.error(format!("Unsupported constraint type: {other}")),
        }
    }
}

/// A location constraint with several rules counts as several constraints. A legacy `lifetime` is an
/// additional condition on all of them.
fn read_locations(reader: &Reader<'_>, node: Node<'_>, id: &str, into: &mut Vec<Constraint>) {
    let owned = |name: &str| node.attr(name).map(Str::from);
    let target = match (node.attr("rsc"), node.attr("rsc-pattern")) {
        (Some(rsc), _) => LocationTarget::Resource(rsc.into()),
        (None, Some(pattern)) => {
            let inverted = pattern.starts_with('!');
            let expression = pattern.strip_prefix('!').unwrap_or(pattern);
            let regex = RegexBuilder::new(expression).size_limit(PATTERN_MAX).build().ok();
            if regex.is_none() {
                reader.error(format!(
                    "Ignoring constraint '{id}' because rsc-pattern='{pattern}' is not a regular \
                     expression"
                ));
            }
            LocationTarget::Pattern { regex, inverted }
        }
        _ => LocationTarget::None,
    };
    let rules: Vec<Rule> = node.children_named("rule").map(|r| Rule::read(reader, r)).collect();
    let several = rules.len() > 1;
    let lifetime: Vec<Rule> = node
        .child("lifetime")
        .map(|l| l.children_named("rule").map(|r| Rule::read(reader, r)).collect())
        .unwrap_or_default();
    let mut rules: Vec<Option<Rule>> = rules.into_iter().map(Some).collect();
    if rules.is_empty() {
        rules.push(None);
    }
    for (at, rule) in rules.into_iter().enumerate() {
        let element_id = id.into();
        let id = if several { format!("{id}-{}", at + 1) } else { id.to_owned() };
        into.push(Constraint::Location(Location {
            target: target.clone(),
            node: owned("node"),
            score: owned("score"),
            role: owned("role"),
            discovery: owned("resource-discovery"),
            rule: limited(&id, rule, &lifetime),
            sets: read_sets(reader, node),
            id: id.into(),
            element_id,
        }));
    }
}

fn limited(id: &str, rule: Option<Rule>, lifetime: &[Rule]) -> Option<Rule> {
    if lifetime.is_empty() {
        return rule;
    }
    let any = Rule::joined(&format!("{id}-lifetime-or"), Combine::Or, lifetime.to_vec());
    let rule = rule?;
    let (score, attribute, role) =
        (rule.score.clone(), rule.score_attribute.clone(), rule.role.clone());
    let mut both = Rule::joined(&format!("{id}-lifetime-and"), Combine::And, vec![rule, any]);
    (both.score, both.score_attribute, both.role) = (score, attribute, role);
    Some(both)
}

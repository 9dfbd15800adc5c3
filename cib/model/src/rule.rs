//! Rules: conditions on time, node attributes, resources and operations.

use std::cmp::Ordering;

use cib_xml::Node;
use regex::Regex;

use crate::attrs::{Attrs, Str};
use crate::reader::Reader;
use crate::score::parse_score;
use crate::text::{compare_versions, eq_ci, scan_int, scan_prefix};
use crate::time::{IsoDuration, Time, parse_interval_ms};

/// The earliest time at which an evaluated rule's result changes, in seconds since the epoch.
pub type NextChange = Option<i64>;

fn sooner(next: &mut NextChange, at: i64) {
    if next.is_none_or(|n| at < n) {
        *next = Some(at);
    }
}

/// The values of `%0` to `%9` in the rules of a pattern constraint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Submatches(pub Vec<String>);

impl Submatches {
    /// The matches of `regex` in `text`, `None` if there is none.
    pub(crate) fn of(regex: &Regex, text: &str) -> Option<Submatches> {
        let captures = regex.captures(text)?;
        let part = |m: Option<regex::Match<'_>>| m.map_or("", |m| m.as_str()).to_owned();
        Some(Submatches(captures.iter().map(part).collect()))
    }

    /// Replaces `%0` to `%9` in `text`.
    pub fn expand(&self, text: &str) -> String {
        let mut out = String::new();
        let mut chars = text.chars().peekable();
        while let Some(c) = chars.next() {
            match (c, chars.peek().and_then(|d| d.to_digit(10))) {
                ('%', Some(digit)) => {
                    chars.next();
                    out.push_str(self.0.get(digit as usize).map_or("", String::as_str));
                }
                _ => out.push(c),
            }
        }
        out
    }
}

/// The inputs to rule evaluation. Conditions on a `None` field fail.
#[derive(Clone, Copy, Debug, Default)]
pub struct RuleInput<'a> {
    /// The evaluation time.
    pub now: Option<Time>,
    /// Attributes of the node in question.
    pub node_attrs: Option<&'a Attrs>,
    /// Parameters of the resource, for `value-source="param"`.
    pub params: Option<&'a Attrs>,
    /// Meta-attributes of the resource, for `value-source="meta"`.
    pub meta: Option<&'a Attrs>,
    /// Class, provider and type of the resource.
    pub agent: (Option<&'a str>, Option<&'a str>, Option<&'a str>),
    /// Name and interval in milliseconds of the operation.
    pub op: Option<(&'a str, u32)>,
    /// Matches of a constraint's pattern.
    pub submatches: Option<&'a Submatches>,
}

/// How conditions of a rule are joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Combine {
    /// All must hold.
    And,
    /// One must hold.
    Or,
}

/// A `<rule>`.
#[derive(Clone, Debug, PartialEq)]
pub struct Rule {
    pub id: Str,
    /// `None` if the operator is invalid; the rule then never holds.
    pub combine: Option<Combine>,
    /// The score, for rules in location constraints.
    pub score: Option<Str>,
    /// The node attribute that holds the score.
    pub score_attribute: Option<Str>,
    /// The role that it applies to, as written.
    pub role: Option<Str>,
    pub conditions: Vec<Condition>,
}

/// One condition of a rule.
#[derive(Clone, Debug, PartialEq)]
pub enum Condition {
    /// A nested rule.
    Rule(Rule),
    /// A comparison with a node attribute.
    Attribute {
        attribute: Str,
        op: Comparison,
        /// The comparison type; `None` to infer it from the operator.
        kind: Option<ValueKind>,
        /// The value to compare with.
        value: Option<Str>,
        source: ValueSource,
    },
    /// Time within bounds, both inclusive.
    InRange(Option<Time>, Option<Time>),
    /// After a time.
    After(Time),
    /// Before a time.
    Before(Time),
    /// Calendar fields: for each given field the inclusive bounds.
    DateSpec(Vec<(DateField, Option<i64>, Option<i64>)>),
    /// Class, provider and type of the resource, where given.
    Resource(Option<Str>, Option<Str>, Option<Str>),
    /// Name of the operation, and its interval in milliseconds where given.
    Operation(Str, Option<u32>),
    /// An unparsable condition, which never holds.
    Invalid,
}

/// A field that a date specification may bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DateField {
    Year,
    Month,
    Monthday,
    Hour,
    Minute,
    Second,
    Yearday,
    Weekyear,
    Week,
    Weekday,
}

/// Operations of an attribute condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Comparison {
    Defined,
    NotDefined,
    Eq,
    Ne,
    Lt,
    Lte,
    Gt,
    Gte,
}

/// The type used for a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueKind {
    String,
    Integer,
    Number,
    Version,
}

/// The source of the comparison value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueSource {
    /// The value is a literal.
    Literal,
    /// The value names a resource parameter.
    Param,
    /// The value names a resource meta-attribute.
    Meta,
}

/// Whether a CIB may contain rules. Without rules, its configuration depends on neither the time nor node
/// attributes.
pub fn has_rules(cib: Node<'_>) -> bool {
    cib.doc().names().any(|name| name == "rule")
}

impl Rule {
    pub(crate) fn read(reader: &Reader<'_>, node: Node<'_>) -> Rule {
        let owned = |name: &str, n: Node<'_>| n.attr(name).map(Str::from);
        let Some(node) = reader.resolve(node) else {
            return Rule {
                id: "".into(),
                combine: None,
                score: None,
                score_attribute: None,
                role: None,
                conditions: Vec::new(),
            };
        };
        let combine = match node.attr("boolean-op") {
            None => Some(Combine::And),
            Some(op) if eq_ci(op, "and") => Some(Combine::And),
            Some(op) if eq_ci(op, "or") => Some(Combine::Or),
            Some(_) => None,
        };
        Rule {
            id: node.attr("id").unwrap_or("").into(),
            combine: combine.filter(|_| node.attr("id").is_some()),
            score: owned("score", node),
            score_attribute: owned("score-attribute", node),
            role: owned("role", node),
            conditions: node.children().map(|c| Condition::read(reader, c)).collect(),
        }
    }

    /// A rule that joins others, for configurations with a `lifetime`.
    pub(crate) fn joined(id: &str, combine: Combine, rules: Vec<Rule>) -> Rule {
        Rule {
            id: id.into(),
            combine: Some(combine),
            score: None,
            score_attribute: None,
            role: None,
            conditions: rules.into_iter().map(Condition::Rule).collect(),
        }
    }

    /// The score as a number; `None` if there is none or it is not valid.
    pub fn score_value(&self) -> Option<i32> {
        self.score.as_deref().and_then(parse_score)
    }

    /// Evaluates the rule, lowering `next` to the next time its result changes.
    pub fn evaluate(&self, input: &RuleInput<'_>, next: &mut NextChange) -> bool {
        let Some(combine) = self.combine else { return false };
        if self.conditions.is_empty() {
            return true;
        }
        for condition in &self.conditions {
            match (condition.evaluate(input, next), combine) {
                (true, Combine::Or) => return true,
                (false, Combine::And) => return false,
                _ => {}
            }
        }
        combine == Combine::And
    }

    /// Whether any condition looks at a node attribute.
    pub fn uses_node_attributes(&self) -> bool {
        self.conditions.iter().any(|c| match c {
            Condition::Rule(rule) => rule.uses_node_attributes(),
            Condition::Attribute { .. } => true,
            _ => false,
        })
    }
}

impl Condition {
    fn read(reader: &Reader<'_>, node: Node<'_>) -> Condition {
        if node.name() == "rule" {
            return Condition::Rule(Rule::read(reader, node));
        }
        read_condition(reader, node).unwrap_or_else(|why| {
            let id = node.attr("id").unwrap_or(node.name());
            reader.error(format!("Expression '{id}' is never true: {why}"));
            Condition::Invalid
        })
    }

    fn evaluate(&self, input: &RuleInput<'_>, next: &mut NextChange) -> bool {
        let matches = |want: &Option<Str>, is: Option<&str>| {
            want.as_deref().is_none_or(|want| is == Some(want))
        };
        match self {
            Condition::Rule(rule) => rule.evaluate(input, next),
            Condition::Attribute { attribute, op, kind, value, source } => {
                compare_attribute(input, attribute, *op, *kind, value.as_deref(), *source)
            }
            Condition::InRange(start, end) => in_range(input.now, *start, *end, next),
            Condition::After(start) => input.now.is_some_and(|now| {
                if now.seconds > start.seconds {
                    return true;
                }
                sooner(next, start.seconds + 1);
                false
            }),
            Condition::Before(end) => input.now.is_some_and(|now| {
                if now.seconds < end.seconds {
                    sooner(next, end.seconds);
                    return true;
                }
                false
            }),
            Condition::DateSpec(bounds) => {
                input.now.is_some_and(|now| bounds.iter().all(|b| side(now, *b).is_eq()))
            }
            Condition::Resource(class, provider, agent) => {
                matches(class, input.agent.0)
                    && matches(provider, input.agent.1)
                    && matches(agent, input.agent.2)
            }
            Condition::Operation(name, interval) => input
                .op
                .is_some_and(|(op, ms)| op == &**name && interval.is_none_or(|want| want == ms)),
            Condition::Invalid => false,
        }
    }
}

/// Why a condition never holds.
type Invalid = String;

fn read_condition(reader: &Reader<'_>, node: Node<'_>) -> Result<Condition, Invalid> {
    let owned = |name: &str| node.attr(name).map(Str::from);
    if node.attr("id").is_none_or(str::is_empty) {
        return Err("'id' is missing".to_owned());
    }
    match node.name() {
        "expression" => read_attribute(node),
        "date_expression" => read_date(reader, node),
        "rsc_expression" => {
            Ok(Condition::Resource(owned("class"), owned("provider"), owned("type")))
        }
        "op_expression" => {
            let name = needed(node, "name")?;
            let interval = node.attr("interval").map(|i| parse_interval_ms(Some(i)));
            Ok(Condition::Operation(name.into(), interval))
        }
        other => Err(format!("unknown element <{other}>")),
    }
}

fn needed<'a>(node: Node<'a>, name: &str) -> Result<&'a str, Invalid> {
    node.attr(name).ok_or_else(|| format!("'{name}' is missing"))
}

fn unknown(name: &str, value: &str) -> Invalid {
    format!("{name}='{value}' is not valid")
}

fn read_attribute(node: Node<'_>) -> Result<Condition, Invalid> {
    let lower = |name: &str| node.attr(name).map(str::to_ascii_lowercase);
    let op = match needed(node, "operation")?.to_ascii_lowercase().as_str() {
        "defined" => Comparison::Defined,
        "not_defined" => Comparison::NotDefined,
        "eq" => Comparison::Eq,
        "ne" => Comparison::Ne,
        "lt" => Comparison::Lt,
        "lte" => Comparison::Lte,
        "gt" => Comparison::Gt,
        "gte" => Comparison::Gte,
        other => return Err(unknown("operation", other)),
    };
    let kind = match lower("type").as_deref() {
        None => None,
        Some("string") => Some(ValueKind::String),
        Some("integer") => Some(ValueKind::Integer),
        Some("number") => Some(ValueKind::Number),
        Some("version") => Some(ValueKind::Version),
        Some(other) => return Err(unknown("type", other)),
    };
    let source = match lower("value-source").as_deref() {
        None | Some("literal") => ValueSource::Literal,
        Some("param") => ValueSource::Param,
        Some("meta") => ValueSource::Meta,
        Some(other) => return Err(unknown("value-source", other)),
    };
    let value = node.attr("value").map(Str::from);
    let needs_value = !matches!(op, Comparison::Defined | Comparison::NotDefined);
    if needs_value {
        needed(node, "value")?;
    } else if value.is_some() {
        return Err("its operation takes no value".to_owned());
    }
    let attribute = needed(node, "attribute")?.into();
    Ok(Condition::Attribute { attribute, op, kind, value, source })
}

fn read_date(reader: &Reader<'_>, node: Node<'_>) -> Result<Condition, Invalid> {
    let time = |name: &str| match node.attr(name) {
        None => Ok(None),
        Some(text) => {
            let time = Time::parse(text, reader.now);
            time.map(Some).ok_or_else(|| format!("{name}='{text}' is not a date"))
        }
    };
    let bound = |name: &str| time(name)?.ok_or_else(|| format!("'{name}' is missing"));
    let op = node.attr("operation").unwrap_or("in_range").to_ascii_lowercase();
    match op.as_str() {
        "in_range" => {
            let (start, mut end) = (time("start")?, time("end")?);
            if start.is_none() && end.is_none() {
                return Err("'start' or 'end' is required".to_owned());
            }
            if let (None, Some(duration)) = (end, node.child("duration")) {
                let later = start.and_then(|start| add_duration(start, duration));
                end = Some(later.ok_or("its duration is not valid")?);
            }
            Ok(Condition::InRange(start, end))
        }
        "date_spec" => {
            let spec = node.child("date_spec").and_then(read_date_spec);
            Ok(Condition::DateSpec(spec.ok_or("its date_spec is not valid")?))
        }
        "gt" => Ok(Condition::After(bound("start")?)),
        "lt" => Ok(Condition::Before(bound("end")?)),
        other => Err(unknown("operation", other)),
    }
}

fn add_duration(start: Time, duration: Node<'_>) -> Option<Time> {
    duration.attr("id")?;
    let duration = IsoDuration::of_element(duration)?;
    let months = duration.months.clamp(-100_000, 100_000);
    Some(start.plus_duration(IsoDuration { months, ..duration }, 1))
}

/// Fields of a date with the bounds of each.
type DateSpec = Vec<(DateField, Option<i64>, Option<i64>)>;

fn read_date_spec(node: Node<'_>) -> Option<DateSpec> {
    const FIELDS: [(&str, DateField); 10] = [
        ("years", DateField::Year),
        ("months", DateField::Month),
        ("monthdays", DateField::Monthday),
        ("hours", DateField::Hour),
        ("minutes", DateField::Minute),
        ("seconds", DateField::Second),
        ("yeardays", DateField::Yearday),
        ("weekyears", DateField::Weekyear),
        ("weeks", DateField::Week),
        ("weekdays", DateField::Weekday),
    ];
    node.attr("id")?;
    let mut bounds = Vec::new();
    for (name, field) in FIELDS {
        if let Some(text) = node.attr(name) {
            let (low, high) = parse_bounds(text)?;
            bounds.push((field, low, high));
        }
    }
    Some(bounds)
}

fn parse_bounds(text: &str) -> Option<(Option<i64>, Option<i64>)> {
    let exact = |t: &str| match t {
        "" => Some(None),
        _ => scan_prefix(t).filter(|(_, rest)| rest.is_empty()).map(|(n, _)| Some(n)),
    };
    match text.split_once('-') {
        Some(("", "")) => None,
        Some((low, high)) => Some((exact(low)?, exact(high)?)),
        None => exact(text)?.map(|n| (Some(n), Some(n))),
    }
}

/// Compares `now` with the `<date_spec>` `node` by the first out-of-range field; `None` if the spec is
/// invalid.
pub fn compare_date_spec(node: Node<'_>, now: Time) -> Option<Ordering> {
    let bounds = read_date_spec(node)?;
    Some(bounds.into_iter().map(|b| side(now, b)).find(|s| s.is_ne()).unwrap_or(Ordering::Equal))
}

fn side(now: Time, (field, low, high): (DateField, Option<i64>, Option<i64>)) -> Ordering {
    let f = now.fields();
    let value = match field {
        DateField::Year => f.year,
        DateField::Month => i64::from(f.month),
        DateField::Monthday => i64::from(f.day),
        DateField::Hour => i64::from(f.hour),
        DateField::Minute => i64::from(f.minute),
        DateField::Second => i64::from(f.second),
        DateField::Yearday => i64::from(f.year_day),
        DateField::Weekyear => f.week_year,
        DateField::Week => i64::from(f.week),
        DateField::Weekday => i64::from(f.week_day),
    };
    if low.is_some_and(|l| value < l) {
        Ordering::Less
    } else if high.is_some_and(|h| value > h) {
        Ordering::Greater
    } else {
        Ordering::Equal
    }
}

fn in_range(
    now: Option<Time>,
    start: Option<Time>,
    end: Option<Time>,
    next: &mut NextChange,
) -> bool {
    let Some(now) = now else { return false };
    if let Some(start) = start.filter(|s| now.seconds < s.seconds) {
        sooner(next, start.seconds);
        return false;
    }
    if let Some(end) = end {
        if now.seconds > end.seconds {
            return false;
        }
        sooner(next, end.seconds + 1);
    }
    true
}

fn compare_attribute(
    input: &RuleInput<'_>,
    attribute: &str,
    op: Comparison,
    kind: Option<ValueKind>,
    value: Option<&str>,
    source: ValueSource,
) -> bool {
    use std::cmp::Ordering::{Equal, Greater, Less};
    let expanded = input.submatches.map(|s| s.expand(attribute));
    let name = expanded.as_deref().unwrap_or(attribute);
    let actual = input.node_attrs.and_then(|a| a.get(name));
    let reference = value.and_then(|v| match source {
        ValueSource::Literal => Some(v),
        ValueSource::Param => input.params.and_then(|p| p.get(v)),
        ValueSource::Meta => input.meta.and_then(|m| m.get(v)),
    });
    let relational =
        matches!(op, Comparison::Lt | Comparison::Lte | Comparison::Gt | Comparison::Gte);
    let kind = kind.unwrap_or_else(|| {
        let dotted = |v: Option<&str>| v.is_some_and(|v| v.contains('.'));
        if !relational {
            ValueKind::String
        } else if dotted(actual) || dotted(reference) {
            ValueKind::Number
        } else {
            ValueKind::Integer
        }
    });
    let order = match (actual, reference) {
        (None, None) => Equal,
        (Some(_), None) => Greater,
        (None, Some(_)) => Less,
        (Some(a), Some(b)) => compare_values(a, b, kind),
    };
    match op {
        Comparison::Defined => actual.is_some(),
        Comparison::NotDefined => actual.is_none(),
        Comparison::Eq => order == Equal,
        Comparison::Ne => order != Equal,
        _ if actual.is_none() || reference.is_none() => false,
        Comparison::Lt => order == Less,
        Comparison::Lte => order != Greater,
        Comparison::Gt => order == Greater,
        Comparison::Gte => order != Less,
    }
}

fn compare_values(a: &str, b: &str, kind: ValueKind) -> std::cmp::Ordering {
    let as_text = || a.to_ascii_lowercase().cmp(&b.to_ascii_lowercase());
    match kind {
        ValueKind::String => as_text(),
        ValueKind::Integer => match (scan_int(a), scan_int(b)) {
            (Some(a), Some(b)) => a.cmp(&b),
            _ => as_text(),
        },
        ValueKind::Number => match (scan_float(a), scan_float(b)) {
            (Some(a), Some(b)) => a.partial_cmp(&b).unwrap_or(std::cmp::Ordering::Equal),
            _ => as_text(),
        },
        ValueKind::Version => compare_versions(a, b),
    }
}

/// The decimal number that a text begins with.
fn scan_float(text: &str) -> Option<f64> {
    let text = text.trim_start();
    let end = text
        .char_indices()
        .take_while(|(i, c)| {
            c.is_ascii_digit()
                || matches!(c, '.' | 'e' | 'E')
                || (matches!(c, '+' | '-') && {
                    *i == 0 || matches!(text.as_bytes()[i - 1], b'e' | b'E')
                })
        })
        .last()
        .map(|(i, _)| i + 1)?;
    // Find the longest prefix that parses, e.g. "1" in "1e".
    (1..=end).rev().find_map(|n| text.get(..n)?.parse().ok())
}

//! Describes a rule, with the present values of what it compares.

use cib_model::{
    Combine, Comparison, Condition, DateField, HIDDEN, Rule, Submatches, Time, ValueSource,
    is_secret_name,
};

use crate::base::{NodeIx, RscIx};
use crate::ordering::Ordered;
use crate::status::Where;

/// What a rule was evaluated for.
pub(super) struct Evaluation<'a> {
    pub(super) plan: &'a Ordered,
    pub(super) rsc: RscIx,
    /// `None` for the rule of a meta-attribute, which does not depend on the node.
    pub(super) node: Option<NodeIx>,
    pub(super) submatches: Option<&'a Submatches>,
}

impl Evaluation<'_> {
    /// For example: `rule 'pingd lt 1' applies here (pingd is 0)`.
    pub(super) fn describe(&self, rule: &Rule, outcome: &str) -> String {
        let mut values = Vec::new();
        let expression = self.expression(rule, &mut values);

        if let (Some(name), Some(node)) = (&rule.score_attribute, self.node) {
            let name = self.expand(name);
            let target = self.plan[self.rsc].meta.get("container-attribute-target");
            let value = shown(&name, self.plan.node_attr(node, &name, target, Where::Current));
            values.push(format!("its score is {name}, which is {value}"));
        }

        let mut distinct: Vec<String> = Vec::new();
        for value in values {
            if !distinct.contains(&value) {
                distinct.push(value);
            }
        }
        match distinct.is_empty() {
            true => format!("rule '{expression}' {outcome}"),
            false => format!("rule '{expression}' {outcome} ({})", distinct.join("; ")),
        }
    }

    fn expand(&self, name: &str) -> String {
        self.submatches.map_or_else(|| name.to_owned(), |found| found.expand(name))
    }

    /// The rule in the notation of `--rule`. Adds a statement about each of its inputs to `values`.
    fn expression(&self, rule: &Rule, values: &mut Vec<String>) -> String {
        let joint = if rule.combine == Some(Combine::Or) { " or " } else { " and " };
        let is_alone = rule.conditions.len() == 1;

        let mut parts = Vec::new();
        for condition in &rule.conditions {
            let text = self.condition(condition, values);
            let is_nested = matches!(condition, Condition::Rule(rule) if rule.conditions.len() > 1);
            parts.push(if is_nested && !is_alone { format!("( {text} )") } else { text });
        }
        parts.join(joint)
    }

    fn condition(&self, condition: &Condition, values: &mut Vec<String>) -> String {
        let mut dated = |text: String| {
            values.push(format!("it is now {}", self.plan.config.now.text()));
            text
        };
        let bound = |time: &Option<Time>| time.map(Time::text).unwrap_or_default();

        match condition {
            Condition::After(start) => dated(format!("date gt {}", start.text())),
            Condition::Before(end) => dated(format!("date lt {}", end.text())),
            Condition::InRange(start, end) => {
                dated(format!("date in_range {} to {}", bound(start), bound(end)))
            }
            Condition::DateSpec(fields) => {
                let fields: Vec<String> = fields.iter().map(date_field).collect();
                dated(format!("date-spec {}", fields.join(" ")))
            }
            Condition::Rule(rule) => self.expression(rule, values),
            Condition::Attribute { attribute, op, value, source, .. } => {
                let name = self.expand(attribute);
                // The line begins with the node's name.
                if let Some(node) = self.node.filter(|_| name != "#uname") {
                    values.push(format!("{name} is {}", attribute_value(self.plan, node, &name)));
                }
                let Some(value) = value else { return format!("{} {name}", operator(*op)) };

                values.extend(self.referenced(value, *source));
                format!("{name} {} {}", operator(*op), shown(&name, Some(value)))
            }
            Condition::Resource(class, provider, agent) => {
                let parts = [class, provider, agent].map(|part| part.as_deref().unwrap_or(""));
                format!("resource {}", parts.join(":"))
            }
            Condition::Operation(name, _) => format!("op {name}"),
            Condition::Invalid => "an invalid expression".to_owned(),
        }
    }

    /// The parameter or meta-attribute with which an attribute is compared.
    fn referenced(&self, name: &str, source: ValueSource) -> Option<String> {
        let rsc = &self.plan[self.rsc];
        let (kind, value) = match source {
            ValueSource::Literal => return None,
            ValueSource::Meta => ("meta-attribute", rsc.meta.get(name)),
            ValueSource::Param => {
                let for_node = rsc.params.iter().find(|(node, _)| *node == self.node);
                let params = for_node.or(rsc.params.first());
                ("parameter", params.and_then(|(_, params)| params.get(name)))
            }
        };
        Some(format!("the {kind} {name} is {}", shown(name, value)))
    }
}

/// The value of a node attribute, for a sentence.
pub(super) fn attribute_value<'a>(plan: &'a Ordered, node: NodeIx, name: &str) -> &'a str {
    shown(name, plan[node].attrs.get(name))
}

fn shown<'a>(name: &str, value: Option<&'a str>) -> &'a str {
    match value {
        None => "undefined",
        Some(_) if is_secret_name(name) => HIDDEN,
        Some("") => "empty",
        Some(value) => value,
    }
}

fn operator(comparison: Comparison) -> &'static str {
    match comparison {
        Comparison::Defined => "defined",
        Comparison::NotDefined => "not_defined",
        Comparison::Eq => "eq",
        Comparison::Ne => "ne",
        Comparison::Lt => "lt",
        Comparison::Lte => "lte",
        Comparison::Gt => "gt",
        Comparison::Gte => "gte",
    }
}

fn date_field(&(field, low, high): &(DateField, Option<i64>, Option<i64>)) -> String {
    let name = match field {
        DateField::Year => "years",
        DateField::Month => "months",
        DateField::Monthday => "monthdays",
        DateField::Hour => "hours",
        DateField::Minute => "minutes",
        DateField::Second => "seconds",
        DateField::Yearday => "yeardays",
        DateField::Weekyear => "weekyears",
        DateField::Week => "weeks",
        DateField::Weekday => "weekdays",
    };
    let text = |bound: Option<i64>| bound.map(|number| number.to_string()).unwrap_or_default();
    match low == high {
        true => format!("{name}={}", text(low)),
        false => format!("{name}={}-{}", text(low), text(high)),
    }
}

//! `systole constraint`: location, order and colocation constraints.

use std::collections::BTreeMap;
use std::convert::Infallible;

use admin_ops::ErrorKind;
use admin_ops::configure::constraint::{self, NewConstraint};
use admin_ops::configure::resource::find_constrained;
use admin_ops::configure::resource::words::infinity;
use admin_ops::configure::{object, relations};
use admin_ops::shared::edit::{self, each, free_id};
use admin_ops::syntax::text;
use cib_xml::Style;
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;

use crate::print_list;
use crate::session::Session;

#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Preference {
    /// Prefer these nodes
    Prefers,
    /// Avoid these nodes
    Avoids,
}

#[derive(Args)]
pub(crate) struct IdOption {
    /// The constraint's id (default: derived from the resource names)
    #[arg(long, value_parser = parse_id)]
    id: Option<String>,
}

fn parse_id(text: &str) -> Result<String, &'static str> {
    let starts_well = text.starts_with(|c: char| c.is_alphabetic() || c == '_');
    match starts_well && edit::xml_id(text) == text {
        true => Ok(text.to_owned()),
        false => {
            Err("an id starts with a letter or '_', followed by letters, digits, '-', '_' or '.'")
        }
    }
}

/// The schema's spelling of a role or a kind of order. Other words are left for the schema to refuse.
fn parse_keyword(text: &str) -> Result<String, Infallible> {
    let roles = ["Started", "Stopped", "Promoted", "Unpromoted", "Master", "Slave"];
    let mut known = roles.into_iter().chain(["Mandatory", "Optional", "Serialize"]);
    Ok(known.find(|word| word.eq_ignore_ascii_case(text)).unwrap_or(text).to_owned())
}

fn parse_score(text: &str) -> Result<String, Infallible> {
    Ok(infinity(text).unwrap_or(text).to_owned())
}

#[derive(Args)]
pub(crate) struct Order {
    /// The resource to act on first
    #[arg(required_unless_present = "set")]
    first: Option<String>,
    /// The resource to act on afterwards
    #[arg(required_unless_present = "set")]
    then: Option<String>,
    /// The second resource in the form `FIRST then SECOND`
    #[arg(hide = true)]
    last: Option<String>,
    /// A resource set with options, instead of a single resource: --set 'a b sequential=false' --set c
    #[arg(long, value_name = "WORDS", conflicts_with = "first")]
    set: Vec<String>,
    /// Action of the first resource: start, stop, promote or demote
    #[arg(long, default_value = "start", conflicts_with = "set")]
    first_action: String,
    /// Action of the second resource (default: the same; start or stop if it is not promotable)
    #[arg(long, conflicts_with = "set")]
    then_action: Option<String>,
    /// Mandatory, Optional or Serialize
    #[arg(long, default_value = "Mandatory", value_parser = parse_keyword)]
    kind: String,
    /// Apply the reverse order when stopping
    #[arg(long, default_value_t = true, action = clap::ArgAction::Set)]
    symmetrical: bool,
    #[command(flatten)]
    naming: IdOption,
}

#[derive(Args)]
pub(crate) struct Colocation {
    /// The dependent resource
    #[arg(required_unless_present = "set")]
    rsc: Option<String>,
    /// The resource to place it with
    #[arg(required_unless_present = "set")]
    with_rsc: Option<String>,
    /// The other resource in the form `RSC with OTHER`
    #[arg(hide = true)]
    last: Option<String>,
    /// A resource set with options, instead of a single resource: --set 'a b sequential=false' --set c
    #[arg(long, value_name = "WORDS", conflicts_with = "rsc")]
    set: Vec<String>,
    /// Score: a number, INFINITY or -INFINITY
    #[arg(long, default_value = "INFINITY", allow_hyphen_values = true, value_parser = parse_score)]
    score: String,
    /// Role of the dependent resource: Started, Promoted or Unpromoted
    #[arg(long, conflicts_with = "set", value_parser = parse_keyword)]
    role: Option<String>,
    /// Role of the other resource
    #[arg(long, conflicts_with = "set", value_parser = parse_keyword)]
    with_role: Option<String>,
    #[command(flatten)]
    naming: IdOption,
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Make a resource prefer or avoid nodes: `location R prefers NODE=SCORE …`
    Location {
        /// The resource
        rsc: String,
        /// Whether the resource prefers or avoids the nodes
        #[arg(required_unless_present = "rule")]
        preference: Option<Preference>,
        /// NODE or NODE=SCORE (default score: INFINITY)
        #[arg(required_unless_present = "rule")]
        nodes: Vec<String>,
        /// Select nodes by a rule, such as 'score=-INFINITY pingd lt 1 or not_defined pingd' (default score:
        /// INFINITY)
        #[arg(long, conflicts_with = "preference")]
        rule: Option<String>,
        #[command(flatten)]
        naming: IdOption,
    },
    /// Make a resource depend on a ticket
    Ticket {
        /// The ticket
        ticket: String,
        /// The resource
        rsc: String,
        /// Only in this role: Started, Promoted or Unpromoted
        #[arg(long, value_parser = parse_keyword)]
        role: Option<String>,
        /// Action on loss of the ticket: stop, demote, fence or freeze
        #[arg(long)]
        loss_policy: Option<String>,
        #[command(flatten)]
        naming: IdOption,
    },
    /// Set the order of actions: `order A then B`
    Order(Order),
    /// Keep resources together, or apart: `colocation A with B`
    Colocation(Colocation),
    /// List all constraints, or only those on a resource and its parents
    List {
        /// The resource
        rsc: Option<String>,
    },
    /// Delete constraints
    Delete {
        /// Constraint ids
        #[arg(required = true)]
        ids: Vec<String>,
    },
}

pub(crate) fn run(session: &mut Session, verb: Verb) -> anyhow::Result<()> {
    match verb {
        Verb::Location { rsc, rule: Some(rule), naming, .. } => session.change_as(&|cib| {
            find_constrained(cib, &rsc)?;
            let id = naming.id.clone();
            let id = id.unwrap_or_else(|| free_id(cib, &format!("location-{rsc}-rule")));
            let rule = text::words_of(&rule)?;
            let mut words = vec![id, rsc.clone(), "rule".to_owned()];
            // A rule without a score has no effect.
            let is_score =
                |word: &String| word.starts_with("score=") || word.starts_with("score-attribute=");
            let has_score = rule.iter().any(is_score);
            words.extend((!has_score).then(|| "score=INFINITY".to_owned()));
            words.extend(rule);
            object::create(cib, "location", &words)
        }),
        Verb::Location { nodes, naming: IdOption { id: Some(_) }, .. } if nodes.len() > 1 => {
            let reason =
                "--id names one constraint, but each node gets its own: use one command per node";
            Err(ErrorKind::Usage.error(reason))
        }
        Verb::Location { rsc, preference, nodes, naming, .. } => session.change_as(&|cib| {
            let preference = preference.unwrap_or(Preference::Prefers);
            each(cib, &nodes, |cib, text| {
                constraint::create_or_change(
                    cib,
                    &location(&rsc, preference, text)?,
                    naming.id.as_deref(),
                )
            })
        }),
        Verb::Order(Order {
            first: Some(first),
            then: Some(then),
            last,
            first_action,
            then_action,
            kind: strength,
            symmetrical,
            naming,
            ..
        }) => {
            let then = second_resource(then, last, "then")?;
            let new = NewConstraint::Order {
                first,
                then,
                first_action,
                then_action,
                strength,
                symmetrical,
            };
            session.change_as(&|cib| constraint::create_or_change(cib, &new, naming.id.as_deref()))
        }
        Verb::Order(Order { set, kind, symmetrical, naming, .. }) => {
            let mut options = vec![format!("kind={kind}")];
            // The default does not apply to this kind, which has no reverse order.
            if kind != "Serialize" {
                options.push(format!("symmetrical={symmetrical}"));
            }
            of_sets(session, "order", &naming, &options, &set)
        }
        Verb::Colocation(Colocation {
            rsc: Some(resource),
            with_rsc: Some(with),
            last,
            score,
            role,
            with_role,
            naming,
            ..
        }) => {
            let with = second_resource(with, last, "with")?;
            let new = NewConstraint::Colocation { resource, with, score, role, with_role };
            session.change_as(&|cib| constraint::create_or_change(cib, &new, naming.id.as_deref()))
        }
        Verb::Colocation(Colocation { set, score, naming, .. }) => {
            of_sets(session, "colocation", &naming, &[format!("score={score}")], &set)
        }
        Verb::Ticket { ticket, rsc, role, loss_policy, naming } => session.change_as(&|cib| {
            find_constrained(cib, &rsc)?;
            let key =
                [("ticket", Some(&*ticket)), ("rsc", Some(&*rsc)), ("rsc-role", role.as_deref())];
            let default = || constraint::default_id(cib, &format!("ticket-{ticket}-{rsc}"), &key);
            let mut words =
                vec![naming.id.clone().unwrap_or_else(default), ticket.clone(), rsc.clone()];
            words.extend(role.as_ref().map(|role| format!("rsc-role={role}")));
            words.extend(loss_policy.as_ref().map(|policy| format!("loss-policy={policy}")));
            object::create(cib, "ticket", &words)
        }),
        Verb::List { rsc } => list(session, rsc.as_deref()),
        Verb::Delete { ids } => {
            session.change_as(&|cib| each(cib, &ids, |cib, id| constraint::delete(cib, id)))
        }
    }
}

/// The second resource of a constraint, which may follow a keyword as in `systole config`.
fn second_resource(word: String, last: Option<String>, keyword: &str) -> anyhow::Result<String> {
    match last {
        None => Ok(word),
        Some(last) if word == keyword => Ok(last),
        Some(_) => Err(ErrorKind::Usage.error(format!(
            "expected '{keyword}' between the two resources, not '{word}'; for more resources, use --set"
        ))),
    }
}

/// Creates a constraint on sets of resources.
fn of_sets(
    session: &mut Session,
    kind: &str,
    naming: &IdOption,
    options: &[String],
    sets: &[String],
) -> anyhow::Result<()> {
    session.change_as(&|cib| {
        let mut words =
            vec![naming.id.clone().unwrap_or_else(|| free_id(cib, &format!("{kind}-set")))];
        words.extend_from_slice(options);
        for set in sets {
            words.push("set".to_owned());
            words.extend(text::words_of(set)?);
        }
        object::create(cib, kind, &words)
    })
}

fn location(rsc: &str, preference: Preference, text: &str) -> anyhow::Result<NewConstraint> {
    let (node, score) = text.split_once('=').unwrap_or((text, "INFINITY"));
    let score = infinity(score).unwrap_or(score);
    constraint::check_score(score)?;
    let score = match (preference, score.strip_prefix('-')) {
        (Preference::Prefers, _) => score.to_owned(),
        (Preference::Avoids, Some(positive)) => positive.to_owned(),
        (Preference::Avoids, None) => format!("-{}", score.trim_start_matches('+')),
    };
    Ok(NewConstraint::Location { resource: rsc.to_owned(), node: node.to_owned(), score })
}

#[derive(Serialize)]
struct Listed {
    #[serde(flatten)]
    entry: text::Object,
    xml: String,
}

fn list(session: &mut Session, rsc: Option<&str>) -> anyhow::Result<()> {
    let cib = session.cib()?;
    let on = rsc.map(|rsc| relations::of(&cib, rsc)).transpose()?;
    let mut found = object::list(&cib, &[]);
    found.retain(|object| {
        let is_on = on.as_ref().is_none_or(|on| on.constraints.contains(&object.text));
        text::is_constraint(&object.kind) && is_on
    });
    let section = cib_model::section(cib.root(), "constraints");
    let elements = section.into_iter().flat_map(|section| section.children());
    let by_id: BTreeMap<_, _> = elements.map(|element| (element.attr("id"), element)).collect();
    let with_xml = |entry: text::Object| {
        let xml = by_id.get(&entry.id.as_deref()).map(|element| element.to_xml(Style::Compact));
        Listed { entry, xml: xml.unwrap_or_default() }
    };
    let found: Vec<Listed> = found.into_iter().map(with_xml).collect();
    print_list(session.json, &found, |listed| listed.entry.text.clone());
    Ok(())
}

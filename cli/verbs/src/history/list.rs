//! `systole history list`.

use std::collections::BTreeSet;

use admin_base::dates::Date;
use admin_ops::records::history::{Context, effects, headline, is_among};
use admin_ops::syntax::diff::{begins_update, is_only_records, of_record};
use admin_ops::time;
use anyhow::{Context as _, bail};
use cib_xml::Doc;
use common_text::{shortened, single_line};
use crm_history::{Change, Entry, Outcome, Transition};

use crate::history::record::Record;
use crate::history::show::to_json;
use crate::print_json;

/// Default number of entries.
const LIMIT: usize = 50;
/// Maximum length of the description of a change.
const WIDTH: usize = 120;

#[derive(clap::Args, Default)]
pub(super) struct Args {
    /// Only entries since this time, or from the last 90s, 10m, 2h, 3d
    #[arg(long)]
    since: Option<String>,
    /// Number of most recent entries to show (default: 50)
    #[arg(long)]
    limit: Option<usize>,
    /// Only configuration changes, including those that procedures and resource agents have made
    #[arg(long, conflicts_with = "transitions")]
    changes: bool,
    /// Only transitions, including those that started and stopped nothing
    #[arg(long)]
    transitions: bool,
    /// Only changes made from this node, transitions with actions on it, and its outages
    #[arg(long)]
    node: Option<String>,
    /// Only changes that mention this resource, and transitions with actions on it
    #[arg(long)]
    resource: Option<String>,
}

pub(super) fn run(
    record: &Record,
    context: &Context,
    args: &Args,
    json: bool,
) -> anyhow::Result<()> {
    let since = args.since.as_deref().map(since_ms).transpose()?.unwrap_or(0);
    let limit = args.limit.unwrap_or(LIMIT);
    let ids = args.resource.as_deref().map(|id| context.with_members(id));
    let ids = ids.as_ref();
    let mut absences = BTreeSet::new();
    let mut found = record.matching(since, limit, |entry| {
        // The last entry for an outage has its complete timeline.
        let is_outdated =
            matches!(entry, Entry::Absence(a) if !absences.insert((a.node.clone(), a.since_ms)));
        let is_idle = matches!(entry, Entry::Transition(t) if effects(t, ids).is_empty());
        let is_hidden = match entry {
            _ if json => false,
            Entry::Change(change) if args.changes => {
                is_only_records(change) && !begins_update(change)
            }
            _ => (is_idle && !args.transitions) || !context.is_of_interest(entry),
        };
        !is_outdated && !is_hidden && args.matches_filter(entry, ids)
    })?;
    admin_ops::records::history::hide_progress(&mut found);
    context.complete_outages(&mut found);
    if json {
        print_json(&found.iter().map(|entry| to_json(entry, context)).collect::<Vec<_>>());
        return Ok(());
    }
    if found.is_empty() {
        outln!("No matching entries in this node's history.");
    }
    for group in context.grouped(found) {
        if let Some(incident) = group.incident {
            outln!("{}  incident {}: {}", time(incident.at_ms), incident.id, incident.summary);
        }
        let indent = if group.incident.is_some() { "  " } else { "" };
        for entry in &group.entries {
            outln!("{indent}{}", line(entry, context, ids));
        }
    }
    Ok(())
}

impl Args {
    fn matches_filter(&self, entry: &Entry, ids: Option<&BTreeSet<String>>) -> bool {
        let here = |node: &str| self.node.as_deref().is_none_or(|wanted| wanted == node);
        let with = |id: &str| is_among(id, ids);
        match entry {
            Entry::Change(change) => {
                !self.transitions
                    && here(&change.node)
                    && ids.is_none_or(|ids| Self::names_any(change, ids))
            }
            Entry::Transition(t) => {
                let any = self.node.is_none() && self.resource.is_none();
                let acted = || t.actions.iter().any(|a| here(&a.node) && with(&a.resource));
                !self.changes && (any || acted())
            }
            Entry::Absence(absence) => {
                let any = !self.changes && !self.transitions && self.resource.is_none();
                any && here(&absence.node)
            }
            Entry::Request(request) => {
                let is_here = here(&request.node) || request.nodes.iter().any(|node| here(node));
                let is_about = ids.is_none() || request.resources.iter().any(|id| with(id));
                !self.changes && !self.transitions && is_here && is_about
            }
            Entry::Gap { .. } => true,
        }
    }

    /// Whether a change contains one of these ids as a value or in a modified path.
    fn names_any(change: &Change, ids: &BTreeSet<String>) -> bool {
        let Some(patch) = change.patch.as_deref().and_then(|xml| Doc::parse(xml).ok()) else {
            return false;
        };
        let is = |(name, value): (&str, &str)| match name {
            "path" => value.split(['\'', '"']).any(|part| ids.contains(part)),
            _ => ids.contains(value),
        };
        patch.root().descendants().any(|element| element.attrs().any(is))
    }
}

/// Parses an absolute or relative time into milliseconds since the epoch.
fn since_ms(text: &str) -> anyhow::Result<u64> {
    let unit = match text.chars().last() {
        Some('s') => Some(1),
        Some('m') => Some(60),
        Some('h') => Some(3600),
        Some('d') => Some(86_400),
        _ => None,
    };
    let count = text.get(..text.len().saturating_sub(1)).and_then(|t| t.parse::<i64>().ok());
    let seconds = match (unit, count) {
        (Some(unit), Some(count)) => Date::now().epoch().saturating_sub(count.saturating_mul(unit)),
        _ => match Date::parse(text) {
            Some(date) => date.epoch(),
            None => bail!(
                "invalid time '{text}'; use 2026-11-21 14:00:00, or 10m for the last ten minutes"
            ),
        },
    };
    u64::try_from(seconds).context("the time is before 1970").map(|s| s.saturating_mul(1000))
}

fn line(entry: &Entry, context: &Context, ids: Option<&BTreeSet<String>>) -> String {
    match entry {
        Entry::Change(change) => {
            let who = match context.is_agent_state(change) {
                true => format!("resource agent state, from {}", change.node),
                false => who(change),
            };
            format!("{}  {:<10} {who}: {}", time(change.at_ms), change.id, what(change, context))
        }
        Entry::Transition(t) => {
            // The immediate trigger of a step in a recovery, such as a changed attribute, is not its cause.
            let trigger = match context.incident_of(entry) {
                Some(_) => String::new(),
                None => format!("trigger: {}; ", t.reason),
            };
            format!(
                "{}  {:<10} {} ({trigger}{})",
                time(t.at_ms),
                t.id,
                headline(t, ids, context.cib.as_ref()),
                ending(t)
            )
        }
        Entry::Absence(absence) => {
            format!("{}  {:<10} {}", time(absence.since_ms), "-", context.describe_outage(absence))
        }
        Entry::Request(request) => {
            format!("{}  {:<10} {}", time(request.at_ms), "-", single_line(&request.to_string()))
        }
        Entry::Gap { at_ms, lost } => {
            format!("{}  {:<10} {lost} events could not be recorded", time(*at_ms), "-")
        }
    }
}

/// How a transition ended, and when.
pub(super) fn ending(transition: &Transition) -> String {
    let how = match transition.outcome {
        Outcome::Complete => "completed in",
        Outcome::Stopped => "replanned after",
        Outcome::Terminated => "blocked after",
        Outcome::Lost => "DC lost after",
    };
    format!(
        "{how} {}",
        common_text::format::duration(transition.ended_ms.saturating_sub(transition.at_ms))
    )
}

/// The user, client and node that made a change.
pub(super) fn who(change: &Change) -> String {
    if change.user.is_empty() {
        return format!("synchronized from {}", change.node);
    }
    let command = if change.command.is_empty() { &change.operation } else { &change.command };
    format!("{} by {} {command} on {}", change.user, change.client, change.node)
}

fn what(change: &Change, context: &Context) -> String {
    let Some(lines) = of_record(change, context.cib.as_ref()) else {
        return "too large to be recorded".to_owned();
    };
    match (&lines[..], &change.schema) {
        ([], Some((_, to))) => format!("schema {to}"),
        ([], None) => "version change only".to_owned(),
        ([one], _) => shortened(one, WIDTH).into_owned(),
        ([first, rest @ ..], _) => format!("{} (and {} more)", shortened(first, WIDTH), rest.len()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_and_shown() {
        assert_eq!(since_ms("1970-01-02 00:00:00Z").unwrap(), 86_400_000);
        let now = u64::try_from(Date::now().epoch()).unwrap() * 1000;
        assert!(since_ms("2h").unwrap().abs_diff(now - 7_200_000) < 60_000);
        assert!(since_ms("yesterdayish").is_err());
        assert_eq!(time(86_400_999), "1970-01-02 00:00:00Z");
    }

    #[test]
    fn formats_entry_as_one_line() {
        let change = Change {
            id: "0.4".into(),
            user: "ann".into(),
            client: "systole".into(),
            command: "resource create".into(),
            node: "n1".into(),
            patch: Some(
                "<diff><change operation=\"delete\" path=\"/cib/configuration/resources/group[@id='a']\"/>\
                 <change operation=\"delete\" path=\"/cib/configuration/resources/group[@id='b']\"/></diff>"
                    .into(),
            ),
            ..Change::default()
        };
        assert_eq!(
            line(&Entry::Change(change), &Context::default(), None),
            "1970-01-01 00:00:00Z  0.4        ann by systole resource create on n1: - group a \
             (and 1 more)"
        );
    }
}

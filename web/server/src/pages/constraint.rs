//! Describes constraints in plain English.

use std::collections::BTreeSet;

use admin_ops::configure::constraint::resources;
use cib_model::Role;
use cib_xml::{Doc, Node};

/// Describes the constraints on any of these resources, one sentence each.
pub(super) fn on(cib: &Doc, ids: &BTreeSet<&str>) -> Vec<String> {
    let section = cib_model::section(cib.root(), "constraints");
    let all = section.into_iter().flat_map(|section| section.children());
    let concerns = |constraint: &Node<'_>| resources(*constraint).iter().any(|id| ids.contains(id));
    all.filter(concerns).map(words).collect()
}

/// The id and the description of each constraint.
pub(super) fn all(cib: &Doc) -> Vec<(String, String)> {
    let section = cib_model::section(cib.root(), "constraints");
    let all = section.into_iter().flat_map(|section| section.children());
    all.map(|one| (one.attr("id").unwrap_or_default().to_owned(), words(one))).collect()
}

pub(super) fn words(constraint: Node<'_>) -> String {
    let named = |name: &str| constraint.attr(name).unwrap_or("something");
    let score = constraint.attr("score").unwrap_or("INFINITY");
    let against = score.starts_with('-');
    let always = score.ends_with("INFINITY");
    let weight = if always { String::new() } else { format!(" (score {score})") };
    let in_role = |name: &str, role: &str| match constraint.attr(role).and_then(Role::parse) {
        Some(Role::Promoted) => format!("the promoted instance of {}", named(name)),
        Some(Role::Unpromoted) => format!("an unpromoted instance of {}", named(name)),
        _ => named(name).to_owned(),
    };
    match constraint.name() {
        "rsc_location" if constraint.attr("node").is_some() => {
            let how = match (against, always) {
                (false, true) => "runs whenever possible on",
                (false, false) => "prefers",
                (true, false) => "avoids",
                (true, true) => "never runs on",
            };
            let by_hand = constraint.attr("id").is_some_and(|id| id.starts_with("cli-"));
            let origin = if by_hand { ", because it was moved manually" } else { "" };
            format!("{} {how} {}{weight}{origin}", in_role("rsc", "role"), named("node"))
        }
        "rsc_colocation" if constraint.attr("rsc").is_some() => {
            let how = match (against, always) {
                (false, true) => "runs only on the same node as",
                (false, false) => "prefers to run together with",
                (true, false) => "prefers to run apart from",
                (true, true) => "never runs on the same node as",
            };
            format!(
                "{} {how} {}{weight}",
                in_role("rsc", "rsc-role"),
                in_role("with-rsc", "with-rsc-role")
            )
        }
        "rsc_order" if constraint.attr("first").is_some() => {
            let first = constraint.attr("first-action").unwrap_or("start");
            let then = constraint.attr("then-action").unwrap_or(first);
            let (first, then) = (event(named("first"), first), event(named("then"), then));
            match (constraint.attr("kind"), score) {
                (Some("Serialize"), _) => format!(
                    "{} and {} never start or stop at the same time",
                    named("first"),
                    named("then")
                ),
                (Some("Optional"), _) | (None, "0") => {
                    format!("{first} before {then}, if both are due")
                }
                _ => format!("{first} before {then}"),
            }
        }
        "rsc_ticket" => {
            format!("{} needs the ticket {}", in_role("rsc", "rsc-role"), named("ticket"))
        }
        kind => {
            let what = match kind {
                "rsc_location" => "is placed by rules",
                "rsc_colocation" if against => "run apart",
                "rsc_colocation" => "run together",
                "rsc_order" => "start in this order",
                _ => "are constrained",
            };
            let id = constraint.attr("id").unwrap_or_default();
            format!("{} {what} (see constraint {id})", resources(constraint).join(", "))
        }
    }
}

fn event(resource: &str, action: &str) -> String {
    match action {
        "promote" | "demote" => format!("{resource} is {action}d"),
        _ => format!("{resource} {action}s"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn describes_constraints_as_sentences() {
        let text = r#"<cib><configuration><constraints>
            <rsc_location id="cli-prefer-vip" rsc="vip" node="n1" score="INFINITY"/>
            <rsc_location id="l" rsc="vip" node="n2" score="-50"/>
            <rsc_colocation id="c" rsc="web" with-rsc="vip"/>
            <rsc_colocation id="d" rsc="db" with-rsc="vip" score="-INFINITY"/>
            <rsc_order id="o" first="vip" then="web"/>
            <rsc_colocation id="p" rsc="vip" with-rsc="pg" with-rsc-role="Master"/>
            <rsc_order id="q" first="pg" first-action="demote" then="vip" then-action="stop" kind="Optional"/>
            <rsc_order id="s"><resource_set id="s1"><resource_ref id="db"/><resource_ref id="web"/>
            </resource_set></rsc_order></constraints></configuration></cib>"#;
        let cib = Doc::parse(text).unwrap();
        assert_eq!(
            on(&cib, &BTreeSet::from(["vip"])),
            [
                "vip runs whenever possible on n1, because it was moved manually",
                "vip avoids n2 (score -50)",
                "web runs only on the same node as vip",
                "db never runs on the same node as vip",
                "vip starts before web starts",
                "vip runs only on the same node as the promoted instance of pg",
                "pg is demoted before vip stops, if both are due",
            ]
        );
        assert_eq!(
            on(&cib, &BTreeSet::from(["db"]))[1],
            "db, web start in this order (see constraint s)"
        );
    }
}

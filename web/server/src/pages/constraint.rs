//! Describes constraints in plain English.

use std::collections::BTreeSet;

use admin_ops::constraint::resources;
use cib_xml::{Doc, Node};

/// Describes the constraints on any of these resources, one sentence each.
pub(super) fn on(cib: &Doc, ids: &BTreeSet<&str>) -> Vec<String> {
    let section = cib_model::section(cib.root(), "constraints");
    let all = section.into_iter().flat_map(|section| section.children());
    let concerns = |constraint: &Node<'_>| resources(*constraint).iter().any(|id| ids.contains(id));
    all.filter(concerns).map(words).collect()
}

/// Describes all constraints, one sentence each.
pub(super) fn all(cib: &Doc) -> Vec<String> {
    let section = cib_model::section(cib.root(), "constraints");
    section.into_iter().flat_map(|section| section.children()).map(words).collect()
}

fn words(constraint: Node<'_>) -> String {
    let named = |name: &str| constraint.attr(name).unwrap_or("something");
    let score = constraint.attr("score").unwrap_or("INFINITY");
    let against = score.starts_with('-');
    let always = score.ends_with("INFINITY");
    let weight = if always { String::new() } else { format!(" (score {score})") };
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
            format!("{} {how} {}{weight}{origin}", named("rsc"), named("node"))
        }
        "rsc_colocation" if constraint.attr("rsc").is_some() => {
            let how = match (against, always) {
                (false, true) => "runs only on the same node as",
                (false, false) => "prefers to run together with",
                (true, false) => "prefers to run apart from",
                (true, true) => "never runs on the same node as",
            };
            format!("{} {how} {}{weight}", named("rsc"), named("with-rsc"))
        }
        "rsc_order" if constraint.attr("first").is_some() => {
            let first = constraint.attr("first-action").unwrap_or("start");
            let then = constraint.attr("then-action").unwrap_or(first);
            format!("{first} {} before {then} {}", named("first"), named("then"))
        }
        "rsc_ticket" => format!("{} needs the ticket {}", named("rsc"), named("ticket")),
        kind => {
            let what = match kind {
                "rsc_location" => "is placed by rules",
                "rsc_colocation" => "run together",
                "rsc_order" => "start in this order",
                _ => "are constrained",
            };
            let id = constraint.attr("id").unwrap_or_default();
            format!("{} {what} (see constraint {id})", resources(constraint).join(", "))
        }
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
                "start vip before start web",
            ]
        );
        assert_eq!(
            on(&cib, &BTreeSet::from(["db"]))[1],
            "db, web start in this order (see constraint s)"
        );
    }
}

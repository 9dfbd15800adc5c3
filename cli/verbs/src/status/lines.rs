//! The status as lines of text, each tagged with its subject.

use admin_ops::state::status::health::Headline;
use admin_ops::state::status::{
    Check, FenceState, Node, NodeFlag, Note, Resource, Status, Witness,
};
use common_text::format::approximate_duration;
use crm_fencer::Ready;

/// Two rows of a narrow terminal.
const HEADLINE_WIDTH: usize = 160;

/// The subject of a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Subject {
    /// A title, a blank line, or anything else that has no actions.
    Nothing,
    /// A problem that needs attention.
    Attention,
    Node(String),
    Resource(String),
    /// A failed operation.
    Failure {
        resource: String,
        node: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    pub(super) about: Subject,
    /// Whether the line reports a problem.
    pub(super) is_alarm: bool,
    pub(super) text: String,
}

impl Line {
    fn new(about: Subject, is_alarm: bool, text: String) -> Line {
        Line { about, is_alarm, text }
    }

    fn title(text: &str) -> [Line; 2] {
        [String::new(), text.to_owned()].map(|text| Line::new(Subject::Nothing, false, text))
    }
}

/// The human-readable status. The first line is the cluster summary.
pub(super) fn lines(shown: &Status) -> Vec<Line> {
    let quorum = if shown.quorate { "has quorum" } else { "NO QUORUM" };
    let dc = shown.dc.as_deref().unwrap_or("none");
    let cluster = format!("Cluster {}: {quorum}, DC {dc}", shown.cluster);
    let mut all = vec![Line::new(Subject::Nothing, !shown.quorate, cluster)];
    let attention = shown.health.headlines().into_iter().flat_map(|one| headline(&one));
    all.extend(attention.map(|text| Line::new(Subject::Attention, true, text)));

    if shown.nodes.is_empty() {
        all.extend(Line::title("Nodes"));
    }
    for group in shown.nodes.chunk_by(|one, next| one.site == next.site) {
        let place =
            group[0].site.as_ref().map(|site| format!(" in {}", common_text::single_line(site)));
        all.extend(Line::title(&format!("Nodes{}", place.unwrap_or_default())));
        all.extend(group.iter().map(node));
    }
    if shown.witness.is_some() && shown.nodes.last().is_some_and(|last| last.site.is_some()) {
        all.extend(Line::title("Witness"));
    }
    all.extend(shown.witness.iter().map(witness));

    all.extend(Line::title("Resources"));
    if shown.resources.is_empty() {
        let text = "  none; create one with 'systole resource create'";
        all.push(Line::new(Subject::Nothing, false, text.to_owned()));
    }
    shown.resources.iter().for_each(|r| resource(r, 1, shown.at_s, &mut all));
    if !shown.failures.is_empty() {
        all.extend(Line::title("Failures (clear them with 'systole resource cleanup')"));
        let mut reasons = std::collections::BTreeSet::new();
        for f in &shown.failures {
            let why = match f.reason.as_str() {
                "" => cib_model::exit_status_text(f.code),
                reason if reasons.insert((&f.operation, reason)) => reason,
                _ => "for the same reason",
            };
            let ago = f.at_s.map(|at_s| {
                format!(" {} ago", approximate_duration(shown.at_s.saturating_sub(at_s)))
            });
            let at = format!("{}{}", f.node, ago.unwrap_or_default());
            let code = if f.code < 0 { String::new() } else { format!("code {}, ", f.code) };
            let text = format!("  {} on {at}: {code}{why}", f.operation);
            // RESOURCE_ACTION_INTERVAL
            let about = f.operation.rsplitn(3, '_').nth(2).map(|resource| Subject::Failure {
                resource: resource.to_owned(),
                node: f.node.clone(),
            });
            all.push(Line::new(about.unwrap_or(Subject::Attention), true, text));
        }
    }
    if !shown.fencing.is_empty() {
        all.extend(Line::title("Fencing"));
        for f in &shown.fencing {
            let again = f.state == FenceState::Pending && f.reason.is_some();
            let state =
                if again { "retrying; the last attempt failed" } else { &f.state.to_string() };
            let why = f.reason.as_ref().map_or_else(String::new, |r| format!(": {r}"));
            let ago = f.at_s.map(|at_s| {
                format!(" ({} ago)", approximate_duration(shown.at_s.saturating_sub(at_s)))
            });
            let mut text =
                format!("  {} of {}: {state}{why}{}", f.action, f.target, ago.unwrap_or_default());

            // For a lost node, its health problem names the wait.
            let is_online =
                shown.nodes.iter().any(|node| node.name == f.target && node.is_online());
            if is_online && let Some(awaited) = &f.waits_for {
                text += &format!("; it waits for {awaited}");
            }
            all.push(Line::new(Subject::Node(f.target.clone()), f.reason.is_some(), text));
        }
    }
    all
}

/// One line for the problem, and one for each consequence.
fn headline(headline: &Headline) -> Vec<String> {
    let mut lines = by_sentences(&headline.text, "! ", "  ");
    for consequence in &headline.consequences {
        lines.extend(by_sentences(consequence, "  - as a result: ", "    "));
    }
    lines
}

/// Breaks a long text between its sentences only, so that each command can be copied.
fn by_sentences(text: &str, lead: &str, indent: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = String::new();
    for sentence in text.split_inclusive(". ") {
        if !line.is_empty() && line.len() + sentence.len() > HEADLINE_WIDTH {
            lines.push(std::mem::take(&mut line));
        }
        line += sentence;
    }
    lines.push(line);

    let prefixes = std::iter::once(lead).chain(std::iter::repeat(indent));
    prefixes.zip(lines).map(|(prefix, line)| format!("{prefix}{}", line.trim_end())).collect()
}

fn witness(witness: &Witness) -> Line {
    let at = witness.address.as_ref().map(|address| format!(", at {address}"));
    let text = format!("  {:<20} {}{}", "(witness)", witness.state(), at.unwrap_or_default());
    Line::new(Subject::Nothing, !witness.voting, text)
}

fn node(node: &Node) -> Line {
    let since = node.absence.as_ref().map_or_else(String::new, |a| format!(" ({})", a.since()));
    let is_unready = node.fence_ready == Some(Ready::No);
    let unready = if is_unready { ", cannot be fenced" } else { "" };
    let text = format!("  {:<20} {}{unready}{since}", node.name, node.state);
    let is_up = node.is_online() || node.state.0 == [NodeFlag::VotesOnly];
    let is_alarm = is_unready || !(is_up || node.state.has(NodeFlag::Hidden));
    Line::new(Subject::Node(node.name.clone()), is_alarm, text)
}

fn resource(resource: &Resource, depth: usize, now_s: i64, all: &mut Vec<Line>) {
    let name = format!("{}{}", "  ".repeat(depth), resource.id);
    let mut text = format!("{name:<24} {:<28} {}", resource.agent, resource.state);
    if !resource.nodes.is_empty() && resource.members.is_empty() {
        text.push_str(&format!(" on {}", resource.nodes.join(", ")));
    }
    if let Some(since_s) = resource.since_s {
        text.push_str(&format!(" ({})", approximate_duration(now_s.saturating_sub(since_s))));
    }
    text.extend(resource.address.as_ref().map(|address| format!(", {address}")));
    text.extend(resource.check.map(|check| format!(", {check}")));
    let degraded = resource.instances.as_ref().filter(|instances| instances.is_degraded());
    text.extend(degraded.map(ToString::to_string));
    for note in &resource.notes {
        text.push_str(&format!(" [{note}]"));
    }
    let is_wrong = |note: &Note| matches!(note, Note::Lost | Note::Failed | Note::Blocked);
    let about = Subject::Resource(resource.id.clone());
    let is_alarm = resource.check == Some(Check::Failing)
        || !resource.down().is_empty()
        || degraded.is_some()
        || resource.notes.iter().any(is_wrong);
    all.push(Line::new(about, is_alarm, text.trim_end().to_owned()));
    resource.members.iter().for_each(|member| self::resource(member, depth + 1, now_s, all));
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn shows_resource_uptime_and_failure_age() {
        let resource = json!({
            "id": "vip", "agent": "ocf:systole:vip", "state": "Started", "nodes": ["a"], "since_s": 2800,
            "notes": ["not managed"], "members": []
        });
        let failure = json!({
            "operation": "vip_monitor_10000", "node": "b", "code": 7, "reason": "", "at_s": 2740
        });
        let fence = json!({
            "target": "b", "action": "off", "state": "done", "reason": null, "given_up": false, "at_s": 9700
        });
        let status = json!({
            "cluster": "c", "dc": null, "quorate": true, "nodes": [], "resources": [resource],
            "failures": [failure], "fencing": [fence], "health": {"state": "ok", "summary": "", "problems": []}, "at_s": 10_000
        });
        let status: Status = serde_json::from_value(status).unwrap();
        let texts: Vec<String> = lines(&status).into_iter().map(|line| line.text).collect();
        for end in [
            "off of b: done (5 min ago)",
            "Started on a (2 h) [not managed]",
            "vip_monitor_10000 on b 2 h ago: code 7, Not running",
        ] {
            assert!(texts.iter().any(|text| text.ends_with(end)), "{end}: {texts:#?}");
        }
    }

    #[test]
    fn a_long_problem_has_several_lines() {
        let long = format!("Node b was lost{}.", ", and so on".repeat(12));
        let text = format!("{long} Repair its fence device. Then wait.");
        let consequences = vec!["web is not running.".to_owned(), "db is not running.".to_owned()];
        let expected = [
            &format!("! {long}"),
            "  Repair its fence device. Then wait.",
            "  - as a result: web is not running.",
            "  - as a result: db is not running.",
        ];
        assert_eq!(headline(&Headline { text, consequences }), expected);
    }

    #[test]
    fn the_witness_follows_the_nodes() {
        let status = json!({
            "cluster": "c", "dc": null, "quorate": true, "nodes": [], "resources": [], "failures": [],
            "fencing": [], "health": {"state": "ok", "summary": "", "problems": []}, "witness": {"address": "gamma:5403", "votes": 1, "voting": true}
        });
        let lines = lines(&serde_json::from_value(status).unwrap());
        assert_eq!(
            [&lines[2].text, &lines[3].text],
            ["Nodes", "  (witness)            voting, at gamma:5403"]
        );
    }
}

//! Node outages: when they began, the remaining grace period, and why the cluster stopped waiting.

pub mod schema;

use cib_model::RecordedNode;
use cib_xml::Doc;
use crm_api::Info;
use crm_api::faults::LEFT_FOR_DISK;
use crm_history::Absence;
use crm_procedures::Facts;
use serde::{Deserialize, Serialize};

use crate::time;

/// The known timeline of a node outage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Outage {
    #[serde(flatten)]
    pub timeline: Absence,
    /// Remaining grace period.
    #[serde(skip_serializing_if = "Option::is_none")]
    left_ms: Option<u64>,
    /// The fault of its state disk for which a node that is still absent has left.
    #[serde(skip)]
    pub disk_fault: Option<String>,
    /// The time zone in which it is described, as seconds ahead of UTC.
    #[serde(skip)]
    offset: i32,
}

/// The outages that have not ended.
pub(crate) fn present(facts: &Facts) -> Vec<Outage> {
    // A removed node never returns. Vote-only nodes are listed only in the membership.
    let nodes = facts.info.nodes.iter().map(|(_, name, _)| name);
    let voters = facts.membership.iter().flat_map(|ring| &ring.votes_only).map(|(_, name)| name);
    let known: Vec<&String> = nodes.chain(voters).collect();

    let open =
        facts.absences.iter().filter(|away| away.back_ms.is_none() && known.contains(&&away.node));
    let outages = open.map(|timeline| Outage::new(timeline.clone(), &facts.info, facts.now.offset));
    with_disk_faults(outages.collect(), &facts.cib)
}

/// Adds the causes that the members report for nodes that have left because of their disks.
pub fn with_disk_faults(mut outages: Vec<Outage>, cib: &Doc) -> Vec<Outage> {
    for away in outages.iter_mut().filter(|away| away.timeline.back_ms.is_none()) {
        let attribute = format!("{LEFT_FOR_DISK}{}", away.timeline.node);
        let mut values = RecordedNode::all(cib.root()).flat_map(RecordedNode::transient_values);
        away.disk_fault =
            values.find(|(name, _)| *name == attribute).map(|(_, cause)| cause.to_owned());
    }
    outages
}

impl Outage {
    pub fn new(timeline: Absence, info: &Info, offset: i32) -> Outage {
        let awaited = info.awaited.iter().find(|(node, _)| *node == timeline.node);
        let left_ms = awaited.filter(|_| timeline.back_ms.is_none()).map(|(_, left_ms)| *left_ms);
        Outage { timeline, left_ms, disk_fault: None, offset }
    }

    /// The remaining grace period, as a clause.
    pub fn grace_period_note(&self) -> Option<String> {
        let left_ms = self.left_ms?;
        Some(format!("grace period ends in {}.{} s", left_ms / 1000, left_ms % 1000 / 100))
    }

    /// Describes when the outage began and the events since.
    pub fn since(&self) -> String {
        let mut parts = vec![format!("since {}", time::text(self.timeline.since_ms, self.offset))];
        if let Some(cause) = &self.disk_fault {
            parts.push(format!("it left because {cause}"));
        } else if self.timeline.announced {
            parts.push("it was shut down".to_owned());
        }
        parts.extend(self.timeline.events());
        parts.extend(self.grace_period_note());
        parts.join("; ")
    }
}

#[cfg(test)]
mod tests {
    use crm_history::{DeclaredLost, Reason};

    use super::*;

    #[test]
    fn outage_reports_remaining_time_and_deciding_event() {
        let info = Info { awaited: vec![("n2".to_owned(), 2150)], ..Info::default() };
        let timeline = |node: &str| Absence {
            node: node.to_owned(),
            since_ms: 86_400_000,
            ..Absence::default()
        };
        let away = Outage::new(timeline("n2"), &info, 0);
        let since = format!("since {}", time::text(86_400_000, 0));
        assert_eq!(away.since(), format!("{since}; grace period ends in 2.1 s"));
        assert_eq!(serde_json::to_value(&away).unwrap()["left_ms"], 2150);

        let reason = Reason::TimeOver;
        let given_up = Some(DeclaredLost { at_ms: 86_403_650, by: "n1".to_owned(), reason });
        let away = Outage::new(Absence { given_up, ..timeline("n3") }, &info, 0);
        let told = "n1 declared it lost after 3.6 s, because it did not return in time";
        assert_eq!(away.since(), format!("{since}; {told}"));
        let json = serde_json::to_value(&away).unwrap();
        let described: schema::Absence = serde_json::from_value(json.clone()).unwrap();
        assert_eq!(serde_json::to_value(described).unwrap(), json);
        assert_eq!(
            (&json["node"], &json["given_up"]["reason"]),
            (&"n3".into(), &"time-over".into())
        );
    }
}

//! The records of starts, as release 0.6.0 stores and sends them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::evidence::{Definition, Failure, Finding, Record, Records, Trial};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Start {
    definition: Definition,
    at_ms: u64,
    failure: Option<String>,
}

/// By node and resource.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Starts(BTreeMap<String, BTreeMap<String, Start>>);

/// A success was recorded without a monitor's confirmation, so it shows no more than a start.
impl From<Starts> for Records {
    fn from(Starts(starts): Starts) -> Records {
        let record = |(resource, Start { definition, at_ms, failure })| {
            let finding = match failure {
                Some(reason) => Finding::Failed(Failure { trial: Trial::Start, reason }),
                None => Finding::Started,
            };
            (resource, Record { definition, at_ms, finding, is_on_probation: false })
        };
        starts
            .into_iter()
            .map(|(node, own)| (node, own.into_iter().map(record).collect()))
            .collect()
    }
}

/// Fallback for 0.6.0: its nodes and tools take each success for a proof, so they get only the confirmed ones.
impl From<&Records> for Starts {
    fn from(records: &Records) -> Starts {
        let mut starts: BTreeMap<String, BTreeMap<String, Start>> = BTreeMap::new();
        for (node, own) in records {
            for (resource, record) in own.iter().filter(|(_, one)| one.finding != Finding::Started)
            {
                let failure = record.failure().map(|failure| failure.reason.clone());
                let start = Start { definition: record.definition, at_ms: record.at_ms, failure };
                starts.entry(node.clone()).or_default().insert(resource.clone(), start);
            }
        }
        Starts(starts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_success_is_no_more_than_a_start() {
        let start = |failure: Option<&str>| Start {
            definition: Definition::of(&crate::tests::agent("x"), [].into_iter()),
            at_ms: 1,
            failure: failure.map(str::to_owned),
        };
        let own = [("web".to_owned(), start(None)), ("mail".to_owned(), start(Some("no disk")))];
        let records = Records::from(Starts([("beta".to_owned(), own.into())].into()));

        assert_eq!(records["beta"]["web"].finding, Finding::Started);
        assert_eq!(records["beta"]["mail"].failure().unwrap().reason, "no disk");
    }
}

//! What a node publishes about its servers, in transient node attributes that only exist if there is something to say.
//!
//! Every reader of the CIB sees them, so they have neither the contents of files nor their digests.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::server_check::Certificate;
use crm_readiness::paths::Port;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

/// With a server's id, the name of the attribute with its [`AnswerReport`].
pub const ANSWER_PREFIX: &str = "#answer-";
/// The same for its [`FilesReport`].
pub const FILES_PREFIX: &str = "#files-";

/// A change of more files is told by these, and by their number.
const PATHS_MAX: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct AnswerReport {
    pub state: Answering,
    /// The ports on which it has answered without an error, or has accepted a connection.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<u16>,
    /// The ports that other hosts could use, which each of its nodes must let in.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub listens: BTreeSet<Port>,
    /// Of those that it serves, the one that ends first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<Certificate>,
    /// Its program has been replaced on disk since its start.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_replaced: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Answering {
    #[default]
    NotChecked,
    /// It handles connections, but in a protocol that is not known.
    Accepts,
    /// It has never had anything but errors for the request that needs no setting, which may be its right answer.
    OnlyErrors,
    Answers,
    /// It answers with errors, unlike before, or unlike its check demands.
    Errs(String),
    Silent(String),
    /// It fails a check that was declared while it ran, which may as well be a mistake in that.
    NeverPassed(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FilesReport {
    /// The changes of evident files that this node lacks, by the node that has them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub lacks: BTreeMap<String, Paths>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub named: Option<NamedFault>,
    /// The named paths that no member has.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missing: Option<Paths>,
}

/// Why the named files of a node are not those of the others.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NamedFault {
    Unreadable(String),
    /// They were edited here, and the service has not been reloaded since.
    Edited(Paths),
    /// They were edited here, and differently on another node.
    Conflict {
        paths: Paths,
        with: String,
    },
    /// The service was reloaded with the edits, but these have failed a step on the way to the other nodes.
    NotCopied {
        paths: Paths,
        reason: String,
    },
    /// This node could not take over those of another one.
    Behind {
        of: String,
        reason: String,
    },
    /// Neither this node's nor those of another one are the newer ones.
    Unrelated {
        paths: Paths,
        to: String,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Paths {
    pub first: Vec<String>,
    pub count: usize,
}

impl Paths {
    /// `None` if there are none. A directory is left out if the list has something in it.
    pub fn of(all: impl IntoIterator<Item = impl AsRef<str>>) -> Option<Paths> {
        let all = Vec::from_iter(all.into_iter().map(|path| path.as_ref().to_owned()));
        let parents =
            BTreeSet::from_iter(all.iter().filter_map(|path| Some(path.rsplit_once('/')?.0)));
        let leaves = Vec::from_iter(all.iter().filter(|path| !parents.contains(path.as_str())));

        let first = leaves.iter().take(PATHS_MAX).map(|path| (*path).clone()).collect();
        (!leaves.is_empty()).then_some(Paths { first, count: leaves.len() })
    }

    /// `singular` or `plural`, whichever follows these paths in a sentence.
    pub fn verb<'a>(&self, singular: &'a str, plural: &'a str) -> &'a str {
        if self.count == 1 { singular } else { plural }
    }
}

impl std::fmt::Display for Paths {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut words = Vec::from_iter(
            self.first.iter().map(|path| common_text::single_line(path).to_string()),
        );
        if self.count > words.len() {
            words.push(format!("{} more", self.count - words.len()));
        }
        f.write_str(&common_text::format::listed(&words))
    }
}

pub(crate) fn encode(report: &impl Serialize) -> String {
    serde_json::to_string(report).expect("all keys are strings")
}

/// The server's id and the report in an attribute with this prefix.
pub fn decode<'a, T: DeserializeOwned>(
    prefix: &str,
    name: &'a str,
    value: &str,
) -> Option<(&'a str, T)> {
    Some((name.strip_prefix(prefix)?, serde_json::from_str(value).ok()?))
}

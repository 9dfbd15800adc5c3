//! What a server reports as not protected by replication. [`crate::stakes`] judges it.

use serde::{Deserialize, Serialize};

/// What one server has that replication does not protect. A standby reports only its slots and its files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Stakes {
    /// The log offset that the primary had reached when it was last examined. `None` before that, and for a standby.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub as_of: Option<u64>,
    /// The latest question that preceded the examination, by its time in milliseconds on the primary's own clock.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asked_ms: Option<i64>,
    /// The usable slots, except the physical ones that every member creates by itself.
    #[serde(skip_serializing_if = "Listed::is_empty")]
    pub slots: Listed<ConsumerSlot>,
    #[serde(skip_serializing_if = "Listed::is_empty")]
    pub exemptions: Listed<Exemption>,
    /// The unlogged tables that hold data.
    #[serde(skip_serializing_if = "Listed::is_empty")]
    pub unlogged: Listed<Table>,
}

/// The beginning of a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listed<T> {
    pub items: Vec<T>,
    pub has_more: bool,
}

impl<T> Default for Listed<T> {
    fn default() -> Self {
        Listed { items: Vec::new(), has_more: false }
    }
}

impl<T> Listed<T> {
    /// The first `limit` of `all`.
    pub fn first(limit: usize, all: impl IntoIterator<Item = T>) -> Listed<T> {
        let mut all = all.into_iter();
        let items = all.by_ref().take(limit).collect();
        Listed { items, has_more: all.next().is_some() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }
}

/// A replication slot of a consumer outside the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ConsumerSlot {
    pub name: String,
    pub is_physical: bool,
    /// The database of a logical slot.
    pub database: String,
    /// The server copies it to the standbys.
    pub fails_over: bool,
}

/// A setting with which commits are acknowledged before a standby has them. Names are quoted for SQL.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "of", rename_all = "kebab-case")]
pub enum Exemption {
    Subscription {
        name: String,
        database: String,
    },
    /// A default for the sessions of a role, of a database, of a role in a database, or for all.
    Sessions {
        role: Option<String>,
        database: Option<String>,
    },
    /// `synchronous_commit` or `fsync` in the configuration of one server.
    File {
        name: String,
        value: String,
        origin: Origin,
    },
    /// A kind that only a later release knows.
    #[serde(other)]
    Other,
}

/// Who has written a line of a server's configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Origin {
    /// The parameter `settings`.
    Parameter,
    AlterSystem,
    /// An operator, in the file with this path.
    Path(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Table {
    /// The names are quoted for SQL, and that of the table has its schema.
    Named { database: String, name: String },
    /// After a promotion it begins again, and repeats its values.
    Sequence { database: String, sequence: String },
    /// Its database could not be asked for the name, or its creation is not committed yet.
    Unnamed { file: String },
}

//! The database settings that control the decisions of its members.

use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::Members;

/// Stands for a primary outside the cluster where a node is expected. It is no valid node name.
pub const OUTSIDE: &str = "the outside primary";

/// The behaviour of a primary with too few standbys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// Commits wait for a standby.
    Strict,
    /// Commits continue with fewer copies. Without any standby there is no failover.
    Degrade,
    /// Commits never wait, and a failover may lose the latest ones.
    Async,
}

impl Durability {
    /// The default for a database with this many instances.
    pub fn default_for(instances: usize) -> Durability {
        if instances >= 3 { Durability::Strict } else { Durability::Degrade }
    }

    /// The parameter value.
    pub fn name(self) -> &'static str {
        match self {
            Durability::Strict => "strict",
            Durability::Degrade => "degrade",
            Durability::Async => "async",
        }
    }
}

impl FromStr for Durability {
    type Err = ();

    fn from_str(text: &str) -> Result<Durability, ()> {
        let all = [Durability::Strict, Durability::Degrade, Durability::Async];
        all.into_iter().find(|known| known.name() == text).ok_or(())
    }
}

/// The repair method for data that cannot follow the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rejoin {
    /// Rewind if possible, otherwise copy.
    Rewind,
    /// Always copy.
    Copy,
    /// Wait for an operator.
    Manual,
}

impl FromStr for Rejoin {
    type Err = ();

    fn from_str(text: &str) -> Result<Rejoin, ()> {
        match text {
            "rewind" => Ok(Rejoin::Rewind),
            "copy" => Ok(Rejoin::Copy),
            "manual" => Ok(Rejoin::Manual),
            _ => Err(()),
        }
    }
}

/// The settings of one member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Policy {
    /// The name of the database, for messages.
    pub id: String,
    /// The node that creates the database, or whose data is adopted, if there is no record.
    pub initial_primary: Option<String>,
    /// The database has been created, or comes from existing data, so an empty one is never created.
    pub adopts: bool,
    /// The number of instances.
    pub instances: usize,
    pub durability: Durability,
    /// How many standbys a commit waits for.
    pub copies: u32,
    /// With [`Durability::Async`], how many bytes a standby may be behind and still be promoted.
    pub max_lag: u64,
    pub rejoin: Rejoin,
    /// How long a crashed primary may take to recover in place.
    pub restart_within: Duration,
    /// How long a part of the server may make no progress before the server is restarted.
    pub response_timeout: Duration,
    pub members: Members,
    /// Until it is promoted, the database streams from a primary outside the cluster.
    pub follows_outside: bool,
    /// The last timeline of its own, if an operator has turned the database into such a follower. Only records up
    /// to this one may be forgotten, so an old configuration cannot make a later primary a follower.
    pub resigned_timeline: Option<u32>,
    /// No promotion begins a lower timeline.
    pub lowest_timeline: u32,
    /// Connection poolers are paused for planned changes of the primary.
    pub has_poolers: bool,
}

impl Policy {
    /// The number of copies that a commit needs with this many standbys, given the previous number `before`.
    /// A new database needs none, and accepts commits while its first standby is being copied.
    pub(crate) fn copies_with(&self, standbys: usize, before: u32) -> u32 {
        let available = self.copies.min(u32::try_from(standbys).unwrap_or(u32::MAX));
        match self.durability {
            Durability::Strict => available.max(before.min(self.copies)),
            Durability::Degrade => available,
            Durability::Async => 0,
        }
    }
}

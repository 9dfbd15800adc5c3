//! The orderings between resources, whether or not a plan has actions for them.
//!
//! A graph only orders its own actions. The controller uses this relation to order them after the operations of
//! earlier transitions as well.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Str;

/// An operation that changes the role of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Task {
    Start,
    Stop,
    Promote,
    Demote,
}

impl Task {
    pub fn parse(operation: &str) -> Option<Task> {
        match operation {
            "start" => Some(Task::Start),
            "stop" => Some(Task::Stop),
            "promote" => Some(Task::Promote),
            "demote" => Some(Task::Demote),
            _ => None,
        }
    }

    pub fn goes_up(self) -> bool {
        matches!(self, Task::Start | Task::Promote)
    }
}

/// An ordering from a task of one resource to a task of another resource, or of another instance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Order {
    pub first_task: Task,
    pub then: Str,
    pub then_task: Task,
    /// Whether it only relates operations on the same node.
    pub is_per_node: bool,
    /// Whether one of the resources needs the other. Only such orderings form paths.
    pub is_dependency: bool,
}

/// The relations of a primitive, group, clone or bundle.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relations {
    /// The sets that contain the resource, directly or not: its group, its clone and so on.
    pub wholes: Vec<Str>,
    /// The reverse of `wholes`.
    pub parts: Vec<Str>,
    /// The clone whose instances are notified of the resource's operations.
    pub notified: Option<Str>,
    /// The orderings in which the resource comes first.
    pub orders: Vec<Order>,
}

/// By the id that executors use, so the instances of an anonymous clone share an entry.
pub type Dependencies = BTreeMap<Str, Relations>;

//! The part of a rolling update that the scheduler reads, and what the scheduler reports about it.
//!
//! Until an update is complete, `<resources>` has the previous parameters. The new ones are in a block of
//! cluster options, with the names of the instances that use them. `crm/procedures` writes that block.

use std::sync::Arc;

use cib_xml::{Doc, Node};

use crate::reader::Reader;
use crate::resource::ResourceDef;

/// The id of the option block with the latest update.
pub const BLOCK: &str = "systole-update";
/// The option with the new definitions, as a CIB. It exists only while the update is in progress.
pub const DEFINITIONS: &str = "update-definitions";
/// The option for [`Staged::switched`], separated by spaces.
pub const SWITCHED: &str = "update-switched";
/// The option for [`Staged::touched`], separated by spaces.
pub const TOUCHED: &str = "update-touched";

/// The option for [`Staged::unproven`].
pub const UNPROVEN: &str = "update-unproven";

/// Whether an element of `crm_config` holds an update.
pub fn is_holder(element: Node<'_>) -> bool {
    element.attr("id") == Some(BLOCK)
}

/// The element that holds the latest update, which may have ended.
pub fn holder(cib: Node<'_>) -> Option<Node<'_>> {
    crate::section(cib, "crm_config")?.children().find(|element| is_holder(*element))
}

/// The value of an option in the [`holder`].
pub fn value<'a>(cib: Node<'a>, name: &str) -> Option<&'a str> {
    holder(cib)?.children().find(|pair| pair.attr("name") == Some(name))?.attr("value")
}

pub fn is_in_progress(cib: Node<'_>) -> bool {
    value(cib, DEFINITIONS).is_some()
}

/// An update in progress.
#[derive(Clone, Debug)]
pub struct Staged {
    /// The new definitions of the clones and bundles.
    pub resources: Vec<Arc<ResourceDef>>,
    /// The instances that use the new definitions; see [`Instance::name`].
    pub switched: Vec<String>,
    /// The instances that use or have used them.
    pub touched: Vec<String>,
    /// The switched instances that have not completed their healthy time.
    pub unproven: Vec<String>,
}

impl Staged {
    pub(crate) fn read(reader: &Reader<'_>, cib: Node<'_>) -> Option<Staged> {
        let definitions = Doc::parse(value(cib, DEFINITIONS)?).ok()?;
        let elements = crate::section(definitions.root(), "resources")?.children();
        let resources = elements.filter_map(|element| ResourceDef::read(reader, element));
        Some(Staged {
            resources: resources.map(Arc::new).collect(),
            switched: names(cib, SWITCHED),
            touched: names(cib, TOUCHED),
            unproven: names(cib, UNPROVEN),
        })
    }
}

/// The instance names in an option of the [`holder`].
pub fn names(cib: Node<'_>, option: &str) -> Vec<String> {
    value(cib, option).unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}

/// The state of a clone or bundle that is being updated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Service {
    pub id: String,
    pub instances: Vec<Instance>,
    /// The online cluster nodes that location constraints allow, including those in standby.
    pub eligible: Vec<String>,
    /// The value of `disruption-min-running`.
    pub min_running: usize,
}

/// A clone instance or bundle replica, with all its members.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Instance {
    /// `ID:NUMBER`, or `ID@NODE` in an anonymous clone, whose numbers change from plan to plan.
    pub name: String,
    pub node: Option<String>,
    pub health: Health,
    pub promoted: bool,
    /// Whether an address that follows the clone or bundle is on its node.
    pub has_address: bool,
    /// Whether the cluster has actions to execute for the instance.
    pub busy: bool,
    /// The description of a hold that protects the instance.
    pub hold: Option<String>,
    /// The members' ids, as executors know them.
    pub members: Vec<String>,
    /// Recorded failures, including those from which the instance has recovered.
    pub failures: Vec<Failure>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Health {
    /// Neither active on an online node nor about to start.
    #[default]
    Absent,
    /// With the reason.
    Unhealthy(String),
    /// Running with the definition that applies to it, and monitored if it has a monitor.
    Healthy,
}

/// A failed operation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Failure {
    /// Distinguishes this failure from earlier and later ones.
    pub id: String,
    /// The resource's id, as its executor knows it.
    pub resource: String,
    pub node: String,
    pub action: String,
    pub reason: String,
}

//! The one table of rules for a configuration.
//!
//! A rule is a function from an [`Input`] to [`Finding`]s. Verification runs [`all`] of them, and a write reports
//! the findings that its [`Change`] adds. So whatever a write refuses is also reported when it is in the CIB
//! already, and existing findings can be corrected one at a time.
//!
//! Every rule has an example in `admin/ops/tests/rules.xml`, with which a test shows that.

mod acls;
mod actions;
mod addresses;
mod agents;
mod boot;
mod bundles;
mod change;
mod conditions;
mod constraints;
mod container_names;
mod dangers;
mod domains;
mod fencing;
mod host_question;
mod input;
mod operations;
mod orders;
mod pacemaker;
pub(crate) mod params;
mod passed_secrets;
mod references;
mod resources;
mod servers;
mod settings;
mod sites;
mod storage;
#[cfg(test)]
mod tests;
mod values;

use std::collections::BTreeSet;

use cib_schema::similar;
use cib_xml::{Doc, Node};
use crm_service::Class;
pub use crm_service::Finding;

pub use self::agents::{Agents, Installed, Unasked};
pub use self::change::{Change, Review, Writer};
pub use self::dangers::{SafeValue, missing_safe_values};
pub use self::input::{Input, Surroundings};
pub use self::resources::{is_clone_option, primitives};
pub use self::settings::{is_meta_attribute, right_place};

/// In the order in which findings are reported. Of two equal findings, the first counts.
pub const RULES: &[Rule] = &[
    // What Pacemaker checks
    rule("schema", pacemaker::schema).in_crm_verify().slow(),
    rule("scheduler", pacemaker::scheduler).in_crm_verify().slow(),
    rule("invalid-values", pacemaker::invalid_values).in_crm_verify(),
    rule("unsupported", pacemaker::unsupported).in_crm_verify().essential(),
    rule("ignored-settings", pacemaker::ignored).in_crm_verify(),
    // What keeps a resource from running
    rule("addresses", addresses::all).essential().asking_nodes(),
    rule("meta-attributes", settings::unknown_meta_attributes).essential(),
    rule("parameters", params::check).essential(),
    rule("bundles", bundles::check).essential(),
    rule("container-names", container_names::conflicts).essential(),
    rule("passed-secrets", passed_secrets::unusable).essential(),
    rule("masked-secrets", values::masked_secrets).essential(),
    rule("monitor-retries", values::invalid_retries).essential(),
    rule("order-loops", orders::loops).essential(),
    rule("unknown-nodes", references::unknown_nodes).essential(),
    // What Pacemaker accepts, but does not work as it is written
    rule("tags", references::missing_tag_members),
    rule("settings", settings::check),
    rule("servers", servers::check),
    rule("quorum-policy", settings::quorum_policy),
    rule("conditions", conditions::check),
    rule("clone-options", resources::check),
    rule("operations", operations::check),
    rule("constraints", constraints::check),
    rule("acls", acls::check),
    rule("agent-actions", actions::check),
    rule("start-timeouts", operations::short_start_timeouts),
    rule("pasted-characters", values::pasted_characters),
    rule("holds", values::unreadable_holds),
    // What loses data, or runs a resource twice
    rule("agent-defaults", dangers::in_defaults).refusing(),
    rule("agent-dangers", dangers::in_parameters),
    rule("transient-tpms", domains::transient_tpms).refusing(),
    rule("export-order", dangers::exports_after_addresses),
    rule("ticket-order", dangers::tickets_without_order),
    rule("site-names", sites::misspelt),
    rule("started-at-boot", boot::check).about(Topic::Host).asking_nodes(),
    rule("host-files", values::idle_in_host_files),
    // Fencing
    rule("fencing-disabled", fencing::disabled).about(Topic::Fencing),
    rule("shared-targets", fencing::shared_targets).about(Topic::Fencing).essential(),
    rule("unfencing", fencing::without_unfencing).about(Topic::Fencing),
    rule("unused-fencing", fencing::unused).about(Topic::Fencing),
    rule("unfenceable", fencing::survivors).about(Topic::Fencing),
    rule("fencing-circles", fencing::circles).about(Topic::Fencing),
    rule("lone-hypervisors", fencing::lone_hypervisors).about(Topic::Fencing),
    rule("fencing-delays", fencing::delays).about(Topic::Fencing),
    rule("two-nodes", fencing::two_nodes).about(Topic::Fencing),
    rule("untested-watchdogs", fencing::untested_watchdogs).about(Topic::Fencing),
    rule("single-failures", fencing::single_failures).about(Topic::Fencing),
];

/// An entry of the table.
pub struct Rule {
    pub name: &'static str,
    find: fn(&Input<'_>) -> Vec<Finding>,
    pub topic: Topic,
    /// Whether it reads [`Surroundings::other_hosts`].
    pub asks_nodes: bool,
    is_essential: bool,
    is_refusing: bool,
    is_slow: bool,
}

/// Which of the narrower commands shows a rule's findings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// `crm_verify`.
    Pacemaker,
    /// `systole stonith audit`.
    Fencing,
    /// `systole doctor`.
    Host,
    Other,
}

const fn rule(name: &'static str, find: fn(&Input<'_>) -> Vec<Finding>) -> Rule {
    Rule {
        name,
        find,
        topic: Topic::Other,
        asks_nodes: false,
        is_essential: false,
        is_refusing: false,
        is_slow: false,
    }
}

impl Rule {
    const fn about(self, topic: Topic) -> Rule {
        Rule { topic, ..self }
    }

    const fn in_crm_verify(self) -> Rule {
        self.about(Topic::Pacemaker)
    }

    const fn asking_nodes(self) -> Rule {
        Rule { asks_nodes: true, ..self }
    }

    /// Even a restore and `crm_resource` refuse what it finds.
    const fn essential(self) -> Rule {
        Rule { is_essential: true, ..self }
    }

    /// A native write refuses what it finds, whatever the class.
    const fn refusing(self) -> Rule {
        Rule { is_refusing: true, ..self }
    }

    /// It judges the CIB as a whole, so a write runs it last, and only if no other rule has refused it.
    const fn slow(self) -> Rule {
        Rule { is_slow: true, ..self }
    }
}

/// The findings of the whole table.
pub fn all(cib: &Doc, agents: &dyn Agents, surroundings: &Surroundings) -> Vec<Finding> {
    Input::new(cib, agents, surroundings).findings(|_| true)
}

impl Input<'_> {
    /// The findings of some rules.
    pub fn findings(&self, is_wanted: impl Fn(&Rule) -> bool) -> Vec<Finding> {
        let rules = RULES.iter().filter(|rule| is_wanted(rule));
        let mut seen = BTreeSet::new();
        let mut found = Vec::from_iter(rules.flat_map(|rule| (rule.find)(self)));
        found.retain(|finding| seen.insert(finding.identity()));
        drop_explained(&mut found, &[]);
        found
    }
}

/// That a setting is ignored is no news beside a finding, in either list, that says what was meant.
fn drop_explained(found: &mut Vec<Finding>, others: &[Finding]) {
    let specific = found.iter().chain(others).filter(|finding| finding.class != Class::Ignored);
    let explained = BTreeSet::from_iter(specific.filter_map(|finding| finding.pair.clone()));
    found.retain(|finding| {
        finding.class != Class::Ignored
            || finding.pair.as_ref().is_none_or(|id| !explained.contains(id))
    });
}

/// Kinds of elements that are resources.
pub const KINDS: [&str; 5] = cib_model::RESOURCE_ELEMENTS;

/// A suggestion for an unknown name, if a similar one exists.
pub fn hint<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> String {
    similar(word, known).map_or_else(String::new, |name| format!("; did you mean '{name}'?"))
}

fn impossible(what: impl Into<String>) -> Finding {
    Finding::new(Class::Impossible, what)
}

fn doubtful(what: impl Into<String>) -> Finding {
    Finding::new(Class::Doubtful, what)
}

/// All elements of the configuration.
fn configuration(cib: &Doc) -> impl Iterator<Item = Node<'_>> {
    cib.root().child("configuration").into_iter().flat_map(Node::descendants)
}

/// The names and values in an element's blocks of one kind, whatever their rules.
fn pairs<'a>(element: Node<'a>, block: &'a str) -> impl Iterator<Item = (&'a str, &'a str)> {
    let pairs =
        element.children_named(block).flat_map(|block| resolved(block).children_named("nvpair"));
    pairs.filter_map(|pair| {
        let source = resolved(pair);
        Some((pair.attr("name").or(source.attr("name"))?, source.attr("value").unwrap_or_default()))
    })
}

/// The element that an `id-ref` stands for, or else the element itself.
fn resolved(element: Node<'_>) -> Node<'_> {
    let Some(id) = element.attr("id-ref") else { return element };
    let mut named = element.doc().elements_with_id(id);
    named.find(|other| other.name() == element.name() && is_attached(*other)).unwrap_or(element)
}

/// The index of ids also has the elements that an edit has removed.
fn is_attached(element: Node<'_>) -> bool {
    let top = std::iter::successors(Some(element), |inner| inner.parent()).last();
    top.is_some_and(|top| top.id() == element.doc().root_id())
}

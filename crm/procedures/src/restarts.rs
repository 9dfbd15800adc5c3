//! The recent failures of a service's container on a node. That node publishes them as an attribute, for as long as it
//! retries the container or remembers them.

use std::fmt;

use cib_model::container::bundle_of;
use cib_model::crash_loop::LOOP_FAILURES;
use cib_xml::Doc;

use crate::edit::resource;

/// With a container's id, the name of the transient node attribute.
pub const ATTRIBUTE: &str = "#restarts-";

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The failed starts and monitors since the container last ran for a while.
    pub failures: u32,
    /// Those among them that followed a successful start.
    pub crashes: u32,
}

impl Tally {
    /// The reverse of `to_string`.
    pub fn parse(text: &str) -> Option<Tally> {
        let (failures, crashes) = text.split_once('/')?;
        Some(Tally { failures: failures.parse().ok()?, crashes: crashes.parse().ok()? })
    }

    /// Whether the container keeps failing although it starts.
    pub fn is_crash_loop(self) -> bool {
        u64::from(self.crashes) >= LOOP_FAILURES
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}/{}", self.failures, self.crashes)
    }
}

/// Whether a container's bundle is colocated with another one.
pub fn shares_its_node(cib: &Doc, container: &str) -> bool {
    let is_bundle = |id: &str| resource(cib, id).is_some_and(|found| found.name() == "bundle");
    let constraints = cib_model::section(cib.root(), "constraints").into_iter();
    let mut colocations = constraints.flat_map(|all| all.children_named("rsc_colocation"));

    colocations.any(|colocation| {
        let sides = ["rsc", "with-rsc"].map(|side| colocation.attr(side).unwrap_or_default());
        let is_positive = colocation.attr("score").is_some_and(|score| !score.starts_with('-'));
        is_positive
            && bundle_of(container).is_some_and(|own| sides.contains(&own))
            && sides.into_iter().all(is_bundle)
    })
}

/// Whether a container is one of several replicas that all run with the other services of their network. The other
/// replicas would keep those services on their node, so it could only move alone, and would then reach none of them.
pub fn is_bound_to_its_node(cib: &Doc, container: &str) -> bool {
    let Some(bundle) = bundle_of(container).and_then(|id| resource(cib, id)) else { return false };
    let count = |name: &str| -> u32 {
        bundle.children().find_map(|runtime| runtime.attr(name)?.parse().ok()).unwrap_or(1)
    };
    (2..=count("replicas-per-host")).contains(&count("replicas")) && shares_its_node(cib, container)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_gathered_replicas_are_bound_to_their_node() {
        for (replicas, per_host, is_bound) in [(2, 2, true), (1, 1, false), (2, 1, false)] {
            let cib = Doc::parse(&format!(
                "<cib><configuration><resources><bundle id='db'/><bundle id='web'>
                 <podman replicas='{replicas}' replicas-per-host='{per_host}'/></bundle></resources><constraints>
                 <rsc_colocation id='c' rsc='web' with-rsc='db' score='100'/></constraints></configuration></cib>"
            ));
            assert_eq!(is_bound_to_its_node(&cib.unwrap(), "web-podman-0"), is_bound);
        }
    }
}

//! Migrations that the target has not completed yet.
//!
//! The source executes a migration, and may continue while partitioned. Whatever happens to the source, the
//! resource may therefore arrive on the target after the target was probed.

use std::collections::BTreeMap;

use membership_base::{Incarnation, NodeId};

use crate::{Hello, InboundMigration, WireReport};

/// Migrations that are not known to have ended, by target and resource.
#[derive(Debug, Default)]
pub(crate) struct Migrations(BTreeMap<(NodeId, String), InboundMigration>);

impl Migrations {
    /// Records that a node was asked to migrate a resource to `target`.
    pub(crate) fn begin(
        &mut self,
        (from, incarnation): (NodeId, Option<Incarnation>),
        target: NodeId,
        resource: &str,
        tag: &str,
    ) {
        let migration =
            InboundMigration { from, incarnation, tag: tag.to_owned(), lost: false, ended: false };
        self.0.insert((target, resource.to_owned()), migration);
    }

    /// Merges another member's join message. Its own list is more recent, except for migrations from nodes
    /// that are not `members`: a restarted target does not know about those.
    pub(crate) fn greeted(&mut self, sender: NodeId, hello: &Hello, members: &[NodeId]) {
        self.0.retain(|(target, _), known| *target != sender || !members.contains(&known.from));
        let inbound = hello.inbound.clone().into_iter();
        self.0.extend(inbound.map(|(resource, migration)| ((sender, resource), migration)));
    }

    /// Handles a node's result: the source's part of a migration, or an operation with which the target takes
    /// over.
    pub(crate) fn reported(&mut self, sender: NodeId, report: &WireReport) {
        let operation = &report.operation;
        let own = self.0.values_mut().filter(|migration| migration.tag == operation.tag);
        own.for_each(|migration| migration.ended = true);
        let place = (sender, operation.resource.clone());
        let ended = self.0.get(&place).is_some_and(|migration| migration.ended);
        let taken_over = match &*operation.action {
            "migrate_from" => true,
            "start" | "stop" => ended,
            _ => false,
        };
        if taken_over {
            self.0.remove(&place);
        }
    }

    /// Handles nodes that have joined from another view, possibly without having left this one. In that view
    /// they may have stopped a migrated resource, which replaces their record of the migration.
    pub(crate) fn joined(&mut self, newcomers: &[NodeId]) {
        for migration in self.0.values_mut() {
            migration.lost |= newcomers.contains(&migration.from);
        }
    }

    /// Called once all members have joined. Returns the resources that may have arrived on `local` unnoticed,
    /// which invalidates earlier probe results: those whose source is lost, has restarted, completed the
    /// migration in a view without this node, or has returned from another partition.
    pub(crate) fn review(
        &mut self,
        local: NodeId,
        hellos: &BTreeMap<NodeId, Hello>,
    ) -> Vec<String> {
        let mut doubtful = Vec::new();
        self.0.retain(|(target, resource), migration| {
            if *target != local {
                return true;
            }
            let hello = hellos.get(&migration.from);
            let same = hello.filter(|hello| Some(hello.incarnation) == migration.incarnation);
            let goes_on = same.is_some_and(|h| h.busy.iter().any(|what| what.tag == migration.tag));
            let known = goes_on || (migration.ended && same.is_some());
            if !known || migration.lost {
                doubtful.push(resource.clone());
            }
            migration.lost = hello.is_none();
            migration.lost || known
        });
        doubtful
    }

    /// Ends the migrations from a node whose fencing is confirmed. Returns the targets and resources that may
    /// have arrived before that, whose earlier probe results are invalid.
    pub(crate) fn end(&mut self, from: NodeId) -> Vec<(NodeId, String)> {
        let ended = self.0.extract_if(.., |_, migration| migration.from == from);
        ended.map(|(key, _)| key).collect()
    }

    /// The resources that may still arrive on a node.
    pub(crate) fn to(&self, node: NodeId) -> BTreeMap<String, InboundMigration> {
        let inbound = self.0.iter().filter(|((target, _), _)| *target == node);
        inbound.map(|((_, resource), migration)| (resource.clone(), migration.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use crm_executor::{Agent, Operation, Outcome};

    use super::*;
    use crate::InFlightOperation;

    const SOURCE: NodeId = NodeId(1);
    const TARGET: NodeId = NodeId(2);

    fn operation(action: &str, tag: &str) -> Operation {
        Operation {
            resource: "db".into(),
            action: action.into(),
            interval_ms: 0,
            timeout_ms: 0,
            start_delay_ms: 0,
            agent: Agent { class: "ocf".into(), provider: None, name: "x".into() },
            params: Vec::new(),
            tag: tag.into(),
        }
    }

    fn report(action: &str, tag: &str) -> WireReport {
        WireReport {
            node: String::new(),
            operation: operation(action, tag),
            call: 1,
            outcome: Outcome::done(0),
            started_s: 0,
            ran_ms: 0,
            queued_ms: 0,
        }
    }

    fn begun() -> Migrations {
        let mut migrations = Migrations::default();
        migrations.begin((SOURCE, Some(Incarnation(1))), TARGET, "db", "m");
        migrations
    }

    fn hello(incarnation: u64, busy: bool) -> BTreeMap<NodeId, Hello> {
        let migration = InFlightOperation::of_operation(&operation("migrate_to", "m"), "n1", false);
        let hello = Hello {
            incarnation: Incarnation(incarnation),
            busy: if busy { vec![migration] } else { Vec::new() },
            ..Hello::default()
        };
        BTreeMap::from([(SOURCE, hello)])
    }

    #[test]
    fn resource_may_have_arrived_unless_its_source_is_still_migrating() {
        assert!(begun().review(TARGET, &hello(1, true)).is_empty());
        assert_eq!(begun().review(TARGET, &hello(1, false)), ["db"], "it has ended unnoticed");
        assert_eq!(begun().review(TARGET, &hello(2, false)), ["db"], "its source has restarted");
        assert!(begun().review(NodeId(3), &hello(2, false)).is_empty(), "it goes elsewhere");
    }

    #[test]
    fn rejoin_of_a_partitioned_source_causes_another_reprobe() {
        let mut migrations = begun();
        assert_eq!(migrations.review(TARGET, &BTreeMap::new()), ["db"], "its source is lost");
        assert_eq!(migrations.review(TARGET, &hello(1, true)), ["db"], "its source has returned");
        assert!(migrations.review(TARGET, &hello(1, true)).is_empty());
    }

    #[test]
    fn source_from_another_view_causes_a_reprobe_even_if_never_lost() {
        let mut migrations = begun();
        migrations.reported(SOURCE, &report("migrate_to", "m"));
        assert!(migrations.review(TARGET, &hello(1, false)).is_empty(), "the history says so");
        migrations.joined(&[SOURCE]);
        assert_eq!(migrations.review(TARGET, &hello(1, false)), ["db"]);
    }

    #[test]
    fn the_target_takes_over_only_after_the_source_has_done_its_part() {
        let mut migrations = begun();
        migrations.reported(TARGET, &report("start", "s"));
        assert_eq!(migrations.to(TARGET).len(), 1, "the source may still migrate it");
        migrations.reported(SOURCE, &report("migrate_to", "m"));
        migrations.reported(TARGET, &report("start", "s"));
        assert!(migrations.to(TARGET).is_empty());
    }

    #[test]
    fn nothing_arrives_from_a_fenced_node() {
        let mut migrations = begun();
        assert!(migrations.end(TARGET).is_empty());
        assert_eq!(migrations.end(SOURCE), [(TARGET, "db".to_owned())]);
        assert!(migrations.to(TARGET).is_empty());
    }
}

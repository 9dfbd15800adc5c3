//! Tracks live migrations, and discards the probe results that they outdate.

use crm_executor::Operation;
use membership_base::mutant::{Mutant, mutant};
use membership_base::{Instant, NodeId};

use super::{Controller, to_executor};
use crate::in_flight::migrates_to;
use crate::remote_migrations::{Doubt, MigrationStage, RemoteMigration};
use crate::{Message, dc};

impl Controller {
    /// Records a migration that `member` executes, itself or on a remote node, so that its target expects the resource.
    pub(super) fn note_migration(
        &mut self,
        member: NodeId,
        remote: Option<&str>,
        operation: &Operation,
    ) {
        let Some(target) = migrates_to(operation) else { return };
        let target_id = self.cluster.node_id(target);
        if target_id.is_none() {
            self.cluster.remotes.expect(target, operation);
        }
        if self.cluster.executing_member(target) == Some(self.local()) {
            let expect = crm_executor::Input::Expect(operation.clone());
            self.effects
                .push_back(to_executor(target_id.is_none().then(|| target.to_owned()), expect));
        }

        if let (None, Some(target)) = (remote, target_id) {
            let source = (member, self.cluster.incarnation(member));
            self.migrations.begin(source, target, &operation.resource, &operation.tag);
        } else if !mutant(Mutant::UntrackedMigration) {
            self.remote_migrations.begin(RemoteMigration {
                resource: operation.resource.clone(),
                source: remote.unwrap_or(self.cluster.name(member)).to_owned(),
                target: target.to_owned(),
                tag: operation.tag.clone(),
                timeout_ms: operation.timeout_ms,
                stage: MigrationStage::Sending,
            });
        }
    }

    /// Precedes the join message.
    pub(super) fn tell_migrations(&mut self) {
        let all: Vec<RemoteMigration> = self.remote_migrations.all().cloned().collect();
        if !all.is_empty() {
            self.broadcast(Message::Migrations(all));
        }
    }

    /// Call once all members have joined, before the histories are published. Resources that may have arrived are probed
    /// again, but plans still see the operations in flight, such as a stop that began without quorum.
    pub(super) fn review_migrations(&mut self) {
        for resource in self.migrations.review(self.local(), &self.cluster.hellos) {
            self.history.forget(&resource);
        }

        let cluster = &self.cluster;
        let is_in_flight = |migration: &RemoteMigration| {
            cluster
                .hellos
                .values()
                .flat_map(|hello| &hello.busy)
                .any(|what| what.tag == migration.tag)
        };
        self.remote_migrations.abandon(|migration| {
            let is_member =
                cluster.node_id(&migration.source).is_some_and(|id| cluster.is_member(id));
            is_member && migration.stage == MigrationStage::Sending && !is_in_flight(migration)
        });

        let unattended = self.remote_migrations.all().filter(|migration| !is_in_flight(migration));
        let doubts: Vec<Doubt> = unattended.map(RemoteMigration::doubt).collect();
        for doubt in &doubts {
            self.discard(doubt);
        }
    }

    /// Has the targets probed again. Their histories are also discarded at once, because there may be no DC.
    pub(super) fn reprobe_targets(&mut self, now: Instant, doubts: Vec<Doubt>) {
        for doubt in doubts {
            self.discard(&doubt);
            let (node, resource) = doubt;
            self.notify_dc(now, dc::Input::MayHaveArrived { node, resource });
        }
    }

    fn discard(&mut self, (node, resource): &Doubt) {
        let remote = (node != self.cluster.local_name()).then_some(node.as_str());
        if let Some(history) = self.history_of(remote) {
            history.forget(resource);
        }
    }

    /// How long a call on a remote node may have to wait behind a migration that an earlier connection has begun.
    pub(super) fn migration_left_ms(&self, node: &str, resource: &str) -> u64 {
        let sending = self.remote_migrations.all().filter(|migration| {
            migration.source == node
                && migration.resource == resource
                && migration.stage == MigrationStage::Sending
        });
        sending.map(|migration| migration.timeout_ms).max().unwrap_or(0)
    }
}

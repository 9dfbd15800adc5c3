//! How resources add up to services, and how long their failures can go unnoticed.
//!
//! The events do not say, so this comes from the current configuration.

use std::collections::{BTreeMap, BTreeSet};

use cib_model::{Attrs, ResourceKind, RuleInput, base_name, parse_ms, server_settings};
use cib_xml::Doc;
use crm_executor::code;
use crm_health::servers::check_patience;
use crm_history::incident::{CRASH_LOOP, Event, Kind, Operation, SERVE};
use crm_scheduler::overview::{Overview, RscView};

use super::Interruption;

/// The defaults of the built-in agents' parameters `health_timeout` and `response_timeout`.
const HEALTH_TIMEOUT_MS: u64 = 5_000;
const RESPONSE_TIMEOUT_MS: u64 = 15_000;
/// The longest time until a lost carrier or gateway is confirmed.
const UNREACHABLE_MS: u64 = 1_500;

/// A clone or bundle that is available while any of its instances is.
pub(super) struct Replicated<'a> {
    pub(super) id: &'a str,
    pub(super) instances: usize,
}

pub(super) struct Services<'a> {
    primitives: BTreeMap<&'a str, &'a RscView>,
    /// The containers, addresses and connections of bundles with several replicas.
    replica_parts: BTreeSet<&'a str>,
    /// By the id of a cloned primitive, or of a replica's container.
    replicated: BTreeMap<&'a str, Replicated<'a>>,
    /// The primitives that declare a check.
    checked: BTreeSet<&'a str>,
}

impl<'a> Services<'a> {
    pub(super) fn of(cib: &'a Doc, view: &'a Overview) -> Services<'a> {
        let id_of = |ix: usize| base_name(&view.resources[ix].id);
        let mut primitives = BTreeMap::new();
        let mut replica_parts = BTreeSet::new();
        let mut replicated = BTreeMap::new();

        for bundle in view.resources.iter().filter(|rsc| rsc.replicas.len() > 1) {
            for replica in &bundle.replicas {
                let parts = [Some(replica.container), replica.ip, replica.remote];
                replica_parts.extend(parts.into_iter().flatten().map(id_of));
                let service = Replicated { id: &bundle.id, instances: bundle.replicas.len() };
                replicated.insert(id_of(replica.container), service);
            }
        }

        for rsc in view.resources.iter().filter(|rsc| rsc.def.kind == ResourceKind::Primitive) {
            let id = base_name(&rsc.id);
            primitives.insert(id, rsc);

            let ancestors = std::iter::successors(rsc.parent, |ix| view.resources[*ix].parent);
            let clone = ancestors
                .map(|ix| &view.resources[ix])
                .find(|above| above.def.kind == ResourceKind::Clone);
            // A promotable clone serves through its promoted instance.
            if let Some(clone) = clone
                && !clone.promotable
            {
                let instances = usize::try_from(clone.clone_max).unwrap_or(0);
                replicated.insert(id, Replicated { id, instances });
            }
        }

        let mut written = server_settings::written(cib.root());
        written.retain(|_, own| own.settings().check.is_some());
        Services { primitives, replica_parts, replicated, checked: written.into_keys().collect() }
    }

    /// The clone or bundle that a resource is an instance of.
    pub(super) fn replicated(&self, resource: &str) -> Option<&Replicated<'a>> {
        self.replicated.get(base_name(resource))
    }

    pub(super) fn is_replica(&self, resource: &str) -> bool {
        self.replica_parts.contains(resource)
    }

    pub(super) fn is_connection(&self, resource: &str) -> bool {
        self.primitives.get(resource).is_some_and(|rsc| rsc.def.is_remote_connection())
    }

    /// Marks the parts of replicas as instances. To the nodes, they are ordinary primitives.
    pub(super) fn mark_replicas(&self, event: &mut Event) {
        let lists = match &mut event.kind {
            Kind::Operation(op) => {
                op.instance |= self.is_replica(&op.resource);
                return;
            }
            Kind::Members { left, .. } => left.iter_mut().map(|(_, active)| active).collect(),
            Kind::FenceBegun { active, .. } => vec![active],
            _ => return,
        };
        for active in lists.into_iter().flatten() {
            active.instance |= self.is_replica(&active.resource);
        }
    }

    /// How long a service may have been down before this failed operation began.
    pub(super) fn unnoticed_ms(&self, op: &Operation) -> u64 {
        if op.interval_ms == 0 && op.action != SERVE || op.action == CRASH_LOOP {
            return 0;
        }
        let Some(rsc) = self.primitives.get(base_name(&op.resource)) else {
            return op.interval_ms;
        };

        let mut params = Attrs::new();
        rsc.def.params.unpack(&RuleInput::default(), &mut params, &mut None);
        let duration_ms = |name: &str| u64::try_from(parse_ms(params.get(name)?)?).ok();

        let tolerated_ms = match (rsc.def.provider.as_deref(), rsc.def.agent.as_deref()) {
            (Some("systole"), Some("postgresql")) => {
                duration_ms("response_timeout").unwrap_or(RESPONSE_TIMEOUT_MS)
            }
            (Some("systole"), Some("container")) => {
                let checks = params.get("health_retries").and_then(|text| text.parse::<u64>().ok());
                let timeout_ms = duration_ms("health_timeout").unwrap_or(HEALTH_TIMEOUT_MS);
                let tolerated = checks.unwrap_or(1).saturating_sub(1);
                tolerated.saturating_mul(op.interval_ms.saturating_add(timeout_ms))
            }
            _ if op.action == SERVE => UNREACHABLE_MS,
            _ if self.may_be_failed_check(op) => {
                u64::try_from(check_patience(&rsc.def).as_millis()).unwrap_or(u64::MAX)
            }
            _ => 0,
        };
        op.interval_ms.saturating_add(tolerated_ms)
    }

    /// A server that has exited fails its monitor with another code, and at once.
    fn may_be_failed_check(&self, op: &Operation) -> bool {
        let code = op.failure.as_ref().map(|failure| failure.code);
        self.checked.contains(base_name(&op.resource))
            && matches!(code, Some(code::ERROR | code::PROMOTED_FAILED))
    }

    /// Only their nodes tell the instances of an anonymous clone apart.
    pub(super) fn instance_of<'b>(&self, one: &'b Interruption) -> (&'b str, Option<&'b str>) {
        if self.is_replica(&one.resource) || one.resource != base_name(&one.resource) {
            (&one.resource, None)
        } else {
            (&one.resource, Some(&one.from))
        }
    }
}

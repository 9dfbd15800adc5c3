//! The events that lose no node, as the DC would find them in the CIB.

use std::sync::Arc;
use std::time::Duration;

use cib_model::{Model, RecordedNode, base_name, exit};
use cib_xml::{Doc, Node};
use crm_procedures::edit;
use crm_scheduler::overview::{NodeView, RscView};

use super::suppose::{set_attribute, set_transient};
use super::{Event, Forecast};
use crate::services;

#[derive(Default)]
pub(super) struct Incidents<'e> {
    events: Vec<&'e Event>,
    pub(super) crashes: Vec<Crash<'e>>,
}

/// An instance that dies.
pub(super) struct Crash<'e> {
    /// The index of its service in the survey.
    pub(super) at: usize,
    pub(super) resource: &'e RscView,
    pub(super) node: &'e NodeView,
    /// `None` if nothing notices the crash.
    pub(super) monitor_interval: Option<Duration>,
}

impl<'e> Incidents<'e> {
    pub(super) fn of(forecast: &'e Forecast<'_>, events: &'e [Event]) -> Incidents<'e> {
        let mut incidents = Incidents::default();
        for event in events.iter().filter(|event| !matches!(event, Event::Loss(_))) {
            incidents.events.push(event);
            if let Event::Crash { service, node } = event
                && let Some((at, resource, node)) = instance(forecast, service, node)
            {
                // Maintenance cancels the monitors.
                let is_watched = !(resource.maintenance
                    || node.maintenance
                    || forecast.cluster.view.in_maintenance);
                let monitor_interval = services::monitor_interval(resource).filter(|_| is_watched);
                incidents.crashes.push(Crash { at, resource, node, monitor_interval });
            }
        }
        incidents
    }

    pub(super) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub(super) fn fails_fence_of(&self, target: &str) -> bool {
        self.events
            .iter()
            .any(|event| matches!(event, Event::FailedFence { node } if node == target))
    }

    /// The longest time until the cluster notices them.
    pub(super) fn detection(&self) -> Duration {
        self.crashes.iter().filter_map(|crash| crash.monitor_interval).max().unwrap_or_default()
    }

    pub(super) fn model(&self, forecast: &Forecast<'_>) -> Model {
        let (cluster, view) = (forecast.cluster, &forecast.cluster.view);
        let mut model = match self.changed_cib(forecast) {
            Some(cib) => Model::from_doc(&Arc::new(cib), cluster.now),
            None => view.model().clone(),
        };

        for Crash { resource, node, monitor_interval, .. } in &self.crashes {
            // The scheduler adds this to the fail counts of the real operations.
            let counter = format!("fail-count-{}#crash_0", counted_id(resource));
            if monitor_interval.is_some() {
                set_transient(&mut model, node, (&counter, "1"));
            }
        }

        let named = |name: &str| view.nodes.iter().find(|node| *node.name == *name);
        for event in &self.events {
            match event {
                Event::Drain { node } if let Some(node) = named(node) => {
                    set_attribute(&mut model, node, ("standby", "on"));
                }
                Event::FailedStart { service, node } if let Some(node) = named(node) => {
                    let is_fatal = model.options.flag("start-failure-is-fatal");
                    let own = forecast.survey.services.iter().filter(|own| own.name == service);
                    for ix in own.flat_map(|own| own.instances.iter().chain(&own.placed)) {
                        let counter =
                            format!("fail-count-{}#start_0", counted_id(&view.resources[*ix]));
                        set_transient(
                            &mut model,
                            node,
                            (&counter, if is_fatal { "INFINITY" } else { "1" }),
                        );
                    }
                }
                _ => {}
            }
        }
        model
    }

    /// `None` if the events change neither the configuration nor the history of operations.
    fn changed_cib(&self, forecast: &Forecast<'_>) -> Option<Doc> {
        let present = &forecast.cluster.cib;
        let mut changed: Option<Doc> = None;

        for event in &self.events {
            match event {
                // A change that cannot be made has no effect.
                Event::Change(change) => {
                    changed =
                        edit::after(changed.as_ref().unwrap_or(present), change).ok().or(changed);
                }
                Event::FailedStop { service, node } => {
                    let Some((_, resource, node)) = instance(forecast, service, node) else {
                        continue;
                    };
                    let cib = changed.get_or_insert_with(|| Doc::clone(present));
                    record_failure(cib, (resource, node), ("stop", 0), exit::ERROR);
                }
                _ => {}
            }
        }

        for Crash { resource, node, monitor_interval, .. } in &self.crashes {
            let Some(interval) = monitor_interval else { continue };
            let cib = changed.get_or_insert_with(|| Doc::clone(present));
            record_failure(
                cib,
                (resource, node),
                ("monitor", interval.as_millis()),
                exit::NOT_RUNNING,
            );
        }
        changed
    }
}

/// The instance of a service that is active on a node, with the service's index in the survey.
fn instance<'f>(
    forecast: &'f Forecast<'_>,
    service: &str,
    node: &str,
) -> Option<(usize, &'f RscView, &'f NodeView)> {
    let (view, services) = (&forecast.cluster.view, &forecast.survey.services);
    let at = services.iter().position(|own| own.name == service)?;
    let node = view.nodes.iter().position(|own| *own.name == *node)?;

    let parts = services[at].instances.iter().chain(&services[at].placed);
    let resource = parts.map(|ix| &view.resources[*ix]).find(|rsc| rsc.nodes.contains(&node))?;
    Some((at, resource, &view.nodes[node]))
}

/// The instances of an anonymous clone share their fail count.
fn counted_id(resource: &RscView) -> &str {
    if resource.unique { &resource.id } else { base_name(&resource.id) }
}

/// Appends a failed operation to the history of an active instance. A stop comes after a monitor.
fn record_failure(
    cib: &mut Doc,
    (resource, node): (&RscView, &NodeView),
    (operation, interval_ms): (&str, u128),
    code: i32,
) {
    let id = resource.history_id.as_deref().unwrap_or(counted_id(resource));
    let Some(history) = history_of(cib, id, &node.name).map(Node::id) else { return };

    let key = format!("{id}_{operation}_{interval_ms}");
    // Later than any real operation.
    let call = if operation == "stop" { "2000000001" } else { "2000000000" };
    let attributes = [
        ("id", &*format!("{key}_supposed")),
        ("operation_key", &key),
        ("operation", operation),
        ("interval", &interval_ms.to_string()),
        ("on_node", &node.name),
        ("call-id", call),
        ("op-status", "0"),
        ("rc-code", &code.to_string()),
        ("transition-key", "0:0:0:00000000-0000-0000-0000-000000000000"),
    ];
    cib.append_with(history, "lrm_rsc_op", &attributes);
}

fn history_of<'c>(cib: &'c Doc, resource: &str, node: &str) -> Option<Node<'c>> {
    let id = RecordedNode::all(cib.root()).find(|state| state.name() == Some(node))?.id()?;
    let state =
        cib.root().child("status")?.children().find(|state| state.attr("id") == Some(id))?;
    let resources = state.child("lrm")?.child("lrm_resources")?;
    resources.children().find(|history| history.attr("id") == Some(resource))
}

//! The stand-alone attribute manager. Without a CIB, all attributes are private.

use std::collections::BTreeMap;

use crm_api::{Request, Response};
use crm_attributes::{Attributes, Effect, Input, Message, Written};
use membership_base::Instant;
use tracing::{error, info};

use super::machine::{Machine, refusal};
use crate::ipc::{ClientRequest, reply};

pub(super) struct StandaloneAttributes {
    name: String,
    attributes: Attributes,
}

impl StandaloneAttributes {
    /// An attribute manager whose only member is the host `name`.
    pub(super) fn new(name: &str, now: Instant) -> StandaloneAttributes {
        let mut manager =
            StandaloneAttributes { name: name.to_owned(), attributes: Attributes::new(name) };
        let members = vec![name.to_owned()];
        let (nodes, speaker) = (members.clone(), Some(name.to_owned()));
        let (apart, was_quorate) = (true, false);
        let view = Input::View { id: 1, members, nodes, speaker, apart, was_quorate };
        manager.handle(now, view);
        manager.handle(now, Input::Writer(true));
        manager
    }

    fn handle(&mut self, now: Instant, input: Input) {
        self.attributes.handle(now, input);
        self.execute_effects(now);
    }

    fn execute_effects(&mut self, now: Instant) {
        while let Some(effect) = self.attributes.poll_effect() {
            match effect {
                Effect::Broadcast(message) => {
                    self.attributes.handle(now, Input::Delivered(self.name.clone(), message));
                }
                Effect::Write(written) => log_written(&written),
                Effect::Log(text) => info!("{text}"),
                Effect::Error(text) => error!("{text}"),
            }
        }
    }

    fn change(&mut self, now: Instant, client: &str, message: Message) -> Response {
        self.handle(now, Input::Delivered(self.name.clone(), message));
        // With a single member, both sync points are reached at once.
        for point in ["local", "cluster"] {
            info!("Alerting client {client} for reached {point} sync point");
        }
        Response::Done
    }

    fn or_local(&self, node: String) -> String {
        if node.is_empty() { self.name.clone() } else { node }
    }
}

impl Machine for StandaloneAttributes {
    fn asked(&mut self, now: Instant, asked: ClientRequest) {
        let ClientRequest { who, request, answer } = asked;
        let response = match request {
            Request::UpdateAttributes(mut updates) => {
                for update in &mut updates {
                    update.node = self.or_local(std::mem::take(&mut update.node));
                }
                self.change(now, &who.client, Message::Update(updates))
            }
            Request::ClearAttributes { node, prefix } => {
                let node = self.or_local(node);
                self.change(now, &who.client, Message::Clear { node, prefix })
            }
            Request::QueryAttributes { name, node } => {
                let node = node.map(|node| self.or_local(node));
                let wanted = |have: &str, want: &Option<String>| {
                    want.as_deref().is_none_or(|want| want == have)
                };
                let all = self.attributes.all();
                let found = all.filter(|(n, host, _)| wanted(n, &name) && wanted(host, &node));
                let found = found.map(|(n, host, value)| (n.into(), host.into(), value.into()));
                Response::Attributes(found.collect())
            }
            Request::RefreshAttributes => {
                self.handle(now, Input::Refresh);
                Response::Done
            }
            _ => refusal(),
        };
        reply(&answer, response);
    }

    fn input(&mut self, _: Instant, _: crm_node::Input) {}

    fn handle_timeout(&mut self, now: Instant) {
        self.attributes.handle_timeout(now);
        self.execute_effects(now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.attributes.poll_timeout()
    }
}

/// Logs the values that would be written to the CIB.
fn log_written(written: &[Written]) {
    let mut changes: BTreeMap<(&str, Option<&str>), usize> = BTreeMap::new();
    for Written { name, set, .. } in written {
        *changes.entry((name, set.as_deref())).or_default() += 1;
    }
    for ((name, set), count) in changes {
        let plural = if count == 1 { "" } else { "s" };
        let set = set.unwrap_or("default");
        info!("Processed {count} private change{plural} for {name} (set {set})");
    }
}

//! A model of the supervisors of the database `pg`: their reports, restarts and bids. `tests/database` simulates
//! the real ones, without a cluster.

use crm_api::Request;
use crm_attributes::{Change, Update};
use crm_executor::Agent;
use crm_node::Input;
use database_replication::{Details, Position, Quorum, Record, Report, State, names};
use membership_base::NodeId;

use super::Trial;
use crate::world::option;
use crate::world::resources::PROMOTED;

/// A value with which no server starts.
pub(super) const FATAL: &str = "fatal";
const RESTART_MS: u64 = 400;
const BID_MS: u64 = 60_000;

const METADATA: &str = "<resource-agent name='postgresql'><version>1.1</version><parameters>\
    <parameter name='at'/><parameter name='settings' reloadable='1'/></parameters>\
    <actions><action name='reload-agent' timeout='20s'/></actions></resource-agent>";

#[derive(Default)]
pub(super) struct Server {
    /// The settings that it was started with; `None` while it is down.
    pub(super) settings: Option<String>,
    pub(super) restarts: u32,
    /// The time of its start, which may be in the future.
    started_ms: u64,
}

/// Gives `pg` the agent of a database.
pub(super) fn as_database(configuration: &str) -> String {
    let primitive = "id=\"pg\" class=\"ocf\"";
    let old = format!("{primitive} provider=\"sim\" type=\"Any\"");
    let new = format!("{primitive} provider=\"systole\" type=\"postgresql\"");
    configuration
        .replace(&old, &new)
        .replace("\"notify\" value=\"true\"", "\"notify\" value=\"false\"")
}

pub(super) fn configured_settings(cib: &cib_xml::Doc) -> &str {
    let resources = cib_model::section(cib.root(), "resources");
    let pair = resources.and_then(|all| cib_model::database::settings_of(all).next());
    pair.and_then(|pair| pair.attr("value")).unwrap_or_default()
}

impl Trial {
    pub(super) fn supervise(&mut self) {
        if self.clone != "pg" {
            return;
        }
        let checker = &self.world.checker;
        self.servers.retain(|id, _| checker.is_active("pg", *id));

        if let Some(bidder) = self.world.hooks.bidder {
            let is_over = self.now_ms() > self.bid_until_ms || !self.servers.contains_key(&bidder);
            if is_over || checker.is_active(PROMOTED, bidder) {
                self.world.hooks.bidder = None;
                self.world.say_score(bidder);
            }
        }

        for id in self.nodes() {
            if self.responds(id) {
                self.take_request(id);
                let report = self.run_server(id);
                self.publish(id, report);
            }
        }
    }

    fn attribute(&self, id: NodeId, name: &str) -> Option<&str> {
        self.world.hosts[&id].daemon.as_ref()?.node.attributes().get(&self.world.names[&id], name)
    }

    fn take_request(&mut self, id: NodeId) {
        let name = names::request("pg");
        let Some(request) = self.attribute(id, &name).map(str::parse) else { return };
        self.ask(id, Request::UpdateAttributes(vec![Update::new("", &name, Change::Delete)]));

        let now_ms = self.now_ms();
        match (request, self.servers.get_mut(&id)) {
            (Ok(database_replication::Request::Restart), Some(server)) => {
                *server = Server {
                    settings: None,
                    restarts: server.restarts + 1,
                    started_ms: now_ms + RESTART_MS,
                };
            }
            (Ok(database_replication::Request::Switchover), Some(_)) => {
                self.bid_until_ms = now_ms + BID_MS;
                let outbid = self.world.hooks.bidder.replace(id);
                for node in outbid.into_iter().chain([id]) {
                    self.world.say_score(node);
                }
            }
            _ => {}
        }
    }

    fn run_server(&mut self, id: NodeId) -> Option<Report> {
        if !self.world.checker.is_active("pg", id) {
            return None;
        }
        let now_ms = self.now_ms();
        let settings =
            configured_settings(self.world.hosts[&id].daemon.as_ref()?.node.cib()).to_owned();
        let is_fatal = settings.contains(FATAL);

        let server =
            self.servers.entry(id).or_insert(Server { started_ms: now_ms, ..Server::default() });
        let is_due = now_ms >= server.started_ms;
        if server.settings.is_none() && is_due && !is_fatal {
            server.settings = Some(settings.clone());
        }

        let mut report =
            Report { details: Details { settings, ..Details::default() }, ..Report::default() };
        let Some(in_effect) = &server.settings else {
            if is_due {
                report.problem = Some("the server does not start".to_owned());
            }
            return Some(report);
        };
        if *in_effect != report.details.settings {
            report.details.pending_restart.push("buffers".to_owned());
        }
        report.details.started_ms = server.started_ms;
        report.system = Some("1".to_owned());
        report.position = Some(Position { timeline: 1, offset: 1 });
        report.is_candidate = true;
        report.state = State::Streaming;

        if self.world.checker.is_active(PROMOTED, id) {
            let standbys = self
                .servers
                .iter()
                .filter(|(other, server)| **other != id && server.settings.is_some());
            report.lag = standbys.map(|(other, _)| (self.world.names[other].clone(), 0)).collect();
            report.state = State::Primary;
            self.record_primary(id);
        }
        Some(report)
    }

    fn record_primary(&mut self, id: NodeId) {
        let primary = self.world.names[&id].clone();
        let voters = self.world.names.values().filter(|name| **name != primary).cloned().collect();
        let quorum = Quorum { voters, copies: 1 };
        let record =
            Record { system: "1".to_owned(), timeline: 1, primary, quorum, ..Record::default() }
                .to_string();

        let name = names::record("pg");
        let daemon = self.world.hosts[&id].daemon.as_ref();
        if daemon.and_then(|daemon| daemon.node.cib().root().find_id(&name)?.attr("value"))
            != Some(&record)
        {
            self.ask(id, option(&name, &record));
        }
    }

    fn publish(&mut self, id: NodeId, report: Option<Report>) {
        let name = names::report("pg");
        let value = report.map(|report| report.encode());
        if value.is_some() && self.attribute(id, &names::score("pg")).is_none() {
            self.world.say_score(id);
        }
        if self.attribute(id, &name) != value.as_deref() {
            let update = Update::new("", &name, value.map_or(Change::Delete, Change::Set));
            self.ask(id, Request::UpdateAttributes(vec![Update { private: true, ..update }]));
        }
    }
}

impl crate::world::World {
    /// Lets a node know that the settings of a database are applied by a reload.
    pub(in crate::world) fn describe_database_agent(
        &mut self,
        host: NodeId,
        incarnation: u64,
        agent: &Agent,
    ) {
        let input = Box::new(Input::Metadata { agent: agent.clone(), text: METADATA.to_owned() });
        self.schedule(self.now, crate::world::What::Finished { host, incarnation, input });
    }
}

//! A model of the supervisors of the database `pg`: their reports, restarts, restores and bids.
//! `tests/database` simulates the real ones, without a cluster.

use crm_api::Request;
use crm_attributes::{Change, Update};
use crm_executor::Agent;
use crm_node::Input;
use database_replication::stakes::Stakes;
use database_replication::{
    Details, Outcome, Position, Quorum, Record, Report, RestoreOrder, State, names,
};
use membership_base::NodeId;

use super::Trial;
use crate::world::option;
use crate::world::resources::PROMOTED;

/// A value with which no server starts, and a restore command that fails.
pub(super) const FATAL: &str = "fatal";
/// The node whose data is adopted.
pub(super) const SOURCE: NodeId = NodeId(1);
const VERSION: u32 = 17;
const RESTART_MS: u64 = 400;
const RESTORE_MS: u64 = 1500;
const BID_MS: u64 = 60_000;

const METADATA: &str = "<resource-agent name='postgresql'><version>1.1</version><parameters>\
    <parameter name='at'/><parameter name='settings' reloadable='1'/>\
    <parameter name='version' reloadable='1'/></parameters>\
    <actions><action name='reload-agent' timeout='20s'/></actions></resource-agent>";

#[derive(Default)]
pub(super) struct Server {
    /// The settings that it was started with; `None` while it is down.
    pub(super) settings: Option<String>,
    pub(super) restarts: u32,
    /// The time of its start, which may be in the future.
    started_ms: u64,
    restore: Option<Restore>,
    hand_back: Option<Outcome>,
}

struct Restore {
    order: RestoreOrder,
    /// When its command ends.
    end_ms: u64,
    /// The data has been replaced, although the record may not show that yet.
    is_committed: bool,
    outcome: Outcome,
}

impl Restore {
    fn fail(&mut self, reason: &str) {
        if self.outcome == Outcome::Running && !self.is_committed {
            self.outcome = Outcome::Failed(reason.to_owned());
        }
    }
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
    let pair = resources.and_then(|all| database_workload::settings_of(all).next());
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
                self.run_restore(id);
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
        let order = self.attribute(id, &names::restore_order("pg")).and_then(RestoreOrder::decode);
        match (request, self.servers.get_mut(&id)) {
            (Ok(database_replication::Request::Restart), Some(server)) => {
                server.settings = None;
                server.restarts += 1;
                server.started_ms = now_ms + RESTART_MS;
            }
            (Ok(database_replication::Request::Restore), Some(server)) => {
                let known = server.restore.as_ref().map(|restore| restore.order.id);
                if let Some(order) = order.filter(|order| Some(order.id) != known) {
                    let end_ms = now_ms + RESTORE_MS;
                    server.restarts += 1;
                    server.restore = Some(Restore {
                        order,
                        end_ms,
                        is_committed: false,
                        outcome: Outcome::Running,
                    });
                }
            }
            (Ok(database_replication::Request::CancelRestore), Some(server)) => {
                if let Some(restore) = &mut server.restore {
                    restore.fail("it was cancelled");
                }
            }
            (Ok(database_replication::Request::HandBack), Some(server)) => {
                // With usable data, this model elects a primary at once.
                server.hand_back = Some(if self.world.hooks.has_unusable_data {
                    self.handed_back.insert(id);
                    Outcome::Succeeded
                } else {
                    Outcome::Failed("an election has begun".to_owned())
                });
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

    fn run_restore(&mut self, id: NodeId) {
        let now_ms = self.now_ms();
        let has_primary = !self.world.checker.active(PROMOTED).is_empty();
        let is_recorded = self.record(id).is_some_and(|own| own.system == self.system.to_string());
        let Some(restore) = self.servers.get_mut(&id).and_then(|own| own.restore.as_mut()) else {
            return;
        };
        if has_primary {
            restore.fail("the database has a primary");
        }
        if restore.outcome != Outcome::Running || now_ms < restore.end_ms {
            return;
        }

        if restore.order.command == FATAL {
            restore.fail("the command failed");
        } else if !restore.is_committed {
            restore.is_committed = true;
            self.system += 1;
            self.record_primary(id);
        } else if is_recorded {
            restore.outcome = Outcome::Succeeded;
        } else {
            self.record_primary(id);
        }
    }

    fn record(&self, id: NodeId) -> Option<Record> {
        let cib = self.world.hosts[&id].daemon.as_ref()?.node.cib();
        cib.root().find_id(&names::record("pg"))?.attr("value")?.parse().ok()
    }

    fn run_server(&mut self, id: NodeId) -> Option<Report> {
        if !self.world.checker.is_active("pg", id) {
            return None;
        }
        let now_ms = self.now_ms();
        let settings =
            configured_settings(self.world.hosts[&id].daemon.as_ref()?.node.cib()).to_owned();
        let is_fatal = settings.contains(FATAL) || self.world.hooks.has_unusable_data;

        let server =
            self.servers.entry(id).or_insert(Server { started_ms: now_ms, ..Server::default() });
        let is_due = now_ms >= server.started_ms;
        if server.settings.is_none() && is_due && !is_fatal {
            server.settings = Some(settings.clone());
        }

        let mut report = Report {
            system: Some(self.system.to_string()),
            restore: server.restore.as_ref().map(|own| (own.order.id, own.outcome.clone())),
            hand_back: server.hand_back.clone(),
            details: Details {
                settings,
                version: VERSION,
                stakes: Stakes { as_of: Some(1), ..Stakes::default() },
                ..Details::default()
            },
            ..Report::default()
        };
        if let Some((_, Outcome::Running)) = report.restore {
            report.state = State::Restoring;
            return Some(report);
        }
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
        report.position = Some(Position { timeline: 1, offset: 1 });
        let detached = &self.world.hooks.detached;
        report.is_candidate = !detached.contains(&id);
        report.state = if report.is_candidate { State::Streaming } else { State::Detached };

        if self.world.checker.is_active(PROMOTED, id) {
            let standbys = self.servers.iter().filter(|(other, server)| {
                **other != id && server.settings.is_some() && !detached.contains(other)
            });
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
        let system = self.system.to_string();
        let record = Record { system, timeline: 1, primary, quorum, ..Record::default() };

        if self.record(id).as_ref() != Some(&record) {
            self.ask(id, option(&names::record("pg"), &record.to_string()));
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

//! PostgreSQL as a [`Workload`]: its procedures, its summary, and who may see and command it.
//!
//! This runs in the daemon and the tools. The servers' own decisions are in `workloads/database/replication`.

#![forbid(unsafe_code)]

mod access;
mod adoption;
pub mod creation;
pub mod database;
mod database_restore;
pub mod follow;
pub mod losses;
pub mod needs;
pub mod parameters;
mod primitives;
pub mod read_address;
mod refusals;
mod settings;
mod sites;
mod switchover;

use std::collections::BTreeSet;
use std::net::IpAddr;

use cib_model::Attrs;
use cib_store::Requester;
use cib_xml::Doc;
use crm_api::secret::{Change, Place};
use crm_procedures::kinds::Reader;
use crm_procedures::kinds::drill::Writer;
use crm_procedures::needs::Needs;
use crm_procedures::replicated::Replicated;
use crm_procedures::workload::ServerPort;
use crm_procedures::workload::{Access, AccountSurvey, Replication, Workload};
use crm_service::{Service, Survival};
use database_replication::{Request, names};

pub use self::adoption::Adoption;
pub use self::database_restore::DatabaseRestore;
pub use self::primitives::{databases, settings_of};
pub use self::refusals::Refusals;
pub use self::settings::{Selection, Settings, successor_for_restart};
pub use self::switchover::Switchover;

const KINDS: &[Reader] = &[
    Reader::of::<Adoption>(),
    Reader::of::<DatabaseRestore>(),
    Reader::of::<follow::Follow>(),
    Reader::of::<Settings>(),
    Reader::of::<Switchover>(),
];

/// The resources of `ocf:systole:postgresql`.
pub struct Postgresql;

impl Workload for Postgresql {
    fn kinds(&self) -> &'static [Reader] {
        KINDS
    }

    fn needs(&self, cib: &Doc) -> Vec<Needs> {
        needs::all(cib)
    }

    fn is_unused_secret(&self, cib: &Doc, place: &Place) -> bool {
        access::is_unused_password(cib, place)
    }

    fn objection_to_secret(&self, cib: &Doc, change: &Change) -> Option<String> {
        if !access::is_unusable_password(cib, change) {
            return None;
        }
        Some(format!("{} must be one line without control characters", change.place))
    }

    fn access<'a>(&self, cib: &'a Doc, who: &'a Requester) -> Option<Box<dyn Access + 'a>> {
        Some(Box::new(access::DatabaseAccess::of(cib, who)))
    }

    fn replication(&self) -> Option<&dyn Replication> {
        Some(self)
    }
}

/// That of the agent.
const DEFAULT_PORT: u16 = 5432;

impl Replication for Postgresql {
    fn services<'a>(&self, cib: &'a Doc) -> Vec<&'a str> {
        databases(cib).map(|(id, _)| id).collect()
    }

    fn report_prefix(&self) -> &'static str {
        names::REPORT
    }

    fn account_survey(&self) -> Option<AccountSurvey> {
        Some(AccountSurvey { agent: "postgresql", parameter: (names::QUESTION, names::ACCOUNT) })
    }

    fn summarize(&self, cib: &Doc, service: &Replicated, now_s: i64) -> Service {
        let database = database::read(cib, service);
        // A report is dated by its own node's clock, so it gets the benefit of any known difference.
        let now_s = now_s.saturating_sub(cib_model::clock_offset::spread_s(cib.root()));
        let mut summary = database.summarize(now_s);
        summary.problems.extend(sites::commits_in_one_site(cib, &database, &summary));
        summary.loss = losses::problem(&service.id, losses::of(cib, &service.id).all());
        summary
    }

    fn foresee(&self, cib: &Doc, service: &Replicated, survivors: &BTreeSet<&str>) -> Survival {
        database::read(cib, service).foresee(survivors)
    }

    fn port(&self, _: &Doc, _: &str, _: &str, parameters: &Attrs) -> Option<ServerPort> {
        let number = parameters.get("port").map_or(Ok(DEFAULT_PORT), str::parse).ok()?;
        // Only the agent resolves a name.
        let address = parameters.get("replication_address").map(str::parse).transpose().ok()?;
        Some(ServerPort { number, address, is_for_clients: true })
    }

    fn has_switchover(&self) -> bool {
        true
    }

    fn writer(&self, cib: &Doc, service: &Replicated, address: Option<IpAddr>) -> Option<Writer> {
        let database = database::read(cib, service);
        if service.parameters.get("follow").is_some() {
            return None;
        }

        let hosts = match address {
            Some(address) => vec![address.to_string()],
            None => database.reports.values().map(|report| report.details.host.clone()).collect(),
        };
        let given =
            service.parameters.iter().map(|(name, value)| (name.to_string(), value.to_string()));
        // This names the resource, and gives the call its secrets.
        let owner = (cib_model::container::BUNDLE.to_owned(), service.id.clone());

        Some(Writer {
            agent: "postgresql".to_owned(),
            parameters: given.chain([owner]).collect(),
            hosts,
            nodes: service.running.clone(),
            place: "the large objects of the role systole_replication in the database postgres"
                .to_owned(),
        })
    }

    fn interrupted_by<'a>(&self, attribute: &'a str, value: &str) -> Option<&'a str> {
        if value.parse() != Ok(Request::Restart) {
            return None;
        }
        attribute.strip_prefix(&names::request(""))
    }
}

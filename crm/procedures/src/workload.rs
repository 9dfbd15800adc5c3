//! What the core asks of a workload, such as a database.
//!
//! A workload depends on the core, and not the reverse. So the programs pass the list of all [`Workloads`] to
//! whatever reads a record or summarizes a service.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use cib_model::Attrs;
use cib_store::Requester;
use cib_xml::Doc;
use crm_api::Request;
use crm_api::secret::{Change, Place};
use crm_service::{Service, Survival};

use crate::kinds::drill::Writer;
use crate::kinds::{self, RawWork, Reader, Work};
use crate::needs::{self, Breach, Needs};
use crate::replicated::Replicated;
use crate::task::Observer;

/// A kind of service with its own commands and state. One that only needs an agent is not a workload.
pub trait Workload: Sync {
    /// Its kinds of procedures.
    fn kinds(&self) -> &'static [Reader];

    /// What each of its services needs from the configuration.
    fn needs(&self, _cib: &Doc) -> Vec<Needs> {
        Vec::new()
    }

    /// If it keeps a record in the block of cluster options with this id: a noun for that record.
    fn recorded_in(&self, _block: &str) -> Option<&'static str> {
        None
    }

    /// The secrets that its records refer to. A joining node gets them even if no resource does.
    fn recorded_secrets(&self, _cib: &Doc) -> Vec<Place> {
        Vec::new()
    }

    /// Whether a secret is for one of its services that does not exist, so that [`Access`] decides on a change.
    fn is_unused_secret(&self, _cib: &Doc, _place: &Place) -> bool {
        false
    }

    /// Why one of its services could not work with a secret.
    fn objection_to_secret(&self, _cib: &Doc, _change: &Change) -> Option<String> {
        None
    }

    /// The rights of a user, if its node attributes have rules of their own.
    fn access<'a>(&self, _cib: &'a Doc, _who: &'a Requester) -> Option<Box<dyn Access + 'a>> {
        None
    }

    fn replication(&self) -> Option<&dyn Replication> {
        None
    }
}

/// A workload whose services replicate their data. The core judges only their summaries.
pub trait Replication {
    /// The ids of its services' primitives.
    fn services<'a>(&self, cib: &'a Doc) -> Vec<&'a str>;

    /// Each server reports its state in the private node attribute with this prefix and the id of its service.
    fn report_prefix(&self) -> &'static str;

    /// How the nodes get those reports, unless the servers send them. `None` also if there is no service.
    fn observer(&self, _cib: &Doc) -> Option<Observer> {
        None
    }

    /// How a tool has the primary report anew what a change of the primary would destroy.
    fn account_survey(&self) -> Option<AccountSurvey> {
        None
    }

    /// `now_s` is in seconds since the epoch.
    fn summarize(&self, cib: &Doc, service: &Replicated, now_s: i64) -> Service;

    /// What the servers on the `survivors` would do if all others were lost now.
    fn foresee(&self, cib: &Doc, service: &Replicated, survivors: &BTreeSet<&str>) -> Survival;

    /// The port at which the server on a node is reached. `parameters` are those that it has there.
    fn port(&self, cib: &Doc, id: &str, node: &str, parameters: &Attrs) -> Option<ServerPort>;

    /// Whether a procedure of its own changes the primary. Otherwise constraints do.
    fn has_switchover(&self) -> bool {
        false
    }

    /// The client with which a drill writes to a service. `address` follows its primary.
    fn writer(
        &self,
        _cib: &Doc,
        _service: &Replicated,
        _address: Option<IpAddr>,
    ) -> Option<Writer> {
        None
    }

    /// The id of the service whose server a node attribute interrupts on purpose.
    fn interrupted_by<'a>(&self, attribute: &'a str, value: &str) -> Option<&'a str>;
}

/// The TCP port of a replicated service on one node.
pub struct ServerPort {
    pub number: u16,
    /// The address for the replication, if that is not the node's first one in the ring.
    pub address: Option<IpAddr>,
    /// Whether each server connects to the primary, as the clients do. Otherwise two servers share one connection.
    pub is_for_clients: bool,
}

/// The action `survey` of a built-in agent, which returns once the primary on its node has published a new report.
pub struct AccountSurvey {
    pub agent: &'static str,
    /// The name and the value of the parameter that asks for this.
    pub parameter: (&'static str, &'static str),
}

/// The rights of a user whom ACLs restrict, with regard to one workload.
pub trait Access {
    /// Denies a request, whatever the ACLs of the status section allow. The error says what the user may not do.
    fn check(&self, request: &Request) -> Result<(), &'static str>;

    /// Whether the user may set a node attribute without access to the status section.
    fn grants_attribute(&self, name: &str) -> bool;

    /// The part of a private attribute's value that the user may see.
    fn visible(&self, name: &str, value: &str) -> Option<String>;
}

/// The workloads of a program.
#[derive(Clone, Copy)]
pub struct Workloads(pub &'static [&'static dyn Workload]);

impl Workloads {
    pub const NONE: Workloads = Workloads(&[]);

    pub fn iter(self) -> impl Iterator<Item = &'static dyn Workload> {
        self.0.iter().copied()
    }

    /// The general kinds of procedures, and those of the workloads.
    pub fn kinds(self) -> impl Iterator<Item = &'static Reader> {
        kinds::GENERAL.iter().chain(self.iter().flat_map(|workload| workload.kinds()))
    }

    /// The id of each replicated service, with its workload.
    pub fn services(self, cib: &Doc) -> Vec<(&str, &'static dyn Replication)> {
        let mut all = Vec::new();
        for workload in self.replicating() {
            all.extend(workload.services(cib).into_iter().map(|id| (id, workload)));
        }
        all
    }

    /// The needs of all services.
    pub fn needs(self, cib: &Doc) -> Vec<Needs> {
        self.iter().flat_map(|workload| workload.needs(cib)).collect()
    }

    /// The needs that the change from `before` to `after` breaks.
    pub fn breaches(self, before: &Doc, after: &Doc) -> Vec<Breach> {
        needs::breaches(|cib| self.needs(cib), before, after)
    }

    pub fn replicating(self) -> impl Iterator<Item = &'static dyn Replication> {
        self.iter().filter_map(|workload| workload.replication())
    }

    /// If a node attribute is a server's report: the id of its service, with its workload.
    pub fn reported_in(self, attribute: &str) -> Option<(&str, &'static dyn Replication)> {
        self.replicating().find_map(|workload| {
            Some((attribute.strip_prefix(workload.report_prefix())?, workload))
        })
    }

    pub fn access<'a>(self, cib: &'a Doc, who: &'a Requester) -> Vec<Box<dyn Access + 'a>> {
        self.iter().filter_map(|workload| workload.access(cib, who)).collect()
    }

    pub fn is_unused_secret(self, cib: &Doc, place: &Place) -> bool {
        self.iter().any(|workload| workload.is_unused_secret(cib, place))
    }

    /// `None` if the work is damaged, or of an unknown kind.
    pub(crate) fn read(self, work: &RawWork) -> Option<Work> {
        self.kinds().find_map(|kind| kind.read(work))
    }
}

impl fmt::Debug for Workloads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} workloads", self.0.len())
    }
}

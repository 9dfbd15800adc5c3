//! [`Cluster`]: the connection that all queries and actions use, with a typed method for each common request.
//!
//! A CIB file can stand in for the cluster, and a remote node serves only some requests. Methods for optional information
//! therefore return `None` or an empty result in those cases, instead of an error.

mod file;
mod roles;
mod stashing;

use std::time::Duration;

use admin_base::cib::{Cib as _, FileCib};
use admin_base::dates::Date;
use anyhow::{Context as _, bail};
use cib_model::clock_offset;
use cib_store::{Operation, Target};
use cib_xml::Doc;
use crm_api::{ChangeVerdict, CibProblems, Idle, Info, Membership, Request, Response, exit};
use crm_fencer::{Readiness, Record};
use crm_ipc::{Client, Error};
use crm_procedures::replicated::Reports;
use crm_procedures::workload::Replication;
use crm_readiness::Results;

/// The payload of a response that must be this variant.
macro_rules! payload {
    ($response:expr, $variant:ident) => {
        match $response {
            Response::$variant(payload) => payload,
            other => bail!("unexpected response from the daemon: {other:?}"),
        }
    };
}

/// A connection to a node's daemon, or a CIB file in place of a cluster.
pub struct Cluster {
    source: Source,
    /// If set, write requests are rejected with this reason.
    frozen: Option<&'static str>,
    /// See [`Cluster::take_warnings`].
    warnings: Vec<String>,
}

enum Source {
    Daemon(Client),
    File(Box<FileCib>),
}

impl Cluster {
    pub fn over(client: Client) -> Cluster {
        Cluster { source: Source::Daemon(client), frozen: None, warnings: Vec::new() }
    }

    /// Uses a CIB file. Requests that need a running cluster are rejected.
    pub fn in_file(file: FileCib) -> Cluster {
        Cluster { source: Source::File(Box::new(file)), frozen: None, warnings: Vec::new() }
    }

    /// Whether this is a running cluster.
    pub fn is_live(&self) -> bool {
        matches!(self.source, Source::Daemon(_))
    }

    /// Requires a running cluster.
    ///
    /// # Errors
    /// If the target is a CIB file.
    pub fn ensure_live(&self) -> anyhow::Result<()> {
        if !self.is_live() {
            return Err(file::no_cluster().into());
        }
        Ok(())
    }

    /// Rejects all further write requests with this reason.
    pub fn freeze(&mut self, reason: &'static str) {
        self.frozen = Some(reason);
    }

    /// Sends a request and waits for the response.
    ///
    /// # Errors
    /// A [`crm_ipc::Error`] if the daemon does not respond, or rejects the request.
    pub fn ask(&mut self, mut request: Request) -> anyhow::Result<Response> {
        // If the CIB still uses the former role names, `Master` and `Slave`, write those.
        if let Request::Cib { operation, .. } | Request::CheckChange(operation) = &mut request
            && let Some(renamed) = roles::with_former_names(operation)
            && self.cib().is_ok_and(|cib| admin_base::roles::are_former(&cib))
        {
            *operation = renamed;
        }
        Ok(self.send(&request)?)
    }

    /// Sends a request unchanged, unless it is a write and the connection is frozen.
    fn send(&mut self, request: &Request) -> Result<Response, Error> {
        if let Some(reason) = self.frozen
            && !is_read_only(request)
        {
            return Err(Error::Failed { code: exit::USAGE, reason: reason.to_owned() });
        }
        match &mut self.source {
            Source::Daemon(client) => client.ask(request),
            Source::File(cib) => file::answer(cib, request),
        }
    }

    /// Writes to the CIB without any check. Operators' changes use a
    /// [`Transaction`](crate::writing::transaction::Transaction) instead. The passwords that it sets go to the
    /// [secret store](crate::shared::passwords).
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn write(&mut self, mut operation: Operation) -> anyhow::Result<()> {
        if self.is_live() && super::passwords::are_named_in(&mut operation) {
            return self.write_stashing(operation);
        }
        self.write_as_is(operation)
    }

    fn write_as_is(&mut self, operation: Operation) -> anyhow::Result<()> {
        if matches!(&operation, Operation::Transaction(steps) if steps.is_empty()) {
            return Ok(());
        }
        self.ask(Request::Cib { operation, force: false }).map(drop)
    }

    /// Sends a request; `None` if the user lacks permission or the information is unavailable.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn request_if_allowed(&mut self, request: Request) -> anyhow::Result<Option<Response>> {
        match self.send(&request) {
            Err(Error::Failed { code: exit::INSUFFICIENT_PRIVILEGES, .. }) => Ok(None),
            Err(_) if !self.is_live() => Ok(None),
            answer => Ok(Some(answer?)),
        }
    }

    /// The next event, after [`Request::Subscribe`].
    ///
    /// # Errors
    /// If the connection breaks.
    pub fn receive(&mut self) -> anyhow::Result<Response> {
        match &mut self.source {
            Source::Daemon(client) => Ok(client.receive()?),
            Source::File(_) => Err(file::no_cluster().into()),
        }
    }

    /// The state of the node and its cluster.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn info(&mut self) -> anyhow::Result<Info> {
        Ok(*payload!(self.ask(Request::Info)?, Info))
    }

    /// The present time by the DC's clock, for an end on which the DC will act.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn dc_time(&mut self) -> anyhow::Result<Date> {
        let mut ahead_s = 0;
        if self.is_live() {
            ahead_s = clock_offset::dc_ahead_s(self.cib()?.root(), &self.info()?.name);
        }
        Ok(Date::local(Date::now().epoch().saturating_add(ahead_s)))
    }

    /// See [`Client::await_idle`]. A file has no DC to wait for.
    pub(crate) fn await_idle(&mut self, timeout: Duration) -> Result<Idle, Error> {
        match &mut self.source {
            Source::Daemon(client) => client.await_idle(timeout),
            Source::File(_) => Ok(Idle::Reached),
        }
    }

    /// The latest results of the nodes' checks: empty for a file, and `None` for a user who
    /// is restricted by ACLs.
    ///
    /// # Errors
    /// If the connection breaks.
    pub fn failover_checks(&mut self) -> anyhow::Result<Option<Results>> {
        if !self.is_live() {
            return Ok(Some(Results::new()));
        }
        match self.request_if_allowed(Request::FailoverChecks) {
            Ok(Some(Response::FailoverChecks(results))) => self.with_records(results).map(Some),
            Ok(Some(other)) => bail!("unexpected response from the daemon: {other:?}"),
            Ok(None) => Ok(None),
            // This is a remote node, and its cluster runs Pacemaker.
            Err(error) if matches!(error.downcast_ref(), Some(crm_ipc::Error::Failed { .. })) => {
                Ok(Some(Results::new()))
            }
            Err(error) => Err(error),
        }
    }

    /// Whether ACLs may have removed something from `view`, the CIB as this user has read it.
    pub(crate) fn hides_parts_of(&mut self, view: &Doc) -> anyhow::Result<bool> {
        if let Source::File(file) = &self.source {
            return Ok(file.is_filtered());
        }
        Ok(cib_store::acl::may_be_filtered(view) && self.failover_checks()?.is_none())
    }

    /// Whether the daemon knows the requests of this version.
    pub(crate) fn supports(&mut self, version: u8) -> anyhow::Result<bool> {
        match &mut self.source {
            Source::Daemon(client) => Ok(client.supports(version)?),
            Source::File(_) => Ok(true),
        }
    }

    /// See [`Request::PasswordStamp`]. Fallback for 0.6.0: `None`.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn password_stamp(&mut self, user: &str) -> anyhow::Result<Option<String>> {
        if !self.supports(crm_api::EVIDENCE_SINCE)? {
            return Ok(None);
        }
        let request = Request::PasswordStamp { user: user.to_owned() };
        Ok(Some(payload!(self.ask(request)?, PasswordStamp)))
    }

    /// Adds the members' records of evidence. A remote node does not serve them.
    fn with_records(&mut self, mut results: Results) -> anyhow::Result<Results> {
        if results.is_empty() {
            return Ok(results);
        }

        // Fallback for 0.6.0: its daemon has only records of starts, and hangs up after a request that it does not know.
        let has_evidence = self.supports(crm_api::EVIDENCE_SINCE)?;
        let request = if has_evidence { Request::Evidence } else { Request::Starts };

        let mut records = match self.ask(request) {
            Err(error) if is_unavailable(&error) => return Ok(results),
            Ok(Response::Starts(all)) => {
                all.into_iter().map(|(member, starts)| (member, starts.into())).collect()
            }
            answer => payload!(answer?, Evidence),
        };
        for (member, own) in &mut results {
            own.records = records.remove(member);
        }
        Ok(results)
    }

    /// The progress of all procedures, as JSON. `None` for a file and a remote node.
    pub(crate) fn procedures(&mut self) -> anyhow::Result<Option<Vec<String>>> {
        if !self.is_live() {
            return Ok(None);
        }

        match self.ask(Request::Procedures) {
            Err(error) if is_unavailable(&error) => Ok(None),
            answer => Ok(Some(payload!(answer?, Procedures))),
        }
    }

    /// Whether acknowledged changes are at risk or lost. `None` for a file, a remote node,
    /// or a user whom ACLs restrict.
    ///
    /// # Errors
    /// If the connection breaks.
    pub fn cib_problems(&mut self) -> anyhow::Result<Option<CibProblems>> {
        if !self.is_live() {
            return Ok(None);
        }

        match self.send(&Request::CibProblems) {
            Err(Error::Failed { .. }) => Ok(None),
            answer => Ok(Some(payload!(answer?, CibProblems))),
        }
    }

    /// The daemon's verdict on a change. `None` for a file, or if it would refuse the write anyway.
    pub(crate) fn check_change(
        &mut self,
        operation: &Operation,
    ) -> anyhow::Result<Option<ChangeVerdict>> {
        if !self.is_live() {
            return Ok(None);
        }

        match self.ask(Request::CheckChange(operation.clone())) {
            Err(error) if is_unavailable(&error) => Ok(None),
            answer => Ok(Some(payload!(answer?, ChangeVerdict))),
        }
    }

    /// Members, votes and links, as the node sees them.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn membership(&mut self) -> anyhow::Result<Membership> {
        Ok(*payload!(self.ask(Request::Membership)?, Membership))
    }

    /// Whether each member can be fenced by the others; empty if this is not verified.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn readiness(&mut self) -> anyhow::Result<Vec<Readiness>> {
        Ok(payload!(self.ask(Request::Readiness)?, Readiness))
    }

    /// Like [`Cluster::membership`]; `None` if the user lacks permission or the target is a file.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn membership_if_allowed(&mut self) -> anyhow::Result<Option<Membership>> {
        let Some(response) = self.request_if_allowed(Request::Membership)? else {
            return Ok(None);
        };
        Ok(Some(*payload!(response, Membership)))
    }

    /// The latest outages of nodes, oldest first; empty if the user lacks permission.
    pub(crate) fn absences(&mut self) -> anyhow::Result<Vec<crm_history::Absence>> {
        let Some(response) = self.request_if_allowed(Request::Absences)? else {
            return Ok(Vec::new());
        };
        Ok(payload!(response, Absences))
    }

    /// Fencing operations with their times, oldest first.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn fencing_history(&mut self) -> anyhow::Result<Vec<(Record, u64)>> {
        Ok(payload!(self.ask(Request::FencingHistory)?, Fencing))
    }

    /// The ids of all fence devices, or of those that can fence `target`.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn fence_devices(&mut self, target: Option<String>) -> anyhow::Result<Vec<String>> {
        Ok(payload!(self.ask(Request::FencingDevices { target })?, Devices))
    }

    /// Transient attributes as name, node and value, optionally only those of one name or node.
    pub(crate) fn attributes(
        &mut self,
        name: Option<String>,
        node: Option<String>,
    ) -> anyhow::Result<Vec<(String, String, String)>> {
        Ok(payload!(self.ask(Request::QueryAttributes { name, node })?, Attributes))
    }

    /// The reports of a database's instances.
    pub(crate) fn reports(
        &mut self,
        workload: &dyn Replication,
        id: &str,
    ) -> anyhow::Result<Reports> {
        let name = format!("{}{id}", workload.report_prefix());
        let values = self.attributes(Some(name), None)?.into_iter();
        Ok(values.map(|(_, node, text)| (node, text)).collect())
    }

    /// The whole CIB, filtered by the user's permissions.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn cib(&mut self) -> anyhow::Result<Doc> {
        // Read a file directly: serializing the document and parsing it again would take longer than most commands.
        if let Source::File(file) = &mut self.source {
            return Ok(file.read().map_err(file::refused)?);
        }
        self.query(Operation::query_all())
    }

    /// The CIB root element only, with the version and last author.
    ///
    /// # Errors
    /// As [`Cluster::ask`].
    pub fn cib_root(&mut self) -> anyhow::Result<Doc> {
        self.query(Operation::Query { target: Target::Whole, no_children: true, paths: false })
    }

    fn query(&mut self, operation: Operation) -> anyhow::Result<Doc> {
        match self.ask(Request::Cib { operation, force: false })? {
            Response::Cib(Some(xml)) => Doc::parse(&xml).context("the CIB cannot be read"),
            other => bail!("unexpected response from the daemon: {other:?}"),
        }
    }
}

/// Whether the daemon has refused a query for a reason other than its load.
pub(crate) fn is_unavailable(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(Error::Failed { code, .. }) if *code != exit::BUSY)
}

/// Whether a request is allowed on a frozen connection.
fn is_read_only(request: &Request) -> bool {
    match request {
        Request::Cib { operation, .. } => operation.is_query(),
        Request::QueryAttributes { .. }
        | Request::FencingHistory
        | Request::FencingDevices { .. }
        | Request::Info
        | Request::Membership
        | Request::Cmap { .. }
        | Request::Subscribe
        | Request::Absences
        | Request::ActFor { .. }
        | Request::Readiness
        | Request::FailoverChecks
        | Request::RepeatFailoverChecks
        | Request::History { .. }
        | Request::CibProblems
        | Request::CheckChange(_)
        | Request::Procedures
        | Request::Incidents
        | Request::SharedDisks
        | Request::DetailedProspects
        | Request::Objections
        | Request::Inquire(_)
        | Request::Starts
        | Request::Evidence => true,
        _ => false,
    }
}

//! Queries that are evaluated against a copy of the CIB, outside the machines.
//!
//! The client controls the cost of a CIB search, and of a change that is ultimately rejected. The driver
//! therefore evaluates queries on other threads, against the [`Node::snapshot`] taken when a query is
//! dequeued. That snapshot contains everything acknowledged before the query was submitted, and queued
//! queries hold no copies.
//!
//! A change by a user who is subject to ACLs is first applied to the copy as a dry run. If that fails, the
//! user gets the error and the change is not broadcast. (As in a query, a change that another node has only
//! just acknowledged may be missing.)
//!
//! [`Node::snapshot`]: crate::Node::snapshot

use cib_store::acl::AclView;
use cib_store::{Context, Operation, Requester, StoreError};
use cib_xml::{Doc, Style};
use crm_api::{ChangeVerdict, Request, Response};
use crm_procedures::Workloads;

use crate::acl_filter::readable_part;
use crate::authorization::{check_acls, check_attribute_edits, check_server_settings};

/// A query from a tool.
pub struct Query {
    pub(crate) workloads: Workloads,
    pub(crate) who: Requester,
    pub(crate) asked: Asked,
}

pub(crate) enum Asked {
    /// A CIB query, or the dry run of a change.
    Cib { operation: Operation, force: bool },
    /// Filter this response by the user's ACLs.
    PartOf(Response),
    /// Authorize a request that is not itself a CIB change.
    Act(Request),
}

/// The result of a [`Query`].
pub struct Answer(pub(crate) Outcome);

impl From<Response> for Answer {
    fn from(response: Response) -> Answer {
        Answer(Outcome::Reply(response))
    }
}

pub(crate) enum Outcome {
    Reply(Response),
    /// The change would succeed.
    Change {
        who: Requester,
        operation: Operation,
        force: bool,
    },
    /// The request is authorized.
    Act {
        who: Requester,
        request: Request,
    },
}

impl Query {
    /// The name of the requesting user.
    pub fn user(&self) -> &str {
        &self.who.user
    }

    /// Whether the driver has to [`judge`](Query::judge) this query, because that needs the scheduler.
    pub fn needs_guard(&self) -> bool {
        matches!(self.asked, Asked::Act(Request::CheckChange(_)))
    }

    /// As [`Query::answer`]. `guard` gets the result of a change to check, if the user may make that change.
    pub fn judge(self, cib: &Doc, guard: impl FnOnce(&Doc) -> ChangeVerdict) -> Answer {
        let Asked::Act(Request::CheckChange(operation)) = &self.asked else {
            return self.answer(cib);
        };
        match attempt(cib, &self.who, operation) {
            Ok(after) => Response::ChangeVerdict(guard(&after)).into(),
            Err(error) => refusal(error).into(),
        }
    }

    /// Evaluates the query against a CIB. Takes at most a fraction of a second for a user who is subject to
    /// ACLs, and up to several seconds for others.
    pub fn answer(self, cib: &Doc) -> Answer {
        let Query { workloads, who, asked } = self;
        Answer(match asked {
            Asked::PartOf(response) => {
                let rules = workloads.access(cib, &who);
                Outcome::Reply(readable_part(&AclView::of(cib, &who), &rules, response))
            }
            Asked::Cib { operation: Operation::Query { target, no_children, paths }, .. } => {
                let found = cib_store::query(cib, &who, &target, no_children, paths);
                let text = found.map(|found| found.root().to_xml(Style::Pretty));
                Outcome::Reply(text.map_or_else(refusal, |text| Response::Cib(Some(text))))
            }
            Asked::Cib { operation, force } => match check_change(workloads, cib, &who, &operation)
            {
                Ok(()) => Outcome::Change { who, operation, force },
                Err(denial) => Outcome::Reply(denial),
            },
            Asked::Act(request) => match check_rights(workloads, cib, &who, &request) {
                Ok(()) => Outcome::Act { who, request },
                Err(denial) => Outcome::Reply(denial),
            },
        })
    }
}

/// The DC takes the steps of a procedure with its own rights, so the user must be allowed to take them too.
fn check_rights(
    workloads: Workloads,
    cib: &Doc,
    who: &Requester,
    request: &Request,
) -> Result<(), Response> {
    let Request::OrderProcedure(order) = request else {
        return check_acls(workloads, cib, who, request);
    };
    let steps = crm_procedures::orders::rights(workloads, cib, &who.user, order);
    for step in steps.map_err(|(code, reason)| Response::Failed { code, reason })? {
        match &step {
            Request::Cib { operation, .. } => check_change(workloads, cib, who, operation)?,
            other => check_acls(workloads, cib, who, other)?,
        }
    }
    Ok(())
}

fn check_change(
    workloads: Workloads,
    cib: &Doc,
    who: &Requester,
    operation: &Operation,
) -> Result<(), Response> {
    let after = attempt(cib, who, operation).map_err(refusal)?;
    check_server_settings(cib, &after, who)?;
    check_attribute_edits(workloads, cib, &after, who)
}

/// Applies a change to a copy as a dry run.
fn attempt(cib: &Doc, who: &Requester, operation: &Operation) -> Result<Doc, StoreError> {
    let cx = Context {
        who,
        origin: "",
        now_seconds: Some(0),
        validate: true,
        valid: false,
        check_features: true,
        hides_passwords: true,
    };
    let mut copy = cib.clone();
    cib_store::apply(&mut copy, operation, &cx)?;
    Ok(copy)
}

/// Converts a store error to a response.
pub(crate) fn refusal(error: StoreError) -> Response {
    Response::Failed { code: error.exit_code(), reason: error.to_string() }
}

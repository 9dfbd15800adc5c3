//! Decides who may make which request. The driver has already authenticated the user.

use cib_store::Requester;
use cib_store::acl::{self, StatePart};
use cib_xml::Doc;
use crm_api::{Request, Response, exit};
use crm_attributes::Dampening;

use crate::database_access::{DatabaseAccess, is_report, is_unusable_password, is_unused_password};

/// Whether a user may make a request.
#[derive(Debug)]
pub enum Authorization {
    /// The request is allowed. ACLs may still filter its response.
    Allowed,
    /// The user's ACLs decide. The node has them evaluated outside the machines, as a [`crate::Query`].
    SubjectToAcls,
    /// The request is refused, with this response.
    Denied(Response),
}

/// Whether ACLs apply to a user.
pub(crate) fn is_restricted(cib: &Doc, who: &Requester) -> bool {
    acl::scope(cib, who) != acl::Scope::Administrator
}

/// Authorizes any request, whether the node or its driver answers it.
pub(crate) fn authorize(cib: &Doc, who: &Requester, request: &Request) -> Authorization {
    use Authorization::{Allowed, Denied, SubjectToAcls};
    let require =
        |is_met: bool, what: &str| if is_met { Allowed } else { Denied(denial(who, what)) };
    let acls_if = |apply: bool| if apply { SubjectToAcls } else { Allowed };
    let unfiltered = |data: &str| {
        require(!is_restricted(cib, who), &format!("view the {data}: ACLs cannot be applied to it"))
    };
    let is_root = who.user == "root";
    match request {
        // Even without `enable-acl`, other users' requests have a cost limit, which a dry run checks.
        Request::Cib { .. } => acls_if(acl::required(who)),
        // With its reports filtered out, a running database would look stopped.
        Request::QueryAttributes { name: Some(name), .. } if is_report(name) => {
            acls_if(is_restricted(cib, who))
        }
        // ACLs filter the responses and events.
        Request::QueryAttributes { .. }
        | Request::FencingHistory
        | Request::FencingDevices { .. }
        | Request::Readiness
        | Request::Info
        | Request::Procedures
        | Request::AwaitIdle { .. }
        | Request::Ping { .. }
        | Request::Subscribe => Allowed,
        Request::Membership | Request::Cmap { .. } | Request::Absences => unfiltered("membership"),
        Request::FailoverChecks | Request::RepeatFailoverChecks => unfiltered("failover readiness"),
        Request::History { .. } => unfiltered("history"),
        Request::Log { .. } => unfiltered("log"),
        Request::ResourceLog(_) => unfiltered("log of a resource"),
        Request::CibProblems => unfiltered("state of the CIB's copies"),
        Request::Watchdogs { test: None } => unfiltered("watchdogs"),
        Request::Watchdogs { test: Some(_) } => {
            require(is_root, "test watchdogs: root is required")
        }
        Request::Incidents => unfiltered("incident log"),
        // See `check_acls`. No ACL permits the last three, and a node does not serve them.
        Request::UpdateAttributes(_)
        | Request::ClearAttributes { .. }
        | Request::RefreshAttributes
        | Request::Fence { .. }
        | Request::ConfirmFenced { .. }
        | Request::ClearFencingHistory { .. }
        | Request::ForgetResource { .. }
        | Request::FailResource { .. }
        | Request::OrderProcedure(_)
        | Request::Alone(_)
        | Request::ActFor { .. }
        | Request::CheckLogin { .. } => acls_if(is_restricted(cib, who)),
        Request::Shutdown => require(
            !acl::required(who),
            "make this request: it is restricted to root and hacluster",
        ),
        Request::ExpectVotes(_)
        | Request::CancelWaitForAll
        | Request::StopWaitingForCib
        | Request::DismissCibLosses
        | Request::Reload { .. } => require(is_root, "make this request: it is restricted to root"),
        Request::KeepSecret(change) if is_unused_password(cib, &change.place) => {
            acls_if(is_restricted(cib, who))
        }
        Request::KeepSecret(change) if is_root && is_unusable_password(cib, change) => {
            let reason = format!("{} must be one line without control characters", change.place);
            Denied(Response::Failed { code: exit::DATAERR, reason })
        }
        Request::KeepSecret(_) => require(is_root, "change secrets: root is required"),
    }
}

/// Evaluates the ACLs for a request that is not itself a CIB change. The user needs write access to the
/// parts of the status that it affects.
pub(crate) fn check_acls(cib: &Doc, who: &Requester, request: &Request) -> Result<(), Response> {
    let may = |node: Option<&str>, part| acl::may_write_state(cib, who, node, part);
    let databases = DatabaseAccess::of(cib, who);
    check_database_acls(&databases, request).map_err(|what| denial(who, what))?;

    let is_permitted = match request {
        Request::QueryAttributes { .. } => true,
        Request::KeepSecret(change) => is_unused_password(cib, &change.place),
        Request::UpdateAttributes(updates) => updates.iter().all(|update| {
            if databases.may_write(&update.name) == Some(true) {
                return true;
            }
            // These properties apply to the attribute on all nodes.
            let all = update.private || update.dampening != Dampening::Keep || update.set.is_some();
            may(Some(&*update.node).filter(|_| !all), StatePart::Attributes)
        }),
        Request::ClearAttributes { node, .. } => may(Some(node), StatePart::Attributes),
        Request::RefreshAttributes => may(None, StatePart::Attributes),
        Request::ForgetResource { node, resource: Some(resource) } => {
            may(node.as_deref(), StatePart::Resource(resource))
        }
        Request::ForgetResource { node, resource: None } => may(node.as_deref(), StatePart::All),
        Request::FailResource { node, resource } => may(Some(node), StatePart::Resource(resource)),
        Request::Fence { target, .. } | Request::ConfirmFenced { target } => {
            may(Some(target), StatePart::All)
        }
        Request::ClearFencingHistory { target } => may(target.as_deref(), StatePart::All),
        _ => false,
    };
    let what = "make this request: it requires an ACL (acl_permission) that grants write access to the \
        affected part of the status section";
    if is_permitted { Ok(()) } else { Err(denial(who, what)) }
}

/// The error says what the user may not do.
fn check_database_acls(
    databases: &DatabaseAccess<'_>,
    request: &Request,
) -> Result<(), &'static str> {
    const READ: &str = "view the state of this database: it requires read access to its primitive, to \
        crm_config and to the status section";
    const WRITE: &str = "manage this database: it requires write access to its primitive, or to the \
        resources section for a new one";

    let is_denied = |name: &str| databases.may_write(name) == Some(false);
    match request {
        Request::QueryAttributes { name: Some(name), .. }
            if databases.readable_database(name).is_none() =>
        {
            Err(READ)
        }
        Request::UpdateAttributes(updates)
            if updates.iter().any(|update| is_denied(&update.name)) =>
        {
            Err(WRITE)
        }
        Request::ClearAttributes { prefix, .. } if !databases.may_clear(prefix) => Err(WRITE),
        Request::KeepSecret(_) if !databases.may_create() => Err(WRITE),
        _ => Ok(()),
    }
}

fn denial(who: &Requester, what: &str) -> Response {
    let reason = format!("user {} is not permitted to {what}", who.user);
    Response::Failed { code: exit::INSUFFICIENT_PRIVILEGES, reason }
}

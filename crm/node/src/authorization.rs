//! Decides who may make which request. The driver has already authenticated the user.

use std::collections::BTreeSet;

use cib_model::server_check::Check;
use cib_model::server_settings::{self, Written};
use cib_model::{TransientChanges, container};
use cib_store::Requester;
use cib_store::acl::{self, StatePart};
use cib_xml::{Doc, Node};
use crm_api::inquiry::{Call, Question};
use crm_api::{Request, Response, exit, reload, secret};
use crm_attributes::{Change, Dampening, Update};
use crm_procedures::Workloads;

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
pub(crate) fn authorize(
    workloads: Workloads,
    cib: &Doc,
    who: &Requester,
    request: &Request,
) -> Authorization {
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
        Request::CheckChange(_) => SubjectToAcls,
        // With its reports filtered out, a replicated service would look stopped.
        Request::QueryAttributes { name: Some(name), .. }
            if workloads.reported_in(name).is_some() =>
        {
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
        | Request::Retired
        | Request::SubscribeToAlerts
        | Request::Subscribe => Allowed,
        Request::Membership | Request::Cmap { .. } | Request::Absences => unfiltered("membership"),
        Request::FailoverChecks
        | Request::RepeatFailoverChecks
        | Request::Starts
        | Request::Evidence => unfiltered("failover readiness"),
        // A question needs the same rights as the request that asks nothing else.
        Request::Inquire(question) => match question.decode() {
            Some(Question::Watchdog { test }) => {
                authorize(workloads, cib, who, &Request::Watchdogs { test })
            }
            Some(
                Question::Host(_) | Question::Calls(_) | Question::Obstacles | Question::Paths(_),
            ) => acls_if(is_restricted(cib, who)),
            Some(Question::Log { .. } | Question::ResourceLog(_)) | None => unfiltered("log"),
        },
        Request::History { .. } => unfiltered("history"),
        Request::Log { .. } => unfiltered("log"),
        Request::ResourceLog(_) => unfiltered("log of a resource"),
        Request::CibProblems => unfiltered("state of the CIB's copies"),
        Request::SharedDisks => unfiltered("shared disks"),
        Request::DetailedProspects => unfiltered("forecast"),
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
        | Request::ExpireWatchdog { .. }
        | Request::ConfirmFenced { .. }
        | Request::ClearFencingHistory { .. }
        | Request::ForgetResource { .. }
        | Request::ForgetFailedStarts { .. }
        | Request::FailResource { .. }
        | Request::ReloadService(_)
        | Request::OrderProcedure(_)
        | Request::Alone(_)
        | Request::ActFor { .. }
        | Request::PasswordStamp { .. }
        | Request::CheckLogin { .. } => acls_if(is_restricted(cib, who)),
        Request::Drill(_) => require(false, "make this request: use 'systole drill'"),
        Request::Shutdown | Request::Objections => require(
            !acl::required(who),
            "make this request: it is restricted to root and hacluster",
        ),
        Request::ExpectVotes(_)
        | Request::CancelWaitForAll
        | Request::StopWaitingForCib
        | Request::DismissCibLosses
        | Request::Reload { .. } => require(is_root, "make this request: it is restricted to root"),
        Request::KeepSecret(change) if workloads.is_unused_secret(cib, &change.place) => {
            acls_if(is_restricted(cib, who))
        }
        Request::KeepSecret(change) if is_root => {
            match workloads.iter().find_map(|workload| workload.objection_to_secret(cib, change)) {
                Some(reason) => Denied(Response::Failed { code: exit::DATAERR, reason }),
                None => Allowed,
            }
        }
        Request::KeepSecret(change) if password_owner(cib, change).is_some() => {
            acls_if(is_restricted(cib, who))
        }
        Request::KeepSecret(_) => Denied(denial(who, "change this secret: root is required")),
    }
}

/// If a change sets a password that could be written into the CIB instead, the element that would take it: the
/// resource, or the section for a new one.
fn password_owner<'a>(cib: &'a Doc, change: &secret::Change) -> Option<Node<'a>> {
    let place = &change.place;
    if change.value.is_none()
        || !place.is_of_resource()
        || !cib_model::is_password_name(place.parameter())
    {
        return None;
    }

    let section = cib_model::section(cib.root(), "resources")?;
    match section.find_id(place.resource()) {
        Some(resource) => cib_model::has_stored_passwords(resource).then_some(resource),
        None => Some(section),
    }
}

/// Evaluates the ACLs for a request that is not itself a CIB change. The user needs write access to the
/// parts of the status that it affects.
pub(crate) fn check_acls(
    workloads: Workloads,
    cib: &Doc,
    who: &Requester,
    request: &Request,
) -> Result<(), Response> {
    let may = |node: Option<&str>, part| acl::may_write_state(cib, who, node, part);
    if let Request::KeepSecret(change) = request
        && !workloads.is_unused_secret(cib, &change.place)
        && let Some(owner) = password_owner(cib, change)
    {
        let access = acl::access(cib, who);
        let is_new = owner.name() == "resources";
        let may_write = |element: Node<'_>| access[element.id().index()] == acl::Access::Write;
        if may_write(owner) && (is_new || owner.descendants().all(may_write)) {
            return Ok(());
        }
        return Err(denial(who, "set this password: it requires write access to its resource"));
    }

    if let Request::ReloadService(order) = request {
        return check_reload(cib, who, order);
    }

    let rules = workloads.access(cib, who);
    for access in &rules {
        access.check(request).map_err(|what| denial(who, what))?;
    }

    let is_permitted = match request {
        Request::QueryAttributes { .. } => true,
        Request::KeepSecret(change) => workloads.is_unused_secret(cib, &change.place),
        Request::UpdateAttributes(updates) => updates.iter().all(|update| {
            if rules.iter().any(|access| access.grants_attribute(&update.name)) {
                return true;
            }
            // These properties apply to the attribute on all nodes.
            let all = update.private || update.dampening != Dampening::Keep || update.set.is_some();
            may(Some(&*update.node).filter(|_| !all), StatePart::Attributes)
        }),
        Request::ClearAttributes { node, .. } => may(Some(node), StatePart::Attributes),
        Request::RefreshAttributes => may(None, StatePart::Attributes),
        Request::Inquire(question) => {
            return check_question(cib, who, question.decode().as_ref());
        }
        Request::ForgetResource { node, resource: Some(resource) }
        | Request::ForgetFailedStarts { node, resource: Some(resource) } => {
            may(node.as_deref(), StatePart::Resource(resource))
        }
        // A node without a history has only its state to which a permission can apply.
        Request::ForgetResource { node, resource: None } => {
            may(node.as_deref(), StatePart::History) || may(node.as_deref(), StatePart::All)
        }
        Request::ForgetFailedStarts { node, resource: None } => {
            may(node.as_deref(), StatePart::All)
        }
        Request::FailResource { node, resource } => may(Some(node), StatePart::Resource(resource)),
        Request::Fence { target, .. }
        | Request::ConfirmFenced { target }
        | Request::ExpireWatchdog { target } => may(Some(target), StatePart::All),
        Request::ClearFencingHistory { target } => may(target.as_deref(), StatePart::All),
        _ => false,
    };
    let what = "make this request: it requires an ACL (acl_permission) that grants write access to the \
        affected part of the status section";
    if is_permitted { Ok(()) } else { Err(denial(who, what)) }
}

/// A question runs agents as root, or reads the hosts' files. A user who may add resources can have that done anyway,
/// but gets the secrets of an existing resource only with write access to it.
fn check_question(cib: &Doc, who: &Requester, question: Option<&Question>) -> Result<(), Response> {
    let access = acl::access(cib, who);
    let may_write = |element: Node<'_>| access[element.id().index()] == acl::Access::Write;

    let mut named = BTreeSet::new();
    if let Some(Question::Calls(calls)) = question {
        for Call { operation, .. } in calls {
            let owner = container::secret_owner(&operation.resource, &operation.params);
            named.insert(cib_model::base_name(owner));
        }
    }

    let may_write_section = cib_model::section(cib.root(), "resources").is_some_and(may_write);
    let mut elements = cib_model::identified_in_resources(cib.root());
    let is_permitted = may_write_section
        && elements.all(|(id, element)| !named.contains(id) || may_write(element));
    if is_permitted {
        return Ok(());
    }
    Err(denial(who, "examine the nodes: it requires write access to the resources section"))
}

/// Whether a user may change a primitive itself, and so have any agent run as root.
fn may_redefine(cib: &Doc, access: &[acl::Access], id: &str) -> bool {
    let mut elements = cib_model::identified_in_resources(cib.root());
    elements.all(|(own, element)| own != id || access[element.id().index()] == acl::Access::Write)
}

/// A user who may clean a resource up may also reload it. Only one who may redefine it may overwrite edits of its files.
fn check_reload(cib: &Doc, who: &Requester, order: &reload::Order) -> Result<(), Response> {
    let may_operate = order.from.is_none()
        && acl::may_write_state(cib, who, None, StatePart::Resource(&order.resource));
    if may_operate || may_redefine(cib, &acl::access(cib, who), &order.resource) {
        return Ok(());
    }
    Err(denial(who, "reload this resource: it requires write access to it"))
}

/// A check's command runs as root, and root copies the named files. So write access to the meta-attributes, which a
/// user needs to start and stop a resource, is not enough for those.
pub(crate) fn check_server_settings(
    before: &Doc,
    after: &Doc,
    who: &Requester,
) -> Result<(), Response> {
    let written = server_settings::written(after.root());
    if written.is_empty() || !is_restricted(before, who) {
        return Ok(());
    }
    let earlier = server_settings::written(before.root());
    let access = acl::access(before, who);

    for (id, written) in written {
        let new = written.settings();
        let old = earlier.get(id).map(Written::settings).unwrap_or_default();
        let has_new_command =
            matches!(new.check, Some(Check::Command(_))) && new.check != old.check;
        let has_new_path = new.files.iter().any(|path| !old.files.contains(path));

        if (has_new_command || has_new_path) && !may_redefine(before, &access, id) {
            let what = format!(
                "name a command or files for {id}: it requires write access to the primitive"
            );
            return Err(denial(who, &what));
        }
    }
    Ok(())
}

/// Applies the workloads' rules for node attributes to a CIB change, because the cluster adopts edits of
/// transient attributes.
pub(crate) fn check_attribute_edits(
    workloads: Workloads,
    before: &Doc,
    after: &Doc,
    who: &Requester,
) -> Result<(), Response> {
    if !is_restricted(before, who) {
        return Ok(());
    }

    // The workloads' rules depend only on the names of the attributes.
    let changes = TransientChanges::between(before.root(), after.root());
    let mut requests = Vec::new();
    if !changes.names.is_empty() {
        let updates = changes.names.iter().map(|name| Update::new("", name, Change::Delete));
        requests.push(Request::UpdateAttributes(updates.collect()));
    }
    if changes.affects_all {
        requests.push(Request::ClearAttributes { node: String::new(), prefix: String::new() });
    }

    for access in workloads.access(before, who) {
        for request in &requests {
            access.check(request).map_err(|what| denial(who, what))?;
        }
    }
    Ok(())
}

fn denial(who: &Requester, what: &str) -> Response {
    let reason = format!("user {} is not permitted to {what}", who.user);
    Response::Failed { code: exit::INSUFFICIENT_PRIVILEGES, reason }
}

//! A user's permissions, so that pages offer only allowed actions. The daemon checks each change again.

use axum::http::StatusCode;
use cib_store::Requester;
use cib_store::acl::{self, Access, Scope, StatePart};
use cib_xml::Doc;
use crm_api::Request;

use super::frame::Visitor;
use super::state::family;
use crate::app::App;
use crate::daemon::impersonate;
use crate::problem::Problem;

pub(super) struct Rights {
    who: Requester,
    cib: Doc,
    /// Access per element, if the user is subject to ACLs.
    access: Option<Vec<Access>>,
}

impl Rights {
    /// # Errors
    /// If the daemon is unreachable.
    pub(super) async fn of(app: &App, user: &Visitor) -> Result<Rights, Problem> {
        let name = user.name.clone();
        let read = app.daemon.run_as_server(move |cluster| {
            let groups = match impersonate(&name)? {
                Request::ActFor { groups, .. } => groups.unwrap_or_default(),
                _ => Vec::new(),
            };
            // The user's own view of the CIB may not contain the ACLs.
            let (cib, who) =
                (cluster.cib()?, Requester { user: name, groups, ..Requester::default() });
            let restricted = acl::scope(&cib, &who) != Scope::Administrator;
            let access = restricted.then(|| acl::access(&cib, &who));
            Ok(Rights { who, cib, access })
        });
        read.await
    }

    /// Whether the user may change a configuration section, or its element with this id.
    pub(super) fn may_change(&self, section: &str, id: Option<&str>) -> bool {
        let Some(access) = &self.access else { return true };
        let section = cib_model::section(self.cib.root(), section);
        let found = section.and_then(|section| match id {
            Some(id) => section.descendants().find(|node| node.attr("id") == Some(id)),
            None => Some(section),
        });
        found.is_some_and(|node| access[node.id().index()] == Access::Write)
    }

    /// Refuses a page whose action the user may not take.
    pub(super) fn require(&self, is_permitted: bool) -> Result<(), Problem> {
        if is_permitted {
            return Ok(());
        }
        let text = format!("user {} is not permitted to make this change", self.who.user);
        Err(Problem::new(StatusCode::FORBIDDEN, text))
    }

    pub(super) fn require_change(&self, section: &str, id: Option<&str>) -> Result<(), Problem> {
        self.require(self.may_change(section, id))
    }

    pub(super) fn may_change_node(&self, name: &str) -> bool {
        let mut nodes =
            cib_model::section(self.cib.root(), "nodes").into_iter().flat_map(|all| all.children());
        let own = nodes.find(|node| node.attr("uname") == Some(name));
        self.may_change("nodes", own.and_then(|node| node.attr("id")))
    }

    /// Whether the user may clear the failures of a resource, or of one in it or around it.
    pub(super) fn may_clean_up_part_of(&self, id: &str) -> bool {
        let family =
            admin_ops::configure::resource::find(&self.cib, id).map(family).unwrap_or_default();
        self.may_clean_up(id) || family.iter().any(|part| self.may_clean_up(part))
    }

    pub(super) fn may_fence(&self, node: &str) -> bool {
        acl::may_write_state(&self.cib, &self.who, Some(node), StatePart::All)
    }

    /// Whether the user may clear a resource's failures.
    pub(super) fn may_clean_up(&self, id: &str) -> bool {
        acl::may_write_state(&self.cib, &self.who, None, StatePart::Resource(id))
    }
}

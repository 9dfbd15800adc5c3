//! Access control for databases.
//!
//! Their reports and commands travel as node attributes, but belong to the resource: the user's access to its
//! primitive decides, not the access to the node's attributes.

use cib_model::{PROBLEM_PREFIX, section};
use cib_store::Requester;
use cib_store::acl::{self, Access};
use cib_xml::{Doc, Node};
use crm_api::Request;
use crm_api::secret::{Change, Place};
use crm_procedures::workload;
use database_replication::{Report, names};

use crate::primitives::{databases, settings_of};
use cib_model::reachability::REPLAYING_PREFIX;

const PASSWORDS: [&str; 3] = ["password", "follow_password", "pooler_password"];

fn attributes_of(id: &str) -> [String; 8] {
    [
        names::report(id),
        names::request(id),
        names::restore_order(id),
        names::unready(id),
        names::score(id),
        names::read_score(id),
        format!("{PROBLEM_PREFIX}{id}"),
        format!("{REPLAYING_PREFIX}{id}"),
    ]
}

fn is_report(name: &str) -> bool {
    name.starts_with(names::REPORT)
}

fn is_password_of(place: &Place, id: &str) -> bool {
    PASSWORDS.iter().any(|name| Place::new(id, name).is_ok_and(|password| password == *place))
}

/// Whether this is a password of a resource that does not exist, as before `database create` and after
/// `database delete`. Changing it affects nothing that runs.
pub(crate) fn is_unused_password(cib: &Doc, place: &Place) -> bool {
    let id = place.resource();
    is_password_of(place, id) && cib.root().find_id(id).is_none()
}

/// Whether a database would get a password with which none of its instances could start.
pub(crate) fn is_unusable_password(cib: &Doc, change: &Change) -> bool {
    change.value.as_ref().is_some_and(|value| value.expose().contains(char::is_control))
        && databases(cib).any(|(id, _)| is_password_of(&change.place, id))
}

/// The rights of a user whom ACLs restrict.
pub(crate) struct DatabaseAccess<'a> {
    cib: &'a Doc,
    who: &'a Requester,
    /// Evaluating the rules is costly, and most requests concern no database.
    access: std::cell::OnceCell<Vec<Access>>,
}

impl<'a> DatabaseAccess<'a> {
    pub(crate) fn of(cib: &'a Doc, who: &'a Requester) -> Self {
        DatabaseAccess { cib, who, access: Default::default() }
    }

    fn access(&self, element: Node<'_>) -> Access {
        self.access.get_or_init(|| acl::access(self.cib, self.who))[element.id().index()]
    }

    fn reads(&self, element: Node<'_>) -> bool {
        self.access(element) != Access::Denied
    }

    fn may_create(&self) -> bool {
        section(self.cib.root(), "resources").is_some_and(|all| self.access(all) == Access::Write)
    }

    /// `None` if the attribute has nothing to do with databases.
    fn may_write(&self, name: &str) -> Option<bool> {
        // The scheduler also reads the score of a single clone instance.
        let name = name.split(':').next().unwrap_or(name);
        for (id, primitive) in databases(self.cib) {
            if attributes_of(id).iter().any(|own| own == name) {
                return Some(self.access(primitive) == Access::Write);
            }
        }
        // A request would wait for a future database.
        name.starts_with(names::PREFIX).then(|| self.may_create())
    }

    fn may_clear(&self, prefix: &str) -> bool {
        databases(self.cib).all(|(id, primitive)| {
            let is_affected = attributes_of(id).iter().any(|name| name.starts_with(prefix));
            !is_affected || self.access(primitive) == Access::Write
        })
    }

    /// The primitive that a report is about, if the user may read all that its status is derived from.
    fn readable_database(&self, report: &str) -> Option<Node<'a>> {
        let root = self.cib.root();
        let (id, primitive) = databases(self.cib).find(|(id, _)| names::report(id) == report)?;
        let record = root.find_id(&names::record(id)).or_else(|| section(root, "crm_config"))?;
        let states = root.child("status")?.children_named("node_state");

        let mut sources = states.chain([primitive, record]);
        sources.all(|element| self.reads(element)).then_some(primitive)
    }
}

impl workload::Access for DatabaseAccess<'_> {
    fn check(&self, request: &Request) -> Result<(), &'static str> {
        const READ: &str = "view the state of this database: it requires read access to its primitive, to \
            crm_config and to the status section";
        const WRITE: &str = "manage this database: it requires write access to its primitive, or to the \
            resources section for a new one";

        let is_denied = |name: &str| self.may_write(name) == Some(false);
        match request {
            Request::QueryAttributes { name: Some(name), .. }
                if is_report(name) && self.readable_database(name).is_none() =>
            {
                Err(READ)
            }
            Request::UpdateAttributes(updates)
                if updates.iter().any(|update| is_denied(&update.name)) =>
            {
                Err(WRITE)
            }
            Request::ClearAttributes { prefix, .. } if !self.may_clear(prefix) => Err(WRITE),
            Request::KeepSecret(_) if !self.may_create() => Err(WRITE),
            _ => Ok(()),
        }
    }

    fn grants_attribute(&self, name: &str) -> bool {
        self.may_write(name) == Some(true)
    }

    fn visible(&self, name: &str, value: &str) -> Option<String> {
        if !is_report(name) {
            return None;
        }

        let primitive = self.readable_database(name)?;
        let mut settings = settings_of(primitive).peekable();
        if settings.peek().is_some() && settings.all(|pair| self.reads(pair)) {
            return Some(value.to_owned());
        }
        let mut report = Report::decode(value)?;
        report.details.settings.clear();
        report.details.settings_error = None;
        report.details.reload_error = None;
        report.details.hba_digest = None;
        report.details.access_rules = None;
        report.profile = None;
        Some(report.encode())
    }
}

//! The constraints used to move resources. `crm_resource` and other tools find them by id.

use cib_model::moves;
use cib_xml::Doc;
use crm_procedures::pause::{append_expiry, append_node_test};

/// A preference of a resource for a node.
#[derive(Clone, Copy, Debug)]
pub struct Preference<'a> {
    /// Whether to ban the node rather than prefer it.
    pub ban: bool,
    pub rsc: &'a str,
    pub node: &'a str,
    /// The affected role.
    pub role: Option<&'a str>,
    /// Expiry time.
    pub end: Option<&'a str>,
}

impl Preference<'_> {
    /// The constraint, within its section.
    pub fn to_xml(&self) -> String {
        let Preference { rsc, node, .. } = self;
        let (id, score) = match self.ban {
            true => (moves::ban_id(rsc, node), "-INFINITY"),
            false => (moves::prefer_id(rsc), "INFINITY"),
        };
        let mut doc = Doc::new("constraints");
        let location = doc.append_with(doc.root_id(), "rsc_location", &[("id", &id), ("rsc", rsc)]);
        self.role.iter().for_each(|role| doc.set_attr(location, "role", role));
        match self.end.zip(moves::rule_ids(&id, rsc)) {
            None => doc.set_attrs(location, &[("node", node), ("score", score)]),
            Some((end, [rule_id, node_id, date_id])) => {
                let attrs = [("id", &*rule_id), ("score", score), ("boolean-op", "and")];
                let rule = doc.append_with(location, "rule", &attrs);
                append_node_test(&mut doc, rule, &node_id, node);
                append_expiry(&mut doc, rule, &date_id, end);
            }
        }
        doc.to_compact_xml()
    }
}

/// The role name for such a constraint in the CIB's schema. Schemas before 1.2 have none for `Started`.
pub fn role(cib: &Doc, promoted: bool) -> Option<&'static str> {
    let schema = cib.root().attr("validate-with").unwrap_or_default();
    let is_before = |version: &str| cib_schema::compare_names(schema, version).is_lt();
    match promoted {
        true if is_before("pacemaker-3.7") => Some("Master"),
        true => Some("Promoted"),
        false if is_before("pacemaker-1.2") => None,
        false => Some("Started"),
    }
}

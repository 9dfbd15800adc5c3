//! The constraints used to move resources. `crm_resource` and other tools find them by id.

use cib_xml::{Doc, NodeId, Style};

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
        let id =
            if self.ban { format!("cli-ban-{rsc}-on-{node}") } else { format!("cli-prefer-{rsc}") };
        let part = |ban: &str, prefer: &str| {
            if self.ban { format!("{id}-{ban}") } else { format!("cli-prefer-{prefer}-{rsc}") }
        };
        let score = if self.ban { "-INFINITY" } else { "INFINITY" };
        let mut doc = Doc::new("constraints");
        let root = doc.root_id();
        let set = |doc: &mut Doc, at: NodeId, attrs: &[(&str, &str)]| {
            attrs.iter().for_each(|(name, value)| doc.set_attr(at, name, value));
        };
        let location = doc.append_element(root, "rsc_location");
        set(&mut doc, location, &[("id", &id), ("rsc", rsc)]);
        self.role.iter().for_each(|role| set(&mut doc, location, &[("role", role)]));
        match self.end {
            None => set(&mut doc, location, &[("node", node), ("score", score)]),
            Some(end) => {
                let rule = doc.append_element(location, "rule");
                let rule_id = part("rule", "rule");
                set(&mut doc, rule, &[("id", &rule_id), ("score", score), ("boolean-op", "and")]);
                let expression = doc.append_element(rule, "expression");
                let attrs = [
                    ("id", &*part("expr", "expr")),
                    ("attribute", "#uname"),
                    ("operation", "eq"),
                    ("value", node),
                    ("type", "string"),
                ];
                set(&mut doc, expression, &attrs);
                let date = doc.append_element(rule, "date_expression");
                let date_id = part("lifetime", "lifetime-end");
                set(&mut doc, date, &[("id", &date_id), ("operation", "lt"), ("end", end)]);
            }
        }
        doc.root().to_xml(Style::Compact)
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

//! The access control of a new cluster. Without ACLs, every account that is added for the console could run commands as
//! root.

use cib_store::Operation;
use cib_store::acl::{REMOTE_NODES, VIEWER_ROLE};
use cib_xml::{Doc, Node};

use crate::configure::property;
use crate::shared::edit::{all, append, element, merge};

const REMOTE_ROLE: &str = "systole-remote-agent";

/// Each role may read the CIB, and write what these expressions select, which are listed with the ends of their ids.
const ROLES: [(&str, &[(&str, &str)]); 4] = [
    ("systole-admin", &[("all", "/cib")]),
    (
        "systole-operator",
        &[
            (
                "resources",
                "//resources//meta_attributes/nvpair[@name='target-role' or @name='is-managed' or @name='maintenance']",
            ),
            (
                "nodes",
                "//nodes/node/instance_attributes/nvpair[@name='standby' or @name='maintenance']",
            ),
            ("moves", "//constraints/rsc_location[starts-with(@id,'cli-')]"),
            ("cleanups", "//status/node_state/lrm"),
        ],
    ),
    (VIEWER_ROLE, &[]),
    // Where stock agents keep their state.
    (
        REMOTE_ROLE,
        &[
            ("nodes", "/cib/configuration/nodes"),
            ("attributes", "//status/node_state/transient_attributes"),
            ("cleanups", "//status/node_state/lrm"),
            ("replication", "//crm_config/cluster_property_set[contains(@id,'_replication')]"),
            ("drbd", "//constraints/rsc_location[starts-with(@id,'drbd-fence-by-')]"),
        ],
    ),
];

/// The change that adds the roles and enables ACLs. `None` if the operator has configured access control.
///
/// # Errors
/// As [`property::set`].
pub fn enable_with_roles(cib: &Doc) -> anyhow::Result<Option<Operation>> {
    let has_acls =
        cib_model::section(cib.root(), "acls").is_some_and(|acls| acls.children().next().is_some());
    let mut options =
        cib_model::section(cib.root(), "crm_config").into_iter().flat_map(Node::descendants);
    if has_acls || options.any(|pair| pair.attr("name") == Some("enable-acl")) {
        return Ok(None);
    }

    let mut acls = element("acls", &[]);
    let section = acls.root_id();
    for (id, writable) in ROLES {
        let role = append(&mut acls, section, "acl_role", &[("id", id)]);
        let read = [("id", &*format!("{id}-read")), ("kind", "read"), ("xpath", "/cib")];
        append(&mut acls, role, "acl_permission", &read);
        for (name, xpath) in writable {
            let write = [("id", &*format!("{id}-{name}")), ("kind", "write"), ("xpath", xpath)];
            append(&mut acls, role, "acl_permission", &write);
        }
    }
    let group = append(&mut acls, section, "acl_group", &[("id", REMOTE_NODES)]);
    append(&mut acls, group, "role", &[("id", REMOTE_ROLE)]);

    let enable = property::set(cib, &["enable-acl=true".to_owned()])?;
    Ok(Some(all([merge("acls", &acls), enable])))
}

#[cfg(test)]
mod tests {
    use cib_store::{Context, Requester, apply};

    use super::*;
    use crate::shared::edit::after;

    #[test]
    fn agents_on_remote_nodes_keep_their_state_but_define_nothing() {
        let new = cib_store::empty_cib();
        let cib = after(&new, &enable_with_roles(&new).unwrap().unwrap()).unwrap();
        assert!(cib_schema::validate(&cib).is_empty());
        assert!(enable_with_roles(&cib).unwrap().is_none());

        let who = Requester {
            user: "far".into(),
            groups: vec![REMOTE_NODES.into()],
            ..Requester::default()
        };
        let may = |section: &str, xml: &str| {
            let operation = merge(section, &Doc::parse(xml).unwrap());
            apply(&mut cib.clone(), &operation, &Context::of(&who)).is_ok()
        };
        let options = |id: &str, name: &str| {
            format!(
                "<cluster_property_set id='{id}'><nvpair id='n' name='{name}' value='0'/></cluster_property_set>"
            )
        };
        assert!(may("crm_config", &options("mysql_replication", "db_REPL_INFO")));
        assert!(may("nodes", "<node id='far' uname='far' type='remote'/>"));
        assert!(!may("crm_config", &options("cib-bootstrap-options", "enable-acl")));
        assert!(!may("resources", "<primitive id='shell' class='ocf' provider='x' type='y'/>"));
    }
}

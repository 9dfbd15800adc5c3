//! ACL filtering for responses that do not come from the CIB alone.
//!
//! Names, attributes and devices are also stored outside the CIB. A user subject to ACLs sees them only if
//! they are readable in the CIB.

use cib_xml::{Doc, Node};

use super::readable_copy;
use crate::operation::Requester;

/// The data visible to a user.
pub enum AclView {
    All,
    /// The contents of this filtered CIB; `None` if nothing is visible.
    Part(Option<Doc>),
}

impl AclView {
    /// Builds the view for `who` from the rules in `cib`.
    pub fn of(cib: &Doc, who: &Requester) -> AclView {
        match readable_copy(cib, who) {
            Ok(None) => AclView::All,
            Ok(Some(copy)) => AclView::Part(Some(copy)),
            Err(_) => AclView::Part(None),
        }
    }

    fn finds(&self, find: impl FnOnce(Node<'_>) -> bool) -> bool {
        match self {
            AclView::All => true,
            AclView::Part(copy) => copy.as_ref().is_some_and(|doc| find(doc.root())),
        }
    }

    /// Whether the node with this name is visible.
    pub fn sees_node(&self, name: &str) -> bool {
        let is_it = |n: Node<'_>| {
            matches!(n.name(), "node" | "node_state") && n.attr("uname") == Some(name)
        };
        self.finds(|root| root.descendants().any(is_it))
    }

    /// Whether the resource with this id is visible. An element with readable descendants is kept with only
    /// its id.
    pub fn sees_resource(&self, id: &str) -> bool {
        let is_it = |n: Node<'_>| {
            let told = n.attr("class").is_some() || n.attr("template").is_some();
            n.name() == "primitive" && n.attr("id") == Some(id) && told
        };
        self.finds(|root| root.descendants().any(is_it))
    }

    /// Whether a node's transient attribute is visible. Private attributes are never in the CIB.
    pub fn sees_attribute(&self, node: &str, name: &str) -> bool {
        let of_node = |state: Node<'_>| {
            state.attr("uname") == Some(node)
                && state
                    .child("transient_attributes")
                    .is_some_and(|all| all.descendants().any(|n| n.attr("name") == Some(name)))
        };
        self.finds(|root| {
            root.child("status").is_some_and(|s| s.children_named("node_state").any(of_node))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CIB: &str = r#"<cib validate-with="none"><configuration><crm_config><cluster_property_set
id="o"><nvpair id="e" name="enable-acl" value="true"/></cluster_property_set></crm_config><nodes>
<node id="1" uname="n1"/><node id="2" uname="n2"/></nodes><resources><primitive id="a" class="ocf">
<meta_attributes id="m"/></primitive><primitive id="b" class="ocf"/></resources><acls><acl_role
id="r"><acl_permission id="p1" kind="read" xpath="//node[@id='1']"/><acl_permission id="p2"
kind="read" xpath="//primitive[@id='b']|//meta_attributes"/><acl_permission id="p3" kind="read"
xpath="//nvpair[@name='open']"/><acl_permission id="p4" kind="read"
xpath="//node_state[@uname='n1']"/></acl_role><acl_target id="ann"><role id="r"/></acl_target>
</acls></configuration><status><node_state id="1" uname="n1"><transient_attributes id="1">
<instance_attributes id="s"><nvpair id="x" name="open" value="1"/></instance_attributes>
</transient_attributes></node_state><node_state id="2" uname="n2"><transient_attributes id="2">
<instance_attributes id="t"><nvpair id="y" name="open" value="1"/></instance_attributes>
</transient_attributes></node_state></status></cib>"#;

    fn acl_view(user: &str) -> AclView {
        let who = Requester { user: user.into(), ..Requester::default() };
        AclView::of(&Doc::parse(CIB).unwrap(), &who)
    }

    #[test]
    fn visibility_follows_cib_read_access() {
        let ann = acl_view("ann");
        assert!(ann.sees_node("n1") && !ann.sees_node("n2"));
        assert!(ann.sees_resource("b") && !ann.sees_resource("a"), "of a only the id remains");
        assert!(ann.sees_attribute("n1", "open") && !ann.sees_attribute("n1", "private"));
        assert!(!ann.sees_attribute("n2", "open"), "the name of its node is not told");
    }

    #[test]
    fn denied_user_sees_nothing_and_root_sees_everything() {
        let (bob, root) = (acl_view("bob"), acl_view("root"));
        assert!(
            !bob.sees_node("n1") && !bob.sees_resource("b") && !bob.sees_attribute("n1", "open")
        );
        assert!(root.sees_node("n2") && root.sees_attribute("n2", "private"));
    }
}

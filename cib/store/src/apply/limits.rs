//! Limits on the elements a user's change may visit and the work it may cause.
//!
//! Every member executes every change, so all users except root and the cluster user have a per-request
//! budget. It counts visited elements instead of time, so the result is deterministic across members.

use cib_xml::{Budget, Doc, Node, NodeId, XPath, XPathError};

use super::Run;
use crate::acl::{self, Guard};
use crate::error::{ErrorKind, StoreError};
use crate::operation::Requester;

/// The number of elements that a request may visit if access rules apply to its user. A simple
/// XPath search visits each element of the CIB about seven times.
pub const VISITS_MAX: u64 = 2_000_000;

/// The limits of one request.
pub(super) struct Limits {
    pub(super) guard: Option<Guard>,
    /// `None` for root and the cluster: each of their XPath expressions has its own budget.
    budget: Option<Budget>,
}

impl Limits {
    /// The limits of the requesting user, according to the access rules in `doc`.
    pub(super) fn of(doc: &Doc, cx: &super::Context<'_>) -> Limits {
        let budget = acl::required(cx.who).then(|| Budget::new(VISITS_MAX));
        let is_exempt = acl::scope(doc, cx.who) == acl::Scope::Administrator;
        let guard = if is_exempt { None } else { acl::guard(doc, cx.who, cx.hides_passwords) };
        Limits { guard, budget }
    }

    /// Whether the user may read an element.
    pub(super) fn sees(&self, id: NodeId) -> bool {
        self.guard.as_ref().is_none_or(|guard| guard.sees(id))
    }

    /// Whether the user may read an element and everything in it.
    pub(super) fn sees_all(&self, node: Node<'_>) -> bool {
        self.guard.as_ref().is_none_or(|guard| guard.sees_all(node))
    }

    /// Charges the budget for this number of visited elements.
    pub(super) fn spend(&self, visits: usize) -> Run<()> {
        let Some(budget) = &self.budget else { return Ok(()) };
        budget.spend(visits).map_err(|_| {
            let detail = format!(
                "the change is too expensive: it would visit more than {VISITS_MAX} elements; split it \
                 into smaller changes"
            );
            StoreError::new(ErrorKind::TimedOut, detail)
        })
    }

    /// The first of `nodes` that matches.
    pub(super) fn find<'a>(
        &self,
        nodes: impl Iterator<Item = Node<'a>>,
        fits: impl Fn(Node<'a>) -> bool,
    ) -> Run<Option<Node<'a>>> {
        for node in nodes {
            self.spend(1)?;
            if fits(node) {
                return Ok(Some(node));
            }
        }
        Ok(None)
    }

    /// As [`Limits::find`] among elements at or below `top`, if all that fit have this id.
    pub(super) fn find_with_id<'a>(
        &self,
        top: Node<'a>,
        id: Option<&str>,
        nodes: impl Iterator<Item = Node<'a>>,
        fits: impl Fn(Node<'a>) -> bool,
    ) -> Run<Option<Node<'a>>> {
        // Always search when there is a budget, so that members of all releases charge the same amount.
        if let (Some(id), None) = (id, &self.budget) {
            let all = top.doc().elements_with_id(id);
            let mut found = all.filter(|node| node.is_within(top) && fits(*node));
            // With several matches, the search order decides which comes first.
            if let (one, None) = (found.next(), found.next()) {
                return Ok(one);
            }
        }
        self.find(nodes, fits)
    }

    /// The elements that an expression selects within what the user may read.
    pub(super) fn elements(&self, doc: &Doc, xpath: &str) -> Run<Vec<NodeId>> {
        // As in `find_with_id`, only requests without a budget skip the search.
        if self.guard.is_none()
            && self.budget.is_none()
            && let Some(found) = doc.element_at(xpath)
        {
            return Ok(found.into_iter().collect());
        }
        let own = Budget::new(cib_xml::VISITS_MAX);
        let budget = self.budget.as_ref().unwrap_or(&own);
        let found = XPath::parse(xpath).and_then(|xpath| match &self.guard {
            None => xpath.elements_within(doc, budget),
            Some(guard) => guard.elements(doc, &xpath, budget),
        });
        found.map_err(refused)
    }
}

/// The budget of a query.
pub(super) fn query_budget(who: &Requester) -> Budget {
    Budget::new(if acl::required(who) { VISITS_MAX } else { cib_xml::VISITS_MAX })
}

/// The error for an expression that cannot be evaluated.
pub(super) fn refused(error: XPathError) -> StoreError {
    let kind = match error {
        XPathError::TooLong(_) => ErrorKind::TimedOut,
        XPathError::Syntax { .. } | XPathError::NotNodes(_) => ErrorKind::BadXPath,
    };
    StoreError::new(kind, error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, Operation, Target, apply, query};

    /// A CIB with some thousand elements, all of which `ann` may change.
    fn large() -> Doc {
        let primitives: String = (0..2500).map(|n| format!("<primitive id=\"r{n}\"/>")).collect();
        Doc::parse(&format!(
            "<cib validate-with=\"none\" epoch=\"1\"><configuration><crm_config>\
             <cluster_property_set id=\"o\"><nvpair id=\"e\" name=\"enable-acl\" value=\"true\"/>\
             </cluster_property_set></crm_config><resources>{primitives}</resources><acls>\
             <acl_target id=\"ann\"><acl_permission id=\"p\" kind=\"write\" xpath=\"/cib\"/>\
             </acl_target></acls></configuration></cib>"
        ))
        .unwrap()
    }

    fn change(user: &str, op: &Operation) -> Result<(), StoreError> {
        let who = Requester { user: user.into(), ..Requester::default() };
        let cx = Context::of(&who);
        apply(&mut large(), op, &cx).map(|_| ())
    }

    #[test]
    fn non_root_request_shares_one_search_budget() {
        let search = || Operation::delete_xpath("//primitive[@id='none']".into());
        let steps = |count| Operation::Transaction((0..count).map(|_| search()).collect());
        let names = "<none/>".repeat(1000);
        let names = Operation::Delete {
            target: Target::Section("resources".into()),
            xml: Some(format!("<resources>{names}</resources>")),
        };
        assert_eq!(change("ann", &steps(10)), Ok(()));
        for op in [steps(400), names] {
            let refused = change("ann", &op).unwrap_err();
            assert_eq!(refused.kind, ErrorKind::TimedOut);
            assert!(refused.detail.contains("is too expensive"), "{refused}");
            assert_eq!(change("root", &op), Ok(()));
        }
    }

    /// Root's requests use the id index; other users' requests use a search.
    #[test]
    fn the_elements_found_do_not_depend_on_the_budget() {
        const CIB: &str = "<cib validate-with='none' epoch='1'><configuration><resources><group \
            id='a'><primitive id='b' n='0'/><primitive id='a'/></group><primitive id='B'/><primitive \
            id='b'/><primitive/></resources></configuration><status><group id='b'><primitive \
            id='b'/></group></status></cib>";
        let mut done = 0;
        for seed in 0..tests_effort::share(1500u64) {
            let mut random = seed;
            let mut pick = |words: &[&'static str]| {
                random = random.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
                words[(random >> 33) as usize % words.len()]
            };
            let mut docs = [Doc::parse(CIB).unwrap(), Doc::parse(CIB).unwrap()];
            for n in 0..8 {
                let ids = ["", " id='a'", " id='b'", " id='B'", " id='c'"];
                let (outer, inner) = (pick(&["primitive", "group"]), pick(&["primitive", "op"]));
                let (one, other) = (pick(&ids), pick(&ids));
                let xml = format!("<{outer}{one}><{inner}{other} n='{n}'/></{outer}>");
                let target =
                    Target::Section(pick(&["resources", "status", "configuration"]).into());
                let op = match pick(&["create", "modify", "add", "delete", "path", "all"]) {
                    "create" => Operation::Create { target, xml },
                    how @ ("path" | "all") => {
                        let inside = pick(&["", "/primitive[@id='b']", "/group[@id='c']", "/op"]);
                        let top = pick(&["group[@id='a']", "primitive[@id='b']", "primitive"]);
                        let xpath = format!("/cib/configuration/resources/{top}{inside}");
                        match how {
                            "all" => Operation::DeleteAll { xpath },
                            _ => Operation::delete_xpath(xpath),
                        }
                    }
                    "delete" => Operation::Delete { target, xml: Some(xml) },
                    how => {
                        let allow_create = how == "add";
                        Operation::Modify { target, xml, allow_create, score: false }
                    }
                };
                let mut results = Vec::new();
                for (doc, user) in docs.iter_mut().zip(["root", "ann"]) {
                    let who = Requester { user: user.into(), ..Requester::default() };
                    let text = |doc: &Doc| doc.root().to_xml(cib_xml::Style::Compact);
                    let result = apply(doc, &op, &Context::of(&who));
                    let result = result.map(|done| (done.patch.as_ref().map(text), done.edits));
                    done += usize::from(result.is_ok());
                    results.push((result, text(doc)));
                }
                assert_eq!(results[0], results[1], "seed {seed}: {op:?}");
            }
        }
        assert!(done > tests_effort::share(10_000), "only {done} changes were made");
    }

    #[test]
    fn non_root_query_has_smaller_budget() {
        let ask = |user: &str, xpath: &str| {
            let who = Requester { user: user.into(), ..Requester::default() };
            query(&large(), &who, &Target::XPath(xpath.into()), false, false).map(|_| ())
        };
        let search = "//primitive[count(following-sibling::*) = 2]";
        assert_eq!(ask("root", search), Ok(()));
        assert_eq!(ask("ann", search).unwrap_err().kind, ErrorKind::TimedOut);
        assert_eq!(ask("ann", "//primitive[@id='r7']"), Ok(()));
    }
}

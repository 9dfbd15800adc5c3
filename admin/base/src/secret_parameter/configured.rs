//! A secret parameter's value in the CIB.

use std::sync::Arc;

use cib_model::container::SECRET_PREFIX;
use cib_model::{Model, redaction};
use cib_store::Operation;
use cib_xml::{Doc, Node, Style};
use crm_api::secret::Secret;
use crm_scheduler::overview::{Overview, RscView, overview, parameters};

use crate::agents::Agent;
use crate::cib::{deleting, merging};
use crate::dates::Date;
use crate::error::ToolError;
use crate::exit;
use crate::overview::find_resource;

const BLOCK: &str = "instance_attributes";

pub(super) struct Configured<'a> {
    doc: Arc<Doc>,
    model: Arc<Model>,
    view: Overview,
    resource: usize,
    name: &'a str,
}

impl<'a> Configured<'a> {
    pub(super) fn find(cib: Doc, resource: &str, name: &'a str) -> Result<Self, ToolError> {
        let (doc, now) = (Arc::new(cib), Date::now().time());
        let model = Arc::new(Model::from_doc(&doc, now));
        let view = overview(model.clone(), now);
        let found = find_resource(&view, resource).ok_or_else(|| {
            ToolError::new(exit::NOSUCH, format!("Resource '{resource}' not found"))
        })?;
        // Rules can give each instance of a clone its own value, so a plain name means the local instance.
        let local = crate::nvattrs::local_node();
        let is_local = |node: &usize| view.nodes[*node].name.eq_ignore_ascii_case(&local);
        let is_meant = |rsc: &RscView| *rsc.def.id == *resource && rsc.nodes.iter().any(is_local);
        let resource = view.resources.iter().position(is_meant).unwrap_or(found);
        Ok(Configured { doc, model, view, resource, name })
    }

    /// The value that the agent gets, which may be inherited.
    pub(super) fn value(&self) -> Option<String> {
        let (_, value) = self.parameters().into_iter().find(|(name, _)| name == self.name)?;
        (!value.is_empty()).then_some(value)
    }

    fn parameters(&self) -> Vec<(String, String)> {
        let rsc = &self.view.resources[self.resource];
        let node = rsc.nodes.first().filter(|_| rsc.nodes.len() == 1);
        let node = node.map(|node| &*self.view.nodes[*node].name);
        let all = parameters(self.model.clone(), Date::now().time(), &rsc.id, node);
        all.into_iter().map(|(name, value)| (name.to_string(), value.to_string())).collect()
    }

    /// Refuses a value with which the resource would fail at its next start.
    pub(super) fn ensure_usable(&self, secret: &Secret) -> Result<(), ToolError> {
        let def = &self.view.resources[self.resource].def;
        let refuse = |reason: &str| {
            let text = format!("{} of {} was not changed: {reason}", self.name, def.id);
            Err(ToolError::new(exit::DATAERR, text))
        };
        let agent = Agent {
            class: def.class.as_deref().unwrap_or_default().to_owned(),
            provider: def.provider.as_deref().map(str::to_owned),
            name: def.agent.as_deref().unwrap_or_default().to_owned(),
        };
        let mut params = self.parameters();

        if secret.is_multiline() {
            if agent.class == "stonith" {
                return refuse(
                    "a fence agent cannot receive a value with several lines; give it the path of a file instead",
                );
            }
            let lists = params.iter().filter(|(name, _)| name == "pass_env");
            let mut variables = lists.flat_map(|(_, list)| list.split([',', ' ']));
            if variables.any(|variable| self.name.strip_prefix(SECRET_PREFIX) == Some(variable)) {
                return refuse("pass_env cannot pass a value with several lines; use pass_files");
            }
        }

        // Objections to other parameters must not prevent their repair, one at a time.
        params.retain(|(name, _)| name != self.name);
        params.push((self.name.to_owned(), secret.expose().to_owned()));
        match agent.validate(&params) {
            Err(reason) if reason.contains(self.name) => {
                refuse(&redaction::output(&[secret.expose().to_owned()], &reason))
            }
            _ => Ok(()),
        }
    }

    /// The operation that sets or deletes the value; `None` if there is nothing to delete.
    pub(super) fn change(&self, value: Option<&str>) -> Result<Option<Operation>, ToolError> {
        let rsc = &self.view.resources[self.resource];
        let pairs = self.pairs(rsc, BLOCK);
        let (id, name) = (&*rsc.def.id, self.name);
        let refused = |text| Err(ToolError::new(exit::PROTOCOL, text));
        let ancestors =
            std::iter::successors(Some(rsc), |rsc| Some(&self.view.resources[rsc.parent?]));
        let top = ancestors.filter(|one| one.replicas.is_empty()).last().unwrap_or(rsc);
        if value.is_some() && !self.pairs(top, "meta_attributes").is_empty() {
            let top = &top.def.id;
            return refused(format!(
                "There is already a meta attribute for '{top}' called '{name}'"
            ));
        }
        let mut doc = Doc::new("nvpair");
        let mut pair = doc.root_id();
        match (&pairs[..], value) {
            ([], None) => return Ok(None),
            ([], Some(_)) => {
                doc = Doc::new(self.element(rsc).map_or("primitive", Node::name));
                doc.set_attr(doc.root_id(), "id", id);
                let block = doc.append_element(doc.root_id(), BLOCK);
                doc.set_attr(block, "id", &format!("{id}-{BLOCK}"));
                pair = doc.append_element(block, "nvpair");
                doc.set_attr(pair, "id", &format!("{id}-{BLOCK}-{name}"));
            }
            ([only], _) => doc.set_attr(pair, "id", only),
            (ids, _) => {
                return refused(format!("{id} has several values of {name}: {}", ids.join(", ")));
            }
        }
        doc.set_attr(pair, "name", name);
        value.into_iter().for_each(|value| doc.set_attr(pair, "value", value));
        let operation = if value.is_some() { merging } else { deleting };
        Ok(Some(operation("resources", doc.root().to_xml(Style::Compact))))
    }

    fn element(&self, rsc: &RscView) -> Option<Node<'_>> {
        cib_model::section(self.doc.root(), "resources")?.find_id(&rsc.def.id)
    }

    /// The ids of a resource's own pairs with the parameter's name, in blocks of this kind.
    fn pairs(&self, rsc: &RscView, block: &'a str) -> Vec<&str> {
        let blocks = self.element(rsc).into_iter().flat_map(|own| own.children_named(block));
        let pairs = blocks.flat_map(|block| block.children_named("nvpair"));
        pairs.filter(|p| p.attr("name") == Some(self.name)).filter_map(|p| p.attr("id")).collect()
    }
}

#[cfg(test)]
mod tests {
    use cib_store::{Context, Requester, apply};

    use super::*;

    const CIB: &str = r#"<cib validate-with="pacemaker-4.0" epoch="1" num_updates="0" admin_epoch="0">
<configuration><crm_config/><nodes><node id="1" uname="a"/></nodes><resources>
<primitive id="r" class="ocf" provider="x" type="y">
<meta_attributes id="m"><nvpair id="m-priority" name="priority" value="1"/></meta_attributes>
<instance_attributes id="i"><nvpair id="i-twice" name="twice" value="1"/></instance_attributes>
<instance_attributes id="j"><nvpair id="j-twice" name="twice" value="2"/></instance_attributes></primitive>
<clone id="c"><instance_attributes id="k"><nvpair id="k-p" name="p" value="outer"/></instance_attributes>
<primitive id="inner" class="ocf" provider="x" type="y"/></clone>
</resources><constraints/></configuration><status/></cib>"#;

    /// Changes a parameter and returns its new value.
    fn change(
        cib: &mut Doc,
        id: &str,
        name: &str,
        value: Option<&str>,
    ) -> Result<Option<String>, i32> {
        let find = |cib: &Doc| Configured::find(cib.clone(), id, name).map_err(|e| e.exit);
        if let Some(operation) = find(cib)?.change(value).map_err(|e| e.exit)? {
            apply(cib, &operation, &Context::of(&Requester::default())).unwrap();
        }
        Ok(find(cib)?.value())
    }

    #[test]
    fn a_value_is_created_replaced_and_deleted() {
        let cib = &mut Doc::parse(CIB).unwrap();
        for id in ["r", "inner"] {
            assert_eq!(change(cib, id, "q", Some("plain")), Ok(Some("plain".into())));
            assert_eq!(change(cib, id, "q", Some("mark")), Ok(Some("mark".into())));
            assert!(!cib.root().to_xml(Style::Compact).contains("plain"));
            assert_eq!(change(cib, id, "q", None), Ok(None));
            assert_eq!(change(cib, id, "q", None), Ok(None));
        }
        assert_eq!(change(cib, "inner", "p", None), Ok(Some("outer".into())), "inherited");
    }

    #[test]
    fn ambiguous_and_unknown_parameters_are_rejected() {
        let cib = &mut Doc::parse(CIB).unwrap();
        assert_eq!(change(cib, "r", "twice", Some("x")), Err(exit::PROTOCOL));
        assert_eq!(change(cib, "r", "priority", Some("x")), Err(exit::PROTOCOL));
        assert_eq!(change(cib, "nothing", "p", None), Err(exit::NOSUCH));
    }

    #[test]
    fn several_lines_are_refused_where_they_cannot_be_passed() {
        let secret = Secret::new("a\nb").unwrap();
        let is_usable = |cib: &str| {
            let found = Configured::find(Doc::parse(cib).unwrap(), "inner", "secret_outer");
            found.unwrap().ensure_usable(&secret).is_ok()
        };
        assert!(is_usable(&CIB.replace("name=\"p\"", "name=\"pass_files\"")));
        assert!(!is_usable(&CIB.replace("name=\"p\"", "name=\"pass_env\"")));
        assert!(!is_usable(&CIB.replace("\"ocf\" provider=\"x\"", "\"stonith\"")));
    }
}

//! What the rules judge. Each view of the CIB is computed at most once, and only if a rule asks for it.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use cib_model::{Ignored, Model};
use cib_xml::{Doc, Node, Style};
use crm_api::inquiry::HostAnswer;
use crm_fencer::{Audit, Readiness};
use membership_conf::Config;

use super::agents::{Agents, Answers};
use super::pacemaker::Validated;
use super::resources::Resource;
use super::{KINDS, fencing, params};
use crate::dates::Date;
use crate::roles;

/// The facts that are not in the configuration. A rule says nothing about those that are missing.
#[derive(Default)]
pub struct Surroundings {
    pub conf: Option<Config>,
    /// The results of the fence devices' verification.
    pub fence_readiness: Vec<Readiness>,
    /// By node, the time until the fence of its last passed drill was confirmed.
    pub drilled: BTreeMap<String, Duration>,
    /// The nodes whose watchdog the cluster relies on, although no drill has let it expire.
    pub untested_watchdogs: Vec<String>,
    /// The root directory of this host, if it is a node of the cluster.
    pub host: Option<PathBuf>,
    /// What the other nodes have answered to [`Input::host_question`], without what holds for this host too.
    pub other_hosts: Vec<(String, HostAnswer)>,
    /// The settings in this host's files that have no effect.
    pub idle_settings: Vec<String>,
}

/// One version of a configuration, with its agents and surroundings.
pub struct Input<'a> {
    pub(super) cib: &'a Doc,
    /// In a change, the other version. Slow rules then look only at the resources that differ.
    pub(super) other: Option<&'a Doc>,
    pub(super) answers: Rc<Answers<'a>>,
    pub(super) surroundings: &'a Surroundings,
    validated: OnceCell<Validated>,
    model: OnceCell<Arc<Model>>,
    ignored: OnceCell<BTreeMap<String, Ignored>>,
    scope: OnceCell<BTreeMap<&'a str, Node<'a>>>,
    audit: OnceCell<Audit>,
}

impl<'a> Input<'a> {
    pub fn new(cib: &'a Doc, agents: &'a dyn Agents, surroundings: &'a Surroundings) -> Input<'a> {
        Input::with(cib, None, Rc::new(Answers::new(agents)), surroundings)
    }

    pub(super) fn with(
        cib: &'a Doc,
        other: Option<&'a Doc>,
        answers: Rc<Answers<'a>>,
        surroundings: &'a Surroundings,
    ) -> Input<'a> {
        Input {
            cib,
            other,
            answers,
            surroundings,
            validated: OnceCell::new(),
            model: OnceCell::new(),
            ignored: OnceCell::new(),
            scope: OnceCell::new(),
            audit: OnceCell::new(),
        }
    }

    /// The result of a change. Rules about single resources look only at those that differ from `before`.
    pub fn after_change(
        before: &'a Doc,
        after: &'a Doc,
        agents: &'a dyn Agents,
        surroundings: &'a Surroundings,
    ) -> Input<'a> {
        Input::with(after, Some(before), Rc::new(Answers::new(agents)), surroundings)
    }

    pub(super) fn validated(&self) -> &Validated {
        self.validated.get_or_init(|| {
            let mut cib = self.cib.clone();
            // A change is judged as it will be written.
            if self.other.is_some() && roles::are_former(&cib) {
                roles::use_former_names(&mut cib);
            }
            Validated::of(cib)
        })
    }

    /// Why no cluster could use this document at all.
    pub fn unusable(&self) -> Option<&str> {
        self.validated().unusable.as_deref()
    }

    /// The model, if the CIB conforms to its schema.
    pub fn valid_model(&self) -> Option<&Arc<Model>> {
        self.validated().is_valid().then(|| self.model())
    }

    pub(super) fn model(&self) -> &Arc<Model> {
        let read = || Arc::new(Model::from_doc(&self.validated().cib, Date::now().time()));
        self.model.get_or_init(read)
    }

    pub(super) fn ignored_settings(&self) -> &BTreeMap<String, Ignored> {
        self.ignored.get_or_init(|| cib_model::ignored_settings(self.cib.root()))
    }

    /// What the rules about fencing judge.
    pub fn audit(&self) -> &Audit {
        self.audit.get_or_init(|| fencing::facts(self))
    }

    /// All resources; in a change, only those that are missing or different in the other version.
    pub(super) fn resources_in_scope(&self) -> impl Iterator<Item = Node<'a>> {
        self.scope().values().copied()
    }

    pub(super) fn is_in_scope(&self, resource: &Resource<'_>) -> bool {
        [resource.def, resource.top].iter().any(|def| self.scope().contains_key(&*def.id))
    }

    fn scope(&self) -> &BTreeMap<&'a str, Node<'a>> {
        self.scope.get_or_init(|| {
            let mut own = resources(self.cib);
            if let Some(other) = self.other.map(resources) {
                own.retain(|id, new| other.get(id).is_none_or(|old| !is_same(*old, *new)));
            }
            own
        })
    }

    /// The primitives that have run, each with the name of the agent that it then had.
    pub(super) fn started_resources(&self) -> BTreeSet<(&str, &str)> {
        let mut found = BTreeSet::new();
        for history in
            self.model().node_states.iter().flat_map(|state| state.history.iter().flatten())
        {
            let has_run =
                history.ops.iter().any(|op| op.rc == Some(0) && op.operation() != Some("stop"));
            if has_run && let (Some(id), Some(agent)) = (history.id(), history.agent()) {
                found.insert((cib_model::base_name(id), agent));
            }
        }
        found
    }
}

fn resources(cib: &Doc) -> BTreeMap<&str, Node<'_>> {
    let all = cib_model::section(cib.root(), "resources").into_iter().flat_map(Node::descendants);
    let resources = all.filter(|element| KINDS.contains(&element.name()));
    resources.filter_map(|resource| Some((resource.attr("id")?, resource))).collect()
}

fn is_same(old: Node<'_>, new: Node<'_>) -> bool {
    let is_written_alike = old.is_written_as(new) || own_text(old) == own_text(new);
    is_written_alike && params::inherited(old) == params::inherited(new)
}

/// The element without its child resources, which are checked separately.
fn own_text(element: Node<'_>) -> String {
    let inner = element.children().filter(|child| !KINDS.contains(&child.name()));
    let attributes = element.attrs().map(|(name, value)| format!("{name}={value} "));
    attributes.chain(inner.map(|child| child.to_xml(Style::Compact))).collect()
}

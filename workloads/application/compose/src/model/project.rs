//! What all services of a file share, and the questions that later steps ask about the cluster.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use application_workload::application::history::History;
use application_workload::application::{Definition, parameter};
use application_workload::engine::{Engine, Quirks};
use cib_model::container::PAYLOAD;
use cib_model::container::copy::Storage;
use cib_xml::Node;
use crm_api::secret::MARK;
use crm_procedures::edit::xml_id;
use resource_agents_agents::container_spec::Payload;

use super::placement::{Condition, NAME};
use super::service::{Pull, Service};
use crate::document::variables::Variables;
use crate::document::yaml::YamlNode;
use crate::host::Host;
use crate::host::engines::Survey;
use crate::input::{Cluster, Purpose};

/// Settings shared by all services.
pub(crate) struct Project<'a> {
    pub(crate) name: String,
    /// The prefix of what Compose creates. Unlike `name`, it may begin with a digit.
    pub(crate) compose_name: String,
    /// The user has chosen the name with an option.
    pub(crate) is_named: bool,
    pub(crate) purpose: Purpose,
    /// See [`Options::pull`](crate::Options::pull).
    pub(crate) pulls_all: bool,
    pub(crate) root: &'a YamlNode,
    /// Directory of the Compose file; the base for relative paths.
    pub(crate) directory: PathBuf,
    /// Directory for named volumes, if the user has given one.
    pub(crate) volumes: Option<PathBuf>,
    pub(crate) variables: Variables,
    pub(crate) engine: Engine,
    pub(crate) cluster: &'a Cluster<'a>,
    pub(crate) host: &'a Host,
    pub(crate) survey: Survey,
    /// The application as the cluster has it.
    pub(crate) previous: Definition,
    pub(crate) history: History,
    /// The services of the other applications.
    pub(crate) others: Vec<Service>,
    /// The storage for the data that the file does not place.
    pub(crate) replicated: Option<Storage>,
}

impl<'a> Project<'a> {
    pub(crate) fn id(&self, service: &str) -> String {
        xml_id(&format!("{}-{service}", self.name))
    }

    /// Whether the registry is asked for a service's image even if its name is unchanged.
    pub(crate) fn is_refreshed(&self, service: &Service) -> bool {
        let is_asked = match service.pull {
            Pull::Always => true,
            Pull::Missing => self.pulls_all,
            Pull::Never => false,
        };
        is_asked && !service.image.contains('@')
    }

    /// Whether Compose runs the project while the cluster does not. What the cluster remembers of a removed
    /// application is outdated then.
    pub(crate) fn runs_under_compose(&self) -> bool {
        self.purpose == Purpose::Deploy
            && self.previous.services.is_empty()
            && self.survey.engines().running_in(&self.name).next().is_some()
    }

    /// What a service has run before it was removed.
    pub(crate) fn removed_image(&self, id: &str) -> Option<&String> {
        if self.runs_under_compose() {
            return None;
        }
        self.history.removed_images.get(id)
    }

    /// Whether a path is in the directory of the Compose file. `docker compose config` makes such paths absolute.
    pub(crate) fn is_beside_file(&self, path: &str) -> bool {
        self.directory.parent().is_some() && Path::new(path).starts_with(&self.directory)
    }

    /// The top-level definition of a network, volume, secret or config.
    pub(crate) fn declared(&self, kind: &str, name: &str) -> Option<&YamlNode> {
        self.root.get(kind)?.get(name)
    }

    /// The value of a parameter that a service has in the cluster, also if it is a secret.
    pub(crate) fn stored_parameter(&self, id: &str, name: &str) -> Option<String> {
        match self.previous.get(id)?.parameter(name)? {
            value if value == MARK => (self.cluster.stored_secret)(id, name),
            value => Some(value),
        }
    }

    /// The environment and files that the cluster has for a service.
    pub(crate) fn stored_payload(&self, id: &str) -> Option<Payload> {
        let name = self.previous.get(id)?.parameter(PAYLOAD)?;
        Payload::from_secrets(&name, |parameter: &str| self.stored_parameter(id, parameter))
    }

    pub(crate) fn quirks(&self) -> &'static Quirks {
        Quirks::of(self.engine)
    }

    /// The cluster's resource with this id.
    pub(crate) fn resource(&self, id: &str) -> Option<Node<'a>> {
        let found = crm_procedures::edit::resource(self.cluster.cib, id)?;
        cib_model::RESOURCE_ELEMENTS.contains(&found.name()).then_some(found)
    }

    /// The nodes on which a bundle has a container.
    pub(crate) fn nodes_running(&self, id: &str) -> Vec<String> {
        (self.cluster.nodes_running)(self.cluster.cib, id)
    }

    /// The nodes that a service may run on now; `None` if no node is known.
    pub(crate) fn allowed_nodes(&self, service: &Service) -> Option<BTreeSet<String>> {
        let named = &service.extension.nodes;
        let candidates = if named.is_empty() { &self.cluster.nodes } else { named };
        let is_allowed = |node: &&String| {
            self.cluster.nodes.is_empty()
                || service.placement.conditions.iter().all(|one| self.meets(node, one))
        };
        (!candidates.is_empty()).then(|| candidates.iter().filter(is_allowed).cloned().collect())
    }

    /// Ignores case, as Swarm and the scheduler do.
    fn meets(&self, node: &str, condition: &Condition) -> bool {
        let nodes = cib_model::section(self.cluster.cib.root(), "nodes");
        let element =
            nodes.and_then(|all| all.children().find(|one| one.attr("uname") == Some(node)));
        let value = match condition.attribute.as_str() {
            NAME => Some(node),
            label => element.and_then(|element| parameter(element, label)),
        };
        value.is_some_and(|value| value.eq_ignore_ascii_case(&condition.value))
            == condition.must_equal
    }
}

//! The parameters of a new database that follow from its nodes: the port, the version and the first primary.

use cib_xml::Doc;
use common_text::command;
use crm_readiness::paths::{Place, Purpose};
use database_replication::{Durability, Members, Survey};

use super::adopt;
use super::check::{self, Surveys};
use super::parameters::{self, default, get};
use super::request::{Created, New, PORT};
use crate::Cluster;
use crate::shared::edit::unknown;
use crate::state::paths;
use crate::state::status::view_of;

/// The nodes of a new database.
struct Nodes {
    all: Vec<String>,
    online: Vec<String>,
    /// The node that runs this command.
    local: String,
}

impl Nodes {
    fn of(cluster: &mut Cluster, new: &New) -> anyhow::Result<Nodes> {
        let info = cluster.info()?;
        let known: Vec<&str> = info.nodes.iter().map(|(_, name, _)| name.as_str()).collect();
        if let Some(node) = new.nodes.iter().find(|node| !known.contains(&node.as_str())) {
            return Err(unknown("node", node, &known));
        }

        let mut nodes = Nodes { all: Vec::new(), online: Vec::new(), local: info.name };
        for (_, name, is_member) in info.nodes {
            if !new.nodes.is_empty() && !new.nodes.contains(&name) {
                continue;
            }
            if is_member {
                nodes.online.push(name.clone());
            }
            nodes.all.push(name);
        }
        Ok(nodes)
    }

    fn survey(
        &self,
        cluster: &mut Cluster,
        id: &str,
        params: &[(String, String)],
    ) -> anyhow::Result<Surveys> {
        let asked = database_workload::parameters::without_secrets(params);
        check::survey(cluster, id, &self.online, &asked)
    }

    fn problems(&self, cluster: &mut Cluster, cib: &Doc, new: &New) -> anyhow::Result<Vec<String>> {
        let mut problems = Vec::new();
        if !new.force && self.all.len() > 1 {
            problems = check::fencing(cluster, cib, &self.all)?;
        }
        for node in self.all.iter().filter(|node| !self.online.contains(node)) {
            problems
                .push(format!("{node}: the node is offline; start it, or exclude it with --nodes"));
        }
        Ok(problems)
    }

    fn closed_paths(
        &self,
        cluster: &mut Cluster,
        id: &str,
        params: &[(String, String)],
        port: u16,
    ) -> anyhow::Result<Vec<String>> {
        // That address differs between the nodes, so it is tried once the database exists.
        if get(params, "replication_address").is_some() {
            return Ok(Vec::new());
        }
        let places = Vec::from_iter(self.online.iter().map(|node| (node.clone(), Place::Ring)));
        paths::try_replication(cluster, id, Purpose::Peers, port, &places)
    }

    fn first_primary(
        &self,
        cib: &Doc,
        new: &New,
        params: &[(String, String)],
        surveys: &Surveys,
    ) -> Result<String, String> {
        if let Some(node) = get(params, "initial_primary") {
            if !self.online.iter().any(|known| known == node) {
                return Err(format!("initial_primary={node} is not one of the database's nodes"));
            }
            return Ok(node.to_owned());
        }
        if new.adopt.is_some() {
            return adopt::source(surveys, &self.local).map(str::to_owned);
        }

        let members = Members::parse(|name| get(params, name))?;
        let view = view_of(cib.clone());
        // ACLs may hide a member from the view.
        let is_idle = |node: &str| {
            view.nodes.iter().any(|own| *own.name == *node && (own.standby || own.maintenance))
        };
        let eligible = self.online.iter().filter(|node| members.may_lead(node) && !is_idle(node));
        eligible.min_by_key(|node| **node != self.local).cloned().ok_or_else(|| {
            "all of the database's nodes are in standby or maintenance, or are never promoted"
                .to_owned()
        })
    }
}

/// Checks the nodes, and adds the parameters that follow from them.
pub(super) fn make(
    cluster: &mut Cluster,
    cib: &Doc,
    new: &New,
    params: &mut Vec<(String, String)>,
) -> anyhow::Result<Created> {
    let nodes = Nodes::of(cluster, new)?;
    parameters::check_together(params, &nodes.all, None)?;

    let mut surveys = nodes.survey(cluster, &new.id, params)?;
    let mut problems = nodes.problems(cluster, cib, new)?;
    let primary = nodes.first_primary(cib, new, params, &surveys);

    let mut source: Option<Survey> = None;
    if let Ok(primary) = &primary {
        if new.adopt.is_some() {
            source = surveys.get(primary).cloned();
        }
        if let Some(source) = &source {
            adopt::inherit(params, source)?;
        }
        // The first primary of a database that follows is chosen when it is promoted.
        if get(params, "follow").is_none() {
            default(params, "initial_primary", primary);
        }
    }
    // A pair is left to the agent's default, which is strict once it has a third node. Losing nodes weakens nothing.
    if Durability::default_for(nodes.all.len()) == Durability::Strict {
        default(params, "durability", Durability::Strict.name());
    }
    if source.is_some() {
        surveys = nodes.survey(cluster, &new.id, params)?;
    }

    let using_default_port = check::using_port(&surveys, PORT).join(", ");
    let given_port = get(params, "port").and_then(|port| port.parse().ok());
    let port = given_port.or_else(|| check::common_port(&surveys)).unwrap_or(PORT);
    default(params, "port", port);
    // The agent tries the port, and the files that it would generate, so it must have seen the final parameters.
    if given_port.is_none() && (source.is_some() || port != PORT) {
        surveys = nodes.survey(cluster, &new.id, params)?;
        if port != PORT && surveys.values().any(|survey| survey.error.is_some()) {
            problems.push(format!(
                "another server uses port {PORT} on {using_default_port}, so the database would use {port}"
            ));
        }
    }

    problems.extend(check::problems(&surveys, port, source.as_ref()));
    if !new.force {
        problems.extend(nodes.closed_paths(cluster, &new.id, params, port)?);
    }
    if let (Ok(primary), Some(_)) = (&primary, &source) {
        problems.extend(adopt::obstacles(&surveys, primary, new.empties_unlogged_tables));
    }
    let primary = match primary {
        Ok(primary) if problems.is_empty() => primary,
        result => return Err(check::refuse(&[problems, Vec::from_iter(result.err())].concat())),
    };
    parameters::check_together(params, &nodes.all, get(params, "initial_primary"))?;

    let version = surveys.get(&primary).map_or(0, |survey| survey.version);
    default(params, "version", version);

    let mut warnings = Vec::new();
    if given_port.is_none() && port != PORT {
        warnings.push(format!(
            "another server uses port {PORT} on {using_default_port}, so the database uses {port}: \
             give its clients that port"
        ));
    }
    if new.adopt.is_none() && get(params, "hba").is_none() {
        warnings.push(format!(
            "only the rules of a pg_hba.conf in the copied data admit clients: add others with {}",
            command!("systole database set {} hba+=LINE", new.id)
        ));
    }

    if get(params, "follow").is_some() {
        warnings.push(format!(
            "settings outside the primary's data directory are not copied: repeat them with {}",
            command!("systole database set {}", new.id)
        ));
    }

    warnings
        .extend(get(params, "slots").and_then(|slots| parameters::slot_warning(slots, version)));

    let changes = adopt::changes(&surveys);
    Ok(Created { port, version, primary, nodes: nodes.all, changes, warnings })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::judge::readiness::tests::cluster;

    fn first_primary(cib: &Doc) -> Result<String, String> {
        let names = vec!["n1".to_owned(), "n2".to_owned()];
        let nodes = Nodes { all: names.clone(), online: names, local: "n1".to_owned() };
        nodes.first_primary(cib, &New::default(), &[], &Surveys::new())
    }

    #[test]
    fn only_a_node_that_is_known_to_be_in_standby_is_passed_over() {
        let cib = cluster(2, "");
        let standby = crm_procedures::edit::standby(&cib, "n1", true);
        let mut cib = crm_procedures::edit::after(&cib, &standby).unwrap();
        assert_eq!(first_primary(&cib).unwrap(), "n2");

        let nodes = cib_model::section(cib.root(), "nodes").unwrap().id();
        cib.detach(nodes);
        assert_eq!(first_primary(&cib).unwrap(), "n1");
    }
}

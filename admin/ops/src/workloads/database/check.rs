//! The checks of all nodes before a database is created. They change nothing.

use std::collections::{BTreeMap, BTreeSet};

use admin_base::dates::Date;
use cib_xml::Doc;
use crm_api::{Request, Response};
use crm_fencer::Ready;
use database_replication::Survey;

use crate::state::inquiry;
use crate::{Cluster, ErrorKind};

/// The free space that an empty database and its WAL need.
const FREE_MIN: u64 = 256 << 20;

pub(super) type Surveys = BTreeMap<String, Survey>;

/// Asks each node for its facts. A node that does not answer has an error.
pub(super) fn survey(
    cluster: &mut Cluster,
    id: &str,
    nodes: &[String],
    params: &[(String, String)],
) -> anyhow::Result<Surveys> {
    let mut asked = params.to_vec();
    asked.push((cib_model::container::BUNDLE.to_owned(), id.to_owned()));
    let call = |node: &String| inquiry::survey(node, "postgresql", id, asked.clone());
    let results = inquiry::required_calls(cluster, &Vec::from_iter(nodes.iter().map(call)))?;

    let mut surveys = Surveys::new();
    for (node, result) in nodes.iter().zip(results) {
        let survey = match result.map(inquiry::output_of) {
            Ok(Ok(text)) => {
                Survey::decode(&text).ok_or("the agent's answer cannot be read".to_owned())
            }
            Ok(Err(reason)) => Err(format!("the agent failed: {reason}")),
            Err(silence) => Err(format!("the node cannot be checked, because {silence}")),
        };
        let failed = |error| Survey { error: Some(error), ..Survey::default() };
        surveys.insert(node.clone(), survey.unwrap_or_else(failed));
    }
    Ok(surveys)
}

/// The nodes that could not be fenced, each with the reason.
pub(crate) fn fencing(
    cluster: &mut Cluster,
    cib: &Doc,
    nodes: &[String],
) -> anyhow::Result<Vec<String>> {
    if !cib_model::cluster_options(cib.root(), Date::now().time()).flag("fencing-enabled") {
        return Ok(vec!["fencing is disabled: set up fence devices, or use --force".to_owned()]);
    }
    let (readiness, mut problems) = (cluster.readiness()?, Vec::new());
    for node in nodes {
        let state = readiness.iter().find(|known| known.node == *node).map(|known| known.state);
        let devices = cluster.ask(Request::FencingDevices { target: Some(node.clone()) })?;
        if state == Some(Ready::No) || (state.is_none() && devices == Response::Devices(Vec::new()))
        {
            problems.push(format!(
                "{node}: the node cannot be fenced; see 'systole stonith readiness', or use --force"
            ));
        }
    }
    Ok(problems)
}

/// The lowest port that is free on all nodes.
pub(super) fn common_port(surveys: &Surveys) -> Option<u16> {
    let is_common = |port: &&u16| surveys.values().all(|survey| survey.free_ports.contains(port));
    surveys.values().next()?.free_ports.iter().find(is_common).copied()
}

/// The nodes on which another server has this port.
pub(super) fn using_port(surveys: &Surveys, port: u16) -> Vec<&str> {
    let using = surveys.iter().filter(|(_, survey)| !survey.free_ports.contains(&port));
    using.map(|(node, _)| node.as_str()).collect()
}

/// The problems of the nodes. `source` is the survey of the node whose data is adopted.
pub(super) fn problems(surveys: &Surveys, port: u16, source: Option<&Survey>) -> Vec<String> {
    let works = || surveys.iter().filter(|(_, survey)| survey.error.is_none());
    let errors = surveys
        .iter()
        .filter_map(|(node, survey)| Some(format!("{node}: {}", survey.error.as_ref()?)));
    let mut problems: Vec<String> = errors.collect();
    if works().map(|(_, survey)| survey.version).collect::<BTreeSet<_>>().len() > 1 {
        let all: Vec<String> =
            works().map(|(node, survey)| format!("{} on {node}", survey.version)).collect();
        problems.push(format!(
            "the versions of PostgreSQL differ ({}): install the same version on all nodes and select it \
             with version=NUMBER",
            all.join(", ")
        ));
    }
    for (node, survey) in works() {
        let Survey { data_dir, free_bytes, .. } = survey;
        let needed =
            FREE_MIN + source.filter(|_| survey.is_empty).map_or(0, |source| source.data_bytes);
        let problem = match source {
            _ if !survey.free_ports.contains(&port) => {
                format!("port {port} is in use: stop that server, or choose another with --port")
            }
            _ if *free_bytes < needed => {
                format!(
                    "{data_dir} needs {} MiB, but only {} MiB are free",
                    needed >> 20,
                    free_bytes >> 20
                )
            }
            _ if survey.is_empty => continue,
            Some(source) if source.system == survey.system => continue,
            Some(_) => format!(
                "{data_dir} contains other data: move it elsewhere, or exclude the node with --nodes"
            ),
            None if survey.system.is_some() => format!(
                "{data_dir} contains a database: adopt it with --adopt {data_dir}, or move it elsewhere"
            ),
            None => format!("{data_dir} is not empty: move it elsewhere, or set data_dir=PATH"),
        };
        problems.push(format!("{node}: {problem}"));
    }
    problems
}

pub(super) fn refuse(problems: &[String]) -> anyhow::Error {
    ErrorKind::Refused.error(format!("nothing was changed:\n  {}", problems.join("\n  ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn good() -> Survey {
        let data_dir = "/d".to_owned();
        Survey {
            version: 15,
            free_ports: vec![5432, 5433],
            is_empty: true,
            free_bytes: 1 << 30,
            data_dir,
            ..Survey::default()
        }
    }

    fn found(other: Survey, source: Option<&Survey>) -> String {
        problems(&[("a".to_owned(), good()), ("b".to_owned(), other)].into(), 5432, source)
            .join("\n")
    }

    #[test]
    fn each_problem_names_its_node() {
        assert_eq!(found(good(), None), "");
        assert!(found(Survey { version: 18, ..good() }, None).contains("15 on a, 18 on b"));
        assert!(
            found(Survey { free_ports: vec![5433], ..good() }, None).starts_with("b: port 5432")
        );
        assert!(
            found(Survey { free_bytes: 1 << 20, ..good() }, None)
                .starts_with("b: /d needs 256 MiB")
        );
        assert!(
            found(Survey { is_empty: false, ..good() }, None).starts_with("b: /d is not empty")
        );
    }

    #[test]
    fn only_replicas_of_the_adopted_database_may_exist() {
        let with =
            |system: &str| Survey { is_empty: false, system: Some(system.to_owned()), ..good() };
        assert_eq!(found(with("1"), Some(&with("1"))), "");
        assert!(found(with("2"), Some(&with("1"))).contains("contains other data"));
        assert!(found(with("1"), None).contains("--adopt /d"));
    }
}

//! Has the nodes try their ports now: see [`crm_readiness::paths`].

use std::time::{Duration, Instant};

use cib_xml::Doc;
use crm_api::inquiry::{Answer, Question};
use crm_health::paths::Obstacle;
use crm_readiness::paths::{ATTRIBUTE, Findings, Need, Place, Port, Purpose};

use super::inquiry::ask;
use crate::Cluster;

/// A node attribute is in the CIB within milliseconds, unless the cluster is busy.
const PUBLICATION_TIME: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

/// Repeats the trials for the configuration. If they have found anything new, returns a CIB that shows it.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn refresh(cluster: &mut Cluster) -> anyhow::Result<Option<Doc>> {
    let mut news = Vec::new();
    for (node, answer) in ask(cluster, &Question::Paths(Vec::new()))?.unwrap_or_default() {
        if let Ok(Answer::Paths(tried)) = answer {
            news.extend(tried.news.map(|findings| (node, findings)));
        }
    }
    if news.is_empty() {
        return Ok(None);
    }

    let began = Instant::now();
    loop {
        let cib = cluster.cib()?;
        let is_shown = news.iter().all(|(node, findings)| published(&cib, node) == *findings);
        if is_shown || began.elapsed() >= PUBLICATION_TIME {
            return Ok(Some(cib));
        }
        std::thread::sleep(POLL);
    }
}

/// Repeats the trials, and describes what is in the way.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn obstacles(cluster: &mut Cluster) -> anyhow::Result<Vec<String>> {
    refresh(cluster)?;
    Ok(crm_health::paths::described(&super::status::view_of(cluster.cib()?)))
}

fn published(cib: &Doc, node: &str) -> Findings {
    let mut states = cib.root().child("status").into_iter().flat_map(|status| status.children());
    let own = states.find(|state| state.attr("uname") == Some(node));
    let mut pairs = own
        .and_then(|state| state.child("transient_attributes"))
        .into_iter()
        .flat_map(|all| all.descendants());
    let pair = pairs.find(|pair| pair.attr("name") == Some(ATTRIBUTE));
    pair.and_then(|pair| Findings::decode(pair.attr("value")?)).unwrap_or_default()
}

/// What would keep the servers of a new service from replicating, each as a clause with its remedy.
///
/// # Errors
/// As [`Cluster::ask`].
pub(crate) fn try_replication(
    cluster: &mut Cluster,
    service: &str,
    purpose: Purpose,
    port: u16,
    places: &[(String, Place)],
) -> anyhow::Result<Vec<String>> {
    let need = |(node, place): &(String, Place)| {
        let need = Need {
            service: service.to_owned(),
            purpose,
            place: place.clone(),
            ports: [Port::tcp(port)].into(),
            nodes: places.iter().map(|(node, _)| node.clone()).collect(),
        };
        (node.clone(), need)
    };

    let mut closed = Vec::new();
    let mut narrow = None;
    let question = Question::Paths(places.iter().map(need).collect());
    for (node, answer) in ask(cluster, &question)?.unwrap_or_default() {
        let Ok(Answer::Paths(tried)) = answer else { continue };
        let Findings { closed: own, narrow: paths, .. } = tried.asked;
        closed.extend(own.iter().map(|one| Obstacle::of_closed(&node, &[one], true).text()));
        narrow = narrow.or(paths.first().map(|one| Obstacle::of_narrow(&node, one).text()));
    }

    if purpose == Purpose::Partner && closed.len() < places.len() {
        closed.clear();
    }
    Ok(closed.into_iter().chain(narrow).collect())
}

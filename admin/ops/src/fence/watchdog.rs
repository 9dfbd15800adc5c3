//! Watchdogs as the fallback behind the fence devices.
//!
//! Two cluster options hold the whole state: `fencing-watchdog-device` makes every node arm its watchdog, and
//! `fencing-watchdog-timeout` lets the cluster rely on the armed ones.

use std::time::{Duration, Instant};

use admin_base::dates::Date;
use anyhow::bail;
use cib_model::{NoQuorumPolicy, Options};
use cib_store::Operation;
use cib_xml::Doc;
use crm_api::inquiry::Question;
use crm_api::watchdog::State;
use crm_api::{Request, Response};
use membership_conf::Config;

use crate::configure::property;
pub use crate::shared::on_corosync::{ON_COROSYNC, is_on_corosync};
use crate::{Cluster, ErrorKind};

const DEVICE: &str = "fencing-watchdog-device";
const TIMEOUT: &str = "fencing-watchdog-timeout";
const FORMER_TIMEOUT: &str = "stonith-watchdog-timeout";

/// A node follows the option within a second, and repeats a failed attempt after five.
const ARMING_TIME: Duration = Duration::from_secs(20);
/// Arming usually takes under a second, and the operator is waiting.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The watchdog of each node, by name.
pub type Survey = Vec<(String, State)>;

/// Asks all nodes for their watchdogs. With `test`, those without an armed one try that device.
///
/// # Errors
/// As [`Cluster::ask`].
pub fn survey(cluster: &mut Cluster, test: Option<&str>) -> anyhow::Result<Survey> {
    let question = Question::Watchdog { test: test.map(str::to_owned) };
    match cluster.ask(Request::inquiry(&question))? {
        Response::Watchdogs(survey) => Ok(survey),
        other => bail!("unexpected response from the daemon: {other:?}"),
    }
}

/// What each node has announced; `None` for one that is no member.
///
/// # Errors
/// As [`survey`].
pub fn shared_disks(
    cluster: &mut Cluster,
) -> anyhow::Result<Vec<(String, Option<common_disks::SharedDisks>)>> {
    match cluster.ask(Request::SharedDisks)? {
        Response::SharedDisks(all) => Ok(all),
        other => bail!("unexpected response from the daemon: {other:?}"),
    }
}

/// Whether fencing depends on watchdogs, alone or behind SBD disks.
pub fn are_relied_on(cib: &Doc) -> bool {
    let options = options(cib);
    if let Some((_, watchdog)) = options.sbd() {
        return watchdog.is_some();
    }
    let devices = cib_model::fencing(cib.root(), Date::now().time()).devices;
    options.watchdog_timeout().is_some()
        || devices.iter().any(|device| crm_fencer::SBD.contains(&device.agent.as_str()))
}

/// The cluster options of a CIB, as of now.
pub fn options(cib: &Doc) -> Options {
    cib_model::cluster_options(cib.root(), Date::now().time())
}

/// Why the quorum rules do not allow watchdog fencing, with the remedy. It needs a lost node to be certainly
/// without quorum while the others have it.
pub fn quorum_obstacle(conf: &Config) -> Option<&'static str> {
    const ADD_VOTE: &str = "a watchdog proves nothing unless the other nodes are a majority without the lost \
        one: add a third node, or a witness ('systole quorum device setup HOST')";

    let quorum = &conf.quorum;
    if !quorum.enabled {
        return Some(
            "without a quorum provider in corosync.conf, every node has quorum on its own",
        );
    }
    let expected = conf.expected_votes();
    let most = conf.votes().into_values().max().unwrap_or(0);
    if quorum.two_node || 2 * most >= expected {
        return Some(ADD_VOTE);
    }

    let device = quorum.device.as_ref()?;
    let needs_device = 2 * (most + device.votes) >= expected;
    let may_linger = device.is_external || is_on_corosync();
    (needs_device && may_linger).then_some(
        "a lost node may keep the vote of corosync-qdevice: let Systole connect to the witness, on its own \
         ring and without 'external: yes' in corosync.conf",
    )
}

/// Checks that watchdog fencing would work for every node, and returns the tested watchdogs. Changes nothing.
///
/// # Errors
/// With every problem and its remedy; others as [`survey`].
pub fn check(cluster: &mut Cluster, conf: &Config, device: &str) -> anyhow::Result<Survey> {
    property::check(&[format!("{DEVICE}={device}")])?;
    if device.eq_ignore_ascii_case("none") || device.is_empty() {
        return Err(ErrorKind::Usage.error("the device must be 'auto' or a path"));
    }
    if let Some(obstacle) = quorum_obstacle(conf) {
        return Err(refusal(&[obstacle.to_owned()]));
    }

    let options = options(&cluster.cib()?);
    // A node cannot test another device while its watchdog is armed.
    if let Some(current) = options.watchdog_device().filter(|current| *current != device) {
        let problem = format!(
            "the nodes use the device '{current}': run 'systole stonith watchdog disable' before you change it"
        );
        return Err(refusal(&[problem]));
    }
    if options.no_quorum_policy() == NoQuorumPolicy::Ignore {
        let problem =
            "with no-quorum-policy=ignore, an isolated node starts resources: change that option";
        return Err(refusal(&[problem.to_owned()]));
    }

    let survey = survey(cluster, Some(device))?;
    let problems = problems(&survey, |state| matches!(state, State::Usable(_)));
    if problems.is_empty() { Ok(survey) } else { Err(refusal(&problems)) }
}

fn refusal(problems: &[String]) -> anyhow::Error {
    let problems = problems.join("\n  ");
    ErrorKind::Refused
        .error(format!("watchdogs cannot be enabled; nothing was changed:\n  {problems}"))
}

/// Describes the nodes whose watchdog is neither armed nor acceptable otherwise.
fn problems(survey: &Survey, is_acceptable: impl Fn(&State) -> bool) -> Vec<String> {
    let mut problems = Vec::new();
    for (node, state) in survey {
        match state {
            State::Armed { .. } => {}
            state if is_acceptable(state) => {}
            State::Unusable(reason) => problems.push(format!("{node}: {reason}")),
            State::Unknown => {
                problems.push(format!("{node} is offline or does not answer: start it"))
            }
            State::Off | State::Usable(_) => {
                problems.push(format!("{node} has not armed its watchdog"))
            }
        }
    }
    problems
}

/// The change that makes all nodes arm this device.
///
/// # Errors
/// As [`property::set`].
pub fn arm(cib: &Doc, device: &str) -> anyhow::Result<Operation> {
    property::set(cib, &[format!("{DEVICE}={device}")])
}

/// Waits until every node has armed its watchdog.
///
/// # Errors
/// With the nodes that have not; others as [`survey`].
pub fn wait_until_armed(cluster: &mut Cluster) -> anyhow::Result<Survey> {
    let until = Instant::now() + ARMING_TIME;
    loop {
        let survey = survey(cluster, None)?;
        let problems = problems(&survey, |_| false);
        if problems.is_empty() {
            return Ok(survey);
        }
        if Instant::now() >= until {
            return Err(refusal(&problems));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Takes [`arm`] back. `earlier` are the options before it.
///
/// # Errors
/// As [`property::set`].
pub fn undo_arm(cib: &Doc, earlier: &Options) -> anyhow::Result<Operation> {
    arm(cib, earlier.raw(DEVICE).unwrap_or_default())
}

/// The change after which all nodes arm this device, and the cluster relies on it. A configured minimum time
/// is kept.
///
/// # Errors
/// As [`property::set`].
pub fn enable(cib: &Doc, device: &str) -> anyhow::Result<Operation> {
    let mut pairs = vec![format!("{DEVICE}={device}")];
    if options(cib).watchdog_timeout().is_none() {
        pairs.push(format!("{TIMEOUT}=-1"));
    }
    property::set(cib, &pairs)
}

/// The change that ends watchdog fencing, and disarms the watchdogs that the cluster has armed.
///
/// # Errors
/// As [`property::set`].
pub fn disable(cib: &Doc) -> anyhow::Result<Operation> {
    let options = options(cib);
    let mut pairs = Vec::new();
    if options.raw(DEVICE).is_some() {
        pairs.push(format!("{DEVICE}="));
    }
    if options.raw(TIMEOUT).or(options.raw(FORMER_TIMEOUT)).is_some() {
        pairs.push(format!("{TIMEOUT}="));
    }
    property::set(cib, &pairs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::writing::preview::after;

    fn obstacle(nodes: u32, quorum: &str) -> Option<&'static str> {
        let node = |id| format!("node {{\nnodeid: {id}\nring0_addr: 10.0.0.{id}\n}}\n");
        let nodes: String = (1..=nodes).map(node).collect();
        let text = format!(
            "totem {{\ncluster_name: c\n}}\nnodelist {{\n{nodes}}}\n\
             quorum {{\nprovider: corosync_votequorum\n{quorum}\n}}\n"
        );
        quorum_obstacle(&membership_conf::parse(&text).unwrap())
    }

    #[test]
    fn the_other_nodes_must_be_a_majority() {
        let witness = "device {\nmodel: net\nvotes: 1\nnet {\nhost: 10.0.0.9\n}\n}";
        assert_eq!(obstacle(3, ""), None);
        assert_eq!(obstacle(2, witness), None);
        for (nodes, quorum) in [(1, ""), (2, ""), (2, "two_node: 1"), (2, "auto_tie_breaker: 1")] {
            assert!(obstacle(nodes, quorum).unwrap().contains("witness"), "{nodes}, {quorum}");
        }

        let external = witness.replace("votes: 1", "votes: 1\nexternal: yes");
        assert!(obstacle(2, &external).unwrap().contains("corosync-qdevice"));
        assert_eq!(obstacle(4, &external), None);
    }

    #[test]
    fn enabling_keeps_a_configured_time_and_disabling_can_be_repeated() {
        let new = cib_store::empty_cib();
        let timed = property::set(&new, &[format!("{FORMER_TIMEOUT}=30s")]).unwrap();
        for (cib, seconds) in [(after(&new, &timed).unwrap(), 30), (new, 0)] {
            let enabled = after(&cib, &enable(&cib, "auto").unwrap()).unwrap();
            assert_eq!(options(&enabled).watchdog_device(), Some("auto"));
            assert_eq!(options(&enabled).watchdog_timeout(), Some(Duration::from_secs(seconds)));

            let disabled = after(&enabled, &disable(&enabled).unwrap()).unwrap();
            assert!(property::list(&disabled).is_empty());
            assert_eq!(disable(&disabled).unwrap(), Operation::Transaction(Vec::new()));
        }
    }
}

//! Fence devices for a new cluster: given on the command line, or entered interactively and tested.
//!
//! A device comes from a [`Source`], or from the dialogue in [`ask`]. For a BMC, the operator may give only the address
//! and the login; [`Device::resolved`] then finds the agent by testing the BMC.
//!
//! A device that controls the wrong host would report success without fencing its node. So no two nodes may have the
//! same BMC or plug, and an answer that could identify a node is never the default for the next node.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::slice;
use std::str::FromStr;
use std::time::{Duration, Instant};

use admin_base::devices::TestFailure;
use admin_base::input::read_file;
use admin_base::rules::{Change, Surroundings, Topic, Unasked, Writer};
use admin_ops::configure::object;
use admin_ops::configure::resource::find;
use admin_ops::shared::agents::named;
use admin_ops::shared::{edit, passwords};
use admin_ops::writing::preview;
use anyhow::{Context, anyhow, bail, ensure};
use cib_model::fence_obstacle::{Obstacle, PIN, offered_pin};
use cib_model::{AgentMetadata, SUPPLIED_FENCE_PARAMETERS, is_secret_name};
use cib_store::Operation;
use cib_xml::{Doc, Style};
use common_text::Lookalike;
use crm_api::{Request, Response};
use crm_fencer::BmcAddresses;

use super::bmc;
use super::shared_disks::Method;
use crate::session::Session;
use crate::{pinning, stonith};

/// Timeout for a device test.
const DEVICE_TEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Members need this long at most to start checking a device that has changed.
const RECHECK_TIME: Duration = Duration::from_secs(30);
/// Parameters that most devices need, even if the agent does not mark them as required.
const COMMON_PARAMETERS: [&str; 3] = ["ip", "username", "password"];
/// Answers that are often the same for all nodes. Any other answer may identify the node: reusing it would
/// make a device fence the wrong node and report success.
const SHARED_ANSWERS: [&str; 3] = ["agent", "username", "password"];
/// Additional parameters that select a protocol or its timing, and so cannot identify a node.
const SHARED_PARAMETERS: [&str; 14] = [
    "lanplus",
    "cipher",
    "privlvl",
    "auth",
    "method",
    "ssh",
    "ssl",
    "ssl_secure",
    "ssl_insecure",
    "snmp_version",
    "login_timeout",
    "shell_timeout",
    "power_timeout",
    "power_wait",
];
/// The answer that skips a device or any further parameters.
const NONE: &str = "none";

/// A fence device to be created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Device {
    /// The nodes that it can fence.
    pub(super) nodes: Vec<String>,
    /// [`bmc::AUTO`] until [`Device::resolved`] has found the protocol.
    pub(super) agent: String,
    pub(super) parameters: Vec<String>,
}

impl FromStr for Device {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Device> {
        let mut words = split(text)?;
        // Without an agent, the second word is already a parameter.
        if words.get(1).is_some_and(|word| word.contains('=')) {
            words.insert(1, bmc::AUTO.to_owned());
        }

        let mut words = words.into_iter();
        let (Some(nodes), Some(agent)) = (words.next(), words.next()) else {
            anyhow::bail!("the device is not of the form 'NODE AGENT NAME=VALUE …'");
        };
        let parameters: Vec<String> = words.collect();
        if let Some(at) = parameters.iter().position(|word| edit::pair(word).is_err()) {
            anyhow::bail!(
                "parameter {} is not of the form NAME=VALUE; quote a value with spaces",
                at + 1
            );
        }
        Ok(Device { nodes: nodes.split(',').map(str::to_owned).collect(), agent, parameters })
    }
}

/// Splits a device's definition into words, as a shell would, but keeps backslashes, as in `DOMAIN\user`.
///
/// The errors do not include the text: if its quoting is wrong, the end of a password cannot be found to redact it.
fn split(text: &str) -> anyhow::Result<Vec<String>> {
    let mut script = common_text::words::script(text, common_text::words::Dialect::Verbatim);
    ensure!(
        script.is_complete,
        "a quotation mark is missing; put a value that contains one into the other kind"
    );
    ensure!(script.commands.len() < 2, "quote the characters |&;<>() and #");
    Ok(script.commands.pop().unwrap_or_default())
}

/// Source of fence device definitions on the command line.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Device(Device),
    /// A file with one device per line. Keeps passwords out of the process list.
    File(PathBuf),
}

impl FromStr for Source {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Source> {
        match text.strip_prefix('@') {
            Some(file) => Ok(Source::File(file.into())),
            None => text.parse().map(Source::Device),
        }
    }
}

impl Source {
    pub(super) fn devices(&self) -> anyhow::Result<Vec<Device>> {
        let path = match self {
            Source::Device(device) => return Ok(vec![device.clone()]),
            Source::File(path) => path,
        };
        let what = || format!("cannot read fence devices from {}", path.display());
        let text = read_file(path).with_context(what)?;

        let mut devices = Vec::new();
        for (number, line) in (1..).zip(text.lines()) {
            if !line.trim().is_empty() && !line.trim_start().starts_with('#') {
                if let Some(odd) = line.split([' ', '=']).find_map(Lookalike::in_value) {
                    bail!("{}: {}", what(), odd.in_line(number));
                }
                devices.push(line.parse().with_context(|| format!("{}: line {number}", what()))?);
            }
        }
        Ok(devices)
    }
}

impl Device {
    pub(super) fn id(&self) -> String {
        format!("fence-{}", self.nodes.join("-"))
    }

    /// The device's parameters, plus its target nodes unless the parameters already specify them.
    fn words(&self) -> Vec<String> {
        let mut words = self.parameters.clone();
        if !words.iter().any(|word| word.starts_with("pcmk_host_")) {
            words.push(format!("pcmk_host_list={}", self.nodes.join(",")));
        }
        words
    }

    /// Whether the cluster has the device with these parameters.
    pub(super) fn is_in(&self, cib: &Doc) -> anyhow::Result<bool> {
        let operation = passwords::without_stored(cib, creation(slice::from_ref(self))?);
        let after = preview::after(cib, &operation)?;
        let text = |cib: &Doc| find(cib, &self.id()).ok().map(|known| known.to_xml(Style::Compact));
        Ok(text(&after) == text(cib))
    }

    pub(super) fn with_agent(&self, agent: &str) -> Device {
        Device { agent: agent.to_owned(), ..self.clone() }
    }

    /// Tests the device from this host. The configuration is built in memory, so no cluster is needed.
    fn test(&self) -> Result<(), TestFailure> {
        let element = stonith::device(&self.id(), &self.agent, self.words())
            .map_err(|error| format!("{error:#}"))?;
        pinning::test(&element, DEVICE_TEST_TIMEOUT)
    }

    /// Tests the device, and finds its agent if none was given.
    ///
    /// A node never fences itself, and often cannot reach its own BMC. So the device of `local_node` may fail the
    /// test, unless it rejects the login. If its agent is unknown, it gets the agent and the protocol settings of a BMC
    /// among `others`, the devices that have been resolved before.
    fn resolved(&self, local_node: &str, others: &[Device]) -> anyhow::Result<Device> {
        let needs_agent = self.agent == bmc::AUTO;
        let result = if needs_agent {
            bmc::detect(self, Device::test)
        } else {
            bmc::test_pinning(self, Device::test)
        };
        let failure = match result {
            Ok(device) => {
                let mut added =
                    device.parameters.iter().filter(|word| !self.parameters.contains(word));
                if let Some(pin) = added.find(|word| word.starts_with(PIN)) {
                    pinning::report(&device.id(), pin);
                }
                return Ok(device);
            }
            Err(failure) => failure,
        };

        let may_fail =
            self.nodes == [local_node] && failure.obstacle != Some(Obstacle::RejectedLogin);
        let untested = if needs_agent { self.modelled_on(others) } else { Some(self.clone()) };
        if may_fail && let Some(device) = untested {
            errln!(
                "This node cannot use its own fence device, so the other nodes will test it: {}",
                failure.reason
            );
            return Ok(device);
        }
        Err(anyhow!(
            "the fence device of {} failed its test: {}",
            self.nodes.join(", "),
            failure.reason
        ))
    }

    /// This device with the agent and the protocol settings of the first BMC among `others`, if there is one.
    fn modelled_on(&self, others: &[Device]) -> Option<Device> {
        let model = others.iter().find(|other| crm_fencer::is_bmc_agent(&other.agent))?;

        let mut device = self.with_agent(&model.agent);
        device.parameters.extend(model.parameters.iter().filter(|word| is_shared(word)).cloned());
        Some(device)
    }

    /// This device with an agent that [`ensure_distinct`] can check. For a BMC whose agent is not known yet, any BMC
    /// agent will do, because only the addresses are compared.
    pub(super) fn with_placeholder_agent(&self) -> Device {
        if self.agent == bmc::AUTO { self.with_agent("fence_systole_ipmi") } else { self.clone() }
    }
}

/// Tests the BMCs among the devices, and finds their agents. Unlike other devices, a BMC can be tested before the
/// cluster exists. Returns all devices, in their original order.
pub(super) fn resolve_bmcs(devices: &[Device], local_node: &str) -> anyhow::Result<Vec<Device>> {
    // The local node's device comes last, because it may have to be modelled on the others.
    let (local, remote): (Vec<&Device>, Vec<&Device>) =
        devices.iter().partition(|device| device.nodes == [local_node]);

    let mut resolved: Vec<Device> = Vec::new();
    for device in remote.into_iter().chain(local) {
        if device.agent == bmc::AUTO || crm_fencer::is_bmc_agent(&device.agent) {
            resolved.push(device.resolved(local_node, &resolved)?);
        } else {
            resolved.push(device.clone());
        }
    }

    resolved.sort_by_key(|device| devices.iter().position(|given| given.nodes == device.nodes));
    Ok(resolved)
}

/// Pins the certificates that only other nodes have seen: a node often cannot reach its own BMC. Returns whether there
/// were any.
pub(super) fn pin_from_other_nodes(session: &mut Session) -> anyhow::Result<bool> {
    let cib = session.cib()?;
    let mut pins = BTreeMap::new();
    for problem in session.readiness()?.into_iter().flat_map(|node| node.problems) {
        let (Some(id), Some(pin)) = (problem.device, offered_pin(&problem.reason)) else {
            continue;
        };
        let parameters = edit::pairs_of(find(&cib, &id)?, "instance_attributes");
        if !parameters.iter().any(|(name, _)| name.starts_with("ssl_")) {
            pins.insert(id, pin.to_owned());
        }
    }

    for (id, pin) in &pins {
        pinning::report(id, pin);
        let cib = session.cib()?;
        session.change_quietly(object::update(&cib, find(&cib, id)?, slice::from_ref(pin))?)?;
        // Its start has failed on each node that has tried it.
        session.ask(Request::ForgetResource { node: None, resource: Some(id.clone()) })?;
    }

    let until = Instant::now() + RECHECK_TIME;
    while !pins.is_empty() && Instant::now() < until {
        let mut problems = session.readiness()?.into_iter().flat_map(|node| node.problems);
        if !problems.any(|problem| offered_pin(&problem.reason).is_some()) {
            break;
        }
        std::thread::sleep(Duration::from_millis(250));
    }
    Ok(!pins.is_empty())
}

/// Whether a `NAME=VALUE` word is one of the [`SHARED_PARAMETERS`].
fn is_shared(word: &str) -> bool {
    edit::pair(word).is_ok_and(|(name, _)| SHARED_PARAMETERS.contains(&name))
}

/// The operation that creates or updates the devices.
fn creation(devices: &[Device]) -> anyhow::Result<Operation> {
    let one = |device: &Device| {
        let element = stonith::device(&device.id(), &device.agent, device.words())?;
        Ok(edit::merge("resources", &element))
    };
    Ok(Operation::Transaction(devices.iter().map(one).collect::<anyhow::Result<_>>()?))
}

/// Rejects devices that would give two nodes the same BMC or plug.
pub(super) fn ensure_distinct(before: &Doc, devices: &[Device]) -> anyhow::Result<()> {
    let after = &preview::after(before, &creation(devices)?)?;
    let surroundings = &Surroundings::default();
    let change = Change { before, after, writer: Writer::Native, agents: &Unasked, surroundings };
    match change.review_by(|rule| rule.topic == Topic::Fencing).refusal("\n") {
        Some(reasons) => Err(anyhow!(reasons)),
        None => Ok(()),
    }
}

/// Tests devices before anything is changed for them, and returns them with their agents.
pub(super) fn test_all(session: &mut Session, devices: &[Device]) -> anyhow::Result<Vec<Device>> {
    let runs_tests = session.is_live() && !session.force;
    let (without_agent, with_agent): (Vec<Device>, Vec<Device>) =
        devices.iter().cloned().partition(|device| device.agent == bmc::AUTO);
    ensure!(
        runs_tests || without_agent.is_empty(),
        "without a test of the device, its agent has to be named"
    );
    ensure_distinct(&session.cib()?, &with_agent)?;
    if !runs_tests {
        return Ok(with_agent);
    }

    let before = session.cib()?;
    session.check(&before, &preview::after(&before, &creation(&with_agent)?)?)?;

    let mut tested = Vec::new();
    for device in devices {
        // No node counts as the local one, so every device has to pass its test.
        tested.push(device.resolved("", &[])?);
    }
    ensure_distinct(&before, &tested)?;
    Ok(tested)
}

/// Creates or updates the devices in one operation, without warning about devices that are still missing.
pub(super) fn create(session: &mut Session, devices: &[Device]) -> anyhow::Result<()> {
    let before = session.cib()?;
    let operation = creation(devices)?;
    session.check(&before, &preview::after(&before, &operation)?)?;
    session.change_quietly(operation)
}

/// What the operator has entered for earlier nodes.
#[derive(Default)]
pub(super) struct Answers {
    /// The default answer to each question. The key is the name of a parameter, `agent` for the first question, which
    /// also accepts a BMC's address, `more` for additional parameters, or `disks`.
    texts: BTreeMap<String, String>,
    /// The devices that have been created.
    devices: Vec<Device>,
}

/// Prompts for a node's fence device until one works or the user skips it.
pub(super) fn ask(
    session: &mut Session,
    node: &str,
    local_node: &str,
    answers: &mut Answers,
) -> anyhow::Result<()> {
    errln!("\nHow can the other nodes power off {node}?");
    let Answers { texts, devices } = answers;
    keep_shared(texts);

    // Without an agent to reuse, the default for the first question is the address that the node's BMC reports.
    if !texts.contains_key("agent") {
        propose_address(node, &bmc_addresses(session)?, texts);
        if let Some(address) = texts.remove("ip") {
            texts.insert("agent".to_owned(), address);
        }
    }

    let mut reuses_login = texts.contains_key("password");
    loop {
        let about = format!(
            "The address of its BMC; or a fence agent, such as fence_apc; 'sbd' or 'reservations' for shared disks; \
             '{NONE}' to configure it later"
        );
        let answer = question(&about, "agent", texts)?;
        if answer.is_empty() || answer == NONE {
            return Ok(());
        }

        if let Some(method) = Method::named(&answer) {
            match method.set_up(session, &question(method.question(), "disks", texts)?) {
                Ok(()) => return Ok(()),
                Err(error) => errln!("{error:#}. Please correct that."),
            }
            continue;
        }

        let (agent, parameters) = if is_agent(&answer) {
            let Some(parameters) = ask_for_parameters(session, node, &answer, texts)? else {
                continue;
            };
            (answer, parameters)
        } else {
            let parameters = ask_for_login(&answer, reuses_login, texts)?;
            // If the previous node's login does not work, the next attempt asks for one.
            reuses_login = false;
            (bmc::AUTO.to_owned(), parameters)
        };
        let device = Device { nodes: vec![node.to_owned()], agent, parameters };

        if let Err(error) = ensure_distinct(&session.cib()?, &[device.with_placeholder_agent()]) {
            errln!("{error:#}. Please correct that.");
            texts.remove("ip");
            continue;
        }

        let created = device.resolved(local_node, devices).and_then(|device| {
            create(session, slice::from_ref(&device))?;
            Ok(device)
        });
        match created {
            Ok(device) => {
                errln!("Configured the fence device {}, with {}.", device.id(), device.agent);
                devices.push(device);
                return Ok(());
            }
            Err(error) => errln!("{error:#}. Please correct that."),
        }
    }
}

/// Whether the answer to the first question is an address, because it is nothing else that the question offers.
fn is_bmc_address(answer: &str) -> bool {
    !is_agent(answer) && answer != NONE && Method::named(answer).is_none()
}

fn is_agent(answer: &str) -> bool {
    answer.starts_with("fence_") || answer.starts_with("stonith:")
}

/// Returns the parameters of the BMC at `address`. With `reuses`, the previous login is used without a prompt.
fn ask_for_login(
    address: &str,
    reuses: bool,
    answers: &mut BTreeMap<String, String>,
) -> anyhow::Result<Vec<String>> {
    // The address may be a URL that was copied from a browser.
    let url =
        if address.contains("://") { address.to_owned() } else { format!("https://{address}") };
    let url = url.parse::<http::Uri>().ok();
    // A bare IPv6 address is no valid URL.
    let address = url.as_ref().and_then(http::Uri::authority).map_or(address, |host| host.as_str());

    let mut parameters = vec![format!("ip={address}")];
    for name in ["username", "password"] {
        let value = match answers.get(name) {
            Some(value) if reuses => value.clone(),
            _ => question(name, name, answers)?,
        };
        parameters.push(format!("{name}={value}"));
    }
    Ok(parameters)
}

/// Prompts for the parameters of a fence agent. Returns `None`, after printing why, if the agent cannot be used.
fn ask_for_parameters(
    session: &mut Session,
    node: &str,
    agent: &str,
    answers: &mut BTreeMap<String, String>,
) -> anyhow::Result<Option<Vec<String>>> {
    let names = match metadata(agent).and_then(|text| needed(&text)) {
        Ok(names) => names,
        Err(error) => {
            errln!("{error:#}. 'systole resource agents stonith' lists the installed agents.");
            return Ok(None);
        }
    };
    if crm_fencer::is_bmc_agent(agent) && !answers.contains_key("ip") {
        propose_address(node, &bmc_addresses(session)?, answers);
    }

    let mut given = Vec::new();
    for name in names {
        let value = question(&name, &name, answers)?;
        if !value.is_empty() {
            given.push(format!("{name}={value}"));
        }
    }

    let more =
        question(&format!("Additional parameters, as NAME=VALUE …, or '{NONE}'"), "more", answers)?;
    if more != NONE {
        given.extend(split(&more)?);
    }
    Ok(Some(given))
}

/// What the nodes have read from their own BMCs.
fn bmc_addresses(session: &mut Session) -> anyhow::Result<BmcAddresses> {
    let name = Some(BmcAddresses::ATTRIBUTE.to_owned());
    let response = session.ask(Request::QueryAttributes { name, node: None })?;
    let Response::Attributes(values) = response else {
        anyhow::bail!("unexpected response from the daemon");
    };

    let mut addresses = BmcAddresses::default();
    for (_, node, value) in values {
        addresses.set(&node, &value);
    }
    Ok(addresses)
}

/// Makes the first address of a node's BMC the default answer.
fn propose_address(node: &str, reported: &BmcAddresses, answers: &mut BTreeMap<String, String>) {
    let addresses = reported.of(node);
    if let Some(first) = addresses.first() {
        errln!("  The BMC of {node} reports the address {}.", BmcAddresses::encode(&addresses));
        answers.insert("ip".to_owned(), first.to_string());
    }
}

/// Forgets the answers that could identify the previous node, so that they are not the defaults for the next one.
fn keep_shared(answers: &mut BTreeMap<String, String>) {
    let mut more = answers.get("more").and_then(|text| split(text).ok()).unwrap_or_default();
    more.retain(|word| is_shared(word));

    answers.retain(|key, _| SHARED_ANSWERS.contains(&key.as_str()));
    if answers.get("agent").is_some_and(|answer| is_bmc_address(answer)) {
        answers.remove("agent");
    }
    if !more.is_empty() {
        answers.insert("more".to_owned(), admin_ops::syntax::text::for_shell(&more));
    }
}

fn metadata(agent: &str) -> anyhow::Result<String> {
    let agent = named(&format!("stonith:{agent}"))?;
    ensure!(
        agent.is_installed(),
        "the agent {agent} is not installed on this node; {}",
        agent.remedy(None).text
    );
    agent.metadata().map_err(|error| anyhow!(error.reason))
}

/// The parameters to prompt for.
fn needed(metadata: &str) -> anyhow::Result<Vec<String>> {
    let parsed =
        AgentMetadata::parse(metadata).context("cannot parse the metadata of the agent")?;
    let wanted = parsed.parameters.into_iter().filter(|parameter| {
        let name = parameter.name.as_str();
        let required = parameter.must_be_set() && !SUPPLIED_FENCE_PARAMETERS.contains(&name);
        !parameter.deprecated && (required || COMMON_PARAMETERS.contains(&name))
    });
    Ok(wanted.map(|parameter| parameter.name).collect())
}

/// Prompts on the terminal. The previous answer to the same question is the default.
fn question(
    about: &str,
    key: &str,
    answers: &mut BTreeMap<String, String>,
) -> anyhow::Result<String> {
    let secret = is_secret_name(key);
    let default = answers.get(key).filter(|answer| !answer.is_empty());
    let is_hidden = |answer: &str| secret || answer.split(['=', ' ']).any(is_secret_name);
    let shown = match default {
        Some(answer) if is_hidden(answer) => " [as before]".to_owned(),
        Some(answer) => format!(" [{answer}]"),
        None => String::new(),
    };

    admin_base::print::eprint(format_args!("  {about}{shown}: "));
    let line = if secret {
        admin_base::client::read_password()
            .context("no answer; run the same command again to continue")?
    } else {
        read_line()?
    };

    let answer = match line.trim() {
        "" => default.cloned().unwrap_or_default(),
        answer => answer.to_owned(),
    };
    answers.insert(key.to_owned(), answer.clone());
    Ok(answer)
}

fn read_line() -> anyhow::Result<String> {
    let mut line = String::new();
    let read = common_fs::bounded::read_line(&mut line).context("cannot read the answer")?;
    ensure!(read > 0, "no input; run the same command again to continue");
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_device_and_nodes_from_one_argument() {
        let device: Device = "a fence_ipmilan ip=10.0.0.1 'password=a b'".parse().unwrap();
        assert_eq!(device.id(), "fence-a");
        assert_eq!(device.words(), ["ip=10.0.0.1", "password=a b", "pcmk_host_list=a"]);
        let both: Device = "a,b fence_xvm 'pcmk_host_map=a:1;b:2'".parse().unwrap();
        assert_eq!((both.id().as_str(), both.words().len()), ("fence-a-b", 1));
        for wrong in ["", "a", "a fence_x ip"] {
            assert!(wrong.parse::<Device>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_backslash_is_kept() {
        let device: Device =
            r#"a fence_x username=DOMAIN\user "password=a\\b \" x=y\"#.parse().unwrap();
        assert_eq!(device.parameters, [r"username=DOMAIN\user", r"password=a\\b \", r"x=y\"]);
    }

    #[test]
    fn existing_device_is_updated() {
        let text = "<cib><configuration><resources/></configuration></cib>";
        let mut cib = Doc::parse(text).unwrap();
        for password in ["wrong", "right"] {
            let text = format!("a fence_x ip=10.0.0.1 password={password}");
            let device: Device = text.parse().unwrap();
            assert!(!device.is_in(&cib).unwrap());
            cib = preview::after(&cib, &creation(slice::from_ref(&device)).unwrap()).unwrap();
            assert!(device.is_in(&cib).unwrap());
        }
        let pairs = cib.root().descendants().filter_map(|node| node.attr("value"));
        assert_eq!(pairs.filter(|value| ["wrong", "right"].contains(value)).count(), 1);
    }

    #[test]
    fn devices_are_read_from_a_file_as_well() {
        let file = std::env::temp_dir().join(format!("fences-{}", std::process::id()));
        std::fs::write(&file, "# BMCs\na fence_x password=1\n\n  # rack 2\nb fence_x password=2\n")
            .unwrap();
        let given: Source = format!("@{}", file.display()).parse().unwrap();
        let devices = given.devices();
        std::fs::remove_file(&file).unwrap();
        let ids: Vec<String> = devices.unwrap().iter().map(Device::id).collect();
        assert_eq!(ids, ["fence-a", "fence-b"]);
        assert!(given.devices().is_err(), "it is gone");
    }

    #[test]
    fn node_specific_answers_are_not_reused() {
        let answers =
            [("username", "root"), ("ip", "10.0.0.1"), ("more", "uuid=7 pcmk_host_list=a")];
        let mut answers = answers.map(|(key, answer)| (key.to_owned(), answer.to_owned())).into();
        keep_shared(&mut answers);
        assert_eq!(answers.into_keys().collect::<Vec<_>>(), ["username"]);
    }

    #[test]
    fn an_address_is_proposed_only_to_the_one_node_that_reports_it() {
        let mut reported = BmcAddresses::default();
        reported.set("a", "192.168.0.120,10.0.1.1,10.0.2.1");
        reported.set("b", "192.168.0.120");

        for (node, proposal) in [("a", Some("10.0.1.1")), ("b", None), ("c", None)] {
            let mut answers = BTreeMap::new();
            propose_address(node, &reported, &mut answers);
            assert_eq!(answers.get("ip").map(String::as_str), proposal, "{node}");
        }
    }

    #[test]
    fn prompts_only_for_needed_parameters() {
        let text = "<?xml version=\"1.0\"?><resource-agent><parameters>\
            <parameter name=\"action\" required=\"1\"/>\
            <parameter name=\"ip\" required=\"1\" obsoletes=\"ipaddr\"/>\
            <parameter name=\"ipaddr\" required=\"1\" deprecated=\"1\"/>\
            <parameter name=\"method\" required=\"1\"><content default=\"onoff\"/></parameter>\
            <parameter name=\"password\" required=\"0\"/><parameter name=\"verbose\"/>\
            </parameters></resource-agent>";
        assert_eq!(needed(text).unwrap(), ["ip", "password"]);
        assert!(needed("nothing").is_err());
    }

    #[test]
    fn protocol_parameters_are_offered_for_the_next_node() {
        let mut answers =
            [("more".to_owned(), "lanplus=1 ipport=6231 cipher=17".to_owned())].into();
        keep_shared(&mut answers);
        assert_eq!(answers["more"], "lanplus=1 cipher=17");
    }

    #[test]
    fn a_mistake_in_a_file_names_the_line_but_not_its_password() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("devices");
        for password in ["Open'Sesame", "Open&Sesame", "Open Sesame"] {
            std::fs::write(&path, format!("# BMCs\na fence_x password={password} ip=10.0.0.1\n"))
                .unwrap();
            let error = format!("{:#}", Source::File(path.clone()).devices().unwrap_err());
            assert!(error.contains("line 2") && !error.contains("Sesame"), "{error}");
        }
    }
}

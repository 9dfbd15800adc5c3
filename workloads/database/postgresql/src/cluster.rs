//! The supervisor's connection to the cluster: the record, the members' reports, and this node's attributes.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::{Context, anyhow, bail};
use cib_model::Sites;
use cib_store::{Operation, Target};
use cib_xml::{Doc, Style};
use common_fs::shortage;
use crm_api::{EventKind, Request, Response, exit};
use crm_attributes::{Change, Update};
use crm_ipc::Client;
use database_replication::archive::Progress;
use database_replication::losses::Loss;
use database_replication::{Record, Report, Reports, RestoreOrder, Shared, State, names};
use database_workload::{creation, losses, read_address};

use super::processes::as_root;

/// Interval for rereading the record and node list without an event, and for resending unchanged attributes.
const REFRESH: Duration = Duration::from_secs(5);
/// The interval for rereading while the supervisor dozes. Only a change of `corosync.conf` comes without an event, and it
/// matters only to a database that lacks a member.
const CALM_REFRESH: Duration = Duration::from_secs(60);
/// Minimum interval between reports in which only the positions changed.
const REPORT_EVERY: Duration = Duration::from_secs(1);
const RECONNECT_AFTER: Duration = Duration::from_millis(200);
const PROPERTIES: &str = "/cib/configuration/crm_config/cluster_property_set";

fn connect() -> Result<Client, crm_ipc::Error> {
    as_root(Client::connect)
}

fn update(name: String, value: Option<String>, private: bool) -> Update {
    Update { private, ..Update::new("", &name, value.map_or(Change::Delete, Change::Set)) }
}

fn problem_name(id: &str) -> String {
    format!("{}{id}", cib_model::PROBLEM_PREFIX)
}

fn replaying_name(id: &str) -> String {
    format!("{}{id}", cib_model::reachability::REPLAYING_PREFIX)
}

/// Removes this node's attributes for a stopped instance.
pub(super) fn withdraw(id: &str) -> Result<(), crm_ipc::Error> {
    let public = [
        names::score(id),
        names::read_score(id),
        names::request(id),
        names::unready(id),
        problem_name(id),
        replaying_name(id),
    ];
    let public = public.into_iter().map(|name| update(name, None, false));
    let private =
        [names::report(id), names::restore_order(id)].map(|name| update(name, None, true));
    connect()?.ask(&Request::UpdateAttributes(public.chain(private).collect())).map(drop)
}

/// The name of this node.
pub(super) fn own_node() -> Option<String> {
    match connect().ok()?.ask(&Request::Info).ok()? {
        Response::Info(info) => Some(info.name),
        _ => None,
    }
}

pub(super) fn reports(id: &str) -> anyhow::Result<Reports> {
    let request = Request::QueryAttributes { name: Some(names::report(id)), node: None };
    let Response::Attributes(all) = connect()?.ask(&request)? else {
        bail!("unexpected response to the query for reports");
    };
    Ok(all.into_iter().filter_map(|(_, node, text)| Some((node, Report::decode(&text)?))).collect())
}

/// The addresses of the resources that are colocated with the primary.
pub(super) fn floating_addresses(id: &str) -> Option<Vec<IpAddr>> {
    let target = Target::XPath("/cib/configuration".to_owned());
    let operation = Operation::Query { target, no_children: false, paths: false };
    let answer = connect().ok()?.ask(&Request::Cib { operation, force: false }).ok()?;
    let Response::Cib(Some(xml)) = answer else { return None };
    addresses_in(&Doc::parse(&xml).ok()?, id)
}

fn addresses_in(configuration: &Doc, id: &str) -> Option<Vec<IpAddr>> {
    let resources = configuration.root().child("resources")?;
    let clone = resources.find_id(id)?.parent()?.attr("id");

    let mut addresses = Vec::new();
    for colocation in configuration.root().child("constraints")?.children_named("rsc_colocation") {
        let is_with_primary = colocation.attr("with-rsc") == clone
            && matches!(colocation.attr("with-rsc-role"), Some("Promoted" | "Master"))
            && colocation.attr("score").is_some_and(|score| !score.starts_with('-'));
        let dependent = colocation.attr("rsc").and_then(|id| resources.find_id(id));

        if is_with_primary && let Some(dependent) = dependent {
            let pairs = dependent.descendants().filter(|pair| pair.attr("name") == Some("ip"));
            addresses.extend(pairs.filter_map(|pair| pair.attr("value")?.parse::<IpAddr>().ok()));
        }
    }
    Some(addresses)
}

/// Compare-and-swap of the record against the text `old`. Returns once the write is durable.
pub(super) fn swap(id: &str, old: Option<&str>, new: &Record) -> anyhow::Result<()> {
    let name = names::record(id);
    let mut pair = Doc::new("nvpair");
    for (attribute, value) in [("id", &name), ("name", &name), ("value", &new.to_string())] {
        pair.set_attr(pair.root_id(), attribute, value);
    }
    let xml = pair.root().to_xml(Style::Pretty);
    let modify =
        |target, xml, allow_create| Operation::Modify { target, xml, allow_create, score: false };
    let operation = match old {
        Some(old) => modify(
            Target::XPath(format!("{PROPERTIES}/nvpair[@id='{name}'][@value='{old}']")),
            xml,
            false,
        ),
        None => {
            let block = format!("<cluster_property_set id=\"{}\"/>", names::RECORDS);
            let target = Target::XPath(format!("{PROPERTIES}[@id='{}']", names::RECORDS));
            let block = modify(Target::Section("crm_config".to_owned()), block, true);
            Operation::Transaction(vec![block, Operation::Create { target, xml }])
        }
    };
    Ok(connect()?.ask(&Request::Cib { operation, force: false }).map(drop)?)
}

/// Whether [`swap`] has failed because the partition has no quorum.
pub(super) fn is_lack_of_quorum(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(crm_ipc::Error::Failed { code: exit::QUORUM, .. }))
}

/// Makes the edit that `decide` derives from the present CIB, if any.
fn edit(decide: impl FnOnce(&Doc) -> Option<Operation>) -> anyhow::Result<()> {
    let mut client = connect()?;
    let target = Target::XPath("/cib".to_owned());
    let operation = Operation::Query { target, no_children: false, paths: false };
    let Response::Cib(Some(xml)) = client.ask(&Request::Cib { operation, force: false })? else {
        bail!("unexpected response to the query for the CIB");
    };

    if let Some(operation) = decide(&Doc::parse(&xml)?) {
        client.ask(&Request::Cib { operation, force: false })?;
    }
    Ok(())
}

/// See [`creation::close_recorded_order`].
pub(super) fn close_creation_order(id: &str) -> anyhow::Result<()> {
    edit(|cib| creation::close_recorded_order(cib, id))
}

/// See [`read_address::upgrade`].
pub(super) fn upgrade_read_address(id: &str) -> anyhow::Result<()> {
    edit(|cib| read_address::upgrade(cib, id))
}

/// See [`losses::record`].
pub(super) fn record_losses(id: &str, found: &[Loss]) -> anyhow::Result<()> {
    edit(|cib| losses::record(cib, id, found))
}

/// The values that were last sent.
struct Published {
    at: Instant,
    report: Report,
    score: Option<u32>,
    replays_long: bool,
}

impl Published {
    fn request(&self, id: &str) -> Request {
        let mut stamped = self.report.clone();
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        stamped.details.published_s = i64::try_from(now.as_secs()).ok();

        // The cluster ignores unchanged values.
        Request::UpdateAttributes(vec![
            update(names::report(id), Some(stamped.encode()), true),
            update(names::score(id), self.score.map(|score| score.to_string()), false),
            update(names::read_score(id), stamped.read_score.map(|score| score.to_string()), false),
            update(names::unready(id), stamped.unready, false),
            update(problem_name(id), stamped.problem, false),
            update(replaying_name(id), self.replays_long.then(|| "true".to_owned()), false),
        ])
    }
}

/// Changes the last report from another thread. Senders hold the lock, so no report replaces a later one.
#[derive(Clone)]
pub(super) struct Amender {
    id: String,
    published: Arc<Mutex<Option<Published>>>,
}

impl Amender {
    fn published(&self) -> MutexGuard<'_, Option<Published>> {
        self.published.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn reports(&self) -> anyhow::Result<Reports> {
        reports(&self.id)
    }

    pub(super) fn report_archive(&self, progress: &Progress) -> anyhow::Result<()> {
        let mut published = self.published();
        let Some(last) = published.as_mut() else { return Ok(()) };
        last.report.archive.clone_from(progress);

        connect()?.ask(&last.request(&self.id))?;
        Ok(())
    }

    pub(super) fn report_impairment(
        &self,
        problem: String,
        keeps_score: bool,
    ) -> anyhow::Result<()> {
        let mut published = self.published();
        let Some(last) = published.as_mut() else { return Ok(()) };
        last.report.problem = Some(problem);
        last.report.is_impaired = true;
        last.report.details.is_storage_stalled = true;
        if !keeps_score {
            last.score = None;
            last.report.is_candidate = false;
        }

        connect()?.ask(&last.request(&self.id))?;
        Ok(())
    }
}

pub(super) struct Cluster {
    id: String,
    client: Option<Client>,
    /// Set by the thread that follows the events.
    is_outdated: Arc<AtomicBool>,
    read_at: Option<Instant>,
    /// The record with its text.
    pub(super) record: Option<(Record, String)>,
    /// `systole database pause` is in effect.
    pub(super) is_hands_off: bool,
    /// All configured nodes.
    pub(super) nodes: Vec<String>,
    /// The abandoned nodes, except those whose names configured nodes have taken.
    pub(super) abandoned: BTreeSet<String>,
    /// The number of nodes that run resources, unless `clone-max` sets the number of instances.
    pub(super) default_instances: Option<usize>,
    sites: Sites,
    /// This node's first address.
    pub(super) address: String,
    amender: Amender,
    /// The connection broke, so the daemon may have forgotten the attributes.
    must_republish: bool,
}

impl Cluster {
    /// `wake` is called when something may have changed.
    pub(super) fn open(id: &str, wake: impl Fn() + Send + 'static) -> std::io::Result<Cluster> {
        let is_outdated = Arc::new(AtomicBool::new(true));
        let flag = Arc::clone(&is_outdated);
        shortage::try_thread(None, move || {
            loop {
                let _ = follow_events(&flag, &wake);
                std::thread::sleep(RECONNECT_AFTER);
            }
        })?;
        let (nodes, address) = Default::default();
        Ok(Cluster {
            id: id.to_owned(),
            client: None,
            is_outdated,
            read_at: None,
            record: None,
            is_hands_off: false,
            nodes,
            abandoned: BTreeSet::new(),
            default_instances: None,
            sites: Sites::default(),
            address,
            amender: Amender { id: id.to_owned(), published: Arc::default() },
            must_republish: false,
        })
    }

    pub(super) fn amender(&self) -> Amender {
        self.amender.clone()
    }

    fn ask(&mut self, request: &Request) -> Result<Response, crm_ipc::Error> {
        let mut client = self.client.take().map_or_else(connect, Ok)?;
        let answer = client.ask(request);
        match answer {
            Ok(_) | Err(crm_ipc::Error::Failed { .. }) => self.client = Some(client),
            Err(_) => {
                self.read_at = None;
                self.must_republish = true;
            }
        }
        answer
    }

    fn attributes(
        &mut self,
        name: String,
        node: Option<String>,
    ) -> anyhow::Result<Vec<(String, String)>> {
        match self.ask(&Request::QueryAttributes { name: Some(name), node })? {
            Response::Attributes(all) => {
                Ok(all.into_iter().map(|(_, node, value)| (node, value)).collect())
            }
            other => bail!("unexpected response: {other:?}"),
        }
    }

    pub(super) fn read(&mut self, is_calm: bool) -> anyhow::Result<Shared> {
        let refresh = if is_calm { CALM_REFRESH } else { REFRESH };
        if self.read_at.is_some_and(|at| at.elapsed() >= refresh) {
            self.forget();
        }

        let shared = self.read_once()?;
        let Some(record) = &shared.record else { return Ok(shared) };
        if shared.reports.values().all(|report| report.stored <= record.serial) {
            return Ok(shared);
        }

        // The record may have changed since it was read. It would look reverted, and cost this standby its score.
        self.forget();
        self.read_once()
    }

    fn read_once(&mut self) -> anyhow::Result<Shared> {
        if self.is_outdated.swap(false, Ordering::SeqCst) || self.read_at.is_none() {
            self.read_at = None;
            self.record = self.read_record()?;
            self.is_hands_off = self.read_hands_off()?;
            self.read_nodes()?;
            self.abandoned = self.read_abandoned()?;
            let nodes = self.query("/cib/configuration/nodes".to_owned())?;
            self.sites = nodes.map(|nodes| Sites::in_section(nodes.root())).unwrap_or_default();
            self.read_at = Some(Instant::now());
        }
        let reports = self.attributes(names::report(&self.id), None)?.into_iter();
        let reports =
            reports.filter_map(|(node, text)| Some((node, Report::decode(&text)?))).collect();
        Ok(Shared { record: self.record.as_ref().map(|(record, _)| record.clone()), reports })
    }

    /// The nodes in other sites than this one.
    pub(super) fn distant_from(&self, own: &str) -> BTreeSet<String> {
        self.nodes.iter().filter(|node| self.sites.are_apart(own, node)).cloned().collect()
    }

    /// Invalidates the cache so that the next read includes a just-completed write.
    pub(super) fn forget(&mut self) {
        self.read_at = None;
    }

    fn query(&mut self, xpath: String) -> anyhow::Result<Option<Doc>> {
        let target = Target::XPath(xpath);
        let operation = Operation::Query { target, no_children: false, paths: false };
        match self.ask(&Request::Cib { operation, force: false }) {
            Err(crm_ipc::Error::Failed { code: exit::NOSUCH, .. }) => Ok(None),
            Ok(Response::Cib(Some(xml))) => Ok(Some(Doc::parse(&xml)?)),
            other => bail!("unexpected response: {:?}", other?),
        }
    }

    fn read_hands_off(&mut self) -> anyhow::Result<bool> {
        let block = names::hands_off(&self.id);
        let xpath = format!(
            "/cib/configuration/resources/*/meta_attributes[@id='{block}']/nvpair[@name='maintenance'][@value='true']"
        );
        Ok(self.query(xpath)?.is_some())
    }

    fn read_record(&mut self) -> anyhow::Result<Option<(Record, String)>> {
        let name = names::record(&self.id);
        let Some(xml) = self.query(format!("{PROPERTIES}/nvpair[@id='{name}']"))? else {
            return Ok(None);
        };
        let text = xml.root().attr("value").unwrap_or_default();
        let record = text.parse().map_err(|error: String| anyhow!(error));
        Ok(Some((
            record.with_context(|| format!("the property {name} cannot be read"))?,
            text.to_owned(),
        )))
    }

    fn read_nodes(&mut self) -> anyhow::Result<()> {
        let (Response::Info(info), Response::Membership(ring)) =
            (self.ask(&Request::Info)?, self.ask(&Request::Membership)?)
        else {
            bail!("unexpected response to the node query");
        };
        let is_full = |id| ring.votes_only.iter().all(|(voter, _)| *voter != id);
        let full_nodes = info.nodes.iter().filter(|(id, ..)| is_full(*id)).count();
        self.default_instances = (!self.has_clone_max()?).then_some(full_nodes);

        self.nodes = info.nodes.into_iter().map(|(_, name, _)| name).collect();
        let own = ring.members.into_iter().find(|(id, ..)| *id == ring.local);
        own.into_iter().for_each(|(.., address)| self.address = address);
        Ok(())
    }

    fn has_clone_max(&mut self) -> anyhow::Result<bool> {
        let limit = "meta_attributes/nvpair[@name='clone-max']";
        let clone = format!("/cib/configuration/resources/*[primitive/@id='{}']", self.id);
        let xpath = format!("{clone}/{limit} | /cib/configuration/rsc_defaults/{limit}");
        Ok(self.query(xpath)?.is_some())
    }

    fn read_abandoned(&mut self) -> anyhow::Result<BTreeSet<String>> {
        let keys = match self.ask(&Request::Cmap { prefix: "abandoned.node.".to_owned() }) {
            Ok(Response::Cmap(keys)) => keys,
            // A remote node of a Pacemaker cluster cannot read corosync.conf.
            Err(crm_ipc::Error::Failed { .. }) => Vec::new(),
            other => bail!("unexpected response: {:?}", other?),
        };
        let names = keys.into_iter().filter(|(key, ..)| key.ends_with(".name"));
        Ok(names.map(|(.., name)| name).filter(|name| !self.nodes.contains(name)).collect())
    }

    /// Takes an operator's request, deleting it so that it is processed only once.
    pub(super) fn take_request(&mut self) -> anyhow::Result<Option<database_replication::Request>> {
        Ok(self.take(names::request(&self.id), false)?.and_then(|text| text.parse().ok()))
    }

    /// Takes the order that precedes a request to restore.
    pub(super) fn take_restore_order(&mut self) -> anyhow::Result<Option<RestoreOrder>> {
        let text = self.take(names::restore_order(&self.id), true)?;
        Ok(text.and_then(|text| RestoreOrder::decode(&text)))
    }

    fn take(&mut self, name: String, is_private: bool) -> anyhow::Result<Option<String>> {
        let found = self.attributes(name.clone(), Some(String::new()))?;
        let Some((_, text)) = found.into_iter().find(|(_, text)| !text.is_empty()) else {
            return Ok(None);
        };
        self.ask(&Request::UpdateAttributes(vec![update(name, None, is_private)]))?;
        Ok(Some(text))
    }

    /// Publishes changed values. `is_missing` means that the cluster has no report from this node.
    pub(super) fn publish(
        &mut self,
        report: &Report,
        score: Option<u32>,
        replays_long: bool,
        is_missing: bool,
    ) -> anyhow::Result<()> {
        let amender = self.amender();
        let mut published = amender.published();
        if std::mem::take(&mut self.must_republish) || is_missing {
            *published = None;
        }

        let is_current = |last: &Published| {
            let is_recent = last.at.elapsed() < REPORT_EVERY && report.final_for.is_none();
            last.score == score
                && last.replays_long == replays_long
                && last.at.elapsed() < REFRESH
                && (last.report == *report
                    || (is_recent && essence(&last.report) == essence(report)))
        };
        if published.as_ref().is_some_and(is_current) {
            return Ok(());
        }

        let next = Published { at: Instant::now(), report: report.clone(), score, replays_long };
        self.ask(&next.request(&self.id))?;
        *published = Some(next);
        Ok(())
    }
}

/// A report without its constantly changing numbers.
fn essence(report: &Report) -> Report {
    let mut essence = Report { oldest: 0, needs: 0, acknowledged: 0, ..report.clone() };
    essence.position.iter_mut().for_each(|position| position.offset = 0);
    essence.seen.values_mut().for_each(|position| position.offset = 0);
    essence.lag.values_mut().for_each(|lag| *lag = 0);
    essence.slots.values_mut().for_each(|confirmed| *confirmed = None);
    essence.details.replay_lag.clear();
    essence.details.upstream_lag = None;
    essence.details.subscribers_at = None;
    essence.details.archiving = None;
    essence.details.stakes.as_of = essence.details.stakes.as_of.map(|_| 0);
    essence.details.progress = essence.details.progress.filter(|_| report.state != State::Copying);
    essence
}

fn follow_events(is_outdated: &AtomicBool, wake: &impl Fn()) -> Result<(), crm_ipc::Error> {
    let mut client = connect()?;
    client.ask(&Request::Subscribe)?;
    let mut configuration = String::new();
    loop {
        let Response::Event(event) = client.receive()? else { continue };
        match event.kind {
            EventKind::CibChanged(changes) => {
                // The last component of a version counts status changes.
                let version = changes.map(|changes| changes.version).unwrap_or_default();
                let epoch = version.rsplit_once('.').map_or("", |(epoch, _)| epoch);
                if epoch.is_empty() || epoch != configuration {
                    epoch.clone_into(&mut configuration);
                    is_outdated.store(true, Ordering::SeqCst);
                }
            }
            EventKind::Membership { .. } => is_outdated.store(true, Ordering::SeqCst),
            _ => continue,
        }
        wake();
    }
}

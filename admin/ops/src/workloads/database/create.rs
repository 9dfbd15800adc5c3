//! Creating and deleting a database with its addresses and constraints.

use std::time::Duration;

use admin_base::rules::{Agents, Review};
use cib_xml::{Doc, Node};
use crm_api::Request;
use crm_api::secret::{Change, MARK, Place, Secret};
use crm_procedures::kinds::Work;
use database_replication::{list, names};
use database_workload::database::forget_record;
pub(super) use database_workload::needs::read_address_id;
use database_workload::{Adoption, follow, needs};

use super::adopt::AdoptedResource;
use super::parameters::{self, default, get};
use super::request::{Created, New};
use super::{AGENT, ProgressFn, Snapshot, check, choices, find, parameter, primitives};
use crate::configure::resource;
use crate::shared::edit::{self, difference, xml_id};
use crate::state::settle;
use crate::syntax::text;
use crate::writing::disruption::DisruptionPolicy;
use crate::writing::preview;
use crate::writing::procedure::{self, Follower};
use crate::writing::transaction::Transaction;
use crate::{Cluster, ErrorKind};

/// Clients in the nodes' own networks may log in with a password over TLS, unless other lines are given.
const HBA: &str = "hostssl all all samenet scram-sha-256";
/// How long a deleted database may take to stop.
const STOP_TIME: Duration = Duration::from_secs(600);
const OPERATIONS: &str = "op start timeout=60s op stop timeout=120s op promote timeout=300s op demote timeout=120s \
                          op reload-agent timeout=60s op monitor interval=2s role=Promoted timeout=30s \
                          op monitor interval=5s role=Unpromoted timeout=30s meta failure-timeout=120s";

pub(super) fn address_id(id: &str) -> String {
    names::address(id)
}

/// Checks all nodes, and then creates the database.
///
/// # Errors
/// All that speaks against it. Nothing is changed then.
pub fn create(
    cluster: &mut Cluster,
    new: &New,
    agents: &dyn Agents,
    on_progress: ProgressFn<'_>,
) -> anyhow::Result<Created> {
    cluster.ensure_live()?;
    let (cib, id) = (cluster.cib()?, new.id.as_str());
    if Place::new(id, "password").is_err() || xml_id(id) != id || id.contains(':') {
        let reason = format!("'{id}' is not a valid name: use letters, digits and '-'");
        return Err(ErrorKind::Usage.error(reason));
    }
    if cib.root().find_id(id).is_some() {
        return Err(ErrorKind::Exists.error(format!("'{id}' already exists: choose another name")));
    }

    let former = new.adopt.as_deref().and_then(|data_dir| AdoptedResource::find(&cib, data_dir));
    let mut params = given_parameters(new, former.as_ref())?;
    let created = choices::make(cluster, &cib, new, &mut params)?;

    let mut secrets = Vec::new();
    if get(&params, "password").is_none() {
        secrets.push((
            "password",
            Secret::new(crate::shared::random::password()?).map_err(anyhow::Error::msg)?,
        ));
    }
    secrets.extend(new.follow_password.clone().map(|secret| ("follow_password", secret)));
    for (name, _) in &secrets {
        default(&mut params, name, MARK);
    }

    let plan = |cib: &Doc| configured(cib, new, &params, former.as_ref());
    ensure_valid(cluster, &cib, &plan(&cib)?, agents)?;
    for change in &created.changes {
        on_progress(change);
    }
    if new.is_dry_run {
        return Ok(created);
    }

    for (name, secret) in secrets {
        if !keep_secret(cluster, id, name, Some(secret))? {
            let problem = "this node's daemon stores the replication password only for root: upgrade and \
                           restart it, or run the command as root";
            return Err(check::refuse(&[problem.to_owned()]));
        }
    }

    let cib = cluster.cib()?;
    let after = plan(&cib)?;
    if new.adopt.is_none() {
        cluster.write(difference(&cib, &after))?;
        return Ok(created);
    }

    let former = former.as_ref().map(|former| former.top.as_str());
    let work = Work::new(Adoption::new(former, id, &cib, &after));
    let policy = if new.force { DisruptionPolicy::Forced } else { DisruptionPolicy::NOW };
    procedure::run(cluster, work, policy, Follower::to_the_end(on_progress))?;
    Ok(created)
}

fn ensure_valid(
    cluster: &mut Cluster,
    before: &Doc,
    after: &Doc,
    agents: &dyn Agents,
) -> anyhow::Result<()> {
    let problems = preview::schema_problems_of_change(cluster, before, after)?;
    let refusal = if problems.is_empty() {
        Review::of(before, after, agents).refusal("; ")
    } else {
        Some(problems.join("; "))
    };

    match refusal {
        Some(reasons) => Err(ErrorKind::Invalid.error(format!("nothing was changed: {reasons}"))),
        None => Ok(()),
    }
}

/// The parameters that follow from the command, and from the resource that manages adopted data.
fn given_parameters(
    new: &New,
    former: Option<&AdoptedResource>,
) -> anyhow::Result<Vec<(String, String)>> {
    let mut params = new.params.clone();
    let options =
        [("data_dir", &new.adopt), ("initial_command", &new.restore), ("follow", &new.follow)];
    for (name, value) in options {
        match value {
            Some(value) if value.trim().is_empty() => {
                return Err(ErrorKind::Usage.error("--adopt, --restore and --follow need a value"));
            }
            Some(value) => default(&mut params, name, value),
            None => {}
        }
    }
    for (name, value) in &params {
        parameters::check(&new.id, name, value)?;
    }

    let follows = get(&params, "follow").is_some();
    let sources = [new.adopt.is_some(), get(&params, "initial_command").is_some(), follows];
    let source_count = sources.into_iter().filter(|is_given| *is_given).count();
    if source_count > 1 {
        return Err(ErrorKind::Usage.error("use only one of --adopt, --restore and --follow"));
    }
    if new.follow_password.is_some() && !follows {
        return Err(ErrorKind::Usage.error("a password for an outside primary needs --follow"));
    }

    for (name, value) in former.iter().flat_map(|former| &former.params) {
        default(&mut params, name, value);
    }
    if !new.hba.is_empty() {
        default(&mut params, "hba", hba(&new.hba)?);
    }
    if new.adopt.is_some() {
        default(&mut params, "adopt", true);
    }
    // Existing data has its own rules, which this line would override.
    if source_count == 0 {
        default(&mut params, "hba", HBA);
    }
    Ok(params)
}

/// Stores or deletes a secret parameter. Returns false if the user may not.
pub(super) fn keep_secret(
    cluster: &mut Cluster,
    id: &str,
    name: &str,
    value: Option<Secret>,
) -> anyhow::Result<bool> {
    let Ok(place) = Place::new(id, name) else { return Ok(false) };
    Ok(cluster.request_if_allowed(Request::KeepSecret(Change { place, value }))?.is_some())
}

fn hba(lines: &[String]) -> anyhow::Result<String> {
    const KINDS: [&str; 6] =
        ["local", "host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"];
    for line in lines {
        let words: Vec<&str> = line.split_whitespace().collect();
        let is_complete = words.first().is_some_and(|kind| {
            KINDS.contains(kind) && words.len() >= 4 + usize::from(*kind != "local")
        });
        if !is_complete || list::split(&format!("{line};end")).len() != 2 {
            let reason = format!("--hba {line:?} is not one line of pg_hba.conf, such as '{HBA}'");
            return Err(ErrorKind::Usage.error(reason));
        }
    }
    Ok(lines.join("; "))
}

/// The configuration with the database.
fn configured(
    cib: &Doc,
    new: &New,
    params: &[(String, String)],
    former: Option<&AdoptedResource>,
) -> anyhow::Result<Doc> {
    let New { id, nodes, .. } = new;
    let clone = format!("{id}-clone");
    let words =
        |text: &str| -> Vec<String> { text.split_whitespace().map(str::to_owned).collect() };
    let pairs = params.iter().map(|(name, value)| format!("{name}={value}"));
    let primitive =
        words(&format!("primitive {id} {AGENT}")).into_iter().chain(pairs).chain(words(OPERATIONS));
    // An inherited stickiness must not outweigh the promotion scores.
    let limit = if nodes.is_empty() { String::new() } else { format!("clone-max={}", nodes.len()) };
    let mut entries = vec![
        primitive.collect(),
        words(&format!("clone {clone} {id} meta promotable=true resource-stickiness=1 {limit}")),
        needs::on_nodes(id, &clone, nodes).words,
    ];
    let vip = |name: &str, ip: &str| {
        let start = words(&format!("primitive {name} ocf:systole:vip"))
            .into_iter()
            .chain([format!("ip={ip}")]);
        start.chain(words("tickle=true op monitor interval=5s meta resource-stickiness=0 failure-timeout=120s")).collect()
    };
    // The address of an adopted resource keeps its constraints.
    let is_kept = |ip: &str| {
        former.is_some()
            && primitives(cib).any(|p: Node<'_>| parameter(p, "ip").as_deref() == Some(ip))
    };
    if let Some(ip) = new.address.as_deref().filter(|ip| !is_kept(ip)) {
        entries.push(vip(&address_id(id), ip));
        entries.extend(needs::of_address(id, &clone).into_iter().map(|need| need.words));
    }
    if let Some(ip) = new.read_address.as_deref().filter(|ip| !is_kept(ip)) {
        entries.push(vip(&read_address_id(id), ip));
        entries.extend(needs::of_read_address(id, &clone).into_iter().map(|need| need.words));
    }
    let mut after =
        entries.iter().try_fold(cib.clone(), |cib, entry| text::with_entry(&cib, entry))?;
    former.into_iter().try_for_each(|former| former.replace(&mut after, &clone))?;
    if get(params, "follow").is_some() {
        after = preview::after(&after, &follow::hold_back(&after, id)).map_err(edit::refused)?;
    }
    forget_record(&mut after, id);
    Ok(after)
}

/// Stops a database, and removes it with its addresses. Returns a sentence about the data, which is kept.
///
/// # Errors
/// If there is no such database, or it cannot be stopped.
pub fn delete(
    cluster: &mut Cluster,
    id: &str,
    consent: DisruptionPolicy,
) -> anyhow::Result<String> {
    let cib = cluster.cib()?;
    let primitive = find(&cib, id)?;
    let user = parameter(primitive, "user").unwrap_or_else(|| "postgres".to_owned());
    let data_dir =
        parameter(primitive, "data_dir").unwrap_or_else(|| format!("~{user}/systole/{id}/data"));
    let record = Snapshot::read(cluster, id).ok().and_then(|snapshot| snapshot.database.record);
    let mut secrets = Vec::from_iter(parameters::SECRETS.into_iter().chain(["password"]));
    secrets.retain(|name| parameter(primitive, name).as_deref() == Some(MARK));
    Transaction::new(consent).commit(cluster, cib, &mut |_, cib| {
        let ids = [address_id(id), read_address_id(id), id.to_owned()];
        let mut after = cib.clone();
        for id in ids.iter().filter(|id| resource::find(cib, id).is_ok()) {
            after =
                preview::after(&after, &resource::delete(&after, id)?).map_err(edit::refused)?;
        }
        Ok(difference(cib, &after))
    })?;
    // A running instance would restore the record.
    let stopped = settle::settle(cluster, STOP_TIME, |_| {})?;
    let operation = edit::change(&stopped, |cib| {
        forget_record(cib, id);
        Ok(())
    })?;
    cluster.write(operation)?;
    for name in secrets {
        keep_secret(cluster, id, name, None)?;
    }

    let mut text = format!("The data is kept in {data_dir} on each node.");
    if let Some(record) = record {
        text += &format!(" The last primary was {}.", record.primary);
    }
    Ok(text)
}

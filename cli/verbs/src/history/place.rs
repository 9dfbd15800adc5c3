//! The configuration at a given point of the history.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use cib_xml::{Doc, patch};
use common_text::command;
use crm_history::{Change, Entry, Transition};

use crate::cib::read_cib;
use crate::history::record::Record;
use crate::session::Session;

/// Attempts and retry interval for finding a very recent change in the log.
const TRIES: (u32, Duration) = (20, Duration::from_millis(100));

/// The CIB without status, as produced by change `id` or as used by transition `id`; `now` is the live CIB.
pub(super) fn configuration(record: &Record, id: &str) -> anyhow::Result<Doc> {
    let mut doc = match id {
        "now" => Session::connect(false)?.cib()?,
        id => match record.find(id)? {
            Entry::Transition(transition) => match input(record, &transition) {
                Ok(path) => read_cib(&path)?,
                Err(_) => reverted_to(record, &transition.configuration)?,
            },
            _ => reverted_to(record, id)?,
        },
    };
    let root = doc.root();
    let own: Vec<String> = root.attrs().map(|(name, _)| name.to_owned()).collect();
    let status = root.child("status").map(|status| status.id());
    status.into_iter().for_each(|status| doc.detach(status));
    // Drop metadata such as the last author.
    let root = doc.root_id();
    for name in own.iter().filter(|name| *name != "validate-with") {
        doc.remove_attr(root, name);
    }
    Ok(doc)
}

/// Path of a transition's scheduler input, if this node has it.
pub(super) fn input(record: &Record, transition: &Transition) -> anyhow::Result<PathBuf> {
    let id = &transition.id;
    let path = transition.input.as_ref();
    let path = path.with_context(|| format!("the input of transition {id} was not saved"))?;
    let name = path.rsplit('/').next().unwrap_or_default();
    let (dc, here) = (&transition.dc, local_name());
    // Each DC numbers its files from 0.
    ensure!(
        here.as_ref() == Some(dc),
        "the input of transition {id} is {name} on {dc}, the DC at that time; run {} there",
        command!("systole history replay {}", id)
    );
    // Use the local state directory.
    let path = record.state_dir.join("pengine").join(name);
    ensure!(path.is_file(), "the input of transition {id}, {name}, was overwritten or removed");
    Ok(path)
}

/// The local node name; the host name while the daemon is down.
fn local_name() -> Option<String> {
    let told = Session::connect(false).and_then(|mut session| session.info());
    let host = || nix::unistd::gethostname().ok()?.into_string().ok();
    told.ok().map(|info| info.name).or_else(host)
}

/// The live CIB with all changes since `id` reverted.
fn reverted_to(record: &Record, id: &str) -> anyhow::Result<Doc> {
    let mut doc = Session::connect(false)?.cib()?;
    let now = admin_ops::writing::transaction::version(&doc);
    let changes = since(record, id, &now)?;
    let mut at = now;
    for change in changes {
        ensure!(change.id == at, "this node's history has a gap between {} and {at}", change.id);
        let reverse = change.reverse.as_deref();
        let reverse = reverse.with_context(|| format!("change {at} was not recorded in full"))?;
        let reverse =
            Doc::parse(reverse).with_context(|| format!("the record of {at} is damaged"))?;
        patch::apply(&mut doc, &reverse, false)
            .with_context(|| format!("change {at} does not match the configuration"))?;
        if let Some((schema, _)) = &change.schema {
            let root = doc.root_id();
            doc.set_attr(root, "validate-with", schema);
        }
        at = version_id(&change.from);
    }
    ensure!(at == id, "this node's history does not go back as far as {id}");
    Ok(doc)
}

/// The changes from `now` back to `id`, exclusive. The log may lag slightly.
fn since(record: &Record, id: &str, now: &str) -> anyhow::Result<Vec<Change>> {
    if id == now {
        return Ok(Vec::new());
    }
    for _ in 0..TRIES.0 {
        let mut found = Vec::new();
        let mut newer = true;
        record.newest_first(|entry| {
            let Entry::Change(change) = entry else { return true };
            newer &= change.id != now;
            let more = change.id != id;
            if !newer && more {
                found.push(change);
            }
            more
        })?;
        if !newer {
            return Ok(found);
        }
        std::thread::sleep(TRIES.1);
    }
    bail!("this node's history does not contain the current configuration, {now}")
}

/// The admin epoch and epoch of a version.
fn version_id(version: &str) -> String {
    version.rsplit_once('.').map_or(version, |(id, _)| id).to_owned()
}

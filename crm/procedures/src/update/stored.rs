//! Reads and writes an update in the CIB.
//!
//! Three versions of each resource are kept while the update is in progress: the previous one, the new one, and
//! the interim one in `<resources>`, which is the new one with the previous parameters.

use cib_model::update::{self, BLOCK, DEFINITIONS, SWITCHED, TOUCHED, UNPROVEN, holder, value};
use cib_store::{Operation, Version, unconfirmed};
use cib_xml::patch::{self, Positions};
use cib_xml::{Doc, Node};

use super::definition::{adopt, counterpart, differ, excerpt, targets};
use super::image;
use super::record::{Policy, Record, State, Target};

const PROGRESS: &str = "update-progress";
// Definitions may contain passwords, so `cib_model::SECRET_NAMES` matches these names.
const PREVIOUS: &str = "update-definitions-previous";
const INTERIM: &str = "update-definitions-interim";

/// Maximum size of one version of the definitions, in bytes of XML.
const SIZE_MAX: usize = 256 << 10;
const DAMAGED: &str = "its record in the cluster options was damaged";

/// The latest update. One with a damaged record is rolled back.
pub fn read(cib: &Doc) -> Option<Record> {
    let root = cib.root();
    let stored = value(root, PROGRESS).and_then(|json| serde_json::from_str::<Record>(json).ok());
    let is_staged = update::is_in_progress(root);
    let is_intact = stored.as_ref().is_some_and(|record| record.state.has_ended() != is_staged);
    let mut record = stored.or_else(|| is_staged.then(Record::default))?;
    record.switched = update::names(root, SWITCHED);
    record.touched = update::names(root, TOUCHED);
    if !is_intact {
        record.fail(DAMAGED.to_owned());
        record.state = if is_staged { State::RollingBack } else { State::RolledBack };
    }
    Some(record)
}

fn definitions(cib: &Doc, version: &str) -> Option<Doc> {
    Doc::parse(value(cib.root(), version)?).ok()
}

fn set(cib: &mut Doc, name: &str, text: Option<&str>) {
    let Some(options) = cib_model::section(cib.root(), "crm_config").map(Node::id) else { return };
    let block = holder(cib.root()).map(Node::id);
    let block =
        block.unwrap_or_else(|| cib.append_with(options, "cluster_property_set", &[("id", BLOCK)]));
    let pair = cib.node(block).children().find(|pair| pair.attr("name") == Some(name));
    match (pair.map(Node::id), text) {
        (Some(pair), Some(text)) => cib.set_attr(pair, "value", text),
        (Some(pair), None) => cib.detach(pair),
        (None, Some(text)) => {
            let id = format!("systole-{name}");
            cib.append_with(block, "nvpair", &[("id", &id), ("name", name), ("value", text)]);
        }
        (None, None) => {}
    }
}

fn set_record(cib: &mut Doc, record: &Record) {
    let json = serde_json::to_string(record).expect("all keys of a record are strings");
    set(cib, PROGRESS, Some(&json));
    let mut unproven = record.switched.clone();
    unproven.retain(|name| !record.verified.contains(name));
    for (name, list) in
        [(SWITCHED, &record.switched), (TOUCHED, &record.touched), (UNPROVEN, &unproven)]
    {
        set(cib, name, Some(list.join(" ")).filter(|text| !text.is_empty()).as_deref());
    }
}

/// The CIB that begins an update from `before` to `after`, with its record; `None` if no clone or bundle gets new
/// parameters. The caller completes the record with [`Record::expect`] and [`with_record`].
///
/// # Errors
/// If the change cannot be made one instance at a time.
pub fn stage(
    before: &Doc,
    after: &Doc,
    policy: Policy,
    now_s: i64,
) -> Result<Option<(Doc, Record)>, String> {
    let pairs = targets(after).filter_map(|new| Some((counterpart(before, new)?, new)));
    let refresh = policy.refresh.clone();
    let is_refreshed = |target: Node<'_>| target.attr("id") == refresh.as_deref();
    let pairs: Vec<_> =
        pairs.filter(|(old, new)| differ(*old, *new) || is_refreshed(*new)).collect();
    if pairs.is_empty() {
        return Ok(None);
    }
    let previous = excerpt(pairs.iter().map(|(old, _)| *old));
    let new = excerpt(pairs.iter().map(|(_, new)| *new));
    let mut references = after.root().descendants().filter_map(|element| element.attr("id-ref"));
    let is_changed = |id: &&str| match (previous.root().find_id(id), new.root().find_id(id)) {
        (Some(old), Some(new)) => !old.is_written_as(new),
        (old, new) => old.is_some() != new.is_some(),
    };
    if let Some(id) = references.find(is_changed) {
        return Err(format!(
            "'{id}' is shared through id-ref, so it cannot change for one instance at a time"
        ));
    }
    let (mut staged, mut interim) = (after.clone(), new.clone());
    adopt(&mut staged, &previous);
    adopt(&mut interim, &previous);
    for (name, version) in [(DEFINITIONS, &new), (PREVIOUS, &previous), (INTERIM, &interim)] {
        let xml = version.to_compact_xml();
        if xml.len() > SIZE_MAX {
            return Err(format!(
                "the definitions have {} bytes, but the limit for a rolling update is {SIZE_MAX}; update \
                 fewer resources at once",
                xml.len()
            ));
        }
        set(&mut staged, name, Some(&xml));
    }
    let (admin_epoch, epoch) = Version::of(before).config();
    let id = format!("{admin_epoch}.{epoch}");
    let mut record = Record { id, started_s: now_s, policy, ..Record::default() };
    for (old, new) in pairs {
        let id = new.attr("id").unwrap_or_default().to_owned();
        record.targets.push(Target { id, ..Target::default() });

        let known = image::used_by(old);
        for mut image in image::used_by(new) {
            let is_known =
                known.iter().any(|old| (&old.name, &old.runtime) == (&image.name, &image.runtime));
            if is_known && !is_refreshed(new) {
                continue;
            }
            image.is_repeated =
                known.iter().any(|old| image::without_digest(&old.name) == image.name);
            image.is_only_change = !differ(old, new);
            record.images.push(image);
        }
    }
    set_record(&mut staged, &record);
    Ok(Some((staged, record)))
}

/// Describes a change by someone else that the update in progress would overwrite.
pub fn conflict(cib: &Doc) -> Option<String> {
    value(cib.root(), DEFINITIONS)?;
    let Some((interim, _)) = definitions(cib, INTERIM).zip(definitions(cib, DEFINITIONS)) else {
        return Some(DAMAGED.to_owned());
    };
    targets(&interim).find_map(|expected| {
        let id = expected.attr("id")?;
        match counterpart(cib, expected) {
            None => Some(format!("{id} was deleted")),
            Some(found) => differ(found, expected)
                .then(|| format!("the parameters of {id} were changed by another command")),
        }
    })
}

/// The CIB with the next record of its update, and with the definitions that this record calls for.
pub fn with_record(cib: &Doc, record: &Record) -> Doc {
    let mut next = cib.clone();
    let had_failed = read(cib).is_some_and(|old| old.state.has_failed());
    if record.state.has_failed() && !had_failed {
        next = without_interim(cib).unwrap_or(next);
    }
    if let Some(mut new) = definitions(cib, DEFINITIONS) {
        record.images.iter().for_each(|image| image::pin(&mut new, image));
        set(&mut next, DEFINITIONS, Some(&new.to_compact_xml()));
        if record.state == State::Complete {
            adopt(&mut next, &new);
        }
    }
    if record.state.has_ended() {
        [DEFINITIONS, PREVIOUS, INTERIM].into_iter().for_each(|name| set(&mut next, name, None));
    }
    set_record(&mut next, record);
    next
}

/// Reverts the operations and meta-attributes that took effect at once, unless they have been changed since.
fn without_interim(cib: &Doc) -> Option<Doc> {
    let (previous, interim) = (definitions(cib, PREVIOUS)?, definitions(cib, INTERIM)?);
    let change = patch::make(&previous, &interim, Positions::Ignore)?;
    let back = patch::make(&interim, &previous, Positions::Ignore)?;
    let undone = patch::undo(cib, &change, &back).ok()?;
    cib_schema::validate(&undone).is_empty().then_some(undone)
}

/// The operation that turns `cib` into `next`. It fails with
/// [`ErrorKind::NoSuchItem`](cib_store::ErrorKind::NoSuchItem) if the configuration changes first.
pub fn operation(cib: &Doc, next: &Doc) -> Operation {
    let change = Operation::Patch { xml: unconfirmed::patchset(cib, next) };
    crate::edit::if_same_configuration(cib, change)
}

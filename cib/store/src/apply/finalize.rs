//! Post-processing of a change: version updates, author metadata and validation.

use cib_model::{Time, ctime_text};
use cib_xml::Doc;
use cib_xml::patch::{self, Positions};

use super::{Context, Run};
use crate::error::{ErrorKind, StoreError};
use crate::operation::{Operation, Target};
use crate::version::Version;

/// The highest counter that a write may set. It leaves room for all later increments.
const COUNTER_MAX: u64 = u64::MAX / 2;

/// Completes a change: updates the versions, records the author, and validates the result.
pub(super) fn conclude(
    doc: &mut Doc,
    before: Option<&Doc>,
    op: &Operation,
    cx: &Context<'_>,
    old: Version,
) -> Run<Option<bool>> {
    if doc.root().name() != "cib" {
        return Err(ErrorKind::Corrupt.into());
    }
    if cx.check_features {
        check_features(doc)?;
    }
    let pending = match before {
        Some(before) => patch::make(before, doc, Positions::Count)
            .map(|p| patch::touches(&p, "/cib/configuration")),
        None => patch::pending_change(doc),
    };
    let pending = pending.or_else(|| swaps_section(op).then_some(true));
    let Some(config_changed) = pending else { return Ok(None) };
    let config_changed = config_changed || changes_port(doc, before);
    let given = Version::of(doc);
    if given.config() < old.config() {
        let detail = format!("version {given} is older than {old}");
        return Err(StoreError::new(ErrorKind::OldData, detail));
    }
    let is_too_high = |given: u64, old: u64| given > old.max(COUNTER_MAX);
    if is_too_high(given.epoch, old.epoch) || is_too_high(given.num_updates, old.num_updates) {
        let detail = format!("version {given} is too high: use numbers up to {COUNTER_MAX}");
        return Err(StoreError::new(ErrorKind::Invalid, detail));
    }
    if config_changed {
        let epoch = given.epoch.saturating_add(1);
        Version { epoch, num_updates: 0, ..given }.write_changed(doc, given);
        note_origin(doc, cx)?;
    } else {
        let num_updates = given.num_updates.saturating_add(1);
        Version { num_updates, ..given }.write_changed(doc, given);
    }
    // The status is not validated, and outside the configuration, internal writes only set the DC and quorum.
    let status_only = op.is_status_only() || (cx.who.internal && !config_changed);
    if cx.validate && !status_only {
        let changed = if cx.valid { patch::pending_additions(doc) } else { None };
        let problems = match changed {
            Some(changed) => cib_schema::validate_changed(doc, &changed),
            None => cib_schema::validate(doc),
        };
        if let Some(first) = problems.first() {
            let detail = format!("{first}");
            return Err(StoreError::new(ErrorKind::SchemaInvalid, detail));
        }
    }
    Ok(Some(config_changed))
}

impl Version {
    /// Writes the parts of the version that differ from `given`, in the order that Pacemaker uses.
    fn write_changed(self, doc: &mut Doc, given: Version) {
        let root = doc.root_id();
        if self.num_updates != given.num_updates || doc.root().attr("num_updates").is_none() {
            doc.set_attr(root, "num_updates", &self.num_updates.to_string());
        }
        if self.epoch != given.epoch {
            doc.set_attr(root, "epoch", &self.epoch.to_string());
        }
    }
}

fn check_features(doc: &Doc) -> Run<()> {
    let parse = |text: &str| -> Vec<u64> {
        text.split('.').map(|part| part.parse().unwrap_or(0)).collect()
    };
    match doc.root().attr("crm_feature_set") {
        Some(theirs) if parse(theirs) > parse(cib_model::FEATURE_SET) => {
            Err(StoreError::new(ErrorKind::TooNew, format!("feature set {theirs}")))
        }
        _ => Ok(()),
    }
}

/// Records when, where, by which program and by whom the configuration was changed.
fn note_origin(doc: &mut Doc, cx: &Context<'_>) -> Run<()> {
    let Some(now) = cx.now_seconds else { return Ok(()) };
    let root = doc.root_id();
    let Some(schema) = doc.root().attr("validate-with").map(str::to_string) else {
        return Err(StoreError::new(ErrorKind::Corrupt, "the CIB does not specify a schema"));
    };
    doc.set_attr(root, "cib-last-written", &ctime_text(Time::from_epoch(now)));
    // Earlier schemas do not allow these attributes.
    if cib_schema::compare_names(&schema, "pacemaker-1.2").is_lt() {
        return Ok(());
    }
    let notes = [
        ("update-origin", cx.origin),
        ("update-client", cx.who.client.as_str()),
        ("update-user", cx.who.user.as_str()),
    ];
    for (name, value) in notes {
        if value.is_empty() {
            doc.remove_attr(root, name);
        } else {
            doc.set_attr(root, name, value);
        }
    }
    Ok(())
}

/// Whether a remote access port changed. Such a setting must be persisted like configuration.
fn changes_port(doc: &Doc, before: Option<&Doc>) -> bool {
    const PORTS: [&str; 2] = ["remote-tls-port", "remote-clear-port"];
    let root = doc.root();
    match before {
        Some(before) => PORTS.iter().any(|port| before.root().attr(port) != root.attr(port)),
        None => patch::pending_additions(doc).is_some_and(|changed| {
            let mut of_root = changed.attributes.iter().filter(|(node, _)| *node == root.id());
            of_root.any(|(_, names)| names.iter().any(|name| PORTS.contains(name)))
        }),
    }
}

/// Whether a part of the configuration is replaced, which counts as a change even if the new one is
/// identical.
fn swaps_section(op: &Operation) -> bool {
    match op {
        Operation::Replace { target, xml } => {
            let status = matches!(target, Target::Section(s) if s == "status");
            let whole = Doc::parse(xml).is_ok_and(|d| d.root().name() == "cib");
            !status && !whole
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use cib_xml::{NodeId, Style};

    use super::*;
    use crate::apply;
    use crate::operation::Requester;

    const CIB: &str = "<cib validate-with=\"pacemaker-4.0\" admin_epoch=\"0\" epoch=\"1\" num_updates=\"0\">\
        <configuration><crm_config/><nodes><node id=\"1\" uname=\"n\"/></nodes><resources><primitive id=\"a\" \
        class=\"ocf\" provider=\"x\" type=\"y\"><instance_attributes id=\"i\"><nvpair id=\"p\" name=\"m\" \
        value=\"1\"/></instance_attributes></primitive><group id=\"g\"><primitive id=\"b\" class=\"ocf\" \
        provider=\"x\" type=\"y\"/></group></resources><constraints><rsc_location id=\"l\" rsc=\"a\" node=\"n\" \
        score=\"1\"/></constraints></configuration><status/></cib>";

    #[test]
    fn counters_that_could_overflow_are_refused() {
        let who = Requester { user: "root".into(), ..Requester::default() };
        for counter in ["epoch=\"1\"", "num_updates=\"0\""] {
            let name = counter.split('=').next().unwrap();
            let xml = CIB.replace(&format!(" {counter}"), &format!(" {name}=\"{}\"", u64::MAX));
            let op = Operation::Replace { target: Target::Whole, xml };
            let mut doc = Doc::parse(CIB).unwrap();
            let error = apply(&mut doc, &op, &Context::of(&who)).map(|_| ()).unwrap_err();
            assert!(error.detail.contains("too high"), "{name}: {error}");
            assert_eq!(Version::of(&doc), Version { admin_epoch: 0, epoch: 1, num_updates: 0 });
        }
    }

    #[test]
    fn patchset_is_validated_incrementally_with_same_result() {
        let before = Doc::parse(CIB).unwrap();
        assert!(cib_schema::validate(&before).is_empty());
        let who = Requester { user: "root".into(), ..Requester::default() };
        let all: Vec<NodeId> = before.root().descendants().skip(1).map(|node| node.id()).collect();
        let set = [("id", "new"), ("id", "b"), ("class", "lsb"), ("type", "z"), ("value", "2")];
        let (mut made, mut refused) = (0, 0);
        for id in &all {
            for change in 0..set.len() + 1 + all.len() {
                let mut after = before.clone();
                if let Some((name, value)) = set.get(change) {
                    after.set_attr(*id, name, value);
                } else if change == set.len() {
                    after.detach(*id);
                } else {
                    let copy = Doc::from_node(after.node(all[change - set.len() - 1]));
                    let copy = after.append_copy(*id, copy.root());
                    after.set_attr(copy, "id", "new");
                }
                after.set_attr(after.root_id(), "epoch", "2");
                let patch = patch::make(&before, &after, Positions::Count).unwrap();
                let op = Operation::Patch { xml: patch.root().to_xml(Style::Compact) };
                let result = |valid| {
                    let cx = Context { validate: true, valid, ..Context::of(&who) };
                    let mut doc = before.clone();
                    let result = apply(&mut doc, &op, &cx).map(|_| ()).map_err(|error| error.kind);
                    (result, doc.root().to_xml(Style::Compact))
                };
                let whole = result(false);
                assert_eq!(result(true), whole, "{op:?}");
                made += usize::from(whole.0.is_ok());
                refused += usize::from(whole.0 == Err(ErrorKind::SchemaInvalid));
            }
        }
        assert!(made > 10 && refused > 50, "{made} made, {refused} refused");
    }
}

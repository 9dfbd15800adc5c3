//! Turns a filled form into a change of the CIB.

use admin_ops::configure::object;
use admin_ops::configure::resource::{self, Place, find};
use admin_ops::shared::edit::{self, NOTHING, difference, pairs_of, refused, xml_id};
use admin_ops::syntax::entry;
use admin_ops::writing::preview::after;
use admin_ops::writing::safe_values;
use anyhow::{bail, ensure};
use cib_model::{HIDDEN, parse_interval_ms};
use cib_store::Operation;
use cib_xml::Doc;
use crm_api::secret::MARK as SECRET_MARK;

use super::fields::{Field, MODES, Op, ResourceForm, Subject, Target};

pub(super) fn operation(form: &ResourceForm, before: &Doc) -> anyhow::Result<Operation> {
    let (id, changed) = (form.id(), form.changed());
    let mut cib = match &form.subject {
        Subject::New(agent) => after(before, &creation(form, agent, before)?).map_err(refused)?,
        Subject::Existing(_) => before.clone(),
    };
    for field in &changed {
        let Some(block) = field.target.block() else { continue };
        ensure!(
            !(field.is_secret && field.was == HIDDEN && field.value.contains(HIDDEN)),
            "{}: clear the field before you enter a new secret",
            field.name
        );
        ensure!(
            !(field.was.contains(HIDDEN) && field.value.contains(HIDDEN)),
            "{}: {HIDDEN} stands for a hidden secret; enter the secret again to change this field",
            field.name
        );
        let is_stored = pairs_of(find(&cib, id)?, block)
            .contains(&(field.name.clone(), SECRET_MARK.to_owned()));
        ensure!(
            !is_stored || cib_model::is_password_name(&field.name),
            "{} is stored outside the CIB: change it with 'systole secret'",
            field.name
        );
        let step = resource::set(&cib, id, block, &[format!("{}={}", field.name, field.value)])?;
        cib = after(&cib, &step.unwrap_or(NOTHING)).map_err(refused)?;
    }
    for field in &changed {
        if let Target::Operation(op, key) = field.target {
            cib = after(&cib, &set_time(&cib, id, op, key, field)?).map_err(refused)?;
        }
    }
    if !form.is_new() && changed.iter().any(|field| field.target == Target::General) {
        cib = regrouped(&cib, id, form.general("group"))?;
    }
    safe_values::add(before, &mut cib)?;
    cib_store::Version::of(before).write(&mut cib);
    Ok(difference(before, &cib))
}

fn ensure_valid_name(name: &str) -> anyhow::Result<()> {
    ensure!(
        name.starts_with(|c: char| c.is_alphabetic() || c == '_') && xml_id(name) == name,
        "'{name}' is not a valid name: start with a letter, and use only letters, digits, '-', '_' and '.'"
    );
    Ok(())
}

/// Takes a primitive out of its group, and puts it into `group` unless that is empty.
fn regrouped(cib: &Doc, id: &str, group: &str) -> anyhow::Result<Doc> {
    let ids = [id.to_owned()];
    let present = find(cib, id)?.parent().filter(|parent| parent.name() == "group");

    let mut cib = match present.and_then(|present| present.attr("id")) {
        Some(present) => after(cib, &resource::ungroup(cib, present, &ids)?).map_err(refused)?,
        None => cib.clone(),
    };
    if !group.is_empty() {
        ensure_valid_name(group)?;
        cib = after(&cib, &resource::group(&cib, group, &ids)?).map_err(refused)?;
    }
    Ok(cib)
}

/// Creates the resource without any parameters.
fn creation(form: &ResourceForm, agent: &str, cib: &Doc) -> anyhow::Result<Operation> {
    let (id, group) = (form.id(), form.general("group"));
    ensure_valid_name(id)?;
    if !group.is_empty() {
        ensure_valid_name(group)?;
    }
    ensure!(find(cib, id).is_err(), "resource '{id}' already exists: choose another name");
    let mut places = MODES.into_iter().zip([Place::Alone, Place::Clone, Place::Promotable]);
    let place = match (places.find(|(mode, _)| *mode == form.general("runs")), group) {
        (None, _) => bail!("choose where the resource runs"),
        (Some((_, place)), "") => place,
        (Some((_, Place::Alone)), _) => Place::Group(group),
        _ => {
            bail!("a member of a group cannot run on every node by itself: clone the group instead")
        }
    };
    // The form's fields define all operations, so it gets no default monitor.
    resource::put(cib, &entry::element("primitive", &[id, agent].map(str::to_owned))?, place)
}

/// Sets an operation's interval or timeout. Removing the interval deletes the monitor.
fn set_time(cib: &Doc, id: &str, op: Op, key: &str, field: &Field) -> anyhow::Result<Operation> {
    let (resource, Field { name, value, .. }) = (find(cib, id)?, field);
    let ms = parse_interval_ms(Some(value));
    ensure!(
        value.is_empty() || ms > 0,
        "{name}: '{value}' is not a positive duration, such as 30s or 2min"
    );
    let existing = op.find(resource);
    let mut all = resource.children_named("operations").flat_map(|all| all.children_named("op"));
    let is_taken = all.any(|other| {
        Some(other) != existing
            && other.attr("name") == Some(op.action)
            && parse_interval_ms(other.attr("interval")) == ms
    });
    ensure!(
        !(key == "interval" && ms > 0 && is_taken),
        "{name}: another monitor already has the interval {value}"
    );
    match existing {
        Some(element) => edit::change(cib, |doc| {
            match (key, &**value) {
                // An empty list of operations has no text form.
                ("interval", "") => {
                    let emptied = element.parent().filter(|all| all.children().count() == 1);
                    doc.detach(emptied.unwrap_or(element).id());
                }
                (_, "") => _ = doc.remove_attr(element.id(), key),
                _ => doc.set_attr(element.id(), key, value),
            }
            Ok(())
        }),
        None if value.is_empty() => Ok(NOTHING),
        None if op.action == "monitor" && key == "timeout" => {
            bail!("{name}: the monitor needs an interval too")
        }
        None => {
            let mut words = vec!["op".to_owned(), op.action.to_owned(), format!("{key}={value}")];
            words.extend((key != "interval").then(|| "interval=0s".to_owned()));
            let role = admin_base::preference::role(cib, true).filter(|_| op.is_promoted);
            words.extend(role.map(|role| format!("role={role}")));
            object::add(cib, resource, &words)
        }
    }
}

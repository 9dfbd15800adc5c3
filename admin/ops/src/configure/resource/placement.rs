//! Manual resource placement: move and ban.

use admin_base::dates::{Date, Duration};
use admin_base::preference::{Preference, role};
use anyhow::{Context, bail};
use cib_model::{Role, parse_interval_ms};
use cib_store::Operation;
use cib_xml::{Doc, Node};
use common_text::command;
use crm_api::Info;
use crm_scheduler::overview::Overview;

use super::find;
use crate::ErrorKind;
use crate::shared::edit::change;
use crate::state::node;
use crate::state::status::primitives;

/// Limits the effect of a move or ban.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    /// Whether only the promoted instance is affected.
    pub promoted: bool,
    /// Expiry time, if any.
    pub end: Option<String>,
}

/// Builds the operation that creates the constraint of a move or ban, replacing an earlier one. It has the same
/// id as with `crm_resource`, so that any tool's `clear` finds it.
///
/// A group moves as a whole, so a move also replaces what earlier ones have left on its other parts.
pub(crate) fn place(
    cib: &Doc,
    info: &Info,
    id: &str,
    node: &str,
    ban: bool,
    scope: &Scope,
) -> anyhow::Result<Operation> {
    find(cib, id)?;
    let (promoted, end) = (scope.promoted, scope.end.as_deref());
    let node = &node::spelling(cib, info, node);
    node::id(cib, info, node)?;
    let preference = Preference { ban, rsc: id, node, role: role(cib, promoted), end };
    let new = Doc::parse(&preference.to_xml())?;
    let mut gone = vec![format!("cli-ban-{id}-on-{node}")];
    if !ban {
        for part in moving_together(cib, id) {
            gone.extend([format!("cli-prefer-{part}"), format!("cli-ban-{part}-on-{node}")]);
        }
    }
    change(cib, |cib| {
        let constraints = cib_model::section(cib.root(), "constraints");
        let constraints = constraints.context("the CIB has no constraints")?.id();
        let old = cib.node(constraints).children();
        let old = old.filter(|old| gone.iter().any(|gone| old.attr("id") == Some(gone)));
        let old: Vec<_> = old.map(|old| old.id()).collect();
        old.into_iter().for_each(|old| cib.detach(old));
        new.root()
            .children()
            .for_each(|location: Node<'_>| _ = cib.append_copy(constraints, location));
        Ok(())
    })
}

/// The ids of a group and its members, if `id` is one of those. Otherwise only `id`.
pub(super) fn moving_together<'a>(cib: &'a Doc, id: &'a str) -> Vec<&'a str> {
    let resource = find(cib, id).ok();
    let mut candidates = resource.into_iter().chain(resource.and_then(|own| own.parent()));
    let Some(group) = candidates.find(|element| element.name() == "group") else { return vec![id] };

    let parts = std::iter::once(group).chain(group.children_named("primitive"));
    parts.filter_map(|part| part.attr("id")).collect()
}

/// Prevents repeated moves from banning a resource from every node.
///
/// # Errors
/// If the resource is already banned from a node.
pub fn ensure_free(cib: &Doc, id: &str, now: Date) -> anyhow::Result<()> {
    let is_over = |ban: &Node<'_>| {
        let mut ends = ban.descendants().filter_map(|part| Date::parse(part.attr("end")?));
        ends.any(|end| end.epoch() <= now.epoch())
    };
    let constraints = cib_model::section(cib.root(), "constraints");
    let all = constraints.into_iter().flat_map(|constraints| constraints.children());
    let mut own = all.filter(|ban| ban.attr("rsc") == Some(id) && !is_over(ban));
    let prefix = format!("cli-ban-{id}-on-");
    match own.find_map(|ban| ban.attr("id")?.strip_prefix(&*prefix)) {
        Some(node) => bail!(
            "{id} is still banned from {node}: specify a destination node, or run {} first",
            command!("systole resource clear {}", id)
        ),
        None => Ok(()),
    }
}

/// The node that a resource must leave if none is specified.
///
/// # Errors
/// If the resource is not active on exactly one node.
pub fn present(view: &Overview, id: &str, promoted: bool) -> anyhow::Result<String> {
    let own = view.resources.iter().find(|rsc| *rsc.shown_id == *id || *rsc.def.id == *id);
    let own = own.with_context(|| format!("no status is available for {id}"))?;
    let parts =
        primitives(view, [own]).into_iter().filter(|rsc| !promoted || rsc.role == Role::Promoted);
    let mut nodes: Vec<String> =
        parts.flat_map(|rsc| &rsc.nodes).map(|ix| view.nodes[*ix].name.to_string()).collect();
    nodes.sort();
    nodes.dedup();
    match &nodes[..] {
        [node] => Ok(node.clone()),
        [] => bail!("{id} is not running: specify a node"),
        _ => Err(ErrorKind::Usage
            .error(format!("{id} is active on {}: specify one of these nodes", nodes.join(", ")))),
    }
}

/// The end of a period that begins at `now`.
///
/// # Errors
/// If `period` is not a duration such as `30m`, `2d` or `PT30M`.
pub fn after(now: Date, period: &str) -> anyhow::Result<Date> {
    if let Some(duration) = Duration::parse(period) {
        return Ok(now.plus(duration, 1));
    }
    if let Some(days) = period.strip_suffix('d').and_then(|count| count.parse::<u16>().ok())
        && days > 0
    {
        return Ok(Date::local(now.epoch() + i64::from(days) * 86_400));
    }
    if let Some(how) = cib_model::misread_duration(period) {
        return Err(ErrorKind::Usage.error(format!("'{period}' {how}")));
    }
    let seconds = i64::from(parse_interval_ms(Some(period)) / 1000);
    if seconds == 0 {
        let reason = format!("'{period}' is not a valid duration; use 30m, 2h or PT30M");
        return Err(ErrorKind::Usage.error(reason));
    }
    Ok(Date::local(now.epoch() + seconds))
}

//! The timeouts in effect, as `systole resource show` prints them.

use std::sync::Arc;

use admin_base::dates::Date;
use admin_base::rules::primitives;
use admin_base::timeouts::{in_effect, origin};
use admin_ops::configure::resource::find;
use cib_model::Model;
use cib_model::timeouts::Source;
use cib_xml::Doc;
use serde::Serialize;

#[derive(Serialize)]
pub(super) struct Row {
    resource: String,
    action: &'static str,
    interval_ms: u32,
    timeout_ms: u32,
    #[serde(serialize_with = "serialize_source")]
    source: Source,
}

fn serialize_source<S: serde::Serializer>(source: &Source, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(match source {
        Source::Operation => "operation",
        Source::OperationDefaults => "operation-defaults",
        Source::Unit => "unit",
        Source::Unlimited => "unlimited",
        Source::Metadata => "metadata",
        Source::GracePeriod => "grace-period",
        Source::Default => "default",
    })
}

/// The timeouts of a resource, or of those that it contains.
pub(super) fn of(cib: &Doc, id: &str) -> anyhow::Result<Vec<Row>> {
    let elements = find(cib, id)?.descendants();
    let ids = Vec::from_iter(elements.filter_map(|element| element.attr("id")));
    let model = Model::from_doc(&Arc::new(cib.clone()), Date::now().time());

    let mut rows = Vec::new();
    for def in primitives(&model.resources).into_iter().filter(|def| ids.contains(&&*def.id)) {
        for operation in in_effect(&model, def) {
            rows.push(Row {
                resource: def.id.to_string(),
                action: operation.action,
                interval_ms: operation.definition.map_or(0, |op| op.interval_ms),
                timeout_ms: operation.timeout.ms,
                source: operation.timeout.source,
            });
        }
    }
    Ok(rows)
}

/// A heading and a line for each row; `None` without rows.
pub(super) fn text(rows: &[Row]) -> Option<String> {
    let seconds = |ms: u32| f64::from(ms) / 1000.0;

    let mut text = "Timeouts in effect:".to_owned();
    for Row { resource, action, interval_ms, timeout_ms, source } in rows {
        text += &format!("\n  {resource} {action}");
        if *interval_ms > 0 {
            text += &format!(" interval={}s", seconds(*interval_ms));
        }
        text += &format!(" timeout={}s ({})", seconds(*timeout_ms), origin(*source));
    }
    (!rows.is_empty()).then_some(text)
}

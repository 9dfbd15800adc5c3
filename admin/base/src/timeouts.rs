//! Lists the timeouts that are in effect for a resource, and writes those of the service into the configuration.

use cib_model::timeouts::{ACTIONS, Source, Timeout};
use cib_model::{Model, OpDef, ResourceDef, container};
use cib_xml::Doc;

use crate::rules::primitives;

/// An operation of a resource, with its timeout.
pub struct InEffect<'a> {
    pub action: &'static str,
    /// `None` if the configuration does not have the operation.
    pub definition: Option<&'a OpDef>,
    pub timeout: Timeout,
}

/// The timeouts of a primitive's start and stop, of its configured operations, and of those that the service has
/// its own timeout for. A bundle has only that of its containers' stop.
pub fn in_effect<'a>(model: &Model, def: &'a ResourceDef) -> Vec<InEffect<'a>> {
    if container::needs_native_agent(def) {
        let ms = u32::try_from(container::stop_timeout_ms(def)).unwrap_or(u32::MAX);
        let timeout = Timeout { ms, source: Source::GracePeriod };
        return vec![InEffect { action: "stop", definition: None, timeout }];
    }
    // A fence device has its timeouts in its parameters.
    if def.class.as_deref().is_none_or(|class| class == "stonith") {
        return Vec::new();
    }

    let mut all = Vec::new();
    for action in ACTIONS {
        let definitions = Vec::from_iter(def.ops.iter().filter(|op| *op.name == *action));
        for op in &definitions {
            let timeout = model.timeout(def, action, op.interval_ms);
            all.push(InEffect { action, definition: Some(op), timeout });
        }

        let timeout = model.timeout(def, action, 0);
        let is_relevant = matches!(action, "start" | "stop") || timeout.source.is_service();
        if definitions.is_empty() && is_relevant {
            all.push(InEffect { action, definition: None, timeout });
        }
    }
    all
}

/// Describes where a timeout comes from.
pub fn origin(source: Source) -> &'static str {
    match source {
        Source::Operation => "set for the resource",
        Source::OperationDefaults => "set in the operation defaults",
        Source::Unit => "from the unit",
        Source::Unlimited => "the bound for a unit that sets no limit",
        Source::Metadata => "from the agent's metadata",
        Source::GracePeriod => "from the grace period",
        Source::Default => "the default",
    }
}

/// The modifications of the section `resources` that write the services' own timeouts into it, for Pacemaker.
pub fn for_pacemaker(model: &Model) -> Vec<Doc> {
    let mut edits = Vec::new();
    for def in primitives(&model.resources).into_iter().filter(|def| def.agent.is_some()) {
        for InEffect { action, definition, timeout } in in_effect(model, def) {
            if !timeout.source.is_service() {
                continue;
            }
            let value = format!("{}s", timeout.ms.div_ceil(1000));

            // An existing operation may be that of a template.
            if let Some(id) = definition.and_then(|op| op.id.as_deref()) {
                edits.push(Doc::with_attrs("op", &[("id", id), ("timeout", &value)]));
                continue;
            }

            let id = format!("{}-{action}-timeout", def.id);
            let mut edit = Doc::with_attrs("primitive", &[("id", &def.id)]);
            let operations = edit.append_with(edit.root_id(), "operations", &[]);
            let op = [("id", &*id), ("name", action), ("interval", "0s"), ("timeout", &value)];
            edit.append_with(operations, "op", &op);
            edits.push(edit);
        }
    }
    edits
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use cib_model::Time;

    use super::*;

    #[test]
    fn pacemaker_gets_the_timeouts_that_are_not_configured() {
        let cib = "<cib><configuration><resources><group id='g'>
            <primitive id='proxy' class='systemd' type='squid'><operations>
            <op id='m' name='monitor' interval='10s'/><op id='s' name='start' interval='0' timeout='5s'/>
            </operations></primitive><primitive id='plain' class='lsb' type='x'/></group></resources></configuration>
            <status><node_state id='1'><transient_attributes id='t'><instance_attributes id='i'>
            <nvpair id='p' name='#timeouts-systemd:squid' value='monitor=100s start=100s stop=infinity'/>
            </instance_attributes></transient_attributes></node_state></status></cib>";
        let model = Model::from_doc(&Arc::new(Doc::parse(cib).unwrap()), Time::from_epoch(0));

        let edits = Vec::from_iter(for_pacemaker(&model).iter().map(Doc::to_compact_xml));
        let stop = "<primitive id=\"proxy\"><operations><op id=\"proxy-stop-timeout\" name=\"stop\" \
                    interval=\"0s\" timeout=\"600s\"/></operations></primitive>";
        assert_eq!(edits, [stop, "<op id=\"m\" timeout=\"100s\"/>"]);
    }
}

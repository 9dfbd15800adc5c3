//! Runs a bundle's containers with `ocf:systole:container`, which has health checks and secrets.

use cib_model::container::{self, BUNDLE, COMPLETION, INTERVAL, JOB, START_TIMEOUT, TIMEOUT};
use cib_model::text::parse_ms;
use cib_model::{Attrs, Blocks, OpDef, ResourceDef};

const AGENT: &str = "container";
/// The part of the monitor's timeout that is left for the container engine.
const ENGINE_MS: i64 = 30_000;

/// Replaces Pacemaker's definition of a replica's container if the bundle needs the native agent.
pub(super) fn adapt(stock: ResourceDef, bundle: &ResourceDef) -> ResourceDef {
    if !container::needs_native_agent(bundle) {
        return stock;
    }
    let setting = |name: &str| container::parameter(bundle, name);
    let is_shared = |pair: &(&str, &str)| !["force_kill", "monitor_cmd"].contains(&pair.0);
    let mut params: Vec<_> = pairs(&stock).filter(is_shared).collect();
    if is_service(bundle) && setting("allow_pull").is_some() {
        params.retain(|(name, _)| *name != "allow_pull");
    }
    params.extend([("runtime", stock.agent.as_deref().unwrap_or("auto")), (BUNDLE, &*bundle.id)]);

    let mut def = ResourceDef::primitive(&stock.id, "ocf", "systole", AGENT);
    def.params = Blocks::of(&params);
    // The command and the port are checked one after the other.
    let checks_ms = setting(TIMEOUT).and_then(parse_ms).unwrap_or(0).saturating_mul(2);
    let monitor_timeout = format!("{}ms", checks_ms.saturating_add(ENGINE_MS));
    let stop_timeout = format!("{}s", container::stop_timeout_ms(bundle).div_ceil(1000));
    let operations = [
        ("monitor", setting(INTERVAL).unwrap_or("10s"), monitor_timeout.as_str()),
        ("start", "0", setting(START_TIMEOUT).unwrap_or("90s")),
        ("stop", "0", stop_timeout.as_str()),
    ];
    for (name, interval, timeout) in operations {
        let mut operation = OpDef::implicit_op(&stock.id, name, interval, Some(timeout));
        // A job that has failed must not be repeated on the other nodes.
        if name != "stop" && setting(COMPLETION) == Some(JOB) {
            operation.on_fail = Some("stop".into());
            operation.attrs.push(("on-fail".into(), "stop".into()));
        }
        def.ops.push(operation);
    }
    def
}

/// Whether a bundle is a service of an application. Its containers get no settings for a remote executor.
pub(crate) fn is_service(bundle: &ResourceDef) -> bool {
    bundle.children.is_empty() && container::parameter(bundle, container::APPLICATION).is_some()
}

/// Keeps the parameters of a bundle's containers from its addresses, which would otherwise inherit them.
pub(super) fn withhold(params: &mut Attrs, part: &ResourceDef, parent: &ResourceDef) {
    if container::needs_native_agent(parent) && part.agent.as_deref() != Some(AGENT) {
        let names = pairs(parent).map(|(name, _)| name);
        names
            .filter(|name| container::is_bundle_parameter(name))
            .for_each(|name| params.remove(name));
    }
}

fn pairs(def: &ResourceDef) -> impl Iterator<Item = (&str, &str)> {
    def.params.0.iter().flat_map(|block| &block.pairs).map(|pair| (&*pair.name, &*pair.value))
}

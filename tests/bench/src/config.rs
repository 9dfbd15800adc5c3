//! CIB fragments. Both stacks get the same XML.

use std::net::Ipv4Addr;

use tests_lab::{BMC_PASSWORD, BMC_USER, Lab};

/// The address of the resource `vip`.
pub(crate) const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// The built-in IPMI agent. Pacemaker runs it like any other fence agent.
pub(crate) const IPMI_AGENT: &str = "fence_systole_ipmi";
/// A shell agent that only creates a state file.
pub(crate) const DUMMY_AGENT: &str = "ocf:heartbeat:Dummy";

/// A set of name-value pairs; `pairs` is `NAME=VALUE`, separated by spaces.
pub(crate) fn pairs(element: &str, id: &str, pairs: &str) -> String {
    let pair = |(name, value)| format!("<nvpair id='{id}-{name}' name='{name}' value='{value}'/>");
    let pairs = pairs.split_whitespace().filter_map(|pair| pair.split_once('='));
    format!("<{element} id='{id}'>{}</{element}>", pairs.map(pair).collect::<String>())
}

/// A resource with a recurring monitor. `agent` is `CLASS:[PROVIDER:]TYPE`.
pub(crate) fn primitive(id: &str, agent: &str, parameters: &str, interval_s: u32) -> String {
    let (class, rest) = agent.split_once(':').unwrap_or(("ocf", agent));
    let agent = match rest.split_once(':') {
        Some((provider, name)) => format!("provider='{provider}' type='{name}'"),
        None => format!("type='{rest}'"),
    };
    let parameters = match parameters {
        "" => String::new(),
        _ => pairs("instance_attributes", &format!("{id}-parameters"), parameters),
    };
    format!(
        "<primitive id='{id}' class='{class}' {agent}>{parameters}<operations>\
         <op id='{id}-monitor' name='monitor' interval='{interval_s}s'/></operations></primitive>"
    )
}

pub(crate) fn fence_device(id: &str, agent: &str, parameters: &str) -> String {
    primitive(id, &format!("stonith:{agent}"), parameters, 60)
}

/// A fence device for the BMC of a node, with `more` parameters.
pub(crate) fn ipmi_device(
    lab: &Lab,
    agent: &str,
    node: &str,
    more: &str,
) -> anyhow::Result<String> {
    let parameters = format!(
        "ip={} username={BMC_USER} password={BMC_PASSWORD} lanplus=1 cipher=3 \
         pcmk_host_list={node} {more}",
        lab.bmc_address(node)?
    );
    Ok(fence_device(&format!("power-{node}"), agent, &parameters))
}

/// A fence device for the BMC of each node.
pub(crate) fn ipmi_devices(lab: &Lab, agent: &str) -> anyhow::Result<String> {
    lab.nodes().iter().map(|node| ipmi_device(lab, agent, node, "")).collect()
}

/// The built-in IPMI agent's fence devices and the resource `vip`; see [`vip_with`].
pub(crate) fn fenced_vip(lab: &Lab, agent: &str, node: &str) -> anyhow::Result<String> {
    Ok(vip_with(&ipmi_devices(lab, IPMI_AGENT)?, agent, node))
}

/// These devices and the resource `vip`, which starts on `node` and does not fail back.
pub(crate) fn vip_with(devices: &str, agent: &str, node: &str) -> String {
    let vip = primitive("vip", agent, &format!("ip={VIP} cidr_netmask=24"), 2);
    let defaults = pairs("meta_attributes", "defaults", "resource-stickiness=100");
    format!(
        "<resources>{devices}{vip}</resources><constraints>\
         <rsc_location id='vip-location' rsc='vip' node='{node}' score='50'/></constraints>\
         <rsc_defaults>{defaults}</rsc_defaults>"
    )
}

/// The resources `dummy1` to `dummyCOUNT`.
pub(crate) fn dummies(agent: &str, count: usize) -> String {
    let dummy = |number| primitive(&format!("dummy{number}"), agent, "", 10);
    format!("<resources>{}</resources>", (1..=count).map(dummy).collect::<String>())
}

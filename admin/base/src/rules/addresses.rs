//! Detects resources whose IP address belongs to a node or to another resource. Stopping such a resource
//! would remove the address from its owner.

use std::collections::BTreeMap;
use std::net::IpAddr;

use cib_model::known_agents;
use cib_xml::{Doc, Node};
use crm_service::Class;
use resource_agents_agents::{needed_address, node_address};

use super::{Finding, Input};

/// Returns the reason if an address, with its configured interface, belongs to a node; see [`node_address`].
type NodeAddresses<'a> = &'a dyn Fn(IpAddr, Option<&str>) -> Option<String>;

/// An address of a resource.
#[derive(Clone, Copy)]
struct Claim<'a> {
    resource: &'a str,
    nic: Option<&'a str>,
    /// The address is meant to be on several nodes at once.
    is_cloned: bool,
}

pub(super) fn all(input: &Input<'_>) -> Vec<Finding> {
    let mut found =
        of_new_claims(input.other.unwrap_or(&Doc::new("cib")), input.cib, &node_address);
    found.extend(needed(input));
    found.extend(on_other_hosts(input));
    found
}

/// The addresses that a change adds, each with its interface. One that is in use already is on some node by design.
pub(super) fn new_claims(input: &Input<'_>) -> Vec<(IpAddr, Option<String>)> {
    let Some(before) = input.other else { return Vec::new() };
    let old = claims(before);

    let new = claims(input.cib).into_iter().filter(|(ip, _)| !old.contains_key(ip));
    new.map(|(ip, all)| (ip, all.first().and_then(|claim| claim.nic).map(str::to_owned))).collect()
}

/// New addresses that another node has, or needs as its gateway.
fn on_other_hosts(input: &Input<'_>) -> Vec<Finding> {
    let mut by_address: BTreeMap<IpAddr, (&str, &str)> = BTreeMap::new();
    for (node, answer) in &input.surroundings.other_hosts {
        for (ip, reason) in &answer.taken {
            by_address.entry(*ip).or_insert((node, reason));
        }
    }
    if by_address.is_empty() {
        return Vec::new();
    }

    let mut found = Vec::new();
    for (ip, all) in claims(input.cib) {
        let Some((node, reason)) = by_address.get(&ip) else { continue };
        for claim in all {
            let finding = Finding::new(Class::Impossible, format!("on {node}, {reason}"));
            found.push(finding.in_resource(claim.resource));
        }
    }
    found
}

/// New addresses that belong to the witness, a fence device or a gateway. One that is in use already may be intended.
fn needed(input: &Input<'_>) -> Vec<Finding> {
    let Some(before) = input.other else { return Vec::new() };
    let old = claims(before);

    let mut found = Vec::new();
    for (ip, all) in claims(input.cib).into_iter().filter(|(ip, _)| !old.contains_key(ip)) {
        if let Some(reason) = of_fence_device(input.cib, ip).or_else(|| needed_address(ip)) {
            found.extend(all.iter().map(|claim| {
                Finding::new(Class::Impossible, reason.clone()).in_resource(claim.resource)
            }));
        }
    }
    found
}

fn of_fence_device(cib: &Doc, ip: IpAddr) -> Option<String> {
    let resources = cib_model::section(cib.root(), "resources")?.descendants();
    let mut devices = resources.filter(|resource| resource.attr("class") == Some("stonith"));
    let has_address = |device: &Node<'_>| {
        let mut values =
            ["ip", "ipaddr"].into_iter().filter_map(|name| cib_model::parameter(*device, name));
        values.any(|text| text.parse() == Ok(ip))
    };

    let id = devices.find(has_address)?.attr("id")?;
    Some(format!(
        "{ip} is the address of the fence device {id}; a virtual address must be an unused address"
    ))
}

/// Conflicts of addresses that resources have in `after` but not in `before`.
fn of_new_claims(before: &Doc, after: &Doc, node_addresses: NodeAddresses<'_>) -> Vec<Finding> {
    let old = claims(before);
    let mut found = Vec::new();
    for (ip, all) in claims(after) {
        let is_old = |claim: &Claim<'_>| {
            old.get(&ip).is_some_and(|old| old.iter().any(|old| old.resource == claim.resource))
        };
        let (mut earlier, new): (Vec<_>, Vec<_>) = all.into_iter().partition(is_old);
        for claim in new {
            let id = claim.resource;
            // A link-local address is only unique on its link.
            let is_per_link = matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
            let conflicts = |other: &&Claim<'_>| {
                let is_shared = other.is_cloned && claim.is_cloned;
                !is_shared && (!is_per_link || other.nic == claim.nic)
            };
            if let Some(reason) = node_addresses(ip, claim.nic) {
                found.push(Finding::new(Class::Invalid, reason).in_resource(id));
            } else if let Some(Claim { resource, .. }) = earlier.iter().find(conflicts) {
                let what = format!("{ip} is already the address of resource {resource}");
                let remedy = "stopping one of them would remove it from the other, so choose another address";
                found.push(Finding::new(Class::Invalid, what).with_repair(remedy).in_resource(id));
            }
            earlier.push(claim);
        }
    }
    found
}

fn claims(doc: &Doc) -> BTreeMap<IpAddr, Vec<Claim<'_>>> {
    let mut claims: BTreeMap<IpAddr, Vec<Claim<'_>>> = BTreeMap::new();
    let Some(resources) = cib_model::section(doc.root(), "resources") else { return claims };
    let is_referable =
        |n: &Node<'_>| ["template", "instance_attributes", "nvpair"].contains(&n.name());
    let has_references =
        resources.descendants().any(|n| n.attr("id-ref").or(n.attr("template")).is_some());
    let referable = resources.descendants().filter(|n| has_references && is_referable(n));
    let by_id: BTreeMap<&str, Node<'_>> =
        referable.filter_map(|n| Some((n.attr("id")?, n))).collect();
    for top in resources.children() {
        let is_cloned = matches!(top.name(), "clone" | "master" | "bundle");
        for element in top.descendants() {
            let Some(resource) = element.attr("id") else { continue };
            let (ips, nic) = match element.name() {
                "primitive" => of_primitive(element, &by_id),
                "bundle" => (of_bundle(element), None),
                _ => continue,
            };
            let is_cloned = is_cloned && element.name() != "bundle";
            for ip in ips {
                let all = claims.entry(ip).or_default();
                if all.last().is_none_or(|last| last.resource != resource) {
                    all.push(Claim { resource, nic, is_cloned });
                }
            }
        }
    }
    claims
}

/// A primitive's addresses, of which rules select one, and its interface.
fn of_primitive<'a>(
    primitive: Node<'a>,
    by_id: &BTreeMap<&str, Node<'a>>,
) -> (Vec<IpAddr>, Option<&'a str>) {
    let named = |node: Node<'a>, attribute| by_id.get(node.attr(attribute)?).copied();
    let sources = [Some(primitive), named(primitive, "template")];
    let attribute = |name| sources.iter().flatten().find_map(|source| source.attr(name));
    let [provider, name] = ["provider", "type"].map(|name| attribute(name).unwrap_or_default());
    let Some(parameter) = known_agents::named(provider, name).address_parameter() else {
        return (Vec::new(), None);
    };
    let values = |wanted: &str| -> Vec<&'a str> {
        let of = |source: &Node<'a>| -> Vec<&'a str> {
            let blocks = source.children_named("instance_attributes");
            let pairs = blocks.flat_map(|block| named(block, "id-ref").unwrap_or(block).children());
            let value = |pair: Node<'a>| {
                let target = named(pair, "id-ref").unwrap_or(pair);
                let name = pair.attr("name").or(target.attr("name"));
                target.attr("value").filter(|_| name == Some(wanted))
            };
            pairs.filter_map(value).collect()
        };
        sources.iter().flatten().map(of).find(|values| !values.is_empty()).unwrap_or_default()
    };
    let ips = values(parameter).into_iter().filter_map(|text| text.trim().parse().ok());
    (ips.collect(), values("nic").first().copied())
}

/// Replicas get consecutive IPv4 addresses.
fn of_bundle(bundle: Node<'_>) -> Vec<IpAddr> {
    const REPLICAS_MAX: u32 = 1024;
    let first = bundle.child("network").and_then(|network| network.attr("ip-range-start"));
    let Some(Ok(IpAddr::V4(first))) = first.map(str::parse) else { return Vec::new() };
    let number = |name| bundle.children().find_map(|runtime| runtime.attr(name)?.parse().ok());
    let replicas: u32 = number("replicas").or(number("promoted-max")).unwrap_or(1);
    let all = (0..replicas.min(REPLICAS_MAX)).filter_map(|n| u32::from(first).checked_add(n));
    all.map(|ip| IpAddr::V4(ip.into())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cib(resources: &[&str]) -> Doc {
        let resources = resources.concat();
        let xml =
            format!("<cib><configuration><resources>{resources}</resources></configuration></cib>");
        Doc::parse(&xml).unwrap()
    }

    fn vip(id: &str, ip: &str) -> String {
        format!(
            "<primitive id='{id}' class='ocf' provider='systole' type='vip'><instance_attributes \
             id='{id}-p'><nvpair id='{id}-ip' name='ip' value='{ip}'/></instance_attributes></primitive>"
        )
    }

    fn found(before: &[&str], after: &[&str]) -> Vec<String> {
        let nodes =
            |ip: IpAddr, _: Option<&str>| (ip.to_string() == "10.0.0.2").then(|| "own".into());
        of_new_claims(&cib(before), &cib(after), &nodes).iter().map(Finding::to_string).collect()
    }

    #[test]
    fn a_nodes_address_is_refused_for_every_address_agent() {
        let native = vip("oops", "10.0.0.2");
        let stock = native.replace("systole", "heartbeat").replace("'vip'", "'IPaddr2'");
        assert_eq!(found(&[], &[&native]), ["resource oops: own"]);
        assert_eq!(found(&[], &[&stock]), ["resource oops: own"]);
        assert_eq!(found(&[], &[&native.replace("'vip'", "'dummy'")]), [""; 0]);
        assert_eq!(found(&[&native], &[&native]), [""; 0], "it does not block other changes");
    }

    #[test]
    fn a_second_resource_with_an_address_is_refused() {
        let (first, four) = (vip("first", "fd00::1"), vip("first", "10.0.0.11"));
        let template = vip("t", "fd00::1").replace("primitive", "template");
        let by_reference = "<primitive id='new' class='ocf' provider='systole' type='vip'>\
                            <instance_attributes id-ref='first-p'/></primitive>";
        let bundle =
            "<bundle id='new'><podman replicas='2'/><network ip-range-start='10.0.0.10'/></bundle>";
        for (old, new) in [
            (&first, vip("new", " FD00:0::1")),
            (&first, format!("<group id='g'>{}</group>", vip("new", "fd00::1"))),
            (&first, format!("{template}<primitive id='new' template='t'/>")),
            (&first, by_reference.to_owned()),
            (&four, bundle.to_owned()),
        ] {
            let found = found(&[old], &[&new, old]);
            assert!(found.len() == 1 && found[0].starts_with("resource new: "), "{new}: {found:?}");
            assert!(found[0].contains("already the address of resource first"), "{found:?}");
        }
        assert_eq!(found(&[&first], &[&vip("renamed", "fd00::1")]), [""; 0]);
        assert_eq!(found(&[&first], &[&first, &vip("new", "fd00::2")]), [""; 0]);
    }
}

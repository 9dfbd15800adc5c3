//! Completes the creation of a resource with what [`known_agents`] says about its agent.

use cib_model::known_agents::{self, AgentKind};
use cib_store::Operation;
use cib_xml::{Doc, Node};

use super::{Place, find, template_of};
use crate::shared::edit::{self, pairs_of};
use crate::writing::{preview, safe_values};

/// Extends `creation`, which adds the primitive `new` at `place`.
pub(super) fn complete(
    cib: &Doc,
    new: &Doc,
    place: Place<'_>,
    creation: Operation,
) -> anyhow::Result<Operation> {
    let agent = known_agents::of_element(template_of(cib, new.root()).unwrap_or(new.root()));
    if !agent.dangers.iter().any(|danger| danger.safe_value().is_some()) {
        return Ok(creation);
    }
    // The write itself reports why the creation is invalid.
    let Ok(mut after) = preview::after(cib, &creation) else { return Ok(creation) };

    safe_values::add(cib, &mut after)?;
    if let Place::Group(group) = place
        && agent.kind == AgentKind::Export
    {
        put_addresses_last(&mut after, group)?;
    }
    Ok(edit::difference(cib, &after))
}

/// Clients must not reach a server that lacks an export. An address that another member names, such as the portal
/// of a target, is needed earlier. It stays, as does one behind which a `portblock` keeps the clients away.
fn put_addresses_last(cib: &mut Doc, group: &str) -> anyhow::Result<()> {
    let group = find(cib, group)?;
    let members = Vec::from_iter(group.children_named("primitive"));
    if members.iter().any(|member| known_agents::of_element(*member).kind == AgentKind::PortBlock) {
        return Ok(());
    }

    let mut moved = Vec::new();
    for (at, member) in members.iter().enumerate() {
        let Some(address) = address_of(*member) else { continue };
        if !members[at + 1..].iter().any(|later| names(*later, &address)) {
            moved.push(member.id());
        }
    }

    let group = group.id();
    for member in moved {
        cib.detach(member);
        cib.attach(group, member, None);
    }
    Ok(())
}

fn address_of(member: Node<'_>) -> Option<String> {
    let parameter = known_agents::of_element(member).address_parameter()?;
    let mut parameters = pairs_of(member, "instance_attributes").into_iter();
    parameters.find(|(name, _)| name == parameter).map(|(_, value)| value)
}

/// Whether a parameter of `member` has the address, perhaps with a port.
fn names(member: Node<'_>, address: &str) -> bool {
    let is_it = |word: &str| {
        let rest = word.trim_start_matches('[').strip_prefix(address);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with([':', ']']))
    };
    let parameters = pairs_of(member, "instance_attributes");
    parameters.iter().any(|(_, value)| value.split([' ', ',']).any(is_it))
}

#[cfg(test)]
mod tests {
    use super::super::create;
    use super::*;

    /// Creates these resources in the group `g`, one by one.
    fn group_of(resources: &[&str]) -> Doc {
        let mut cib = cib_store::empty_cib();
        for resource in resources {
            let words = Vec::from_iter(resource.split(' ').map(str::to_owned));
            let place = Place::Group("g");
            let new = place.primitive(&words[0], &words[1], &words[2..], false).unwrap();
            cib = preview::after(&cib, &create(&cib, &new, place).unwrap()).unwrap();
        }
        cib
    }

    fn members(cib: &Doc) -> Vec<&str> {
        let members = find(cib, "g").unwrap().children_named("primitive");
        members.filter_map(|member| member.attr("id")).collect()
    }

    fn parameters(cib: &Doc, id: &str) -> Vec<String> {
        let pairs = pairs_of(find(cib, id).unwrap(), "instance_attributes");
        pairs.iter().map(|(name, value)| format!("{name}={value}")).collect()
    }

    #[test]
    fn a_new_resource_gets_the_safe_values_that_its_user_has_not_chosen() {
        let cib = group_of(&[
            "plain ocf:heartbeat:exportfs",
            "chosen ocf:heartbeat:exportfs unlock_on_stop=1",
            "tgt ocf:heartbeat:iSCSILogicalUnit implementation=tgt",
            "lio ocf:heartbeat:iSCSILogicalUnit implementation=lio-t",
        ]);
        assert_eq!(parameters(&cib, "plain"), ["unlock_on_stop=0"]);
        assert_eq!(parameters(&cib, "chosen"), ["unlock_on_stop=1"]);
        assert_eq!(parameters(&cib, "tgt"), ["implementation=tgt", "tgt_bsoflags=direct"]);
        assert_eq!(parameters(&cib, "lio"), ["implementation=lio-t"]);
    }

    #[test]
    fn a_file_without_the_safe_value_neither_removes_it_nor_restarts_an_older_resource() {
        let safe = group_of(&["share ocf:heartbeat:exportfs fsid=1"]);
        let mut file = safe.clone();
        let mut all = safe.root().descendants();
        file.detach(all.find(|pair| pair.attr("name") == Some("unlock_on_stop")).unwrap().id());
        let older = file.clone();

        assert_eq!(safe_values::add(&older, &mut file).unwrap(), [""; 0]);
        assert_eq!(safe_values::add(&safe, &mut file).unwrap().len(), 1);
        assert_eq!(preview::differences(&safe, &file), [""; 0]);
    }

    #[test]
    fn an_address_stays_behind_the_exports_unless_a_member_needs_it() {
        let address = "ip ocf:systole:vip ip=192.0.2.1";
        let cib = group_of(&[address, "files ocf:systole:dummy", "share ocf:heartbeat:exportfs"]);
        assert_eq!(members(&cib), ["files", "share", "ip"]);

        let target = "target ocf:heartbeat:iSCSITarget portals=192.0.2.1:3260";
        let cib = group_of(&[address, target, "lun ocf:heartbeat:iSCSILogicalUnit"]);
        assert_eq!(members(&cib), ["ip", "target", "lun"]);
    }
}

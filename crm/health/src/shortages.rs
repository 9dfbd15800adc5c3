//! What the hosts report that they are short of: see [`crm_readiness::shortage`].

use crm_readiness::shortage::Spell;
use crm_scheduler::overview::NodeView;

pub(crate) fn spells(node: &NodeView) -> impl Iterator<Item = Spell> {
    node.attrs.iter().filter_map(|(name, value)| Spell::decode(name, value))
}

/// Why no service may work on a node at present.
pub(crate) fn doubt(node: &NodeView) -> Option<String> {
    let present =
        spells(node).find(|spell| spell.until_s.is_none() && spell.shortage.prevents_service())?;
    Some(format!("the node {}", present.shortage.predicate(false)))
}

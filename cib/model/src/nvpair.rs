//! Blocks of name/value pairs, with scores, rules and references.

use cib_xml::Node;
use rustc_hash::FxHashSet;

use crate::attrs::{Attrs, Str};
use crate::reader::Reader;
use crate::rule::{NextChange, Rule, RuleInput};
use crate::score::parse_score;

/// Number of pairs above which a hash set of names pays off.
const MANY: usize = 64;

/// One `<nvpair>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Nvpair {
    pub name: Str,
    /// `#default` resets an earlier setting.
    pub value: Str,
}

/// One `<meta_attributes>`, `<instance_attributes>`, `<utilization>` or `<cluster_property_set>`.
#[derive(Clone, Debug, PartialEq)]
pub struct Block {
    pub id: Str,
    /// Blocks with a higher score take precedence.
    pub score: i32,
    /// The condition under which the block applies.
    pub rule: Option<Rule>,
    /// The pairs, in document order.
    pub pairs: Vec<Nvpair>,
}

/// The blocks of one kind under one element, in order of precedence: the first setting of a name wins.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Blocks(pub Vec<Block>);

impl Blocks {
    /// Reads the `kind` children of `parent`. The block with id `first` sorts first. At equal score, the
    /// later block in the document sorts first.
    pub(crate) fn read(reader: &Reader<'_>, parent: Node<'_>, kind: &str, first: &str) -> Blocks {
        let mut blocks: Vec<Block> = parent
            .children_named(kind)
            .filter_map(|n| reader.resolve(n))
            .map(|n| read_block(reader, n))
            .collect();
        blocks.reverse();
        blocks.sort_by_key(|b| (first.is_empty() || &*b.id != first, -i64::from(b.score)));
        Blocks(blocks)
    }

    /// Adds the applicable pairs to `into` without overwriting existing names.
    pub fn unpack(&self, input: &RuleInput<'_>, into: &mut Attrs, next: &mut NextChange) {
        // A linear search per pair would be slow with thousands of pairs.
        let many = self.0.iter().map(|block| block.pairs.len()).sum::<usize>() > MANY;
        let mut names: FxHashSet<Str> = FxHashSet::default();
        if many {
            names.extend(into.iter().map(|(name, _)| name.clone()));
        }
        for block in &self.0 {
            if block.rule.as_ref().is_some_and(|r| !r.evaluate(input, next)) {
                continue;
            }
            for pair in &block.pairs {
                if pair.value.eq_ignore_ascii_case("#default") {
                    if !many || names.remove(&pair.name) {
                        into.remove(&pair.name);
                    }
                } else if !many {
                    into.set_default(&pair.name, &pair.value);
                } else if names.insert(pair.name.clone()) {
                    into.push(pair.name.clone(), pair.value.clone());
                }
            }
        }
    }

    /// Whether any block has a rule.
    pub fn have_rules(&self) -> bool {
        self.0.iter().any(|block| block.rule.is_some())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A set of blocks that holds just these pairs, unconditionally.
    pub fn of(pairs: &[(&str, &str)]) -> Blocks {
        let pairs =
            pairs.iter().map(|(n, v)| Nvpair { name: (*n).into(), value: (*v).into() }).collect();
        Blocks(vec![Block { id: "".into(), score: 0, rule: None, pairs }])
    }
}

fn read_block(reader: &Reader<'_>, node: Node<'_>) -> Block {
    // Very old configurations have the pairs one level down.
    let holder = node.child("attributes").unwrap_or(node);
    let pairs = holder.children_named("nvpair").filter_map(|n| read_pair(reader, n)).collect();
    Block {
        id: node.attr("id").unwrap_or("").into(),
        score: node.attr("score").and_then(parse_score).unwrap_or(0),
        rule: node.child("rule").map(|r| Rule::read(reader, r)),
        pairs,
    }
}

fn read_pair(reader: &Reader<'_>, node: Node<'_>) -> Option<Nvpair> {
    let target = reader.resolve(node)?;
    // A reference may give the pair another name.
    let name = node.attr("name").or(target.attr("name"))?;
    Some(Nvpair { name: reader.common(name), value: target.attr("value")?.into() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bulk_unpack_matches_sequential_unpack() {
        for seed in 0..200 {
            let number = |n: usize| (n * 7919 + seed * 104_729) % 1009;
            let pair = |n: usize| {
                let value = if number(n) % 5 == 0 { "#Default".to_owned() } else { n.to_string() };
                (format!("n{}", number(n) % 60), value)
            };
            let pairs: Vec<(String, String)> = (0..2 * MANY).map(pair).collect();
            let pairs: Vec<(&str, &str)> = pairs.iter().map(|(n, v)| (&**n, &**v)).collect();
            let input = RuleInput::default();
            let mut together = Attrs::new();
            together.set("n1", "earlier");
            let mut one_by_one = together.clone();
            Blocks::of(&pairs).unpack(&input, &mut together, &mut None);
            for pair in &pairs {
                Blocks::of(&[*pair]).unpack(&input, &mut one_by_one, &mut None);
            }
            assert_eq!(together, one_by_one, "{pairs:?}");
        }
    }
}

//! Moves nodes from the node list to the section `abandoned`, and fits the quorum settings to the remaining nodes.

use anyhow::Context;
use membership_conf::{Abandoned, Config, Node, TieBreaker};

use super::{DEVICE, DeviceOption, has_no_witness, section, set, settle, within};

/// What becomes of the witness, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Witness {
    Kept,
    Removed,
}

/// Abandons nodes, each with the name that it has in the cluster. `key` is the cluster's, unless encryption is off.
///
/// # Errors
/// If the result would be invalid.
pub fn with_abandoned(
    text: &str,
    config: &Config,
    key: Option<&[u8]>,
    nodes: &[(&Node, &str)],
    witness: Witness,
) -> anyhow::Result<String> {
    let is_gone = |node: &&Node| nodes.iter().any(|(gone, _)| gone.id == node.id);
    let (gone, left): (Vec<&Node>, Vec<&Node>) = config.nodes.iter().partition(is_gone);
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();

    // In reverse, because each removal shifts the following lines.
    for node in gone.iter().rev() {
        let block = section(&borrowed(&lines), node.line - 1, "node");
        lines.drain(block.context("cannot find the end of the node section")?);
    }
    if witness == Witness::Removed
        && let Some(device) = within(&borrowed(&lines), DEVICE)
    {
        lines.drain(device);
    }
    fit_quorum(&mut lines, config, &left)?;

    if within(&borrowed(&lines), "abandoned").is_none() {
        lines.extend(["", "abandoned {", "}"].map(str::to_owned));
    }
    let list =
        within(&borrowed(&lines), "abandoned").context("the section 'abandoned' has no end")?;
    let records = nodes.iter().map(|(node, name)| Abandoned {
        id: node.id,
        name: (*name).to_owned(),
        notice_key: membership_totem::notice_key(&config.totem.cluster_name, key, node.id),
    });
    lines.splice(list.end - 1..list.end - 1, records.map(|record| record.to_string()));

    let has_arbiter = witness == Witness::Kept && !has_no_witness(config);
    settle(&lines.join("\n"), !has_arbiter && suits_two_node(config, &left))
}

fn borrowed(lines: &[String]) -> Vec<&str> {
    lines.iter().map(String::as_str).collect()
}

fn suits_two_node(config: &Config, left: &[&Node]) -> bool {
    let quorum = &config.quorum;
    quorum.enabled
        && quorum.auto_tie_breaker.is_none()
        && left.len() == 2
        && left.iter().all(|node| node.votes == 1 && !node.votes_only)
}

/// Resets the settings that count or name nodes that are gone.
fn fit_quorum(lines: &mut Vec<String>, config: &Config, left: &[&Node]) -> anyhow::Result<()> {
    let quorum = &config.quorum;
    let is_left = |id| left.iter().any(|node| node.id == id);
    let votes: u64 = left.iter().map(|node| u64::from(node.votes)).sum();

    let mut outdated = Vec::new();
    if quorum.expected_votes.is_some_and(|expected| u64::from(expected) > votes) {
        outdated.push(("quorum", "expected_votes"));
    }
    if let Some(TieBreaker::List(ids)) = &quorum.auto_tie_breaker
        && !ids.iter().all(|id| is_left(*id))
    {
        outdated.push(("quorum", "auto_tie_breaker_node"));
    }
    if let Some(device) = &quorum.device
        && within(&borrowed(lines), DEVICE).is_some()
    {
        // With `lms`, the votes depend on the number of nodes.
        if device.votes > 1 {
            outdated.push((DEVICE, "votes"));
        }
        if device.tie_breaker_node().is_some_and(|id| !is_left(id)) {
            outdated.push(("quorum.device.net", "tie_breaker"));
        }
    }

    for (section, name) in outdated {
        set(lines, &DeviceOption::new(section, name, ""))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use membership_conf::parse;

    use super::*;
    use crate::conf::{NewNode, new_file, with_device, with_node};

    fn node(name: &str) -> NewNode {
        name.parse().unwrap()
    }

    fn file(names: &[&str]) -> String {
        new_file("shop", &Vec::from_iter(names.iter().map(|name| node(name)))).unwrap()
    }

    fn abandon(text: &str, names: &[&str], witness: Witness) -> (String, Config) {
        let config = parse(text).unwrap();
        let find = |name| config.nodes.iter().find(|node| node.name.as_deref() == Some(name));
        let nodes = Vec::from_iter(names.iter().map(|name| (find(name).unwrap(), *name)));

        let text = with_abandoned(text, &config, Some(&[7; 128]), &nodes, witness).unwrap();
        let config = parse(&text).unwrap();
        assert_eq!(config.warnings, []);
        (text, config)
    }

    #[test]
    fn a_replacement_gets_the_name_of_an_abandoned_node_but_not_its_id() {
        let (text, alone) = abandon(&file(&["a", "b", "c"]), &["b", "c"], Witness::Kept);
        assert_eq!((alone.expected_votes(), alone.quorum.two_node), (1, false));

        let text = with_node(&text, &alone, &node("c")).unwrap();
        assert_eq!(parse(&text).unwrap().nodes[1].id.0, 4);

        let (_, again) = abandon(&text, &["c"], Witness::Kept);
        let records = again.abandoned.iter().map(|node| (node.id.0, &*node.name));
        assert_eq!(Vec::from_iter(records), [(2, "b"), (3, "c"), (4, "c")]);
        assert_ne!(again.abandoned[1].notice_key, again.abandoned[2].notice_key);
    }

    #[test]
    fn a_running_cluster_refuses_its_file_from_before() {
        let before = file(&["a", "b", "c"]);
        let (_, running) = abandon(&before, &["c"], Witness::Kept);

        let me = running.nodes[0].id;
        let refusals =
            membership_conf::changes(&running, &parse(&before).unwrap(), me).unwrap_err();
        assert_eq!(refusals[0].name, "nodeid 3");
    }

    #[test]
    fn settings_that_count_or_name_abandoned_nodes_are_reset() {
        let options = "expected_votes: 4\nauto_tie_breaker: 1\nauto_tie_breaker_node: 4\nprovider:";
        let text = file(&["a", "b", "c", "d"]).replace("provider:", options);

        let (_, pair) = abandon(&text, &["c", "d"], Witness::Kept);
        assert_eq!(pair.expected_votes(), 2);
        assert_eq!(pair.quorum.auto_tie_breaker, Some(TieBreaker::Lowest));
    }

    #[test]
    fn two_nodes_have_a_witness_or_two_node() {
        let text = with_device(
            &file(&["a", "b", "c", "d"]),
            &[
                DeviceOption::new(DEVICE, "model", "net"),
                DeviceOption::new(DEVICE, "votes", "3"),
                DeviceOption::new("quorum.device.net", "host", "witness"),
                DeviceOption::new("quorum.device.net", "algorithm", "lms"),
                DeviceOption::new("quorum.device.net", "tie_breaker", "4"),
            ],
        );

        for (witness, expected) in [(Witness::Kept, (3, false)), (Witness::Removed, (2, true))] {
            let (_, pair) = abandon(text.as_ref().unwrap(), &["c", "d"], witness);
            assert_eq!((pair.expected_votes(), pair.quorum.two_node), expected);
        }
    }
}

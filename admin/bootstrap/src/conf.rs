//! Creates `corosync.conf`, and adds or removes nodes. The rest of the file is preserved verbatim.

mod abandon;

use std::fmt::Write;
use std::ops::Range;

use admin_base::exit;
use admin_ops::shared::edit::refusal;
use anyhow::{Context, bail, ensure};
use membership_conf::{Config, Node, parse_named};

pub use self::abandon::{Witness, with_abandoned};
use crate::host;

/// A new node, as `NAME=ADDRESS[,ADDRESS…]`; the address defaults to the name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewNode {
    pub name: String,
    addresses: Vec<String>,
    /// Whether this is a vote-only node.
    pub votes_only: bool,
}

impl std::str::FromStr for NewNode {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<NewNode> {
        let (name, addresses) = text.split_once('=').unwrap_or((text, text));
        let plain = |c: char| c.is_ascii_alphanumeric() || "-_.:%".contains(c);
        let addresses: Vec<String> = addresses.split(',').map(str::to_owned).collect();
        let good = |word: &str| !word.is_empty() && word.chars().all(plain);
        ensure!(
            good(name) && addresses.iter().all(|address| good(address)),
            "'{text}' is not of the form NAME=ADDRESS[,ADDRESS…], with an address for each link"
        );
        // ssh and scp would parse it as an option.
        let is_option = name.starts_with('-') || addresses.iter().any(|a| a.starts_with('-'));
        ensure!(!is_option, "'{text}': a name or an address cannot begin with '-'");
        Ok(NewNode { name: name.to_owned(), addresses, votes_only: false })
    }
}

impl NewNode {
    /// Whether `known` is the same node.
    pub fn is(&self, known: &Node) -> bool {
        known.name.as_deref() == Some(&self.name)
            && known.addresses.values().eq(&self.addresses)
            && (known.votes_only || !self.votes_only)
    }
}

fn block(node: &NewNode, id: u32) -> String {
    let mut text = format!("    node {{\n        nodeid: {id}\n        name: {}\n", node.name);
    for (link, address) in node.addresses.iter().enumerate() {
        _ = writeln!(text, "        ring{link}_addr: {address}");
    }
    if node.votes_only {
        text.push_str("        votes_only: yes\n");
    }
    text.push_str("    }\n");
    text
}

/// Generates the file for a new cluster.
///
/// # Errors
/// If the parser rejects the result.
pub fn new_file(cluster: &str, nodes: &[NewNode]) -> anyhow::Result<String> {
    check_value("the cluster name", cluster)?;
    let blocks: String = (1..).zip(nodes).map(|(id, node)| block(node, id)).collect();
    let two_node = if nodes.len() == 2 { TWO_NODE } else { "" };
    let text = format!(
        "totem {{\n    version: 2\n    cluster_name: {cluster}\n    transport: knet\n    \
         crypto_cipher: aes256\n    crypto_hash: sha256\n}}\n\nnodelist {{\n{blocks}}}\n\n\
         quorum {{\n    provider: corosync_votequorum\n{two_node}}}\n\n\
         logging {{\n    to_syslog: yes\n    timestamp: on\n}}\n"
    );
    check(&text)?;
    Ok(text)
}

/// Rejects text that would not parse back as one value: the format has no quoting.
fn check_value(what: &str, value: &str) -> anyhow::Result<()> {
    let is_special = |c: &char| c.is_control() || matches!(c, '{' | '}' | '\u{2028}' | '\u{2029}');
    let problem = match value.chars().find(is_special) {
        Some('{' | '}') => "contain '{' or '}'".to_owned(),
        Some(c) => {
            format!("contain a line break or another control character (U+{:04X})", u32::from(c))
        }
        None if value != value.trim() => "begin or end with a space".to_owned(),
        None => return Ok(()),
    };
    Err(refusal(exit::USAGE, format!("{what} cannot {problem}")))
}

const TWO_NODE: &str = "    two_node: 1\n";

fn check(text: &str) -> anyhow::Result<Config> {
    parse_named("the new corosync.conf", text).context("the result would not be valid")
}

/// Adds a node to `text`, with the next free id.
///
/// # Errors
/// If the node already exists, or the result would be invalid.
pub fn with_node(text: &str, config: &Config, node: &NewNode) -> anyhow::Result<String> {
    if config.nodes.iter().any(|known| known.name.as_deref() == Some(&node.name)) {
        bail!("node {} already exists", node.name);
    }
    let links = config.nodes.iter().map(|known| known.addresses.len()).max().unwrap_or(1);
    ensure!(
        node.addresses.len() == links,
        "{} has {} addresses but the other nodes have {links}; specify one for each link",
        node.name,
        node.addresses.len()
    );
    // The members tell a node with an abandoned id to stop.
    let abandoned = config.abandoned.iter().map(|former| former.id.0);
    let id = config.nodes.iter().map(|known| known.id.0).chain(abandoned).max().unwrap_or(0) + 1;
    let lines: Vec<&str> = text.lines().collect();
    let list = section(&lines, 0, "nodelist").context("the file has no nodelist")?;
    let before = lines[..list.end - 1].join("\n");
    let after = lines[list.end - 1..].join("\n");
    let text = format!("{before}\n{}{after}\n", block(node, id));
    let has_tie_breaker = config.quorum.auto_tie_breaker.is_some();
    settle(&text, has_no_witness(config) && !has_tie_breaker && config.nodes.len() == 1)
}

/// Removes a node from `text`.
///
/// # Errors
/// If there is no such node, or the result would be invalid.
pub fn without_node(text: &str, config: &Config, name: &str) -> anyhow::Result<String> {
    let is_it = |node: &&Node| {
        node.name.as_deref() == Some(name) || node.addresses.values().any(|a| a == name)
    };
    let node = config.nodes.iter().find(is_it);
    let node = node.with_context(|| format!("the file has no node {name}"))?;
    let lines: Vec<&str> = text.lines().collect();
    let block = section(&lines, node.line - 1, "node")
        .context("cannot find the end of the node section")?;
    let kept: Vec<&str> = [&lines[..block.start], &lines[block.end..]].concat();
    settle(&kept.join("\n"), has_no_witness(config) && config.nodes.len() == 3)
}

/// Maximum number of links per node.
const LINKS: u8 = 8;

/// Adds a link to `text`, with each node's address on it.
///
/// # Errors
/// If a node has no address, or the result would be invalid.
pub fn with_link(text: &str, config: &Config, addresses: &[NewNode]) -> anyhow::Result<String> {
    let is_free = |link: &u8| config.nodes.iter().all(|node| !node.addresses.contains_key(link));
    let link = (0..LINKS).find(is_free);
    let link =
        link.with_context(|| format!("there are already {LINKS} links, which is the maximum"))?;
    let is_known = |new: &&NewNode| config.nodes.iter().any(|node| host::name(node) == new.name);
    if let Some(new) = addresses.iter().find(|new| !is_known(new)) {
        bail!("there is no node {}", new.name);
    }
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    // Iterate in reverse, because each insertion shifts the following lines.
    for node in config.nodes.iter().rev() {
        let name = host::name(node);
        let new = addresses.iter().find(|new| new.name == name);
        let Some([address]) = new.map(|new| new.addresses.as_slice()) else {
            bail!("node {name} needs one address on the new link: {name}=ADDRESS");
        };
        let known: Vec<&str> = lines.iter().map(String::as_str).collect();
        let block = section(&known, node.line - 1, "node");
        let end = block.context("cannot find the end of the node section")?.end - 1;
        lines.insert(end, format!("        ring{link}_addr: {address}"));
    }
    checked(lines.join("\n"))
}

/// Removes a link and its options from `text`.
///
/// # Errors
/// If the link does not exist or is the only one.
pub fn without_link(text: &str, config: &Config, link: u8) -> anyhow::Result<String> {
    let exists = config.nodes.iter().any(|node| node.addresses.contains_key(&link));
    ensure!(exists, "there is no link {link}");
    let says = |line: &str, key: &str, value: Option<&str>| {
        let pair = line.split_once(':').map(|(key, value)| (key.trim(), value.trim()));
        pair.is_some_and(|pair| pair.0 == key && value.is_none_or(|value| value == pair.1))
    };
    let (address, number) = (format!("ring{link}_addr"), link.to_string());
    let mut lines: Vec<&str> = text.lines().filter(|line| !says(line, &address, None)).collect();
    let mut from = 0;
    while let Some(options) = section(&lines, from, "interface") {
        let is_own = |line: &&str| says(line, "linknumber", Some(&number));
        if lines[options.clone()].iter().any(is_own) {
            lines.drain(options);
        } else {
            from = options.end;
        }
    }
    checked(lines.join("\n"))
}

/// Validates the text and returns it.
fn checked(lines: String) -> anyhow::Result<String> {
    let text = lines + "\n";
    check(&text)?;
    Ok(text)
}

/// Path of the quorum device section in the key table.
pub const DEVICE: &str = "quorum.device";
/// Path of the heuristics subsection.
pub const HEURISTICS: &str = "quorum.device.heuristics";

/// A quorum device option; an empty value removes it.
#[derive(Debug)]
pub struct DeviceOption {
    pub section: &'static str,
    pub name: String,
    pub value: String,
}

impl DeviceOption {
    pub fn new(section: &'static str, name: &str, value: &str) -> DeviceOption {
        DeviceOption { section, name: name.to_owned(), value: value.to_owned() }
    }
}

/// Sets quorum device options in `text`, adding the device if necessary.
///
/// # Errors
/// If the result would be invalid.
pub fn with_device(text: &str, options: &[DeviceOption]) -> anyhow::Result<String> {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    options.iter().try_for_each(|option| set(&mut lines, option))?;
    let text = settle(&lines.join("\n"), false)?;
    ensure!(
        check(&text)?.quorum.device.is_some(),
        "the file has no section 'quorum' with a provider"
    );
    Ok(text)
}

/// Removes the quorum device from `text`.
///
/// # Errors
/// If there is no device, or the result would be invalid.
pub fn without_device(text: &str, config: &Config) -> anyhow::Result<String> {
    let lines: Vec<&str> = text.lines().collect();
    let device = within(&lines, DEVICE).context("the file has no section 'device' in 'quorum'")?;
    let kept = [&lines[..device.start], &lines[device.end..]].concat();
    let text = settle(&kept.join("\n"), config.quorum.enabled && config.nodes.len() == 2)?;
    ensure!(
        check(&text)?.quorum.device.is_none(),
        "the file has several 'device' sections: edit it manually"
    );
    Ok(text)
}

/// Line range of a nested section, given its dotted path.
fn within(lines: &[&str], path: &str) -> Option<Range<usize>> {
    path.split('.').try_fold(0..lines.len(), |around, name| {
        let found = section(&lines[around.clone()], 0, name)?;
        Some(around.start + found.start..around.start + found.end)
    })
}

/// Updates an option in place, or inserts it at the top of its section, creating the section if necessary.
fn set(lines: &mut Vec<String>, option: &DeviceOption) -> anyhow::Result<()> {
    let DeviceOption { section: path, name, value } = option;
    let is_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-');
    ensure!(
        name.chars().all(is_name),
        "{name:?} is not a valid name: use letters, digits, '_' and '-'"
    );
    check_value(&format!("the value of '{name}'"), value.trim())?;
    let value = value.trim();
    let known: Vec<&str> = lines.iter().map(String::as_str).collect();
    let Some(section) = within(&known, path) else {
        let (around, own) = path.rsplit_once('.').context("the file has no section 'quorum'")?;
        let end = match within(&known, around) {
            Some(around) => around.end - 1,
            None => bail!("the file has no section '{around}'"),
        };
        let indent = "    ".repeat(path.matches('.').count());
        lines.splice(end..end, [format!("{indent}{own} {{"), format!("{indent}}}")]);
        return set(lines, option);
    };
    // Find the section's own lines and its first subsection.
    let (mut depth, mut own, mut inner) = (0, Vec::new(), None);
    for at in section.clone() {
        match lines[at].trim() {
            line if line.starts_with('#') => {}
            line if line.ends_with('{') => {
                depth += 1;
                if depth == 2 {
                    inner.get_or_insert(at);
                }
            }
            "}" => depth -= 1,
            line if depth == 1 && line.split_once(':').is_some_and(|l| l.0.trim() == name) => {
                own.push(at);
            }
            _ => {}
        }
    }
    let at = own.first().copied().or(inner).unwrap_or(section.end - 1);
    own.iter().rev().for_each(|at| drop(lines.remove(*at)));
    if !value.is_empty() {
        let indent = "    ".repeat(path.matches('.').count() + 1);
        lines.insert(at, format!("{indent}{name}: {value}"));
    }
    Ok(())
}

/// Whether quorum is decided without a witness.
fn has_no_witness(config: &Config) -> bool {
    config.quorum.enabled && config.quorum.device.is_none()
}

/// Sets or removes `two_node`, and checks the result.
fn settle(text: &str, two_node: bool) -> anyhow::Result<String> {
    let lines: Vec<&str> = text.lines().collect();
    let quorum = section(&lines, 0, "quorum").unwrap_or(0..0);
    let says = |line: &&str| line.trim_start().starts_with("two_node:");
    let mut own: Vec<&str> = lines[quorum.clone()].iter().copied().filter(|l| !says(l)).collect();
    if two_node && !own.is_empty() {
        own.insert(own.len() - 1, TWO_NODE.trim_end());
    }
    let all = [&lines[..quorum.start], &own, &lines[quorum.end..]].concat();
    checked(all.join("\n"))
}

/// Line range of the first section `name` at or after `from`, including its opening and closing lines.
fn section(lines: &[&str], from: usize, name: &str) -> Option<Range<usize>> {
    let opens = |line: &str| line.trim().strip_suffix('{').is_some_and(|head| head.trim() == name);
    let start = (from..lines.len()).find(|at| opens(lines[*at]))?;
    let mut depth = 0;
    for (at, line) in lines.iter().enumerate().skip(start) {
        match line.trim() {
            line if line.starts_with('#') => {}
            line if line.ends_with('{') => depth += 1,
            "}" => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some(start..at + 1);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(words: &[&str]) -> Vec<NewNode> {
        words.iter().map(|word| word.parse().unwrap()).collect()
    }

    fn names(text: &str) -> Vec<String> {
        let nodes = parse_named("test", text).unwrap().nodes;
        nodes.into_iter().map(|node| format!("{}={}", node.id, node.name.unwrap())).collect()
    }

    #[test]
    fn new_file_parses_back() {
        let text = new_file("demo", &nodes(&["a=10.0.0.1,10.1.0.1", "b=10.0.0.2,10.1.0.2"]));
        let config = parse_named("test", &text.unwrap()).unwrap();
        assert_eq!(config.totem.cluster_name, "demo");
        assert!(config.totem.encrypted && config.quorum.two_node, "{config:?}");
        assert_eq!(config.nodes[1].addresses[&1], "10.1.0.2");
        assert!(new_file("demo", &nodes(&["a=10.0.0.1", "a=10.0.0.2"])).is_err());
        for bad in ["", "=1.2.3.4", "a=", "a=1.2.3.4,", "a b=1", "a=1\n}"] {
            assert!(bad.parse::<NewNode>().is_err(), "{bad}");
        }
    }

    #[test]
    fn node_changes_preserve_rest_of_file() {
        let two = new_file("demo", &nodes(&["a=10.0.0.1", "b=10.0.0.2"])).unwrap();
        let two = format!("# ours\n{two}");
        let config = |text: &str| parse_named("test", text).unwrap();
        let add = |text: &str, word: &str| with_node(text, &config(text), &word.parse().unwrap());
        let three = add(&two, "c=10.0.0.3").unwrap();
        assert_eq!(names(&three), ["1=a", "2=b", "3=c"]);
        assert!(three.starts_with("# ours\n") && !config(&three).quorum.two_node, "{three}");
        assert!(add(&three, "c=10.0.0.9").unwrap_err().to_string().contains("already"));
        let arbiter = NewNode { votes_only: true, ..nodes(&["c=10.0.0.3"]).remove(0) };
        let three_votes = config(&with_node(&two, &config(&two), &arbiter).unwrap());
        assert!(arbiter.is(&three_votes.nodes[2]) && !arbiter.is(&config(&three).nodes[2]));
        assert!(add(&three, "d=10.0.0.4,10.1.0.4").unwrap_err().to_string().contains("each link"));
        let remove = |text: &str, name: &str| without_node(text, &config(text), name);
        let less = remove(&three, "b").unwrap();
        assert_eq!(names(&less), ["1=a", "3=c"]);
        assert!(config(&less).quorum.two_node, "{less}");
        assert_eq!(remove(&three, "c").unwrap(), two);
        assert!(remove(&three, "z").unwrap_err().to_string().contains("no node z"));
    }

    #[test]
    fn link_changes_preserve_rest_of_file() {
        let one = new_file("demo", &nodes(&["a=10.0.0.1", "b=10.0.0.2"])).unwrap();
        let config = |text: &str| parse_named("test", text).unwrap();
        let add = |words: &[&str]| with_link(&one, &config(&one), &nodes(words));
        let two = add(&["b=10.1.0.2", "a=10.1.0.1"]).unwrap();
        let on_second = config(&two).nodes.into_iter().map(|node| node.addresses[&1].clone());
        assert_eq!(on_second.collect::<Vec<_>>(), ["10.1.0.1", "10.1.0.2"]);
        let error = |words: &[&str]| add(words).unwrap_err().to_string();
        assert!(error(&["a=10.1.0.1"]).contains("node b needs one address"));
        assert!(error(&["a=10.1.0.1", "c=10.1.0.3"]).contains("no node c"));

        let options =
            "version: 2\n    interface {\n        linknumber: 1\n        mcastport: 6000\n    }";
        let with_options = two.replace("version: 2", options);
        let remove = |text: &str, link| without_link(text, &config(text), link);
        assert_eq!(remove(&with_options, 1).unwrap(), one);
        let second = config(&remove(&with_options, 0).unwrap());
        assert_eq!((second.port(1), second.nodes[0].addresses.len()), (6000, 1));
        assert!(remove(&one, 1).unwrap_err().to_string().contains("no link 1"));
        assert!(remove(&one, 0).is_err(), "the nodes would have no address");
    }

    #[test]
    fn two_nodes_with_a_witness_are_not_configured_as_two_node() {
        let words = ["a=10.0.0.1", "b=10.0.0.2", "c=10.0.0.3"];
        let three = new_file("demo", &nodes(&words)).unwrap();
        let device = "quorum {\ndevice {\nmodel: net\nnet {\nhost: 10.0.0.9\nalgorithm: \
                      ffsplit\n}\n}\n";
        let three = three.replace("quorum {\n", device);
        let config = parse_named("test", &three).unwrap();
        let two = without_node(&three, &config, "c").unwrap();
        let quorum = parse_named("test", &two).unwrap().quorum;
        assert!(quorum.device.is_some() && !quorum.two_node, "{two}");
    }

    #[test]
    fn values_cannot_inject_settings_or_ssh_options() {
        let nodes = ["a=192.0.2.1".parse().unwrap()];
        for name in ["shop\ntoken: 1", "shop\r", "a\x1bb", "a\u{85}b", "shop {", " shop"] {
            assert!(new_file(name, &nodes).is_err(), "{name:?}");
        }
        let file = new_file("Büro 1", &nodes).unwrap();
        for (name, value) in [("exec_a\ntls", "x"), ("exec_a: b", "x"), ("exec_a", "x\ry")] {
            let error = with_device(&file, &[DeviceOption::new(HEURISTICS, name, value)]);
            assert!(error.unwrap_err().to_string().contains("exec_a"), "{name:?}");
        }
        for node in ["-oX", "-oX=192.0.2.1", "a=192.0.2.1,-oX"] {
            assert!(node.parse::<NewNode>().is_err(), "{node}");
        }
    }
}

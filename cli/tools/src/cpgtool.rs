//! `corosync-cpgtool`: the process groups of programs that use `libcpg`.

use admin_base::error::ToolError;
use membership_api::{Address, Library, Node, Request, Response};

use crate::args::{Opt, ParsedArgs, flag, value};
use crate::libraries::Connection;
use crate::output::Out;

pub(crate) const OPTIONS: &[Opt] = &[
    value("delimiter", 'd', "Separate the fields with this character"),
    flag("no-escape", 'e', "Do not escape unprintable characters in group names"),
    flag("names", 'n', "Show only group names"),
];

/// The name of a group, and its members.
type Group = (Vec<u8>, Vec<Address>);

pub(crate) fn run(given: &ParsedArgs, out: &mut Out) -> Result<(), ToolError> {
    read().map(|(groups, nodes)| out.print(&table(given, &groups, &nodes)))
}

fn read() -> Result<(Vec<Group>, Vec<Node>), ToolError> {
    let daemon = Connection::open(Library::Cpg)?;
    match (daemon.ask(&Request::Groups)?, daemon.ask(&Request::State)?) {
        (Response::Groups(groups), Response::State(state)) => Ok((groups, state.nodes)),
        _ => Err(ToolError::unexpected_response()),
    }
}

fn table(given: &ParsedArgs, groups: &[Group], nodes: &[Node]) -> String {
    let delimiter = given.get("delimiter").and_then(|text| text.chars().next());
    let mut text = match delimiter {
        _ if given.has("names") => String::new(),
        Some(d) => format!("GRP_NAME{d}PID{d}NODEID\n"),
        None => format!("Group Name\t{:>10}\t{:>10}\n", "PID", "Node ID"),
    };
    for (name, members) in groups {
        let name = match given.has("no-escape") {
            true => String::from_utf8_lossy(name).into_owned(),
            false => escaped(name),
        };
        if given.has("names") || delimiter.is_none() {
            text += &name;
            text.push(delimiter.unwrap_or('\n'));
        }
        if !given.has("names") {
            text.extend(members.iter().map(|Address { node, pid, .. }| match delimiter {
                Some(d) => format!("{name}{d}{pid}{d}{node}\n"),
                None => format!("\t\t{pid:>10}\t{node:>10} ({})\n", addresses(nodes, *node)),
            }));
        }
    }
    if given.has("names") && delimiter.is_some() {
        text.push('\n');
    }
    text
}

fn escaped(name: &[u8]) -> String {
    let each = name.iter().map(|byte| match *byte {
        b'\\' => "\\\\".to_owned(),
        byte if byte == b' ' || byte.is_ascii_graphic() => char::from(byte).to_string(),
        byte => format!("\\x{byte:02X}"),
    });
    each.collect()
}

fn addresses(nodes: &[Node], id: u32) -> String {
    let links = nodes.iter().filter(|node| node.id == id).flat_map(|node| &node.links);
    links.map(|link| link.to.as_str()).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use membership_api::Link;

    use super::*;

    fn shown(words: &[&str]) -> String {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        let given = crate::args::parse(OPTIONS, &words).unwrap();
        let member = |node, pid| Address { node, pid, reason: 0 };
        let groups =
            [(b"a\\b".to_vec(), vec![member(1, 70)]), (b"dlm\0".to_vec(), vec![member(2, 80)])];
        let link = |to: &str| Link { to: to.to_owned(), ..Link::default() };
        let links = vec![link("10.0.0.1"), link("10.1.0.1")];
        table(&given, &groups, &[Node { id: 1, links, ..Node::default() }])
    }

    #[test]
    fn group_listing_uses_compatible_formats() {
        let lines = [
            "Group Name\t       PID\t   Node ID",
            r"a\\b",
            "\t\t        70\t         1 (10.0.0.1 10.1.0.1)",
            r"dlm\x00",
            "\t\t        80\t         2 ()",
        ];
        assert_eq!(shown(&[]).lines().collect::<Vec<_>>(), lines);
        assert_eq!(shown(&["-e", "-d,"]), "GRP_NAME,PID,NODEID\na\\b,70,1\ndlm\0,80,2\n");
        assert_eq!(shown(&["-e", "-n"]), "a\\b\ndlm\0\n");
        assert_eq!(shown(&["-e", "-n", "-d", ";"]), "a\\b;dlm\0;\n");
    }
}

//! An example in the help of each command that creates something.

use clap::Command;

/// Each command with its arguments. A command may have several.
const EXAMPLES: &[(&str, &str)] = &[
    ("acl group create", "staff operator"),
    ("acl role create", "operator read xpath=/cib"),
    ("acl user create", "ann operator"),
    ("alert create", "mail /usr/local/lib/alerts/mail.sh recipient ops@example.org"),
    ("app deploy", "compose.yaml"),
    ("cluster link add", "alpha=10.0.2.1 beta=10.0.2.2"),
    ("cluster node add", "gamma 10.0.0.3"),
    ("cluster node add-guest", "vm1 vm1-domain"),
    ("cluster node add-remote", "far 10.0.0.9"),
    ("cluster setup", "shop alpha=10.0.0.1 beta=10.0.0.2 --witness 10.0.0.3 --ssh"),
    ("config add", "location home vip node=alpha score=100"),
    ("constraint colocation", "web with vip"),
    ("constraint location", "vip prefers alpha=100"),
    ("constraint order", "vip then web --kind Optional"),
    ("constraint ticket", "north vip"),
    ("database create", "pg postgresql --address 10.0.0.101"),
    ("quorum device add", "model net host=10.0.0.3"),
    ("quorum device setup", "10.0.0.3 --ssh"),
    ("resource bundle create", "web podman image=web:1 replicas=2"),
    ("resource clone", "ping"),
    ("resource create", "vip ocf:systole:vip ip=10.0.0.100"),
    ("resource create", "web systemd:nginx --group site --before vip"),
    ("resource group", "site web vip"),
    ("resource op add", "web monitor interval=30s"),
    ("resource promotable", "db"),
    ("resource template create", "address ocf:systole:vip cidr_netmask=24"),
    ("sbd create", "--device /dev/disk/by-id/wwn-0x6001405a"),
    ("secret set", "fence-alpha password"),
    (
        "stonith create",
        "fence-alpha fence_systole_ipmi ip=10.0.1.1 username=fence pcmk_host_list=alpha",
    ),
    ("stonith level add", "alpha 1 fence-alpha"),
    ("tag create", "shop web db"),
    ("volume create", "data --size 20G"),
];

/// The commands that several kinds of object share have only a general description.
const DESCRIPTIONS: [(&str, &str); 6] = [
    ("acl group create", "Give the members of a group of users these roles"),
    ("acl role create", "Create a role, with its permissions: read, write or deny"),
    ("acl user create", "Give a user these roles"),
    ("alert create", "Create an alert: a program that is called for events, with its recipients"),
    (
        "resource template create",
        "Create a template, from which resources can inherit their settings",
    ),
    ("tag create", "Create a tag: one name for several resources"),
];

pub(crate) fn added(mut command: Command) -> Command {
    for examples in EXAMPLES.chunk_by(|one, next| one.0 == next.0) {
        let lines =
            examples.iter().map(|(verb, arguments)| format!("\n  systole {verb} {arguments}"));
        let text = format!("Example:{}", String::from_iter(lines));
        command = change(command, examples[0].0, &|verb| verb.after_help(text.clone()));
    }
    for (path, about) in DESCRIPTIONS {
        command = change(command, path, &|verb| verb.about(about));
    }
    command
}

fn change(command: Command, path: &str, edit: &dyn Fn(Command) -> Command) -> Command {
    // `mut_subcommand` would move the command to the end of its list.
    let (first, rest) =
        path.split_once(' ').map_or((path, None), |(first, rest)| (first, Some(rest)));
    command.mut_subcommands(|verb| match rest {
        _ if verb.get_name() != first => verb,
        Some(rest) => change(verb, rest, edit),
        None => edit(verb),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_examples_are_valid_commands() {
        for (verb, arguments) in EXAMPLES {
            let line = format!("systole {verb} {arguments}");
            let parsed = crate::command().try_get_matches_from(line.split(' '));
            assert!(parsed.is_ok(), "{line}: {}", parsed.unwrap_err());
        }
    }

    #[test]
    fn each_command_that_creates_something_has_an_example() {
        let mut unvisited = vec![(String::new(), crate::command())];
        while let Some((path, command)) = unvisited.pop() {
            let name = command.get_name();
            let creates = ["create", "add", "deploy"].iter().any(|start| name.starts_with(start));
            // The web server has a program of its own.
            if creates && !command.is_hide_set() && !path.starts_with(" web") {
                assert!(command.get_after_help().is_some(), "{path}");
            }
            unvisited.extend(
                command
                    .get_subcommands()
                    .map(|verb| (format!("{path} {}", verb.get_name()), verb.clone())),
            );
        }
    }
}

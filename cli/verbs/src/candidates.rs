//! Dynamic shell completion for names that depend on the cluster or the local machine.

use admin_base::agents::{all, other};
use admin_ops::configure::object;
use admin_ops::shared::agents::{described, named};
use admin_ops::syntax::entry;
use cib_model::{META, OPTIONS};
use cib_xml::Doc;
use clap::{ArgAction, Command};

/// Completion candidates after `words`, possibly none. Without a CIB, names from the CIB are omitted.
pub(crate) fn after(command: &Command, words: &[String], cib: Option<&Doc>) -> Vec<String> {
    let (mut at, mut path, mut plain) = (command, Vec::new(), Vec::new());
    for word in words.iter().filter(|word| !word.starts_with('-')) {
        match at.find_subcommand(word).filter(|_| plain.is_empty()) {
            Some(below) => {
                at = below;
                path.push(below.get_name());
            }
            None => plain.push(word.as_str()),
        }
    }
    let positionals: Vec<_> = at.get_positionals().collect();
    let repeated = positionals.last().filter(|last| matches!(last.get_action(), ArgAction::Append));
    let argument = positionals.get(plain.len()).or(repeated).map(|arg| arg.get_id().as_str());
    if words.last().is_some_and(|word| word == "--node") {
        return ids(cib, &["node"]);
    }
    match (&path[..], argument.unwrap_or_default()) {
        (_, "node" | "nodes") => ids(cib, &["node"]),
        (["stonith", ..], "agent") => other("stonith"),
        (_, "agent") => all().iter().map(ToString::to_string).collect(),
        (["property", "set"], _) => pairs(OPTIONS.iter().map(|option| option.name)),
        (["resource", "meta"], "pairs") => pairs(META.iter().map(|option| option.name)),
        (["resource" | "stonith", "create"], "words") => parameters(plain.get(1).copied(), &path),
        (["resource" | "stonith", "update"], "words") => {
            let element = cib.and_then(|cib| object::find(cib, "primitive", plain.first()?).ok());
            parameters(element.and_then(entry::agent).as_deref(), &path)
        }
        // A new name cannot be completed.
        ([.., "create"], _) => Vec::new(),
        (["acl", "role", ..], "id" | "ids") => ids(cib, &["acl-role"]),
        (["acl", "user", ..], "id" | "ids") => ids(cib, &["acl-user"]),
        (["acl", "group", ..], "id" | "ids") => ids(cib, &["acl-group"]),
        (["resource", kind @ ("bundle" | "template"), ..], "id" | "ids") => ids(cib, &[kind]),
        ([kind @ ("tag" | "alert"), ..], "id" | "ids") => ids(cib, &[kind]),
        (["constraint", "delete"], _) => ids(cib, &["location", "colocation", "order", "ticket"]),
        (["resource" | "stonith" | "constraint" | "explain" | "secret", ..], name) => match name {
            "id" | "ids" | "rsc" | "with_rsc" | "first" | "then" | "resource" | "devices" => {
                ids(cib, &["primitive", "group", "clone", "bundle"])
            }
            "group" => ids(cib, &["group"]),
            _ => Vec::new(),
        },
        _ => Vec::new(),
    }
}

fn ids(cib: Option<&Doc>, kinds: &[&str]) -> Vec<String> {
    let objects = cib.into_iter().flat_map(|cib| object::list(cib, kinds));
    objects.filter_map(|object| object.id).collect()
}

fn pairs<'a>(names: impl Iterator<Item = &'a str>) -> Vec<String> {
    names.map(|name| format!("{name}=")).collect()
}

/// The parameters of an agent.
fn parameters(agent: Option<&str>, path: &[&str]) -> Vec<String> {
    let name = agent.map(|name| match path.first() {
        Some(&"stonith") if !name.contains(':') => format!("stonith:{name}"),
        _ => name.to_owned(),
    });
    let agent = name.and_then(|name| named(&name).ok()).filter(|agent| agent.is_installed());
    let metadata = agent.and_then(|agent| described(&agent, &agent.metadata().ok()?).ok());
    let parameters = metadata.iter().flat_map(|metadata| &metadata.parameters);
    pairs(parameters.map(|parameter| parameter.name.as_str()))
}

/// Adds dynamic name completion to a completion script.
pub(crate) fn with_names(script: &str, shell: clap_complete::Shell) -> String {
    match shell {
        clap_complete::Shell::Bash => format!("{script}{BASH}"),
        clap_complete::Shell::Fish => format!("{script}{FISH}"),
        clap_complete::Shell::Zsh => match script.rfind("if [ \"$funcstack[1]\"") {
            Some(end) => format!("{}{ZSH}{}", &script[..end], &script[end..]),
            None => script.to_owned(),
        },
        _ => script.to_owned(),
    }
}

const BASH: &str = r#"
_systole_with_names() {
    _systole "$@"
    local word="${COMP_WORDS[COMP_CWORD]}"
    [[ $word == -* ]] && return
    local name
    # Not with compgen, which would run commands in names.
    while IFS= read -r name; do
        [[ $name == "$word"* ]] && COMPREPLY+=("$(printf %q "$name")")
    done < <(systole candidates -- "${COMP_WORDS[@]:1:COMP_CWORD-1}" 2>/dev/null)
    [[ ${COMPREPLY[0]} == *= ]] && compopt -o nospace 2>/dev/null
    return 0
}
complete -F _systole_with_names -o bashdefault -o default systole
"#;

const FISH: &str = r#"
complete -c systole -f -a '(systole candidates -- (commandline -opc)[2..] 2>/dev/null)'
"#;

const ZSH: &str = r#"functions[_systole_without_names]=$functions[_systole]
_systole() {
    local -a given names
    given=("${(@)words[2,CURRENT-1]}")
    _systole_without_names "$@"
    names=(${(f)"$(systole candidates -- $given 2>/dev/null)"})
    (( $#names )) && compadd -a names
}

"#;

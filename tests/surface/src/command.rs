//! The surface of a clap command.

use clap::{Arg, ArgAction, Command};

use crate::Surface;

/// All verbs, aliases, flags and positional arguments of a program, without the hidden verbs and flags.
pub fn of_command(mut command: Command) -> Surface {
    command.build();
    let mut surface = Surface::default();
    add_command(&mut surface, command.get_name(), &command);
    surface
}

fn add_command(surface: &mut Surface, item: &str, command: &Command) {
    surface.add(item, "command");
    if command.has_subcommands() && !command.is_subcommand_required_set() {
        surface.add(item, "runs without a verb");
    }
    command.get_all_aliases().for_each(|alias| surface.add(item, format!("alias {alias}")));
    for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
        add_argument(surface, item, arg);
    }
    // The subcommands of `help` repeat the tree.
    for verb in
        command.get_subcommands().filter(|verb| verb.get_name() != "help" && !verb.is_hide_set())
    {
        add_command(surface, &format!("{item} {}", verb.get_name()), verb);
    }
}

fn add_argument(surface: &mut Surface, command: &str, arg: &Arg) {
    let item = &match (arg.get_long(), arg.get_short()) {
        (Some(long), _) => format!("{command} --{long}"),
        (None, Some(short)) => format!("{command} -{short}"),
        (None, None) => format!("{command} <{}>", arg.get_index().unwrap_or_default()),
    };
    surface.input(item, arg.is_required_set());
    for short in arg.get_short().into_iter().chain(arg.get_all_short_aliases().unwrap_or_default())
    {
        surface.add(item, format!("-{short}"));
    }
    for alias in arg.get_all_aliases().unwrap_or_default() {
        surface.add(item, format!("alias --{alias}"));
    }
    let count = arg.get_num_args().unwrap_or_default();
    if matches!(arg.get_action(), ArgAction::Append | ArgAction::Count) || count.max_values() > 1 {
        surface.add(item, "repeatable");
    }
    if count.min_values() == 0 {
        surface.add(item, "flag");
    }
    if !count.takes_values() {
        return;
    }
    let values = arg.get_possible_values();
    if values.is_empty() {
        surface.add(item, "any value");
    }
    for name in values.iter().flat_map(|value| value.get_name_and_aliases()) {
        surface.add(item, format!("={name}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_and_values_are_listed_but_hidden_flags_are_not() {
        let verb = Command::new("run")
            .alias("go")
            .arg(Arg::new("inner").long("inner").hide(true))
            .arg(Arg::new("id").required(true))
            .arg(Arg::new("mode").long("mode").short('m').value_parser(["a", "b"]))
            .arg(Arg::new("wait").long("wait").num_args(0..=1));
        let program = Command::new("p").disable_help_flag(true).subcommand(verb);
        assert_eq!(
            of_command(program).to_string(),
            "p: command; runs without a verb\n\
             p run: alias go; command\n\
             p run --mode: -m; =a; =b; optional\n\
             p run --wait: any value; flag; optional\n\
             p run <1>: any value; required\n"
        );
    }
}

//! Converts the option tables of the compatible tools for the verbs that document them.

use std::collections::BTreeSet;

use clap::{Arg, ArgAction, Command};
use cli_tools::args::{COMMON, Effect, Opt, Value};
use cli_tools::{TABLE, Tool};
use cli_verbs::ToolTables;
use crm_settings::Setting;

pub(crate) const TABLES: ToolTables = ToolTables {
    names: cli_tools::TOOLS,
    commands: || TABLE.iter().map(command_of).collect(),
    settings,
    results_schema: cli_tools::results_schema,
};

/// The settings area for options of the Pacemaker and Corosync tools.
const TOOL_AREA: &str = "option of a tool";

/// Converts a tool's options to a clap command, for generating pages and scripts.
fn command_of(tool: &Tool) -> Command {
    let command = Command::new(tool.name).about(tool.about).version(env!("CARGO_PKG_VERSION"));
    let mut command = command.disable_help_flag(true).disable_version_flag(true);
    let (mut names, mut letters) = (BTreeSet::new(), BTreeSet::new());
    for opt in tool.options.iter().chain(&COMMON) {
        // A tool's own options take precedence, as in the parser. `-?` and `-$` are special to the shell.
        let letter = opt.short.filter(|c| c.is_ascii_alphanumeric() && letters.insert(*c));
        if names.insert(opt.long) {
            command = command.arg(argument(opt, letter));
        } else if let Some(letter) = letter {
            command = command.mut_arg(opt.long, |arg| match arg.get_short() {
                Some(_) => arg.visible_short_alias(letter),
                None => arg.short(letter),
            });
        }
    }
    match tool.accepts_positional {
        true => command.arg(Arg::new("WORD").num_args(0..)),
        false => command,
    }
}

fn argument(opt: &Opt, letter: Option<char>) -> Arg {
    let arg = Arg::new(opt.long).long(opt.long).hide(opt.help.is_empty());
    let arg = match opt.value {
        Value::No => arg.action(ArgAction::SetTrue),
        Value::Required => arg.value_name("VALUE"),
        Value::Optional => arg.value_name("VALUE").num_args(0..=1),
    };
    let arg = match opt.effect {
        Effect::Idle(why) => arg.help(format!("{} (without effect: {why})", opt.help)),
        Effect::Read | Effect::Implied(_) => arg.help(opt.help),
    };
    letter.into_iter().fold(arg, Arg::short)
}

fn settings(name: Option<&str>) -> Vec<Setting> {
    let tools = TABLE.iter().map(|tool| (tool.name, tool.options)).chain([("TOOL", &COMMON[..])]);
    let mut settings = Vec::new();
    for (tool, options) in tools.filter(|(tool, _)| name.is_none_or(|name| name == *tool)) {
        settings.extend(options.iter().map(|option| setting_of(tool, option)));
    }
    // An option with several short forms has one table entry for each.
    settings.dedup_by(|next, first| next.name == first.name);
    settings
}

fn setting_of(tool: &str, option: &Opt) -> Setting {
    let (about, idle) = match option.effect {
        Effect::Implied(why) if option.help.is_empty() => (why, None),
        Effect::Read | Effect::Implied(_) => (option.help, None),
        Effect::Idle(why) => (option.help, Some(why)),
    };
    Setting {
        area: TOOL_AREA,
        name: format!("{tool} --{}", option.long),
        former: None,
        kind: if option.value == Value::No { "boolean" } else { "string" },
        choices: Vec::new(),
        default: None,
        unit: None,
        about: if about.is_empty() {
            "Accepted for older scripts; not shown in the tool's help"
        } else {
            about
        },
        read_by: idle.is_none().then_some("tool"),
        idle,
    }
}

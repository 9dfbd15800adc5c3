//! Describes the available settings.

use anyhow::ensure;
use cli_tools::args::{COMMON, Effect, Opt, Value};
use crm_settings::{Setting, all, find};

use crate::print_json;

/// The settings area for options of the Pacemaker and Corosync tools.
const TOOL_AREA: &str = "option of a tool";

/// Describes the settings with this name, or the options of this tool, or lists all.
pub(crate) fn describe(name: Option<&str>, json: bool) -> anyhow::Result<()> {
    let settings = named(name);
    ensure!(
        !settings.is_empty(),
        "there is no setting '{}'; 'systole property describe' lists all settings",
        name.unwrap_or_default()
    );
    if json {
        print_json(&settings);
    } else if name.is_some() {
        out!("{}", settings.iter().map(details).collect::<String>());
    } else {
        out!("{}", list(&settings));
    }
    Ok(())
}

fn named(name: Option<&str>) -> Vec<Setting> {
    let mut settings = name.map_or_else(all, find);
    let tools = cli_tools::TABLE.iter().map(|tool| (tool.name, tool.options));
    for (tool, options) in tools.chain([("TOOL", &COMMON[..])]) {
        if name.is_none_or(|name| name == tool) {
            settings.extend(options.iter().map(|option| of_tool(tool, option)));
        }
    }
    // An option with several short forms has one table entry for each.
    settings.dedup_by(|next, first| (next.area, &next.name) == (first.area, &first.name));
    settings
}

fn of_tool(tool: &str, option: &Opt) -> Setting {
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

/// One line per setting, grouped by area.
fn list(settings: &[Setting]) -> String {
    let mut lines = Vec::new();
    for area in settings.chunk_by(|a, b| a.area == b.area) {
        lines.push(format!("\n{}: {}", area[0].area, counts(area)));
        for setting in area {
            let mark = if setting.idle.is_some() { " (without effect)" } else { "" };
            lines.push(format!("  {:<34} {}{mark}", setting.name, setting.about));
        }
    }
    format!("{}\n\nTotal: {}\n", lines.join("\n"), counts(settings))
}

fn counts(settings: &[Setting]) -> String {
    let idle = settings.iter().filter(|setting| setting.idle.is_some()).count();
    format!("{} in effect, {idle} without effect", settings.len() - idle)
}

fn details(setting: &Setting) -> String {
    let mut lines = vec![format!("{} ({})", setting.name, setting.area), setting.about.to_owned()];
    lines.extend(setting.former.map(|former| format!("Former name: {former}")));
    let choices = match &setting.choices[..] {
        [] => String::new(),
        list => format!(": {}", list.join(", ")),
    };
    lines.push(format!("Type: {}{choices}", setting.kind));
    lines.extend(setting.unit.map(|unit| format!("Unit: {unit}")));
    lines.push(format!("Default: {}", setting.default.unwrap_or("none")));
    lines.extend(setting.read_by.map(|part| format!("In effect: read by the {part}")));
    lines.extend(setting.idle.map(|why| format!("Without effect: {why}")));
    format!("{}\n\n", lines.join("\n  "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn details_show_whether_a_setting_is_effective() {
        let of = |name: &str| details(&find(name)[0]);
        let text = of("cluster-ipc-limit");
        assert!(text.starts_with("cluster-ipc-limit (cluster option)\n"), "{text}");
        assert!(text.contains("\n  Without effect: the message queue limits"), "{text}");
        assert!(of("no-quorum-policy").contains("\n  In effect: read by the scheduler\n"));
        assert!(of("totem.token").contains("Unit: milliseconds\n  Default: 3000"));
    }

    #[test]
    fn the_options_of_tools_are_described_and_counted_as_well() {
        let options = named(Some("cts-exec-helper"));
        let of = |name: &str| details(options.iter().find(|s| s.name.ends_with(name)).unwrap());
        assert!(of("--listen").contains("In effect: read by the tool"));
        assert!(of("--tls").contains("Without effect: the executor is local"));
        let count = format!("{} in effect, 2 without effect", options.len() - 2);
        assert!(list(&options).ends_with(&format!("Total: {count}\n")));
        let everything = list(&named(None));
        for line in ["\ncluster option: ", "\n  crm_mon --one-shot ", "\n  TOOL --help "] {
            assert_eq!(everything.matches(line).count(), 1, "{line}");
        }
    }
}

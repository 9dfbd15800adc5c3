//! Describes the available settings.

use anyhow::ensure;
use crm_settings::{Setting, all, find};

use crate::{ToolTables, print_json};

/// Describes the settings with this name, or the options of this tool, or lists all.
pub(crate) fn describe(name: Option<&str>, tools: &ToolTables, json: bool) -> anyhow::Result<()> {
    let mut settings = name.map_or_else(all, find);
    settings.extend((tools.settings)(name));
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
}

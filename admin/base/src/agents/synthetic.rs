//! Metadata for init scripts and systemd units, which print none. `pcs` and `crm` reject agents without it.

use std::path::Path;

use cib_xml::escaped_attribute;

use super::{INIT, is_plain};

/// Builds agent metadata from an init script's header comments (Linux Standard Base, "Comment Conventions for
/// Init Scripts").
///
/// # Errors
/// If the script does not exist.
pub(super) fn init_script_metadata(name: &str) -> Result<String, String> {
    let path = Path::new(INIT).join(name);
    let script = match is_plain(name) {
        true => common_fs::bounded::read(&path, common_fs::SETTINGS_MAX)
            .map_err(|e| format!("{}: {e}", path.display()))?,
        false => return Err(format!("'{name}' is not a valid init script name")),
    };
    let script = String::from_utf8_lossy(&script);
    let comment = |key: &str| {
        let mut lines = script.lines().filter_map(|line| line.strip_prefix('#'));
        lines.find_map(|line| Some(line.trim_start().strip_prefix(key)?.trim().to_owned()))
    };
    let short = comment("Short-Description:").unwrap_or_else(|| name.to_owned());
    let long = comment("Description:").unwrap_or_else(|| short.clone());
    let actions = ["start", "stop", "status", "restart", "force-reload"]
        .map(|action| format!("    <action name='{action}' timeout='15'/>\n"))
        .concat();
    Ok(format!(
        "<?xml version='1.0'?>\n<resource-agent name='{name}' version='1.0'>\n  \
         <version>1.0</version>\n  <longdesc lang='en'>{}</longdesc>\n  \
         <shortdesc lang='en'>{}</shortdesc>\n  <parameters/>\n  <actions>\n{actions}    \
         <action name='monitor' timeout='15' interval='15'/>\n  </actions>\n</resource-agent>\n",
        escaped_attribute(&long),
        escaped_attribute(&short)
    ))
}

/// Builds agent metadata from a unit file, with the timeouts that Pacemaker suggests.
pub(super) fn unit_metadata(name: &str, unit: &str, file: &str) -> String {
    let about = file.lines().rev().find_map(|line| line.strip_prefix("Description="));
    // In a template, these specifiers expand to the instance name.
    let instance = name.split_once('@').map_or("", |(_, instance)| instance);
    let about = about.unwrap_or(unit).replace("%i", instance).replace("%I", instance);
    let (name, unit, about) =
        (escaped_attribute(name), escaped_attribute(unit), escaped_attribute(about.trim()));
    format!(
        "<?xml version=\"1.0\"?>\n<resource-agent name=\"{name}\" version=\"1.0\">\n  \
         <version>1.1</version>\n  <longdesc lang=\"en\">{about}</longdesc>\n  \
         <shortdesc lang=\"en\">systemd unit {unit}</shortdesc>\n  <parameters/>\n  <actions>\n    \
         <action name=\"start\" timeout=\"100s\"/>\n    <action name=\"stop\" timeout=\"100s\"/>\n    \
         <action name=\"status\" timeout=\"100s\"/>\n    \
         <action name=\"monitor\" timeout=\"100s\" interval=\"60s\"/>\n    \
         <action name=\"meta-data\" timeout=\"5s\"/>\n  </actions>\n</resource-agent>\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_described_by_its_file() {
        let file = "[Unit]\nDescription=MariaDB 10.11 & more (%i)\nDescription=Database <%i>\n";
        let text = unit_metadata("mariadb@two", "mariadb@two.service", file);
        let doc = cib_xml::Doc::parse(&text).unwrap();
        assert_eq!(doc.root().attr("name"), Some("mariadb@two"));
        assert!(text.contains(">Database &lt;two&gt;</longdesc>"), "{text}");
        let actions: Vec<_> = doc.root().child("actions").unwrap().children().collect();
        let monitor = actions.iter().find(|action| action.attr("name") == Some("monitor")).unwrap();
        assert_eq!(monitor.attr("interval"), Some("60s"));
    }
}

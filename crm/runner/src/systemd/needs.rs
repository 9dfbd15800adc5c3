//! Asks systemd what a unit needs for a start, and looks for each of these things on this host.
//!
//! Source: the properties in `org.freedesktop.systemd1(5)`, and their meaning in `systemd.exec(5)`.

use std::path::{Path, PathBuf};

use cib_model::unit_name;
use nix::unistd::{Group, User};
use zbus::OwnedVariant;

use super::BOOTED;
use super::protocol::{Activity, SERVICE, UNIT};
use super::service::ExecCommand;
use super::unit::{Unit, property};

/// Where systemd looks for a program that is not given by its path.
const SEARCH_PATH: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

/// The settings with which systemd creates directories for a service, each with their parent.
const CREATED_DIRECTORIES: [(&str, &str); 5] = [
    ("RuntimeDirectory", "/run"),
    ("StateDirectory", "/var/lib"),
    ("CacheDirectory", "/var/cache"),
    ("LogsDirectory", "/var/log"),
    ("ConfigurationDirectory", "/etc"),
];

/// Maximum number of required units that are examined.
const REQUIRED_MAX: usize = 32;

const MOUNT: &str = "org.freedesktop.systemd1.Mount";

/// An element of `Conditions`: the setting, whether it is one of several alternatives, whether it is negated, its
/// value, and the last result.
type RawCondition = (String, bool, bool, String, i32);

/// Something that a start would miss.
pub(crate) struct Lack {
    pub(crate) reason: String,
    /// The file concerned, if a mount could provide it.
    pub(crate) path: Option<PathBuf>,
}

/// The result of examining a unit.
#[derive(Default)]
pub(crate) struct Findings {
    pub(crate) lacks: Vec<Lack>,
    /// The directories that systemd would mount or create before the start, so that their present contents say nothing.
    pub(crate) provided: Vec<PathBuf>,
}

impl Findings {
    fn lacks_file(&mut self, path: impl Into<PathBuf>, reason: String) {
        self.lacks.push(Lack { reason, path: Some(path.into()) });
    }

    fn lacks_other(&mut self, reason: String) {
        self.lacks.push(Lack { reason, path: None });
    }
}

/// Blocks on file system access. A unit that cannot be loaded has no findings: `start_obstacle` reports that.
pub(crate) async fn examine(agent: &str) -> zbus::Result<Findings> {
    let mut findings = Findings::default();
    if !Path::new(BOOTED).exists() {
        return Ok(findings);
    }
    let unit = Unit::load(&unit_name(agent)).await?;
    if unit.load_state().await? != "loaded" {
        return Ok(findings);
    }

    examine_required_units(&unit, &mut findings).await?;
    for list in ["Conditions", "Asserts"] {
        examine_conditions(get(&unit, UNIT, list).await?, &mut findings);
    }
    if unit.id().await?.ends_with(".service") {
        examine_account(&unit, &mut findings).await?;
        examine_files(&unit, &mut findings).await?;
    }
    Ok(findings)
}

async fn get<T>(unit: &Unit, interface: &'static str, name: &'static str) -> zbus::Result<T>
where
    T: TryFrom<OwnedVariant, Error = zbus::Error>,
{
    property(&unit.bus, &unit.path, interface, name).await?.try_into()
}

async fn examine_required_units(unit: &Unit, findings: &mut Findings) -> zbus::Result<()> {
    let mut names = Vec::new();
    for list in ["Requires", "Requisite", "BindsTo"] {
        names.extend(get::<Vec<String>>(unit, UNIT, list).await?);
    }
    // Every service requires these, and they exist on a host that has booted.
    names.retain(|name| name != "sysinit.target" && name != "-.mount" && !name.ends_with(".slice"));

    for name in names.iter().take(REQUIRED_MAX) {
        let required = Unit::load(name).await?;
        match required.load_state().await?.as_str() {
            "not-found" => {
                findings.lacks_other(format!("it requires {name}, which does not exist"))
            }
            // A masked unit that is still active satisfies the requirement.
            state @ ("masked" | "bad-setting" | "error")
                if required.activity().await? != Activity::Up =>
            {
                let reason = format!("it requires {name}, which systemd cannot load ({state})");
                findings.lacks_other(reason);
            }
            "loaded" if name.ends_with(".mount") && required.activity().await? != Activity::Up => {
                findings.provided.push(get::<String>(&required, MOUNT, "Where").await?.into());
            }
            _ => {}
        }
    }
    Ok(())
}

/// All plain conditions must hold, and one of the alternatives if there are any.
fn examine_conditions(conditions: Vec<RawCondition>, findings: &mut Findings) {
    let mut failed_alternatives = Vec::new();
    let mut may_have_alternative = false;

    for (setting, is_alternative, is_negated, value, _) in conditions {
        if holds(&setting, &value) != Some(is_negated) {
            may_have_alternative |= is_alternative;
            continue;
        }

        let negation = if is_negated { "!" } else { "" };
        let reason = format!("{setting}={negation}{value} does not hold");
        let lack = Lack { reason, path: value.starts_with('/').then(|| PathBuf::from(value)) };
        if is_alternative {
            failed_alternatives.push(lack);
        } else {
            findings.lacks.push(lack);
        }
    }

    if !may_have_alternative {
        findings.lacks.extend(failed_alternatives);
    }
}

/// The result of a condition or an assertion, before its negation. `None` if it is not known.
fn holds(setting: &str, value: &str) -> Option<bool> {
    let path = Path::new(value);
    let test = setting.strip_prefix("Condition").or(setting.strip_prefix("Assert"))?;
    match test {
        "PathExists" => Some(path.exists()),
        "PathIsDirectory" => Some(path.is_dir()),
        "PathIsSymbolicLink" => Some(path.is_symlink()),
        "FileIsExecutable" => Some(crate::programs::is_executable(path)),
        "FileNotEmpty" => Some(path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0)),
        "DirectoryNotEmpty" => Some(path.read_dir().is_ok_and(|mut all| all.next().is_some())),
        _ => holds_for_systemd(test, value),
    }
}

/// Has systemd evaluate one of the rarer conditions, which takes a process. Before version 243 it cannot.
fn holds_for_systemd(test: &str, value: &str) -> Option<bool> {
    let mut command = std::process::Command::new("systemd-analyze");
    command.args(["condition", &format!("Condition{test}={value}")]);
    let output = common_fs::bounded::output(&mut command).ok()?;
    if output.status.success() {
        return Some(true);
    }

    let has_failed = String::from_utf8_lossy(&output.stderr).contains("Conditions failed");
    has_failed.then_some(false)
}

async fn examine_account(unit: &Unit, findings: &mut Findings) -> zbus::Result<()> {
    let user: String = get(unit, SERVICE, "User").await?;
    let mut groups: Vec<String> = get(unit, SERVICE, "SupplementaryGroups").await?;
    let group: String = get(unit, SERVICE, "Group").await?;

    // systemd then allocates the user and its group itself.
    let is_dynamic: bool = get(unit, SERVICE, "DynamicUser").await?;
    if !is_dynamic {
        groups.push(group);
        if is_name(&user) && matches!(User::from_name(&user), Ok(None)) {
            findings.lacks_other(format!("the user {user} does not exist"));
        }
    }

    for group in groups {
        if is_name(&group) && matches!(Group::from_name(&group), Ok(None)) {
            findings.lacks_other(format!("the group {group} does not exist"));
        }
    }
    Ok(())
}

/// A numeric id needs no account.
fn is_name(account: &str) -> bool {
    !account.bytes().all(|byte| byte.is_ascii_digit())
}

async fn examine_files(unit: &Unit, findings: &mut Findings) -> zbus::Result<()> {
    let earlier_lacks = findings.lacks.len();

    for (file, is_optional) in get::<Vec<(String, bool)>>(unit, SERVICE, "EnvironmentFiles").await?
    {
        let is_pattern = file.contains(['*', '?', '[']);
        if !is_optional && !is_pattern && !Path::new(&file).exists() {
            findings.lacks_file(&file, format!("its EnvironmentFile {file} does not exist"));
        }
    }

    // With a root of its own, the service has other files than this host.
    for setting in ["RootDirectory", "RootImage"] {
        let root: String = get(unit, SERVICE, setting).await?;
        if root.is_empty() {
            continue;
        }
        if !Path::new(&root).exists() {
            findings.lacks_file(&root, format!("its {setting} {root} does not exist"));
        }
        return Ok(());
    }

    // An optional directory is reported with "!" before its path, and the user's home as "~".
    let directory: String = get(unit, SERVICE, "WorkingDirectory").await?;
    if directory.starts_with('/') && !Path::new(&directory).is_dir() {
        findings.lacks_file(&directory, format!("its WorkingDirectory {directory} does not exist"));
    }

    for list in ["ExecStartPre", "ExecStart", "ExecStartPost"] {
        for (program, words, is_optional, ..) in
            get::<Vec<ExecCommand>>(unit, SERVICE, list).await?
        {
            if !is_optional {
                examine_command(&program, &words, findings);
            }
        }
    }

    if findings.lacks.len() > earlier_lacks {
        note_created_files(unit, findings).await?;
    }
    Ok(())
}

fn examine_command(program: &str, words: &[String], findings: &mut Findings) {
    let mut found = SEARCH_PATH.iter().map(|directory| Path::new(directory).join(program));
    let path = found.find(|path| path.exists()).unwrap_or_else(|| PathBuf::from(program));
    if let Some(reason) = crate::programs::flaw(&path) {
        return findings.lacks_file(path, reason);
    }

    if let Some(script) = cib_model::known_agents::script_of(words)
        && !Path::new(script).exists()
    {
        findings.lacks_file(script, format!("{script} does not exist"));
    }
}

/// Adds the directories that systemd creates for the service, and the targets of its bind mounts.
async fn note_created_files(unit: &Unit, findings: &mut Findings) -> zbus::Result<()> {
    for (setting, parent) in CREATED_DIRECTORIES {
        for name in get::<Vec<String>>(unit, SERVICE, setting).await? {
            let directory = Path::new(parent).join(name);
            // A new directory is empty, so it satisfies only the need for the directory itself.
            findings.lacks.retain(|lack| lack.path.as_ref() != Some(&directory));
        }
    }

    for setting in ["BindPaths", "BindReadOnlyPaths"] {
        let mounts: Vec<(String, String, bool, u64)> = get(unit, SERVICE, setting).await?;
        findings.provided.extend(mounts.into_iter().map(|(_, target, ..)| PathBuf::from(target)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each condition is written as in a unit file.
    fn unmet(conditions: &[&str]) -> Vec<String> {
        let parse = |text: &&str| {
            let (setting, value) = text.split_once('=').unwrap();
            let plain = value.trim_start_matches(['|', '!']).to_owned();
            (setting.to_owned(), value.starts_with('|'), value.contains('!'), plain, 0)
        };
        let mut findings = Findings::default();
        examine_conditions(conditions.iter().map(parse).collect(), &mut findings);
        findings.lacks.into_iter().map(|lack| lack.reason).collect()
    }

    #[test]
    fn all_plain_conditions_and_one_alternative_must_hold() {
        assert!(unmet(&["ConditionPathExists=/", "AssertPathExists=!/no/such"]).is_empty());
        assert!(
            unmet(&["ConditionPathExists=|/no/such", "ConditionPathIsDirectory=|/"]).is_empty()
        );
        assert_eq!(unmet(&["ConditionPathExists=!/"]), ["ConditionPathExists=!/ does not hold"]);
        assert_eq!(unmet(&["ConditionFileNotEmpty=|/", "ConditionPathExists=|/no/such"]).len(), 2);
    }
}

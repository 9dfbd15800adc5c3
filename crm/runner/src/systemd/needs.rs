//! Asks systemd what a unit needs for a start, and looks for each of these things on this host.
//!
//! Source: the properties in `org.freedesktop.systemd1(5)`, and their meaning in `systemd.exec(5)`.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use cib_model::unit_name;
use crm_host::guard::files::PERMITS;
use nix::unistd::{Group, User};
use zbus::OwnedVariant;

use super::BOOTED;
use super::parts::{self, Role};
use super::protocol::{Activity, SERVICE, UNIT};
use super::reconnect::is_interruption;
use super::service::ExecCommand;
use super::unit::{Condition, Unit, property};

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

/// The settings of a sandbox whose paths must exist.
const SANDBOX_PATHS: [&str; 5] =
    ["ReadWritePaths", "ReadOnlyPaths", "InaccessiblePaths", "ExecPaths", "NoExecPaths"];

/// Maximum number of required units that are examined.
const REQUIRED_MAX: usize = 32;

const MOUNT: &str = "org.freedesktop.systemd1.Mount";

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

    /// Allows for the files that `commands` may create, among the lacks from the position `first` on.
    fn note_written_by(&mut self, commands: &[ExecCommand], first: usize) {
        for path in self.lacks.iter().skip(first).filter_map(|lack| lack.path.as_ref()) {
            if commands.iter().any(|command| may_write(command, path)) {
                self.provided.push(path.clone());
            }
        }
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

    for list in ["Conditions", "Asserts"] {
        examine_conditions(get(&unit, UNIT, list).await?, &mut findings);
    }
    let mut needed = examine_own_needs(&unit, &mut findings).await?;

    // A timer is of no use without its job, nor a wrapper without its workers.
    let is_wrapper = parts::is_wrapper(&unit).await?;
    for part in parts::of(&unit).await? {
        if part.role == Role::Job || (part.role == Role::Worker && is_wrapper) {
            needed.push(part.unit.name);
        }
    }

    let mut seen = BTreeSet::from([unit.id().await?]);
    while let Some(name) = needed.pop()
        && seen.len() <= REQUIRED_MAX
    {
        if seen.insert(name.clone()) {
            needed.extend(examine_needed_unit(&name, &mut findings).await?);
        }
    }
    Ok(findings)
}

async fn get<T>(unit: &Unit, interface: &'static str, name: &'static str) -> zbus::Result<T>
where
    T: TryFrom<OwnedVariant, Error = zbus::Error>,
{
    property(&unit.bus, &unit.path, interface, name).await?.try_into()
}

/// A setting of a service that older releases of systemd lack.
async fn get_if_known<T>(unit: &Unit, name: &'static str) -> zbus::Result<T>
where
    T: Default + TryFrom<OwnedVariant, Error = zbus::Error>,
{
    match get(unit, SERVICE, name).await {
        Err(error) if !is_interruption(&error) => Ok(T::default()),
        result => result,
    }
}

/// Examines a unit's account and files. Returns the units that it requires.
async fn examine_own_needs(unit: &Unit, findings: &mut Findings) -> zbus::Result<Vec<String>> {
    if unit.id().await?.ends_with(".service") {
        examine_account(unit, findings).await?;
        examine_files(unit, findings).await?;
    }

    let mut names = parts::related(unit, &["Requires", "Requisite", "BindsTo"]).await?;
    // Every service requires these, and they exist on a host that has booted.
    names.retain(|name| name != "sysinit.target" && name != "-.mount" && !name.ends_with(".slice"));
    Ok(names)
}

/// Examines a unit without which the resource cannot work. Returns the units that it requires in turn.
async fn examine_needed_unit(name: &str, findings: &mut Findings) -> zbus::Result<Vec<String>> {
    let unit = Unit::load(name).await?;
    // Even a masked unit satisfies a requirement while it is active.
    if unit.activity().await? == Activity::Up {
        return Ok(Vec::new());
    }

    match unit.load_state().await?.as_str() {
        "not-found" => findings.lacks_other(format!("it requires {name}, which does not exist")),
        state @ ("masked" | "bad-setting" | "error") => {
            findings.lacks_other(format!("it requires {name}, which systemd cannot load ({state})"))
        }
        "loaded" if name.ends_with(".mount") => {
            findings.provided.push(get::<String>(&unit, MOUNT, "Where").await?.into());
        }
        "loaded" => {
            // systemd skips a unit whose condition fails, and that is no failure.
            let mut own = Findings::default();
            examine_conditions(get(&unit, UNIT, "Conditions").await?, &mut own);
            if !own.lacks.is_empty() {
                return Ok(Vec::new());
            }

            examine_conditions(get(&unit, UNIT, "Asserts").await?, &mut own);
            let required = examine_own_needs(&unit, &mut own).await?;
            findings.provided.extend(own.provided);
            for Lack { reason, path } in own.lacks {
                let reason = format!("it needs {name}, which cannot start: {reason}");
                findings.lacks.push(Lack { reason, path });
            }
            return Ok(required);
        }
        _ => {}
    }
    Ok(Vec::new())
}

/// All plain conditions must hold, and one of the alternatives if there are any.
fn examine_conditions(conditions: Vec<Condition>, findings: &mut Findings) {
    let mut failed_alternatives = Vec::new();
    let mut may_have_alternative = false;

    for (setting, is_alternative, is_negated, value, _) in conditions {
        // The cluster's start satisfies the condition of its own guard.
        if value.starts_with(PERMITS) {
            continue;
        }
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

    examine_host_paths(unit, findings).await?;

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

    // A path with the prefix "-" is optional.
    for setting in SANDBOX_PATHS {
        for path in get_if_known::<Vec<String>>(unit, setting).await? {
            let path = path.trim_start_matches('+');
            if path.starts_with('/') && !Path::new(path).exists() {
                findings.lacks_file(path, format!("{path} in its {setting} does not exist"));
            }
        }
    }

    // An optional directory is reported with "!" before its path, and the user's home as "~".
    let directory: String = get(unit, SERVICE, "WorkingDirectory").await?;
    if directory.starts_with('/') && !Path::new(&directory).is_dir() {
        findings.lacks_file(&directory, format!("its WorkingDirectory {directory} does not exist"));
    }

    let mut search_path: Vec<String> = get_if_known(unit, "ExecSearchPath").await?;
    if search_path.is_empty() {
        search_path = SEARCH_PATH.map(str::to_owned).to_vec();
    }
    let commands = start_commands(unit).await?;
    for (position, (program, words, is_optional, ..)) in commands.iter().enumerate() {
        if !is_optional {
            let known_lacks = findings.lacks.len();
            examine_command(program, words, &search_path, findings);
            findings.note_written_by(&commands[..position], known_lacks);
        }
    }

    if findings.lacks.len() > earlier_lacks {
        findings.note_written_by(&preparing_commands(unit).await?, earlier_lacks);
        note_created_files(unit, findings).await?;
    }
    Ok(())
}

/// In the order in which they run.
async fn start_commands(unit: &Unit) -> zbus::Result<Vec<ExecCommand>> {
    let mut commands = Vec::new();
    for list in ["ExecStartPre", "ExecStart", "ExecStartPost"] {
        commands.extend(get::<Vec<ExecCommand>>(unit, SERVICE, list).await?);
    }
    Ok(commands)
}

/// The commands of the services that a unit's start would start too.
async fn preparing_commands(unit: &Unit) -> zbus::Result<Vec<ExecCommand>> {
    let names = parts::related(unit, &["Requires", "BindsTo", "Wants"]).await?;

    let mut commands = Vec::new();
    for name in names.iter().filter(|name| name.ends_with(".service")).take(REQUIRED_MAX) {
        let other = Unit::load(name).await?;
        if other.activity().await? != Activity::Up {
            commands.extend(start_commands(&other).await?);
        }
    }
    Ok(commands)
}

/// Whether a command may create a file: its arguments or its script name it, or the file cannot outlast a boot.
fn may_write((program, words, ..): &ExecCommand, file: &Path) -> bool {
    if ["/run", "/var/run", "/tmp", "/dev/shm"].iter().any(|place| file.starts_with(place)) {
        return true;
    }

    let mut texts = Vec::from_iter(words.iter().skip(1).cloned());
    let script = cib_model::known_agents::script_of(words);
    for path in script.into_iter().chain([program.as_str()]).map(Path::new) {
        let text = common_fs::read_lossy(path, common_fs::SETTINGS_MAX).unwrap_or_default();
        if path != file && !text.contains('\0') {
            texts.push(text);
        }
    }

    // A command that only runs the file, as a test of the configuration does, does not create it.
    let runs_it = Path::new(program) == file || script.is_some_and(|own| Path::new(own) == file);
    !runs_it && texts.iter().any(|text| text.contains(&*file.to_string_lossy()))
}

/// The files that systemd itself opens on the host, before it enters the service's sandbox.
async fn examine_host_paths(unit: &Unit, findings: &mut Findings) -> zbus::Result<()> {
    for setting in ["BindPaths", "BindReadOnlyPaths"] {
        let mounts: Vec<(String, String, bool, u64)> = get(unit, SERVICE, setting).await?;
        for (source, _, is_optional, _) in mounts {
            if !is_optional && !Path::new(&source).exists() {
                findings.lacks_file(&source, format!("{source} in its {setting} does not exist"));
            }
        }
    }

    let defaults: Vec<(String, Vec<u8>)> = get_if_known(unit, "SetCredential").await?;
    for setting in ["LoadCredential", "LoadCredentialEncrypted"] {
        for (id, file) in get_if_known::<Vec<(String, String)>>(unit, setting).await? {
            let has_default = defaults.iter().any(|(own, _)| *own == id);
            if file.starts_with('/') && !has_default && !Path::new(&file).exists() {
                findings.lacks_file(&file, format!("{file} in its {setting} does not exist"));
            }
        }
    }

    // systemd does not report the paths of the standard streams.
    let mut files = vec![get::<String>(unit, UNIT, "FragmentPath").await?];
    files.extend(unit.drop_in_paths().await?);
    let read = |file: &String| {
        common_fs::read_lossy(Path::new(file), common_fs::SETTINGS_MAX).unwrap_or_default()
    };
    for (setting, path) in stream_paths(&Vec::from_iter(files.iter().map(read)).join("\n")) {
        if !path.exists() {
            let reason = format!("{} in its {setting} does not exist", path.display());
            findings.lacks_file(path, reason);
        }
    }
    Ok(())
}

/// The file for the standard input, and the directories of the files for the output, in a unit's text.
fn stream_paths(text: &str) -> Vec<(&str, &Path)> {
    let mut last = BTreeMap::new();
    for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
        if matches!(key.trim(), "StandardInput" | "StandardOutput" | "StandardError") {
            last.insert(key.trim(), value.trim());
        }
    }

    let mut paths = Vec::new();
    for (setting, value) in last {
        let Some(("file" | "append" | "truncate", file)) = value.split_once(':') else { continue };
        let file = Path::new(file);
        let needed = if setting == "StandardInput" { Some(file) } else { file.parent() };
        // Only systemd can expand a specifier.
        if let Some(path) = needed.filter(|path| !path.to_string_lossy().contains('%')) {
            paths.push((setting, path));
        }
    }
    paths
}

fn examine_command(
    program: &str,
    words: &[String],
    search_path: &[String],
    findings: &mut Findings,
) {
    let mut found = search_path.iter().map(|directory| Path::new(directory).join(program));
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
            let is_created = |path: &PathBuf| directory.starts_with(path);
            findings.lacks.retain(|lack| !lack.path.as_ref().is_some_and(is_created));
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
    fn the_condition_of_a_guard_is_no_need() {
        assert!(unmet(&[&format!("ConditionPathExists={PERMITS}/web.service")]).is_empty());
    }

    #[test]
    fn output_needs_a_directory_and_the_last_setting_counts() {
        let text = "StandardOutput=append:/old/a\nStandardOutput = append:/log/%i\n\
                    StandardError=file:/%h/b\nStandardInput=file:/in";
        assert_eq!(
            stream_paths(text),
            [("StandardInput", Path::new("/in")), ("StandardOutput", Path::new("/log"))]
        );
    }

    #[test]
    fn a_command_may_create_the_files_that_it_names() {
        let writes = |line: &str, file: &str| {
            let words = Vec::from_iter(line.split(' ').map(str::to_owned));
            may_write(&(words[0].clone(), words, false, 0, 0, 0, 0, 0, 0, 0), Path::new(file))
        };
        assert!(writes("/bin/cp /a /opt/run.sh", "/opt/run.sh"));
        assert!(writes("/opt/generate", "/run/app.env"));
        assert!(!writes("/bin/mkdir /opt/logs", "/opt/run.sh"));
        assert!(!writes("/bin/sh /opt/run.sh --test", "/opt/run.sh"));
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

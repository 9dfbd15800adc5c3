//! What a unit runs, and from which files. Source: "Command lines" in `systemd.service(5)`, and `systemd.exec(5)`.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use cib_model::unit_name;
use zbus::OwnedVariant;

use super::BOOTED;
use super::protocol::{Activity, PROPERTIES, SERVICE, UNIT};
use super::service::{ExecCommand, take};
use super::unit::{Unit, property};

/// Where the site's own units and drop-ins are.
const OF_SITE: &str = "/etc/systemd/system";

pub(crate) struct Description {
    /// The main name.
    pub(crate) name: String,
    pub(crate) is_active: bool,
    /// The words of its first `ExecStart`, with their variables replaced.
    pub(crate) command: Vec<String>,
    pub(crate) environment: BTreeMap<String, String>,
    /// The site's files with its settings, which need not exist.
    pub(crate) files: Vec<String>,
    /// Whether it starts as root, among the host's own files.
    pub(crate) runs_plainly: bool,
}

/// For a timer, socket or path, that of the service of the same name. `None` if there is no such service.
pub(crate) async fn of(agent: &str) -> zbus::Result<Option<Description>> {
    let configured = unit_name(agent);
    let stem = configured.rsplit_once('.').map_or(agent, |(stem, _)| stem);
    if !Path::new(BOOTED).exists() || configured.contains('/') {
        return Ok(None);
    }
    let unit = Unit::load(&format!("{stem}.service")).await?;
    if unit.load_state().await? != "loaded" {
        return Ok(None);
    }

    let reply = unit.bus.call(unit.path.as_str(), PROPERTIES, "GetAll", SERVICE).await?;
    let all: &mut HashMap<String, OwnedVariant> = &mut reply.body().deserialize()?;
    let name = unit.id().await?;

    let mut environment = BTreeMap::new();
    for assignment in take::<Vec<String>>(all, "Environment")? {
        let pair = assignment.split_once('=');
        environment.extend(pair.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    let mut files = Vec::new();
    for (file, _) in take::<Vec<(String, bool)>>(all, "EnvironmentFiles")? {
        let text =
            common_fs::read_lossy(Path::new(&file), common_fs::SETTINGS_MAX).unwrap_or_default();
        let pairs = common_text::environment::assignments(&text);
        environment.extend(pairs.map(|(name, value)| (name.to_owned(), value.to_owned())));
        files.push(file);
    }

    let fragment: String =
        property(&unit.bus, &unit.path, UNIT, "FragmentPath").await?.try_into()?;
    files.extend(Some(fragment).filter(|path| Path::new(path).starts_with(OF_SITE)));
    for own in [&name, &configured] {
        files.extend([format!("{OF_SITE}/{own}"), format!("{OF_SITE}/{own}.d")]);
    }

    let mut command = Vec::new();
    if let Some((program, words, ..)) = take::<Vec<ExecCommand>>(all, "ExecStart")?.first() {
        command.push(program.clone());
        command.extend(words.iter().skip(1).flat_map(|word| expanded(word, &environment)));
    }

    let runs_plainly = matches!(take::<String>(all, "User")?.as_str(), "" | "root" | "0")
        && !take::<bool>(all, "DynamicUser")?
        && take::<String>(all, "RootDirectory")?.is_empty()
        && take::<String>(all, "RootImage")?.is_empty();
    let is_active = unit.activity().await? == Activity::Up;
    Ok(Some(Description { name, is_active, command, environment, files, runs_plainly }))
}

/// `$NAME` as a whole word becomes the words of its value, and `${NAME}` the value within its word.
fn expanded(word: &str, environment: &BTreeMap<String, String>) -> Vec<String> {
    if let Some(name) = word.strip_prefix('$').filter(|name| !name.starts_with(['{', '$'])) {
        let value = environment.get(name).map_or("", String::as_str);
        return value.split_whitespace().map(str::to_owned).collect();
    }

    let mut word = word.to_owned();
    for (name, value) in environment {
        word = word.replace(&format!("${{{name}}}"), value);
    }
    vec![word]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_replaced_as_by_systemd() {
        let environment = [("OPTIONS".to_owned(), "-f /etc/a".to_owned())].into();
        assert_eq!(expanded("$OPTIONS", &environment), ["-f", "/etc/a"]);
        assert_eq!(expanded("x${OPTIONS}", &environment), ["x-f /etc/a"]);
        assert!(expanded("$UNSET", &environment).is_empty());
    }
}

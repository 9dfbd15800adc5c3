//! Warns about settings that are carried out as written, but probably not as their author expects.

use cib_model::redaction;

use crate::model::mount::Origin;
use crate::model::project::Project;
use crate::model::service::Service;

impl Service {
    /// Swarm expands templates such as `{{.Task.Slot}}` in the host name, the environment and the mounts. Compose
    /// leaves them alone.
    pub(crate) fn warn_of_templates(&mut self) {
        let hostname = self.options.iter().filter(|option| option.starts_with("--hostname="));
        let paths = self.mounts.iter().filter_map(|mount| match &mount.origin {
            Origin::Path { path, .. } => Some(path),
            Origin::Volume { .. } | Origin::Anonymous => None,
        });
        let mut texts = hostname.chain(self.payload.environment.values()).chain(paths);

        if let Some(template) = texts.find_map(|text| template_in(text)) {
            self.notes.push(format!(
                "line {}: {} gets the template {{{{{template}}}}} as text, as in Compose; only Swarm expands it",
                self.line, self.name
            ));
        }
    }

    /// The command and the health check are in the configuration, where a password is hidden only if the text around
    /// it gives it away.
    pub(crate) fn warn_of_passwords(&mut self, project: &Project<'_>) {
        let check = self.health.as_ref().map(|check| check.command.as_slice()).unwrap_or_default();
        let variables = self.payload.environment.iter().chain(&project.variables.known);
        let secrets: Vec<(&String, Vec<String>)> = variables
            .filter(|(name, _)| cib_model::is_secret_name(name) && !name.ends_with("_FILE"))
            .map(|(name, value)| (name, redaction::secrets_in(name, value)))
            .collect();

        for (setting, words) in [("command", self.command.as_slice()), ("healthcheck", check)] {
            let shown = redaction::value("", &common_text::words::joined(words));
            let is_shown = |value: &String| contains_word(&shown, value);
            if let Some((name, _)) = secrets.iter().find(|(_, values)| values.iter().any(is_shown))
            {
                self.notes.push(format!(
                    "line {}: the {setting} of {} contains the value of {name}, which 'systole config show' \
                     prints; let a shell in the container read it from the environment, as in sh -c '… $${name}'",
                    self.line, self.name
                ));
            }
        }
    }
}

/// The first of Swarm's templates in a text, without its braces.
fn template_in(text: &str) -> Option<&str> {
    let mut templates = text.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
    templates.find(|template| {
        [".Task.", ".Node.", ".Service."].iter().any(|start| template.trim().starts_with(start))
    })
}

/// A password such as `postgres` is often a part of other words.
fn contains_word(text: &str, word: &str) -> bool {
    text.match_indices(word)
        .any(|(at, _)| !text[at + word.len()..].starts_with(char::is_alphanumeric))
}

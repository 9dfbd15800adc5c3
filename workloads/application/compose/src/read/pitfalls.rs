//! Warns about settings that are carried out as written, but probably not as their author expects.

use crate::model::mount::Origin;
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
}

/// The first of Swarm's templates in a text, without its braces.
fn template_in(text: &str) -> Option<&str> {
    let mut templates = text.split("{{").skip(1).filter_map(|rest| Some(rest.split_once("}}")?.0));
    templates.find(|template| {
        [".Task.", ".Node.", ".Service."].iter().any(|start| template.trim().starts_with(start))
    })
}

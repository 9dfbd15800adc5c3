//! The internal action `pull`, with which a node fetches the image of a rolling update or a deployment.

use cib_model::container::{APPLICATION, BUNDLE};

use super::command::Command;
use super::config::Config;
use super::trial;
use crate::ocf::{Context, Failure};

pub(crate) const PULL: &str = "pull";

/// Set if the image's name is the one in use, so that the copy on the host says nothing about what is requested.
const IS_REPEATED: &str = "OCF_RESKEY_CRM_meta_repeated";
/// Set if the image must not be pulled.
const IS_LOCAL: &str = "OCF_RESKEY_CRM_meta_local";

/// How the runtimes report that they got no answer from a registry, in lower case.
const UNREACHABLE: [&str; 7] = [
    "connection refused",
    "dial tcp",
    "i/o timeout",
    "network is unreachable",
    "no such host",
    "timeout exceeded",
    "tls handshake timeout",
];

/// Makes sure that the image is on this host. Prints its id and, if it is from a registry, its digests. For a
/// service of an application, it then tries the container out, and prints each warning after ` ; `.
pub(super) fn pull(context: &Context) -> Result<(), Failure> {
    let name = format!("{}-pull", context.parameter(BUNDLE).unwrap_or("image"));
    let config = Config::named(context, name)?;

    let mut result = vec![fetch(context, &config)?.join(" ")];
    if context.parameter(APPLICATION).is_some() {
        result.extend(trial::try_out(&config)?);
    }
    crate::print(&format!("{}\n", result.join(" ; ")));
    Ok(())
}

/// The id of an image on this host, and its names with digests.
fn inspect(command: &Command, image: &str) -> Result<(String, Vec<String>), Failure> {
    let format = "{{.Id}}{{range .RepoDigests}} {{.}}{{end}}";
    let output = command.call_successfully(&["image", "inspect", "--format", format, image])?;
    let mut words = output.split_whitespace();
    let id = words.next().unwrap_or_default().trim_start_matches("sha256:");
    Ok((id.to_owned(), words.map(str::to_owned).collect()))
}

fn fetch(context: &Context, config: &Config) -> Result<Vec<String>, Failure> {
    let command = config.command()?;
    let image = &config.image;
    let local = inspect(&command, image);

    if let Some((_, digest)) = image.split_once('@') {
        if local.is_err() {
            command.pull(config, image, context.timeout())?;
        }
        return Ok(vec![inspect(&command, image)?.0, digest.to_owned()]);
    }

    // Podman puts the images that were built or loaded on the host under `localhost`.
    let is_built_here = local
        .as_ref()
        .is_ok_and(|(_, names)| names.iter().all(|name| name.starts_with("localhost/")));
    if image.starts_with("localhost/") || is_built_here || context.variable(IS_LOCAL).is_some() {
        return Ok(vec![local?.0]);
    }

    if let Err(failure) = command.pull(config, image, context.timeout()) {
        // The operator may have loaded the image because the host cannot reach the registry.
        let reason = failure.reason.as_deref().unwrap_or_default().to_lowercase();
        let is_unreachable = UNREACHABLE.iter().any(|wording| reason.contains(wording));
        return match local {
            Ok((id, _)) if is_unreachable && context.variable(IS_REPEATED).is_none() => {
                Ok(vec![id])
            }
            _ => Err(failure),
        };
    }

    // The image may also have digests in other repositories. A pull by digest excludes those, and keeps the
    // image available for a rollback after its tag has moved on.
    let (id, names) = inspect(&command, image)?;
    let mut digests: Vec<&str> =
        names.iter().filter_map(|name| Some(name.split_once('@')?.1)).collect();
    digests.retain(|digest| {
        command.pull(config, &format!("{image}@{digest}"), context.timeout()).is_ok()
    });
    // The first digest that all nodes share is chosen, and only that of an index fits every architecture.
    if digests.len() > 1 {
        digests.sort_by_cached_key(|digest| {
            !command.is_index(config, &format!("{}@{digest}", repository(image)))
        });
    }

    Ok([id].into_iter().chain(digests.into_iter().map(str::to_owned)).collect())
}

/// An image's name without its tag.
fn repository(image: &str) -> &str {
    image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name)
}

//! The internal action `pull`, with which a node fetches the image of a rolling update or a deployment, or discards
//! one that no revision needs.

use application_workload::build;
use application_workload::deployment::{DEPLOYED_BUILD, KEPT_IMAGE};
use cib_model::container::{APPLICATION, BUNDLE, Pulled};
use common_text::command;
use resource_agents_agents::ocf::{Context, Failure};

use super::command::Command;
use super::config::Config;
use super::{image_volumes, trial};

pub(crate) const PULL: &str = "pull";

/// Set if the image's name is the one in use, so that the copy on the host says nothing about what is requested.
const IS_REPEATED: &str = "OCF_RESKEY_CRM_meta_repeated";
/// Set if the image must not be pulled.
const IS_LOCAL: &str = "OCF_RESKEY_CRM_meta_local";

/// Set if the image is to be removed instead.
const IS_OBSOLETE: &str = "OCF_RESKEY_CRM_meta_obsolete";

/// How Docker reports that a registry has no such image, in lower case.
const UNKNOWN: [&str; 3] = ["manifest unknown", "not found", "pull access denied"];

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

/// Makes sure that the image is on this host, and prints the [`Pulled`]. For a service of an application, it also
/// tries the container out.
pub(super) fn pull(context: &Context) -> Result<(), Failure> {
    let name = format!("{}-pull", context.parameter(BUNDLE).unwrap_or("image"));
    let mut config = Config::named(context, name)?;
    if context.variable(IS_OBSOLETE).is_some() {
        return discard(context, &config);
    }

    let kept = match order(context, KEPT_IMAGE) {
        Some(line) => Some(Pulled::parse(line)),
        None => deployed_build(context, &config)?,
    };
    let mut pulled = match kept {
        Some(kept) => {
            let pulled = fetch_kept(context, &config, kept)?;
            // The name may stand for another image here, or for none.
            config.build = vec![pulled.id.clone()];
            pulled
        }
        None => fetch(context, &mut config)?,
    };

    let command = config.command()?;
    if pulled.digests.is_empty() {
        pulled.content = content_of(&command, &pulled.id);
    }

    if context.parameter(APPLICATION).is_some() {
        if pulled.digests.is_empty() {
            command.call_successfully(&[
                "tag",
                &pulled.id,
                &retaining_name(context, &pulled.id),
            ])?;
        }

        pulled.volumes = image_volumes::unmounted(&command, &config)?;
        // The trial would create a volume of the runtime that is missing.
        super::lost_data::ensure_none_on_own_disk(context, &config)?;
        trial::ensure_addresses(context, &config)?;
        pulled.warnings = trial::try_out(&config)?;
    }
    resource_agents_agents::print(&format!("{pulled}\n"));
    Ok(())
}

fn order<'a>(context: &'a Context, name: &str) -> Option<&'a str> {
    context.variable(&format!("OCF_RESKEY_{name}"))
}

/// An image that is known only by its id.
fn local(id: &str) -> Pulled {
    Pulled { id: id.to_owned(), ..Pulled::default() }
}

/// The build that a service without a digest goes on with. That is the deployed one, unless its name now stands for
/// an image that was built or loaded on this host. One from a registry would be an upgrade that nobody has asked for.
fn deployed_build(context: &Context, config: &Config) -> Result<Option<Pulled>, Failure> {
    let Some(deployed) = order(context, DEPLOYED_BUILD) else { return Ok(None) };
    let command = config.command()?;

    if let Ok(named) = inspect(&command, &config.image)
        && !build::is_same(&named.id, deployed)
        && in_registry(context, config, &command, &named.digests).is_empty()
    {
        return Ok(Some(local(&named.id)));
    }
    Ok(Some(local(deployed)))
}

/// Gets the image that a service runs already, whatever its name stands for now.
fn fetch_kept(context: &Context, config: &Config, kept: Pulled) -> Result<Pulled, Failure> {
    let command = config.command()?;
    let image = &config.image;

    let digests = in_registry(context, config, &command, &kept.digests);
    if let Some(digest) = digests.first() {
        let id = inspect(&command, &format!("{image}@{digest}"))?.id;
        return Ok(Pulled { id, digests, ..Pulled::default() });
    }
    if let Some(id) = build::ids(&kept.id).find(|id| inspect(&command, id).is_ok()) {
        return Ok(local(id));
    }
    if let Some(content) = &kept.content
        && let Some(id) = find_by_content(&command, content)?
    {
        return Ok(local(&id));
    }

    let short_id = format!("{:.12}", kept.id);
    Err(Failure::generic(format!(
        "it lacks the build of {image} that is in use, and cannot pull it; copy it with {} where it runs and {} where \
         it is missing, or upgrade with --pull",
        command!("{} save -o image.tar {}", command.name(), short_id),
        command!("{} load -i image.tar", command.name())
    )))
}

/// See [`build::content`].
fn content_of(command: &Command, id: &str) -> Option<String> {
    let json = command.call_successfully(&["image", "inspect", id]).ok()?;
    let images: Vec<serde_json::Value> = serde_json::from_str(&json).ok()?;
    build::content(images.first()?)
}

/// The id that this host's store has given to an image which was loaded from another kind of store.
fn find_by_content(command: &Command, content: &str) -> Result<Option<String>, Failure> {
    let listed = command.call_successfully(&["image", "ls", "--quiet", "--no-trunc"])?;
    let mut ids = listed.split_whitespace().map(|id| id.trim_start_matches("sha256:"));
    let found = ids.find(|id| content_of(command, id).as_deref() == Some(content));
    Ok(found.map(str::to_owned))
}

/// Pulls the service's image by each of these `NAME@DIGEST`, which moves no tag. Returns the digests that the registry
/// has.
fn in_registry(
    context: &Context,
    config: &Config,
    command: &Command,
    names: &[String],
) -> Vec<String> {
    let image = &config.image;
    if image.starts_with("localhost/") || context.variable(IS_LOCAL).is_some() {
        return Vec::new();
    }

    let mut digests: Vec<String> = Vec::new();
    for (repository, digest) in names.iter().filter_map(|name| name.split_once('@')) {
        if repository.starts_with("localhost/") || digests.iter().any(|known| known == digest) {
            continue;
        }
        if command.pull(config, &format!("{image}@{digest}"), context.timeout()).is_ok() {
            digests.push(digest.to_owned());
        }
    }

    // The first digest that all nodes share is chosen, and only that of an index fits every architecture.
    if digests.len() > 1 {
        digests.sort_by_cached_key(|digest| {
            !command.is_index(config, &format!("{}@{digest}", repository(image)))
        });
    }
    digests
}

/// A name for a service's local image. It keeps the image from being pruned once its own name stands for a newer build.
fn retaining_name(context: &Context, id: &str) -> String {
    let service = context.parameter(BUNDLE).unwrap_or("service");
    let service = service.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    format!("localhost/systole-deployed:{id:.12}-{service:.100}")
}

/// Removes the names that a deployment has given an image. The runtime deletes the image with its last name, unless a
/// container uses it. So an image that the operator has built or tagged stays.
fn discard(context: &Context, config: &Config) -> Result<(), Failure> {
    let command = config.command()?;
    for id in &config.build {
        let name = retaining_name(context, id);
        if inspect(&command, &name).is_ok() {
            command.call_successfully(&["rmi", &name])?;
        }
    }
    let Some((name, _)) = config.image.split_once('@') else { return Ok(()) };

    // A failure is reported as an image that stays, but a node may never have had it.
    let Ok(Stored { id, .. }) = inspect(&command, &config.image) else { return Ok(()) };
    let format = "{{range .RepoTags}}{{.}} {{end}}";
    let tags = command.call_successfully(&["image", "inspect", "--format", format, &id])?;
    let has_name = inspect(&command, name).is_ok_and(|named| named.id == id);
    let own_tags = if has_name { 1 } else { 0 };
    if tags.split_whitespace().count() > own_tags {
        return Ok(());
    }

    // Podman deletes an image by its id only if it has at most one name, and counts the digest as one.
    if has_name {
        command.call_successfully(&["rmi", name])?;
    }
    if inspect(&command, &id).is_ok() {
        command.call_successfully(&["rmi", &id])?;
    }
    Ok(())
}

/// An image on this host.
struct Stored {
    id: String,
    /// Each as `NAME@DIGEST`.
    digests: Vec<String>,
}

fn inspect(command: &Command, image: &str) -> Result<Stored, Failure> {
    let format = "{{.Id}}{{range .RepoDigests}} {{.}}{{end}}";
    let output = command.call_successfully(&["image", "inspect", "--format", format, image])?;
    let mut words = output.split_whitespace();
    let id = words.next().unwrap_or_default().trim_start_matches("sha256:");
    Ok(Stored { id: id.to_owned(), digests: words.map(str::to_owned).collect() })
}

/// Gets the image that the parameters name.
fn fetch(context: &Context, config: &mut Config) -> Result<Pulled, Failure> {
    let command = config.command()?;
    if !config.build.is_empty() {
        command.ensure_image(config, context.timeout())?;
        return Ok(local(config.image_to_run()));
    }

    let image = &config.image;
    let stored = inspect(&command, image);
    if let Some((_, digest)) = image.split_once('@') {
        if stored.is_err() {
            command.pull(config, image, context.timeout())?;
        }
        let id = inspect(&command, image)?.id;
        return Ok(Pulled { id, digests: vec![digest.to_owned()], ..Pulled::default() });
    }

    let must_be_here = image.starts_with("localhost/") || context.variable(IS_LOCAL).is_some();
    if must_be_here || stored.as_ref().is_ok_and(is_built_here) {
        return Ok(local(&stored?.id));
    }

    // Only the registry can answer `--pull`, so nothing on this host counts then.
    let substitute = if context.variable(IS_REPEATED).is_some() { None } else { stored.ok() };

    // The pull would replace such a build with the registry's older one.
    if let Some(stored) = &substitute
        && is_unpublished(context, config, &command, stored)
    {
        return Ok(local(&stored.id));
    }

    if let Err(failure) = command.pull(config, image, context.timeout()) {
        // The operator may have loaded the image because the host cannot reach the registry.
        return match substitute {
            Some(stored) if says_any(&failure, &UNREACHABLE) => Ok(local(&stored.id)),
            _ => Err(failure),
        };
    }

    // The image may also have digests in other repositories. A pull by digest excludes those, and keeps the
    // image available for a rollback after its tag has moved on.
    let Stored { id, digests } = inspect(&command, image)?;
    let digests = in_registry(context, config, &command, &digests);
    Ok(Pulled { id, digests, ..Pulled::default() })
}

/// Docker's classic store gives no digest to an image that was built or loaded on the host, and Podman puts it under
/// `localhost`.
fn is_built_here(image: &Stored) -> bool {
    image.digests.iter().all(|name| name.starts_with("localhost/"))
}

/// Whether the registry lacks an image in Docker's containerd store. That store gives every image its id as a digest,
/// also one that was built or loaded here.
fn is_unpublished(context: &Context, config: &Config, command: &Command, image: &Stored) -> bool {
    if !image.digests.iter().all(|name| name.ends_with(&image.id)) {
        return false;
    }

    let by_digest = format!("{}@sha256:{}", repository(&config.image), image.id);
    let result = command.pull(config, &by_digest, context.timeout());
    result.is_err_and(|failure| says_any(&failure, &UNKNOWN))
}

fn says_any(failure: &Failure, wordings: &[&str]) -> bool {
    let reason = failure.reason.as_deref().unwrap_or_default().to_lowercase();
    wordings.iter().any(|wording| reason.contains(wording))
}

/// An image's name without its tag.
fn repository(image: &str) -> &str {
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => name,
        _ => image,
    }
}

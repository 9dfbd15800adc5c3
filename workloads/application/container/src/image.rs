//! The internal action `pull`, with which a node fetches the image of a rolling update or a deployment, or discards
//! one that no revision needs.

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
            config.image_id = Some(pulled.id.clone());
            pulled
        }
        None => {
            let mut identity = fetch(context, &config)?.into_iter();
            let id = identity.next().unwrap_or_default();
            Pulled { id, digests: identity.collect(), ..Pulled::default() }
        }
    };

    if context.parameter(APPLICATION).is_some() {
        let command = config.command()?;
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

/// The build that a service without a digest goes on with. That is the deployed one, unless its name now stands for
/// an image that was built or loaded on this host. One from a registry would be an upgrade that nobody has asked for.
fn deployed_build(context: &Context, config: &Config) -> Result<Option<Pulled>, Failure> {
    let Some(deployed) = order(context, DEPLOYED_BUILD) else { return Ok(None) };
    let command = config.command()?;

    let id = match inspect(&command, &config.image) {
        Ok((id, names))
            if id != deployed && in_registry(context, config, &command, &names).is_empty() =>
        {
            id
        }
        _ => deployed.to_owned(),
    };
    Ok(Some(Pulled { id, ..Pulled::default() }))
}

/// Gets the image that a service runs already, whatever its name stands for now.
fn fetch_kept(context: &Context, config: &Config, kept: Pulled) -> Result<Pulled, Failure> {
    let command = config.command()?;
    let image = &config.image;

    let digests = in_registry(context, config, &command, &kept.digests);
    if let Some(digest) = digests.first() {
        let (id, _) = inspect(&command, &format!("{image}@{digest}"))?;
        return Ok(Pulled { id, digests, ..Pulled::default() });
    }
    if inspect(&command, &kept.id).is_ok() {
        return Ok(Pulled { id: kept.id, ..Pulled::default() });
    }

    let short_id = format!("{:.12}", kept.id);
    Err(Failure::generic(format!(
        "it lacks the build of {image} that is in use, and cannot pull it; copy it with {} where it runs and {} where \
         it is missing, or upgrade with --pull",
        command!("{} save -o image.tar {}", command.name(), short_id),
        command!("{} load -i image.tar", command.name())
    )))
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
    if let Some(id) = &config.image_id {
        let name = retaining_name(context, id);
        if inspect(&command, &name).is_ok() {
            command.call_successfully(&["rmi", &name])?;
        }
        return Ok(());
    }
    let Some((name, _)) = config.image.split_once('@') else { return Ok(()) };

    // A failure is reported as an image that stays, but a node may never have had it.
    let Ok((id, _)) = inspect(&command, &config.image) else { return Ok(()) };
    let format = "{{range .RepoTags}}{{.}} {{end}}";
    let tags = command.call_successfully(&["image", "inspect", "--format", format, &id])?;
    let has_name = inspect(&command, name).is_ok_and(|(named, _)| named == id);
    if tags.split_whitespace().count() > usize::from(has_name) {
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
    if let Some(id) = &config.image_id {
        command.ensure_image(config, context.timeout())?;
        return Ok(vec![id.clone()]);
    }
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

    // The pull would replace such a build with the registry's older one, which only `--pull` may do.
    if let Ok((id, names)) = &local
        && context.variable(IS_REPEATED).is_none()
        && is_unpublished(context, config, &command, (id, names))
    {
        return Ok(vec![id.clone()]);
    }

    if let Err(failure) = command.pull(config, image, context.timeout()) {
        // The operator may have loaded the image because the host cannot reach the registry.
        let reason = failure.reason.as_deref().unwrap_or_default().to_lowercase();
        let is_unreachable = UNREACHABLE.iter().any(|wording| reason.contains(wording));
        let Some((id, _)) = local.ok().filter(|_| context.variable(IS_REPEATED).is_none()) else {
            return Err(failure);
        };

        if is_unreachable {
            return Ok(vec![id]);
        }
        return Err(failure);
    }

    // The image may also have digests in other repositories. A pull by digest excludes those, and keeps the
    // image available for a rollback after its tag has moved on.
    let (id, names) = inspect(&command, image)?;
    Ok([id].into_iter().chain(in_registry(context, config, &command, &names)).collect())
}

/// Whether the registry lacks an image in Docker's containerd store. That store gives every image its id as a digest,
/// also one that was built or loaded here.
fn is_unpublished(
    context: &Context,
    config: &Config,
    command: &Command,
    (id, names): (&str, &[String]),
) -> bool {
    if !names.iter().all(|name| name.ends_with(id)) {
        return false;
    }

    let by_digest = format!("{}@sha256:{id}", repository(&config.image));
    command.pull(config, &by_digest, context.timeout()).is_err_and(|failure| {
        let reason = failure.reason.unwrap_or_default().to_lowercase();
        UNKNOWN.iter().any(|wording| reason.contains(wording))
    })
}

/// An image's name without its tag.
fn repository(image: &str) -> &str {
    image.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(image, |(name, _)| name)
}

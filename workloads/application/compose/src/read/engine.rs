//! Chooses the container engine.

use application_workload::application::Definition;
use application_workload::engine::Engine;

use crate::document::naming::plain;
use crate::host::Host;
use crate::host::engines::Container;
use crate::input::{Options, Purpose};

/// The engine for the services: the one that the user names, or else the one that the application has.
pub(crate) fn choose(
    options: &Options,
    host: &Host,
    previous: &Definition,
    project: &str,
) -> Engine {
    if let Some(engine) = options.engine {
        return engine;
    }
    if let Some(service) = previous.services.first() {
        return Engine::named(&service.runtime()).unwrap_or(Engine::Podman);
    }
    if options.purpose != Purpose::Deploy {
        return Engine::Podman;
    }

    let has_only_docker =
        !(host.is_installed)(Engine::Podman) && (host.is_installed)(Engine::Docker);
    if has_only_docker || is_taken_from_docker(options, project) {
        Engine::Docker
    } else {
        Engine::Podman
    }
}

/// Whether `--replicated` takes over containers that Compose runs on Docker.
fn is_taken_from_docker(options: &Options, project: &str) -> bool {
    let (Some(_), Some(survey)) = (&options.replicated, options.survey) else { return false };
    let is_on_docker = |one: &Container| Engine::named(&one.plain.engine) == Some(Engine::Docker);
    survey().containers.iter().any(|one| plain(&one.project) == project && is_on_docker(one))
}

//! Chooses the container engine.

use application_workload::application::Definition;
use application_workload::application::history::History;
use application_workload::engine::Engine;

use crate::host::Host;
use crate::host::engines::Survey;
use crate::input::{Options, Purpose};
use crate::names::plain;

/// The engine for the services: the one that the user names, or else the one that the application has.
pub(crate) fn choose(
    options: &Options,
    host: &Host,
    survey: &Survey,
    previous: &Definition,
    history: &History,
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

    // The project may have returned to Compose since, with another engine.
    let running = survey.engines().running_in(project).next();
    if let Some(engine) = running.and_then(|container| Engine::named(&container.plain.engine)) {
        return engine;
    }
    if let Some(engine) = history.engine.as_deref().and_then(Engine::named) {
        return engine;
    }

    let has_only_docker =
        !(host.is_installed)(Engine::Podman) && (host.is_installed)(Engine::Docker);
    if has_only_docker || is_taken_from_docker(survey, project) {
        Engine::Docker
    } else {
        Engine::Podman
    }
}

/// Whether Compose has run the project on Docker. After `compose down`, only its volumes show that.
fn is_taken_from_docker(survey: &Survey, project: &str) -> bool {
    let is_own = |engine: &str, label: &str| {
        plain(label) == project && Engine::named(engine) == Some(Engine::Docker)
    };
    let engines = survey.engines();
    engines.containers.iter().any(|one| is_own(&one.plain.engine, &one.project))
        || engines.volumes.iter().any(|one| is_own(&one.engine, &one.project))
}

//! The container engines, as far as the core must know them to run and watch Pacemaker's bundles.
//!
//! The differences that only applications and `ocf:systole:container` meet are in
//! `workloads/application/workload/src/engine.rs`.

use cib_xml::Node;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engine {
    Podman,
    Docker,
}

impl Engine {
    /// In the order of preference.
    pub const ALL: [Engine; 2] = [Engine::Podman, Engine::Docker];

    /// The name of its program, of its element in a bundle, and of its agent in `ocf:heartbeat`.
    pub const fn name(self) -> &'static str {
        match self {
            Engine::Podman => "podman",
            Engine::Docker => "docker",
        }
    }

    pub fn named(name: &str) -> Option<Engine> {
        Engine::ALL.into_iter().find(|engine| engine.name() == name)
    }

    /// A bundle's engine, with its element. Docker wins in an invalid bundle that has both.
    pub fn of_bundle(bundle: Node<'_>) -> Option<(Engine, Node<'_>)> {
        Engine::ALL
            .into_iter()
            .rev()
            .find_map(|engine| Some((engine, bundle.child(engine.name())?)))
    }

    /// The programs to try for a value of the parameter `runtime`: `auto`, an engine's name, or an absolute path.
    /// `None` for any other value.
    pub fn programs(runtime: &str) -> Option<Vec<&str>> {
        if runtime == "auto" {
            return Some(Engine::ALL.map(Engine::name).to_vec());
        }
        let is_valid = Engine::named(runtime).is_some() || runtime.starts_with('/');
        is_valid.then(|| vec![runtime])
    }

    /// Whether a daemon runs the containers. A daemon can restart them by itself, and ends them when it restarts.
    pub fn has_daemon(self) -> bool {
        self == Engine::Docker
    }

    /// The JSON pointer to the directory of its images, in the output of `info`.
    pub fn store_pointer(self) -> &'static str {
        match self {
            Engine::Podman => "/store/graphRoot",
            Engine::Docker => "/DockerRootDir",
        }
    }

    /// How the engines report a missing image, in lower case.
    pub const NO_IMAGE: [&str; 3] = ["image not known", "no such image", "failed to find image"];
}

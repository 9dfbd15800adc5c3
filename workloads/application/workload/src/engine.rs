//! How Podman and Docker differ for applications and for the agent `container`.
//!
//! Code that must treat the engines differently asks a field of [`Quirks`], and never compares an engine's name. Error
//! messages are the exception: the agent recognizes those of both engines without asking which one it has, because the
//! program `docker` may be Podman.

pub use cib_model::container::Engine;

#[derive(Debug)]
pub struct Quirks {
    /// An image name without a registry means Docker Hub, as it does in a Compose file.
    pub defaults_to_docker_hub: bool,
    /// `run` has the option `--domainname`.
    pub has_domainname_option: bool,
    /// `run` has the option `--gpus`. Otherwise each GPU is a `--device` with a CDI name.
    pub has_gpus_option: bool,
    /// It listens on `docker.sock` without further packages.
    pub has_docker_socket: bool,
    /// Names in a network are resolved by a separate package, whose server takes port 53 on the host's address in
    /// each network.
    pub has_separate_dns_server: bool,
    /// A container that is created again gets the next address of its network, instead of the lowest free one.
    pub rotates_addresses: bool,
    /// Networks and published ports depend on firewall rules, which nothing adds again after a reload of the firewall.
    pub loses_rules_on_firewall_reload: bool,
    /// Only its daemon knows which registries lack TLS, so a command that asks one by itself needs `--insecure`.
    pub has_insecure_registries_in_daemon: bool,
    /// Where it keeps its volumes by default.
    pub volume_directory: &'static str,
    /// The same for a rootless engine, relative to the user's home directory.
    pub rootless_volume_directory: &'static str,
    /// The JSON file in which `data-root` can name another place for the volumes.
    pub daemon_settings: Option<&'static str>,
    /// One of these exists on a host that has had its daemon. Empty for an engine without a daemon.
    pub daemon_paths: &'static [&'static str],
}

const PODMAN: Quirks = Quirks {
    defaults_to_docker_hub: false,
    has_domainname_option: false,
    has_gpus_option: false,
    has_docker_socket: false,
    has_separate_dns_server: true,
    rotates_addresses: true,
    loses_rules_on_firewall_reload: true,
    has_insecure_registries_in_daemon: false,
    volume_directory: "/var/lib/containers/storage/volumes",
    rootless_volume_directory: ".local/share/containers/storage/volumes",
    daemon_settings: None,
    daemon_paths: &[],
};

const DOCKER: Quirks = Quirks {
    defaults_to_docker_hub: true,
    has_domainname_option: true,
    has_gpus_option: true,
    has_docker_socket: true,
    has_separate_dns_server: false,
    rotates_addresses: false,
    loses_rules_on_firewall_reload: false,
    has_insecure_registries_in_daemon: true,
    volume_directory: "/var/lib/docker/volumes",
    rootless_volume_directory: ".local/share/docker/volumes",
    daemon_settings: Some("/etc/docker/daemon.json"),
    daemon_paths: &["/etc/docker/daemon.json", "/var/lib/docker", "/var/snap/docker"],
};

impl Quirks {
    pub const fn of(engine: Engine) -> &'static Quirks {
        match engine {
            Engine::Podman => &PODMAN,
            Engine::Docker => &DOCKER,
        }
    }
}

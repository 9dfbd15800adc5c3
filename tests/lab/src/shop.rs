//! The application of the manual's page on Compose, with a registry that needs a login, and HAProxy on the client's
//! host. Needs docker-registry, haproxy, aardvark-dns and the runtime.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Deref;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, ensure};

use crate::manual::block;
use crate::{
    CLIENT, CONTAINERS, Cluster, ControlGroups, HttpProbe, LabBuilder, SharedDisk, systole,
};

const PAGE: &str = include_str!("../../../manual/src/applications.md");
const HAPROXY_PAGE: &str = include_str!("../../../manual/src/haproxy.md");
const USER: &str = "deployer";
const PASSWORD: &str = "let-me-pull";
const PASSWORD_HASH: &str = "$2b$04$qbOnoLW0YFG/z70y88tZXu9k15bEH3iTNWsoxAuLQn0dhdvmd8z32";
const REGISTRY_SETTINGS: &str = "{version: 0.1, log: {level: error, accesslog: {disabled: true}}, \
    storage: {filesystem: {rootdirectory: /run/registry}}, http: {addr: ':5000'}, \
    auth: {htpasswd: {realm: lab, path: /run/htpasswd}}}";
/// The time limit for one command.
const TIME_LIMIT: Duration = Duration::from_secs(400);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runtime {
    Podman,
    Docker,
}

impl Runtime {
    pub fn name(self) -> &'static str {
        match self {
            Runtime::Podman => "podman",
            Runtime::Docker => "docker",
        }
    }
}

/// Three nodes that are ready for the application. Its files are in [`Shop::DIRECTORY`] on node1.
pub struct Shop {
    cluster: Cluster,
    pub runtime: Runtime,
    /// These are dropped after the hosts have exited.
    groups: ControlGroups,
    disk: SharedDisk,
    _directory: tempfile::TempDir,
}

impl Deref for Shop {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.cluster
    }
}

impl Shop {
    pub const REGISTRY: &str = "10.77.0.99:5000";
    pub const DIRECTORY: &str = "/run/shop";
    pub const WEB: SocketAddr = address(130, 8080);
    pub const DATABASE: SocketAddr = address(101, 5432);
    pub const BALANCER: SocketAddr = address(99, 80);

    /// # Errors
    /// If a program is missing.
    pub fn start(runtime: Runtime) -> anyhow::Result<Shop> {
        Shop::start_on(Cluster::lab("shop", 3), runtime)
    }

    /// Like [`Shop::start`], on these hosts.
    pub fn start_on(lab: LabBuilder, runtime: Runtime) -> anyhow::Result<Shop> {
        let shop = Shop::without_cluster(lab, runtime)?;
        shop.power_on_nodes()?;
        shop.wait_formed();
        shop.make_fence_devices();

        let device = shop.disk.path();
        shop.ok(
            "node1",
            &format!(
                "resource create disk ocf:heartbeat:Filesystem device={device} directory=/srv/disk fstype=ext4 \
                 run_fsck=no op monitor interval=60s meta resource-stickiness=100"
            ),
        )?;
        shop.prepare("node1")?;
        Ok(shop)
    }

    /// Starts only the registry.
    pub fn without_cluster(lab: LabBuilder, runtime: Runtime) -> anyhow::Result<Shop> {
        let directory = tempfile::tempdir()?;
        let disk = SharedDisk::with_size(32 << 20)?;
        ensure!(
            Command::new("mkfs.ext4").args(["-q", disk.path()]).status()?.success(),
            "mkfs.ext4 failed"
        );

        let registries = format!("{CONTAINERS}/registries.conf");
        let lab = lab
            .podman(directory.path())?
            .content(
                &registries,
                format!("[[registry]]\nlocation = '{}'\ninsecure = true\n", Shop::REGISTRY),
            )
            .env("CONTAINERS_REGISTRIES_CONF", registries)
            .env("HOME", "/run/home")
            .tool("systole-web", systole().with_file_name("systole-web"))
            .tool("docker", "/usr/bin/docker")
            .persistent("/srv")
            .persistent("/var/lib/systole-containers")
            .command(["sh", "-c", &boot(runtime)]);

        let cluster = Cluster::of(lab.build()?);
        let groups = ControlGroups::default();
        let shop = Shop { cluster, runtime, groups, disk, _directory: directory };
        Shop::start_registry(&shop)?;
        Ok(shop)
    }

    /// Starts the registry on the client's host, with the images of `shop_images.py`.
    pub fn start_registry(cluster: &Cluster) -> anyhow::Result<()> {
        cluster.sh(CLIENT, "ip address add 10.77.0.99/32 dev lo")?;
        cluster.sh(CLIENT, &format!("echo '{USER}:{PASSWORD_HASH}' >/run/htpasswd"))?;
        cluster.sh(CLIENT, &format!("echo \"{REGISTRY_SETTINGS}\" >/run/registry.yaml"))?;
        cluster.spawn(CLIENT, &["docker-registry", "serve", "/run/registry.yaml"])?;
        let ask = format!("curl --silent --max-time 5 --noproxy '*' {}", Shop::REGISTRY);
        cluster.wait("the registry responds", || cluster.sh(CLIENT, &ask).is_ok());

        let push = [
            "/usr/bin/python3",
            "-c",
            include_str!("shop_images.py"),
            &format!("{USER}:{PASSWORD}"),
        ];
        let output = cluster.exec(CLIENT, &push, TIME_LIMIT)?;
        ensure!(output.success(), "the images cannot be pushed: {}", output.stderr);
        Ok(())
    }

    /// Lets `shop:TAG` in the registry stand for the image `shop:VERSION`.
    pub fn move_tag(cluster: &Cluster, tag: &str, version: u32) -> anyhow::Result<()> {
        let get = manifest_request(&version.to_string());
        let put = format!("{} --request PUT --data-binary @-", manifest_request(tag));
        cluster.sh(CLIENT, &format!("{get} | {put}")).map(drop)
    }

    /// The digest of `shop:VERSION`, without its algorithm.
    pub fn digest(cluster: &Cluster, version: u32) -> anyhow::Result<String> {
        let get = manifest_request(&version.to_string());
        cluster.sh(CLIENT, &format!("{get} | sha256sum | head -c 64"))
    }

    pub fn login_command(runtime: Runtime) -> String {
        format!("{} login -u {USER} -p {PASSWORD} {}", runtime.name(), Shop::REGISTRY)
    }

    /// Gives a node the application's files and the login.
    pub fn prepare(&self, node: &str) -> anyhow::Result<()> {
        let login = Shop::login_command(self.runtime);
        self.wait("the login succeeds", || self.sh(node, &login).is_ok());

        self.write(node, "compose.yaml", &Shop::compose_file())?;
        self.write(node, "password.txt", "sesame")
    }

    pub fn compose_file() -> String {
        let text = block(PAGE, "yaml", 0).replace("registry.example.org", Shop::REGISTRY);
        text.replace("postgres:17", &format!("{}/postgres:17", Shop::REGISTRY))
    }

    /// A relative path is below [`Shop::DIRECTORY`].
    pub fn write(&self, host: &str, path: &str, text: &str) -> anyhow::Result<()> {
        let script = r#"mkdir -p "$0"; cd "$0"; mkdir -p "$(dirname "$1")"; printf %s "$2" >"$1""#;
        let output =
            self.exec(host, &["sh", "-ec", script, Shop::DIRECTORY, path, text], TIME_LIMIT)?;
        ensure!(output.success(), "cannot write {path}: {}", output.stderr);
        Ok(())
    }

    /// Runs a script in [`Shop::DIRECTORY`]. Both results have all its output.
    pub fn run(&self, node: &str, script: &str) -> Result<String, String> {
        let command = format!("mkdir -p {0}; cd {0}; exec 2>&1; {script}", Shop::DIRECTORY);
        let output = self
            .exec(node, &["sh", "-ec", &command], TIME_LIMIT)
            .map_err(|error| format!("{error:#}"))?;
        self.groups.note(self);

        eprintln!("{node}$ {script}\n{}", output.stdout);
        if output.success() { Ok(output.stdout) } else { Err(output.stdout) }
    }

    /// Deploys a version from node1.
    pub fn deploy(&self, tag: &str) -> Result<String, String> {
        let engine = self.runtime.name();
        self.run(
            "node1",
            &format!("TAG={tag} systole app deploy --yes --healthy-time 2s --engine {engine}"),
        )
    }

    /// The body of a response to the client.
    pub fn get(&self, from: SocketAddr) -> anyhow::Result<String> {
        let body = self
            .sh(CLIENT, &format!("curl --silent --show-error --max-time 5 --noproxy '*' {from}"))?;
        Ok(body.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// What the replica on each node serves.
    pub fn replicas(&self) -> [String; 3] {
        [1, 2, 3].map(|node| self.get(address(node, 8080)).unwrap_or_default())
    }

    /// The manual's configuration of HAProxy.
    pub fn balancer_settings() -> String {
        format!("global\n    maxconn 400\n{}", block(HAPROXY_PAGE, "haproxy", 0))
    }

    /// The manual's Compose file with HAProxy as a service.
    pub fn balanced_compose_file() -> String {
        let text = block(HAPROXY_PAGE, "yaml", 0).replace("registry.example.org", Shop::REGISTRY);
        text.replace("haproxy:3.2", &format!("{}/haproxy:3.2", Shop::REGISTRY))
    }

    /// Starts HAProxy, and waits until it passes requests on.
    pub fn start_balancer(&self, settings: &str) -> anyhow::Result<()> {
        self.write(CLIENT, "/run/haproxy.cfg", settings)?;
        self.spawn(
            CLIENT,
            &["sh", "-c", "exec haproxy -db -f /run/haproxy.cfg >/run/haproxy.log 2>&1"],
        )?;
        self.wait("HAProxy responds", || {
            self.get(Shop::BALANCER).is_ok_and(|body| body.contains("sesame"))
        });
        Ok(())
    }

    /// A client that sends requests without retrying any.
    pub fn client(
        &self,
        to: SocketAddr,
        interval: Duration,
        timeout: Duration,
    ) -> anyhow::Result<HttpProbe> {
        HttpProbe::start(self, to, interval, timeout).context("the client's network")
    }
}

const fn address(last: u8, port: u16) -> SocketAddr {
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(10, 77, 0, last)), port)
}

/// Does what udev does. Otherwise a bridge changes its MAC address whenever its first container is removed, and a
/// response that is under way goes to the old one.
const FIX_BRIDGES: &str = "ip -o monitor link | grep --line-buffered -oE '^[0-9]+: podman[0-9]+' | while read -r index name; do
    [ -e /run/bridge.$index ] || { : >/run/bridge.$index; ip link set $name address 02:00:00:00:01:0${name#podman}; }
done &";

/// The daemon does not start while `/srv/hold` exists. The host `far` is a remote node.
fn boot(runtime: Runtime) -> String {
    let docker = format!(
        "dockerd --data-root {CONTAINERS}/docker --exec-root /run/docker --pidfile /run/docker.pid \
         --default-ulimit nofile=1024:4096 --default-ulimit nproc=4096:4096 --insecure-registry {} \
         >>/run/docker.log 2>&1 &",
        Shop::REGISTRY
    );
    format!(
        "await-recovery; mkdir -p /run/home /run/web
        {FIX_BRIDGES}
        {}
        [ $(hostname) != far ] || exec systole remote
        systole-web --state-dir /run/web $WEB_OPTIONS >/run/web.log 2>&1 &
        while :; do [ -e /srv/hold ] || systole daemon; sleep 0.2; done",
        if runtime == Runtime::Docker { docker.as_str() } else { "" }
    )
}

/// The command that sends a request for the manifest of `shop:TAG`.
fn manifest_request(tag: &str) -> String {
    const TYPE: &str = "application/vnd.docker.distribution.manifest.v2+json";
    format!(
        "curl --silent --show-error --fail --noproxy '*' --user {USER}:{PASSWORD} --header 'Accept: {TYPE}' \
         --header 'Content-Type: {TYPE}' {}/v2/shop/manifests/{tag}",
        Shop::REGISTRY
    )
}

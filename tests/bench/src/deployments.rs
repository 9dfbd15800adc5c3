//! Deployments of the manual's application, as seen by clients that never retry. Every fourth image is broken.

use std::time::{Duration, Instant};

use anyhow::{anyhow, ensure};
use tests_lab::{Cluster, HttpProbe, Runtime, Shop};

use crate::report::Report;

const CLIENTS: usize = 4;
const REQUEST_EVERY: Duration = Duration::from_millis(40);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(20);
/// The client of the address gives up early, because a lost SYN is repeated only after a second.
const PROBE_EVERY: Duration = Duration::from_millis(10);
const PROBE_TIMEOUT: Duration = Duration::from_millis(50);
const SINGLE_PORT: u16 = 8081;
const RECOVERY_MAX: Duration = Duration::from_secs(180);

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Number of deployments
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..40))]
    count: u32,
    /// Number of times that the host of a single container is switched off afterwards
    #[arg(long, default_value_t = 3)]
    losses: u32,
    /// What to measure
    #[arg(long, value_enum, value_delimiter = ',', default_value = "podman,docker,swarm")]
    stacks: Vec<Stack>,
    /// Print JSON with all values instead of a table
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Stack {
    Podman,
    Docker,
    Swarm,
}

impl Stack {
    fn name(self) -> &'static str {
        match self {
            Stack::Podman => "Systole, Podman",
            Stack::Docker => "Systole, Docker",
            Stack::Swarm => "Docker Swarm",
        }
    }

    /// Returns with version 1 running behind HAProxy.
    fn start(self) -> anyhow::Result<Shop> {
        if self == Stack::Swarm {
            return start_swarm();
        }

        let shop =
            Shop::start(if self == Stack::Podman { Runtime::Podman } else { Runtime::Docker })?;
        shop.deploy("1").map_err(|output| anyhow!(output))?;
        shop.start_balancer(&Shop::balancer_settings())?;
        Ok(shop)
    }

    fn deploy(self, shop: &Shop, tag: &str) -> Result<String, String> {
        match self {
            Stack::Swarm => shop.run(
                "node1",
                &format!(
                    "docker service update --quiet --with-registry-auth --image {}/shop:{tag} web",
                    Shop::REGISTRY
                ),
            ),
            _ => shop.deploy(tag),
        }
    }
}

/// Swarm has neither jobs that order an update nor moving volumes, so it runs only the replicas. Its routing mesh needs
/// IPVS, so they publish their ports on the hosts, and HAProxy checks those.
fn start_swarm() -> anyhow::Result<Shop> {
    let shop =
        Shop::without_cluster(Cluster::lab("swarm", 3).content("/srv/hold", ""), Runtime::Docker)?;
    shop.power_on_nodes()?;
    shop.prepare("node1")?;

    let init = "docker swarm init --advertise-addr 10.77.0.1 >/dev/null; docker swarm join-token --quiet manager";
    let token = shop.follow("node1", init);
    for node in ["node2", "node3"] {
        shop.wait("Docker responds", || shop.sh(node, "docker version").is_ok());
        shop.follow(node, &format!("docker swarm join --token {} 10.77.0.1", token.trim()));
    }

    let create = format!(
        "docker secret create password password.txt
        docker service create --quiet --name web --replicas 3 --replicas-max-per-node 1 --secret password \
            --publish mode=host,published=8080,target=80 --with-registry-auth --update-monitor 2s \
            --update-failure-action rollback --health-cmd 'wget -qO- 127.0.0.1' --health-interval 1s {}/shop:1",
        Shop::REGISTRY
    );
    shop.run("node1", &create).map_err(|output| anyhow!(output))?;

    let settings = Shop::balancer_settings().replace("/primary?resource=shop-web", "/");
    shop.start_balancer(&settings.replace("port 7630 check-ssl verify none", ""))?;
    Ok(shop)
}

pub(crate) fn run(args: &Args) -> anyhow::Result<()> {
    let mut report = Report::default();
    let mut failures = 0;
    for stack in &args.stacks {
        let failed = measure(*stack, args, &mut report)?;
        failures += if *stack == Stack::Swarm { 0 } else { failed };
    }

    report.print(args.json);
    ensure!(failures == 0, "{failures} requests through HAProxy have failed");
    Ok(())
}

/// Returns the number of requests that have failed.
fn measure(stack: Stack, args: &Args, report: &mut Report) -> anyhow::Result<usize> {
    let shop = stack.start()?;
    let client = |_| shop.client(Shop::BALANCER, REQUEST_EVERY, REQUEST_TIMEOUT);
    let clients: Vec<HttpProbe> = (0..CLIENTS).map(client).collect::<anyhow::Result<_>>()?;
    let probe = (stack != Stack::Swarm)
        .then(|| shop.client(Shop::WEB, PROBE_EVERY, PROBE_TIMEOUT))
        .transpose()?;
    let name = stack.name();

    let mut version = 1;
    for number in 2..=args.count + 1 {
        let is_broken = number % 4 == 1;
        let since = Instant::now();
        let result =
            stack.deploy(&shop, &format!("{}{number}", if is_broken { "broken-" } else { "" }));
        report.add_time(
            name,
            if is_broken { "failed deployment" } else { "deployment" },
            since.elapsed(),
        );

        // Swarm's command also succeeds after a rollback.
        ensure!(
            stack == Stack::Swarm || result.is_err() == is_broken,
            "{result:?}\n{}",
            shop.consoles()
        );
        version = if is_broken { version } else { number };
        let expected = format!("{version} sesame");
        shop.wait("all replicas serve the right version", || {
            shop.replicas() == [expected.as_str(); 3]
        });

        let slowest =
            clients.iter().map(|client| client.longest_gap(since)).max().unwrap_or_default();
        report.add_time(name, "longest gap through HAProxy", slowest);
        if let Some(probe) = &probe {
            report.add_time(name, "longest gap through the address", probe.longest_gap(since));
        }
    }

    let requests: usize = clients.iter().map(|client| client.samples().len()).sum();
    let failures: usize = clients.iter().map(HttpProbe::failures).sum();
    report.add(name, "requests through HAProxy", "", requests as f64);
    report.add(name, "failed requests through HAProxy", "", failures as f64);

    drop((clients, probe));
    start_single(stack, &shop)?;
    for _ in 0..args.losses {
        report.add_time(name, "outage after a lost host", lose_host(&shop, stack)?);
    }
    Ok(failures)
}

/// A service with one container, on [`SINGLE_PORT`] of its host.
fn start_single(stack: Stack, shop: &Shop) -> anyhow::Result<()> {
    let image = format!("{}/shop:1", Shop::REGISTRY);
    let command = if stack == Stack::Swarm {
        format!(
            "docker service create --quiet --name single --with-registry-auth \
             --publish mode=host,published={SINGLE_PORT},target=80 {image}"
        )
    } else {
        let file = format!(
            "name: single\nservices: {{web: {{image: '{image}', restart: always, ports: ['{SINGLE_PORT}:80']}}}}"
        );
        shop.write("node1", "single.yaml", &file)?;
        format!(
            "systole app deploy single.yaml --yes --healthy-time 2s --engine {}",
            shop.runtime.name()
        )
    };
    shop.run("node1", &command).map(drop).map_err(|output| anyhow!(output))
}

/// Returns the time until another host answers.
fn lose_host(shop: &Shop, stack: Stack) -> anyhow::Result<Duration> {
    let answers = |node: &str| {
        let address = shop.address(node).ok()?;
        shop.get((address, SINGLE_PORT).into()).ok()
    };
    let is_whole = match stack {
        Stack::Swarm => "test $(docker node ls | grep -c 'Ready.*\\(Leader\\|Reachable\\)') = 3",
        _ => "systole health && ! systole stonith readiness --json | grep -q unknown",
    };
    shop.wait_for(RECOVERY_MAX, "all hosts are ready", || shop.sh("node1", is_whole).is_ok());

    let (lost, others): (Vec<&String>, Vec<&String>) =
        shop.nodes().iter().partition(|node| answers(node).is_some());
    let [lost] = lost[..] else { anyhow::bail!("the container runs on {lost:?}") };
    shop.power_off(lost)?;
    let time = shop.wait_for(RECOVERY_MAX, "another host answers", || {
        others.iter().any(|node| answers(node).is_some())
    });

    if stack == Stack::Swarm {
        shop.power_on(lost)?;
    }
    Ok(time)
}

//! Failover of containers and their addresses, with the commands of the manual where it has them.
//! Needs podman, runc and busybox-static.

mod applications;
mod compose;
mod daily_work;
mod differential;
mod engines;
mod image_data;
mod kept_data;
mod logs;
mod neighbours;
mod recovery;
mod relocation;
mod updates;

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::{Duration, Instant};

use tests_lab::{Bmc, CLIENT, Cluster, ControlGroups, Lab, commands};

const PAGE: &str = include_str!("../../../manual/src/containers.md");
const VIP: Ipv4Addr = Ipv4Addr::new(10, 77, 0, 100);
/// Containers take some time on a busy machine.
const TIME_LIMIT: Duration = Duration::from_secs(90);

/// Creates an image with busybox as a web server that returns the host name. `serve` exits on a stop signal,
/// and the bundle agent runs `true` to check that a container is running.
pub(crate) const MAKE_IMAGE: &str = "set -e; d=$(mktemp -d); mkdir $d/bin $d/www; cp /bin/busybox $d/bin/\n\
    for n in sh httpd sleep true; do ln -s busybox $d/bin/$n; done\n\
    printf '#!/bin/sh\nhttpd -p 80 -h /www\ntrap exit TERM\nwhile :; do sleep 9 & wait; done\n' \
        >$d/bin/serve; chmod +x $d/bin/serve\n\
    hostname >$d/www/index.html\n\
    tar -C $d -c . | podman import --change 'CMD [\"serve\"]' - web:1; rm -r $d";

/// Docker's daemon, restarted if it is killed.
const DOCKER: &str = "while :; do dockerd --data-root /var/lib/containers/docker \
    --exec-root /run/docker --pidfile /run/docker.pid --default-ulimit nofile=1024:4096 \
    --default-ulimit nproc=4096:4096 >>/run/docker.log 2>&1; sleep 0.2; done &";

fn lab(directory: &Path, services: &str) -> Lab {
    // Restart the daemon if it is killed.
    let boot = format!(
        "await-recovery
        {services} while :; do systole daemon; sleep 0.2; done"
    );
    let boot = ["sh", "-c", &boot];
    let builder = Lab::cluster("container", 3).command(boot).bmc(Bmc::IpmiSim);
    let builder = builder.podman(directory).unwrap();
    builder.secret("/etc/pacemaker/authkey", "the key of this test").build().unwrap()
}

/// A cluster whose nodes have the image.
fn start(directory: &Path) -> Cluster {
    start_with(directory, "", MAKE_IMAGE)
}

/// Like `start`, with these services and this image.
fn start_with(directory: &Path, services: &str, make_image: &str) -> Cluster {
    let cluster = Cluster::start_lab(lab(directory, services));
    std::thread::scope(|scope| {
        let cluster = &cluster;
        for node in cluster.nodes() {
            scope.spawn(move || cluster.follow(node, make_image));
        }
    });
    cluster.make_fence_devices();
    cluster
}

#[test]
#[ignore = "needs root and packages"]
fn a_container_is_failed_over_with_its_address() {
    let directory = tempfile::tempdir().unwrap();
    // Removed after the hosts have exited.
    let groups = ControlGroups::default();
    let cluster = start(directory.path());
    let create = commands(PAGE, 0).replace("docker.io/library/nginx:1.27", "web:1");
    cluster.follow("node1", &create.replace("interval=5s", "interval=1h"));

    let answers = cluster.watch_http(SocketAddr::from(([10, 77, 0, 104], 8080)));
    let mut old = String::new();
    cluster.wait_for(TIME_LIMIT, "the container answers", || {
        old = answers.answers().pop().map(|answers| answers.by).unwrap_or_default();
        !old.is_empty()
    });
    groups.note(&cluster);

    let since = Instant::now();
    cluster.power_off(&old).unwrap();
    cluster.wait_for(TIME_LIMIT, "the container answers from another host", || {
        answers.answered_after(since).is_some_and(|by| by != old)
    });
    let tenures = answers.answers();
    let [before, after] = &tenures[..] else { panic!("two hosts answer, not {tenures:?}") };
    let off = cluster.switched_off(&old, since).unwrap();
    assert!(before.by == old && after.first > off.at, "{tenures:?}");
    println!("{old} to {}: answers {:?} after the power cut", after.by, after.last - since);
    let history = cluster.fencing_of(&after.by, &old);
    assert!(history.iter().any(|entry| entry.state == "done"), "{history:?}");

    // The host boots with the dead container on its disk; the running one stays where it is.
    cluster.wait_formed();
    let new = after.by.clone();
    let one = || answers.answers().pop().is_some_and(|answers| answers.by == new);
    cluster.stays(Duration::from_secs(2), "it stays where it is", one);
    let running = |node: &str| cluster.sh(node, "podman ps --format '{{.Names}}'").unwrap();
    for node in cluster.nodes() {
        assert_eq!(running(node).trim(), if *node == new { "site-web" } else { "" }, "{node}");
    }
    groups.note(&cluster);

    // Moving the resource back replaces the dead container.
    let since = Instant::now();
    for node in cluster.nodes().iter().filter(|node| **node != old) {
        cluster.must(node, &format!("node standby {node}"));
    }
    cluster.wait_for(TIME_LIMIT, "the container answers from the first host again", || {
        answers.answered_after(since).is_some_and(|by| by == old)
    });
    assert_eq!(running(&old).trim(), "site-web");
    assert_eq!(running(&new).trim(), "");
    groups.note(&cluster);

    // A killed container is detected before its monitor is due.
    cluster.settle();
    cluster.sh(&old, "podman kill site-web").unwrap();
    let since = Instant::now();
    cluster.wait_for(TIME_LIMIT, "the container was started again", || {
        answers.answered_after(since).is_some()
    });
    groups.note(&cluster);

    // The bundle agent does not report its container's process, so the runtime is queried for it.
    cluster.must(
        &old,
        "resource create job ocf:heartbeat:podman image=web:1 run_opts=--network=none \
         op start timeout=90s op stop timeout=90s op monitor interval=1h timeout=90s",
    );
    let process = "podman inspect --format '{{.State.Pid}}' job";
    let watched = format!(
        "pid=$({process}) && \
         grep -qs \"^Pid:[[:space:]]*$pid$\" /proc/$(cat /run/systole/systole.lock)/fdinfo/*"
    );
    let is_watched = || cluster.sh(&old, &watched).is_ok();
    cluster.wait_for(TIME_LIMIT, "its process is watched", is_watched);
    let first = cluster.sh(&old, process).unwrap();
    cluster.sh(&old, "podman kill job").unwrap();
    cluster.wait_for(TIME_LIMIT, "it was started again", || {
        is_watched() && cluster.sh(&old, process).is_ok_and(|now| now != first)
    });
    groups.note(&cluster);
}

/// Podman removes a container from its storage first, and then from its database.
const HALF_REMOVED: &str = "podman create --name web web:1
    echo [] >$(ls /var/lib/containers/storage/*-containers/containers.json)
    podman container inspect web 2>&1 | grep 'container not known'";

#[test]
#[ignore = "needs root and packages"]
fn a_container_starts_where_a_power_cut_has_interrupted_its_removal() {
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let cluster = start(directory.path());
    for node in cluster.nodes() {
        cluster.sh(node, HALF_REMOVED).unwrap();
    }

    cluster
        .must("node1", "resource create web ocf:systole:container image=web:1 name=web --wait=80");
    groups.note(&cluster);

    let runs = |node: &&String| cluster.sh(node, "podman exec web true").is_ok();
    assert_eq!(cluster.nodes().iter().filter(runs).count(), 1);
    assert_eq!(cluster.json("node1", "status").unwrap()["failures"], serde_json::json!([]));
    cluster.must("node1", "resource disable web --wait=80");
}

const COMPOSE: &str = "services:
  front:
    image: localhost/web:1
    command: [serve]
    ports: [8081:80]
    restart: always";

#[test]
#[ignore = "needs root and packages"]
fn the_replicas_of_a_bundle_run_on_different_nodes_and_move_with_their_addresses() {
    let directory = tempfile::tempdir().unwrap();
    // Removed after the hosts have exited.
    let groups = ControlGroups::default();
    let cluster = start(directory.path());
    cluster.follow("node1", &commands(PAGE, 1));

    let replicas = [110, 111].map(|last| SocketAddr::from(([10, 77, 0, last], 80)));
    let replicas = replicas.map(|at| cluster.watch_http(at));
    let by = |at: usize| replicas[at].answers().pop().map(|answers| answers.by);
    cluster.wait_for(TIME_LIMIT, "both replicas answer", || by(0).is_some() && by(1).is_some());
    groups.note(&cluster);
    let (old, other) = (by(0).unwrap(), by(1).unwrap());
    assert_ne!(old, other, "each replica has a node of its own");

    let since = Instant::now();
    cluster.power_off(&old).unwrap();
    cluster.wait_for(TIME_LIMIT, "the lost replica answers from another node", || {
        replicas[0].answered_after(since).is_some_and(|by| by != old)
    });
    assert_ne!(by(0), by(1), "the nodes that are left have one each");
    assert_eq!(replicas[1].answers().len(), 1, "the other replica was left alone");
    groups.note(&cluster);

    // A service from a Compose file becomes another resource.
    let write = format!("mkdir /run/shop && echo '{COMPOSE}' >/run/shop/compose.yaml");
    cluster.sh(&other, &write).unwrap();
    let said = cluster.must(&other, "import /run/shop/compose.yaml --yes");
    assert!(said.contains("systole resource enable shop-front"), "{said}");
    cluster.must(&other, "resource enable shop-front");
    let ask =
        "for n in 1 2 3; do curl --silent --max-time 1 http://10.77.0.$n:8081 && exit; done; false";
    cluster.wait_for(TIME_LIMIT, "it answers", || cluster.sh(CLIENT, ask).is_ok());
    groups.note(&cluster);
}

/// The image contains neither cluster software nor agents.
const INHABITED: &str = r#"<bundle id="site">
    <podman image="web:1" replicas="2"/>
    <network ip-range-start="10.77.0.120"><port-mapping id="site-port" port="80"/></network>
    <primitive id="server" class="ocf" provider="systole" type="process">
        <instance_attributes id="server-params">
            <nvpair id="server-command" name="command" value="/bin/httpd -f -p 80 -h /www"/>
        </instance_attributes>
        <operations><op id="server-monitor" name="monitor" interval="1s" timeout="20s"/></operations>
    </primitive>
</bundle>"#;

#[test]
#[ignore = "needs root and packages"]
fn a_resource_inside_of_a_bundle_is_recovered_with_or_without_its_container() {
    let directory = tempfile::tempdir().unwrap();
    // Removed after the hosts have exited.
    let groups = ControlGroups::default();
    let cluster = start(directory.path());
    // On a busy machine, podman may need more than the usual 20 s.
    cluster.sh("node1", "crm_attribute -t op_defaults -n timeout -v 80s").unwrap();
    cluster.follow("node1", &commands(PAGE, 2).replace("interval=10s", "interval=1s"));

    let replicas = [120, 121].map(|last| SocketAddr::from(([10, 77, 0, last], 80)));
    let replicas = replicas.map(|at| cluster.watch_http(at));
    let by = |at: usize| replicas[at].answers().pop().map(|answers| answers.by);
    cluster.wait_for(TIME_LIMIT, "both replicas answer", || by(0).is_some() && by(1).is_some());
    groups.note(&cluster);
    let home = by(0).unwrap();
    assert_ne!(Some(&home), by(1).as_ref(), "each replica has a node of its own");
    let container = || cluster.sh(&home, "podman ps --quiet --no-trunc").unwrap();
    let first = container();
    let answers_again = |what: &str| {
        let since = Instant::now();
        cluster.wait_for(TIME_LIMIT, what, || replicas[0].answered_after(since).is_some());
    };

    // The host's binary is PID 1, and is read-only inside the container.
    let read = |file: &str| {
        cluster.sh(&home, &format!("podman exec site-podman-0 /bin/busybox cat {file}")).unwrap()
    };
    let (command, mounts) = (read("/proc/1/cmdline"), read("/proc/mounts"));
    assert!(command.contains("/opt/systole/program"), "{command}");
    let mount = mounts.lines().find(|line| line.contains(" /opt/systole/program "));
    assert!(mount.is_some_and(|line| line.contains(" ro,")), "{mounts}");

    // Only the service fails. One of its processes may exit on its own first, which makes `killall` fail.
    let kill = "podman exec site-podman-0 /bin/busybox killall httpd || true";
    cluster.sh(&home, kill).unwrap();
    answers_again("the service is started again");
    assert_eq!(container(), first, "its container goes on");

    // Only the cluster's daemon fails.
    cluster.settle();
    let began = Instant::now();
    cluster.kill_daemon(&home);
    cluster.wait_formed();
    cluster.settle();
    assert_eq!(container(), first, "nothing is restarted");
    let tenures = replicas[0].answers();
    assert!(tenures.last().is_some_and(|last| last.last > began), "{tenures:?}");

    // The container fails.
    cluster.sh(&home, "podman kill site-podman-0").unwrap();
    answers_again("the container is started again");
    cluster.settle();
    groups.note(&cluster);

    // The container's host fails.
    let (home, since) = (by(0).unwrap(), Instant::now());
    cluster.power_off(&home).unwrap();
    cluster.wait_for(TIME_LIMIT, "the lost replica answers from another node", || {
        replicas[0].answered_after(since).is_some_and(|by| by != home)
    });
    let off = cluster.switched_off(&home, since).unwrap();
    assert!(replicas[0].answers().last().unwrap().first > off.at, "not before the fence");
    groups.note(&cluster);

    let node = cluster.another(&[&home]).to_owned();
    two_replicas_share_a_node(&cluster, &node, &groups);

    // A nonexistent image.
    let missing = INHABITED.replace("site", "lost").replace("server", "other");
    let missing = missing.replace("web:1", "localhost/nowhere:1").replace(".120", ".140");
    cluster.sh(&node, &format!("cibadmin -C -o resources -X '{missing}'")).unwrap();
    cluster.wait_for(TIME_LIMIT, "the reason is told", || {
        cluster.ok(&node, "status").is_ok_and(|text| text.contains("localhost/nowhere:1"))
    });
    groups.note(&cluster);
}

/// Each replica has its own address and its own log on the host. The runtime gets the options and the
/// command.
fn two_replicas_share_a_node(cluster: &Cluster, node: &str, groups: &ControlGroups) {
    let more = "replicas=\"2\" replicas-per-host=\"2\" options=\"--env COLOUR=green\" \
                run-command=\"/opt/systole/bin/start\"";
    let pair = INHABITED.replace("site", "pair").replace("server", "twin");
    let pair = pair.replace(".120", ".130").replace("replicas=\"2\"", more);
    let others = cluster.nodes().iter().filter(|other| *other != node);
    let bans = others.map(|other| {
        format!(
            "<rsc_location id=\"not-{other}\" rsc=\"pair\" node=\"{other}\" score=\"-INFINITY\"/>"
        )
    });
    let bans: String = bans.collect();
    let create = format!(
        "cibadmin --modify -o configuration -X '<configuration><resources>{pair}</resources>\
         <constraints>{bans}</constraints></configuration>'"
    );
    cluster.sh(node, &create).unwrap();
    let twins = [130, 131].map(|last| SocketAddr::from(([10, 77, 0, last], 80)));
    let twins = twins.map(|at| cluster.watch_http(at));
    let by = |at: usize| twins[at].answers().pop().map(|answers| answers.by);
    cluster.wait_for(TIME_LIMIT, "both replicas answer", || by(0).is_some() && by(1).is_some());
    groups.note(cluster);
    assert_eq!([by(0).as_deref(), by(1).as_deref()], [Some(node); 2]);
    for number in 0..2 {
        let colour = format!("podman exec pair-podman-{number} sh -c 'echo $COLOUR'");
        assert_eq!(cluster.sh(node, &colour).unwrap().trim(), "green");
        let log = format!("/var/log/pacemaker/bundles/pair-{number}/pacemaker/pacemaker.log");
        let look = format!("grep 'a cluster connected' {log}");
        cluster.wait("the host has its log", || cluster.sh(node, &look).is_ok());
    }
}

/// The image has settings but no programs: the containers use their hosts' programs. Agents switch users with
/// `su`, which needs the PAM settings and a world-accessible root directory.
const MAKE_EMPTY_IMAGE: &str = "set -e; d=$(mktemp -d); cd $d\n\
    mkdir -p etc usr var/lib/redis var/log run/redis tmp srv; chmod 755 .; chmod 1777 tmp\n\
    for n in bin sbin lib lib64; do ln -s usr/$n $n; done; ln -s /run var/run\n\
    cd /etc; cp -a alternatives group ld.so.cache login.defs nsswitch.conf pam.d passwd security $d/etc\n\
    cd $d; sed 's/:.*/:*:::::::/' etc/passwd >etc/shadow\n\
    printf 'bind 0.0.0.0\\nprotected-mode no\\ndir /var/lib/redis\\nappendonly yes\\nrepl-diskless-sync-delay 0\\n' \
        >etc/redis.conf\n\
    chown -R redis var/lib/redis run/redis\n\
    tar -c . | podman import - host:1; rm -r $d; install -d -o redis /var/lib/containers/redis";

const REDIS: &str = r#"<bundle id="store">
    <podman image="host:1" replicas="2" promoted-max="1" network="host"/>
    <network control-port="3121"/>
    <storage>
        <storage-mapping id="store-usr" source-dir="/usr" target-dir="/usr" options="ro"/>
        <storage-mapping id="store-data" source-dir="/var/lib/containers/redis"
            target-dir="/var/lib/redis"/>
    </storage>
    <primitive id="redis" class="ocf" provider="heartbeat" type="redis">
        <meta_attributes id="redis-meta">
            <nvpair id="redis-target" name="container-attribute-target" value="host"/>
            <nvpair id="redis-notify" name="notify" value="true"/>
        </meta_attributes>
        <instance_attributes id="redis-params">
            <nvpair id="redis-config" name="config" value="/etc/redis.conf"/>
            <nvpair id="redis-rundir" name="rundir" value="/run/redis"/>
        </instance_attributes>
        <operations>
            <op id="redis-watch" name="monitor" interval="2s" timeout="30s" role="Promoted"/>
            <op id="redis-monitor" name="monitor" interval="3s" timeout="30s" role="Unpromoted"/>
        </operations>
    </primitive>
</bundle>"#;

/// The address is colocated with the writable instance. The third node only provides a vote, because the
/// agent may prefer an instance without data.
const WITH_ADDRESS: &str = r#"<constraints>
    <rsc_location id="two-stores" rsc="store" node="node3" score="-INFINITY"/>
    <rsc_colocation id="vip-store" rsc="vip" with-rsc="store" with-rsc-role="Promoted"
        score="INFINITY"/>
    <rsc_order id="store-vip" first="store" first-action="promote" then="vip"/>
</constraints>"#;

/// Writes numbers, and records the ones that both instances have.
const WRITE: &str = "n=0; while sleep 0.01; do n=$((n+1))\n\
    said=$(printf 'set key%s here\\nwait 1 500\\n' $n | timeout 2 redis-cli -h 10.77.0.100 | tr '\\n' ' ')\n\
    [ \"$said\" != 'OK 1 ' ] || echo key$n >>/run/written; done";

#[test]
#[ignore = "needs root and packages"]
fn acknowledged_writes_of_a_bundled_database_survive_a_power_cut() {
    let directory = tempfile::tempdir().unwrap();
    // Removed after the hosts have exited.
    let groups = ControlGroups::default();
    let cluster = start_with(directory.path(), "", MAKE_EMPTY_IMAGE);
    cluster.sh("node1", &format!("cibadmin -C -o resources -X '{REDIS}'")).unwrap();
    cluster.make_vip("vip", VIP, "");
    cluster.sh("node1", &format!("cibadmin -M -o constraints -X '{WITH_ADDRESS}'")).unwrap();
    cluster.spawn(CLIENT, &["sh", "-c", WRITE]).unwrap();

    let written = || {
        let count = cluster.sh(CLIENT, "cat /run/written | wc -l").unwrap_or_default();
        count.trim().parse::<u32>().unwrap_or(0)
    };
    cluster.wait_for(TIME_LIMIT, "both instances have what is written", || written() > 100);
    groups.note(&cluster);
    let watch = cluster.watch(VIP);
    let home = cluster.wait_owner(&watch, None);
    cluster.power_off(&home).unwrap();
    let new = cluster.wait_owner(&watch, Some(&home));
    let before = written();
    cluster.wait_for(TIME_LIMIT, "writes go on", || written() > before + 10);
    groups.note(&cluster);
    let lost = "sed 's/^/get /' /run/written | redis-cli -h 10.77.0.100 | grep -cvx here || true";
    assert_eq!(cluster.sh(CLIENT, lost).unwrap().trim(), "0", "{home} to {new}");
}

#[test]
#[ignore = "needs root and packages"]
fn a_bundle_runs_in_docker_and_survives_the_exit_of_its_daemon() {
    let directory = tempfile::tempdir().unwrap();
    // Removed after the hosts have exited.
    let groups = ControlGroups::default();
    let make_image = MAKE_IMAGE.replace("podman import", "docker import");
    let make_image =
        format!("until docker version; do sleep 0.2; done >/dev/null 2>&1; {make_image}");
    let cluster = start_with(directory.path(), DOCKER, &make_image);
    cluster.sh("node1", "crm_attribute -t op_defaults -n timeout -v 80s").unwrap();
    let bundle = INHABITED.replace("<podman", "<docker");
    cluster.sh("node1", &format!("cibadmin -C -o resources -X '{bundle}'")).unwrap();

    let replicas = [120, 121].map(|last| SocketAddr::from(([10, 77, 0, last], 80)));
    let replicas = replicas.map(|at| cluster.watch_http(at));
    let by = |at: usize| replicas[at].answers().pop().map(|answers| answers.by);
    cluster.wait_for(TIME_LIMIT, "both replicas answer", || by(0).is_some() && by(1).is_some());
    groups.note(&cluster);
    let home = by(0).unwrap();
    assert_ne!(Some(&home), by(1).as_ref(), "each replica has a node of its own");

    // Docker stops the containers when its daemon restarts. The container's monitor runs once a minute.
    cluster.settle();
    let containers = || {
        let list = "docker ps --quiet --no-trunc --filter name=site-docker-0";
        cluster.nodes().iter().filter_map(|node| cluster.sh(node, list).ok()).collect::<String>()
    };
    let first = containers();
    cluster.sh(&home, "kill -9 $(cat /run/docker.pid)").unwrap();
    cluster.wait_for(2 * TIME_LIMIT, "there is a new container", || {
        let now = containers();
        !now.is_empty() && !now.contains(&first)
    });
    let since = Instant::now();
    cluster.wait_for(TIME_LIMIT, "it answers", || replicas[0].answered_after(since).is_some());
    cluster.settle();
    groups.note(&cluster);

    let (home, since) = (by(0).unwrap(), Instant::now());
    cluster.power_off(&home).unwrap();
    cluster.wait_for(TIME_LIMIT, "the lost replica answers from another node", || {
        replicas[0].answered_after(since).is_some_and(|by| by != home)
    });
    let off = cluster.switched_off(&home, since).unwrap();
    assert!(replicas[0].answers().last().unwrap().first > off.at, "not before the fence");
    groups.note(&cluster);
}

/// Debian with Pacemaker's own remote daemon. A container has no service manager to create the directories in
/// /run.
fn make_debian(archive: &Path) {
    let mut make = std::process::Command::new("mmdebstrap");
    make.args(["--quiet", "--variant=essential", "--skip=cleanup/run"]);
    make.arg("--include=pacemaker-remote,procps,resource-agents");
    make.arg(
        "--customize-hook=chroot \"$1\" install -d -o hacluster -g haclient /run/crm \
         /run/resource-agents",
    );
    let status = make.arg("bookworm").arg(archive).status().expect("mmdebstrap");
    assert!(status.success(), "mmdebstrap: {status}");
}

const EQUIPPED: &str = r#"<bundle id="box">
    <podman image="debian:1" replicas="1"/>
    <network ip-range-start="10.77.0.130"/>
    <primitive id="inner" class="ocf" provider="heartbeat" type="Dummy">
        <operations><op id="inner-monitor" name="monitor" interval="1s" timeout="20s"/></operations>
    </primitive>
</bundle>"#;

#[test]
#[ignore = "needs root and packages"]
fn an_image_uses_its_own_remote_daemon() {
    let directory = tempfile::tempdir().unwrap();
    // Removed after the hosts have exited.
    let groups = ControlGroups::default();
    let archive = directory.path().join("debian.tar");
    make_debian(&archive);
    let import = format!("podman import {} debian:1", archive.display());
    let cluster = start_with(directory.path(), "", &import);
    cluster.sh("node1", "crm_attribute -t op_defaults -n timeout -v 80s").unwrap();
    cluster.sh("node1", &format!("cibadmin -C -o resources -X '{EQUIPPED}'")).unwrap();

    const STATE: &str = "/run/resource-agents/Dummy-inner.state";
    let inside = |line: &str| {
        let line = format!("podman exec box-podman-0 {line}");
        cluster.nodes().iter().find_map(|node| cluster.sh(node, &line).ok())
    };
    let runs = || inside(&format!("stat {STATE}")).is_some();
    cluster.wait_for(2 * TIME_LIMIT, "the resource runs inside", runs);
    groups.note(&cluster);
    assert_eq!(inside("readlink /proc/1/exe").unwrap().trim(), "/usr/sbin/pacemaker-remoted");

    cluster.settle();
    inside(&format!("rm {STATE}")).unwrap();
    cluster.wait("the failure is noticed and repaired", runs);
    cluster.wait("it is counted", || {
        cluster.sh("node1", "crm_mon -1 -f").unwrap().contains("fail-count=1")
    });
    groups.note(&cluster);
}

#[test]
#[ignore = "needs root and packages"]
fn a_bundle_has_health_checks_and_secrets() {
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let cluster = start(directory.path());
    let follow = |commands: &str| {
        cluster.follow("node1", commands);
        cluster.settle();
    };
    follow(&commands(PAGE, 1).replace("replicas=2", "replicas=1"));
    let health = commands(tests_lab::section(PAGE, "Health checks"), 0);
    follow(&format!("{} --rolling --healthy-time 2s", health.trim()));
    follow(&commands(tests_lab::section(PAGE, "Secrets"), 0));
    let inside = |script: &str| {
        let command = format!("podman exec web-podman-0 sh -c '{script}'");
        cluster.nodes().iter().find_map(|node| cluster.sh(node, &command).ok()).unwrap_or_default()
    };
    assert_eq!(
        inside("echo $DB_PASSWORD; busybox cat /run/secrets/DB_PASSWORD").trim(),
        "open sesame\nopen sesame"
    );
    assert!(!cluster.must("node1", "cib show").contains("sesame"));
    assert_eq!(cluster.json("node1", "status").unwrap()["failures"], serde_json::json!([]));
    for (wrong, error) in [("helth_port=80", "health_port"), ("health_port=x", "not a port number")]
    {
        let refused =
            cluster.must_fail("node1", &format!("resource bundle update web params {wrong}"));
        assert!(refused.contains(error), "{refused}");
    }

    inside("busybox rm /www/index.html");
    cluster.wait_says("node1", "status", "GET /index.html on port 80: HTTP status 404");
    cluster.wait("the container is replaced", || {
        inside("busybox cat /www/index.html").contains("node")
    });
    groups.note(&cluster);
    follow("systole resource delete web");
    for node in cluster.nodes() {
        cluster.sh(node, "! grep -r sesame /run/resource-agents").unwrap();
    }
}

#[test]
#[ignore = "needs root and packages"]
fn an_imported_service_waits_until_its_dependency_is_healthy() {
    const IMPORT: &str = "cd /run; cat >compose.yaml <<END
name: shop
services:
  db: {image: 'localhost/web:1', network_mode: none, healthcheck: {test: test -e /ready}}
  app: {image: 'localhost/web:1', network_mode: none, depends_on: {db: {condition: service_healthy}}}
END
systole import compose.yaml --yes; systole import compose.yaml --dry-run
systole resource enable shop-app; systole resource enable shop-db";
    let directory = tempfile::tempdir().unwrap();
    let groups = ControlGroups::default();
    let cluster = start(directory.path());
    cluster.follow("node1", IMPORT);
    let succeeds = |service: &str, command: &str| {
        let command = format!("podman exec shop-{service}-podman-0 {command}");
        cluster.nodes().iter().any(|node| cluster.sh(node, &command).is_ok())
    };
    cluster.wait_for(TIME_LIMIT, "db runs", || succeeds("db", "true"));
    cluster.stays(Duration::from_secs(5), "app waits", || !succeeds("app", "true"));
    assert!(succeeds("db", "busybox touch /ready"));
    cluster.wait_for(TIME_LIMIT, "app runs", || succeeds("app", "true"));
    groups.note(&cluster);
}

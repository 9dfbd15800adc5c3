//! Patroni and etcd on three hosts, as the baseline for the database.

use std::path::Path;

use anyhow::{Context, ensure};
use tests_lab::{Cluster, Database, LabBuilder, Writers};

/// The directory of etcd's data.
pub(crate) const STATE: &str = "/var/lib/etcd";

/// Patroni's defaults, except for quorum commit and the shortest lease that it accepts.
const PATRONI: &str = r#"chown postgres: /var/lib/postgresql; install -d -o postgres /run/postgresql; cd /var/lib/postgresql
name=$(hostname); ip=10.77.0.${name#node}
$ETCD --name $name --data-dir /var/lib/etcd/data --listen-client-urls http://0.0.0.0:2379 --advertise-client-urls http://$ip:2379 \
    --listen-peer-urls http://0.0.0.0:2380 --initial-advertise-peer-urls http://$ip:2380 \
    --initial-cluster node1=http://10.77.0.1:2380,node2=http://10.77.0.2:2380,node3=http://10.77.0.3:2380 &
cat >patroni.yml <<END
scope: pg
name: $name
restapi: {listen: "0.0.0.0:8008", connect_address: "$ip:8008"}
etcd3: {hosts: "10.77.0.1:2379,10.77.0.2:2379,10.77.0.3:2379"}
bootstrap:
  dcs: {ttl: 20, loop_wait: 2, retry_timeout: 3, synchronous_mode: quorum, postgresql: {use_pg_rewind: true}}
  initdb: [data-checksums]
postgresql:
  listen: 0.0.0.0:5432
  connect_address: $ip:5432
  data_dir: /var/lib/postgresql/data
  bin_dir: /usr/lib/postgresql/15/bin
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
  pg_hba: ["local all all trust", "host all,replication all all trust"]
watchdog: {mode: "off"}
END
while runuser -u postgres -- $PATRONI patroni.yml; [ $? = 137 ]; do :; done"#;

/// A redundant database with the writers' table.
pub(crate) fn start(lab: LabBuilder, patroni: &Path, etcd: &Path) -> anyhow::Result<Cluster> {
    ensure!(etcd.exists(), "{} is missing: install etcd-server", etcd.display());
    let lab =
        lab.persistent("/var/lib/postgresql").persistent(STATE).command(["sh", "-c", PATRONI]);
    let cluster = Cluster::of(lab.env("PATRONI", patroni).env("ETCD", etcd).build()?);
    cluster.power_on_nodes()?;

    let has_started = Database::holds_soon(|| primary(&cluster).is_some());
    ensure!(has_started, "Patroni does not start\n{}", cluster.consoles());
    let create = format!("psql -U postgres -h /run/postgresql -c '{}'", Writers::TABLE);
    cluster.sh(&primary(&cluster).context("no primary")?, &create)?;
    Ok(cluster)
}

/// The primary, once it has two synchronous standbys.
pub(crate) fn primary(cluster: &Cluster) -> Option<String> {
    let ask = "PGCONNECT_TIMEOUT=2 /usr/lib/postgresql/15/bin/psql -U postgres -h /run/postgresql -Atc \
               \"select count(*) from pg_stat_replication where sync_state = 'quorum' and state = 'streaming'\"";
    let has_standbys = |node: &&String| cluster.sh(node, ask).is_ok_and(|count| count == "2\n");
    cluster.nodes().iter().find(has_standbys).cloned()
}

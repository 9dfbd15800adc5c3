//! Each service is created with an address and no option. With its client running, it is moved, is killed, loses its host,
//! and is deleted. Nothing but the lost host is fenced.
//!
//! Each row is a test, so that it can be selected. A row has only what a user must configure to reach the service.
//! Its packages belong in `tests/lab/services/system.sh`.

use tests_lab::CLIENT;

use super::{ADDRESS, RECOVERY_TIME, Site, USER, lab};

/// A row. Its scripts find the service's address in `$ADDRESS`.
struct Service {
    unit: &'static str,
    /// Runs on each node before the service is created.
    configuration: &'static str,
    /// Runs once on the clients' host, for a server that the service needs.
    backend: &'static str,
    /// Succeeds if the service answers.
    request: &'static str,
    /// A client that stays connected, if the protocol has such clients.
    session: &'static str,
}

const DEFAULTS: Service =
    Service { unit: "", configuration: "", backend: "", request: "", session: "" };

// The proxies forward to a web server on the host `client`, which is 10.77.0.4. The clients' own host is 10.77.0.3.

#[test]
#[ignore = "needs root and packages"]
fn nginx() {
    let service = Service { unit: "nginx", request: "curl -f http://$ADDRESS/", ..DEFAULTS };
    live_through("nginx", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn apache() {
    let service = Service { unit: "apache2", request: "curl -f http://$ADDRESS/", ..DEFAULTS };
    live_through("apache", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn haproxy() {
    let service = Service {
        unit: "haproxy",
        configuration: r"printf 'listen web\n bind :80\n server web 10.77.0.4:80\n' >>/etc/haproxy/haproxy.cfg",
        request: "curl -f http://$ADDRESS/",
        ..DEFAULTS
    };
    live_through("haproxy", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn squid() {
    let service = Service {
        unit: "squid",
        configuration: "echo 'http_access allow localnet' >/etc/squid/conf.d/clients.conf",
        request: "curl -f --noproxy '' --proxy $ADDRESS:3128 http://10.77.0.4/",
        ..DEFAULTS
    };
    live_through("squid", &service);
}

/// Debian 12's `postfix.service` has no process. It only pulls in this instance.
#[test]
#[ignore = "needs root and packages"]
fn postfix() {
    let service = Service {
        unit: "postfix@-",
        request: "swaks --server $ADDRESS --from root@localhost --to root@localhost",
        ..DEFAULTS
    };
    live_through("postfix", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn bind() {
    let service = Service {
        unit: "named",
        request: "dig +short +tries=1 @$ADDRESS localhost | grep 127.0.0.1",
        ..DEFAULTS
    };
    live_through("bind", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn dnsmasq() {
    let service = Service {
        unit: "dnsmasq",
        request: "dig +short +tries=1 @$ADDRESS node1 | grep 10.77.0.1",
        ..DEFAULTS
    };
    live_through("dnsmasq", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn redis() {
    let service = Service {
        unit: "redis-server",
        configuration: r"printf 'bind *\nrequirepass secret\n' >>/etc/redis/redis.conf",
        request: "redis-cli -e -h $ADDRESS -a secret incr visits",
        session: "redis-cli -h $ADDRESS -a secret subscribe news",
        ..DEFAULTS
    };
    live_through("redis", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn mariadb() {
    let service = Service {
        unit: "mariadb",
        configuration: r#"
            echo "create user if not exists shop identified by 'secret';" >/etc/mysql/users.sql
            printf '[mysqld]\nbind-address=*\ninit-file=/etc/mysql/users.sql\n' >/etc/mysql/mariadb.conf.d/90-clients.cnf"#,
        request: "mariadb -h $ADDRESS -u shop -psecret -e 'select 1'",
        session: "mariadb -h $ADDRESS -u shop -psecret -e 'select sleep(3600)'",
        ..DEFAULTS
    };
    live_through("mariadb", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn samba() {
    let service = Service {
        unit: "smbd",
        configuration: r"printf '[public]\npath = /usr/share/samba\nguest ok = yes\n' >>/etc/samba/smb.conf",
        request: "smbclient -N //$ADDRESS/public -c ls",
        session: "smbclient -N //$ADDRESS/public -c 'notify .'",
        ..DEFAULTS
    };
    live_through("samba", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn mosquitto() {
    let service = Service {
        unit: "mosquitto",
        configuration: r"printf 'listener 1883\nallow_anonymous true\n' >/etc/mosquitto/conf.d/clients.conf",
        request: "mosquitto_pub -h $ADDRESS -q 1 -t news -m hello",
        session: "mosquitto_sub -h $ADDRESS -t news",
        ..DEFAULTS
    };
    live_through("mosquitto", &service);
}

#[test]
#[ignore = "needs root and packages"]
fn zabbix() {
    let service = Service {
        unit: "zabbix-server",
        configuration: r"printf 'DBHost=10.77.0.3\nDBPassword=secret\n' >/etc/zabbix/zabbix_server.conf.d/database.conf",
        backend: r#"
            pg_conftool set listen_addresses '*'
            echo 'host zabbix zabbix samenet scram-sha-256' >>/etc/postgresql/15/main/pg_hba.conf
            systemctl start postgresql@15-main
            cd /usr/share/zabbix-server-pgsql
            runuser -u postgres -- psql -c "create user zabbix password 'secret'" -c 'create database zabbix owner zabbix'
            zcat schema.sql.gz images.sql.gz data.sql.gz | runuser -u zabbix -- psql -q zabbix"#,
        request: super::application::ZABBIX_REQUEST,
        ..DEFAULTS
    };
    live_through("zabbix", &service);
}

fn live_through(name: &str, service: &Service) {
    let site = &Site::start(lab(name), service.unit, service.configuration);
    start_clients(site, service);

    site.must(
        "node1",
        &format!("resource create address ocf:systole:vip ip={ADDRESS} --group service"),
    );
    site.must("node1", &format!("resource create {name} systemd:{} --group service", service.unit));
    let first = site.wait_served(None, |_| true);

    let second = move_away(site, &first);
    let third = kill(site, name, &second);
    lose_host(site, &third);
    delete(site, service, &third);
}

fn start_clients(site: &Site, service: &Service) {
    let pages = site.directory(CLIENT).unwrap().join("pages");
    std::fs::create_dir(&pages).unwrap();
    let web_server = ["python3", "-m", "http.server", "80", "--directory", pages.to_str().unwrap()];
    site.spawn(CLIENT, &web_server).unwrap();

    let backend = site.exec(USER, &["sh", "-ec", service.backend], RECOVERY_TIME).unwrap();
    assert!(backend.success(), "{backend:?}");

    site.keep_requesting(service.request);
    if !service.session.is_empty() {
        let script = format!("while :; do {} >/run/session 2>&1; sleep 1; done", service.session);
        site.spawn(USER, &["sh", "-c", &script]).unwrap();
    }
}

/// Returns the node that has the service afterwards.
fn move_away(site: &Site, node: &str) -> String {
    site.must(node, &format!("node standby {node}"));
    site.wait_served(None, |other| other != node);
    assert_eq!(site.property(node, "MainPID"), "0");
    assert_eq!(site.property(node, "Result"), "success", "it was given the time to stop");

    site.must(node, &format!("node unstandby {node}"));
    site.settle();
    site.assert_no_failures(node);
    site.wait_served(None, |_| true)
}

/// Returns the node that has the service afterwards.
fn kill(site: &Site, name: &str, node: &str) -> String {
    let killed = site.property(node, "InvocationID");
    site.sh(node, &format!("systemctl kill --signal=KILL {}", site.unit)).unwrap();
    site.wait_served(None, |other| site.property(other, "InvocationID") != killed);

    // So the cluster has restarted it, and not systemd.
    site.settle();
    let failures = site.failures(node);
    let is_noticed = matches!(&failures[..], [one] if one.starts_with(&format!("{name}_monitor")));
    assert!(is_noticed, "{}", site.must(node, "status"));
    site.wait_served(None, |_| true)
}

fn lose_host(site: &Site, node: &str) {
    site.power_off(node).unwrap();
    let survivor = site.wait_served(Some(node), |other| other != node);
    assert!(!site.fencing_of(&survivor, node).is_empty());

    // The fence switches the host on again.
    site.wait_formed();
    site.settle();
    site.wait_served(Some(node), |_| true);
}

fn delete(site: &Site, service: &Service, lost: &str) {
    let boots = site.power_log().events().len();
    site.must("node1", "resource delete service");

    for node in site.nodes() {
        site.wait_for(RECOVERY_TIME, "nothing is left", || {
            site.assert_no_fence_but(Some(lost));
            site.property(node, "ActiveState") == "inactive" && !site.has_address(node)
        });
    }
    site.settle();
    site.assert_no_failures("node1");
    assert_eq!(site.power_log().events().len(), boots, "no host was switched off");
    assert!(
        site.exec(USER, &["timeout", "2", "sh", "-c", service.request], RECOVERY_TIME)
            .is_ok_and(|answer| !answer.success())
    );
}

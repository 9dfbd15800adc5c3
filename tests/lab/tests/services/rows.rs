//! The services. A row has only what a user must configure to reach its service.
//!
//! Their packages belong in `tests/lab/services/system.sh`.

/// A row. Its scripts find the service's address in `$ADDRESS`.
pub(super) struct Service {
    /// The id of its resource.
    pub(super) name: &'static str,
    pub(super) package: &'static str,
    pub(super) unit: &'static str,
    /// Runs on each node before the service is created.
    pub(super) configuration: &'static str,
    /// Runs once on the clients' host, for a server that the service needs.
    pub(super) backend: &'static str,
    /// Succeeds if the service answers.
    pub(super) request: &'static str,
    /// A client that stays connected, if the protocol has such clients.
    pub(super) session: &'static str,
    /// Its meta-attributes `check` and `files`.
    pub(super) settings: &'static str,
    /// A file, and the lines to append to it.
    pub(super) edit: (&'static str, &'static str),
    /// Succeeds only if the service has those lines.
    pub(super) edited_request: &'static str,
    /// Makes a standby useless to clients, although the service still starts there.
    pub(super) defect: &'static str,
    /// Prints what the service stores for clients, on its node, except what `request` writes.
    pub(super) data: &'static str,
}

const DEFAULTS: Service = Service {
    name: "",
    package: "",
    unit: "",
    configuration: "",
    backend: "",
    request: "",
    session: "",
    settings: "",
    edit: ("", ""),
    edited_request: "",
    defect: "",
    data: "",
};

// The proxies forward to a web server on the host `client`, which is 10.77.0.4. The clients' own host is 10.77.0.3.

pub(super) const NGINX: Service = Service {
    name: "nginx",
    package: "nginx",
    unit: "nginx",
    request: "curl -f http://$ADDRESS/",
    settings: "check=http://localhost/ files=/etc/nginx",
    edit: ("/etc/nginx/conf.d/edit.conf", "server { listen 81; return 200; }"),
    edited_request: "curl -f http://$ADDRESS:81/",
    defect: "echo '<title>Under construction</title>' >/var/www/html/index.html",
    data: "find /var/www -type f -exec md5sum {} +",
    ..DEFAULTS
};

pub(super) const APACHE: Service = Service {
    name: "apache",
    package: "apache2",
    unit: "apache2",
    request: "curl -f http://$ADDRESS/",
    settings: "check=http://localhost/ files=/etc/apache2",
    edit: ("/etc/apache2/conf-enabled/edit.conf", "Redirect /edited /"),
    edited_request: "curl -f http://$ADDRESS/edited",
    defect: "echo '<title>Under construction</title>' >/var/www/html/index.html",
    data: "find /var/www -type f -exec md5sum {} +",
    ..DEFAULTS
};

pub(super) const HAPROXY: Service = Service {
    name: "haproxy",
    package: "haproxy",
    unit: "haproxy",
    configuration: r"printf 'listen web\n bind :80\n server web 10.77.0.4:80\n' >>/etc/haproxy/haproxy.cfg",
    request: "curl -f http://$ADDRESS/",
    settings: "check=http://localhost/ files=/etc/haproxy",
    edit: ("/etc/haproxy/haproxy.cfg", "listen edited\n bind :81\n server web 10.77.0.4:80"),
    edited_request: "curl -f http://$ADDRESS:81/",
    defect: "ip route add prohibit 10.77.0.4",
    ..DEFAULTS
};

pub(super) const SQUID: Service = Service {
    name: "squid",
    package: "squid",
    unit: "squid",
    configuration: "echo 'http_access allow localnet' >/etc/squid/conf.d/clients.conf",
    request: "curl -f --noproxy '' --proxy $ADDRESS:3128 http://10.77.0.4/",
    settings: "check=tcp://localhost:3128 files=/etc/squid",
    edit: ("/etc/squid/conf.d/edit.conf", "http_port 3129"),
    edited_request: "curl -f --noproxy '' --proxy $ADDRESS:3129 http://10.77.0.4/",
    defect: "sed -i 's/^http_port 3128/http_port 127.0.0.1:3128/' /etc/squid/squid.conf",
    ..DEFAULTS
};

/// Debian 12's `postfix.service` has no process. It only pulls in this instance.
pub(super) const POSTFIX: Service = Service {
    name: "postfix",
    package: "postfix",
    unit: "postfix@-",
    request: "swaks --server $ADDRESS --from root@localhost --to root@localhost",
    settings: "check=tcp://localhost:25 files=/etc/postfix",
    edit: ("/etc/postfix/master.cf", "2525 inet n - y - - smtpd"),
    edited_request: "swaks --server $ADDRESS:2525 --quit-after banner",
    defect: "postconf inet_interfaces=loopback-only",
    data: "cat /var/mail/* | grep '^From ' | grep -v root@localhost",
    ..DEFAULTS
};

pub(super) const BIND: Service = Service {
    name: "bind",
    package: "bind9",
    unit: "named",
    request: "dig +short +tries=1 @$ADDRESS localhost | grep 127.0.0.1",
    settings: "check=dns://localhost/localhost files=/etc/bind",
    edit: (
        "/etc/bind/named.conf.local",
        "zone \"edited\" { type master; file \"/etc/bind/db.local\"; };",
    ),
    edited_request: "dig +short +tries=1 @$ADDRESS edited | grep 127.0.0.1",
    defect: "sed -i 's/listen-on-v6.*/listen-on { 127.0.0.1; };/' /etc/bind/named.conf.options",
    ..DEFAULTS
};

pub(super) const DNSMASQ: Service = Service {
    name: "dnsmasq",
    package: "dnsmasq",
    unit: "dnsmasq",
    request: "dig +short +tries=1 @$ADDRESS node1 | grep 10.77.0.1",
    settings: "check=dns://localhost/node1 files=/etc/dnsmasq.conf,/etc/dnsmasq.d",
    edit: ("/etc/dnsmasq.d/edit", "address=/edited/192.0.2.7"),
    edited_request: "dig +short +tries=1 @$ADDRESS edited | grep 192.0.2.7",
    defect: "echo port=5300 >/etc/dnsmasq.d/port",
    ..DEFAULTS
};

pub(super) const REDIS: Service = Service {
    name: "redis",
    package: "redis-server",
    unit: "redis-server",
    configuration: r"printf 'bind *\nrequirepass secret\n' >>/etc/redis/redis.conf",
    request: "redis-cli -e -h $ADDRESS -a secret incr visits",
    session: "redis-cli -h $ADDRESS -a secret subscribe news",
    settings: "check=tcp://localhost:6379 files=/etc/redis",
    edit: ("/etc/redis/redis.conf", "maxclients 777"),
    edited_request: "redis-cli -h $ADDRESS -a secret config get maxclients | grep 777",
    defect: "echo 'bind 127.0.0.1' >>/etc/redis/redis.conf",
    data: "redis-cli -a secret --scan | grep -vx visits",
    ..DEFAULTS
};

pub(super) const MARIADB: Service = Service {
    name: "mariadb",
    package: "mariadb-server",
    unit: "mariadb",
    configuration: r#"
            echo "create user if not exists shop identified by 'secret';" >/etc/mysql/users.sql
            printf '[mysqld]\nbind-address=*\ninit-file=/etc/mysql/users.sql\n' >/etc/mysql/mariadb.conf.d/90-clients.cnf"#,
    request: "mariadb -h $ADDRESS -u shop -psecret -e 'select 1'",
    session: "mariadb -h $ADDRESS -u shop -psecret -e 'select sleep(3600)'",
    settings: "check=tcp://localhost:3306 files=/etc/mysql",
    edit: ("/etc/mysql/mariadb.conf.d/91-edit.cnf", "[mysqld]\nmax_connections=77"),
    edited_request: "mariadb -h $ADDRESS -u shop -psecret -e 'select @@max_connections' | grep 77",
    defect: "echo skip-networking >>/etc/mysql/mariadb.conf.d/90-clients.cnf",
    data: "mariadb-dump --all-databases --skip-comments | md5sum",
    ..DEFAULTS
};

pub(super) const SAMBA: Service = Service {
    name: "samba",
    package: "samba",
    unit: "smbd",
    configuration: r"printf '[public]\npath = /usr/share/samba\nguest ok = yes\n' >>/etc/samba/smb.conf",
    request: "smbclient -N //$ADDRESS/public -c ls",
    session: "smbclient -N //$ADDRESS/public -c 'notify .'",
    settings: "check=tcp://localhost:445 files=/etc/samba",
    edit: ("/etc/samba/smb.conf", "[edited]\npath = /usr/share/samba\nguest ok = yes"),
    edited_request: "smbclient -N //$ADDRESS/edited -c ls",
    defect: "printf '[global]\\nsmb ports = 139\\n' >>/etc/samba/smb.conf",
    data: "find /usr/share/samba -type f -exec md5sum {} +",
    ..DEFAULTS
};

pub(super) const MOSQUITTO: Service = Service {
    name: "mosquitto",
    package: "mosquitto",
    unit: "mosquitto",
    configuration: r"printf 'listener 1883\nallow_anonymous true\n' >/etc/mosquitto/conf.d/clients.conf",
    request: "mosquitto_pub -h $ADDRESS -q 1 -t news -m hello",
    session: "mosquitto_sub -h $ADDRESS -t news",
    settings: "check=tcp://localhost:1883 files=/etc/mosquitto",
    edit: ("/etc/mosquitto/conf.d/edit.conf", "listener 1884"),
    edited_request: "mosquitto_pub -h $ADDRESS -p 1884 -q 1 -t news -m hello",
    defect: "rm /etc/mosquitto/conf.d/clients.conf",
    data: "mosquitto_sub -t '#' --retained-only -W 1",
    ..DEFAULTS
};

pub(super) const ZABBIX: Service = Service {
    name: "zabbix",
    package: "zabbix-server-pgsql",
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
    settings: "check=tcp://localhost:10051 files=/etc/zabbix",
    edit: ("/etc/zabbix/zabbix_server.conf", "StatsAllowedIP=10.77.0.3"),
    edited_request: r#"bash -c 'exec 3<>/dev/tcp/$ADDRESS/10051
            printf "ZBXD\1\32\0\0\0\0\0\0\0{\"request\":\"zabbix.stats\"}" >&3; grep -a boottime <&3'"#,
    defect: "ip route add prohibit 10.77.0.3",
    ..DEFAULTS
};

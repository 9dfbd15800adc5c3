//! What Systole knows about common servers, however they are started: their names, their files, and the test of their
//! configuration.

use std::path::Path;

#[derive(Debug)]
pub struct KnownServer {
    /// The services under which distributions start it, and the names of its processes.
    pub names: &'static [&'static str],
    /// Where distributions keep its configuration.
    pub files: &'static [&'static str],
    /// The programs for a test that is safe while the server runs. The first one that exists is used.
    testers: &'static [&'static str],
    arguments: &'static [&'static str],
    /// The option that names a configuration file, for both the server and the test.
    file_option: Option<&'static str>,
    /// Further arguments for the distribution's configuration.
    defaults: &'static [&'static str],
    /// Options with which the server reads other files than the test would.
    diverging: &'static [&'static str],
    /// The stock agent for the server, and its parameter for the file.
    pub agent: Option<(&'static str, &'static str)>,
    /// The test needs directories that only a start creates.
    needs_start: bool,
}

/// The command that tests a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Test {
    /// The first one that exists is run.
    pub programs: Vec<String>,
    pub arguments: Vec<String>,
    /// It can pass only on a node on which the server runs.
    pub needs_start: bool,
}

const fn server(names: &'static [&'static str], files: &'static [&'static str]) -> KnownServer {
    KnownServer {
        names,
        files,
        testers: &[],
        arguments: &[],
        file_option: None,
        defaults: &[],
        diverging: &[],
        agent: None,
        needs_start: false,
    }
}

const ALL: &[KnownServer] = &[
    KnownServer {
        testers: &["/usr/sbin/nginx"],
        arguments: &["-t", "-q"],
        file_option: Some("-c"),
        diverging: &["-p"],
        agent: Some(("nginx", "configfile")),
        ..server(&["nginx"], &["/etc/nginx"])
    },
    KnownServer {
        // A wrapper that sets the distribution's environment comes before the server itself.
        testers: &["/usr/sbin/apache2ctl", "/usr/sbin/httpd", "/usr/sbin/apache2"],
        arguments: &["-t"],
        file_option: Some("-f"),
        diverging: &["-d", "-C", "-c"],
        agent: Some(("apache", "configfile")),
        ..server(&["apache2", "httpd"], &["/etc/apache2", "/etc/httpd/conf", "/etc/httpd/conf.d"])
    },
    KnownServer {
        testers: &["/usr/sbin/haproxy"],
        arguments: &["-c"],
        file_option: Some("-f"),
        defaults: &["-f", "/etc/haproxy/haproxy.cfg"],
        diverging: &["-C", "--"],
        agent: Some(("haproxy", "conffile")),
        ..server(&["haproxy"], &["/etc/haproxy"])
    },
    KnownServer {
        testers: &["/usr/sbin/squid"],
        arguments: &["-k", "parse"],
        file_option: Some("-f"),
        agent: Some(("Squid", "squid_conf")),
        ..server(&["squid"], &["/etc/squid"])
    },
    KnownServer {
        testers: &["/usr/sbin/lighttpd"],
        arguments: &["-t"],
        file_option: Some("-f"),
        defaults: &["-f", "/etc/lighttpd/lighttpd.conf"],
        ..server(&["lighttpd"], &["/etc/lighttpd"])
    },
    KnownServer {
        testers: &["/usr/sbin/dnsmasq"],
        arguments: &["--test"],
        file_option: Some("-C"),
        defaults: &[
            "--conf-dir=/etc/dnsmasq.d,.dpkg-dist,.dpkg-old,.dpkg-new,.rpmnew,.rpmsave,.rpmorig",
        ],
        diverging: &["--conf-file"],
        ..server(&["dnsmasq"], &["/etc/dnsmasq.conf", "/etc/dnsmasq.d"])
    },
    KnownServer {
        testers: &["/usr/sbin/sshd"],
        arguments: &["-t"],
        file_option: Some("-f"),
        needs_start: true,
        ..server(&["ssh", "sshd"], &["/etc/ssh/sshd_config", "/etc/ssh/sshd_config.d"])
    },
    KnownServer {
        testers: &["/usr/sbin/postfix"],
        arguments: &["check"],
        needs_start: true,
        ..server(&["postfix", "postfix@-"], &["/etc/postfix"])
    },
    KnownServer {
        testers: &["/usr/bin/named-checkconf", "/usr/sbin/named-checkconf"],
        diverging: &["-c", "-t"],
        ..server(&["named", "bind9"], &["/etc/bind", "/etc/named.conf", "/etc/named"])
    },
    KnownServer {
        testers: &["/usr/sbin/unbound-checkconf"],
        diverging: &["-c"],
        ..server(&["unbound"], &["/etc/unbound"])
    },
    KnownServer {
        testers: &["/usr/bin/testparm"],
        arguments: &["--suppress-prompt"],
        diverging: &["-s", "--configfile"],
        ..server(&["smbd", "smb", "nmbd", "nmb"], &["/etc/samba"])
    },
    KnownServer {
        testers: &["/usr/bin/doveconf"],
        arguments: &["-n"],
        file_option: Some("-c"),
        ..server(&["dovecot"], &["/etc/dovecot"])
    },
    KnownServer {
        testers: &["/usr/sbin/exim4", "/usr/sbin/exim"],
        arguments: &["-bV"],
        file_option: Some("-C"),
        ..server(&["exim4", "exim"], &["/etc/exim4", "/etc/exim"])
    },
    KnownServer {
        testers: &["/usr/sbin/rsyslogd"],
        arguments: &["-N1"],
        file_option: Some("-f"),
        ..server(&["rsyslog", "rsyslogd"], &["/etc/rsyslog.conf", "/etc/rsyslog.d"])
    },
    server(&["redis-server", "redis"], &["/etc/redis", "/etc/redis.conf"]),
    server(
        &["mariadb", "mysql", "mysqld", "mariadbd"],
        &["/etc/mysql", "/etc/my.cnf", "/etc/my.cnf.d"],
    ),
    server(&["postgresql", "postgres"], &["/etc/postgresql"]),
    server(&["isc-dhcp-server", "dhcpd"], &["/etc/dhcp/dhcpd.conf", "/etc/dhcp/dhcpd6.conf"]),
    server(
        &["zabbix-server", "zabbix_server"],
        &["/etc/zabbix/zabbix_server.conf", "/etc/zabbix/zabbix_server.conf.d"],
    ),
];

/// The server with this service or process.
pub fn named(name: &str) -> Option<&'static KnownServer> {
    let name = name.strip_suffix(".service").unwrap_or(name);
    ALL.iter().find(|server| server.names.contains(&name))
}

/// The server that a command line starts, if it is the distribution's program.
pub fn started_by(words: &[String]) -> Option<&'static KnownServer> {
    let program = words.first()?;
    named(program.strip_prefix("/usr/sbin/").or(program.strip_prefix("/usr/bin/"))?)
}

/// The server of a stock agent.
pub fn of_agent(agent: &str) -> Option<&'static KnownServer> {
    ALL.iter().find(|server| server.agent.is_some_and(|(name, _)| name == agent))
}

/// Whether a test has failed only for an address that the host lacks. That of nginx also binds its addresses, which a
/// standby does not have. The words are the C library's for `EADDRNOTAVAIL`.
pub fn lacks_address(complaint: &str) -> bool {
    complaint.contains("Cannot assign requested address")
}

impl KnownServer {
    pub fn is_tested_by(&self, program: &str) -> bool {
        self.testers.contains(&program)
    }

    fn files_in<'a>(&self, words: &'a [String]) -> Vec<&'a str> {
        let named = words.windows(2).filter(|pair| Some(pair[0].as_str()) == self.file_option);
        named.map(|pair| pair[1].as_str()).collect()
    }

    /// Whether a command line names its configuration, and none of that is in the usual places.
    pub fn is_configured_elsewhere(&self, words: &[String]) -> bool {
        let is_usual = |file: &&str| self.files.iter().any(|own| Path::new(file).starts_with(own));
        let files = self.files_in(words);
        !files.is_empty() && !files.iter().any(is_usual)
    }

    /// The test for a server with this command line. `None` if it has none, or if the test might read other files.
    pub fn test_of_command(&self, words: &[String]) -> Option<Test> {
        let diverges = |word: &String| {
            self.diverging.contains(&word.split_once('=').map_or(word.as_str(), |(name, _)| name))
        };
        if words.iter().any(diverges) {
            return None;
        }

        // Only a wrapper adds the distribution's arguments.
        let files = self.files_in(words);
        let mut test = self.test_of_files(&files)?;
        if files.is_empty() && started_by(words).is_some() {
            test.arguments.truncate(self.arguments.len());
        }
        Some(test)
    }

    /// The test of these files, or else of the distribution's.
    pub fn test_of_files(&self, files: &[&str]) -> Option<Test> {
        let is_plain =
            |file: &&str| file.starts_with('/') && !file.contains(['$', '\\', '\'', '"']);
        if self.testers.is_empty() || !files.iter().all(is_plain) {
            return None;
        }

        let mut arguments = self.arguments.to_vec();
        match self.file_option {
            Some(option) if !files.is_empty() => {
                arguments.extend(files.iter().flat_map(|file| [option, file]));
            }
            _ => arguments.extend(self.defaults),
        }

        let owned = |words: &[&str]| words.iter().map(|word| (*word).to_owned()).collect();
        Some(Test {
            programs: owned(self.testers),
            arguments: owned(&arguments),
            needs_start: self.needs_start,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(line: &str) -> Option<String> {
        let words = Vec::from_iter(line.split(' ').map(str::to_owned));
        Some(started_by(&words)?.test_of_command(&words)?.arguments.join(" "))
    }

    #[test]
    fn a_test_reads_the_files_of_the_server_or_is_not_run() {
        assert_eq!(arguments("/usr/sbin/haproxy -Ws -f /a -f /b").unwrap(), "-c -f /a -f /b");
        assert_eq!(arguments("/usr/sbin/dnsmasq -k").unwrap(), "--test");
        assert_eq!(arguments("/usr/sbin/nginx").unwrap(), "-t -q");
        for line in [
            "/usr/sbin/nginx -c nginx.conf",
            "/usr/sbin/named -c /etc/other.conf",
            "/usr/sbin/dnsmasq --conf-file=/etc/other.conf",
            "/opt/nginx/sbin/nginx",
            "/usr/bin/redis-server",
        ] {
            assert_eq!(arguments(line), None, "{line}");
        }
    }
}

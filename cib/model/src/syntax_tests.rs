//! The commands with which well-known servers test their configuration. This file is only data.

/// A test that is safe while the server runs.
#[derive(Debug)]
pub struct SyntaxTest {
    /// The services under which distributions start the server, and the names of its program.
    pub names: &'static [&'static str],
    /// The first one that exists runs the test.
    pub programs: &'static [&'static str],
    pub arguments: &'static [&'static str],
    /// The option that names a configuration file, for both the server and the test.
    pub file_option: Option<&'static str>,
    /// Further arguments for the distribution's configuration.
    pub defaults: &'static [&'static str],
    /// The stock agent for the server, and its parameter for the file.
    pub agent: Option<(&'static str, &'static str)>,
    /// It needs directories that only a start creates.
    pub needs_start: bool,
}

/// A wrapper that sets the distribution's environment comes before the server itself.
pub(crate) const APACHE: &[&str] =
    &["/usr/sbin/apache2ctl", "/usr/sbin/httpd", "/usr/sbin/apache2"];

const fn test(
    names: &'static [&'static str],
    programs: &'static [&'static str],
    arguments: &'static [&'static str],
) -> SyntaxTest {
    SyntaxTest {
        names,
        programs,
        arguments,
        file_option: None,
        defaults: &[],
        agent: None,
        needs_start: false,
    }
}

pub const ALL: &[SyntaxTest] = &[
    SyntaxTest {
        file_option: Some("-c"),
        agent: Some(("nginx", "configfile")),
        ..test(&["nginx"], &["/usr/sbin/nginx"], &["-t", "-q"])
    },
    SyntaxTest { file_option: Some("-f"), ..test(&["apache2", "httpd"], APACHE, &["-t"]) },
    SyntaxTest {
        file_option: Some("-f"),
        defaults: &["-f", "/etc/haproxy/haproxy.cfg"],
        agent: Some(("haproxy", "conffile")),
        ..test(&["haproxy"], &["/usr/sbin/haproxy"], &["-c"])
    },
    SyntaxTest {
        file_option: Some("-f"),
        agent: Some(("Squid", "squid_conf")),
        ..test(&["squid"], &["/usr/sbin/squid"], &["-k", "parse"])
    },
    SyntaxTest {
        file_option: Some("-f"),
        defaults: &["-f", "/etc/lighttpd/lighttpd.conf"],
        ..test(&["lighttpd"], &["/usr/sbin/lighttpd"], &["-t"])
    },
    SyntaxTest {
        file_option: Some("-C"),
        defaults: &[
            "--conf-dir=/etc/dnsmasq.d,.dpkg-dist,.dpkg-old,.dpkg-new,.rpmnew,.rpmsave,.rpmorig",
        ],
        ..test(&["dnsmasq"], &["/usr/sbin/dnsmasq"], &["--test"])
    },
    SyntaxTest {
        file_option: Some("-f"),
        needs_start: true,
        ..test(&["ssh", "sshd"], &["/usr/sbin/sshd"], &["-t"])
    },
    SyntaxTest {
        needs_start: true,
        ..test(&["postfix", "postfix@-"], &["/usr/sbin/postfix"], &["check"])
    },
    test(&["named", "bind9"], &["/usr/bin/named-checkconf", "/usr/sbin/named-checkconf"], &[]),
    test(&["unbound"], &["/usr/sbin/unbound-checkconf"], &[]),
    test(&["smbd", "smb", "nmbd", "nmb"], &["/usr/bin/testparm"], &["--suppress-prompt"]),
    test(&["dovecot"], &["/usr/bin/doveconf"], &["-n"]),
    test(&["exim4", "exim"], &["/usr/sbin/exim4", "/usr/sbin/exim"], &["-bV"]),
    test(&["rsyslog"], &["/usr/sbin/rsyslogd"], &["-N1"]),
];

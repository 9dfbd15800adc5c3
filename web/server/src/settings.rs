//! The command line.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::ensure;
use clap::{Args, Parser, Subcommand, ValueEnum};

/// Show and change the cluster of this node over HTTP
#[derive(Parser)]
#[command(name = "systole-web", version = env!("SYSTOLE_BUILD"))]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) settings: Settings,
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
}

/// Subcommands for server administration and packaging.
#[derive(Subcommand)]
pub(crate) enum Command {
    /// Manage the API tokens of this node
    #[command(subcommand)]
    Token(Verb),
    /// Write the manual pages of this program to a directory
    #[command(hide = true)]
    Man {
        /// The output directory
        #[arg(long, value_name = "DIRECTORY")]
        all: PathBuf,
    },
    /// Print a completion script for a shell
    #[command(hide = true)]
    Completion {
        /// The shell
        shell: clap_complete::Shell,
    },
}

#[derive(Subcommand)]
pub(crate) enum Verb {
    /// Create a token and print it; it cannot be shown again
    #[command(
        after_help = "Example:\n  systole web token create --read-only --note prometheus --days 365"
    )]
    Create {
        /// The user whose permissions apply, a member of the group haclient (default with --read-only: hacluster)
        #[arg(required_unless_present = "read_only")]
        user: Option<String>,
        /// Only for reading the status, the health and the metrics, whatever the user may do
        #[arg(long)]
        read_only: bool,
        /// A note on the token's purpose
        #[arg(long, default_value = "")]
        note: String,
        /// Days until the token expires
        #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u16).range(1..=3650))]
        days: u16,
    },
    /// List the tokens
    List,
    /// Revoke a token
    Revoke {
        /// The token id, as listed
        id: String,
    },
}

/// The settings of the server.
#[derive(Clone, Debug, Args)]
pub(crate) struct Settings {
    /// Address and port to listen on
    #[arg(long, default_value = "[::]:7630")]
    pub(crate) listen: SocketAddr,
    /// Whether connections are encrypted
    #[arg(long, value_enum, default_value_t = Tls::On)]
    pub(crate) tls: Tls,
    /// Allow unencrypted passwords on the network, because a proxy in front of this server terminates TLS
    /// (with --tls off)
    #[arg(long)]
    pub(crate) plain_text: bool,
    /// The server's certificate chain, in PEM format (default: a self-signed certificate)
    #[arg(long, requires = "key")]
    pub(crate) certificate: Option<PathBuf>,
    /// The certificate's private key, in PEM format
    #[arg(long, requires = "certificate")]
    pub(crate) key: Option<PathBuf>,
    /// Serve metrics without a login
    #[arg(long)]
    pub(crate) open_metrics: bool,
    /// Export traces of cluster transitions to this OpenTelemetry collector, such as http://collector:4318
    ///
    /// Traces are sent over HTTP to /v1/traces under this URL. Each server exports only while its node is the
    /// DC, so all nodes need this option or one of the environment variables
    /// OTEL_EXPORTER_OTLP_TRACES_ENDPOINT and OTEL_EXPORTER_OTLP_ENDPOINT. OTEL_EXPORTER_OTLP_HEADERS sets
    /// additional headers, such as credentials, and OTEL_EXPORTER_OTLP_CERTIFICATE a file with the
    /// certificates to trust.
    #[arg(long, value_name = "URL")]
    pub(crate) otlp: Option<String>,
    /// A file that lists other clusters to show in the console
    ///
    /// Each cluster starts with its name in brackets, followed by 'url = https://HOST:7630' for each of its
    /// web servers, 'token_file = PATH' with a token from 'systole web token create' on that cluster, and
    /// 'ca_file = PATH' with the certificates of these servers.
    #[arg(long, value_name = "FILE")]
    pub(crate) clusters: Option<PathBuf>,
    /// The directory for API tokens and the generated certificate
    #[arg(long, global = true, default_value = "/var/lib/systole-web")]
    pub(crate) state_dir: PathBuf,
}

/// Whether connections use TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Tls {
    /// Encrypt all connections
    On,
    /// No encryption: only for addresses of this host, unless --plain-text is given
    Off,
}

impl Settings {
    /// Rejects unencrypted passwords on a network unless explicitly allowed.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        ensure!(
            self.tls == Tls::On || self.plain_text || self.listen.ip().is_loopback(),
            "--tls off would send passwords in plain text over the network: listen on 127.0.0.1, or add \
             --plain-text if a proxy in front of this server terminates TLS"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_grammar_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn firewalld_opens_the_port_that_is_used_by_default() {
        let service = include_str!("../../../cli/systole/package/firewalld-web.xml");
        let service = cib_xml::Doc::parse(service).unwrap();
        let port = service.root().child("port").unwrap().attr("port").unwrap();
        let own = Cli::parse_from(["systole-web"]).settings.listen.port();
        assert_eq!(port, own.to_string());
    }

    fn check(words: &str) -> Result<(), String> {
        let cli = Cli::try_parse_from(words.split(' ')).map_err(|e| e.to_string())?;
        cli.settings.check().map_err(|e| e.to_string())
    }

    #[test]
    fn passwords_are_sent_in_plain_text_only_on_request() {
        assert_eq!(check("systole-web"), Ok(()));
        assert_eq!(check("systole-web --tls off --listen 127.0.0.1:80"), Ok(()));
        assert_eq!(check("systole-web --tls off --plain-text"), Ok(()));
        assert!(check("systole-web --tls off").unwrap_err().contains("--plain-text"));
        assert!(check("systole-web --certificate x").is_err(), "its key is missing");
    }

    #[test]
    fn verb_surface_matches_its_snapshot() {
        tests_surface::check("web-verbs", &tests_surface::of_command(Cli::command()));
    }
}

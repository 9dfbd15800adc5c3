//! Blocking queries on the local server, with timeouts.

use std::cell::RefCell;
use std::fmt;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::config::Config;

/// The agent's own commits must not wait for standbys, and user settings must not abort or redirect its
/// queries, or translate their errors.
const OPTIONS: &str = "-c synchronous_commit=local -c statement_timeout=0 -c idle_session_timeout=0 \
                       -c search_path=pg_catalog -c default_transaction_read_only=off \
                       -c default_transaction_isolation=read\\ committed -c log_statement=none \
                       -c standard_conforming_strings=on -c lc_messages=C";

#[derive(Debug)]
pub(super) enum Error {
    TimedOut,
    /// The server has sent an error with this SQLSTATE.
    Server {
        code: String,
        message: String,
    },
    Failed(String),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::TimedOut => f.write_str("the server is not responding"),
            Error::Server { message: reason, .. } | Error::Failed(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for Error {}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Error {
        match error.as_db_error() {
            Some(sent) => Error::Server {
                code: sent.code().code().to_owned(),
                message: sent.message().to_owned(),
            },
            None => Error::Failed(error.to_string()),
        }
    }
}

impl From<std::io::Error> for Error {
    fn from(error: std::io::Error) -> Error {
        Error::Failed(error.to_string())
    }
}

/// Stands for a value that is not UTF-8. The names of databases and roles are stored in the encoding of the session that
/// created them, and are not converted.
pub(super) const UNREADABLE: &str = "\u{fffd}";

/// The values of a row as text. NULL is empty.
pub(super) type Row = Vec<String>;

pub(super) struct Connection {
    client: Client,
    runtime: Runtime,
    /// The text of each prepared statement, whose name has its index.
    prepared: RefCell<Vec<String>>,
}

impl Connection {
    pub(super) fn open(config: &Config, time: Duration) -> Result<Connection, Error> {
        Connection::to_database(config, "postgres", time)
    }

    pub(super) fn to_database(
        config: &Config,
        database: &str,
        time: Duration,
    ) -> Result<Connection, Error> {
        Connection::local(config, &config.socket(), database, &[], time)
    }

    /// A session through any socket, which begins with these settings.
    pub(super) fn local(
        config: &Config,
        socket: &Path,
        database: &str,
        settings: &[(String, String)],
        time: Duration,
    ) -> Result<Connection, Error> {
        let mut options = OPTIONS.to_owned();
        for (name, value) in settings {
            options += &format!(" -c {name}={}", value.replace('\\', "\\\\").replace(' ', "\\ "));
        }

        let mut login = tokio_postgres::Config::new();
        login.user(&config.place.user.name).dbname(database);
        login.application_name("systole").options(&options);
        Connection::connect(&login, UnixStream::connect(socket), time)
    }

    /// A session with the console of the PgBouncer at `HOST:PORT`.
    pub(super) fn to_pooler(
        address: &str,
        user: &str,
        password: Option<&str>,
        time: Duration,
    ) -> Result<Connection, Error> {
        let mut login = tokio_postgres::Config::new();
        login.user(user).dbname("pgbouncer").application_name("systole");
        if let Some(password) = password {
            login.password(password);
        }

        // Once the connection is closed, the kernel must not deliver a command that has been given up.
        let stream = async {
            let stream = TcpStream::connect(address).await?;
            stream.set_zero_linger()?;
            Ok(stream)
        };
        Connection::connect(&login, stream, time)
    }

    fn connect<S: AsyncRead + AsyncWrite + Unpin + Send + 'static>(
        login: &tokio_postgres::Config,
        stream: impl Future<Output = std::io::Result<S>>,
        time: Duration,
    ) -> Result<Connection, Error> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let connect = async {
            let (client, connection) = login.connect_raw(stream.await?, NoTls).await?;
            let version = connection.parameter("server_version").unwrap_or_default();
            let major = version.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
            let has_transaction_timeout = major.parse().is_ok_and(|major: u32| major >= 17);
            tokio::spawn(connection);

            // Earlier versions would reject this setting among the options.
            if has_transaction_timeout {
                client.simple_query("set transaction_timeout = 0").await?;
            }
            Ok::<Client, Error>(client)
        };
        let client = runtime.block_on(async { timeout(time, connect).await });
        let client = client.map_err(|_| Error::TimedOut)??;
        Ok(Connection { client, runtime, prepared: RefCell::default() })
    }

    /// The rows of all statements.
    pub(super) fn query(&self, statements: &str, time: Duration) -> Result<Vec<Row>, Error> {
        let done = self
            .runtime
            .block_on(async { timeout(time, self.client.simple_query(statements)).await });
        let row = |message: SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => {
                let value = |at| row.try_get(at).unwrap_or(Some(UNREADABLE)).unwrap_or_default();
                Some((0..row.len()).map(|at| value(at).to_owned()).collect())
            }
            _ => None,
        };
        Ok(done.map_err(|_| Error::TimedOut)??.into_iter().filter_map(row).collect())
    }

    /// As [`Connection::query`], for a fixed set of statements that are repeated. Planning a query on the statistics views
    /// costs the server several times as much as running it.
    pub(super) fn query_prepared(
        &self,
        statements: &[&str],
        time: Duration,
    ) -> Result<Vec<Row>, Error> {
        let mut prepared = self.prepared.take();
        // After an error it is unknown which statements the server has, so all are prepared anew.
        let mut script =
            if prepared.is_empty() { "deallocate all;".to_owned() } else { String::new() };
        for statement in statements {
            let index = prepared.iter().position(|known| known == statement).unwrap_or_else(|| {
                script += &format!("prepare systole_{} as {statement};", prepared.len());
                prepared.push((*statement).to_owned());
                prepared.len() - 1
            });
            script += &format!("execute systole_{index};");
        }

        let rows = self.query(&script, time)?;
        self.prepared.replace(prepared);
        Ok(rows)
    }

    pub(super) fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Closes the connection cleanly, so that the server does not log a broken one.
    pub(super) fn close(self) {
        drop(self.client);
        self.runtime.block_on(tokio::task::yield_now());
    }
}

/// A string constant.
pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use super::*;

    fn message(tag: u8, body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(body.len() + 4).unwrap();
        [&[tag][..], &length.to_be_bytes(), body].concat()
    }

    #[test]
    fn a_name_in_another_encoding_does_not_affect_other_rows() {
        let (client, mut server) = std::os::unix::net::UnixStream::pair().unwrap();
        let ready = message(b'Z', b"I");
        let welcome = [message(b'R', &[0; 4]), ready.clone()].concat();
        let result = [
            message(b'T', &[&b"\0\x01datname\0"[..], &[0; 18]].concat()),
            message(b'D', b"\0\x01\0\0\0\x04B\xfcro"),
            message(b'D', b"\0\x01\0\0\0\x04shop"),
            message(b'C', b"SELECT 2\0"),
            ready,
        ];
        let serving = std::thread::spawn(move || {
            for answer in [welcome, result.concat()] {
                assert!(server.read(&mut [0; 1024]).unwrap() > 0);
                server.write_all(&answer).unwrap();
            }
            server
        });

        let time = Duration::from_secs(60);
        client.set_nonblocking(true).unwrap();
        let stream = async { UnixStream::from_std(client) };
        let sql =
            Connection::connect(tokio_postgres::Config::new().user("a"), stream, time).unwrap();
        assert_eq!(sql.query("select datname", time).unwrap(), [[UNREADABLE], ["shop"]]);
        serving.join().unwrap();
    }
}

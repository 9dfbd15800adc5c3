//! Blocking queries on the local server, with timeouts.

use std::fmt;
use std::time::Duration;

use tokio::net::UnixStream;
use tokio::runtime::{Builder, Runtime};
use tokio::time::timeout;
use tokio_postgres::{Client, NoTls, SimpleQueryMessage};

use super::config::Config;

/// The agent's own commits must not wait for standbys, and user settings must not abort or redirect its
/// queries.
const OPTIONS: &str = "-c synchronous_commit=local -c statement_timeout=0 -c idle_session_timeout=0 \
                       -c search_path=pg_catalog -c default_transaction_read_only=off \
                       -c default_transaction_isolation=read\\ committed -c log_statement=none \
                       -c standard_conforming_strings=on";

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

/// The values of a row as text. NULL is empty.
pub(super) type Row = Vec<String>;

pub(super) struct Connection {
    client: Client,
    runtime: Runtime,
}

impl Connection {
    pub(super) fn open(config: &Config, time: Duration) -> Result<Connection, Error> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        let mut login = tokio_postgres::Config::new();
        login
            .user(&config.place.user.name)
            .dbname("postgres")
            .application_name("systole")
            .options(OPTIONS);
        let connect = async {
            let stream = UnixStream::connect(config.socket()).await?;
            let (client, connection) = login.connect_raw(stream, NoTls).await?;
            tokio::spawn(connection);
            Ok::<Client, Error>(client)
        };
        let client = runtime.block_on(async { timeout(time, connect).await });
        Ok(Connection { client: client.map_err(|_| Error::TimedOut)??, runtime })
    }

    /// The rows of all statements.
    pub(super) fn query(&self, statements: &str, time: Duration) -> Result<Vec<Row>, Error> {
        let done = self
            .runtime
            .block_on(async { timeout(time, self.client.simple_query(statements)).await });
        let row = |message: SimpleQueryMessage| match message {
            SimpleQueryMessage::Row(row) => {
                Some((0..row.len()).map(|at| row.get(at).unwrap_or_default().to_owned()).collect())
            }
            _ => None,
        };
        Ok(done.map_err(|_| Error::TimedOut)??.into_iter().filter_map(row).collect())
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

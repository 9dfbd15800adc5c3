//! The client of a failover drill: commits through the database's address, and afterwards reads all of it back.
//!
//! Each commit creates a large object of the replication role. A table would need rights that this role lacks, would fire
//! the users' event triggers, and would break the subscribers of a publication of all tables.

use std::collections::BTreeSet;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::ToSocketAddrs;
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use cib_model::drill_client::{Commits, parameter};
use common_fs::shortage;
use database_replication::Details;
use resource_agents_agents::client::{self, Pace};
use resource_agents_agents::ocf::{Context, Failure};

use crate::config::Config;
use crate::installation::Installation;
use crate::settings::conninfo;
use crate::sql::literal;

/// A session with a primary that is gone hangs for this long. The others find the new primary meanwhile.
const COMMIT_TIME: Duration = Duration::from_secs(4);
/// A busy host needs seconds for a login. If that were given up, each new attempt would add to its load.
const LOGIN_TIME: Duration = Duration::from_secs(10);
const SESSIONS_MAX: usize = 3;
/// For reading back and removing the objects of half an hour.
const REVIEW_TIME: Duration = Duration::from_secs(20);
/// Enough for a few logins that are refused. The drill waits a minute for the reading and the removal together.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// A refusal comes at once, and each attempt starts a `psql`.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Each object takes a lock when it is removed, and a server's table of locks may be small.
const REMOVED_AT_ONCE: u32 = 200;

const OWN_OBJECTS: &str = "from pg_largeobject_metadata where lomowner = current_user::regrole";

pub(super) fn watch(context: &Context) -> Result<(), Failure> {
    let config = Config::of(context)?;
    let server = Server {
        installation: Installation::find(&config).map_err(Failure::generic)?,
        hosts: client::value(context, parameter::HOSTS)?.split(',').collect(),
        config,
    };
    let round = client::value(context, parameter::ROUND)?;

    let idle = Mutex::new(Vec::new());
    let acknowledged = Mutex::new(BTreeSet::new());
    let commit = |number: u64| {
        let known = idle.lock().unwrap_or_else(PoisonError::into_inner).pop();
        let time = if known.is_some() { COMMIT_TIME } else { LOGIN_TIME + COMMIT_TIME };
        let mut session = known.map_or_else(|| server.session(), Ok)?;

        let mark = format!("{round}/{number}");
        session.ask(&format!("select lo_from_bytea(0, {})", literal(&mark)), time)?;
        acknowledged.lock().unwrap_or_else(PoisonError::into_inner).insert(mark);
        idle.lock().unwrap_or_else(PoisonError::into_inner).push(session);
        Ok(())
    };
    let mut measurement =
        client::watch(context, Pace { in_flight_max: SESSIONS_MAX, counts_stalls: true }, commit)?;
    drop(idle);

    let acknowledged = acknowledged.into_inner().unwrap_or_else(PoisonError::into_inner);
    let is_single_try = client::value(context, parameter::LIMIT)? == "0";

    // The users' clients are kept out too, and the drill moves the primary back only once it has this result.
    if measurement.unserved.is_some() && !is_single_try {
        measurement.commits = Some(Commits { acknowledged: acknowledged.len() as u64, lost: None });
        client::print(&measurement);
        return Ok(());
    }

    let found = persistently(|| server.marks());
    let lost = found.as_ref().ok().map(|found| acknowledged.difference(found).count() as u64);
    measurement.commits = Some(Commits { acknowledged: acknowledged.len() as u64, lost });
    measurement.unreviewed = found.err();

    // A single try is the drill's last chance to remove the objects, so it must say if that has failed.
    let removal = persistently(|| server.remove_objects());
    if is_single_try {
        removal.map_err(Failure::generic)?;
    }
    client::print(&measurement);
    Ok(())
}

/// Repeats an attempt that fails. A new primary is busy, and one login that times out says nothing about its data.
fn persistently<T>(attempt: impl Fn() -> Result<T, String>) -> Result<T, String> {
    let began = Instant::now();
    loop {
        match attempt() {
            Err(_) if began.elapsed() < RETRY_TIME => thread::sleep(RETRY_PAUSE),
            result => return result,
        }
    }
}

struct Server<'a> {
    config: Config,
    installation: Installation,
    hosts: Vec<&'a str>,
}

impl Server<'_> {
    /// A bare connection comes first, because a `psql` that waits for a dead host costs much more, and takes longer.
    fn session(&self) -> Result<Session, String> {
        let mut error = String::new();
        let mut reachable = Vec::new();
        for host in &self.hosts {
            let address =
                (*host, self.config.port).to_socket_addrs().ok().and_then(|mut all| all.next());
            match address.map(client::connect) {
                Some(Ok(_)) => reachable.push(*host),
                Some(Err(refusal)) => error = refusal.to_string(),
                None => error = format!("{host} cannot be resolved"),
            }
        }
        if reachable.is_empty() {
            return Err(error);
        }

        let hosts =
            Details { host: reachable.join(","), port: self.config.port, ..Details::default() };
        let target = conninfo(&self.config, &hosts, "systole_drill");
        let mut psql = self.installation.command("psql");
        psql.args(["--no-psqlrc", "--no-password", "--quiet", "--no-align", "--tuples-only"]);
        psql.arg("--set=ON_ERROR_STOP=1").arg(format!(
            "--dbname={target} target_session_attrs=read-write connect_timeout={}",
            LOGIN_TIME.as_secs()
        ));
        psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Session::of(psql.spawn().map_err(|error| format!("psql cannot be run: {error}"))?)
    }

    /// The marks of all objects, also those of an interrupted drill.
    fn marks(&self) -> Result<BTreeSet<String>, String> {
        let marks = format!(
            "select coalesce(string_agg(encode(lo_get(oid), 'escape'), ' '), '') {OWN_OBJECTS}"
        );
        let marks = self.session()?.ask(&marks, REVIEW_TIME)?;
        Ok(marks.split(' ').map(str::to_owned).collect())
    }

    fn remove_objects(&self) -> Result<(), String> {
        let mut session = self.session()?;
        let remove = format!(
            "select count(lo_unlink(oid)) from (select oid {OWN_OBJECTS} limit {REMOVED_AT_ONCE}) own"
        );
        while session.ask(&remove, REVIEW_TIME)? != "0" {}
        Ok(())
    }
}

/// A running `psql`. It prints a result only once the server has committed the statement.
struct Session {
    psql: Child,
    input: ChildStdin,
    lines: Receiver<String>,
}

impl Session {
    fn of(mut psql: Child) -> Result<Session, String> {
        let pipes = psql.stdin.take().zip(psql.stdout.take());
        let (input, output) = pipes.ok_or("psql has no pipes")?;

        let (sender, lines) = mpsc::channel();
        shortage::thread(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                if sender.send(line).is_err() {
                    return;
                }
            }
        });
        Ok(Session { psql, input, lines })
    }

    /// The statement must return one line.
    fn ask(&mut self, statement: &str, time: Duration) -> Result<String, String> {
        // If psql has exited, its message says more than the broken pipe.
        let _ = writeln!(self.input, "{statement};");

        match self.lines.recv_timeout(time) {
            Ok(line) => Ok(line),
            Err(RecvTimeoutError::Timeout) => Err("the server does not answer".to_owned()),
            Err(RecvTimeoutError::Disconnected) => {
                let mut said = String::new();
                if let Some(errors) = self.psql.stderr.take() {
                    let _ = errors.take(1024).read_to_string(&mut said);
                }
                Err(said.lines().next().unwrap_or("psql has exited").to_owned())
            }
        }
    }
}

impl Drop for Session {
    /// A session that ends in order leaves no complaint in the server's log.
    fn drop(&mut self) {
        const QUIT_TIME: Duration = Duration::from_millis(100);

        let _ = writeln!(self.input, "\\quit");
        let _ = self.lines.recv_timeout(QUIT_TIME);
        let _ = self.psql.kill();
        let _ = self.psql.wait();
    }
}

//! The internal action `command`: runs a command in a service's container, or in a new container like it.
//!
//! The action succeeds if the command has run, and prints its exit status. Its output goes to a file, from which
//! the daemon serves it as the action's log, unless a client on this host takes over the streams.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Command as Process, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError, SyncSender};
use std::time::{Duration, Instant};

use cib_model::container::{BUNDLE, COMMAND_ID, Flag, Occurrence, command_output};
use common_fs::durable::{self, Access, Staged};
use common_fs::shortage;
use resource_agents_agents::container_spec::{
    COMMAND_SETTINGS, CommandSettings, OUTPUT_MAX, Piece, Stream,
};
use resource_agents_agents::ocf::{Context, Failure};

use super::command::kill_marked;
use super::config::Config;
use super::dependents::{self, Entries};
use super::handover;
use super::parameters::configured;
use super::parameters::stored_payload;
use super::payload::PROGRAMS;
use super::runtime::{Runtime, State};

/// How often output is passed on. Writing less often keeps a chatty command within the lines of one reply.
const FLUSH_EVERY: Duration = Duration::from_millis(200);
/// The bytes in one piece. Encoded, they fit in a line of the daemon's reply.
const PIECE_BYTES: usize = 700;
/// How long output is kept after its last change, unless its command has been silent for longer and still runs.
const KEPT: Duration = Duration::from_secs(2 * 86_400);

pub(super) fn run(context: &Context) -> Result<(), Failure> {
    let variable = |name: &str| context.variable(&format!("OCF_RESKEY_{name}")).unwrap_or_default();
    let id = variable(COMMAND_ID);
    let path =
        command_output(id).ok_or_else(|| configured(format!("{COMMAND_ID} is not valid")))?;
    let mut settings: CommandSettings = serde_json::from_str(variable(COMMAND_SETTINGS))
        .map_err(|_| configured(format!("{COMMAND_SETTINGS} is not valid")))?;
    if let Some(name) = &settings.stored {
        let stored = stored_payload(context, name).ok_or_else(|| {
            Failure::generic("The stored arguments of the command are incomplete")
        })?;
        settings.words = stored.command;
        let variables = stored.environment.iter();
        settings.options.extend(variables.map(|(name, value)| format!("--env={name}={value}")));
    }

    let mut output = Output::create(Path::new(&path))
        .map_err(|error| Failure::generic(format!("Cannot write {path}: {error}")))?;
    if let Err(failure) = claim(&Path::new(PROGRAMS).join(".commands"), id) {
        // Nobody watches the first run any more, and its failure lets the user repeat it.
        kill_marked(&mark(id));
        if settings.container.is_none() {
            remove_new(context, &config_of_new(context, id)?, &settings)?;
        }
        return Err(failure);
    }

    let status = match &settings.container {
        Some(name) => execute(&Config::named(context, name.clone())?, id, &settings, &mut output)?,
        None => run_in_new(context, id, &settings, &mut output)?,
    };
    resource_agents_agents::print(&format!("{status}\n"));
    Ok(())
}

/// Fails if this host has begun the command before. A daemon that restarts is asked for it again.
fn claim(directory: &Path, id: &str) -> Result<(), Failure> {
    remove_old(directory);
    let written = durable::create_directories(directory, 0o700)
        .and_then(|()| Staged::write(&directory.join(id), io::empty(), Access::PRIVATE))
        .and_then(Staged::commit_new);

    written.map_err(|error| match error.kind() {
        io::ErrorKind::AlreadyExists => Failure::generic(
            "The node or its daemon has restarted, so the command was killed, and is not repeated",
        ),
        _ => Failure::generic(format!("Cannot write to {}: {error}", directory.display())),
    })
}

fn remove_old(directory: &Path) {
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let changed_at = entry.metadata().and_then(|metadata| metadata.modified());
        if changed_at.is_ok_and(|at| at.elapsed().is_ok_and(|age| age > KEPT)) {
            // The next command tries again.
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// The variable by which the processes of an `exec` are found.
fn mark(id: &str) -> String {
    format!("SYSTOLE_COMMAND={id}")
}

fn too_slow(settings: &CommandSettings) -> Failure {
    Failure::generic(format!(
        "The command did not end within {} s, and was killed",
        settings.timeout_s
    ))
}

fn execute(
    config: &Config,
    id: &str,
    settings: &CommandSettings,
    output: &mut Output,
) -> Result<i64, Failure> {
    let runtime = config.command()?;
    if !matches!(runtime.state(&config.name)?, State::Running { .. }) {
        return Err(Failure::generic(format!("Container {} is not running", config.name)));
    }

    let mark = mark(id);
    let mut process = runtime.process();
    process.args(["exec", "--env", &mark]);
    process.args(settings.user.iter().map(|user| format!("--user={user}")));
    process.args(&settings.options).arg(&config.name).args(&settings.words);

    let timeout = Duration::from_secs(settings.timeout_s);
    let status = if settings.is_attached {
        handover::run(id, &process, timeout)
    } else {
        output.collect(process, timeout)
    };
    // The command outlives the runtime's client.
    status
        .and_then(|status| status.ok_or_else(|| too_slow(settings)))
        .inspect_err(|_| kill_marked(&mark))
}

fn run_in_new(
    context: &Context,
    id: &str,
    settings: &CommandSettings,
    output: &mut Output,
) -> Result<i64, Failure> {
    let mut config = config_of_new(context, id)?;
    withdraw_from_clients(&mut config);
    config.run_opts.extend(settings.user.iter().map(|user| format!("--user={user}")));
    config.run_opts.extend_from_slice(&settings.options);
    config
        .run_opts
        .extend(settings.entrypoint.iter().map(|program| format!("--entrypoint={program}")));
    config.is_only_created = settings.is_attached;
    if !settings.words.is_empty() || settings.entrypoint.is_some() {
        config.run_cmd.clone_from(&settings.words);
    }

    let entries = Entries::of(&config, &settings.needs);
    entries.add(&config)?;
    let mut status = follow_new(context, id, &mut config, settings, output);
    if let Some(resource) = entries.stopped() {
        status = Err(Failure::generic(format!(
            "The command was killed, because {resource} was stopped"
        )));
    }
    remove_new(context, &config, settings).and(status)
}

fn config_of_new(context: &Context, id: &str) -> Result<Config, Failure> {
    Config::named(context, format!("{}-run-{id}", context.parameter(BUNDLE).unwrap_or("container")))
}

fn remove_new(
    context: &Context,
    config: &Config,
    settings: &CommandSettings,
) -> Result<(), Failure> {
    let ended = dependents::end(&config.command()?, &config.name);
    if ended.is_ok() {
        Entries::of(config, &settings.needs).remove();
    }
    super::clean_up(context, config);
    ended
}

/// The new container must not take the ports, names or addresses of the service.
fn withdraw_from_clients(config: &mut Config) {
    config.ports.clear();
    for network in &mut config.networks {
        network.aliases.clear();
        network.addresses.clear();
    }

    for found in Occurrence::all(&config.run_opts).into_iter().rev() {
        if matches!(found.flag, Flag::Publish | Flag::MacAddress) {
            config.run_opts.drain(found.words);
        }
    }
}

fn follow_new(
    context: &Context,
    id: &str,
    config: &mut Config,
    settings: &CommandSettings,
    output: &mut Output,
) -> Result<i64, Failure> {
    let timeout = Duration::from_secs(settings.timeout_s);
    let began = Instant::now();
    super::provide(context, config)?;
    // Unlike a replica, it leaves neither volumes nor addresses to a successor.
    config.is_service = false;
    config.is_one_off = true;
    super::create(
        context,
        config,
        &mut resource_agents_agents::overload::Deadline::after(timeout),
    )?;

    let runtime = config.command()?;
    let mut process = runtime.process();
    if settings.is_attached {
        process.args(["start", "--attach"]);
        process.args(settings.options.iter().filter(|option| *option == "--interactive"));
        process.arg(&config.name);
        let status = handover::run(id, &process, timeout.saturating_sub(began.elapsed()))?;
        return status.ok_or_else(|| too_slow(settings));
    }

    process.args(["logs", "--follow", &config.name]);
    output.collect(process, timeout.saturating_sub(began.elapsed()))?;

    // The log can end early, as with a driver that cannot be read.
    loop {
        match runtime.state(&config.name)? {
            State::Ended { exit_code, .. } => return Ok(exit_code),
            State::Absent => {
                return Err(Failure::generic(format!("Container {} was removed", config.name)));
            }
            _ if began.elapsed() >= timeout => return Err(too_slow(settings)),
            _ => std::thread::sleep(FLUSH_EVERY),
        }
    }
}

/// The file with a command's output, as one [`Piece`] per line.
struct Output {
    path: PathBuf,
    file: File,
    pieces: u64,
    /// The bytes that the command has written, including those beyond the limit.
    bytes: usize,
}

impl Output {
    fn create(path: &Path) -> io::Result<Output> {
        let directory = path.with_file_name("");
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        remove_old(&directory);

        let file = common_fs::volatile::create(path)?;
        Ok(Output { path: path.to_owned(), file, pieces: 0, bytes: 0 })
    }

    /// Runs a process, and returns its exit status; `None` if it was killed at the timeout.
    fn collect(&mut self, mut process: Process, timeout: Duration) -> Result<Option<i64>, Failure> {
        let broken = |error| Failure::generic(format!("Cannot run the command: {error}"));
        process.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = shortage::spawn(&mut process).map_err(broken)?;

        let (sender, receiver) = mpsc::sync_channel(16);
        forward(child.stdout.take(), Stream::Output, sender.clone());
        forward(child.stderr.take(), Stream::Errors, sender);

        let began = Instant::now();
        let mut is_open = true;
        while began.elapsed() < timeout {
            let flush_at = Instant::now() + FLUSH_EVERY;
            let mut waiting = [(Stream::Output, Vec::new()), (Stream::Errors, Vec::new())];
            while is_open && let Some(left) = flush_at.checked_duration_since(Instant::now()) {
                match receiver.recv_timeout(left) {
                    Ok((stream, bytes)) => {
                        let room = OUTPUT_MAX.saturating_sub(self.bytes);
                        let (_, buffer) = &mut waiting[usize::from(stream == Stream::Errors)];
                        buffer.extend(bytes.iter().take(room));
                        self.bytes = self.bytes.saturating_add(bytes.len());
                    }
                    Err(error) => is_open = error == RecvTimeoutError::Timeout,
                }
            }
            for (stream, bytes) in waiting {
                self.write(stream, &bytes);
            }

            if is_open {
                continue;
            }
            if let Some(status) = child.try_wait().map_err(broken)? {
                if self.bytes > OUTPUT_MAX {
                    self.write(Stream::Omitted, b"-");
                }
                // As a shell reports a process that was killed.
                return Ok(Some(status.code().unwrap_or(137).into()));
            }
            std::thread::sleep(FLUSH_EVERY / 10);
        }

        // It may have just exited.
        let _ = child.kill();
        child.wait().map_err(broken)?;
        Ok(None)
    }

    /// An error must not end the command. The client notices the gap in the numbers.
    fn write(&mut self, stream: Stream, bytes: &[u8]) {
        for bytes in bytes.chunks(PIECE_BYTES) {
            let piece = Piece { number: self.pieces, stream, bytes: bytes.to_vec() };
            self.pieces += 1;
            if let Err(error) = self.file.write_all(format!("{}\n", piece.encode()).as_bytes()) {
                eprintln!("cannot write {}: {error}", self.path.display());
            }
        }
    }
}

fn forward(
    pipe: Option<impl Read + Send + 'static>,
    stream: Stream,
    sender: SyncSender<(Stream, Vec<u8>)>,
) {
    let Some(mut pipe) = pipe else { return };
    shortage::thread(move || {
        let mut buffer = [0; 8192];
        while let Ok(count @ 1..) = pipe.read(&mut buffer) {
            if sender.send((stream, buffer[..count].to_vec())).is_err() {
                return;
            }
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    fn collected(script: &str, timeout: Duration) -> (Option<i64>, Vec<Piece>) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("id");
        let mut process = Process::new("sh");
        process.args(["-c", script]);

        let status = Output::create(&path).unwrap().collect(process, timeout).unwrap();
        let text = fs::read_to_string(path).unwrap();
        (status, text.lines().map(|line| Piece::decode(line).unwrap()).collect())
    }

    fn bytes_of(pieces: &[Piece], stream: Stream) -> Vec<u8> {
        let own = pieces.iter().filter(|piece| piece.stream == stream);
        own.flat_map(|piece| piece.bytes.clone()).collect()
    }

    #[test]
    fn output_and_status_arrive_unchanged() {
        let (status, pieces) = collected(r"printf 'a\t\0\n'; echo b >&2; exit 7", Duration::MAX);
        assert_eq!(status, Some(7));
        assert_eq!(bytes_of(&pieces, Stream::Output), b"a\t\0\n");
        assert_eq!(bytes_of(&pieces, Stream::Errors), b"b\n");
    }

    #[test]
    fn output_and_time_are_bounded() {
        let (status, pieces) = collected("head -c 1000000 /dev/zero", Duration::MAX);
        assert_eq!((status, bytes_of(&pieces, Stream::Output).len()), (Some(0), OUTPUT_MAX));
        assert_eq!(pieces.last().unwrap().stream, Stream::Omitted);

        assert_eq!(collected("exec sleep 99", Duration::from_millis(1)).0, None);
    }

    #[test]
    fn a_command_runs_only_once() {
        let directory = tempfile::tempdir().unwrap();
        claim(directory.path(), "1").unwrap();
        assert!(claim(directory.path(), "1").unwrap_err().reason.unwrap().contains("not repeated"));
    }
}

//! Finds and runs PostgreSQL's programs.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context, bail};
use common_fs::shortage;
use nix::unistd::geteuid;

use super::account::User;
use super::config::Config;
use super::confinement::{Failure, denial_since, is_confined};
use super::staging::Staging;
use super::untrusted;

const VERSION_MIN: u32 = 15;
const PROGRAMS: [&str; 8] = [
    "postgres",
    "initdb",
    "pg_basebackup",
    "pg_controldata",
    "pg_isready",
    "pg_rewind",
    "pg_waldump",
    "psql",
];

/// Where the distributions have a program that the server's package may lack.
fn package_of(program: &str, version: u32) -> String {
    match program {
        "pg_waldump" => format!("postgresql-contrib or postgresql{version}-contrib"),
        "psql" | "pg_isready" | "pg_basebackup" => {
            format!(
                "the client's package, such as postgresql-client-{version} or postgresql{version}"
            )
        }
        _ => "the server's package".to_owned(),
    }
}

/// One version of PostgreSQL.
#[derive(Clone, Debug)]
pub(super) struct Installation {
    directory: PathBuf,
    pub(super) version: u32,
}

impl Installation {
    pub(super) fn find(config: &Config) -> anyhow::Result<Installation> {
        let place = &config.place;
        let read_version = || {
            // The remains of an interrupted restore may be of a version that is not installed.
            let staging = Staging::read(place).ok().flatten().filter(|one| one.system.is_none());
            let aside = staging.and_then(|staging| staging.aside).filter(|aside| aside.exists());
            version_of(aside.as_ref().unwrap_or(&place.data))
        };
        let wanted = untrusted::as_user(&place.user, read_version)?.or(config.version);
        Installation::of_version(config, wanted)
    }

    /// Without a `wanted` version, the newest.
    pub(super) fn of_version(config: &Config, wanted: Option<u32>) -> anyhow::Result<Installation> {
        let candidates = config.bin_dir.clone().map_or_else(usual_directories, |own| vec![own]);
        let found: Vec<Installation> = candidates
            .into_iter()
            .filter_map(|at| Installation::at(at, &config.place.user))
            .collect();
        let fits = |found: &&Installation| wanted.is_none_or(|wanted| wanted == found.version);
        let Some(best) = found.iter().filter(fits).max_by_key(|found| found.version) else {
            let version = wanted.map(|wanted| format!(" {wanted}")).unwrap_or_default();
            let place = config.bin_dir.as_ref().map(|own| format!(" in {}", own.display()));
            bail!(
                "PostgreSQL{version} is not installed{}: install the server's package, or set bin_dir",
                place.unwrap_or_default()
            );
        };
        if best.version < VERSION_MIN {
            bail!("PostgreSQL {} is too old: the agent needs {VERSION_MIN} or later", best.version);
        }
        match PROGRAMS.iter().find(|name| !best.directory.join(name).exists()) {
            Some(name) => bail!(
                "{} lacks {name}: install {}",
                best.directory.display(),
                package_of(name, best.version)
            ),
            None => Ok(best.clone()),
        }
    }

    fn at(directory: PathBuf, user: &User) -> Option<Installation> {
        let mut found = Installation { directory, version: 0 };
        let mut command = found.command("postgres");
        if geteuid().is_root() {
            command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
        }
        let text = output(command.arg("--version")).ok()?;
        let number = text.split_whitespace().nth(2)?.split(|c: char| !c.is_ascii_digit()).next()?;
        found.version = number.parse().ok()?;
        Some(found)
    }

    pub(super) fn path(&self, program: &str) -> PathBuf {
        self.directory.join(program)
    }

    /// A command with a clean environment, so that its messages are in English.
    pub(super) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(self.path(program));
        self.prepare(&mut command);
        command
    }

    /// The value of a setting for the data directory and main file. The server may be running.
    pub(super) fn setting(&self, data: &Path, file: &Path, name: &str) -> anyhow::Result<String> {
        let mut show = self.command("postgres");
        show.args(["-C", name, "-D"]).arg(file.parent().unwrap_or(data));
        show.arg(format!("--config-file={}", file.display()));
        show.arg(format!("--data-directory={}", data.display()));
        Ok(output(&mut show)?.trim_end_matches('\n').to_owned())
    }

    /// The `OOMScoreAdjust` of the distribution's unit: Debian's, or that of the RPMs.
    pub(super) fn oom_score(&self) -> &'static str {
        if self.directory.starts_with("/usr/lib/postgresql") { "-900" } else { "-1000" }
    }

    /// A user's shell command. It does not get the supervisor's protection from the OOM killer.
    pub(super) fn shell(&self, script: &str) -> Command {
        let mut command = Command::new("/bin/sh");
        let script = format!("{{ echo 0 >{OOM_SCORE}; }} 2>/dev/null; {script}");
        self.prepare(command.args(["-c", &script]));
        command
    }

    fn prepare(&self, command: &mut Command) {
        let path = format!("{}:/usr/local/bin:/usr/bin:/bin", self.directory.display());
        command
            .env_clear()
            .env("PATH", path)
            .env("LANG", "C")
            // Each backend gives up the postmaster's protection, so that the kernel kills a query and not the server.
            .env("PG_OOM_ADJUST_FILE", OOM_SCORE)
            .env("PG_OOM_ADJUST_VALUE", "0")
            .current_dir("/")
            .stdin(Stdio::null());
        command.envs(std::env::var_os("HOME").map(|home| ("HOME", home)));
    }
}

const OOM_SCORE: &str = "/proc/self/oom_score_adj";

/// The major version of a data directory.
pub(super) fn version_of(data: &Path) -> Option<u32> {
    untrusted::read_text(&data.join("PG_VERSION")).ok()?.trim().parse().ok()
}

/// The binary directories used by Debian, the PostgreSQL project's RPMs, SUSE and other distributions.
fn usual_directories() -> Vec<PathBuf> {
    let below = |parent: &str, prefix: &'static str| {
        let entries = fs::read_dir(parent).into_iter().flatten().flatten();
        let fits =
            entries.filter(move |entry| entry.file_name().to_string_lossy().starts_with(prefix));
        fits.map(|entry| entry.path().join("bin"))
    };
    let versioned = below("/usr/lib/postgresql", "").chain(below("/usr", "pgsql-"));
    let plain = ["/usr/bin", "/usr/local/pgsql/bin"].map(PathBuf::from);
    let all = versioned.chain(below("/usr/lib", "postgresql")).chain(plain);
    all.filter(|directory| directory.join("postgres").is_file()).collect()
}

/// Runs a short command, and returns its standard output.
pub(super) fn output(command: &mut Command) -> anyhow::Result<String> {
    let program = Path::new(command.get_program()).display().to_string();
    let began = SystemTime::now();
    let ended = shortage::output(command).with_context(|| format!("cannot run {program}"))?;
    result_of(&program, began, ended)
}

/// As [`output`], with a timeout. The output must fit into a pipe.
pub(super) fn output_within(command: &mut Command, timeout: Duration) -> anyhow::Result<String> {
    let began = SystemTime::now();
    let ended = run_within(command, timeout)?;
    result_of(&Path::new(command.get_program()).display().to_string(), began, ended)
}

/// As [`output_within`], but a command that fails is no error.
pub(super) fn run_within(command: &mut Command, timeout: Duration) -> anyhow::Result<Output> {
    const POLL: Duration = Duration::from_millis(10);

    let program = Path::new(command.get_program()).display().to_string();
    let began = Instant::now();
    let child = shortage::spawn(command.stdout(Stdio::piped()).stderr(Stdio::piped()));
    let mut child = child.with_context(|| format!("cannot run {program}"))?;
    while child.try_wait()?.is_none() {
        if began.elapsed() >= timeout {
            child.kill()?;
            child.wait()?;
            bail!("no answer within {} s", timeout.as_secs());
        }
        std::thread::sleep(POLL);
    }
    Ok(child.wait_with_output()?)
}

fn result_of(program: &str, began: SystemTime, ended: Output) -> anyhow::Result<String> {
    let Output { status, stdout, stderr } = ended;
    if !status.success() {
        let reason = reason(&String::from_utf8_lossy(&stderr));
        let reason = reason.unwrap_or(format!("{program}: {status}"));

        // The other programs are not confined, and some of them fail routinely, as when they ask a peer that is down.
        let denial = if is_confined(program) { denial_since(began) } else { None };
        return Err(Failure { reason, denial }.into());
    }
    Ok(String::from_utf8_lossy(&stdout).into_owned())
}

/// The output line that best explains a failure, without its timestamp.
pub(super) fn reason(messages: &str) -> Option<String> {
    let after = |marks: &[&str], line: &str| {
        marks.iter().find_map(|mark| Some(line.split_once(mark)?.1.trim().to_owned()))
    };
    const NOISE: [&str; 4] = ["the database system is", "contains errors", "HINT:", "DETAIL:"];
    let is_noise = |line: &&str| NOISE.iter().any(|text| line.contains(text));
    let mut lines =
        messages.lines().rev().filter(|line| !line.trim().is_empty() && !is_noise(line));
    // What follows the death of a backend only describes the shutdown.
    let is_death = |line: &str| line.contains("was terminated by signal");
    let mut since_start = lines.clone().take_while(|line| !line.contains("starting PostgreSQL"));
    let death = since_start.find(|line| is_death(line)).and_then(|line| after(&["LOG:"], line));
    let severe = lines.clone().find_map(|line| after(&["PANIC:", "error:", "FATAL:"], line));
    let has_panicked = lines.clone().any(|line| line.contains("PANIC:"));
    let severe = if has_panicked { severe } else { death.or(severe) };
    // pgBackRest ends with a line about its duration.
    let severe = severe.or_else(|| {
        lines.clone().find_map(|line| after(&["ERROR:"], line).filter(|text| text.starts_with('[')))
    });
    severe.or_else(|| {
        lines.next().map(|line| after(&["LOG:"], line).unwrap_or(line.trim().to_owned()))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_is_the_most_specific_message() {
        let config = "12:00 LOG:  unrecognized configuration parameter \"x\"\n\
                      12:00 FATAL:  configuration file \"f\" contains errors\n";
        assert_eq!(reason(config).unwrap(), "unrecognized configuration parameter \"x\"");
        let start = "FATAL:  could not map memory\nLOG:  database system is shut down\n";
        assert_eq!(reason(start).unwrap(), "could not map memory");
        let unit = "12:00 LOG:  invalid value for \"work_mem\"\n12:00 HINT:  Valid units are kB\n";
        assert_eq!(reason(unit).unwrap(), "invalid value for \"work_mem\"");
        let killed = "LOG:  server process (PID 7) was terminated by signal 9: Killed\n\
                      LOG:  database system is shut down\n";
        assert_eq!(
            reason(killed).unwrap(),
            "server process (PID 7) was terminated by signal 9: Killed"
        );
        assert_eq!(reason("\n"), None);
    }
}

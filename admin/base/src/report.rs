//! Collects diagnostic data in one archive, for `crm_report` and `systole support-bundle`.
//!
//! The archive has one directory per node. This node's data is collected directly; for each other node, `crm_report` is
//! run there over ssh. Every file is redacted by the rules of [`redaction`]: secrets are recognized by the name of
//! their option, and by their value if a CIB or the secret store has revealed it.

use std::fs;
use std::io::{BufRead, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cib_model::{SECRET_NAMES, redaction};
use cib_xml::{Doc, Node, Style};
use common_fs::{SETTINGS_MAX, bounded, volatile};
use crm_api::secret::MARK;
use crm_settings::environment::{self, Environment};
use regex::Regex;

use crate::connect::connect;
use crate::dates::Date;
use crate::error::ToolError;
use crate::exit;
use crate::ssh::{self, Login};

/// Directory of scheduler inputs.
const INPUTS: &str = "/var/lib/pacemaker/pengine";
/// The daemon's log, unless overridden by `PCMK_logfile`.
const LOGFILE: &str = "/var/log/pacemaker/pacemaker.log";
/// Log limits: the last 32 MiB of a file, and a comparable number of journal lines.
const LOG_MAX: u64 = 32 << 20;
const JOURNAL_LINES_MAX: u64 = LOG_MAX / 128;
const CONFIG: &str = "/etc/corosync/corosync.conf";
const SAVED_CIB: &str = "/var/lib/pacemaker/cib/cib.xml";

/// What to collect, and where to write it.
#[derive(Default)]
pub struct Options<'a> {
    /// The period; by default, the last 12 hours.
    pub from: Option<&'a str>,
    pub to: Option<&'a str>,
    /// The nodes to collect from besides this one; by default, all in the CIB.
    pub nodes: Option<Vec<&'a str>>,
    /// The archive's name without the extension; `-` for standard output.
    pub destination: Option<&'a str>,
    pub as_directory: bool,
    /// Additional log files.
    pub logs: Vec<&'a str>,
    /// Regular expressions for additional option names to redact.
    pub secret_names: Vec<&'a str>,
    /// The command to use instead of ssh.
    pub remote_shell: Option<&'a str>,
    pub remote_user: Option<&'a str>,
}

struct Report<'a> {
    options: &'a Options<'a>,
    /// Matches the names of options whose values are secret.
    secret: Regex,
    /// The values of the secrets that have been found so far.
    known: Vec<String>,
    from: SystemTime,
    to: SystemTime,
}

/// The message about a finished report.
pub fn summary(path: &Path) -> String {
    format!("Collected results are available in {}", path.display())
}

/// Converts the result of a write, so that an error names the path.
fn writing_to<T>(path: &Path, result: std::io::Result<T>) -> Result<T, ToolError> {
    result.map_err(|e| {
        ToolError::new(exit::CANTCREAT, format!("Couldn't write {}: {e}", path.display()))
    })
}

/// Creates a report. Returns its path, unless it was written to standard output. `warn` receives warnings, and
/// the error output of ssh and tar.
///
/// # Errors
/// If an option is invalid, or the report cannot be written.
pub fn create(
    options: &Options<'_>,
    warn: &mut dyn FnMut(&str),
) -> Result<Option<PathBuf>, ToolError> {
    let extra_names: String =
        options.secret_names.iter().map(|pattern| format!("|{pattern}")).collect();
    let secret = Regex::new(&format!("(?i){SECRET_NAMES}{extra_names}")).map_err(|e| {
        ToolError::new(exit::USAGE, format!("--sanitize: invalid regular expression: {e}"))
    })?;
    let from = parse_time_or_ago(options.from, 12 * 3600)?;
    let to = parse_time_or_ago(options.to, 0)?;
    if from >= to {
        return Err(ToolError::new(exit::USAGE, "--from must be earlier than --to"));
    }
    let mut report = Report { options, secret, known: crate::secrets::known_values(), from, to };

    let to_stdout = options.destination == Some("-");
    let directory = match options.destination {
        Some("-") | None => {
            let stamp = since_epoch(SystemTime::now());
            std::env::temp_dir().join(format!("crm_report-{stamp}-{}", std::process::id()))
        }
        Some(path) => PathBuf::from(path),
    };
    let Some(name) = directory.file_name() else {
        let reason = format!("{} is not a valid file name", directory.display());
        return Err(ToolError::new(exit::USAGE, reason));
    };
    // Other users must neither read the report nor replace its contents.
    writing_to(&directory, fs::DirBuilder::new().mode(0o700).create(&directory))?;

    let local = crate::nvattrs::local_node();
    report.collect(&directory.join(&local), warn)?;
    for node in report.other_nodes(&local) {
        if !report.fetch(&node, &directory, warn) {
            warn(&format!("WARNING: cannot collect from {node}: run crm_report -S there"));
        }
    }

    if options.as_directory && !to_stdout {
        return Ok(Some(directory));
    }
    pack(&directory, Path::new(name), to_stdout, warn)
}

/// Packs `directory`, whose last component is `name`, and removes it. Returns the path of the archive, unless that
/// was written to standard output.
fn pack(
    directory: &Path,
    name: &Path,
    to_stdout: bool,
    warn: &mut dyn FnMut(&str),
) -> Result<Option<PathBuf>, ToolError> {
    // A stream always uses gzip, which `Report::fetch` expects on the other node.
    let has_bzip2 = Command::new("bzip2").arg("--version").output().is_ok();
    let (flag, extension) =
        if has_bzip2 && !to_stdout { ("-cjf", "tar.bz2") } else { ("-czf", "tar.gz") };
    let archive = PathBuf::from(format!("{}.{extension}", directory.display()));

    let parent = directory.parent().filter(|p| !p.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let mut tar = Command::new("tar");
    tar.arg("-C").arg(parent).arg(flag).arg("-").arg(name);
    if to_stdout {
        tar.stdout(Stdio::inherit());
    } else {
        let mut open = fs::OpenOptions::new();
        let file = open.write(true).create(true).truncate(true).mode(0o600).open(&archive);
        tar.stdout(Stdio::from(writing_to(&archive, file)?));
    }

    let result = tar.output();
    if let Ok(output) = &result {
        for line in String::from_utf8_lossy(&output.stderr).lines() {
            warn(line);
        }
    }
    // Ignore errors: any leftover files are only copies.
    let _ = fs::remove_dir_all(directory);

    if !result.is_ok_and(|output| output.status.success()) {
        return Err(ToolError::new(exit::CANTCREAT, "tar could not create the archive"));
    }
    Ok(if to_stdout { None } else { Some(archive) })
}

/// The user-specified time, or else `before_s` seconds ago.
fn parse_time_or_ago(text: Option<&str>, before_s: u64) -> Result<SystemTime, ToolError> {
    let Some(text) = text else { return Ok(SystemTime::now() - Duration::from_secs(before_s)) };
    let date =
        Date::parse(text).ok_or(ToolError::new(exit::USAGE, format!("invalid time '{text}'")))?;
    let seconds = u64::try_from(date.epoch()).unwrap_or(0);
    Ok(UNIX_EPOCH + Duration::from_secs(seconds))
}

/// A member's address on its first link.
fn address_of(node: &str) -> Option<String> {
    let config = membership_conf::parse(&common_fs::read(Path::new(CONFIG)).ok()?).ok()?;
    let member = config.nodes.into_iter().find(|member| member.name.as_deref() == Some(node))?;
    member.addresses.into_values().next()
}

fn since_epoch(at: SystemTime) -> u64 {
    at.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs())
}

impl Report<'_> {
    /// The other nodes to collect from.
    fn other_nodes(&self, local: &str) -> Vec<String> {
        let mut nodes: Vec<String> = match &self.options.nodes {
            Some(nodes) => nodes.iter().map(ToString::to_string).collect(),
            None => {
                let doc = connect().and_then(|mut cib| cib.read()).ok();
                let doc = doc.unwrap_or_else(|| Doc::new("cib"));
                let names = doc.root().descendants().filter(|n| n.name() == "node");
                names.filter_map(|n| n.attr("uname")).map(str::to_string).collect()
            }
        };
        nodes.retain(|n| !n.is_empty() && n != local);
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// Fetches another node's data into `target`. Returns whether that succeeded.
    fn fetch(&self, node: &str, target: &Path, warn: &mut dyn FnMut(&str)) -> bool {
        let options = ssh::Options {
            program: self.options.remote_shell,
            user: self.options.remote_user,
            // A member of the cluster's group can collect most of it.
            needs_root: false,
            ..ssh::Options::BATCH
        };
        // Another program may know the node only by its name.
        let address = if options.program.is_none() { address_of(node) } else { None };
        let login = match Login::open_node(node, address.as_deref(), &options) {
            Ok(login) => login,
            Err(error) => {
                warn(&error.to_string());
                return false;
            }
        };

        let utc = |at| Date::from_epoch(i64::try_from(since_epoch(at)).unwrap_or(0)).text(true);
        let from = utc(self.from);
        let to = utc(self.to);
        let mut words =
            vec!["crm_report", "--single-node", "--from", &from, "--to", &to, "--dest", "-"];
        for pattern in &self.options.secret_names {
            words.extend(["--sanitize", pattern]);
        }

        let mut tar = Command::new("tar");
        tar.args(["-xz", "--strip-components=1", "--no-same-owner", "-f", "-", "-C"]).arg(target);
        pipeline(login.command(&words), tar, warn).unwrap_or(false)
    }

    /// Collects the local node's data.
    fn collect(&mut self, directory: &Path, warn: &mut dyn FnMut(&str)) -> Result<(), ToolError> {
        writing_to(directory, fs::DirBuilder::new().mode(0o700).create(directory))?;

        // The CIBs come first, because they show which values to look for in the logs.
        let saved =
            || crate::input::read_file(Path::new(SAVED_CIB)).ok().and_then(|t| Doc::parse(&t).ok());
        let live = connect().and_then(|mut cib| cib.read()).ok();
        let source = if live.is_some() { "the running cluster" } else { "the saved file" };
        if let Some(mut doc) = live.or_else(saved) {
            self.clean_cib(&mut doc);
            let path = directory.join("cib.xml");
            writing_to(&path, volatile::write(&path, doc.root().to_xml(Style::Pretty)))?;
        }
        self.collect_scheduler_inputs(directory)?;

        let put = |name: &str, text: &str| {
            let path = directory.join(name);
            writing_to(&path, volatile::write(&path, self.clean(text)))
        };
        put("sysinfo.txt", &format!("cib.xml is from {source}\n{}", sysinfo()))?;
        match common_fs::read_lossy(CONFIG, SETTINGS_MAX) {
            Ok(text) => put("corosync.conf", &text)?,
            Err(error) if error.is_missing() => {}
            Err(error) => put("corosync.conf", &format!("# {error}\n"))?,
        }

        for (name, tool, args) in [
            ("crm_mon.txt", "crm_mon", &["-1", "-r", "-A", "-f", "-c"][..]),
            ("crm_verify.txt", "crm_verify", &["-V", "--live-check"]),
            ("members.txt", "crm_node", &["-p"]),
            ("quorum.txt", "corosync-quorumtool", &["-s"]),
            ("links.txt", "corosync-cfgtool", &["-s"]),
            ("cmap.txt", "corosync-cmapctl", &[]),
            ("fencing.txt", "stonith_admin", &["-H", "*", "-V"]),
        ] {
            put(name, &own_tool_output(tool, args))?;
        }

        put("journal.log", &self.journal())?;
        let mut logs = configured_logs(warn);
        for (ix, path) in self.options.logs.iter().enumerate() {
            let name = Path::new(path).file_name().unwrap_or_default().to_string_lossy();
            logs.push((format!("log-{ix}-{name}"), PathBuf::from(path)));
        }
        for (name, path) in logs {
            if let Ok(text) = end_of(&path, LOG_MAX) {
                put(&name, &text)?;
            }
        }
        Ok(())
    }

    /// Collects the scheduler inputs from the requested period.
    fn collect_scheduler_inputs(&mut self, directory: &Path) -> Result<(), ToolError> {
        let Ok(entries) = fs::read_dir(INPUTS) else { return Ok(()) };
        let target = directory.join("pengine");
        writing_to(&target, fs::create_dir(&target))?;
        for path in entries.flatten().map(|e| e.path()) {
            let modified = path.metadata().and_then(|m| m.modified());
            let is_in_period = modified.is_ok_and(|at| self.from <= at && at <= self.to);
            let is_input = matches!(path.extension().and_then(|e| e.to_str()), Some("bz2" | "xml"));
            if !is_in_period || !is_input {
                continue;
            }

            // A file that cannot be read cannot be checked for secrets, so it is left out.
            let Ok(text) = crate::input::read_file(&path) else { continue };
            let Ok(mut doc) = Doc::parse(&text) else { continue };
            self.clean_cib(&mut doc);

            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            let name = format!("{}.xml", name.trim_end_matches(".xml"));
            let path = target.join(name);
            writing_to(&path, volatile::write(&path, doc.root().to_xml(Style::Pretty)))?;
        }
        Ok(())
    }

    fn journal(&self) -> String {
        let from = since_epoch(self.from);
        let to = since_epoch(self.to);

        let mut journal = Command::new("journalctl");
        journal.args(["--no-pager", "-o", "short-iso"]);
        journal.arg(format!("--since=@{from}")).arg(format!("--until=@{to}"));
        journal.arg(format!("--lines={JOURNAL_LINES_MAX}"));
        output_of(&mut journal).unwrap_or_else(|| {
            "no journal is available on this node, or it is too large for this period\n".into()
        })
    }

    fn clean(&self, text: &str) -> String {
        redaction::file(&self.known, &|name| self.secret.is_match(name), text)
    }

    /// Redacts a CIB, and remembers its secrets.
    fn clean_cib(&mut self, doc: &mut Doc) {
        let configuration = doc.root().child("configuration").into_iter();
        let sections = configuration.flat_map(Node::children).filter(|n| n.name() != "crm_config");
        for element in sections.flat_map(Node::descendants) {
            for (key, value) in element.attrs().filter(|(_, value)| *value != MARK) {
                // The `value` of an nvpair is judged by the pair's name, any other attribute by its own.
                let name = if key == "value" { element.attr("name").unwrap_or(key) } else { key };
                self.known.extend(redaction::secrets_in(name, value));
            }
        }
        self.known.sort();
        self.known.dedup();

        redaction::document(doc, &|name| self.secret.is_match(name));

        // Known values may occur elsewhere: an agent may have quoted one, or it was in the CIB before it became a
        // secret.
        let mut changes = Vec::new();
        for element in doc.root().descendants() {
            for key in ["exit-reason", "value", "options", "run-command"] {
                let Some(text) = element.attr(key) else { continue };
                let shown = redaction::without_values(&self.known, text);
                if shown != text {
                    changes.push((element.id(), key, shown));
                }
            }
        }
        for (element, key, shown) in changes {
            doc.set_attr(element, key, &shown);
        }
    }
}

/// The locally configured log files, each with its name in the report.
fn configured_logs(warn: &mut dyn FnMut(&str)) -> Vec<(String, PathBuf)> {
    // Fall back to the defaults: a report is needed most when something is broken.
    let mut read = |file| match common_fs::read_lossy(file, SETTINGS_MAX) {
        Err(error) if !error.is_missing() => {
            warn(&format!("warning: {error}; log files configured in it are not collected"));
            String::new()
        }
        text => text.unwrap_or_default(),
    };

    let mut environment = Environment::default();
    for file in environment::FILES {
        environment.read(&read(file));
    }
    let config = membership_conf::parse(&read(CONFIG)).ok();
    let corosync_log = config.and_then(|config| config.logging.logfile);
    logs_of(&environment, corosync_log.as_deref())
}

fn logs_of(environment: &Environment, corosync_log: Option<&str>) -> Vec<(String, PathBuf)> {
    let daemon_log = environment.get("PCMK_logfile").unwrap_or(LOGFILE);
    let mut logs = vec![("pacemaker.log", daemon_log)];
    if let Some(path) = corosync_log
        && path != daemon_log
    {
        logs.push(("corosync.log", path));
    }

    logs.retain(|(_, path)| path.starts_with('/') && *path != "/dev/null");
    logs.into_iter().map(|(name, path)| (name.to_owned(), PathBuf::from(path))).collect()
}

/// The tail of a log of any size, starting at a line boundary.
fn end_of(path: &Path, max: u64) -> std::io::Result<String> {
    // Opening a FIFO would block.
    if !fs::metadata(path)?.is_file() {
        return Err(std::io::ErrorKind::InvalidInput.into());
    }

    let mut file = fs::File::open(path)?;
    let left_out = file.metadata()?.len().saturating_sub(max);
    file.seek(SeekFrom::Start(left_out))?;
    let mut bytes = Vec::new();
    file.take(max).read_to_end(&mut bytes)?;

    let text = String::from_utf8_lossy(&bytes);
    Ok(match left_out {
        0 => text.into_owned(),
        _ => {
            let whole = text.split_once('\n').map_or("", |(_, rest)| rest);
            format!("[{left_out} earlier bytes omitted]\n{whole}")
        }
    })
}

/// Runs `source | sink`, and passes the error output of both to `warn`. Returns whether both succeeded.
fn pipeline(
    mut source: Command,
    mut sink: Command,
    warn: &mut dyn FnMut(&str),
) -> std::io::Result<bool> {
    let (errors, error_writer) = std::io::pipe()?;
    let (data, data_writer) = std::io::pipe()?;
    source.stdin(Stdio::null()).stdout(data_writer).stderr(error_writer.try_clone()?);
    sink.stdin(data).stderr(error_writer);
    let children = [source.spawn(), sink.spawn()];

    // The `Command`s hold copies of the pipes' ends. Close those, or the readers would never see the end of input.
    drop((source, sink));
    for line in BufReader::new(errors.take(LOG_MAX)).split(b'\n').map_while(Result::ok) {
        warn(String::from_utf8_lossy(&line).trim_end());
    }

    let statuses = children.map(|child| child?.wait());
    Ok(statuses.iter().all(|status| status.as_ref().is_ok_and(|status| status.success())))
}

/// The standard output of a program, if it succeeds.
fn output_of(command: &mut Command) -> Option<String> {
    let done = bounded::output(command).ok()?;
    if !done.status.success() {
        return None;
    }
    Some(String::from_utf8_lossy(&done.stdout).into_owned())
}

/// The output of one of our own tools, including errors.
fn own_tool_output(tool: &str, args: &[&str]) -> String {
    let Ok(program) = std::env::current_exe() else { return String::new() };
    match bounded::output(Command::new(program).arg(tool).args(args)) {
        Ok(done) => {
            let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
            text(&done.stdout) + &text(&done.stderr)
        }
        Err(e) => format!("cannot run {tool}: {e}\n"),
    }
}

fn sysinfo() -> String {
    let mut text = format!("Systole {}\n", env!("CARGO_PKG_VERSION"));
    text += &output_of(Command::new("uname").arg("-a")).unwrap_or_default();
    for file in ["/etc/os-release", "/proc/loadavg", "/proc/uptime", "/proc/meminfo"] {
        text += &format!("\n{file}:\n{}", fs::read_to_string(file).unwrap_or_default());
    }
    text += &output_of(Command::new("df").arg("-h")).unwrap_or_default();
    text
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};
    use std::time::SystemTime;

    use cib_xml::{Doc, Style};
    use crm_settings::environment::Environment;
    use regex::Regex;

    use super::{Options, Report, SECRET_NAMES, end_of, logs_of};

    #[test]
    fn collects_configured_logs() {
        let logs = |defaults: &str, ring| {
            let mut environment = Environment::default();
            environment.read(defaults);
            let logs = logs_of(&environment, ring);
            logs.into_iter().map(|(_, path)| path).collect::<Vec<_>>()
        };
        let paths = |paths: &[&str]| paths.iter().map(PathBuf::from).collect::<Vec<_>>();
        assert_eq!(logs("", None), paths(&["/var/log/pacemaker/pacemaker.log"]));
        assert_eq!(logs("PCMK_logfile=/srv/a", Some("/srv/b")), paths(&["/srv/a", "/srv/b"]));
        assert_eq!(logs("PCMK_logfile=/srv/a", Some("/srv/a")), paths(&["/srv/a"]));
        assert_eq!(logs("PCMK_logfile=none", None), paths(&[]));
    }

    #[test]
    fn a_pipeline_forwards_errors_and_fails_if_either_side_does() {
        let run = |source: &str, sink: &str| {
            let shell = |script| {
                let mut command = std::process::Command::new("sh");
                command.args(["-c", script]);
                command
            };
            let mut lines = Vec::new();
            let done =
                super::pipeline(shell(source), shell(sink), &mut |l| lines.push(l.to_owned()));
            (done.expect("pipes can be created"), lines.join(","))
        };
        assert_eq!(run("echo a >&2; echo b", "cat >&2"), (true, "a,b".to_owned()));
        assert!(!run("false", "cat").0 && !run("true", "false").0);
    }

    #[test]
    fn large_log_is_truncated_with_notice() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("log");
        std::fs::write(&path, "first line\nsecond line\nthird line\n").expect("it is written");
        assert_eq!(end_of(&path, 100).expect("a log"), "first line\nsecond line\nthird line\n");
        let end = end_of(&path, 15).expect("a log");
        assert_eq!(end, "[19 earlier bytes omitted]\nthird line\n");
        assert!(end_of(Path::new("/dev/null"), 15).is_err());
    }

    #[test]
    fn secrets_are_redacted() {
        let options = Options::default();
        let secret = Regex::new(&format!("(?i){SECRET_NAMES}")).expect("it is one");
        let now = SystemTime::now();
        let mut report =
            Report { options: &options, secret, known: Vec::new(), from: now, to: now };
        let text = report.clean("user=admin passwd=s3cret\nlogin: x password: \"a b\" end");
        assert_eq!(text, "user=admin passwd=****\nlogin: x password: **** end");
        let cib = r#"<cib><nvpair id="1" name="passwd" value="x"/>
            <nvpair id="2" name="ip" value="y"/><parameters password="z"/></cib>"#;
        let mut doc = Doc::parse(cib).expect("it is XML");
        report.clean_cib(&mut doc);
        assert_eq!(
            doc.root().to_xml(Style::Compact),
            "<cib><nvpair id=\"1\" name=\"passwd\" value=\"****\"/><nvpair id=\"2\" name=\"ip\" \
             value=\"y\"/><parameters password=\"****\"/></cib>"
        );
    }

    #[test]
    fn embedded_secrets_are_removed_from_the_cib_and_the_logs() {
        let options = Options::default();
        let secret = Regex::new(&format!("(?i){SECRET_NAMES}")).unwrap();
        let now = SystemTime::now();
        let mut report =
            Report { options: &options, secret, known: Vec::new(), from: now, to: now };

        let cib = "<cib><configuration><resources><nvpair name='opts' value='-e TOKEN=sesame'/></resources>\
            </configuration><op exit-reason='sesame is wrong'/></cib>";
        let mut doc = Doc::parse(cib).unwrap();
        report.clean_cib(&mut doc);
        assert!(!doc.to_compact_xml().contains("sesame"));
        assert_eq!(report.clean("trying sesame"), "trying ****");
    }
}

//! The fence agent, with the options of `fence_sbd`.
//!
//! Interface: `FenceAgentAPI.md` of the fence-agents project.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write, stderr, stdout};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use common_disks::{Condition, Inspection, Report};
use common_fs::shortage;
use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;

use crate::disk::Disk;
use crate::each::{configured_disks, disks_named, on_each, on_majority};
use crate::layout::{Mail, Message, same_node};
use crate::send::{Delivery, send};
use crate::watcher::is_delivered;

/// The names by which the agent can be called. The first one is used only if nothing else of that name
/// is installed.
pub const NAMES: &[&str] = &["fence_sbd", "fence_systole_sbd"];

/// The name used by `crmsh` and older configurations.
pub const OLD_NAME: &str = "external/sbd";

const SUCCESS: i32 = 0;
const FAILURE: i32 = 1;
/// Exit code of `status` for a node that has been told to power off.
const STATUS_OFF: i32 = 2;
/// Maximum size of standard input.
const INPUT_BYTES_MAX: u64 = 64 << 10;

/// An option: its names, its command-line flag and its description.
type OptionSpec = (&'static [&'static str], &'static str, &'static str);

const OPTIONS: [OptionSpec; 5] = [
    (&["action", "option"], "-o", "Fencing action"),
    (
        &["devices", "sbd_device"],
        "--devices",
        "Comma-separated list of disks. Defaults to SBD_DEVICE",
    ),
    (&["plug", "port", "nodename"], "-n", "The node to fence"),
    (&["delay"], "--delay", "Delay before fencing, in seconds"),
    (&["crashdump"], "--crashdump", "Whether the fenced node writes a kernel crash dump"),
];

/// Options of `fence_sbd` that are accepted but do not apply to this agent.
const IGNORED_OPTIONS: [&str; 16] = [
    "debug",
    "debug_file",
    "disable_timeout",
    "login_timeout",
    "method",
    "power_timeout",
    "power_wait",
    "quiet",
    "retry_on",
    "sbd_path",
    "separator",
    "shell_timeout",
    "stonith_status_sleep",
    "timeout_bypass",
    "verbose",
    "verbose_level",
];

/// Options that have no value on the command line, and their short forms.
const SWITCHES: [(&str, &str); 5] = [
    ("--crashdump", "--crashdump"),
    ("--help", "-h"),
    ("--quiet", "-q"),
    ("--verbose", "-v"),
    ("--version", "-V"),
];

/// Environment variable that marks the worker process.
const WORKER: &str = "SYSTOLE_SBD_WORKER";

type Options = BTreeMap<&'static str, String>;

/// Like [`run`], but in a child process. A process blocked on a hung disk cannot exit, so its result would
/// never be reported.
pub fn run_in_worker(name: &str, args: &[String]) -> i32 {
    if std::env::var_os(WORKER).is_some() {
        // Die with the parent, because the result of a later fence would never be reported.
        let _ = set_pdeathsig(Signal::SIGKILL);
        let code = run(name, args);
        let end = [0, u8::try_from(code).unwrap_or(1)];
        let _ = stdout().write_all(&end).and_then(|()| stdout().flush());
        let _ = stderr().write_all(&end);
        return code;
    }
    let mut command = Command::new("/proc/self/exe");
    command.arg(name).args(args).env(WORKER, "1").stdout(Stdio::piped()).stderr(Stdio::piped());
    let (output, errors) = match shortage::spawn(&mut command) {
        Ok(worker) => (worker.stdout, worker.stderr),
        Err(error) => {
            eprintln!("{name}: Failed: cannot start a process: {error}");
            return FAILURE;
        }
    };
    let errors = shortage::thread(move || errors.and_then(|errors| relay(errors, stderr())));
    let code = output.and_then(|output| relay(output, stdout()));
    let _ = errors.join();
    code.map_or(FAILURE, i32::from)
}

/// Relays the worker's output and returns its exit code, which follows a NUL byte.
fn relay(from: impl Read, mut to: impl Write) -> Option<u8> {
    let (mut from, mut text, mut code) = (BufReader::new(from), Vec::new(), [0]);
    let _ = from.read_until(0, &mut text);
    let is_done = text.pop_if(|last| *last == 0).is_some();
    // Ignore a closed pipe.
    let _ = to.write_all(&text).and_then(|()| to.flush());
    (is_done && from.read_exact(&mut code).is_ok()).then_some(code[0])
}

/// Runs the agent. Without arguments, options are read from standard input. Returns the exit code:
/// 0 success, 1 failure, and for the action status 0 on, 2 off.
pub fn run(name: &str, args: &[String]) -> i32 {
    let mut input = String::new();
    let given = if args.is_empty() {
        let read = std::io::stdin().take(INPUT_BYTES_MAX).read_to_string(&mut input);
        read.map_err(|error| format!("cannot read options from standard input: {error}"))
            .map(|_| pairs(&input))
    } else {
        arguments(args)
    };
    let result = given.and_then(|given| act(name, &options(name, &given)));
    result.unwrap_or_else(|reason| {
        eprintln!("{name}: Failed: {reason}");
        FAILURE
    })
}

fn pairs(input: &str) -> Vec<(String, String)> {
    let lines = input.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let split = |line: &str| line.split_once('=').map(|(n, v)| (n.trim().into(), v.trim().into()));
    lines.filter_map(split).collect()
}

/// `-o VALUE`, `-oVALUE`, `--name=VALUE` and `--name VALUE`.
fn arguments(args: &[String]) -> Result<Vec<(String, String)>, String> {
    let mut given = Vec::new();
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        match SWITCHES.iter().find(|(long, short)| arg == long || arg == short) {
            // Both options are answered with the metadata.
            Some(("--help" | "--version", _)) => {
                return Ok(vec![("action".to_owned(), "metadata".to_owned())]);
            }
            Some((long, _)) => {
                given.push((long[2..].to_owned(), "1".to_owned()));
                continue;
            }
            None => {}
        }
        let (name, value) = match arg.strip_prefix("--") {
            Some(long) => match long.split_once('=') {
                Some((name, value)) => (name.replace('-', "_"), Some(value.to_owned())),
                None => (long.replace('-', "_"), None),
            },
            None => {
                let known =
                    OPTIONS.iter().find(|(_, flag, _)| flag.len() == 2 && arg.starts_with(flag));
                let (names, ..) = known.ok_or_else(|| format!("unknown option {arg}"))?;
                let value = Some(arg[2..].to_owned()).filter(|value| !value.is_empty());
                (names[0].to_owned(), value)
            }
        };
        let value = value.or_else(|| args.next().cloned());
        given.push((name.clone(), value.ok_or_else(|| format!("{name} needs a value"))?));
    }
    Ok(given)
}

fn options(name: &str, given: &[(String, String)]) -> Options {
    let is_known = |option: &str| {
        IGNORED_OPTIONS.contains(&option)
            || OPTIONS.iter().any(|(names, ..)| names.contains(&option))
    };
    for (option, _) in given.iter().filter(|(option, _)| !is_known(option)) {
        eprintln!("{name}: ignoring unknown option {option}");
    }
    // The first name in the table takes precedence: `nodename` is always present, and `port` may have been
    // mapped.
    let value = |(names, ..): &OptionSpec| {
        let of = |name: &&str| given.iter().rev().find(|(option, _)| option == name);
        Some((names[0], names.iter().find_map(of)?.1.clone()))
    };
    OPTIONS.iter().filter_map(value).collect()
}

fn act(name: &str, options: &Options) -> Result<i32, String> {
    let action = options.get("action").map_or("reboot", String::as_str);
    if action == "metadata" {
        print(&metadata(name));
        return Ok(SUCCESS);
    }
    let disks = match options.get("devices") {
        Some(list) => disks_named(list),
        None => configured_disks().map_err(|error| error.to_string())?,
    };
    if disks.is_empty() {
        return Err(
            "no disk is specified: set 'devices', or SBD_DEVICE in /etc/default/sbd".to_owned()
        );
    }
    let dumps = options.get("crashdump").is_some_and(|value| is_true(value));
    let message = match action {
        "reboot" | "off" if dumps => Message::Crashdump,
        "reboot" => Message::Reset,
        "off" => Message::Off,
        "on" => Message::Clear,
        Inspection::ACTION => {
            print(&inspect(&disks).encode());
            return Ok(SUCCESS);
        }
        "validate-all" => return Ok(SUCCESS),
        "monitor" | "status" | "list" | "list-status" => return run_query(action, options, &disks),
        _ => return Err(format!("unknown action '{action}'")),
    };
    let node = options.get("plug").ok_or("no node is specified: set 'plug'")?;
    if let Some(delay) = options.get("delay") {
        let delay = delay.parse().map_err(|_| format!("delay '{delay}' is not a number"))?;
        sleep(Duration::from_secs(delay));
    }
    let host = nix::unistd::gethostname().unwrap_or_default();
    let delivery = send(&disks, node, message, &host.to_string_lossy());
    print(match delivery.map_err(|failure| failure.to_string())? {
        Delivery::Written => "Success: the message was cleared",
        Delivery::Waited => "Success: the node's self-fencing timeout has expired",
        Delivery::Confirmed => "Success: the node acknowledged the message and self-fenced",
    });
    Ok(SUCCESS)
}

fn is_true(value: &str) -> bool {
    ["1", "on", "true", "y", "yes"].iter().any(|word| word.eq_ignore_ascii_case(value))
}

fn inspect(disks: &[PathBuf]) -> Report {
    let mut report = Report::default();
    for (path, id) in disks.iter().zip(on_each(disks, |path| Ok(Disk::open(path)?.header().id()))) {
        let (id, condition) = match id {
            Ok(id) => (id, Condition::Sound),
            Err(reason) => (None, Condition::Unreachable(reason)),
        };
        report.disks.push(common_disks::Disk { name: path.display().to_string(), id, condition });
    }
    report
}

/// Executes the read-only actions.
fn run_query(action: &str, options: &Options, disks: &[PathBuf]) -> Result<i32, String> {
    let found = on_majority(disks, |path| Disk::open(path)?.slots());
    let (mut slots, mut reasons) = (Vec::<(String, Mail)>::new(), Vec::new());
    for (path, result) in disks.iter().zip(found) {
        match result {
            Ok(found) => slots.extend(found.into_iter().map(|(_, node, mail)| (node, mail))),
            Err(reason) => reasons.push(format!("{}: {reason}", path.display())),
        }
    }
    if !is_delivered(disks.len() - reasons.len(), disks.len()) {
        return Err(format!("cannot read a majority of the disks: {}", reasons.join("; ")));
    }
    reasons.iter().for_each(|reason| eprintln!("{reason}"));
    // A message that is on only some disks also counts.
    slots.sort_by_key(|(node, mail)| (node.to_ascii_lowercase(), !mail.message.is_fatal()));
    slots.dedup_by(|a, b| same_node(&a.0, &b.0));
    let state = |mail: &Mail| if mail.message.is_fatal() { "off" } else { "on" };
    match action {
        "list" => slots.iter().for_each(|(node, _)| print(&format!("{node},"))),
        "list-status" => {
            slots.iter().for_each(|(node, mail)| print(&format!("{node},,{}", state(mail))));
        }
        "status" => {
            let node = options.get("plug").ok_or("no node is specified: set 'plug'")?;
            let own = slots.iter().find(|slot| same_node(&slot.0, node));
            let (_, mail) = own.ok_or_else(|| format!("node {node} has no slot on the disks"))?;
            print(&format!("Status: {}", state(mail).to_uppercase()));
            return Ok(if mail.message.is_fatal() { STATUS_OFF } else { SUCCESS });
        }
        _ => {}
    }
    Ok(SUCCESS)
}

/// Prints a line, ignoring a closed pipe.
fn print(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

fn metadata(name: &str) -> String {
    let parameter = |(name, flag, about): (&str, &str, &str)| {
        format!(
            "\t<parameter name=\"{name}\" unique=\"0\" required=\"0\">\n\
             \t\t<getopt mixed=\"{flag}\" />\n\
             \t\t<content type=\"string\" />\n\
             \t\t<shortdesc lang=\"en\">{about}</shortdesc>\n\
             \t</parameter>\n"
        )
    };
    let own = OPTIONS.map(|(names, flag, about)| (names[0], flag, about));
    // Otherwise a device that is configured for `fence_sbd` would be refused.
    let old = [("sbd_device", "", "Legacy alias for devices")];
    let ignored =
        IGNORED_OPTIONS.map(|name| (name, "", "No effect; for compatibility with fence_sbd"));
    let parameters: String = own.into_iter().chain(old).chain(ignored).map(parameter).collect();
    let actions = [
        "on",
        "off",
        "reboot",
        "status",
        "monitor",
        "list",
        "list-status",
        "metadata",
        "validate-all",
    ];
    let action = |action: &str| format!("\t<action name=\"{action}\" />\n");
    let actions: String = actions.into_iter().map(action).collect();
    format!(
        "<?xml version=\"1.0\" ?>\n\
         <resource-agent name=\"{name}\" shortdesc=\"Fence agent for SBD on shared disks\" >\n\
         <longdesc>Writes a message to the slot of a node on shared disks, upon which the node resets \
         its host. Succeeds once that has happened at the latest.</longdesc>\n\
         <vendor-url></vendor-url>\n\
         <parameters>\n{parameters}</parameters>\n\
         <actions>\n{actions}</actions>\n\
         </resource-agent>"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn result_is_relayed_from_hung_worker() {
        let (reader, mut writer) = std::io::pipe().unwrap();
        let mut text = Vec::new();
        writer.write_all(b"Status: OFF\n\0\x02").unwrap();
        assert_eq!(relay(reader, &mut text), Some(2));
        assert_eq!(text, b"Status: OFF\n");
        drop(writer);
        assert_eq!(relay(&b"killed"[..], &mut text), None);
    }
}

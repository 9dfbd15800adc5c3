//! The multicall binary: one executable for the verbs, the daemons, Pacemaker's tools and the agents.
//!
//! The first of these that applies decides what runs:
//! 1. The invocation path is that of a resource agent.
//! 2. The invocation name is that of a tool, a fence agent or one of Pacemaker's daemons.
//! 3. The first argument is such a name, or an internal command.
//! 4. Otherwise the arguments are a `systole` command line.

#![warn(clippy::print_stdout, clippy::print_stderr)]

mod tool_tables;
mod watchdog;

use std::ffi::OsString;
use std::fmt::Display;
use std::path::PathBuf;
use std::process::ExitCode;

use admin_base::print::{eprint, exit_status, print};
use cli_verbs::BinaryCommand;
use crm_daemon::Log;

/// The version, with the commit of a development build. Only this crate has it, so a commit rebuilds no other.
const BUILD: &str = env!("SYSTOLE_BUILD");

/// Runs an agent with its name and arguments, and returns the exit status.
type Agent = fn(&str, &[String]) -> i32;

const FENCE_AGENTS: [(&[&str], Agent); 6] = [
    (fence_agents_ipmi::NAMES, fence_agents_ipmi::run),
    (fence_agents_kdump::NAMES, fence_agents_kdump::run),
    (fence_agents_redfish::NAMES, fence_agents_redfish::run),
    (fence_agents_scsi::NAMES, fence_agents_scsi::run),
    (fence_agents_sbd::NAMES, fence_agents_sbd::run_in_worker),
    (watchdog::NAMES, watchdog::run),
];

fn main() -> ExitCode {
    let args: Vec<OsString> = std::env::args_os().collect();
    let path = args.first().map(PathBuf::from).unwrap_or_default();
    let words: Vec<String> =
        args.iter().skip(1).map(|a| a.to_string_lossy().into_owned()).collect();

    if let Some(agent) = resource_agents_agents::name_from_path(&path) {
        return exit(resource_agent(agent, &words));
    }

    let program = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
    if let Some(status) = by_name(&program, &words) {
        return exit(status);
    }

    if let Some((first, rest)) = words.split_first()
        && let Some(status) = by_first_argument(first, rest)
    {
        return exit(status);
    }

    match cli_verbs::run(args, BUILD, &tool_tables::TABLES) {
        Ok(status) => exit(status),
        Err(command) => exit(binary_command(command)),
    }
}

/// Runs the internal command, tool or fence agent that the first argument names, if there is one.
fn by_first_argument(first: &str, rest: &[String]) -> Option<i32> {
    match first {
        "--tool-names" => {
            let agents = FENCE_AGENTS.iter().flat_map(|(names, _)| *names);
            let names: Vec<&str> = cli_tools::TOOLS.iter().chain(agents).copied().collect();
            print(format_args!("{}\n", names.join("\n")));
            Some(exit_status(0))
        }
        crm_daemon::CHECK_PASSWORD => {
            Some(check_password(rest.first().map_or("login", String::as_str)))
        }
        "agent" => {
            let name = rest.first().map_or("", String::as_str);
            Some(resource_agent(name, rest.get(1..).unwrap_or_default()))
        }
        _ => by_name(first, rest),
    }
}

/// Runs a command that `cli_verbs` has parsed but cannot run, because it does not link the daemon.
fn binary_command(command: BinaryCommand) -> i32 {
    match command {
        BinaryCommand::Daemon(args) => daemon(args),
        BinaryCommand::Witness(args) => witness(args),
        BinaryCommand::Remote(args) => remote(args.run_dir, args.port, None),
        BinaryCommand::Keygen(path, json) => {
            let result = membership_transport::keygen(&path).map_err(|error| error.to_string());
            cli_verbs::report_keygen(&path, result, json)
        }
        BinaryCommand::WatchDisks(disks, node) => watch_disks(&disks, node),
        BinaryCommand::Takeover(args, json) => cli_verbs::takeover(&args, json, &PROBES),
        BinaryCommand::Check(args) => cli_verbs::check(&args, &PROBES),
        BinaryCommand::Doctor(args, json) => cli_verbs::doctor(&args, json, &PROBES),
    }
}

fn resource_agent(name: &str, words: &[String]) -> i32 {
    let workload_agents =
        [application_container::AGENT, database_postgresql::AGENT, volume_drbd::AGENT];
    resource_agents_agents::run(name, words, &workload_agents)
}

/// Machine checks that need system calls or daemon code.
const PROBES: cli_verbs::Probes = cli_verbs::Probes {
    build: BUILD,
    clock: is_clock_synchronized,
    is_container: crm_daemon::is_container,
    local: |config| match membership_transport::find_local(config, None) {
        Ok(id) => Ok(config.node(id).cloned()),
        Err(error) => {
            Err(cli_verbs::Obstacle { what: error.what(), remedy: error.remedy(), command: None })
        }
    },
    key: |path| match membership_transport::load_key(path) {
        Ok(_) => Ok(()),
        Err(error) => Err(cli_verbs::Obstacle {
            what: error.what(),
            remedy: error.remedy(),
            command: error.command(),
        }),
    },
};

/// Whether a time service keeps the clock synchronized; `None` if the kernel cannot be asked. Without such a service,
/// the kernel's estimate of the maximum error grows to 16 s.
fn is_clock_synchronized() -> Option<bool> {
    // SAFETY: the structure contains only integers, and with no `modes` set the call only fills it in.
    let (result, state) = unsafe {
        let mut state: libc::timex = std::mem::zeroed();
        (libc::adjtimex(&raw mut state), state)
    };
    (result >= 0).then_some(state.maxerror < 16_000_000)
}

/// Runs the tool or fence agent with this name, if there is one.
fn by_name(name: &str, words: &[String]) -> Option<i32> {
    if let Some((_, run)) = FENCE_AGENTS.iter().find(|(names, _)| names.contains(&name)) {
        return Some(run(name, words));
    }
    if name == fence_agents_sbd::OLD_NAME {
        return Some(fence_agents_sbd::run_in_worker(name, words));
    }
    if let Some(daemon) = cli_tools::standalone(name, words) {
        return Some(standalone_daemon(&daemon));
    }
    if let Some(given) = cli_tools::remote(name, words) {
        return Some(remote(None, given.port, given.log.as_deref()));
    }
    if !cli_tools::TOOLS.contains(&name) {
        return None;
    }

    retain_freed_memory();
    Some(cli_tools::run(name, words))
}

/// Makes the allocator retain freed memory instead of returning it to the kernel: acquiring fresh memory
/// costs a tool more than most of its work.
fn retain_freed_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: sets two allocator parameters before any other thread exists.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 30);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 1 << 30);
    }
}

/// Makes the allocator return freed memory to the kernel. By default it raises both thresholds to the size of the
/// largest block that was freed, and each thread of a daemon then keeps up to twice that much.
fn release_freed_memory() {
    #[cfg(target_env = "gnu")]
    // SAFETY: sets two allocator parameters before any other thread exists.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, 1 << 20);
        libc::mallopt(libc::M_TRIM_THRESHOLD, 1 << 20);
    }
}

fn exit(status: i32) -> ExitCode {
    ExitCode::from(u8::try_from(status).unwrap_or(1))
}

/// Runs a daemon with logging, and reports its error under this name. Returns the exit status.
fn with_log<E: Display>(
    name: &str,
    log_file: Option<&str>,
    run: impl FnOnce(&Log) -> Result<i32, E>,
) -> i32 {
    let log = Log::start();
    if let Some(path) = log_file {
        log.also_to(path);
    }

    let result = run(&log);
    log.finish();
    result.unwrap_or_else(|error| {
        eprint(format_args!("{name}: {error:#}\n"));
        1
    })
}

fn daemon(args: cli_verbs::DaemonArgs) -> i32 {
    release_freed_memory();

    let defaults = crm_daemon::Options::new(workloads_list::ALL);
    let options = crm_daemon::Options {
        config: args.config,
        state_dir: args.state_dir,
        run_dir: args.run_dir.unwrap_or(defaults.run_dir),
        node: args.node,
        build: BUILD,
        on_corosync: args.on_corosync,
        ..defaults
    };
    with_log("systole daemon", None, |log| crm_daemon::run(options, log))
}

/// Runs one of Pacemaker's daemons stand-alone.
fn standalone_daemon(daemon: &cli_tools::Standalone) -> i32 {
    let run_dir = crm_daemon::Options::new(workloads_list::ALL).run_dir;
    with_log(daemon.name, daemon.log.as_deref(), |log| {
        crm_daemon::run_standalone(daemon.name, &run_dir, log)
    })
}

/// The daemon of a remote node.
fn remote(run_dir: Option<PathBuf>, port: Option<u16>, log_file: Option<&str>) -> i32 {
    let defaults = crm_daemon::Options::new(workloads_list::ALL);
    let options = crm_daemon::Options { run_dir: run_dir.unwrap_or(defaults.run_dir), ..defaults };
    // In a container, this may be PID 1.
    if let Err(error) = crm_daemon::fork_if_init() {
        eprint(format_args!("systole remote: {error:#}\n"));
        return 1;
    }
    with_log("systole remote", log_file, |log| crm_daemon::run_remote(&options, port, log))
}

/// Helper process in which the daemon verifies the passwords of remote users.
fn check_password(service: &str) -> i32 {
    match crm_daemon::check_password(service) {
        Ok(()) => exit_status(0),
        Err(reason) => {
            eprint(format_args!("{reason}\n"));
            1
        }
    }
}

fn witness(args: cli_verbs::WitnessArgs) -> i32 {
    use membership_witness::{Options, Settings, Tls};
    let tls = match args.tls {
        cli_verbs::Tls::On => Tls::On,
        cli_verbs::Tls::Off => Tls::Off,
        cli_verbs::Tls::Required => Tls::Required,
    };
    let settings = Settings {
        tls,
        certificate_required: !args.without_client_certificate,
        keep_active: args.keep_active_partition_tie_breaker,
        connections_max: args.max_clients,
    };
    let options = Options { address: args.listen, port: args.port, settings, socket: args.socket };
    with_log("systole witness", None, |_| {
        membership_witness::run(&options).map(|()| exit_status(0))
    })
}

fn watch_disks(disks: &[PathBuf], node: Option<String>) -> i32 {
    with_log("systole sbd", None, |_| crm_daemon::watch_disks(disks, node).map(|()| exit_status(0)))
}

//! Runs commands as root on another host. Every use of ssh goes through this module.
//!
//! Many sites forbid root's login. So a command that was started through sudo first runs ssh as the person who started
//! it, with that person's keys, agent and configuration, and only then as root. On the other host, any account but root
//! uses sudo.

use std::fmt;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::time::Duration;

use nix::unistd::{Uid, User};

use crate::child;

const PROGRAM: &str = "ssh";
/// How long a trial login may take after its connection. PAM may wait for a name server or a directory.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(60);
/// The same if a person has to answer a prompt.
const PROMPT_TIMEOUT: Duration = Duration::from_secs(300);

/// Prints the [`Privilege`] of the remote account. Unlike `sudo true`, the listing works for an account that may run only
/// certain commands.
const PRIVILEGE_QUERY: &str = r#"if [ "$(id -u)" = 0 ]; then echo privilege=root; elif sudo -n -l >/dev/null; then echo privilege=sudo; else echo privilege=none; fi"#;
/// The path of an ordinary account lacks `sbin`, and sudo need not have a `secure_path`.
const THROUGH_SUDO: &str = r#"PATH=$PATH:/usr/sbin:/sbin; exec sudo -n -- "$@""#;
const UNPRIVILEGED: &str = r#"PATH=$PATH:/usr/sbin:/sbin; exec "$@""#;

/// How to log in.
#[derive(Clone, Copy)]
pub struct Options<'a> {
    pub connect_timeout: Duration,
    /// If no key works, ssh may ask on the terminal for a password, or whether to trust the host.
    pub may_prompt: bool,
    /// Whether an account that cannot become root is of no use.
    pub needs_root: bool,
    /// A command to use instead of ssh.
    pub program: Option<&'a str>,
    /// The account on the other host, instead of the one that ssh chooses.
    pub user: Option<&'a str>,
}

impl Options<'_> {
    /// Never prompts.
    pub const BATCH: Options<'static> = Options {
        connect_timeout: Duration::from_secs(10),
        may_prompt: false,
        needs_root: true,
        program: None,
        user: None,
    };
    pub const INTERACTIVE: Options<'static> = Options { may_prompt: true, ..Options::BATCH };
}

/// Why no command can be run on a host.
#[derive(Debug)]
pub enum Error {
    NotInstalled,
    CannotRun {
        program: String,
        cause: io::Error,
    },
    /// `reasons` has one entry for each local account that has tried.
    Refused {
        host: String,
        reasons: Vec<String>,
    },
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::NotInstalled => f.write_str(
                "ssh is not installed on this host: install openssh-client, or openssh-clients with RPM",
            ),
            Error::CannotRun { program, cause } => write!(f, "cannot run {program}: {cause}"),
            Error::Refused { host, reasons } => write!(
                f,
                "cannot become root on {host} with ssh ({}). That needs a known host key, and a key for root or for an \
                 account that may use sudo without a password. To use an ssh agent, run 'sudo \
                 --preserve-env=SSH_AUTH_SOCK'",
                reasons.join("; ")
            ),
        }
    }
}

impl std::error::Error for Error {}

/// For a command that must fail before it changes anything.
///
/// # Errors
/// If this host has no ssh.
pub fn ensure_installed() -> Result<(), Error> {
    let asked = child::run(Command::new(PROGRAM).arg("-V"), "", Some(LOGIN_TIMEOUT));
    asked.map(drop).map_err(|cause| cannot_run(PROGRAM, cause))
}

fn cannot_run(program: &str, cause: io::Error) -> Error {
    if program == PROGRAM && cause.kind() == ErrorKind::NotFound {
        return Error::NotInstalled;
    }
    Error::CannotRun { program: program.to_owned(), cause }
}

/// What the remote account is, or can become.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Privilege {
    Root,
    Sudo,
    None,
}

impl Privilege {
    /// The login shell may print something first.
    fn in_output(output: &str) -> Option<Privilege> {
        match output.trim_end().rsplit_once("privilege=")?.1 {
            "root" => Some(Privilege::Root),
            "sudo" => Some(Privilege::Sudo),
            "none" => Some(Privilege::None),
            _ => None,
        }
    }
}

/// The program that connects, and the local account that runs it.
#[derive(Clone)]
struct Client {
    program: String,
    arguments: Vec<String>,
    host: String,
    /// `None` for the account of this process.
    account: Option<User>,
}

/// The result of a trial login.
struct Trial {
    /// `None` if the login has failed.
    privilege: Option<Privilege>,
    /// The last error of ssh or sudo.
    complaint: String,
}

impl Client {
    fn new(host: &str, options: &Options<'_>, account: Option<User>, prompts: bool) -> Client {
        let mut given = options.program.unwrap_or_default().split_whitespace().map(str::to_owned);
        let program = given.next().unwrap_or_else(|| PROGRAM.to_owned());
        let mut arguments: Vec<String> = given.collect();

        if options.program.is_none() {
            arguments.push(format!("-oConnectTimeout={}", options.connect_timeout.as_secs()));
            arguments.push("-oServerAliveInterval=20".to_owned());
            // This also hides the server's banner.
            arguments.push("-oLogLevel=ERROR".to_owned());
            if !prompts {
                arguments.push("-oBatchMode=yes".to_owned());
            }
        }
        if let Some(user) = options.user {
            arguments.extend(["-l".to_owned(), user.to_owned()]);
        }
        Client { program, arguments, host: host.to_owned(), account }
    }

    fn command(&self, flags: &[&str], words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.args(&self.arguments).args(flags).arg(&self.host).arg(shell_line(words));

        if let Some(account) = &self.account {
            command.uid(account.uid.as_raw()).gid(account.gid.as_raw());
            command.env("HOME", &account.dir).env("SHELL", &account.shell);
            command.env("USER", &account.name).env("LOGNAME", &account.name);
            // The account may have no access to root's working directory.
            command.current_dir("/");
        }
        command
    }

    fn try_login(&self, timeout: Duration) -> Result<Trial, Error> {
        let mut command = self.command(&[], &["sh", "-c", PRIVILEGE_QUERY]);
        let done = child::run(&mut command, "", Some(timeout))
            .map_err(|cause| cannot_run(&self.program, cause))?;

        let last_error = done.stderr.trim().lines().next_back();
        let complaint = match (done.status, last_error) {
            (None, _) => "the login timed out",
            (_, Some(line)) => line.trim_end_matches('.'),
            (_, None) => "the account cannot run commands",
        };
        Ok(Trial { privilege: Privilege::in_output(&done.stdout), complaint: complaint.to_owned() })
    }
}

/// ssh hands its command to the remote account's shell.
fn shell_line(words: &[&str]) -> String {
    let quoted = words.iter().map(|word| format!("'{}'", word.replace('\'', r"'\''")));
    quoted.collect::<Vec<_>>().join(" ")
}

/// A way to run commands on a host, which has just worked. It holds no connection.
pub struct Login {
    client: Client,
    privilege: Privilege,
    /// The name of the person who has started this process through sudo.
    person: Option<String>,
}

impl Login {
    /// Finds an account that can log in to `host`.
    ///
    /// # Errors
    /// If ssh is missing, or no account has the access that `options` ask for.
    pub fn open(host: &str, options: &Options<'_>) -> Result<Login, Error> {
        if host.starts_with('-') {
            let reasons = vec!["ssh would take that name for an option".to_owned()];
            return Err(Error::Refused { host: host.to_owned(), reasons });
        }

        // The person comes first, because a refused login of root can raise an alarm.
        let person =
            if options.program.is_none() { crm_host::person::behind_this_process() } else { None };
        let mut accounts = vec![None];
        if person.is_some() {
            accounts.insert(0, person.clone());
        }
        let person = person.map(|user| user.name);

        // Nobody is asked for a password while another account has a key.
        let mut rounds = vec![(false, options.connect_timeout + LOGIN_TIMEOUT)];
        if options.may_prompt && File::open("/dev/tty").is_ok() {
            rounds.push((true, PROMPT_TIMEOUT));
        }

        let mut reasons = Vec::new();
        let mut unprivileged = None;
        for (prompts, timeout) in rounds {
            reasons.clear();
            for account in &accounts {
                let client = Client::new(host, options, account.clone(), prompts);
                let Trial { privilege, complaint } = client.try_login(timeout)?;
                match privilege {
                    Some(privilege @ (Privilege::Root | Privilege::Sudo)) => {
                        return Ok(Login { client, privilege, person });
                    }
                    Some(Privilege::None) => unprivileged = Some(client),
                    None => {}
                }
                reasons.push(format!("as {}: {complaint}", name_of(account.as_ref())));
            }
        }

        match unprivileged {
            Some(client) if !options.needs_root => {
                Ok(Login { client, privilege: Privilege::None, person })
            }
            _ => Err(Error::Refused { host: host.to_owned(), reasons }),
        }
    }

    /// Like [`Login::open`], for a node that has an address in `corosync.conf`. Its name need not resolve, and ssh may
    /// know the host or the account under only one of the two.
    ///
    /// # Errors
    /// That of the address, if the name does not work either.
    pub fn open_node(
        name: &str,
        address: Option<&str>,
        options: &Options<'_>,
    ) -> Result<Login, Error> {
        match address.filter(|address| *address != name) {
            Some(address) => Login::open(address, options)
                .or_else(|error| Login::open(name, options).map_err(|_| error)),
            None => Login::open(name, options),
        }
    }

    /// Runs these words there, with the standard streams of the returned command. ssh itself fails with status 255.
    pub fn command(&self, words: &[&str]) -> Command {
        self.command_with(&[], words)
    }

    /// Like [`Login::command`], with further options for ssh, such as `-t`.
    pub fn command_with(&self, flags: &[&str], words: &[&str]) -> Command {
        // The records of the other host name the person too.
        let naming = self.person.as_ref().map(|name| format!("SUDO_USER={name}"));
        let prefix: &[&str] = match (self.privilege, &naming) {
            (Privilege::Root, None) => &[],
            (Privilege::Root, Some(naming)) => &["env", naming],
            (Privilege::Sudo, _) => &["sh", "-c", THROUGH_SUDO, "sh"],
            (Privilege::None, _) => &["sh", "-c", UNPRIVILEGED, "sh"],
        };
        self.client.command(flags, &[prefix, words].concat())
    }
}

fn name_of(account: Option<&User>) -> String {
    if let Some(account) = account {
        return account.name.clone();
    }
    let own = Uid::effective();
    User::from_uid(own).ok().flatten().map_or_else(|| own.to_string(), |user| user.name)
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::Path;

    use super::*;

    /// Logs in through a stand-in for ssh, to a host whose account has this id and whose `sudo` is this script.
    fn open(directory: &Path, id: u32, sudo: &str, needs_root: bool) -> Result<Login, Error> {
        let host = format!(
            "echo Welcome >&2
             cd {}; echo 'echo {id}' >id; echo '{sudo}' >sudo; chmod +x id sudo
             PATH=$PWD:$PATH exec sh -c \"$2\"",
            directory.display()
        );
        fs::write(directory.join("ssh"), host).unwrap();

        let program = format!("sh {}/ssh", directory.display());
        Login::open("beta", &Options { program: Some(&program), needs_root, ..Options::BATCH })
    }

    #[test]
    fn words_arrive_unchanged_and_through_sudo_unless_the_account_is_root() {
        const PERMITS: &str = r#"[ "$2" = -l ] && exit; shift 2; printf "sudo:"; exec "$@""#;
        const REFUSES: &str = "echo sudo: a password is required >&2; exit 1";
        let directory = tempfile::tempdir().unwrap();
        let printed = |id, sudo| {
            let login = open(directory.path(), id, sudo, false).unwrap();
            let output = login.command(&["printf", "<%s>", "it's", "$HOME; x", ""]).output();
            String::from_utf8(output.unwrap().stdout).unwrap()
        };

        assert_eq!(printed(0, REFUSES), "<it's><$HOME; x><>");
        assert_eq!(printed(1000, PERMITS), "sudo:<it's><$HOME; x><>");
        assert_eq!(printed(1000, REFUSES), "<it's><$HOME; x><>");

        let refusal = open(directory.path(), 1000, REFUSES, true).err().unwrap().to_string();
        assert!(refusal.contains("on beta") && refusal.contains("a password is required"));
    }

    #[test]
    fn a_host_is_never_an_option() {
        assert!(matches!(Login::open("-V", &Options::BATCH), Err(Error::Refused { .. })));
    }
}

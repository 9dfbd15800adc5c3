//! The parameters of an instance.

use std::path::PathBuf;
use std::time::Duration;

use database_replication::slots::{self, Permanent};
use database_replication::{Durability, Members, Policy, Record, Rejoin};

use crate::account::{self, User};
use resource_agents_agents::ocf::{Context, ExitCode, Failure};

/// The files of an instance. They can be found even if other parameters are invalid.
#[derive(Clone)]
pub(super) struct Place {
    /// The id of the primitive.
    pub(super) id: String,
    pub(super) user: User,
    /// The agent's own files: generated settings, state, logs and saved WAL.
    pub(super) home: PathBuf,
    pub(super) data: PathBuf,
}

/// The id of the primitive, without the number of a clone instance.
pub(super) fn id(context: &Context) -> &str {
    let name = context.instance().split(':').next().unwrap_or_default();

    // A survey is a task of the node, and is told which resource it is about.
    let owner = context.variable(&format!("OCF_RESKEY_{}", cib_model::container::BUNDLE));
    if let Some(id) = owner.filter(|_| name.starts_with('#')) {
        return id;
    }

    // A check of the host runs under a name of its own.
    match name.split_once('.') {
        Some((cib_model::not_ready::CHECK, id)) if context.earlier_lack().is_some() => id,
        _ => name,
    }
}

fn invalid(reason: String) -> Failure {
    Failure::new(ExitCode::Configured, reason)
}

pub(super) fn path(context: &Context, name: &str) -> Result<Option<PathBuf>, Failure> {
    match context.parameter(name) {
        Some(text) if !text.starts_with('/') || text.contains(char::is_control) => {
            Err(invalid(format!("{name}={text} is not an absolute path")))
        }
        text => Ok(text.map(|text| PathBuf::from(text).components().collect())),
    }
}

impl Place {
    pub(super) fn of(context: &Context) -> Result<Place, Failure> {
        let (id, name) = (id(context).replace('/', "_"), context.required("user")?);
        let data = path(context, "data_dir")?;
        let found = account::find(context, name).map_err(|error| {
            Failure::generic(format!("the user {name} cannot be looked up: {error}"))
        })?;
        let user = found.ok_or_else(|| {
            let reason = format!("the user {name} does not exist: install PostgreSQL on this node");
            Failure::new(ExitCode::NotInstalled, reason)
        })?;
        if user.uid.is_root() {
            return Err(invalid(format!("user={name} is root, but PostgreSQL cannot run as root")));
        }
        let home = user.dir.join("systole").join(&id);
        Ok(Place { data: data.unwrap_or_else(|| home.join("data")), id, user, home })
    }
}

/// The PgBouncers that are paused for a planned change of the primary.
#[derive(Clone, Default, PartialEq, Eq)]
pub(super) struct Pooling {
    /// Each is `HOST:PORT`.
    pub(super) addresses: Vec<String>,
    pub(super) user: String,
    pub(super) password: Option<String>,
}

impl Pooling {
    fn of(context: &Context) -> Result<Pooling, Failure> {
        const POOLERS_MAX: usize = 32;
        let Some(text) = context.parameter("poolers") else { return Ok(Pooling::default()) };

        let mut addresses = Vec::new();
        for item in text.split(',').map(str::trim).filter(|item| !item.is_empty()) {
            let (host, port) = item.rsplit_once(':').unwrap_or_default();
            if host.is_empty() || port.parse::<std::num::NonZeroU16>().is_err() {
                return Err(invalid(format!("poolers={item} is not HOST:PORT")));
            }
            addresses.push(item.to_owned());
        }
        if addresses.len() > POOLERS_MAX {
            return Err(invalid(format!("poolers has more than {POOLERS_MAX} items")));
        }

        Ok(Pooling {
            addresses,
            user: context.required("pooler_user")?.to_owned(),
            password: context.parameter("pooler_password").map(str::to_owned),
        })
    }
}

/// The primary outside the cluster that the database follows.
#[derive(Clone)]
pub(super) struct Outside {
    pub(super) conninfo: String,
    pub(super) password: Option<String>,
    pub(super) slot_prefix: Option<String>,
}

impl Outside {
    /// The role that the instances log in as, if its name is a plain word.
    pub(super) fn user(&self) -> Option<&str> {
        let value =
            self.conninfo.split_whitespace().rev().find_map(|word| word.strip_prefix("user="))?;
        let name = value.trim_matches('\'');
        name.chars().all(|c| c.is_alphanumeric() || "_-.".contains(c)).then_some(name)
    }

    fn of(context: &Context) -> Option<Outside> {
        Some(Outside {
            conninfo: context.parameter("follow")?.replace(char::is_control, " "),
            password: context.parameter("follow_password").map(str::to_owned),
            slot_prefix: context.parameter("follow_slot").map(str::to_owned),
        })
    }
}

/// All parameters. Does not implement `Debug`, because of the password.
#[derive(Clone)]
pub(super) struct Config {
    pub(super) place: Place,
    pub(super) policy: Policy,
    pub(super) has_default_durability: bool,
    pub(super) password: String,
    pub(super) bin_dir: Option<PathBuf>,
    pub(super) version: Option<u32>,
    pub(super) port: u16,
    pub(super) socket_dir: PathBuf,
    pub(super) config_file: Option<PathBuf>,
    /// Unparsed, because an error in it is only reported and must not stop a running database.
    pub(super) settings: String,
    pub(super) hba: String,
    pub(super) keep_diverged: Duration,
    pub(super) response_timeout: Duration,
    pub(super) address: Option<String>,
    pub(super) copy_command: Option<String>,
    pub(super) initial_command: Option<String>,
    pub(super) initdb_options: Vec<String>,
    pub(super) slots: Vec<Permanent>,
    pub(super) pooling: Pooling,
    pub(super) outside: Option<Outside>,
}

impl Config {
    pub(super) fn of(context: &Context) -> Result<Config, Failure> {
        let positive = |name: &str| match context.parsed::<u32>(name, "a positive number")? {
            Some(0) | None => Err(invalid(format!("{name}=0 is not a positive number"))),
            Some(number) => Ok(number),
        };
        let text = |name: &str| context.parameter(name).map(str::to_owned);
        let instances = context.variable("OCF_RESKEY_CRM_meta_clone_max");
        let instances = instances.and_then(|text| text.parse().ok()).unwrap_or(1);
        let durability = context.parsed("durability", "strict, degrade or async")?;
        let response_timeout = Duration::from_secs(positive("response_timeout")?.into());
        let pooling = Pooling::of(context)?;
        let outside = Outside::of(context);
        let policy = Policy {
            members: Members::parse(|name| context.parameter(name)).map_err(invalid)?,
            follows_outside: outside.is_some(),
            resigned_timeline: context.parsed("resigned_timeline", "a timeline")?,
            lowest_timeline: context.parsed("lowest_timeline", "a timeline")?.unwrap_or(0),
            has_poolers: !pooling.addresses.is_empty(),
            id: id(context).to_owned(),
            initial_primary: text("initial_primary"),
            adopts: context.flag("adopt")?,
            instances,
            durability: durability.unwrap_or(Durability::default_for(instances)),
            copies: positive("copies")?,
            max_lag: context.parsed("max_lag", "a number of bytes")?.unwrap_or_default(),
            rejoin: context.parsed("rejoin", "rewind, copy or manual")?.unwrap_or(Rejoin::Rewind),
            restart_within: Duration::from_secs(positive("restart_within")?.into()),
            response_timeout,
        };
        let password = context.required("password")?.to_owned();
        if password.contains(char::is_control) {
            return Err(invalid("the password has a control character".to_owned()));
        }
        if let Some(node) = context.node().filter(|node| !Record::accepts_name(node)) {
            let reason = format!("the node name '{node}' has a space, comma or quote");
            return Err(Failure::new(ExitCode::Arguments, reason));
        }
        let days: u32 = context.parsed("keep_diverged", "a number of days")?.unwrap_or_default();
        let port = context.parsed("port", "a port number")?.filter(|port| *port != 0);
        let options = context.parameter("initdb_options").unwrap_or_default();
        Ok(Config {
            policy,
            has_default_durability: durability.is_none(),
            password,
            bin_dir: path(context, "bin_dir")?,
            version: context.parsed("version", "a major version")?,
            port: port.ok_or_else(|| invalid("port=0 is not a port number".to_owned()))?,
            socket_dir: path(context, "socket_dir")?.unwrap_or_default(),
            config_file: path(context, "config_file")?,
            settings: text("settings").unwrap_or_default(),
            hba: text("hba").unwrap_or_default(),
            keep_diverged: Duration::from_secs(u64::from(days) * 86_400),
            response_timeout,
            address: text("replication_address"),
            copy_command: text("copy_command"),
            initial_command: text("initial_command"),
            slots: slots::parse(context.parameter("slots").unwrap_or_default()).map_err(invalid)?,
            pooling,
            outside,
            initdb_options: options.split_whitespace().map(str::to_owned).collect(),
            place: Place::of(context)?,
        })
    }

    pub(super) fn socket(&self) -> PathBuf {
        self.socket_dir.join(format!(".s.PGSQL.{}", self.port))
    }

    /// The user's `postgresql.conf`. For `/var/lib/postgresql/15/main`, Debian keeps it in
    /// `/etc/postgresql/15/main`.
    pub(super) fn base_file(&self) -> PathBuf {
        let own = self.place.data.join("postgresql.conf");
        let debian = self.place.data.strip_prefix("/var/lib/postgresql").ok();
        let debian =
            debian.map(|rest| PathBuf::from("/etc/postgresql").join(rest).join("postgresql.conf"));
        self.config_file
            .clone()
            .or(debian.filter(|file| !own.exists() && file.exists()))
            .unwrap_or(own)
    }
}

//! Reads `corosync.conf`, and starts the ring or joins Corosync.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use anyhow::{Context, bail};
use crm_api::secret::Place;
use membership_base::{Incarnation, NodeId};
use membership_clients::{Clients, Order};
use membership_conf::{Config, Watchdog};
use membership_transport::{self as transport, Pulse, Transport};
use membership_witness::{Device, Verdict};

use super::Ring;
use super::events::{
    Progress, RingEvent, SharedDevice, Translator, VOTE_ONLY_ERROR, wait_for_restart,
};
use super::send_queue::SendQueue;
use crate::{Options, environment};

pub(crate) use super::own_name::wait_for_own_name;

/// The subdirectory of the state directory that holds the ring's persistent state.
const STATE: &str = "ring";

/// The configuration, loaded before anything is started.
pub(crate) struct Prepared {
    pub(crate) local: NodeId,
    pub(crate) nodes: BTreeMap<NodeId, String>,
    /// The incarnation of this start.
    pub(crate) incarnation: Incarnation,
    pub(crate) previous_incarnation: Incarnation,
    pub(crate) config: Config,
    options: Options,
}

impl Prepared {
    /// Reads `corosync.conf`, identifies this node in it, and begins a new incarnation of the node.
    pub(crate) fn read(options: &Options) -> anyhow::Result<Prepared> {
        let path = options.config.display().to_string();
        let text = common_fs::read(&options.config).map_err(|error| {
            anyhow::anyhow!(
                error.or_create("create the file, or specify another one with --config")
            )
        })?;
        let mut config = membership_conf::parse_named(&path, &text)?;
        if options.on_corosync {
            wait_for_restart(&mut config);
            // Corosync feeds this watchdog itself.
            config.watchdog = Watchdog::default();
        }
        let local = transport::find_resolved_local(&config, options.node.as_deref())?;
        if options.on_corosync && config.totem.encrypted && !config.totem.is_encrypted_by_corosync {
            tracing::warn!(
                "Corosync does not encrypt its messages, so the configuration and secrets travel in the clear: \
                 set crypto_cipher and crypto_hash in corosync.conf"
            );
        }
        if options.on_corosync && config.votes_only().contains(&local) {
            bail!(
                "{path}: {VOTE_ONLY_ERROR}; disable the service here: systemctl disable --now systole"
            );
        }
        let mut nodes = config.names();
        if config.unnamed().contains_key(&local) {
            nodes.insert(local, environment::host_name()?);
        }
        let previous_incarnation = transport::last_incarnation(&options.state_dir.join(STATE));
        let incarnation = transport::begin_incarnation(&options.state_dir.join(STATE))?;
        Ok(Prepared {
            local,
            nodes,
            incarnation,
            previous_incarnation,
            config,
            options: options.clone(),
        })
    }

    /// Whether the previous daemon's record of having been the last one counts.
    pub(crate) fn may_resume(&self) -> bool {
        #[cfg(feature = "corosync")]
        if self.options.on_corosync {
            return membership_corosync::may_resume(&transport::rules(&self.config, self.local));
        }
        !self.options.on_corosync
    }

    /// Starts the ring's thread.
    pub(crate) fn start(
        self,
        pulse: Pulse,
        was_last: bool,
        silence_limit: Option<transport::SilenceLimit>,
        orders: Box<dyn Fn(Order) + Send>,
        sink: impl Fn(RingEvent) + Send + 'static,
    ) -> anyhow::Result<Ring> {
        let running: Arc<OnceLock<Transport>> = Arc::default();
        let ring = running.clone();
        let vote = Arc::new(move |id, verdict| match verdict {
            Verdict::Vote(vote) => ring.wait().device_vote(id, vote),
            Verdict::WasLast => ring.wait().was_last(id),
        });
        let credentials =
            crm_runner::Secrets::new(&self.options.state_dir).file_of(&Place::of_witness());
        let mut device = Device::new(self.local, vote, credentials);
        let (local, on_corosync) = (self.local, self.options.on_corosync);
        if !on_corosync {
            device.configure(&self.config);
        }
        let device = SharedDevice::new(device);
        let progress = Arc::new(Progress::default());
        let config = Arc::new(Mutex::new(self.config.clone()));
        let mut translator = Translator {
            local,
            on_corosync,
            names: self.nodes.clone(),
            started_with: self.config.clone(),
            config: Arc::clone(&config),
            device: device.clone(),
            progress: Arc::clone(&progress),
        };
        let report = move |event| translator.handle(event, &sink);
        let library_clients;
        let transport: Box<dyn transport::Membership> = if on_corosync {
            #[cfg(not(feature = "corosync"))]
            bail!("this program was built without the feature 'corosync'");
            #[cfg(feature = "corosync")]
            {
                library_clients = None;
                self.join_corosync(pulse, was_last, Box::new(report))?
            }
        } else {
            let (run_dir, file) = (&self.options.run_dir, &self.options.config);
            let clients = Clients::start(self.local, run_dir, file, &self.config, orders)
                .context("cannot serve programs that use Corosync's libraries")?;
            let mut options =
                transport::Options::new(self.config, self.options.state_dir.join(STATE));
            options.config_file = Some(self.options.config);
            options.incarnation = Some(self.incarnation);
            options.local = self.options.node;
            options.lock_memory = true;
            options.pulse = Some(pulse);
            options.was_last = was_last;
            options.silence_limit = silence_limit;
            options.versions = self.options.versions;
            let transport = Transport::start(options, clients.before(report))?;
            // This is the only writer.
            let _ = running.set(transport.clone());
            clients.connect(transport.clone());
            library_clients = Some(clients);
            Box::new(transport)
        };
        let transport: Arc<dyn transport::Membership> = transport.into();
        Ok(Ring {
            progress,
            device,
            config,
            queue: SendQueue::new(Arc::clone(&transport)),
            transport,
            library_clients,
        })
    }

    #[cfg(feature = "corosync")]
    fn join_corosync(
        self,
        pulse: Pulse,
        was_last: bool,
        sink: Box<dyn FnMut(transport::Event) + Send>,
    ) -> anyhow::Result<Box<dyn transport::Membership>> {
        let options = membership_corosync::Options {
            config: self.config,
            config_file: self.options.config,
            local: self.local,
            pulse,
            versions: self.options.versions,
        };
        let corosync = membership_corosync::Corosync::start_as(options, was_last, sink);
        Ok(Box::new(corosync.map_err(anyhow::Error::msg)?))
    }
}

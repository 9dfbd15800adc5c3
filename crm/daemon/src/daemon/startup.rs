//! Starts the parts of a cluster node's daemon.
//!
//! The configuration and the previous daemon's records are read first, and the node's state machine
//! is built from them. Only then does the daemon open its socket and join the ring. An unusable
//! configuration therefore ends the daemon before the other nodes have seen it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use crm_logging::Log;
use crm_node::{Node, SelfFencing};
use crm_runner::{Agents, KillHandles, StartParams};
use membership_base::timers;
use membership_conf::Config;
use tracing::{info, warn};

use super::full_disk::Storage;
use super::ignored_settings::IgnoredSettings;
use super::load::LoadMeter;
use super::readiness::ReadinessJobs;
use super::reboot_worker::RebootWorker;
use super::vip_watcher::Vips;
use super::{Daemon, library_clients};
use crate::clock::Clock;
use crate::event_queue::{self, Incoming};
use crate::heartbeat::Heartbeat;
use crate::ipc::fair_queue::FairQueue;
use crate::planner::Planner;
use crate::remote_nodes::RemoteNodes;
use crate::ring::startup::Prepared;
use crate::self_fence::fail_fast::CrashMarker;
use crate::self_fence::sbd::{self, Disks};
use crate::self_fence::watchdog::{self, SILENCE_NOTICED, Watchdog};
use crate::self_fence::watchdog_search::WatchdogSearch;
use crate::statistics::Durations;
use crate::storage::archive::Archive;
use crate::storage::attributes::AttributeFile;
use crate::storage::evidence::EvidenceFile;
use crate::storage::incidents::{self, Incidents};
use crate::storage::last_run;
use crate::storage::last_standing::LastStandingFile;
use crate::{Options, environment, expiries, ipc};

impl Daemon {
    pub(super) fn start(options: Options, storage: Storage, log: Log) -> anyhow::Result<Daemon> {
        let Storage { locks, files, loaded } = storage;
        let (sender, receiver) = event_queue::channel();
        let heartbeat = Heartbeat::new();
        let clock = Clock::start();

        // Read the settings, and set up logging. The end of the previous daemon's log is read first,
        // for the incident log.
        let prepared = Prepared::read(&options)?;
        let mut environment = environment::read()?;
        let config = &prepared.config;
        let last_lines =
            crm_logging::log_file(&environment).and_then(|path| last_run::log_tail(path).ok());
        log.configure(&config.logging, &environment);
        for text in environment.without_effect() {
            warn!("{text}");
        }
        watchdog::resolve_settings(&mut environment, watchdog::sbd_is_enabled(), &config.watchdog);
        crm_runner::fence::use_environment(&environment);
        let crash_marker = CrashMarker::begin(&options.run_dir, &environment, &log)?;

        let ignored = IgnoredSettings::default();
        ignored.log(&loaded.doc);
        let remote_port = cib_model::remote_port(loaded.doc.root());
        let archive = Archive::start(&options.state_dir, &loaded.doc)
            .context("cannot start the history writer thread")?;

        // Find out what the previous daemon of this boot has left running.
        let directory = options.run_dir.join("started");
        if !directory.exists() {
            // The host has booted, so no record leads there any more. There is seldom such a directory.
            let _ = std::fs::remove_dir_all(options.state_dir.join(common_fs::overflow::NAME));
        }
        let (started_files, started) =
            StartParams::open(directory.clone(), Some(prepared.incarnation))
                .with_context(|| format!("cannot use the directory {}", directory.display()))?;
        let may_have_resources = crash_marker.follows_crash || !started.is_empty();

        // Set up self-fencing: the watchdog and the SBD disks.
        let name = prepared.nodes.get(&prepared.local).cloned().unwrap_or_default();
        let grace_period = config.totem.grace_period;
        let to_loop = sender.clone();
        let wake = move || to_loop.wake_for_disks();
        let (watchdog, disks) =
            sbd::configured(&environment, &name, may_have_resources, grace_period, wake)?;
        let self_fencing = SelfFencing {
            confirmation_lag: confirmation_lag(config, options.on_corosync),
            disks: disks.as_ref().map(Disks::timeouts),
        };
        warn_if_msgwait_is_short(self_fencing, grace_period);

        // Restore the previous daemon's node attributes, and whether it was the last member.
        let (attribute_file, attributes) =
            AttributeFile::open(&options.run_dir, crash_marker.follows_crash)
                .context("cannot read the boot id of this host")?;
        let last_standing = LastStandingFile::new(&options.run_dir, prepared.incarnation)
            .context("cannot read the boot id of this host")?;
        let mut was_last = last_standing.read(prepared.previous_incarnation);
        if was_last.is_some() && !prepared.may_resume() {
            was_last = None;
        }

        let (evidence_file, records) = EvidenceFile::open(&options.state_dir);
        let (servers, comparisons) =
            super::servers::ServersDriver::open(&options.state_dir, sender.inputs());

        // Start the threads that watch this host.
        super::saved_edits::watch(options.config.clone(), sender.inputs())
            .context("cannot start a thread")?;
        super::own_bmc::watch(sender.inputs()).context("cannot start a thread")?;
        super::at_boot::watch(sender.inputs()).context("cannot start a thread")?;
        let vips = Vips::start(sender.inputs(), started.values());

        let has_tie_breaker =
            config.quorum.device.as_ref().is_some_and(|device| device.has_tie_breaker);
        let node = Node::new(crm_node::Setup {
            workloads: options.workloads,
            local: prepared.local,
            nodes: prepared.nodes.clone(),
            unnamed: config.unnamed(),
            votes: config.votes(),
            expected_votes: config.expected_votes(),
            votes_only: config.votes_only(),
            cluster: config.totem.cluster_name.clone(),
            incarnation: prepared.incarnation,
            wall_ms: clock.wall_ms(),
            zone_s: clock.zone_s(),
            cib: loaded.doc,
            started,
            left_by: started_files.left_by(),
            encrypted: config.totem.encrypted,
            grace_period,
            start_standby: environment::start_standby(&environment),
            // With SBD disks, the node is fenced through those and need not reset on quorum loss.
            watchdog: match &watchdog {
                Some(device) if disks.is_none() => Some(device.timeout),
                _ => None,
            },
            version: options.build.to_owned(),
        })
        .with_attributes(attributes)
        .with_library_clients(!options.on_corosync)
        .with_abandoned(config.abandoned.iter().map(|node| node.id).collect())
        .with_last_standing(was_last)
        .with_grace_extension(config.totem.grace_extension)
        .with_voting(crate::ring::voting::voting(config, prepared.local, options.on_corosync))
        .with_tie_breaker(has_tie_breaker)
        .with_self_fencing(self_fencing)
        .with_evidence(records)
        .with_servers(comparisons)
        .with_paths()
        .with_system_uuid(&crm_runner::fence::system_uuid());

        // Accept tools. Their requests wait until the main loop runs.
        let socket = options.run_dir.join("systole.sock");
        let (requests, mut remote) = ipc::listen(&socket, environment::pam_service(&environment))?;
        remote.listen_on(remote_port, &environment);

        // Join the ring.
        info!("starting node {} of cluster '{}'", node.name(), config.totem.cluster_name);
        let to_loop = sender.clone();
        let on_event = move |event| {
            to_loop.send_message(Incoming::Ring(event));
        };
        let orders = library_clients::orders(sender.clone());
        let silence_limit = match self_fencing.disks {
            Some(disks) if watchdog.is_some() => Some(watchdog::silence_limit(disks.leeway)),
            _ => None,
        };
        let ring = prepared.start(
            heartbeat.pulse(),
            node.was_last_standing(),
            silence_limit,
            orders,
            on_event,
        )?;
        ring.watch_addresses(sender.inputs()).context("cannot start a thread")?;
        let certificates = expiries::RemoteCertificates::new(&environment);
        expiries::watch(certificates, ring.witness_certificates(), sender.inputs())
            .context("cannot start a thread")?;

        // Prepare to run agents, here and on remote nodes.
        let mut agents = Agents::new(sender.inputs(), &options.state_dir, log.clone())
            .context("cannot start the file writer thread")?;
        agents.secrets.remember_in(&options.run_dir);
        let secrets = agents.secrets.clone();
        let worker = agents.worker.clone();
        let ipc_context = Arc::clone(&remote.ipc_context);
        let remote_nodes =
            RemoteNodes::new(sender.inputs(), &environment, secrets, worker, ipc_context);
        let load = LoadMeter::new(environment::action_limit(&environment));

        let setup = incidents::Setup {
            name: node.name().to_owned(),
            started_ms: clock.wall_ms(),
            inputs: sender.inputs(),
            log: log.clone(),
            services: agents.logs.clone(),
            follows_crash: crash_marker.follows_crash,
            last_lines: last_lines.unwrap_or_default(),
        };
        let (incidents, shortages) = Incidents::start(&options.state_dir, setup)
            .context("cannot start the incident log's thread")?;

        Ok(Daemon {
            node,
            ring,
            files: Arc::new(files),
            log,
            environment,
            ignored,
            start_params: started_files,
            attribute_file,
            last_standing,
            archive,
            secret_expiry: super::secret_expiry::SecretExpiry::new(&options.state_dir),
            reboot_worker: RebootWorker::new(options.run_dir.clone(), options.state_dir.clone()),
            readiness: ReadinessJobs::new(agents.clone(), sender.inputs()),
            servers,
            paths: crm_runner::paths::PathJobs::new(sender.inputs()),
            shortages,
            evidence: evidence_file,
            examinations: super::examinations::Examinations::default(),
            incidents,
            agents,
            vips,
            unit_guard: super::unit_guard::UnitGuard::new(&options.run_dir),
            remote_nodes,
            clock,
            sender,
            receiver,
            pending_inputs: VecDeque::new(),
            planner: Planner::default(),
            planning: Durations::default(),
            heartbeat,
            watchdog: watchdog.map(Watchdog::Unused),
            pending_reset: None,
            watchdog_search: WatchdogSearch::default(),
            confirmation_lag: self_fencing.confirmation_lag,
            disks,
            cluster_disks: super::cluster_disks::ClusterDisks::new(may_have_resources),
            lets_watchdog_expire: false,
            views_processed: 0,
            load,
            requests,
            remote,
            clients: BTreeMap::new(),
            client_count: 0,
            queries: FairQueue::default(),
            subscribers: Vec::new(),
            agent_kills: KillHandles::default(),
            fence_kills: KillHandles::default(),
            exit: None,
            _crash_marker: crash_marker,
            _locks: locks,
        })
    }
}

/// Warns if the `msgwait` of the SBD disks is too short for the grace period.
fn warn_if_msgwait_is_short(self_fencing: SelfFencing, grace_period: Duration) {
    let Some(disks) = self_fencing.disks else { return };
    let Some(needed) = disks.needed_msgwait(grace_period) else { return };

    warn!(
        "if this node loses both its network and its SBD disks, it is reset before the token timeout: \
         initialize the disks with a msgwait timeout of at least {} s ('systole sbd create -4')",
        needed.as_secs() + 1
    );
}

/// The time that is subtracted from the age of the ring's last confirmation of the view, before
/// that age decides whether the watchdog is fed. See [`SelfFencing::confirmation_lag`].
fn confirmation_lag(config: &Config, on_corosync: bool) -> Duration {
    // Corosync does not confirm its view. An isolated node keeps the old one until the token has
    // timed out and a new view has formed.
    if on_corosync {
        return config.totem.token + SILENCE_NOTICED;
    }

    // On an idle ring, the last confirmation can be two token rotations old. With a long `hold`, it
    // would never be recent enough, so the excess is not counted.
    let rotations = 2 * config.totem.hold.unwrap_or_default();
    rotations.saturating_sub(timers::CONFIRMATION_AGE / 2)
}

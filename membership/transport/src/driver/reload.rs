//! Configuration changes on a running ring.
//!
//! File I/O, name resolution and opening sockets happen on a separate thread; the ring thread only takes the
//! result. [`Agreement`](membership_conf::agreement::Agreement) decides when all members adopt it.
//!
//! 1. [`Driver::reload`] reads the new configuration on the node that a tool has asked.
//! 2. [`Driver::propose`] checks that the change is safe, and proposes it to all members.
//! 3. Every member prepares a [`Candidate`], and reports in [`Driver::checked`] whether it is ready.
//! 4. If all are ready, they call [`Driver::adopt`] at the same point in the total order, and install the files.
//!
//! A member that was absent during a change is *aligned*: a member with the effective configuration proposes its own
//! file in the same way. The *generation* counts the changes, so that the members can tell which file is newer.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use membership_base::NodeId;
use membership_conf::agreement::{
    self, Adoption, BUSY, ConfigSummary, Effect, Problem, Proposal, Secret,
};
use membership_conf::{Change, Config, changes, differences, parse_named};
use membership_quorum::Votequorum;
use membership_totem::{Configuration, Input, KeyChange, Settings};

use super::settings::{rules, settings};
use super::{Driver, DriverRequest, FOR_CONFIGURATION};
use crate::address::{self, PeerAddresses, Unresolved};
use crate::conf_files::NewFiles;
use crate::keyfile::{self, Key};
use crate::shared::{Event, Reload, ReloadAnswer, ReloadError};
use crate::socket::LinkSocket;

/// Polling interval while files are being installed.
const INSTALL_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Maximum size of a configuration file distributed to the members.
const TEXT_MAX: usize = 1 << 20;

/// A parsed configuration and key, and how they differ from the running ones.
pub(crate) struct LoadedConfig {
    config: Config,
    /// The new key, if it changed.
    key: Option<Key>,
    changes: Vec<Change>,
    /// The cluster-wide settings.
    settings: membership_conf::Settings,
}

/// A fully prepared configuration that this node can adopt immediately.
pub(crate) struct Candidate {
    read: LoadedConfig,
    addresses: PeerAddresses,
    unresolved: Vec<Unresolved>,
    /// Sockets for new links and addresses.
    sockets: Vec<LinkSocket>,
    /// Staged replacements for the current files.
    new_files: NewFiles,
    /// The proposal is already in effect on its proposer, so it needs no safety check.
    aligns: bool,
    generation: u64,
}

/// A copy of the driver's state with which another thread reads the files and prepares a [`Candidate`].
struct Reader {
    file: PathBuf,
    me: NodeId,
    running: Config,
    /// Whether `running` is an edit that the cluster has not accepted.
    is_edited: bool,
    key: Option<Key>,
    /// The links and addresses on which this node already has a socket.
    bound: BTreeSet<(u8, SocketAddr)>,
    /// The previous change's files are being installed or removed.
    is_replacing_files: Arc<AtomicBool>,
}

impl Reader {
    /// Reads the files, unless their contents are supplied.
    fn read(&self, text: Option<&str>, key: Option<Key>) -> Result<LoadedConfig, String> {
        while self.is_replacing_files.load(Ordering::Acquire) {
            thread::sleep(INSTALL_POLL_INTERVAL);
        }

        let name = self.file.display().to_string();
        let found = match text {
            Some(text) => text.to_owned(),
            None => common_fs::read(&self.file).map_err(|e| e.to_string())?,
        };
        let config = parse_named(&name, &found).map_err(|errors| errors.to_string())?;

        let mut changes = changes(&self.running, &config, self.me).map_err(|fixed| {
            let all: Vec<String> = fixed.iter().map(ToString::to_string).collect();
            all.join("; ")
        })?;

        let mut settings = config.shared_settings();
        let mut new_key = None;
        if let Some(running) = &self.key {
            let found = match key {
                Some(key) => key,
                None => keyfile::load_key(&keyfile::path_of(&config)).map_err(|e| e.to_string())?,
            };
            settings.insert("the key fingerprint".to_owned(), found.fingerprint());
            if found != *running {
                changes.push(Change::Key);
                new_key = Some(found);
            }
        }
        Ok(LoadedConfig { config, key: new_key, changes, settings })
    }

    /// Reads the configuration that a tool wants to load, and generates a new key if the tool asks for one.
    fn read_for_tool(&self, request: &Reload) -> Result<LoadedConfig, String> {
        let mut key = None;
        if request.new_key {
            if self.key.is_none() {
                return Err("encryption is disabled, so there is no key to replace".to_owned());
            }
            key = Some(Key::generate().map_err(|e| e.to_string())?);
        }
        self.read(request.text.as_deref(), key)
    }

    /// The proposal for members that have another configuration; see [`Driver::align`].
    fn read_for_alignment(&self) -> Result<Proposal, String> {
        let text = common_fs::read(&self.file).map_err(|e| e.to_string())?;
        let read = self.read(Some(&text), None)?;

        let aligns = read.changes.is_empty();
        let text = aligns.then_some(text);
        Ok(Proposal { settings: read.settings, text, key: None, aligns, generation: 0 })
    }

    /// Checks a proposal and prepares everything for it.
    fn prepare(&self, proposal: Proposal) -> Result<Candidate, String> {
        if proposal.text.is_some() || proposal.key.is_some() {
            self.expect_no_pending_changes()?;
        }

        let key = proposal.key.map(|key| Key::from_bytes(key.0));
        let mut read = self.read(proposal.text.as_deref(), key.clone())?;

        // The message is shown on the requesting node, so "there" means this one.
        if let Some((name, local, proposed)) =
            differences(&read.settings, &proposal.settings).first()
        {
            let value = |v: &Option<String>| v.clone().unwrap_or_else(|| "not set".to_owned());
            return Err(format!(
                "its {} differs: {name} is {} there and {} on the requesting node",
                self.file.display(),
                value(local),
                value(proposed)
            ));
        }

        let (addresses, unresolved) =
            address::resolve_nodes(&read.config, self.me, address::OwnLinks::All)
                .map_err(|e| e.to_string())?;

        let mut sockets = Vec::new();
        for ((_, link), place) in addresses.iter().filter(|((node, _), _)| *node == self.me) {
            if !self.bound.contains(&(*link, *place)) {
                let socket = LinkSocket::bind(*link, *place);
                sockets.push(socket.map_err(|e| format!("link {link}: cannot use {place}: {e}"))?);
            }
        }

        // Stage the files that the proposal replaces.
        let mut new_files = NewFiles::default();
        if let Some(text) = &proposal.text {
            let present = self.read(None, self.key.clone())?.config;
            let differs = present.shared_settings() != read.config.shared_settings();
            let loses_local_settings = present.logging != read.config.logging
                || !present.changes_for_restart(&read.config).is_empty();

            if differs || !proposal.aligns {
                let is_edited = (differs && self.is_edited) || loses_local_settings;
                new_files.add_configuration(&self.file, text, is_edited)?;
            } else {
                // Another member is out of date. This one keeps its comments and local settings.
                read = self.read(None, None)?;
            }
        }
        if let Some(key) = key {
            new_files.add_key(&keyfile::path_of(&read.config), &key.into_bytes())?;
        }

        let Proposal { aligns, generation, .. } = proposal;
        Ok(Candidate { read, addresses, unresolved, sockets, new_files, aligns, generation })
    }

    /// Fails if a file about to be replaced has edits that were never loaded.
    fn expect_no_pending_changes(&self) -> Result<(), String> {
        let on_disk = self.read(None, self.key.clone())?.config.shared_settings();
        let pending = differences(&self.running.shared_settings(), &on_disk);
        match pending.first() {
            None => Ok(()),
            Some((name, ..)) => Err(format!(
                "its {} has unapplied changes, such as {name}; load them with `systole cluster reload`, or \
                 undo them",
                self.file.display()
            )),
        }
    }
}

/// A non-zero id for a configuration.
pub(super) fn configuration_id(config: &Config) -> u64 {
    u64::from_le_bytes(agreement::identity(&config.shared_settings())).max(1)
}

/// Runs blocking disk I/O on a separate thread.
fn spawn_io(work: impl FnOnce() + Send + 'static) {
    if let Err(error) = thread::Builder::new().name("ring-reload".to_owned()).spawn(work) {
        tracing::error!(%error, "cannot start a thread to change the configuration");
    }
}

impl Driver {
    fn reader(&self) -> Result<Reader, String> {
        let file = self
            .config_file
            .clone()
            .ok_or("this daemon was not started from a configuration file")?;
        let binding = |socket: &LinkSocket| {
            let address = self.addresses.get(&(self.me, socket.link))?;
            Some((socket.link, *address))
        };

        Ok(Reader {
            file,
            me: self.me,
            running: self.config.clone(),
            is_edited: self.saved.is_edited,
            key: self.key.clone(),
            bound: self.sockets.iter().filter_map(binding).collect(),
            is_replacing_files: self.is_replacing_files.clone(),
        })
    }

    /// Runs `work` on a separate thread and posts the result to the mailbox.
    fn spawn_read(&self, work: impl FnOnce() -> DriverRequest + Send + 'static) {
        let mail = self.mail.clone();
        let shared = self.shared.clone();
        spawn_io(move || mail.post_blocking(work(), || shared.wake_ring_thread()));
    }

    /// Installs or removes a candidate's files. No other files are read or written until this finishes.
    fn spawn_file_change(&self, work: impl FnOnce() + Send + 'static) {
        let is_replacing_files = self.is_replacing_files.clone();
        is_replacing_files.store(true, Ordering::Release);
        spawn_io(move || {
            work();
            is_replacing_files.store(false, Ordering::Release);
        });
    }

    /// Handles a tool's reload request, validating the local file before involving other nodes.
    pub(super) fn reload(&mut self, request: Reload, answer: ReloadAnswer) {
        if self.is_reading_config {
            return answer(Err(ReloadError::Conflict(BUSY.to_owned())));
        }
        if request.text.as_ref().is_some_and(|text| text.len() > TEXT_MAX) {
            let reason = format!("the file is larger than {TEXT_MAX} bytes");
            return answer(Err(ReloadError::Rejected(reason)));
        }
        let reader = match self.reader() {
            Ok(reader) => reader,
            Err(reason) => return answer(Err(ReloadError::Rejected(reason))),
        };

        self.is_reading_config = true;
        self.spawn_read(move || {
            let result = reader.read_for_tool(&request).map(|read| (read, request));
            DriverRequest::Read(Box::new(result), answer)
        });
    }

    /// Proposes the configuration that was read for a tool.
    pub(super) fn propose(
        &mut self,
        read: Result<(LoadedConfig, Reload), String>,
        answer: ReloadAnswer,
    ) {
        self.is_reading_config = false;
        let checked = read.and_then(|(read, request)| {
            self.check_safe(&read, &request.lost)?;

            // Only a generated key is distributed. Otherwise each member reads its own key file.
            let key = if request.new_key { read.key } else { None };
            let key = key.map(|key| Secret(key.into_bytes()));
            Ok(Proposal {
                settings: read.settings,
                text: request.text,
                key,
                aligns: false,
                generation: 0,
            })
        });
        self.propose_checked(checked, answer);
    }

    fn propose_checked(&mut self, checked: Result<Proposal, String>, answer: ReloadAnswer) {
        let mut proposal = match checked {
            Ok(proposal) => proposal,
            Err(reason) => return answer(Err(ReloadError::Rejected(reason))),
        };

        // An alignment only spreads the effective configuration, so it starts no new generation.
        proposal.generation = if proposal.aligns { self.generation } else { self.generation + 1 };
        if !self.agreement.propose(proposal) {
            return answer(Err(ReloadError::Conflict(BUSY.to_owned())));
        }
        self.reload_answer = Some(answer);
        self.agree();
    }

    /// This node's attachment for the next view: its quorum state, followed by the summary of its configuration.
    pub(super) fn attachment(&self) -> Vec<u8> {
        [&self.views.quorum().attachment()[..], &self.config_summary().encode()].concat()
    }

    fn config_summary(&self) -> ConfigSummary {
        ConfigSummary {
            identity: self.saved.configuration.to_le_bytes(),
            votes: agreement::identity_of_votes(&self.config.shared_settings()),
            generation: self.saved.generation,
        }
    }

    /// Strips the configuration summaries from a view's attachments, and compares them to find the effective
    /// configuration. Keeps only the attachments of members that count votes by that configuration. Returns whether
    /// this node must propose its configuration to the others.
    pub(super) fn extract_summaries(
        &mut self,
        view: u64,
        attachments: &mut BTreeMap<NodeId, Vec<u8>>,
    ) -> bool {
        let mut summaries = BTreeMap::new();
        for (node, bytes) in attachments.iter_mut() {
            let Some((_, summary)) = bytes.split_last_chunk() else { continue };
            summaries.insert(*node, ConfigSummary::decode(*summary));
            bytes.truncate(bytes.len() - ConfigSummary::LEN);
        }

        let was_quorate = |node| attachments.get(&node).is_some_and(|a| Votequorum::was_quorate(a));
        let mine = self.config_summary();
        let Some(verdict) = agreement::compare(view, self.me, mine, &summaries, was_quorate) else {
            return false;
        };

        self.generation = verdict.generation;
        self.is_effective = verdict.is_effective;
        self.views.set_outdated(verdict.outdated);
        self.views.set_newer(verdict.newer);
        if verdict.outdated {
            tracing::warn!(
                by = %verdict.reference,
                "the quorum settings in this node's corosync.conf differ from the active ones: the node \
                 has no quorum until it receives the file from another member"
            );
        }

        let effective = verdict.valid;
        if verdict.newer {
            // This node adopted its configuration after the attachments were collected, so they are stale.
            self.confirm_configuration(verdict.generation);
            *attachments = [(self.me, self.views.quorum().attachment())].into();
        } else {
            attachments.retain(|node, _| {
                summaries.get(node).is_some_and(|summary| summary.votes == effective.votes)
            });
        }

        let differs = |other: &ConfigSummary| other.identity != effective.identity;
        verdict.reference == self.me && summaries.values().any(differs)
    }

    /// Sets the generation of the effective configuration.
    pub(super) fn confirm_configuration(&mut self, generation: u64) {
        self.generation = generation;
        self.saved = self.saved.confirm(generation, self.is_effective);
        self.saver.save(self.saved);
    }

    /// Aligns members that missed a configuration change. Sends them this node's file if it is the effective
    /// one; otherwise all members may already have the new file.
    pub(super) fn align(&mut self) {
        let Ok(reader) = self.reader() else { return };
        self.spawn_read(move || DriverRequest::Align(reader.read_for_alignment()));
    }

    /// Proposes what [`Driver::align`] has read. No tool waits for the result, so it is only logged.
    pub(super) fn propose_alignment(&mut self, proposal: Result<Proposal, String>) {
        let log = |result: Result<_, ReloadError>| match result {
            Ok(_) => tracing::info!("all members have the same configuration again"),
            Err(reason) => tracing::warn!(
                "the members have different configurations; make their corosync.conf the same and \
                 run `systole cluster reload`: {reason}"
            ),
        };
        self.propose_checked(proposal, Box::new(log));
    }

    /// Rejects a change that could cause a split brain or drop a lost node from the cluster's records.
    fn check_safe(&self, read: &LoadedConfig, lost: &BTreeSet<NodeId>) -> Result<(), String> {
        // The other members' resource managers are about to forget the nodes that are removed or become vote-only.
        let removed = read.changes.iter().filter_map(|change| match change {
            Change::Removed { node, .. } => Some((*node, "remove it")),
            _ => None,
        });

        let before = self.config.votes_only();
        let after = read.config.votes_only();
        let demoted = after.difference(&before).filter(|node| self.config.node(**node).is_some());
        let demoted = demoted.map(|node| (*node, "make it vote-only"));
        for (node, what) in removed.chain(demoted) {
            let name = self.config.node_name(node).unwrap_or("?");
            if self.views.view().members.contains(&node) {
                return Err(format!(
                    "node {name} is still a member; run `systole cluster stop` on it before you {what}"
                ));
            }
            if lost.contains(&node) && !read.config.has_abandoned(node) {
                return Err(format!(
                    "node {name} is lost and may still run resources; fence it, or confirm that it \
                     is down (stonith_admin --confirm {name}), before you {what}"
                ));
            }
        }

        let new = rules(&read.config, self.me);
        let quorum = self.views.quorum();
        let abandons = self.config.nodes.iter().any(|node| read.config.has_abandoned(node.id));
        let verdict = if abandons { quorum.may_abandon(&new) } else { quorum.may_adopt(&new) };
        verdict.map_err(|reason| reason.to_string())
    }

    /// Executes the agreement's effects.
    pub(super) fn agree(&mut self) {
        while let Some(effect) = self.agreement.poll_effect() {
            match effect {
                Effect::Send(message) => {
                    let mut bytes = postcard::to_stdvec(&message)
                        .expect("strings and numbers are always serializable");
                    bytes.push(FOR_CONFIGURATION);
                    self.agreement_outbox.push_back(bytes);
                }
                Effect::Check(number, _) if self.is_checking_proposal => {
                    let text = "a previous check of the configuration files is still running; check the \
                        node's disk";
                    self.agreement.checked(number, Some(text.to_owned()));
                }
                Effect::Check(number, proposal) => {
                    self.is_checking_proposal = true;
                    let reader = self.reader();
                    self.spawn_read(move || {
                        let candidate = reader.and_then(|reader| reader.prepare(*proposal));
                        DriverRequest::Checked(number, Box::new(candidate))
                    });
                }
                Effect::Adopt(adoption) => self.adopt(adoption),
                Effect::Discard { in_doubt } => {
                    if !in_doubt {
                        self.views.keep();
                        self.attach = true;
                    }
                    let Some(candidate) = self.candidate.take() else { continue };
                    if candidate.read.key.is_some() {
                        let change = if in_doubt { KeyChange::Follow } else { KeyChange::Forget };
                        self.key_changes.push_back(change);
                    }
                    self.spawn_file_change(move || drop(candidate));
                }
                Effect::Answer(result) => {
                    let Some(answer) = self.reload_answer.take() else { continue };
                    let changes = std::mem::take(&mut self.adopted);
                    answer(result.map(|()| changes).map_err(|all| self.reload_error(&all)));
                }
                Effect::NotStored(problems) => {
                    let Some(answer) = self.reload_answer.take() else { continue };
                    answer(Err(ReloadError::NotStored(self.reload_error(&problems).to_string())));
                }
            }
        }
    }

    /// Combines the members' problems into one error, with a line for each distinct text.
    fn reload_error(&self, problems: &[Problem]) -> ReloadError {
        let mut by_text: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for Problem { node, text } in problems {
            let name = node.and_then(|id| self.config.node_name(id));
            by_text.entry(text).or_default().extend(name);
        }

        let mut lines = Vec::new();
        for (text, nodes) in by_text {
            if nodes.is_empty() {
                lines.push(text.to_owned());
            } else {
                lines.push(format!("{}: {text}", nodes.join(", ")));
            }
        }
        let text = lines.join("\n");

        // Only the agreement protocol itself reports a problem without a node.
        if problems.iter().all(|problem| problem.node.is_none()) {
            ReloadError::Conflict(text)
        } else {
            ReloadError::Rejected(text)
        }
    }

    /// Handles the result of [`Effect::Check`]: tells the agreement whether this node is ready, and if so keeps the
    /// candidate for [`Driver::adopt`].
    pub(super) fn checked(&mut self, number: u64, result: Result<Candidate, String>) {
        self.is_checking_proposal = false;
        let problem = match &result {
            Ok(candidate) if candidate.aligns => None,
            Ok(candidate) => self.check_safe(&candidate.read, &BTreeSet::new()).err(),
            Err(problem) => Some(problem.clone()),
        };

        let is_ready = problem.is_none();
        let is_expected = self.agreement.checked(number, problem);

        match result {
            Ok(candidate) if is_expected && is_ready => {
                // The other members must receive the attachment before this node's ready message.
                self.views.prepare(&rules(&candidate.read.config, self.me));
                self.attach = true;
                // Totem must accept the new key before the ready message is sent.
                if let Some(key) = &candidate.read.key {
                    self.key_changes.push_back(KeyChange::Accept(key.clone().into_bytes()));
                }
                self.candidate = Some(candidate);
            }
            // A late result suggests a slow disk, so clean up off the ring thread.
            Ok(candidate) => self.spawn_file_change(move || drop(candidate)),
            Err(_) => {}
        }
        self.agree();
    }

    /// Adopts the checked configuration, which all members do at this point in the total order.
    fn adopt(&mut self, adoption: Adoption) {
        let candidate = self.candidate.take();
        let Candidate { read, mut addresses, unresolved, sockets, new_files, generation, .. } =
            candidate.expect("a member is ready only while it has a candidate");
        let LoadedConfig { config, key, changes, .. } = read;

        if key.is_some() {
            self.key = key;
            self.key_changes.push_back(KeyChange::Use);
        }
        for change in &changes {
            tracing::info!("the configuration has changed: {change}");
        }

        if !new_files.is_empty() {
            self.store(adoption, new_files);
        }

        // Switch the vote counter and the quorum device.
        self.views.adopt(rules(&config, self.me), Box::new(config.clone()));
        self.attach = true;
        (self.sink)(Event::Device(Box::new(config.clone())));
        if config.device_identity() != self.config.device_identity() {
            self.ring.seq = self.views.quorum().device_ring();
            let members = self.views.view().members.clone();
            (self.sink)(Event::Ring { ring: self.ring, members, left: Vec::new() });
        }

        // Switch the addresses. Those that cannot be resolved now keep their old value, so that the members still
        // reach each other if DNS is down.
        address::reuse_resolved(&mut addresses, &unresolved, &self.config, &self.addresses);
        self.addresses.clear();
        self.targets.clear();
        self.known_sources.clear();
        self.rejected.clear();
        for ((node, link), address) in addresses {
            self.set_address(node, link, address);
        }

        self.saved.configuration = configuration_id(&config);
        self.is_effective = true;
        self.align_at = None;
        self.confirm_configuration(generation);
        self.config = config;
        self.adopted = changes;
        self.unresolved = unresolved;
        self.retry_resolution();
        // Totem is reconfigured in `switch_sockets`, once its current effects have been handled.
        self.new_sockets = Some(sockets);
        self.pass();
    }

    /// Installs the files of an adopted configuration, and reports the result to the agreement.
    fn store(&self, adoption: Adoption, files: NewFiles) {
        let mail = self.mail.clone();
        let shared = self.shared.clone();

        self.spawn_file_change(move || {
            let problem = files.install().err();
            if let Some(problem) = &problem {
                tracing::error!(
                    "a new configuration is in effect, but this node {problem}; copy corosync.conf and the key \
                     from another node before restarting this daemon"
                );
            }
            let stored = DriverRequest::Stored(adoption, problem);
            mail.post_blocking(stored, || shared.wake_ring_thread());
        });
    }

    /// Starts using the sockets that are waiting in `new_sockets`, if any. Returns the input that gives Totem the
    /// matching configuration.
    pub(super) fn switch_sockets(&mut self) -> Option<Input> {
        let new = self.new_sockets.take()?;

        // Flush earlier datagrams through the old sockets.
        self.flush();

        let replaced: BTreeSet<u8> = new.iter().map(|s| s.link).collect();
        let configured = |link| self.addresses.contains_key(&(self.me, link));
        self.sockets.retain(|s| configured(s.link) && !replaced.contains(&s.link));
        self.sockets.extend(new);
        self.sockets.sort_by_key(|s| s.link);
        for socket in &self.sockets {
            socket.prioritize(self.config.totem.dscp);
        }
        self.readable.clear();

        let has_ipv6 =
            self.addresses.iter().any(|((node, _), address)| *node == self.me && address.is_ipv6());
        // The key and the salt are not part of a `Configuration`, so placeholders will do.
        let Settings { nodes, mut timing, window, visit, link_mode, link_priority, .. } =
            settings(&self.config, self.me, None, self.saved, 0, &self.sockets, has_ipv6);
        timing.tolerated = super::tolerance::tolerated(&self.config, self.silence_limit).0;
        if self.tolerates_pauses {
            self.log_tolerance();
        }

        let reform = std::mem::take(&mut self.agreed_before);
        let new = Configuration { nodes, timing, window, visit, link_mode, link_priority, reform };
        Some(Input::Configure(Box::new(new)))
    }
}

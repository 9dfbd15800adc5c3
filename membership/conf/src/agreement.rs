//! Atomic configuration changes across the members of a view.
//!
//! One member proposes a reload. When the proposal is delivered, every member validates its own file and
//! broadcasts whether it is ready, or why not. Once the last reply is delivered, either all members adopt the
//! new configuration at the same point in the total order, or none does.
//!
//! If the proposal carries files, every member then stores them and says so. The proposer is answered only
//! after that, so that a power cut cannot undo an acknowledged change.
//!
//! A membership change aborts the agreement. If it happens while the last reply is being delivered, only some
//! members may have adopted the configuration. The driver allows only changes for which this is safe: no two
//! partitions can be quorate, one under the old rules and one under the new.
//!
//! A node that missed a change rejoins with an old file. The members of a view exchange the [`ConfigSummary`] of
//! their configurations. If these differ, one member proposes its own to the others ([`compare`]), which must
//! not assume quorum until they have adopted it.

mod storing;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use membership_base::{Instant, NodeId};
use serde::{Deserialize, Serialize};

use self::storing::Storing;
use crate::changes::Settings;
use crate::config::Config;

/// Timeout for a member to validate its file.
pub const CHECK_MAX: Duration = Duration::from_secs(10);

/// Error for a proposal made while another is in progress.
pub const BUSY: &str = "another change of the configuration is in progress; try again";
/// Error for a proposal aborted by a new view.
pub const VIEW_CHANGED: &str = "the membership changed before all members had agreed; try again";

/// Identifies a configuration.
pub type Identity = [u8; 8];

/// Identifies the configuration with these shared settings.
pub fn identity(settings: &Settings) -> Identity {
    let bytes = postcard::to_stdvec(settings).expect("strings are always serializable");
    let digest = ring::digest::digest(&ring::digest::SHA256, &bytes);
    *digest.as_ref().first_chunk().expect("a digest has 32 bytes")
}

/// Identifies the settings that affect vote counting.
pub fn identity_of_votes(settings: &Settings) -> Identity {
    let names = ["quorum.", "quorum_votes of node ", "votes_only of node ", "nodeid of node "];
    let counts = |name: &str| names.iter().any(|start| name.starts_with(start));
    let chosen = settings.iter().filter(|(name, _)| counts(name));
    identity(&chosen.map(|(name, value)| (name.clone(), value.clone())).collect())
}

impl Config {
    /// Identifies the quorum device settings, excluding its votes, which depend on the node count with
    /// `algorithm: lms`.
    pub fn device_identity(&self) -> Option<u64> {
        self.quorum.device.as_ref()?;
        let mut settings = self.shared_settings();
        let counts = |name: &str| name.starts_with("quorum.device.") && !name.ends_with(".votes");
        settings.retain(|name, _| counts(name));
        Some(u64::from_le_bytes(identity(&settings)))
    }
}

/// The configuration summary that the members of a view exchange.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConfigSummary {
    pub identity: Identity,
    /// Identity of the settings that affect vote counting.
    pub votes: Identity,
    /// Id of the last quorate view in which this configuration was effective; higher if it was changed in
    /// that view.
    ///
    /// View ids increase and any two majorities intersect. A configuration abandoned before a majority
    /// adopted it therefore has a lower generation than any later majority's.
    pub generation: u64,
}

impl ConfigSummary {
    /// Encoded length in bytes.
    pub const LEN: usize = 24;

    pub fn encode(self) -> [u8; ConfigSummary::LEN] {
        let mut bytes = [0; ConfigSummary::LEN];
        bytes[..8].copy_from_slice(&self.identity);
        bytes[8..16].copy_from_slice(&self.votes);
        bytes[16..].copy_from_slice(&self.generation.to_le_bytes());
        bytes
    }

    pub fn decode(bytes: [u8; ConfigSummary::LEN]) -> ConfigSummary {
        let part = |at: usize| std::array::from_fn(|n| bytes[at + n]);
        ConfigSummary {
            identity: part(0),
            votes: part(8),
            generation: u64::from_le_bytes(part(16)),
        }
    }
}

/// One member's result of comparing the standings in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The member with the effective configuration.
    pub reference: NodeId,
    /// The reference member's standing.
    pub valid: ConfigSummary,
    /// Generation of the effective configuration.
    pub generation: u64,
    /// Whether this member has the effective configuration.
    pub is_effective: bool,
    /// Whether this member counts votes differently from the effective configuration.
    pub outdated: bool,
    /// Whether this member adopted its configuration after sending its standing. If so, the exchanged
    /// standings are stale and it counts votes by its own configuration.
    pub newer: bool,
}

/// Compares the configurations of a view's members. The effective one is chosen by preferring a member from a
/// quorate partition, then the highest generation, then the first member.
///
/// `mine` is the current standing of `me`. Standings are collected during ring formation, so a partition may
/// have adopted another configuration since. If that partition was quorate, its configuration is the
/// effective one and from now on outranks the one the other members chose. They learn of it in the next view,
/// which must follow immediately.
pub fn compare(
    view: u64,
    me: NodeId,
    mine: ConfigSummary,
    summaries: &BTreeMap<NodeId, ConfigSummary>,
    was_quorate: impl Fn(NodeId) -> bool,
) -> Option<Verdict> {
    let rank = |(node, standing): &(&NodeId, &ConfigSummary)| {
        (was_quorate(**node), standing.generation, std::cmp::Reverse(**node))
    };
    let (reference, valid) = summaries.iter().max_by_key(rank)?;
    let adopted_since = summaries.get(&me).is_some_and(|said| said.identity != mine.identity);
    let newer = adopted_since && was_quorate(me);
    Some(Verdict {
        reference: *reference,
        valid: *valid,
        generation: if newer { valid.generation.max(view) + 1 } else { valid.generation },
        is_effective: newer || valid.identity == mine.identity,
        outdated: !newer && valid.votes != mine.votes,
        newer,
    })
}

/// A proposed configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The new cluster-wide settings.
    pub settings: Settings,
    /// The new file contents, if members must replace their files. Otherwise each already has the new file.
    pub text: Option<String>,
    /// Likewise for the key file.
    pub key: Option<Secret>,
    /// The proposer's configuration is already effective, and `text` is its file.
    pub aligns: bool,
    /// See [`ConfigSummary::generation`].
    pub generation: u64,
}

/// Bytes that are redacted in logs.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(pub Vec<u8>);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Secret({} bytes)", self.0.len())
    }
}

/// An ordered message of the agreement.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Asks every member to check whether it can adopt this configuration.
    Propose { view: u64, proposal: Box<Proposal> },
    /// A member's reply to a proposal.
    Checked {
        /// The view of the proposal.
        view: u64,
        /// Why the sender cannot adopt the configuration; `None` if it is ready.
        problem: Option<String>,
    },
    /// The sender has stored the files of an adopted proposal durably, unless there is a problem.
    Stored { adoption: Adoption, problem: Option<String> },
}

/// Identifies an adopted proposal, identically on all members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Adoption {
    view: u64,
    /// Counts the adoptions in that view.
    number: u64,
}

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Broadcast this.
    Send(Message),
    /// Check the proposal, then call [`Agreement::checked`] with the same number.
    Check(u64, Box<Proposal>),
    /// Adopt the configuration that was checked. If it has files, store them, then call [`Agreement::stored`].
    Adopt(Adoption),
    /// The configuration that was checked is not adopted.
    Discard {
        /// The membership has changed, so other nodes may have adopted it.
        in_doubt: bool,
    },
    /// The result of this node's own proposal, with the reasons if it was rejected.
    Answer(Result<(), Vec<Problem>>),
    /// Replaces [`Effect::Answer`] if the proposal is in effect, but these members may not have stored it.
    NotStored(Vec<Problem>),
}

/// A reason for rejecting a configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// The affected member; `None` if it applies to all.
    pub node: Option<NodeId>,
    pub text: String,
}

struct ActiveAgreement {
    proposer: NodeId,
    /// Whether the answer waits until the members have stored files.
    awaits_files: bool,
    answers: BTreeMap<NodeId, Option<String>>,
    /// Deadline for this node's reply; `None` once sent.
    until: Option<Instant>,
}

/// One member's state machine. At most one agreement runs at a time.
pub struct Agreement {
    me: NodeId,
    view: u64,
    members: Vec<NodeId>,
    adoptions: u64,
    /// Proposal counter, used to discard late results of earlier checks.
    number: u64,
    /// Whether a local proposal is pending.
    proposing: bool,
    in_progress: Option<ActiveAgreement>,
    storing: Option<Storing>,
    effects: VecDeque<Effect>,
}

impl Agreement {
    /// Creates the state machine, without a view.
    pub fn new(me: NodeId) -> Agreement {
        Agreement {
            me,
            view: 0,
            members: Vec::new(),
            adoptions: 0,
            number: 0,
            proposing: false,
            in_progress: None,
            storing: None,
            effects: VecDeque::new(),
        }
    }

    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.effects.pop_front()
    }

    /// When to call [`Agreement::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Instant> {
        let storing = self.storing.as_ref().map(|storing| storing.until);
        self.check_deadline().into_iter().chain(storing).min()
    }

    fn check_deadline(&self) -> Option<Instant> {
        self.in_progress.as_ref().and_then(|in_progress| in_progress.until)
    }

    /// Proposes a configuration to all members; [`Effect::Answer`] follows. Returns false, and does
    /// nothing, while another one is in progress.
    #[must_use]
    pub fn propose(&mut self, proposal: Proposal) -> bool {
        if self.proposing || self.in_progress.is_some() || self.storing.is_some() {
            return false;
        }
        self.proposing = true;
        let message = Message::Propose { view: self.view, proposal: Box::new(proposal) };
        self.effects.push_back(Effect::Send(message));
        true
    }

    /// Installs a new view, aborting any agreement in progress.
    pub fn view(&mut self, id: u64, members: &[NodeId]) {
        self.view = id;
        self.members = members.to_vec();
        self.adoptions = 0;

        // A wait for stored files goes on, because a changed node list itself causes a new view.
        if self.in_progress.take().is_some() {
            self.effects.push_back(Effect::Discard { in_doubt: true });
        }
        if std::mem::take(&mut self.proposing) {
            self.refuse(VIEW_CHANGED);
        }
    }

    /// Handles a message delivered in total order.
    pub fn delivered(&mut self, now: Instant, sender: NodeId, message: Message) {
        match message {
            Message::Propose { view, .. } if view != self.view => {}
            Message::Propose { .. } if self.in_progress.is_some() => {
                if sender == self.me {
                    self.proposing = false;
                    self.refuse(BUSY);
                }
            }
            Message::Propose { proposal, .. } => {
                self.number += 1;
                let until = Some(now + CHECK_MAX);
                let answers = BTreeMap::new();
                let has_files = proposal.text.is_some() || proposal.key.is_some();
                let awaits_files = has_files && !proposal.aligns;
                self.in_progress =
                    Some(ActiveAgreement { proposer: sender, awaits_files, answers, until });
                self.effects.push_back(Effect::Check(self.number, proposal));
            }
            Message::Checked { view, problem } if view == self.view => {
                if let Some(in_progress) = &mut self.in_progress {
                    in_progress.answers.insert(sender, problem);
                }
                self.decide(now);
            }
            Message::Checked { .. } => {}
            Message::Stored { adoption, problem } => self.confirm(adoption, sender, problem),
        }
    }

    /// Reports that this node has stored the files of an [`Effect::Adopt`], or why it could not.
    pub fn stored(&mut self, adoption: Adoption, problem: Option<String>) {
        self.effects.push_back(Effect::Send(Message::Stored { adoption, problem }));
    }

    fn confirm(&mut self, adoption: Adoption, member: NodeId, problem: Option<String>) {
        if let Some(storing) = &mut self.storing {
            storing.confirm(adoption, member, problem);
        }
        if let Some(storing) = self.storing.take_if(|storing| storing.is_complete()) {
            self.effects.push_back(storing.answer());
        }
    }

    /// Reports the result of the [`Effect::Check`] with this number. Returns false if it is stale.
    pub fn checked(&mut self, number: u64, problem: Option<String>) -> bool {
        let Some(in_progress) = self.in_progress.as_mut().filter(|_| number == self.number) else {
            return false;
        };
        if in_progress.until.take().is_none() {
            return false;
        }
        let message = Message::Checked { view: self.view, problem };
        self.effects.push_back(Effect::Send(message));
        true
    }

    /// To be called at the time of [`Agreement::poll_timeout`].
    pub fn handle_timeout(&mut self, now: Instant) {
        if let Some(storing) = self.storing.take_if(|storing| storing.until <= now) {
            self.effects.push_back(storing.answer());
        }

        if self.check_deadline().is_some_and(|at| at <= now) {
            let seconds = CHECK_MAX.as_secs();
            let text = format!(
                "reading the configuration files timed out after {seconds} s; check the \
                node's disk"
            );
            self.checked(self.number, Some(text));
        }
    }

    fn decide(&mut self, now: Instant) {
        let complete =
            |u: &ActiveAgreement| self.members.iter().all(|member| u.answers.contains_key(member));
        let Some(ActiveAgreement { proposer, awaits_files, answers, .. }) =
            self.in_progress.take_if(|u| complete(u))
        else {
            return;
        };
        let problem = |(node, text): (NodeId, Option<String>)| {
            Some(Problem { node: Some(node), text: text? })
        };
        let problems: Vec<Problem> = answers.into_iter().filter_map(problem).collect();
        let is_own = proposer == self.me;
        if is_own {
            self.proposing = false;
        }

        if !problems.is_empty() {
            self.effects.push_back(Effect::Discard { in_doubt: false });
            if is_own {
                self.effects.push_back(Effect::Answer(Err(problems)));
            }
            return;
        }

        self.adoptions += 1;
        let adoption = Adoption { view: self.view, number: self.adoptions };
        self.effects.push_back(Effect::Adopt(adoption));

        if is_own && awaits_files {
            self.storing = Some(Storing::new(adoption, &self.members, now));
        } else if is_own {
            self.effects.push_back(Effect::Answer(Ok(())));
        }
    }

    fn refuse(&mut self, text: &str) {
        let problem = Problem { node: None, text: text.to_owned() };
        self.effects.push_back(Effect::Answer(Err(vec![problem])));
    }
}

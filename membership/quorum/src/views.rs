//! Adds the verdicts on quorum to the ring's views, for the layers above.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;

use membership_base::{Delivered, Instant, NodeId, View};

use crate::{Control, Rules, Votequorum};

/// Bytes that may be held back. What is beyond ends the wait, on all members at the same place.
const HELD_MAX: usize = 64 << 20;

/// What the layers above are told. `C` is the configuration of a cluster that can change it while it
/// is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report<C = Infallible> {
    /// A new membership, or a new verdict.
    View(View),
    /// An ordered message.
    Delivered(Delivered),
    /// The members have adopted another configuration.
    Configured(C),
}

/// The ring's views and messages on their way to the layers above.
///
/// A view whose verdict depends on the quorum device is held back until the device has decided,
/// together with everything that follows: a partition must not stop its resources just because the
/// device takes a moment. Every member decides at the same place in the order of messages, and so
/// all of them report the same.
#[derive(Clone, Debug)]
pub struct Views<C = Infallible> {
    quorum: Votequorum,
    /// The last view, which may be held back.
    view: View,
    /// The number of the last ring.
    ring: u64,
    /// Whether the last view is transitional. Until the next one, which follows at once, the vote counter's
    /// verdict is about other members.
    is_transitional: bool,
    /// Whether reports are held back.
    holds: bool,
    reports: VecDeque<Report<C>>,
    /// Size of the messages since the last view.
    bytes: usize,
}

impl<C> Views<C> {
    /// Before the first view.
    pub fn new(rules: Rules) -> Self {
        Views {
            quorum: Votequorum::new(rules),
            view: View::default(),
            ring: 0,
            is_transitional: false,
            holds: false,
            reports: VecDeque::new(),
            bytes: 0,
        }
    }

    /// The vote counter.
    pub fn quorum(&self) -> &Votequorum {
        &self.quorum
    }

    /// The last view, even if it is held back.
    pub fn view(&self) -> &View {
        &self.view
    }

    /// Whether a view is held back.
    pub fn is_waiting(&self) -> bool {
        self.holds
    }

    /// Holds back the last view until the next one. Its members are about to form another ring,
    /// because they agreed on this one before they adopted their present rules.
    pub fn hold(&mut self) {
        self.holds = true;
    }

    /// The next report.
    pub fn poll(&mut self) -> Option<Report<C>> {
        if self.holds { None } else { self.reports.pop_front() }
    }

    /// The ring has installed a view; the verdicts in it are added here. A transitional view has no
    /// attachments.
    pub fn install(
        &mut self,
        now: Instant,
        mut view: View,
        attachments: Option<&BTreeMap<NodeId, Vec<u8>>>,
    ) {
        view.exclusive = self.quorum.is_exclusive(&view.members);
        self.is_transitional = attachments.is_none();
        match attachments {
            None => {
                self.holds |= self.quorum.may_need_device(&view.members);
                view.quorate = self.quorum.transitional(&view.members);
                self.announce(view);
            }
            Some(attachments) => {
                self.ring = view.id;
                view.quorate = self.quorum.view(now, view.id, &view.members, attachments);
                view.sole = self.quorum.is_sole(&view.members);
                self.holds |= self.quorum.is_undecided();
                self.announce(view);
                self.decide();
            }
        }
    }

    /// A message for the layers above.
    pub fn deliver(&mut self, delivered: Delivered) {
        self.bytes += delivered.bytes.len();
        self.reports.push_back(Report::Delivered(delivered));
        if self.holds && self.bytes > HELD_MAX {
            self.control(NodeId(0), Control::DeviceLate { ring: self.ring });
        }
    }

    /// A member's control message at its place in the order.
    pub fn control(&mut self, sender: NodeId, control: Control) {
        let changed = self.quorum.control(sender, control);
        if self.holds {
            self.decide();
        } else if changed.is_some() {
            self.announce_again();
        }
    }

    /// See [`Votequorum::set_outdated`].
    pub fn set_outdated(&mut self, outdated: bool) {
        self.quorum.set_outdated(outdated);
    }

    /// See [`Votequorum::set_newer`].
    pub fn set_newer(&mut self, newer: bool) {
        self.quorum.set_newer(newer);
    }

    /// See [`Votequorum::prepare`].
    pub fn prepare(&mut self, rules: &Rules) {
        self.quorum.prepare(rules);
    }

    /// See [`Votequorum::keep`].
    pub fn keep(&mut self) {
        self.quorum.keep();
    }

    /// All members adopt another configuration, with these rules, at this place in the order.
    pub fn adopt(&mut self, rules: Rules, configuration: C) {
        self.reports.push_back(Report::Configured(configuration));
        self.quorum.adopt(rules);
        // Members that had other rules may have come to another verdict on the same view.
        self.announce_again();
        self.decide();
    }

    /// The same members, with the present verdict on their quorum.
    fn announce_again(&mut self) {
        if self.is_transitional {
            return;
        }
        let members = self.view.members.clone();
        self.announce(View {
            id: self.view.id + 1,
            quorate: self.quorum.is_quorate(),
            exclusive: self.quorum.is_exclusive(&members),
            sole: self.quorum.is_sole(&members),
            outnumbered: false,
            transitional_members: members.clone(),
            members,
            met: Vec::new(),
            version: self.view.version,
        });
    }

    /// See [`Votequorum::farewell`].
    pub fn farewell(&mut self) -> Option<Control> {
        self.quorum.farewell()
    }

    /// See [`Votequorum::up_to_date`].
    pub fn up_to_date(&mut self) {
        self.quorum.up_to_date();
    }

    /// See [`Votequorum::handle_timeout`].
    pub fn handle_timeout(&mut self, now: Instant) -> Option<Control> {
        self.quorum.handle_timeout(now)
    }

    /// Lets everything pass once the verdict on the last view is certain.
    fn decide(&mut self) {
        if self.holds && !self.is_transitional && !self.quorum.is_undecided() {
            self.holds = false;
            self.view.quorate = self.quorum.is_quorate();
            self.view.sole = self.quorum.is_sole(&self.view.members);
            for report in &mut self.reports {
                if let Report::View(view) = report
                    && view.id == self.view.id
                {
                    (view.quorate, view.sole) = (self.view.quorate, self.view.sole);
                }
            }
        }
    }

    fn announce(&mut self, view: View) {
        self.bytes = 0;
        self.view = view.clone();
        self.reports.push_back(Report::View(view));
    }
}

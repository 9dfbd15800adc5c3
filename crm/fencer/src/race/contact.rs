//! Lets the margin of a race pass only while the devices answer.
//!
//! Suppose that a switch fails, with the BMCs. The first node's agent keeps trying, and sends its command when the
//! switch is back. So the second node runs no agent that could send one too. It only reads the device, and counts the
//! margin from the first answer. That works with any agent.

use std::collections::BTreeMap;
use std::time::Duration;

use cib_model::WATCHDOG_AGENT;
use membership_base::{Instant, timers};

use crate::device::Device;
use crate::power::TIMEOUT_MS;
use crate::{Fencer, RunFor};

/// A device's answer may take this much longer than at its last check, without suggesting an outage.
const JITTER: Duration = Duration::from_secs(2);
/// A device that keeps coming and going must not postpone the fence for ever.
const OUTAGES_MAX: u32 = 4;

/// The time that the first node needs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lead {
    margin: Duration,
    /// From the beginning of the race until its last command.
    to_command: Duration,
    /// The same from the end of an outage, in which its operation may just have failed.
    to_repeated_command: Duration,
}

impl Lead {
    pub(super) fn new(margin: Duration, delays: Duration, grace_left: Duration) -> Lead {
        Lead {
            margin,
            to_command: grace_left + delays,
            to_repeated_command: timers::FENCE_PAUSE_MAX + delays,
        }
    }

    /// For a rival that may itself be waiting for such a lead.
    pub(super) fn doubled(self) -> Lead {
        Lead { margin: 2 * self.margin, to_repeated_command: 2 * self.to_repeated_command, ..self }
    }
}

/// Whether an agent may send a command to a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Gate {
    /// Not before the device has answered.
    Closed,
    OpensAt(Instant),
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Contact {
    #[default]
    Unknown,
    Silent {
        outages: u32,
    },
    /// The first node sends its command by `commanded_at`, unless there is another outage.
    Answering {
        outages: u32,
        commanded_at: Instant,
        opens_at: Instant,
    },
    /// The first node has had its chance.
    Settled {
        opens_at: Instant,
    },
}

impl Contact {
    fn gate(self) -> Gate {
        match self {
            Contact::Unknown | Contact::Silent { .. } => Gate::Closed,
            Contact::Answering { opens_at, .. } | Contact::Settled { opens_at } => {
                Gate::OpensAt(opens_at)
            }
        }
    }

    fn after_failure(self) -> Contact {
        match self {
            Contact::Unknown => Contact::Silent { outages: 1 },
            Contact::Answering { outages, .. } if outages < OUTAGES_MAX => {
                Contact::Silent { outages: outages + 1 }
            }
            _ => self,
        }
    }

    /// The device can be reached since `since`. That is later than `asked_at` if the agent has had to repeat its login.
    fn after_answer(self, asked_at: Instant, since: Instant, lead: Lead) -> Contact {
        let answering = |outages, opens_in| Contact::Answering {
            outages,
            commanded_at: since + lead.to_command.max(opens_in),
            opens_at: since + opens_in + lead.margin,
        };
        match self {
            Contact::Unknown => answering(0, Duration::ZERO),
            Contact::Silent { outages } => answering(outages, lead.to_repeated_command),
            Contact::Answering { commanded_at, opens_at, .. } => {
                let opens_at =
                    if since > asked_at { opens_at.max(since + lead.margin) } else { opens_at };
                if since > commanded_at { Contact::Settled { opens_at } } else { self }
            }
            Contact::Settled { .. } => self,
        }
    }
}

impl Fencer {
    /// The devices that the margin applies to, if `target` goes first.
    fn gated_devices(&self, target: &str) -> Vec<&Device> {
        if self.rivalries.get(target).is_none_or(|rivalry| rivalry.lead.is_none()) {
            return Vec::new();
        }
        let is_gated = |device: &&Device| {
            let can_be_asked = self.trust.reading_takes(&device.id, target).is_some()
                || self.agents.get(&device.agent).is_none_or(|agent| agent.has("monitor"));
            can_be_asked
                && !device.listens_for_dumps()
                && device.agent != WATCHDOG_AGENT
                && !device.banned.contains(&self.local)
        };
        self.config
            .levels_in_order(target, &self.agents)
            .into_iter()
            .flatten()
            .filter(is_gated)
            .collect()
    }

    /// By device. Any other may be used at once.
    pub(crate) fn gates(&self, target: &str) -> BTreeMap<String, Gate> {
        let mut gates = BTreeMap::new();
        for device in self.gated_devices(target) {
            let contact = self.rivalries[target].contacts.get(&device.id).copied();
            gates.insert(device.id.clone(), contact.unwrap_or_default().gate());
        }
        gates
    }

    /// Asks the devices whose power state is not being read, if their answers still matter.
    pub(crate) fn check_contacts(&mut self, now: Instant, target: &str) {
        let devices: Vec<Device> = self.gated_devices(target).into_iter().cloned().collect();
        for device in devices {
            let contact = self.rivalries[target].contacts.get(&device.id);
            if !matches!(contact, Some(Contact::Settled { .. }))
                && self.queries_of(&device.id).is_empty()
            {
                let timeout_ms = device.timeout_ms("monitor").unwrap_or(TIMEOUT_MS);
                self.probe(now, target, &device, None, timeout_ms);
            }
        }
    }

    /// Finds out whether a device answers, perhaps in place of an attempt. The device's own monitor needs `monitor`,
    /// so that action works even if the device was never verified.
    pub(crate) fn probe(
        &mut self,
        now: Instant,
        target: &str,
        device: &Device,
        attempt: Option<(crate::OperationId, u64)>,
        timeout_ms: u64,
    ) {
        let purpose = RunFor::Contact {
            target: target.to_owned(),
            device: device.id.clone(),
            asked_at: now,
            attempt,
            is_outdated: false,
        };
        if self.trust.reading_takes(&device.id, target).is_some() {
            self.start_run(purpose, device, "status", Some(target), timeout_ms);
        } else {
            self.start_run(purpose, device, "monitor", None, timeout_ms);
        }
    }

    /// Takes the end of any reading of the device.
    pub(crate) fn note_contact(
        &mut self,
        now: Instant,
        (target, device): (&str, &str),
        asked_at: Instant,
        has_answered: bool,
    ) {
        self.commands.note_query(target, device, has_answered);

        let Some(rivalry) = self.rivalries.get_mut(target) else { return };
        let Some(lead) = rivalry.lead else { return };
        let contact = rivalry.contacts.entry(device.to_owned()).or_default();
        if !has_answered {
            *contact = contact.after_failure();
            return;
        }

        let usual = self.trust.reading_takes(device, target).unwrap_or_default() + JITTER;
        let since = asked_at + now.since(asked_at).saturating_sub(usual);
        *contact = contact.after_answer(asked_at, since, lead);
    }
}

//! Connects [`crate::clocks`] to the machines that tell the time, the node attributes and the incident log.

use cib_model::clock_offset;
use crm_history::Fact;
use crm_history::incident::{Input, Kind};
use membership_base::Instant;

use super::Node;
use crate::clocks::Effect;
use crate::{Message, Observed};

/// Maximum number of inputs of the incident log that wait for the first comparison of the clocks.
const UNDATED_MAX: usize = 1024;

impl Node {
    /// The date that an event of the incident log would get, in milliseconds since the epoch.
    pub fn incident_time_ms(&self, now: Instant) -> u64 {
        self.clocks.log_ms(now)
    }

    pub(super) fn host_clock_changed(&mut self, now: Instant, origin_ms: u64) {
        // The fencer sets deadlines for programs on this host.
        self.fencer.handle(now, crm_fencer::Input::Clock(origin_ms));
        self.clocks.host_clock_changed(now, origin_ms);
        self.use_agreed_clock(now);
    }

    /// Call before the view is recorded in the incident log.
    pub(super) fn compare_clocks_in_view(&mut self, now: Instant) {
        self.clocks.note_trouble(now);
        self.clocks.view_changed(now, &self.view.members);
    }

    /// Passes an input to the incident log, dated by the log clock.
    pub(super) fn record_for_incidents(&mut self, at: Instant, input: Input) {
        if let Input::Shared(Kind::Operation(op)) | Input::Local(Kind::Operation(op)) = &input
            && op.failure.is_some()
        {
            self.clocks.note_trouble(at);
        }

        self.undated.push((at, input));
        if !self.clocks.is_joining() || self.undated.len() > UNDATED_MAX {
            self.date_waiting_inputs();
        }
    }

    fn date_waiting_inputs(&mut self) {
        for (at, input) in self.undated.drain(..) {
            let at_ms = self.clocks.log_ms(at);
            self.effects.push_back(crate::Effect::History { at_ms, fact: Fact::Incident(input) });
        }
    }

    fn use_agreed_clock(&mut self, now: Instant) {
        let origin_ms = self.clocks.agreed_origin_ms();
        if std::mem::replace(&mut self.setup.wall_ms, origin_ms) != origin_ms {
            self.controller.handle(now, crm_controller::Input::Clock(origin_ms));
        }
    }

    pub(super) fn clock_effect(&mut self, now: Instant, effect: Effect) {
        let log_step_ms = match effect {
            Effect::Broadcast(message) => return self.send(Message::Clock(message)),
            Effect::Adjusted { log_step_ms } => log_step_ms,
        };
        self.use_agreed_clock(now);

        if log_step_ms != 0 {
            let fact = Fact::Incident(Input::ClockStep { by_ms: log_step_ms });
            self.effects.push_back(crate::Effect::History { at_ms: self.clocks.log_ms(now), fact });
        }
        if !self.clocks.is_joining() {
            self.date_waiting_inputs();
        }

        let offset_s = self.clocks.offset_ms().map(|ms| ms.saturating_add(500).div_euclid(1000));
        let values = offset_s.map(|seconds| (clock_offset::ID.to_owned(), seconds.to_string()));
        let offset = Observed {
            prefix: clock_offset::PREFIX,
            private: false,
            values: values.into_iter().collect(),
        };
        if !self.observations.contains(&offset) {
            self.observed(vec![offset]);
        }
    }
}

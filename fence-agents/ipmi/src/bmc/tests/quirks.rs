//! The client against BMCs that are slow, or deviate from the specification as real ones do.

use std::collections::BTreeMap;

use super::*;

const MS: Duration = Duration::from_millis(1);

/// Modifies a response and returns its delay; `None` drops it.
type Meddle<'a> = &'a mut dyn FnMut(&Bmc, &mut Vec<u8>) -> Option<Duration>;

fn kind(datagram: &[u8]) -> u8 {
    datagram[5] & 0x3f
}

/// Where the payload of a datagram outside of a session begins.
const PAYLOAD: usize = 16;

impl Pair {
    /// Runs until the client emits an event. Like OpenBMC and pyghmi, the BMC picks a new random number for
    /// each RAKP message 1, and like pyghmi it only remembers the last Open Session.
    fn run_with(&mut self, meddle: Meddle<'_>) -> Event {
        let mut in_flight: BTreeMap<(Duration, usize), Vec<u8>> = BTreeMap::new();
        loop {
            while let Some(request) = self.client.poll_transmit() {
                self.sent += 1;
                self.forget_handshake(kind(&request));
                let answer =
                    self.bmc.handle_datagram(self.now, PEER.into(), &request, &mut self.power);
                let Some(mut answer) = answer else { continue };
                if let Some(delay) = meddle(&self.bmc, &mut answer) {
                    in_flight.insert((self.now + delay, self.sent), answer);
                }
            }
            if let Some(event) = self.client.poll_event() {
                return event;
            }
            let due = self.client.poll_timeout().expect("something is always pending");
            match in_flight.first_entry().filter(|first| first.key().0 < due) {
                Some(first) => {
                    self.now = first.key().0;
                    self.client.handle_datagram(self.now, &first.remove());
                }
                None => {
                    self.now = due;
                    self.client.handle_timeout(due);
                }
            }
        }
    }

    fn forget_handshake(&mut self, request: u8) {
        self.bmc.sessions.retain(|_, session| {
            let Phase::HalfOpen(half) = &mut session.phase else { return true };
            if request == payload::RAKP_1 {
                half.proposed = None;
            }
            request != payload::OPEN_REQUEST
        });
    }
}

fn pair(suites: &[CipherSuite]) -> Pair {
    Pair::new(config("ADMIN", "secret"), suites)
}

#[test]
fn login_works_whichever_responses_are_slow() {
    let kinds = [payload::OPEN_RESPONSE, payload::RAKP_2, payload::RAKP_4, payload::IPMI];
    for suites in [&BOTH[..1], &BOTH[1..], BOTH] {
        for slow in [&kinds[..], &kinds[..1], &kinds[1..2], &kinds[2..3], &kinds[3..]] {
            for delay in [150, 250, 600, 1000, 1300, 2000, 2400, 3000, 4500] {
                let event = pair(suites).run_with(&mut |_, answer| {
                    Some(if slow.contains(&kind(answer)) { MS * delay } else { MS })
                });
                assert!(matches!(event, Event::Ready(_)), "{suites:?} {slow:?} {delay}: {event:?}");
            }
        }
    }
}

#[test]
fn a_bmc_that_needs_a_second_gets_each_request_once() {
    let mut pair = pair(BOTH);
    let mut slow = |_: &Bmc, _: &mut Vec<u8>| Some(MS * 1000);
    assert_eq!(pair.run_with(&mut slow), Event::Ready(CipherSuite::Suite17));
    pair.client.command(pair.now, 0, 2, &[0]);
    assert_eq!(pair.run_with(&mut slow), Event::Answer { code: 0, data: vec![] });
    assert_eq!(pair.sent, 5);
}

#[test]
fn login_survives_the_loss_of_any_response() {
    for suite in BOTH {
        for lost in 1..=5 {
            let mut number = 0;
            let event = pair(&[*suite]).run_with(&mut |_, _| {
                number += 1;
                (number != lost).then_some(MS)
            });
            assert_eq!(event, Event::Ready(*suite), "{lost}");
        }
    }
}

/// Whether the handshake in progress uses suite 17.
fn uses_17(bmc: &Bmc) -> bool {
    let mut sessions = bmc.sessions.values();
    sessions.any(|session| matches!(&session.phase, Phase::HalfOpen(half) if half.suite == CipherSuite::Suite17))
}

#[test]
fn suite_3_is_used_however_suite_17_is_refused() {
    const ILLEGAL_PARAMETER: u8 = 0x12;
    for step in [payload::OPEN_RESPONSE, payload::RAKP_2] {
        for refusal in [
            Some(status::INVALID_ROLE),
            Some(status::UNAUTHORIZED_ROLE),
            Some(ILLEGAL_PARAMETER),
            None,
        ] {
            let event = pair(BOTH).run_with(&mut |bmc, answer| {
                if kind(answer) == step && uses_17(bmc) {
                    answer[PAYLOAD + 1] = refusal?;
                }
                Some(MS)
            });
            assert_eq!(event, Event::Ready(CipherSuite::Suite3), "{step:#x} {refusal:?}");
        }
    }
}

#[test]
fn a_bmc_that_loses_track_of_the_handshake_gets_three_attempts() {
    for (step, code) in
        [(payload::RAKP_2, status::INVALID_SESSION), (payload::RAKP_4, status::INVALID_CODE)]
    {
        for times in [2, 3] {
            let mut left = times;
            let event = pair(BOTH).run_with(&mut |_, answer| {
                if kind(answer) == step && left > 0 {
                    left -= 1;
                    answer[PAYLOAD + 1] = code;
                }
                Some(MS)
            });
            assert_eq!(event == Event::Ready(CipherSuite::Suite17), times == 2, "{event:?}");
        }
    }
}

#[test]
fn login_stuck_at_first_step_times_out() {
    let mut pair = pair(BOTH);
    let event =
        pair.run_with(&mut |_, answer| (kind(answer) == payload::OPEN_RESPONSE).then_some(MS));
    assert!(matches!(event, Event::Failed(Error::NoAnswer { .. })), "{event:?}");
    assert_eq!(pair.now, Timing::default().login_timeout + MS);
}

#[test]
fn padded_authentication_codes_are_accepted_and_truncated_ones_are_not() {
    for step in [payload::RAKP_2, payload::RAKP_4] {
        for (change, works) in [(1, true), (-1, false)] {
            let event = pair(BOTH).run_with(&mut |_, answer| {
                if kind(answer) == step {
                    let mut bytes = answer[PAYLOAD..].to_vec();
                    bytes.resize(bytes.len().saturating_add_signed(change), 0);
                    *answer = wire::plain(step, &bytes);
                }
                Some(MS)
            });
            assert_eq!(matches!(event, Event::Ready(_)), works, "{event:?}");
        }
    }
}

#[test]
fn ignores_duplicate_request_code_and_bad_checksum() {
    let mut pair = pair(BOTH);
    pair.login();
    pair.client.command(pair.now, 0, 2, &[0]);
    let Phase::Active(session) = &pair.bmc.sessions.values().next().unwrap().phase else {
        panic!("the client is logged in");
    };
    for (sequence, code, expected) in
        [(2, 0xcf, None), (3, 0, Some(Event::Answer { code: 0, data: vec![] }))]
    {
        let mut bytes = Message { net_fn: 1, number: 1, command: 2, data: vec![code] }.to_bytes();
        bytes[2] ^= 1;
        let datagram = wire::sealed(
            &session.keys,
            session.console_session,
            sequence,
            &bytes,
            &mut Counting(0),
        );
        pair.client.handle_datagram(pair.now, &datagram);
        assert_eq!(pair.client.poll_event(), expected);
    }
}

#[test]
fn busy_answers_are_retried_unless_the_command_could_run_twice() {
    use fence_agents_power::Command::{Cycle, Off};
    let is_busy = |code, command| Error::Completion { command: "", code }.is_busy(command);
    for code in [0xc0, 0xc3, 0xc4, 0xd2] {
        assert!(is_busy(code, None) && is_busy(code, Some(Off)), "{code:#x}");
    }
    assert!(is_busy(0xc0, Some(Cycle)) && !is_busy(0xc3, Some(Cycle)) && !is_busy(0xff, Some(Off)));
    assert!(Error::NoFreeSession.is_busy(None));
}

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
            Some(status::NO_RESOURCES),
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
                if kind(answer) == step && answer[PAYLOAD + 1] == status::OK && left > 0 {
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

#[test]
fn only_an_answer_to_the_power_command_can_mean_that_the_host_is_off() {
    use fence_agents_power::Refusal;
    let refusal = |command, code| Error::Completion { command, code }.refusal();
    assert_eq!(refusal("Chassis Control", 0xd5), Refusal::WrongState);
    assert_eq!(refusal("Chassis Control", 0xff), Refusal::Unspecified);
    for code in [0xc0, 0xc1, 0xd2, 0xd4] {
        assert_eq!(refusal("Chassis Control", code), Refusal::NotExecuted, "{code:#x}");
    }
    assert_eq!(refusal("Set Session Privilege Level", 0xd5), Refusal::NotExecuted);
}

#[test]
fn suite_3_is_used_if_the_code_under_suite_17_is_wrong() {
    for filler in [0, 0x5a] {
        let event = pair(BOTH).run_with(&mut |bmc, answer| {
            if kind(answer) == payload::RAKP_2 && uses_17(bmc) {
                answer[PAYLOAD + 40..].fill(filler);
            }
            Some(MS)
        });
        assert_eq!(event, Event::Ready(CipherSuite::Suite3));
    }
}

fn check(password: &str) -> Pair {
    Pair::new(ClientConfig { spares_logins: true, ..config("ADMIN", password) }, BOTH)
}

#[test]
fn a_check_with_a_wrong_password_costs_one_login() {
    let mut pair = check("wrong");
    assert!(matches!(pair.login(), Event::Failed(Error::WrongPassword { .. })));
    assert_eq!(pair.bmc.failed_logins, 1);
}

#[test]
fn a_check_uses_suite_3_if_suite_17_is_not_implemented() {
    for code in [&[0; 32][..], &[0x5a; 20]] {
        let event = check("secret").run_with(&mut |bmc, answer| {
            if kind(answer) == payload::RAKP_2 && uses_17(bmc) {
                let bytes = [&answer[PAYLOAD..PAYLOAD + 40], code].concat();
                *answer = wire::plain(payload::RAKP_2, &bytes);
            }
            Some(MS)
        });
        assert_eq!(event, Event::Ready(CipherSuite::Suite3));
    }
}

#[test]
fn a_suite_that_is_refused_for_lack_of_resources_does_not_hide_the_real_error() {
    let login = |user, password| {
        Pair::new(config(user, password), &[CipherSuite::Suite17]).run_with(&mut |_, answer| {
            if answer[PAYLOAD + 1] == status::NO_MATCHING_SUITE {
                answer[PAYLOAD + 1] = status::NO_RESOURCES;
            }
            Some(MS)
        })
    };
    assert!(matches!(login("ADMIN", "wrong"), Event::Failed(Error::WrongPassword { .. })));
    assert!(matches!(login("viewer", "look"), Event::Failed(Error::InsufficientPrivilege { .. })));
}

#[test]
fn a_full_bmc_has_no_free_session_whichever_suites_it_has() {
    for suites in [&BOTH[..1], &BOTH[1..], BOTH] {
        let mut pair = pair(suites);
        pair.bmc.set_session_limits(SessionLimits { count: 0, ..SessionLimits::DEFAULT });
        assert_eq!(pair.login(), Event::Failed(Error::NoFreeSession));
    }
}

#[test]
fn responses_with_tag_0_are_accepted() {
    for delay in [1, 2000] {
        let mut clear_tag = |_: &Bmc, answer: &mut Vec<u8>| {
            if ![payload::RAKP_2, payload::RAKP_4].contains(&kind(answer)) {
                return Some(MS);
            }
            answer[PAYLOAD] = 0;
            if answer[PAYLOAD + 1] != status::OK {
                answer[PAYLOAD + 4..].fill(0);
            }
            Some(MS * delay)
        };
        let event = pair(BOTH).run_with(&mut clear_tag);
        assert!(matches!(event, Event::Ready(_)), "{delay}: {event:?}");

        let event = Pair::new(config("nobody", "secret"), BOTH).run_with(&mut clear_tag);
        assert!(matches!(event, Event::Failed(Error::UnknownUser { .. })), "{delay}: {event:?}");
    }
}

#[test]
fn the_length_field_of_rakp_2_may_be_off_by_one() {
    for change in [1, -1] {
        let event = pair(BOTH).run_with(&mut |_, answer| {
            if kind(answer) == payload::RAKP_2 {
                answer[PAYLOAD - 2] = answer[PAYLOAD - 2].wrapping_add_signed(change);
            }
            Some(MS)
        });
        assert_eq!(event, Event::Ready(CipherSuite::Suite17));
    }
}

impl Pair {
    /// Passes the client's datagrams to the BMC, and returns the responses.
    fn transmit(&mut self) -> Vec<Vec<u8>> {
        let mut answers = Vec::new();
        while let Some(request) = self.client.poll_transmit() {
            let peer = PEER.into();
            answers.extend(self.bmc.handle_datagram(self.now, peer, &request, &mut self.power));
        }
        answers
    }

    fn receive(&mut self, answers: &[Vec<u8>]) {
        answers.iter().for_each(|answer| self.client.handle_datagram(self.now, answer));
    }
}

#[test]
fn closing_at_any_step_of_the_login_frees_the_session() {
    for steps in 0..=4 {
        let mut pair = pair(BOTH);
        let mut in_flight = pair.transmit();
        for _ in 0..steps {
            pair.receive(&in_flight);
            in_flight = pair.transmit();
        }
        assert_eq!(pair.bmc.session_count(), 1);

        pair.client.close();
        assert_eq!(pair.client.is_closing(), steps == 0);
        pair.receive(&in_flight);
        pair.transmit();
        assert_eq!((pair.bmc.session_count(), pair.client.is_closing()), (0, false), "{steps}");
    }
}

#[test]
fn a_timeout_frees_the_session() {
    for lost in [payload::RAKP_2, payload::RAKP_4, payload::IPMI] {
        let mut pair = pair(BOTH);
        let event = pair.run_with(&mut |_, answer| (kind(answer) != lost).then_some(MS));
        assert!(matches!(event, Event::Failed(Error::NoAnswer { .. })), "{event:?}");
        assert_eq!(pair.bmc.session_count(), 0, "{lost:#x}");
    }

    let mut pair = pair(BOTH);
    pair.login();
    pair.client.command(pair.now, 0, 1, &[]);
    assert!(matches!(pair.run_with(&mut |_, _| None), Event::Failed(Error::NoAnswer { .. })));
    assert_eq!(pair.bmc.session_count(), 0);
}

#[test]
fn an_attempt_that_took_the_last_session_does_not_block_the_next_one() {
    let mut pair = pair(BOTH);
    pair.bmc.set_session_limits(SessionLimits { count: 1, ..SessionLimits::DEFAULT });
    let mut late = pair.transmit();
    pair.now = pair.client.poll_timeout().unwrap();
    pair.client.handle_timeout(pair.now);
    late.extend(pair.transmit());

    pair.receive(&late);
    assert_eq!(pair.login(), Event::Ready(CipherSuite::Suite17));
}

//! The client side of a session, without socket or clock.
//!
//! ```text
//! Opening --response--> Rakp2 --proof--> Rakp4 --proof--> Privilege --granted--> Idle <--> Busy
//!    |  suite refused, or no response: from the start (see `attempts`)             |
//!    +--------------------------- any error, or timeout --------------------> Ended
//! ```
//!
//! Within the session, requests are retransmitted until there is a response or a timeout. They keep
//! their number but get a new sequence number each time (IPMI 2.0 §13.9.2), so that the BMC can
//! tell a retransmission from a replay.
//!
//! However an attempt or a session ends, the client releases what it occupies on the BMC.

mod attempts;
mod bridge;

use std::collections::VecDeque;
use std::time::Duration;

use crate::chassis::code;
use crate::crypto::{CipherSuite, Entropy, ReplayWindow, SessionKeys, same};
use crate::error::Error;
use crate::rakp::{
    Exchange, OpenRequest, OpenResponse, PASSWORD_BYTES_MAX, Privilege, Rakp1, Rakp2, Rakp34,
    USER_BYTES_MAX, status,
};
use crate::secret::Secret;
use crate::wire::{self, Message, Packet, Sealed, payload};
use attempts::{Attempts, Request, Step};

/// The completion code for a retransmission of a request that the BMC is still working on.
const DUPLICATE_REQUEST: u8 = 0xcf;

/// Timeouts and retransmission.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// Time until the first retransmission of a command; it doubles for each further one. A BMC that was slow
    /// during the login gets more time.
    pub retry_first: Duration,
    /// The maximum time between retransmissions.
    pub retry_max: Duration,
    /// Timeout for each login step.
    pub login_timeout: Duration,
    /// Timeout for a command.
    pub command_timeout: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            retry_first: Duration::from_millis(500),
            retry_max: Duration::from_secs(1),
            login_timeout: Duration::from_secs(5),
            command_timeout: Duration::from_secs(3),
        }
    }
}

/// The configuration of a session.
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// User name, at most 16 bytes.
    pub user: String,
    /// Password, at most 20 bytes.
    pub password: Secret,
    /// The BMC's own key (Kg); empty if it has none.
    pub bmc_key: Secret,
    /// Cipher suites in order of preference. The next one is tried if the BMC refuses or ignores
    /// one. A refusal is not signed, so an attacker on the network can force the last one:
    /// configure only one suite to prevent that.
    pub suites: Vec<CipherSuite>,
    /// The requested privilege level.
    pub privilege: Privilege,
    /// Timeouts and retransmission.
    pub timing: Timing,
    /// Whether a password that fails under one suite is not tried under the next. A BMC may count each attempt
    /// towards locking the account.
    pub spares_logins: bool,
}

/// The privilege level at which a login is complete.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Level {
    /// Every session begins at the level "user" (IPMI 2.0 §22.18), which may read the power state.
    Initial,
    /// That of the configuration, which takes another round trip.
    Requested,
}

/// An event for the session's driver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// Logged in; commands may be sent.
    Ready(CipherSuite),
    /// The response to the pending command.
    Answer {
        /// IPMI completion code; 0 is success.
        code: u8,
        /// Data after the completion code.
        data: Vec<u8>,
    },
    /// The session is over.
    Failed(Error),
}

/// An established session.
struct Session {
    suite: CipherSuite,
    keys: SessionKeys,
    bmc_session: u32,
    sequence: u32,
    window: ReplayWindow,
    next_number: u8,
}

/// Handshake state needed for RAKP messages 3 and 4.
struct Handshake {
    suite: CipherSuite,
    bmc_session: u32,
    console_random: [u8; 16],
    /// The BMC has answered Open Session twice, with different ids, and may only remember the second.
    is_ambiguous: bool,
}

enum State {
    Opening,
    Rakp2(Handshake),
    Rakp4 {
        session: Box<Session>,
        expected: Vec<u8>,
    },
    Privilege {
        session: Box<Session>,
        request: Message,
    },
    Idle(Box<Session>),
    Busy {
        session: Box<Session>,
        request: Message,
    },
    /// Closed while the response to Open Session was outstanding.
    Closing,
    Ended,
}

/// The retransmission of the pending request.
struct Pending {
    /// The datagram to resend during login. Within a session it is rebuilt each time.
    datagram: Vec<u8>,
    during: &'static str,
    began: Duration,
    sent: Duration,
    interval: Duration,
}

/// One session with one BMC.
pub struct Client {
    config: ClientConfig,
    entropy: Box<dyn Entropy + Send>,
    console_session: u32,
    attempts: Attempts,
    first_level: Level,
    state: State,
    pending: Option<Pending>,
    tag: u8,
    /// The BMC's ids of sessions that it opened for earlier attempts. They are not released during a handshake,
    /// because some BMCs keep only one handshake for each client.
    abandoned: Vec<u32>,
    /// See [`Client::bridge_to`].
    target: Option<u8>,
    outbox: VecDeque<Vec<u8>>,
    events: VecDeque<Event>,
}

impl Client {
    /// Starts the login.
    ///
    /// # Errors
    /// If IPMI 2.0 does not support the configuration.
    pub fn new(
        config: ClientConfig,
        entropy: Box<dyn Entropy + Send>,
        now: Duration,
    ) -> Result<Self, Error> {
        if config.user.len() > USER_BYTES_MAX {
            let reason = format!("the user name is longer than {USER_BYTES_MAX} bytes");
            return Err(Error::Unusable(reason));
        }
        if config.password.bytes().len() > PASSWORD_BYTES_MAX {
            let reason = format!("the password is longer than {PASSWORD_BYTES_MAX} bytes");
            return Err(Error::Unusable(reason));
        }
        if config.suites.is_empty() {
            return Err(Error::Unusable("no cipher suite is specified".into()));
        }
        let mut client = Self {
            attempts: Attempts::new(now, config.timing.login_timeout, &config.suites),
            config,
            entropy,
            console_session: 0,
            first_level: Level::Requested,
            state: State::Ended,
            pending: None,
            tag: 0,
            abandoned: Vec::new(),
            target: None,
            outbox: VecDeque::new(),
            events: VecDeque::new(),
        };
        client.open(now);
        Ok(client)
    }

    pub fn poll_transmit(&mut self) -> Option<Vec<u8>> {
        self.outbox.pop_front()
    }

    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// When to call [`Client::handle_timeout`].
    pub fn poll_timeout(&self) -> Option<Duration> {
        self.pending.as_ref().map(|pending| self.retry_at(pending).min(self.deadline(pending)))
    }

    /// Whether a command may be sent.
    pub fn is_idle(&self) -> bool {
        matches!(self.state, State::Idle(_))
    }

    /// Call it before the first response is handled.
    pub(crate) fn log_in_at(&mut self, level: Level) {
        self.first_level = level;
    }

    /// Makes the BMC forward all commands to the controller with this IPMB address. Call it before the first one.
    pub(crate) fn bridge_to(&mut self, target: Option<u8>) {
        self.target = target;
    }

    /// Sends a command.
    ///
    /// # Panics
    /// Unless [`Client::is_idle`].
    pub fn command(&mut self, now: Duration, net_fn: u8, command: u8, data: &[u8]) {
        let State::Idle(mut session) = std::mem::replace(&mut self.state, State::Ended) else {
            panic!("a command was sent while the session was not idle");
        };
        let mut request = session.request(net_fn, command, data);
        if let Some(target) = self.target {
            request = bridge::wrap(&request, target);
        }
        self.state = State::Busy { session, request };
        self.begin(now, Vec::new(), "waiting for the response to a command");
    }

    /// Closes the session or aborts the login, without waiting for a response. See [`Client::is_closing`].
    pub fn close(&mut self) {
        let is_opening = matches!(self.state, State::Opening);
        self.release();
        if is_opening {
            self.state = State::Closing;
        }
    }

    /// Whether the BMC may have opened a session that can only be released once its response arrives.
    pub fn is_closing(&self) -> bool {
        matches!(self.state, State::Closing)
    }

    /// Ends the current attempt or session, and releases all sessions that are known.
    fn release(&mut self) {
        self.pending = None;
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Opening | State::Closing | State::Ended => {}
            State::Rakp2(handshake) => self.abort_login(handshake.bmc_session),
            // The session is active or half-open, depending on whether RAKP message 3 has arrived.
            State::Rakp4 { mut session, .. } => {
                self.close_session(&mut session);
                self.abort_login(session.bmc_session);
            }
            State::Privilege { mut session, .. }
            | State::Idle(mut session)
            | State::Busy { mut session, .. } => self.close_session(&mut session),
        }

        for bmc_session in std::mem::take(&mut self.abandoned) {
            // Not every BMC copes with RAKP message 3 before message 1.
            let message = self.rakp1(bmc_session);
            self.outbox.push_back(wire::plain(payload::RAKP_1, &message.to_bytes()));
            self.abort_login(bmc_session);
        }
    }

    fn close_session(&mut self, session: &mut Session) {
        let data = session.bmc_session.to_le_bytes();
        let request = session.request(code::NET_FN_APP, code::CLOSE_SESSION, &data);
        self.outbox.push_back(session.seal(&request, self.entropy.as_mut()));
    }

    /// Frees a half-open session: Close Session needs keys, so RAKP message 3 reports an error (IPMI 2.0 §13.22).
    fn abort_login(&mut self, bmc_session: u32) {
        let message = Rakp34 {
            tag: self.next_tag(),
            status: status::INVALID_CODE,
            session: bmc_session,
            code: Vec::new(),
        };
        self.outbox.push_back(wire::plain(payload::RAKP_3, &message.to_bytes()));
    }

    /// Handles a datagram from the BMC's address; ignores it if it does not belong to the session.
    pub fn handle_datagram(&mut self, now: Duration, datagram: &[u8]) {
        match wire::parse(datagram) {
            Some(Packet::Plain { kind, payload }) => self.handle_plain(now, kind, payload),
            Some(Packet::Sealed(sealed)) => self.handle_sealed(now, &sealed),
            _ => {}
        }
    }

    /// Retransmits the pending request, starts the login over, or gives up.
    pub fn handle_timeout(&mut self, now: Duration) {
        let Some(pending) = &self.pending else { return };
        if now >= self.deadline(pending) {
            let is_login = !matches!(self.state, State::Busy { .. });
            let since = if is_login { self.attempts.progressed() } else { pending.began };
            return self.fail(Error::NoAnswer { during: pending.during, waited: now - since });
        }
        if now < self.retry_at(pending) {
            return;
        }
        let starts_over = match self.state {
            State::Opening | State::Rakp2(_) => true,
            // RAKP message 3 is idempotent, and an abandoned session would stay open if its response was lost.
            State::Rakp4 { .. } => pending.sent > pending.began,
            _ => false,
        };
        if starts_over {
            self.attempts.unanswered();
            return self.open(now);
        }
        if let Some(pending) = &mut self.pending {
            pending.interval = (pending.interval * 2).min(self.config.timing.retry_max);
            pending.sent = now;
        }
        self.transmit();
    }

    fn deadline(&self, pending: &Pending) -> Duration {
        match self.state {
            State::Busy { .. } => pending.began + self.config.timing.command_timeout,
            _ => self.attempts.deadline(),
        }
    }

    fn retry_at(&self, pending: &Pending) -> Duration {
        pending.sent
            + match self.state {
                State::Privilege { .. } | State::Busy { .. } => {
                    pending.interval.max(self.attempts.latency * 2)
                }
                _ => self.attempts.wait,
            }
    }

    fn begin(&mut self, now: Duration, datagram: Vec<u8>, during: &'static str) {
        let interval = self.config.timing.retry_first;
        self.pending = Some(Pending { datagram, during, began: now, sent: now, interval });
        self.transmit();
    }

    fn transmit(&mut self) {
        let Some(pending) = &self.pending else { return };
        let datagram = match &mut self.state {
            State::Privilege { session, request } | State::Busy { session, request } => {
                session.seal(request, self.entropy.as_mut())
            }
            _ => pending.datagram.clone(),
        };
        self.outbox.push_back(datagram);
    }

    fn fail(&mut self, error: Error) {
        self.release();
        self.events.push_back(Event::Failed(error));
    }

    /// The tag is never 0, which some BMCs send in place of the request's tag.
    fn next_tag(&mut self) -> u8 {
        self.tag = self.tag.checked_add(1).unwrap_or(1);
        self.tag
    }

    /// Whether a login message responds to the latest request. A refusal may lack the session id.
    fn is_current(&self, tag: u8, console_session: u32, code: u8) -> bool {
        let is_own_session = console_session == self.console_session;
        match (code, tag) {
            (status::OK, _) => is_own_session && (tag == self.tag || tag == 0),
            (_, 0) => is_own_session || console_session == 0,
            _ => tag == self.tag,
        }
    }

    /// Sends a request of the handshake.
    fn begin_step(&mut self, now: Duration, step: Step, datagram: Vec<u8>, during: &'static str) {
        let request = Request { step, tag: self.tag, console_session: self.console_session };
        self.attempts.sent(now, request);
        self.begin(now, datagram, during);
    }

    /// Begins an attempt to log in.
    fn open(&mut self, now: Duration) {
        self.release();

        let mut number = [0; 4];
        self.entropy.fill(&mut number);
        // Zero means "no session".
        self.console_session = u32::from_le_bytes(number).max(1);
        let request = OpenRequest {
            tag: self.next_tag(),
            privilege: self.config.privilege as u8,
            console_session: self.console_session,
            algorithms: self.attempts.suite().algorithms(),
        };
        self.state = State::Opening;
        let datagram = wire::plain(payload::OPEN_REQUEST, &request.to_bytes());
        self.begin_step(now, Step::Open, datagram, "opening a session");
    }

    fn handle_plain(&mut self, now: Duration, kind: u8, bytes: &[u8]) {
        match kind {
            payload::OPEN_RESPONSE => {
                if let Some(response) = OpenResponse::parse(bytes) {
                    self.handle_open_response(now, &response);
                }
            }
            payload::RAKP_2 => {
                if let Some(message) = Rakp2::parse(bytes) {
                    self.handle_rakp2(now, &message);
                }
            }
            payload::RAKP_4 => {
                if let Some(message) = Rakp34::parse(bytes) {
                    self.handle_rakp4(now, &message);
                }
            }
            _ => {}
        }
    }

    fn handle_open_response(&mut self, now: Duration, response: &OpenResponse) {
        let OpenResponse { tag, console_session, .. } = *response;
        let was_requested =
            self.attempts.record_response(now, Request { step: Step::Open, tag, console_session });
        let is_current = self.is_current(tag, console_session, response.status);
        let opened = response.chosen.map(|(id, _)| id).filter(|id| *id != 0);

        if !is_current || !matches!(self.state, State::Opening) {
            if let State::Rakp2(handshake) = &mut self.state
                && console_session == self.console_session
            {
                handshake.is_ambiguous |= opened.is_some_and(|id| id != handshake.bmc_session);
            }
            // At most one for each request, which bounds the list.
            if was_requested {
                self.abandoned.extend(opened);
            }
            if is_current && self.is_closing() {
                self.release();
            }
            return;
        }

        let suite = self.attempts.suite();
        let Some((bmc_session, algorithms)) = response.chosen else {
            return self.handle_refusal(now, Step::Open, response.status);
        };
        if algorithms != suite.algorithms() || bmc_session == 0 {
            // The BMC chose a suite that was not offered.
            self.abandoned.extend(opened);
            return self.handle_refusal(now, Step::Open, status::NO_MATCHING_SUITE);
        }

        // Some BMCs give each attempt the same id.
        self.abandoned.retain(|id| *id != bmc_session);
        let message = self.rakp1(bmc_session);
        let console_random = message.console_random;
        self.state =
            State::Rakp2(Handshake { suite, bmc_session, console_random, is_ambiguous: false });
        let datagram = wire::plain(payload::RAKP_1, &message.to_bytes());
        self.begin_step(now, Step::Rakp1, datagram, "logging in (RAKP message 1)");
    }

    fn rakp1(&mut self, bmc_session: u32) -> Rakp1 {
        let mut console_random = [0; 16];
        self.entropy.fill(&mut console_random);
        Rakp1 {
            tag: self.next_tag(),
            bmc_session,
            console_random,
            role: self.role(),
            user: self.config.user.as_bytes().to_vec(),
        }
    }

    /// Handles a rejected handshake step. Any status unrelated to the user may be caused by the suite: each
    /// suite has its own privilege limit, and some BMCs return "invalid role" or "no resources" for unsupported ones.
    fn handle_refusal(&mut self, now: Duration, step: Step, code: u8) {
        let user = self.config.user.clone();
        let (starts_over, error) = match code {
            // An earlier attempt may have taken the last session.
            status::NO_RESOURCES | status::NO_RESOURCES_AT_ROLE if !self.abandoned.is_empty() => {
                (self.attempts.out_of_step(now), Error::NoFreeSession)
            }
            status::UNAUTHORIZED_NAME | status::INVALID_NAME_LENGTH => {
                (false, Error::UnknownUser { user })
            }
            // After RAKP message 2 the password is known to be right.
            status::INVALID_CODE if step == Step::Rakp3 => {
                (self.attempts.out_of_step(now), Error::WrongPassword { user })
            }
            status::INVALID_SESSION | status::INACTIVE_SESSION => {
                let error = Error::Refused { during: step.name(), status: code };
                (self.attempts.out_of_step(now), error)
            }
            _ => (self.attempts.refused(now, step, code), self.all_refused()),
        };
        if starts_over { self.open(now) } else { self.fail(error) }
    }

    /// The login error once no suite is left.
    fn all_refused(&self) -> Error {
        let (step, codes) = self.attempts.furthest_refusals();
        let has_any = |wanted: &[u8]| codes.iter().any(|code| wanted.contains(code));

        if has_any(&[status::INVALID_CODE]) {
            return Error::WrongPassword { user: self.config.user.clone() };
        }
        if has_any(&[status::NO_RESOURCES, status::NO_RESOURCES_AT_ROLE]) {
            return Error::NoFreeSession;
        }
        if has_any(&[status::INVALID_ROLE, status::UNAUTHORIZED_ROLE]) {
            return Error::privilege(&self.config.user, self.config.privilege);
        }
        match codes.last().copied().unwrap_or(status::NO_MATCHING_SUITE) {
            status::INVALID_AUTHENTICATION
            | status::INVALID_INTEGRITY
            | status::INVALID_CONFIDENTIALITY
            | status::NO_MATCHING_SUITE => {
                let numbers = self.config.suites.iter().map(|suite| suite.number().to_string());
                Error::NoCipherSuite { tried: numbers.collect::<Vec<_>>().join(", ") }
            }
            status => Error::Refused { during: step.name(), status },
        }
    }

    /// The requested level, with the bit that makes the BMC look the user up by name only.
    fn role(&self) -> u8 {
        0x10 | self.config.privilege as u8
    }

    fn handle_rakp2(&mut self, now: Duration, message: &Rakp2) {
        let Rakp2 { tag, console_session, .. } = *message;
        self.attempts.record_response(now, Request { step: Step::Rakp1, tag, console_session });
        let State::Rakp2(handshake) = &self.state else { return };
        if !self.is_current(tag, console_session, message.status) {
            return;
        }
        let Some((bmc_random, bmc_guid, code)) = &message.proof else {
            // The BMC has discarded the session.
            self.state = State::Ended;
            return self.handle_refusal(now, Step::Rakp1, message.status);
        };

        let exchange = Exchange {
            suite: handshake.suite,
            password: &self.config.password,
            bmc_key: &self.config.bmc_key,
            console_session: self.console_session,
            bmc_session: handshake.bmc_session,
            console_random: handshake.console_random,
            bmc_random: *bmc_random,
            bmc_guid: *bmc_guid,
            role: self.role(),
            user: self.config.user.as_bytes(),
        };
        let expected_code = exchange.code2();
        if !begins_with(code, &expected_code) {
            if handshake.is_ambiguous && self.attempts.out_of_step(now) {
                return self.open(now);
            }
            return self.handle_wrong_code(now, code, expected_code.len());
        }

        let bmc_session = handshake.bmc_session;
        let proof = exchange.code3().to_vec();
        let expected = exchange.code4();
        let session = Box::new(Session {
            suite: handshake.suite,
            keys: exchange.session_keys(),
            bmc_session,
            sequence: 0,
            window: ReplayWindow::default(),
            next_number: 0,
        });
        self.state = State::Rakp4 { session, expected };

        let tag = self.next_tag();
        let reply = Rakp34 { tag, status: status::OK, session: bmc_session, code: proof };
        let datagram = wire::plain(payload::RAKP_3, &reply.to_bytes());
        self.begin_step(now, Step::Rakp3, datagram, "logging in (RAKP message 3)");
    }

    /// Some BMCs accept a suite that they do not implement. They then send zeros, or the shorter code of another
    /// suite, which says nothing about the password.
    fn handle_wrong_code(&mut self, now: Duration, code: &[u8], expected_length: usize) {
        if code.iter().all(|byte| *byte == 0) {
            return self.handle_refusal(now, Step::Open, status::NO_MATCHING_SUITE);
        }
        if self.config.spares_logins && code.len() >= expected_length {
            return self.fail(Error::WrongPassword { user: self.config.user.clone() });
        }
        self.handle_refusal(now, Step::Rakp1, status::INVALID_CODE);
    }

    fn handle_rakp4(&mut self, now: Duration, message: &Rakp34) {
        let Rakp34 { tag, session: console_session, .. } = *message;
        self.attempts.record_response(now, Request { step: Step::Rakp3, tag, console_session });
        let State::Rakp4 { expected, .. } = &self.state else { return };
        if !self.is_current(tag, console_session, message.status) {
            return;
        }
        if message.status != status::OK {
            return self.handle_refusal(now, Step::Rakp3, message.status);
        }
        if !begins_with(&message.code, expected) {
            // The password was right in message 2, so the BMC key is wrong.
            return self.fail(Error::WrongPassword { user: self.config.user.clone() });
        }

        let State::Rakp4 { session, .. } = std::mem::replace(&mut self.state, State::Ended) else {
            unreachable!("checked above");
        };
        let suite = session.suite;
        self.state = State::Idle(session);
        self.pending = None;

        match self.first_level {
            Level::Initial => self.events.push_back(Event::Ready(suite)),
            Level::Requested => self.raise_privilege(now),
        }
    }

    /// Asks for the configured privilege level, which [`Event::Ready`] confirms.
    ///
    /// # Panics
    /// Unless [`Client::is_idle`].
    pub(crate) fn raise_privilege(&mut self, now: Duration) {
        let State::Idle(mut session) = std::mem::replace(&mut self.state, State::Ended) else {
            panic!("the privilege level was set while the session was not idle");
        };
        let level = [self.config.privilege as u8];
        let request = session.request(code::NET_FN_APP, code::SET_SESSION_PRIVILEGE, &level);
        self.state = State::Privilege { session, request };
        self.attempts.reached(now, Step::Privilege);
        self.begin(now, Vec::new(), "setting the privilege level");
    }

    fn handle_sealed(&mut self, _now: Duration, sealed: &Sealed<'_>) {
        let console_session = self.console_session;
        let is_bridged = self.target.is_some() && matches!(self.state, State::Busy { .. });
        let (State::Privilege { session, request } | State::Busy { session, request }) =
            &mut self.state
        else {
            return;
        };
        if sealed.session != console_session {
            return;
        }
        let Some(bytes) = sealed.open(&session.keys) else { return };
        if !session.window.accept(sealed.sequence) {
            return;
        }
        let Some(received) = Message::parse_signed(&bytes) else { return };
        let answer = match is_bridged {
            true => bridge::unwrap(request, received),
            false => Ok(Some(received).filter(|received| received.answers(request))),
        };
        let answer = match answer {
            Ok(Some(answer)) => answer,
            Ok(None) => return,
            Err(code) => {
                return self
                    .fail(Error::Completion { command: "to forward the request to target", code });
            }
        };

        let Some((code, data)) = answer.data.split_first() else { return };
        if *code == DUPLICATE_REQUEST {
            return;
        }
        self.pending = None;
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Privilege { session, .. } => self.handle_privilege(session, *code, data),
            State::Busy { session, .. } => {
                self.state = State::Idle(session);
                self.events.push_back(Event::Answer { code: *code, data: data.to_vec() });
            }
            _ => unreachable!("checked above"),
        }
    }

    /// Completion codes 80h and 81h mean that the level is unavailable or above the user's limit
    /// (IPMI 2.0 §22.18).
    fn handle_privilege(&mut self, session: Box<Session>, code: u8, data: &[u8]) {
        let granted = data.first().is_some_and(|level| level & 0x0f >= self.config.privilege as u8);
        match code {
            0 if granted => {
                self.events.push_back(Event::Ready(session.suite));
                self.state = State::Idle(session);
            }
            0 | 0x80 | 0x81 | 0xd4 => {
                self.state = State::Idle(session);
                self.fail(Error::privilege(&self.config.user, self.config.privilege));
            }
            code => {
                self.state = State::Idle(session);
                self.fail(Error::Completion { command: "Set Session Privilege Level", code });
            }
        }
    }
}

/// Whether an authentication code is the expected one. Some BMCs pad it.
fn begins_with(code: &[u8], expected: &[u8]) -> bool {
    code.get(..expected.len()).is_some_and(|code| same(expected, code))
}

impl Session {
    fn request(&mut self, net_fn: u8, command: u8, data: &[u8]) -> Message {
        let number = self.next_number;
        self.next_number = (number + 1) % 64;
        Message { net_fn, number, command, data: data.to_vec() }
    }

    fn seal(&mut self, request: &Message, entropy: &mut dyn Entropy) -> Vec<u8> {
        self.sequence = self.sequence.checked_add(1).unwrap_or(1);
        let bytes = request.to_bytes();
        wire::sealed(&self.keys, self.bmc_session, self.sequence, &bytes, entropy)
    }
}

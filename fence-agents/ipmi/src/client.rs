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

mod attempts;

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
use attempts::{Attempts, Step};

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
    Rakp4 { session: Box<Session>, expected: Vec<u8> },
    Privilege { session: Box<Session>, request: Message },
    Idle(Box<Session>),
    Busy { session: Box<Session>, request: Message },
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
    state: State,
    pending: Option<Pending>,
    tag: u8,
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
            state: State::Ended,
            pending: None,
            tag: 0,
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

    /// Sends a command.
    ///
    /// # Panics
    /// Unless [`Client::is_idle`].
    pub fn command(&mut self, now: Duration, net_fn: u8, command: u8, data: &[u8]) {
        let State::Idle(mut session) = std::mem::replace(&mut self.state, State::Ended) else {
            panic!("a command was sent while the session was not idle");
        };
        let request = session.request(net_fn, command, data);
        self.state = State::Busy { session, request };
        self.begin(now, Vec::new(), "waiting for the response to a command");
    }

    /// Closes the session, without waiting for the response.
    pub fn close(&mut self) {
        if let State::Idle(session) | State::Busy { session, .. } = &mut self.state {
            let data = session.bmc_session.to_le_bytes();
            let request = session.request(code::NET_FN_APP, code::CLOSE_SESSION, &data);
            let datagram = session.seal(&request, self.entropy.as_mut());
            self.outbox.push_back(datagram);
        }
        self.state = State::Ended;
        self.pending = None;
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
        self.state = State::Ended;
        self.pending = None;
        self.events.push_back(Event::Failed(error));
    }

    fn next_tag(&mut self) -> u8 {
        self.tag = self.tag.wrapping_add(1);
        self.tag
    }

    /// Begins an attempt to log in.
    fn open(&mut self, now: Duration) {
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
        self.attempts.sent(now, Step::Open, Some(self.tag));
        let datagram = wire::plain(payload::OPEN_REQUEST, &request.to_bytes());
        self.begin(now, datagram, "opening a session");
    }

    fn handle_plain(&mut self, now: Duration, kind: u8, bytes: &[u8]) {
        if let (payload::OPEN_RESPONSE | payload::RAKP_2 | payload::RAKP_4, Some(tag)) =
            (kind, bytes.first())
        {
            self.attempts.record_response(now, *tag);
        }
        match (&mut self.state, kind) {
            (State::Opening, payload::OPEN_RESPONSE) => {
                if let Some(response) = OpenResponse::parse(bytes) {
                    self.handle_open_response(now, &response);
                }
            }
            (State::Rakp2(handshake), payload::OPEN_RESPONSE) => {
                let own = OpenResponse::parse(bytes)
                    .filter(|r| r.console_session == self.console_session);
                let chosen = own.and_then(|response| response.chosen);
                handshake.is_ambiguous |= chosen.is_some_and(|(id, _)| id != handshake.bmc_session);
            }
            (State::Rakp2(_), payload::RAKP_2) => {
                if let Some(message) = Rakp2::parse(bytes) {
                    self.handle_rakp2(now, &message);
                }
            }
            (State::Rakp4 { .. }, payload::RAKP_4) => {
                if let Some(message) = Rakp34::parse(bytes) {
                    self.handle_rakp4(now, &message);
                }
            }
            _ => {}
        }
    }

    fn handle_open_response(&mut self, now: Duration, response: &OpenResponse) {
        if response.tag != self.tag {
            return;
        }
        let suite = self.attempts.suite();
        let Some((bmc_session, algorithms)) = response.chosen else {
            return self.handle_refusal(now, "to open a session", response.status);
        };
        if response.console_session != self.console_session {
            return;
        }
        if algorithms != suite.algorithms() || bmc_session == 0 {
            // The BMC chose a suite that was not offered.
            return self.handle_refusal(now, "to open a session", status::NO_MATCHING_SUITE);
        }
        let mut console_random = [0; 16];
        self.entropy.fill(&mut console_random);
        let message = Rakp1 {
            tag: self.next_tag(),
            bmc_session,
            console_random,
            role: self.role(),
            user: self.config.user.as_bytes().to_vec(),
        };
        self.state =
            State::Rakp2(Handshake { suite, bmc_session, console_random, is_ambiguous: false });
        self.attempts.sent(now, Step::Rakp1, Some(self.tag));
        let datagram = wire::plain(payload::RAKP_1, &message.to_bytes());
        self.begin(now, datagram, "logging in (RAKP message 1)");
    }

    /// Handles a rejected handshake step. Any status unrelated to the user may be caused by the suite: each
    /// suite has its own privilege limit, and some BMCs return "invalid role" for unsupported ones.
    fn handle_refusal(&mut self, now: Duration, during: &'static str, code: u8) {
        let user = self.config.user.clone();
        let (starts_over, error) = match code {
            status::NO_RESOURCES | status::NO_RESOURCES_AT_ROLE => (false, Error::NoFreeSession),
            status::UNAUTHORIZED_NAME | status::INVALID_NAME_LENGTH => {
                (false, Error::UnknownUser { user })
            }
            // After RAKP message 2 the password is known to be right.
            status::INVALID_CODE => {
                let is_proven = matches!(self.state, State::Rakp4 { .. });
                (is_proven && self.attempts.out_of_step(now), Error::WrongPassword { user })
            }
            status::INVALID_SESSION | status::INACTIVE_SESSION => {
                (self.attempts.out_of_step(now), Error::Refused { during, status: code })
            }
            _ => (self.attempts.refused(now, code), self.all_refused(during, code)),
        };
        if starts_over { self.open(now) } else { self.fail(error) }
    }

    /// The login error once no suite is left.
    fn all_refused(&self, during: &'static str, last: u8) -> Error {
        let is_about_role =
            |code: &u8| matches!(*code, status::INVALID_ROLE | status::UNAUTHORIZED_ROLE);
        match last {
            _ if self.attempts.refusals.iter().any(is_about_role) => {
                Error::privilege(&self.config.user, self.config.privilege)
            }
            status::INVALID_AUTHENTICATION
            | status::INVALID_INTEGRITY
            | status::INVALID_CONFIDENTIALITY
            | status::NO_MATCHING_SUITE => {
                let numbers = self.config.suites.iter().map(|suite| suite.number().to_string());
                Error::NoCipherSuite { tried: numbers.collect::<Vec<_>>().join(", ") }
            }
            status => Error::Refused { during, status },
        }
    }

    /// The requested level, with the bit that makes the BMC look the user up by name only.
    fn role(&self) -> u8 {
        0x10 | self.config.privilege as u8
    }

    fn handle_rakp2(&mut self, now: Duration, message: &Rakp2) {
        if message.tag != self.tag {
            return;
        }
        let Some((bmc_random, bmc_guid, code)) = &message.proof else {
            return self.handle_refusal(now, "RAKP message 1", message.status);
        };
        if message.console_session != self.console_session {
            return;
        }
        let State::Rakp2(handshake) = &self.state else { return };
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
        let (bmc_session, is_ambiguous) = (handshake.bmc_session, handshake.is_ambiguous);
        let proven = begins_with(code, &exchange.code2());
        let reply = Rakp34 {
            tag: self.tag.wrapping_add(1),
            status: if proven { status::OK } else { status::INVALID_CODE },
            session: bmc_session,
            code: if proven { exchange.code3().to_vec() } else { Vec::new() },
        };
        let session = Box::new(Session {
            suite: handshake.suite,
            keys: exchange.session_keys(),
            bmc_session,
            sequence: 0,
            window: ReplayWindow::default(),
            next_number: 0,
        });
        let expected = exchange.code4();
        let datagram = wire::plain(payload::RAKP_3, &reply.to_bytes());
        if !proven {
            // Frees the BMC's half-open session.
            self.outbox.push_back(datagram);
            if is_ambiguous && self.attempts.out_of_step(now) {
                return self.open(now);
            }
            return self.fail(Error::WrongPassword { user: self.config.user.clone() });
        }
        self.tag = reply.tag;
        self.state = State::Rakp4 { session, expected };
        self.attempts.sent(now, Step::Rakp3, Some(self.tag));
        self.begin(now, datagram, "logging in (RAKP message 3)");
    }

    fn handle_rakp4(&mut self, now: Duration, message: &Rakp34) {
        if message.tag != self.tag {
            return;
        }
        let user = self.config.user.clone();
        if message.status != status::OK {
            return self.handle_refusal(now, "RAKP message 3", message.status);
        }
        if message.session != self.console_session {
            return;
        }
        let State::Rakp4 { mut session, expected } =
            std::mem::replace(&mut self.state, State::Ended)
        else {
            return;
        };
        if !begins_with(&message.code, &expected) {
            // The password was right in message 2, so the BMC key is wrong.
            return self.fail(Error::WrongPassword { user });
        }
        let level = [self.config.privilege as u8];
        let request = session.request(code::NET_FN_APP, code::SET_SESSION_PRIVILEGE, &level);
        self.state = State::Privilege { session, request };
        self.attempts.sent(now, Step::Privilege, None);
        self.begin(now, Vec::new(), "setting the privilege level");
    }

    fn handle_sealed(&mut self, _now: Duration, sealed: &Sealed<'_>) {
        let console_session = self.console_session;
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
        let Some(answer) = Message::parse_signed(&bytes) else { return };
        let belongs = answer.net_fn == request.net_fn | 1
            && answer.number == request.number
            && answer.command == request.command;
        let (true, Some((code, data))) = (belongs, answer.data.split_first()) else { return };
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
                self.close();
                self.fail(Error::privilege(&self.config.user, self.config.privilege));
            }
            code => {
                self.state = State::Idle(session);
                self.close();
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

//! Output of agents, responses of BMCs and disks, and key files.

use std::os::unix::fs::OpenOptionsExt;
use std::time::Duration;

use cib_model::Time;
use crm_executor::Agent;
use crm_fencer::{Configuration, Effect, Fencer, Input};
use crm_node::Input as NodeInput;
use fence_agents_ipmi::{
    Bmc, BmcConfig, ChassisControl, CipherSuite, Client, ClientConfig, Entropy, PowerControl,
    PowerError, Privilege, Secret, Timing, User,
};
use fence_agents_sbd::{Header, Mail, Seen, Settings, Timeouts, Watcher, name_in_slot};
use fence_agents_scsi::{Access, Disk, Key, Reply, Request, Response};
use membership_base::{Incarnation, Instant, NodeId};

use crate::members::Pair;
use crate::text;

/// A resource agent's output for `meta-data`.
pub fn metadata(data: &[u8]) {
    let Some(text) = text(data) else { return };
    let agent =
        Agent { class: "ocf".to_owned(), provider: Some("x".to_owned()), name: "y".to_owned() };
    let mut pair = Pair::new();
    pair.input(NodeId(1), NodeInput::Metadata { agent, text: text.to_owned() });
    pair.settle();
}

/// Disk sectors with arbitrary contents, written by other nodes or other programs.
pub fn sbd(data: &[u8]) {
    let (header, rest) = data.split_at(data.len().min(49));
    if let Ok(header) = Header::decode(header) {
        // Arbitrary timeouts must yield settings or an error.
        let _ = Settings::new(Vec::new(), &header.timeouts);
    }
    let (slot, mail) = rest.split_at(rest.len().min(65));
    assert!(name_in_slot(slot).is_none_or(|name| name.len() <= 3 * 63));
    let settings = Settings::new(vec!["disk".to_owned()], &Timeouts::default());
    let mut watcher = Watcher::new(settings.expect("the default is sound"));
    let mail = Mail::decode(mail);
    for now in [0, 1].map(Duration::from_secs) {
        watcher.handle(now, 0, Seen::Mail(mail.clone()));
        watcher.start(now);
        watcher.may_live(now, true);
    }
    assert!(std::iter::from_fn(|| watcher.poll_effect()).count() < 10);
}

/// A fence agent's output for `list`; the operation must terminate.
pub fn fence_list(data: &[u8]) {
    let Some(text) = text(data) else { return };
    let doc = cib_xml::Doc::parse(
        "<cib><configuration><resources><primitive id=\"d\" class=\"stonith\" \
         type=\"fence_x\"/></resources></configuration></cib>",
    );
    let doc = doc.expect("the document is sound");
    let configuration = Configuration::from(cib_model::fencing(doc.root(), Time::from_epoch(0)));
    let mut fencer = Fencer::new("n1", Incarnation(1), 0);
    let mut now = Instant(0);
    fencer.handle(now, Input::View(vec!["n1".to_owned()]));
    fencer.handle(now, Input::Configure(configuration));
    fencer.handle(
        now,
        Input::Request {
            ticket: 1,
            target: "n2".to_owned(),
            action: "off".parse().expect("an action"),
            incarnation: None,
            client: "fuzz".to_owned(),
            timeout_ms: 1000,
            unless_returned: false,
            delay_ms: Some(0),
        },
    );
    for _ in 0..100 {
        let Some(effect) = fencer.poll_effect() else {
            let Some(due) = fencer.poll_timeout() else { break };
            now = now.max(due);
            fencer.handle_timeout(now);
            continue;
        };
        match effect {
            Effect::Broadcast(message) => {
                fencer.handle(now, Input::Delivered("n1".to_owned(), message));
            }
            Effect::Run { run, .. } => {
                fencer.handle(now, Input::Finished { run, result: Ok(text.to_owned()) });
            }
            Effect::PoweredOff { .. }
            | Effect::Log(_)
            | Effect::Readiness(_)
            | Effect::LockedOut { .. }
            | Effect::Preempted { .. }
            | Effect::RecordKey(_)
            | Effect::RecordRefusals { .. }
            | Effect::EndRun { .. } => {}
            Effect::Ended { .. } => return,
        }
    }
    panic!("the operation does not end");
}

/// A counter in place of randomness, so that sessions are reproducible.
struct Counting(u8);

impl Entropy for Counting {
    fn fill(&mut self, buffer: &mut [u8]) {
        for byte in buffer {
            *byte = self.0;
            self.0 = self.0.wrapping_add(1);
        }
    }
}

struct Switch;

impl PowerControl for Switch {
    fn is_on(&mut self) -> bool {
        true
    }

    fn control(&mut self, _: ChassisControl) -> Result<(), PowerError> {
        Ok(())
    }
}

/// The maximum number of datagrams to a client in one session.
const REPLIES_MAX: usize = 12;

/// A session with a correct BMC. `meddle` is given every response with its number and returns what
/// to deliver instead, which the BMC also receives as a request.
fn session(meddle: &mut dyn FnMut(usize, Vec<u8>) -> Vec<u8>) {
    let (user, password) = ("admin".to_owned(), Secret::new("secret"));
    let suites = vec![CipherSuite::Suite17, CipherSuite::Suite3];
    let config = ClientConfig {
        user: user.clone(),
        password: password.clone(),
        bmc_key: Secret::new(""),
        suites: suites.clone(),
        privilege: Privilege::Operator,
        spares_logins: false,
        timing: Timing::default(),
    };
    let bmc = BmcConfig {
        users: vec![User { name: user, password, privilege: Privilege::Administrator }],
        suites,
        bmc_key: Secret::new(""),
        guid: [7; 16],
    };
    let mut bmc = Bmc::new(bmc, Box::new(Counting(100)));
    let mut now = Duration::ZERO;
    let client = Client::new(config, Box::new(Counting(1)), now);
    let mut client = client.expect("the configuration is sound");
    let peer = ([127, 0, 0, 1], 623).into();
    let mut replies = 0;
    while replies < REPLIES_MAX {
        while client.poll_event().is_some() {}
        if client.is_idle() {
            client.command(now, 0, 1, &[]);
        }
        let Some(request) = client.poll_transmit() else {
            let Some(due) = client.poll_timeout() else { return };
            now = now.max(due);
            client.handle_timeout(now);
            continue;
        };
        if let Some(reply) = bmc.handle_datagram(now, peer, &request, &mut Switch) {
            let reply = meddle(replies, reply);
            replies += 1;
            client.handle_datagram(now, &reply);
            let _ = bmc.handle_datagram(now, peer, &reply, &mut Switch);
        }
    }
}

/// The responses of a successful session, each preceded by its number.
pub(crate) fn replies() -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    session(&mut |number, reply| {
        all.push([&[number as u8], &reply[..]].concat());
        reply
    });
    all
}

/// A response of a BMC; the first byte selects the request.
pub fn ipmi(data: &[u8]) {
    let Some((at, datagram)) = data.split_first() else { return };
    session(&mut |number, reply| match number == usize::from(*at) {
        true => datagram.to_vec(),
        false => reply,
    });
}

/// A disk that replays these responses and then stops responding. Each has a three-byte header: status, sense
/// data length and data length.
struct Responses<'a> {
    data: &'a [u8],
    /// Offsets of the responses returned so far, and of the next one.
    places: Vec<usize>,
}

impl Responses<'_> {
    fn new(data: &[u8]) -> Responses<'_> {
        Responses { data, places: vec![0] }
    }

    fn given(&self) -> usize {
        self.places.last().copied().unwrap_or(0)
    }
}

impl Disk for Responses<'_> {
    fn send(&mut self, request: &Request) -> Result<Reply, String> {
        let rest = self.data.get(self.given()..).unwrap_or_default();
        let (header, rest) = rest.split_first_chunk::<3>().ok_or("silence")?;
        let [status, sense, data] = header.map(usize::from);
        let (both, _) = rest.split_at_checked(sense + data).ok_or("silence")?;
        self.places.push(self.given() + header.len() + both.len());
        let (sense, data) = both.split_at(sense);
        let response =
            Response { status: status as u8, sense: sense.to_vec(), data: data.to_vec() };
        Ok(response.reply(request))
    }

    fn pause(&mut self) {}
}

/// A disk's responses to reservation commands. A node only counts as cut off if the disk's last responses
/// confirm it.
pub fn disk(data: &[u8]) {
    let (own, victim) = (Key(1), Key(2));
    let _ = fence_agents_scsi::admit(&mut Responses::new(data), own, None, false);
    let mut responses = Responses::new(data);
    if fence_agents_scsi::cut_off(&mut responses, own, victim).is_ok() {
        let given = &data[..responses.given()];
        let says_so = |from: &usize| {
            let mut last = Responses::new(&given[*from..]);
            fence_agents_scsi::access(&mut last, victim) == Ok(Access::CutOff)
        };
        assert!(responses.places.iter().any(says_so), "the disk has not said that");
    }
}

/// The responses of a disk while a node is successfully cut off.
pub(crate) fn responses() -> Vec<Vec<u8>> {
    let response = |body: &[u8]| {
        let length = u8::try_from(body.len()).expect("it is short");
        [&[0, 0, length + 8, 0, 0, 0, 0, 0, 0, 0, length], body].concat()
    };
    let keys = |keys: &[u64]| {
        response(&keys.iter().flat_map(|key| key.to_be_bytes()).collect::<Vec<u8>>())
    };
    let reserved = response(&[0, 0, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0, 5, 0, 0]);
    let done = vec![0, 0, 0];
    vec![[keys(&[1, 2]), reserved.clone(), done, keys(&[1]), reserved].concat()]
}

/// The cluster's key file: accepted if its length is valid and it is not a single repeated byte.
pub fn key(data: &[u8]) {
    let file = tempfile::NamedTempFile::new().expect("there is room for a file");
    let open = std::fs::OpenOptions::new().write(true).mode(0o600).open(file.path());
    std::io::Write::write_all(&mut open.expect("it is ours"), data).expect("there is room");
    let taken = membership_transport::load_key(file.path()).is_ok();
    let random = data.iter().any(|byte| Some(byte) != data.first());
    assert_eq!(taken, random && (128..=4096).contains(&data.len()), "{} bytes", data.len());
}

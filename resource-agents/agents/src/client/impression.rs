//! What a client can tell about a server from one visit, and whether that is worse than at an earlier one.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::IpAddr;

use cib_model::drill_client::Trouble;
use cib_model::server_check::{Protocol, Reply};
use serde::{Deserialize, Serialize};

use super::page::Page;

const TOO_MANY_REQUESTS: u16 = 429;
/// Further names of a certificate are not compared.
const NAMES_MAX: usize = 8;
/// Fewer keys than this may halve in ordinary use.
const MANY_KEYS: u64 = 100;

/// What is not known, or changes by itself, is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Impression {
    /// Whether the server has sent anything.
    pub(super) has_replied: bool,
    pub(super) error: Option<String>,
    pub(super) status: Option<u16>,
    certificate: Option<Certificate>,
    page: Option<Page>,
    greeting: Option<Greeting>,
    pub(super) host_key: Option<u64>,
    pub(super) stored_keys: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Certificate {
    is_valid: bool,
    /// Without those of the nodes.
    names: Vec<String>,
    authority: Option<String>,
    digest: u64,
}

/// The rest of a greeting has names, versions and times.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Greeting {
    Ssh,
    /// As in SMTP and FTP.
    Code,
    Pop3,
    Imap,
    Mysql,
    Other,
}

pub(super) fn digest(bytes: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    hasher.finish()
}

impl Greeting {
    fn of(content: &[u8]) -> Greeting {
        match content {
            [b'S', b'S', b'H', b'-', ..] => Greeting::Ssh,
            [b'2'..=b'5', b'0'..=b'9', b'0'..=b'9', b' ' | b'-', ..] => Greeting::Code,
            [b'+', b'O', b'K', ..] => Greeting::Pop3,
            [b'*', b' ', ..] => Greeting::Imap,
            [_, _, 0, 0, 10 | 0xff, ..] => Greeting::Mysql,
            _ => Greeting::Other,
        }
    }
}

impl Certificate {
    fn of(reply: &Reply, nodes: &[String], now_s: i64) -> Option<Certificate> {
        let dates = reply.certificate.as_ref()?;
        let mut identity = common_tls::certificate::identity(&reply.certificate_der)?;

        let host = |name: &str| name.split('.').next().unwrap_or_default().to_ascii_lowercase();
        identity.names.retain(|name| {
            name != "localhost" && nodes.iter().all(|node| host(node) != host(name))
        });
        Some(Certificate {
            is_valid: (dates.begins_s..=dates.ends_s).contains(&now_s),
            names: identity.names,
            authority: identity.authority,
            digest: digest(&reply.certificate_der),
        })
    }

    fn covers(&self, name: &str) -> bool {
        let wildcard = name.split_once('.').map(|(_, domain)| format!("*.{domain}"));
        self.names
            .iter()
            .any(|own| own.eq_ignore_ascii_case(name) || Some(own) == wildcard.as_ref())
    }

    fn flaw(&self, usual: &Certificate) -> Option<String> {
        if usual.is_valid && !self.is_valid {
            return Some("its certificate has expired or is not yet valid".to_owned());
        }
        if let Some(name) = usual.names.iter().find(|name| !self.covers(name)) {
            return Some(format!("its certificate lacks the name {name}"));
        }
        match (&usual.authority, &self.authority) {
            (Some(_), None) => Some("its certificate is self-signed, unlike before".to_owned()),
            (Some(known), Some(own)) if known != own => {
                Some(format!("its certificate is from {own}, and not from {known}"))
            }
            // A client can trust a self-signed certificate only by knowing it. One for a node's own name is a package's.
            (None, None) if !usual.names.is_empty() && usual.digest != self.digest => {
                Some("it has another self-signed certificate than before".to_owned())
            }
            _ => None,
        }
    }
}

impl Impression {
    pub(super) fn of(reply: &Reply, nodes: &[String], now_s: i64) -> Impression {
        let greets = matches!(reply.protocol, Protocol::Greeting | Protocol::Mysql)
            && !reply.content.is_empty();
        Impression {
            has_replied: true,
            error: reply.error.clone(),
            status: reply.http_status,
            certificate: Certificate::of(reply, nodes, now_s),
            page: reply
                .http_status
                .filter(|status| *status < 300)
                .and_then(|_| Page::of(&reply.content, nodes)),
            greeting: greets.then(|| Greeting::of(&reply.content)),
            host_key: None,
            stored_keys: None,
        }
    }

    /// A certificate may also have its own node's addresses, which no client of the service uses.
    pub(super) fn keep_only_address(&mut self, address: Option<IpAddr>) {
        if let Some(certificate) = &mut self.certificate {
            certificate
                .names
                .retain(|name| name.parse().ok().is_none_or(|ip: IpAddr| Some(ip) == address));
        }
    }

    pub(super) fn without_page(self) -> Impression {
        Impression { page: None, ..self }
    }

    pub(super) fn is_of_ssh(&self) -> bool {
        self.greeting == Some(Greeting::Ssh)
    }

    pub(super) fn lacks_backend(&self) -> bool {
        matches!(self.status, Some(502 | 504))
    }

    /// Keeps only what another visit of the same server has shown too. The result is small enough for a drill's record.
    pub(super) fn keep_common(&mut self, other: Impression, nodes: &[String]) {
        if let Some((own, theirs)) = self.page.as_ref().zip(other.page.as_ref())
            && theirs.difference(own, nodes).is_some()
        {
            self.page = None;
        }
        if self.certificate != other.certificate {
            self.certificate = None;
        }
        self.stored_keys = self.stored_keys.min(other.stored_keys);
        if other.status > self.status && other.status != Some(TOO_MANY_REQUESTS) {
            (self.status, self.error) = (other.status, other.error);
        }
    }

    pub(super) fn shorten(&mut self) {
        if let Some(certificate) = &mut self.certificate {
            certificate.names.truncate(NAMES_MAX);
        }
    }

    /// What a comparison with it cannot show, as a noun phrase.
    pub(super) fn unseen(&self, protocol: Protocol) -> Option<&'static str> {
        match protocol {
            Protocol::Datagram if !self.has_replied => {
                Some("whether they arrive, because the server sends no reply")
            }
            _ if !self.has_replied => Some("more than that the port is open"),
            Protocol::Redis if self.stored_keys.is_none() => Some("the data, which needs a login"),
            Protocol::Dns => Some("the zones, unless the meta-attribute check names one"),
            Protocol::Mysql | Protocol::Postgresql | Protocol::Smb | Protocol::Mqtt => {
                Some("logins and data")
            }
            _ if self.is_of_ssh() && self.host_key.is_none() => Some("the host key"),
            _ if self.status.is_some() && !self.page.as_ref().is_some_and(Page::is_telling) => {
                Some("whether it is the same site, which its first page does not show")
            }
            _ => None,
        }
    }

    /// In what way it is worse than the `usual` one. The request may well need a name or a login, so an error counts
    /// only if that had none.
    pub(super) fn flaw(&self, usual: &Impression, nodes: &[String]) -> Option<(Trouble, String)> {
        let different = |reason: &str| Some((Trouble::Different, reason.to_owned()));
        let failing = |reason: String| Some((Trouble::Failing, reason));

        if let Some(reason) = self
            .certificate
            .as_ref()
            .zip(usual.certificate.as_ref())
            .and_then(|(own, known)| own.flaw(known))
        {
            return different(&reason);
        }
        match (self.status, usual.status, &self.error) {
            _ if usual.has_replied && !self.has_replied => {
                return Some((Trouble::Blocked, "there is no reply, unlike before".to_owned()));
            }
            (Some(TOO_MANY_REQUESTS), ..) => return None,
            (Some(status @ 400..), Some(known), _) if status / 100 > known / 100 => {
                return failing(format!("the HTTP status is {status}, and was {known} before"));
            }
            (None, Some(_), Some(error)) => return failing(error.clone()),
            (.., Some(error)) if usual.error.is_none() => return failing(error.clone()),
            _ => {}
        }

        if self.greeting.zip(usual.greeting).is_some_and(|(own, known)| own != known) {
            return different("it greets in another protocol than before");
        }
        if self.host_key.zip(usual.host_key).is_some_and(|(own, known)| own != known) {
            return different("it has another SSH host key than before, so its clients refuse it");
        }
        if let Some((own, known)) = self.stored_keys.zip(usual.stored_keys)
            && ((own == 0 && known > 0) || (known >= MANY_KEYS && own < known / 2))
        {
            return different(&format!(
                "it lacks its data: it has {own} stored keys, and had {known} before"
            ));
        }
        // An application may show a page of its own while it starts.
        failing(self.page.as_ref()?.difference(usual.page.as_ref()?, nodes)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flaw(usual: &Impression, now: &Impression) -> String {
        now.flaw(usual, &[]).map(|(_, reason)| reason).unwrap_or_default()
    }

    #[test]
    fn an_error_counts_if_the_usual_answer_was_better() {
        let page = |status: u16| Impression {
            has_replied: true,
            status: Some(status),
            error: (status >= 500).then(String::new),
            ..Impression::default()
        };
        let is_served = |usual, now| page(now).flaw(&page(usual), &[]).is_none();
        assert!(!is_served(200, 403) && !is_served(302, 500) && !is_served(401, 500));
        assert!(
            is_served(200, 302)
                && is_served(403, 404)
                && is_served(500, 500)
                && is_served(200, 429)
        );

        let hangup = Impression::of(&Reply::bad(Protocol::Http, "closed"), &[], 0);
        assert_eq!(flaw(&page(500), &hangup), "closed");
        assert!(flaw(&page(200), &Impression::default()).contains("no reply"));
    }

    #[test]
    fn a_certificate_must_be_as_good_for_the_clients() {
        let with = |is_valid, name: &str, authority: Option<&str>, digest| {
            let (names, authority) = (vec![name.to_owned()], authority.map(str::to_owned));
            Impression {
                certificate: Some(Certificate { is_valid, names, authority, digest }),
                ..Impression::default()
            }
        };
        let usual = with(true, "shop.example", Some("Trust"), 1);

        assert_eq!(flaw(&usual, &with(true, "*.example", Some("Trust"), 2)), "");
        assert!(
            flaw(&usual, &with(false, "shop.example", Some("Trust"), 2)).contains("has expired")
        );
        assert!(
            flaw(&usual, &with(true, "wiki.example", Some("Trust"), 2))
                .contains("lacks the name shop.example")
        );
        assert!(
            flaw(&usual, &with(true, "shop.example", Some("Staging"), 2)).contains("from Staging")
        );
        assert!(flaw(&usual, &with(true, "shop.example", None, 2)).contains("self-signed"));
        assert!(
            flaw(&with(true, "shop", None, 1), &with(true, "shop", None, 2))
                .contains("another self-signed")
        );
    }

    #[test]
    fn a_greeting_may_name_its_host_but_not_change_its_protocol() {
        let greeted = |text: &str| {
            Impression::of(
                &Reply { content: text.into(), ..Reply::good(Protocol::Greeting) },
                &[],
                0,
            )
        };
        assert_eq!(flaw(&greeted("220 alpha ESMTP"), &greeted("220 beta ESMTP")), "");
        assert!(
            flaw(&greeted("220 alpha ESMTP"), &greeted("SSH-2.0-x")).contains("another protocol")
        );
    }

    #[test]
    fn data_may_change_but_not_vanish() {
        let with = |keys| Impression { stored_keys: Some(keys), ..Impression::default() };
        let is_served = |usual, now| flaw(&with(usual), &with(now)).is_empty();
        assert!(is_served(0, 0) && is_served(9, 2) && is_served(1000, 600));
        assert!(!is_served(1, 0) && !is_served(1000, 3));
    }
}

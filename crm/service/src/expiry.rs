//! The end dates of certificates and tokens, and when they become problems.
//!
//! The program that uses a certificate or a token reports an [`Expiry`]: a database in its members' reports, and any
//! other in a node attribute. Only [`Expiry::problem`] judges the date.

use std::collections::BTreeMap;

use common_text::command;
use serde::{Deserialize, Serialize};

use crate::code::Code;
use crate::problem::Problem;
use crate::remedy::Remedy;

const PREFIX: &str = "#expiry-";
/// The prefix of the node attributes that the daemon maintains.
pub const OF_DAEMON: &str = "#expiry-daemon-";
/// The prefix of the node attributes that the web server maintains.
pub const OF_WEB_SERVER: &str = "#expiry-web-";

/// Leaves time for a renewal that has to pass through a site's CA and its change process.
const NOTICE_S: i64 = 30 * 86_400;

/// Something that clients can use only until a known date.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Expiry {
    /// In seconds since the epoch.
    pub ends_s: i64,
    /// Unknown for a token of release 0.5.0.
    pub begins_s: Option<i64>,
    pub kind: Kind,
    /// The id of a token, or the file of a certificate. The witness's own certificate has the witness's host.
    pub name: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Kind {
    DatabaseCertificate,
    WebCertificate,
    /// That of the witness itself.
    WitnessCertificate,
    /// What a node needs for the witness: its own certificate, or the CA's.
    WitnessClientCertificate,
    /// For remote nodes and `remote-tls-port`: a node's own certificate, or the CA's.
    RemoteCertificate,
    Token,
    /// One that an ordinary server has presented to its check.
    ServedCertificate,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::DatabaseCertificate => "database-certificate",
            Kind::WebCertificate => "web-certificate",
            Kind::WitnessCertificate => "witness-certificate",
            Kind::WitnessClientCertificate => "witness-client-certificate",
            Kind::RemoteCertificate => "remote-certificate",
            Kind::Token => "token",
            Kind::ServedCertificate => "served-certificate",
        }
    }
}

impl Expiry {
    /// A certificate that is valid between two dates.
    pub fn of_certificate(kind: Kind, name: impl ToString, validity_s: (i64, i64)) -> Expiry {
        Expiry { ends_s: validity_s.1, begins_s: Some(validity_s.0), kind, name: name.to_string() }
    }

    /// The values of node attributes, by the part of their names that follows the prefix.
    pub fn attributes(all: &[Expiry]) -> BTreeMap<String, String> {
        let mut values = BTreeMap::new();
        for (number, expiry) in all.iter().enumerate() {
            let value = serde_json::to_string(expiry).expect("it has only strings and numbers");
            values.insert(number.to_string(), value);
        }
        values
    }

    /// `None` for any other attribute, and for a kind that only a later release knows.
    pub fn in_attribute(name: &str, value: &str) -> Option<Expiry> {
        if name.starts_with(PREFIX) { serde_json::from_str(value).ok() } else { None }
    }

    /// The warning begins 30 days ahead, but not before two thirds of the lifetime are over.
    fn warns_from_s(&self) -> i64 {
        let third_s = self.begins_s.map(|begins_s| self.ends_s.saturating_sub(begins_s) / 3);
        self.ends_s.saturating_sub(third_s.unwrap_or(NOTICE_S).clamp(0, NOTICE_S))
    }

    /// The problem at the time `now_s`, if there is one. `date` is the end as text.
    pub fn problem(
        &self,
        node: &str,
        service: Option<&str>,
        now_s: i64,
        date: &str,
    ) -> Option<Problem> {
        if now_s < self.warns_from_s() {
            return None;
        }

        let (subject, remedy) = self.describe(node, service.unwrap_or_default());
        let problem = if now_s < self.ends_s {
            Problem::new(Code::ExpiresSoon, format!("{subject} expires at {date}"), remedy)
        } else {
            let cause =
                format!("{subject} expired at {date}, so connections that rely on it are refused");
            Problem::new(Code::Expired, cause, remedy)
        };
        Some(match service {
            Some(id) => problem.of(id).on(node),
            None => problem.on(node),
        })
    }

    /// What expires, and how to renew it.
    fn describe(&self, node: &str, service: &str) -> (String, Remedy) {
        let name = &self.name;
        let naming = |lead: String, line| Remedy::repair(format!("{lead} {line}")).naming(&line);
        match self.kind {
            Kind::DatabaseCertificate => (
                format!("The certificate of {service} on {node}"),
                naming(
                    format!("Renew {name} on {node}, and run"),
                    command!("systole database reload {}", service),
                ),
            ),
            Kind::WebCertificate => (
                format!("The certificate of the web server on {node}"),
                Remedy::repair(format!("Renew {name} on {node}; the server needs no restart")),
            ),
            Kind::WitnessCertificate => (
                format!("The certificate that the witness {name} has shown to {node}"),
                Remedy::repair(format!("Renew it on {name}, and restart the witness")),
            ),
            Kind::WitnessClientCertificate => (
                format!("A certificate with which {node} connects to the witness"),
                Remedy::repair(format!("Renew {name} on {node}, and restart the witness")),
            ),
            Kind::RemoteCertificate => (
                format!("A certificate of {node} for remote nodes and remote tools"),
                Remedy::repair(format!("Renew {name} on {node}; the daemon needs no restart")),
            ),
            Kind::ServedCertificate => (
                format!("The certificate that {service} serves on {node} ({name})"),
                naming(
                    "Renew it, and run".to_owned(),
                    command!("systole resource reload {}", service),
                ),
            ),
            Kind::Token => (
                format!("The API token {name} on {node}"),
                naming(
                    format!("On {node}, create a new token for its client, and then run"),
                    command!("systole web token revoke {}", name),
                ),
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 86_400;

    fn token(begins_s: Option<i64>, ends_s: i64) -> Expiry {
        Expiry { ends_s, begins_s, kind: Kind::Token, name: "5f3a9c01".to_owned() }
    }

    #[test]
    fn warns_30_days_ahead_or_after_two_thirds_of_a_shorter_life() {
        for (begins_s, days, warns_on) in [(Some(0), 365, 335), (Some(0), 9, 6), (None, 90, 60)] {
            let expiry = token(begins_s, days * DAY);
            let code = |now_s| Some(expiry.problem("a", None, now_s, "")?.code);

            assert_eq!(code(warns_on * DAY - 1), None);
            assert_eq!(code(warns_on * DAY), Some(Code::ExpiresSoon));
            assert_eq!(code(days * DAY - 1), Some(Code::ExpiresSoon));
            assert_eq!(code(days * DAY), Some(Code::Expired));
        }
    }

    #[test]
    fn absurd_dates_are_judged_by_their_end() {
        let code = |expiry: Expiry| Some(expiry.problem("a", None, 0, "")?.code);
        assert_eq!(code(token(Some(i64::MAX), i64::MIN)), Some(Code::Expired));
        assert_eq!(code(token(Some(i64::MIN), i64::MAX)), None);
    }

    #[test]
    fn attributes_round_trip() {
        let expiry = token(Some(1), 2);
        let value = &Expiry::attributes(std::slice::from_ref(&expiry))["0"];

        for prefix in [OF_DAEMON, OF_WEB_SERVER] {
            assert_eq!(Expiry::in_attribute(&format!("{prefix}0"), value).as_ref(), Some(&expiry));
        }
        assert_eq!(Expiry::in_attribute("other", value), None);
        assert_eq!(Expiry::in_attribute(OF_DAEMON, "nonsense"), None);
    }
}

//! Self-signed certificates for a server that has no certificate configured.
//!
//! An X.509 certificate (RFC 5280) consists of nested tag-length-value items in DER (ITU-T X.690). This module
//! encodes only the one self-signed form that is needed.

use std::net::IpAddr;

use base64::prelude::{BASE64_STANDARD, Engine};
use jiff::Timestamp;
use ring::error::Unspecified;
use ring::rand::{SecureRandom, SystemRandom};
use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair};

/// Validity period; long, so that users need not accept a new fingerprint.
const YEARS: i64 = 10;

const INTEGER: u8 = 0x02;
const BIT_STRING: u8 = 0x03;
const OCTET_STRING: u8 = 0x04;
const OBJECT_ID: u8 = 0x06;
const UTF8_STRING: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;

const ECDSA_WITH_SHA256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03, 0x02];
const EC_PUBLIC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
const PRIME256V1: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 0x1d, 0x11];
const EXT_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];
const SERVER_AUTH: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01];

/// A certificate and its key, both in DER.
pub struct GeneratedCertificate {
    pub certificate: Vec<u8>,
    /// PKCS #8.
    pub key: Vec<u8>,
}

/// Generates a certificate for these host names and addresses; the first one is the subject. `now` is in
/// seconds since the epoch.
///
/// # Errors
/// If the system's random number generator fails.
pub fn make(names: &[String], now: i64) -> Result<GeneratedCertificate, Unspecified> {
    let random = SystemRandom::new();
    let algorithm = &ECDSA_P256_SHA256_ASN1_SIGNING;
    let key = EcdsaKeyPair::generate_pkcs8(algorithm, &random)?.as_ref().to_vec();
    let pair = EcdsaKeyPair::from_pkcs8(algorithm, &key, &random).map_err(|_| Unspecified)?;

    let mut serial = [0; 16];
    random.fill(&mut serial)?;
    // Keep the serial positive and free of a leading zero byte.
    serial[0] = serial[0] & 0x7f | 0x40;
    let signed_by = value(SEQUENCE, &[value(OBJECT_ID, &[ECDSA_WITH_SHA256])]);
    let host = names.first().map_or("systole", String::as_str);
    let name = [value(OBJECT_ID, &[COMMON_NAME]), value(UTF8_STRING, &[host])].concat();
    let name = value(SEQUENCE, &[value(SET, &[value(SEQUENCE, &[name])])]);
    let until = now + YEARS * 365 * 86_400;
    let kind = [value(OBJECT_ID, &[EC_PUBLIC_KEY]), value(OBJECT_ID, &[PRIME256V1])].concat();
    let public = [value(SEQUENCE, &[kind]), bits(pair.public_key().as_ref())].concat();
    let extensions = [
        extension(SUBJECT_ALT_NAME, names.iter().flat_map(|name| alternative(name)).collect()),
        extension(EXT_KEY_USAGE, value(OBJECT_ID, &[SERVER_AUTH])),
    ];
    let body = [
        // Version 3.
        value(0xa0, &[value(INTEGER, &[[2]])]),
        value(INTEGER, &[serial]),
        signed_by.clone(),
        name.clone(),
        value(SEQUENCE, &[[time(now), time(until)].concat()]),
        name,
        value(SEQUENCE, &[public]),
        value(0xa3, &[value(SEQUENCE, &[extensions.concat()])]),
    ];
    let body = value(SEQUENCE, &[body.concat()]);
    let signature = pair.sign(&random, &body)?;
    let certificate = value(SEQUENCE, &[[body, signed_by, bits(signature.as_ref())].concat()]);
    Ok(GeneratedCertificate { certificate, key })
}

fn value(tag: u8, content: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let length: usize = content.iter().map(|part| part.as_ref().len()).sum();
    let mut out = vec![tag];
    let bytes = length.to_be_bytes();
    let bytes = &bytes[length.leading_zeros() as usize / 8..];
    match length {
        0..=127 => out.push(length as u8),
        _ => {
            out.push(0x80 | bytes.len() as u8);
            out.extend(bytes);
        }
    }
    content.iter().for_each(|part| out.extend(part.as_ref()));
    out
}

/// A bit string of whole bytes.
fn bits(content: &[u8]) -> Vec<u8> {
    value(BIT_STRING, &[&[0], content])
}

fn extension(id: &[u8], content: Vec<u8>) -> Vec<u8> {
    let content = value(OCTET_STRING, &[value(SEQUENCE, &[content])]);
    value(SEQUENCE, &[value(OBJECT_ID, &[id]), content])
}

fn alternative(name: &str) -> Vec<u8> {
    match name.parse() {
        Ok(IpAddr::V4(address)) => value(0x87, &[address.octets()]),
        Ok(IpAddr::V6(address)) => value(0x87, &[address.octets()]),
        Err(_) => value(0x82, &[name]),
    }
}

fn time(seconds: i64) -> Vec<u8> {
    let time = Timestamp::from_second(seconds).unwrap_or_default();
    let digits = time.strftime("%Y%m%d%H%M%S").to_string();
    match digits.strip_prefix("20") {
        Some(short) if short < "50" => value(UTC_TIME, &[format!("{short}Z")]),
        _ => value(GENERALIZED_TIME, &[format!("{digits}Z")]),
    }
}

/// The PEM format (RFC 7468).
pub fn pem(label: &str, bytes: &[u8]) -> String {
    let lines: String = bytes.chunks(48).map(|line| BASE64_STANDARD.encode(line) + "\n").collect();
    format!("-----BEGIN {label}-----\n{lines}-----END {label}-----\n")
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tokio_rustls::rustls::client::danger::ServerCertVerifier;
    use tokio_rustls::rustls::pki_types::pem::PemObject;
    use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
    use tokio_rustls::rustls::{RootCertStore, client::WebPkiServerVerifier};

    use super::*;

    #[test]
    fn certificate_is_valid_for_its_names() {
        let now = 1_800_000_000;
        let made = make(&["node1".into(), "10.0.0.1".into(), "fd00::1".into()], now).unwrap();
        let text = pem("CERTIFICATE", &made.certificate);
        let own = CertificateDer::from_pem_slice(text.as_bytes()).unwrap();
        assert_eq!(own.as_ref(), made.certificate);
        let mut roots = RootCertStore::empty();
        roots.add(own.clone()).unwrap();
        let provider = crate::provider();
        let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let verifier = verifier.build().unwrap();
        let accepted = |name: &'static str, at: i64| {
            let name = ServerName::try_from(name).unwrap();
            let at = UnixTime::since_unix_epoch(std::time::Duration::from_secs(at as u64));
            verifier.verify_server_cert(&own, &[], &name, &[], at).is_ok()
        };
        assert!(accepted("node1", now) && accepted("10.0.0.1", now) && accepted("fd00::1", now));
        assert!(!accepted("node2", now) && !accepted("node1", now + 11 * 365 * 86_400));
    }

    #[test]
    fn bytes_are_written_in_base_64() {
        let of = |text: &str| pem("X", text.as_bytes()).lines().nth(1).unwrap().to_owned();
        assert_eq!([of("a"), of("ab"), of("abc")], ["YQ==", "YWI=", "YWJj"]);
    }
}

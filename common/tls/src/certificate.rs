//! Reads certificates, and makes a self-signed one for a server that has none configured.

use std::net::IpAddr;
use std::time::Duration;

use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, KeyPair};
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode;
use x509_cert::der::oid::db::rfc4519::{COMMON_NAME, ORGANIZATION_NAME};
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

/// Ten years; long, so that users need not accept a new fingerprint.
const VALIDITY: Duration = Duration::from_secs(10 * 365 * 86_400);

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
/// If a name is not ASCII, or the system's random number generator fails.
pub fn make(names: &[String], now: i64) -> Result<GeneratedCertificate, rcgen::Error> {
    let mut params = CertificateParams::new(names)?;
    params
        .distinguished_name
        .push(DnType::CommonName, names.first().map_or("systole", String::as_str));
    params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
    params.not_before = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(now.unsigned_abs());
    params.not_after = params.not_before + VALIDITY;

    let key = KeyPair::generate()?;
    let certificate = params.self_signed(&key)?.der().to_vec();
    Ok(GeneratedCertificate { certificate, key: key.serialize_der() })
}

/// The PEM format (RFC 7468).
pub fn pem(label: &str, bytes: &[u8]) -> String {
    let style = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
    pem::encode_config(&pem::Pem::new(label, bytes), style)
}

/// Without the checks of RFC 5280, which many certificates of private authorities fail.
pub(crate) fn parse(der: &[u8]) -> Option<CertificateInner<Raw>> {
    CertificateInner::from_der(der).ok()
}

/// The common name of a certificate's subject. `None` unless it has exactly one.
pub fn common_name(der: &[u8]) -> Option<String> {
    let certificate = parse(der)?;
    let subject = certificate.tbs_certificate().subject();
    let mut names = subject.iter().filter(|attribute| attribute.oid == COMMON_NAME);
    let (Some(name), None) = (names.next(), names.next()) else { return None };
    String::from_utf8(name.value.value().to_vec()).ok()
}

/// What a client judges a certificate by, besides its dates.
#[derive(Debug, PartialEq, Eq)]
pub struct Identity {
    /// Its host names and addresses, or else its common name.
    pub names: Vec<String>,
    /// The issuer's organization, because an authority has several intermediates. `None` if it is self-signed.
    pub authority: Option<String>,
}

pub fn identity(der: &[u8]) -> Option<Identity> {
    let certificate = parse(der)?;
    let signed = certificate.tbs_certificate();

    let alternatives = signed.get_extension::<SubjectAltName>().ok().flatten();
    let text_of = |name: GeneralName| match name {
        GeneralName::DnsName(name) => Some(name.to_string()),
        GeneralName::IpAddress(bytes) => match <[u8; 4]>::try_from(bytes.as_bytes()) {
            Ok(short) => Some(IpAddr::from(short).to_string()),
            Err(_) => Some(IpAddr::from(<[u8; 16]>::try_from(bytes.as_bytes()).ok()?).to_string()),
        },
        _ => None,
    };
    let mut names =
        Vec::from_iter(alternatives.into_iter().flat_map(|(_, all)| all.0).filter_map(text_of));
    if names.is_empty() {
        names.extend(common_name(der));
    }

    let issuer = signed.issuer();
    let organization = issuer.iter().find(|attribute| attribute.oid == ORGANIZATION_NAME);
    let authority = match organization {
        Some(attribute) => String::from_utf8_lossy(attribute.value.value()).into_owned(),
        None => issuer.to_string(),
    };
    Some(Identity { names, authority: (issuer != signed.subject()).then_some(authority) })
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
        let names = ["node1", "10.0.0.1", "fd00::1"].map(str::to_owned).to_vec();
        assert_eq!(identity(&own), Some(Identity { names, authority: None }));
        assert!(!accepted("node2", now) && !accepted("node1", now + 11 * 365 * 86_400));
    }

    #[test]
    fn a_subject_has_one_common_name() {
        let named = |types: &[DnType]| {
            let mut params = CertificateParams::default();
            params.distinguished_name = rcgen::DistinguishedName::new();
            for kind in types {
                params.distinguished_name.push(kind.clone(), "alpha");
            }
            common_name(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der())
        };
        assert_eq!(
            named(&[DnType::OrganizationName, DnType::CommonName]).as_deref(),
            Some("alpha")
        );
        assert_eq!(named(&[DnType::OrganizationName]), None);
        assert_eq!(named(&[DnType::CommonName, DnType::CustomDnType(vec![2, 5, 4, 3])]), None);
    }
}

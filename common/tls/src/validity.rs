//! Reads the validity period of certificates (RFC 5280, section 4.1).

use std::path::Path;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use x509_cert::time::Time;

/// The first and the last second, since the epoch.
pub type Validity = (i64, i64);

/// `None` if this is not a certificate in DER.
pub fn of(certificate: &[u8]) -> Option<Validity> {
    let parsed = crate::certificate::parse(certificate)?;
    let validity = parsed.tbs_certificate().validity();
    let seconds = |time: Time| time.to_unix_duration().as_secs().cast_signed();
    Some((seconds(validity.not_before), seconds(validity.not_after)))
}

/// That of the certificate that ends first, because a peer needs all of a chain.
pub fn of_chain_in(pem: &[u8]) -> Option<Validity> {
    let chain = CertificateDer::pem_slice_iter(pem).map_while(Result::ok);
    chain.filter_map(|certificate| of(&certificate)).min_by_key(|(_, ends)| *ends)
}

/// As [`of_chain_in`], for a file. `None` also if it is unreadable.
pub fn of_chain(file: &Path) -> Option<Validity> {
    all_in(file).into_iter().min_by_key(|(_, ends)| *ends)
}

/// That of the CA that ends last, because a file keeps the old one during a change of CAs.
pub fn of_roots(file: &Path) -> Option<Validity> {
    all_in(file).into_iter().max_by_key(|(_, ends)| *ends)
}

fn all_in(file: &Path) -> Vec<Validity> {
    let all: Vec<CertificateDer<'_>> = crate::read_pem(file).unwrap_or_default();
    all.iter().filter_map(|certificate| of(certificate)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::certificate::{make, pem};

    const TEN_YEARS: i64 = 3650 * 86_400;

    fn made(at: i64) -> Vec<u8> {
        make(&["a".to_owned()], at).unwrap().certificate
    }

    #[test]
    fn reads_both_forms_of_dates() {
        // The second one ends after 2049.
        for begins in [1_800_000_000, 2_400_000_000] {
            assert_eq!(of(&made(begins)), Some((begins, begins + TEN_YEARS)));
        }
    }

    #[test]
    fn a_chain_ends_with_its_first_certificate_to_end() {
        let chain = [1_900_000_000, 1_800_000_000].map(|at| pem("CERTIFICATE", &made(at))).concat();
        assert_eq!(of_chain_in(chain.as_bytes()).unwrap().0, 1_800_000_000);
        assert_eq!(of_chain_in(b"nonsense"), None);
    }

    #[test]
    fn a_truncated_certificate_has_no_dates() {
        let whole = made(1_800_000_000);
        (0..whole.len()).for_each(|end| assert_eq!(of(&whole[..end]), None));
    }
}

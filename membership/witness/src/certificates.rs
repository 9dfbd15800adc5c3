//! TLS with the certificates created by `corosync-qnetd-certutil` and `corosync-qdevice-net-certutil` (or
//! `pcs`), or by `systole witness --join`.
//!
//! The former use an NSS database, which only NSS can read. The certificates are therefore exported with
//! NSS's tools to `ca.pem`, `cert.pem` and `key.pem` next to the database, and re-exported whenever the
//! database is newer. Without a database, existing files are used as they are.
//!
//! Certificates are identified only by common name: `Qnetd Server` (or its configured host name) for the
//! witness, and the cluster name for a node.
//!
//! `corosync-qdevice` sends the witness's common name as SNI, which must be a host name, and rustls enforces
//! that. See [`NAME_REMEDY`] for a witness that serves such nodes.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex, PoisonError};

use anyhow::{Context, anyhow, ensure};
use common_fs::durable::{self, Access};
use common_tls::certificate::common_name;
use common_tls::validity::{self, Validity};
use common_tls::{Certificates, provider};
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::client::verify_server_cert_signed_by_trust_anchor;
use tokio_rustls::rustls::crypto::{
    CryptoProvider, verify_tls12_signature, verify_tls13_signature,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::ParsedCertificate;
use tokio_rustls::rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig,
    SignatureScheme,
};

/// The common name of a witness.
const WITNESS: &str = "Qnetd Server";
/// Advice for when a node sends an SNI value that is not a host name.
pub(crate) const NAME_REMEDY: &str = "corosync-qdevice uses the common name of the witness's certificate \
    as the TLS server name, and 'Qnetd Server' is not a host name: issue a certificate for a host name \
    (certutil -S -n 'QNetd Cert' -s CN=HOST -c 'QNet CA' …) and start corosync-qdevice with -S \
    net_nss_qnetd_cn=HOST";
/// The CA's name in both databases.
const CA: &str = "QNet CA";

/// The location of one side's certificates.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CertLocation {
    /// Directory of the exported files. The database is in its `nssdb` subdirectory.
    pub(crate) directory: &'static str,
    /// The certificate's name in the database.
    pub(crate) name: &'static str,
    /// The command that creates the certificates.
    pub(crate) remedy: &'static str,
}

/// A node's certificate.
pub(crate) const NODE: CertLocation = CertLocation {
    directory: "/etc/corosync/qdevice/net",
    name: "Cluster Cert",
    remedy: "systole quorum device setup HOST` or `corosync-qdevice-net-certutil -Q",
};

/// The witness's certificate.
pub(crate) const SERVER: CertLocation = CertLocation {
    directory: "/etc/corosync/qnetd",
    name: "QNetd Cert",
    remedy: "systole witness --join` or `corosync-qnetd-certutil -i",
};

/// Whose certificate a connection to the witness depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holder {
    Node,
    Authority,
    Witness,
}

/// A certificate of the latest TLS handshake with the witness.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SeenCertificate {
    pub holder: Holder,
    /// Its file, or the witness's host.
    pub name: String,
    pub validity: Validity,
}

/// The latest certificate of each [`Holder`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Seen(Arc<Mutex<Vec<SeenCertificate>>>);

impl Seen {
    pub(crate) fn all(&self) -> Vec<SeenCertificate> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Call for another witness, which may not use TLS.
    pub(crate) fn forget(&self) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clear();
    }

    fn note(&self, holder: Holder, name: impl ToString, validity: Option<Validity>) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|known| known.holder != holder);
        if let Some(validity) = validity {
            all.push(SeenCertificate { holder, name: name.to_string(), validity });
        }
    }
}

/// Exports the certificates if necessary, and builds a configuration from them.
fn load<T>(
    place: CertLocation,
    build: impl FnOnce(&Certificates) -> Result<T, String>,
) -> anyhow::Result<T> {
    let directory = Path::new(place.directory);
    export(place).with_context(|| {
        format!("cannot export the certificates of {}", directory.join("nssdb").display())
    })?;
    let [authority, own, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| directory.join(name));
    let built = build(&Certificates { authority, own, key, revoked: None });
    built.map_err(|reason| anyhow!(reason)).with_context(|| {
        format!(
            "no usable certificates in {}; create them with `{}`",
            place.directory, place.remedy
        )
    })
}

/// Exports the database if it changed since the last export. This takes many seconds on a busy host, because
/// `pk12util` uses 600,000 key derivation rounds.
pub(crate) fn export(place: CertLocation) -> anyhow::Result<()> {
    static EXPORTING: Mutex<()> = Mutex::new(());
    // A concurrent export would only slow this one down.
    let _one = EXPORTING.lock().unwrap_or_else(PoisonError::into_inner);
    let directory = Path::new(place.directory);
    let database = directory.join("nssdb");
    let changed = |path: PathBuf| fs::metadata(path).and_then(|data| data.modified()).ok();
    let Some(filled) = changed(database.join("cert9.db")) else { return Ok(()) };
    if changed(directory.join("key.pem")).is_some_and(|exported| exported >= filled) {
        return Ok(());
    }
    tracing::info!(directory = place.directory, "exporting the certificates for the quorum device");
    // Readable by this user only, and removed at the end.
    let work = tempfile::Builder::new().prefix(".export-").tempdir_in(directory)?;
    let password = database.join("pwdfile.txt");
    let certificate = |name: &str| {
        let words = ["-L", "-a", "-n", name, "-d"];
        run(Command::new("certutil").args(words).arg(&database))
    };
    let (ca, own) = (certificate(CA)?, certificate(place.name)?);
    let (bundle, secret) = (work.path().join("key.p12"), work.path().join("password"));
    common_fs::volatile::write(&secret, "export\n")?;
    let mut command = Command::new("pk12util");
    command.args(["-n", place.name, "-d"]).arg(&database).arg("-o").arg(&bundle);
    run(command.arg("-k").arg(&password).arg("-w").arg(&secret))?;
    let mut command = Command::new("openssl");
    command.args(["pkcs12", "-nodes", "-nocerts", "-in"]).arg(&bundle).arg("-passin");
    let key = run(command.arg(format!("file:{}", secret.display())))?;
    // Write the key last, because it marks the export as complete.
    for (name, content) in [("ca.pem", ca), ("cert.pem", own), ("key.pem", key)] {
        durable::replace(&directory.join(name), content, Access::PRIVATE)?;
    }
    Ok(())
}

fn run(command: &mut Command) -> anyhow::Result<Vec<u8>> {
    let program = command.get_program().to_string_lossy().into_owned();
    let output = common_fs::bounded::output(command).with_context(|| {
        format!("cannot run {program}; install the package libnss3-tools or openssl")
    })?;
    let said = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{program} failed: {}", said.trim());
    Ok(output.stdout)
}

/// The TLS configuration of a node whose witness is `host`.
///
/// `credentials` has the node's certificate, the CA's, and the key. Certificates that another tool has installed later
/// belong to a later witness.
pub(crate) fn of_node(
    host: String,
    credentials: PathBuf,
    seen: Seen,
) -> anyhow::Result<Arc<ClientConfig>> {
    let build = |files: &Certificates| {
        seen.note(Holder::Node, files.own.display(), validity::of_chain(&files.own));
        // In a single file, the CA's certificate is part of the chain.
        let is_single_file = files.authority == files.own;
        let authority = if is_single_file { None } else { validity::of_roots(&files.authority) };
        seen.note(Holder::Authority, files.authority.display(), authority);

        let verifier = WitnessVerifier { roots: files.roots()?, host, provider: provider(), seen };
        files.for_client_with(Arc::new(verifier))
    };

    let changed = |path: &Path| fs::metadata(path).and_then(|data| data.modified()).ok();
    let mut config = if changed(&credentials) > changed(&Path::new(NODE.directory).join("key.pem"))
    {
        let [authority, own, key] = [(); 3].map(|()| credentials.clone());
        build(&Certificates { authority, own, key, revoked: None })
            .map_err(|reason| anyhow!("{reason}; run 'systole quorum device setup' again"))?
    } else {
        load(NODE, build)?
    };

    // The witness's name is not a host name.
    config.enable_sni = false;
    Ok(Arc::new(config))
}

/// The witness's TLS configuration.
pub(crate) fn of_witness(certificate_required: bool) -> anyhow::Result<Arc<ServerConfig>> {
    load(SERVER, |files| files.for_server_with(certificate_required))
}

/// Accepts a certificate that the CA has issued to the witness.
#[derive(Debug)]
struct WitnessVerifier {
    roots: Arc<RootCertStore>,
    host: String,
    provider: Arc<CryptoProvider>,
    seen: Seen,
}

impl ServerCertVerifier for WitnessVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(certificate)?;
        // An expired certificate fails below, and is the one that the operator has to hear of.
        self.seen.note(Holder::Witness, &self.host, validity::of(certificate));

        let algorithms = self.provider.signature_verification_algorithms.all;
        let roots = &self.roots;
        verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, algorithms)?;
        match common_name(certificate) {
            Some(name) if name == WITNESS || name == self.host => {
                Ok(ServerCertVerified::assertion())
            }
            _ => Err(Error::InvalidCertificate(CertificateError::NotValidForName)),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

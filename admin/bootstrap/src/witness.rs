//! Makes a host the witness of a cluster, over an [invitation](crate::invitation).
//!
//! The witness has a CA of its own, as with `corosync-qnetd`, and issues each cluster a certificate for its name. The
//! CA's key stays on that host, and the witness never gets a cluster's key. The certificates do not expire, so that no
//! wrong clock or forgotten renewal can cost a vote.

use std::path::Path;

use admin_base::qdevice;
use anyhow::{Context, anyhow, ensure};
use crm_api::secret::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
};
use serde::{Deserialize, Serialize};

use crate::files;
use crate::invitation::{Channel, Token};
use crate::service::{self, WITNESS_UNIT};

const DIRECTORY: &str = "/etc/corosync/qnetd";
/// It is written first, and marks the other files as ours.
const CA_KEY: &str = "ca-key.pem";
/// The common names that Corosync's tools use.
const CA_NAME: &str = "QNet CA";
const WITNESS_NAME: &str = "Qnetd Server";
/// The unit's settings. The second file overrides the first.
const SETTINGS: [&str; 2] = ["/etc/default/systole-witness", "/etc/sysconfig/systole-witness"];
/// Otherwise the witness also accepts nodes that skip TLS, and with it the authentication.
pub const ARGUMENTS: &str = "--tls required";

#[derive(Serialize, Deserialize)]
struct Application {
    cluster: String,
}

/// On a member: returns the cluster's certificate, the CA's, and the cluster's key for the witness.
pub fn apply(witness: &mut Channel, cluster: &str) -> anyhow::Result<Secret> {
    witness.send(&Application { cluster: cluster.to_owned() })?;
    let answer: Result<String, String> =
        witness.receive().context("that host did not answer as a witness")?;
    let credentials = answer.map_err(|reason| anyhow!("the witness's host refused: {reason}"))?;
    Secret::new(credentials).map_err(anyhow::Error::msg)
}

/// On the witness's host: admits the token's cluster, starts the unit if there is systemd, and returns the cluster's name.
pub fn admit(token: &Token) -> anyhow::Result<String> {
    let mut member = Channel::connect(token)?;
    let Application { cluster } = member
        .receive()
        .context("the token is not for a witness; a node uses 'systole cluster join'")?;

    let credentials = prepare_host(&cluster);
    member.send(&credentials.as_ref().map_err(|error| format!("{error:#}")))?;
    credentials.map(|_| cluster)
}

fn prepare_host(cluster: &str) -> anyhow::Result<String> {
    let directory = Path::new(DIRECTORY);
    if !directory.join(CA_KEY).exists() {
        ensure_no_other_witness(directory)?;
    }
    require_tls()?;

    let credentials = issue_credentials(directory, cluster)?;
    if service::has_systemd() {
        service::start_witness()?;
    }
    Ok(credentials)
}

/// Other clusters may rely on a witness that was set up in another way.
fn ensure_no_other_witness(directory: &Path) -> anyhow::Result<()> {
    const USE_IT: &str = "To use it as it is, run 'systole quorum device add'";
    ensure!(
        !directory.join("nssdb").exists() && !directory.join("cert.pem").exists(),
        "{DIRECTORY} has the certificates of another witness. {USE_IT}. If no cluster needs it, stop it and move that \
         directory away"
    );
    ensure!(
        qdevice::WITNESS.request("status").is_err(),
        "a witness without certificates is running there. {USE_IT}. If no other cluster needs it, run 'systemctl stop \
         {WITNESS_UNIT}' there, and delete {}",
        SETTINGS[0]
    );
    Ok(())
}

fn require_tls() -> anyhow::Result<()> {
    let Some(file) = SETTINGS.into_iter().rfind(|file| Path::new(file).exists()) else {
        return files::write(Path::new(SETTINGS[0]), format!("OPTIONS=\"{ARGUMENTS}\"\n"));
    };

    let text = common_fs::read(Path::new(file))?;
    let options =
        text.lines().rfind(|line| line.trim_start().starts_with("OPTIONS=")).unwrap_or_default();
    ensure!(
        options.replace('=', " ").contains(ARGUMENTS)
            && !options.contains("--without-client-certificate"),
        "{file} lets the witness accept unauthenticated nodes: set OPTIONS=\"{ARGUMENTS}\" there, or delete the file"
    );
    Ok(())
}

/// Creates whichever of the witness's files are missing, so that an interrupted run can be repeated.
fn issue_credentials(directory: &Path, cluster: &str) -> anyhow::Result<String> {
    let read_or_create = |name: &str, create: &dyn Fn() -> Result<String, rcgen::Error>| {
        let path = directory.join(name);
        if !path.exists() {
            files::write_key(&path, create()?.as_bytes())?;
        }
        anyhow::Ok(common_fs::read(&path)?)
    };
    let key_in = |name: &str| {
        let pem = read_or_create(name, &|| Ok(KeyPair::generate()?.serialize_pem()))?;
        KeyPair::from_pem(&pem)
            .with_context(|| format!("{} has no usable key", directory.join(name).display()))
    };

    let ca_key = key_in(CA_KEY)?;
    let mut ca = named(CA_NAME, None);
    ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    let ca_pem = read_or_create("ca.pem", &|| Ok(ca.self_signed(&ca_key)?.pem()))?;
    let issuer = Issuer::new(ca, ca_key);

    let own_key = key_in("key.pem")?;
    let own = named(WITNESS_NAME, Some(ExtendedKeyUsagePurpose::ServerAuth));
    read_or_create("cert.pem", &|| Ok(own.signed_by(&own_key, &issuer)?.pem()))?;

    let key = KeyPair::generate()?;
    let certificate =
        named(cluster, Some(ExtendedKeyUsagePurpose::ClientAuth)).signed_by(&key, &issuer)?;
    Ok([certificate.pem(), ca_pem, key.serialize_pem()].concat())
}

fn named(name: &str, purpose: Option<ExtendedKeyUsagePurpose>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.extended_key_usages.extend(purpose);
    params
}

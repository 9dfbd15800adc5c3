//! The end date of the certificate that a server shows to its clients.

use std::os::unix::fs::MetadataExt;

use crm_service::expiry::{Expiry, Kind};

use crate::config::Config;
use crate::observe::QUERY_TIME;
use crate::sql::{Connection, Error};
use crate::untrusted;

const QUERY: &str =
    "select current_setting('ssl_cert_file'), extract(epoch from pg_conf_load_time())::bigint
    where current_setting('ssl')::bool";

/// A server reads the file only with its settings. So `known`, the previous result, holds while the file is newer.
pub(super) fn loaded(
    sql: &Connection,
    config: &Config,
    known: Option<&Expiry>,
) -> Result<Option<Expiry>, Error> {
    let values = sql.query(QUERY, QUERY_TIME)?.concat();
    let [name, loaded_s] = &values[..] else { return Ok(None) };
    let file = config.place.data.join(name);

    // Unlike the time of modification, that of the last change is not preserved by a copy.
    let loaded_s = loaded_s.parse().unwrap_or(i64::MAX);
    let is_loaded = file.metadata().is_ok_and(|data| data.ctime() <= loaded_s);
    if !is_loaded && known.is_some() {
        return Ok(known.cloned());
    }

    let pem = untrusted::read(&file).unwrap_or_default();
    let validity = common_tls::validity::of_chain_in(&pem);
    Ok(validity
        .map(|dates| Expiry::of_certificate(Kind::DatabaseCertificate, file.display(), dates)))
}

//! This host's `corosync.conf`.

use std::path::Path;

use crm_api::Info;

/// The daemons' default configuration file.
pub const CONF: &str = "/etc/corosync/corosync.conf";

/// The running cluster's `corosync.conf`.
///
/// # Errors
/// If the file in the default location is invalid, or describes another cluster.
pub fn running_conf(info: &Info) -> anyhow::Result<(String, membership_conf::Config)> {
    let text = common_fs::read(Path::new(CONF))?;
    let config = membership_conf::parse_named(CONF, &text)?;
    anyhow::ensure!(
        config.totem.cluster_name == info.cluster,
        "{CONF} describes the cluster '{}', not '{}': backups need a daemon that uses the default paths",
        config.totem.cluster_name,
        info.cluster
    );
    Ok((text, config))
}

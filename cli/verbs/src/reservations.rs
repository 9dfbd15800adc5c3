//! The defaults of a new fence device that uses reservations. The agent's own must stay those of `fence_scsi`.

use admin_base::dates::Date;
use cib_xml::Doc;
use crm_fencer::Configuration;

const AGENTS: [&str; 2] = ["fence_scsi", "fence_systole_scsi"];

/// Adds stable keys, and persistence if the disks of this host have it.
pub(crate) fn with_defaults(cib: &Doc, agent: &str, mut words: Vec<String>) -> Vec<String> {
    if !AGENTS.contains(&agent.trim_start_matches("stonith:")) {
        return words;
    }
    let value =
        |name: &str| words.iter().find_map(|word| word.strip_prefix(name)?.strip_prefix('='));
    let mut added = Vec::new();

    // A host remembers one key for all devices.
    let existing = Configuration::from(cib_model::fencing(cib.root(), Date::now().time()));
    if value("key_value").is_none()
        && !existing.devices.values().any(crm_fencer::Device::has_positional_keys)
    {
        added.push("key_value=hash".to_owned());
    }

    let can_persist = |list: &str| {
        list.split(',').all(|disk| fence_agents_scsi::can_persist(disk.trim().as_ref()))
    };
    if value("aptpl").is_none() && value("devices").is_some_and(can_persist) {
        added.push("aptpl=1".to_owned());
    }

    words.splice(..0, added);
    words
}

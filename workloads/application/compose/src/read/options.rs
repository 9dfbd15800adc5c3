//! The settings of a service that translate directly to options of `podman run` and `docker run`.

use application_workload::engine::Quirks;

use crate::document::values::{is_true, pairs, text, texts};
use crate::document::yaml::YamlNode;

/// Single-valued settings, with their options.
const VALUES: [(&str, &str); 25] = [
    ("cgroup", "cgroupns"),
    ("cgroup_parent", "cgroup-parent"),
    ("cpu_period", "cpu-period"),
    ("cpu_quota", "cpu-quota"),
    ("cpu_shares", "cpu-shares"),
    ("cpus", "cpus"),
    ("cpuset", "cpuset-cpus"),
    ("hostname", "hostname"),
    ("mac_address", "mac-address"),
    ("mem_limit", "memory"),
    ("mem_reservation", "memory-reservation"),
    ("mem_swappiness", "memory-swappiness"),
    ("memswap_limit", "memory-swap"),
    ("oom_score_adj", "oom-score-adj"),
    ("pids_limit", "pids-limit"),
    ("platform", "platform"),
    ("runtime", "runtime"),
    ("shm_size", "shm-size"),
    ("stop_signal", "stop-signal"),
    ("user", "user"),
    ("userns_mode", "userns"),
    ("uts", "uts"),
    ("working_dir", "workdir"),
    ("cpu_rt_period", "cpu-rt-period"),
    ("cpu_rt_runtime", "cpu-rt-runtime"),
];
const FLAGS: [(&str, &str); 6] = [
    ("init", "init"),
    ("oom_kill_disable", "oom-kill-disable"),
    ("privileged", "privileged"),
    ("read_only", "read-only"),
    ("stdin_open", "interactive"),
    ("tty", "tty"),
];
const LISTS: [(&str, &str); 14] = [
    ("cap_add", "cap-add"),
    ("cap_drop", "cap-drop"),
    ("device_cgroup_rules", "device-cgroup-rule"),
    ("devices", "device"),
    ("dns", "dns"),
    ("dns_opt", "dns-option"),
    ("dns_search", "dns-search"),
    ("extra_hosts", "add-host"),
    ("group_add", "group-add"),
    ("labels", "label"),
    ("security_opt", "security-opt"),
    ("sysctls", "sysctl"),
    ("tmpfs", "tmpfs"),
    ("ulimits", "ulimit"),
];
/// The settings below `deploy.resources`.
const RESOURCES: [(&str, &str, &str); 4] = [
    ("limits", "cpus", "cpus"),
    ("limits", "memory", "memory"),
    ("limits", "pids", "pids-limit"),
    ("reservations", "memory", "memory-reservation"),
];

/// Settings that are not read here or elsewhere cause a warning.
pub(crate) fn read(service: &YamlNode, quirks: &Quirks) -> Vec<String> {
    let mut options = Vec::new();
    for (key, option) in VALUES {
        options.extend(text(service, key).map(|value| format!("--{option}={value}")));
    }
    for (key, option) in FLAGS {
        options.extend(is_true(service, key).then(|| format!("--{option}")));
    }
    for (key, option) in LISTS {
        for (mut value, _) in service.get(key).map(pairs).unwrap_or_default() {
            if key == "extra_hosts" {
                value = value.replacen('=', ":", 1).replace(['[', ']'], "");
            }
            // Podman takes only this form.
            if key == "security_opt" && !value.contains('=') {
                value = value.replacen(':', "=", 1);
            }
            options.push(format!("--{option}={value}"));
        }
    }

    if quirks.has_domainname_option {
        options.extend(text(service, "domainname").map(|name| format!("--domainname={name}")));
    }
    if let Some(logging) = service.get("logging") {
        options.extend(text(logging, "driver").map(|driver| format!("--log-driver={driver}")));
        let settings = logging.get("options").map(pairs).unwrap_or_default();
        options.extend(settings.iter().map(|(setting, _)| format!("--log-opt={setting}")));
    }
    if let Some(resources) = service.get("deploy").and_then(|deploy| deploy.get("resources")) {
        for (kind, key, option) in RESOURCES {
            let value = resources.get(kind).and_then(|values| text(values, key));
            options.extend(value.map(|value| format!("--{option}={value}")));
        }
        let devices = resources.get("reservations").and_then(|reserved| reserved.get("devices"));
        for device in devices.map(YamlNode::items).unwrap_or_default() {
            options.extend(gpus(device, quirks));
        }
    }
    options
}

fn gpus(device: &YamlNode, quirks: &Quirks) -> Vec<String> {
    if texts(device.get("capabilities")) != ["gpu"] {
        device.reject();
        return Vec::new();
    }
    device.get("driver").inspect(|driver| driver.expect(&["nvidia"]));

    let ids = texts(device.get("device_ids"));
    let count = text(device, "count").unwrap_or("all");
    if quirks.has_gpus_option {
        let selection =
            if ids.is_empty() { count.to_owned() } else { format!("\"device={}\"", ids.join(",")) };
        return vec![format!("--gpus={selection}")];
    }

    let ids = match count.parse::<u8>() {
        _ if !ids.is_empty() => ids,
        Ok(count) => (0..count).map(|id| id.to_string()).collect(),
        Err(_) => vec!["all".to_owned()],
    };
    ids.iter().map(|id| format!("--device=nvidia.com/gpu={id}")).collect()
}

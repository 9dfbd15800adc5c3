//! The settings of a service that translate directly to options of `podman run` and `docker run`.

use super::Engine;
use crate::yaml::YamlNode;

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

/// `NAME=VALUE` for each map entry, or the items of a list, each with its YAML node.
pub(super) fn pairs(part: &YamlNode) -> Vec<(String, &YamlNode)> {
    if !part.is_map() {
        return part
            .items()
            .iter()
            .filter_map(|item| Some((item.text()?.to_owned(), item)))
            .collect();
    }

    let mut pairs = Vec::new();
    for (name, part) in part.entries() {
        let limits =
            || Some(format!("{name}={}:{}", part.get("soft")?.text()?, part.get("hard")?.text()?));
        let text = match part.text() {
            Some(_) if part.is_null() => Some(name.clone()),
            Some(value) => Some(format!("{name}={value}")),
            None => limits(),
        };
        match text {
            Some(text) => pairs.push((text, part)),
            None => part.reject(),
        }
    }
    pairs
}

pub(super) fn texts(part: Option<&YamlNode>) -> Vec<String> {
    let items = part.map(YamlNode::items).unwrap_or_default();
    items.iter().filter_map(YamlNode::text).map(str::to_owned).collect()
}

/// A setting of a map, unless it is empty.
pub(super) fn text<'a>(map: &'a YamlNode, key: &str) -> Option<&'a str> {
    map.get(key)?.text().filter(|text| !text.is_empty())
}

pub(super) fn is_true(map: &YamlNode, key: &str) -> bool {
    map.get(key).and_then(YamlNode::flag) == Some(true)
}

/// Settings that are not read here or elsewhere cause a warning.
pub(super) fn read(service: &YamlNode, engine: Engine) -> Vec<String> {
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

    if engine == Engine::Docker {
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
            options.extend(gpus(device, engine));
        }
    }
    options
}

fn gpus(device: &YamlNode, engine: Engine) -> Vec<String> {
    if texts(device.get("capabilities")) != ["gpu"] {
        device.reject();
        return Vec::new();
    }
    device.get("driver").inspect(|driver| driver.expect(&["nvidia"]));

    let ids = texts(device.get("device_ids"));
    let count = text(device, "count").unwrap_or("all");
    match (engine, count.parse::<u8>()) {
        (Engine::Docker, _) if ids.is_empty() => vec![format!("--gpus={count}")],
        (Engine::Docker, _) => vec![format!("--gpus=\"device={}\"", ids.join(","))],
        (Engine::Podman, _) if !ids.is_empty() => {
            ids.iter().map(|id| format!("--device=nvidia.com/gpu={id}")).collect()
        }
        (Engine::Podman, Ok(count)) => {
            (0..count).map(|id| format!("--device=nvidia.com/gpu={id}")).collect()
        }
        (Engine::Podman, Err(_)) => vec!["--device=nvidia.com/gpu=all".to_owned()],
    }
}

//! Where distributions ship an agent, for the message that it is missing.

/// The package to install, or its alternatives in words.
pub fn package_of(class: &str, provider: Option<&str>, name: &str) -> Option<String> {
    let package = match (class, provider, name) {
        ("stonith", _, "fence_virt" | "fence_xvm") => "fence-virt",
        ("stonith", ..) => {
            let family = family_of(name.strip_prefix("fence_")?).replace('_', "-");
            return Some(format!("fence-agents-{family} or fence-agents"));
        }
        ("ocf", Some("heartbeat"), "pgsqlms") => "resource-agents-paf",
        ("ocf", Some("heartbeat"), _) => "resource-agents",
        ("ocf", Some("pacemaker"), _) => "pacemaker-resource-agents",
        ("ocf", Some("linbit"), _) => "drbd-utils",
        _ => return None,
    };
    Some(package.to_owned())
}

/// Says that the agent is missing, and where to find it. `shown` is how the message names it.
pub fn not_installed(shown: &str, package: Option<String>) -> String {
    let message = format!("{shown} is not installed on this node");
    match package {
        Some(package) => format!("{message}; look for it in the package {package}"),
        None => message,
    }
}

/// Debian 13 and RHEL have a package for each family of fence devices.
fn family_of(device: &str) -> &str {
    match device {
        "idrac" | "ilo3" | "ilo4" | "ilo5" | "imm" | "ipmilanplus" => "ipmilan",
        "ilo3_ssh" | "ilo4_ssh" | "ilo5_ssh" => "ilo_ssh",
        "ilo" => "ilo2",
        "evacuate" => "compute",
        "lindypdu" => "lindy_pdu",
        "tripplite_snmp" => "apc_snmp",
        "zvmip" => "zvm",
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_names_the_package_of_its_family() {
        let of_device = |name| package_of("stonith", None, name).unwrap();
        assert_eq!(of_device("fence_apc_snmp"), "fence-agents-apc-snmp or fence-agents");
        assert_eq!(of_device("fence_idrac"), "fence-agents-ipmilan or fence-agents");
        assert_eq!(of_device("fence_xvm"), "fence-virt");
        assert_eq!(package_of("ocf", Some("heartbeat"), "pgsqlms").unwrap(), "resource-agents-paf");
        assert_eq!(package_of("ocf", Some("own"), "thing"), None);
    }
}

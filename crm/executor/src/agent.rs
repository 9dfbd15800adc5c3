//! Validation of agent names.

use crate::Agent;

impl Agent {
    /// Returns the reason if the agent's name cannot resolve to a file on any node. Such an agent counts as
    /// not installed.
    ///
    /// Fence agent names are validated by the code that runs them, so the same rule applies whether a device
    /// is used as a resource or for fencing.
    pub fn flaw(&self) -> Option<String> {
        if self.class == "stonith" {
            return None;
        }
        let names = [Some(&self.class), self.provider.as_ref(), Some(&self.name)];
        let impossible = names.into_iter().flatten().find(|name| !self.is_possible(name))?;
        Some(format!("{self} is not a valid agent: '{impossible}' is not a valid name"))
    }

    /// Whether this is the agent of remote node connections.
    pub fn is_remote_connection(&self) -> bool {
        let parts = (self.class.as_str(), self.provider.as_deref(), self.name.as_str());
        parts == ("ocf", Some("pacemaker"), "remote")
    }

    /// Whether a systemd unit may do this agent's work. On a host with systemd, that includes init scripts.
    pub fn may_be_unit(&self) -> bool {
        matches!(self.class.as_str(), "systemd" | "service" | "lsb")
    }

    /// Whether `name` is a valid file name in an agent directory. Unit names may contain additional
    /// characters.
    fn is_possible(&self, name: &str) -> bool {
        let is_unit = matches!(self.class.as_str(), "systemd" | "service");
        let further = if is_unit { "_.-+@:\\" } else { "_.-+" };
        let plain = |c: char| c.is_ascii_alphanumeric() || further.contains(c);
        !name.is_empty() && !name.starts_with('.') && name.chars().all(plain)
    }
}

impl std::fmt::Display for Agent {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.provider {
            Some(provider) => write!(f, "{}:{provider}:{}", self.class, self.name),
            None => write!(f, "{}:{}", self.class, self.name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn flaw(spec: &str) -> Option<String> {
        let parts: Vec<&str> = spec.splitn(3, ':').collect();
        let (class, provider, name) = match parts[..] {
            [class, provider, name] if class == "ocf" => (class, Some(provider.to_owned()), name),
            [class, ..] => (class, None, spec.split_once(':').map_or("", |(_, name)| name)),
            [] => unreachable!("a text has a first part"),
        };
        Agent { class: class.into(), provider, name: name.into() }.flaw()
    }

    #[test]
    fn rejects_invalid_agent_names_and_path_traversal() {
        for spec in [
            "ocf:heartbeat:ip=10.77.99.1/16",
            "ocf:heartbeat:ip=x",
            "ocf:..:evil",
            "ocf:../x:evil",
            "ocf:heartbeat:../x",
            "ocf:heartbeat:",
            "ocf:heartbeat:a b",
            "ocf:heartbeat:a\0b",
            "lsb:../x",
            "systemd:../x",
        ] {
            let flaw = flaw(spec).unwrap_or_else(|| panic!("{spec}"));
            assert!(flaw.contains("is not a valid name"), "{flaw}");
        }
        for spec in [
            "ocf:heartbeat:IPaddr2",
            "ocf:linbit:drbd-attr",
            "systemd:getty@tty1.service",
            "systemd:dev-disk\\x2dby",
            "lsb:foo.sh",
            "stonith:fence_ipmilan",
            "stonith:external/sbd",
        ] {
            assert_eq!(flaw(spec), None, "{spec}");
        }
    }
}

//! What sysfs shows about this host's watchdogs, without opening one.

use std::fs;
use std::path::{Path, PathBuf};

use nix::sys::stat::{major, minor};

/// Belongs to `watchdog0`, or to an old driver that the kernel does not list, such as `ipmi_watchdog`.
const FIRST_DEVICE: &str = "dev/watchdog";
pub(crate) const FIRST_NUMBER: (u64, u64) = (10, 130);
const CLASS: &str = "sys/class/watchdog";
const IPMI_PARAMETERS: &str = "sys/module/ipmi_watchdog/parameters";
pub(crate) const IPMI_IDENTITY: &str = "IPMI";

/// Best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// Such as `hpwdt`, `wdat_wdt` and `i6300esb`, which exist only if the firmware or the operator has provided them.
    Dedicated,
    /// A BMC that restarts forgets its timer until the next feed.
    Ipmi,
    /// iTCO is in every Intel chipset, also where the board or the firmware keeps it from resetting the host.
    Chipset,
    /// It cannot reset a kernel that hangs with its interrupts off.
    Software,
    /// QEMU's iTCO fires after twice its timeout, or never.
    EmulatedChipset,
}

pub(crate) struct Sysfs<'a> {
    root: &'a Path,
}

impl Sysfs<'_> {
    pub(crate) fn of_host() -> Sysfs<'static> {
        Sysfs { root: Path::new("/") }
    }

    fn read(&self, path: &str) -> Option<String> {
        Some(fs::read_to_string(self.root.join(path)).ok()?.trim().to_owned())
    }

    fn is_ipmi_first(&self) -> bool {
        self.root.join(IPMI_PARAMETERS).exists()
            && !self.root.join(CLASS).join("watchdog0").exists()
    }

    /// The devices, best first.
    pub(crate) fn candidates(&self) -> Vec<PathBuf> {
        self.ranked().into_iter().map(|(_, path)| path).collect()
    }

    /// Why the best device must not be relied on without an order.
    pub(crate) fn doubt(&self) -> Option<&'static str> {
        match self.ranked().first()?.0 {
            Rank::Software if self.is_virtual_machine() => Some(
                "it is a virtual machine with softdog, which stops while the machine is paused",
            ),
            Rank::EmulatedChipset => Some("it has only QEMU's iTCO watchdog, which may never fire"),
            _ => None,
        }
    }

    fn is_virtual_machine(&self) -> bool {
        // Only x86 has a flag for this. Elsewhere, the firmware or the device tree names the hypervisor.
        const PATHS: [&str; 3] =
            ["sys/hypervisor/type", "sys/firmware/qemu_fw_cfg", "proc/device-tree/hypervisor"];
        const PRODUCTS: [&str; 7] =
            ["QEMU", "KVM", "VMware", "Virtual", "Amazon EC2", "Google Compute", "Parallels"];

        let processors = self.read("proc/cpuinfo").unwrap_or_default();
        let firmware = ["sys_vendor", "product_name"]
            .map(|name| self.read(&format!("sys/class/dmi/id/{name}")));
        processors.split_whitespace().any(|flag| flag == "hypervisor")
            || PATHS.iter().any(|path| self.root.join(path).exists())
            || firmware
                .iter()
                .flatten()
                .any(|name| PRODUCTS.iter().any(|product| name.contains(product)))
    }

    fn ranked(&self) -> Vec<(Rank, PathBuf)> {
        let first = self.root.join(FIRST_DEVICE);
        let mut found = Vec::new();
        for entry in fs::read_dir(self.root.join(CLASS)).into_iter().flatten().flatten() {
            found.push((self.rank(&entry.path()), first.with_file_name(entry.file_name())));
        }
        if first.exists() && (found.is_empty() || self.is_ipmi_first()) {
            found.push((Rank::Ipmi, first));
        }

        found.sort();
        found
    }

    fn rank(&self, watchdog: &Path) -> Rank {
        if !watchdog.join("device").exists() {
            return Rank::Software;
        }
        if !fs::read_link(watchdog.join("device/driver"))
            .is_ok_and(|driver| driver.ends_with("iTCO_wdt"))
        {
            return Rank::Dedicated;
        }
        if self.root.join("sys/firmware/qemu_fw_cfg").exists()
            || self.read("sys/class/dmi/id/sys_vendor").as_deref() == Some("QEMU")
        {
            return Rank::EmulatedChipset;
        }
        Rank::Chipset
    }

    /// `None` if only an attempt would show it.
    pub(crate) fn can_disarm(&self, device: u64) -> Option<bool> {
        let directory = match (major(device), minor(device)) {
            FIRST_NUMBER if self.is_ipmi_first() => IPMI_PARAMETERS.to_owned(),
            FIRST_NUMBER => format!("{CLASS}/watchdog0"),
            (major, minor) => format!("sys/dev/char/{major}:{minor}"),
        };
        self.read(&format!("{directory}/nowayout")).map(|value| value == "0" || value == "N")
    }

    /// Whether the driver was told to do nothing when the timer expires.
    pub(crate) fn has_no_action(&self, device: u64) -> bool {
        (major(device), minor(device)) == FIRST_NUMBER
            && self.is_ipmi_first()
            && self.read(&format!("{IPMI_PARAMETERS}/action")).as_deref() == Some("none")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn softdog_is_doubted_only_in_a_virtual_machine_without_a_better_watchdog() {
        let directory = tempfile::tempdir().unwrap();
        let sysfs = Sysfs { root: directory.path() };
        let create = |path: &str| fs::create_dir_all(directory.path().join(path)).unwrap();
        create(&format!("{CLASS}/watchdog0"));
        create("proc");
        assert_eq!(sysfs.doubt(), None);

        fs::write(directory.path().join("proc/cpuinfo"), "flags : sse2 hypervisor avx\n").unwrap();
        assert!(sysfs.doubt().is_some_and(|reason| reason.contains("softdog")));

        create(&format!("{CLASS}/watchdog1/device"));
        assert_eq!(sysfs.doubt(), None);
    }

    #[test]
    fn drivers_are_ranked_and_read_without_opening_them() {
        let directory = tempfile::tempdir().unwrap();
        let sysfs = Sysfs { root: directory.path() };
        let write = |path: &str, text| {
            let path = directory.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        };
        let names = || {
            Vec::from_iter(
                sysfs.candidates().iter().map(|path| path.file_name().unwrap().to_owned()),
            )
        };
        let first = nix::sys::stat::makedev(10, 130);

        write(FIRST_DEVICE, "");
        assert_eq!(names(), ["watchdog"]);
        assert_eq!(sysfs.can_disarm(first), None);

        write(&format!("{CLASS}/watchdog1/dev"), "");
        for (number, driver) in [(2, "../iTCO_wdt"), (3, "../i6300ESB timer")] {
            let device = directory.path().join(format!("{CLASS}/watchdog{number}/device"));
            fs::create_dir_all(&device).unwrap();
            std::os::unix::fs::symlink(driver, device.join("driver")).unwrap();
        }
        write(&format!("{IPMI_PARAMETERS}/nowayout"), "N\n");
        assert_eq!(names(), ["watchdog3", "watchdog", "watchdog2", "watchdog1"]);
        assert_eq!(sysfs.can_disarm(first), Some(true));

        write("sys/class/dmi/id/sys_vendor", "QEMU\n");
        assert_eq!(names(), ["watchdog3", "watchdog", "watchdog1", "watchdog2"]);
        write(&format!("{CLASS}/watchdog0/nowayout"), "1\n");
        assert_eq!(sysfs.can_disarm(first), Some(false));
    }
}

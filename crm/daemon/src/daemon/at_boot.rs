//! Publishes as a node attribute that the daemon's unit does not start at boot, unless the operator has chosen that.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use cib_model::at_boot::{ATTRIBUTE, CHOICE_FILE};
use crm_api::inquiry::Footprint;
use crm_host::Boot;
use crm_node::{Input, Observed};
use crm_runner::Inputs;

const UNIT: &str = "systole.service";

/// These change when the unit is enabled, disabled or masked in the usual way.
const WATCHED: [&str; 3] =
    ["/etc/systemd/system", "/etc/systemd/system/multi-user.target.wants", CHOICE_FILE];
/// An operator who has applied the remedy looks at the health next.
const POLL: Duration = Duration::from_secs(2);
/// Any unit may pull ours in, but reading them all takes some milliseconds, and they seldom change.
const REREAD: Duration = Duration::from_secs(300);

/// Uses a thread, because the disk may hang.
pub(super) fn watch(inputs: Inputs) -> io::Result<()> {
    let poll = move || {
        // How another service manager starts the daemon is unknown.
        if !runs_as_unit() {
            inputs.send_from_thread(observed(false));
            return;
        }

        let mut seen = None;
        let mut read_at = Instant::now();
        loop {
            let changed = WATCHED.map(|path| fs::metadata(path).and_then(|it| it.modified()).ok());
            if seen != Some(changed) || read_at.elapsed() >= REREAD {
                seen = Some(changed);
                read_at = Instant::now();
                inputs.send_from_thread(observed(is_forgotten()));
            }
            thread::sleep(POLL);
        }
    };
    thread::Builder::new().name("systole-boot".to_owned()).spawn(poll).map(drop)
}

fn runs_as_unit() -> bool {
    let groups = common_fs::read("/proc/self/cgroup").unwrap_or_default();
    groups.lines().any(|line| line.rsplit('/').next() == Some(UNIT))
}

fn is_forgotten() -> bool {
    // The choice is recorded after the unit is disabled, so it has to be read first.
    let is_chosen = Path::new(CHOICE_FILE).exists();
    let starts = Boot::new(Path::new("/")).starter(&Footprint::Service(UNIT.to_owned())).is_some();

    if is_chosen && starts {
        // `systemctl enable` has overruled the choice, which must not excuse a later mistake.
        let _ = fs::remove_file(CHOICE_FILE);
    }
    !starts && !is_chosen
}

fn observed(is_forgotten: bool) -> Input {
    // The prefix is the attribute's whole name.
    let mut values = BTreeMap::new();
    if is_forgotten {
        values.insert(String::new(), "true".to_owned());
    }
    Input::Observed(vec![Observed { prefix: ATTRIBUTE, private: false, values }])
}

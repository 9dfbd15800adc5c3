//! Publishes this node's saved edits of `corosync.conf` as node attributes, so that every node's status shows
//! them until the operator deletes the files.

use std::path::PathBuf;
use std::thread;
use std::time::Duration;

use crm_node::{Input, Observed};
use crm_runner::Inputs;
use membership_conf::SAVED_EDIT_ATTRIBUTE;

const POLL: Duration = Duration::from_secs(2);

/// Uses a thread, because the disk may hang.
pub(super) fn watch(file: PathBuf, inputs: Inputs) -> std::io::Result<()> {
    let poll = move || {
        let mut published = None;
        loop {
            let edits = membership_transport::saved_edits(&file);
            if published.as_ref() != Some(&edits) {
                inputs.send_from_thread(observed(&edits));
                published = Some(edits);
            }
            thread::sleep(POLL);
        }
    };
    thread::Builder::new().name("systole-edits".to_owned()).spawn(poll).map(drop)
}

fn observed(edits: &[PathBuf]) -> Input {
    let numbered = edits.iter().enumerate();
    let values =
        numbered.map(|(number, path)| (number.to_string(), path.display().to_string())).collect();
    Input::Observed(vec![Observed { prefix: SAVED_EDIT_ATTRIBUTE, private: false, values }])
}

//! The OCF actions. The resource is running while its marker exists, which a reboot removes.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use common_fs::durable::{self, Access};
use resource_agents_agents::ocf::{Context, ExitCode, Failure};
use resource_agents_agents::print;
use volume_workload::definition::{Definition, SECRET, check_name};
use volume_workload::drbd_config::{self, Extras, split_brain_marker};
use volume_workload::job::{Host, Signature, check_identity, staging_directory};
use volume_workload::report::{Link, Report, Writing};

use crate::host::{self, ThisHost};
use crate::programs::run;
use crate::{file_system, module, superblock};

const FILE_MAX: u64 = 64 << 10;

fn definition(context: &Context) -> Result<Definition, Failure> {
    Definition::read(|name| context.parameter(name))
        .map_err(|reason| Failure::new(ExitCode::Configured, reason))
}

/// `None` if no volume can have been started with these parameters.
fn name(context: &Context) -> Option<&str> {
    context.parameter("volume").filter(|name| check_name(name).is_ok())
}

fn marker(context: &Context, name: &str) -> PathBuf {
    context.state_dir().join(format!("systole-volume-{name}"))
}

/// A running DRBD is asked first, because its disk may have failed.
fn node_ids(volume: &Definition) -> [u32; 2] {
    let node = host::name();
    let running = ThisHost.drbd(&volume.name).ok().flatten().and_then(|state| state.node_id);
    let stored = running.or_else(|| superblock::node_id(&volume.disk_on(&node)?.device));
    drbd_config::node_ids(volume, &node, stored)
}

fn config_text(context: &Context, volume: &Definition) -> Result<String, Failure> {
    let extras = Extras {
        node_ids: module::is_drbd_9().then(|| node_ids(volume)),
        verify_algorithm: context.parameter("verify_alg"),
    };
    drbd_config::text(volume, context.required(SECRET)?, extras)
        .map_err(|reason| Failure::new(ExitCode::Configured, reason))
}

/// Returns whether DRBD's configuration has changed.
fn write_config(context: &Context, volume: &Definition) -> Result<bool, Failure> {
    let handler = drbd_config::handler(volume, module::is_drbd_9());
    update_file(&drbd_config::handler_path(&volume.name), handler)?;
    update_file(&drbd_config::path(&volume.name), config_text(context, volume)?)
}

/// Returns whether the file had other content.
fn update_file(path: &str, text: String) -> Result<bool, Failure> {
    if common_fs::bounded::read_to_string(path, FILE_MAX).is_ok_and(|present| present == text) {
        return Ok(false);
    }
    durable::replace(Path::new(path), text, Access::PRIVATE)
        .map_err(|error| Failure::generic(format!("Cannot write {path}: {error}")))?;
    Ok(true)
}

fn remove(path: &Path) -> Result<(), Failure> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(Failure::generic(format!("Cannot remove {}: {error}", path.display())))
        }
        _ => Ok(()),
    }
}

pub(crate) fn validate(context: &Context) -> Result<(), Failure> {
    definition(context)?;
    if !ThisHost.has_program("drbdadm") {
        return Err(Failure::new(ExitCode::NotInstalled, "drbdadm is missing; install drbd-utils"));
    }
    Ok(())
}

pub(crate) fn start(context: &Context) -> Result<(), Failure> {
    validate(context)?;
    let volume = definition(context)?;
    if !module::load() {
        let reason = "The kernel module drbd cannot be loaded; install a kernel that has it";
        return Err(Failure::new(ExitCode::NotInstalled, reason));
    }

    let node = host::name();
    let disk = volume.disk_on(&node).ok_or_else(|| {
        Failure::new(
            ExitCode::Arguments,
            format!("The volume {} has no copy on the host {node}", volume.name),
        )
    })?;
    write_config(context, &volume)?;
    check_identity(&mut ThisHost, &volume, disk).map_err(Failure::generic)?;
    // The disk's node id may have been unreadable before.
    write_config(context, &volume)?;

    let marker = marker(context, &volume.name);
    std::fs::create_dir_all(staging_directory(&volume.name))
        .and_then(|()| common_fs::volatile::write(&marker, ""))
        .map_err(|error| Failure::generic(format!("Cannot write {}: {error}", marker.display())))
}

pub(crate) fn stop(context: &Context) -> Result<(), Failure> {
    let Some(name) = name(context) else { return Ok(()) };

    // These do no harm if they stay, as they do on a disk that has become read-only.
    for path in [drbd_config::path(name), drbd_config::handler_path(name), split_brain_marker(name)]
    {
        if let Err(Failure { reason: Some(reason), .. }) = remove(Path::new(&path)) {
            eprintln!("{reason}");
        }
    }
    let _ = std::fs::remove_dir(staging_directory(name));
    remove(&marker(context, name))
}

pub(crate) fn monitor(context: &Context) -> Result<(), Failure> {
    if !name(context).is_some_and(|name| marker(context, name).exists()) {
        return Err(Failure::answer(ExitCode::NotRunning));
    }

    // DRBD's handlers need the file. A failure here would restart the volume's users, which repairs nothing.
    if let Err(Failure { reason: Some(reason), .. }) =
        apply(context).and_then(|()| recover(context))
    {
        eprintln!("{reason}");
    }
    Ok(())
}

pub(crate) fn reload(context: &Context) -> Result<(), Failure> {
    // The users must not be restarted for this. DRBD's agent adjusts too, when the new peer starts.
    definition(context)?;
    monitor(context)
}

/// The file system's own monitor sees only that it is mounted. A new mount replays the journal, and so ends an abort.
fn recover(context: &Context) -> Result<(), Failure> {
    let Definition { name, minor, .. } = definition(context)?;
    if file_system::observe(&name, minor).is_some_and(|mount| mount.writing == Writing::Fails) {
        run("crm_resource", &["--fail", "--resource", &name, "--node", &host::name()])
            .map_err(Failure::generic)?;
    }
    Ok(())
}

fn apply(context: &Context) -> Result<(), Failure> {
    let volume = definition(context)?;

    // A replacement stops the copy first. Any other change of its disk would skip the check of its identity.
    let present = common_fs::bounded::read_to_string(drbd_config::path(&volume.name), FILE_MAX);
    if let (Ok(present), Some(disk)) = (present, volume.disk_on(&host::name()))
        && !drbd_config::has_disk(&present, disk)
        && superblock::signature(&disk.device).ok().flatten() != Some(Signature::drbd(disk.mark))
    {
        let device = &disk.device;
        return Err(Failure::generic(format!(
            "{device} is not this node's copy of the volume, and is not attached; undo that change"
        )));
    }

    if write_config(context, &volume)?
        && ThisHost.drbd(&volume.name).map_err(Failure::generic)?.is_some()
    {
        run("drbdadm", &["adjust", &volume.name]).map_err(Failure::generic)?;
    }
    Ok(())
}

pub(crate) fn observe(context: &Context) -> Result<(), Failure> {
    let json =
        context.variable(&format!("OCF_RESKEY_{}", volume_workload::OBSERVED)).unwrap_or("{}");
    let names: BTreeMap<String, String> = serde_json::from_str(json).map_err(Failure::generic)?;
    let states = host::drbd_states().map_err(Failure::generic)?;

    let mut reports = BTreeMap::new();
    for (id, name) in &names {
        let Some(mut state) = states.get(name).cloned() else { continue };
        let marker = PathBuf::from(split_brain_marker(name));
        match state.link {
            Link::Connected => remove(&marker)?,
            Link::Connecting | Link::StandAlone => state.has_split_brain = marker.exists(),
        }
        if let Some(minor) = state.minor.filter(|_| Path::new(&staging_directory(name)).exists()) {
            state.mount = file_system::observe(name, minor);
        }
        reports.insert(id, Report::State(state).encode());
    }
    print(&serde_json::to_string(&reports).map_err(Failure::generic)?);
    Ok(())
}
